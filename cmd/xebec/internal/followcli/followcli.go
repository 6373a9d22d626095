// Package followcli is the logic of `xebec store lag` and `xebec store promote`.
package followcli

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/xebec-io/xebec/internal/apis/followapi"
	"github.com/xebec-io/xebec/internal/apis/storeclient"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	pollInterval = 25 * time.Millisecond
	callTimeout  = 10 * time.Second
	// patience is how long a promotion waits for an election, and for a fence to be lifted.
	patience = 30 * time.Second
)

func poll(ctx context.Context, client *clientv3.Client, request followapi.Request) (s followapi.Status, _ error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	text, err := json.Marshal(request)
	if err != nil {
		return s, err
	}
	var response wrapperspb.BytesValue
	err = client.ActiveConnection().Invoke(ctx, "/"+followapi.Service+"/"+followapi.Method, wrapperspb.Bytes(text), &response)
	if err == nil {
		err = json.Unmarshal(response.Value, &s)
	}
	switch code := status.Code(err); {
	case code == codes.Unimplemented, err == nil && s.Phase == "":
		err = errors.New("this store follows none: --endpoints must name members that run `xebec store follow`, and not their source")
	case code == codes.InvalidArgument, code == codes.PermissionDenied:
		err = fmt.Errorf("%s: give --user or --cert of a user with the role root", status.Convert(err).Message())
	}
	return s, err
}

// Lag prints the status, and fails unless the store follows or is promoted, without a problem.
func Lag(ctx context.Context, w io.Writer, cfg clientv3.Config, asJSON bool) error {
	client, err := storeclient.Connect(ctx, cfg)
	if err != nil {
		return err
	}
	defer client.Close()
	s, err := poll(ctx, client, followapi.Request{})
	switch {
	case err != nil:
	case asJSON:
		err = json.NewEncoder(w).Encode(s)
	default:
		describe(w, s)
	}
	switch {
	case err != nil:
		return err
	case s.Problem != "":
		return errors.New(s.Problem)
	case s.Phase == followapi.Promoted:
	case s.Phase != followapi.Following || s.SourceRevision == 0:
		return errors.New("the store does not follow its source yet")
	}
	return nil
}

func describe(w io.Writer, s followapi.Status) {
	fmt.Fprintf(w, "phase     %s\nrevision  %d\n", s.Phase, s.Revision)
	if s.Phase == followapi.Promoted {
		fmt.Fprintf(w, "source    left at revision %d\n", s.Outcome.Revision)
		return
	}
	lag, verified := "unknown", "not yet"
	if s.SourceRevision != 0 {
		lag = fmt.Sprintf("%d revisions, at most %v", max(s.SourceRevision-s.Revision, 0), s.Lag.Round(10*time.Millisecond))
	}
	if !s.Verified.IsZero() {
		verified = s.Verified.Local().Format(time.RFC3339)
	}
	fmt.Fprintf(w, "lag       %s\nverified  %s\n", lag, verified)
	if s.Fenced {
		fmt.Fprintln(w, "source    may be fenced")
	}
}

// Promote returns nil once the store takes writes.
func Promote(ctx context.Context, w io.Writer, cfg clientv3.Config, p followapi.Promotion) error {
	client, err := storeclient.Connect(ctx, cfg)
	if err != nil {
		return err
	}
	defer client.Close()
	s, err := poll(ctx, client, followapi.Request{})
	if err != nil {
		return err
	}
	if s.Phase == followapi.Promoted {
		fmt.Fprintf(w, "This store was promoted before, at revision %d.\n", s.Outcome.Revision)
		if s.Problem != "" {
			return errors.New(s.Problem)
		}
		return nil
	}
	if s.Problem == "" {
		fmt.Fprintln(w, "Comparing all keys with the source, which takes writes meanwhile.")
	}
	p.ID = rand.Text()
	s, err = await(ctx, client, followapi.Request{Promotion: p}, func(s followapi.Status) bool { return s.Refusal != "" })
	if err != nil {
		return fmt.Errorf("the outcome is unknown, so leave the source's alarms alone and run `xebec store lag`: %w", err)
	}
	if refusal := s.Refusal; refusal != "" {
		lifting, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		if s, err = await(lifting, client, followapi.Request{}, func(s followapi.Status) bool { return !s.Fenced }); err != nil {
			refusal += "\nThe source may reject writes until this store reaches it again"
		}
		if s.Phase != followapi.Promoted { // by a concurrent command
			return errors.New("not promoted: " + refusal)
		}
	}
	describeOutcome(w, s.Outcome)
	return nil
}

// await repeats a request until the store is promoted or done returns true.
func await(ctx context.Context, client *clientv3.Client, r followapi.Request, done func(followapi.Status) bool) (followapi.Status, error) {
	for heard := time.Now(); ; {
		s, err := poll(ctx, client, r)
		switch {
		case err == nil && (s.Phase == followapi.Promoted || done(s)), err != nil && time.Since(heard) > patience:
			return s, err
		case err == nil:
			heard = time.Now()
		}
		if !wait.For(ctx, pollInterval) {
			return s, context.Cause(ctx)
		}
	}
}

func describeOutcome(w io.Writer, o followapi.Outcome) {
	if o.Unfenced {
		fmt.Fprintf(w, "Promoted without a fence. What the source had after revision %d is lost. Never start it with its old data.\n", o.Revision)
	} else {
		fmt.Fprintf(w, "Promoted at revision %d, after a pause of %v. The source rejects writes: stop it now.\n", o.Revision, o.Pause.Round(time.Millisecond))
	}
	if o.ShortestTTL > 0 {
		fmt.Fprintf(w, "Move the clients here within %d s, when the first lease expires.\n", o.ShortestTTL)
	}
}
