//! Scans and watches of a typed bucket.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context as TaskContext, Poll, ready};
use std::time::SystemTime;

use bytes::Bytes;
use futures_core::Stream;

use crate::{
    Bucket, Entry, Error, KeyState, Row, Scan, ScanResults, Watch, WatchEvent, WatchEvents,
};

/// An event from [`Bucket::watch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketEvent<T> {
    /// A key changed. A watch may skip intermediate values or deliver a value twice.
    Changed {
        /// The key's name.
        key: Bytes,
        /// The key's new value, or `None` if the key was deleted.
        value: Option<T>,
    },
    /// The watch may have missed changes. Wait for `Synced`, and then list the keys again.
    Gap,
    /// The watch has caught up. This event is sent once after the watch starts and once after every gap.
    Synced,
}

impl<T: 'static> Bucket<T> {
    /// Returns the keys with this prefix and their values, with the guarantees of [`Client::scan`](crate::Client::scan).
    /// With an empty prefix, it fails when it meets a key group. See [`ungrouped`](Self::ungrouped).
    pub fn list(&self, prefix: impl AsRef<[u8]>) -> BucketEntries<T> {
        self.scan(prefix).entries()
    }

    /// Works like [`list`](Self::list), but doesn't transfer the values.
    pub fn keys(&self, prefix: impl AsRef<[u8]>) -> ScanResults<Bytes> {
        self.scan(prefix).keys()
    }

    /// Lists the keys and folders directly under a prefix, with `/` as the delimiter.
    pub fn children(&self, prefix: impl AsRef<[u8]>) -> ScanResults<Row> {
        self.scan(prefix).children("/")
    }

    /// Lists the bucket's key groups.
    pub fn groups(&self) -> ScanResults<String> {
        self.client.groups(&self.name)
    }

    /// Starts building a listing that has bounds, a direction or a limit.
    ///
    /// ```no_run
    /// # async fn example(readings: kindred_client::Bucket<f64>) {
    /// let mut latest = readings.scan("2026-01-02/").reverse().limit(10).entries();
    /// # }
    /// ```
    pub fn scan(&self, prefix: impl AsRef<[u8]>) -> BucketScan<T> {
        let scan = self.client.scan(&self.name).prefix(prefix);
        BucketScan {
            bucket: self.clone(),
            scan: if self.is_ungrouped {
                scan.ungrouped()
            } else {
                scan
            },
        }
    }

    /// Streams the changes to keys with this prefix, with the guarantees of [`Client::watch`](crate::Client::watch).
    /// The watch starts when it is first polled. With an empty prefix, it fails when it meets a key group.
    pub fn watch(&self, prefix: impl AsRef<[u8]>) -> BucketEvents<T> {
        self.events(self.watching(prefix))
    }

    /// Works like [`watch`](Self::watch), with a [consistency level](crate::Watch::consistency).
    pub fn watch_at(
        &self,
        prefix: impl AsRef<[u8]>,
        level: crate::ConsistencyLevel,
    ) -> BucketEvents<T> {
        self.events(self.watching(prefix).consistency(level))
    }

    /// Works like [`watch`](Self::watch), but delivers the current values first, and reports a key as deleted when it
    /// [expires](crate::Watch::report_expiry).
    pub fn watch_with_expiry(&self, prefix: impl AsRef<[u8]>) -> BucketEvents<T> {
        self.events(self.watching(prefix).report_expiry())
    }

    pub(crate) fn watching(&self, prefix: impl AsRef<[u8]>) -> Watch {
        let watch = self.client.watch(&self.name).prefix(prefix);
        if self.is_ungrouped {
            watch.ungrouped()
        } else {
            watch.rejecting_groups()
        }
    }

    fn events(&self, watch: Watch) -> BucketEvents<T> {
        BucketEvents {
            bucket: self.clone(),
            events: watch.events(),
        }
    }

    pub(crate) fn entry(
        &self,
        Entry { key, state, .. }: Entry,
    ) -> Result<(Bytes, Option<T>), Error> {
        match state {
            KeyState::Plain(found) => self.value_of(&key, found).map(|value| (key, value)),
            KeyState::Merged(_) => {
                Err(self.undecodable(&key, &"it is a counter, a set or another CRDT"))
            }
        }
    }
}

/// A listing that has not started yet. Created by [`Bucket::scan`].
#[derive(Debug)]
#[must_use = "a scan does nothing until its results are polled"]
pub struct BucketScan<T> {
    bucket: Bucket<T>,
    scan: Scan,
}

impl<T> BucketScan<T> {
    /// Limits the listing to keys at or after `key` in byte order.
    pub fn start(self, key: impl AsRef<[u8]>) -> Self {
        self.with(|scan| scan.start(key))
    }

    /// Limits the listing to keys before `key` in byte order.
    pub fn end(self, key: impl AsRef<[u8]>) -> Self {
        self.with(|scan| scan.end(key))
    }

    /// Stops after this many keys. The default, 0, means no limit.
    pub fn limit(self, keys: u64) -> Self {
        self.with(|scan| scan.limit(keys))
    }

    /// Returns keys in descending order.
    pub fn reverse(self) -> Self {
        self.with(Scan::reverse)
    }

    /// Resumes an earlier listing of the same keys. See [`BucketEntries::resume_token`].
    pub fn resume(self, token: impl Into<Bytes>) -> Self {
        self.with(|scan| scan.resume(token))
    }

    /// Returns a stream of the keys and their values.
    pub fn entries(self) -> BucketEntries<T> {
        BucketEntries {
            bucket: self.bucket,
            entries: self.scan.rejecting_groups().entries(),
        }
    }

    /// Returns a stream of the keys.
    pub fn keys(self) -> ScanResults<Bytes> {
        self.scan.keys()
    }

    /// Lists one level of a tree. See [`Scan::children`].
    pub fn children(self, delimiter: impl AsRef<[u8]>) -> ScanResults<Row> {
        self.scan.children(delimiter)
    }

    fn with(self, change: impl FnOnce(Scan) -> Scan) -> Self {
        let scan = change(self.scan);
        Self { scan, ..self }
    }
}

/// A [`Stream`] of keys and values. A key that can't be decoded or resolved yields an error, and the stream continues.
#[derive(Debug)]
#[must_use = "a scan does nothing until its results are polled"]
pub struct BucketEntries<T> {
    bucket: Bucket<T>,
    entries: ScanResults<Entry>,
}

impl<T: 'static> BucketEntries<T> {
    /// Returns a token for [`BucketScan::resume`]. The resumed listing starts after the last key that this one returned.
    #[must_use]
    pub fn resume_token(&self) -> &Bytes {
        self.entries.resume_token()
    }

    /// Returns the next key and value, or `None` after the last one.
    pub async fn next(&mut self) -> Option<Result<(Bytes, T), Error>> {
        poll_fn(|task| Pin::new(&mut *self).poll_next(task)).await
    }
}

impl<T: 'static> Stream for BucketEntries<T> {
    type Item = Result<(Bytes, T), Error>;

    fn poll_next(mut self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        while let Some(entry) = ready!(Pin::new(&mut self.entries).poll_next(task)) {
            match entry.and_then(|entry| self.bucket.entry(entry)) {
                Ok((key, Some(value))) => return Poll::Ready(Some(Ok((key, value)))),
                // The resolver chose a deletion.
                Ok((_, None)) => {}
                Err(error) => return Poll::Ready(Some(Err(error))),
            }
        }
        Poll::Ready(None)
    }
}

/// A [`Stream`] of typed changes. A change that can't be decoded or resolved yields an error, and the stream continues.
/// Dropping the stream ends the watch.
#[derive(Debug)]
#[must_use = "a watch does nothing until its events are polled"]
pub struct BucketEvents<T> {
    bucket: Bucket<T>,
    events: WatchEvents,
}

impl<T: 'static> BucketEvents<T> {
    /// See [`WatchEvents::on_connection_change`].
    pub fn on_connection_change(
        self,
        listener: impl Fn(Option<&Error>) + Send + Sync + 'static,
    ) -> Self {
        let events = self.events.on_connection_change(listener);
        Self { events, ..self }
    }

    /// See [`WatchEvents::disconnected_since`].
    #[must_use]
    pub fn disconnected_since(&self) -> Option<SystemTime> {
        self.events.disconnected_since()
    }

    /// Returns the next event. Returns `None` only after the watch has failed.
    pub async fn next(&mut self) -> Option<Result<BucketEvent<T>, Error>> {
        poll_fn(|task| Pin::new(&mut *self).poll_next(task)).await
    }
}

impl<T: 'static> Stream for BucketEvents<T> {
    type Item = Result<BucketEvent<T>, Error>;

    fn poll_next(mut self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        let event = ready!(Pin::new(&mut self.events).poll_next(task));
        Poll::Ready(event.map(|event| match event? {
            WatchEvent::Changed(entry) => {
                let (key, value) = self.bucket.entry(entry)?;
                Ok(BucketEvent::Changed { key, value })
            }
            WatchEvent::Gap => Ok(BucketEvent::Gap),
            WatchEvent::Synced => Ok(BucketEvent::Synced),
        }))
    }
}
