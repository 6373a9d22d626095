package dra

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/dynamic-resource-allocation/resourceclaim"
	healthapi "k8s.io/kubelet/pkg/apis/dra-health/v1"
	healthalpha "k8s.io/kubelet/pkg/apis/dra-health/v1alpha1"

	"github.com/xebec-io/xebec/internal/kube/seconds"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// healthTimeout is how long a report on a device is valid, unless the driver says otherwise.
	healthTimeout = 30 * time.Second
	// rewatchAfter is the delay before a health stream that has ended is opened again.
	rewatchAfter = 5 * time.Second
	// maxReports limits the devices of one driver whose health is kept.
	maxReports = 16384
)

type deviceID struct{ pool, name string }

// report is what a driver has last said about a device.
type report struct {
	health  corev1.ResourceHealthStatus
	message string
	expiry  *time.Timer // removes the report
}

// healthClient returns a client for the newest health service that a driver has, or nil.
func healthClient(conn grpc.ClientConnInterface, services []string) healthapi.DRAResourceHealthClient {
	switch {
	case slices.Contains(services, healthapi.DRAResourceHealthService):
		return healthapi.NewDRAResourceHealthClient(conn)
	case slices.Contains(services, healthalpha.DRAResourceHealthService):
		return healthapi.V1Alpha1ClientWrapper{Client: healthalpha.NewDRAResourceHealthClient(conn)}
	}
	return nil
}

// watchHealth follows a driver's reports until ctx ends. Without a stream, all health is unknown.
func (m *Manager) watchHealth(ctx context.Context, d *driver, client healthapi.DRAResourceHealthClient) {
	for {
		stream, err := client.NodeWatchResources(ctx, &healthapi.NodeWatchResourcesRequest{})
		for err == nil {
			var response *healthapi.NodeWatchResourcesResponse
			response, err = stream.Recv()
			m.setHealth(d, response.GetDevices())
		}
		m.forgetHealth(d, func(*report) bool { return true })
		if status.Code(err) == codes.Unimplemented || !wait.For(ctx, rewatchAfter) {
			return
		}
	}
}

func (m *Manager) setHealth(d *driver, devices []*healthapi.DeviceHealth) {
	changed := false
	m.mu.Lock()
	for _, device := range devices {
		id := deviceID{device.GetDevice().GetPoolName(), device.GetDevice().GetDeviceName()}
		old, r := d.reports[id], newReport(device)
		if old == nil && len(d.reports) >= maxReports {
			continue
		}
		if old != nil {
			old.expiry.Stop()
		}
		changed = changed || old == nil || old.health != r.health || old.message != r.message
		timeout := cmp.Or(seconds.Duration(max(0, device.HealthCheckTimeoutSeconds)), healthTimeout)
		r.expiry = time.AfterFunc(timeout, func() { m.forgetHealth(d, func(other *report) bool { return other == r }) })
		d.reports[id] = r
	}
	m.mu.Unlock()
	if changed {
		m.cfg.HealthChanged()
	}
}

func newReport(device *healthapi.DeviceHealth) *report {
	r := &report{health: corev1.ResourceHealthStatusUnknown, message: device.Message}
	switch device.Health {
	case healthapi.HealthStatus_HEALTHY:
		r.health = corev1.ResourceHealthStatusHealthy
	case healthapi.HealthStatus_UNHEALTHY:
		r.health = corev1.ResourceHealthStatusUnhealthy
	}
	// The API server would reject the whole status of the pod for a longer message.
	if limit := corev1.ResourceHealthMessageMaxLength; len(r.message) > limit {
		r.message = strings.ToValidUTF8(r.message[:limit-len("...")], "") + "..."
	}
	return r
}

func (m *Manager) forgetHealth(d *driver, match func(*report) bool) {
	changed := false
	m.mu.Lock()
	for id, r := range d.reports {
		if match(r) {
			r.expiry.Stop()
			delete(d.reports, id)
			changed = true
		}
	}
	m.mu.Unlock()
	if changed {
		m.cfg.HealthChanged()
	}
}

// Health returns the health of the devices behind each entry of a container's resources.claims.
func (m *Manager) Health(pod *corev1.Pod, container *corev1.Container) (statuses []corev1.ResourceStatus) {
	for _, use := range container.Resources.Claims {
		s := corev1.ResourceStatus{Name: corev1.ResourceName(strings.TrimSuffix("claim:"+use.Name+"/"+use.Request, "/"))}
		for _, reference := range pod.Spec.ResourceClaims {
			if name, _, _ := resourceclaim.Name(pod, &reference); name != nil && reference.Name == use.Name {
				s.Resources = m.healthOf(pod, *name, use.Request)
			}
		}
		if len(s.Resources) > 0 {
			statuses = append(statuses, s)
		}
	}
	return statuses
}

// healthOf returns the health of a claim's devices for one request, or for all if that is empty.
func (m *Manager) healthOf(pod *corev1.Pod, claim, request string) (list []corev1.ResourceHealth) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.claims.Pods[pod.UID] {
		for _, device := range c.Devices {
			if c.Name != claim || !device.serves([]string{request}) {
				continue
			}
			h := corev1.ResourceHealth{ResourceID: corev1.ResourceID(c.Driver + "/" + device.Pool + "/" + device.Name), Health: corev1.ResourceHealthStatusUnknown}
			if len(device.CDI) > 0 {
				h.ResourceID = corev1.ResourceID(device.CDI[0])
			}
			for _, d := range m.drivers { // the newest registration with a report wins
				if r := d.reports[deviceID{device.Pool, device.Name}]; r != nil && d.name == c.Driver {
					if h.Health, h.Message = r.health, nil; r.message != "" {
						h.Message = new(r.message)
					}
				}
			}
			list = append(list, h)
		}
	}
	slices.SortStableFunc(list, func(a, b corev1.ResourceHealth) int { return cmp.Compare(a.ResourceID, b.ResourceID) })
	return slices.CompactFunc(list, func(a, b corev1.ResourceHealth) bool { return a.ResourceID == b.ResourceID })
}
