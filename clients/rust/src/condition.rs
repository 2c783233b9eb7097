use std::future::{Future, IntoFuture};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use tonic::Status;

use crate::attempt::Attempt;
use crate::error::{Error, Kind, Outcome};
use crate::operation::OperationFuture;
use crate::proto::{self, condition::Test, write_options::Strength};
use crate::request::Request;
use crate::{
    Client, ConsistencyLevel, Context, Durability, GetResult, Handoff, PutResult, results,
};

/// The lowest revision that a server can't represent.
const REVISION_LIMIT: u64 = 1 << 53;

/// A condition for a write in a linearizable bucket. The server checks the condition and writes the key atomically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The key has no value. If several clients write the key with this condition, only one succeeds.
    Absent,
    /// The key has a value.
    Present,
    /// The key has not been written since it had this revision.
    Revision(u64),
    /// The value's data equals these bytes. A value that was changed and then changed back still matches.
    Data(Bytes),
}

impl From<Condition> for proto::Condition {
    fn from(condition: Condition) -> Self {
        let test = match condition {
            Condition::Absent => Test::Absent(true),
            Condition::Present => Test::Present(true),
            Condition::Revision(revision) => Test::Revision(revision),
            Condition::Data(data) => Test::Data(data),
        };
        Self { test: Some(test) }
    }
}

/// The result of a write with a [`Condition`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "the condition may have been false"]
pub enum Compared {
    /// The condition was true, and the write was applied.
    Applied(PutResult),
    /// The condition was false, and this call wrote nothing.
    Refused(Refused),
}

/// The state of the key when a condition was false.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Refused {
    /// The key's revision, which you can use as the condition of the next attempt.
    pub revision: u64,
    /// The context that covers the key's current state.
    pub context: Context,
    /// The key's current state, if [`OnlyIf::return_current`] requested it.
    pub current: Option<GetResult>,
    /// Whether an earlier attempt may have been applied.
    ///
    /// The outcome is `Unknown` if an attempt got no response, because that write may have been applied and then
    /// replaced. It is never `Unknown` with [`Condition::Revision`].
    pub outcome: Outcome,
}

impl Compared {
    /// Returns true if the condition was true and the write was applied.
    #[must_use]
    pub fn is_applied(&self) -> bool {
        matches!(self, Self::Applied(_))
    }

    /// Returns the key's revision after the operation.
    #[must_use]
    pub fn revision(&self) -> u64 {
        match self {
            Self::Applied(written) => written.revision.unwrap_or_default(),
            Self::Refused(refused) => refused.revision,
        }
    }
}

/// A conditional write, created by [`Put::only_if`](crate::Put::only_if) or
/// [`Delete::only_if`](crate::Delete::only_if). Use `.await` to run it.
#[derive(Clone, Debug)]
#[must_use = "an operation does nothing until it is awaited"]
pub struct OnlyIf<R> {
    client: Client,
    request: R,
    limit: Duration,
}

impl<R: Compare> OnlyIf<R> {
    pub(crate) fn new(client: Client, mut request: R, condition: Condition) -> Self {
        let limit = client.inner.timeout;
        let fields = request.fields();
        *fields.condition = Some(condition.into());
        // Linearizable buckets require these options, so override the client's defaults.
        let options = fields.options.get_or_insert_default();
        options.strength = Some(Strength::Consistency(ConsistencyLevel::Linearizable.into()));
        options.handoff = Handoff::Strict.into();
        options.durability = Durability::SyncQuorum.into();
        Self {
            client,
            request,
            limit,
        }
    }

    /// Also returns the key's current state if the condition is false.
    pub fn return_current(mut self) -> Self {
        *self.request.fields().return_current = Some(true);
        self
    }

    /// Caps the timeout at `limit`.
    pub(crate) fn within(mut self, limit: Duration) -> Self {
        self.limit = self.limit.min(limit);
        self
    }

    async fn run(mut self) -> Result<Compared, Error> {
        let id = self.request.identify();
        let mut budget = self.client.inner.budget();
        budget.deadline = budget.deadline.min(Instant::now() + self.limit);
        let condition = self.request.fields().condition.as_ref();
        if let Some(proto::Condition {
            test: Some(Test::Revision(revision @ REVISION_LIMIT..)),
        }) = condition
        {
            let message =
                format!("no key can have revision {revision}: pass that of an earlier result");
            return Err(Error::invalid(
                Kind::Write,
                proto::ErrorReason::InvalidRequest,
                message,
            ));
        }
        // With a revision condition, the server can always determine whether an earlier attempt was applied.
        let is_certain =
            condition.is_some_and(|condition| matches!(condition.test, Some(Test::Revision(_))));
        let compared = self
            .client
            .attempt(&self.request, budget, |attempt, request, unknown| {
                let response = request.compare(attempt);
                async move { response.await?.into_compared(unknown && !is_certain) }
            })
            .await
            .map_err(|error| error.of(id))?;
        if let (Compared::Applied(written), true) = (&compared, self.request.wants_state()) {
            written.state.require()?;
        }
        Ok(compared)
    }
}

impl OnlyIf<proto::PutRequest> {
    /// Gives the put a place in the queue of a lock.
    pub(crate) fn waiter(mut self, id: &str) -> Self {
        self.request.waiter_id = Some(id.to_owned());
        self
    }
}

impl<R: Compare> IntoFuture for OnlyIf<R> {
    type Output = Result<Compared, Error>;
    type IntoFuture = OperationFuture<Compared>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

/// A write that supports a condition.
pub trait Compare: Request {
    /// Returns the fields that puts and deletes share.
    fn fields(&mut self) -> Fields<'_>;

    /// Sends the write once.
    fn compare(
        self,
        attempt: Attempt,
    ) -> impl Future<Output = Result<CompareResponse, Status>> + Send;
}

/// The fields that conditional puts and deletes share.
#[derive(Debug)]
pub struct Fields<'a> {
    condition: &'a mut Option<proto::Condition>,
    return_current: &'a mut Option<bool>,
    options: &'a mut Option<proto::WriteOptions>,
}

/// The server's response to a conditional write.
#[derive(Debug)]
pub struct CompareResponse {
    applied: bool,
    written: PutResult,
    current: Option<proto::GetResponse>,
}

impl CompareResponse {
    fn into_compared(self, is_unknown: bool) -> Result<Compared, Status> {
        if self.applied {
            return Ok(Compared::Applied(self.written));
        }
        if let Some(status) = self.current.as_ref().and_then(results::type_mismatch) {
            return Err(status);
        }
        Ok(Compared::Refused(Refused {
            revision: self.written.revision.unwrap_or_default(),
            context: self.written.context,
            current: self.current.map(GetResult::from),
            outcome: if is_unknown {
                Outcome::Unknown
            } else {
                Outcome::NotApplied
            },
        }))
    }
}

macro_rules! compare {
    ($request:ty, $method:ident) => {
        impl Compare for $request {
            fn fields(&mut self) -> Fields<'_> {
                Fields {
                    condition: &mut self.condition,
                    return_current: &mut self.return_current,
                    options: &mut self.options,
                }
            }

            async fn compare(self, attempt: Attempt) -> Result<CompareResponse, Status> {
                let mut response = attempt.$method(self).await?;
                Ok(CompareResponse {
                    applied: response.applied(),
                    current: response.current.take(),
                    written: response.into(),
                })
            }
        }
    };
}

compare!(proto::PutRequest, put);
compare!(proto::DeleteRequest, delete);
