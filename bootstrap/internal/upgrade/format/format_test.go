package format

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/apiserver/storage/storagetest"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/release"
)

var (
	one = release.Build{ID: "one", MinFormat: 1, MaxFormat: 1}
	two = release.Build{ID: "two", MinFormat: 1, MaxFormat: 2}
)

func masters(builds ...release.Build) (list []clusterapi.Master) {
	for i, b := range builds {
		list = append(list, clusterapi.Master{Name: fmt.Sprint("m", i), Report: &clusterapi.Report{Build: b}})
	}
	return list
}

func TestFinalize(t *testing.T) {
	g := Gate{Store: storagetest.New(t), Build: two}
	for _, c := range []struct {
		masters []clusterapi.Master
		err     string
		active  int
	}{
		{masters(two, one, two), "m1 (one) does not support format 2", 1},
		{masters(two, release.Build{}), "m1 (unknown) does not support format 2", 1},
		{append(masters(two, two), clusterapi.Master{Name: "down"}), "down does not respond", 1},
		{masters(two, two, two), "<nil>", 2},
		{masters(two, two, two), "<nil>", 2},
	} {
		_, err := g.Finalize(t.Context(), c.masters)
		if active, _ := g.Active(t.Context()); active != c.active || !strings.Contains(fmt.Sprint(err), c.err) {
			t.Errorf("got format %d and %v, want %d and %q", active, err, c.active, c.err)
		}
	}

	old := Gate{Store: g.Store, Build: one}
	if active, err := old.Finalize(t.Context(), masters(one)); active != 2 || err != nil {
		t.Errorf("an old master lowered the format to %d: %v", active, err)
	}
	if err := old.Run(t.Context()); !strings.Contains(fmt.Sprint(err), "the cluster has format 2") {
		t.Errorf("an old master runs on: %v", err)
	}
}

// lostResponse applies a transaction and reports a timeout.
type lostResponse struct{ storage.KV }

func (l lostResponse) Txn(ctx context.Context, r *kv.TxnRequest) (*kv.TxnResponse, error) {
	_, _ = l.KV.Txn(ctx, r)
	return nil, kv.ErrTimeout
}

func TestFinalizeCanBeRepeatedAfterATimeout(t *testing.T) {
	g := Gate{Store: lostResponse{storagetest.New(t)}, Build: two}
	if _, err := g.Finalize(t.Context(), masters(two)); err == nil {
		t.Error("the timeout was not reported")
	}
	if active, err := g.Finalize(t.Context(), masters(two)); active != 2 || err != nil {
		t.Errorf("got format %d and %v", active, err)
	}
}
