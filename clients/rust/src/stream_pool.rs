//! The connections that carry watches, scans and pipelines.
//!
//! A node allows 100 concurrent calls per connection by default, and further calls wait. Long-lived streams therefore
//! have their own connections, so that they can't delay other calls.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};

use crate::connection::{Authorization, STREAM_WINDOW_BYTES, Transport};
use crate::socket;

/// The maximum number of streams per connection. The margin covers streams that the node has not finished closing.
const STREAMS_MAX: u32 = 90;

/// How long an idle connection stays open, so that a series of short scans doesn't connect for each scan.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// The stream connections to one endpoint.
pub(crate) struct StreamPool {
    target: Endpoint,
    authorization: Authorization,
    connections: Mutex<Vec<Pooled>>,
}

/// A connection, or the reason that it could not be opened. Each stream holds one reference, and so does the pool.
type Shared = Arc<watch::Receiver<Option<Result<Channel, Status>>>>;

struct Pooled {
    shared: Shared,
    used_at: Instant,
}

impl Pooled {
    fn has_failed(&self) -> bool {
        let has_ended = self.shared.has_changed().is_err();
        self.shared
            .borrow()
            .as_ref()
            .map_or(has_ended, Result::is_err)
    }

    fn streams(&self) -> usize {
        Arc::strong_count(&self.shared) - 1
    }
}

/// Reserves room for one stream on a connection. Keep it until the stream ends.
pub(crate) struct Reservation {
    pub(crate) transport: Transport,
    _shared: Shared,
}

impl StreamPool {
    pub(crate) fn new(target: Endpoint, authorization: Authorization) -> Self {
        Self {
            // With a smaller window, a few streams that the application isn't reading would stall all the others.
            target: target.initial_connection_window_size(STREAMS_MAX * STREAM_WINDOW_BYTES),
            authorization,
            connections: Mutex::default(),
        }
    }

    /// Reserves room for a stream, and opens another connection if the existing ones are full.
    pub(crate) async fn reserve(&self) -> Result<Reservation, Status> {
        let shared = self.with_room();
        let mut result = watch::Receiver::clone(&shared);
        let ended = result
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|one| one.clone());
        let channel = ended
            .unwrap_or_else(|| Err(Status::unavailable("the connection attempt was canceled")))?;
        Ok(Reservation {
            transport: InterceptedService::new(channel, self.authorization.clone()),
            _shared: shared,
        })
    }

    /// Starts to connect, unless a connection has room.
    pub(crate) fn prepare(&self) {
        self.with_room();
    }

    /// Returns the number of streams that are open or opening.
    pub(crate) fn streams(&self) -> usize {
        self.connections().iter().map(Pooled::streams).sum()
    }

    /// Makes later streams use new connections. Each old connection closes when its last stream ends.
    pub(crate) fn clear(&self) {
        self.connections().clear();
    }

    /// Closes idle connections until the task is aborted.
    pub(crate) async fn close_idle(&self) {
        loop {
            sleep(IDLE_MAX).await;
            self.connections()
                .retain(|one| one.streams() > 0 || one.used_at.elapsed() < IDLE_MAX);
        }
    }

    fn with_room(&self) -> Shared {
        let mut connections = self.connections();
        connections.retain(|one| !one.has_failed());
        let used_at = Instant::now();
        let mut all = connections.iter_mut();
        if let Some(one) = all.find(|one| one.streams() < STREAMS_MAX as usize) {
            one.used_at = used_at;
            return Arc::clone(&one.shared);
        }
        let shared = self.connect();
        connections.push(Pooled {
            shared: Arc::clone(&shared),
            used_at,
        });
        shared
    }

    /// Connects in the background, so that a caller that times out doesn't make a slow name lookup start over.
    fn connect(&self) -> Shared {
        let (target, (sender, receiver)) = (self.target.clone(), watch::channel(None));
        tokio::spawn(async move {
            tokio::select! {
                () = sender.closed() => {}
                connected = target.connect_with_connector(tower::service_fn(socket::open)) => {
                    let result = connected.map_err(|error| Status::from_error(Box::new(error)));
                    sender.send_replace(Some(result));
                }
            }
        });
        Arc::new(receiver)
    }

    fn connections(&self) -> MutexGuard<'_, Vec<Pooled>> {
        self.connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn keeps_connecting_after_its_caller_has_given_up() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://localhost:{}", listener.local_addr().unwrap().port());
        let pool = StreamPool::new(
            Endpoint::from_shared(url).unwrap(),
            Authorization::new(None),
        );
        tokio::select! {
            biased;
            _ = pool.reserve() => {}
            () = std::future::ready(()) => {}
        }
        let accepted = tokio::time::timeout(Duration::from_secs(60), listener.accept());
        accepted.await.unwrap().unwrap();
    }
}
