package rotation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/abridge"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/clusterlock"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wait"
)

// DefaultQuietPeriod exceeds the minute after which client-go reads its token file again.
const DefaultQuietPeriod = 70 * time.Second

// Config specifies a rotation.
type Config struct {
	Subject Subject
	// Kubeconfig is called again after each stage, since the rotation changes the file.
	Kubeconfig func() (*api.Config, error)
	// KeepOld stops before the old key is dropped.
	KeepOld bool
	// The old key is dropped once no client has used it for QuietPeriod. If that takes longer than
	// Timeout, the rotation fails, and can be continued later.
	QuietPeriod, Timeout time.Duration
	// Force drops the old key in spite of clients that use it and nodes that do not respond.
	Force bool
}

type run struct {
	Config
	progress io.Writer
	cluster  *access.Cluster
	status   Status
}

// Run starts a rotation, or continues one, and reports to progress.
func Run(ctx context.Context, c Config, progress io.Writer) error {
	r := &run{Config: c, progress: progress}
	if err := r.connect(ctx); err != nil {
		return err
	}
	return clusterlock.OverAPI(c.Kubeconfig).Hold(ctx, "xebec rotate "+string(c.Subject), progress, r.rotate)
}

func (r *run) rotate(ctx context.Context) error {
	if err := r.send(ctx, Sync); err != nil {
		return err
	}
	if err := r.status.admits(r.Subject); err != nil {
		return err
	}
	if taken, err := r.lastStepTaken(ctx); err != nil {
		return err
	} else if taken {
		fmt.Fprintln(r.progress, "Finishing the rotation that was started earlier. This makes no new key: for that, run the command once more.")
		return r.finish(ctx)
	}
	if r.status.Stage != Idle {
		fmt.Fprintln(r.progress, "Continuing the rotation that was started earlier.")
	}
	if err := r.stages(ctx); err != nil {
		if r.status.Stage != Idle {
			err = fmt.Errorf("%w\nThe cluster works in this state. Run the command again to finish the rotation", err)
		}
		return err
	}
	return nil
}

func (r *run) stages(ctx context.Context) error {
	noun := map[Subject]string{CAs: "CAs", ServiceAccountKey: "key", EncryptionKey: "key"}[r.Subject]
	if err := r.spreadTrust(ctx, noun); err != nil {
		return err
	}
	if r.status.Stage == Trusting {
		if err := r.advance(ctx, "All masters use the new "+noun); err != nil {
			return err
		}
	}
	if err := r.replaceCredentials(ctx); err != nil {
		return err
	}
	if r.KeepOld {
		fmt.Fprintf(r.progress, "The cluster still accepts the old %s. To finish, run this command without --keep-old.\n", noun)
		return nil
	}
	if err := r.awaitQuiet(ctx); err != nil {
		return err
	}
	if err := r.recordLastStep(ctx); err != nil {
		return err
	}
	if err := r.advance(ctx, "All masters have dropped the old "+noun); err != nil {
		return err
	}
	return r.finish(ctx)
}

func (r *run) connect(ctx context.Context) error {
	config, err := r.Kubeconfig()
	if err == nil {
		r.cluster, err = access.Connect(ctx, config)
	}
	return err
}

// send fails if the generation has changed in another way than asked for.
func (r *run) send(ctx context.Context, action Action) error {
	status, err := Send(ctx, r.cluster.Client, Request{Action: action, Subject: r.Subject, Generation: r.status.Generation})
	if err != nil {
		return err
	}
	expected := r.status.Generation
	if action == Advance && !status.More {
		expected++
	}
	first := r.status.CAs == nil
	if r.status = status; !first && status.Generation != expected {
		return errors.New("another `xebec rotate` is running")
	}
	return nil
}

// repeat sends an action until the master has finished it, and returns how much it rewrote.
func (r *run) repeat(ctx context.Context, action Action) (rewritten int, err error) {
	for {
		if err := r.send(ctx, action); err != nil {
			return rewritten, err
		}
		if rewritten += r.status.Rewritten; !r.status.More {
			return rewritten, nil
		}
		fmt.Fprintf(r.progress, "%d objects are encrypted with the new key so far.\n", rewritten)
	}
}

func (r *run) advance(ctx context.Context, result string) error {
	if _, err := r.repeat(ctx, Advance); err != nil {
		return err
	}
	fmt.Fprintln(r.progress, result+".")
	return nil
}

// spreadTrust has the new key accepted before it is used. That concerns only the masters, unless
// clients cannot verify the new CA's cross-certificate: an imported CA may have a path length of
// zero, as most intermediate CAs have. The run that starts such a rotation stops here, so that
// other clients can be given the new CA.
func (r *run) spreadTrust(ctx context.Context, noun string) error {
	signer, err := pki.ParseCertificate(r.status.CAs)
	if err != nil || r.status.Stage == Issuing {
		return err
	}
	starts, announces := r.status.Stage == Idle, r.Subject == CAs && signer.MaxPathLenZero
	if starts {
		err = r.advance(ctx, "All masters accept the new "+noun)
	}
	if announces && err == nil {
		err = r.announceCA(ctx)
	}
	if starts && announces && !r.Force { // also after a failure, because the next run may not stop
		return errors.Join(err, errors.New("the old CA may not certify another one, so clients that know only the old CA will not be able to verify the API. "+
			"Restart the pods that use the API, and give other clients the CAs in the ConfigMap kube-root-ca.crt"))
	}
	return err
}

// announceCA gives the new CA to the kubeconfig and the nodes.
func (r *run) announceCA(ctx context.Context) error {
	if err := r.updateKubeconfig(ctx); err != nil {
		return err
	}
	err := r.callNodes(ctx, NodeCertificatesPath, "%d of %d nodes accept the new CA.")
	switch {
	case r.Force:
		return r.unlessForced(err, "")
	case err != nil:
		return fmt.Errorf("%w\nUse --force to go on without them: they then have to join again", err)
	}
	return nil
}

// replaceCredentials moves all that the cluster has issued to the new key.
func (r *run) replaceCredentials(ctx context.Context) error {
	switch r.Subject {
	case CAs:
		if err := r.updateKubeconfig(ctx); err != nil {
			return err
		}
		fmt.Fprintln(r.progress, "Other copies of the administrator's kubeconfig will stop working: fetch new ones with `xebec kubeconfig`.")
		return r.unlessForced(r.callNodes(ctx, NodeCertificatesPath, "%d of %d nodes have new certificates."),
			"go on without them: a Xebec node renews its certificates when it returns")
	case ServiceAccountKey:
		return errors.Join(
			r.unlessForced(r.callNodes(ctx, NodeTokensPath, "%d of %d nodes give their pods new tokens."),
				"go on without them: their pods cannot use the API until the node restarts or the tokens are due"),
			r.unlessForced(r.checkTokenSecrets(ctx), "give them new tokens at the end"))
	}
	rewritten, err := r.repeat(ctx, Rewrite)
	if err == nil {
		fmt.Fprintf(r.progress, "%d objects were encrypted with the new key.\n", rewritten)
	}
	return err
}

// unlessForced turns an obstacle into a warning if the old key stays, or is dropped regardless.
func (r *run) unlessForced(obstacle error, effect string) error {
	if obstacle == nil {
		return nil
	} else if r.Force || r.KeepOld {
		fmt.Fprintln(r.progress, "warning:", obstacle)
		return nil
	}
	return fmt.Errorf("%w\nUse --force to %s", obstacle, effect)
}

// awaitQuiet waits until no client has used the old key for a whole period. An encryption key has
// no clients, but writes and watches that began before the change may still need it.
func (r *run) awaitQuiet(ctx context.Context) error {
	const pollInterval, reportInterval = time.Second, 30 * time.Second
	fmt.Fprintf(r.progress, "Waiting until nothing has used the old one for %s.\n", r.QuietPeriod)
	start := time.Now()
	for reported := start; wait.For(ctx, pollInterval); {
		if err := r.send(ctx, Sync); err != nil {
			return err
		}
		maps.DeleteFunc(r.status.OldUse, func(_ string, age time.Duration) bool { return age >= r.QuietPeriod })
		users, waited := abridge.Names(slices.Sorted(maps.Keys(r.status.OldUse))), time.Since(start)
		switch {
		case waited < r.QuietPeriod:
		case users == "":
			return nil
		case r.Force || waited > r.QuietPeriod+r.Timeout:
			return r.unlessForced(fmt.Errorf("these clients still use old credentials, and need new ones or a restart: %s", users), "lock them out")
		case time.Since(reported) > reportInterval:
			reported = time.Now()
			fmt.Fprintf(r.progress, "Recently used by: %s\n", users)
		}
	}
	return ctx.Err()
}

// cleanUp does what cannot be done while the old key is accepted.
func (r *run) cleanUp(ctx context.Context) error {
	switch r.Subject {
	case CAs:
		if err := r.callNodes(ctx, NodeCertificatesPath, "%d of %d nodes have dropped the old CA."); err != nil {
			fmt.Fprintf(r.progress, "warning: %v\nThey drop it when their service restarts.\n", err)
		}
		fmt.Fprintln(r.progress, "Join tokens from before no longer work: `xebec token create` makes new ones.")
		return r.updateKubeconfig(ctx)
	case ServiceAccountKey:
		return r.refillTokenSecrets(ctx)
	}
	return nil
}
