// Package dbfile reads and writes etcd's database file, the format of `etcdctl snapshot save` and
// `etcdutl snapshot restore`.
//
// The file is a bbolt database. New plans a file for a history, which is then streamed in one pass,
// because bbolt itself can write only to a seekable file. Open reads a file written by etcd or
// Xebec. Both process one change at a time, so a database may be larger than memory. A snapshot
// ends with a SHA-256 of the database, which the sender appends and Open verifies.
//
// The layout is that of etcd's storage version 3.7. The bucket "key" has one entry per retained
// revision, under the key <main revision, 8 bytes>_<sub revision, 8 bytes>, followed by 't' for a
// tombstone. The bucket "lease" has the leases. The buckets "meta", "cluster" and "members"
// describe the cluster, and a restore replaces them.
package dbfile

import (
	"github.com/xebec-io/xebec/api/kv"
)

// StorageVersion is the version of the layout, in the form that etcd reports it.
const StorageVersion = "3.7.0"

// Change is one kept revision of one key.
type Change struct {
	Sub     int64 // orders the changes of one transaction
	Deleted bool
	KV      kv.KeyValue // of a deletion only Key and ModRevision
}

// Lease is a lease without its keys, which the changes name.
type Lease struct {
	ID             kv.LeaseID
	TTL, Remaining int64 // seconds; a Remaining of 0 is the full TTL
}

// Meta is the content of the file other than the keys.
type Meta struct {
	Index, Term     uint64 // of the last raft entry in it
	CompactRevision kv.Revision
	ConfState       []byte            // JSON of a raftpb.ConfState
	Members         map[uint64][]byte // JSON of each member
	Leases          []Lease
	Auth            Auth
}

// Auth is the authentication state: users and roles.
type Auth struct {
	Enabled      bool
	Revision     uint64
	Users, Roles map[string][]byte // by name: marshalled authpb.User and authpb.Role
}

var (
	bucketKey     = []byte("key")
	bucketMeta    = []byte("meta")
	bucketLease   = []byte("lease")
	bucketCluster = []byte("cluster")
	bucketMembers = []byte("members")
	bucketAuth    = []byte("auth")
	bucketUsers   = []byte("authUsers")
	bucketRoles   = []byte("authRoles")

	metaIndex             = []byte("consistent_index")
	metaTerm              = []byte("term")
	metaConfState         = []byte("confState")
	metaStorageVersion    = []byte("storageVersion")
	metaScheduledCompact  = []byte("scheduledCompactRev")
	metaFinishedCompact   = []byte("finishedCompactRev")
	clusterClusterVersion = []byte("clusterVersion")
	authEnabled           = []byte("authEnabled")
	authRevision          = []byte("authRevision")
)

const (
	revisionBytes = 8 + 1 + 8
	tombstone     = 't'
)
