use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use tokio::time::{Instant, timeout};
use tonic::Code;
use twox_hash::XxHash64;

use crate::batcher::CALLS_MIN;
use crate::batcher_stream::lock;
use crate::connection::Endpoint;
use crate::endpoints::Endpoints;
use crate::error::{Error, Kind};
use crate::proto::topology_service_client::TopologyServiceClient;
use crate::proto::{self, GetPlacementRequest, GetPlacementResponse};
use crate::retry::{self, Budget};
use crate::{Client, request};

/// The minimum interval between fetches of a bucket's table.
const REFRESH_MIN: Duration = Duration::from_secs(1);

/// Without direct routing, the client fetches a table once in this many requests that lack one, so a short-lived
/// program never does. After a failed fetch, it waits for `FAILED_FETCH_PAUSE`.
const REQUESTS_PER_FETCH: usize = 256;
const FAILED_FETCH_PAUSE: Duration = Duration::from_secs(60);

/// Linearizable writes gain much more from routing, so this many of them justify a fetch.
const LINEARIZABLE_WRITES_MIN: usize = 4;

/// Nodes' identities can change without a new map version, so a table that has identities expires.
const IDENTITIES_LIFETIME: Duration = Duration::from_secs(30);

/// A client that has too few calls in flight to route them uses only a few members, which limits the connections to each.
const MEMBERS_WHEN_QUIET: usize = 4;
const MEMBERS_WHEN_BUSY: usize = 16;

/// How long an operation may wait for its bucket's placement table to be fetched for the first time. The wait is also
/// capped at half of the operation's remaining time.
const FIRST_WITHIN: Duration = Duration::from_secs(1);

/// How long to wait for connections to the replicas before using a newly fetched placement table.
const CONNECT_WITHIN: Duration = Duration::from_secs(1);

/// The maximum number of bits in a partition number.
const PARTITION_BITS_MAX: u32 = 16;

/// The placement table of a bucket, which maps each key to its replicas.
pub struct Placement {
    /// The version of the cluster map that the table comes from.
    topology_epoch: u64,
    partition_bits: u32,
    replication: usize,
    nodes: Vec<proto::PlacementNode>,
    /// Indexes into `nodes`. The replicas of partition p, in preference order, are
    /// `homes[p * replication..][..replication]`.
    homes: Vec<u32>,
    /// True if each partition's first replica is its preferred leader.
    first_leads: bool,
    fetched_at: Instant,
    /// Caches the result of `identifies` for the router.
    is_routable: OnceLock<bool>,
    /// `None` unless the cluster has given the nodes' identities.
    expires_at: Option<Instant>,
}

impl Placement {
    /// Returns the key's 64-bit position on the ring.
    ///
    /// The token is an xxh64 hash with seed 0. The input is the bucket name, a zero byte and the key. For a key in a
    /// group, the input is the bucket name, a `0x01` byte, the length of the group name as one byte, and the group
    /// name.
    #[must_use]
    pub fn token(bucket: &str, key: &[u8]) -> u64 {
        Self::token_of(&request::key(bucket, key))
    }

    fn token_of(key: &proto::Key) -> u64 {
        let mut name = request::bucket_name(&key.bucket).as_bytes().to_vec();
        if let Some(group) = &key.group {
            // The server rejects longer group names.
            let length = u8::try_from(group.len()).unwrap_or(u8::MAX);
            name.extend_from_slice(&[1, length]);
            name.extend_from_slice(group);
        } else {
            name.push(0);
            name.extend_from_slice(&key.key);
        }
        XxHash64::oneshot(0, &name)
    }

    /// Returns the node IDs of the replicas for a token, in preference order.
    pub fn homes(&self, token: u64) -> impl Iterator<Item = &str> {
        self.replica_nodes(token).map(|node| node.id.as_str())
    }

    /// Returns the version of the cluster map that the table comes from.
    #[must_use]
    pub fn topology_epoch(&self) -> u64 {
        self.topology_epoch
    }

    fn addresses(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().map(|node| node.address.as_str())
    }

    /// Returns true if each configured endpoint is the advertised address of exactly one node. Any other address may
    /// belong to a load balancer, which routing would starve of requests.
    fn identifies(&self, endpoints: &Endpoints) -> bool {
        let nodes_at = |listed: &str| self.addresses().filter(|&one| one == listed).count();
        endpoints.listed().count() > 1 && endpoints.listed().all(|listed| nodes_at(listed) == 1)
    }

    fn replica_nodes(&self, token: u64) -> impl Iterator<Item = &proto::PlacementNode> {
        self.replicas(token).map(|node| &self.nodes[node])
    }

    /// Returns the preferred leader if the call should go there.
    fn leader(&self, token: u64, route: Route) -> Option<usize> {
        let is_led = self.first_leads && route == Route::Call(Kind::Write);
        self.replicas(token).next().filter(|_| is_led)
    }

    fn replicas(&self, token: u64) -> impl Iterator<Item = usize> {
        let first = partition(token, self.partition_bits) * self.replication;
        self.homes[first..first + self.replication]
            .iter()
            .map(|&node| node as usize)
    }

    /// Fetches a table. If `listed` has the client's endpoints, the cluster decides whether it offers its members.
    pub(crate) async fn fetch(
        endpoints: &Endpoints,
        budget: Budget,
        bucket: &str,
        listed: Vec<String>,
    ) -> Result<Arc<Self>, Error> {
        let mut response = Self::request(endpoints, budget, bucket, &listed).await?;
        if !listed.is_empty() {
            let known = lock(&endpoints.members)
                .first()
                .map(|node| node.region.clone());
            if let Some(region) = known.filter(|_| offered(&response.nodes).is_empty()) {
                // The cluster has offered its members before, so one of the endpoints has probably left it.
                let near = response.nodes.iter().filter(|node| node.region == region);
                let near: Vec<_> = near.map(|node| node.address.clone()).collect();
                if !near.is_empty() {
                    response = Self::request(endpoints, budget, bucket, &near).await?;
                }
            }
            endpoints.discovery.fetched(&response);
        }
        Self::try_from(response)
            .map(Arc::new)
            .map_err(|message| Error::local(Kind::Read, Code::Internal, message))
    }

    async fn request(
        endpoints: &Endpoints,
        budget: Budget,
        bucket: &str,
        listed: &[String],
    ) -> Result<GetPlacementResponse, Error> {
        retry::run(
            Kind::Read,
            budget,
            endpoints,
            None,
            |connection, remaining, _| {
                let mut request = tonic::Request::new(GetPlacementRequest {
                    bucket: bucket.to_owned(),
                    all_regions: None,
                    endpoints: listed.to_vec(),
                });
                request.set_timeout(remaining);
                async move {
                    let mut stub = TopologyServiceClient::new(connection.transport.clone());
                    match stub.get_placement(request).await {
                        Ok(response) => Ok(response.into_inner()),
                        Err(status) => Err(retry::failure(Kind::Read, &connection, status)),
                    }
                }
            },
        )
        .await
    }
}

/// Returns the nodes that the client may connect to.
fn offered(nodes: &[proto::PlacementNode]) -> Vec<proto::PlacementNode> {
    let offered = nodes.iter().filter(|node| node.identity.is_some());
    offered.cloned().collect()
}

impl fmt::Debug for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Placement")
            .field("topology_epoch", &self.topology_epoch)
            .field("partition_bits", &self.partition_bits)
            .field("replication", &self.replication)
            .field("nodes", &self.nodes)
            .finish_non_exhaustive()
    }
}

impl TryFrom<GetPlacementResponse> for Placement {
    type Error = &'static str;

    /// Rejects an incomplete table, so that lookups can't fail.
    fn try_from(response: GetPlacementResponse) -> Result<Self, &'static str> {
        let replication = response.replication as usize;
        if !response.hash.starts_with("xxh64") {
            return Err(
                "the placement table uses a hash function that this client does not support",
            );
        }
        if response.partition_bits > PARTITION_BITS_MAX || replication == 0 {
            return Err("the placement table has an invalid partition count or replication factor");
        }
        if response.homes.len() != replication << response.partition_bits {
            return Err("the placement table is incomplete");
        }
        let known = |&node: &u32| (node as usize) < response.nodes.len();
        if !response.homes.iter().all(known) {
            return Err("the placement table refers to an unknown node");
        }
        let discovers = response.nodes.iter().any(|node| node.identity.is_some());
        Ok(Self {
            expires_at: discovers.then(|| Instant::now() + IDENTITIES_LIFETIME),
            first_leads: response.first_leads(),
            fetched_at: Instant::now(),
            topology_epoch: response.topology_epoch,
            partition_bits: response.partition_bits,
            replication,
            nodes: response.nodes,
            homes: response.homes,
            is_routable: OnceLock::new(),
        })
    }
}

/// Returns the partition number, which is the top `bits` bits of the token.
fn partition(token: u64, bits: u32) -> usize {
    let number = token.checked_shr(u64::BITS - bits).unwrap_or(0);
    usize::try_from(number).expect("a partition has at most 16 bits")
}

/// Returns a key's replicas if the client has enough calls in flight to batch them on all members. Otherwise, returns a
/// few evenly spaced members, starting at `offset`. A client that has no batches to lose prefers the replicas among those.
fn candidates(
    mut replicas: Vec<usize>,
    members: usize,
    in_flight: usize,
    listed: usize,
    offset: usize,
) -> Vec<usize> {
    if 3 * in_flight >= CALLS_MIN * members {
        return replicas;
    }
    let is_quiet = in_flight < CALLS_MIN;
    let count = members.min(if is_quiet {
        MEMBERS_WHEN_QUIET.max(listed)
    } else {
        MEMBERS_WHEN_BUSY
    });
    let few: Vec<_> = (0..count)
        .map(|at| (offset + at * members / count) % members)
        .collect();
    replicas.retain(|node| is_quiet && few.contains(node));
    if replicas.is_empty() { few } else { replicas }
}

/// What the router chooses an endpoint for.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Route {
    Call(Kind),
    Pipelined,
}

/// Routes each key to one of its replicas. Fetches a bucket's table on first use, and again when a response reports a
/// different map version.
#[derive(Default)]
pub(crate) struct Router {
    tables: Mutex<HashMap<String, Arc<Table>>>,
    /// True without direct routing. The cluster then decides whether the client connects to other nodes.
    is_optional: bool,
    /// Random, so that small clients use different members.
    offset: usize,
    /// The number of requests that found no table.
    misses: AtomicUsize,
    linearizable_writes: AtomicUsize,
}

#[derive(Default)]
struct Table {
    placement: RwLock<Option<Arc<Placement>>>,
    /// The earliest time for the next fetch. The lock is held during a fetch.
    next_fetch_at: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

impl Router {
    /// Returns a router that connects to other nodes only if the cluster permits it, and never delays a request.
    pub(crate) fn optional() -> Self {
        Self {
            is_optional: true,
            offset: rand::random_range(0..1 << 20),
            ..Self::default()
        }
    }

    /// Returns the key's first connected replica, or `None` if the caller should use any endpoint. If the bucket's
    /// placement table has not been fetched yet, waits briefly for it.
    pub(crate) async fn replica_for(
        &self,
        client: &Client,
        budget: Budget,
        key: &proto::Key,
        route: Route,
    ) -> Option<Arc<Endpoint>> {
        let endpoints = &client.inner.endpoints();
        self.forget_after_switch(endpoints);
        if self.is_optional {
            return self.member(client, endpoints, key, route);
        }
        let table = self.table(&key.bucket);
        if table.placement().is_none() {
            table.fetch(client, &key.bucket, false);
            // Limit the wait, so that an unresponsive node can't use up the operation's timeout. Without the table, the
            // request just takes an extra hop.
            let remaining = budget.deadline.saturating_duration_since(Instant::now());
            let _ = timeout(FIRST_WITHIN.min(remaining / 2), table.next_fetch_at.lock()).await;
        }
        let placement = table.placement()?;
        let token = Placement::token_of(key);
        let permitted = |index: usize| self.permitted(endpoints, &placement.nodes[index]);
        let leader = placement.leader(token, route).and_then(permitted);
        leader.filter(|one| one.may_lead()).or_else(|| {
            let mut replicas = placement.replicas(token).filter_map(permitted);
            replicas.find(|endpoint| endpoints.is_usable(endpoint))
        })
    }

    /// Forgets the tables and members of a region or a cluster that the client has left.
    fn forget_after_switch(&self, endpoints: &Endpoints) {
        let take =
            |flag: &AtomicBool| flag.load(Ordering::Relaxed) && flag.swap(false, Ordering::Relaxed);
        if take(&endpoints.regions.has_switched) || take(&endpoints.cluster.has_switched) {
            lock(&self.tables).clear();
            lock(&endpoints.members).clear();
        }
    }

    /// Fetches a bucket's table now, and returns whether the cluster offers its members.
    pub(crate) async fn refresh(&self, client: &Client, bucket: &str) -> Result<bool, Error> {
        self.forget_after_switch(&client.inner.endpoints());
        self.table(bucket)
            .load(client, bucket, self.is_optional)
            .await
    }

    /// Returns a node's endpoint, unless the client must not connect to the node.
    fn permitted(
        &self,
        endpoints: &Endpoints,
        node: &proto::PlacementNode,
    ) -> Option<Arc<Endpoint>> {
        let is_offered = !self.is_optional
            || node.identity.is_some()
            || endpoints.listed().any(|one| one == node.address);
        (is_offered && endpoints.regions.allows(&node.address))
            .then(|| endpoints.at(&node.address, node.identity))?
    }

    /// Picks among the connected candidates in round-robin order, so that a hot key doesn't load one node.
    fn member(
        &self,
        client: &Client,
        endpoints: &Endpoints,
        key: &proto::Key,
        route: Route,
    ) -> Option<Arc<Endpoint>> {
        let Some(placement) = self.known(&key.bucket).and_then(|table| table.placement()) else {
            let misses = self.misses.fetch_add(1, Ordering::Relaxed).wrapping_add(1);
            if misses.is_multiple_of(REQUESTS_PER_FETCH) {
                self.table(&key.bucket).fetch(client, &key.bucket, true);
            }
            return None;
        };
        let discovers = placement.expires_at.is_some();
        if discovers && route == Route::Pipelined {
            // A pipeline has its own connections, which are not verified.
            return None;
        }
        if !discovers
            && !*placement
                .is_routable
                .get_or_init(|| placement.identifies(endpoints))
        {
            return None;
        }
        let token = Placement::token_of(key);
        // With the replicas in a fixed order, a run of calls goes to the shards of one machine, which makes larger batches.
        let mut nodes: Vec<_> = placement.replicas(token).collect();
        nodes.sort_unstable();
        let mut is_busy = endpoints.are_busy();
        if discovers {
            let (in_flight, listed) = (
                endpoints.monitor.clock().calls as usize,
                endpoints.listed().count(),
            );
            nodes = candidates(nodes, placement.nodes.len(), in_flight, listed, self.offset);
            is_busy |= client.inner.batching && in_flight + 1 >= CALLS_MIN;
        }
        let permitted = |index: usize| self.permitted(endpoints, &placement.nodes[index]);
        placement
            .leader(token, route)
            .filter(|index| nodes.contains(index))
            .and_then(permitted)
            .filter(|one| one.may_lead())
            .or_else(|| endpoints.next_among(nodes.into_iter().filter_map(permitted), is_busy))
    }

    /// Keeps a linearizable bucket's table fresh. A transaction reports no map version, and leaders can change without
    /// a new one.
    pub(crate) fn wrote_linearizable(&self, client: &Client, bucket: &str) {
        if self.linearizable_writes.fetch_add(1, Ordering::Relaxed) < LINEARIZABLE_WRITES_MIN - 1 {
            return;
        }
        let table = self.table(bucket);
        if table
            .placement()
            .is_none_or(|it| it.fetched_at.elapsed() > IDENTITIES_LIFETIME)
        {
            table.fetch(client, bucket, self.is_optional);
        }
    }

    /// Fetches the bucket's table again if a response reports a different map version, or if the table has expired.
    pub(crate) fn layout_seen(&self, client: &Client, bucket: &str, topology_epoch: u64) {
        let is_other = |placement: Arc<Placement>| {
            placement.topology_epoch != topology_epoch
                || placement.expires_at.is_some_and(|at| at < Instant::now())
        };
        if let Some(table) = self.known(bucket)
            && table.placement().is_some_and(is_other)
        {
            table.fetch(client, bucket, self.is_optional);
        }
    }

    /// Returns the addresses of the nodes in all tables.
    fn addresses(&self) -> HashSet<String> {
        let tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        let placements = tables.values().filter_map(|table| table.placement());
        placements
            .flat_map(|one| one.addresses().map(str::to_owned).collect::<Vec<_>>())
            .collect()
    }

    fn known(&self, bucket: &str) -> Option<Arc<Table>> {
        let tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        tables.get(bucket).cloned()
    }

    fn table(&self, bucket: &str) -> Arc<Table> {
        let mut tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(table) = tables.get(bucket) {
            return Arc::clone(table);
        }
        Arc::clone(tables.entry(bucket.to_owned()).or_default())
    }
}

impl Table {
    fn placement(&self) -> Option<Arc<Placement>> {
        let placement = self.placement.read();
        placement.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Fetches the table in the background, unless a fetch is in progress or was tried recently. Failures are ignored,
    /// because a missing or stale table only costs an extra hop.
    fn fetch(self: &Arc<Self>, client: &Client, bucket: &str, is_optional: bool) {
        let Ok(mut next_fetch_at) = Arc::clone(&self.next_fetch_at).try_lock_owned() else {
            return;
        };
        let now = Instant::now();
        if next_fetch_at.is_some_and(|at| now < at) {
            return;
        }
        *next_fetch_at = Some(now + REFRESH_MIN);
        let table = Arc::clone(self);
        let (client, bucket) = (client.clone(), bucket.to_owned());
        tokio::spawn(async move {
            if table.load(&client, &bucket, is_optional).await.is_err() && is_optional {
                *next_fetch_at = Some(now + FAILED_FETCH_PAUSE);
            }
            drop(next_fetch_at);
        });
    }

    /// Returns whether the cluster offers its members.
    async fn load(&self, client: &Client, bucket: &str, is_optional: bool) -> Result<bool, Error> {
        let endpoints = &client.inner.endpoints();
        let listed = endpoints.listed().filter(|_| is_optional);
        let listed = listed.map(str::to_owned).collect();
        let placement = Placement::fetch(endpoints, client.inner.budget(), bucket, listed).await?;
        endpoints.regions.learn(&placement.nodes);
        if !is_optional {
            let nodes = placement.nodes.iter();
            let all: Vec<_> = nodes
                .filter_map(|node| endpoints.at(&node.address, node.identity))
                .collect();
            endpoints.connect_to(&all, CONNECT_WITHIN).await;
        }
        let members = offered(&placement.nodes);
        let has_members = !members.is_empty();
        *lock(&endpoints.members) = members;
        let place = self.placement.write();
        *place.unwrap_or_else(PoisonError::into_inner) = Some(placement);
        if let Some(router) = &endpoints.router {
            endpoints.retain(&router.addresses());
        }
        Ok(has_members)
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD as BASE64;

    use super::*;

    fn table(partition_bits: u32, replication: u32, homes: Vec<u32>) -> GetPlacementResponse {
        let node = |id: &str| proto::PlacementNode {
            region: None,
            identity: None,
            id: id.to_owned(),
            address: format!("{id}:7400"),
        };
        GetPlacementResponse {
            topology_epoch: 1,
            hash: "xxh64".to_owned(),
            partition_bits,
            replication,
            nodes: vec![node("n1"), node("n2"), node("n3")],
            homes,
            ..GetPlacementResponse::default()
        }
    }

    #[test]
    fn tokens_and_partitions_match_the_golden_vectors() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../test/golden/key-tokens.json"
        );
        let golden: serde_json::Value =
            serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
        let vectors = golden["vectors"].as_array().unwrap();
        assert_eq!(vectors.len(), 1000);
        for vector in vectors {
            let key = BASE64.decode(vector["key"].as_str().unwrap()).unwrap();
            let token = Placement::token(vector["bucket"].as_str().unwrap(), &key);
            assert_eq!(format!("{token:016x}"), vector["token"].as_str().unwrap());
            assert_eq!(partition(token, 12), vector["partition"]);
        }
    }

    #[test]
    fn top_bits_of_the_token_select_the_replicas() {
        let placement = Placement::try_from(table(1, 2, vec![0, 1, 2, 0])).unwrap();
        let homes = |token| placement.homes(token).collect::<Vec<_>>();
        assert_eq!(homes(0), ["n1", "n2"]);
        assert_eq!(homes(u64::MAX >> 1), ["n1", "n2"]);
        assert_eq!(homes(1 << 63), ["n3", "n1"]);
        let whole = Placement::try_from(table(0, 1, vec![1])).unwrap();
        assert_eq!(whole.homes(u64::MAX).collect::<Vec<_>>(), ["n2"]);
    }

    #[test]
    fn small_clients_use_few_members() {
        let of = |replicas: &[usize], members, in_flight| {
            candidates(replicas.to_vec(), members, in_flight, 3, 1)
        };
        assert_eq!(of(&[0, 3, 8], 12, 7), [1, 4, 7, 10]);
        assert_eq!(of(&[0, 4, 8], 12, 7), [4]);
        assert_eq!(of(&[0, 2], 6, 15), [1, 2, 3, 4, 5, 0]);
        assert_eq!(of(&[0, 2], 6, 16), [0, 2]);
        assert_eq!(of(&[], 256, 100).len(), 16);
    }

    #[test]
    fn rejects_an_invalid_table() {
        for broken in [
            table(1, 2, vec![0, 1, 2]),
            table(1, 2, vec![0, 1, 2, 3]),
            table(17, 1, vec![0; 1 << 17]),
            table(1, 0, vec![]),
        ] {
            assert!(Placement::try_from(broken).is_err());
        }
        let mut unknown = table(0, 1, vec![0]);
        unknown.hash = "murmur3".to_owned();
        assert!(Placement::try_from(unknown).is_err());
    }
}
