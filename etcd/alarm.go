package etcd

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/internal/follow"
	"github.com/xebec-io/xebec/etcd/internal/quota"
	"github.com/xebec-io/xebec/internal/hexid"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/store/command"
)

// AlarmKind is the type of an alarm. The values are those of etcd's API.
type AlarmKind int32

const (
	// AlarmNoSpace means that a member is out of space. Puts and lease grants are rejected. Reads,
	// deletes and compaction still work.
	AlarmNoSpace AlarmKind = 1
	// AlarmCorrupt means that a member's data is inconsistent. Writes are rejected, and reads still
	// work.
	AlarmCorrupt AlarmKind = 2
)

// String returns etcd's name of the alarm, such as NOSPACE.
func (k AlarmKind) String() string { return etcdserverpb.AlarmType(k).String() }

// Alarm is a problem with a member. The list of alarms is replicated, and an alarm stays active
// until it is disarmed.
type Alarm struct {
	Kind   AlarmKind
	Member uint64
}

// The system record of an alarm is named recordAlarm + kind + "/" + member. Its value is alarmOwn
// if the member raised the alarm itself, in which case it also clears it when there is space again.
// The value is empty if the alarm came from RaiseAlarm, and a client must then disarm it.
const (
	recordAlarm = "alarm/"
	alarmOwn    = "own"
)

func (a Alarm) record() string {
	return idName(recordAlarm+strconv.Itoa(int(a.Kind))+"/", a.Member)
}

func parseAlarm(record string) (Alarm, bool) {
	kind, member, _ := strings.Cut(strings.TrimPrefix(record, recordAlarm), "/")
	k, err := strconv.ParseInt(kind, 10, 32)
	id, idErr := strconv.ParseUint(member, 16, 64)
	return Alarm{AlarmKind(k), id}, err == nil && idErr == nil
}

// alarms holds the active alarms as of the last applied entry. The apply loop replaces the list,
// and any goroutine may read it.
type alarms struct{ atomic.Pointer[alarmList] }

type alarmList struct {
	all              []Alarm
	own              map[Alarm]bool // raised by the member itself
	noSpace, corrupt bool           // an alarm of this kind is active
	readOnly         bool           // the store follows another one, which blocks writes as an alarm does
}

func newAlarms(s *store.Store) *alarms {
	a := &alarms{}
	a.load(s)
	return a
}

func (a *alarms) load(s *store.Store) {
	list := &alarmList{own: map[Alarm]bool{}, readOnly: follow.ReadOnly(s)}
	for name, value := range s.Records(recordAlarm) {
		alarm, ok := parseAlarm(name)
		if !ok {
			continue // written by a newer version
		}
		list.all = append(list.all, alarm)
		list.own[alarm] = string(value) == alarmOwn
		list.noSpace = list.noSpace || alarm.Kind == AlarmNoSpace
		list.corrupt = list.corrupt || alarm.Kind == AlarmCorrupt
	}
	a.Store(list)
}

// applied reloads the alarms if an entry's commands may have changed them.
func (a *alarms) applied(s *store.Store, commands [][]byte) {
	if slices.ContainsFunc(commands, command.SetsRecords) {
		a.load(s)
	}
}

// refusal returns the error with which an active alarm rejects a command, or nil. It depends only
// on the replicated state before the entry, so all members decide alike.
func (l *alarmList) refusal(encoded []byte) error {
	if !l.noSpace && !l.corrupt && !l.readOnly {
		return nil
	}
	c, err := command.Decode(encoded)
	if err != nil {
		return nil // the store reports a better error
	}
	write := c.Txn != nil && writes(c.Txn) || c.Compact != nil || c.LeaseGrant != nil || c.LeaseRevoke != nil
	copies := c.Copy != nil && len(c.Copy.Changes) > 0
	switch {
	case l.readOnly && write:
		return ErrReadOnly
	case l.corrupt && (write || copies):
		return ErrCorrupt
	case l.noSpace && (c.Txn != nil && quota.Cost(c.Txn) > 0 || c.LeaseGrant != nil || copies):
		return ErrNoSpace
	}
	return nil
}

// writes reports whether a transaction may change anything.
func writes(r *kv.TxnRequest) bool {
	return slices.ContainsFunc(slices.Concat(r.Then, r.Else), func(o kv.Op) bool {
		return o.Put != nil || o.Delete != nil || o.Txn != nil && writes(o.Txn)
	})
}

// Alarms returns the active alarms from this member's local state.
func (m *Member) Alarms() []Alarm { return m.alarms.Load().all }

// RaiseAlarm activates an alarm in the cluster. It stays active until it is disarmed.
func (m *Member) RaiseAlarm(ctx context.Context, a Alarm) error { return m.raise(ctx, a, []byte{}) }

func (m *Member) raise(ctx context.Context, a Alarm, by []byte) error {
	_, err := m.propose(ctx, command.Command{Records: map[string][]byte{a.record(): by}})
	m.cfg.Logger.Warn("store: raised alarm", "alarm", a.Kind.String(), "member", hexid.ID(a.Member), "err", err)
	return err
}

// DisarmAlarm deactivates an alarm and reports whether it was active.
func (m *Member) DisarmAlarm(ctx context.Context, a Alarm) (bool, error) {
	if err := m.Sync(ctx); err != nil {
		return false, err
	}
	stood := slices.Contains(m.Alarms(), a)
	_, err := m.propose(ctx, command.Command{Records: map[string][]byte{a.record(): nil}})
	m.cfg.Logger.Info("store: disarmed alarm", "alarm", a.Kind.String(), "member", hexid.ID(a.Member), "err", err)
	return stood, err
}
