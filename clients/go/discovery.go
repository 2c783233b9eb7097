package kindred

import (
	"cmp"
	"log/slog"
	"sync/atomic"
	"time"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// unreachableAfter is how long a client waits for its first verified member before it reports a problem.
const unreachableAfter = 3 * time.Second

// DiscoveryProblem explains why the client uses only the endpoints that it was given. It returns "" if discovery works
// or hasn't been tried yet. If the cause is probably a mistake, the client also logs one warning with [slog].
func (c *Client) DiscoveryProblem() string {
	if c.routing == nil {
		return "direct routing is turned off in this client"
	}
	if reason := c.routing.discovery.offReason.Load(); reason != nil {
		return *reason
	}
	return c.routing.discovery.unreachable()
}

// discovery holds what a client has learned about the members that it wasn't given.
type discovery struct {
	offReason         atomic.Pointer[string]
	firstDial         atomic.Pointer[memberDial]
	hasVerifiedMember atomic.Bool
	warned            atomic.Bool
}

type memberDial struct {
	address string
	at      time.Time
}

// withheld records that the cluster has offered no members.
func (d *discovery) withheld(table *kindredv1.GetPlacementResponse) {
	reason := cmp.Or(table.GetDiscoveryOffReason(), "the cluster offers no members")
	d.offReason.Store(&reason)
	if table.GetDiscoveryWarning() {
		d.warn(reason)
	}
}

func (d *discovery) memberWasUnusable() {
	if d.warned.Load() {
		return
	}
	if problem := d.unreachable(); problem != "" {
		d.warn(problem)
	}
}

func (d *discovery) unreachable() string {
	first := d.firstDial.Load()
	if first == nil || d.hasVerifiedMember.Load() || time.Since(first.at) < unreachableAfter {
		return ""
	}
	return "no discovered member is reachable, such as " + first.address +
		"; allow connections to the members' client ports, including the shards' ports"
}

func (d *discovery) warn(problem string) {
	if !d.warned.Swap(true) {
		slog.Warn("kindred: discovery is off, so this client uses only its endpoints: " + problem)
	}
}
