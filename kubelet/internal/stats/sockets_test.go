package stats

import (
	"errors"
	"fmt"
	"net"
	"os"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

func TestListeners(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	up := netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}})
	local, err1 := net.Listen("tcp", "127.0.0.1:8080")
	all, err2 := net.ListenPacket("udp4", ":53")
	tcpClient, err3 := net.Dial("tcp", "127.0.0.1:8080")
	udpClient, err4 := net.Dial("udp", "127.0.0.1:53")
	if err := errors.Join(up, err1, err2, err3, err4); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = errors.Join(local.Close(), all.Close(), tcpClient.Close(), udpClient.Close()) }()
	if got, err := listenersOf(os.Getpid()); fmt.Sprint(got) != "[127.0.0.1:8080/TCP 0.0.0.0:53/UDP]" {
		t.Errorf("got %v, %v", got, err)
	}
	if got := socketAddress("B80D0120000000000000000001000000:0050").String(); got != "[2001:db8::1]:80" {
		t.Errorf("got %s", got)
	}
	if _, err := listenersOf(1 << 30); err == nil {
		t.Error("a process that has ended counts as listening on nothing")
	}
	if same, other := checkOwnNetwork(os.Getpid()), checkOwnNetwork(os.Getppid()); same == nil || other != nil {
		t.Errorf("the same network: %v; another: %v", same, other)
	}
}
