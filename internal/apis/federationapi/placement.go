package federationapi

import (
	"encoding/json"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Placement says which objects of its namespace run in which members.
type Placement struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitzero"`

	Spec   PlacementSpec   `json:"spec"`
	Status PlacementStatus `json:"status,omitzero"`
}

// PlacementSpec is what the user asks for. Its fields are described in the CRD.
type PlacementSpec struct {
	Objects        []ObjectSelector `json:"objects,omitempty"`
	ClusterObjects []ObjectSelector `json:"clusterObjects,omitempty"`
	Clusters       ClusterSelector  `json:"clusters,omitzero"`
	Replicas       ReplicaMode      `json:"replicas,omitempty"`
	Weights        map[string]int32 `json:"weights,omitempty"`
	Overrides      []Override       `json:"overrides,omitempty"`
	Rollout        *Rollout         `json:"rollout,omitempty"`
	Failover       *Failover        `json:"failover,omitempty"`
	TakeOver       bool             `json:"takeOver,omitempty"`
	Keep           bool             `json:"keep,omitempty"`
	// Author is set by admission to the user who last changed the spec.
	Author authenticationv1.UserInfo `json:"author,omitzero"`
}

// ObjectSelector matches the objects that have all of the given properties.
type ObjectSelector struct {
	Group    *string               `json:"group,omitempty"`
	Kind     string                `json:"kind,omitempty"`
	Name     string                `json:"name,omitempty"`
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
}

// ClusterSelector matches the members that are named or whose labels match.
type ClusterSelector struct {
	Names    []string              `json:"names,omitempty"`
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
}

// ReplicaMode says what becomes of a workload's number of replicas.
type ReplicaMode string

// The modes. The empty one means Copy.
const (
	Copy             ReplicaMode = "Copy"             // each member runs all of them
	DivideByWeight   ReplicaMode = "DivideByWeight"   // members share them by Weights
	DivideByCapacity ReplicaMode = "DivideByCapacity" // new replicas go where there is room
	Local            ReplicaMode = "Local"            // each member scales by itself
)

// Divides reports whether the members share the replicas.
func (m ReplicaMode) Divides() bool { return m == DivideByWeight || m == DivideByCapacity }

// Override changes some objects in some members.
type Override struct {
	Clusters  ClusterSelector  `json:"clusters,omitzero"`
	Objects   []ObjectSelector `json:"objects,omitempty"`
	Merge     json.RawMessage  `json:"merge,omitempty"`
	JSONPatch json.RawMessage  `json:"jsonPatch,omitempty"`
}

// Rollout makes a change reach the members in turn.
type Rollout struct {
	AtATime int32 `json:"atATime,omitempty"`
}

// Failover adds the replicas of an unavailable member to the others.
type Failover struct {
	AfterSeconds int32 `json:"afterSeconds"`
}

// PlacementStatus sums up the placed objects. It has one condition, of type Ready.
type PlacementStatus struct {
	ObservedGeneration int64              `json:"observedGeneration,omitempty"`
	Conditions         []metav1.Condition `json:"conditions,omitempty"`
	Clusters           []ClusterStatus    `json:"clusters,omitempty"`
	Problems           []Problem          `json:"problems,omitempty"`
}

// ClusterStatus counts what a Placement has in one member.
type ClusterStatus struct {
	Name          string `json:"name"`
	Objects       int32  `json:"objects"`
	ReadyObjects  int32  `json:"readyObjects"`
	Replicas      int64  `json:"replicas"`
	ReadyReplicas int64  `json:"readyReplicas"`
}

// Problem says why an object is not ready in one member, or in any if Cluster is empty.
type Problem struct {
	Object  string `json:"object,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
}
