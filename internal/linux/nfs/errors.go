package nfs

import (
	"fmt"
	"slices"
	"strings"
)

const checkServer = "check that it runs, and that no firewall between it and the node blocks TCP port 2049"

// causes explains failures by the text of an errno or of a message of mount.nfs.
var causes = []struct {
	texts         []string
	cause, remedy string
}{
	{[]string{"mount point"}, "the mount point is not usable", "check the node's file system"},
	{[]string{"no such device"}, "the node's kernel has no NFS client", "install the kernel's modules and run `modprobe nfs` on the node"},
	// Version 4 hides the exports that a client may not mount.
	{[]string{"no such file or directory"}, "the server has no such export for this node", "check the path and the allowed clients with `showmount -e`"},
	{[]string{"permission denied", "access denied"}, "access is denied", "export the path to the node's address in the server's /etc/exports"},
	{[]string{"operation not permitted"}, "access is denied", "mount as root, and if the node is behind NAT, export with the option `insecure`"},
	{[]string{"rpc.statd"}, "locking is not available", "start rpc.statd on the node, or use version 4 or the mount option nolock"},
	{[]string{"not supported"}, "the node and the server have no protocol version in common", "check the mount options vers and proto"},
	{[]string{"invalid argument", "incorrect mount option"}, "a mount option is invalid", "compare the mount options with nfs(5)"},
	{[]string{"timed out", "connection refused", "no route to host", "unreachable"}, "the server is unreachable", checkServer},
}

// explain adds the cause and the remedy to an error, if they are known.
func explain(err error) error {
	text := strings.ToLower(err.Error())
	for _, c := range causes {
		if slices.ContainsFunc(c.texts, func(t string) bool { return strings.Contains(text, t) }) {
			return fmt.Errorf("%s (%w): %s", c.cause, err, c.remedy)
		}
	}
	return err
}
