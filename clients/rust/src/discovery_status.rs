//! Tracks why a client uses only its endpoints, and warns about it once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::Client;
use crate::proto::GetPlacementResponse;

/// How long the discovered members may take to accept a first connection.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct DiscoveryStatus {
    /// Why the cluster offers no members.
    not_offered: Mutex<Option<String>>,
    /// The address and the time of the first attempt to connect to a discovered member.
    first_attempt: OnceLock<(String, Instant)>,
    has_reached_member: AtomicBool,
    has_warned: AtomicBool,
}

impl Client {
    /// Returns why the client uses only its endpoints, or `None` if it discovers the other members or hasn't looked for
    /// them yet.
    #[must_use]
    pub fn discovery_problem(&self) -> Option<String> {
        let endpoints = self.inner.endpoints();
        if endpoints.router.is_none() {
            return Some("direct routing is turned off in this client".to_owned());
        }
        let status = &endpoints.discovery;
        let not_offered = status.not_offered.lock();
        let not_offered = not_offered.unwrap_or_else(PoisonError::into_inner).clone();
        not_offered.or_else(|| status.unreachable())
    }
}

impl DiscoveryStatus {
    /// Records the response to a placement request that listed the client's endpoints.
    pub(crate) fn fetched(&self, response: &GetPlacementResponse) {
        let is_off = response.nodes.iter().all(|node| node.identity.is_none());
        let unknown = "the cluster offers no members";
        let reason = response.discovery_off_reason.as_deref().unwrap_or(unknown);
        let reason = is_off.then(|| reason.to_owned());
        if response.discovery_warning() {
            self.warn(reason.as_deref());
        }
        *self
            .not_offered
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = reason;
    }

    /// Records an attempt to connect to a discovered member.
    pub(crate) fn connecting(&self, address: &str) {
        self.first_attempt
            .get_or_init(|| (address.to_owned(), Instant::now()));
    }

    /// Records a verified connection to a discovered member.
    pub(crate) fn reached(&self) {
        self.has_reached_member.store(true, Ordering::Relaxed);
    }

    /// Records that a call couldn't use one of its candidates.
    pub(crate) fn missed(&self) {
        if !self.has_warned.load(Ordering::Relaxed) {
            self.warn(self.unreachable().as_deref());
        }
    }

    fn unreachable(&self) -> Option<String> {
        let (address, since) = self.first_attempt.get()?;
        let is_unreachable = !self.has_reached_member.load(Ordering::Relaxed)
            && since.elapsed() >= UNREACHABLE_AFTER;
        is_unreachable.then(|| {
            format!(
                "no discovered member is reachable, such as {address}; allow connections to the members' client \
                 ports, including the shards' ports"
            )
        })
    }

    fn warn(&self, problem: Option<&str>) {
        if let Some(problem) = problem
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            log::warn!("discovery is off, so this client uses only its endpoints: {problem}");
        }
    }
}
