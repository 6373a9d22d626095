package translate

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
	"github.com/xebec-io/xebec/internal/apis/addresspool"
)

// AppLabel has the value App on the proxy's pods and on the Services that it owns.
const (
	AppLabel = "app.kubernetes.io/name"
	App      = "xebec-ingress"
)

// The range of the ports that the pods listen on.
const (
	firstTargetPort = 20000
	targetPorts     = 10000
)

// frontend is an address: the shared one, or a Gateway's own. Each of its ports has its own socket
// in the pods, so nothing that a client sends can lead it to the routes of another address.
type frontend struct {
	gateway *gateway // nil for the shared one
	scope   string
	ports   map[table.Socket]*table.Port
}

func (r *run) newFrontend(g *gateway) *frontend {
	f := &frontend{gateway: g, scope: sharedScope, ports: map[table.Socket]*table.Port{}}
	if g != nil {
		f.scope = g.key.Namespace + "/" + g.key.Name
	}
	r.frontends = append(r.frontends, f)
	return f
}

func socketOf(protocol table.Protocol, number int32) table.Socket {
	return table.Socket{UDP: protocol == table.UDP, Port: number}
}

func protocolOf(s table.Socket) corev1.Protocol {
	if s.UDP {
		return corev1.ProtocolUDP
	}
	return corev1.ProtocolTCP
}

func socketName(s table.Socket) string { return fmt.Sprint(protocolOf(s), "/", s.Port) }

func portName(s table.Socket) string {
	return strings.ToLower(strings.Replace(socketName(s), "/", "-", 1))
}

// open returns a port of the frontend, and adds it if it is new.
func (f *frontend) open(protocol table.Protocol, number int32) *table.Port {
	s := socketOf(protocol, number)
	if f.ports[s] == nil {
		f.ports[s] = &table.Port{Protocol: protocol, Number: number, Hosts: map[string]*table.Host{}}
	}
	return f.ports[s]
}

// serviceName returns the Service that has a port. On the shared address, each port but 80 and 443
// has its own: a LoadBalancer that cannot get one of its ports gets none.
func (f *frontend) serviceName(s table.Socket) string {
	switch {
	case f.gateway != nil:
		name := strings.ReplaceAll(f.gateway.key.Name, ".", "-")
		return fmt.Sprintf("xebec-gateway-%.32s-%.12s", name, digest([]byte(f.scope)))
	case !s.UDP && (s.Port == 80 || s.Port == 443):
		return App
	}
	return App + "-" + portName(s)
}

// Owns reports whether the proxy has made a Service of its namespace.
func Owns(s *corev1.Service) bool {
	return s.Labels[AppLabel] == App && s.Labels["app.kubernetes.io/managed-by"] == App
}

type servicePort struct {
	service string
	socket  table.Socket
}

// expose plans the Services. Their target ports are the record of which socket serves which port,
// so all replicas agree, and the table has a socket only once its Service says so.
func (r *run) expose() {
	targets, taken := map[servicePort]int32{}, map[int32]bool{}
	own := Objects{}
	for name, o := range r.objects[Service] {
		if name.Namespace == r.namespace && Owns(o.(*corev1.Service)) {
			own.Set(keyOf(Service, o), o)
		}
	}
	for _, s := range oldestFirst[*corev1.Service](own, Service) {
		for _, p := range s.Spec.Ports {
			if target := p.TargetPort.IntVal; target >= firstTargetPort && !taken[target] {
				targets[servicePort{s.Name, table.Socket{UDP: p.Protocol == corev1.ProtocolUDP, Port: p.Port}}], taken[target] = target, true
			}
		}
	}
	r.result.Table = &table.Table{Ports: map[table.Socket]*table.Port{}}
	services := map[string]*corev1.Service{}
	for _, f := range r.frontends {
		for _, socket := range slices.SortedFunc(maps.Keys(f.ports), func(a, b table.Socket) int { return cmp.Compare(portName(a), portName(b)) }) {
			name := f.serviceName(socket)
			target, known := targets[servicePort{name, socket}]
			if known {
				r.result.Table.Ports[table.Socket{UDP: socket.UDP, Port: target}] = f.ports[socket]
			} else if target = allocate(taken, f.scope, socket.Port); target == 0 {
				continue
			}
			if services[name] == nil {
				services[name] = r.newService(f, name)
				r.result.Services = append(r.result.Services, services[name])
			}
			services[name].Spec.Ports = append(services[name].Spec.Ports, corev1.ServicePort{
				Name: portName(socket), Protocol: protocolOf(socket), Port: socket.Port, TargetPort: intstr.FromInt32(target),
			})
		}
	}
}

// allocate takes a free target port, or returns 0. The search starts at a hash, so that a port that
// was just released is unlikely to go to another address while nodes still forward to it. The hash
// of the shared scope is zero, which gives 20080 and 20443.
func allocate(taken map[int32]bool, scope string, port int32) int32 {
	start := int32(crc32.ChecksumIEEE([]byte(scope))%targetPorts) + port
	for i := range int32(targetPorts) {
		if target := firstTargetPort + (start+i)%targetPorts; !taken[target] {
			taken[target] = true
			return target
		}
	}
	return 0
}

func (r *run) newService(f *frontend, name string) *corev1.Service {
	s := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: r.namespace, Name: name, Labels: map[string]string{}, Annotations: map[string]string{}},
		Spec: corev1.ServiceSpec{
			Type: corev1.ServiceTypeLoadBalancer, Selector: map[string]string{AppLabel: App},
			ExternalTrafficPolicy: corev1.ServiceExternalTrafficPolicyLocal, // keeps client addresses
			IPFamilyPolicy:        new(corev1.IPFamilyPolicyPreferDualStack), AllocateLoadBalancerNodePorts: new(false),
		},
	}
	if g := f.gateway; g != nil {
		maps.Copy(s.Labels, g.labels)
		maps.Copy(s.Annotations, g.annotations)
		if g.fromPool {
			s.Annotations["xebec.io/load-balancer-source"] = "pool"
		}
		s.Annotations["xebec.io/gateway"] = f.scope
		if len(g.requested) > 0 {
			s.Annotations["xebec.io/load-balancer-ips"] = strings.Join(g.requested, ",")
		}
	} else if name != App {
		s.Annotations["xebec.io/load-balancer-source"] = "nodes"
	} else {
		r.configureShared(s)
	}
	s.Labels[AppLabel], s.Labels["app.kubernetes.io/managed-by"] = App, App
	return s
}

// configureShared applies the settings of the shared address. They are in the ConfigMap, because the
// Service is deleted with the last route.
func (r *run) configureShared(s *corev1.Service) {
	settings := r.ownConfigMap(App)
	if fixed := addresspool.Fields(settings["address"]); len(fixed) > 0 {
		s.Annotations["xebec.io/load-balancer-ips"] = strings.Join(fixed, ",")
	}
	// The loopback address hides the hosts' own servers on those ports, so an upgrade does not add it.
	old := r.objects.Get(keyOf(Service, s))
	byDefault := when(old == nil || old.GetAnnotations()[addresspool.OnLoopback] == "true", "true")
	if cmp.Or(strings.TrimSpace(settings["loopback"]), byDefault) == "true" {
		s.Annotations[addresspool.OnLoopback] = "true"
	}
}

// addresses returns where a port is reachable, or why it is not.
func (r *run) addresses(f *frontend, port *table.Port) (list []string, pending string) {
	socket := socketOf(port.Protocol, port.Number)
	key := Key{Service, r.namespace, f.serviceName(socket)}
	s, ok := r.objects.Get(key).(*corev1.Service)
	if !ok || !Owns(s) || !slices.ContainsFunc(s.Spec.Ports, func(p corev1.ServicePort) bool { return p.Name == portName(socket) }) {
		return nil, fmt.Sprintf("%s does not have the port yet", key)
	}
	for _, entry := range s.Status.LoadBalancer.Ingress {
		list = append(list, cmp.Or(entry.IP, entry.Hostname))
	}
	if len(list) > 0 {
		return list, ""
	}
	pending = fmt.Sprintf("%s has no address yet", key)
	if c := meta.FindStatusCondition(s.Status.Conditions, addresspool.ReadyCondition); c != nil {
		pending += ": " + c.Message
	}
	return nil, pending
}
