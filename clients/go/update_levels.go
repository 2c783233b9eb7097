package kindred

import (
	"context"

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
	local := writeLevel(u.writeOptions).isLocal()
	if !local && c.hasRegions.Load() {
		response, err := c.getResponse(ctx, u.key, opts)
		if err != nil {
			return nil, err
		}
		achieved := Consistency(response.GetReport().GetAchieved())
		switch achieved {
		case Quorum, LocalQuorum, EachQuorum, All, Linearizable:
			return getResultFromProto(response), nil
		}
		local = achieved.isLocal()
	}
	level := Quorum
	if local {
		level = LocalQuorum
	}
	response, err := c.getResponse(ctx, u.key, append([]ReadOption{WithConsistency(level)}, opts...))
	if err != nil {
		return nil, err
	}
	if response.GetReport().GetRegion() != "" {
		c.hasRegions.Store(true)
	}
	return getResultFromProto(response), nil
}
