// Package gateway runs the Gateway API's conformance suite against a cluster of `xebec up`.
package gateway

import (
	"errors"
	"flag"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"testing/fstest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gw "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/gateway-api/conformance"
	"sigs.k8s.io/gateway-api/conformance/utils/suite"

	"github.com/xebec-io/xebec/internal/oci/ociimage"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

var (
	peers   = flag.String("peers", "", "directory with the programs echo-basic and dns")
	profile = flag.String("profile", "default", "--profile of the cluster")
)

const imagePrefix = "xebec.test/gateway/"

func TestConformance(t *testing.T) {
	if *peers == "" {
		t.Skip("run `make upstream-gateway`")
	}
	c := uptest.Start(t, "--masters=1", "--nodes=1", "--profile="+*profile, "--disable=volumes,snapshots,resource-metrics,metrics,logs")
	importImages(c)
	// The suite needs an address for each Gateway.
	at := func(last byte) string {
		a := c.Subnet.Addr().As4()
		a[3] = last
		return netip.AddrFrom4(a).String()
	}
	c.Kubectl("-n", "kube-system", "patch", "configmap", "xebec-load-balancer", "-p", `{"data":{"addresses":"`+at(150)+"-"+at(250)+`"}}`)

	t.Setenv("KUBECONFIG", c.Kubeconfig)
	options := conformance.DefaultOptions(t)
	awaitFeatures(c, options.Client)
	options.GatewayClassName = "xebec"
	options.ManifestFS = []fs.FS{localManifests(t)}
	if *profile == "hardened" { // The suite's backends have no security context.
		options.NamespaceLabels = map[string]string{"pod-security.kubernetes.io/enforce": "baseline", "pod-security.kubernetes.io/warn": "baseline"}
	}
	options.CleanupBaseResources = false // the cluster is deleted
	options.ConformanceProfiles = []suite.ConformanceProfileName{
		suite.GatewayHTTPConformanceProfileName, suite.GatewayGRPCConformanceProfileName, suite.GatewayTLSConformanceProfileName,
		suite.GatewayTCPConformanceProfileName, suite.GatewayUDPConformanceProfileName,
	}
	options.UsableNetworkAddresses = []gw.GatewaySpecAddress{{Type: new(gw.IPAddressType), Value: at(250)}}
	options.UnusableNetworkAddresses = []gw.GatewaySpecAddress{{Type: new(gw.IPAddressType), Value: at(149)}}
	options.TimeoutConfig.DefaultPollInterval = 200 * time.Millisecond
	options.Implementation.Organization, options.Implementation.Project, options.Implementation.Version = "xebec-io", "xebec", release.Version
	options.Implementation.URL = "https://github.com/xebec-io/xebec"
	options.Implementation.Contact = []string{options.Implementation.URL + "/issues"}
	conformance.RunConformanceWithOptions(t, options)
}

func importImages(c *uptest.Cluster) {
	archive, err := os.Create(filepath.Join(c.TempDir(), "images.tar"))
	if err != nil {
		c.Fatal(err)
	}
	if err := errors.Join(ociimage.Write(archive,
		ociimage.Image{Names: []string{imagePrefix + "echo-basic:local"}, Program: filepath.Join(*peers, "echo-basic"), Path: "/echo-basic"},
		ociimage.Image{Names: []string{imagePrefix + "coredns:local"}, Program: filepath.Join(*peers, "dns"), Path: "/dns"},
	), archive.Close()); err != nil {
		c.Fatal(err)
	}
	c.Run("image", "import", "--kubeconfig", c.Kubeconfig, archive.Name())
}

// awaitFeatures starts the proxy, which lists its features in the class. The suite tests those.
func awaitFeatures(c *uptest.Cluster, api client.Client) {
	c.Kubectl("create", "ingress", "start", "--default-backend=none:80")
	c.Eventually("the class lists its features", func() error {
		class := &gw.GatewayClass{ObjectMeta: metav1.ObjectMeta{Name: "xebec"}}
		err := api.Get(c.Context(), client.ObjectKeyFromObject(class), class)
		if err == nil && len(class.Status.SupportedFeatures) == 0 {
			err = errors.New("it has none")
		}
		return err
	})
}

// localManifests returns the suite's manifests with the names of the images that were imported.
func localManifests(t *testing.T) fs.FS {
	image := regexp.MustCompile(`registry\.k8s\.io/[a-z-]+/([a-z-]+):\S+`)
	local := fstest.MapFS{}
	if err := fs.WalkDir(conformance.Manifests, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := conformance.Manifests.ReadFile(path)
		local[path] = &fstest.MapFile{Data: image.ReplaceAll(text, []byte(imagePrefix+"$1:local"))}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return local
}
