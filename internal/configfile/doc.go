// Package configfile reads the files that operators write.
//
// [Read] returns any such file as UTF-8 with LF line ends, however an editor saved it. [Apply] sets
// command-line flags from a YAML file. [Decode] reads one of Kubernetes' configuration kinds, and
// [Kubeconfig] a kubeconfig; both report the keys that have no effect. Errors name the line where
// there is one. The package never adds a value of the file to a message, since files hold secrets.
package configfile
