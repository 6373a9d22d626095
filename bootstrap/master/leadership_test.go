package master

import (
	"context"
	"errors"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/fence"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func TestWritesOfAnEarlierTermAreRejected(t *testing.T) {
	c := newCluster(t)
	write := func(ctx context.Context) error {
		_, err := c.m1.client.CoreV1().ConfigMaps("default").Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{GenerateName: "c"}}, metav1.CreateOptions{})
		return err
	}
	moveTo := func(to, from *testMaster) {
		waittest.Retry(c, func(ctx context.Context) error {
			_, _ = from.store.PromoteMember(ctx, to.store.ID()) // It may be a voter already.
			if err := from.store.MoveLeader(ctx, to.store.ID()); !to.store.Leading() {
				return errors.Join(err, errors.New("it does not lead"))
			}
			return nil
		})
	}
	term, during, cancel := c.m1.Term(t.Context())
	defer cancel()
	fenced := fence.WithTerm(t.Context(), term.Number)
	c.must(write(fenced), during.Err())

	moveTo(c.m2, c.m1)
	waittest.UntilTrue(t, "the term's context has ended", func() bool { return during.Err() != nil })
	c.fails(write(fenced), "not the leader")
	moveTo(c.m1, c.m2)
	c.fails(write(fenced), "not the leader")
	waittest.Retry(c, write)
}
