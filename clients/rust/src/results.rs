use tonic::Status;

use crate::error::Kind;
use crate::proto::{self, ConsistencyLevel};
use crate::status;
use crate::{Code, Context, Dot, Error, Stamp, Value, Version};

/// The result of a read: one value, several concurrent versions, or no value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "a read may have found a conflict"]
pub enum GetResult {
    /// The key has exactly one version.
    Found(Found),
    /// The key has concurrent versions (siblings). Merge them, and write the result back using the returned context.
    Conflict(Conflict),
    /// The key was never written, was deleted, or has expired.
    Absent(Absent),
}

/// The result of reading a key that has exactly one version.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Found {
    /// The stored value.
    pub value: Value,
    /// The version's dot, vector clock and timestamps.
    pub stamp: Stamp,
    /// The context that covers the stored version. Pass it to the next write.
    pub context: Context,
    /// Details of how the read was served.
    pub report: ReadReport,
    /// The key's revision, which increases with every write. `None` if the bucket is not linearizable.
    pub revision: Option<u64>,
}

/// The result of reading a key that has concurrent versions (siblings).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Conflict {
    /// All versions, sorted by dot. At least one is a value. Concurrent deletions are included.
    pub versions: Vec<Version>,
    /// The context that covers all the versions. A put with this context resolves the conflict.
    pub context: Context,
    /// Details of how the read was served.
    pub report: ReadReport,
}

/// The result of reading a key that has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Absent {
    /// The context that covers the stored state, including deletions. Pass it to the write that creates the key.
    pub context: Context,
    /// Details of how the read was served.
    pub report: ReadReport,
    /// See [`Found::revision`]. The revision is 0 if the key was never written.
    pub revision: Option<u64>,
}

impl GetResult {
    /// Returns the context that covers the versions that were read.
    #[must_use]
    pub fn context(&self) -> &Context {
        match self {
            Self::Found(found) => &found.context,
            Self::Conflict(conflict) => &conflict.context,
            Self::Absent(absent) => &absent.context,
        }
    }

    /// Returns details of how the read was served.
    #[must_use]
    pub fn report(&self) -> &ReadReport {
        match self {
            Self::Found(found) => &found.report,
            Self::Conflict(conflict) => &conflict.report,
            Self::Absent(absent) => &absent.report,
        }
    }

    /// Returns the key's revision, which increases with every write, or `None` if the bucket is not linearizable.
    #[must_use]
    pub fn revision(&self) -> Option<u64> {
        match self {
            Self::Found(found) => found.revision,
            Self::Conflict(_) => None,
            Self::Absent(absent) => absent.revision,
        }
    }
}

/// The result of a successful put or delete.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PutResult {
    /// The context that covers this write and the versions that it replaced. Pass it to the next write, or to a read
    /// that must see this write.
    pub context: Context,
    /// The unique identifier of the new version.
    pub dot: Dot,
    /// The number of versions, including deletions, that the coordinating replica held right after the write.
    ///
    /// A count above 1 means that there are siblings to read and resolve. The count is 0 if it is unknown, for example
    /// when the server answers a retry with a cached result.
    pub versions_held: u32,
    /// Details of how the write was replicated.
    pub report: WriteReport,
    /// The key's revision after this write. `None` if the bucket is not linearizable.
    pub revision: Option<u64>,
    /// Whether the key had a value just before a delete. `None` for a put, and if the node didn't read the key.
    pub existed: Option<bool>,
    pub(crate) state: Returned,
}

impl PutResult {
    /// Returns the state that the write replaced, if you asked for it with `return_previous`.
    #[must_use]
    pub fn previous(&self) -> Option<&GetResult> {
        self.state.plain()
    }
}

/// The state of a key that a write has returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Returned {
    /// The response has no state.
    Nothing,
    /// The result that a get would return.
    Plain(Box<GetResult>),
    /// The key holds a CRDT.
    Merged,
}

impl Returned {
    fn of(state: Option<proto::GetResponse>) -> Self {
        match state {
            None => Self::Nothing,
            Some(state) if type_mismatch(&state).is_some() => Self::Merged,
            Some(state) => Self::Plain(Box::new(state.into())),
        }
    }

    fn plain(&self) -> Option<&GetResult> {
        match self {
            Self::Plain(found) => Some(found),
            Self::Nothing | Self::Merged => None,
        }
    }

    /// Returns the state that a write has asked for.
    pub(crate) fn require(&self) -> Result<&GetResult, Error> {
        let (code, problem) = match self {
            Self::Plain(found) => return Ok(found),
            Self::Nothing => (
                Code::Unimplemented,
                "the node can't return the key's state: upgrade the cluster",
            ),
            Self::Merged => (
                Code::FailedPrecondition,
                "the key's state is a CRDT, which this call can't return",
            ),
        };
        Err(Error::local(Kind::Write, code, problem).after_write())
    }
}

/// The result of a touch.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TouchResult {
    /// The context that covers the stored state after the touch.
    pub context: Context,
    /// Details of how the write was replicated. `None` if the key was absent, so nothing was written.
    pub report: Option<WriteReport>,
    pub(crate) state: Returned,
}

impl TouchResult {
    /// Returns the state after the touch, if you asked for it with [`return_value`](crate::Touch::return_value).
    #[must_use]
    pub fn current(&self) -> Option<&GetResult> {
        self.state.plain()
    }

    /// Returns true if the key had a value and its expiration was changed.
    #[must_use]
    pub fn is_applied(&self) -> bool {
        self.report.is_some()
    }
}

/// The outcome of an earlier write, looked up by its request ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// The write was applied.
    Applied {
        /// The unique identifier of the version that the write created.
        dot: Dot,
        /// The context that covers the state of the queried replicas.
        context: Context,
    },
    /// None of the queried replicas has the write. It was not applied, is still in flight, or has been replaced. If the
    /// lookup used `ALL` and the key has not been written since, the write was not applied.
    NotSeen {
        /// The context that covers the state of the queried replicas.
        context: Context,
    },
}

/// Details of how a read was served.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadReport {
    /// The consistency level that was met. `Unspecified` if the request specified a number of replicas.
    pub achieved: ConsistencyLevel,
    /// The number of replicas that were queried.
    pub replicas_asked: u32,
    /// The number of replicas that had responded when the read returned.
    pub replicas_answered: u32,
    /// The number of responding replicas that already had the returned state.
    pub replicas_agreed: u32,
    /// True if read repair of stale replicas is in progress or has finished.
    pub repair_started: bool,
    /// The ID of the node that coordinated the read.
    pub coordinator: String,
    /// The version of the cluster map that was used to choose the replicas.
    pub topology_epoch: u64,
    /// The region that local levels referred to. `None` if the cluster has no regions or the bucket is linearizable.
    pub region: Option<String>,
}

/// The replication progress of a write when it returned. Replication to the remaining replicas continues afterward.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WriteReport {
    /// The consistency level that was met. `Unspecified` if the request specified a number of replicas.
    pub achieved: ConsistencyLevel,
    /// The number of replicas that had acknowledged the write.
    pub acked: u32,
    /// The number of hints that were stored for unavailable replicas.
    pub hinted: u32,
    /// How many of the replicas counted in `acked` had fsynced the write.
    pub synced: u32,
    /// True if the server recognized the request ID and returned the earlier write's result without writing again.
    pub replayed: bool,
    /// The ID of the node that coordinated the write.
    pub coordinator: String,
    /// The version of the cluster map that was used to choose the replicas.
    pub topology_epoch: u64,
    /// The region that local levels referred to. `None` if the cluster has no regions or the bucket is linearizable.
    pub region: Option<String>,
}

impl From<proto::ReadReport> for ReadReport {
    fn from(report: proto::ReadReport) -> Self {
        Self {
            achieved: report.achieved(),
            replicas_asked: report.replicas_asked,
            replicas_answered: report.replicas_answered,
            replicas_agreed: report.replicas_agreed,
            repair_started: report.repair_started,
            coordinator: report.coordinator,
            topology_epoch: report.topology_epoch,
            region: report.region,
        }
    }
}

impl From<proto::WriteReport> for WriteReport {
    fn from(report: proto::WriteReport) -> Self {
        Self {
            achieved: report.achieved(),
            acked: report.acked,
            hinted: report.hinted,
            synced: report.synced,
            replayed: report.replayed,
            coordinator: report.coordinator,
            topology_epoch: report.topology_epoch,
            region: report.region,
        }
    }
}

/// Returns a type mismatch error if the key holds a CRDT, which a get can't return.
pub(crate) fn type_mismatch(response: &proto::GetResponse) -> Option<Status> {
    let body = response.versions.first()?.body.as_ref()?;
    let message = "the key holds a CRDT: read it with counter, set or another data type method";
    matches!(body, proto::version::Body::Merged(_))
        .then(|| status::type_mismatch(message, response.context.clone()))
}

impl From<proto::GetResponse> for GetResult {
    fn from(response: proto::GetResponse) -> Self {
        let context = Context::from_bytes(response.context);
        let report = response.report.unwrap_or_default().into();
        let revision = response.revision;
        let mut versions: Vec<Version> = response.versions.into_iter().map(Version::from).collect();
        // Derive the result from the versions. The `state` field could claim that the key has a value even when the
        // response contains no versions.
        match versions.pop() {
            None => Self::Absent(Absent {
                context,
                report,
                revision,
            }),
            Some(Version {
                value: Some(value),
                stamp,
            }) if versions.is_empty() => Self::Found(Found {
                value,
                stamp,
                context,
                report,
                revision,
            }),
            Some(last) => {
                versions.push(last);
                Self::Conflict(Conflict {
                    versions,
                    context,
                    report,
                })
            }
        }
    }
}

impl From<proto::PutResponse> for PutResult {
    fn from(response: proto::PutResponse) -> Self {
        Self {
            context: Context::from_bytes(response.context),
            dot: response.dot.unwrap_or_default().into(),
            versions_held: response.versions_held,
            report: response.report.unwrap_or_default().into(),
            revision: response.revision,
            existed: None,
            state: Returned::of(response.previous),
        }
    }
}

impl From<proto::DeleteResponse> for PutResult {
    fn from(response: proto::DeleteResponse) -> Self {
        Self {
            context: Context::from_bytes(response.context),
            dot: response.dot.unwrap_or_default().into(),
            versions_held: response.versions_held,
            report: response.report.unwrap_or_default().into(),
            revision: response.revision,
            existed: response.existed,
            state: Returned::of(response.previous),
        }
    }
}

impl From<proto::TouchResponse> for TouchResult {
    fn from(response: proto::TouchResponse) -> Self {
        Self {
            context: Context::from_bytes(response.context),
            report: response
                .applied
                .then(|| response.report.unwrap_or_default().into()),
            state: Returned::of(response.current),
        }
    }
}

impl From<proto::GetWriteOutcomeResponse> for WriteOutcome {
    fn from(response: proto::GetWriteOutcomeResponse) -> Self {
        let context = Context::from_bytes(response.context);
        match response.dot {
            Some(dot) => Self::Applied {
                dot: dot.into(),
                context,
            },
            None => Self::NotSeen { context },
        }
    }
}
