//go:build linux && !client

package phase

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/internal/diskspace"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/network"
)

// StartMaster starts a master. The flags say at least how its store member finds the others.
func (c Cluster) StartMaster(ctx context.Context, h host.Host, flags ...string) error {
	own := append(c.flags(h, host.Master), "--advertise-address", h.Addresses().String())
	return h.Start(ctx, host.Master, append(own, flags...))
}

// StartNode starts a node.
func (c Cluster) StartNode(ctx context.Context, h host.Host, flags ...string) error {
	own := append(c.flags(h, host.Node),
		"--node-ip", h.Addresses().String(), "--masters", strings.Join(c.Masters, ","), "--cluster-dns", c.DNSAddress().String())
	return h.Start(ctx, host.Node, append(own, flags...))
}

func (c Cluster) flags(h host.Host, r host.Role) []string {
	return []string{
		"--name", h.Name(), "--data-dir", h.DataDir(r), "--cert-dir", h.CertDir(r),
		"--cluster-cidr", c.PodRanges.String(), "--service-cluster-ip-range", c.ServiceRanges.String(), "--cluster-domain", c.Domain,
	}
}

// AwaitMaster waits until the master serves the API.
func AwaitMaster(ctx context.Context, h host.Host) error {
	k, _, err := Client(APIAddress(h.Addresses()[0]), h.CertDir(host.Master), "")
	if err != nil {
		return err
	}
	return await(ctx, h, host.Master, func(ctx context.Context) error { return masterReady(ctx, k) })
}

// MasterReady is one check of AwaitMaster.
func MasterReady(ctx context.Context, h host.Host) error {
	k, _, err := Client(APIAddress(h.Addresses()[0]), h.CertDir(host.Master), "")
	if err != nil {
		return err
	}
	defer closeConnections(k)
	return masterReady(ctx, k)
}

func masterReady(ctx context.Context, k kubernetes.Interface) error {
	return k.Discovery().RESTClient().Get().AbsPath("/readyz").MaxRetries(0).Do(ctx).Error()
}

// AwaitListener waits until a service accepts connections at one of the addresses (host:port),
// which it does once it has accepted its settings.
func AwaitListener(ctx context.Context, h host.Host, r host.Role, addresses ...string) error {
	return await(ctx, h, r, func(ctx context.Context) error { return AnyListens(ctx, addresses) })
}

// AnyListens returns nil if one of the addresses accepts a connection.
func AnyListens(ctx context.Context, addresses []string) error {
	_, err := wait.First(ctx, time.Second, addresses, func(ctx context.Context, address string) (any, error) {
		conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		return nil, conn.Close()
	})
	return err
}

// AwaitNode waits until the node is Ready, as seen through the API at host:port. The condition may
// be left from an earlier run, so the kubelet must also have renewed its Lease after since.
func AwaitNode(ctx context.Context, h host.Host, api string, since time.Time) error {
	var k *kubernetes.Clientset
	return await(ctx, h, host.Node, func(ctx context.Context) (err error) {
		if k == nil { // The node may first have to replace a damaged certificate.
			if k, _, err = Client(api, h.CertDir(host.Node), certs.Kubelet); err != nil {
				return err
			}
		}
		return nodeReady(ctx, k, h.Name(), since)
	})
}

// NodeReady is one check of AwaitNode.
func NodeReady(ctx context.Context, h host.Host, api string, since time.Time) error {
	k, _, err := Client(api, h.CertDir(host.Node), certs.Kubelet)
	if err != nil {
		return err
	}
	defer closeConnections(k)
	return nodeReady(ctx, k, h.Name(), since)
}

func nodeReady(ctx context.Context, k kubernetes.Interface, name string, since time.Time) error {
	lease, err := k.CoordinationV1().Leases(corev1.NamespaceNodeLease).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	if renewed := lease.Spec.RenewTime; renewed == nil || renewed.Time.Before(since) {
		return errors.New("the kubelet has not renewed its Lease")
	}
	node, err := k.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	if network.ModeOf(node) == network.None {
		return nil // It becomes Ready when the user has installed a CNI plugin.
	}
	if c := condition.OfNode(node, corev1.NodeReady); c.Status == corev1.ConditionTrue {
		return nil
	} else if c.Type != "" {
		return fmt.Errorf("%s: %s", c.Reason, c.Message)
	}
	return errors.New("the node has not reported its status yet")
}

// await waits for a service, and gives up early on one that keeps exiting, as it does with a wrong
// setting. The error quotes the service's log.
func await(ctx context.Context, h host.Host, r host.Role, ready func(context.Context) error) error {
	const (
		logInterval = 3 * time.Second
		maxExits    = 3
		quotedLines = 6
		// On a full disk the log may not show that the service exits.
		fullDiskTimeout = 45 * time.Second
	)
	waiting, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	began := time.Now()
	nextLook := time.Now().Add(logInterval)
	err := wait.Until(waiting, ReadyTimeout, func(ctx context.Context) error {
		if time.Now().After(nextLook) {
			// The first is the program's fatal error, the second systemd's for one that cannot be run.
			if tail, _ := h.Log(ctx, r); strings.Count("\n"+tail, "\nxebec: ")+strings.Count(tail, "203/EXEC") >= maxExits {
				giveUp(errors.New("its service keeps exiting"))
			}
			if d, err := diskspace.Of(h.DataDir(r)); err == nil && d.Full() && time.Since(began) > fullDiskTimeout {
				giveUp(fmt.Errorf("the disk %s is full (%v); the service starts by itself when there is room", diskspace.MountPoint(h.DataDir(r)), d))
			}
			nextLook = time.Now().Add(logInterval)
		}
		return ready(ctx)
	})
	if err == nil || ctx.Err() != nil {
		return err
	}
	tail, command := h.Log(ctx, r)
	lines := strings.Split(strings.TrimSpace(tail), "\n")
	return fmt.Errorf("%s is not ready: %w\nIts log (%s) ends:\n  %s", h.Name(), err, command, strings.Join(lines[max(0, len(lines)-quotedLines):], "\n  "))
}
