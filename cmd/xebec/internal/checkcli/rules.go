package checkcli

import (
	"cmp"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	gw "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/controllers"
	"github.com/xebec-io/xebec/internal/apis/helmapi"
	"github.com/xebec-io/xebec/internal/wellknown/customdns"
	"github.com/xebec-io/xebec/kubelet"
	"github.com/xebec-io/xebec/network/dns"
)

// knownGroups have custom resources that Xebec reads, or whose controller it replaces.
var knownGroups = []string{gw.GroupName, "traefik.io", "traefik.containo.us", "metallb.io", helmapi.Group}

// builtIns has the resources of the API server by kind, one for each version.
type builtIns map[schema.GroupKind][]*registry.Resource

func builtInKinds() builtIns {
	all := builtIns{}
	for _, r := range registry.All(registry.Options{}) {
		kind := schema.GroupKind{Group: r.Group, Kind: r.Kind}
		all[kind] = append(all[kind], r)
	}
	return all
}

func (b builtIns) hasGroup(group string) bool {
	return group == "extensions" || slices.ContainsFunc(slices.Collect(maps.Keys(b)), func(k schema.GroupKind) bool { return k.Group == group })
}

type checker struct {
	*input
	builtIn builtIns
	typed   map[metav1.Object]*object
	classes []string // of storage
}

func newChecker(in *input) *checker {
	c := &checker{input: in, builtIn: builtInKinds(), typed: map[metav1.Object]*object{}, classes: []string{"", "local", "local-fixed"}}
	for _, o := range in.objects {
		if o.GetKind() == "StorageClass" {
			c.classes = append(c.classes, o.GetName())
		}
	}
	return c
}

func (c *checker) run() {
	for _, o := range c.objects {
		if o.GetName()+o.GetGenerateName() == "" && c.builtIn[o.GroupVersionKind().GroupKind()] != nil {
			o.note(refused, "it has no metadata.name")
		}
		if c.builtIn.hasGroup(o.GroupVersionKind().Group) {
			c.builtInObject(o)
		} else {
			c.customObject(o)
		}
	}
	c.routes()
}

// decode reports whether an object could be decoded.
func (c *checker) decode(o *object, into metav1.Object, namespaced bool) bool {
	if namespaced && o.GetNamespace() == "" {
		o.SetNamespace(metav1.NamespaceDefault)
	} else if !namespaced {
		o.SetNamespace("")
	}
	err := runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(o.Object, into, true)
	switch {
	case runtime.IsStrictDecodingError(err) && o.file == "":
		o.note(differs, "these fields are dropped: %v", err)
	case runtime.IsStrictDecodingError(err):
		o.note(refused, "%v", err) // as by kubectl
	case err != nil:
		o.note(refused, "a field has the wrong type: %v", err)
		return false
	}
	c.typed[into] = o
	return true
}

func (c *checker) builtInObject(o *object) {
	gvk := o.GroupVersionKind()
	versions := c.builtIn[gvk.GroupKind()]
	i := slices.IndexFunc(versions, func(r *registry.Resource) bool { return r.Version == gvk.Version })
	switch {
	case versions == nil:
		o.note(refused, "the API server does not have this kind in %s", gvk.GroupVersion())
		return
	case i < 0 && o.file == "":
		o.note(unchecked, "the cluster has it as %s, and Xebec as %s", gvk.Version, versions[0].Version)
		return
	case i < 0:
		o.note(refused, "the API server does not have %s: use %s", gvk.GroupVersion(), versions[0].GroupVersion())
		return
	}
	r := versions[i]
	typed := r.New()
	if !c.decode(o, typed, r.Namespaced) {
		return
	}
	before := podRefusal(typed)
	if o.file != "" { // What a cluster has was valid there, and is not created again by an import.
		create(o, r, typed)
	}
	if after := podRefusal(typed); after != nil {
		o.note(refused, "its pods fail: %v", after)
	} else if before != nil {
		o.note(differs, "the API server drops a field: %v", before)
	}
	c.byKind(o, typed)
}

// create does what the API server does with a new object, except for admission.
func create(o *object, r *registry.Resource, typed registry.Object) {
	typed.SetUID("check")
	typed.SetName(cmp.Or(typed.GetName(), typed.GetGenerateName()+"check"))
	for _, step := range []func(registry.Object){r.Default, r.PrepareCreate} {
		if step != nil {
			step(typed)
		}
	}
	if r.Validate != nil {
		for _, err := range r.Validate(typed, nil) {
			o.note(refused, "%v", err)
		}
	}
}

// podSpec finds the spec of a pod, or of the template in a workload. It returns nil for other kinds.
func podSpec(typed metav1.Object) *corev1.PodSpec {
	v := reflect.ValueOf(typed).Elem()
	for _, field := range []string{"Spec", "JobTemplate", "Spec", "Template", "Spec"} {
		if v.Kind() != reflect.Struct {
			return nil
		}
		if next := v.FieldByName(field); next.IsValid() {
			v = reflect.Indirect(next)
		}
	}
	if !v.IsValid() {
		return nil
	}
	spec, _ := v.Addr().Interface().(*corev1.PodSpec)
	return spec
}

func podRefusal(typed metav1.Object) error {
	if spec := podSpec(typed); spec != nil {
		return kubelet.CheckPod(&corev1.Pod{Spec: *spec})
	}
	return nil
}

// entryPointMiddlewares is an argument of Traefik.
var entryPointMiddlewares = regexp.MustCompile(`(?i)^--entrypoints\.[^.]+\.http\.(middlewares|tls\.options)`)

func (c *checker) byKind(o *object, typed metav1.Object) {
	if spec := podSpec(typed); spec != nil {
		for _, container := range spec.Containers {
			for _, arg := range container.Args {
				if entryPointMiddlewares.MatchString(arg) {
					o.note(refused, "the built-in ingress does not see %s, and would serve the Ingresses without it: annotate each", arg)
				}
			}
		}
	}
	switch t := typed.(type) {
	case *corev1.PersistentVolume:
		if err := kubelet.CheckVolume(t); err != nil {
			o.note(refused, "its pods stay pending: %v", err)
		}
	case *corev1.PersistentVolumeClaim:
		if class := t.Spec.StorageClassName; class != nil && t.Spec.VolumeName == "" && !slices.Contains(c.classes, *class) {
			o.note(differs, "the StorageClass %s is not among the objects: bring it with its provisioner, or use local", *class)
		}
	case *corev1.Service:
		if err := controllers.CheckLoadBalancer(t); err != nil {
			o.note(refused, "%v", err)
		}
	case *corev1.ConfigMap:
		configMap(o, t)
	}
}

func isNginxSettings(o *unstructured.Unstructured) bool {
	return o.GetLabels()["app.kubernetes.io/name"] == "ingress-nginx" && o.GetLabels()["app.kubernetes.io/component"] == "controller"
}

// nginxRestrictions are the starts of those keys of ingress-nginx's ConfigMap that keep clients out.
var nginxRestrictions = []string{
	"global-auth-url", "whitelist-source-range", "denylist-source-range", "block-", "enable-modsecurity", "enable-owasp", "force-ssl-redirect",
	"main-snippet", "http-snippet", "server-snippet", "location-snippet", "stream-snippet",
}

func configMap(o *object, m *corev1.ConfigMap) {
	switch name := m.Namespace + "/" + m.Name; {
	case name == customdns.Namespace+"/"+customdns.Name:
		if err := dns.CheckCustom(m); err != nil {
			o.note(refused, "%v", err)
		}
	case name == "kube-system/coredns":
		o.note(differs, "the built-in DNS does not read it: move your edits to %s", customdns.Name)
	case isNginxSettings(o.Unstructured):
		for _, key := range slices.Sorted(maps.Keys(m.Data)) {
			if value := m.Data[key]; value == "" || value == "false" {
				continue
			}
			if slices.ContainsFunc(nginxRestrictions, func(start string) bool { return strings.HasPrefix(key, start) }) {
				o.note(refused, "the built-in ingress does not read %s, and would serve the Ingresses without it: annotate each", key)
			} else {
				o.note(differs, "the built-in ingress does not read %s", key)
			}
		}
	}
}

func (c *checker) customObject(o *object) {
	switch gvk := o.GroupVersionKind(); {
	case gvk.Group == gw.GroupName:
		c.gatewayObject(o)
	case gvk.GroupKind() == middlewareKind:
		o.SetNamespace(cmp.Or(o.GetNamespace(), metav1.NamespaceDefault)) // Its faults show on the Ingresses that use it.
	case gvk.Kind == middlewareKind.Kind && gvk.Group == "traefik.containo.us":
		o.note(refused, "the built-in ingress reads only the API group %s: change apiVersion", middlewareKind.Group)
	case gvk.Group == "traefik.io" || gvk.Group == "traefik.containo.us":
		o.note(refused, "the built-in ingress does not read this kind: use Ingresses and their annotations or the Gateway API, or keep Traefik")
	case gvk.Group == "metallb.io" && strings.HasPrefix(gvk.Kind, "BGP"):
		o.note(refused, "the built-in load balancer does not speak BGP: keep MetalLB")
	case gvk.Group == "metallb.io":
		o.note(differs, "the built-in load balancer does not read it: `xebec init --import` converts pools, or else list them in the ConfigMap kube-system/xebec-load-balancer")
	case gvk.Group == helmapi.Group && (gvk.Kind == helmapi.ChartKind || gvk.Kind == helmapi.ConfigKind):
		helmObject(o)
	default:
		o.note(unchecked, "it is a custom resource: bring its definition and its controller")
	}
}
