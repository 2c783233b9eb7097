//! The connections that carry watches, scans and pipelines.
//!
//! A node allows 100 concurrent calls per connection by default, and further calls wait. Long-lived streams therefore
//! have their own connections, so that they can't delay other calls.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};

use crate::connection::{Authorization, STREAM_WINDOW_BYTES, Transport};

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
type Shared = Arc<OnceCell<Result<Channel, Status>>>;

struct Pooled {
    shared: Shared,
    used_at: Instant,
}

impl Pooled {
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
        let connect = || async {
            let connected = self.target.connect().await;
            connected.map_err(|error| Status::from_error(Box::new(error)))
        };
        let channel = shared.get_or_init(connect).await.clone()?;
        Ok(Reservation {
            transport: InterceptedService::new(channel, self.authorization.clone()),
            _shared: shared,
        })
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
        connections.retain(|one| !matches!(one.shared.get(), Some(Err(_))));
        let used_at = Instant::now();
        let mut all = connections.iter_mut();
        if let Some(one) = all.find(|one| one.streams() < STREAMS_MAX as usize) {
            one.used_at = used_at;
            return Arc::clone(&one.shared);
        }
        let shared = Shared::default();
        connections.push(Pooled {
            shared: Arc::clone(&shared),
            used_at,
        });
        shared
    }

    fn connections(&self) -> MutexGuard<'_, Vec<Pooled>> {
        self.connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}
