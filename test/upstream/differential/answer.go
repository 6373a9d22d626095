package differential

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/util/net"
)

// Answer is a server's response, without the parts that differ from run to run.
type Answer struct {
	Code     int      `json:"code"`
	Warnings []string `json:"warnings,omitempty"`
	Body     any      `json:"body,omitempty"`
	// NoOp is set if an update or patch left the object at its last seen resourceVersion.
	NoOp bool `json:"noOp,omitempty"`
}

// Server is an API server under test.
type Server struct {
	Client *http.Client // sends credentials that may do everything
	URL    string
}

// Ask sends the corpus and returns the responses by request name. The requests of a case are
// sequential, and cases run concurrently.
func (s *Server) Ask(ctx context.Context, cases []Case) (map[string]*Answer, error) {
	var mu sync.Mutex // guards answers
	answers := map[string]*Answer{}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(4)
	for i, c := range cases {
		if len(c.Requests) == 0 {
			continue
		}
		g.Go(func() error {
			v := &values{namespace: fmt.Sprintf("case-%03d", i), number: fmt.Sprint(i + 1)}
			if err := s.prepare(ctx, v); err != nil {
				return fmt.Errorf("prepare %s: %w", c.Name, err)
			}
			for _, r := range c.Requests {
				time.Sleep(r.After)
				a, err := s.ask(ctx, r, v)
				for begin := time.Now(); r.Soon && err == nil && a.Code < 400 && time.Since(begin) < time.Minute; {
					a, err = s.ask(ctx, r, v)
				}
				if err != nil {
					return fmt.Errorf("%s: %w", r.Name, err)
				}
				mu.Lock()
				answers[r.Name] = a
				mu.Unlock()
			}
			return nil
		})
	}
	return answers, g.Wait()
}

// prepare makes the namespace of a case, and the service account that a controller would make in it.
func (s *Server) prepare(ctx context.Context, v *values) error {
	for _, r := range []Request{
		{Method: http.MethodPost, Path: "/api/v1/namespaces", Body: `{"metadata":{"name":"$NAMESPACE"}}`},
		{Method: http.MethodPost, Path: "/api/v1/namespaces/$NAMESPACE/serviceaccounts", Body: `{"metadata":{"name":"default"}}`},
	} {
		if a, err := s.ask(ctx, r, v); err != nil || a.Code != http.StatusCreated {
			return fmt.Errorf("%s %s: %v, %v", r.Method, r.Path, a, err)
		}
	}
	return nil
}

func (s *Server) ask(ctx context.Context, r Request, v *values) (*Answer, error) {
	req, err := http.NewRequestWithContext(ctx, r.Method, s.URL+v.fill(r.Path), strings.NewReader(v.fill(r.Body)))
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "differential")
	req.Header.Set("Accept", "application/json")
	if r.Accept != "" {
		req.Header.Set("Accept", r.Accept)
	}
	if r.Body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	if r.Type != "" {
		req.Header.Set("Content-Type", r.Type)
	}
	resp, err := s.Client.Do(req)
	if errors.Is(err, io.EOF) {
		return &Answer{Body: "the server ended the connection"}, nil // it does so when its handler panics
	}
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	a := &Answer{Code: resp.StatusCode}
	warnings, _ := net.ParseWarningHeaders(resp.Header["Warning"])
	for _, w := range warnings {
		a.Warnings = append(a.Warnings, v.plain(w.Text))
	}
	slices.Sort(a.Warnings)
	if err := json.Unmarshal(data, &a.Body); err != nil {
		a.Body = v.plain(string(data))
		return a, nil
	}
	a.NoOp = v.learn(a.Body) && (r.Method == http.MethodPut || r.Method == http.MethodPatch)
	a.Body = v.normal(a.Body, "")
	if status, ok := a.Body.(object); ok && status["kind"] == "Status" {
		sortCauses(status)
	}
	return a, nil
}

// values are the substitutions for $NAMESPACE, $NUMBER, $VERSION and $UID in a case.
type values struct {
	namespace, number, version, uid string
	versions                        map[string]string // the last seen resourceVersion, by UID
	plains                          map[string]string // memoizes plain, since responses repeat most of their strings
}

func (v *values) fill(s string) string {
	if !strings.Contains(s, "$") {
		return s
	}
	return strings.NewReplacer("$NAMESPACE", v.namespace, "$NUMBER", v.number, "$VERSION", v.version, "$UID", v.uid).Replace(s)
}

// learn records the UID and resourceVersion of a response's object, and reports whether it had seen
// that version before.
func (v *values) learn(body any) (seen bool) {
	o, _ := body.(object)
	meta, _ := o["metadata"].(object)
	uid, ok := meta["uid"].(string)
	if !ok { // a list's version is not that of an object
		return false
	}
	version, ok := meta["resourceVersion"].(string)
	if v.uid = uid; o["kind"] == "ResourceQuota" { // our server writes its usage at any moment
		v.version = ""
	} else if ok {
		if v.versions == nil {
			v.versions = map[string]string{}
		}
		seen = v.versions[uid] == version
		v.version, v.versions[uid] = version, version
	}
	return seen
}

var (
	uids = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}`)
	// times matches the timestamps of this run. The corpus itself uses timestamps from 2020.
	times = regexp.MustCompile(`20[3-9]\d-\d\d-\d\dT[\d:.]+Z|202[1-9]-\d\d-\d\dT[\d:.]+Z`)
	// addresses matches the addresses of Services, which are random unless the client chooses one.
	addresses = regexp.MustCompile(`\b10\.96\.\d+\.\d+\b`)
	ages      = regexp.MustCompile(`^(\d+[smhdy])+$|^<invalid>$`)
	random    = regexp.MustCompile(`\b(made-|kube-api-access-)[a-z0-9]{5}\b`)
	// goValues matches objects that an error quotes with the field names of the server's Go types.
	goValues = regexp.MustCompile(`((?:Invalid|Unsupported|Duplicate) value: )\[?\{.*\}\]?(: |$)`)
	// nodePorts are as a table shows them.
	nodePorts = regexp.MustCompile(`:3\d{4}/`)
	// source is the place in the server's source where its table of kinds is made.
	source = regexp.MustCompile(` in scheme "[^"]*"`)
	memory = regexp.MustCompile(`0x[0-9a-f]{6,}`)
	// versions matches resource versions inside a text.
	versions = regexp.MustCompile(`(in record \(|, current: |resourceVersion\\*":\\*"|resourceVersion:)\d+`)
)

// plain takes out of a text what differs from one time to the next.
func (v *values) plain(s string) string {
	if v.plains == nil {
		v.plains = map[string]string{}
	}
	if _, ok := v.plains[s]; !ok {
		v.plains[s] = withPlaceholders(s)
	}
	return v.plains[s]
}

func withPlaceholders(s string) string {
	s = uids.ReplaceAllString(s, "UID")
	s = times.ReplaceAllString(s, "TIME")
	s = addresses.ReplaceAllString(s, "ADDRESS")
	s = random.ReplaceAllString(s, "${1}?????")
	s = versions.ReplaceAllString(s, "${1}VERSION")
	s = withoutDiff(s)
	s = goValues.ReplaceAllString(s, "${1}{...}${2}")
	s = nodePorts.ReplaceAllString(s, ":PORT/")
	s = source.ReplaceAllString(s, "")
	return memory.ReplaceAllString(s, "POINTER")
}

// withoutDiff cuts a diff of two Go values off a text, because its format is not stable.
func withoutDiff(s string) string {
	s, _, _ = strings.Cut(s, "\n@@ ")
	for _, sign := range []string{"\n  ", "\n\u00a0\u00a0", "\n- ", "\n+ "} {
		if head, _, ok := strings.Cut(s, sign); ok && strings.Contains(head, "update") || ok && strings.Contains(head, "immutable") {
			return head
		}
	}
	return s
}

func (v *values) normal(value any, field string) any {
	switch x := value.(type) {
	case object:
		for key, inner := range x {
			x[key] = v.normal(inner, key)
		}
		return x
	case []any:
		for i, inner := range x {
			x[i] = v.normal(inner, field)
		}
		if field == "managedFields" { // their order depends on the second in which each was written
			slices.SortFunc(x, func(a, b any) int { return strings.Compare(text(a), text(b)) })
		}
		return x
	case float64:
		if (field == "nodePort" || field == "healthCheckNodePort") && x > 0 {
			return "PORT"
		}
		return x
	case string:
		if field == "resourceVersion" && x != "" {
			return "VERSION"
		}
		if (field == "token" || field == "continue") && len(x) > 40 {
			return "OPAQUE"
		}
		if field == "cells" && ages.MatchString(x) {
			return "AGE"
		}
		return v.plain(x)
	}
	return value
}

// sortCauses sorts the causes of an error and removes their repetition from the message. No client
// depends on the order of validation rules.
func sortCauses(status object) {
	details, _ := status["details"].(object)
	causes, _ := details["causes"].([]any)
	if len(causes) < 2 {
		return
	}
	slices.SortFunc(causes, func(a, b any) int { return strings.Compare(text(a), text(b)) })
	details["causes"] = slices.CompactFunc(causes, reflect.DeepEqual) // nor on how often
	if message, ok := status["message"].(string); ok {
		if head, _, ok := strings.Cut(message, ": ["); ok {
			status["message"] = head + ": [...]"
		}
	}
}
