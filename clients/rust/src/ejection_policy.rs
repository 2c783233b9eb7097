//! Decides which endpoints to probe and to eject. Every client library runs the cases in
//! `clients/conformance/ejection-policy.json`.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use tokio::time::Instant;

/// A probe is late if it takes this many times as long as the fastest one, plus the margin and the endpoint's distance.
const LATE_FACTOR: u32 = 4;
pub(crate) const LATE_MARGIN: Duration = Duration::from_millis(25);
const DISTANCE_MAX: Duration = Duration::from_millis(200);
/// This margin is much longer, so that a node that is merely busy gets to finish its calls.
const SILENT_MARGIN: Duration = Duration::from_millis(300);
/// A full link drops packets, and TCP delivers nothing until it has resent them.
const FULL_LINK_MARGIN: Duration = Duration::from_millis(1500);
/// Moving a watch is expensive. If thousands of them left after a short pause, they would overload the next node.
const DOWN_SILENCE: Duration = Duration::from_secs(3);
const TICKS_TO_EJECT: u32 = 2;
const TICKS_TO_READMIT: u32 = 8;
const STREAM_PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// A watch waits out seconds of silence anyway, and every probe costs its node a wake-up.
const WATCH_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// This limit keeps a client of a large, busy cluster from adding much to its load.
const PROBES_PER_TICK_MAX: usize = 8;

/// What is in flight on an endpoint, in order of urgency.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Load {
    #[default]
    None,
    Watch,
    Stream,
    WaitingCall,
}

/// What the probes have shown about one endpoint.
#[derive(Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "every client has these flags"
)]
pub(crate) struct Health {
    /// True if the endpoint is a last resort.
    pub(crate) is_ejected: bool,
    /// True if the endpoint is ejected, but still responds to probes.
    pub(crate) is_busy: bool,
    /// True if the endpoint's calls should move to another one.
    pub(crate) is_unresponsive: bool,
    /// The caller sets this after [`judge`] and before [`due_for_probe`].
    pub(crate) load: Load,
    pub(crate) is_probing: bool,
    pub(crate) ended_at: Option<Instant>,
    /// The caller sets this when a call succeeds or data arrives, because a probe can wait behind other calls.
    pub(crate) progress_at: Option<Instant>,
    /// The number of consecutive ticks that contradict `is_ejected`.
    streak: u32,
    sent_at: Option<Instant>,
    /// The start of the first probe after the last response.
    silent_since: Option<Instant>,
    /// `None` unless a probe has succeeded since the last tick.
    round_trip: Option<Duration>,
    /// The shortest round trip so far.
    distance: Option<Duration>,
}

impl Health {
    /// Returns true if a leader should get its writes. It is busier than its followers, which would only forward them.
    pub(crate) fn may_lead(&self) -> bool {
        !self.is_ejected || self.is_busy
    }

    /// Returns true if the endpoint has recently made progress long after a probe that is still waiting.
    fn fills_link(&self, now: Instant) -> bool {
        let times = self.silent_since.zip(self.progress_at);
        times.is_some_and(|(since, at)| at > since + SILENT_MARGIN && now - at <= FULL_LINK_MARGIN)
    }

    /// Returns true if a window update shows an upload's progress. A proxy sends one for each repeated probe, even if
    /// its node is frozen, so only later ones count.
    pub(crate) fn trusts_window_updates(&self, now: Instant) -> bool {
        let has_waited = self.sent_at.is_some_and(|at| now - at > SILENT_MARGIN);
        self.is_probing && (self.sent_at == self.silent_since || has_waited)
    }

    /// Returns true if the endpoint's watches should move too.
    pub(crate) fn is_down(&self, now: Instant) -> bool {
        self.is_unresponsive && self.stalled(now) > DOWN_SILENCE
    }

    /// Returns how long a probe has waited without any progress.
    fn stalled(&self, now: Instant) -> Duration {
        let since = self.silent_since.unwrap_or(now);
        now - self.progress_at.map_or(since, |at| at.max(since))
    }

    pub(crate) fn probe_sent(&mut self, now: Instant) {
        self.is_probing = true;
        self.sent_at = Some(now);
        self.silent_since.get_or_insert(now);
    }

    /// `round_trip` is `None` if the endpoint didn't respond.
    pub(crate) fn probe_ended(&mut self, now: Instant, round_trip: Option<Duration>) {
        self.is_probing = false;
        self.ended_at = Some(now);
        if let Some(took) = round_trip {
            self.round_trip = round_trip;
            self.silent_since = None;
            self.distance = Some(took.min(self.distance.unwrap_or(DISTANCE_MAX)));
        }
    }
}

/// Ejects and readmits endpoints. If none has responded, the client itself may be at fault, so nothing changes.
pub(crate) fn judge(now: Instant, all: &mut [impl DerefMut<Target = Health>]) {
    let responses = all
        .iter()
        .filter_map(|one| Some((one.is_ejected, one.round_trip?)));
    let allowance = responses.min().map(|(_, fastest)| LATE_FACTOR * fastest);
    let ejected_max = (all.len() / 3).max(1);
    let mut ejected = all.iter().filter(|one| one.is_ejected).count();
    let margin = if all.iter().any(|one| one.fills_link(now)) {
        FULL_LINK_MARGIN
    } else {
        SILENT_MARGIN
    };
    for health in all {
        let round_trip = health.round_trip.take();
        (health.is_unresponsive, health.load) = (false, Load::None);
        let silence = health.silent_since.map(|since| now - since);
        health.is_busy &= silence <= Some(SILENT_MARGIN);
        let Some(allowance) = allowance else { continue };
        let distance = health.distance.unwrap_or_default();
        let is_late = round_trip.max(silence) > Some(allowance + LATE_MARGIN + distance);
        let is_silent = health.stalled(now) > allowance + margin;
        if is_late || round_trip.is_some() {
            health.streak = if is_late == health.is_ejected {
                0
            } else {
                health.streak.saturating_add(1)
            };
        }
        if health.is_ejected && health.streak >= TICKS_TO_READMIT {
            (health.is_ejected, health.streak) = (false, 0);
        } else if !health.is_ejected
            && health.streak >= TICKS_TO_EJECT
            && (is_silent || ejected < ejected_max)
        {
            (health.is_ejected, health.streak) = (true, 0);
            ejected += 1;
        }
        health.is_busy = health.is_ejected && (health.is_busy || round_trip.is_some());
        health.is_unresponsive = health.is_ejected && is_silent;
    }
}

/// Returns the indexes of the suspects, and of one other endpoint if a comparison or the caller needs one.
pub(crate) fn due_for_probe(
    now: Instant,
    all: &[impl Deref<Target = Health>],
    mut needs_other: bool,
) -> Vec<usize> {
    let (mut due, others): (Vec<_>, Vec<_>) = (0..all.len()).partition(|&index| {
        let one = &all[index];
        let is_silent = one.silent_since.is_some();
        let is_suspect =
            one.load == Load::WaitingCall || is_silent || one.is_ejected || one.streak > 0;
        // An endpoint that stays down needs no comparison, so an outage adds no load to the others.
        let stays_down = one.is_ejected && is_silent && one.load == Load::None;
        needs_other |= is_suspect && !stays_down;
        let is_stale = |interval| one.sent_at.is_none_or(|at| now - at >= interval);
        is_suspect
            || (one.load == Load::Stream && is_stale(STREAM_PROBE_INTERVAL))
            || (one.load == Load::Watch && is_stale(WATCH_PROBE_INTERVAL))
    });
    if needs_other {
        due.extend(others.into_iter().min_by_key(|&index| all[index].sent_at));
    }
    due.retain(|&index| !all[index].is_probing);
    // Endpoints whose calls are stuck go first, and the others take turns.
    due.sort_by_key(|&index| {
        let one = &all[index];
        let has_progress = one.progress_at.is_some_and(|at| now - at <= SILENT_MARGIN);
        (one.load != Load::WaitingCall || has_progress, one.sent_at)
    });
    due.truncate(PROBES_PER_TICK_MAX);
    due
}
