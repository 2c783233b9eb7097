package kindred

import (
	"cmp"
	"context"
	"errors"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

func (c Consistency) isLocal() bool { return c == LocalOne || c == LocalQuorum }

// impliesRegions reports whether the client's options show that the cluster has regions.
func (c *Client) impliesRegions() bool {
	read, write := Consistency(c.options.read.GetConsistency()), writeLevel(c.options.write)
	return c.options.region != "" || read.isLocal() || write.isLocal() || read == EachQuorum || write == EachQuorum
}

func writeLevel(opts []WriteOption) Consistency {
	o := new(kindredv1.WriteOptions)
	for _, opt := range opts {
		opt.applyToWrite(o)
	}
	return Consistency(o.GetConsistency())
}

// get reads a majority, unless opts set another level. With regions, it reads at the client's or the bucket's default
// level, and reads again if that was less than a majority.
func (u *update) get(ctx context.Context, opts []ReadOption) (GetResult, error) {
	c := u.client
	own := new(kindredv1.ReadOptions)
	for _, opt := range opts {
		opt.applyToRead(own)
	}
	if own.Strength != nil {
		return c.get(ctx, u.key, opts)
	}
	// The client's default fallback levels would accept less than a majority.
	opts = append([]ReadOption{WithFallback()}, opts...)
	at := func(level Consistency) []ReadOption { return append([]ReadOption{WithConsistency(level)}, opts...) }
	if writeLevel(u.writeOptions).isLocal() {
		return c.get(ctx, u.key, at(LocalQuorum))
	}
	var failed error
	if !c.hasRegions.Load() {
		response, err := c.getResponse(ctx, u.key, at(Quorum))
		if err == nil {
			if response.GetReport().GetRegion() != "" {
				c.hasRegions.Store(true)
			}
			return getResultFromProto(response), nil
		}
		// The cluster may have regions that are cut off from each other. The next read shows whether it has any.
		if failed = err; !errors.Is(err, ErrNotEnoughReplicas) {
			return nil, err
		}
	}
	response, err := c.getResponse(ctx, u.key, opts)
	if err != nil || failed != nil && response.GetReport().GetRegion() == "" {
		return nil, cmp.Or(err, failed)
	}
	c.hasRegions.Store(true)
	switch Consistency(response.GetReport().GetAchieved()) {
	case Quorum, LocalQuorum, EachQuorum, All, Linearizable:
		return getResultFromProto(response), nil
	case LocalOne:
		return c.get(ctx, u.key, at(LocalQuorum))
	}
	return c.get(ctx, u.key, at(Quorum))
}
