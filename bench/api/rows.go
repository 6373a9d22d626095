package api

import (
	"context"
	"regexp"
	"slices"
	"time"

	"github.com/xebec-io/xebec/bench"
)

// Stage is rows that run one after the other on the same servers. Except for those with CRDs, none
// depends on an earlier one, but what those left in memory stays.
type Stage struct {
	Masters int
	Rows    []Row

	parts   parts
	control []string      // flags of a second Xebec, which takes the peer's place and runs at the same time
	once    bool          // it takes too long to repeat
	crds    int           // for installCRDs and deleteCRDs
	settle  time.Duration // between deleteCRDs and its measurement
}

// Row is one kind of load, a line of the table.
type Row struct {
	Name string
	pods int // that are there before it begins
	load load
}

// load prepares what else it needs, and measures the rest.
type load func(context.Context, *cluster) (bench.Sample, error)

// These are measured with one master and with three.
var (
	getRow    = Row{"API get pod, 16 in flight", 500, closed(16, getPod(""))}
	cachedRow = Row{"API get pod from the cache, 16 in flight", 500, closed(16, getPod("?resourceVersion=0"))}
	watchRow  = Row{"API watch event, 1000 watchers", 500, fanOut(1000)}
)

// Rows that leave objects behind come last: the faster system has more of them afterwards.
var stages = []Stage{
	{Masters: 1, Rows: []Row{
		{"API ready, empty", 0, firstStart},
		{"API idle, empty", 0, idle},
		getRow,
		cachedRow,
		{"API table of 500 pods, 2 in flight", 500, closed(2, listPods(request{path: "?limit=500", accept: tableMedia}))},
		{"API renew lease, 16 in flight", 0, closed(16, renewLease)},
		{"API patch pod, 16 in flight", 500, closed(16, patchPod)},
		{"API patch pod status, 16 in flight", 500, closed(16, patchStatus)},
		{"API watch event, 100 watchers", 500, fanOut(100)},
		watchRow,
		{"API create and delete pod, 16 in flight", 0, closed(16, createAndDeletePod)},
		{"API create configmap, 16 in flight", 0, closed(16, createConfigMap)},
		{"API create pod, 16 in flight", 0, closed(16, createPod)},
	}},
	historyStage(Row{"API steady patch of pods", 500, besideControl(patchPod)}),
	historyStage(Row{"API steady create and delete of pods", 0, besideControl(createAndDeletePod)}),
	{Masters: 3, Rows: []Row{
		getRow, cachedRow, watchRow,
		// Each master gets the same load as the single master.
		{"API get pod, 48 in flight", 500, closed(48, getPod(""))},
		{"API get pod from the cache, 48 in flight", 500, closed(48, getPod("?resourceVersion=0"))},
		{"API watch event, 3000 watchers", 500, fanOut(3000)},
	}},
	{Masters: 1, Rows: []Row{
		{"API list 10k pods, protobuf", 10_000, closed(1, listPods(request{}))},
		{"API list 10k pods, protobuf, gzip", 10_000, closed(1, listPods(request{gzip: true}))},
		{"API list 10k pods, JSON", 10_000, closed(1, listPods(request{accept: jsonMedia}))},
		{"API idle, 50k pods", 50_000, idle},
		{"API ready, 50k pods", 50_000, restart},
	}},
	{Masters: 1, once: true, crds: 100, settle: 5 * time.Minute, Rows: []Row{
		{"API idle, before 100 CRDs", 0, idle},
		{"API install 100 CRDs", 0, installCRDs},
		{"API idle, 5 minutes after deleting 100 CRDs", 0, deleteCRDs},
	}},
}

// Stages returns the rows whose names match, in their stages.
func Stages(names *regexp.Regexp) []Stage { return matching(stages, names) }

func matching(stages []Stage, names *regexp.Regexp) []Stage {
	var found []Stage
	for _, s := range stages {
		s.Rows = slices.DeleteFunc(slices.Clone(s.Rows), func(r Row) bool { return !names.MatchString(r.Name) })
		if len(s.Rows) > 0 {
			found = append(found, s)
		}
	}
	return found
}
