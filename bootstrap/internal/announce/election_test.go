package announce

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"
)

var floating = netip.MustParseAddr("192.0.2.100")

// takeoverTicks leaves a tick of the promised two seconds for the announcement to arrive.
const takeoverTicks = int(2*time.Second/tickInterval) - 1

// simulation is a link with candidates for one address.
type simulation struct {
	*testing.T
	random    *rand.Rand
	hosts     []*election
	part      map[int]int  // hosts hear only those in the same part
	stalled   map[int]bool // hosts that neither tick nor hear
	loss      float64
	announcer int // the host that the neighbors last heard of
	messages  int
}

func newSimulation(t *testing.T, seed uint64, hosts int) *simulation {
	s := &simulation{T: t, random: rand.New(rand.NewPCG(seed, 0)), part: map[int]int{}, stalled: map[int]bool{}}
	for i := range hosts {
		s.hosts = append(s.hosts, newElection(fmt.Sprint("host-", seed, "-", i), 3*time.Second))
		s.offer(i, false)
	}
	return s
}

func (s *simulation) offer(host int, fallback bool) {
	s.hosts[host].set([]Candidacy{{floating, fallback}})
}

// step ticks all hosts before any hears another, which is the worst case for collisions.
func (s *simulation) step() {
	for i, e := range s.hosts {
		if !s.stalled[i] {
			e.tick()
		}
	}
	for busy := true; busy; {
		busy = false
		for _, from := range s.random.Perm(len(s.hosts)) {
			out := s.hosts[from].flush()
			if len(out.announce) > 0 {
				s.announcer = from
			}
			for _, c := range out.claims {
				busy = true
				s.messages++
				for to, e := range s.hosts {
					if !s.stalled[to] && s.part[to] == s.part[from] && s.random.Float64() >= s.loss {
						e.receive(s.hosts[from].self, c)
					}
				}
			}
		}
	}
}

func (s *simulation) holders() (list []int) {
	for i, e := range s.hosts {
		if seat := e.seats[floating]; seat != nil && seat.role == holding && !s.stalled[i] {
			list = append(list, i)
		}
	}
	return list
}

// holderAfter returns the only holder after some ticks, which the neighbors must know.
func (s *simulation) holderAfter(ticks int) int {
	s.Helper()
	for range ticks {
		s.step()
	}
	if holders := s.holders(); len(holders) != 1 || holders[0] != s.announcer {
		s.Fatalf("after %d ticks the holders are %v, and the neighbors use %d", ticks, holders, s.announcer)
	}
	return s.announcer
}

// stays checks that a host is the only holder at each of some ticks.
func (s *simulation) stays(holder, ticks int) {
	s.Helper()
	for i := range ticks {
		if s.step(); !slices.Equal(s.holders(), []int{holder}) {
			s.Fatalf("after %d ticks the holders are %v, want %d", i+1, s.holders(), holder)
		}
	}
}

func TestElection(t *testing.T) {
	for name, scenario := range map[string]func(s *simulation, first int){
		"the holder dies and returns": func(s *simulation, first int) {
			s.stalled[first] = true
			second := s.holderAfter(takeoverTicks)
			s.hosts[first].seats, s.stalled[first] = nil, false
			s.offer(first, false)
			s.stays(second, 50)
		},
		"the holder stalls and resumes": func(s *simulation, first int) {
			s.stalled[first] = true
			second := s.holderAfter(takeoverTicks)
			s.stalled[first] = false
			s.hosts[first].resume()
			s.stays(second, 50)
		},
		"all hosts stall": func(s *simulation, first int) {
			for _, e := range s.hosts {
				e.resume()
			}
			s.holderAfter(holdTicks + bidTicks)
			s.stays(first, 50)
		},
		"the holder withdraws": func(s *simulation, first int) {
			s.hosts[first].set(nil)
			s.holderAfter(2 + skewTicks + bidTicks)
		},
		"partition and healing": func(s *simulation, _ int) {
			s.part[0], s.part[1] = 1, 1
			for range takeoverTicks + 70 {
				s.step()
			}
			if len(s.holders()) != 2 {
				s.Fatalf("the holders of two parts are %v", s.holders())
			}
			clear(s.part)
			s.stays(s.holderAfter(holdTicks+1), 50)
		},
		"some frames are lost": func(s *simulation, first int) {
			s.loss = 0.1
			s.stays(first, 300)
		},
		"a fallback is replaced after a while": func(s *simulation, first int) {
			s.offer(first, true)
			s.stays(first, 30)
			if s.holderAfter(10) == first {
				s.Error("the fallback still holds")
			}
		},
		"all become fallbacks, and recover one after another": func(s *simulation, first int) {
			for _, fallback := range []bool{true, false} {
				for i := range s.hosts {
					s.offer(i, fallback)
					s.stays(first, 3)
				}
				s.stays(first, 50)
			}
		},
		"only fallbacks remain": func(s *simulation, first int) {
			for i := range s.hosts {
				s.offer(i, true)
			}
			s.stays(first, 5)
			s.stalled[first] = true
			s.holderAfter(takeoverTicks)
		},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(100) {
				s := newSimulation(t, seed, 3+int(seed%4))
				first := s.holderAfter(takeoverTicks)
				s.stays(first, int(seed%7))
				scenario(s, first)
			}
		})
	}
}

func TestOnlyTheHolderSendsAmongAThousandHosts(t *testing.T) {
	s := newSimulation(t, 1, 1000)
	s.stalled[s.holderAfter(takeoverTicks)] = true
	second := s.holderAfter(takeoverTicks)
	s.messages = 0
	if s.stays(second, 100); s.messages != 100/holdTicks {
		t.Errorf("%d messages in 100 ticks", s.messages)
	}
}

func FuzzFrames(f *testing.F) {
	v6 := netip.MustParseAddr("2001:db8::1")
	f.Add(message{7, []claim{{Candidacy{floating, true}, holding}, {Candidacy{v6, false}, bidding}}}.marshal())
	for _, a := range []netip.Addr{floating, v6} {
		question, _ := probe(a, broadcast)
		f.Add(question.payload)
		f.Add(question.payload[:len(question.payload)-1])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, ok := parseMessage(b); ok {
			if again, _ := parseMessage(m.marshal()); again.from != m.from || !slices.Equal(again.claims, m.claims) {
				t.Errorf("%v became %v", m, again)
			}
		}
		for _, parse := range []func([]byte) (neighborPacket, bool){parseARP, parseNDP} {
			if p, ok := parse(b); ok && !p.address.IsValid() {
				t.Errorf("%x has no address", b)
			}
		}
	})
}
