package kindred

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/grpc"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

func TestDefaultRoutingUsesOnlyListedNodes(t *testing.T) {
	// Nodes 0 to 2 are listed, and node 3 is not. Every key has the replicas 3, 0 and 1.
	for name, c := range map[string]struct {
		advertised []int
		opts       []Option
		want       []int
	}{
		"every endpoint is a node":  {advertised: []int{0, 1, 2, 3}, want: []int{6, 6, 0, 0}},
		"an endpoint is not a node": {advertised: []int{0, 1, 3, 3}, want: []int{4, 4, 4, 0}},
		"nodes share an address":    {advertised: []int{0, 1, 2, 3, 2}, want: []int{4, 4, 4, 0}},
		"turned off":                {opts: []Option{WithoutDirectRouting()}, want: []int{4, 4, 4, 0}},
		"dial options":              {opts: []Option{WithDialOptions(grpc.WithUserAgent("custom"))}, want: []int{4, 4, 4, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			table := &kindredv1.GetPlacementResponse{Hash: "xxh64", Replication: 3, Homes: []uint32{3, 0, 1}}
			var nodes []*fakeNode
			for range 4 {
				nodes = append(nodes, startNode(t, func(n *fakeNode) {
					n.onPlacement = func(*kindredv1.GetPlacementRequest) (*kindredv1.GetPlacementResponse, error) { return table, nil }
				}))
			}
			for id, i := range c.advertised {
				table.Nodes = append(table.Nodes, &kindredv1.PlacementNode{Id: fmt.Sprint(id), Address: nodes[i].address})
			}
			client := dialNodes(t, nodes[:3], c.opts...)
			putsPerNode := func(puts int) (counts []int) {
				for _, n := range nodes {
					counts = append(counts, -len(requests[*kindredv1.PutRequest](n)))
				}
				for range puts {
					mustPut(t.Context(), t, client, "k", 1)
				}
				for i, n := range nodes {
					counts[i] += len(requests[*kindredv1.PutRequest](n))
				}
				return counts
			}
			if (client.routing != nil) != (c.advertised != nil) {
				t.Fatalf("routing = %v", client.routing)
			}
			if client.routing != nil {
				putsPerNode(requestsPerLookup)
				waitUntil(t, "the placement is known", func() bool { _, ok := client.routing.known.Load("b"); return ok })
				if client.routing.knows(nodes[3].address) {
					t.Error("the client connected to a node that isn't listed")
				}
			}
			if got := putsPerNode(12); !slices.Equal(got, c.want) {
				t.Errorf("the nodes received %v puts, want %v", got, c.want)
			}
		})
	}
}

func TestDefaultRoutingLooksUpEveryBusyBucket(t *testing.T) {
	nodes := []*fakeNode{startNode(t, func(*fakeNode) {}), startNode(t, func(*fakeNode) {})}
	r := dialNodes(t, nodes).routing
	for range requestsPerLookup {
		r.replica(Key{Bucket: "odd"}, nil)
		r.replica(Key{Bucket: "even"}, nil)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fetches["odd"] == nil || r.fetches["even"] == nil {
		t.Errorf("the client looked up only %v", r.fetches)
	}
}
