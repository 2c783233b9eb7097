//! Scans of a bucket, a group or a key range.

use std::fmt;
use std::future::poll_fn;
use std::mem::take;
use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use tonic::{Status, Streaming};

use crate::connection::{self, Transport};
use crate::defaults::{HasOptions as _, Inherited};
use crate::proto::scan_request::Content;
use crate::proto::{ScanRequest, ScanResponse};
use crate::resumed::{Items, Resumable};
use crate::trace::Trace;
use crate::{Client, Error, GetResult, ReadOptions, listing, proto, request};

/// A key and its state.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Entry {
    /// The key's name. To use it with `get`, `delete` or another method, pass `bucket/group` if it has a group.
    pub key: Bytes,
    /// The key's group, if it has one.
    pub group: Option<String>,
    /// The key's state.
    pub state: KeyState,
    /// True if a watch has switched replicas, so you may already have seen this state.
    pub replayed: bool,
}

/// The state of a key in a scan or watch.
#[derive(Clone, Debug, PartialEq)]
pub enum KeyState {
    /// The result that `get` would return, with an empty report.
    Plain(GetResult),
    /// A counter, a set or another CRDT. For example, a counter's value is in the `count` field.
    Merged(proto::MergedValue),
}

/// The progress of a scan, including any progress made before it was resumed.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct ScanProgress {
    /// The fraction of the bucket that has been scanned, from 0 to 1.
    pub fraction: f64,
    /// The number of keys found.
    pub keys: u64,
    /// The total size of the keys found, in bytes. It includes their values if the scan returns values.
    pub bytes: u64,
}

/// A scan that has not started yet. Created by [`Client::scan`].
#[derive(Clone)]
#[must_use = "a scan does nothing until its results are polled"]
pub struct Scan {
    client: Client,
    pub(crate) request: ScanRequest,
    inherited: Inherited,
    /// True if the results have no room for the group of a key.
    rejects_groups: bool,
}

impl Client {
    /// Lists the keys of a bucket, a group or a range, in byte order. A scan is not a snapshot, so it may or may not
    /// include concurrent writes. Without a prefix or a bound, a scan of a bucket returns the ungrouped keys, and then
    /// those of each group.
    ///
    /// If a node fails, the scan resumes on another node. It fails if it can't resume within
    /// [`ClientBuilder::timeout`](crate::ClientBuilder::timeout).
    ///
    /// ```no_run
    /// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
    /// let mut orders = client.scan("default").prefix("order/").keys();
    /// while let Some(order) = orders.next().await {
    ///     println!("{:?}", order?);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn scan(&self, bucket: impl Into<String>) -> Scan {
        let request = ScanRequest {
            range: Some(request::key_range(bucket.into())),
            // Of the client's default read options, only the consistency level applies to scans.
            options: Some(self.inner.read.clone().only_strength().into()),
            row_tokens: Some(true),
            ..ScanRequest::default()
        };
        Scan {
            client: self.clone(),
            request,
            inherited: Inherited::ALL,
            rejects_groups: false,
        }
    }
}

impl Scan {
    /// Limits the scan to keys with this prefix.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.range().prefix = Bytes::copy_from_slice(prefix.as_ref());
        self
    }

    /// Limits the scan to keys at or after `key` in byte order.
    pub fn start(mut self, key: impl AsRef<[u8]>) -> Self {
        self.range().start = Bytes::copy_from_slice(key.as_ref());
        self
    }

    /// Limits the scan to keys before `key` in byte order.
    pub fn end(mut self, key: impl AsRef<[u8]>) -> Self {
        self.range().end = Bytes::copy_from_slice(key.as_ref());
        self
    }

    /// Leaves out the keys in a bucket's groups, as any prefix or bound does.
    pub fn ungrouped(mut self) -> Self {
        self.range().group.get_or_insert_default();
        self
    }

    /// Stops after this many keys. The default, 0, means no limit.
    pub fn limit(mut self, keys: u64) -> Self {
        self.request.limit = keys;
        self
    }

    /// Returns keys in descending order.
    pub fn reverse(mut self) -> Self {
        self.request.reverse = true;
        self
    }

    /// Sets the read options. Scans don't support `min_context` or `fallback`.
    pub fn options(mut self, options: ReadOptions) -> Self {
        self.request.options = Some(options.into());
        self.inherited = Inherited::NONE;
        self
    }

    /// Resumes an earlier scan of the same keys. See [`ScanResults::resume_token`].
    pub fn resume(mut self, token: impl Into<Bytes>) -> Self {
        self.request.resume_token = token.into();
        self
    }

    /// Returns a stream of the keys. A scan of a whole bucket fails when it meets a grouped key, so use
    /// [`rows`](Self::rows) or [`ungrouped`](Self::ungrouped) if the bucket has groups.
    pub fn keys(self) -> ScanResults<Bytes> {
        self.rejecting_groups().results(Content::Keys, |message| {
            Self::split(message, |row| request::own_name(row.key))
        })
    }

    /// Returns a stream of the keys and their states.
    pub fn entries(self) -> ScanResults<Entry> {
        self.results(Content::Versions, |message| {
            Self::split(message, |row| Entry::of(row.key, row.result))
        })
    }

    pub(crate) fn rejecting_groups(mut self) -> Self {
        self.rejects_groups = true;
        self
    }

    pub(crate) fn split<T>(
        message: &mut ScanResponse,
        item: fn(proto::ScanRow) -> T,
    ) -> Vec<Resumed<T>> {
        let rows = take(&mut message.rows).into_iter();
        rows.map(|mut row| {
            let token = row.resume_token.take();
            (item(row), token)
        })
        .collect()
    }

    /// Returns the number of keys.
    pub async fn count(mut self) -> Result<u64, Error> {
        self.request.limit = 0;
        let mut nothing = self.results::<()>(Content::Count, |_| Vec::new());
        while let Some(result) = nothing.next().await {
            result?;
        }
        Ok(nothing.progress().keys)
    }

    pub(crate) fn results<T>(
        mut self,
        content: Content,
        split: fn(&mut ScanResponse) -> Vec<Resumed<T>>,
    ) -> ScanResults<T> {
        self.request.set_content(content);
        ScanResults {
            row_token: None,
            begun_at: self.request.resume_token.clone(),
            items: Items::of(self.client.clone(), self, split),
        }
    }

    fn range(&mut self) -> &mut proto::KeyRange {
        self.request.range.get_or_insert_default()
    }
}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Scan").field(&self.request).finish()
    }
}

impl Resumable for Scan {
    type Message = ScanResponse;

    // A node normally reports progress every second.
    const SILENCE_MAX: Duration = Duration::from_secs(60);

    async fn open(
        &self,
        transport: Transport,
        trace: &Trace,
    ) -> Result<Streaming<ScanResponse>, Status> {
        Ok(connection::stub(transport)
            .scan(trace.request(self.request.clone()))
            .await?
            .into_inner())
    }

    async fn check(&self, message: &ScanResponse) -> Result<(), Error> {
        if let Some(range) = self.request.range.as_ref().filter(|_| self.rejects_groups) {
            let keys = message.rows.iter().map(|row| row.key.as_ref()).collect();
            listing::reject_groups(&self.client, range, keys).await?;
        }
        listing::check_folders(&self.request, &message.rows)
    }

    fn advance(&mut self, message: &ScanResponse) -> bool {
        let rows = message.rows.len() as u64;
        let request = &mut self.request;
        let is_at_limit = request.limit > 0 && rows >= request.limit;
        request.resume_token = message.resume_token.clone();
        request.limit = request.limit.saturating_sub(rows);
        !message.done && !is_at_limit
    }

    fn remove_defaults(&mut self) -> bool {
        let relaxed = self.request.without_defaults(self.inherited);
        relaxed.map(|request| self.request = request).is_some()
    }
}

/// A result, and the token that resumes the scan after it.
type Resumed<T> = (T, Option<Bytes>);

/// A [`Stream`] of scan results. It reads only while it is polled, and dropping it ends the scan.
#[must_use = "a scan does nothing until its results are polled"]
pub struct ScanResults<T> {
    items: Items<ScanResponse, Resumed<T>>,
    /// The token of the latest result, until the stream is polled again.
    row_token: Option<Bytes>,
    begun_at: Bytes,
}

impl<T> ScanResults<T> {
    /// Returns the next result, or `None` after the last one.
    pub async fn next(&mut self) -> Option<Result<T, Error>> {
        poll_fn(|task| self.poll_row(task)).await
    }

    fn poll_row(&mut self, task: &mut TaskContext<'_>) -> Poll<Option<Result<T, Error>>> {
        self.row_token = None;
        self.items.poll_next(task).map_ok(|(item, token)| {
            self.row_token = token;
            item
        })
    }

    /// Returns a token for [`Scan::resume`] that works on any node. The resumed scan starts after the last key that
    /// this one has returned.
    #[must_use]
    pub fn resume_token(&self) -> &Bytes {
        let used = self.items.used.as_ref();
        let before = used.map_or(&self.begun_at, |message| &message.resume_token);
        self.row_token.as_ref().unwrap_or(before)
    }

    /// Returns true if the scan has returned all keys.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.items.used.as_ref().is_some_and(|message| message.done)
    }

    /// Returns the progress of the scan.
    #[must_use]
    pub fn progress(&self) -> ScanProgress {
        let progress = self
            .items
            .used
            .as_ref()
            .and_then(|message| message.progress);
        let now = progress.unwrap_or_default();
        ScanProgress {
            fraction: now.fraction,
            keys: now.rows,
            bytes: now.bytes,
        }
    }
}

impl<T: Unpin> Stream for ScanResults<T> {
    type Item = Result<T, Error>;

    fn poll_next(mut self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        self.poll_row(task)
    }
}

impl<T> fmt::Debug for ScanResults<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScanResults")
            .field("progress", &self.progress())
            .finish_non_exhaustive()
    }
}
