use std::fmt;
use std::future::IntoFuture;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tonic::{Code, Status, Streaming};

use crate::backoff::Backoff;
use crate::connection::Transport;
use crate::error::{Error, Kind, Outcome};
use crate::lease::Lease;
use crate::members::Following;
use crate::operation::{Expiry, OperationFuture};
use crate::proto::key_value_service_client::KeyValueServiceClient;
use crate::proto::{WaitForLockRequest, WaitForLockResponse};
use crate::resumed::{Items, Resumable};
use crate::trace::Trace;
use crate::{
    Client, Compared, Condition, ConsistencyLevel, Context, Durability, ErrorReason, GetResult,
    Handoff, PutResult, RequestId, Value, WriteOptions, request,
};

/// A request to acquire a lock, created by [`Client::lock`]. Use `.await` to run it. It fails with
/// [`ErrorReason::KeyExists`] if another client still holds the lock when the wait ends.
#[derive(Clone, Debug)]
#[must_use = "a lock is not acquired until it is awaited"]
pub struct Acquire {
    client: Client,
    bucket: String,
    name: Bytes,
    ttl: Duration,
    is_renewed: bool,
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
            is_renewed: true,
            wait: None,
            holder: None,
        }
    }

    /// Sets how long the lock stays held after its holder stops renewing it. The default is 10 seconds.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Never renews the lock, so it ends after its [TTL](Self::ttl) unless you release it earlier.
    pub fn without_renewal(mut self) -> Self {
        self.is_renewed = false;
        self
    }

    /// Sets how long to wait for the lock. Node restarts don't interrupt the wait. A zero duration makes a single
    /// attempt. By default, there is no limit.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = Some(wait);
        self
    }

    /// Sets a human-readable name for the holder. The default is the host name and process ID.
    pub fn holder(mut self, name: impl Into<String>) -> Self {
        self.holder = Some(name.into());
        self
    }

    /// Acquires the lock on a separate task, because a caller that drops its future can't undo a put that is in flight.
    async fn run(mut self) -> Result<Lock, Error> {
        let (mut caller, result) = oneshot::channel();
        tokio::spawn(self.client.inner.trace().scope(async move {
            let holder = self.holder.take().unwrap_or_else(this_process);
            let mut earlier = Earlier::default();
            let _following = Following::start(&self.client, &self.bucket);
            let acquired = self.keep_trying(&holder, &mut earlier, &mut caller).await;
            let has_failed = acquired.is_err();
            // If the caller is gone, this drops the unclaimed lock, which releases it.
            drop(caller.send(acquired));
            if has_failed {
                self.leave(&mut earlier);
                self.abandon(&holder, earlier).await;
            }
        }));
        let mut lock = result.await.map_err(|_| task_ended())??;
        lock.unclaimed = None;
        Ok(lock)
    }

    /// Releases the lock if a failed acquisition may have taken it. If that fails too, the lock expires after its TTL.
    async fn abandon(&self, holder: &str, mut earlier: Earlier) {
        if earlier.unresolved.is_some() {
            drop(self.attempt(holder, "", &mut earlier).await);
        }
        if let Some(held) = earlier.unconfirmed {
            drop(held.delete().await);
        }
    }

    async fn keep_trying(
        &self,
        holder: &str,
        earlier: &mut Earlier,
        caller: &mut oneshot::Sender<Result<Lock, Error>>,
    ) -> Result<Lock, Error> {
        if self.ttl.is_zero() {
            let message = "the TTL of a lock must be greater than zero";
            return Err(Error::invalid(
                Kind::Write,
                ErrorReason::InvalidRequest,
                message,
            ));
        }
        let begun = Instant::now();
        let mut backoff = Backoff::new(Duration::from_millis(25), Duration::from_secs(1));
        let mut tries = 0;
        if self.wait != Some(Duration::ZERO) {
            earlier.waiter_id = Some(format!("{:x}", Bytes::from(RequestId::random())));
        }
        let left = || {
            self.wait
                .map_or(Duration::MAX, |wait| wait.saturating_sub(begun.elapsed()))
        };
        loop {
            tries += 1;
            // A last attempt takes no place in the queue.
            if left().is_zero() {
                self.leave(earlier);
            }
            let waiter_id = &earlier.waiter_id.clone().unwrap_or_default();
            let failure = match self.attempt(holder, waiter_id, earlier).await {
                Ok(Attempt::Acquired(lock)) => return Ok(lock),
                Ok(Attempt::Held { context, by }) => {
                    earlier.unresolved = None;
                    let name = String::from_utf8_lossy(&self.name);
                    let message = format!("the lock {name:?} is held{by}");
                    Error::lock_held(message, &context, tries)
                }
                Err(error) if is_worth_waiting(&error, tries == 1) => error,
                Err(error)
                    if error
                        .detail()
                        .is_some_and(|detail| detail.field == "condition") =>
                {
                    return Err(error.with_message(format!(
                        "a lock requires a linearizable bucket, but {:?} is not linearizable: \
                         create one with ensure_bucket and ConflictPolicy::Linearizable",
                        self.bucket
                    )));
                }
                Err(error) => return Err(error),
            };
            if left().is_zero() {
                return Err(earlier.unresolved.clone().unwrap_or(failure));
            }
            let is_held = failure.reason() == ErrorReason::KeyExists;
            let delay = backoff.next_delay();
            let pause = async {
                if !(is_held && self.wait_for_turn(waiter_id).await) {
                    sleep(delay).await;
                }
            };
            tokio::select! {
                biased;
                () = caller.closed() => return Err(failure),
                _ = timeout(left(), pause) => {}
            }
        }
    }

    /// Waits in the lock's queue. Returns false if the call fails. The next put reports any problem that lasts.
    async fn wait_for_turn(&self, waiter_id: &str) -> bool {
        self.call_queue(waiter_id.to_owned(), false).await
    }

    /// Gives up the place in the queue. Dropping the stream isn't enough, because a waiter has none during a put or once
    /// its turn has come. If the call fails, the place times out.
    fn leave(&self, earlier: &mut Earlier) {
        if let Some(waiter_id) = earlier.waiter_id.take() {
            let call = self.call_queue(waiter_id, true);
            tokio::spawn(timeout(Duration::from_millis(250), call));
        }
    }

    fn call_queue(&self, waiter_id: String, leave: bool) -> impl Future<Output = bool> + use<> {
        let request = WaitForLockRequest {
            key: Some(request::key(&self.bucket, &self.name)),
            waiter_id,
            leave,
        };
        let mut turns = Items::of(self.client.clone(), request, |message| {
            if message.ready { vec![()] } else { Vec::new() }
        });
        async move { matches!(turns.next().await, Some(Ok(()))) }
    }

    /// Makes one attempt to acquire the lock.
    async fn attempt(
        &self,
        holder: &str,
        waiter_id: &str,
        earlier: &mut Earlier,
    ) -> Result<Attempt, Error> {
        let mut put = self
            .client
            .put(&self.bucket, &self.name, holder)
            .ttl(self.ttl);
        if let Some(id) = earlier.unresolved.as_ref().and_then(Error::request_id) {
            put = put.request_id(id);
        }
        let sent = Instant::now();
        // Limit the put's timeout to one TTL. If the response took any longer, the lock might already have expired.
        let put = put
            .only_if(Condition::Absent)
            .return_current()
            .waiter(waiter_id)
            .within(self.ttl);
        let compared = put.await.inspect_err(|error| {
            if error.reason() == ErrorReason::RequestForgotten {
                earlier.unresolved = None;
            } else if error.outcome() == Some(Outcome::Unknown) {
                earlier.unresolved = Some(error.clone());
            }
        })?;
        match compared {
            Compared::Applied(taken) => {
                let context = taken.context.clone();
                let by = String::new();
                let lock = self.taken(taken, sent, earlier).await?;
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

    /// Creates the `Lock` after a successful put. Returns `None` if an earlier attempt acquired the lock, but that
    /// attempt's lease has since expired.
    async fn taken(
        &self,
        taken: PutResult,
        sent: Instant,
        earlier: &mut Earlier,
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
        if taken.report.replayed || earlier.unresolved.is_some() {
            earlier.unconfirmed = Some(Arc::clone(&held));
            let is_held = held.touch().await?;
            earlier.unconfirmed = None;
            if !is_held {
                return Ok(None);
            }
        }
        let revision = taken.revision.unwrap_or_default();
        let following = Following::start(&self.client, &self.bucket);
        let (kept, is_renewed) = (Arc::clone(&held), self.is_renewed);
        if is_renewed {
            self.client.inner.endpoints().connect_for_renewals();
        }
        let renewer = tokio::spawn(async move {
            let _following = following;
            if is_renewed {
                renew(kept).await;
            } else {
                expire(kept).await;
            }
        });
        Ok(Some(Lock {
            token: revision,
            lease: Arc::new(Lease::new(request::key(&self.bucket, &self.name), revision)),
            renewer: renewer.abort_handle(),
            unclaimed: Some(Handle::current()),
            held,
        }))
    }
}

impl Resumable for WaitForLockRequest {
    type Message = WaitForLockResponse;

    // A node sends a heartbeat every 5 seconds.
    const SILENCE_MAX: Duration = Duration::from_secs(15);

    async fn open(
        &self,
        transport: Transport,
        trace: &Trace,
    ) -> Result<Streaming<WaitForLockResponse>, Status> {
        let mut stub = KeyValueServiceClient::new(transport);
        let response = stub.wait_for_lock(trace.request(self.clone())).await?;
        Ok(response.into_inner())
    }

    fn advance(&mut self, message: &WaitForLockResponse) -> bool {
        !message.ready
    }
}

/// What the earlier attempts of one acquisition may have left behind.
#[derive(Default)]
struct Earlier {
    /// Identifies a place in the lock's queue.
    waiter_id: Option<String>,
    /// The error from a put whose outcome is unknown. Retrying with the same request ID reveals whether it was applied.
    unresolved: Option<Error>,
    /// A lease whose first renewal failed. A later attempt can still return this lease to the caller, so it must not be
    /// released until the acquisition has failed.
    unconfirmed: Option<Arc<Held>>,
}

enum Attempt {
    Acquired(Lock),
    Held { context: Context, by: String },
}

/// Returns true if the error may be temporary, such as one caused by a node restart, a leader change or an overload.
fn is_worth_waiting(error: &Error, is_first_try: bool) -> bool {
    // If the first attempt can't reach any node, the address or the TLS settings are probably wrong.
    if is_first_try && error.detail().is_none() && error.outcome() == Some(Outcome::NotApplied) {
        return false;
    }
    error.is_temporary() || error.code() == Code::Aborted
}

impl IntoFuture for Acquire {
    type Output = Result<Lock, Error>;
    type IntoFuture = OperationFuture<Lock>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

/// A lock that is held until it is released or lost. If you drop the lock without releasing it, it expires after its
/// [TTL](Acquire::ttl).
///
/// The lock is stored as a key with a TTL, which the holder keeps renewing. Safety doesn't depend on synchronized
/// clocks. The holder measures the TTL from the time it sent its last successful renewal. The servers measure the TTL
/// from the time that renewal arrived. The holder therefore considers the lock lost before the key expires.
#[must_use = "dropping a lock stops its renewal, so the lock expires"]
pub struct Lock {
    held: Arc<Held>,
    token: u64,
    pub(crate) lease: Arc<Lease>,
    renewer: AbortHandle,
    /// The runtime that releases the lock if it is dropped before the caller receives it.
    unclaimed: Option<Handle>,
}

impl Lock {
    /// Returns the fencing token, which is greater than that of every previous holder. Send it to the protected
    /// resource, which should reject any token smaller than one it has seen. This guards against a paused process that
    /// hasn't noticed yet that its lease expired.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Returns true if the lease is still valid, so no other client can hold the lock right now.
    #[must_use]
    pub fn is_held(&self) -> bool {
        let until = *self.held.state.borrow();
        until.is_some_and(|until| Instant::now() < until)
    }

    /// Waits until the lock is lost, expires or is released. When it returns, stop any work that needs the lock.
    pub async fn lost(&self) {
        let mut state = self.held.state.subscribe();
        tokio::select! {
            // This can't fail, because the channel's sender lives as long as this lock.
            _ = state.wait_for(Option::is_none) => {}
            // The runtime that renews the lock may be idle or gone.
            () = expire(Arc::clone(&self.held)) => {}
        }
    }

    /// Stores a value in the lock's bucket and attaches the key to the lock. The key vanishes when the lock is released
    /// or expires. If that has already happened, this method fails with [`ErrorReason::Conflict`].
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl Into<Value>) -> Result<(), Error> {
        let transaction = self.held.client.transaction(&self.held.bucket);
        let put = transaction.attach_to(self).put(key, value);
        if put.commit().await?.applied {
            return Ok(());
        }
        let name = String::from_utf8_lossy(&self.held.name);
        Err(Error::lock_lost(format!(
            "the lock {name:?} is no longer held"
        )))
    }

    /// Releases the lock. This is safe to call if the lock was lost. If the release fails, the lock expires after its
    /// [TTL](Acquire::ttl).
    pub async fn release(&self) -> Result<(), Error> {
        self.renewer.abort();
        self.held.state.send_replace(None);
        // The release continues if the caller drops this future.
        let release = self
            .held
            .client
            .inner
            .trace()
            .scope(Arc::clone(&self.held).delete());
        tokio::spawn(release)
            .await
            .unwrap_or_else(|_| Err(task_ended()))?;
        self.lease.read_attached(&self.held.client).await;
        Ok(())
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.renewer.abort();
        if let Some(runtime) = &self.unclaimed {
            runtime.spawn(Arc::clone(&self.held).delete());
        }
    }
}

fn task_ended() -> Error {
    let message = "the lock's task panicked, or its runtime shut down";
    Error::local(Kind::Write, Code::Cancelled, message).with_outcome(Some(Outcome::Unknown))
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
    /// The end of the lease. `None` if the lock was lost or released.
    state: watch::Sender<Option<Instant>>,
}

impl Held {
    async fn delete(self: Arc<Self>) -> Result<(), Error> {
        let delete = self.client.delete(&self.bucket, &self.name);
        match delete.options(exact()).context(&self.context).await {
            Err(error) if !is_lost(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Renews the lease and returns whether the lock is still held.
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
                    // Renewals can overlap, so an older one may end last.
                    *until = until.map(|until| until.max(sent + self.ttl));
                    false
                });
                Ok(true)
            }
            Ok(_) => Ok(false),
            Err(error) if is_lost(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// Ends the lock when its lease does.
async fn expire(held: Arc<Held>) {
    loop {
        let until = *held.state.borrow();
        match until.filter(|&until| Instant::now() < until) {
            Some(until) => sleep_until(until).await,
            None => break,
        }
    }
    held.state.send_replace(None);
}

/// Renews the lease periodically until the lock is lost.
async fn renew(held: Arc<Held>) {
    // A slow renewal may still succeed, so it isn't canceled. If it takes too long, a second one starts alongside it.
    tokio::select! {
        () = renew_at(&held, held.ttl.mul_f64(0.3)) => {}
        () = renew_at(&held, held.ttl.mul_f64(0.6)) => {}
    }
    held.state.send_replace(None);
}

/// Renews the lease whenever its last renewal reaches an age. Returns when the lock is lost.
async fn renew_at(held: &Held, age: Duration) {
    loop {
        let until = *held.state.borrow();
        let Some(until) = until.filter(|&until| Instant::now() < until) else {
            return;
        };
        let wait = (until - Instant::now()).saturating_sub(held.ttl.saturating_sub(age));
        if !wait.is_zero() {
            sleep(wait).await;
            continue;
        }
        match timeout_at(until, held.touch()).await {
            Ok(Ok(true)) | Err(_) => {}
            Ok(Ok(false)) => return,
            Ok(Err(_)) => sleep_until(until.min(Instant::now() + held.ttl.mul_f64(0.03))).await,
        }
    }
}

/// Returns the write options that linearizable buckets require, regardless of the client's defaults.
fn exact() -> WriteOptions {
    WriteOptions::new()
        .consistency(ConsistencyLevel::Linearizable)
        .handoff(Handoff::Strict)
        .durability(Durability::SyncQuorum)
}

/// Returns true if the key has been written since the lock was acquired, which means that the lock is lost.
fn is_lost(error: &Error) -> bool {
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
