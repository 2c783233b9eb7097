//! The read-modify-write loop behind every update.

use std::time::{Duration, SystemTime};

use tokio::time::{Instant, sleep};
use tonic::Code;

use crate::defaults::{self, Inherited};
use crate::error::{Error, Outcome, UnresolvedConflict};
use crate::operation::wire_duration;
use crate::proto::{self, ErrorReason, put_request};
use crate::retry::Budget;
use crate::{
    Change, Client, Context, GetResult, PutResult, ReadOptions, Updated, Value, Version,
    WriteOptions, update_reads,
};

/// Merges siblings. Unlike a [`Resolver`](crate::Resolver), it can fail, because a typed bucket must decode them.
pub(crate) type Merge<'a> =
    Box<dyn Fn(&[Version]) -> Result<Option<Value>, Error> + Send + Sync + 'a>;

#[derive(Default)]
pub(crate) struct UpdateOptions {
    pub(crate) read: ReadOptions,
    pub(crate) write: Option<WriteOptions>,
    pub(crate) ttl: Option<Duration>,
    pub(crate) keep_expiry: bool,
}

/// Returns the expiry that preserves the expiration of the values in `found`, or `None` if there are no values.
///
/// It is the fallback for `inherits_expiry`, and applies if the values are gone when the write arrives. A linearizable
/// write doesn't need a time, because it fails if the key has changed.
fn kept_expiry(found: &GetResult) -> Option<put_request::Expiry> {
    let times: Option<Vec<SystemTime>> = match found {
        GetResult::Absent(_) => return None,
        GetResult::Found(found) if found.revision.is_some() => None,
        GetResult::Found(found) => found.stamp.expire_time.map(|time| vec![time]),
        GetResult::Conflict(conflict) => {
            let values = conflict.versions.iter().filter(|one| !one.is_deleted());
            values.map(|one| one.stamp.expire_time).collect()
        }
    };
    Some(match times.into_iter().flatten().max() {
        Some(latest) => put_request::Expiry::ExpireTime(latest.into()),
        None => put_request::Expiry::KeepExpiry(true),
    })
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
pub(crate) struct Updater<'a> {
    client: &'a Client,
    key: proto::Key,
    resolver: Option<Merge<'a>>,
    read: ReadOptions,
    /// True if the update has its own write options with a local level.
    stays_local: bool,
    write: WriteOptions,
    inherited: Inherited,
    ttl: Option<Duration>,
    keep_expiry: bool,
    /// The time and attempt limits for the whole update.
    budget: Budget,
}

impl<'a> Updater<'a> {
    pub(crate) fn new(
        client: &'a Client,
        key: proto::Key,
        resolver: Option<Merge<'a>>,
        options: UpdateOptions,
    ) -> Self {
        let stays_local = options
            .write
            .as_ref()
            .is_some_and(|write| update_reads::is_local(write.strength));
        let (write, inherited) = match options.write {
            Some(write) => (write, Inherited::NONE),
            None => (client.inner.write.clone(), Inherited::ALL),
        };
        Self {
            client,
            key,
            resolver,
            read: options.read,
            stays_local,
            write,
            inherited,
            ttl: options.ttl,
            keep_expiry: options.keep_expiry,
            budget: client.inner.budget(),
        }
    }

    /// Runs the update, starting from a state that includes `seen`.
    pub(crate) async fn run(
        mut self,
        seen: Option<Context>,
        mut change: impl FnMut(Option<&Value>) -> Result<Change, Error> + Send,
    ) -> Result<Updated, Error> {
        self.read.check_complete()?;
        let not_applied = |error: Error| error.with_outcome(Some(Outcome::NotApplied));
        let inner = &self.client.inner;
        let place = inner.updates.enter(&self.key, inner.timeout).await;
        // The reads and writes share one deadline, so a wait can't extend it for just one of them.
        self.budget = Budget {
            grace: Duration::ZERO,
            ..inner.budget()
        };
        let mut races = Races::until(self.budget.deadline);
        loop {
            races.begin_round();
            let read_at = SystemTime::now();
            let found = Box::pin(self.read(seen.as_ref())).await?;
            let versions = match &found {
                GetResult::Conflict(conflict) => conflict.versions.clone(),
                _ => Vec::new(),
            };
            let expiry = match self.ttl {
                Some(ttl) => Some(put_request::Expiry::Ttl(wire_duration(ttl))),
                None => kept_expiry(&found),
            };
            let is_linearizable = found.revision().is_some();
            let current = self.resolve(found, false).map_err(not_applied)?;
            let value = match place
                .in_function(|| change(current.value.as_ref()))
                .map_err(not_applied)?
            {
                Change::Keep => return Ok(current),
                Change::Put(value) => Some(value),
                Change::Delete => None,
            };
            let kept_until = match expiry {
                Some(put_request::Expiry::ExpireTime(time)) if value.is_some() => {
                    SystemTime::try_from(time).ok()
                }
                _ => None,
            };
            // If the time had passed before the read, the client's clock is ahead of the cluster's.
            if kept_until.is_some_and(|time| read_at < time && time <= SystemTime::now()) {
                continue;
            }
            let options = self.write.clone();
            match Box::pin(self.write(value.clone(), &current.context, expiry, options)).await {
                Ok(written) => {
                    if kept_until.is_some_and(|time| time <= SystemTime::now()) {
                        let found = Box::pin(self.read(Some(&written.context))).await;
                        let found = found.map_err(|error| {
                            let message =
                                format!("its value may have expired: {}", error.message());
                            error.with_message(message).after_write()
                        })?;
                        if matches!(found, GetResult::Absent(_)) {
                            self.write = self.write.clone().without_request_id();
                            continue;
                        }
                    }
                    // A merge never restarts the bucket's TTL.
                    self.keep_expiry = true;
                    return Box::pin(self.resolve_siblings(value, written, races)).await;
                }
                // A linearizable key's leader replays a write that was applied, so a conflict also rules out the attempts
                // that got no response.
                Err(error)
                    if is_lost_race(&error)
                        || (is_linearizable && error.reason() == ErrorReason::Conflict) =>
                {
                    if races.lost + 1 >= self.client.inner.update_attempts || !races.pause().await {
                        let error = not_applied(error).with_message(
                            "other clients kept writing the key first, so the update gave up",
                        );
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

    fn read(
        &self,
        seen: Option<&Context>,
    ) -> impl Future<Output = Result<GetResult, Error>> + Send {
        let mut options = self.read.clone();
        if let Some(context) = seen {
            options = options.min_context(context.clone());
        }
        update_reads::read(
            self.client,
            &self.key,
            options,
            self.stays_local,
            self.budget,
        )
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
            // An update chooses an expiry only through a TTL.
            let is_kept = !matches!(expiry, Some(put_request::Expiry::Ttl(_)));
            let request = proto::PutRequest {
                key,
                value: Some(value.into()),
                causality: Some(put_request::Causality::Context(context)),
                expiry,
                inherits_expiry: is_kept.then_some(true),
                prefers_default_ttl: (is_kept && !self.keep_expiry).then_some(true),
                options,
                ..proto::PutRequest::default()
            };
            let send = |request| self.client.call_within(request, self.budget);
            defaults::send(request, self.inherited, send).await
        } else {
            let request = proto::DeleteRequest {
                key,
                causality: Some(proto::delete_request::Causality::Context(context)),
                options,
                ..proto::DeleteRequest::default()
            };
            let send = |request| self.client.call_within(request, self.budget);
            defaults::send(request, self.inherited, send).await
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
                    value: resolver(&conflict.versions)?,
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
            let expiry = kept_expiry(&found);
            updated = self
                .resolve(found, true)
                .map_err(|error| error.after_applied(conflict.clone()))?;
            let seen = |version: &Version| version.stamp.clock.covers(ours);
            if updated.versions_held <= 1 || conflict.versions.iter().any(seen) {
                return Ok(updated);
            }
            // This write needs a new request ID, because the first write used the caller's ID.
            let options = self.write.clone().without_request_id();
            let value = updated.value.clone();
            match Box::pin(self.write(value, &updated.context, expiry, options)).await {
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
