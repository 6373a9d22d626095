package hosts

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"github.com/xebec-io/xebec/internal/oci/ociimage"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/test/internal/hosttest"
)

// smallImage has a program that waits.
func smallImage(s *hosttest.Site, path string, names ...string) ociimage.Image {
	return ociimage.Image{Names: names, Program: filepath.Join(filepath.Dir(s.Xebec), "../dist/runtime/pause"), Path: path}
}

// runPod returns once a pod of the image runs on the node.
func runPod(master, node *hosttest.Host, name, image, policy string) {
	master.Run(fmt.Sprintf(`xebec kubectl run %s --image %s --image-pull-policy %s --overrides '{"spec":{"nodeName":"%s"}}'`, name, image, policy, node.Name))
	master.Shows("xebec kubectl get pod "+name, "Running")
}

// pullsByCertsDir pulls with the cluster's credentials. The node has a registry flag, which must not
// hide the directory.
func pullsByCertsDir(master, node *hosttest.Host, registry string) {
	const dir = "/etc/containerd/certs.d/files.invalid"
	node.Run(fmt.Sprintf(`mkdir -p %s; echo 'server = "http://%s"' > %[1]s/hosts.toml`, dir, registry))
	master.Run("xebec kubectl -n kube-system create secret docker-registry xebec-registries --docker-server files.invalid --docker-username user --docker-password secret")
	runPod(master, node, "small", "files.invalid/small:1", "Always")
	master.Run("xebec image list | grep 'files.invalid/small:1 .* pulled  *" + node.Name + "$'")
	master.Run("xebec kubectl delete pod small && xebec image remove files.invalid/small:1 && ! xebec image list | grep files.invalid")
	node.Run("rm -r /etc/containerd")
}

// importImages leaves the image kept:1 on all nodes.
func importImages(master, node *hosttest.Host) {
	var archive bytes.Buffer
	master.Must(ociimage.Write(&archive, smallImage(master.Site, "/imported", "kept:1", "gone:1")))
	master.Must(os.WriteFile(filepath.Join(master.Dir, "root/images.tar"), archive.Bytes(), 0o600))
	master.Run("xebec image import /root/images.tar && rm /root/images.tar")
	master.Run("xebec image list | grep 'gone:1 .* imported  *all' && xebec image list | grep 'pause:.* xebec  *all'")

	runPod(master, node, "gone", "gone:1", "Never")
	master.Fails("xebec image remove kept:1 gone:1", "nothing was removed: pod default/gone uses docker.io/library/gone:1")
	master.Fails("xebec image remove "+release.PauseImage(), "Xebec's own")
	master.Fails("xebec image remove --force "+release.PauseImage(), "to start pods")
	master.Fails("xebec image remove Gone", "lowercase")
	master.Run("xebec image remove --force gone:1", master.Name+": removed", node.Name+": removed")
	master.Fails("xebec image remove --force gone:1", "no node has")
	master.Run("xebec image list | grep 'kept:1 .* all' && xebec kubectl delete pod gone")
}

// getsImportedImages checks a node that joined after importImages.
func getsImportedImages(master, node *hosttest.Host) {
	master.Shows("xebec image list | grep 'kept:1 .* imported '", "all")
	runPod(master, node, "kept", "kept:1", "Never")
	master.Run("! xebec image list | grep gone:1 && ! xebec kubectl -n kube-system get configmap xebec-images -o yaml | grep gone:1")
}
