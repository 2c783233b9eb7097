//! CRDT counters.

use std::collections::VecDeque;
use std::mem;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::Code;

use crate::RequestId;
use crate::error::{Error, Kind};
use crate::exact::{self, Row};
use crate::field::{Field, data_type};
use crate::proto::change::Change;
use crate::trace::Trace;

/// A CRDT counter, which never loses concurrent additions. Created by [`Client::counter`](crate::Client::counter).
///
/// The counter makes one call at a time. While a call is in flight, the counter collects further additions and sends
/// them together in the next call. To benefit from this batching, share the counter or its clones between tasks. Each
/// addition still returns the value right after its own amount.
#[derive(Clone)]
#[must_use = "a counter does nothing until you call one of its methods"]
pub struct Counter {
    field: Field,
    queue: Arc<Mutex<Queue>>,
    exact: Option<ExactRow>,
}

/// The result of [`Counter::read`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CounterState {
    /// The count, or 0 if the counter doesn't exist.
    pub value: i64,
    /// When the counter's key expires, or `None` if it is absent or never expires.
    pub expire_time: Option<SystemTime>,
}

type ExactRow = Arc<tokio::sync::Mutex<Option<Row>>>;

data_type!(Counter);

/// The additions that are waiting to be sent.
#[derive(Default)]
struct Queue {
    waiting: VecDeque<Addition>,
    /// The task that sends the additions. `None` if there is nothing to send.
    sender: Option<JoinHandle<()>>,
    /// The sum of additions that were applied after their futures were dropped. An exact counter undoes them in its
    /// next call.
    abandoned: i64,
}

struct Addition {
    amount: i64,
    trace: Trace,
    reply: oneshot::Sender<Result<i64, Error>>,
}

/// Waits for the result of an addition.
struct Waiter<'a> {
    queue: &'a Mutex<Queue>,
    amount: i64,
    receiver: oneshot::Receiver<Result<i64, Error>>,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.receiver.close();
        // Handle a result that arrived before the future was dropped but that the caller never saw.
        if let Ok(reply) = self.receiver.try_recv()
            && is_counted(&reply)
        {
            lock(self.queue).abandon(self.amount);
        }
    }
}

impl Queue {
    fn abandon(&mut self, amount: i64) {
        self.abandoned = self.abandoned.wrapping_add(amount);
    }
}

/// Returns true if the addition was applied. An error with no outcome means that the addition succeeded but the new
/// value could not be read.
fn is_counted(reply: &Result<i64, Error>) -> bool {
    reply
        .as_ref()
        .err()
        .is_none_or(|error| error.outcome().is_none())
}

impl Counter {
    pub(crate) fn new(field: Field) -> Self {
        Self {
            field,
            queue: Arc::default(),
            exact: None,
        }
    }

    /// Makes each addition count exactly once, no matter how often the client retries it. Requires a bucket with
    /// `conflict_policy: linearizable`.
    ///
    /// If [`add`](Self::add) returns an error that has an [`outcome`](Error::outcome), the next successful addition
    /// undoes the failed one if it was applied. After a `WriterExpired` error, however, earlier additions with the
    /// outcome `Unknown` may remain in the count.
    ///
    /// An error with no outcome means that the addition succeeded but the new value could not be read.
    pub fn exact(self) -> Self {
        Self {
            exact: Some(Arc::default()),
            ..Self::new(self.field)
        }
    }

    fn with(self, change: impl FnOnce(Field) -> Field) -> Self {
        // The new counter may refer to a different field, so it can't share this counter's queue.
        Self {
            exact: self.exact.map(|_| Arc::default()),
            ..Self::new(change(self.field))
        }
    }

    /// Adds `amount` in a call of its own, with your request ID, and returns the new value.
    ///
    /// If the outcome is unknown, call it again with the same arguments. For 10 minutes, the amount counts at most once.
    pub async fn add_once(&self, amount: i64, id: RequestId) -> Result<i64, Error> {
        let updated = self
            .field
            .update_with(Change::Count(amount), Some(id))
            .await?;
        Ok(self.field.value_after(updated).await?.count())
    }

    /// Adds `amount`, which may be negative, and returns the new value. The value stays within the range of an `i64`.
    ///
    /// Dropping the future cancels the addition if it hasn't been sent yet. If the addition has already been sent, an
    /// [exact](Self::exact) counter undoes it as part of the next call.
    pub async fn add(&self, amount: i64) -> Result<i64, Error> {
        let trace = self.field.trace();
        let (reply, receiver) = oneshot::channel();
        {
            let mut queue = lock(&self.queue);
            queue.waiting.push_back(Addition {
                amount,
                trace,
                reply,
            });
            // If `sender` is still set but its task has finished, the task's runtime was shut down. Start a new task.
            if queue.sender.as_ref().is_none_or(JoinHandle::is_finished) {
                let sender = send_waiting(
                    self.field.clone(),
                    Arc::clone(&self.queue),
                    self.exact.clone(),
                );
                queue.sender = Some(tokio::spawn(sender));
            }
        }
        let mut waiter = Waiter {
            queue: &self.queue,
            amount,
            receiver,
        };
        (&mut waiter.receiver).await.unwrap_or_else(|_| {
            let message = "the runtime that sent the call has shut down";
            Err(Error::local(Kind::Write, Code::Cancelled, message).after(1, true))
        })
    }

    /// Returns the current value, or 0 if the counter doesn't exist.
    pub async fn value(&self) -> Result<i64, Error> {
        Ok(self.read().await?.value)
    }

    /// Returns the current value and its expiration time.
    pub async fn read(&self) -> Result<CounterState, Error> {
        let (field, expire_time) = self.field.read_since(None).await?;
        Ok(CounterState {
            value: field.count.unwrap_or_default(),
            expire_time,
        })
    }
}

/// Sends the queued additions, one call at a time, until the queue is empty.
async fn send_waiting(field: Field, queue: Arc<Mutex<Queue>>, exact: Option<ExactRow>) {
    while let Some((sum, additions)) = take_waiting(&queue) {
        // Combined additions belong to the trace of the first one.
        let trace = additions[0].trace.clone();
        let changed = match &exact {
            Some(row) => {
                let abandoned = mem::take(&mut lock(&queue).abandoned);
                trace
                    .scope(pin!(exact::add(&field, row, sum, abandoned)))
                    .await
            }
            None => trace.scope(pin!(field.change(Change::Count(sum)))).await,
        };
        let result = changed.map(|value| value.count.unwrap_or_default());
        // The sum of the additions that follow the current one.
        let mut later = i128::from(sum);
        for Addition { amount, reply, .. } in additions {
            later -= i128::from(amount);
            let own = result
                .clone()
                .map(|count| saturated(i128::from(count) - later));
            if reply.send(own).is_err() && is_counted(&result) {
                lock(&queue).abandon(amount);
            }
        }
    }
}

fn saturated(count: i128) -> i64 {
    i64::try_from(count).unwrap_or(if count < 0 { i64::MIN } else { i64::MAX })
}

/// Dequeues as many additions as can be summed without overflow, and returns them along with their sum.
fn take_waiting(queue: &Mutex<Queue>) -> Option<(i64, Vec<Addition>)> {
    let mut queue = lock(queue);
    queue.waiting.retain(|addition| !addition.reply.is_closed());
    let mut sum = 0_i64;
    let mut additions = Vec::new();
    while let Some(next) = queue.waiting.front()
        && let Some(added) = sum.checked_add(next.amount)
    {
        sum = added;
        additions.extend(queue.waiting.pop_front());
    }
    if additions.is_empty() {
        queue.sender = None;
        return None;
    }
    Some((sum, additions))
}

fn lock(queue: &Mutex<Queue>) -> MutexGuard<'_, Queue> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}
