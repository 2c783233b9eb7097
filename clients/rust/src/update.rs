use std::fmt;
use std::future::{Future, IntoFuture};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tonic::Code;

use crate::error::{Error, Outcome, UnresolvedConflict};
use crate::operation::OperationFuture;
use crate::proto::{self, ErrorReason, put_request};
use crate::resolver::Resolver;
use crate::retry::Budget;
use crate::{
    Client, ConsistencyLevel, Context, GetResult, PutResult, ReadOptions, Session, Value, Version,
    WriteOptions,
};

/// The action that an update's closure chooses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Store this value.
    Put(Value),
    /// Delete the key.
    Delete,
    /// Keep the current value and write nothing.
    Keep,
}

impl<V: Into<Value>> From<V> for Change {
    fn from(value: V) -> Self {
        Self::Put(value.into())
    }
}

/// The result of an update.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Updated {
    /// The stored value, or `None` if the key is absent.
    pub value: Option<Value>,
    /// The context that covers the value.
    pub context: Context,
    /// The number of versions that the key held when the update finished, or 0 if unknown.
    ///
    /// The count is above 1 if there is no resolver, if other updates are merging the siblings, or if this update ran
    /// out of time before merging them.
    pub versions_held: u32,
}

/// A read-modify-write operation, created by [`Client::update`]. Use `.await` to run it.
#[must_use = "an operation does nothing until it is awaited"]
pub struct Update<T, F> {
    target: T,
    key: proto::Key,
    change: F,
    resolver: Option<Arc<dyn Resolver>>,
    read: Option<ReadOptions>,
    write: Option<WriteOptions>,
}

impl<T, F> Update<T, F> {
    pub(crate) fn new(target: T, key: proto::Key, change: F) -> Self {
        Self {
            target,
            key,
            change,
            resolver: None,
            read: None,
            write: None,
        }
    }

    /// Sets the resolver that merges siblings. Defaults to the bucket's
    /// [`ClientBuilder::resolver`](crate::ClientBuilder::resolver). Without a resolver, updating a key that has
    /// siblings fails with an [`UnresolvedConflict`](crate::UnresolvedConflict).
    pub fn resolver(mut self, resolver: impl Resolver) -> Self {
        self.resolver = Some(Arc::new(resolver));
        self
    }

    /// Sets the read options. The default level is `QUORUM`, regardless of the client's default. An update needs all
    /// data and versions, so it rejects `omit_data` and `PICK_LATEST`.
    pub fn read_options(mut self, options: ReadOptions) -> Self {
        self.read = Some(options);
        self
    }

    /// Sets the write options. A request ID applies to the first write. Follow-up writes get their own IDs.
    pub fn write_options(mut self, options: WriteOptions) -> Self {
        self.write = Some(options);
        self
    }
}

impl<T, F> fmt::Debug for Update<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Update")
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

impl<F, C> IntoFuture for Update<Client, F>
where
    F: FnMut(Option<&Value>) -> C + Send + 'static,
    C: Into<Change>,
{
    type Output = Result<Updated, Error>;
    type IntoFuture = OperationFuture<Updated>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let client = self.target.clone();
            self.run(&client, None).await
        })
    }
}

impl<F, C> IntoFuture for Update<Session, F>
where
    F: FnMut(Option<&Value>) -> C + Send + 'static,
    C: Into<Change>,
{
    type Output = Result<Updated, Error>;
    type IntoFuture = OperationFuture<Updated>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let seen = self.target.seen(&self.key);
            let mut seen = seen.lock().await;
            let client = self.target.client().clone();
            let updated = self.run(&client, seen.clone()).await;
            match &updated {
                Ok(updated) => *seen = Some(updated.context.clone()),
                Err(error) => {
                    // The write was applied, so the session must remember it even though siblings remain.
                    if let Some(conflict) = error.conflict().filter(|conflict| conflict.applied) {
                        *seen = Some(conflict.context.clone());
                    }
                }
            }
            updated
        })
    }
}

impl<T, F, C> Update<T, F>
where
    F: FnMut(Option<&Value>) -> C + Send,
    C: Into<Change>,
{
    async fn run(mut self, client: &Client, seen: Option<Context>) -> Result<Updated, Error> {
        let updater = Updater {
            resolver: self
                .resolver
                .take()
                .or_else(|| client.inner.resolver_of(&self.key.bucket)),
            read: self
                .read
                .take()
                .unwrap_or_default()
                .or_consistency(ConsistencyLevel::Quorum),
            write: self
                .write
                .take()
                .unwrap_or_else(|| client.inner.write.clone()),
            budget: client.inner.budget(),
            key: self.key,
            client,
        };
        updater.read.check_complete()?;
        let mut races = Races::until(updater.budget.deadline);
        loop {
            races.begin_round();
            let found = updater.read(seen.as_ref()).await?;
            let versions = match &found {
                GetResult::Conflict(conflict) => conflict.versions.clone(),
                _ => Vec::new(),
            };
            let current = updater.resolve(found, false)?;
            let value = match (self.change)(current.value.as_ref()).into() {
                Change::Keep => return Ok(current),
                Change::Put(value) => Some(value),
                Change::Delete => None,
            };
            let options = updater.write.clone();
            match updater
                .write(value.clone(), &current.context, None, options)
                .await
            {
                Ok(written) => return updater.resolve_siblings(value, written, races).await,
                Err(error) if is_lost_race(&error) => {
                    if races.lost + 1 >= client.inner.update_attempts || !races.pause().await {
                        return Err(error.after_lost_races(UnresolvedConflict {
                            versions,
                            context: current.context,
                            applied: false,
                        }));
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Returns true if the write definitely lost to a concurrent write, so the update can start over.
fn is_lost_race(error: &Error) -> bool {
    error.outcome() == Some(Outcome::NotApplied)
        && matches!(
            error.reason(),
            ErrorReason::TooManySiblings
                | ErrorReason::Conflict
                | ErrorReason::KeyExists
                | ErrorReason::ContextNotReached
        )
}

/// Runs the steps of an update on one key.
struct Updater<'a> {
    client: &'a Client,
    key: proto::Key,
    resolver: Option<Arc<dyn Resolver>>,
    read: ReadOptions,
    write: WriteOptions,
    /// The time and attempt limits for the whole update.
    budget: Budget,
}

impl Updater<'_> {
    fn read(
        &self,
        seen: Option<&Context>,
    ) -> impl Future<Output = Result<GetResult, Error>> + Send {
        let mut options = self.read.clone();
        if let Some(context) = seen {
            options = options.min_context(context.clone());
        }
        let request = proto::GetRequest {
            key: Some(self.key.clone()),
            options: Some(options.into()),
        };
        self.client.call_within(request, self.budget)
    }

    async fn write(
        &self,
        value: Option<Value>,
        context: &Context,
        expiry: Option<put_request::Expiry>,
        options: WriteOptions,
    ) -> Result<PutResult, Error> {
        let key = Some(self.key.clone());
        let context = context.as_bytes().clone();
        let options = Some(options.into());
        if let Some(value) = value {
            let request = proto::PutRequest {
                key,
                value: Some(value.into()),
                causality: Some(put_request::Causality::Context(context)),
                expiry,
                options,
                ..proto::PutRequest::default()
            };
            self.client.call_within(request, self.budget).await
        } else {
            let request = proto::DeleteRequest {
                key,
                causality: Some(proto::delete_request::Causality::Context(context)),
                options,
                ..proto::DeleteRequest::default()
            };
            self.client.call_within(request, self.budget).await
        }
    }

    /// Reduces a read result to at most one value.
    fn resolve(&self, found: GetResult, applied: bool) -> Result<Updated, Error> {
        match found {
            GetResult::Found(found) => Ok(Updated {
                value: Some(found.value),
                context: found.context,
                versions_held: 1,
            }),
            GetResult::Absent(absent) => Ok(Updated {
                value: None,
                context: absent.context,
                versions_held: 0,
            }),
            GetResult::Conflict(conflict) => match &self.resolver {
                Some(resolver) => Ok(Updated {
                    value: resolver.resolve(&conflict.versions),
                    context: conflict.context,
                    versions_held: held(&conflict.versions),
                }),
                None => Err(Error::unresolved(
                    "the key has several versions, but no resolver is configured",
                    UnresolvedConflict {
                        versions: conflict.versions,
                        context: conflict.context,
                        applied,
                    },
                )),
            },
        }
    }

    /// Merges the siblings that remain after this update's write raced with other writes.
    ///
    /// If another writer has already seen this update's write, this update stops and leaves the merge to that writer.
    /// This rule ensures that racing updates don't keep merging forever, and that the last one to finish leaves a
    /// single version.
    async fn resolve_siblings(
        &self,
        value: Option<Value>,
        written: PutResult,
        mut races: Races,
    ) -> Result<Updated, Error> {
        let mut ours = written.dot;
        let mut updated = Updated {
            value,
            context: written.context,
            versions_held: written.versions_held,
        };
        if self.resolver.is_none() {
            return Ok(updated);
        }
        for _ in 0..self.client.inner.update_attempts {
            // The pause lets one of the concurrent updates resolve the siblings for all of them.
            if updated.versions_held <= 1 || !races.pause().await {
                return Ok(updated);
            }
            races.begin_round();
            let mut conflict = UnresolvedConflict {
                versions: Vec::new(),
                context: updated.context.clone(),
                applied: true,
            };
            let found = match self.read(Some(&updated.context)).await {
                Ok(found) => found,
                Err(error) if error.code() == Code::DeadlineExceeded => return Ok(updated),
                Err(error) => return Err(error.after_applied(conflict)),
            };
            if let GetResult::Conflict(found) = &found {
                conflict.versions.clone_from(&found.versions);
                conflict.context = found.context.clone();
            }
            updated = self.resolve(found, true)?;
            let seen = |version: &Version| version.stamp.clock.covers(ours);
            if updated.versions_held <= 1 || conflict.versions.iter().any(seen) {
                return Ok(updated);
            }
            // The merged value inherits the latest expiration of the siblings. This write needs a new request ID,
            // because the first write used the caller's ID.
            let expiry = Some(put_request::Expiry::KeepExpiry(true));
            let options = self.write.clone().without_request_id();
            let value = updated.value.clone();
            match self.write(value, &updated.context, expiry, options).await {
                Ok(written) => {
                    ours = written.dot;
                    updated.context = written.context;
                    updated.versions_held = written.versions_held;
                }
                // Another writer won the race, so read again.
                Err(error) if is_lost_race(&error) => {}
                Err(error) if error.code() == Code::DeadlineExceeded => return Ok(updated),
                Err(error) => return Err(error.after_applied(conflict)),
            }
        }
        if updated.versions_held <= 1 {
            return Ok(updated);
        }
        let found = self.read(Some(&updated.context)).await;
        let versions = match found {
            Ok(GetResult::Conflict(conflict)) => conflict.versions,
            Ok(found) => return self.resolve(found, true),
            Err(_) => Vec::new(),
        };
        Err(Error::unresolved(
            "the update was applied, but concurrent writes kept creating siblings",
            UnresolvedConflict {
                versions,
                context: updated.context,
                applied: true,
            },
        ))
    }
}

/// The backoff state of an update that competes with other writers.
struct Races {
    lost: u32,
    round_began: Instant,
    deadline: Instant,
}

impl Races {
    fn until(deadline: Instant) -> Self {
        Self {
            lost: 0,
            round_began: Instant::now(),
            deadline,
        }
    }

    /// Records the start of a read-write round.
    fn begin_round(&mut self) {
        self.round_began = Instant::now();
    }

    /// Waits for a random delay that grows with each lost race, so that the writers don't collide again. Returns false
    /// if there is no time left.
    ///
    /// Writers collide when their read-write rounds overlap, so the maximum delay starts at the duration of one round.
    async fn pause(&mut self) -> bool {
        let longest = self.round_began.elapsed() * (1 << self.lost.min(10));
        self.lost += 1;
        let delay = longest.min(PAUSE_MAX).mul_f64(rand::random());
        if Instant::now() + delay >= self.deadline {
            return false;
        }
        sleep(delay).await;
        true
    }
}

const PAUSE_MAX: Duration = Duration::from_secs(1);

fn held(versions: &[Version]) -> u32 {
    u32::try_from(versions.len()).unwrap_or(u32::MAX)
}
