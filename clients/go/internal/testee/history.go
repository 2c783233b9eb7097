package main

import (
	"context"
	"time"

	kindred "github.com/kindred-db/kindred/clients/go"
)

type point struct {
	Version *string `json:"version"`
	TimeMs  integer `json:"timeMs"`
}

func (p *point) point() kindred.Point {
	switch {
	case p == nil:
		return kindred.Point{}
	case p.Version != nil:
		return kindred.AtVersion(*p.Version)
	}
	return kindred.AtTime(time.UnixMilli(int64(p.TimeMs)))
}

func history(ctx context.Context, client *kindred.Client, r *request) (any, error) {
	found, err := client.History(ctx, r.Bucket, string(r.Key), kindred.Newest(r.Limit), r.At.point())
	entries, cut := []object{}, ""
	for _, e := range found.Entries {
		entry := object{"version": e.Version, "writtenAtMs": decimal(e.WrittenAt.UnixMilli()), "author": e.Author, "current": e.IsCurrent}
		if e.Deleted {
			entry["deleted"] = true
		} else {
			entry["data"] = valueOf(e.Value)["data"]
		}
		entries = append(entries, entry)
	}
	if found.Cut != kindred.CutNone {
		cut = found.Cut.String()
	}
	return object{"entries": entries, "reachesMs": decimal(found.Reaches.UnixMilli()), "cut": cut}, err
}

func revert(ctx context.Context, client *kindred.Client, r *request) (any, error) {
	opts := []kindred.RevertOption{r.To.point()}
	if r.DryRun {
		opts = append(opts, kindred.WithDryRun())
	}
	result, err := client.Revert(ctx, r.Bucket, string(r.Key), opts...)
	return object{"outcome": result.Outcome.String()}, err
}

func revertPrefix(ctx context.Context, client *kindred.Client, r *request) (any, error) {
	var opts []kindred.RevertRangeOption
	if r.DryRun {
		opts = append(opts, kindred.WithDryRun())
	}
	result, err := client.RevertPrefix(ctx, r.Bucket, optional(r.Prefix), time.UnixMilli(int64(r.To.TimeMs)), opts...)
	skipped := []object{}
	for _, key := range result.Skipped {
		skipped = append(skipped, object{"key": []byte(key.Key), "outcome": key.Outcome.String()})
	}
	return object{"restored": result.Restored, "deleted": result.Deleted, "unchanged": result.Unchanged, "skipped": skipped}, err
}
