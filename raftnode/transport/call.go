package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
)

// caller is an open RPC connection. Several requests may be outstanding on it.
type caller struct {
	link *link

	mu      sync.Mutex // guards the rest
	last    uint64
	waiting map[uint64]chan<- []byte // by request ID; gets the response, or is closed if the connection breaks
	broken  bool
}

// Call sends a small request to a member and waits for the response.
func (t *Transport) Call(ctx context.Context, to uint64, method string, payload []byte) ([]byte, error) {
	p, err := t.peer(to)
	if err != nil {
		return nil, err
	}
	c, err := p.caller(ctx)
	if err != nil {
		return nil, err
	}
	answer, id, err := c.ask(method, payload)
	if err != nil {
		return nil, err
	}
	select {
	case b, ok := <-answer:
		if !ok {
			return nil, fmt.Errorf("call %s of member %x: %w", method, to, ErrBroken)
		}
		if err := verdictError(b); err != nil {
			return nil, err
		}
		return b[1:], nil
	case <-ctx.Done():
		c.mu.Lock()
		delete(c.waiting, id)
		c.mu.Unlock()
		return nil, ctx.Err()
	}
}

// caller returns the open connection, or opens one.
func (p *peer) caller(ctx context.Context) (*caller, error) {
	p.mu.Lock()
	c := p.calls
	p.mu.Unlock()
	if c != nil {
		return c, nil
	}
	l, err := p.dial(ctx, kindCalls)
	if err != nil {
		return nil, err
	}
	c = &caller{link: l, waiting: make(map[uint64]chan<- []byte)}
	p.mu.Lock()
	if p.calls != nil { // a concurrent call connected first
		c = p.calls
		p.mu.Unlock()
		l.close()
		return c, nil
	}
	p.calls = c
	p.mu.Unlock()
	forget := func() {
		p.mu.Lock()
		p.calls = nil
		p.mu.Unlock()
		l.close()
	}
	if !p.t.start(func() { c.receive(); forget() }) {
		forget()
		return nil, errStopped
	}
	return c, nil
}

func (c *caller) ask(method string, payload []byte) (<-chan []byte, uint64, error) {
	c.mu.Lock()
	if c.broken {
		c.mu.Unlock()
		return nil, 0, fmt.Errorf("%w: the connection broke", ErrUnreachable)
	}
	c.last++
	id, answer := c.last, make(chan []byte, 1)
	c.waiting[id] = answer
	c.mu.Unlock() // receive must go on reading while the write blocks
	if writeFrame(c.link, request{ID: id, Method: method, Payload: payload}.append(nil)) != nil {
		c.link.close() // receive then fails all calls
	}
	return answer, id, nil
}

func (c *caller) receive() {
	r := bufio.NewReader(c.link)
	for {
		b, err := readFrame(r, nil)
		if err != nil || len(b) < 8 {
			break
		}
		id := binary.LittleEndian.Uint64(b)
		c.mu.Lock()
		answer := c.waiting[id]
		delete(c.waiting, id)
		c.mu.Unlock()
		if answer != nil {
			answer <- b[8:]
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.broken = true
	for _, answer := range c.waiting {
		close(answer)
	}
	clear(c.waiting)
}

// answerCalls serves an incoming RPC connection.
func (t *Transport) answerCalls(l *link, r *bufio.Reader, from uint64) error {
	var open sync.WaitGroup
	defer open.Wait()
	slots := make(chan struct{}, maxCalls)
	for {
		b, err := readFrame(r, nil)
		if err != nil {
			return err
		}
		q, err := decodeRequest(b)
		if err != nil {
			return err
		}
		slots <- struct{}{}
		open.Go(func() {
			defer func() { <-slots }()
			answer, err := t.handler.Answer(from, q.Method, q.Payload)
			if err == nil && len(answer) > maxFrame-16 {
				err = errors.New("the response is too large")
			}
			v := accepted
			if err != nil {
				v, answer = refused, []byte(err.Error())
			}
			if writeFrame(l, binary.LittleEndian.AppendUint64(nil, q.ID), []byte{byte(v)}, answer) != nil {
				l.close()
			}
		})
	}
}
