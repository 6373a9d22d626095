package controllers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/metadata"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/wait"
)

// runSelected runs the controllers of cfg.Selection until the test ends.
func runSelected(t *testing.T, k *apitest.Server, cfg Config) {
	cfg.Client, cfg.Metadata, cfg.Identity = k, metadata.NewForConfigOrDie(k.Rest), "a"
	ended := make(chan error, 1)
	go func() { ended <- Run(t.Context(), cfg) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
}

// shows waits until describe returns want.
func shows(t *testing.T, want string, describe func(context.Context) (string, error)) {
	t.Helper()
	err := wait.Until(t.Context(), 2*time.Minute, func(ctx context.Context) error {
		got, err := describe(ctx)
		if err == nil && got != want {
			err = fmt.Errorf("got %q, want %q", got, want)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// send makes a request with a JSON body. The method PATCH sends a merge patch.
func send(t *testing.T, k *apitest.Server, method, path, body string) {
	t.Helper()
	media := "application/json"
	if method == "PATCH" {
		media = "application/merge-patch+json"
	}
	err := k.Discovery().RESTClient().Verb(method).AbsPath(path).SetHeader("Content-Type", media).Body([]byte(body)).Do(t.Context()).Error()
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
}

func TestSelection(t *testing.T) {
	for text, want := range map[string]string{
		"*":                                "job podgc",
		"*, -job":                          "podgc",
		"*,-job-controller":                "podgc",
		"pod-garbage-collector-controller": "podgc",
		"-job,*":                           "podgc",
		"job":                              "job",
		"job,-job":                         "job",
		"-job":                             "no controller is selected",
		"*,-jobs":                          `unknown controller "-jobs"`,
		"*,,-podgc":                        `unknown controller ""`,
		"rootca,podgc":                     "podgc",
	} {
		selection := strings.Split(text, ",")
		got := strings.Join(slices.DeleteFunc([]string{"job", "podgc"}, func(name string) bool { return !selected(selection, name) }), " ")
		if err := CheckSelection(selection); err != nil {
			got, _, _ = strings.Cut(err.Error(), ":")
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
