package kindred

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"maps"
	"math"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

func TestFailoverPolicy(t *testing.T) {
	var cases []struct {
		Name    string
		Regions []string
		Steps   []struct {
			AtMs  int64
			Nodes []struct {
				Region string
				Ready  bool
				LagMs  *int64
			}
			Region      string
			IsSwitching bool
		}
	}
	text, err := os.ReadFile("../conformance/failover-policy.json")
	if err := errors.Join(err, json.Unmarshal(text, &cases)); err != nil {
		t.Fatal(err)
	}
	for _, c := range cases {
		p := failoverPolicy{regions: c.Regions, region: c.Regions[0]}
		for _, step := range c.Steps {
			var nodes []nodeHealth
			for _, n := range step.Nodes {
				health := nodeHealth{n.Region, n.Ready, math.MaxInt64}
				if n.LagMs != nil {
					health.lag = time.Duration(*n.LagMs) * time.Millisecond
				}
				nodes = append(nodes, health)
			}
			p.observe(time.UnixMilli(step.AtMs), nodes)
			if p.region != step.Region || p.switching != step.IsSwitching {
				t.Errorf("%s: at %d ms, the region is %s and switching is %v", c.Name, step.AtMs, p.region, p.switching)
			}
		}
	}
}

func nodeInRegion(t *testing.T, region string, down *atomic.Bool) *fakeNode {
	return startNode(t, func(n *fakeNode) {
		n.onTopology = func() *kindredv1.RegionStatus {
			return &kindredv1.RegionStatus{Region: region, Ready: down == nil || !down.Load()}
		}
		n.onGet = func(context.Context, *kindredv1.GetRequest) (*kindredv1.GetResponse, error) {
			report := &kindredv1.ReadReport{Region: &region, Achieved: kindredv1.ConsistencyLevel(LocalOne)}
			return &kindredv1.GetResponse{State: kindredv1.GetResponse_STATE_ABSENT, Report: report}, nil
		}
		n.onUpdate = func(context.Context, *kindredv1.UpdateRequest) (*kindredv1.UpdateResponse, error) {
			return nil, status.Error(codes.Unavailable, "the outcome is unknown")
		}
		n.onWatch = func(_ *kindredv1.WatchRequest, stream grpc.ServerStreamingServer[kindredv1.WatchResponse]) error {
			err := stream.Send(&kindredv1.WatchResponse{Synced: true, ResumeToken: []byte(region)})
			<-stream.Context().Done()
			return err
		}
	})
}

func connectURL(t *testing.T, url string, opts ...Option) *Client {
	c, err := Connect(url, append(opts, WithTimeout(time.Minute))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestClientStaysInItsRegion(t *testing.T) {
	us, eu := nodeInRegion(t, "us", nil), nodeInRegion(t, "eu", nil)
	c := connectURL(t, "kindred://"+us.address+","+eu.address+"?region=eu")
	if _, err := c.Update(t.Context(), "default", "k", func(*Value) (Change, error) { return Change{kind: keep}, nil }); err != nil {
		t.Fatal(err)
	}
	var levels []Consistency
	for _, r := range requests[*kindredv1.GetRequest](eu) {
		levels = append(levels, Consistency(r.GetOptions().GetConsistency()))
	}
	if !slices.Equal(levels, []Consistency{0, LocalQuorum}) {
		t.Errorf("eu was read at %v", levels)
	}
	_, err := connectURL(t, us.address, WithRegion("eu")).Put(t.Context(), "default", "k", Value{})
	if err == nil || errors.Is(err, ErrOutcomeUnknown) || !strings.Contains(err.Error(), "no endpoint is in region eu ("+us.address+": us)") {
		t.Errorf("got %v", err)
	}
}

func TestUnknownRegionsAreLoggedOnce(t *testing.T) {
	var logged strings.Builder
	before := log.Writer()
	log.SetOutput(&logged)
	c := connectURL(t, "kindred://"+nodeInRegion(t, "us", nil).address+"?region=EU&failover=asia,us")
	_, err := c.Get(t.Context(), "default", "k")
	log.SetOutput(before)
	if c.Region() != "us" {
		t.Errorf("the client uses %s, and the read returned %v", c.Region(), err)
	}
	for name, want := range map[string]int{"EU": 1, "asia": 1, "us": 0} {
		if strings.Count(logged.String(), `unknown region "`+name+`" (the regions are eu, us)`) != want {
			t.Errorf("want %d warnings about %s, got %q", want, name, logged.String())
		}
	}
}

func TestFailoverMovesAWatch(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	us, eu := nodeInRegion(t, "us", nil), nodeInRegion(t, "eu", &down)
	changes := make(chan string, 100)
	c := connectURL(t, "kindred://"+us.address+","+eu.address+"?region=eu&failover=ap,us",
		OnRegionChange(func(from, to string) { changes <- from + " " + to }))
	for _, err := range c.Watch("default", WithWatchConsistency(LocalQuorum)).All(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		if down.Swap(true) {
			break
		}
	}
	if c.Region() != "us" {
		t.Errorf("the client is using region %q", c.Region())
	}
	resumed := requests[*kindredv1.WatchRequest](us)[0]
	if change := <-changes; change != "eu us" || string(resumed.ResumeToken) != "eu" || Consistency(resumed.GetConsistency()) != LocalQuorum {
		t.Errorf("got the change %q and the request %v", change, resumed)
	}
}

func TestUncertainUpdateStaysInItsRegion(t *testing.T) {
	us, eu := nodeInRegion(t, "us", nil), nodeInRegion(t, "eu", nil)
	_, err := connectURL(t, us.address+","+eu.address).Counter("default", "k").Add(t.Context(), 1)
	inUS, inEU := len(requests[*kindredv1.UpdateRequest](us)), len(requests[*kindredv1.UpdateRequest](eu))
	if !errors.Is(err, ErrOutcomeUnknown) || min(inUS, inEU) != 0 || max(inUS, inEU) != defaultAttempts {
		t.Errorf("got %v after %d attempts in us and %d in eu", err, inUS, inEU)
	}
}

// Programs may build these structs with unkeyed literals, so a new field would break them.
func TestReleasedStructsKeepTheirFields(t *testing.T) {
	for value, count := range map[any]int{new(ReadReport): 7, new(WriteReport): 7, new(ErrorDetail): 8, new(BucketSettings): 11} {
		if got := reflect.TypeOf(value).Elem().NumField(); got != count {
			t.Errorf("%T has %d fields instead of %d", value, got, count)
		}
	}
}

func TestFirstUpdateSurvivesACutOnlyWithRegions(t *testing.T) {
	for _, region := range []string{"eu", ""} {
		n := startNode(t, func(n *fakeNode) {
			n.onGet = func(_ context.Context, r *kindredv1.GetRequest) (*kindredv1.GetResponse, error) {
				if r.GetOptions().GetStrength() != nil {
					return nil, failing(codes.Unavailable, notApplied(ReasonNotEnoughReplicas))
				}
				report := &kindredv1.ReadReport{Region: &region, Achieved: kindredv1.ConsistencyLevel(LocalQuorum)}
				return &kindredv1.GetResponse{State: kindredv1.GetResponse_STATE_ABSENT, Report: report}, nil
			}
		})
		_, err := connectURL(t, n.address, WithAttempts(1)).Update(t.Context(), "default", "k", func(*Value) (Change, error) { return Keep(), nil })
		if region == "" && !errors.Is(err, ErrNotEnoughReplicas) || region != "" && err != nil {
			t.Errorf("region %q: got %v", region, err)
		}
	}
}

func TestErrorNamesTheRegion(t *testing.T) {
	detail, region := notApplied(ReasonNotEnoughReplicas), "us"
	detail.Region = &region
	n := startNode(t, func(n *fakeNode) {
		n.onPut = func(context.Context, *kindredv1.PutRequest) (*kindredv1.PutResponse, error) {
			return nil, failing(codes.Unavailable, detail)
		}
	})
	_, err := connectURL(t, n.address, WithAttempts(1)).Put(t.Context(), "default", "k", Value{})
	if failed := new(Error); !errors.As(err, &failed) || failed.Region() != region {
		t.Errorf("got %v", err)
	}
}

func TestRegionalBucketSettings(t *testing.T) {
	want := map[string]string{"copies": "eu=3,us=2", "leader_region": "us"}
	for _, settings := range []RegionalBucketSettings{
		{Copies: map[string]int{"us": 2, "ap": 0, "eu": 3}, LeaderRegion: "us"},
		settingsFromProto(&kindredv1.Bucket{Copies: map[string]uint32{"us": 2, "eu": 3}, LeaderRegion: "us"}),
	} {
		if got := settings.named(); !maps.Equal(got, want) {
			t.Errorf("got %v", got)
		}
	}
	if got := (RegionalBucketSettings{Copies: map[string]int{"eu": 0}}).named(); got["copies"] != "{}" {
		t.Errorf("without any copies, got %v", got)
	}
}
