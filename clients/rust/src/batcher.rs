//! Decides which of the concurrent calls to one endpoint share a Pipeline stream.
//!
//! Batching replaces only the transport of a call's first attempt, so timeouts, retries and errors work as they do for
//! a unary call. `docs/adr/0029-automatic-batching.md` in the Kindred repository explains the limits.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::batcher_stream::{BatchStream, Queued, Waiter, lock};
use crate::call_window::CallWindow;
use crate::connection::{Authorization, Transport};
use crate::proto::{self, mutation, operation::Op, operation_result, put_request::Expiry};
use crate::status;
use crate::trace::Trace;

/// The number of calls in flight to an endpoint at which batching starts. With fewer, most messages would carry a
/// single call, which saves the node nothing.
pub(crate) const CALLS_MIN: usize = 8;

/// A node runs 1,024 operations of a stream at once by default. Below that, slow calls can't block later ones.
pub(crate) const CALLS_MAX: usize = 512;

/// Larger requests and responses would delay the calls behind them, and gain little from batching.
pub(crate) const REQUEST_BYTES_MAX: usize = 4 * 1024;
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

#[derive(Clone, Copy)]
pub(crate) struct Timing {
    /// A stream accepts calls only briefly, so it never reaches a proxy's idle timeout or a node's maximum connection
    /// age, and a load balancer can spread the streams over its nodes.
    pub(crate) lifetime: Duration,
    /// Calls are unary while the stream has waited this long for a result. An overloaded node stalls a stream, but
    /// quickly rejects a unary call, which is then retried on another node.
    pub(crate) stall: Duration,
    /// How long calls stay unary after a stream fails, and how long calls that return a value do after a large response.
    pub(crate) pause: Duration,
}

const TIMING: Timing = Timing {
    lifetime: Duration::from_secs(1),
    stall: Duration::from_millis(100),
    pause: Duration::from_secs(10),
};

/// Combines the concurrent calls to one endpoint.
pub(crate) struct Batcher {
    pub(crate) window: CallWindow,
    authorization: Authorization,
    /// The number of first attempts in flight, whether or not they are batched.
    in_flight: AtomicUsize,
    /// Each batched call holds a permit until the node responds or the stream ends, even if the call is canceled.
    permits: Arc<Semaphore>,
    state: Arc<Mutex<State>>,
    /// The tasks that drive the streams. They are aborted when the client is dropped.
    drivers: Mutex<JoinSet<()>>,
}

struct State {
    timing: Timing,
    support: Support,
    has_served_stream: bool,
    values_paused_until: Instant,
    /// The latest stream, which may have stopped accepting calls.
    stream: Option<Arc<BatchStream>>,
}

impl State {
    /// Stops batching until a later probe succeeds.
    fn pause(&mut self) {
        let probe_at = Instant::now() + self.timing.pause;
        self.support = Support::Unverified { probe_at };
    }
}

/// Whether the endpoint serves streams. A proxy or a mock may not.
#[derive(Clone, Copy, PartialEq)]
enum Support {
    Unverified { probe_at: Instant },
    Probing,
    Verified,
}

impl Batcher {
    pub(crate) fn new(authorization: Authorization) -> Self {
        let now = Instant::now();
        Self {
            window: CallWindow::for_small_calls(),
            authorization,
            in_flight: AtomicUsize::new(0),
            permits: Arc::new(Semaphore::new(CALLS_MAX)),
            state: Arc::new(Mutex::new(State {
                timing: TIMING,
                support: Support::Unverified { probe_at: now },
                has_served_stream: false,
                values_paused_until: now,
                stream: None,
            })),
            drivers: Mutex::default(),
        }
    }

    /// Counts a call as in flight until the returned value is dropped.
    pub(crate) fn enter(&self) -> InFlight<'_> {
        InFlight {
            batcher: self,
            is_worth_batching: self.in_flight.fetch_add(1, Ordering::Relaxed) + 1 >= CALLS_MIN,
        }
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Returns true if a stream has failed recently, as it does when its node drains. An endpoint that never served
    /// streams may be healthy.
    pub(crate) fn has_lost_stream(&self) -> bool {
        let state = lock(&self.state);
        state.has_served_stream
            && matches!(state.support, Support::Unverified { probe_at } if Instant::now() < probe_at)
    }

    #[cfg(test)]
    pub(crate) fn set_timing(&self, timing: Timing) {
        lock(&self.state).timing = timing;
    }

    /// After a large response, keeps the calls that return a value unary for a while.
    pub(crate) fn observe_response(&self, response_bytes: usize) {
        if response_bytes > RESPONSE_BYTES_MAX {
            let mut state = lock(&self.state);
            state.values_paused_until = Instant::now() + state.timing.pause;
        }
    }

    /// Pauses batching after a result that is empty or has the wrong type. Returns the status for its call.
    pub(crate) fn invalid_result(&self) -> Status {
        lock(&self.state).pause();
        Status::internal("the pipeline returned a result that doesn't match the operation")
    }

    /// Queues a call on the current stream. Drops the call if it must be unary.
    fn submit(&self, transport: &Transport, mut call: Queued) {
        // If the token is invalid, the unary call reports the error.
        let Ok(token) = self.authorization.value() else {
            return;
        };
        let now = Instant::now();
        let mut state = lock(&self.state);
        let Timing {
            lifetime, stall, ..
        } = state.timing;
        let is_probe = match state.support {
            Support::Verified => false,
            Support::Unverified { probe_at } if probe_at <= now => true,
            Support::Unverified { .. } | Support::Probing => return,
        };
        let stream = if is_probe {
            state.support = Support::Probing;
            self.window.set_probing(true);
            BatchStream::new(None, token, lifetime)
        } else {
            if now < state.values_paused_until && returns_value(&call.operation) {
                return;
            }
            if let Some(stream) = &state.stream {
                // During a burst, it can take the client itself that long to get from a result to the next call.
                let stall = (!self.window.has_waiting()).then_some(stall);
                match stream.offer(call, &token, stall) {
                    Some(declined) => call = declined,
                    None => return,
                }
            }
            Arc::clone(
                state
                    .stream
                    .insert(BatchStream::new(Some(call), token, lifetime)),
            )
        };
        // A runtime that has shut down drops the driver immediately, and dropping it locks the state.
        drop(state);
        let driver = Driver {
            state: Arc::clone(&self.state),
            stream,
            probing: is_probe.then(|| self.window.clone()),
            ending: Err(Status::unknown("the client's runtime has shut down")),
        };
        let mut drivers = lock(&self.drivers);
        while drivers.try_join_next().is_some() {}
        drivers.spawn(driver.run(transport.clone()));
    }
}

/// A first attempt that is in flight.
pub(crate) struct InFlight<'a> {
    batcher: &'a Batcher,
    pub(crate) is_worth_batching: bool,
}

impl InFlight<'_> {
    /// Returns the operation's result, or the status that a unary call would return. Returns `None` if the operation
    /// was not executed and must be sent as a unary call.
    pub(crate) async fn send(
        &self,
        transport: &Transport,
        operation: Op,
        trace: &Trace,
        deadline: Instant,
    ) -> Result<Option<operation_result::Result>, Status> {
        let bytes = operation.encoded_len();
        if bytes > REQUEST_BYTES_MAX || !is_decodable(&operation) {
            return Ok(None);
        }
        let Ok(permit) = Arc::clone(&self.batcher.permits).try_acquire_owned() else {
            return Ok(None);
        };
        let (reply, response) = oneshot::channel();
        let call = Queued {
            operation,
            trace: trace.clone(),
            bytes: bytes + trace.bytes(),
            deadline,
            waiter: Waiter {
                reply,
                _permit: permit,
            },
        };
        self.batcher.submit(transport, call);
        let Ok(response) = response.await else {
            return Ok(None);
        };
        let proto::OperationResult { status, result, .. } = response?;
        match status.map(status::of_item) {
            // The token that opened the stream may have expired, so let the call present its own.
            Some(status) if status.code() == Code::Unauthenticated => Ok(None),
            Some(status) if status.code() != Code::Ok => Err(status),
            _ if result.is_none() => Err(self.batcher.invalid_result()),
            _ => Ok(result),
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.batcher.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Runs a stream. Dropping the driver completes the stream's calls, even if its task never ran.
struct Driver {
    state: Arc<Mutex<State>>,
    stream: Arc<BatchStream>,
    /// The window that stays narrow until this stream ends, if the stream is a probe.
    probing: Option<CallWindow>,
    ending: Result<(), Status>,
}

impl Driver {
    async fn run(mut self, transport: Transport) {
        self.ending = self.stream.run(transport).await;
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let mut state = lock(&self.state);
        if let Err(status) = &self.ending {
            state.pause();
            drop(state);
            self.stream.fail(status);
        } else if self.probing.is_some() && state.support == Support::Probing {
            state.support = Support::Verified;
            state.has_served_stream = true;
        }
        if let Some(window) = &self.probing {
            window.set_probing(false);
        }
    }
}

fn returns_value(operation: &Op) -> bool {
    match operation {
        Op::Get(_) | Op::Update(_) => true,
        Op::Put(put) => put.condition.is_some() || put.return_previous(),
        Op::Delete(delete) => delete.condition.is_some() || delete.return_previous(),
        Op::Touch(_) | Op::Transact(_) => false,
    }
}

/// Returns true if a node can decode the operation's 64-bit integers. If it can't, it fails the whole stream.
fn is_decodable(operation: &Op) -> bool {
    let fits = |seconds: i64| seconds.unsigned_abs() < 1 << 53;
    let put_fits = |put: &proto::PutRequest| match put.expiry {
        Some(Expiry::Ttl(ttl)) => fits(ttl.seconds),
        Some(Expiry::ExpireTime(time)) => fits(time.seconds),
        _ => true,
    };
    let update_fits = |update: &proto::UpdateRequest| fits(update.ttl.unwrap_or_default().seconds);
    match operation {
        Op::Put(put) => put_fits(put),
        Op::Update(update) => update_fits(update),
        Op::Transact(transaction) => transaction.mutations.iter().all(|one| match &one.op {
            Some(mutation::Op::Put(put)) => put_fits(put),
            Some(mutation::Op::Update(update)) => update_fits(update),
            _ => true,
        }),
        Op::Get(_) | Op::Delete(_) | Op::Touch(_) => true,
    }
}
