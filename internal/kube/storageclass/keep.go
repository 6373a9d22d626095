package storageclass

import (
	"cmp"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/xebec-io/xebec/internal/input"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// KeepPeriod returns how long a class of the built-in driver keeps a released volume. That is a day
// if the class is nil or, along with an error, if its annotation is invalid.
func KeepPeriod(class *storagev1.StorageClass) (time.Duration, error) {
	const day = 24 * time.Hour
	if class == nil {
		return day, nil
	}
	text := cmp.Or(class.Annotations[volumeid.KeepDeleted], "0")
	period, err := input.ParseDuration(text)
	if err != nil || period < 0 {
		return day, fmt.Errorf("StorageClass %s has %s=%.100q, so the data is kept for a day: give 0, or a duration such as 12h or 7d", class.Name, volumeid.KeepDeleted, text)
	}
	return period, nil
}

// ReleaseTime returns when that period began for a released volume.
func ReleaseTime(pv *corev1.PersistentVolume) time.Time {
	return cmp.Or(pv.Status.LastPhaseTransitionTime, &pv.CreationTimestamp).Time
}
