package changelog

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// An eviction frees about 1/slack of the size limit.
	slack = 16
	// An object is busy if it has more than busyEntries changes, or more than keptEntries that take
	// over 1/busyShare of its stream. Its last keptEntries are then kept.
	busyEntries, keptEntries, busyShare = 50, 2, 64
	// maxCounters bounds the objects of a stream that are counted.
	maxCounters = 1 << 16
)

// eviction is what to drop when the log is too large. Exactly one of its parts is set.
type eviction struct {
	// thin loses the oldest entries of the busy objects, at most as many of each as surplus says.
	thin    []*segment
	surplus map[tag]int
	// drop is the start of a stream, which is replaced by a gap.
	drop []*segment
	// until ends all history that is not newer.
	until time.Time
}

// planEviction applies max-min fairness: the largest resource of the largest namespace gives up the
// old changes of its busy objects, or else its oldest changes. A gap is a segment too, so if no
// stream would shrink, as with very many namespaces, the whole log is shortened.
func planEviction(all []*segment, bytes int64) eviction {
	streams := map[Stream][]*segment{}
	namespaces, sizes := map[string]int64{}, map[Stream]int64{}
	for _, s := range all {
		streams[s.Stream] = append(streams[s.Stream], s)
		namespaces[s.Namespace] += s.cost()
		sizes[s.Stream] += s.cost()
	}
	largest := slices.MaxFunc(slices.Collect(maps.Keys(streams)), func(a, b Stream) int {
		return cmp.Or(cmp.Compare(namespaces[a.Namespace], namespaces[b.Namespace]), cmp.Compare(sizes[a], sizes[b]))
	})
	stream, share := streams[largest], min(bytes, sizes[largest]/2)
	if thin, surplus := planThinning(stream, share); len(thin) > 0 {
		return eviction{thin: thin, surplus: surplus}
	}
	if len(stream) > 1 || stream[0].stored == stream[0].cost() {
		return eviction{drop: stream[:min(len(stream), max(2, len(leading(stream, share))))]}
	}
	oldest := leading(slices.SortedFunc(slices.Values(all), func(a, b *segment) int { return a.time.Compare(b.time) }), bytes)
	return eviction{until: oldest[len(oldest)-1].time}
}

// leading returns the first segments that cost bytes together.
func leading(segments []*segment, bytes int64) []*segment {
	for i, s := range segments {
		if bytes -= s.cost(); bytes <= 0 {
			return segments[:i+1]
		}
	}
	return segments
}

// planThinning returns nothing unless the busy objects can give up a good part of bytes.
func planThinning(stream []*segment, bytes int64) (thin []*segment, surplus map[tag]int) {
	surplus = busyObjects(stream)
	left, freed := maps.Clone(surplus), int64(0)
	for _, s := range stream {
		before := freed
		for t, share := range s.shares() {
			if left[t] > 0 {
				left[t]--
				freed += share
			}
		}
		if freed > before {
			thin = append(thin, s)
		}
		if freed >= bytes {
			break
		}
	}
	if freed < bytes/4 {
		return nil, nil
	}
	return thin, surplus
}

// busyObjects returns how many entries each may lose. Those with less than half the size of the
// largest lose none.
func busyObjects(stream []*segment) map[tag]int {
	type usage struct{ entries, bytes int64 }
	used := map[tag]usage{}
	var total, most int64
	for _, s := range stream {
		total += s.cost()
		for t, share := range s.shares() {
			used[t] = usage{used[t].entries + 1, used[t].bytes + share}
		}
		if len(used) > maxCounters { // lossy counting: the rarest are forgotten
			for few := int64(1); len(used) > maxCounters/2; few *= 2 {
				maps.DeleteFunc(used, func(_ tag, u usage) bool { return u.entries <= few })
			}
		}
	}
	const kept = keptEntries + 1 // and the gap
	maps.DeleteFunc(used, func(_ tag, u usage) bool {
		return u.entries <= kept || u.entries <= busyEntries && u.bytes <= total/busyShare
	})
	for _, u := range used {
		most = max(most, u.bytes)
	}
	surplus := map[tag]int{}
	for t, u := range used {
		if u.bytes >= most/2 {
			surplus[t] = int(u.entries - keptEntries)
		}
	}
	return surplus
}
