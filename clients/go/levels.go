package kindred

import kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"

// Consistency sets how many of a key's N replicas must respond before an operation completes. If a read waits for R
// replicas and a write waits for W, they overlap in at least one replica when R + W > N. For example, this is true when
// both use Quorum.
type Consistency int32

const (
	// BucketConsistency uses the bucket's default level, which is QUORUM unless configured otherwise.
	BucketConsistency = Consistency(kindredv1.ConsistencyLevel_CONSISTENCY_LEVEL_UNSPECIFIED)
	// Any requires one replica, or one durably stored hint for an unavailable replica. It applies only to writes.
	Any = Consistency(kindredv1.ConsistencyLevel_CONSISTENCY_LEVEL_ANY)
	// One requires one replica.
	One = Consistency(kindredv1.ConsistencyLevel_CONSISTENCY_LEVEL_ONE)
	// Two requires two replicas.
	Two = Consistency(kindredv1.ConsistencyLevel_CONSISTENCY_LEVEL_TWO)
	// Three requires three replicas.
	Three = Consistency(kindredv1.ConsistencyLevel_CONSISTENCY_LEVEL_THREE)
	// Quorum requires a majority of the replicas. A read at Quorum or above repairs stale replicas before it returns.
	// As a result, a later read at Quorum or above never returns an older state.
	Quorum = Consistency(kindredv1.ConsistencyLevel_CONSISTENCY_LEVEL_QUORUM)
	// All requires every replica.
	All = Consistency(kindredv1.ConsistencyLevel_CONSISTENCY_LEVEL_ALL)
	// LocalOne requires one replica in the region of the node that the client called.
	LocalOne = Consistency(kindredv1.ConsistencyLevel_CONSISTENCY_LEVEL_LOCAL_ONE)
	// LocalQuorum requires a majority of the replicas in the region of the node that the client called.
	LocalQuorum = Consistency(kindredv1.ConsistencyLevel_CONSISTENCY_LEVEL_LOCAL_QUORUM)
	// EachQuorum requires a majority of the replicas in every region.
	EachQuorum = Consistency(kindredv1.ConsistencyLevel_CONSISTENCY_LEVEL_EACH_QUORUM)
	// Linearizable is the level that linearizable buckets always use. Other buckets don't support it.
	Linearizable = Consistency(kindredv1.ConsistencyLevel_CONSISTENCY_LEVEL_LINEARIZABLE)
)

// String returns the name of the level in the API, for example "QUORUM".
func (c Consistency) String() string {
	return enumName("CONSISTENCY_LEVEL_", kindredv1.ConsistencyLevel(c))
}

// ConflictMode controls what a read returns when the key has several concurrent versions.
type ConflictMode int32

const (
	// ReturnAll returns every sibling in a [*Conflict]. This is the default.
	ReturnAll = ConflictMode(kindredv1.ConflictMode_CONFLICT_MODE_RETURN_ALL)
	// PickLatest returns the most recently written sibling. The context still covers all siblings, so a put with it
	// also supersedes those that were not returned.
	PickLatest = ConflictMode(kindredv1.ConflictMode_CONFLICT_MODE_PICK_LATEST)
	// FailOnConflict fails with [ErrConflict]. The context is in [ErrorDetail.Context].
	FailOnConflict = ConflictMode(kindredv1.ConflictMode_CONFLICT_MODE_FAIL)
)

// String returns the name of the mode in the API, for example "PICK_LATEST".
func (m ConflictMode) String() string {
	return enumName("CONFLICT_MODE_", kindredv1.ConflictMode(m))
}

// BlindWrite controls what a write without a causal context does to the key's existing versions.
type BlindWrite int32

const (
	// Overwrite supersedes the versions that the coordinating replica holds. This is the default for buckets.
	Overwrite = BlindWrite(kindredv1.BlindWrite_BLIND_WRITE_OVERWRITE)
	// AddSibling keeps all existing versions and adds a new one.
	AddSibling = BlindWrite(kindredv1.BlindWrite_BLIND_WRITE_ADD_SIBLING)
	// RejectIfExists fails with [ErrKeyExists] if the coordinating replica holds a live value. Concurrent writes can
	// still both succeed and become siblings.
	RejectIfExists = BlindWrite(kindredv1.BlindWrite_BLIND_WRITE_REJECT)
)

// String returns the name of the mode in the API, for example "OVERWRITE".
func (b BlindWrite) String() string {
	return enumName("BLIND_WRITE_", kindredv1.BlindWrite(b))
}

// Durability controls whether replicas must fsync a write before it is considered successful.
type Durability int32

const (
	// Buffered writes survive a process crash, but not a machine crash.
	Buffered = Durability(kindredv1.Durability_DURABILITY_BUFFERED)
	// SyncOne requires at least one acknowledging replica to fsync the write.
	SyncOne = Durability(kindredv1.Durability_DURABILITY_SYNC_ONE)
	// SyncQuorum counts only acknowledgments that were sent after an fsync. This is the default for buckets.
	SyncQuorum = Durability(kindredv1.Durability_DURABILITY_SYNC_QUORUM)
)

// String returns the name of the durability in the API, for example "SYNC_QUORUM".
func (d Durability) String() string {
	return enumName("DURABILITY_", kindredv1.Durability(d))
}

// Handoff controls whether fallback nodes count toward a write's consistency level.
type Handoff int32

const (
	// Strict counts only acknowledgments from the key's replicas. A quorum read is guaranteed to see a quorum write
	// only in this mode. It is the default for buckets.
	Strict = Handoff(kindredv1.Handoff_HANDOFF_STRICT)
	// Sloppy also counts acknowledgments from fallback nodes that have durably stored a hint for an unavailable
	// replica.
	Sloppy = Handoff(kindredv1.Handoff_HANDOFF_SLOPPY)
)

// String returns the name of the mode in the API, for example "SLOPPY".
func (h Handoff) String() string {
	return enumName("HANDOFF_", kindredv1.Handoff(h))
}
