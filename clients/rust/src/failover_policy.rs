//! Decides which region a client uses. Every client library runs the cases in `clients/conformance/failover-policy.json`.

use std::time::Duration;

use tokio::time::Instant;

const SWITCH_AFTER: Duration = Duration::from_secs(2);
const RETURN_AFTER: Duration = Duration::from_secs(60);
const LAG_MAX: Duration = Duration::from_secs(30);

/// The state of a node that responded to a probe.
pub(crate) struct NodeHealth {
    /// Empty if the cluster has no regions.
    pub(crate) region: String,
    pub(crate) ready: bool,
    /// The node's largest replication lag. An unproven lag is `Duration::MAX`.
    pub(crate) lag: Duration,
}

#[derive(Default)]
pub(crate) struct FailoverPolicy {
    /// The home region, followed by the failover regions.
    regions: Vec<String>,
    current: usize,
    /// True if the current region has no ready node, and another region is about to take over.
    pub(crate) is_switching: bool,
    down_since: Option<Instant>,
    healthy_since: Option<Instant>,
}

impl FailoverPolicy {
    pub(crate) fn new(regions: Vec<String>) -> Self {
        Self {
            regions,
            ..Self::default()
        }
    }

    pub(crate) fn region(&self) -> &str {
        self.regions.get(self.current).map_or("", String::as_str)
    }

    /// Takes the responses to one round of probes.
    pub(crate) fn observe(&mut self, now: Instant, nodes: &[NodeHealth]) {
        let regions = &self.regions;
        let ready_in = |index: usize| {
            nodes
                .iter()
                .filter(move |node| node.ready && node.region == regions[index])
        };
        let is_usable = |index: usize| ready_in(index).next().is_some();
        let first_usable = (0..regions.len()).find(|&index| is_usable(index));
        let is_home_healthy = is_usable(0) && ready_in(0).all(|node| node.lag < LAG_MAX);
        self.healthy_since = is_home_healthy.then_some(self.healthy_since.unwrap_or(now));
        let down_since = self.down_since.unwrap_or(now);
        if self
            .healthy_since
            .is_some_and(|since| now - since >= RETURN_AFTER)
        {
            self.current = 0;
        } else if !is_usable(self.current) && now - down_since >= SWITCH_AFTER {
            self.current = first_usable.unwrap_or(self.current);
        }
        // The two seconds don't run while no region is usable, because the client's own network may be down.
        self.is_switching = first_usable.is_some() && !is_usable(self.current);
        self.down_since = self.is_switching.then_some(down_since);
    }
}
