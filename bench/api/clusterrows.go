package api

import "regexp"

// parts says what runs beside the API servers and their stores.
type parts struct {
	scheduler, controllers bool
	// nodes is the number of Node objects. With controllers they have hollow kubelets, which run in
	// the benchmark's process. Without, pods are only bound.
	nodes int
	// wholeNodes adds all other traffic of Xebec's nodes, with a NetworkPolicy.
	wholeNodes bool
}

func schedulerOnly(nodes int) parts { return parts{scheduler: true, nodes: nodes} }

func everything(nodes int) parts { return parts{scheduler: true, controllers: true, nodes: nodes} }

func withWholeNodes(nodes int) parts {
	return parts{scheduler: true, controllers: true, nodes: nodes, wholeNodes: true}
}

var clusterStages = []Stage{
	{Masters: 1, parts: schedulerOnly(1000), Rows: []Row{
		{"cluster bind 5000 pods, 1000 nodes", 0, schedule(5000, plainPod)},
		{"cluster bind 1000 pods with affinity, 1000 nodes", 0, schedule(1000, podWithAffinity)},
		{"cluster preempt for 500 pods, 1000 nodes", 0, preempt(500)},
	}},
	{Masters: 1, parts: schedulerOnly(5000), Rows: []Row{
		{"cluster spread 1000 pods by host, 5000 nodes", 0, schedule(1000, spreadPod)},
	}},
	{Masters: 1, parts: everything(500), Rows: []Row{
		{"cluster start a DaemonSet, 500 nodes", 0, startDaemonSet},
		{"cluster delete a namespace of 10k objects", 0, deleteNamespace(10_000)},
		{"cluster start 10k pods of 200 Deployments", 0, deploy(200)},
		{"cluster update 10k pods", 0, updateDeployments},
	}},
	{Masters: 3, parts: everything(50), Rows: []Row{
		{"cluster API: list 50 of 1000 pods by label, 4 in flight", 0, selectPods(20)},
		{"cluster API: apply a Deployment, 16 in flight", 0, closed(16, applyDeployment)},
		{"cluster API: apply a custom resource, 16 in flight", 0, applyCustom},
		{"cluster API: create and delete pods of 1000 templates, 16 in flight", 0, closed(16, createVariedPod)},
	}},
	{Masters: 3, parts: everything(100), Rows: []Row{
		{"cluster controller failover", 0, failover},
	}},
}

// envelopeStages go up to the largest cluster that Kubernetes supports.
var envelopeStages = []Stage{
	{Masters: 1, parts: withWholeNodes(500), once: true, Rows: []Row{
		{"envelope start 15k pods, 500 nodes", 0, deploy(300)},
		{"envelope replace 100 pods a second, 500 nodes", 0, replacePods},
	}},
	{Masters: 1, parts: withWholeNodes(5000), once: true, Rows: []Row{
		{"envelope start 50k pods, 5000 nodes", 0, deploy(1000)},
		{"envelope grow to 150k pods, 5000 nodes", 0, deploy(3000)},
		{"envelope replace 100 pods a second, 5000 nodes", 0, replacePods},
	}},
	{Masters: 3, parts: withWholeNodes(2000), once: true, Rows: []Row{
		{"envelope start 50k pods, 2000 nodes", 0, deploy(1000)},
		{"envelope failover from a silent master, 2000 nodes", 0, silentFailover},
		{"envelope controller failover, 2000 nodes", 0, failover},
	}},
	{Masters: 1, parts: everything(1), once: true, Rows: []Row{
		{"envelope store 2000 Helm Secrets of 500 KB", 0, storeReleases(2000)},
		{"envelope ready with 2000 Helm Secrets", 0, restartWithReleases},
	}},
}

// ClusterStages returns the rows with controllers, a scheduler and nodes whose names match. envelope
// selects those of the largest sizes instead, which run only once.
func ClusterStages(names *regexp.Regexp, envelope bool) []Stage {
	if envelope {
		return matching(envelopeStages, names)
	}
	return matching(clusterStages, names)
}
