package main

import (
	"fmt"
	"slices"
)

// mutant is one way to break the code: a piece of a file that is replaced by another.
type mutant struct {
	name  string // what is broken then; unique
	issue int    // of etcd, where a published bug had this shape; 0: none
	file  string // below the module's root
	old   string // must occur exactly once in file
	new   string
	by    check // the check that should detect the fault
}

// check is a test, or some seeds of the simulator.
type check struct {
	pkg   string
	run   string // the pattern of go test
	seeds int    // of sim.TestSeeds; 0: another test
}

func (c check) String() string {
	if c.seeds > 0 {
		return fmt.Sprintf("%d seeds", c.seeds)
	}
	return c.pkg + " " + c.run
}

func test(pkg, run string) check { return check{pkg: pkg, run: "^(" + run + ")$"} }

func seeds(n int) check { return check{pkg: "sim", run: "^TestSeeds$", seeds: n} }

// mutants lists the faults. Each replacement must compile, and must by itself cause the fault that
// its name describes.
var mutants = slices.Concat(safetyMutants, hangMutants, followMutants, binderMutants, collectorMutants, hubMutants, agentMutants, rotationMutants)

var safetyMutants = []mutant{
	// wal
	{
		name: "a record is acknowledged before it is synced", issue: 14370,
		file: "wal/segment.go",
		old:  "if err := w.file.SyncData(); err != nil {",
		new:  "if err := error(nil); err != nil {",
		by:   test("wal", "TestCrashAtEveryOperation"),
	},
	{
		name: "the checksum of a record does not matter",
		file: "wal/record.go",
		old:  "return binary.LittleEndian.Uint32(record[12:]) == checksum(record)",
		new:  "return binary.LittleEndian.Uint32(record[12:]) != 0 || checksum(record) == 0",
		by:   test("wal", "TestTornTail"),
	},
	{
		name: "the log ends at the first damaged record, whatever follows it",
		file: "wal/load.go",
		old:  "if mark != 0 {",
		new:  "if mark < 0 {",
		by:   test("wal", "TestCorruptionAfterPowerCut"),
	},
	{
		name: "records of a recycled file's former life count",
		file: "wal/segment.go",
		old:  "return h.salt + uint64(offset)",
		new:  "return uint64(offset)",
		by:   test("wal", "TestTornTail|TestRecycle"),
	},
	{
		name: "what a dead process wrote and did not sync is taken for durable",
		file: "wal/load.go",
		old:  "if err := file.SyncData(); err != nil {",
		new:  "if err := error(nil); err != nil {",
		by:   test("wal", "TestCrashAtEveryOperation"),
	},
	{
		name: "a new segment's name is not durable when records go there",
		file: "wal/log.go",
		old:  "if err == nil {\n\t\terr = disk.SyncDir(fs, l.cfg.Dir)\n\t}",
		new:  "",
		by:   test("wal", "TestCrashAtEveryOperation"),
	},
	{
		name: "segments are released though their last entry still counts",
		file: "wal/log.go",
		old:  "l.segments[n].newest <= l.durable.start",
		new:  "l.segments[n].newest <= l.durable.start+1",
		by:   test("wal", "TestTrimOneByOne"),
	},
	{
		name: "a vote of an earlier term counts in the term of a received snapshot",
		file: "wal/replay.go",
		old:  "term, vote = r.startTerm, 0",
		new:  "term = r.startTerm",
		by:   test("wal", "TestHardStateAfterReset"),
	},

	// snapshot
	{
		name: "a snapshot gets its name before its content is synced",
		file: "snapshot/dir.go",
		old:  "\t\terr = file.Sync()",
		new:  "\t\terr = nil",
		by:   test("snapshot", "TestCrashAtEveryOperation"),
	},
	{
		name: "the blocks of a snapshot may be those of others",
		file: "snapshot/stream.go",
		old:  "if r.sum != binary.LittleEndian.Uint64(b[8:]) {",
		new:  "if r.sum == 0 {",
		by:   test("snapshot", "TestMixedBlocks"),
	},
	{
		name: "a snapshot that was cut short is complete",
		file: "snapshot/stream.go",
		old:  "if err == io.EOF {\n\t\terr = io.ErrUnexpectedEOF\n\t}",
		new:  "",
		by:   test("snapshot", "TestStream|TestDamage|TestReceive"),
	},

	// store: applying
	{
		name: "the applied index is on disk before the data", issue: 13766,
		file: "store/apply.go",
		old:  "if err := w.batch.Set(keyState, w.state.value(), nil); err != nil {",
		new:  "if err := errors.Join(w.db.Set(keyState, w.state.value(), pebble.NoSync), w.db.Flush()); err != nil {",
		by:   test("store", "TestPowerCutLeavesAnEntryWhole"),
	},
	{
		name: "after a restart the revision is that of the newest living key", issue: 17780,
		file: "store/load.go",
		old:  "	return &loaded{writer: w, leases: leases, records: records, changes: history.changes}, nil",
		new: `	newest := kv.Revision(1)
	for v := range w.tree.Peek().All(everything, w.revision) {
		newest = max(newest, v.Main())
	}
	w.revision = newest
	return &loaded{writer: w, leases: leases, records: records, changes: history.changes}, nil`,
		by: test("store", "TestRandom"),
	},
	{
		name: "a transaction that only reads advances the revision",
		file: "store/txn.go",
		old:  "if t.sub > 0 {\n\t\tt.s.writer.revision = t.main",
		new:  "if t.s != nil {\n\t\tt.s.writer.revision = t.main",
		by:   test("store", "TestTranscripts"),
	},
	{
		name: "a deletion does not advance the revision",
		file: "store/txn.go",
		old:  "	for _, v := range all {\n\t\tif d.PrevKV {",
		new:  "	defer func(sub uint32) { t.sub = sub }(t.sub)\n\tfor _, v := range all {\n\t\tif d.PrevKV {",
		by:   test("store", "TestTranscripts"),
	},
	{
		name: "a transaction that reads a compacted revision is refused half done", issue: 18667,
		file: "store/txn.go",
		old:  "if err := r.readable(op.Range.Revision); err != nil {",
		new:  "if err := r.readable(0); err != nil {",
		by:   test("store", "TestRandom"),
	},
	{
		name: "a key may be attached to a lease that has ended",
		file: "store/txn.go",
		old:  "if op.Put.Lease != 0 && !s.leases.Load().Has(op.Put.Lease) {",
		new:  "if op.Put.Lease < 0 && !s.leases.Load().Has(op.Put.Lease) {",
		by:   test("store", "TestRandom"),
	},
	{
		name: "a key that gets another lease still ends with the old one",
		file: "store/txn.go",
		old:  "leases.Detach(oldLease, n.key)",
		new:  "_ = leases",
		by:   test("store", "TestRandom"),
	},
	{
		name: "after a restart leases have forgotten their keys",
		file: "store/load.go",
		old:  "		if v.Lease() != 0 {",
		new:  "		if v.Lease() < 0 {",
		by:   test("store", "TestTranscripts"),
	},
	{
		name: "a restored snapshot counts before it is on disk",
		file: "store/restore.go",
		old:  "errors.Join(db.flush(s.failed), syncDir(s.fs, s.dir))",
		new:  "syncDir(s.fs, s.dir)",
		by:   test("store", "TestPowerCutWhileRestoring"),
	},

	// store: compaction
	{
		name: "compaction removes a deletion at its own revision", issue: 19179,
		file: "store/sweep.go",
		old:  "if r.deleted() && r.Main < v.floor {",
		new:  "if r.deleted() && r.Main <= v.floor {",
		by:   test("store", "TestTranscripts|TestRandom"),
	},
	{
		name: "compaction removes what was replaced right after its revision",
		file: "store/sweep.go",
		old:  "UpperBound: historyKey(v.floor + 1),",
		new:  "UpperBound: historyKey(v.floor + 2),",
		by:   test("store", "TestTranscripts|TestRandom"),
	},
	{
		name: "an exported snapshot has what a compaction was about to remove",
		file: "store/history.go",
		old:  "last := version.Main() <= v.floor",
		new:  "last := version.Main() < 0",
		by:   test("store", "TestHistoryExportAndImport"),
	},
	{
		name: "a reader that a compaction overtakes gets what is left",
		file: "store/read.go",
		old:  "if now := s.view.Load(); now.floor > rev {",
		new:  "if now := s.view.Load(); now.floor < 0 {",
		by:   test("store", "TestCompactionOvertakesReaders"),
	},

	// store: watching
	{
		name: "a watcher that reads from disk misses a revision", issue: 17529,
		file: "store/watch.go",
		old:  "w.s.history(&w.interest, w.cursor.Next(), revision)",
		new:  "w.s.history(&w.interest, w.cursor.Next()+1, revision)",
		by:   seeds(5),
	},
	{
		name: "a slow watcher misses the revision that left the memory last", issue: 17529,
		file: "store/watch/log.go",
		old:  "g.from = b.Revision + 1",
		new:  "g.from = b.Revision",
		by:   seeds(20),
	},
	{
		name: "a compacted watcher goes on at the floor without a word", issue: 18089,
		file: "store/watch.go",
		old:  "	if from < s.CompactRevision() {",
		new:  "	if from < 0 {",
		by:   test("store", "TestTranscripts"),
	},
	{
		name: "watchers see the changes of the entry before again", issue: 17247,
		file: "store/apply.go",
		old:  "	w.changes = reuse(w.changes)",
		new:  "	w.changes = w.changes[:len(w.changes):len(w.changes)]",
		by:   seeds(5),
	},
	{
		name: "a watch from a future revision gets what comes before it", issue: 20221,
		file: "store/watch/cursor.go",
		old:  "c.next = max(c.next, l.revision+1)\n\t\tif !c.idle {",
		new:  "c.next = l.revision + 1\n\t\tif !c.idle {",
		by:   seeds(20),
	},
	{
		name: "the first watcher of a span misses the newest revision",
		file: "store/watch/log.go",
		old:  "members: map[*Cursor]struct{}{}, from: l.revision + 1}",
		new:  "members: map[*Cursor]struct{}{}, from: l.revision}",
		by:   test("store", "TestRandom"),
	},
	{
		name: "watchers do not hear of what a snapshot brought",
		file: "store/restore.go",
		old:  "s.events.Reset(s.writer.revision)",
		new:  "",
		by:   seeds(20),
	},
	{
		name: "events read from disk do not tell what they replaced",
		file: "store/watch.go",
		old:  "if i.PrevKV && r.replaced.Main > 0 &&",
		new:  "if i.PrevKV && r.replaced.Main < 0 &&",
		by:   test("store", "TestRandom"),
	},
	{
		name: "a response says that more was seen than it holds", issue: 15220,
		file: "store/watch/cursor.go",
		old:  "	if end < g.window.Len() {",
		new:  "	if end < 0 {",
		by:   test("store/watch", "TestLongWindow"),
	},
	{
		name: "the progress of all watchers is behind what one of them was told",
		file: "etcd/rpc/watch.go",
		old:  "if seen >= s.told {",
		new:  "if seen > 0 {",
		by:   test("etcd/rpc", "TestProgressDoesNotGoBackward"),
	},
	{
		name: "a watcher hears of progress before its first revision", issue: 20221,
		file: "etcd/rpc/watch.go",
		old:  "} else if !w.closed && revision >= w.first {",
		new:  "} else if !w.closed {",
		by:   seeds(20),
	},

	// leases
	{
		name: "a lease that has run out can be renewed",
		file: "store/lease/clock.go",
		old:  "if t == nil || !t.expiry.After(now) {",
		new:  "if t == nil {",
		by:   test("store/lease", "TestClockExpiresUnlessRenewed"),
	},
	{
		name: "a new leader begins the time of long leases anew",
		file: "store/lease/clock.go",
		old:  "left := l.Remaining",
		new:  "left := l.TTL",
		by:   test("store/lease", "TestClockCheckpoints"),
	},
	{
		name: "a renewal is forgotten when the time before it was just being recorded",
		file: "store/lease/clock.go",
		old:  "t.recorded = left //",
		new:  "//",
		by:   test("store/lease", "TestClockCheckpoints"),
	},

	// raftnode
	{
		name: "entries are acknowledged before they are synced", issue: 14370,
		file: "raftnode/storage.go",
		old:  "	if !sync {\n\t\treturn nil",
		new:  "	if !sync || sync {\n\t\treturn nil",
		by:   seeds(10),
	},
	{
		name: "term and vote are never written",
		file: "raftnode/storage.go",
		old:  "s.Log.Append(hs, m.GetEntries())",
		new:  "s.Log.Append(nil, m.GetEntries())",
		by:   seeds(100),
	},
	{
		name: "a vote is sent before it is synced",
		file: "raftnode/storage.go",
		old:  "sync = sync || m.GetTerm() != s.synced.term || m.GetVote() != s.synced.vote",
		new:  "",
		by:   seeds(100),
	},
	{
		name: "the log is not started anew after a received snapshot",
		file: "raftnode/storage.go",
		old:  "if err := s.Log.Reset(meta.GetIndex(), meta.GetTerm()); err != nil {",
		new:  "if err := error(nil); err != nil {",
		by:   seeds(30),
	},
	{
		name: "the newest snapshot is restored, not the accepted one",
		file: "raftnode/storage.go",
		old:  "s.Snapshots.Open(want.GetIndex())",
		new:  "s.Snapshots.Open(0)",
		by:   test("raftnode", "TestRestoreTakesTheAcceptedSnapshot"),
	},
	{
		name: "the log is trimmed beyond what the store has on disk",
		file: "raftnode/storage.go",
		old:  "index = min(index, s.StateMachine.Durable())",
		new:  "index = min(index, s.StateMachine.Applied())",
		by:   seeds(50),
	},
	{
		name: "a member whose log lost acknowledged entries goes on",
		file: "raftnode/storage.go",
		old:  "	if applied > last {",
		new:  "	if applied > last && r.Start > last {",
		by:   test("raftnode", "TestRecover"),
	},
	{
		name: "the leader takes forwarded proposals in any number",
		file: "raftnode/proposals.go",
		old:  "if m.GetIndex() == p.taken[stream]+1 && c.propose(entry) {",
		new:  "if c.propose(entry) {",
		by:   seeds(30),
	},
	{
		name: "proposals are repeated as soon as there is a new leader",
		file: "raftnode/core.go",
		old:  "		c.ready.Leadership = &l\n",
		new:  "		c.ready.Leadership = &l\n\t\tc.proposals.requeueOlderThan(l.Term)\n",
		by:   seeds(50),
	},
	{
		name: "proposals are repeated once any entry is applied under a new leader",
		file: "raftnode/core.go",
		old:  "c.proposals.requeueOlderThan(c.applied.Term)",
		new:  "c.proposals.requeueOlderThan(c.leadership().Term)",
		by:   seeds(100),
	},
	{
		name: "a withdrawn proposal is called undone though it is on its way",
		file: "raftnode/proposals.go",
		old:  "		p.waiting = slices.Delete(p.waiting, i, i+1)\n\t}\n\treturn ok",
		new:  "		p.waiting = slices.Delete(p.waiting, i, i+1)\n\t}\n\treturn true",
		by:   seeds(30),
	},
	{
		name: "reads do not ask the leader",
		file: "raftnode/core.go",
		old:  "c.reads.waiting = append(c.reads.waiting, id)",
		new:  "c.ready.Reads = append(c.ready.Reads, id)",
		by:   seeds(10),
	},
	{
		name: "reads do not wait for the last entry to be applied",
		file: "raftnode/reads.go",
		old:  "if b.index > c.applied.Index {",
		new:  "if b.index > c.applied.Index+1 {",
		by:   seeds(50),
	},
	{
		name: "a leader answers reads on its own as long as its clock says that it leads", issue: 20418,
		file: "raftnode/core.go",
		old:  "		CheckQuorum:               true,",
		new:  "		CheckQuorum:               true,\n\t\tReadOnlyOption:            raft.ReadOnlyLeaseBased,",
		by:   seeds(200),
	},
	{
		name: "a leader takes one follower of any term for a quorum",
		file: "raftnode/reads.go",
		old:  "if sameTerm && quorum {",
		new:  "if sameTerm || quorum {",
		by:   test("raftnode", "TestFollowerConfirmsItsOwnRead"),
	},
	{
		name: "a single member answers reads after its start before it knows what was committed",
		file: "raftnode/reads.go",
		old:  "return !l.Leading || c.applied.Term == l.Term",
		new:  "return !l.Leading || c.applied.Term <= l.Term",
		by:   test("raftnode", "TestCore"),
	},
	{
		name: "a member that was away cannot answer who joined meanwhile",
		file: "raftnode/transport/serve.go",
		old:  "p = t.add(h.Sender)",
		new:  "_ = h.Sender",
		by:   test("raftnode/transport", "TestStrangersAreAnswered"),
	},
	{
		name: "a membership change is proposed before the last one was applied",
		file: "raftnode/core.go",
		old:  "if change && (c.changing == l.Term || c.applied.Term != l.Term) {",
		new:  "if change && c.applied.Term != l.Term {",
		by:   test("raftnode", "TestCore"),
	},

	{
		name: "what a leader decided by its clock comes true under the next one", issue: 15247,
		file: "raftnode/proposals.go",
		old:  "if c.leader.Leading && c.leader.Term == q.term {",
		new:  "if c.leader.Term >= q.term {",
		by:   test("raftnode", "TestCore"),
	},

	// etcd
	{
		name: "a change of the members takes effect after those of a later leader",
		file: "etcd/members.go",
		old:  "Member: c.Member.ID, Term: c.term}",
		new:  "Member: c.Member.ID}",
		by:   test("etcd", "TestChangeFromAnEarlierTerm"),
	},
	{
		name: "the autopilot removes who was silent once since this member leads",
		file: "raftnode/status.go",
		old:  "return c.now - max(c.respondedAt[id], c.expected[id], c.led)",
		new:  "return c.now - max(c.expected[id], c.led)",
		by:   test("raftnode", "TestCore"),
	},
	{
		name: "the autopilot removes a voter that came back meanwhile",
		file: "etcd/members.go",
		old:  "if m.silence(status, c.Member.ID) < c.silent {",
		new:  "if c.silent < 0 {",
		by:   test("etcd", "TestVoterThatIsBackStays"),
	},
	{
		name: "leadership is handed to a member that has just stopped",
		file: "raftnode/transfer.go",
		old:  "follows := p.State == tracker.StateReplicate",
		new:  "follows := true",
		by:   test("raftnode", "TestCore"),
	},
	{
		name: "leases go by the clock on the wall",
		file: "etcd/member.go",
		old:  "expiry.New(m.store, cfg.Clock.Now)",
		new:  "expiry.New(m.store, cfg.Clock.Date)",
		by:   seeds(10),
	},
	{
		name: "who gave up waiting revokes the same leases once more",
		file: "etcd/lease.go",
		old:  "	err := m.node.ProposeInTerm(ctx, term, commands)\n",
		new:  "	ctx, cancel := m.withTimeout(ctx)\n\tdefer cancel()\n\terr := m.node.ProposeInTerm(ctx, term, commands)\n",
		by:   test("etcd", "TestExpiredLeasesAreRevokedOnce"),
	},
	{
		name: "a leader that was replaced renews leases",
		file: "etcd/lease.go",
		old:  "status.Leader != m.id.Member || status.Term != term {\n\t\treturn ErrNotLeader\n\t}\n\treturn nil",
		new:  "status.Leader == 0 {\n\t\treturn ErrNotLeader\n\t}\n\treturn nil",
		by:   seeds(200),
	},
	{
		name: "a restored snapshot leaves the users as they were", issue: 14571,
		file: "etcd/auth.go",
		old:  "	a.state = state\n\treturn nil",
		new:  "	_ = state\n\treturn nil",
		by:   seeds(50),
	},
	{
		name: "a promoted learner stays a learner on the list of members",
		file: "etcd/statemachine.go",
		old:  "member.Learner = isLearner(cs, change.Member)",
		new:  "member.Learner = member.Learner || isLearner(cs, change.Member)",
		by:   test("etcd", "TestMembershipChanges"),
	},
	{
		name: "a voter may be removed though the rest is no quorum",
		file: "etcd/membership/membership.go",
		old:  "need := q.voters/2 + 1",
		new:  "need := q.voters / 2",
		by:   test("etcd/membership", "TestChecks"),
	},
	{
		name: "a member whose data differs goes on",
		file: "etcd/corruptcheck.go",
		old:  "if against > len(members)/2 {",
		new:  "if against > len(members) {",
		by:   test("etcd", "TestDivergedMemberStops"),
	},
	{
		name: "what a deletion returns takes no permission to read",
		file: "etcd/auth/authorize.go",
		old:  "yield(writing(op.Delete.PrevKV), op.Delete.Span)",
		new:  "yield(Write, op.Delete.Span)",
		by:   test("etcd/auth", "TestPermitAgreesWithTheModel"),
	},
	{
		name: "who may not write a lease's keys may attach another one to it",
		file: "etcd/auth/authorize.go",
		old:  "(op.Put.Lease == 0 || useLeases(",
		new:  "(op.Put.Lease >= 0 || useLeases(",
		by:   test("etcd/auth", "TestPermitAgreesWithTheModel"),
	},
	{
		name: "a permission for one key opens all after it",
		file: "etcd/auth/spans.go",
		old:  "return set[i].end == nil\n\tdefault:",
		new:  "return true\n\tdefault:",
		by:   test("etcd/auth", "TestPermitAgreesWithTheModel"),
	},
	{
		name: "a proof from before a change of the permissions counts after it", issue: 14571,
		file: "etcd/auth/authorize.go",
		old:  "case c.Revision < s.Revision:",
		new:  "case c.Revision > s.Revision:",
		by:   test("etcd/auth", "TestEntry|TestPermitAgreesWithTheModel"),
	},

	// Large responses and disk space.
	{
		name: "a compaction takes values away from a range that is being sent",
		file: "store/scan.go",
		old:  "s.reader.fetch(s.disk,",
		new:  "s.reader.fetch(s.reader.db,",
		by:   test("store", "TestScanOutlivesCompaction"),
	},
	{
		name: "a run of garbage takes what lies within it along",
		file: "store/tally.go",
		old:  " && changes[n] == dead[n] {",
		new:  " {",
		by:   test("store", "TestSweepLeavesWhatIsReadable"),
	},
	{
		name: "what was compacted keeps its room",
		file: "store/sweep.go",
		old:  "if v.db.wasteful() {",
		new:  "if false {",
		by:   test("store", "TestSpaceComesBack"),
	},
}
