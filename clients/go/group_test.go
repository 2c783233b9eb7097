package kindred

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

func TestKeyParsesGroup(t *testing.T) {
	for place, want := range map[string]*kindredv1.Key{
		"b":            {Bucket: "b", Key: []byte("k")},
		"b/visits/ann": {Bucket: "b", Group: []byte("visits/ann"), GroupKey: []byte("k")},
		"/g":           {Group: []byte("g"), GroupKey: []byte("k")},
		"b/":           {Bucket: "b/", Key: []byte("k")}, // The server rejects this name.
	} {
		if got := (Key{place, "k"}).proto(); !proto.Equal(got, want) || nameOf(got) != "k" {
			t.Errorf("%q: got %v, want %v", place, got, want)
		}
	}
	if a, b := (Key{"/g", "k"}).normal(), (Key{"default/g", "k"}).normal(); a != b {
		t.Errorf("%v and %v should be the same key", a, b)
	}
}

func TestGroupToken(t *testing.T) {
	data, err := os.ReadFile("../../test/golden/key-tokens.json")
	if err != nil {
		t.Fatal(err)
	}
	var golden struct {
		Groups []struct{ Bucket, Group, Token string }
	}
	if err := json.Unmarshal(data, &golden); err != nil || len(golden.Groups) < 10 {
		t.Fatalf("%d groups, %v", len(golden.Groups), err)
	}
	for _, v := range golden.Groups {
		for _, key := range []string{"a", "b"} {
			if got := fmt.Sprintf("%016x", Token(v.Bucket+"/"+v.Group, key)); got != v.Token {
				t.Errorf("%s/%s: token %s, want %s", v.Bucket, v.Group, got, v.Token)
			}
		}
	}
}

func TestGroupScan(t *testing.T) {
	node := startNode(t, func(n *fakeNode) {
		n.onScan = func(r *kindredv1.ScanRequest, stream scanStream) error {
			if string(r.GetRange().GetGroup()) != "g" || r.GetRange().GetBucket() != "b" || !r.GetReverse() {
				t.Errorf("unexpected request %v", r)
			}
			row := &kindredv1.ScanRow{Key: &kindredv1.Key{Bucket: "b", Group: []byte("g"), GroupKey: []byte("k")}}
			return stream.Send(&kindredv1.ScanResponse{Rows: []*kindredv1.ScanRow{row}, Done: true})
		}
	})
	keys, err := collect(dialNodes(t, []*fakeNode{node}).Scan("b/g", WithReverse()))
	if err != nil || !slices.Equal(keys, []string{"k"}) {
		t.Errorf("got %q, %v", keys, err)
	}
}
