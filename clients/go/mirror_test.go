package kindred

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// mirrorMessage returns a message in which each value is also the second at which it was written. The key "brief" expires
// at once.
func mirrorMessage(gap, synced bool, values map[string]int64) *kindredv1.WatchResponse {
	message := &kindredv1.WatchResponse{Gap: gap, Synced: synced}
	for key, n := range values {
		version := &kindredv1.Version{
			Body: &kindredv1.Version_Value{Value: &kindredv1.Value{Data: fmt.Append(nil, n)}}, WrittenAt: &timestamppb.Timestamp{Seconds: n},
		}
		if key == "brief" {
			version.ExpireTime = version.WrittenAt
		}
		state := &kindredv1.GetResponse{State: kindredv1.GetResponse_STATE_FOUND, Versions: []*kindredv1.Version{version}}
		message.Changes = append(message.Changes, &kindredv1.KeyChange{Key: Key{Key: key}.proto(), State: state})
	}
	return message
}

// loadedMirror returns a mirror, and a function that checks its entries and its steps so far.
func loadedMirror(t *testing.T, values map[string]int64) (*Mirror[int], func(entries, steps string)) {
	m := newMirror(NewBucket[int](nil, "b"), func() {})
	m.apply(mirrorMessage(false, true, values), time.Now())
	var seen [][]MirrorChange[int]
	m.OnChange(func(changes []MirrorChange[int]) { seen = append(seen, changes) })
	return m, func(entries, steps string) {
		t.Helper()
		if got, err := m.Entries(); err != nil || fmt.Sprint(got) != entries || fmt.Sprint(seen) != steps {
			t.Errorf("got %v and %v after %v, want %s after %s", got, err, seen, entries, steps)
		}
	}
}

func TestMirrorServesTheOldCopyUntilAReloadHasSynced(t *testing.T) {
	m, expect := loadedMirror(t, map[string]int64{"a": 1, "b": 1, "c": 1})
	m.apply(mirrorMessage(true, false, map[string]int64{"a": 1, "c": 2}), time.Now())
	expect("[{a 1} {b 1} {c 1}]", "[]")
	wasStale := !m.StaleSince().IsZero()
	m.apply(mirrorMessage(false, true, nil), time.Now())
	expect("[{a 1} {c 2}]", "[[{b 0 false <nil>} {c 2 true <nil>}]]")
	if !wasStale || !m.StaleSince().IsZero() {
		t.Errorf("stale during the reload: %v; stale since %v", wasStale, m.StaleSince())
	}
	m.Close()
	if _, _, err := m.Get("a"); !errors.Is(err, ErrClosed) {
		t.Errorf("a closed mirror returned %v", err)
	}
}

func TestMirrorAcceptsAnOlderValueOnlyAfterAMinute(t *testing.T) {
	m, expect := loadedMirror(t, map[string]int64{"a": 5, "b": 5})
	now := time.Now()
	m.apply(mirrorMessage(true, true, map[string]int64{"a": 3, "b": 3}), now)
	m.apply(mirrorMessage(false, false, map[string]int64{"a": 4, "b": 6}), now.Add(30*time.Second))
	m.check(now.Add(59 * time.Second))
	expect("[{a 5} {b 6}]", "[[{b 6 true <nil>}]]")
	m.check(now.Add(time.Minute))
	expect("[{a 4} {b 6}]", "[[{b 6 true <nil>}] [{a 4 true <nil>}]]")
}

func TestMirrorGivesUpANewerValueWhenItExpires(t *testing.T) {
	m, expect := loadedMirror(t, map[string]int64{"brief": 5})
	older := mirrorMessage(true, true, map[string]int64{"brief": 3})
	older.Changes[0].State.Versions[0].ExpireTime = nil
	m.apply(older, time.Now())
	m.check(time.Now())
	expect("[{brief 3}]", "[[{brief 3 true <nil>}]]")
}

func TestMirrorIsStaleOnceItHasEnded(t *testing.T) {
	m, _ := loadedMirror(t, nil)
	m.Close()
	m.apply(mirrorMessage(false, false, nil), time.Now())
	if m.StaleSince().IsZero() {
		t.Error("a closed mirror claims to be in sync")
	}
}

func TestMirrorExpiresKeysOnlyAfterFiveStaleSeconds(t *testing.T) {
	m, expect := loadedMirror(t, map[string]int64{"brief": 1, "lasting": 1})
	m.check(time.Now().Add(time.Hour))
	m.interrupt(false)
	m.check(m.StaleSince().Add(4 * time.Second))
	expect("[{brief 1} {lasting 1}]", "[]")
	m.check(m.StaleSince().Add(5 * time.Second))
	expect("[{lasting 1}]", "[[{brief 0 false <nil>}]]")
}

func TestMirrorStaysStaleWhileItsWatchIsCatchingUp(t *testing.T) {
	m, _ := loadedMirror(t, nil)
	m.interrupt(false)
	for _, catchingUp := range []bool{true, false} {
		m.apply(&kindredv1.WatchResponse{CatchingUp: &catchingUp}, time.Now())
		if m.StaleSince().IsZero() == catchingUp {
			t.Errorf("catching up: %v; stale since %v", catchingUp, m.StaleSince())
		}
	}
}
