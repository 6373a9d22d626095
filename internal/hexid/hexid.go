// Package hexid formats member and cluster IDs as etcd's tools do, so that an operator can search
// the logs for an ID from `etcdctl member list`.
package hexid

import (
	"log/slog"
	"strconv"
)

// ID is the ID of a member or a cluster on its way into a text.
type ID uint64

func (id ID) String() string { return strconv.FormatUint(uint64(id), 16) }

// LogValue keeps log handlers from printing a decimal number.
func (id ID) LogValue() slog.Value { return slog.StringValue(id.String()) }
