//! Probes the endpoints on which calls are waiting, and cancels the calls of an unresponsive one.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use crate::connection::{Endpoint, FixedToken};
use crate::ejection_policy::{Health, LATE_MARGIN, Load, due_for_probe, judge};
use crate::error::{Error, Kind};
use crate::proto::probe_service_client::ProbeServiceClient;
use crate::proto::{ProbeRequest, ProbeResponse};
use crate::regions::Regions;
use crate::start_deadline::{CLOCK_LIFETIME, ClusterClock};
use crate::uploads::Uploads;

/// Ticks are random, so that they can't fall in step with a node whose CPU is throttled.
const TICK_MILLIS: std::ops::Range<u64> = 50..150;
const IDLE_TICKS_MAX: u32 = 10;
/// Fewer bytes in a tick aren't progress, because a proxy in front of a frozen node still sends control frames.
const PROGRESS_BYTES_MIN: usize = 1024;
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Any other status comes from the node.
pub(crate) const SILENT_CODES: [Code; 4] = [
    Code::Unavailable,
    Code::DeadlineExceeded,
    Code::Cancelled,
    Code::Unknown,
];

/// The monitor ticks only while the client is in use and has more than one endpoint.
pub(crate) struct Monitor {
    has_several: AtomicBool,
    /// Lock this before the health of an endpoint, and that before `clock`.
    state: Mutex<State>,
    clock: Mutex<ClusterClock>,
    pub(crate) uploads: Uploads,
    in_use: Notify,
    /// Signals that a probe has ended, or that an endpoint may have been ejected.
    changed: Notify,
}

#[derive(Default)]
struct State {
    endpoints: Vec<Weak<Endpoint>>,
    flights: BTreeMap<u64, Watched>,
    last_id: u64,
    ticks_left: u32,
}

struct Watched {
    endpoint: Arc<Endpoint>,
    load: Load,
    started_at: Instant,
    window: Option<Duration>,
    is_upload: bool,
    /// Dropping the sender cancels the flight.
    _alive: oneshot::Sender<()>,
}

/// An attempt or a stream, which the monitor watches until it is dropped.
pub(crate) struct Flight<'a> {
    monitor: &'a Monitor,
    endpoint: &'a Endpoint,
    watched: Option<(u64, oneshot::Receiver<()>)>,
    is_counted: bool,
    /// True if the flight's duration should extend later start deadlines.
    pub(crate) has_deadline: bool,
}

impl Flight<'_> {
    pub(crate) fn succeeded(&self) {
        self.endpoint.health().progress_at = Some(Instant::now());
    }

    /// Keeps the flight on its endpoint until that endpoint is down.
    pub(crate) fn mark_as_watch(&self) {
        self.mark(|watched| watched.load = Load::Watch);
    }

    pub(crate) fn mark_as_upload(&self) {
        self.mark(|watched| watched.is_upload = true);
    }

    fn mark(&self, change: impl FnOnce(&mut Watched)) {
        let Some((id, _)) = &self.watched else { return };
        if let Some(watched) = self.monitor.state().flights.get_mut(id) {
            change(watched);
        }
    }

    /// Waits until the flight should move to another endpoint, and returns the error that makes it do so.
    pub(crate) async fn abandoned(&mut self, kind: Kind) -> Error {
        match &mut self.watched {
            Some((_, alive)) => drop(alive.await),
            None => std::future::pending().await,
        }
        Error::disconnected(kind, &self.endpoint.address, "the node stopped responding")
    }
}

impl Drop for Flight<'_> {
    fn drop(&mut self) {
        if self.is_counted {
            self.monitor.clock().calls -= 1;
        }
        // Drop the receiver first, so that the sender doesn't wake this task.
        let id = self.watched.take().map(|(id, _)| id);
        let watched = id.and_then(|id| self.monitor.state().flights.remove(&id));
        if let Some(watched) =
            watched.filter(|_| self.has_deadline && self.endpoint.health().may_lead())
        {
            let mut clock = self.monitor.clock();
            clock.slowest = clock.slowest.max(watched.started_at.elapsed());
        }
    }
}

impl Monitor {
    pub(crate) fn new() -> Self {
        Self {
            has_several: AtomicBool::new(false),
            state: Mutex::default(),
            clock: Mutex::default(),
            uploads: Uploads::default(),
            in_use: Notify::new(),
            changed: Notify::new(),
        }
    }

    pub(crate) fn add(&self, endpoint: &Arc<Endpoint>) {
        let endpoints = &mut self.state().endpoints;
        endpoints.retain(|one| one.strong_count() > 0);
        endpoints.push(Arc::downgrade(endpoint));
        self.has_several
            .store(endpoints.len() > 1, Ordering::Relaxed);
    }

    pub(crate) fn clock(&self) -> MutexGuard<'_, ClusterClock> {
        self.clock.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Watches a flight that is safe to resend after `window`, or never.
    pub(crate) fn begin<'a>(
        &'a self,
        endpoint: &'a Arc<Endpoint>,
        load: Load,
        window: Option<Duration>,
    ) -> Flight<'a> {
        let watched = self.has_several.load(Ordering::Relaxed).then(|| {
            let (sender, receiver) = oneshot::channel();
            let watched = Watched {
                endpoint: Arc::clone(endpoint),
                load,
                started_at: Instant::now(),
                window,
                is_upload: false,
                _alive: sender,
            };
            let mut state = self.state();
            state.last_id += 1;
            let id = state.last_id;
            state.flights.insert(id, watched);
            if std::mem::replace(&mut state.ticks_left, IDLE_TICKS_MAX) == 0 {
                self.in_use.notify_one();
            }
            (id, receiver)
        });
        let is_counted = watched.is_some() && load != Load::Stream;
        if is_counted {
            self.clock().calls += 1;
        }
        Flight {
            monitor: self,
            endpoint,
            watched,
            is_counted,
            has_deadline: false,
        }
    }

    /// Returns true if a write should call [`Self::rejects`] first. Without the cluster's clock, or with a long
    /// deadline, it couldn't leave a frozen node.
    pub(crate) fn is_unchecked(&self, endpoint: &Endpoint, value_bytes: usize) -> bool {
        self.has_several.load(Ordering::Relaxed) && {
            let health = endpoint.health();
            !health.is_ejected
                && health.ended_at.is_none_or(|at| {
                    at.elapsed() > CLOCK_LIFETIME || self.uploads.is_long(value_bytes)
                })
        }
    }

    /// Probes an endpoint, and returns true if that got it ejected.
    pub(crate) async fn rejects(
        self: &Arc<Self>,
        endpoint: &Arc<Endpoint>,
        within: Duration,
    ) -> bool {
        let _flight = self.begin(endpoint, Load::WaitingCall, None);
        let before = endpoint.health().ended_at;
        self.probe(endpoint, &mut endpoint.health());
        let checked = async {
            loop {
                let changed = self.changed.notified();
                if endpoint.is_ejected() || endpoint.health().ended_at != before {
                    return endpoint.is_ejected();
                }
                changed.await;
            }
        };
        timeout(within, checked).await.unwrap_or(false)
    }

    /// Runs until the task is aborted.
    pub(crate) async fn run(self: Arc<Self>, regions: Arc<Regions>) {
        loop {
            self.in_use.notified().await;
            while self.state().ticks_left > 0 {
                sleep(Duration::from_millis(rand::random_range(TICK_MILLIS))).await;
                self.tick(&regions);
                self.changed.notify_waiters();
            }
            self.clock().slowest = Duration::ZERO;
        }
    }

    fn tick(self: &Arc<Self>, regions: &Regions) {
        let (mut state, now) = (self.state(), Instant::now());
        let known = state.endpoints.iter().filter_map(Weak::upgrade);
        let endpoints: Vec<_> = known
            .filter(|one| one.is_verified() && regions.allows(&one.address))
            .collect();
        for Watched { endpoint, .. } in state.flights.values().filter(|one| one.is_upload) {
            // While a probe waits behind an upload, only small window updates arrive.
            let mut health = endpoint.health();
            if health.trusts_window_updates(now) && endpoint.received.load(Ordering::Relaxed) > 0 {
                health.progress_at = Some(now);
            }
        }
        for endpoint in &endpoints {
            if endpoint.received.swap(0, Ordering::Relaxed) >= PROGRESS_BYTES_MIN {
                endpoint.health().progress_at = Some(now);
            }
        }
        let lock_all = || endpoints.iter().map(|one| one.health()).collect::<Vec<_>>();
        judge(now, &mut lock_all());
        state.ticks_left -= u32::from(state.flights.is_empty());
        state.flights.retain(|_, flight| {
            let (mut health, waited) = (flight.endpoint.health(), now - flight.started_at);
            if waited >= LATE_MARGIN {
                health.load = health.load.max(flight.load);
            }
            let is_stuck =
                health.is_down(now) || (health.is_unresponsive && flight.load != Load::Watch);
            !is_stuck || flight.window.is_none_or(|window| waited < window)
        });
        let needs_clock = self.clock().tick(now);
        let mut all = lock_all();
        for index in due_for_probe(now, &all, needs_clock) {
            self.probe(&endpoints[index], &mut all[index]);
        }
    }

    fn probe(self: &Arc<Self>, endpoint: &Arc<Endpoint>, health: &mut Health) {
        if health.is_probing {
            return;
        }
        let (monitor, endpoint, sent_at) = (Arc::clone(self), Arc::clone(endpoint), Instant::now());
        health.probe_sent(sent_at);
        tokio::spawn(async move {
            let response = send_probe(&endpoint).await;
            let (mut health, now) = (endpoint.health(), Instant::now());
            if let Some(response) = response.filter(|_| !health.is_ejected) {
                monitor
                    .clock()
                    .set(now, response.clock_micros, now - sent_at);
            }
            health.probe_ended(now, response.map(|_| now - sent_at));
            monitor.changed.notify_waiters();
        });
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns `None` if the endpoint doesn't respond.
async fn send_probe(endpoint: &Arc<Endpoint>) -> Option<ProbeResponse> {
    let mut stub = ProbeServiceClient::new(endpoint.connection()?.transport);
    let mut request = tonic::Request::new(ProbeRequest::default());
    request.extensions_mut().insert(FixedToken(None));
    match timeout(PROBE_TIMEOUT, stub.probe(request)).await.ok()? {
        Ok(response) => Some(response.into_inner()),
        Err(status) => (!SILENT_CODES.contains(&status.code())).then(ProbeResponse::default),
    }
}
