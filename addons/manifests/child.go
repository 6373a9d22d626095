package manifests

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/manifests/internal/apply"
	"github.com/xebec-io/xebec/addons/manifests/internal/release"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// maxChildBytes is the memory, without mapped files, at which a child is killed.
	maxChildBytes = 1 << 30
	// maxMessageBytes bounds a message in a status or an event.
	maxMessageBytes = 1000
)

// request is a child's input: a release, or else a pass over the sets.
type request struct {
	Server, Token string
	Release       *release.Request
	// Deployed is for apply.Run.
	Deployed map[types.UID]int64
}

type response struct {
	Sets  map[types.UID]apply.Result
	Error string
}

// Step is the child process. It carries out one request from in, and writes the response to out. The
// master keeps in open, so Step returns at its end: the caller must then exit.
func Step(ctx context.Context, in io.Reader, out io.Writer, log *slog.Logger) error {
	var r request
	if json.NewDecoder(in).Decode(&r) != nil {
		return errors.New("this command is run by a master, and expects its request on standard input")
	}
	// The kernel spares a master when memory runs out, and its children would inherit that.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0)
	debug.SetMemoryLimit(maxChildBytes * 3 / 4)
	done := make(chan error, 2)
	go func() {
		_, _ = io.Copy(io.Discard, in)
		done <- errors.New("the master has exited")
	}()
	go func() {
		// Helm would record a cancellation as a failure of the chart.
		ctx := context.WithoutCancel(ctx)
		api := &rest.Config{Host: r.Server, BearerToken: r.Token, QPS: -1, WarningHandler: rest.NoWarnings{}}
		var result response
		var err error
		if r.Release != nil {
			err = release.Run(ctx, api, *r.Release, log)
		} else {
			result.Sets, err = apply.Run(ctx, api, r.Deployed)
		}
		if err != nil {
			result.Error = err.Error()
		}
		done <- json.NewEncoder(out).Encode(result)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// inChild has a child process carry out a request. It kills the child when ctx ends, when the time is
// up, or when it uses too much memory.
func (m *master) inChild(ctx context.Context, r request, limit time.Duration) (result response, _ error) {
	var helpers sync.WaitGroup
	defer helpers.Wait()
	ctx, kill := context.WithCancelCause(ctx)
	defer kill(nil)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("it was stopped after %s", limit))
	defer cancel()

	r.Token = rand.Text()
	server, err := m.childAPI(r.Token)
	if err != nil {
		return result, err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return result, err
	}
	r.Server = "http://" + listener.Addr().String()
	helpers.Go(func() { _ = server.Serve(listener) }) // A failure shows in the child's requests.
	defer server.Close()

	var stdout bytes.Buffer
	stderr := &childLog{log: m.Logger}
	cmd := exec.CommandContext(ctx, m.Command[0], m.Command[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = "/", childEnvironment(os.Environ()), &stdout, stderr
	stdin, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return result, fmt.Errorf("start a child process: %w", err)
	}
	helpers.Go(func() { _ = json.NewEncoder(stdin).Encode(r) }) // A failure shows in its exit status.
	helpers.Go(func() {
		for wait.For(ctx, 100*time.Millisecond) {
			if privateBytes(cmd.Process.Pid) > maxChildBytes {
				kill(fmt.Errorf("it was stopped, because it needed more than %d MiB of memory", maxChildBytes>>20))
			}
		}
	})
	if err := cmd.Wait(); err != nil && ctx.Err() != nil {
		return result, context.Cause(ctx)
	} else if err != nil {
		return result, fmt.Errorf("the child process ended with %w: see the log of master %s", err, m.Name)
	} else if err := json.Unmarshal(stdout.Bytes(), &result); err != nil {
		return result, fmt.Errorf("read the response of the child process: %w", err)
	} else if result.Error != "" {
		return result, errors.New(result.Error)
	}
	return result, nil
}

// childAPI passes requests with a token on to the master's own connection. So there is no credential
// that outlives the child, or that is valid on another host.
func (m *master) childAPI(token string) (*http.Server, error) {
	transport, err := rest.TransportFor(m.API)
	if err != nil {
		return nil, err
	}
	target, _, err := rest.DefaultServerUrlFor(m.API)
	if err != nil {
		return nil, err
	}
	errorLog := slog.NewLogLogger(m.Logger.Handler(), slog.LevelDebug)
	proxy := &httputil.ReverseProxy{Transport: transport, FlushInterval: -1, ErrorLog: errorLog, Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		r.Out.Header.Del("Authorization")
	}}
	return &http.Server{ReadHeaderTimeout: callTimeout, ErrorLog: errorLog, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+token)) != 1 {
			http.Error(w, "this port is for a child process of the master", http.StatusUnauthorized)
			return
		}
		proxy.ServeHTTP(w, r)
	})}, nil
}

// childEnvironment keeps the settings for outgoing connections. It hides the credentials of backups,
// and gives Helm a home without configuration.
func childEnvironment(own []string) []string {
	kept := slices.DeleteFunc(slices.Clone(own), func(variable string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(variable), "=")
		return !slices.Contains([]string{"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"}, name)
	})
	return append(kept, "HOME=/proc/self/no-home")
}

// privateBytes returns the resident memory of a process without its mapped files, or 0 if it has ended.
func privateBytes(pid int) int {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	var size, resident, shared int
	_, _ = fmt.Sscan(string(text), &size, &resident, &shared)
	return (resident - shared) * os.Getpagesize()
}

// childLog copies the start of a child's error output to the master's log.
type childLog struct {
	log     *slog.Logger
	written int
}

func (l *childLog) Write(p []byte) (int, error) {
	const maxBytes = 32 << 10
	if l.written < maxBytes {
		l.log.Warn("manifests: output of a child process", "text", string(bytes.TrimSpace(p)))
		l.written += len(p)
	}
	return len(p), nil
}
