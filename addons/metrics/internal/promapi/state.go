package promapi

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/xebec-io/xebec/addons/metrics/internal/history"
	"github.com/xebec-io/xebec/addons/metrics/internal/rules"
	"github.com/xebec-io/xebec/addons/metrics/internal/scrape"
	"github.com/xebec-io/xebec/internal/apis/metricsapi"
)

type object = map[string]any

func (c call) sees(l labels.Labels) bool { return c.scope.Has(l.Get(history.NamespaceLabel)) }

func (c call) targets() error {
	active := []object{}
	for _, t := range c.Targets() {
		job := t.Labels.Get("job")
		if !c.sees(t.Labels) || c.Form.Get("state") == "dropped" || cmp.Or(c.Form.Get("scrapePool"), job) != job {
			continue
		}
		active = append(active, object{
			"labels": t.Labels, "discoveredLabels": object{}, "scrapePool": job, "scrapeUrl": t.URL, "globalUrl": t.URL,
			"health": health(t.Time, t.Err, "up", "down"), "lastError": message(t.Err), "lastScrape": t.Time, "lastScrapeDuration": t.Duration.Seconds(),
			"scrapeInterval": model.Duration(t.Interval), "scrapeTimeout": model.Duration(scrape.Timeout(t.Interval)),
		})
	}
	return c.respond(object{"activeTargets": active, "droppedTargets": []object{}})
}

func (c call) metadata() error {
	p := &parameters{call: c}
	limit, perMetric := p.limit("limit"), p.limit("limit_per_metric")
	if p.err != nil {
		return p.err
	}
	found, wanted := map[string][]scrape.Metadata{}, c.Form.Get("metric")
	for _, t := range c.Targets() {
		// The help texts of masters and nodes are Xebec's own, and describe series of all namespaces.
		if t.Labels.Has(history.NamespaceLabel) && !c.sees(t.Labels) {
			continue
		}
		for name, m := range t.Metadata {
			m.Type = cmp.Or(m.Type, "unknown")
			if cmp.Or(wanted, name) == name && len(found[name]) < perMetric && !slices.Contains(found[name], m) {
				found[name] = append(found[name], m)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(found))[min(limit, len(found)):] {
		delete(found, name)
	}
	return c.respond(found)
}

// alerts shows an alert to whoever may see a series with its labels, whichever rule it is from.
func (c call) alerts() error {
	alerts := []metricsapi.Alert{}
	for _, g := range c.Rules() {
		for _, r := range g.Rules {
			alerts = append(alerts, c.alertsOf(r)...)
		}
	}
	return c.respond(object{"alerts": alerts})
}

func (c call) alertsOf(r rules.RuleState) []metricsapi.Alert {
	alerts := []metricsapi.Alert{}
	for _, a := range r.Alerts() {
		if c.sees(a.Labels) {
			alerts = append(alerts, metricsapi.Alert{
				Labels: a.Labels.Map(), Annotations: a.Annotations.Map(), State: a.State(), ActiveAt: a.ActiveAt, Value: strconv.FormatFloat(a.Value, 'e', -1, 64),
			})
		}
	}
	return alerts
}

func (c call) rules() error {
	p := &parameters{call: c}
	selectors, excludeAlerts, wantedKind := p.selectors(), p.flag("exclude_alerts"), strings.ToLower(c.Form.Get("type"))
	if wantedKind != "" && wantedKind != "alert" && wantedKind != "record" {
		p.reject("type", errors.New("it must be alert or record"))
	}
	if p.err != nil {
		return p.err
	}
	wanted := func(parameter, value string) bool {
		return len(c.Form[parameter]) == 0 || slices.Contains(c.Form[parameter], value)
	}
	groups := []object{}
	for _, g := range c.Rules() {
		// The default rules have no namespace, and are public.
		if g.Namespace != "" && !c.scope.Has(g.Namespace) || !wanted("rule_group[]", g.Name) || !wanted("file[]", g.File) {
			continue
		}
		var list []object
		var took time.Duration
		for _, r := range g.Rules {
			kind := "record"
			if r.Alert != "" {
				kind = "alert"
			}
			took += r.Duration
			if cmp.Or(wantedKind, kind) != kind || !wanted("rule_name[]", cmp.Or(r.Alert, r.Record)) || !matchesAny(selectors, r.Labels) {
				continue
			}
			o := c.rule(g, r)
			if excludeAlerts {
				delete(o, "alerts")
			}
			list = append(list, o)
		}
		if len(list) > 0 {
			groups = append(groups, object{
				"name": g.Name, "file": g.File, "rules": list, "interval": g.Interval.Seconds(), "limit": g.Limit,
				"lastEvaluation": g.Rules[0].Time, "evaluationTime": took.Seconds(),
			})
		}
	}
	return c.respond(object{"groups": groups})
}

// matchesAny reports whether a rule's own labels match one of the selectors, if there are any.
func matchesAny(selectors [][]*labels.Matcher, own map[string]string) bool {
	return len(selectors) == 0 || slices.ContainsFunc(selectors, func(s []*labels.Matcher) bool {
		return labels.Selector(s).Matches(labels.FromMap(own))
	})
}

func (c call) rule(g rules.GroupState, r rules.RuleState) object {
	o := object{
		"type": "recording", "name": cmp.Or(r.Alert, r.Record), "query": r.Expr, "labels": labels.FromMap(r.Labels),
		"health": health(r.Time, r.Err, "ok", "err"), "lastEvaluation": r.Time, "evaluationTime": r.Duration.Seconds(),
	}
	// An error can quote any series that the rule has read.
	if r.Err != nil && (g.Confined || c.scope.IsUnrestricted()) {
		o["lastError"] = r.Err.Error()
	}
	if r.Alert == "" {
		return o
	}
	alerts, state := c.alertsOf(r), "inactive"
	for _, a := range alerts {
		if state != metricsapi.Firing {
			state = a.State
		}
	}
	maps.Copy(o, object{
		"type": "alerting", "state": state, "alerts": alerts, "annotations": labels.FromMap(r.Annotations),
		"duration": time.Duration(r.For).Seconds(), "keepFiringFor": time.Duration(r.KeepFiringFor).Seconds(),
	})
	return o
}

func health(last time.Time, err error, good, bad string) string {
	switch {
	case last.IsZero():
		return "unknown"
	case err != nil:
		return bad
	}
	return good
}

func message(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
