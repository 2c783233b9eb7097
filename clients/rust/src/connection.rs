use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::backoff::Backoff;
use crate::batcher::Batcher;
use crate::call_window::CallWindow;
use crate::cluster_choice::{CLUSTER_HEADER, ClusterChoice};
use crate::ejection_policy::Health;
use crate::proto::ProbeRequest;
use crate::proto::key_value_service_client::KeyValueServiceClient;
use crate::proto::probe_service_client::ProbeServiceClient;
use crate::socket;
use crate::stream_pool::StreamPool;

/// A connection to one endpoint that sends the client's token with each call. It works with any generated stub.
pub type Transport = InterceptedService<Channel, Authorization>;

pub(crate) type Stub = KeyValueServiceClient<Transport>;

/// The size of the largest protobuf message. Replicas never reject a merge, so a lower limit could make a key unreadable.
pub(crate) const MESSAGE_BYTES_MAX: usize = (1 << 31) - 1;

/// The flow control window of a stream. It is large enough for the responses to a full pipeline.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 1024 * 1024;

/// The minimum delay between connection attempts, even if an operation is waiting.
const RECONNECT_MIN: Duration = Duration::from_millis(25);
const RECONNECT_MAX: Duration = Duration::from_secs(5);

/// A connection that stays up this long is considered healthy. When a healthy connection closes, the client reconnects
/// without backoff.
const STABLE_AFTER: Duration = Duration::from_secs(1);

/// Supplies the client's token for each call.
pub(crate) type TokenSource = Arc<dyn Fn() -> String + Send + Sync>;

/// The value of the `authorization` header.
pub(crate) type Token = Option<MetadataValue<Ascii>>;

/// A request extension that replaces the client's current token.
#[derive(Clone)]
pub(crate) struct FixedToken(pub(crate) Token);

/// Adds the client's token to the metadata of each call.
#[derive(Clone)]
pub struct Authorization {
    token: Option<TokenSource>,
    /// The identity of the node that the calls are meant for, or 0. Any other node rejects them.
    identity: Arc<AtomicU64>,
    pub(crate) cluster: Arc<ClusterChoice>,
}

impl Authorization {
    pub(crate) fn new(token: Option<TokenSource>) -> Self {
        Self {
            token,
            identity: Arc::default(),
            cluster: Arc::default(),
        }
    }

    /// Returns a copy whose calls name their node, because the connections for streams are not verified.
    pub(crate) fn for_node(&self, identity: Arc<AtomicU64>) -> Self {
        Self {
            identity,
            ..self.clone()
        }
    }

    /// Returns the current value of the `authorization` header.
    pub(crate) fn value(&self) -> Result<Token, Status> {
        let Some(token) = &self.token else {
            return Ok(None);
        };
        let mut value = MetadataValue::try_from(format!("Bearer {}", token()))
            .map_err(|_| Status::unauthenticated("the token is not plain ASCII"))?;
        value.set_sensitive(true);
        Ok(Some(value))
    }
}

impl std::fmt::Debug for Authorization {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Omit the token, because it is a secret.
        f.debug_struct("Authorization").finish_non_exhaustive()
    }
}

impl Interceptor for Authorization {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let token = match request.extensions_mut().remove() {
            Some(FixedToken(token)) => token,
            None => self.value()?,
        };
        if let Some(value) = token {
            request.metadata_mut().insert("authorization", value);
        }
        let identity = self.identity.load(Ordering::Relaxed);
        if identity != 0 {
            let metadata = request.metadata_mut();
            metadata.insert("kindred-identity", identity.into());
        }
        if let Some(uid) = self.cluster.header() {
            request.metadata_mut().insert(CLUSTER_HEADER, uid);
        }
        Ok(request)
    }
}

pub(crate) fn stub(transport: Transport) -> Stub {
    KeyValueServiceClient::new(transport).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// A connection that was usable when it was chosen.
#[derive(Clone)]
pub(crate) struct Connection {
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) transport: Transport,
    generation: u64,
}

impl Connection {
    pub(crate) fn stub(&self) -> Stub {
        stub(self.transport.clone())
    }

    pub(crate) fn address(&self) -> &str {
        &self.endpoint.address
    }

    /// Marks the connection as broken. The endpoint is skipped until it reconnects.
    pub(crate) fn broke(&self) {
        self.endpoint.broke(self.generation);
    }
}

/// An address and its connection, which a background task maintains.
///
/// A tonic channel reconnects only when a call needs it, and doesn't report whether it is connected. This type
/// therefore connects and reconnects explicitly.
pub(crate) struct Endpoint {
    pub(crate) address: String,
    pub(crate) target: tonic::transport::Endpoint,
    pub(crate) pool: StreamPool,
    /// Carries the renewals and releases of locks, so that they never wait behind other calls.
    pub(crate) leases: StreamPool,
    pub(crate) batcher: Batcher,
    pub(crate) large_calls: CallWindow,
    /// The identity that a discovered node must report, or 0 if the endpoint needs no verification.
    pub(crate) expected: Arc<AtomicU64>,
    /// The bytes that have arrived on the connection since the monitor's last tick.
    pub(crate) received: Arc<AtomicUsize>,
    pub(crate) cluster: Arc<ClusterChoice>,
    health: Mutex<Health>,
    state: Mutex<State>,
    /// Signals that an operation is waiting for this endpoint, which cuts the backoff short.
    wanted: Notify,
    broken: Notify,
    changed: Arc<watch::Sender<()>>,
}

#[derive(Default)]
struct State {
    transport: Option<Transport>,
    /// Present if the transport is verified. It dangles once the transport's only socket has closed.
    socket: Option<Weak<()>>,
    /// Increases with each new connection, so that a late error from an old connection doesn't close the current one.
    generation: u64,
    failures: u64,
    last_failure: Option<String>,
}

impl Endpoint {
    pub(crate) fn new(
        address: String,
        target: tonic::transport::Endpoint,
        authorization: &Authorization,
        changed: Arc<watch::Sender<()>>,
        expected: Arc<AtomicU64>,
    ) -> Self {
        let for_streams = authorization.for_node(Arc::clone(&expected));
        Self {
            address,
            pool: StreamPool::new(target.clone(), for_streams.clone()),
            leases: StreamPool::new(target.clone(), for_streams),
            target,
            batcher: Batcher::new(authorization.clone()),
            large_calls: CallWindow::for_large_calls(),
            expected,
            received: Arc::default(),
            cluster: Arc::clone(&authorization.cluster),
            health: Mutex::default(),
            state: Mutex::default(),
            wanted: Notify::new(),
            broken: Notify::new(),
            changed,
        }
    }

    /// Keeps the endpoint connected until the task is aborted.
    pub(crate) async fn keep_connected(
        &self,
        authorization: Authorization,
        on_connected: impl Fn(),
    ) {
        let mut backoff = Backoff::new(RECONNECT_MIN, RECONNECT_MAX);
        loop {
            match self.connect(&self.target).await {
                Ok((channel, socket)) => {
                    let connected_at = Instant::now();
                    on_connected();
                    self.update(|state| {
                        state.transport =
                            Some(InterceptedService::new(channel, authorization.clone()));
                        state.socket = socket;
                        state.generation += 1;
                        state.last_failure = None;
                    });
                    self.broken.notified().await;
                    if connected_at.elapsed() >= STABLE_AFTER {
                        backoff.reset();
                        continue;
                    }
                    // An endpoint that accepts connections and quickly closes them is treated as down.
                }
                Err(cause) => self.update(|state| {
                    state.failures += 1;
                    state.last_failure = Some(cause);
                }),
            }
            let next = Instant::now() + backoff.next_delay();
            sleep(RECONNECT_MIN).await;
            tokio::select! {
                () = sleep_until(next) => {}
                () = self.wanted.notified() => {}
            }
        }
    }

    /// An advertised address can lead to another node or cluster. A channel reconnects silently, so a verified channel
    /// gets only one socket. When that has closed, the next use of the endpoint makes it connect and verify again.
    async fn connect(
        &self,
        target: &tonic::transport::Endpoint,
    ) -> Result<(Channel, Option<Weak<()>>), String> {
        let (is_verified, received) = (self.needs_verification(), Arc::clone(&self.received));
        let open = Arc::new(());
        let socket = Arc::downgrade(&open);
        let mut open = Some(open);
        let connector = tower::service_fn(move |uri| {
            let guard = if is_verified {
                open.take()
            } else {
                open.clone()
            };
            let opening =
                guard.map(|guard| socket::open_counted(uri, Arc::clone(&received), guard));
            async move { opening.ok_or("the verified connection has closed")?.await }
        });
        let connected = target.connect_with_connector(connector).await;
        let channel = connected.map_err(|error| innermost(&error))?;
        if !is_verified {
            return Ok((channel, None));
        }
        let probed = ProbeServiceClient::new(channel.clone())
            .probe(ProbeRequest::default())
            .await;
        let response = probed.map_err(|status| crate::status::innermost(&status))?;
        if response.into_inner().identity != Some(self.expected.load(Ordering::Relaxed)) {
            return Err("the address leads to another node or cluster".to_owned());
        }
        Ok((channel, Some(socket)))
    }

    fn needs_verification(&self) -> bool {
        self.expected.load(Ordering::Relaxed) != 0
    }

    pub(crate) fn is_verified(&self) -> bool {
        !self.needs_verification() || self.state().transport.is_some()
    }

    pub(crate) fn connection(self: &Arc<Self>) -> Option<Connection> {
        let state = self.state();
        Some(Connection {
            endpoint: Arc::clone(self),
            transport: state.transport.clone()?,
            generation: state.generation,
        })
    }

    pub(crate) fn health(&self) -> std::sync::MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_ejected(&self) -> bool {
        self.health().is_ejected
    }

    /// Returns true if the endpoint is connected and not ejected.
    pub(crate) fn is_usable(&self) -> bool {
        !self.is_ejected() && self.state().transport.is_some()
    }

    /// Works like [`Self::is_usable`] for a leader, which may be ejected for being busy.
    pub(crate) fn may_lead(&self) -> bool {
        self.health().may_lead() && self.state().transport.is_some()
    }

    /// Returns the number of failed connection attempts so far.
    pub(crate) fn failures(&self) -> u64 {
        self.state().failures
    }

    pub(crate) fn last_failure(&self) -> Option<String> {
        self.state().last_failure.clone()
    }

    pub(crate) fn connect_now(&self) {
        self.wanted.notify_one();
    }

    fn broke(&self, generation: u64) {
        self.update(|state| {
            if state.generation == generation && state.transport.take().is_some() {
                self.pool.clear();
                self.leases.clear();
                self.broken.notify_one();
            }
        });
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.changed.send_replace(());
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        // No code can panic partway through updating the state, so it is safe to ignore a poisoned mutex.
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let closed = state.socket.take_if(|socket| socket.strong_count() == 0);
        if closed.is_some() && state.transport.take().is_some() {
            self.broken.notify_one();
        }
        state
    }
}

pub(crate) fn innermost(error: &tonic::transport::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sends_the_token_with_each_call_and_hides_it_from_debug() {
        let mut authorization = Authorization::new(Some(Arc::new(|| "secret".to_owned())));
        let request = authorization.call(Request::new(())).unwrap();
        assert_eq!(
            request.metadata().get("authorization").unwrap(),
            "Bearer secret"
        );
        assert!(!format!("{authorization:?}").contains("secret"));
    }
}
