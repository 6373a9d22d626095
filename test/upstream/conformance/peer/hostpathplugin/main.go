// Command hostpathplugin stands in for the proxy mode of the CSI hostpath driver, which is all that
// the suite's DRA tests use of it. Their driver runs in e2e.test and connects to --proxy-endpoint
// through a port-forward. Each connection of the kubelet to --endpoint is joined with one of those.
package main

import (
	"flag"
	"io"
	"log"
	"net"
	"os"
	"strings"
)

func main() {
	socket := flag.String("endpoint", "", "path of the Unix socket for the kubelet")
	address := flag.String("proxy-endpoint", "", "tcp://HOST:PORT for the driver")
	flag.Int("v", 0, "ignored")
	flag.Parse()
	drivers := must(net.Listen("tcp", strings.TrimPrefix(*address, "tcp://")))
	os.Remove(*socket) // It may be left from an earlier run.
	kubelets := must(net.Listen("unix", *socket))
	for {
		kubelet, driver := must(kubelets.Accept()), must(drivers.Accept())
		go forward(kubelet, driver)
		go forward(driver, kubelet)
	}
}

func forward(to, from net.Conn) {
	defer to.Close()
	_, _ = io.Copy(to, from) // Either side sees an error as a closed connection.
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
