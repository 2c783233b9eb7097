package kindred

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

type meetingStart struct{ At time.Time }

type meeting struct {
	meetingStart
	Title     string
	Reminders []time.Time
	Breaks    map[string]*time.Duration `json:"pauses"`
	Offsets   []int8
}

func TestDecodeTranslatesOnlyWhatTheTypeNeeds(t *testing.T) {
	got, err := jsonCodec[meeting]{}.Decode([]byte(
		`{"at":"2026-01-02T10:00Z","title":"2026-01-02T10:00Z","pauses":{"tea":"PT-1M-0.5S"},"offsets":[-1]}`))
	tea := -time.Minute - time.Second/2
	want := meeting{
		meetingStart: meetingStart{time.Date(2026, 1, 2, 10, 0, 0, 0, time.UTC)},
		Title:        "2026-01-02T10:00Z",
		Breaks:       map[string]*time.Duration{"tea": &tea},
		Offsets:      []int8{-1},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
}

func TestDecodeNamesWhatItCannotTranslate(t *testing.T) {
	for data, field := range map[string]string{
		`{"reminders":["2026-01-02T10:00Z","tomorrow"]}`: "$.reminders[1]",
		`{"at":"2026-01-02T10:00"}`:                      "$.at",
		`{"pauses":{"tea":"PT9999999999H"}}`:             "pauses",
		`{"pauses":{"tea":"PT1H-5M"}}`:                   "pauses",
		`{"pauses":{"tea":"PT"}}`:                        "pauses",
	} {
		if _, err := (jsonCodec[meeting]{}).Decode([]byte(data)); err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("%s: got %v, want an error that names %s", data, err, field)
		}
	}
}

func TestUpdateKeepsTheRegionOfAnUnchangedTime(t *testing.T) {
	const paris = `"2026-01-02T10:00+01:00[Europe/Paris]"`
	result := `["2026-01-02T10:00:00+01:00","2027-01-01T00:00:00Z"]`
	got, err := jsonCodec[[]time.Time]{}.keepUnknown([]byte(result), []byte("["+paris+"]"))
	if want := "[" + paris + `,"2027-01-01T00:00:00Z"]`; err != nil || string(got) != want {
		t.Errorf("got %s and %v, want %s", got, err, want)
	}
}

func TestUpdateRejectsTextThatItWouldReplace(t *testing.T) {
	for stored, isValid := range map[string]bool{
		`["\ud83d"]`: false, `["\uDE00\ud83d\ude00"]`: false, "[\"\xe9\"]": false,
		`["\ud83d\uDE00"]`: true, `[ "\\ud83d", "\ud7ff\ufffd" ]`: true,
	} {
		if _, err := (jsonCodec[[]string]{}).keepUnknown([]byte(`["new"]`), []byte(stored)); (err == nil) != isValid {
			t.Errorf("%q: got %v", stored, err)
		}
	}
}
