package write

import (
	"context"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// addClaims extends txn to acquire the allocations (cluster IPs, node ports) that the object gains
// and to release those that it loses. An allocation, or claim, is a key whose value is the key of
// the object that holds it. The transaction fails if a key to be acquired already exists.
func addClaims(txn *kv.TxnRequest, r *registry.Resource, key string, old *cache.Object, object registry.Object) error {
	var before, after []string
	if old != nil {
		decoded, err := old.Decoded()
		if err != nil {
			return err
		}
		before = r.Claims(decoded)
	}
	if object != nil {
		after = r.Claims(object)
	}
	for _, claim := range after {
		if !slices.Contains(before, claim) {
			span := kv.Span{Key: []byte(claim)}
			txn.If = append(txn.If, kv.Compare{Span: span, Target: kv.CompareCreate})
			txn.Then = append(txn.Then, kv.Op{Put: &kv.PutRequest{Key: span.Key, Value: []byte(key)}})
		}
	}
	for _, claim := range before {
		if !slices.Contains(after, claim) {
			txn.Then = append(txn.Then, kv.Op{Delete: &kv.DeleteRequest{Span: kv.Span{Key: []byte(claim)}}})
		}
	}
	return nil
}

// allocate fills in the fields that the server assigns, such as a Service's cluster IP.
func (w *Writer) allocate(ctx context.Context, t *Target, obj, old registry.Object) error {
	if t.Resource.Allocate == nil {
		return nil
	}
	if err := t.Resource.Allocate(obj, old, w.taken(ctx)); err != nil {
		return apierrors.NewInvalid(t.groupKind(), obj.GetName(), field.ErrorList{err})
	}
	return nil
}

// taken returns a function that reports whether an allocation is in use. The result is only a hint:
// the transaction makes the authoritative check.
func (w *Writer) taken(ctx context.Context) func(claim string) bool {
	return func(claim string) bool {
		resp, err := w.store.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: []byte(claim)}, CountOnly: true})
		return err == nil && resp.Count > 0
	}
}
