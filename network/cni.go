//go:build linux && !client

package network

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/xebec-io/xebec/internal/disk"
)

// podLink is the name of the bridge that a node's pods are attached to.
const podLink = "xebec-pods"

// configuration is a CNI configuration list (https://www.cni.dev/docs/spec/), with the fields that
// the bridge and host-local plugins need.
type configuration struct {
	CNIVersion string   `json:"cniVersion"`
	Name       string   `json:"name"`
	Plugins    []plugin `json:"plugins"`
}

type plugin struct {
	Type      string `json:"type"`
	Bridge    string `json:"bridge,omitempty"`
	MTU       int    `json:"mtu,omitempty"`
	IsGateway bool   `json:"isGateway,omitempty"`
	// ForceAddress replaces the bridge's address when the node's pod CIDR has changed.
	ForceAddress bool `json:"forceAddress,omitempty"`
	// HairpinMode lets a pod reach itself through a Service.
	HairpinMode bool       `json:"hairpinMode,omitempty"`
	IPAM        *addresses `json:"ipam,omitempty"`
}

type addresses struct {
	Type    string              `json:"type"`
	DataDir string              `json:"dataDir"`
	Ranges  [][]subnet          `json:"ranges"`
	Routes  []map[string]string `json:"routes"`
}

type subnet struct {
	Subnet netip.Prefix `json:"subnet"`
}

// podNetwork returns the CNI configuration for the given pod CIDRs. state is the directory for IPAM
// allocations. Host ports are left to the proxy, because the portmap plugin runs iptables or nft,
// which may not be installed.
func podNetwork(pods []netip.Prefix, state string, mtu int) configuration {
	ranges := make([][]subnet, len(pods))
	routes := make([]map[string]string, len(pods))
	for i, p := range pods {
		ranges[i], routes[i] = []subnet{{p}}, map[string]string{"dst": netip.PrefixFrom(p.Addr(), 0).Masked().String()}
	}
	return configuration{
		CNIVersion: "1.0.0", Name: "xebec",
		Plugins: []plugin{
			{
				Type: "bridge", Bridge: podLink, MTU: mtu, IsGateway: true, ForceAddress: true, HairpinMode: true,
				IPAM: &addresses{Type: "host-local", DataDir: state, Ranges: ranges, Routes: routes},
			},
		},
	}
}

// WriteCNI is [Config.WriteCNI] for a network with an MTU of 1500.
func WriteCNI(confDir, stateDir string, pods []netip.Prefix) error {
	return Config{}.WriteCNI(confDir, stateDir, pods)
}

// WriteCNI writes the CNI configuration for the container runtime to confDir. Running pods are not
// affected. In the mode None it removes the configuration, so that the user's is the first.
func (c Config) WriteCNI(confDir, stateDir string, pods []netip.Prefix) error {
	path := filepath.Join(confDir, "10-xebec.conflist")
	if c.Mode == None {
		return os.RemoveAll(path)
	}
	if len(pods) == 0 {
		return errors.New("the node has no range of pod addresses")
	}
	content, err := json.MarshalIndent(podNetwork(pods, stateDir, c.mtu()), "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(confDir, 0o755); err != nil {
		return err
	}
	// The runtime reloads the directory on every change, so the file must be written atomically.
	if err := disk.ReplaceFile(path, content, 0o644); err != nil {
		return fmt.Errorf("write CNI configuration: %w", err)
	}
	return nil
}
