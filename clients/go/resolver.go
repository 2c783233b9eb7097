package kindred

import (
	"cmp"
	"fmt"
	"slices"
)

// A Resolver merges siblings into one value, or returns nil to treat the key as deleted. It receives at least two
// versions, some of which may be deletions.
//
// A resolver must be commutative, associative and idempotent: its result must not depend on the order of the versions
// or on which of them were already merged. Otherwise, two clients that resolve the same conflict create a new one.
type Resolver func(siblings []Version) (*Value, error)

// LastWriter is a [Resolver] that keeps the latest version according to the replicas' clocks, and breaks ties by dot.
// It discards the other versions. If the latest version is a deletion, it returns nil.
func LastWriter(siblings []Version) (*Value, error) {
	last := slices.MaxFunc(siblings, compareWritten)
	if last.Deleted {
		return nil, nil
	}
	return &last.Value, nil
}

func compareWritten(a, b Version) int {
	return cmp.Or(a.WrittenAt.Compare(b.WrittenAt), a.Dot.Compare(b.Dot))
}

// UnionOf returns a [Resolver] for JSON arrays that are used as sets. The resolver returns the sorted union of the
// siblings. A deletion counts as an empty set, so elements that were written concurrently with the deletion survive. A
// removed element reappears if any sibling still contains it.
func UnionOf[T cmp.Ordered]() Resolver {
	return MergeJSON(func(sets [][]T) ([]T, error) {
		union := slices.Concat(sets...)
		slices.Sort(union)
		return slices.Compact(union), nil
	})
}

// MergeJSON returns a [Resolver] that decodes the siblings from JSON, calls merge and encodes the result. The resolver
// skips deletions, and returns nil if every sibling is a deletion. The merge function receives the values from oldest
// to newest. The result has the content type and metadata of the newest value, and keeps the fields that T doesn't know.
func MergeJSON[T any](merge func(values []T) (T, error)) Resolver {
	return mergeDecoded(jsonCodec[T]{}, merge, true)
}

// LastValue is a resolver for [Bucket.WithResolver] that keeps the most recently written value and discards the others.
// Unlike with [LastWriter], a value always wins over a concurrent deletion.
func LastValue[T any](values []T) (T, error) { return values[len(values)-1], nil }

func mergeDecoded[T any](codec Codec[T], merge func(values []T) (T, error), keepsUnknown bool) Resolver {
	return func(siblings []Version) (*Value, error) {
		live := slices.DeleteFunc(slices.Clone(siblings), func(v Version) bool { return v.Deleted })
		if len(live) == 0 {
			return nil, nil
		}
		slices.SortFunc(live, compareWritten)
		values, stored := make([]T, len(live)), make([][]byte, len(live))
		for i, version := range live {
			stored[i] = version.Value.Data
			var err error
			if values[i], err = codec.Decode(version.Value.Data); err != nil {
				return nil, fmt.Errorf("version %v: %w", version.Dot, err)
			}
		}
		merged, err := merge(values)
		if err != nil {
			return nil, err
		}
		value := live[len(live)-1].Value
		if value.Data, err = codec.Encode(merged); err != nil {
			return nil, err
		}
		if codec, isJSON := codec.(jsonCodec[T]); isJSON && keepsUnknown {
			if value.Data, err = codec.keepUnknown(value.Data, stored...); err != nil {
				return nil, err
			}
		}
		return &value, nil
	}
}
