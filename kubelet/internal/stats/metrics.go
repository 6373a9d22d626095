package stats

import (
	"runtime"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
)

const (
	counter = prometheus.CounterValue
	gauge   = prometheus.GaugeValue
)

// series emits the samples of one snapshot. Each has the time of the snapshot, from which
// metrics-server computes rates.
type series struct {
	snapshot *Snapshot
	to       chan<- prometheus.Metric
	labels   prometheus.Labels
}

func (s series) add(name string, kind prometheus.ValueType, value float64, help string) {
	desc := prometheus.NewDesc(name, help, nil, s.labels)
	m, err := prometheus.NewConstMetric(desc, kind, value)
	if err != nil {
		s.to <- prometheus.NewInvalidMetric(desc, err)
		return
	}
	s.to <- prometheus.NewMetricWithTimestamp(s.snapshot.Time, m)
}

// CollectResources emits the metrics of /metrics/resource, which metrics-server reads.
func (s *Snapshot) CollectResources(to chan<- prometheus.Metric) {
	node := series{s, to, nil}
	node.add("node_cpu_usage_seconds_total", counter, s.Node.CPU.Seconds(), "CPU time that the node has used, in core-seconds.")
	node.add("node_memory_working_set_bytes", gauge, float64(s.Node.WorkingSet), "Memory of the node that is not available, in bytes.")
	for i := range s.Pods {
		p := &s.Pods[i]
		out := series{s, to, prometheus.Labels{"namespace": p.Object.Namespace, "pod": p.Object.Name}}
		out.add("pod_cpu_usage_seconds_total", counter, p.CPU.Seconds(), "CPU time that the pod has used, in core-seconds.")
		out.add("pod_memory_working_set_bytes", gauge, float64(p.WorkingSet), "Memory that the pod uses, without inactive page cache, in bytes.")
		for _, c := range p.Containers {
			out.labels["container"] = c.Name
			out.cpu(c.Usage)
			out.workingSet(c.Usage)
			out.start(&c)
		}
	}
}

func (s series) cpu(u cgroup.Usage) {
	s.add("container_cpu_usage_seconds_total", counter, u.CPU.Seconds(), "CPU time used, in core-seconds.")
}

func (s series) workingSet(u cgroup.Usage) {
	s.add("container_memory_working_set_bytes", gauge, float64(u.WorkingSet), "Memory in use, without inactive page cache, in bytes.")
}

func (s series) start(c *Container) {
	s.add("container_start_time_seconds", gauge, float64(c.Created.UnixMilli())/1000, "Start time of the container, in seconds since the Unix epoch.")
}

// CollectCAdvisor emits the metrics of /metrics/cadvisor that common dashboards and alerts use,
// with cAdvisor's names and labels. As there, a series without a container label is a total.
func (s *Snapshot) CollectCAdvisor(to chan<- prometheus.Metric) {
	machine := series{s, to, nil}
	machine.add("machine_cpu_cores", gauge, float64(runtime.NumCPU()), "Number of logical CPUs.")
	machine.add("machine_memory_bytes", gauge, float64(s.Host.Memory), "Memory of the machine, in bytes.")

	of := func(path string) series {
		return series{s, to, prometheus.Labels{"id": path, "namespace": "", "pod": "", "container": "", "name": "", "image": ""}}
	}
	of("/").usage(s.Node)
	of("/").network(s.Network)
	of(s.PodsCgroup).usage(s.AllPods)
	for i := range s.Pods {
		p := &s.Pods[i]
		out := of(p.Cgroup)
		out.labels["namespace"], out.labels["pod"] = p.Object.Namespace, p.Object.Name
		out.usage(p.Usage)
		for j, c := range p.Containers {
			out.labels["id"], out.labels["container"], out.labels["name"], out.labels["image"] = c.Cgroup, c.Name, c.ID, c.Image
			out.usage(c.Usage)
			out.spec(&c)
			if j == 0 {
				// cAdvisor reports a pod's network on its pause container, and queries expect an image.
				out.labels["id"], out.labels["container"] = p.Cgroup, ""
				out.network(p.Network)
			}
		}
	}
}

func (s series) usage(u cgroup.Usage) {
	s.add("container_last_seen", gauge, float64(s.snapshot.Time.Unix()), "When the cgroup was last measured, in seconds since the Unix epoch.")
	s.add("container_cpu_cfs_periods_total", counter, float64(u.Periods), "Periods of the CPU quota that have elapsed.")
	s.add("container_cpu_cfs_throttled_periods_total", counter, float64(u.ThrottledPeriods), "Periods in which the CPU quota was used up.")
	s.add("container_cpu_cfs_throttled_seconds_total", counter, u.Throttled.Seconds(), "Time spent throttled by the CPU quota, in seconds.")
	s.add("container_memory_usage_bytes", gauge, float64(u.Memory), "Memory in use, including all page cache, in bytes.")
	s.workingSet(u)
	s.add("container_memory_rss", gauge, float64(u.RSS), "Anonymous memory, in bytes.")
	s.add("container_memory_cache", gauge, float64(u.Cache), "Page cache, in bytes.")
	s.add("container_oom_events_total", counter, float64(u.OOMKills), "Processes killed for lack of memory.")
	s.add("container_threads", gauge, float64(u.PIDs), "Number of threads.")
	s.labels["cpu"] = "total"
	defer delete(s.labels, "cpu")
	s.cpu(u)
}

func (s series) spec(c *Container) {
	s.start(c)
	s.add("container_spec_cpu_shares", gauge, float64(c.Limits.CpuShares), "CPU shares of the container.")
	s.add("container_spec_cpu_period", gauge, float64(c.Limits.CpuPeriod), "Period of the CPU quota, in microseconds.")
	if c.Limits.CpuQuota > 0 {
		s.add("container_spec_cpu_quota", gauge, float64(c.Limits.CpuQuota), "CPU quota in each period, in microseconds.")
	}
	s.add("container_spec_memory_limit_bytes", gauge, float64(c.Limits.MemoryLimitInBytes), "Memory limit in bytes, or 0 if there is none.")
}

func (s series) network(list []Interface) {
	defer delete(s.labels, "interface")
	for _, i := range list {
		s.labels["interface"] = i.Name
		s.add("container_network_receive_bytes_total", counter, float64(i.Receive.Bytes), "Bytes received.")
		s.add("container_network_receive_packets_total", counter, float64(i.Receive.Packets), "Packets received.")
		s.add("container_network_receive_errors_total", counter, float64(i.Receive.Errors), "Errors in packets to be received.")
		s.add("container_network_receive_packets_dropped_total", counter, float64(i.Receive.Dropped), "Packets dropped instead of received.")
		s.add("container_network_transmit_bytes_total", counter, float64(i.Transmit.Bytes), "Bytes sent.")
		s.add("container_network_transmit_packets_total", counter, float64(i.Transmit.Packets), "Packets sent.")
		s.add("container_network_transmit_errors_total", counter, float64(i.Transmit.Errors), "Errors in packets to be sent.")
		s.add("container_network_transmit_packets_dropped_total", counter, float64(i.Transmit.Dropped), "Packets dropped instead of sent.")
	}
}
