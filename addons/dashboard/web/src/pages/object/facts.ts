// The fields that the summary shows for each kind.
import { entries, field, items, text } from "../../api/fields";

/** The path of a field, or a function that computes the text. */
type Source = string | ((object: unknown) => string);

const each = (path: string, describe: (item: unknown) => string) => (object: unknown) => items(object, path).map(describe).join("\n");

export const pairLines = (path: string) => (object: unknown) =>
  entries(object, path)
    .map((pair) => pair.join(" "))
    .join("\n");

const address = each("status.loadBalancer.ingress", (entry) => text(entry, "ip") || text(entry, "hostname"));

const replicas = (object: unknown) =>
  `${text(object, "spec.replicas")} wanted, ${text(object, "status.updatedReplicas") || 0} up to date, ${text(object, "status.readyReplicas") || 0} ready`;

const sources: Record<string, Record<string, Source>> = {
  pods: {
    Phase: "status.phase",
    Node: "spec.nodeName",
    IP: each("status.podIPs", (ip) => text(ip, "ip")),
    "Service account": "spec.serviceAccountName",
    "QoS class": "status.qosClass",
    "Restart policy": "spec.restartPolicy",
  },
  "deployments.apps": { Replicas: replicas, Strategy: "spec.strategy.type", Paused: "spec.paused" },
  "statefulsets.apps": { Replicas: replicas, Strategy: "spec.updateStrategy.type", Service: "spec.serviceName" },
  "daemonsets.apps": {
    Nodes: "status.desiredNumberScheduled",
    Ready: "status.numberReady",
    "Node selector": pairLines("spec.template.spec.nodeSelector"),
  },
  "jobs.batch": { Completions: "spec.completions", Active: "status.active", Succeeded: "status.succeeded", Failed: "status.failed" },
  "cronjobs.batch": {
    Schedule: "spec.schedule",
    "Time zone": "spec.timeZone",
    Suspended: "spec.suspend",
    "Last run": "status.lastScheduleTime",
  },
  services: {
    Type: "spec.type",
    "Cluster IP": each("spec.clusterIPs", String),
    "External address": address,
    Ports: each("spec.ports", (port) => {
      const nodePort = text(port, "nodePort");
      return `${text(port, "port")}/${text(port, "protocol")} → ${text(port, "targetPort")}${nodePort && `, node port ${nodePort}`}`;
    }),
  },
  "ingresses.networking.k8s.io": {
    Class: "spec.ingressClassName",
    Address: address,
    Rules: each("spec.rules", (rule) =>
      each("http.paths", (path) => `${text(rule, "host") || "*"}${text(path, "path")} → ${text(path, "backend.service.name")}`)(rule),
    ),
  },
  nodes: {
    Addresses: each("status.addresses", (entry) => text(entry, "address")),
    "Pod ranges": each("spec.podCIDRs", String),
    Allocatable: pairLines("status.allocatable"),
    Taints: each("spec.taints", (taint) => `${text(taint, "key")}:${text(taint, "effect")}`),
    System: "status.nodeInfo.osImage",
    Kernel: "status.nodeInfo.kernelVersion",
    Kubelet: "status.nodeInfo.kubeletVersion",
  },
  secrets: { Type: "type" },
};

/** Kinds that are not in the table, custom ones among them, show the plain values of spec and status. */
export function factsOf(kind: string, object: unknown): [string, string][] {
  const known = sources[kind];
  if (known)
    return Object.entries(known).map(([name, source]) => [name, typeof source === "string" ? text(object, source) : source(object)]);
  return ["spec", "status"].flatMap((part) =>
    entries(object, part).map(([key]): [string, string] => [`${part}.${key}`, text(field(object, part), key)]),
  );
}
