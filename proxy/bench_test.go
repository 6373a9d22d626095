package proxy

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

var existing = flag.Int("services", 10000, "how many Services BenchmarkNewService begins with")

// BenchmarkNewService measures the time from the creation of a Service and its EndpointSlice to its
// first answer. The API is in memory, so this is the proxy's and the kernel's share.
func BenchmarkNewService(b *testing.B) {
	l := newLab(b, 0)
	create := func(i int, endpoints string) (frontend string) {
		address := fmt.Sprintf("10.96.%d.%d", 1+i/250, 1+i%250)
		l.put(&corev1.Service{}, fmt.Sprintf("{metadata: {name: s%d, namespace: a}, spec: {clusterIP: %s, ports: [{port: 80}]}}", i, address))
		l.put(&discoveryv1.EndpointSlice{}, fmt.Sprintf(`{metadata: {name: s%d, namespace: a, labels: {kubernetes.io/service-name: s%[1]d}},
  addressType: IPv4, ports: [{port: 8080}], endpoints: [%s]}`, i, endpoints))
		return address + ":80"
	}
	for i := range *existing {
		create(i, fmt.Sprintf("{addresses: [10.245.%d.%d]}, {addresses: [10.246.%[1]d.%[2]d]}", i/250, 1+i%250))
	}
	l.start(Mode(*mode))

	var times []time.Duration
	for b.Loop() {
		start := time.Now()
		frontend := create(*existing+len(times), podA+"}")
		for l.fetch(l.b, frontend) != l.expand("a from $B") {
			if time.Since(start) > time.Minute {
				b.Fatal("no answer from", frontend)
			}
		}
		times = append(times, time.Since(start))
	}
	slices.Sort(times)
	b.ReportMetric(times[len(times)/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(times[len(times)*99/100].Seconds()*1000, "p99-ms")
}
