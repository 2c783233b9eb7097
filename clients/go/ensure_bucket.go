package kindred

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// ConflictPolicy controls how a bucket handles concurrent writes to a key.
type ConflictPolicy int32

const (
	// PolicySiblings keeps all concurrent versions until a client resolves them. This is the default.
	PolicySiblings = ConflictPolicy(kindredv1.ConflictPolicy_CONFLICT_POLICY_SIBLINGS)
	// PolicyLastWriteWins keeps the version with the latest timestamp and discards the others.
	PolicyLastWriteWins = ConflictPolicy(kindredv1.ConflictPolicy_CONFLICT_POLICY_LAST_WRITE_WINS)
	// PolicyLinearizable puts all writes to a key in one order, which allows conditional writes and locks.
	PolicyLinearizable = ConflictPolicy(kindredv1.ConflictPolicy_CONFLICT_POLICY_LINEARIZABLE)
)

// String returns the name of the policy in the API, for example "LAST_WRITE_WINS".
func (p ConflictPolicy) String() string {
	return enumName("CONFLICT_POLICY_", kindredv1.ConflictPolicy(p))
}

// BucketSettings holds the settings for [Client.EnsureBucket]. A zero field selects the default for a new bucket, and
// accepts any value in an existing bucket. docs/reference/configuration.md in the Kindred repository has the defaults.
type BucketSettings struct {
	ConflictPolicy ConflictPolicy
	// DefaultTTL is the TTL of values that are written without one. It must be a whole number of milliseconds.
	DefaultTTL time.Duration
	// Replication is the number of replicas of each key.
	Replication int
	// ReadLevel, WriteLevel, Durability, Handoff and BlindWrite apply to requests that don't specify them.
	ReadLevel, WriteLevel Consistency
	Durability            Durability
	Handoff               Handoff
	BlindWrite            BlindWrite
	// SiblingsWarn is the number of siblings at which nodes log a warning about a key, and SiblingsMax is the limit.
	SiblingsWarn, SiblingsMax int
	// ValueBytesMax limits the size of [Value.Data].
	ValueBytesMax int
}

// named returns the nonzero settings, with the names and values that a configuration file uses.
func (s BucketSettings) named() map[string]string {
	settings := make(map[string]string)
	for name, value := range map[string]any{
		"conflict_policy": s.ConflictPolicy,
		"ttl_ms":          millisecondsText(s.DefaultTTL),
		"replication":     s.Replication,
		"read_level":      s.ReadLevel,
		"write_level":     s.WriteLevel,
		"durability":      s.Durability,
		"handoff":         s.Handoff,
		"blind_write":     s.BlindWrite,
		"siblings_warn":   s.SiblingsWarn,
		"siblings_max":    s.SiblingsMax,
		"value_bytes_max": s.ValueBytesMax,
	} {
		if text := fmt.Sprint(value); text != "0" && text != "UNSPECIFIED" {
			settings[name] = strings.ToLower(strings.ReplaceAll(text, "_", "-"))
		}
	}
	return settings
}

func millisecondsText(d time.Duration) string {
	return strconv.FormatFloat(float64(d)/float64(time.Millisecond), 'f', -1, 64)
}

// RegionalBucketSettings holds the settings for [Client.EnsureRegionalBucket].
type RegionalBucketSettings struct {
	BucketSettings
	// Copies is the number of replicas in each region. Use it instead of Replication.
	Copies map[string]int
	// LeaderRegion is the region whose replicas normally lead the keys of a linearizable bucket.
	LeaderRegion string
}

func (s RegionalBucketSettings) named() map[string]string {
	settings := s.BucketSettings.named()
	if s.Copies != nil {
		var copies []string
		for region, count := range s.Copies {
			if count != 0 {
				copies = append(copies, fmt.Sprintf("%s=%d", region, count))
			}
		}
		slices.Sort(copies)
		// The server would treat empty text as unset, and place copies in the default regions. It rejects an empty map.
		settings["copies"] = cmp.Or(strings.Join(copies, ","), "{}")
	}
	if s.LeaderRegion != "" {
		settings["leader_region"] = s.LeaderRegion
	}
	return settings
}

// HistorySettings makes a bucket keep the history of its keys. See [Client.EnsureBucketWithHistory].
type HistorySettings struct {
	// Writes is the number of writes that each key keeps.
	Writes int
	// Age is how long a key keeps a write after it has been replaced. The default is seven days.
	Age time.Duration
}

// AnyBucketSettings is a [BucketSettings] or a [RegionalBucketSettings].
type AnyBucketSettings interface{ named() map[string]string }

// allSettings holds every setting of a bucket.
type allSettings struct {
	RegionalBucketSettings
	history HistorySettings
}

// addTo adds the nonzero settings to a map from [AnyBucketSettings].
func (h HistorySettings) addTo(settings map[string]string) map[string]string {
	if h.Writes != 0 {
		settings["history"] = strconv.Itoa(h.Writes)
	}
	if h.Age != 0 {
		settings["history_ms"] = millisecondsText(h.Age)
	}
	return settings
}

// createAttemptsMax limits how often EnsureBucket retries while other changes to the cluster are winning the race.
const createAttemptsMax = 10

// EnsureBucket creates a bucket if it doesn't exist. Any number of processes can call it concurrently. When it returns,
// the bucket is usable through every endpoint that is up. created is true if the cluster confirmed that this call
// created the bucket. Calls that race with identical settings may all get that confirmation, so don't use it as a lock.
//
// EnsureBucket never changes an existing bucket. It fails with [codes.FailedPrecondition] if the bucket's settings
// differ from the nonzero fields of settings. Creating a bucket requires the administer permission.
func (c *Client) EnsureBucket(ctx context.Context, name string, settings BucketSettings) (created bool, err error) {
	return c.EnsureRegionalBucket(ctx, name, RegionalBucketSettings{BucketSettings: settings})
}

// EnsureRegionalBucket is like [Client.EnsureBucket], and also takes the settings of a cluster with regions.
func (c *Client) EnsureRegionalBucket(ctx context.Context, name string, settings RegionalBucketSettings) (created bool, err error) {
	return c.EnsureBucketWithHistory(ctx, name, settings, HistorySettings{})
}

// EnsureBucketWithHistory is like [Client.EnsureBucket], and also takes the settings of the history.
func (c *Client) EnsureBucketWithHistory(
	ctx context.Context, name string, settings AnyBucketSettings, history HistorySettings,
) (created bool, err error) {
	if settings == nil {
		settings = BucketSettings{}
	}
	op := operation{name: "ensure bucket", write: true, atMostOnce: true, key: Key{Bucket: name}}
	if name == "" {
		return false, invalidArgument(op, "name", "must not be empty")
	}
	if err := op.invalidKey(); err != nil {
		return false, err
	}
	request := &kindredv1.CreateBucketRequest{Name: name, Settings: history.addTo(settings.named())}
	// failed is the error of the last attempt to create the bucket, or of an earlier attempt that may still take effect.
	var failed error
	for tries := 1; ; tries++ {
		existing, err := c.bucketSettings(ctx, name, nil)
		if err == nil {
			if err := settingsMismatch(op, request, existing.history.addTo(existing.named())); err != nil {
				return false, err
			}
			return false, c.awaitBucket(ctx, name)
		}
		if !errors.Is(err, ErrBucketUnknown) {
			return false, errors.Join(err, failed)
		}
		if tries > createAttemptsMax {
			return false, failed
		}
		_, err = invoke(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, to grpc.CallOption) (any, error) {
			return kindredv1.NewClusterServiceClient(conn).CreateBucket(ctx, request, to)
		})
		switch status.Code(err) {
		case codes.OK:
			return true, c.awaitBucket(ctx, name)
		case codes.FailedPrecondition, codes.Aborted, codes.Unavailable, codes.DeadlineExceeded:
			// Another process may have created the bucket first, or this attempt may have succeeded after all.
			if !errors.Is(failed, ErrOutcomeUnknown) {
				failed = err
			}
			_ = sleep(ctx, backoff(tries)) // If ctx is done, the next lookup reports that.
		default:
			// errors.As finds the first error, which must not claim that nothing was applied.
			if errors.Is(failed, ErrOutcomeUnknown) {
				return false, errors.Join(failed, err)
			}
			return false, errors.Join(err, failed)
		}
	}
}

func settingsMismatch(op operation, wanted *kindredv1.CreateBucketRequest, existing map[string]string) error {
	var differences []string
	for _, name := range slices.Sorted(maps.Keys(wanted.Settings)) {
		// A linearizable bucket accepts quorum as a synonym of its own level.
		want := wanted.Settings[name]
		if existing[name] != want && (want != "quorum" || existing[name] != "linearizable") {
			differences = append(differences, fmt.Sprintf("%s is %s instead of %s", name, cmp.Or(existing[name], "unset"), want))
		}
	}
	if differences == nil {
		return nil
	}
	message := fmt.Sprintf("bucket %q already exists, but %s. Request its current settings, or use another bucket",
		wanted.Name, strings.Join(differences, ", and "))
	return rejection(op, codes.FailedPrecondition, ReasonUnspecified, message, nil)
}

// awaitBucket waits until every endpoint that is up has the bucket. The server waits for that only on behalf of the call
// that creates the bucket.
func (c *Client) awaitBucket(ctx context.Context, name string) error {
	for _, e := range c.knownEndpoints() {
		deadline := time.Now().Add(c.options.timeout)
		for tries := 1; rankOf(e.state()) < worstRank && c.regions.allows(e); tries++ {
			_, err := c.bucketSettings(ctx, name, e)
			if err != nil && cmp.Or(ctx.Err(), c.closedError()) != nil {
				return err
			}
			// After any other error, the node isn't serving requests. It gets the bucket when it rejoins the cluster.
			if !errors.Is(err, ErrBucketUnknown) {
				break
			}
			if time.Now().After(deadline) {
				return fmt.Errorf("kindred: bucket %q exists, but %s doesn't have it yet: %w", name, e.address, err)
			}
			_ = sleep(ctx, backoff(tries)) // If ctx is done, the next lookup reports that.
		}
	}
	return nil
}

// bucketSettings reads a bucket's settings from the given endpoint, or from any endpoint if at is nil.
func (c *Client) bucketSettings(ctx context.Context, name string, at *endpoint) (allSettings, error) {
	get := func(ctx context.Context, conn grpc.ClientConnInterface, to grpc.CallOption) (*kindredv1.GetBucketResponse, error) {
		return kindredv1.NewBucketServiceClient(conn).GetBucket(ctx, &kindredv1.GetBucketRequest{Name: name}, to)
	}
	response, err := invoke(ctx, c, operation{name: "get bucket", at: at, optional: at != nil}, get)
	b := response.GetBucket()
	return allSettings{settingsFromProto(b), HistorySettings{int(b.GetHistory()), b.GetHistoryAge().AsDuration()}}, err
}

func settingsFromProto(b *kindredv1.Bucket) RegionalBucketSettings {
	settings := RegionalBucketSettings{LeaderRegion: b.GetLeaderRegion()}
	if len(b.GetCopies()) > 0 {
		settings.Copies = make(map[string]int)
	}
	for region, count := range b.GetCopies() {
		settings.Copies[region] = int(count)
	}
	settings.BucketSettings = BucketSettings{
		ConflictPolicy: ConflictPolicy(b.GetConflictPolicy()),
		DefaultTTL:     b.GetDefaultTtl().AsDuration(),
		Replication:    int(b.GetReplication()),
		ReadLevel:      Consistency(b.GetDefaultRead()),
		WriteLevel:     Consistency(b.GetDefaultWrite()),
		Durability:     Durability(b.GetDefaultDurability()),
		Handoff:        Handoff(b.GetDefaultHandoff()),
		BlindWrite:     BlindWrite(b.GetDefaultBlindWrite()),
		SiblingsWarn:   int(b.GetWarnSiblings()),
		SiblingsMax:    int(b.GetMaxSiblings()),
		ValueBytesMax:  int(b.GetMaxValueBytes()),
	}
	return settings
}
