//! Restores earlier states of a key or a prefix.

use std::mem::take;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use tonic::{Status, Streaming};

use crate::connection::{MESSAGE_BYTES_MAX, Transport};
use crate::defaults::{self, Inherited};
use crate::error::Kind;
use crate::proto::history_service_client::HistoryServiceClient;
use crate::proto::{RevertRangeRequest, RevertRangeResponse, RevertRequest};
use crate::resumed::{Items, Resumable};
use crate::trace::Trace;
use crate::{
    Bucket, Client, Code, Context, Error, OperationFuture, Outcome, Point, RequestId,
    RevertOutcome, proto, request, retry,
};

/// A revert of one key, created by `revert`. Use `.await` to run it.
#[derive(Clone, Debug)]
#[must_use = "an operation does nothing until it is awaited"]
pub struct Revert {
    client: Client,
    request: RevertRequest,
}

/// The result of reverting one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reverted {
    /// `Restored`, `Deleted` or `Unchanged`.
    pub outcome: RevertOutcome,
    /// The context that covers the key's state after the revert.
    pub context: Context,
    /// The key's revision after the revert. `None` if the bucket is not linearizable.
    pub revision: Option<u64>,
}

/// A revert of many keys, created by `revert_prefix` or `revert_all`. Use `.await` to run it.
#[derive(Clone, Debug)]
#[must_use = "an operation does nothing until it is awaited"]
pub struct RevertPrefix {
    client: Client,
    request: RevertRangeRequest,
}

/// The result of reverting many keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RevertedPrefix {
    /// The number of keys that got their earlier value.
    pub restored: u64,
    /// The number of keys that were deleted, because they had no value at that time.
    pub deleted: u64,
    /// The number of keys that already had their earlier state.
    pub unchanged: u64,
    /// The keys that were not reverted.
    pub skipped: Vec<SkippedKey>,
}

/// A key that a revert left as it was.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SkippedKey {
    /// The key's name.
    pub key: Bytes,
    /// The key's group, if it has one.
    pub group: Option<String>,
    /// `ChangedSince`, `OutOfReach` or `Failed`.
    pub outcome: RevertOutcome,
    /// Why the key is out of reach or has failed.
    pub reason: String,
}

impl Client {
    /// Restores the state that a key had before its latest write. The revert is a new write, and never replaces a change
    /// that it hasn't read. The bucket must keep a [history](crate::EnsureBucket::history).
    pub fn revert(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Revert {
        Revert {
            client: self.clone(),
            request: RevertRequest {
                key: Some(request::key(bucket, key)),
                options: Some(self.inner.write.clone().into()),
                ..RevertRequest::default()
            },
        }
    }

    /// Restores the state that the keys with a prefix had at a time. The prefix must not be empty.
    ///
    /// The revert isn't atomic, and skips the keys that are written during the call. If it fails with
    /// [`Outcome::Unknown`], run it again with the [`written_before`](RevertPrefix::written_before) that the error names.
    pub fn revert_prefix(
        &self,
        bucket: impl Into<String>,
        prefix: impl AsRef<[u8]>,
        to: SystemTime,
    ) -> RevertPrefix {
        let range = request::key_range(bucket.into());
        RevertPrefix::new(self, range, Some(prefix.as_ref()), to)
    }
}

impl<T: 'static> Bucket<T> {
    /// Works like [`Client::revert`].
    pub fn revert(&self, key: impl AsRef<[u8]>) -> Revert {
        self.client.revert(&self.name, key)
    }

    /// Works like [`Client::revert_prefix`].
    pub fn revert_prefix(&self, prefix: impl AsRef<[u8]>, to: SystemTime) -> RevertPrefix {
        self.client.revert_prefix(&self.name, prefix, to)
    }

    /// Works like [`revert_prefix`](Self::revert_prefix) for every key, including those in key groups.
    pub fn revert_all(&self, to: SystemTime) -> RevertPrefix {
        RevertPrefix::new(&self.client, self.range(), None, to)
    }
}

impl Revert {
    /// Restores the state at this point instead.
    pub fn to(mut self, point: impl Into<Point>) -> Self {
        self.request.to = Some(point.into().into());
        self
    }

    /// Reports the outcome without writing anything.
    pub fn dry_run(mut self) -> Self {
        self.request.dry_run = true;
        self
    }

    /// Sets the request ID, so that you can repeat a revert whose outcome is unknown. See [`Error::request_id`].
    pub fn request_id(mut self, id: impl Into<RequestId>) -> Self {
        let options = self.request.options.get_or_insert_default();
        options.request_id = id.into().into();
        options.retry = Some(true);
        self
    }

    async fn run(mut self) -> Result<Reverted, Error> {
        let id = request::identify(&mut self.request.options);
        let options = self.request.options.as_ref();
        let is_resent = options.is_some_and(proto::WriteOptions::retry);
        let send = |request: RevertRequest| {
            retry::unary(&self.client, Kind::Write, move |transport, unknown| {
                let mut request = request.clone();
                if unknown {
                    request::mark(&mut request.options);
                }
                let stub = HistoryServiceClient::new(transport);
                let mut stub = stub.max_decoding_message_size(MESSAGE_BYTES_MAX);
                (
                    request,
                    move |timed| async move { stub.revert(timed).await },
                )
            })
        };
        let response = defaults::send(self.request.clone(), Inherited::ALL, send).await;
        let response = response.map_err(|error| error.of(id).after_earlier_call(is_resent))?;
        Ok(Reverted {
            outcome: response.outcome(),
            context: Context::from_bytes(response.context),
            revision: response.revision,
        })
    }
}

impl IntoFuture for Revert {
    type Output = Result<Reverted, Error>;
    type IntoFuture = OperationFuture<Reverted>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl RevertPrefix {
    fn new(client: &Client, range: proto::KeyRange, prefix: Option<&[u8]>, to: SystemTime) -> Self {
        let request = RevertRangeRequest {
            whole_bucket: prefix.is_none(),
            range: Some(proto::KeyRange {
                prefix: Bytes::copy_from_slice(prefix.unwrap_or_default()),
                ..range
            }),
            to: Some(to.into()),
            ..RevertRangeRequest::default()
        };
        let client = client.clone();
        Self { client, request }
    }

    /// Reports the outcomes without writing anything.
    pub fn dry_run(mut self) -> Self {
        self.request.dry_run = true;
        self
    }

    /// Skips the keys that were written at or after this time. The default is the start of the call.
    pub fn written_before(mut self, time: SystemTime) -> Self {
        self.request.written_before = Some(time.into());
        self
    }

    /// Restores only the keys that have been deleted, and changes no key that has a value.
    pub fn deletions_only(mut self) -> Self {
        self.request.deletions_only = true;
        self
    }

    /// Undoes only the writes of this identity.
    pub fn author(mut self, author: impl Into<String>) -> Self {
        self.request.author = Some(author.into());
        self
    }

    /// Uses only the replicas in the client's region.
    pub fn locally(mut self) -> Self {
        self.request.local = true;
        self
    }

    async fn run(self) -> Result<RevertedPrefix, Error> {
        let Self { client, request } = self;
        let has_prefix = request.range.iter().any(|range| !range.prefix.is_empty());
        if !request.whole_bucket && !has_prefix {
            let message = "the prefix is empty: to revert every key, use Bucket::revert_all";
            return Err(Error::local(Kind::Write, Code::InvalidArgument, message));
        }
        let is_dry_run = request.dry_run;
        let mut messages = Items::of(client, request, |message| vec![take(message)]);
        let (mut result, mut began_at) = (RevertedPrefix::default(), None);
        while let Some(message) = messages.next().await {
            let message = message.map_err(|error| failed(error, began_at, is_dry_run))?;
            began_at = message.written_before;
            result.add(message);
        }
        Ok(result)
    }
}

/// Gives an error the outcome of the whole revert. A node writes nothing before it has sent the first message.
fn failed(error: Error, began_at: Option<prost_types::Timestamp>, is_dry_run: bool) -> Error {
    let is_rejected = error.endpoint().is_none() || !error.is_temporary();
    if is_dry_run || (began_at.is_none() && is_rejected && error.attempts() <= 1) {
        return error.with_outcome(Some(Outcome::NotApplied));
    }
    let advice = began_at.map(|time| format!(" with written_before {time}"));
    let (cause, advice) = (error.message(), advice.unwrap_or_default());
    let message = format!("the revert is incomplete, so run it again{advice}: {cause}");
    let error = error.with_message(message);
    error.with_outcome(Some(Outcome::Unknown))
}

impl RevertedPrefix {
    fn add(&mut self, message: RevertRangeResponse) {
        self.unchanged += message.unchanged;
        for key in message.keys {
            match key.outcome() {
                RevertOutcome::Restored => self.restored += 1,
                RevertOutcome::Deleted => self.deleted += 1,
                RevertOutcome::Unchanged => self.unchanged += 1,
                outcome => self.skipped.push(SkippedKey {
                    group: request::group_of(key.key.as_ref()),
                    key: request::own_name(key.key),
                    outcome,
                    reason: key.reason,
                }),
            }
        }
    }
}

impl IntoFuture for RevertPrefix {
    type Output = Result<RevertedPrefix, Error>;
    type IntoFuture = OperationFuture<RevertedPrefix>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl Resumable for RevertRangeRequest {
    type Message = RevertRangeResponse;

    const SILENCE_MAX: Duration = Duration::from_secs(60);

    async fn open(
        &self,
        transport: Transport,
        trace: &Trace,
    ) -> Result<Streaming<RevertRangeResponse>, Status> {
        let mut stub = HistoryServiceClient::new(transport);
        let response = stub.revert_range(trace.request(self.clone())).await?;
        Ok(response.into_inner())
    }

    fn advance(&mut self, message: &RevertRangeResponse) -> bool {
        self.resume_token = message.resume_token.clone();
        !message.done
    }
}
