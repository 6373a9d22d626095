import type { Ref } from "../../api/types";
import type { ChartSpec } from "../../ui/Chart";

const quoted = JSON.stringify; // PromQL's strings have the same escapes.

/** The kinds that own pods. Some do so through another kind, which has a metric with its name in a label. */
const owners: Record<string, { kind: string; through?: { kind: string; metric: string; label: string } }> = {
  "deployments.apps": { kind: "Deployment", through: { kind: "ReplicaSet", metric: "kube_replicaset_owner", label: "replicaset" } },
  "cronjobs.batch": { kind: "CronJob", through: { kind: "Job", metric: "kube_job_owner", label: "job_name" } },
  "replicasets.apps": { kind: "ReplicaSet" },
  "daemonsets.apps": { kind: "DaemonSet" },
  "statefulsets.apps": { kind: "StatefulSet" },
  "jobs.batch": { kind: "Job" },
};

/** Returns a query with a series for each pod of a workload, or "" for another kind. */
function ownedPods({ kind, namespace, name }: Ref) {
  const owner = owners[kind];
  if (!owner) return "";
  const owned = `{namespace=${quoted(namespace)},owner_kind="${owner.kind}",owner_name=${quoted(name)}}`;
  if (!owner.through) return `kube_pod_owner${owned}`;
  const between = `label_replace(${owner.through.metric}${owned}, "owner_name", "$1", "${owner.through.label}", "(.*)")`;
  return `kube_pod_owner{namespace=${quoted(namespace)},owner_kind="${owner.through.kind}"} and on (owner_name) ${between}`;
}

/** Returns the suffix that adds series to a query, which Plot draws as dashed lines. */
const threshold = (name: string, query: string) => ` or label_replace(${query}, "threshold", "${name}", "", "")`;

/** Requests and limits apply to containers, so only charts by container have them. */
function podCharts(labels: string, by: string, pods = ""): ChartSpec[] {
  const only = pods && ` and on (pod) (${pods})`;
  const containers = `{${labels},container!=""}`;
  const line = (name: string, resource: string) =>
    threshold(name, `max by (container) (kube_pod_container_resource_${name}s{${labels},resource="${resource}"}${only})`);
  const usage = (resource: string, series: string) =>
    `sum by (${by}) (${series}${only})${by === "pod" ? "" : line("request", resource) + line("limit", resource)}`;
  const network = (direction: string) => `sum by (pod) (rate(container_network_${direction}_bytes_total{${labels}}[2m])${only})`;
  return [
    { title: "CPU", unit: "cores", query: usage("cpu", `rate(container_cpu_usage_seconds_total${containers}[2m])`) },
    { title: "Memory", unit: "bytes", query: usage("memory", `container_memory_working_set_bytes${containers}`) },
    { title: "Network received", unit: "bytesPerSecond", query: network("receive") },
    { title: "Network sent", unit: "bytesPerSecond", query: network("transmit") },
  ];
}

export function chartsOf({ kind, namespace = "", name }: Ref): ChartSpec[] {
  const pods = ownedPods({ kind, namespace, name });
  if (pods) return podCharts(`namespace=${quoted(namespace)}`, "pod, container", pods);
  switch (kind) {
    case "pods":
      return podCharts(`namespace=${quoted(namespace)},pod=${quoted(name)}`, "container");
    case "namespaces":
      return podCharts(`namespace=${quoted(name)}`, "pod");
    case "nodes":
      return [
        { title: "CPU", unit: "cores", query: `sum by (node) (rate(node_cpu_usage_seconds_total{node=${quoted(name)}}[2m]))` },
        { title: "Memory", unit: "bytes", query: `sum by (node) (node_memory_working_set_bytes{node=${quoted(name)}})` },
      ];
    case "persistentvolumeclaims": {
      const labels = `{namespace=${quoted(namespace)},persistentvolumeclaim=${quoted(name)}}`;
      return [{ title: "Used space", unit: "bytes", query: `max by (persistentvolumeclaim) (kubelet_volume_stats_used_bytes${labels})` }];
    }
  }
  return [];
}
