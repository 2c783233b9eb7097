//! Scans and watches of a typed bucket.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context as TaskContext, Poll, ready};

use bytes::Bytes;
use futures_core::Stream;

use crate::{Bucket, Entry, Error, KeyState, ScanResults, WatchEvent, WatchEvents};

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
    pub fn list(&self, prefix: impl AsRef<[u8]>) -> BucketEntries<T> {
        BucketEntries {
            bucket: self.clone(),
            entries: self.client.scan(&self.name).prefix(prefix).entries(),
        }
    }

    /// Works like [`list`](Self::list), but doesn't transfer the values.
    pub fn keys(&self, prefix: impl AsRef<[u8]>) -> ScanResults<Bytes> {
        self.client.scan(&self.name).prefix(prefix).keys()
    }

    /// Streams the changes to keys with this prefix, with the guarantees of [`Client::watch`](crate::Client::watch).
    /// The watch starts when it is first polled.
    pub fn watch(&self, prefix: impl AsRef<[u8]>) -> BucketEvents<T> {
        BucketEvents {
            bucket: self.clone(),
            events: self.client.watch(&self.name).prefix(prefix).events(),
        }
    }

    /// Works like [`watch`](Self::watch), with a [consistency level](crate::Watch::consistency).
    pub fn watch_at(
        &self,
        prefix: impl AsRef<[u8]>,
        level: crate::ConsistencyLevel,
    ) -> BucketEvents<T> {
        let watch = self.client.watch(&self.name).prefix(prefix);
        BucketEvents {
            bucket: self.clone(),
            events: watch.consistency(level).events(),
        }
    }

    /// Works like [`watch`](Self::watch), but delivers the current values first, and reports a key as deleted when it
    /// [expires](crate::Watch::report_expiry).
    pub fn watch_with_expiry(&self, prefix: impl AsRef<[u8]>) -> BucketEvents<T> {
        let watch = self.client.watch(&self.name).prefix(prefix);
        BucketEvents {
            bucket: self.clone(),
            events: watch.report_expiry().events(),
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

/// A [`Stream`] of keys and values. A key that can't be decoded or resolved yields an error, and the stream continues.
#[derive(Debug)]
#[must_use = "a scan does nothing until its results are polled"]
pub struct BucketEntries<T> {
    bucket: Bucket<T>,
    entries: ScanResults<Entry>,
}

impl<T: 'static> BucketEntries<T> {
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
