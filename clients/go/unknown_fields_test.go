package kindred

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A shade reads every unknown value as "other".
type shade string

func (s *shade) UnmarshalText(text []byte) error {
	if *s = "other"; string(text) == "red" {
		*s = "red"
	}
	return nil
}

type basket struct {
	Items  []struct{ Name string } `json:",omitempty"`
	Shades []shade                 `json:",omitempty"`
	Box    struct{ Size int }      `json:",omitzero"`
}

func TestUpdateKeepsUnknownContentOrFails(t *testing.T) {
	const tea, bigTea, milk = `{"Name":"tea","size":1}`, `{"Name":"tea","size":2}`, `{"Name":"milk","fat":{"percent":3}}`
	items := func(items ...string) string { return `{"Items":[` + strings.Join(items, ",") + `]}` }
	named := func(names ...string) string { return items(`{"Name":"` + strings.Join(names, `"},{"Name":"`) + `"}`) }
	for _, test := range []struct{ stored, result, want string }{
		{items(tea, milk), named("milk", "tea"), items(milk, tea)},
		{items(tea, milk), named("milk"), items(milk)},
		{items(tea, bigTea), named("coffee", "tea"), items(`{"Name":"coffee","size":1}`, bigTea)},
		{`{"Shades":["pink"]}`, `{"Shades":["other","red"]}`, `{"Shades":["pink","red"]}`},
		{`{"Box":{"color":"red"}}`, `{"Box":{"Size":5}}`, `{"Box":{"Size":5,"color":"red"}}`},
		{named("tea"), named("coffee", "jam"), named("coffee", "jam")},
		{items(tea), named("coffee", "jam"), ""},
		{items(tea, milk), named("milk", "jam"), ""},
		{items(tea, bigTea), named("tea"), ""},
	} {
		got, err := jsonCodec[basket]{}.keepUnknown([]byte(test.result), []byte(test.stored))
		if string(got) != test.want || test.want == "" && status.Code(err) != codes.FailedPrecondition {
			t.Errorf("%s to %s: got %s and %v, want %q", test.stored, test.result, got, err, test.want)
		}
	}
	got, err := jsonCodec[basket]{}.keepUnknown([]byte(named("milk")), []byte(items(tea)), []byte(`{"Items":[`+milk+`],"Shades":["red"]}`))
	if string(got) != items(milk) {
		t.Errorf("a merge of siblings stored %s and returned %v", got, err)
	}
}

func TestEncodeRejectsAnOffsetWithSeconds(t *testing.T) {
	berlin := time.Date(1890, 1, 2, 3, 4, 5, 0, time.FixedZone("LMT", 53*60+28))
	if _, err := (jsonCodec[meetingStart]{}).Encode(meetingStart{berlin}); err == nil || !strings.Contains(err.Error(), "$.At") {
		t.Errorf("got %v", err)
	}
	if _, err := (jsonCodec[meetingStart]{}).Encode(meetingStart{berlin.UTC()}); err != nil {
		t.Error(err)
	}
}
