package logsapi

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// script answers requests in turn, and repeats its last response. Status 0 is none at all.
type script []struct {
	status int
	body   string
}

func (s *script) RoundTrip(r *http.Request) (*http.Response, error) {
	next := (*s)[0]
	if len(*s) > 1 {
		*s = (*s)[1:]
	}
	if next.status == 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: next.status, Body: io.NopCloser(strings.NewReader(next.body))}, nil
}

func TestFailures(t *testing.T) {
	const line = `{"line":{"text":"a"}}`
	for name, c := range map[string]struct {
		script script
		lines  string
		err    error
	}{
		"a dead pod, then a live one": {script{{0, ""}, {503, ""}, {200, line + `{"end":true}`}}, "a", nil},
		"down":                        {script{{503, ""}}, "", ErrUnavailable},
		"silent":                      {script{{0, ""}}, "", ErrUnavailable},
		"disabled":                    {script{{404, ""}}, "", ErrDisabled},
		"cut off":                     {script{{200, line}}, "a", errors.New("the logs add-on closed the connection")},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			client, err := New(&rest.Config{Host: "http://127.0.0.1", Transport: &c.script})
			if err != nil {
				t.Fatal(err)
			}
			lines := ""
			_, err = client.Search(t.Context(), Query{}, func(l Line) error {
				lines += l.Text
				return nil
			})
			if lines != c.lines || !errors.Is(err, c.err) && fmt.Sprint(err) != fmt.Sprint(c.err) {
				t.Errorf("%s: got %q, %v", name, lines, err)
			}
		})
	}
}

func TestQueryRoundTrip(t *testing.T) {
	q := Query{
		Source: Containers, Namespace: "n", Selector: "a=b", Pod: "p", Container: "c", Node: "o", Since: time.Unix(1, 2).UTC(), Until: time.Unix(3, 4).UTC(),
		Grep: "&tail=1\xff", Regexp: true, IgnoreCase: true, Fields: []string{"a=1", "b=2"}, Tail: 5,
	}
	if got, err := ParseQuery(q.Source, q.Values()); err != nil || !reflect.DeepEqual(got, q) {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, q := range []Query{
		{Source: "pods"}, {Source: Events, Pod: "p"}, {Source: System, Namespace: "n"}, {Source: Containers, Tail: MaxTail + 1},
		{Source: Containers, Since: q.Until, Until: q.Since},
	} {
		if _, err := ParseQuery(q.Source, q.Values()); err == nil {
			t.Errorf("%+v was accepted", q)
		}
	}
}
