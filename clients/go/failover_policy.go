package kindred

import (
	"slices"
	"time"
)

const (
	switchAfter = 2 * time.Second
	returnAfter = time.Minute
	lagMax      = 30 * time.Second
)

// nodeHealth is the state of a node that responded to a probe.
type nodeHealth struct {
	region string
	ready  bool
	lag    time.Duration // The node's largest replication lag. An unproven lag is the largest duration.
}

// failoverPolicy decides which region a client uses. Every client library runs the cases in
// clients/conformance/failover-policy.json.
type failoverPolicy struct {
	regions []string // The client's own region, followed by the failover regions.
	region  string
	// switching is true if the current region has no ready node, and another region is about to take over.
	switching               bool
	downSince, healthySince time.Time
}

// observe takes the responses to one round of probes.
func (p *failoverPolicy) observe(now time.Time, nodes []nodeHealth) {
	own := p.regions[0]
	usable := slices.DeleteFunc(slices.Clone(p.regions), func(region string) bool {
		return !slices.ContainsFunc(nodes, func(n nodeHealth) bool { return n.ready && n.region == region })
	})
	lagging := slices.ContainsFunc(nodes, func(n nodeHealth) bool { return n.ready && n.region == own && n.lag >= lagMax })
	if lagging || !slices.Contains(usable, own) {
		p.healthySince = time.Time{}
	} else if p.healthySince.IsZero() {
		p.healthySince = now
	}
	if p.downSince.IsZero() {
		p.downSince = now
	}
	if !p.healthySince.IsZero() && now.Sub(p.healthySince) >= returnAfter {
		p.region = own
	} else if len(usable) > 0 && !slices.Contains(usable, p.region) && now.Sub(p.downSince) >= switchAfter {
		p.region = usable[0]
	}
	// The two seconds don't run while no region is usable, because the client's own network may be down.
	p.switching = len(usable) > 0 && !slices.Contains(usable, p.region)
	if !p.switching {
		p.downSince = time.Time{}
	}
}
