package indexes

import (
	"math/bits"
	"slices"
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "0,1,2,4-5,9": "0-2,4,5,9",
		"10":    `too large index: "10"`,
		"1,,2":  `cannot convert string to integer for index: ""`,
		"1-4,3": "non-increasing order, previous: 4, current: 3",
	} {
		s, err := Parse(text, 10)
		got := s.String()
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
}

// Sets behave as the bits of a number do.
func FuzzSets(f *testing.F) {
	f.Add("0,3-5,7", uint64(0b1101_0110))
	f.Add("1-63", uint64(1<<63|1))
	f.Fuzz(func(t *testing.T, text string, other uint64) {
		s, err := Parse(text, 64)
		if err != nil {
			return
		}
		mask := func(s Set) (m uint64) {
			for i := range 64 {
				if s.Has(i) {
					m |= 1 << i
				}
			}
			return m
		}
		var more []int
		for i := range 64 {
			if other>>i&1 == 1 {
				more = append(more, i)
			}
		}
		own := mask(s)
		again, err := Parse(s.String(), 64)
		if err != nil || !slices.Equal(again, s) || s.Len() != bits.OnesCount64(own) {
			t.Errorf("%q is %v with %d indexes, and read again %v, %v", text, s, s.Len(), again, err)
		}
		union, common, low := s.With(more...), s.Common(Set{}.With(more...)), s.Below(5)
		if mask(union) != own|other || mask(common) != own&other || mask(low) != own&31 {
			t.Errorf("%v and %v: together %v, in common %v, below 5 %v", s, more, union, common, low)
		}
	})
}
