package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"

	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// onStableNodes keeps a pod off the node that may fail permanently. Such a pod is never evicted.
const onStableNodes = "nodeSelector: {stable: \"true\"},"

func (s *scenario) newUsers() []user {
	const onePerNode = `affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution:
  [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: db}}}]}},`
	return []user{
		s.newTolerationUser(),
		s.newBudgetUser(),
		s.newCronUser(),
		&ownerUser{scenario: s},
		&serviceUser{s},
		&workloadUser{scenario: s, resource: "deployments", name: "web"},
		&workloadUser{scenario: s, resource: "replicasets", name: "set"},
		&workloadUser{scenario: s, resource: "daemonsets", name: "agent", podSpec: onStableNodes},
		&workloadUser{scenario: s, resource: "statefulsets", name: "db", spec: deleteClaimsWhenScaled, podSpec: onePerNode},
		&jobUser{scenario: s, name: "plain"},
		&jobUser{scenario: s, name: "indexed", spec: "completionMode: Indexed,"},
	}
}

// activePods returns the pods with these labels that have not terminated and are not being deleted.
func (s *scenario) activePods(selector string) []corev1.Pod {
	list, err := s.CoreV1().Pods("default").List(s.ctx, metav1.ListOptions{LabelSelector: selector})
	if err != nil {
		s.t.Fatal(err)
	}
	return slices.DeleteFunc(list.Items, func(p corev1.Pod) bool { return !pod.Active(&p) })
}

// nodeUser cuts nodes off by one of several scripts. None justifies an eviction from a stable node.
type nodeUser struct {
	*scenario
	stops  map[string]func() // of the kubelets that run
	script []nodeEvent
}

type nodeEvent struct {
	at time.Time
	do func()
}

var (
	stableNodes = []string{"n0", "n1", "n2"}
	allNodes    = []string{"n0", "n1", "n2", "fragile", "tainted"}
)

func (s *scenario) newNodeUser() *nodeUser {
	u := &nodeUser{scenario: s, stops: map[string]func(){}}
	for _, node := range allNodes {
		u.stops[node] = s.node(node, "4")
		s.create(podsPath, barePod("on-"+node, node, ""))
	}
	for _, node := range stableNodes {
		s.patch(nodesPath+"/"+node, `{"metadata":{"labels":{"stable":"true"}}}`)
		s.keep(podsPath + "/on-" + node)
	}
	at := func(d time.Duration, do func()) { u.script = append(u.script, nodeEvent{time.Now().Add(d), do}) }
	switch s.rand.IntN(4) {
	case 0: // all nodes, one before the others, for longer than pods tolerate
		at(0, func() { u.cut("n0") })
		at(15*time.Second, func() { u.cut(allNodes...) })
		at(7*time.Minute, func() { u.reconnect(allNodes...) })
	case 1: // single nodes, for less than that
		for i, node := range stableNodes {
			at(time.Duration(i)*150*time.Second, func() { u.cut(node) })
			at(time.Duration(i)*150*time.Second+90*time.Second, func() { u.reconnect(node) })
		}
	default: // one node for good; its pods run on until the operator switches it off
		at(2*time.Minute, func() { u.cut("fragile") })
		at(5*time.Minute, func() {
			s.stopContainers(func(p *corev1.Pod) bool { return p.Spec.NodeName == "fragile" })
			s.try(http.MethodPatch, nodesPath+"/fragile", outOfServiceTaint)
		})
	}
	return u
}

func (u *nodeUser) cut(nodes ...string) {
	u.logf("cut off: %v", nodes)
	for _, node := range nodes {
		u.stops[node]()
	}
}

func (u *nodeUser) reconnect(nodes ...string) {
	u.logf("reconnected: %v", nodes)
	for _, node := range nodes {
		u.stops[node] = u.kubelet(node)
	}
}

func (u *nodeUser) step() {
	for len(u.script) > 0 && !time.Now().Before(u.script[0].at) {
		u.script[0].do()
		u.script = u.script[1:]
	}
}

func (u *nodeUser) converged() (err error) {
	for _, node := range stableNodes {
		if taints := u.field(nodesPath+"/"+node, "spec.taints"); taints != "" {
			err = fmt.Errorf("node %s has the taints %s", node, taints)
		}
	}
	return err
}

// tolerationUser runs a pod on a node whose old taint the pod tolerates for a minute.
type tolerationUser struct {
	*scenario
	created time.Time
}

func (s *scenario) newTolerationUser() *tolerationUser {
	s.patch(nodesPath+"/tainted", maintenanceTaint)
	return &tolerationUser{scenario: s}
}

func (u *tolerationUser) step() {
	if u.uid(podsPath+"/tolerant") != "" {
		return
	}
	if age := time.Since(u.created); age < 59*time.Second { // timestamps are in whole seconds
		u.t.Errorf("the pod that tolerates its node for a minute was evicted within %v", age)
	}
	if u.try(http.MethodPost, podsPath, barePod("tolerant", "tainted", tolerateMaintenance)) {
		u.created = time.Now()
	}
}

func (u *tolerationUser) converged() error { return u.gone(podsPath + "/tolerant") }

func (s *scenario) gone(paths ...string) error {
	for _, path := range paths {
		if s.get(path) != nil {
			return fmt.Errorf("%s still exists", path)
		}
	}
	return nil
}

// budgetUser evicts pods under a budget that covers a Deployment and a custom resource of three
// replicas each, and allows one to be unavailable. It also acts as the custom resource's operator.
type budgetUser struct{ *scenario }

func (s *scenario) newBudgetUser() *budgetUser {
	u := &budgetUser{s}
	s.definePools()
	s.create(poolsPath, pool("guarded", 3))
	s.create(deploymentsPath, workload("guarded", "replicas: 3,", onStableNodes))
	u.operate()
	s.rolledOut("guarded")
	s.create(budgetsPath, guardedBudget)
	return u
}

func (u *budgetUser) operate() {
	for range 3 - len(u.activePods("app=guarded,!pod-template-hash")) {
		u.addPoolPod(pick(u.scenario, stableNodes...))
	}
}

func (u *budgetUser) step() {
	u.operate()
	for range 3 {
		victim := pick(u.scenario, u.activePods("app=guarded")...)
		eviction := fmt.Sprintf("metadata: {name: %s}\ndeleteOptions: {preconditions: {resourceVersion: %q}}", victim.Name, victim.ResourceVersion)
		if !isReady(&victim) || !u.try(http.MethodPost, podsPath+"/"+victim.Name+"/eviction", eviction) {
			continue
		}
		running := slices.DeleteFunc(u.activePods("app=guarded"), func(p corev1.Pod) bool { return p.Status.Phase != corev1.PodRunning })
		if len(running) < 5 {
			u.t.Errorf("an eviction left %d of 6 pods, and the budget asks for 5", len(running))
		}
	}
}

func (u *budgetUser) converged() error {
	u.operate()
	if allowed := u.field(budgetsPath+"/guarded", "status.disruptionsAllowed"); allowed != "1" {
		return fmt.Errorf("the budget has the status %s", u.field(budgetsPath+"/guarded", "status"))
	}
	return nil
}

// cronUser has a CronJob with the policy Replace. No time runs twice, and a manual run survives.
type cronUser struct{ *scenario }

func (s *scenario) newCronUser() *cronUser {
	s.create(cronJobsPath, cronJob("tick", "* * * * *", "concurrencyPolicy: Replace,"))
	s.create(jobsPath, job("manual, "+s.ownedBy(cronJobsPath+"/tick"), "", onStableNodes))
	s.keep(jobsPath + "/manual")
	s.run(func(ctx context.Context) error {
		started := map[string]bool{}
		jobs := informers.NewSharedInformerFactory(s, 0).Batch().V1().Jobs().Informer()
		_, err := informer.Watch(ctx, jobs, func(old, new *batchv1.Job) {
			if old == nil && strings.HasPrefix(new.Name, "tick-") {
				if started[new.Name] {
					s.t.Errorf("job %s was started twice", new.Name)
				}
				started[new.Name] = true
			}
		})
		jobs.RunWithContext(ctx)
		return err
	})
	return &cronUser{s}
}

func (u *cronUser) step() {
	u.try(http.MethodPatch, cronJobsPath+"/tick", fmt.Sprintf(`{"spec":{"suspend":%v}}`, u.oneIn(5)))
}

func (u *cronUser) converged() error {
	u.patch(cronJobsPath+"/tick", `{"spec":{"suspend":false}}`)
	current := fmt.Sprint("tick-", time.Now().Unix()/60)
	if jobs := slices.DeleteFunc(u.names(jobsPath), func(name string) bool { return !strings.HasPrefix(name, "tick-") }); !slices.Equal(jobs, []string{current}) {
		return fmt.Errorf("the cron job has the jobs %v, want %s", jobs, current)
	}
	return nil
}

// namespaceUser deletes a namespace and recreates it with new content.
type namespaceUser struct{ *scenario }

const scratch = namespacesPath + "/scratch"

func (u *namespaceUser) ensure() {
	if u.get(scratch) != nil {
		return
	}
	u.try(http.MethodPost, namespacesPath, "metadata: {name: scratch}")
	u.try(http.MethodPost, scratch+"/secrets", "metadata: {name: data}")
	u.keep(scratch + "/secrets/data")
}

func (u *namespaceUser) step() {
	if u.uid(scratch) != "" {
		u.release(scratch + "/secrets/data")
		u.try(http.MethodDelete, scratch, "")
	}
}

func (u *namespaceUser) converged() error {
	if u.ensure(); u.uid(scratch+"/serviceaccounts/default") == "" || u.uid(scratch+"/configmaps/kube-root-ca.crt") == "" {
		return errors.New("the namespace lacks its service account or CA bundle")
	}
	return nil
}

// ownerUser creates an owner with dependents, and deletes it with each propagation policy.
type ownerUser struct {
	*scenario
	made       int
	dependents []string // paths of those of the current owner
	garbage    []string // paths of those that must be collected
}

func (u *ownerUser) step() {
	const owner, elsewhere = configMapsPath + "/owner", namespacesPath + "/kube-public/secrets"
	u.try(http.MethodPost, configMapsPath, "metadata: {name: owner}")
	if u.uid(owner) == "" {
		return // the previous one is still being deleted
	}
	u.made++
	name := fmt.Sprint("dependent-", u.made)
	manifest := "metadata: {name: " + name + ", " + u.ownedBy(owner) + "}"
	u.try(http.MethodPost, elsewhere, manifest) // a copy, whose reference is invalid
	u.try(http.MethodPost, secretsPath, manifest)
	u.keep(secretsPath + "/" + name)
	u.garbage, u.dependents = append(u.garbage, elsewhere+"/"+name), append(u.dependents, secretsPath+"/"+name)
	if u.oneIn(2) {
		return
	}
	for _, path := range u.dependents {
		u.release(path)
	}
	if u.deleteSomehow(owner) == metav1.DeletePropagationOrphan {
		for _, path := range u.dependents {
			u.keep(path)
		}
	} else {
		u.garbage = append(u.garbage, u.dependents...)
	}
	u.dependents = nil
}

func (u *ownerUser) converged() error { return u.gone(u.garbage...) }

// serviceUser deletes and recreates a Service over the pods of the Deployment.
type serviceUser struct{ *scenario }

const webService = "metadata: {name: web}\nspec: {selector: {app: web}, ports: [{port: 80}]}"

func (u *serviceUser) step() {
	if u.oneIn(2) { // only what the controllers derive from it
		u.try(http.MethodDelete, namespacesPath+"/default/endpoints/web", "")
		for _, name := range u.names(endpointSlicesPath + "?labelSelector=" + discoveryv1.LabelServiceName + "=web") {
			u.try(http.MethodDelete, endpointSlicesPath+"/"+name, "")
		}
		return
	}
	u.try(http.MethodDelete, servicesPath+"/web", "")
	if !u.oneIn(3) {
		u.try(http.MethodPost, servicesPath, webService)
	}
}

func (u *serviceUser) converged() error {
	if u.get(servicesPath+"/web") == nil {
		u.create(servicesPath, webService)
	}
	var want, inSlices, inEndpoints []string
	for _, p := range u.activePods("app=web") {
		want = append(want, p.Name)
	}
	list, err := u.DiscoveryV1().EndpointSlices("default").List(u.ctx, metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=web"})
	if err != nil {
		return err
	}
	for _, slice := range list.Items {
		for _, e := range slice.Endpoints {
			inSlices = append(inSlices, e.TargetRef.Name)
		}
	}
	endpoints, err := u.CoreV1().Endpoints("default").Get(u.ctx, "web", metav1.GetOptions{})
	if err != nil {
		return err
	}
	for _, subset := range endpoints.Subsets {
		for _, address := range subset.Addresses {
			inEndpoints = append(inEndpoints, address.TargetRef.Name)
		}
	}
	slices.Sort(inSlices)
	slices.Sort(inEndpoints)
	if !slices.Equal(inSlices, want) || !slices.Equal(inEndpoints, want) {
		return fmt.Errorf("the service has the slices %v and the endpoints %v, want %v", inSlices, inEndpoints, want)
	}
	return nil
}

// workloadUser creates, scales, updates and deletes a workload, and deletes its pods.
type workloadUser struct {
	*scenario
	resource, name, spec, podSpec string
}

func (u *workloadUser) path() string { return appsPath + "/" + u.resource + "/" + u.name }

func (u *workloadUser) ensure() (created bool) {
	return u.get(u.path()) == nil && u.try(http.MethodPost, appsPath+"/"+u.resource, workload(u.name, u.spec, u.podSpec))
}

func (u *workloadUser) step() {
	// The StatefulSet is never scaled to zero, and keeps its claims when it is deleted.
	if claim := claimsPath + "/data-" + u.name + "-0"; u.kept[claim] == "" && u.get(claim) != nil {
		u.keep(claim)
	}
	if u.ensure() || u.uid(u.path()) == "" {
		return
	}
	switch pods, action := u.activePods("app="+u.name), u.rand.IntN(8); {
	case action < 3 && u.resource != "daemonsets":
		u.try(http.MethodPatch, u.path(), fmt.Sprintf(`{"spec":{"replicas":%d}}`, 1+u.rand.IntN(3)))
	case action < 5 && u.resource != "replicasets":
		u.try(http.MethodPatch, u.path(), fmt.Sprintf(`{"spec":{"template":{"metadata":{"labels":{"version":"%d"}}}}}`, u.rand.IntN(3)))
	case action < 7 && len(pods) > 0:
		u.try(http.MethodDelete, podsPath+"/"+pick(u.scenario, pods...).Name, "")
	default:
		if u.deleteSomehow(u.path()); u.oneIn(2) {
			u.ensure()
		}
	}
}

func (u *workloadUser) converged() error {
	u.ensure()
	replicas, ready := u.field(u.path(), "spec.replicas"), u.field(u.path(), "status.readyReplicas")
	if u.resource == "daemonsets" {
		replicas, ready = fmt.Sprint(len(stableNodes)), u.field(u.path(), "status.numberReady")
	}
	version := u.field(u.path(), "spec.template.metadata.labels.version")
	pods := u.activePods("app=" + u.name)
	for _, p := range pods {
		if !isReady(&p) || p.Labels["version"] != version || metav1.GetControllerOf(&p) == nil {
			return fmt.Errorf("%s wants version %q, and pod %s has the labels %v, the owners %v and the conditions %v",
				u.name, version, p.Name, p.Labels, p.OwnerReferences, p.Status.Conditions)
		}
	}
	if fmt.Sprint(len(pods)) != replicas || ready != replicas || u.field(u.path(), "status.observedGeneration") != u.field(u.path(), "metadata.generation") {
		return fmt.Errorf("%s wants %s pods, has %d, and reports %s", u.name, replicas, len(pods), u.field(u.path(), "status"))
	}
	return nil
}

// jobUser runs a Job again and again. It decides how each pod ends, and so knows the exact counts.
type jobUser struct {
	*scenario
	name, spec        string
	succeeded, failed int32
}

const jobCompletions, jobParallelism = 3, 2

// observe checks the Job and returns its active pods. running is false if it is complete or gone.
func (u *jobUser) observe() (pods []corev1.Pod, running bool) {
	job, err := u.BatchV1().Jobs("default").Get(u.ctx, u.name, metav1.GetOptions{})
	if err != nil || job.DeletionTimestamp != nil {
		return nil, false
	}
	pods = u.activePods(batchv1.ControllerUidLabel + "=" + string(job.UID))
	s, complete := job.Status, job.Status.CompletionTime != nil
	exact := s.Succeeded == u.succeeded && s.Failed == u.failed && u.succeeded == jobCompletions
	if s.Succeeded > u.succeeded || s.Failed > u.failed || complete && !exact || int32(len(pods)) > min(jobParallelism, jobCompletions-u.succeeded) {
		u.t.Errorf("job %s has %d active pods after %d successes and %d failures, and reports %+v", u.name, len(pods), u.succeeded, u.failed, s)
	}
	return pods, !complete
}

// finish ends a running pod. The resourceVersion makes sure that it has not changed since.
func (u *jobUser) finish(p corev1.Pod, phase corev1.PodPhase, count *int32) {
	patch := fmt.Sprintf(`{"metadata":{"resourceVersion":%q},"status":{"phase":%q}}`, p.ResourceVersion, phase)
	if p.Status.Phase == corev1.PodRunning && u.try(http.MethodPatch, podsPath+"/"+p.Name+"/status", patch) {
		*count++
	}
}

func (u *jobUser) step() {
	pods, running := u.observe()
	if !running || u.oneIn(10) {
		if u.uid(jobsPath+"/"+u.name) != "" {
			u.deleteSomehow(jobsPath + "/" + u.name)
		}
		spec := fmt.Sprintf("completions: %d, parallelism: %d, %s", jobCompletions, jobParallelism, u.spec)
		if u.try(http.MethodPost, jobsPath, job(u.name, spec, onStableNodes)) {
			u.succeeded, u.failed = 0, 0
		}
		return
	}
	for _, p := range pods {
		path := podsPath + "/" + p.Name
		switch action := u.rand.IntN(8); {
		case action == 0 && u.failed < 2: // more would make the back-off long
			u.finish(p, corev1.PodFailed, &u.failed)
		case action == 1 && u.failed < 2:
			if u.try(http.MethodDelete, path, "") {
				u.failed++
			}
		case action == 2:
			u.try(http.MethodPatch, path, `{"metadata":{"labels":null}}`)
		case action > 3:
			u.finish(p, corev1.PodSucceeded, &u.succeeded)
		}
	}
}

func (u *jobUser) converged() error {
	pods, running := u.observe()
	for _, p := range pods {
		u.finish(p, corev1.PodSucceeded, &u.succeeded)
	}
	if running {
		return fmt.Errorf("job %s is not complete: %s", u.name, u.field(jobsPath+"/"+u.name, "status"))
	}
	return nil
}
