package kindred

import (
	"context"
	"errors"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// WithExactCount makes a [Counter] count each addition exactly once, no matter how often the client resends it. It
// requires a bucket with conflict_policy linearizable. Other data types ignore it.
//
// If [Counter.Add] fails with [OutcomeUnknown] or [OutcomeNotApplied], its amount is excluded from the count once a
// later Add succeeds. The exception is [ErrWriterExpired], after which earlier additions with OutcomeUnknown may remain
// counted.
func WithExactCount() DataTypeOption {
	return dataTypeOption(func(f *field) { f.exact = true })
}

// A row mirrors the entry that the stored counter keeps for one exact [Counter].
type row struct {
	writerID []byte
	sequence uint64
	// total is the sum of all confirmed additions.
	total int64
	// unsettled is true if a failed call may have added more than total. The next successful call removes that excess.
	unsettled bool
}

// leaveOut makes the next call subtract n, the amount counted for callers that stopped waiting.
func (r *row) leaveOut(n int64) {
	if n != 0 && fits(r.total, -n) {
		r.total -= n
		r.unsettled = true
	}
}

// addTotal adds n by sending the running total of all this Counter's additions. Only one call runs at a time.
func (c *Counter) addTotal(ctx context.Context, n int64) (*kindredv1.MergedValue, error) {
	isNew := false
	for {
		if c.row != nil && !c.row.unsettled && !fits(c.row.total, n) {
			c.row = nil // The total would overflow 64 bits, so start a new row.
		}
		if c.row == nil {
			first, err := c.field.change(ctx, totalChange(&kindredv1.RunningTotal{}))
			if err != nil {
				return nil, err
			}
			c.row = &row{writerID: first.GetWriterId()}
		}
		added := n
		if !fits(c.row.total, n) {
			added = 0 // Reconcile this row first, because a new row can't remove its unconfirmed additions.
		}
		c.row.sequence++
		total := c.row.total + added
		response, err := c.field.change(ctx, totalChange(&kindredv1.RunningTotal{
			WriterId: c.row.writerID, Sequence: c.row.sequence, Total: total,
		}))
		if err == nil {
			c.row.total, c.row.unsettled = total, false
			if added == n {
				return c.field.shown(ctx, response)
			}
			continue
		}
		var failed *Error
		if !errors.As(err, &failed) || failed.Outcome != OutcomeNotApplied {
			c.row.unsettled = true
		}
		if !errors.Is(err, ErrWriterExpired) {
			return nil, err
		}
		// A new row can't remove the old row's unconfirmed additions, so the caller must see the error.
		unsettled := c.row.unsettled
		c.row = nil
		if isNew || unsettled {
			return nil, err
		}
		isNew = true
	}
}

func totalChange(total *kindredv1.RunningTotal) *kindredv1.Change {
	return &kindredv1.Change{Change: &kindredv1.Change_RunningTotal{RunningTotal: total}}
}

// fits reports whether a+b fits in an int64.
func fits(a, b int64) bool { return (a+b > a) == (b > 0) }
