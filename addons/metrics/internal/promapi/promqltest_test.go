package promapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/promql/promqltest"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/util/annotations"

	"github.com/xebec-io/xebec/addons/metrics/internal/history"
	. "github.com/xebec-io/xebec/addons/metrics/internal/historytest"
	"github.com/xebec-io/xebec/addons/metrics/internal/query"
	"github.com/xebec-io/xebec/internal/testing/longtest"
)

// TestPromQL runs Prometheus' own test files on the history, with every query sent over HTTP.
func TestPromQL(t *testing.T) {
	longtest.Mark(t)
	e := &httpEngine{}
	e.server = serve(t, storage.QueryableFunc(func(mint, maxt int64) (storage.Querier, error) { return e.db.Querier(mint, maxt) }), Settings(t, "experimentalPromQL", "true").Query)
	promqltest.RunBuiltinTestsWithStorage(withoutStartTimestamps{t}, e, func(t testing.TB) storage.Storage {
		var err error
		e.db, err = history.Open(t.TempDir(), history.Limits{}, Quiet)
		Check(t, err)
		e.db.DisableCompactions() // the files load series one after another, not in the order of time
		return e.db
	})
	t.Logf("%d queries", e.queries)
}

// withoutStartTimestamps skips the file on an experimental storage format that the history lacks.
type withoutStartTimestamps struct{ *testing.T }

func (t withoutStartTimestamps) Run(name string, f func(*testing.T)) bool {
	return strings.Contains(name, "start_timestamps") || t.T.Run(name, f)
}

type httpEngine struct {
	server
	db      *history.DB
	queries int
}

func (e *httpEngine) NewInstantQuery(_ context.Context, _ storage.Queryable, _ promql.QueryOpts, expr string, at time.Time) (promql.Query, error) {
	return e.newQuery(query.Request{Expr: expr, End: at})
}

func (e *httpEngine) NewRangeQuery(_ context.Context, _ storage.Queryable, _ promql.QueryOpts, expr string, start, end time.Time, step time.Duration) (promql.Query, error) {
	return e.newQuery(query.Request{Expr: expr, Start: start, End: end, Step: step})
}

func (e *httpEngine) newQuery(r query.Request) (promql.Query, error) {
	e.queries++
	r.Scope = query.Unrestricted()
	expr, err := e.engine.Parse(r.Expr)
	return httpQuery{engine: e, request: r, expr: expr}, err
}

type httpQuery struct {
	promql.Query
	engine  *httpEngine
	request query.Request
	expr    parser.Expr
}

func (q httpQuery) Close()                      {}
func (q httpQuery) String() string              { return q.request.Expr }
func (q httpQuery) Statement() parser.Statement { return &parser.EvalStmt{Expr: q.expr} }

// position matches what the API adds to the engine's annotations.
var position = regexp.MustCompile(`(, from buckets .*)? \(\d+:\d+\)$`)

func (q httpQuery) Exec(ctx context.Context) *promql.Result {
	seconds := func(t time.Time) string { return strconv.FormatFloat(float64(t.UnixMilli())/1000, 'f', -1, 64) }
	r := q.request
	endpoint, form := "query", url.Values{"query": {r.Expr}, "time": {seconds(r.End)}}
	if r.Step > 0 {
		endpoint, form = "query_range", url.Values{"query": {r.Expr}, "start": {seconds(r.Start)}, "end": {seconds(r.End)}, "step": {fmt.Sprint(r.Step.Seconds())}}
	}
	var response struct {
		Error           string
		Warnings, Infos []string
		Data            struct {
			ResultType parser.ValueType
			Result     json.RawMessage
		}
	}
	_, body, err := q.engine.post(endpoint, form)
	if err = errors.Join(err, json.Unmarshal(body, &response)); err == nil && response.Error != "" {
		err = errors.New(response.Error)
	}
	result := &promql.Result{Err: err}
	if err != nil {
		return result
	}
	for kind, list := range map[error][]string{annotations.PromQLWarning: response.Warnings, annotations.PromQLInfo: response.Infos} {
		for _, text := range list {
			result.Warnings.Add(fmt.Errorf("%w%s", kind, strings.TrimPrefix(position.ReplaceAllString(text, ""), kind.Error())))
		}
	}
	result.Value, result.Err = q.decode(ctx, response.Data.ResultType, response.Data.Result)
	return result
}

func (q httpQuery) decode(ctx context.Context, kind parser.ValueType, raw []byte) (parser.Value, error) {
	switch kind {
	case parser.ValueTypeScalar:
		var s model.Scalar
		err := json.Unmarshal(raw, &s)
		return promql.Scalar{T: int64(s.Timestamp), V: float64(s.Value)}, err
	case parser.ValueTypeString:
		var s model.String
		err := json.Unmarshal(raw, &s)
		return promql.String{T: int64(s.Timestamp), V: s.Value}, err
	}
	var list []struct {
		Metric     labels.Labels
		Value      *model.SamplePair
		Values     []model.SamplePair
		Histogram  *model.SampleHistogramPair
		Histograms []model.SampleHistogramPair
	}
	if err := json.Unmarshal(raw, &list); err != nil {
		return nil, err
	}
	vector, matrix := promql.Vector{}, promql.Matrix{}
	for _, s := range list {
		if s.Histogram != nil {
			s.Histograms = append(s.Histograms, *s.Histogram)
		}
		histograms, err := q.histograms(ctx, s.Metric, s.Histograms)
		if err != nil {
			return nil, err
		}
		series := promql.Series{Metric: s.Metric, Histograms: histograms}
		for _, p := range s.Values {
			series.Floats = append(series.Floats, promql.FPoint{T: int64(p.Timestamp), F: float64(p.Value)})
		}
		matrix = append(matrix, series)
		if s.Value != nil {
			vector = append(vector, promql.Sample{Metric: s.Metric, T: int64(s.Value.Timestamp), F: float64(s.Value.Value)})
		} else if s.Histogram != nil {
			vector = append(vector, promql.Sample{Metric: s.Metric, T: histograms[0].T, H: histograms[0].H})
		}
	}
	if kind == parser.ValueTypeVector {
		return vector, nil
	}
	return matrix, nil
}

// histograms takes native histograms from the engine, because Prometheus' JSON lacks their schema.
// It checks that the response has the same times, counts and sums.
func (q httpQuery) histograms(ctx context.Context, metric labels.Labels, sent []model.SampleHistogramPair) (points []promql.HPoint, err error) {
	if len(sent) == 0 {
		return nil, nil
	}
	err = q.engine.engine.Pool(1).Run(ctx, q.request, func(r *promql.Result) {
		matrix, _ := r.Value.(promql.Matrix)
		vector, _ := r.Value.(promql.Vector)
		for _, s := range vector {
			matrix = append(matrix, promql.Series{Metric: s.Metric, Histograms: []promql.HPoint{{T: s.T, H: s.H}}})
		}
		for _, s := range matrix {
			for _, p := range s.Histograms {
				if labels.Equal(s.Metric, metric) {
					points = append(points, promql.HPoint{T: p.T, H: p.H.Copy()})
				}
			}
		}
	})
	var got, want string
	for _, p := range sent {
		got += fmt.Sprintln(int64(p.Timestamp), float64(p.Histogram.Count), float64(p.Histogram.Sum))
	}
	for _, p := range points {
		want += fmt.Sprintln(p.T, p.H.Count, p.H.Sum)
	}
	if err == nil && got != want {
		err = fmt.Errorf("the response has the histograms\n%sand the engine has\n%s", got, want)
	}
	return points, err
}
