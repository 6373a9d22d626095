//go:build differential

package differential

import (
	"context"
	_ "embed"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/metadata"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/controllers"
)

//go:embed testdata/workloads.yaml
var workloads []byte

// controllerReasons name the steps, or all of them, and the lines of differ that they explain.
var controllerReasons = []*Reason{
	because("A StatefulSet's ControllerRevision has its hash in the label controller-revision-hash, not controller.kubernetes.io/hash.",
		``, `^\.controllerrevisions db-.*labels\.controller(-revision-|\.kubernetes\.io/)hash`),
	because("A StatefulSet's events are worded like those of a ReplicaSet.",
		``, `^\.event of StatefulSet .* Successful(Create|Delete): `),
	because("A StatefulSet's status has no collisionCount of zero.",
		``, `^\.statefulsets .*collisionCount lacks: 0`),
	because("A DaemonSet's pods lack the deprecated label pod-template-generation.",
		``, `^\.pods agent-.*pod-template-generation lacks`),
	because("There are no events for a suspended or resumed Job, or for a disruption budget without pods.",
		``, `^\.event of (Job .* (Suspended|Resumed)|PodDisruptionBudget .* NoPods): .* lacks`),
	because("The event of a claim without a volume also names the cause and the remedy.",
		``, `^\.event of PersistentVolumeClaim .* FailedBinding: no persistent volumes available for this claim and no storage class is set`),
	seldom(because("Timing decides in how many steps an EndpointSlice changes.",
		``, `^\.endpointslices .*metadata\.generation:`)),
	seldom(because("Both use upstream's tracker, which gives each trigger time once. A retried write of Endpoints has none.",
		``, `^\.endpoints .*endpoints\.kubernetes\.io/last-change-trigger-time`)),
	seldom(because("Timing decides in how many steps an old ReplicaSet is scaled down.",
		`^(update|roll back|delete)$`, `^\.replicasets .*[gG]eneration:|^\.event of Deployment .* Scaled down`)),
}

const shop = "shop" // the namespace

// The controllers leave the same objects, generations, annotations and events behind as
// kube-controller-manager.
func TestControllers(t *testing.T) {
	var steps []struct {
		Name     string
		Requests []struct {
			Path   string
			Object object
		}
	}
	if err := yaml.Unmarshal(workloads, &steps); err != nil {
		t.Fatal(err)
	}
	clusters := []*Server{startOurControllers(t), startReferenceControllers(t)}
	for _, s := range clusters {
		post(t, s, &values{}, "/api/v1/namespaces", object{"metadata": object{"name": shop}})
		post(t, s, &values{}, "/api/v1/nodes", object{"metadata": object{"name": "n"}, "status": object{"conditions": []any{object{"type": "Ready", "status": "True"}}}})
		for begin := time.Now(); get(t, s, inShop("v1/serviceaccounts/default"), "") == nil || at(get(t, s, "/api/v1/nodes/n", ""), "spec", "taints") != nil; {
			if time.Sleep(200 * time.Millisecond); time.Since(begin) > 3*time.Minute {
				t.Fatalf("the controllers of %s do not run", s.URL)
			}
		}
	}
	counts := map[*Reason]int{}
	for _, step := range steps {
		for _, s := range clusters {
			for _, r := range step.Requests {
				request := Request{Method: http.MethodPatch, Path: inShop(r.Path), Type: mergePatch, Body: text(r.Object)}
				if r.Object == nil {
					request = Request{Method: http.MethodDelete, Path: request.Path}
				} else if at(r.Object, "metadata", "name") != nil {
					request.Method, request.Type = http.MethodPost, ""
				}
				if a, err := s.ask(t.Context(), request, &values{}); err != nil || a.Code >= 300 {
					t.Fatalf("%s %s: %v, %v", request.Method, request.Path, a, err)
				}
			}
		}
		// Controllers have no signal for being done. A difference counts once nothing has changed for
		// a long time; equal clusters need only a short one.
		var last [2]object
		for changed, begin := time.Now(), time.Now(); ; time.Sleep(300 * time.Millisecond) {
			var now [2]object
			for i, s := range clusters {
				runPods(t, s)
				now[i] = contents(t, s)
			}
			if !reflect.DeepEqual(now, last) {
				last, changed = now, time.Now()
			}
			lines := differ("", now[0], now[1])
			equal, quiet := len(unexplained(controllerReasons, map[*Reason]int{}, step.Name, lines)) == 0, time.Since(changed)
			if equal && quiet > 3*time.Second || quiet > 20*time.Second || time.Since(begin) > 5*time.Minute {
				for _, line := range unexplained(controllerReasons, counts, step.Name, lines) {
					t.Error(line)
				}
				t.Logf("%s: %d objects and events were compared", step.Name, len(now[1]))
				break
			}
		}
	}
	logReasons(t, controllerReasons, counts)
}

func startOurControllers(t *testing.T) *Server {
	s, api := startOurAPI(t)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		cfg := controllers.Config{Client: api, Metadata: metadata.NewForConfigOrDie(api.Rest), Identity: "test", NodeGrace: time.Hour}
		if err := controllers.Run(ctx, cfg); err != nil {
			t.Errorf("the controllers ended with: %v", err)
		}
	})
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	return s
}

func startReferenceControllers(t *testing.T) *Server {
	s, kubeconfig := startReference(t, *reference), filepath.Join(t.TempDir(), "kubeconfig")
	config := fmt.Sprintf(`current-context: c
contexts: [{name: c, context: {cluster: c, user: u}}]
clusters: [{name: c, cluster: {server: %q, insecure-skip-tls-verify: true}}]
users: [{name: u, user: {token: %s}}]`, s.URL, token)
	if err := os.WriteFile(kubeconfig, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	run(t, *manager, "--kubeconfig="+kubeconfig, "--leader-elect=false", "--secure-port=0", "--node-monitor-grace-period=1h", "--kube-api-qps=200", "--kube-api-burst=200")
	return s
}

// inShop turns apps/v1/deployments/web into a URL path in the namespace.
func inShop(path string) string {
	version, rest, _ := strings.Cut(path, "v1/")
	if version == "" {
		return "/api/v1/namespaces/" + shop + "/" + rest
	}
	return "/apis/" + version + "v1/namespaces/" + shop + "/" + rest
}

// runPods stands in for the scheduler and a kubelet. It binds pods and ends their deletion. The pods
// of Jobs succeed, and all others become ready.
func runPods(t *testing.T, s *Server) {
	for _, pod := range items(get(t, s, inShop("v1/pods"), ""), "items") {
		name := at(pod, "metadata", "name")
		path, uid := inShop(fmt.Sprint("v1/pods/", name)), object{"uid": at(pod, "metadata", "uid")}
		var r Request
		switch {
		case at(pod, "metadata", "deletionTimestamp") != nil:
			r = Request{Method: http.MethodDelete, Path: path, Body: text(object{"gracePeriodSeconds": 0, "preconditions": uid})}
		case at(pod, "spec", "nodeName") == nil:
			r = Request{Method: http.MethodPost, Path: path + "/binding", Body: text(object{"metadata": object{"name": name}, "target": object{"name": "n"}})}
		case at(pod, "status", "phase") == "Pending":
			podIPs++
			ready := object{"type": "Ready", "status": "True", "lastTransitionTime": time.Now().UTC().Format(time.RFC3339)}
			status := object{"phase": "Running", "podIP": fmt.Sprintf("10.96.%d.%d", 100+podIPs/250, 1+podIPs%250), "conditions": []any{ready}}
			if at(pod, "spec", "restartPolicy") == "Never" {
				status = object{"phase": "Succeeded"}
			}
			r = Request{Method: http.MethodPatch, Path: path + "/status", Type: mergePatch, Body: text(object{"status": status})}
		default:
			continue
		}
		a, err := s.ask(t.Context(), r, &values{})
		if err != nil || a.Code >= 300 && a.Code != http.StatusNotFound && a.Code != http.StatusConflict { // a controller was faster
			t.Fatalf("%s %s: %v, %v", r.Method, r.Path, a, err)
		}
	}
}

// podIPs counts the addresses given to pods. They are in the range that values.plain masks.
var podIPs int

var compared = []string{
	"v1/pods", "v1/replicationcontrollers", "v1/services", "v1/endpoints", "v1/persistentvolumeclaims", "v1/serviceaccounts",
	"apps/v1/deployments", "apps/v1/replicasets", "apps/v1/statefulsets", "apps/v1/daemonsets", "apps/v1/controllerrevisions",
	"batch/v1/jobs", "batch/v1/cronjobs", "discovery.k8s.io/v1/endpointslices", "policy/v1/poddisruptionbudgets",
}

// generated matches template hashes and random suffixes, which consist of these characters.
var generated = regexp.MustCompile(`(-|hash":")[bcdfghjklmnpqrstvwxz2456789]{5,10}\b`)

// contents returns the namespace's objects and events by their names, without what differs from
// run to run.
func contents(t *testing.T, s *Server) object {
	all := object{}
	list := func(path string) []any {
		var masked any
		if err := yaml.Unmarshal([]byte(generated.ReplaceAllString(text(get(t, s, inShop(path), "")), "${1}X")), &masked); err != nil {
			t.Fatal(err)
		}
		return items(new(values).normal(masked, ""), "items")
	}
	for _, path := range compared {
		objects := list(path)
		for _, o := range objects {
			delete(entries(o, "metadata"), "managedFields")
			if conditions := items(o, "status", "conditions"); conditions != nil {
				entries(o, "status")["conditions"] = byName(conditions, "type")
			}
			slices.SortFunc(items(o, "endpoints"), byText)
			for _, subset := range items(o, "subsets") {
				slices.SortFunc(items(subset, "addresses"), byText)
			}
		}
		// Objects with generated names are told apart by their revision or index.
		rank := func(o any) string {
			return text([]any{at(o, "revision"), at(o, "metadata", "annotations", "deployment.kubernetes.io/revision"), at(o, "metadata", "labels")})
		}
		slices.SortFunc(objects, func(a, b any) int { return strings.Compare(rank(a), rank(b)) })
		seen := map[any]int{}
		for _, o := range objects {
			name := at(o, "metadata", "name")
			seen[name]++
			all[fmt.Sprintf("%s %s #%d", filepath.Base(path), name, seen[name])] = o
		}
	}
	for _, e := range list("v1/events") {
		all[fmt.Sprintf("event of %s %s from %s: %s %s: %s", at(e, "involvedObject", "kind"), at(e, "involvedObject", "name"),
			at(e, "source", "component"), at(e, "type"), at(e, "reason"), at(e, "message"))] = true
	}
	return all
}
