//! Learns the region of each endpoint, and keeps a client that has a region within it.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use crate::cluster_choice::ClusterChoice;
use crate::connection::{Connection, Endpoint};
use crate::error::Kind;
use crate::failover_policy::{FailoverPolicy, NodeHealth};
use crate::proto::topology_service_client::TopologyServiceClient;
use crate::proto::{GetTopologyRequest, GetTopologyResponse, Node};
use crate::{ClientBuilder, retry};

const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

type Listener = Arc<dyn Fn(&str, &str) + Send + Sync>;

/// A client's options for a cluster with regions.
#[derive(Clone, Default)]
pub(crate) struct RegionOptions {
    pub(crate) region: Option<String>,
    pub(crate) failover: Vec<String>,
    listener: Option<Listener>,
}

impl ClientBuilder {
    /// Uses only the endpoints in this region. Operations fail if there are none.
    pub fn region(mut self, region: impl Into<String>) -> Self {
        self.regions.region = Some(region.into());
        self
    }

    /// Lists the regions to switch to, in order, after two seconds without a ready node in the current region. The
    /// endpoints must include nodes of these regions. The client returns to its own [region](Self::region) once that has
    /// been ready, with a replication lag below 30 seconds, for a minute.
    pub fn failover(mut self, regions: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.regions.failover = regions.into_iter().map(Into::into).collect();
        self
    }

    /// Sets a function that receives the old and the new region after a failover or a return. It must not block.
    /// Each runtime that uses the client switches on its own, and calls the function.
    pub fn on_region_change(
        mut self,
        listener: impl Fn(&str, &str) + Send + Sync + 'static,
    ) -> Self {
        self.regions.listener = Some(Arc::new(listener));
        self
    }
}

impl RegionOptions {
    /// Returns the client's region followed by the failover regions, or an empty list.
    fn names(&self) -> Vec<String> {
        self.region.iter().chain(&self.failover).cloned().collect()
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        if self.region.is_none() && !self.failover.is_empty() {
            return Err("failover requires a region".to_owned());
        }
        let names = self.names();
        if (0..names.len()).any(|i| !is_name(&names[i]) || names[..i].contains(&names[i])) {
            return Err(
                "region and failover must be distinct region names, such as eu and us".to_owned(),
            );
        }
        Ok(())
    }
}

pub(crate) fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}

pub(crate) struct Regions {
    pub(crate) is_restricted: bool,
    /// True if an update's read has shown that the cluster has regions.
    pub(crate) are_seen: AtomicBool,
    /// Set by a switch, and cleared by the router, whose tables list only the replicas in one region.
    pub(crate) has_switched: AtomicBool,
    listed: Vec<Arc<Endpoint>>,
    changed: Arc<watch::Sender<()>>,
    cluster: Arc<ClusterChoice>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    policy: FailoverPolicy,
    /// The region of each known address. It is empty for a node of a cluster without regions.
    region_of: HashMap<String, String>,
    /// Why the last probe of an address failed.
    problems: HashMap<String, String>,
    /// The configured regions that the client hasn't warned about.
    unreported: Vec<String>,
}

impl Regions {
    pub(crate) fn new(
        listed: Vec<Arc<Endpoint>>,
        changed: Arc<watch::Sender<()>>,
        cluster: Arc<ClusterChoice>,
        options: &RegionOptions,
    ) -> Arc<Self> {
        Arc::new(Self {
            is_restricted: options.region.is_some(),
            are_seen: AtomicBool::new(false),
            has_switched: AtomicBool::new(false),
            listed,
            changed,
            cluster,
            state: Mutex::new(State {
                policy: FailoverPolicy::new(options.names()),
                unreported: options.names(),
                ..State::default()
            }),
        })
    }

    /// Returns false if the client is using a cluster or a region that the address isn't in.
    pub(crate) fn allows(&self, address: &str) -> bool {
        if !self.cluster.allows(address) {
            return false;
        }
        !self.is_restricted || {
            let state = self.state();
            state
                .region_of
                .get(address)
                .is_some_and(|region| region == state.policy.region())
        }
    }

    /// Records the regions of members, which may have joined after the last probe.
    pub(crate) fn learn(&self, nodes: &[crate::proto::PlacementNode]) {
        let regions = nodes
            .iter()
            .filter_map(|node| Some((node.address.clone(), node.region.clone()?)));
        self.state().region_of.extend(regions);
    }

    /// Returns true if the client is still learning the regions, or is about to switch.
    pub(crate) fn is_pending(&self) -> bool {
        let has_none = !self.listed.iter().any(|one| self.allows(&one.address));
        let state = self.state();
        let is_unknown = |one: &Arc<Endpoint>| !state.region_of.contains_key(&one.address);
        state.policy.is_switching || (has_none && self.listed.iter().any(is_unknown))
    }

    /// Explains that the current region has no endpoint.
    pub(crate) fn problem(&self) -> String {
        let state = self.state();
        let describe = |one: &Arc<Endpoint>| {
            let known = state
                .region_of
                .get(&one.address)
                .or(state.problems.get(&one.address));
            let text = known.map_or("no response", |text| {
                if text.is_empty() { "no region" } else { text }
            });
            format!("{}: {text}", one.address)
        };
        let found: Vec<_> = self.listed.iter().map(describe).collect();
        format!(
            "no endpoint is in region {:?} ({})",
            state.policy.region(),
            found.join("; ")
        )
    }

    /// Completes when the client has left the cluster or the region of this address.
    pub(crate) async fn left(&self, address: &str) {
        let mut decided = self.cluster.decided.subscribe();
        let mut changed = self.changed.subscribe();
        while self.allows(address) {
            // Neither can fail, because `self` owns the senders.
            tokio::select! {
                _ = decided.changed() => {}
                _ = changed.changed(), if self.is_restricted => {}
            }
        }
    }

    /// Returns where to retry a CRDT update that `origin` may have applied. Another region may not see it, so the
    /// result is `wanted` only if that endpoint is known to be in the same region, or if the cluster has no regions.
    pub(crate) async fn near(
        &self,
        origin: &Arc<Endpoint>,
        wanted: Connection,
        deadline: Instant,
    ) -> Option<Connection> {
        if wanted.address() == origin.address {
            return Some(wanted);
        }
        if self.of(&wanted.endpoint).is_empty() {
            let health = self.probe(&wanted.endpoint, deadline).await;
            if health.is_some_and(|health| health.region.is_empty()) {
                return Some(wanted);
            }
        }
        let region = self.of(origin);
        std::iter::once(&wanted.endpoint)
            .chain(&self.listed)
            .filter(|one| {
                !region.is_empty()
                    && one.address != origin.address
                    && self.of(one) == region
                    && self.cluster.allows(&one.address)
            })
            .chain([origin])
            .find_map(Endpoint::connection)
    }

    /// Probes the endpoints until the task is aborted, or until there is nothing left to learn.
    pub(crate) async fn monitor(self: Arc<Self>, options: RegionOptions) {
        loop {
            let mut probes = JoinSet::new();
            // Without failover, only the regions matter, and a node's region never changes.
            for endpoint in &self.listed {
                if !options.failover.is_empty() || self.of(endpoint).is_empty() {
                    let (regions, endpoint) = (Arc::clone(&self), Arc::clone(endpoint));
                    probes.spawn(async move {
                        regions
                            .probe(&endpoint, Instant::now() + PROBE_TIMEOUT)
                            .await
                    });
                }
            }
            if probes.is_empty() {
                return;
            }
            let nodes: Vec<_> = probes.join_all().await.into_iter().flatten().collect();
            let (from, to) = {
                let policy = &mut self.state().policy;
                let from = policy.region().to_owned();
                policy.observe(Instant::now(), &nodes);
                (from, policy.region().to_owned())
            };
            self.changed.send_replace(());
            if from != to {
                self.has_switched.store(true, Ordering::Relaxed);
                if let Some(listener) = options.listener.clone() {
                    // Use a separate task, so that a panic doesn't end the monitoring.
                    tokio::spawn(async move { listener(&from, &to) });
                }
            }
            sleep(PROBE_INTERVAL).await;
        }
    }

    async fn probe(&self, endpoint: &Arc<Endpoint>, deadline: Instant) -> Option<NodeHealth> {
        let result = timeout_at(deadline, self.topology(endpoint)).await;
        let mut state = self.state();
        let response = match result.ok()? {
            Ok(response) => response,
            Err(problem) => {
                state.problems.insert(endpoint.address.clone(), problem);
                return None;
            }
        };
        let nodes = response.topology.unwrap_or_default().nodes;
        let unknown = take_unknown(&mut state.unreported, &nodes);
        for node in nodes {
            // What an endpoint says about itself takes precedence, because nodes may advertise addresses such as
            // 127.0.0.1.
            if !node.datacenter.is_empty()
                && state
                    .region_of
                    .get(&node.address)
                    .is_none_or(String::is_empty)
            {
                state.region_of.insert(node.address, node.datacenter);
            }
        }
        let status = response.region_status.unwrap_or_default();
        let before = state
            .region_of
            .insert(endpoint.address.clone(), status.region.clone());
        drop(state);
        for problem in unknown {
            log::warn!("{problem}; check the region and failover settings");
        }
        if before.as_ref() != Some(&status.region) {
            self.changed.send_replace(());
        }
        let lags = status
            .lags
            .iter()
            .map(|one| one.lag.and_then(|lag| lag.try_into().ok()));
        let lag = lags
            .map(|lag| lag.unwrap_or(Duration::MAX))
            .max()
            .unwrap_or_default();
        Some(NodeHealth {
            region: status.region,
            ready: status.ready,
            lag,
        })
    }

    async fn topology(&self, endpoint: &Arc<Endpoint>) -> Result<GetTopologyResponse, String> {
        let mut changed = self.changed.subscribe();
        let connection = loop {
            if let Some(connection) = endpoint.connection() {
                break connection;
            }
            if let Some(failure) = endpoint.last_failure() {
                return Err(failure);
            }
            changed.changed().await.map_err(|error| error.to_string())?;
        };
        let mut stub = TopologyServiceClient::new(connection.transport.clone());
        match stub.get_topology(GetTopologyRequest::default()).await {
            Ok(response) => Ok(response.into_inner()),
            Err(status) => Err(retry::failure(Kind::Read, &connection, status)
                .message()
                .to_owned()),
        }
    }

    fn of(&self, endpoint: &Endpoint) -> String {
        self.state()
            .region_of
            .get(&endpoint.address)
            .cloned()
            .unwrap_or_default()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Removes and describes the regions that the cluster lacks. Such a name may be a typo, but it may also be a region that
/// has been removed, so the client only warns.
pub(crate) fn take_unknown(names: &mut Vec<String>, nodes: &[Node]) -> Vec<String> {
    if nodes.is_empty() {
        return Vec::new();
    }
    let mut known: BTreeSet<_> = nodes.iter().map(|node| node.datacenter.as_str()).collect();
    known.remove("");
    let unknown: Vec<_>;
    (*names, unknown) = names
        .drain(..)
        .partition(|name| known.contains(name.as_str()));
    let regions = if known.is_empty() {
        "the cluster has no regions".to_owned()
    } else {
        format!("the regions are {}", Vec::from_iter(known).join(", "))
    };
    unknown
        .iter()
        .map(|name| format!("unknown region {name:?} ({regions})"))
        .collect()
}
