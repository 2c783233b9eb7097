//! Follows the cluster's members while the client has a watch or a lock. Such a client may make no other calls, so it
//! would otherwise lose a cluster whose nodes are all replaced.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tonic::Streaming;

use crate::Client;
use crate::batcher_stream::lock;
use crate::connection::MESSAGE_BYTES_MAX;
use crate::endpoints::Endpoints;
use crate::error::Kind;
use crate::proto::topology_service_client::TopologyServiceClient;
use crate::proto::{WatchTopologyRequest, WatchTopologyResponse};
use crate::retry::Attempts;
use crate::stream_pool::Reservation;

/// The delay before the first request, and the minimum delay between requests.
const PAUSE: Duration = Duration::from_secs(1);
const REFRESH: Duration = Duration::from_secs(30);
const REFRESH_WITHOUT_MEMBERS: Duration = Duration::from_secs(60);

/// The watches and locks that last, and the task that follows the members for them.
#[derive(Default)]
pub(crate) struct Followers {
    /// The number of followers in each bucket. The client may lack permission to ask about any other bucket.
    buckets: BTreeMap<String, usize>,
    task: Option<AbortHandle>,
}

/// Keeps the client following the members until it is dropped.
pub(crate) struct Following {
    followers: Arc<Mutex<Followers>>,
    bucket: String,
}

impl Following {
    pub(crate) fn start(client: &Client, place: &str) -> Self {
        let (bucket, _) = crate::request::split_place(place.to_owned());
        let endpoints = client.inner.endpoints();
        let mut followers = lock(&endpoints.followers);
        *followers.buckets.entry(bucket.clone()).or_default() += 1;
        if followers.task.is_none() && endpoints.router.is_some() {
            followers.task = Some(tokio::spawn(follow(client.clone())).abort_handle());
        }
        Self {
            followers: Arc::clone(&endpoints.followers),
            bucket,
        }
    }
}

impl Drop for Following {
    fn drop(&mut self) {
        let mut followers = lock(&self.followers);
        followers.buckets.retain(|bucket, count| {
            *count -= usize::from(*bucket == self.bucket);
            *count > 0
        });
        if followers.buckets.is_empty()
            && let Some(task) = followers.task.take()
        {
            task.abort();
        }
    }
}

type Changes = (Streaming<WatchTopologyResponse>, Reservation);

async fn follow(client: Client) {
    let endpoints = &client.inner.endpoints();
    let mut changes = None;
    loop {
        sleep(PAUSE).await;
        let bucket = lock(&endpoints.followers).buckets.keys().next().cloned();
        let (Some(router), Some(bucket)) = (&endpoints.router, bucket) else {
            return;
        };
        match router.refresh(&client, &bucket).await {
            Ok(true) => wait_for_change(&client, endpoints, &mut changes).await,
            Err(error) if error.is_temporary() => {}
            Ok(false) | Err(_) => {
                changes = None;
                sleep(REFRESH_WITHOUT_MEMBERS).await;
            }
        }
    }
}

/// Returns after the next message about the topology, after an interruption, or when a refresh is due.
async fn wait_for_change(client: &Client, endpoints: &Endpoints, changes: &mut Option<Changes>) {
    let due = Instant::now() + REFRESH;
    let next = async {
        if changes.is_none() {
            *changes = open(client, endpoints, due).await;
        }
        let (stream, _) = changes.as_mut()?;
        stream.message().await.ok()?
    };
    if matches!(timeout_at(due, next).await, Ok(None)) {
        *changes = None;
    }
}

async fn open(client: &Client, endpoints: &Endpoints, due: Instant) -> Option<Changes> {
    let mut attempts = Attempts::new(Kind::Read, client.inner.budget());
    let connection = attempts.connection(endpoints, None).await.ok()?;
    let reservation = connection.endpoint.pool.reserve().await.ok()?;
    let mut stub = TopologyServiceClient::new(reservation.transport.clone())
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    match stub.watch_topology(WatchTopologyRequest::default()).await {
        Ok(response) => Some((response.into_inner(), reservation)),
        Err(status) => {
            if !crate::retry::failure(Kind::Read, &connection, status).is_temporary() {
                sleep_until(due).await;
            }
            None
        }
    }
}
