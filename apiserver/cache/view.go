package cache

import (
	"crypto/sha256"
	"fmt"

	"github.com/xebec-io/xebec/internal/kube/nodeview"
)

// NodeView is what nodes see of an object that all of them watch.
type NodeView struct {
	Proto []byte            // like Object.Proto
	Sum   [sha256.Size]byte // of all but the resourceVersion
}

// NodeView fails for a kind that has none.
func (o *Object) NodeView() (*NodeView, error) {
	return o.forms().view.get(true, func() (*NodeView, error) {
		obj, err := o.decodeOnce()
		if err != nil {
			return nil, err
		}
		view := nodeview.Of(obj)
		if view == nil {
			return nil, fmt.Errorf("nodes have no view of %s", o.resource.Name)
		}
		message, err := view.Marshal()
		if err != nil {
			return nil, err
		}
		view.SetResourceVersion("")
		content, err := view.Marshal()
		return &NodeView{Proto: message, Sum: sha256.Sum256(content)}, err
	})
}
