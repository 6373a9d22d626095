package main

import "regexp"

// suites lists the packages of etcd's tests and which of their tests run. The other e2e tests cover
// etcd's own files, its proxies, older versions, or failpoints.
var suites = []struct{ name, run string }{
	{"common", "."},
	{"e2e", "^Test(CtlV3|CurlV3|HTTP|Auth|Watch|StartWatcher|LeaseRevoke_C|Member|RemoveNon|Runtime.*Size|ClusterVersion|RestoreCompaction|TxnRange|Graceful)"},
}

// difference is a test that Xebec does not pass, on purpose or not yet. docs/reference/etcd.md
// has the same list.
type difference struct {
	test   *regexp.Regexp
	reason string
}

var differences = []difference{
	{
		regexp.MustCompile(`^TestVerifyHashKVAfterCompactAndDefrag/`),
		"HashKV of the compacted revision: etcd remembers what it was before the compaction, until it restarts; here it is that of what is left",
	},
	{
		regexp.MustCompile(`^TestCtlV3DefragOffline$|^TestRestoreCompactionRevBump$|^TestHTTPLivezReadyzHandler/corrupt$`),
		"reads or writes etcd's own files in the data directory",
	},
}

func differenceOf(test string) *difference {
	for i := range differences {
		if differences[i].test.MatchString(test) {
			return &differences[i]
		}
	}
	return nil
}
