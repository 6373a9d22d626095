package compat

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// limit bounds each wait. It only ends what would hang.
const limit = 4 * time.Minute

// plainMetrics returns the names of the samples without labels in a scrape. They are there from a
// program's start, whatever it has done since. Those of the Go runtime are left out, because they
// depend on the compiler.
func plainMetrics(t *testing.T, scrape string) []string {
	t.Helper()
	var names []string
	for line := range strings.Lines(scrape) {
		name, _, _ := strings.Cut(line, " ")
		if !strings.ContainsAny(name, "#{") && !strings.HasPrefix(name, "go_") {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		t.Fatalf("the scrape has no metrics:\n%s", scrape)
	}
	return names
}

// checkMetrics finds released metrics that are still defined but no longer registered.
func checkMetrics(t *testing.T, component string, released []string, scrape string) {
	t.Helper()
	lines := strings.Split(scrape, "\n")
	for _, name := range released {
		if !slices.ContainsFunc(lines, func(l string) bool { return strings.HasPrefix(l, name+" ") || strings.HasPrefix(l, name+"{") }) {
			t.Errorf("the %s no longer serves the released metric %s", component, name)
		}
	}
}

func httpGet(ctx context.Context, url string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, resp.Status, body)
	}
	return string(body), err
}
