//! Limits the first attempts in flight to one endpoint. The other calls wait here, oldest first, before they are copied
//! or get a start deadline. `docs/adr/0029-automatic-batching.md` in the Kindred repository explains the limits.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::batcher::CALLS_MAX;
use crate::batcher_stream::lock;

/// Until the endpoint has served a stream, each call that leaves the window is unary.
const PROBING_CALLS_MAX: usize = 64;

/// If calls wait and none has ended for this long, those in flight stop counting, so that stuck calls can't block the
/// endpoint.
const STUCK: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct CallWindow(Arc<Mutex<State>>);

struct State {
    /// The calls that entered in the current generation, which ends when the window gives up on stuck calls.
    calls: usize,
    generation: u64,
    limit: usize,
    /// The waiting calls by their number, each with the time after which it is no longer sent.
    waiting: BTreeMap<u64, (Instant, oneshot::Sender<u64>)>,
    last_number: u64,
    progress_at: Instant,
    stuck: Duration,
    is_watched: bool,
}

impl State {
    /// Gives the free slots to the oldest calls.
    fn admit(&mut self) {
        if !self.waiting.is_empty() {
            self.progress_at = Instant::now();
        }
        while self.calls < self.limit
            && let Some((_, (send_by, admitted))) = self.waiting.pop_first()
        {
            if self.progress_at < send_by && admitted.send(self.generation).is_ok() {
                self.calls += 1;
            }
        }
    }

    fn release(&mut self, generation: u64) {
        if generation == self.generation {
            self.calls -= 1;
            self.admit();
        }
    }
}

/// A call's place among those in flight. Dropping it admits the next call.
pub(crate) struct Slot(CallWindow, u64);

impl Drop for Slot {
    fn drop(&mut self) {
        lock(&self.0.0).release(self.1);
    }
}

struct Waiter<'a> {
    window: &'a CallWindow,
    number: u64,
    admitted: oneshot::Receiver<u64>,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.window.0);
        state.waiting.remove(&self.number);
        if let Ok(generation) = self.admitted.try_recv() {
            state.release(generation);
        }
    }
}

impl CallWindow {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(State {
            calls: 0,
            generation: 0,
            limit: CALLS_MAX,
            waiting: BTreeMap::new(),
            last_number: 0,
            progress_at: Instant::now(),
            stuck: STUCK,
            is_watched: false,
        })))
    }

    /// Returns `None` if the call must wait.
    pub(crate) fn try_enter(&self) -> Option<Slot> {
        let mut state = lock(&self.0);
        (state.calls < state.limit).then(|| {
            state.calls += 1;
            Slot(self.clone(), state.generation)
        })
    }

    /// Waits for a slot. Returns `None` at the deadline.
    pub(crate) async fn wait(&self, deadline: Instant) -> Option<Slot> {
        let mut waiter = self.queue(deadline);
        if let Ok(Ok(generation)) = timeout_at(deadline, &mut waiter.admitted).await {
            let slot = Slot(self.clone(), generation);
            return (Instant::now() < deadline).then_some(slot);
        }
        sleep_until(deadline).await;
        None
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !lock(&self.0).waiting.is_empty()
    }

    /// Narrows the window while the client checks whether the endpoint serves streams.
    pub(crate) fn set_probing(&self, is_probing: bool) {
        let mut state = lock(&self.0);
        state.limit = if is_probing {
            PROBING_CALLS_MAX
        } else {
            CALLS_MAX
        };
        state.admit();
    }

    #[cfg(test)]
    pub(crate) fn set_stuck(&self, stuck: Duration) {
        lock(&self.0).stuck = stuck;
    }

    fn queue(&self, deadline: Instant) -> Waiter<'_> {
        let (sender, admitted) = oneshot::channel();
        let now = Instant::now();
        // A call isn't sent in the last tenth of its time, because it would probably end with an unknown outcome.
        let send_by = deadline - deadline.saturating_duration_since(now) / 10;
        let mut state = lock(&self.0);
        if state.waiting.is_empty() {
            state.progress_at = now;
        }
        state.last_number += 1;
        let number = state.last_number;
        state.waiting.insert(number, (send_by, sender));
        if state.calls < state.limit {
            state.admit();
        }
        if !std::mem::replace(&mut state.is_watched, true) {
            tokio::spawn(self.clone().watch());
        }
        Waiter {
            window: self,
            number,
            admitted,
        }
    }

    async fn watch(self) {
        while let Some(next_check) = self.forget_stuck() {
            sleep_until(next_check).await;
        }
    }

    /// Returns when to check again, or `None` if no call is waiting.
    fn forget_stuck(&self) -> Option<Instant> {
        let mut state = lock(&self.0);
        if !state.waiting.is_empty() && state.progress_at.elapsed() >= state.stuck {
            state.generation += 1;
            (state.calls, state.limit) = (0, CALLS_MAX);
            state.admit();
        }
        state.is_watched = !state.waiting.is_empty();
        state.is_watched.then(|| state.progress_at + state.stuck)
    }
}
