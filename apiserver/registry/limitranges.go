package registry

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

// A LimitRange sets defaults and bounds for the requests and limits of containers in its namespace.
// Package admission enforces it.
func limitRanges() *Resource {
	return &Resource{
		Version: "v1", Kind: "LimitRange", Name: "limitranges", Singular: "limitrange", ShortNames: []string{"limits"}, Namespaced: true,
		Prefix:         "limitranges",
		New:            func() Object { return &corev1.LimitRange{} },
		NewList:        func() runtime.Object { return &corev1.LimitRangeList{} },
		CreateOnUpdate: true,

		Default:  mutator(defaults.LimitRange),
		Validate: typedWithOld(validation.LimitRange),
	}
}
