use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use rand::seq::IteratorRandom as _;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use crate::batcher::CALLS_MIN;
use crate::batcher_stream::lock;
use crate::cluster_choice::ClusterChoice;
use crate::connection::{Authorization, Connection, Endpoint, TokenSource};
use crate::discovery_status::DiscoveryStatus;
use crate::members::Followers;
use crate::monitor::Monitor;
use crate::no_connection::{self, NoConnection};
use crate::placement::Router;
use crate::proto::PlacementNode;
use crate::regions::{RegionOptions, Regions};

/// The number of consecutive calls that a busy client sends to one endpoint. Alternating on every call would split each
/// burst of calls into smaller batches, which cost the nodes more.
const RUN_CALLS: usize = 128;

/// The number of members that a client tries at a time when none of its endpoints is reachable.
const FALLBACKS_MAX: usize = 16;

/// Builds the connection settings for an address.
pub(crate) type Connector =
    Box<dyn Fn(&str) -> Result<tonic::transport::Endpoint, tonic::transport::Error> + Send + Sync>;

/// The settings that the endpoints of all runtimes share.
pub(crate) struct Settings {
    pub(crate) connector: Connector,
    pub(crate) token: Option<TokenSource>,
    pub(crate) regions: RegionOptions,
    pub(crate) timeout: Duration,
    pub(crate) direct_routing: Option<bool>,
}

/// A client's endpoints in one runtime: the configured ones, used in round-robin order, and the discovered ones.
pub(crate) struct Endpoints {
    given: Vec<Arc<Endpoint>>,
    pub(crate) router: Option<Router>,
    pub(crate) regions: Arc<Regions>,
    pub(crate) cluster: Arc<ClusterChoice>,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) discovery: Arc<DiscoveryStatus>,
    learned: RwLock<HashMap<String, Maintained>>,
    /// The members that the cluster has last offered.
    pub(crate) members: Mutex<Vec<PlacementNode>>,
    pub(crate) followers: Arc<Mutex<Followers>>,
    next: AtomicUsize,
    /// Replaces `next` for first attempts while the client is busy. Each position lasts for `RUN_CALLS` calls.
    next_in_runs: AtomicUsize,
    changed: Arc<watch::Sender<()>>,
    settings: Arc<Settings>,
    authorization: Authorization,
    /// The tasks that maintain the connections. They are aborted when the client is dropped.
    tasks: Mutex<JoinSet<()>>,
}

/// An endpoint and the task that keeps it connected.
struct Maintained {
    endpoint: Arc<Endpoint>,
    task: AbortHandle,
}

impl Endpoints {
    pub(crate) fn new(
        addresses: Vec<String>,
        settings: Settings,
    ) -> Result<Self, tonic::transport::Error> {
        let target = |address: String| Ok(((settings.connector)(&address)?, address));
        let targets: Result<_, _> = addresses.into_iter().map(target).collect();
        Ok(Self::start(targets?, Arc::new(settings)))
    }

    /// Connects to the same nodes from the current runtime.
    pub(crate) fn for_current_runtime(&self) -> Self {
        let targets = self.given.iter();
        let targets = targets.map(|one| (one.target.clone(), one.address.clone()));
        let started = Self::start(targets.collect(), Arc::clone(&self.settings));
        // The configured endpoints may all have left the cluster.
        lock(&started.members).clone_from(&lock(&self.members));
        started
    }

    /// Returns true if the runtime has ended, and so has dropped the tasks.
    pub(crate) fn have_stopped(&self) -> bool {
        let mut tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        while tasks.try_join_next().is_some() {}
        tasks.is_empty()
    }

    fn start(
        addresses: Vec<(tonic::transport::Endpoint, String)>,
        settings: Arc<Settings>,
    ) -> Self {
        let options = settings.regions.clone();
        let authorization = Authorization::new(settings.token.clone());
        authorization.cluster.limit_to(settings.timeout);
        let first = rand::random_range(0..addresses.len().max(1));
        let changed = Arc::new(watch::Sender::new(()));
        let cluster = Arc::clone(&authorization.cluster);
        let mut endpoints = Self {
            given: Vec::new(),
            router: match settings.direct_routing {
                Some(on) => on.then(Router::default),
                None => Some(Router::optional()),
            },
            regions: Regions::new(
                Vec::new(),
                Arc::clone(&changed),
                Arc::clone(&cluster),
                &options,
            ),
            cluster: Arc::clone(&cluster),
            monitor: Arc::new(Monitor::new()),
            discovery: Arc::default(),
            learned: RwLock::default(),
            members: Mutex::default(),
            followers: Arc::default(),
            next: AtomicUsize::new(first),
            next_in_runs: AtomicUsize::new(first * RUN_CALLS),
            changed: Arc::clone(&changed),
            settings,
            authorization,
            tasks: Mutex::default(),
        };
        endpoints.given = addresses
            .into_iter()
            .map(|(target, address)| endpoints.open(target, address, 0, None).endpoint)
            .collect();
        let surveys = Arc::clone(&cluster).start(&endpoints.given, Arc::clone(&changed));
        endpoints.regions = Regions::new(endpoints.given.clone(), changed, cluster, &options);
        let tasks = endpoints
            .tasks
            .get_mut()
            .unwrap_or_else(PoisonError::into_inner);
        tasks.spawn(Arc::clone(&endpoints.monitor).run(Arc::clone(&endpoints.regions)));
        tasks.spawn(surveys);
        if endpoints.regions.is_restricted {
            tasks.spawn(Arc::clone(&endpoints.regions).monitor(options));
        }
        endpoints
    }

    /// Returns the configured endpoints that calls may use, which are those in the client's cluster and current region.
    fn active(&self) -> Cow<'_, [Arc<Endpoint>]> {
        if self.regions.is_restricted || self.cluster.has_foreign() {
            Cow::Owned(self.allowed().cloned().collect())
        } else {
            Cow::Borrowed(&self.given)
        }
    }

    fn allowed(&self) -> impl Iterator<Item = &Arc<Endpoint>> {
        self.given
            .iter()
            .filter(|one| self.regions.allows(&one.address))
    }

    pub(crate) fn authorization(&self) -> &Authorization {
        &self.authorization
    }

    /// Returns the endpoint for an address, and starts connecting to it if it is new. A discovered endpoint
    /// must report `identity`, if that is given.
    pub(crate) fn at(&self, address: &str, identity: Option<u64>) -> Option<Arc<Endpoint>> {
        let known = |endpoint: &&Arc<Endpoint>| endpoint.address == address;
        if let Some(endpoint) = self.given.iter().find(known) {
            return Some(Arc::clone(endpoint));
        }
        let read = self.learned.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(learned) = read.get(address) {
            if let Some(identity) = identity {
                learned.endpoint.expected.store(identity, Ordering::Relaxed);
            }
            return Some(Arc::clone(&learned.endpoint));
        }
        drop(read);
        let mut learned = self.learned.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(learned) = learned.get(address) {
            return Some(Arc::clone(&learned.endpoint));
        }
        self.discovery.connecting(address);
        if learned.is_empty() {
            self.cluster.expire();
        }
        let discovery = Some(Arc::clone(&self.discovery));
        let target = (self.settings.connector)(address).ok()?;
        let opened = self.open(target, address.to_owned(), identity.unwrap_or(0), discovery);
        let endpoint = Arc::clone(&opened.endpoint);
        learned.insert(address.to_owned(), opened);
        Some(endpoint)
    }

    /// Removes the discovered endpoints that are not in `addresses`. Their in-flight calls can still finish.
    pub(crate) fn retain(&self, addresses: &HashSet<String>) {
        let mut learned = self.learned.write().unwrap_or_else(PoisonError::into_inner);
        learned.retain(|address, Maintained { task, .. }| {
            let stays = addresses.contains(address);
            if !stays {
                task.abort();
            }
            stays
        });
        drop(learned);
        let mut tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        while tasks.try_join_next().is_some() {}
    }

    /// Waits until each endpoint's connection attempt has succeeded or failed, or until the `within` timeout expires.
    pub(crate) async fn connect_to(&self, wanted: &[Arc<Endpoint>], within: Duration) {
        let attempted =
            |one: &Arc<Endpoint>| one.connection().is_some() || one.last_failure().is_some();
        let mut changed = self.changed.subscribe();
        let all_attempted = async {
            while !wanted.iter().all(attempted) {
                if changed.changed().await.is_err() {
                    return;
                }
            }
        };
        // Treat a timeout like a failed connection.
        let _ = timeout(within, all_attempted).await;
    }

    /// Returns the next usable connection, preferring endpoints other than `avoided`. If none is usable, waits for one
    /// to connect. If every endpoint fails to connect, returns an error that explains why.
    pub(crate) async fn next(&self, avoided: Option<&str>) -> Result<Connection, String> {
        if let Some(connection) = self.usable(avoided) {
            return Ok(connection);
        }
        let mut changed = self.changed.subscribe();
        let start = |one: Arc<Endpoint>| {
            let before = one.failures();
            one.connect_now();
            (one, before)
        };
        let mut tried: Vec<_> = self.given.iter().cloned().map(start).collect();
        tried.extend(self.fallbacks().into_iter().map(start));
        loop {
            // Check this first, so that a region that becomes known in between is used.
            let is_pending = self.regions.is_pending();
            if let Some(connection) = self.usable(avoided) {
                return Ok(connection);
            }
            let is_hopeless = tried.iter().all(|(one, before)| {
                one.failures() > *before || !self.regions.allows(&one.address)
            });
            if is_hopeless && !is_pending {
                return Err(self.reasons());
            }
            if changed.changed().await.is_err() {
                return Err(self.reasons());
            }
        }
    }

    /// Starts connecting to some of the known members, which may have replaced all configured endpoints.
    pub(crate) fn fallbacks(&self) -> Vec<Arc<Endpoint>> {
        let members = lock(&self.members).clone().into_iter();
        let allowed = members.filter(|node| self.regions.allows(&node.address));
        let chosen = allowed
            .choose_multiple(&mut rand::rng(), FALLBACKS_MAX)
            .into_iter();
        chosen
            .filter_map(|node| self.at(&node.address, node.identity))
            .collect()
    }

    /// Returns the addresses of the configured endpoints.
    pub(crate) fn listed(&self) -> impl Iterator<Item = &str> {
        self.allowed().map(|one| one.address.as_str())
    }

    /// Opens the connections for a lock's renewals in advance, because a node that is busy with a burst is slow to
    /// accept one.
    pub(crate) fn connect_for_renewals(&self) {
        for endpoint in self.active().iter().filter(|one| one.is_usable()) {
            endpoint.leases.prepare();
        }
    }

    /// Returns true if enough calls are in flight, counting the next one, that one endpoint could batch them.
    pub(crate) fn are_busy(&self) -> bool {
        let in_flight = self.given.iter().map(|one| one.batcher.in_flight());
        in_flight.sum::<usize>() + 1 >= CALLS_MIN
    }

    pub(crate) fn next_listed(&self) -> Option<Arc<Endpoint>> {
        self.next_among(self.allowed().cloned(), true)
    }

    /// Returns one of the usable candidates, in round-robin order. A busy client gets the same endpoint for a run of
    /// calls.
    pub(crate) fn next_among(
        &self,
        candidates: impl Iterator<Item = Arc<Endpoint>>,
        is_busy: bool,
    ) -> Option<Arc<Endpoint>> {
        let usable: Vec<_> = candidates.filter(|one| self.is_usable(one)).collect();
        if usable.is_empty() {
            return None;
        }
        let next = if is_busy {
            self.next_in_runs.fetch_add(1, Ordering::Relaxed) / RUN_CALLS
        } else {
            self.next.fetch_add(1, Ordering::Relaxed)
        };
        Some(Arc::clone(&usable[next % usable.len()]))
    }

    /// Returns true if a call can use a candidate, and warns if the discovered members are unreachable.
    pub(crate) fn is_usable(&self, candidate: &Endpoint) -> bool {
        let is_usable = candidate.is_usable();
        if !is_usable {
            self.discovery.missed();
        }
        is_usable
    }

    /// Returns the connected endpoint with the fewest streams, other than those in `avoided`. Ties are broken randomly.
    pub(crate) fn least_busy(&self, avoided: &HashSet<String>) -> Option<Connection> {
        self.allowed()
            .filter(|one| !avoided.contains(&one.address) && !one.is_ejected())
            .filter_map(Endpoint::connection)
            .min_by_key(|one| (one.endpoint.pool.streams(), rand::random::<u32>()))
    }

    /// Returns a connection to each configured endpoint that can be reached before the `within` timeout expires.
    pub(crate) async fn reachable(&self, within: Duration) -> Vec<Connection> {
        self.connect_to(&self.active(), within).await;
        self.allowed().filter_map(Endpoint::connection).collect()
    }

    /// Describes why no endpoint is usable.
    pub(crate) fn reasons(&self) -> String {
        let active = self.active();
        if active.is_empty() {
            return self.regions.problem();
        }
        let failures: Vec<_> = active.iter().map(|one| one.last_failure()).collect();
        let problems: Vec<_> = active
            .iter()
            .zip(&failures)
            .map(|(one, failure)| NoConnection::new(&one.address, failure.as_deref()))
            .collect();
        no_connection::summarize(&problems)
    }

    fn usable(&self, avoided: Option<&str>) -> Option<Connection> {
        let start = self.next.fetch_add(1, Ordering::Relaxed);
        let active = &self.active();
        let round_robin = || {
            let count = active.len();
            (0..count).map(move |i| &active[(start.wrapping_add(i)) % count])
        };
        let admitted = || round_robin().filter(|one| !one.is_ejected());
        if round_robin().next().is_some_and(|one| one.is_ejected()) {
            // Otherwise, the endpoint after an ejected one would get all of its calls.
            self.next.fetch_add(1, Ordering::Relaxed);
        }
        let others = || round_robin().filter(|one| Some(one.address.as_str()) != avoided);
        // A node stays ejected for a while after its restart, so during a rolling restart, the draining node can be the
        // only one that isn't.
        let responding = || others().filter(|one| avoided.is_some() && one.may_lead());
        others()
            .filter(|one| !one.is_ejected())
            .find_map(Endpoint::connection)
            .or_else(|| responding().find_map(Endpoint::connection))
            .or_else(|| admitted().find_map(Endpoint::connection))
            .or_else(|| self.usable_learned(false, avoided))
            .or_else(|| others().find_map(Endpoint::connection))
            .or_else(|| round_robin().find_map(Endpoint::connection))
            .or_else(|| self.usable_learned(true, avoided))
    }

    /// Falls back to a discovered endpoint when all configured ones are down, for example because they left the
    /// cluster.
    fn usable_learned(&self, ejected: bool, avoided: Option<&str>) -> Option<Connection> {
        let learned = self.learned.read().unwrap_or_else(PoisonError::into_inner);
        learned
            .values()
            .filter(|one| self.regions.allows(&one.endpoint.address))
            .filter(|one| one.endpoint.is_ejected() == ejected)
            .filter_map(|one| one.endpoint.connection())
            .min_by_key(|one| Some(one.address()) == avoided)
    }

    /// `discovery` is `None` for a configured endpoint.
    fn open(
        &self,
        target: tonic::transport::Endpoint,
        address: String,
        identity: u64,
        discovery: Option<Arc<DiscoveryStatus>>,
    ) -> Maintained {
        let expected = Arc::new(AtomicU64::new(identity));
        let changed = Arc::clone(&self.changed);
        let endpoint = Endpoint::new(address, target, &self.authorization, changed, expected);
        let endpoint = Arc::new(endpoint);
        self.monitor.add(&endpoint);
        let maintained = Arc::clone(&endpoint);
        let authorization = self.authorization.clone();
        let task = self
            .tasks
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .spawn(async move {
                let connected = maintained.keep_connected(authorization, || {
                    if let Some(discovery) = &discovery {
                        discovery.reached();
                    }
                });
                tokio::join!(
                    connected,
                    maintained.pool.close_idle(),
                    maintained.leases.close_idle()
                );
            });
        Maintained { endpoint, task }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn closes_endpoints_of_removed_nodes() {
        let mut listeners = Vec::new();
        let mut addresses = Vec::new();
        for _ in 0..3 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            addresses.push(listener.local_addr().unwrap().to_string());
            listeners.push(listener);
        }
        let connector =
            |address: &str| tonic::transport::Endpoint::from_shared(format!("http://{address}"));
        let settings = Settings {
            connector: Box::new(connector),
            token: None,
            regions: RegionOptions::default(),
            timeout: Duration::from_secs(5),
            direct_routing: None,
        };
        let endpoints = Endpoints::new(addresses[..1].to_vec(), settings).unwrap();
        let before: Vec<_> = addresses
            .iter()
            .map(|one| endpoints.at(one, None).unwrap())
            .collect();
        endpoints.retain(&HashSet::from([addresses[1].clone()]));
        let is_kept: Vec<_> = addresses
            .iter()
            .zip(&before)
            .map(|(address, one)| Arc::ptr_eq(&endpoints.at(address, None).unwrap(), one))
            .collect();
        assert_eq!(is_kept, [true, true, false]);
    }
}
