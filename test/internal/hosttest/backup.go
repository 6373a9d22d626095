package hosttest

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/backup/target/targettest"
)

// BucketCredentials is a script that lets a host use [Site.Bucket].
const BucketCredentials = `mkdir /root/.aws; printf '[default]\naws_access_key_id = id\naws_secret_access_key = secret\n' > /root/.aws/credentials`

// Bucket relays an S3 server from loopback to the hosts' network, and returns the value for --backup.
func (s *Site) Bucket(t *testing.T) string {
	target, local, _ := strings.Cut(targettest.Bucket(t), "endpoint=")
	l, err := net.Listen("tcp", s.Bridge.Address.Addr().String()+":0")
	s.Must(err)
	server := &http.Server{Handler: httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: local})}
	go server.Serve(l)
	s.Cleanup(func() { server.Close() })
	return target + "endpoint=" + l.Addr().String()
}

// AwaitBackup waits until a master's backup has all that was written before the call.
func (h *Host) AwaitBackup() {
	var needed, restorable int64
	_, err := fmt.Sscan(h.Run("xebec kubectl create namespace mark-$(date +%s%N) -o jsonpath='{.metadata.resourceVersion}'"), &needed)
	h.Must(err)
	h.Eventually("back up", func() error {
		out, _ := h.Try("xebec status")
		if match := regexp.MustCompile(`(?i)backup.*revision (\d+)`).FindStringSubmatch(out); match != nil {
			fmt.Sscan(match[1], &restorable)
		}
		if restorable < needed {
			return fmt.Errorf("need revision %d:\n%s", needed, out)
		}
		return nil
	})
}
