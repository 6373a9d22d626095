package rpc

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/xebec-io/xebec/etcd"
)

// WatchStream is one stream of the Watch service for the simulator, which drives it in place of the
// service's loop.
type WatchStream struct{ stream *watchStream }

// SimulateWatch starts a stream. Responses larger than maxResponse bytes are fragmented for
// watchers that allow it.
func SimulateWatch(member *etcd.Member, client watchClient, maxResponse int) *WatchStream {
	return &WatchStream{newWatchStream(&watchService{member: member, maxResponse: maxResponse}, client)}
}

// Handle handles a request from the client.
func (w *WatchStream) Handle(r *pb.WatchRequest) error { return w.stream.handle(r) }

// Deliver sends the next response of each ready watcher, and reports whether any was ready.
func (w *WatchStream) Deliver() (bool, error) {
	select {
	case <-w.stream.wake:
		return true, w.stream.deliver()
	default:
		return false, nil
	}
}

// Notify sends progress notifications to idle watchers, as the service does periodically.
func (w *WatchStream) Notify() error { return w.stream.notify() }

// Close ends the stream.
func (w *WatchStream) Close() { w.stream.close() }
