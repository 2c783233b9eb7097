//! Watches of a key, a range, a group or a bucket.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_core::Stream;
use tonic::{Status, Streaming};

use crate::connection::{MESSAGE_BYTES_MAX, Transport};
use crate::proto::watch_request::Target;
use crate::proto::watch_service_client::WatchServiceClient;
use crate::proto::{WatchRequest, WatchResponse};
use crate::resumed::{Items, Resumable};
use crate::trace::Trace;
use crate::{Client, Entry, Error, listing, proto, request};

/// An event from a watch.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "nearly all events are changes")]
pub enum WatchEvent {
    /// A key changed. The entry has its new state, including siblings, or `Absent` if it was deleted. A watch may skip
    /// intermediate states or deliver a state twice.
    Changed(Entry),
    /// The watch may have missed changes.
    ///
    /// With [`Watch::include_current`], the watch then redelivers every existing key, followed by `Synced`. Any key
    /// that was not redelivered no longer exists. Without that option, wait for `Synced` and then read the keys again.
    Gap,
    /// The watch has caught up. This event is sent once after the watch starts and once after every gap. Every write
    /// made before this event is either delivered by the watch or visible to a `QUORUM` read.
    Synced,
}

/// A watch that has not started yet. Created by [`Client::watch`].
#[derive(Clone)]
#[must_use = "a watch does nothing until its events are polled"]
pub struct Watch {
    client: Client,
    bucket: String,
    request: WatchRequest,
    has_started: bool,
    /// True if the events have no room for the group of a key.
    rejects_groups: bool,
}

impl Client {
    /// Streams the changes that any client makes to a key, a range, a group or a bucket.
    ///
    /// The watch fails if no node accepts it within [`ClientBuilder::timeout`](crate::ClientBuilder::timeout). Once it
    /// has started, it reconnects until you drop it, and only an error that a read wouldn't retry ends it. See
    /// [`WatchEvents::on_connection_change`].
    ///
    /// ```no_run
    /// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
    /// use kindred_client::WatchEvent;
    ///
    /// let mut orders = client.watch("default").prefix("order/").events();
    /// while let Some(event) = orders.next().await {
    ///     match event? {
    ///         WatchEvent::Changed(order) => println!("{:?} is now {:?}", order.key, order.state),
    ///         WatchEvent::Gap => println!("changes may be missing: scan again after Synced"),
    ///         WatchEvent::Synced => println!("in sync"),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn watch(&self, bucket: impl Into<String>) -> Watch {
        let watch = Watch {
            client: self.clone(),
            bucket: bucket.into(),
            request: WatchRequest::default(),
            has_started: false,
            rejects_groups: false,
        };
        watch.prefix("")
    }
}

impl Watch {
    /// Watches a single key instead of a range.
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        let key = request::key(&self.bucket, key);
        self.request.target = Some(Target::Key(key));
        self
    }

    /// Limits the watch to keys with this prefix.
    pub fn prefix(self, prefix: impl AsRef<[u8]>) -> Self {
        let prefix = Bytes::copy_from_slice(prefix.as_ref());
        self.range(|range| range.prefix = prefix)
    }

    /// Limits the watch to keys at or after `key` in byte order.
    pub fn start(self, key: impl AsRef<[u8]>) -> Self {
        let start = Bytes::copy_from_slice(key.as_ref());
        self.range(|range| range.start = start)
    }

    /// Limits the watch to keys before `key` in byte order.
    pub fn end(self, key: impl AsRef<[u8]>) -> Self {
        let end = Bytes::copy_from_slice(key.as_ref());
        self.range(|range| range.end = end)
    }

    /// Leaves out the keys in a bucket's groups, as any prefix or bound does.
    pub fn ungrouped(self) -> Self {
        self.range(|range| _ = range.group.get_or_insert_default())
    }

    /// Delivers the current state of the keys first, and again after every gap.
    pub fn include_current(mut self) -> Self {
        self.request.include_current = true;
        self
    }

    /// Reports a key as absent as soon as it or its lease expires. This implies
    /// [`include_current`](Self::include_current), and the watch can report a gap when it reconnects.
    pub fn report_expiry(mut self) -> Self {
        self.request.report_expiry = Some(true);
        self.include_current()
    }

    /// Omits each value's data from the events.
    pub fn omit_data(mut self) -> Self {
        self.request.omit_data = true;
        self
    }

    /// Sets the level of the reads that [`WatchEvent::Synced`] refers to. It matters only in a cluster with regions. The
    /// default is the bucket's read level.
    pub fn consistency(mut self, level: proto::ConsistencyLevel) -> Self {
        self.request.consistency = Some(level.into());
        self
    }

    /// Resumes an earlier watch of the same keys instead of starting from now. See [`WatchEvents::resume_token`].
    pub fn resume(mut self, token: impl Into<Bytes>) -> Self {
        self.request.resume_token = token.into();
        self
    }

    /// Returns the events. The watch starts when they are first polled.
    pub fn events(self) -> WatchEvents {
        WatchEvents {
            begun_at: self.request.resume_token.clone(),
            items: self.items(split),
        }
    }

    pub(crate) fn items<T>(
        self,
        split: fn(&mut WatchResponse) -> Vec<T>,
    ) -> Items<WatchResponse, T> {
        Items::of(self.client.clone(), self, split)
    }

    pub(crate) fn rejecting_groups(mut self) -> Self {
        self.rejects_groups = true;
        self
    }

    /// Makes the watch wait for a node without a time limit, because it replaces one that has started.
    pub(crate) fn mark_started(&mut self) {
        self.has_started = true;
    }

    fn range(mut self, change: impl FnOnce(&mut proto::KeyRange)) -> Self {
        let mut range = match self.request.target.take() {
            Some(Target::Range(range)) => range,
            _ => request::key_range(self.bucket.clone()),
        };
        change(&mut range);
        self.request.target = Some(Target::Range(range));
        self
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Watch").field(&self.request).finish()
    }
}

fn split(message: &mut WatchResponse) -> Vec<WatchEvent> {
    let changes = std::mem::take(&mut message.changes).into_iter();
    let gap = message.gap.then_some(WatchEvent::Gap);
    let synced = message.synced.then_some(WatchEvent::Synced);
    gap.into_iter()
        .chain(changes.map(|change| {
            WatchEvent::Changed(Entry {
                replayed: change.replayed,
                ..Entry::of(change.key, change.state)
            })
        }))
        .chain(synced)
        .collect()
}

impl Resumable for Watch {
    type Message = WatchResponse;

    // Clients with one watch each must not all use the same node.
    const CONNECT_WAIT: Duration = Duration::from_millis(100);

    // A node sends a heartbeat every 10 seconds.
    const SILENCE_MAX: Duration = Duration::from_secs(30);

    fn watched_bucket(&self) -> Option<&str> {
        Some(&self.bucket)
    }

    fn is_lasting(&self) -> bool {
        self.has_started
    }

    async fn check(&self, message: &WatchResponse) -> Result<(), Error> {
        match &self.request.target {
            Some(Target::Range(range)) if self.rejects_groups => {
                let keys = message.changes.iter().map(|change| change.key.as_ref());
                listing::reject_groups(&self.client, range, keys.collect()).await
            }
            _ => Ok(()),
        }
    }

    async fn open(
        &self,
        transport: Transport,
        trace: &Trace,
    ) -> Result<Streaming<WatchResponse>, Status> {
        let mut stub =
            WatchServiceClient::new(transport).max_decoding_message_size(MESSAGE_BYTES_MAX);
        Ok(stub
            .watch(trace.request(self.request.clone()))
            .await?
            .into_inner())
    }

    fn advance(&mut self, message: &WatchResponse) -> bool {
        self.request.resume_token = message.resume_token.clone();
        self.mark_started();
        true
    }
}

/// A [`Stream`] of watch events that ends only after an error. Dropping it ends the watch.
#[must_use = "a watch does nothing until its events are polled"]
pub struct WatchEvents {
    items: Items<WatchResponse, WatchEvent>,
    begun_at: Bytes,
}

impl WatchEvents {
    /// Returns the next event. Returns `None` only after an error.
    pub async fn next(&mut self) -> Option<Result<WatchEvent, Error>> {
        poll_fn(|task| Pin::new(&mut *self).poll_next(task)).await
    }

    /// Sets a function that receives the error when the watch loses its node, and `None` when it has one again. The
    /// function runs while you wait for an event, and must not block.
    pub fn on_connection_change(
        self,
        listener: impl Fn(Option<&Error>) + Send + Sync + 'static,
    ) -> Self {
        self.items.link().set_listener(listener);
        self
    }

    /// Returns when the watch lost its node, or `None` if it is connected. It changes only while you wait for an event.
    #[must_use]
    pub fn disconnected_since(&self) -> Option<SystemTime> {
        self.items.link().disconnected_since()
    }

    /// Returns a token for [`Watch::resume`] that works on any node.
    ///
    /// The token does not cover the event returned by the latest call to `next`, so the resumed watch may repeat that
    /// event and other recent ones.
    #[must_use]
    pub fn resume_token(&self) -> &Bytes {
        let used = self.items.used.as_ref();
        used.map_or(&self.begun_at, |message| &message.resume_token)
    }

    /// Returns the time up to which the watch is complete, or `None` if the server has not reported one yet.
    ///
    /// The watch has delivered every write that any replica accepted between the start of the watch and that time. The
    /// time is usually 10 to 20 seconds in the past.
    #[must_use]
    pub fn complete_until(&self) -> Option<SystemTime> {
        self.items.used.as_ref()?.complete_until?.try_into().ok()
    }
}

impl Stream for WatchEvents {
    type Item = Result<WatchEvent, Error>;

    fn poll_next(mut self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        self.items.poll_next(task)
    }
}

impl fmt::Debug for WatchEvents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WatchEvents").finish_non_exhaustive()
    }
}
