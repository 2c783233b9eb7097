package kindred

import (
	"context"
	"iter"

	"google.golang.org/grpc"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A ScanOption selects the keys that a scan returns, or controls how it reads them. Scans also accept the read options
// [WithConsistency], [WithReplicas], [WithConflictMode] and [WithoutData].
type ScanOption interface {
	applyToScan(*scanSettings)
}

// A RangeOption selects keys within a bucket or group. By default, a scan or watch covers every key in the group, or
// every ungrouped key in the bucket.
type RangeOption interface {
	ScanOption
	WatchOption
}

type scanSettings struct {
	request *kindredv1.ScanRequest
	token   string
	// invalidLimit is true if the limit is less than 1.
	invalidLimit bool
}

// WithPrefix selects keys that start with prefix.
func WithPrefix(prefix string) RangeOption {
	return rangeOption(func(r *kindredv1.KeyRange) { r.Prefix = []byte(prefix) })
}

// WithStart selects keys that are greater than or equal to start in byte order.
func WithStart(start string) RangeOption {
	return rangeOption(func(r *kindredv1.KeyRange) { r.Start = []byte(start) })
}

// WithEnd selects keys that are less than end in byte order.
func WithEnd(end string) RangeOption {
	return rangeOption(func(r *kindredv1.KeyRange) { r.End = []byte(end) })
}

// WithLimit ends a scan after n keys.
func WithLimit(n int) ScanOption {
	return limitOption(n)
}

// WithReverse scans a group in descending order. Ungrouped keys have no useful order, so the server rejects this option
// for them.
func WithReverse() ScanOption {
	return reverseOption{}
}

// WithResumeToken resumes an earlier scan or watch of the same keys. See [Scan.ResumeToken] and [Watch.ResumeToken].
func WithResumeToken(token string) RangeOption {
	return resumeOption(token)
}

type rangeOption func(*kindredv1.KeyRange)

func (f rangeOption) applyToScan(s *scanSettings)   { f(s.request.Range) }
func (f rangeOption) applyToWatch(s *watchSettings) { s.hasRange = true; f(s.keys) }

type reverseOption struct{}

func (reverseOption) applyToScan(s *scanSettings) { s.request.Reverse = true }

type limitOption int

func (n limitOption) applyToScan(s *scanSettings) {
	s.invalidLimit = n < 1
	s.request.Limit = uint64(max(n, 0))
}

type resumeOption string

func (token resumeOption) applyToScan(s *scanSettings)   { s.token = string(token) }
func (token resumeOption) applyToWatch(s *watchSettings) { s.token = string(token) }

func (f readOption) applyToScan(s *scanSettings) { f(s.request.Options) }

// An Entry is a key and its state. State is either [*Merged] or the result that [Client.Get] would return, except that
// its [ReadReport] is empty.
type Entry struct {
	Key   string
	State GetResult
}

// A ScanProgress describes how far a scan has advanced. For a resumed scan, it includes the earlier progress.
type ScanProgress struct {
	// Fraction is the portion of the bucket that has been scanned, from 0 to 1.
	Fraction float64
	// Keys is the number of keys found. Bytes is their total size, including values if the scan returns them.
	Keys, Bytes uint64
}

// A Scan iterates over keys, yielding each key once. The keys of a group are in byte order, and other keys are in no
// useful order. To use a key with [Client.Get], [Client.Delete] or another method, pass the same bucket or group that
// you scanned.
//
// A scan is not a snapshot, so it may or may not see concurrent writes. It is not safe for concurrent use.
type Scan[T any] struct {
	client   *Client
	request  *kindredv1.ScanRequest
	item     func(*kindredv1.ScanRow) T
	invalid  error
	done     bool
	atLimit  bool
	progress ScanProgress
	// defaultLevel is true while the request uses the client's default consistency level.
	defaultLevel bool
}

// Scan returns a scan over the keys in a bucket, group or range:
//
//	for key, err := range client.Scan("default", kindred.WithPrefix("order/")).All(ctx) {
func (c *Client) Scan(bucket string, opts ...ScanOption) *Scan[string] {
	key := func(row *kindredv1.ScanRow) string { return nameOf(row.GetKey()) }
	return newScan(c, bucket, kindredv1.ScanRequest_CONTENT_KEYS, opts, key)
}

// ScanValues is like [Client.Scan], but yields each key with its state.
func (c *Client) ScanValues(bucket string, opts ...ScanOption) *Scan[Entry] {
	entry := func(row *kindredv1.ScanRow) Entry {
		return Entry{Key: nameOf(row.GetKey()), State: stateFromProto(row.GetResult())}
	}
	return newScan(c, bucket, kindredv1.ScanRequest_CONTENT_VERSIONS, opts, entry)
}

// Count returns the number of keys in a bucket or range.
func (c *Client) Count(ctx context.Context, bucket string, opts ...ScanOption) (uint64, error) {
	none := func(*kindredv1.ScanRow) struct{} { return struct{}{} }
	s := newScan(c, bucket, kindredv1.ScanRequest_CONTENT_COUNT, opts, none)
	for _, err := range s.All(ctx) {
		return 0, err
	}
	return s.progress.Keys, nil
}

// allKeys returns a range that covers either one group or all of a bucket's ungrouped keys. A range never spans groups,
// because results don't say which group a key belongs to.
func allKeys(bucket string) *kindredv1.KeyRange {
	name, group := Key{Bucket: bucket}.place()
	return &kindredv1.KeyRange{Bucket: name, Group: []byte(group)}
}

func newScan[T any](
	c *Client, bucket string, content kindredv1.ScanRequest_Content, opts []ScanOption, item func(*kindredv1.ScanRow) T,
) *Scan[T] {
	s := &scanSettings{request: &kindredv1.ScanRequest{
		Range:     allKeys(bucket),
		Content:   content,
		Options:   new(kindredv1.ReadOptions),
		RowTokens: new(true),
	}}
	for _, opt := range opts {
		opt.applyToScan(s)
	}
	op := operation{name: "scan", key: Key{Bucket: bucket}}
	scan := &Scan[T]{client: c, request: s.request, item: item, invalid: op.invalidKey()}
	if s.request.Options.Strength == nil {
		// Of the client's default read options, only the consistency level applies to scans.
		s.request.Options.Strength = c.readOptions(c.linearizable.has(op.key), nil).GetStrength()
		scan.defaultLevel = s.request.Options.Strength != nil
	}
	if s.invalidLimit {
		scan.invalid = invalidArgument(op, "limit", "must be at least 1")
	}
	if token, err := tokenBytes(op, s.token); err != nil {
		scan.invalid = err
	} else {
		s.request.ResumeToken = token
	}
	return scan
}

// All yields the keys, followed by an error if the scan fails. It reads only as fast as the loop consumes keys. If a
// node fails, the scan resumes on another node. The scan fails if it cannot resume within the client's timeout (see
// [WithTimeout]). Breaking out of the loop cancels the call, and a later loop continues from [Scan.ResumeToken].
func (s *Scan[T]) All(ctx context.Context) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		err := s.invalid
		if err == nil && !s.done && !s.atLimit {
			err = s.follow(ctx, yield)
			if s.defaultLevel && s.client.rejectedDefaults(ctx, Key{Bucket: s.request.Range.Bucket}, err) {
				s.request.Options.Strength, s.defaultLevel = nil, false
				err = s.follow(ctx, yield)
			}
		}
		if err != nil {
			var none T
			yield(none, err)
		}
	}
}

func (s *Scan[T]) follow(ctx context.Context, yield func(T, error) bool) error {
	return follow(ctx, s.client, operation{name: "scan"}, scanKind, s.open, func(m *kindredv1.ScanResponse) bool {
		limit := s.request.Limit
		for i, row := range m.GetRows() {
			if row.ResumeToken != nil {
				s.advance(row.ResumeToken, limit, i+1)
			}
			if !yield(s.item(row), nil) {
				return false
			}
		}
		s.advance(m.GetResumeToken(), limit, len(m.GetRows()))
		s.done = m.GetDone()
		p := m.GetProgress()
		s.progress = ScanProgress{Fraction: p.GetFraction(), Keys: p.GetRows(), Bytes: p.GetBytes()}
		return !s.done && !s.atLimit
	})
}

func (s *Scan[T]) open(ctx context.Context, conn grpc.ClientConnInterface) (grpc.ServerStreamingClient[kindredv1.ScanResponse], error) {
	return kindredv1.NewKeyValueServiceClient(conn).Scan(ctx, s.request)
}

// advance moves past the first rows of a message. The limit is the one that was left before that message.
func (s *Scan[T]) advance(token []byte, limit uint64, rows int) {
	s.atLimit = limit > 0 && uint64(rows) >= limit
	s.request.ResumeToken, s.request.Limit = token, limit-min(uint64(rows), limit)
}

// ResumeToken returns a token for the position after the last key that the scan has yielded. Pass it to
// [WithResumeToken] to continue in a new scan, through any node.
func (s *Scan[T]) ResumeToken() string { return tokenText(s.request.GetResumeToken()) }

// Done reports whether the scan has yielded every key.
func (s *Scan[T]) Done() bool { return s.done }

// Progress returns the scan's progress so far.
func (s *Scan[T]) Progress() ScanProgress { return s.progress }
