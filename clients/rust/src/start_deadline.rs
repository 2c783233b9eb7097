//! A node doesn't start a write after its start deadline. That lets the client resend the write to another node, without
//! the risk that a thawed node applies the first attempt on top of newer writes.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::{Error, Kind, Outcome};
use crate::monitor::Monitor;
use crate::proto;

/// `ERROR_REASON_LATE_WRITE`, which `run/generate` leaves out of the public enum.
const LATE_WRITE: i32 = 40;
const WINDOW_MIN: Duration = Duration::from_millis(400);
const WAIT_PER_CALL: Duration = Duration::from_millis(1);
const CLOCK_REFRESH: Duration = Duration::from_secs(10);
pub(crate) const CLOCK_LIFETIME: Duration = Duration::from_secs(60);
/// Limits the allowance for a probe's round trip, which can include connecting.
const CLOCK_LAG_MAX: Duration = Duration::from_millis(100);

/// When an operation may be resent while an attempt is still in flight.
#[derive(Clone, Copy)]
pub(crate) enum Resend {
    AtOnce,
    Never,
    AfterDeadline {
        value_bytes: usize,
    },
    /// A transaction is resent at once, because the server recognizes the duplicate.
    Transaction {
        value_bytes: usize,
    },
    /// The sequence number of an exact counter prevents duplicates. Any other CRDT update waits for its node.
    Crdt {
        is_exact: bool,
    },
}

impl From<Kind> for Resend {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Read => Self::AtOnce,
            Kind::Write => Self::Never,
        }
    }
}

/// An estimate of the cluster's logical clock. A wrong estimate costs a retry, but is never unsafe.
#[derive(Clone, Copy, Default)]
pub(crate) struct ClusterClock {
    /// The clock and when it was read. It is `None` if the cluster doesn't enforce start deadlines.
    reading: Option<(u64, Instant)>,
    refresh_at: Option<Instant>,
    lag: Duration,
    /// The duration of the slowest recent write. It extends the deadlines, so that overload causes no retries.
    pub(crate) slowest: Duration,
    /// The calls in flight extend the deadlines too, because a burst makes writes wait before any has been slow.
    pub(crate) calls: u32,
}

impl ClusterClock {
    pub(crate) fn set(&mut self, now: Instant, micros: Option<u64>, round_trip: Duration) {
        self.reading = micros.map(|micros| (micros, now));
        self.refresh_at = Some(now + CLOCK_REFRESH);
        self.lag = round_trip.min(CLOCK_LAG_MAX);
    }

    /// Returns true if the clock needs a probe.
    pub(crate) fn tick(&mut self, now: Instant) -> bool {
        self.slowest = self.slowest * 9 / 10;
        self.refresh_at.is_none_or(|at| now >= at)
    }
}

/// The start deadlines of one write's attempts.
#[derive(Clone, Copy, Default)]
pub(crate) struct StartDeadline {
    by_micros: Option<u64>,
    after_micros: Option<u64>,
    /// The earliest local time at which the current attempt's deadline can pass.
    passes_at: Option<Instant>,
    was_late: bool,
}

impl StartDeadline {
    /// Chooses the next attempt's deadline. Returns how long the attempt must run before it is safe to resend, if ever.
    pub(crate) fn prepare(
        &mut self,
        resend: Resend,
        monitor: &Monitor,
        upload: Duration,
    ) -> Option<Duration> {
        match resend {
            Resend::AtOnce | Resend::Transaction { .. } | Resend::Crdt { is_exact: true } => {
                Some(Duration::ZERO)
            }
            Resend::Never => None,
            Resend::AfterDeadline { .. } => self.choose(monitor, upload),
            Resend::Crdt { is_exact: false } => self.choose(monitor, upload).and(None),
        }
    }

    pub(crate) fn add_to(self, options: &mut Option<proto::WriteOptions>) {
        if let Some(options) = options {
            options.start_by_micros = self.by_micros;
            options.start_after_micros = self.after_micros;
        }
    }

    pub(crate) fn is_set(self) -> bool {
        self.by_micros.is_some()
    }

    /// Records a failed attempt, and returns how long the next one must wait.
    pub(crate) fn failed(&mut self, resend: Resend, error: &Error, monitor: &Monitor) -> Duration {
        let attempt = self.by_micros.take().zip(self.passes_at.take());
        if error.detail().is_some_and(|one| one.reason == LATE_WRITE) {
            self.was_late = true;
            monitor.clock().refresh_at = None;
        } else if let Some((by_micros, passes_at)) = attempt
            && error.outcome() == Some(Outcome::Unknown)
        {
            let now = Instant::now();
            // Nodes rely on a CRDT update not being retried before its first deadline has passed.
            let is_held = matches!(resend, Resend::Crdt { .. }) && self.after_micros.is_none();
            if is_held || now >= passes_at {
                self.after_micros = Some(by_micros);
            }
            if is_held {
                return (passes_at + CLOCK_LAG_MAX).saturating_duration_since(now);
            }
        }
        Duration::ZERO
    }

    fn choose(&mut self, monitor: &Monitor, upload: Duration) -> Option<Duration> {
        let clock = *monitor.clock();
        let (micros, read_at) = clock.reading?;
        let now = Instant::now();
        if self.was_late || now - read_at > CLOCK_LIFETIME {
            return None;
        }
        let wait = WINDOW_MIN + upload.max(2 * clock.slowest) + clock.calls * WAIT_PER_CALL;
        let window = wait + clock.lag;
        let after = Duration::from_micros(self.after_micros.unwrap_or_default());
        let from = after.max(Duration::from_micros(micros) + (now - read_at));
        self.by_micros = Some((from + window).as_micros().try_into().ok()?);
        self.passes_at = Some(now + wait);
        Some(window)
    }
}
