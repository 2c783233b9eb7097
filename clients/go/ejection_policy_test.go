package kindred

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestEjectionPolicy(t *testing.T) {
	var cases []struct {
		Name, Endpoints string
		Ticks           []struct {
			Times                                         int
			Calls, Streams, Ejected, Unresponsive, Probes string
			Successes, Down, Watches                      string
			Busy                                          *string
			RoundTripsMs                                  map[string]time.Duration
		}
	}
	text, err := os.ReadFile("../conformance/ejection-policy.json")
	if err := errors.Join(err, json.Unmarshal(text, &cases)); err != nil {
		t.Fatal(err)
	}
	for _, c := range cases {
		now := time.Now()
		var all []*endpointHealth
		for range c.Endpoints {
			all = append(all, new(endpointHealth))
		}
		for step, tick := range c.Ticks {
			for range tick.Times {
				now = now.Add(tickInterval)
				for i, name := range c.Endpoints {
					all[i].hasWaitingCall, all[i].hasStream = strings.ContainsRune(tick.Calls, name), strings.ContainsRune(tick.Streams, name)
					all[i].hasWatch = strings.ContainsRune(tick.Watches, name)
				}
				judge(now, all)
				due := dueForProbe(now, all, false)
				for i, name := range c.Endpoints {
					h, in := all[i], func(names string) bool { return strings.ContainsRune(names, name) }
					got := [4]bool{h.ejected.Load(), h.unresponsive, h.down, slices.Contains(due, i)}
					if got != [4]bool{in(tick.Ejected), in(tick.Unresponsive), in(tick.Down), in(tick.Probes)} {
						t.Errorf("%s, step %d: %c is ejected, unresponsive, down, probed: %v", c.Name, step, name, got)
					}
					if tick.Busy != nil && h.busy.Load() != in(*tick.Busy) {
						t.Errorf("%s, step %d: %c is busy: %v", c.Name, step, name, h.busy.Load())
					}
					if in(tick.Successes) {
						h.progressAt = now
					}
					if in(tick.Probes) {
						h.probeSent(now)
					}
					if ms, ok := tick.RoundTripsMs[string(name)]; ok {
						h.probeEnded(h.sentAt.Add(ms*time.Millisecond), true)
					}
				}
			}
		}
	}
}

func TestWindowUpdateForRepeatedProbeIsNotProgress(t *testing.T) {
	var h endpointHealth
	at := time.UnixMilli
	h.probeSent(at(0))
	first := h.trustsWindowUpdates(at(100))
	h.probeEnded(at(1000), false)
	h.probeSent(at(1100))
	got := [3]bool{first, h.trustsWindowUpdates(at(1200)), h.trustsWindowUpdates(at(1500))}
	if want := [3]bool{true, false, true}; got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}
