package kindred

import (
	"log"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// discovering returns a client that has fetched a table with one member, and everything that the test logs.
func discovering(t *testing.T, member *kindredv1.PlacementNode, table *kindredv1.GetPlacementResponse) (*Client, *strings.Builder) {
	logged, before := new(strings.Builder), log.Writer()
	log.SetOutput(logged)
	t.Cleanup(func() { log.SetOutput(before) })
	table.Hash, table.Replication, table.Homes, table.Nodes = "xxh64", 1, []uint32{0}, []*kindredv1.PlacementNode{member}
	c := dialNodes(t, []*fakeNode{startNode(t, func(n *fakeNode) {
		n.onPlacement = func(*kindredv1.GetPlacementRequest) (*kindredv1.GetPlacementResponse, error) { return table, nil }
	})})
	for range 2 {
		if err := c.routing.fetch("b"); err != nil {
			t.Fatal(err)
		}
	}
	return c, logged
}

func TestReportsWhyTheClusterOffersNoMembers(t *testing.T) {
	for warns, want := range map[bool]int{false: 0, true: 1} {
		table := &kindredv1.GetPlacementResponse{DiscoveryOffReason: proto.String("the reason"), DiscoveryWarning: &warns}
		c, logged := discovering(t, &kindredv1.PlacementNode{Id: "n1"}, table)
		if c.DiscoveryProblem() != "the reason" || strings.Count(logged.String(), "its endpoints: the reason") != want {
			t.Errorf("the problem is %q, and the client logged %q", c.DiscoveryProblem(), logged)
		}
	}
}

func TestReportsUnreachableMembersAndStillCloses(t *testing.T) {
	// This listener never accepts, so a connection to it stays pending.
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	reachable := startNode(t, func(n *fakeNode) { n.identity = 7 })
	for address, want := range map[string]int{silent.Addr().String(): 1, reachable.address: 0} {
		member := &kindredv1.PlacementNode{Id: "n1", Address: address, Identity: &reachable.identity}
		c, logged := discovering(t, member, new(kindredv1.GetPlacementResponse))
		mustPut(t.Context(), t, c, "k", 1)
		if want == 0 {
			waitUntil(t, "the member is verified", c.routing.discovery.hasVerifiedMember.Load)
			logged.Reset()
		}
		c.routing.discovery.firstDial.Load().at = time.Now().Add(-unreachableAfter)
		mustPut(t.Context(), t, c, "k", 1)
		mustPut(t.Context(), t, c, "k", 1)
		text := "no discovered member is reachable, such as " + address
		if strings.Count(c.DiscoveryProblem(), text) != want || strings.Count(logged.String(), text) != want {
			t.Errorf("the problem is %q, and the client logged %q", c.DiscoveryProblem(), logged)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
}
