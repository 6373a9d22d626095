package registry

import (
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
	"github.com/xebec-io/xebec/internal/kube/condition"
)

// A kubelet registers its node together with the status, so a create keeps the status.
func nodes() *Resource {
	return &Resource{
		Version: "v1", Kind: "Node", Name: "nodes", Singular: "node", ShortNames: []string{"no"},
		Prefix:  "minions",
		New:     func() Object { return &corev1.Node{} },
		NewList: func() runtime.Object { return &corev1.NodeList{} },

		Default: mutator(defaults.Node),
		PrepareCreate: mutator(func(node *corev1.Node) {
			dropDisabledNodeFields(node)
			node.Status.Config = nil
		}),
		PrepareUpdate: mutatorWithOld(func(node, old *corev1.Node) {
			dropDisabledNodeFields(node)
			node.Status = old.Status
		}),
		Validate:       typedWithOld(validation.Node),
		Warnings:       typedWithOld(func(o, _ *corev1.Node) []string { return validation.NodeWarnings(o) }),
		Status:         mutatorWithOld(func(node, old *corev1.Node) { node.Spec, node.Status.Config = old.Spec, nil }),
		ValidateStatus: typedWithOld(validation.Node),
		Actions:        []Action{proxied("NodeProxyOptions")},

		Fields: typed(func(node *corev1.Node) fields.Set {
			return fields.Set{"spec.unschedulable": strconv.FormatBool(node.Spec.Unschedulable)}
		}),
		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Status", "The status of the node"),
			column("Roles", "The roles of the node"),
			ageColumn,
			column("Version", corev1.NodeSystemInfo{}.SwaggerDoc()["kubeletVersion"]),
			wide(column("Internal-IP", corev1.NodeStatus{}.SwaggerDoc()["addresses"])),
			wide(column("External-IP", corev1.NodeStatus{}.SwaggerDoc()["addresses"])),
			wide(column("OS-Image", corev1.NodeSystemInfo{}.SwaggerDoc()["osImage"])),
			wide(column("Kernel-Version", corev1.NodeSystemInfo{}.SwaggerDoc()["kernelVersion"])),
			wide(column("Container-Runtime", corev1.NodeSystemInfo{}.SwaggerDoc()["containerRuntimeVersion"])),
		},
		Cells: cells(nodeCells),
	}
}

func nodeCells(node *corev1.Node, now time.Time) []any {
	info := &node.Status.NodeInfo
	kernel := or(info.KernelVersion, "<unknown>")
	if info.Architecture != "" {
		kernel += " (" + info.Architecture + ")"
	}
	return []any{
		node.Name, nodeState(node), or(nodeRoles(node), none), age(node.CreationTimestamp.Time, now), info.KubeletVersion,
		nodeAddress(node, corev1.NodeInternalIP), nodeAddress(node, corev1.NodeExternalIP),
		or(info.OSImage, "<unknown>"), kernel, or(info.ContainerRuntimeVersion, "<unknown>"),
	}
}

func nodeState(node *corev1.Node) string {
	state := "Unknown"
	if c := condition.OfNode(node, corev1.NodeReady); c.Status == corev1.ConditionTrue {
		state = "Ready"
	} else if c.Type != "" {
		state = "NotReady"
	}
	if node.Spec.Unschedulable {
		state += ",SchedulingDisabled"
	}
	return state
}

// nodeRoles reads the labels node-role.kubernetes.io/ROLE and kubernetes.io/role=ROLE.
func nodeRoles(node *corev1.Node) string {
	var roles []string
	for key, value := range node.Labels {
		role, ok := strings.CutPrefix(key, "node-role.kubernetes.io/")
		if key == "kubernetes.io/role" {
			role, ok = value, true
		}
		if ok && role != "" {
			roles = append(roles, role)
		}
	}
	slices.Sort(roles)
	return strings.Join(slices.Compact(roles), ",")
}

func nodeAddress(node *corev1.Node, kind corev1.NodeAddressType) string {
	for _, a := range node.Status.Addresses {
		if a.Type == kind {
			return a.Address
		}
	}
	return none
}
