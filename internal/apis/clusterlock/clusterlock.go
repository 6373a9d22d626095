// Package clusterlock makes `xebec cluster apply`, `upgrade`, `rotate` and `remove` exclude each
// other, with a Lease in kube-system. A command does its work inside [Lock.Hold].
//
// The lock belongs to a process, not to an operation: one that was left unfinished blocks nothing.
// It does not fence. A holder that was cut off for [Duration] stops only at its next renewal.
package clusterlock

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	renewInterval = Duration / 6
	// renewTimeout leaves time for another attempt before the lock expires.
	renewTimeout   = Duration / 3
	releaseTimeout = 5 * time.Second
)

// Lock is a way to call [Take] and [Release] on a cluster.
type Lock struct {
	Take    func(ctx context.Context, holder string) (*Rival, error)
	Release func(ctx context.Context, holder string) error
}

// OverAPI reads the kubeconfig and chooses a master for each call, since the holder may change both.
func OverAPI(kubeconfig func() (*api.Config, error)) Lock {
	connect := func(ctx context.Context) (*access.Cluster, error) {
		config, err := kubeconfig()
		if err != nil {
			return nil, err
		}
		return access.Connect(ctx, config)
	}
	return Lock{
		Take: func(ctx context.Context, holder string) (*Rival, error) {
			cluster, err := connect(ctx)
			if err != nil {
				return nil, err
			}
			return Take(ctx, cluster.Client, holder)
		},
		Release: func(ctx context.Context, holder string) error {
			cluster, err := connect(ctx)
			if err != nil {
				return err
			}
			return Release(ctx, cluster.Client, holder)
		},
	}
}

// Hold calls work under the lock, with a context that ends if another command takes the lock over.
// command is shown to rivals, as in "xebec remove n1".
func (l Lock) Hold(ctx context.Context, command string, progress io.Writer, work func(context.Context) error) error {
	workstation, _ := os.Hostname() // only for the message
	holder := fmt.Sprintf("%s: process %d on %s (%.6s)", command, os.Getpid(), workstation, rand.Text())
	if err := l.acquire(ctx, holder, progress); err != nil {
		return err
	}
	locked, cancel := context.WithCancelCause(ctx)
	var lost error
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for wait.For(locked, renewInterval) {
			// An error is no reason to stop: without the API, nobody else can take the lock either.
			attempt, end := context.WithTimeout(locked, renewTimeout)
			if rival, _ := l.Take(attempt, holder); rival != nil {
				lost = errors.New(rival.describe("has taken over"))
				cancel(lost)
			}
			end()
		}
	})
	err := work(locked)
	cancel(nil)
	renewing.Wait()
	// If this fails, the lock expires.
	_ = wait.Until(context.WithoutCancel(ctx), releaseTimeout, func(ctx context.Context) error { return l.Release(ctx, holder) })
	if err != nil && lost != nil && !errors.Is(err, lost) {
		return errors.Join(lost, err)
	}
	return err
}

// acquire waits for a lock whose holder has died, and fails once it has seen the holder renew it.
func (l Lock) acquire(ctx context.Context, holder string, progress io.Writer) error {
	var seen *Rival
	for end := time.Now().Add(3 * Duration); ; {
		var rival *Rival
		var denied error
		err := wait.Until(ctx, Duration, func(ctx context.Context) (err error) {
			if rival, err = l.Take(ctx, holder); apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) {
				denied, err = err, nil
			}
			return err
		})
		switch err = cmp.Or(denied, err); {
		case err != nil:
			return fmt.Errorf("take the cluster's lock: %w\nSee `xebec status`", err)
		case rival == nil:
			return nil
		case rival.Postdated || time.Now().After(end):
			return fmt.Errorf("%s. Its lock is dated %s, so check the masters' clocks. If it has ended, run `xebec kubectl -n kube-system delete lease %s`",
				rival.describe("is running"), rival.Renewed.Format(time.RFC3339), leaseName)
		case seen == nil:
			seen = rival
			fmt.Fprintf(progress, "%s. Waiting up to %s, in case it was killed.\n", rival.describe("has the cluster's lock"), Duration)
		case !rival.Renewed.Equal(seen.Renewed):
			return fmt.Errorf("%s. Wait until it has ended, or interrupt it", rival.describe("is running"))
		}
		if !wait.For(ctx, time.Second) {
			return context.Cause(ctx)
		}
	}
}

func (r *Rival) describe(predicate string) string {
	printable := strings.Trim(strconv.Quote(r.Holder), `"`)
	command, process, named := strings.Cut(printable, ": ")
	if !named { // an earlier release
		command, process = "xebec upgrade", printable
	}
	return fmt.Sprintf("`%s` %s: %s", command, predicate, process)
}
