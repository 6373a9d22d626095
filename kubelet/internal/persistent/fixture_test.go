package persistent

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/csitest"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/kubelet/internal/csi"
)

const (
	stages    = spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME
	expands   = spec.NodeServiceCapability_RPC_EXPAND_VOLUME
	hasStats  = spec.NodeServiceCapability_RPC_GET_VOLUME_STATS
	noAttach  = "attachRequired: false"
	csiSource = "csi: {driver: " + csitest.Name + ", volumeHandle: HANDLE}"
)

// fixture is a node with a driver and a Manager, and an API server.
type fixture struct {
	*testing.T
	*Manager
	api    kubernetes.Interface
	driver *csitest.Driver
	dir    string

	mu     sync.Mutex // guards the rest
	node   *corev1.Node
	events []string
}

// start returns nil in the parent of the test's own mount namespace.
func start(t *testing.T, driverSpec string, capabilities ...spec.NodeServiceCapability_RPC_Type) *fixture {
	if !namespacetest.Isolate(t) {
		return nil
	}
	f := &fixture{T: t, node: &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", Labels: map[string]string{"disk": "here"}}}}
	var err error
	f.dir, err = os.MkdirTemp("", "volumes") // A socket's path must be short.
	f.must(err)
	t.Cleanup(func() { f.must(mount.RemoveAll(f.dir)) })
	ca, err := pki.NewAuthority("test", time.Now())
	f.must(err)
	pair, err := ca.Issue(pki.Subject{User: "service-accounts"}, time.Now())
	f.must(err)
	issuer, err := token.NewIssuer("https://test", pair.Key)
	f.must(err)
	f.api = apitest.Start(t, func(c *apiserver.Config) { c.Tokens = issuer })
	object := parse[storagev1.CSIDriver](f, `{metadata: {name: %s}, spec: {%s}}`, csitest.Name, driverSpec)
	f.ok(f.api.StorageV1().CSIDrivers().Create(t.Context(), object, metav1.CreateOptions{}))
	f.driver = &csitest.Driver{Dir: filepath.Join(f.dir, "data"), Capabilities: capabilities}
	f.driver.Serve(t, filepath.Join(f.dir, "socket"))
	f.restart()
	f.register()
	return f
}

// restart replaces the Manager with one that knows no driver yet.
func (f *fixture) restart() {
	node := func() *corev1.Node {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.node
	}
	var err error
	f.Manager, err = New(Config{
		Client: f.api, RootDir: f.dir, PodsDir: filepath.Join(f.dir, "pods"), Node: node, ReportInUse: func() {}, Retry: func(types.UID) {},
		Drivers: csi.New(csi.Config{Client: f.api, Node: node, Changed: func() {}, Logger: slog.Default()}),
		Event: func(_ runtime.Object, _, reason, _ string) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.events = append(f.events, reason)
		},
		CallTimeout: time.Minute, Logger: slog.Default(),
	})
	f.must(err)
}

func (f *fixture) register() {
	info, _ := f.driver.GetInfo(f.Context(), nil)
	f.must(f.cfg.Drivers.Register(f.Context(), info))
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) ok(_ any, err error) { f.Helper(); f.must(err) }

func (f *fixture) fails(err error, text string) {
	f.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		f.Fatalf("got the error %v, want one with %q", err, text)
	}
}

func (f *fixture) called(want string) {
	f.Helper()
	if got := f.driver.Calls(); got != want {
		f.Fatalf("the driver got the calls %q, want %q", got, want)
	}
}

func parse[T any](f *fixture, format string, args ...any) *T {
	f.Helper()
	object := new(T)
	f.must(yaml.UnmarshalStrict(fmt.Appendf(nil, format, args...), object))
	return object
}

func (f *fixture) claim(name string) *corev1.PersistentVolumeClaim {
	claim, err := f.api.CoreV1().PersistentVolumeClaims("default").Get(f.Context(), name, metav1.GetOptions{})
	f.must(err)
	return claim
}

// bind creates a claim and a volume of that name. HANDLE in the volume's spec becomes the name too.
func (f *fixture) bind(name, volumeSpec string) {
	f.Helper()
	pv := parse[corev1.PersistentVolume](f, `{metadata: {name: %s}, spec: {capacity: {storage: 1Gi}, %s}}`, name, strings.ReplaceAll(volumeSpec, "HANDLE", name))
	if pv.Spec.AccessModes == nil {
		pv.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}
	}
	claim := parse[corev1.PersistentVolumeClaim](f, `{metadata: {name: %s}, spec: {volumeName: %[1]s, resources: {requests: {storage: 1Gi}}}}`, name)
	claim.Spec.AccessModes = pv.Spec.AccessModes
	claim, err := f.api.CoreV1().PersistentVolumeClaims("default").Create(f.Context(), claim, metav1.CreateOptions{})
	f.must(err)
	pv.Spec.ClaimRef = &corev1.ObjectReference{Namespace: "default", Name: name, UID: claim.UID}
	f.ok(f.api.CoreV1().PersistentVolumes().Create(f.Context(), pv, metav1.CreateOptions{}))
	f.setStatus(name, "capacity: {storage: 1Gi}")
}

func (f *fixture) setStatus(name, fields string) {
	f.Helper()
	claim := f.claim(name)
	claim.Status = *parse[corev1.PersistentVolumeClaimStatus](f, "{phase: Bound, %s}", fields)
	f.ok(f.api.CoreV1().PersistentVolumeClaims("default").UpdateStatus(f.Context(), claim, metav1.UpdateOptions{}))
}

// newPod returns a pod that mounts the volume "v". A source without a colon is a claim's name.
func (f *fixture) newPod(name, source string) *corev1.Pod {
	f.Helper()
	if !strings.Contains(source, ":") {
		source = "persistentVolumeClaim: {claimName: " + source + "}"
	}
	return parse[corev1.Pod](f, `{metadata: {name: %s, namespace: default, uid: %[1]s}, spec: {
		volumes: [{name: v, %s}], containers: [{name: a, image: a, volumeMounts: [{name: v, mountPath: /v}]}]}}`, name, source)
}

func (f *fixture) up(pod *corev1.Pod) error   { return f.SetUp(f.Context(), pod, func(error) {}) }
func (f *fixture) down(pod *corev1.Pod) error { return f.TearDown(f.Context(), pod.UID) }

// path returns where the pod's containers get the volume.
func (f *fixture) path(pod *corev1.Pod) string {
	f.Helper()
	m, err := f.Mount(pod.UID, &pod.Spec.Volumes[0])
	f.must(err)
	return m.Path
}

// clean checks that no mount and no record is left.
func (f *fixture) clean() {
	f.Helper()
	points, err := mount.Points(f.dir)
	records, _ := filepath.Glob(filepath.Join(f.dir, "pods/*/*.json"))
	dirs, _ := filepath.Glob(filepath.Join(f.dir, "pods/*/volumes/*"))
	if err != nil || len(points)+len(records)+len(dirs) > 0 {
		f.Fatalf("left over: %q, %q, %q, %v", points, records, dirs, err)
	}
}

// answer returns a hook that fails a call, after it has taken effect if done is set.
func answer(code codes.Code, done bool) csitest.Hook {
	return func(_ context.Context, _ any, do func() error) error {
		if done {
			if err := do(); err != nil {
				return err
			}
		}
		return status.Error(code, "as ordered")
	}
}
