package kindred

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A ScanOption selects the keys that a scan returns, or controls how it reads them. Scans also accept the read options
// [WithConsistency], [WithReplicas], [WithConflictMode] and [WithoutData].
type ScanOption interface {
	applyToScan(*scanSettings)
}

// A RangeOption selects keys within a bucket or group. Without a bound, a scan or watch of a bucket also covers the
// keys in its groups. With one, it covers only ungrouped keys.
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

// WithoutGroups selects only the ungrouped keys of a bucket, even if the range has no bounds.
func WithoutGroups() RangeOption {
	return rangeOption(leaveOutGroups)
}

func leaveOutGroups(r *kindredv1.KeyRange) {
	if r.Group == nil {
		r.Group = []byte{}
	}
}

// WithDelimiter lists one level of a tree. The keys that are the same up to the first delimiter after the prefix form one
// folder, whose key ends with the delimiter. In a scan of a whole bucket, each group is a folder with an empty key.
func WithDelimiter(delimiter string) ScanOption {
	return delimiterOption(delimiter)
}

// WithLimit ends a scan after its first n keys.
func WithLimit(n int) ScanOption {
	return limitOption(n)
}

// WithReverse scans in descending order.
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

type delimiterOption string

func (d delimiterOption) applyToScan(s *scanSettings) { s.request.Delimiter = []byte(d) }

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
	Key string
	// State is nil for a folder.
	State GetResult
	// Group is the key's group, or "" if it has none.
	Group string
	// IsFolder can be true only with [WithDelimiter].
	IsFolder bool
}

// A Row is a key or a folder, without a value. See [Entry] for its fields.
type Row struct {
	Key, Group string
	IsFolder   bool
}

// A ScanProgress describes how far a scan has advanced. For a resumed scan, it includes the earlier progress.
type ScanProgress struct {
	// Fraction is the portion of the bucket that has been scanned, from 0 to 1.
	Fraction float64
	// Keys is the number of keys found. Bytes is their total size, including values if the scan returns them.
	Keys, Bytes uint64
}

// A Scan iterates over keys, yielding each key once. The keys are in byte order. A whole bucket has its ungrouped keys
// first, and then one group after another. If the items have no field for the group, the scan fails with
// [codes.FailedPrecondition] when it reaches one. To avoid that, pass [WithoutGroups] or use [Client.ScanRows].
//
// A scan is not a snapshot, so it may or may not see concurrent writes. It is not safe for concurrent use.
type Scan[T any] struct {
	client  *Client
	request *kindredv1.ScanRequest
	item    itemOf[T]
	// rejectsGroups is true if the range includes groups, but T has no field for them.
	rejectsGroups bool
	invalid       error
	done          bool
	atLimit       bool
	progress      ScanProgress
	// defaultLevel is true while the request uses the client's default consistency level.
	defaultLevel bool
}

// An itemOf converts a row. The scan yields the item if it is found or has an error.
type itemOf[T any] func(*kindredv1.ScanRow) (item T, found bool, err error)

// Scan returns a scan over the keys in a bucket, group or range:
//
//	for key, err := range client.Scan("default", kindred.WithPrefix("order/")).All(ctx) {
func (c *Client) Scan(bucket string, opts ...ScanOption) *Scan[string] {
	key := func(row *kindredv1.ScanRow) (string, bool, error) { return nameOf(row.GetKey()), true, nil }
	return newScan(c, bucket, kindredv1.ScanRequest_CONTENT_KEYS, opts, key).withoutRoomForGroups()
}

// ScanRows is like [Client.Scan], but also yields each key's group, and whether it is a folder.
func (c *Client) ScanRows(bucket string, opts ...ScanOption) *Scan[Row] {
	rowOf := func(row *kindredv1.ScanRow) (Row, bool, error) {
		return Row{nameOf(row.GetKey()), string(row.GetKey().GetGroup()), row.GetFolder()}, true, nil
	}
	return newScan(c, bucket, kindredv1.ScanRequest_CONTENT_KEYS, opts, rowOf)
}

// Groups returns a scan over the names of a bucket's key groups.
func (c *Client) Groups(bucket string, opts ...ScanOption) *Scan[string] {
	group := func(row *kindredv1.ScanRow) (string, bool, error) { return string(row.GetKey().GetGroup()), true, nil }
	return newScan(c, bucket, kindredv1.ScanRequest_CONTENT_GROUPS, opts, group)
}

func (s *Scan[T]) withoutRoomForGroups() *Scan[T] {
	s.rejectsGroups = s.request.Range.Group == nil
	return s
}

// groupsNamedMax limits the groups that an error lists.
const groupsNamedMax = 10

// rejectGroups returns the error for a call on a whole bucket that has met a key in a group, but has no room for that.
func (c *Client) rejectGroups(ctx context.Context, op, bucket string, met []byte) error {
	var groups []string
	for group, err := range c.Groups(bucket, WithLimit(groupsNamedMax)).All(ctx) {
		if err == nil { // The caller needs the error about the groups more than this one.
			groups = append(groups, group)
		}
	}
	if groups == nil {
		groups = []string{string(met)}
	}
	message := fmt.Sprintf(`bucket %q has keys in groups, such as %q; use WithoutGroups to get only the ungrouped keys, or address each of its Groups as "bucket/group"`,
		Key{Bucket: bucket}.bucketName(), groups)
	return rejection(operation{name: op}, codes.FailedPrecondition, ReasonUnspecified, message, nil)
}

// ScanValues is like [Client.Scan], but yields each key with its state.
func (c *Client) ScanValues(bucket string, opts ...ScanOption) *Scan[Entry] {
	entry := func(row *kindredv1.ScanRow) (Entry, bool, error) {
		return Entry{nameOf(row.GetKey()), optionalState(row.GetResult()), string(row.GetKey().GetGroup()), row.GetFolder()}, true, nil
	}
	return newScan(c, bucket, kindredv1.ScanRequest_CONTENT_VERSIONS, opts, entry)
}

// Count returns the number of keys in a bucket or range.
func (c *Client) Count(ctx context.Context, bucket string, opts ...ScanOption) (uint64, error) {
	none := func(*kindredv1.ScanRow) (_ struct{}, _ bool, _ error) { return }
	s := newScan(c, bucket, kindredv1.ScanRequest_CONTENT_COUNT, opts, none)
	for _, err := range s.All(ctx) {
		return 0, err
	}
	return s.progress.Keys, nil
}

// allKeys returns a range that covers either one group, or a whole bucket with its groups.
func allKeys(bucket string) *kindredv1.KeyRange {
	name, group := Key{Bucket: bucket}.place()
	if group == "" {
		return &kindredv1.KeyRange{Bucket: name}
	}
	return &kindredv1.KeyRange{Bucket: name, Group: []byte(group)}
}

// scoped completes a range once its bounds are set. A range with a bound doesn't extend into groups.
func scoped(keys *kindredv1.KeyRange) *kindredv1.KeyRange {
	if len(keys.Prefix)+len(keys.Start)+len(keys.End) > 0 {
		leaveOutGroups(keys)
	}
	return keys
}

func newScan[T any](
	c *Client, bucket string, content kindredv1.ScanRequest_Content, opts []ScanOption, item itemOf[T],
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
	scoped(s.request.Range)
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
	if s.request.Delimiter != nil && len(s.request.Delimiter) == 0 {
		scan.invalid = invalidArgument(op, "delimiter", "must not be empty")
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
	var met []byte
	var ignored error
	err := follow(ctx, s.client, operation{name: "scan"}, scanKind, s.open, func(m *kindredv1.ScanResponse) bool {
		limit := s.request.Limit
		for i, row := range m.GetRows() {
			if group := row.GetKey().GetGroup(); s.rejectsGroups && len(group) > 0 {
				met = group
				return false
			}
			if s.belongsInFolder(row) {
				message := "the node doesn't support a delimiter; upgrade the cluster"
				ignored = rejection(operation{name: "scan"}, codes.Unimplemented, ReasonUnspecified, message, nil)
				return false
			}
			if row.ResumeToken != nil {
				s.advance(row.ResumeToken, limit, i+1)
			}
			if item, found, err := s.item(row); (found || err != nil) && !yield(item, err) {
				return false
			}
		}
		s.advance(m.GetResumeToken(), limit, len(m.GetRows()))
		s.done = m.GetDone()
		p := m.GetProgress()
		s.progress = ScanProgress{Fraction: p.GetFraction(), Keys: p.GetRows(), Bytes: p.GetBytes()}
		return !s.done && !s.atLimit
	})
	if met != nil {
		return s.client.rejectGroups(ctx, "scan", s.request.Range.Bucket, met)
	}
	return cmp.Or(err, ignored)
}

// belongsInFolder reports whether a row shows that the node has ignored the delimiter.
func (s *Scan[T]) belongsInFolder(row *kindredv1.ScanRow) bool {
	keys, delimiter := s.request.Range, s.request.Delimiter
	if delimiter == nil || row.GetFolder() {
		return false
	}
	below := strings.TrimPrefix(nameOf(row.GetKey()), string(keys.Prefix))
	return len(row.GetKey().GetGroup()) > 0 && keys.Group == nil || strings.Contains(below, string(delimiter))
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
