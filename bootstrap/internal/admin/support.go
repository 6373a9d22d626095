//go:build linux && !client

package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap/internal/clusterfile"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/remote"
	"github.com/xebec-io/xebec/bootstrap/internal/support"
	"github.com/xebec-io/xebec/bootstrap/internal/up"
	"github.com/xebec-io/xebec/internal/abridge"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/linux/sudo"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
)

// SupportConfig says where a support bundle comes from and goes to.
type SupportConfig struct {
	// File is a cluster file, whose hosts are reached over SSH.
	File         string
	SudoPassword string
	// Without a File, the sources are the API and, unless Dir is empty, the host or the cluster of Up
	// whose state is there.
	Kubeconfig func() (*api.Config, error)
	Dir        string

	Since  time.Duration
	Output string // must not exist. Default: a name with the time, in the working directory
}

const supportConcurrency = 10

// SupportBundle writes an archive of logs, versions, status and findings, without secrets. It fails
// only if it cannot write that or has found nothing at all.
func SupportBundle(ctx context.Context, c SupportConfig, progress io.Writer) (err error) {
	var file *clusterfile.File
	if c.File != "" {
		if file, err = clusterfile.Read(c.File); err != nil {
			return err
		}
	}
	root := "xebec-support-" + time.Now().UTC().Format("20060102-150405")
	out, err := os.OpenFile(cmp.Or(c.Output, root+".tar.gz"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() {
		if err = errors.Join(err, out.Close()); err != nil {
			os.Remove(out.Name())
		}
	}()
	b := support.New(out, root, c.Since)
	if file != nil {
		c.collectOverSSH(ctx, b, file, progress)
	} else {
		c.collectHere(ctx, b, progress)
	}
	b.Add("about.txt", fmt.Appendf(nil, "Collected by xebec %s at %s.\n", release.Version, time.Now().UTC().Format(time.RFC3339)), nil)
	files, failures, err := b.Close()
	switch {
	case err != nil || ctx.Err() != nil:
		return cmp.Or(err, ctx.Err())
	case files == 1:
		return fmt.Errorf("nothing could be collected:\n%s", remote.Printable(strings.Join(failures, "\n")))
	}
	const shown = 10
	for _, line := range failures[:min(len(failures), shown)] {
		fmt.Fprintf(progress, "warning: %.300s\n", remote.Printable(line))
	}
	if len(failures) > shown {
		fmt.Fprintf(progress, "warning: errors.txt lists %d more\n", len(failures)-shown)
	}
	if err := sudo.Give(out); err != nil {
		return err
	}
	fmt.Fprintf(progress, "Wrote %s with %s. It has names and addresses, so look through it before you share it.\n", out.Name(), abridge.Count(files, "file"))
	return nil
}

func (c SupportConfig) collectHere(ctx context.Context, b *support.Bundle, progress io.Writer) {
	hosts := localSupportHosts(c.Dir)
	fmt.Fprintln(progress, "collecting from the API")
	var cluster *access.Cluster
	kubeconfig, err := c.Kubeconfig()
	if err == nil {
		cluster, err = access.Connect(ctx, kubeconfig)
	}
	if err != nil {
		b.Add("cluster", nil, err)
	} else {
		b.AddCluster(ctx, cluster.REST, len(hosts) <= 1) // the logs of sandboxes are on this machine
		var status bytes.Buffer
		err := ClusterStatus(ctx, kubeconfig, &status)
		b.Add("cluster/status.txt", status.Bytes(), err)
	}
	addSupportHosts(ctx, b, hosts, progress)
}

// localSupportHosts returns the host whose state is in dir, or the machines of the cluster of Up.
func localSupportHosts(dir string) []support.Host {
	if dir == "" {
		return nil
	}
	dir, _ = filepath.Abs(dir) // fails without a working directory, and nothing is found then
	if host.Exists(dir) {
		name, _ := os.Hostname()
		if r, err := host.ReadRecord(dir); err == nil {
			name = r.Name
		}
		return []support.Host{{Name: name, Dir: dir, Kind: support.Real, Run: support.RunLocally}}
	}
	c, err := up.Load(dir)
	if err != nil {
		return nil
	}
	return up.SupportHosts(c, dir)
}

func addSupportHosts(ctx context.Context, b *support.Bundle, hosts []support.Host, progress io.Writer) {
	var group errgroup.Group
	group.SetLimit(supportConcurrency)
	for _, h := range hosts {
		fmt.Fprintln(progress, "collecting from", h.Name)
		group.Go(func() error {
			b.AddHost(ctx, h)
			return nil
		})
	}
	_ = group.Wait()
}

func (c SupportConfig) collectOverSSH(ctx context.Context, b *support.Bundle, file *clusterfile.File, progress io.Writer) {
	dialer := remote.NewDialer(remote.Config{SSHConfig: file.SSHConfig, SudoPassword: c.SudoPassword, Ask: remote.AskTerminal(), Notices: progress})
	defer dialer.Close()
	conns, errs := make([]*remote.Host, len(file.Hosts)), make([]error, len(file.Hosts))
	var dialing sync.WaitGroup
	for i, h := range file.Hosts {
		dialing.Go(func() { conns[i], errs[i] = dialer.Dial(ctx, h.SSH) })
	}
	dialing.Wait()
	var hosts []support.Host
	var masters []*remote.Host
	taken := map[string]bool{}
	for i, h := range file.Hosts {
		name := cmp.Or(h.Name, h.SSH.Host)
		if taken[name] { // one name with several ports or jump hosts
			name = fmt.Sprintf("%s-line-%d", name, h.Line)
		}
		if taken[name] = true; errs[i] != nil {
			b.Add("hosts/"+name, nil, errs[i])
			continue
		}
		hosts = append(hosts, support.Host{Name: name, Dir: access.DefaultDir, Kind: support.Real, Run: conns[i].Output})
		if h.Role.IsMaster() {
			masters = append(masters, conns[i])
		}
	}
	fmt.Fprintln(progress, "collecting from the API")
	if config, err := connectThrough(ctx, masters); err != nil {
		b.Add("cluster", nil, err)
	} else {
		b.AddCluster(ctx, config, false)
	}
	addSupportHosts(ctx, b, hosts, progress)
}

// connectThrough returns the way to a master that is ready or else to one that responds. The
// workstation need not reach the API's port.
func connectThrough(ctx context.Context, masters []*remote.Host) (*rest.Config, error) {
	cluster, err := access.First(ctx, masters, tunnelConfig)
	if err != nil {
		return nil, err
	}
	return cluster.REST, nil
}

// tunnelConfig takes only the certificates from a master's admin.conf, since a kubeconfig can also
// name programs to run and files to read on the workstation.
func tunnelConfig(ctx context.Context, m *remote.Host) (*rest.Config, error) {
	text, err := m.Output(ctx, "cat", access.AdminConfig(access.DefaultDir))
	if err != nil {
		return nil, err
	}
	k, err := clientcmd.Load(text)
	if err != nil || k.Clusters[access.ContextName] == nil || k.Contexts[access.ContextName] == nil || k.AuthInfos[k.Contexts[access.ContextName].AuthInfo] == nil {
		return nil, errors.New("admin.conf is damaged")
	}
	user := k.AuthInfos[k.Contexts[access.ContextName].AuthInfo]
	return &rest.Config{
		Host: "https://" + net.JoinHostPort("127.0.0.1", fmt.Sprint(hostport.API)), Dial: m.DialContext, Proxy: http.ProxyURL(nil),
		TLSClientConfig: rest.TLSClientConfig{
			CAData: k.Clusters[access.ContextName].CertificateAuthorityData, ServerName: k.Clusters[access.ContextName].TLSServerName,
			CertData: user.ClientCertificateData, KeyData: user.ClientKeyData,
		},
	}, nil
}
