use std::fmt;
use std::future::IntoFuture;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::Code;

use crate::backoff::Backoff;
use crate::error::{Error, Kind, Outcome};
use crate::operation::{Expiry, OperationFuture};
use crate::{
    Client, Compared, Condition, ConsistencyLevel, Context, Durability, ErrorReason, GetResult,
    Handoff, PutResult, WriteOptions,
};

/// Waits for a lock, and takes it. Made by [`Client::lock`]; `.await` carries it out, and fails with
/// [`ErrorReason::KeyExists`] if others hold the lock for too long.
#[derive(Clone, Debug)]
#[must_use = "a lock is not taken until it is awaited"]
pub struct Acquire {
    client: Client,
    bucket: String,
    name: Bytes,
    ttl: Duration,
    wait: Option<Duration>,
    holder: Option<String>,
}

impl Acquire {
    pub(crate) fn new(client: Client, bucket: String, name: &[u8]) -> Self {
        Self {
            client,
            bucket,
            name: Bytes::copy_from_slice(name),
            ttl: Duration::from_secs(10),
            wait: None,
            holder: None,
        }
    }

    /// After how long others get the lock of a holder that is gone. Default: 10 s.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// How long to wait for others, including through node restarts; zero: tries once. Default: forever.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = Some(wait);
        self
    }

    /// Who holds the lock, for people to read. Default: the name of the host and the id of the process.
    pub fn holder(mut self, name: impl Into<String>) -> Self {
        self.holder = Some(name.into());
        self
    }

    async fn run(mut self) -> Result<Lock, Error> {
        if self.ttl.is_zero() {
            let message = "the time to live of a lock is more than zero";
            return Err(Error::invalid(
                Kind::Write,
                ErrorReason::InvalidRequest,
                message,
            ));
        }
        let holder = self.holder.take().unwrap_or_else(this_process);
        let begun = Instant::now();
        let mut backoff = Backoff::new(Duration::from_millis(25), Duration::from_secs(1));
        let mut tries = 0;
        let mut unresolved = None;
        loop {
            tries += 1;
            let failure = match self.attempt(&holder, &mut unresolved).await {
                Ok(Attempt::Acquired(lock)) => return Ok(lock),
                Ok(Attempt::Held { context, by }) => {
                    unresolved = None;
                    let name = String::from_utf8_lossy(&self.name);
                    let message = format!("the lock {name:?} is held{by}");
                    Error::held_by_others(message, &context, tries)
                }
                Err(error) if is_worth_waiting(&error, tries == 1) => error,
                Err(error) => return Err(error),
            };
            let mut delay = backoff.next_delay();
            if let Some(wait) = self.wait {
                let left = wait.saturating_sub(begun.elapsed());
                if left.is_zero() {
                    return Err(unresolved.unwrap_or(failure));
                }
                delay = delay.min(left);
            }
            sleep(delay).await;
        }
    }

    /// `unresolved` is the failure of a put that may have acquired the lock. Retrying with its request ID finds out.
    async fn attempt(
        &self,
        holder: &str,
        unresolved: &mut Option<Error>,
    ) -> Result<Attempt, Error> {
        let mut put = self
            .client
            .put(&self.bucket, &self.name, holder)
            .ttl(self.ttl);
        if let Some(id) = unresolved.as_ref().and_then(Error::request_id) {
            put = put.request_id(id);
        }
        let sent = Instant::now();
        // A response is useless once the lock has expired.
        let put = put
            .only_if(Condition::Absent)
            .return_current()
            .within(self.ttl);
        let compared = put.await.inspect_err(|error| {
            if error.reason() == ErrorReason::RequestForgotten {
                *unresolved = None;
            } else if error.outcome() == Some(Outcome::Unknown) {
                *unresolved = Some(error.clone());
            }
        })?;
        match compared {
            Compared::Applied(taken) => {
                let context = taken.context.clone();
                let by = String::new();
                let lock = self.taken(taken, sent, unresolved.is_some()).await?;
                Ok(lock.map_or(Attempt::Held { context, by }, Attempt::Acquired))
            }
            Compared::Refused(refused) => {
                let by = match refused.current {
                    Some(GetResult::Found(found)) => {
                        format!(" by {}", String::from_utf8_lossy(&found.value.data))
                    }
                    _ => String::new(),
                };
                let context = refused.context;
                Ok(Attempt::Held { context, by })
            }
        }
    }

    /// The lock, unless its lease started with an earlier put and has ended since.
    async fn taken(
        &self,
        taken: PutResult,
        sent: Instant,
        is_retry: bool,
    ) -> Result<Option<Lock>, Error> {
        let (state, _) = watch::channel(Some(sent + self.ttl));
        let held = Arc::new(Held {
            client: self.client.clone(),
            bucket: self.bucket.clone(),
            name: self.name.clone(),
            ttl: self.ttl,
            context: taken.context,
            state,
        });
        if (taken.report.replayed || is_retry) && !held.touch().await? {
            return Ok(None);
        }
        Ok(Some(Lock {
            token: taken.revision.unwrap_or_default(),
            keeper: tokio::spawn(keep(Arc::clone(&held))).abort_handle(),
            held,
        }))
    }
}

enum Attempt {
    Acquired(Lock),
    Held { context: Context, by: String },
}

/// Whether a node restart, a leader change or an overload can cause this failure.
fn is_worth_waiting(error: &Error, is_first_try: bool) -> bool {
    // If the first try reaches no node, the address or the TLS settings are probably wrong.
    if is_first_try && error.detail().is_none() && error.outcome() == Some(Outcome::NotApplied) {
        return false;
    }
    error.is_transient() || matches!(error.code(), Code::DeadlineExceeded | Code::Aborted)
}

impl IntoFuture for Acquire {
    type Output = Result<Lock, Error>;
    type IntoFuture = OperationFuture<Lock>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

/// A lock that is held until it is released or lost. Dropped without a release, it frees itself after its
/// [time to live](Acquire::ttl).
///
/// It is a key that its holder has put, and keeps alive. No clock of another machine counts: the holder stops working so long
/// after it sent the last touch that succeeded, and the key expires later than that, because the servers count from when
/// that touch came.
pub struct Lock {
    held: Arc<Held>,
    token: u64,
    keeper: AbortHandle,
}

impl Lock {
    /// Greater than that of every earlier holder. Give it to whatever the lock protects, and let that refuse any token
    /// smaller than one it has seen: a process that stood still does not know yet that its time is over.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Whether nobody else can hold the lock at this moment.
    #[must_use]
    pub fn is_held(&self) -> bool {
        let until = *self.held.state.borrow();
        until.is_some_and(|until| Instant::now() < until)
    }

    /// Waits until the lock is lost or released: stop the work that needs it.
    pub async fn lost(&self) {
        let mut state = self.held.state.subscribe();
        // The sender lives as long as this lock.
        let _ = state.wait_for(Option::is_none).await;
    }

    /// Lets others have the lock. Harmless if it was lost. If it fails, the lock frees itself after its
    /// [time to live](Acquire::ttl).
    pub async fn release(&self) -> Result<(), Error> {
        self.keeper.abort();
        let held = &self.held;
        held.state.send_replace(None);
        let deleted = held
            .client
            .delete(&held.bucket, &held.name)
            .options(exact())
            .context(&held.context);
        match deleted.await {
            Err(error) if !is_others(&error) => Err(error),
            _ => Ok(()),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.keeper.abort();
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lock")
            .field("bucket", &self.held.bucket)
            .field("name", &self.held.name)
            .field("token", &self.token)
            .finish_non_exhaustive()
    }
}

struct Held {
    client: Client,
    bucket: String,
    name: Bytes,
    ttl: Duration,
    context: Context,
    /// Until when nobody else can have the lock; `None`: it is lost or released.
    state: watch::Sender<Option<Instant>>,
}

impl Held {
    /// Prolongs the lock, and tells whether it is still held.
    async fn touch(&self) -> Result<bool, Error> {
        let sent = Instant::now();
        let touched = self
            .client
            .touch(&self.bucket, &self.name, Expiry::After(self.ttl))
            .options(exact())
            .context(&self.context);
        match touched.await {
            Ok(touched) if touched.is_applied() => {
                self.state.send_if_modified(|until| {
                    if until.is_some() {
                        *until = Some(sent + self.ttl);
                    }
                    false
                });
                Ok(true)
            }
            Ok(_) => Ok(false),
            Err(error) if is_others(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// Touches the key in time, again and again, until the lock is lost.
async fn keep(held: Arc<Held>) {
    // So long after the last touch that succeeded comes the next, so that two may fail.
    let interval = held.ttl.mul_f64(0.3);
    let Some(until) = *held.state.borrow() else {
        return;
    };
    // The lease started when the request was sent, however long the response took.
    let mut next = until
        .checked_sub(held.ttl.saturating_sub(interval))
        .unwrap_or_else(Instant::now);
    loop {
        let Some(until) = *held.state.borrow() else {
            return;
        };
        sleep_until(next.min(until)).await;
        let began = Instant::now();
        if began >= until {
            break;
        }
        match timeout(interval.min(until - began), held.touch()).await {
            Ok(Ok(true)) => next = began + interval,
            Ok(Ok(false)) => break,
            Ok(Err(_)) | Err(_) => next = Instant::now() + interval / 10,
        }
    }
    held.state.send_replace(None);
}

/// How linearizable buckets write, whatever the client's other writes do.
fn exact() -> WriteOptions {
    WriteOptions::new()
        .consistency(ConsistencyLevel::Linearizable)
        .handoff(Handoff::Strict)
        .durability(Durability::SyncQuorum)
}

/// Whether somebody has written the key since: the lock is no longer the holder's.
fn is_others(error: &Error) -> bool {
    matches!(
        error.reason(),
        ErrorReason::Conflict | ErrorReason::RequestForgotten
    )
}

fn this_process() -> String {
    let host = std::env::var("HOSTNAME").or_else(|_| std::fs::read_to_string("/etc/hostname"));
    let host = host.unwrap_or_else(|_| "process".to_owned());
    format!("{} {}", host.trim(), std::process::id())
}
