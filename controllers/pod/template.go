package pod

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/utils/dump"
)

// TemplateHash computes the value of the pod-template-hash and controller-revision-hash labels as
// Kubernetes does. collisions changes the hash after a name collision.
func TemplateHash(template *corev1.PodTemplateSpec, collisions *int32) string {
	h := fnv.New32a()
	fmt.Fprint(h, dump.ForHash(*template))
	if collisions != nil {
		var number [8]byte // four bytes would do, but that is how Kubernetes hashes it
		binary.LittleEndian.PutUint32(number[:], uint32(*collisions))
		h.Write(number[:])
	}
	return rand.SafeEncodeString(strconv.FormatUint(uint64(h.Sum32()), 10))
}
