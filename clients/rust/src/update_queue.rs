//! Runs a client's updates of one key one after another. If they raced, each would store and read the siblings of all
//! the others.
//!
//! The queue only saves work, so it must not fail an update. Every wait has a limit, which keeps a stuck function, or a
//! future that is no longer polled, from blocking the key, and an update's timeout starts after its wait.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::proto::Key;

/// An update holds up the next one for at most this long, or for a quarter of the timeout.
const HOLD_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct UpdateQueue(Mutex<HashMap<Key, Queue>>);

#[derive(Default)]
struct Entry {
    start: Notify,
    is_in_function: AtomicBool,
}

struct Queue {
    updates: VecDeque<Arc<Entry>>,
    /// When the first update became the first.
    since: Instant,
}

impl Queue {
    fn advance(&mut self) {
        // A slow function releases all updates at once. If they passed it one by one, the later ones would read its sibling.
        if self
            .updates
            .pop_front()
            .is_some_and(|first| first.is_in_function.load(Ordering::Relaxed))
        {
            self.updates
                .drain(..)
                .for_each(|other| other.start.notify_one());
        }
        self.since = Instant::now();
        if let Some(first) = self.updates.front() {
            first.start.notify_one();
        }
    }
}

/// An update's place in the queue. Dropping it lets the next update start.
pub(crate) struct Place<'a> {
    owner: &'a UpdateQueue,
    key: &'a Key,
    entry: Arc<Entry>,
}

impl Place<'_> {
    /// Runs the caller's function.
    pub(crate) fn in_function<T>(&self, function: impl FnOnce() -> T) -> T {
        self.entry.is_in_function.store(true, Ordering::Relaxed);
        let result = function();
        self.entry.is_in_function.store(false, Ordering::Relaxed);
        result
    }
}

impl UpdateQueue {
    /// Waits until the update is first in the queue, or has waited for half of its timeout.
    pub(crate) async fn enter<'a>(&'a self, key: &'a Key, timeout: Duration) -> Place<'a> {
        let place = Place {
            owner: self,
            key,
            entry: Arc::default(),
        };
        let since = Instant::now();
        let (hold, give_up) = (HOLD_MAX.min(timeout / 4), since + timeout / 2);
        {
            let mut queues = self.queues();
            let updates = VecDeque::new();
            let queue = queues
                .entry(key.clone())
                .or_insert(Queue { updates, since });
            queue.updates.push_back(Arc::clone(&place.entry));
            if queue.updates.len() == 1 {
                return place;
            }
        }
        while let Some(next_check) = self.skip_overdue(key, hold) {
            let started = timeout_at(next_check.min(give_up), place.entry.start.notified()).await;
            if started.is_ok() || Instant::now() >= give_up {
                break;
            }
        }
        place
    }

    /// Removes the first update if its time is up. Returns when to check again.
    fn skip_overdue(&self, key: &Key, hold: Duration) -> Option<Instant> {
        let mut queues = self.queues();
        let queue = queues.get_mut(key)?;
        if queue.since.elapsed() >= hold && queue.updates.len() > 1 {
            queue.advance();
        }
        Some(queue.since + hold)
    }

    fn queues(&self) -> MutexGuard<'_, HashMap<Key, Queue>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut queues = self.owner.queues();
        let Some(queue) = queues.get_mut(self.key) else {
            return;
        };
        let is_this = |other: &Arc<Entry>| Arc::ptr_eq(other, &self.entry);
        if queue.updates.front().is_some_and(is_this) {
            queue.advance();
        } else {
            queue.updates.retain(|other| !is_this(other));
        }
        if queue.updates.is_empty() {
            queues.remove(self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn passes_a_stuck_update_and_forgets_dropped_ones() {
        let (queue, key) = (UpdateQueue::default(), Key::default());
        let stuck = queue.enter(&key, Duration::from_secs(60)).await;
        let canceled = queue.enter(&key, Duration::from_secs(60));
        tokio::select! {
            biased;
            _ = canceled => {}
            () = std::future::ready(()) => {}
        }
        drop(queue.enter(&key, Duration::from_secs(86_400)).await);
        assert!(queue.queues().is_empty());
        drop(stuck);
    }
}
