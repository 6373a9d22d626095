package publish

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/addons/ingress/internal/translate"
)

// ownersInterval is the least time between two writes of the record, which every replica then reads.
const ownersInterval = time.Second

// keysAnnotation lists the labels and annotations that the proxy has set on a Service, so that it
// can remove them without touching those of the administrator.
const keysAnnotation = "xebec.io/ingress-keys"

// writeOwners reports whether it has to be called again soon.
func (p *publisher) writeOwners(ctx context.Context, result *translate.Result) (postponed bool, err error) {
	if result == p.ownersOf {
		return false, nil
	}
	if time.Since(p.recorded) < ownersInterval {
		return true, nil
	}
	record := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: translate.OwnersName}}
	// The precondition is the version that the result was made from, not the latest one.
	if result.Record != nil {
		record = result.Record.DeepCopy()
	}
	text := result.Owners.Encode(record.Data[translate.OwnersKey])
	if text != record.Data[translate.OwnersKey] {
		record.Data = map[string]string{translate.OwnersKey: text}
		err = write(ctx, "write the ConfigMap "+record.Name, func(ctx context.Context) (err error) {
			client := p.Client.CoreV1().ConfigMaps(p.Namespace)
			if result.Record != nil {
				_, err = client.Update(ctx, record, metav1.UpdateOptions{})
			} else if _, err = client.Create(ctx, record, metav1.CreateOptions{}); apierrors.IsAlreadyExists(err) {
				return nil
			}
			return err
		})
	}
	if p.recorded = time.Now(); err == nil {
		p.ownersOf = result
	}
	return false, err
}

func (p *publisher) yieldClasses(ctx context.Context, result *translate.Result) error {
	class := result.Yielded()
	if class == nil {
		return nil
	}
	return write(ctx, "write the IngressClass "+class.Name, func(ctx context.Context) error {
		patch := fmt.Appendf(nil, `{"metadata":{"resourceVersion":%q,"annotations":{%q:%q}}}`, class.ResourceVersion, translate.AlsoServes, class.Annotations[translate.AlsoServes])
		_, err := p.Client.NetworkingV1().IngressClasses().Patch(ctx, class.Name, types.MergePatchType, patch, metav1.PatchOptions{})
		return err
	})
}

func (p *publisher) writeServices(ctx context.Context, result *translate.Result) error {
	client := p.Client.CoreV1().Services(p.Namespace)
	existing := map[string]*corev1.Service{}
	for _, s := range p.Source.Services() {
		existing[s.Name] = s
	}
	var failures []error
	for _, want := range result.Services {
		old := existing[want.Name]
		delete(existing, want.Name)
		failures = append(failures, write(ctx, "write the Service "+want.Name, func(ctx context.Context) (err error) {
			if old == nil {
				_, err = client.Create(ctx, updated(want, want), metav1.CreateOptions{})
			} else if s := updated(old, want); !equality.Semantic.DeepEqual(s, old) {
				_, err = client.Update(ctx, s, metav1.UpdateOptions{})
			}
			// Unless the name is taken by another's Service, the watch is only behind.
			if apierrors.IsAlreadyExists(err) && p.Source.Get(translate.Key{Kind: translate.Service, Namespace: p.Namespace, Name: want.Name}) == nil {
				return nil
			}
			return err
		}))
	}
	for _, s := range existing {
		if s.DeletionTimestamp == nil {
			failures = append(failures, write(ctx, "delete the Service "+s.Name, func(ctx context.Context) error {
				return client.Delete(ctx, s.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &s.UID, ResourceVersion: &s.ResourceVersion}})
			}))
		}
	}
	return errors.Join(failures...)
}

// updated returns a Service with the ports, selector, labels and annotations that the proxy wants.
// The rest, such as the type and the traffic policy, is the administrator's to change.
func updated(old, want *corev1.Service) *corev1.Service {
	s := old.DeepCopy()
	s.Spec.Selector, s.Spec.Ports = want.Spec.Selector, slices.Clone(want.Spec.Ports)
	for i, port := range s.Spec.Ports {
		if j := slices.IndexFunc(old.Spec.Ports, func(p corev1.ServicePort) bool { return p.Name == port.Name }); j >= 0 {
			s.Spec.Ports[i].NodePort = old.Spec.Ports[j].NodePort
		}
	}
	for key := range strings.FieldsSeq(old.Annotations[keysAnnotation]) {
		delete(s.Labels, key)
		delete(s.Annotations, key)
	}
	keys := slices.AppendSeq(slices.Collect(maps.Keys(want.Labels)), maps.Keys(want.Annotations))
	slices.Sort(keys)
	for key, value := range want.Labels {
		metav1.SetMetaDataLabel(&s.ObjectMeta, key, value)
	}
	for key, value := range want.Annotations {
		metav1.SetMetaDataAnnotation(&s.ObjectMeta, key, value)
	}
	metav1.SetMetaDataAnnotation(&s.ObjectMeta, keysAnnotation, strings.Join(keys, " "))
	return s
}
