package raftnode

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/xebec-io/xebec/internal/hexid"
	"github.com/xebec-io/xebec/raftnode/transport"
)

// maxInboundBytes bounds the received messages that the Core has not yet processed. Further
// messages are dropped, which raft tolerates.
const maxInboundBytes = 256 << 20

// handler adapts a Node to transport.Handler, which receives from the other members.
type handler struct{ *Node }

var _ transport.Handler = handler{}

func (h handler) Receive(messages []*raftpb.Message) {
	size, proposals := int64(0), true
	for _, m := range messages {
		proposals = proposals && m.GetType() == raftpb.MsgProp
		size += entryOverhead
		for _, e := range m.GetEntries() {
			size += entryBytes(e)
		}
	}
	if h.inbound.Add(size) > maxInboundBytes {
		h.inbound.Add(-size)
		return
	}
	step := func(c *Core) error {
		h.inbound.Add(-size)
		for _, m := range messages {
			if m.GetType() == raftpb.MsgSnap {
				continue // accepted only together with its data, through ReceiveSnapshot
			}
			err := c.Step(m)
			if errors.Is(err, ErrLost) {
				return err
			}
			if err != nil {
				h.cfg.Logger.Warn("raft: ignored an invalid message", "member", hexid.ID(h.cfg.ID), "err", err)
			}
		}
		return nil
	}
	if proposals {
		h.steps.putWrite(step)
		h.Flush()
	} else {
		h.queueStep(step)
	}
}

func (h handler) Answer(from uint64, method string, payload []byte) ([]byte, error) {
	if h.cfg.Handler == nil {
		return nil, fmt.Errorf("no such method: %s", method)
	}
	return h.cfg.Handler(from, method, payload)
}

func (h handler) Disconnected(peer uint64) {
	h.queueStep(func(c *Core) error { c.Disconnected(peer); return nil })
}

func (h handler) Removed() {
	h.queueStep(func(*Core) error { return ErrRemoved })
}
