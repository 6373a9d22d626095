package snapshot

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

const (
	defaultClass = prefix + "is-default-class"

	// The parameters of a class that name a Secret for the driver, and the annotations that keep
	// them on the content. The class may be gone when the content is deleted.
	secretNameParameter       = "csi.storage.k8s.io/snapshotter-secret-name"
	secretNamespaceParameter  = "csi.storage.k8s.io/snapshotter-secret-namespace"
	secretNameAnnotation      = prefix + "deletion-secret-name"
	secretNamespaceAnnotation = prefix + "deletion-secret-namespace"

	creationFailed = "SnapshotContentCreationFailed"
)

// planCreation takes a snapshot of a claim toward the creation of its content.
func planCreation(s state, now time.Time) *step {
	snapshot := s.snapshot
	if problem := checkSource(s); problem != nil {
		return fail(snapshot, now, problem)
	}
	class, problem := chooseClass(s)
	if problem != nil {
		return fail(snapshot, now, problem)
	}
	content, err := newContent(snapshot, s.volume, class)
	switch {
	case err != nil:
		return fail(snapshot, now, warning(creationFailed, "VolumeSnapshotClass %s is invalid: %v", class.Name, err))
	case snapshot.Spec.VolumeSnapshotClassName == nil:
		defaulted := snapshot.DeepCopy()
		defaulted.Spec.VolumeSnapshotClassName = &class.Name
		return &step{updateSnapshot: defaulted}
	case !slices.Contains(s.claim.Finalizers, claimFinalizer):
		return &step{updateClaim: withFinalizer(s.claim, claimFinalizer)}
	}
	return &step{createContent: content, events: []event{{corev1.EventTypeNormal, "CreatingSnapshot", "Waiting for driver " + class.Driver + " to take the snapshot"}}}
}

func checkSource(s state) *event {
	name := sourceClaim(s.snapshot)
	switch {
	case s.claim == nil:
		return warning(creationFailed, "PersistentVolumeClaim %q does not exist in this namespace", name)
	case s.claim.DeletionTimestamp != nil && !slices.Contains(s.claim.Finalizers, claimFinalizer):
		return warning(creationFailed, "PersistentVolumeClaim %s is being deleted", name)
	case s.claim.Status.Phase != corev1.ClaimBound || s.volume == nil || s.volume.Spec.ClaimRef == nil || s.volume.Spec.ClaimRef.UID != s.claim.UID:
		return warning(creationFailed, "PersistentVolumeClaim %s is not bound: the snapshot is taken when it is", name)
	case s.volume.Spec.CSI == nil:
		return warning(creationFailed, "PersistentVolume %s is not a CSI volume, and only those have snapshots", s.volume.Name)
	}
	return nil
}

// chooseClass returns the class that a snapshot names, or else the default class of its volume's driver.
func chooseClass(s state) (*snapshotv1.VolumeSnapshotClass, *event) {
	driver, name := s.volume.Spec.CSI.Driver, s.snapshot.Spec.VolumeSnapshotClassName
	var (
		found *snapshotv1.VolumeSnapshotClass
		names []string
	)
	for _, class := range s.classes {
		if name != nil && class.Name == *name || name == nil && class.Driver == driver && class.Annotations[defaultClass] == "true" {
			found, names = class, append(names, class.Name)
		}
	}
	slices.Sort(names)
	switch {
	case found == nil && name != nil:
		return nil, warning("GetSnapshotClassFailed", "VolumeSnapshotClass %s does not exist: create it, or name another class", *name)
	case found == nil:
		return nil, warning("SetDefaultSnapshotClassFailed",
			"Driver %s has no default VolumeSnapshotClass: set spec.volumeSnapshotClassName, or annotate a class with %s=true", driver, defaultClass)
	case len(names) > 1:
		return nil, warning("SetDefaultSnapshotClassFailed",
			"Driver %s has several default classes (%s): set spec.volumeSnapshotClassName", driver, strings.Join(names, ", "))
	case found.Driver != driver:
		return nil, warning(creationFailed,
			"VolumeSnapshotClass %s is for driver %s, but the volume belongs to %s: name a class of that driver", found.Name, found.Driver, driver)
	}
	return found, nil
}

// newContent returns the content that asks a driver for a snapshot. It fails for a class whose
// Secret parameters are invalid.
func newContent(snapshot *snapshotv1.VolumeSnapshot, volume *corev1.PersistentVolume, class *snapshotv1.VolumeSnapshotClass) (*snapshotv1.VolumeSnapshotContent, error) {
	annotations, err := secretAnnotations(snapshot, class.Parameters)
	if err != nil {
		return nil, err
	}
	return &snapshotv1.VolumeSnapshotContent{
		ObjectMeta: metav1.ObjectMeta{Name: contentName(snapshot), Annotations: annotations, Finalizers: []string{contentFinalizer}},
		Spec: snapshotv1.VolumeSnapshotContentSpec{
			VolumeSnapshotRef:       *reference(snapshot),
			DeletionPolicy:          class.DeletionPolicy,
			Driver:                  class.Driver,
			VolumeSnapshotClassName: &class.Name,
			Source:                  snapshotv1.VolumeSnapshotContentSource{VolumeHandle: &volume.Spec.CSI.VolumeHandle},
			SourceVolumeMode:        volume.Spec.VolumeMode,
		},
	}, nil
}

// secretAnnotations resolves the templates for the name and namespace of a class's Secret.
func secretAnnotations(snapshot *snapshotv1.VolumeSnapshot, parameters map[string]string) (map[string]string, error) {
	_, hasName := parameters[secretNameParameter]
	_, hasNamespace := parameters[secretNamespaceParameter]
	if !hasName && !hasNamespace {
		return nil, nil
	}
	variables := map[string]string{"volumesnapshotcontent.name": contentName(snapshot), "volumesnapshot.namespace": snapshot.Namespace}
	resolve := func(parameter string, validate func(string) []string) (value string, err error) {
		value = os.Expand(parameters[parameter], func(variable string) string {
			if variables[variable] == "" {
				err = fmt.Errorf("parameter %s cannot use ${%s}", parameter, variable)
			}
			return variables[variable]
		})
		if err == nil && len(validate(value)) > 0 {
			err = fmt.Errorf("parameter %s must be a valid name, not %q", parameter, value)
		}
		return value, err
	}
	namespace, err := resolve(secretNamespaceParameter, validation.IsDNS1123Label)
	if err != nil {
		return nil, err
	}
	// Users choose this variable freely, so it must not select the namespace.
	variables["volumesnapshot.name"] = snapshot.Name
	name, err := resolve(secretNameParameter, validation.IsDNS1123Subdomain)
	return map[string]string{secretNameAnnotation: name, secretNamespaceAnnotation: namespace}, err
}

func reference(snapshot *snapshotv1.VolumeSnapshot) *corev1.ObjectReference {
	return &corev1.ObjectReference{
		APIVersion: snapshotv1.SchemeGroupVersion.String(), Kind: "VolumeSnapshot",
		Namespace: snapshot.Namespace, Name: snapshot.Name, UID: snapshot.UID, ResourceVersion: snapshot.ResourceVersion,
	}
}
