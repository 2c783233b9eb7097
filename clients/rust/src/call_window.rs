//! Limits the small or the large calls in flight to one endpoint. The other calls wait here, oldest first, before they
//! are copied or get a start deadline. `docs/adr/0029-automatic-batching.md` in the Kindred repository explains the limits.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::batcher::CALLS_MAX;
use crate::batcher_stream::lock;
use crate::retry::Budget;

/// How far the wait may extend the default timeout. It bounds the queue of a program that is always faster than its
/// cluster.
pub(crate) const GRACE: Duration = Duration::from_secs(60);

/// Until the endpoint has served a stream, each call that leaves the window is unary.
const PROBING_CALLS_MAX: usize = 64;

/// A success narrows the window if it took longer than this, and otherwise widens it. A full window would delay the
/// renewals of locks inside a cold or busy cluster.
const SLOW: Duration = Duration::from_millis(500);
const HELD_BACK_MAX: usize = CALLS_MAX - PROBING_CALLS_MAX;

/// If calls wait and none has ended for this long, those in flight stop counting, so that stuck calls can't block the
/// endpoint.
const STUCK: Duration = Duration::from_secs(1);

/// The bytes of large calls that can be in flight, and the least that one of them counts as.
const LARGE_BYTES_MAX: usize = 4 * 1024 * 1024;
const LARGE_BYTES_MIN: usize = 64 * 1024;

#[derive(Clone)]
pub(crate) struct CallWindow(Arc<Mutex<State>>);

struct State {
    /// The weight of the calls that entered in the current generation, which ends when the window gives up on stuck calls.
    weight: usize,
    generation: u64,
    limit: usize,
    /// The number of small calls that only quick successes unlock.
    held_back: usize,
    weight_min: usize,
    /// The waiting calls by their number.
    waiting: BTreeMap<u64, Waiting>,
    last_number: u64,
    progress_at: Instant,
    /// The duration and the end of the last successful call.
    last_duration: Duration,
    succeeded_at: Instant,
    /// `None` for large calls, which can take long on a narrow link.
    stuck: Option<Duration>,
    is_watched: bool,
}

struct Waiting {
    weight: usize,
    budget: Budget,
    queued_at: Instant,
    admitted: oneshot::Sender<Admission>,
}

impl Waiting {
    /// Returns the budget, extended by the wait. Only the wait up to the last success counts, so a call behind stuck
    /// calls still times out.
    fn extended(&self, succeeded_at: Instant) -> Budget {
        let waited = succeeded_at.saturating_duration_since(self.queued_at);
        let by = waited.min(self.budget.grace);
        Budget {
            deadline: self.budget.deadline + by,
            grace: self.budget.grace.saturating_sub(by),
            ..self.budget
        }
    }
}

/// What a call gets when it leaves the queue.
struct Admission {
    budget: Budget,
    /// The generation of its slot, or `None` if it has too little time left to be sent.
    generation: Option<u64>,
}

impl State {
    fn has_room(&self, weight: usize) -> bool {
        let is_paced = self.held_back > 0 && self.weight >= CALLS_MAX - self.held_back;
        self.weight == 0 || (self.weight + weight <= self.limit && !is_paced)
    }

    /// Gives the free slots to the oldest calls.
    fn admit(&mut self) {
        if !self.waiting.is_empty() {
            self.progress_at = Instant::now();
        }
        while (self.waiting.first_key_value()).is_some_and(|(_, call)| self.has_room(call.weight))
            && let Some((_, call)) = self.waiting.pop_first()
        {
            // A call that has less time left would probably end with an unknown outcome.
            let timeout = call.budget.deadline.duration_since(call.queued_at);
            let needed = (2 * self.last_duration).clamp(timeout / 10, timeout / 2);
            let budget = call.extended(self.succeeded_at);
            let has_time = self.progress_at + needed < budget.deadline;
            let generation = has_time.then_some(self.generation);
            if call.admitted.send(Admission { budget, generation }).is_ok() && has_time {
                self.weight += call.weight;
            }
        }
    }

    fn release(&mut self, generation: u64, weight: usize) {
        if generation == self.generation {
            self.weight -= weight;
            self.admit();
        }
    }
}

/// A call's place among those in flight. Dropping it admits the next call.
pub(crate) struct Slot {
    window: CallWindow,
    generation: u64,
    weight: usize,
    entered_at: Instant,
    has_succeeded: bool,
}

impl Slot {
    pub(crate) fn succeeded(mut self) {
        self.has_succeeded = true;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = lock(&self.window.0);
        if self.has_succeeded {
            state.succeeded_at = Instant::now();
            state.last_duration = state.succeeded_at - self.entered_at;
            state.held_back = if state.stuck.is_some() && state.last_duration > SLOW {
                HELD_BACK_MAX.min(state.held_back + 1)
            } else {
                state.held_back.saturating_sub(1)
            };
        }
        state.release(self.generation, self.weight);
    }
}

struct Waiter<'a> {
    window: &'a CallWindow,
    number: u64,
    weight: usize,
    admitted: oneshot::Receiver<Admission>,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.window.0);
        state.waiting.remove(&self.number);
        if let Some(generation) = self.admitted.try_recv().ok().and_then(|it| it.generation) {
            state.release(generation, self.weight);
        }
    }
}

impl CallWindow {
    /// Returns a window that counts calls.
    pub(crate) fn for_small_calls() -> Self {
        Self::new(CALLS_MAX, 1, Some(STUCK))
    }

    /// Returns a window that counts bytes.
    pub(crate) fn for_large_calls() -> Self {
        Self::new(LARGE_BYTES_MAX, LARGE_BYTES_MIN, None)
    }

    fn new(limit: usize, weight_min: usize, stuck: Option<Duration>) -> Self {
        Self(Arc::new(Mutex::new(State {
            weight: 0,
            generation: 0,
            limit,
            held_back: 0,
            weight_min,
            waiting: BTreeMap::new(),
            last_number: 0,
            progress_at: Instant::now(),
            last_duration: Duration::ZERO,
            succeeded_at: Instant::now(),
            stuck,
            is_watched: false,
        })))
    }

    /// Returns `None` if the call must wait.
    pub(crate) fn try_enter(&self, weight: usize) -> Option<Slot> {
        let mut state = lock(&self.0);
        let weight = weight.max(state.weight_min);
        (state.waiting.is_empty() && state.has_room(weight)).then(|| {
            state.weight += weight;
            self.slot(state.generation, weight)
        })
    }

    /// Waits for a slot, and extends the budget. Returns `None` at the deadline.
    pub(crate) async fn wait(&self, weight: usize, budget: &mut Budget) -> Option<Slot> {
        let mut waiter = self.queue(weight, *budget);
        let admission = loop {
            if let Ok(admission) = timeout_at(budget.deadline, &mut waiter.admitted).await {
                break admission.ok()?;
            }
            // A call that has left the queue gets its admission in the next round.
            let state = lock(&self.0);
            if let Some(call) = state.waiting.get(&waiter.number) {
                *budget = call.extended(state.succeeded_at);
                if budget.deadline <= Instant::now() {
                    return None;
                }
            }
        };
        *budget = admission.budget;
        let Some(generation) = admission.generation else {
            sleep_until(budget.deadline).await;
            return None;
        };
        let slot = self.slot(generation, waiter.weight);
        (Instant::now() < budget.deadline).then_some(slot)
    }

    fn slot(&self, generation: u64, weight: usize) -> Slot {
        Slot {
            window: self.clone(),
            generation,
            weight,
            entered_at: Instant::now(),
            has_succeeded: false,
        }
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !lock(&self.0).waiting.is_empty()
    }

    /// Narrows the window while the client checks whether the endpoint serves streams.
    pub(crate) fn set_probing(&self, is_probing: bool) {
        let mut state = lock(&self.0);
        state.limit = if is_probing {
            state.held_back = HELD_BACK_MAX;
            PROBING_CALLS_MAX
        } else {
            CALLS_MAX
        };
        state.admit();
    }

    #[cfg(test)]
    pub(crate) fn set_stuck(&self, stuck: Duration) {
        lock(&self.0).stuck = Some(stuck);
    }

    fn queue(&self, weight: usize, budget: Budget) -> Waiter<'_> {
        let (sender, admitted) = oneshot::channel();
        let now = Instant::now();
        let mut state = lock(&self.0);
        if state.waiting.is_empty() {
            state.progress_at = now;
        }
        state.last_number += 1;
        let (number, weight) = (state.last_number, weight.max(state.weight_min));
        let call = Waiting {
            weight,
            budget,
            queued_at: now,
            admitted: sender,
        };
        state.waiting.insert(number, call);
        if state.has_room(weight) {
            state.admit();
        }
        if state.stuck.is_some() && !std::mem::replace(&mut state.is_watched, true) {
            tokio::spawn(self.clone().watch());
        }
        Waiter {
            window: self,
            number,
            weight,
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
        let stuck = state.stuck?;
        if !state.waiting.is_empty() && state.progress_at.elapsed() >= stuck {
            state.generation += 1;
            (state.weight, state.limit) = (0, CALLS_MAX);
            state.admit();
        }
        state.is_watched = !state.waiting.is_empty();
        state.is_watched.then(|| state.progress_at + stuck)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn budget(grace: Duration) -> Budget {
        Budget {
            attempts: 1,
            deadline: Instant::now() + HOUR,
            grace,
        }
    }

    #[tokio::test]
    async fn extends_a_deadline_by_the_wait_up_to_the_last_success() {
        let (none, minute) = (Duration::ZERO, Duration::from_secs(60));
        for (grace, succeeded_after, extension) in [
            (HOUR, minute, minute),
            (minute, HOUR, minute),
            (none, HOUR, none),
            (HOUR, none, none),
        ] {
            let window = CallWindow::for_large_calls();
            let failing = window.try_enter(LARGE_BYTES_MAX).unwrap();
            let before = budget(grace);
            let mut waiter = window.queue(1, before);
            let queued_at = lock(&window.0).waiting[&waiter.number].queued_at;
            lock(&window.0).succeeded_at = queued_at + succeeded_after;
            drop(failing);
            let after = waiter.admitted.try_recv().unwrap().budget;
            assert_eq!(after.deadline, before.deadline + extension);
            assert_eq!(after.grace + extension, grace);
        }
    }

    #[tokio::test]
    async fn follows_the_speed_of_its_calls() {
        let window = CallWindow::for_small_calls();
        window.set_probing(true);
        window.set_probing(false);
        let widths = [false, false, false, false, true, true].map(|is_slow| {
            let slots: Vec<_> = std::iter::from_fn(|| window.try_enter(1)).collect();
            let width = slots.len();
            for mut slot in slots {
                slot.entered_at = Instant::now() - if is_slow { 2 * SLOW } else { Duration::ZERO };
                slot.succeeded();
            }
            width
        });
        assert_eq!(widths, [64, 128, 256, 512, 512, 64]);
    }

    #[tokio::test]
    async fn admits_large_calls_by_their_bytes_in_order() {
        let window = CallWindow::for_large_calls();
        let budget = budget(Duration::ZERO);
        let huge = window.try_enter(2 * LARGE_BYTES_MAX).unwrap();
        let mut first = window.queue(LARGE_BYTES_MAX - LARGE_BYTES_MIN, budget);
        let (mut second, mut third) = (window.queue(1, budget), window.queue(1, budget));
        assert!(first.admitted.try_recv().is_err());
        drop(huge);
        assert!(first.admitted.try_recv().is_ok() && second.admitted.try_recv().is_ok());
        assert!(third.admitted.try_recv().is_err());
    }
}
