// Package release reports the version of this Xebec binary.
package release

// Version of this binary, in Kubernetes' version format; releases set it with -ldflags.
var Version = "v0.2.0"

// Kubernetes is the version of the API that is served.
const Kubernetes = "v1.37.2"

// Image returns the name under which this binary is its own container image on every node.
func Image() string { return "xebec.io/xebec:" + Version }

// PauseImage returns the name of the image that holds a pod's namespaces open.
func PauseImage() string { return "xebec.io/pause:" + Version }
