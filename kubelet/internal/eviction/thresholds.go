package eviction

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Signal is a resource that a node can run out of. The names are upstream's.
type Signal string

// The signals.
const (
	Memory      Signal = "memory.available"
	NodeFS      Signal = "nodefs.available"
	NodeInodes  Signal = "nodefs.inodesFree"
	ImageFS     Signal = "imagefs.available"
	ImageInodes Signal = "imagefs.inodesFree"
	PIDs        Signal = "pid.available"

	// OwnLimit is no signal of the node. It marks the eviction of a pod that has exceeded a storage
	// limit of its own.
	OwnLimit Signal = "ephemeralpodfs.limit"
)

var signals = map[Signal]struct {
	resource  string
	condition corev1.NodeConditionType
	standard  threshold
}{
	Memory: {"memory", corev1.NodeMemoryPressure, threshold{amount: 100 << 20}},
	// Free space has to last until an eviction has worked, which depends on how fast pods write and
	// not on the size of the disk. A percentage alone would empty a node with 100 GB free.
	NodeFS:      {"ephemeral-storage", corev1.NodeDiskPressure, threshold{percent: 5, amount: 2 << 30}},
	ImageFS:     {"ephemeral-storage", corev1.NodeDiskPressure, threshold{percent: 5, amount: 2 << 30}},
	NodeInodes:  {"inodes", corev1.NodeDiskPressure, threshold{percent: 5, amount: 100_000}},
	ImageInodes: {"inodes", corev1.NodeDiskPressure, threshold{percent: 5, amount: 100_000}},
	PIDs:        {"pids", corev1.NodePIDPressure, threshold{percent: 10}},
}

// threshold is an amount, a percentage of the capacity, or the smaller of the two.
type threshold struct {
	percent float64
	amount  int64
}

// Thresholds say how much of each resource has to stay available. The zero value has the defaults.
type Thresholds struct{ changed map[Signal]threshold }

// ParseThresholds parses entries such as "memory.available<500Mi" and "nodefs.available<10%". A
// threshold of 0 disables a signal. Signals that are not named keep their defaults.
func ParseThresholds(entries []string) (Thresholds, error) {
	t := Thresholds{map[Signal]threshold{}}
	for _, entry := range entries {
		// A map in the configuration file arrives as SIGNAL=AMOUNT.
		name, value, _ := strings.Cut(strings.Replace(entry, "=", "<", 1), "<")
		if _, ok := signals[Signal(name)]; !ok {
			return t, fmt.Errorf("%q: want SIGNAL<AMOUNT with a signal among %v", entry, slices.Sorted(maps.Keys(signals)))
		}
		if text, ok := strings.CutSuffix(value, "%"); ok {
			percent, err := strconv.ParseFloat(text, 64)
			if err != nil || !(percent >= 0 && percent < 100) {
				return t, fmt.Errorf("%q: the percentage must be at least 0 and below 100", entry)
			}
			t.changed[Signal(name)] = threshold{percent: percent}
			continue
		}
		amount, err := resource.ParseQuantity(value)
		if err != nil || amount.Sign() < 0 {
			return t, fmt.Errorf("%q: want an amount such as 500Mi or 10%% after the <", entry)
		}
		t.changed[Signal(name)] = threshold{amount: amount.Value()}
	}
	return t, nil
}

// of returns the threshold for a resource with the given capacity.
func (t Thresholds) of(signal Signal, capacity int64) int64 {
	th, ok := t.changed[signal]
	if !ok {
		th = signals[signal].standard
	}
	share := int64(float64(capacity) * th.percent / 100)
	if th.percent == 0 || th.amount != 0 && th.amount < share {
		return th.amount
	}
	return share
}

// Reservation returns the part of a node's capacity that pods cannot request, because using it
// would get them evicted.
func (t Thresholds) Reservation(capacity corev1.ResourceList) corev1.ResourceList {
	return corev1.ResourceList{
		corev1.ResourceMemory:           *bytes(t.of(Memory, capacity.Memory().Value())),
		corev1.ResourceEphemeralStorage: *bytes(t.of(NodeFS, capacity.StorageEphemeral().Value())),
	}
}

// Observation is a measurement of a signal. With a capacity of 0 it is ignored.
type Observation struct {
	Signal              Signal
	Available, Capacity int64
}

// crossed returns the observations that are below their thresholds, those of memory first.
func (t Thresholds) crossed(observed []Observation) []Observation {
	var memory, others []Observation
	for _, o := range observed {
		switch {
		case o.Capacity == 0 || max(o.Available, 0) >= t.of(o.Signal, o.Capacity):
		case o.Signal == Memory:
			memory = append(memory, o)
		default:
			others = append(others, o)
		}
	}
	return append(memory, others...)
}

func bytes(n int64) *resource.Quantity { return resource.NewQuantity(n, resource.BinarySI) }
