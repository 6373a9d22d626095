package ownership

import "github.com/xebec-io/xebec/apiserver/registry"

// Untyped is the former name of Unstructured.
//
// Deprecated: Use [Unstructured].
type Untyped = Unstructured

// Settle is the former name of IgnoreTimestampChanges.
//
// Deprecated: Use [IgnoreTimestampChanges].
func Settle(obj, old registry.Object) { IgnoreTimestampChanges(obj, old) }
