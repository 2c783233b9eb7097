//! One short-lived Pipeline stream that carries batched calls. Unlike a [`Pipeline`](crate::Pipeline), it shares the
//! connection of the unary calls, and tracks exactly which calls it has sent.

use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use crate::connection::{self, FixedToken, Token, Transport};
use crate::operation::wire_duration;
use crate::proto::{Operation, OperationResult, PipelineRequest, WriteOutcome, operation::Op};
use crate::status;
use crate::trace::Trace;

/// By default, nginx rejects a stream after 1 MB.
const STREAM_BYTES_MAX: usize = 512 * 1024;
const MESSAGE_BYTES_MAX: usize = 32 * 1024;

/// An upper bound on the bytes of a call's ID, timeout and framing.
const CALL_OVERHEAD_BYTES: usize = 40;

/// How long a node may take to end an empty stream, in addition to the stream's lifetime.
const EMPTY_STREAM_WITHIN: Duration = Duration::from_secs(10);

/// Lets a stream's calls time out before the stream does.
const DEADLINE_MARGIN: Duration = Duration::from_secs(1);

/// A call that has not been sent yet.
pub(crate) struct Queued {
    pub(crate) operation: Op,
    pub(crate) trace: Trace,
    pub(crate) bytes: usize,
    pub(crate) deadline: Instant,
    pub(crate) waiter: Waiter,
}

/// Dropping a waiter without a reply tells the caller that its operation was not executed.
pub(crate) struct Waiter {
    pub(crate) reply: oneshot::Sender<Result<OperationResult, Status>>,
    pub(crate) _permit: OwnedSemaphorePermit,
}

pub(crate) struct BatchStream {
    token: Token,
    retire_at: Instant,
    /// No call on the stream has a later deadline. A node doesn't start a delayed operation after this time.
    deadline: Instant,
    calls: Mutex<Calls>,
}

struct Calls {
    queue: VecDeque<Queued>,
    sent: HashMap<u64, Waiter>,
    last_id: u64,
    bytes: usize,
    /// When the last result arrived, or when the stream last stopped being idle.
    progress_at: Instant,
    is_accepting: bool,
    /// Wakes the task that writes the messages.
    writer: Option<Waker>,
}

impl Calls {
    fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.sent.is_empty()
    }

    fn add(&mut self, call: Queued, now: Instant) {
        if self.is_idle() {
            self.progress_at = now;
        }
        self.bytes += call.bytes + CALL_OVERHEAD_BYTES;
        self.is_accepting = self.bytes < STREAM_BYTES_MAX;
        self.queue.push_back(call);
        self.wake_writer();
    }

    /// Stops accepting calls. The stream is half-closed after it has sent the queued ones.
    fn retire(&mut self) {
        self.is_accepting = false;
        self.wake_writer();
    }

    fn wake_writer(&mut self) {
        if let Some(writer) = self.writer.take() {
            writer.wake();
        }
    }

    /// Is ready when calls are outstanding, but all their callers have stopped waiting.
    fn poll_abandoned(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.is_idle() {
            return Poll::Pending;
        }
        let queued = self.queue.iter_mut().map(|call| &mut call.waiter);
        for Waiter { reply, .. } in self.sent.values_mut().chain(queued) {
            // Polling every closed channel could exhaust the task's scheduling budget on each poll.
            if !reply.is_closed() {
                ready!(reply.poll_closed(cx));
            }
        }
        Poll::Ready(())
    }

    /// Dequeues the calls for the next message. From then on, they count as sent.
    fn take(&mut self) -> Vec<Operation> {
        let now = Instant::now();
        let mut operations = Vec::new();
        let mut bytes = 0;
        while bytes < MESSAGE_BYTES_MAX
            && let Some(call) = self.queue.pop_front()
        {
            if call.waiter.reply.is_closed() {
                // The call was canceled while it was queued.
                continue;
            }
            bytes += call.bytes + CALL_OVERHEAD_BYTES;
            self.last_id += 1;
            self.sent.insert(self.last_id, call.waiter);
            let timeout = call.deadline.saturating_duration_since(now);
            operations.push(Operation {
                id: self.last_id,
                timeout: Some(wire_duration(timeout.max(Duration::from_millis(1)))),
                op: Some(call.operation),
                ..call.trace.operation()
            });
        }
        operations
    }
}

impl BatchStream {
    /// Returns a stream that accepts calls for `lifetime`, starting with `first`. Without a first call, it stays empty.
    pub(crate) fn new(first: Option<Queued>, token: Token, lifetime: Duration) -> Arc<Self> {
        let now = Instant::now();
        let mut calls = Calls {
            queue: VecDeque::new(),
            sent: HashMap::new(),
            last_id: 0,
            bytes: 0,
            progress_at: now,
            is_accepting: false,
            writer: None,
        };
        let mut deadline = now + lifetime + EMPTY_STREAM_WITHIN;
        if let Some(call) = first {
            deadline = call.deadline + lifetime + DEADLINE_MARGIN;
            calls.add(call, now);
        }
        Arc::new(Self {
            token,
            retire_at: now + lifetime,
            deadline,
            calls: Mutex::new(calls),
        })
    }

    /// Queues a call, or returns it if it needs a new stream. Drops the call if it has another token, or if the stream
    /// has waited for a result for at least `stall`.
    pub(crate) fn offer(
        &self,
        call: Queued,
        token: &Token,
        stall: Option<Duration>,
    ) -> Option<Queued> {
        let now = Instant::now();
        let mut calls = lock(&self.calls);
        if !calls.is_idle() && stall.is_some_and(|stall| now >= calls.progress_at + stall) {
            return None;
        }
        // The timer that retires the stream is late if the process was paused.
        if !calls.is_accepting || now >= self.retire_at || call.deadline > self.deadline {
            calls.retire();
            return Some(call);
        }
        if *token == self.token {
            calls.add(call, now);
        }
        None
    }

    /// Sends the calls and delivers their results. Fails unless the stream was retired and no caller is left waiting.
    pub(crate) async fn run(self: &Arc<Self>, transport: Transport) -> Result<(), Status> {
        let abandoned = async {
            sleep_until(self.retire_at).await;
            lock(&self.calls).retire();
            poll_fn(|cx| lock(&self.calls).poll_abandoned(cx)).await;
        };
        tokio::select! {
            biased;
            ending = self.exchange(transport) => ending,
            () = abandoned => {
                self.fail(&Status::cancelled("no call is waiting for a result"));
                Ok(())
            }
            () = sleep_until(self.deadline) => Err(Status::deadline_exceeded("the node did not respond")),
        }
    }

    async fn exchange(self: &Arc<Self>, transport: Transport) -> Result<(), Status> {
        let mut request = tonic::Request::new(Messages {
            stream: Arc::clone(self),
            has_yielded: false,
        });
        request
            .extensions_mut()
            .insert(FixedToken(self.token.clone()));
        request.set_timeout(self.deadline.saturating_duration_since(Instant::now()));
        let opened = connection::stub(transport).pipeline(request).await?;
        let mut responses = opened.into_inner();
        while let Some(response) = responses.message().await? {
            let mut calls = lock(&self.calls);
            calls.progress_at = Instant::now();
            for result in response.results {
                if let Some(waiter) = calls.sent.remove(&result.id) {
                    // The caller may have stopped waiting.
                    let _ = waiter.reply.send(Ok(result));
                }
            }
        }
        let calls = lock(&self.calls);
        if calls.is_accepting || !calls.is_idle() {
            return Err(Status::unavailable("the server ended the stream"));
        }
        Ok(())
    }

    /// Completes the calls that have no result.
    pub(crate) fn fail(&self, ending: &Status) {
        let mut calls = lock(&self.calls);
        calls.retire();
        calls.queue.clear();
        let sent = std::mem::take(&mut calls.sent);
        drop(calls);
        let interrupted = match status::detail_of(ending) {
            // The node rejected the stream, or returned every result before it drained.
            Some(detail) if detail.write_outcome() == WriteOutcome::NotApplied => return,
            None if status::is_broken_connection(ending) => ending.clone(),
            // The stream's status may be about another call, so report a failure that is retried.
            _ => Status::unavailable(format!(
                "the stream that carried the call ended: {}",
                ending.message()
            )),
        };
        for waiter in sent.into_values() {
            // The caller may have stopped waiting.
            let _ = waiter.reply.send(Err(interrupted.clone()));
        }
    }
}

/// The request messages of a stream. The transport polls for a message only when it can send one.
struct Messages {
    stream: Arc<BatchStream>,
    has_yielded: bool,
}

impl futures_core::Stream for Messages {
    type Item = PipelineRequest;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<PipelineRequest>> {
        let this = self.get_mut();
        let mut calls = lock(&this.stream.calls);
        if !calls.queue.is_empty() && !this.has_yielded {
            // Let tasks that are already runnable add their calls. If there are none, this task continues immediately.
            this.has_yielded = true;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        this.has_yielded = false;
        let operations = calls.take();
        if !operations.is_empty() {
            Poll::Ready(Some(PipelineRequest { operations }))
        } else if calls.is_accepting {
            calls.writer = Some(cx.waker().clone());
            Poll::Pending
        } else {
            Poll::Ready(None)
        }
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
