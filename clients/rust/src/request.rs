use std::future::Future;

use bytes::Bytes;
use tonic::Status;

use crate::attempt::{Attempt, is_lease_call};
use crate::error::{Error, Kind};
use crate::options::RequestId;
use crate::proto::{self, mutation, operation, operation_result};
use crate::results::Returned;
use crate::{Context, GetResult, PutResult, TouchResult, results};

/// Runs operations. The trait is sealed: other crates can't name or implement it.
pub trait Call {
    /// Runs one operation.
    fn call<R: Request>(self, request: R) -> impl Future<Output = Result<R::Output, Error>> + Send;
}

/// The wire form of a single-key operation, which is sent as a unary call or in a pipeline.
pub trait Request: Clone + Send + Sync + 'static {
    /// The result that the caller receives.
    type Output: KeyResult;

    /// Whether the operation reads or writes.
    const KIND: Kind;

    /// Returns the operation's key.
    fn key(&self) -> &proto::Key;

    /// Returns the size of the value that the request uploads.
    fn value_bytes(&self) -> usize {
        0
    }

    /// Returns which other calls the request shares a stream or a connection with.
    fn sharing(&self) -> Sharing {
        Sharing::Stream
    }

    /// Returns true if a write asks for the previous or current state of its key.
    fn wants_state(&self) -> bool {
        false
    }

    /// Sets the causal context. A read returns at least the versions that the context covers, and a write replaces
    /// those versions.
    fn continue_from(&mut self, seen: &Context);

    /// Returns the write's request ID, assigning one if necessary. Returns `None` for a read.
    fn identify(&mut self) -> Option<RequestId>;

    /// Marks a write as a retry of an attempt that may have been applied. Without this flag, a node that has forgotten
    /// the request ID would treat the write as new.
    fn mark_retry(&mut self);

    /// Returns true if the write is marked as a retry. Before the first attempt, this means that the caller supplied
    /// the request ID.
    fn is_retry(&self) -> bool {
        false
    }

    /// Sends the request once.
    fn send(self, attempt: Attempt) -> impl Future<Output = Result<Self::Output, Status>> + Send;

    /// Converts the request to a pipeline operation.
    fn into_operation(self) -> operation::Op;

    /// Converts a pipeline result. Returns `None` if the result belongs to a different kind of operation.
    fn from_pipeline(result: operation_result::Result) -> Option<Self::Output>;
}

/// What a call shares with the client's other calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// The call may be batched.
    Stream,
    /// The call acquires a lock. It may be batched, but never waits in a window, because the lease counts from before
    /// the wait.
    StreamAtOnce,
    /// The call is unary.
    Connection,
    /// The call renews or releases a lock, so it never waits behind other calls.
    Nothing,
}

impl Sharing {
    pub(crate) fn may_batch(self) -> bool {
        matches!(self, Self::Stream | Self::StreamAtOnce)
    }
}

/// The result of a single-key operation.
pub trait KeyResult: Send + 'static {
    /// Returns the context that covers the versions that were read or written.
    fn seen(&self) -> &Context;

    /// Returns the map version that the coordinator used, if the response includes it.
    fn topology_epoch(&self) -> Option<u64>;

    /// Returns the state of the key that a write has returned.
    fn state(&self) -> &Returned {
        &Returned::Nothing
    }
}

/// Builds a key. `place` is a name of the form `bucket` or `bucket/group`.
pub(crate) fn key(place: impl Into<String>, key: impl AsRef<[u8]>) -> proto::Key {
    let (bucket, group) = split_place(place.into());
    let key = Bytes::copy_from_slice(key.as_ref());
    let (key, group_key) = match group {
        Some(_) => (Bytes::new(), Some(key)),
        None => (key, None),
    };
    proto::Key {
        bucket,
        key,
        group,
        group_key,
    }
}

/// Returns the range of all keys in a group or a bucket. With a bound, a bucket's range has only ungrouped keys.
pub(crate) fn key_range(place: String) -> proto::KeyRange {
    let (bucket, group) = split_place(place);
    proto::KeyRange {
        bucket,
        group,
        ..proto::KeyRange::default()
    }
}

/// Splits `bucket/group` at the first slash.
///
/// If the group is empty, as in `bucket/`, the slash stays in the bucket name so that the server rejects the request.
/// Otherwise, a program that passed an empty group by mistake would access the ungrouped keys.
pub(crate) fn split_place(place: String) -> (String, Option<Bytes>) {
    if let Some((bucket, group)) = place.split_once('/')
        && !group.is_empty()
    {
        let group = Bytes::copy_from_slice(group.as_bytes());
        return (bucket.to_owned(), Some(group));
    }
    (place, None)
}

/// Returns the key's name within its bucket or group.
pub(crate) fn own_name(key: Option<proto::Key>) -> Bytes {
    let key = key.unwrap_or_default();
    key.group_key.unwrap_or(key.key)
}

pub(crate) fn group_of(key: Option<&proto::Key>) -> Option<String> {
    Some(String::from_utf8_lossy(key?.group.as_ref()?).into_owned())
}

/// Normalizes a bucket name. The empty string is an alias for "default".
pub(crate) fn bucket_name(bucket: &str) -> &str {
    if bucket.is_empty() { "default" } else { bucket }
}

/// Assigns a random request ID unless the write already has one.
pub(crate) fn identify(options: &mut Option<proto::WriteOptions>) -> Option<RequestId> {
    let options = options.get_or_insert_default();
    if options.request_id.is_empty() {
        options.request_id = RequestId::random().into();
        // An explicit false spares the server the search for an earlier attempt.
        options.retry = Some(false);
    }
    RequestId::try_from(options.request_id.as_ref()).ok()
}

pub(crate) fn mark(options: &mut Option<proto::WriteOptions>) {
    options.get_or_insert_default().retry = Some(true);
}

/// Applies [`Request::mark_retry`] to a pipeline operation.
pub(crate) fn mark_retry(operation: &mut operation::Op) {
    match operation {
        operation::Op::Get(_) => {}
        operation::Op::Put(put) => put.mark_retry(),
        operation::Op::Delete(delete) => delete.mark_retry(),
        operation::Op::Touch(touch) => touch.mark_retry(),
        operation::Op::Transact(transaction) => mark(&mut transaction.options),
        operation::Op::Update(update) => mark(&mut update.options),
    }
}

/// Applies [`Request::mark_retry`] to a batch item.
pub(crate) fn mark_retried_mutation(mutation: &mut proto::Mutation) {
    match &mut mutation.op {
        Some(mutation::Op::Put(put)) => put.mark_retry(),
        Some(mutation::Op::Delete(delete)) => delete.mark_retry(),
        Some(mutation::Op::Update(update)) => mark(&mut update.options),
        None => {}
    }
}

pub(crate) fn key_of(key: Option<&proto::Key>) -> &proto::Key {
    static NONE: proto::Key = proto::Key {
        bucket: String::new(),
        key: Bytes::new(),
        group: None,
        group_key: None,
    };
    key.unwrap_or(&NONE)
}

impl Request for proto::GetRequest {
    type Output = GetResult;
    const KIND: Kind = Kind::Read;

    fn key(&self) -> &proto::Key {
        key_of(self.key.as_ref())
    }

    fn continue_from(&mut self, seen: &Context) {
        self.options.get_or_insert_default().min_context = seen.as_bytes().clone();
    }

    fn identify(&mut self) -> Option<RequestId> {
        None
    }

    fn mark_retry(&mut self) {}

    async fn send(self, attempt: Attempt) -> Result<GetResult, Status> {
        let response = attempt.get(self).await?;
        match results::type_mismatch(&response) {
            Some(status) => Err(status),
            None => Ok(response.into()),
        }
    }

    fn into_operation(self) -> operation::Op {
        operation::Op::Get(self)
    }

    fn from_pipeline(result: operation_result::Result) -> Option<GetResult> {
        match result {
            operation_result::Result::Get(response) => Some(response.into()),
            _ => None,
        }
    }
}

impl Request for proto::PutRequest {
    type Output = PutResult;
    const KIND: Kind = Kind::Write;

    fn value_bytes(&self) -> usize {
        self.value.as_ref().map_or(0, |value| value.data.len())
    }

    fn sharing(&self) -> Sharing {
        match self.waiter_id {
            Some(_) => Sharing::StreamAtOnce,
            None => Sharing::Stream,
        }
    }

    fn wants_state(&self) -> bool {
        self.return_previous()
    }

    fn key(&self) -> &proto::Key {
        key_of(self.key.as_ref())
    }

    fn continue_from(&mut self, seen: &Context) {
        self.causality = Some(proto::put_request::Causality::Context(
            seen.as_bytes().clone(),
        ));
    }

    fn identify(&mut self) -> Option<RequestId> {
        identify(&mut self.options)
    }

    fn mark_retry(&mut self) {
        mark(&mut self.options);
    }

    fn is_retry(&self) -> bool {
        self.options
            .as_ref()
            .is_some_and(proto::WriteOptions::retry)
    }

    async fn send(self, attempt: Attempt) -> Result<PutResult, Status> {
        Ok(attempt.put(self).await?.into())
    }

    fn into_operation(self) -> operation::Op {
        operation::Op::Put(self)
    }

    fn from_pipeline(result: operation_result::Result) -> Option<PutResult> {
        match result {
            operation_result::Result::Put(response) => Some(response.into()),
            _ => None,
        }
    }
}

impl Request for proto::DeleteRequest {
    type Output = PutResult;
    const KIND: Kind = Kind::Write;

    fn sharing(&self) -> Sharing {
        match &self.causality {
            Some(proto::delete_request::Causality::Context(context))
                if is_lease_call(context, self.options.as_ref()) =>
            {
                Sharing::Nothing
            }
            _ => Sharing::Stream,
        }
    }

    fn wants_state(&self) -> bool {
        self.return_previous()
    }

    fn key(&self) -> &proto::Key {
        key_of(self.key.as_ref())
    }

    fn continue_from(&mut self, seen: &Context) {
        self.causality = Some(proto::delete_request::Causality::Context(
            seen.as_bytes().clone(),
        ));
    }

    fn identify(&mut self) -> Option<RequestId> {
        identify(&mut self.options)
    }

    fn mark_retry(&mut self) {
        mark(&mut self.options);
    }

    fn is_retry(&self) -> bool {
        self.options
            .as_ref()
            .is_some_and(proto::WriteOptions::retry)
    }

    async fn send(self, attempt: Attempt) -> Result<PutResult, Status> {
        Ok(attempt.delete(self).await?.into())
    }

    fn into_operation(self) -> operation::Op {
        operation::Op::Delete(self)
    }

    fn from_pipeline(result: operation_result::Result) -> Option<PutResult> {
        match result {
            operation_result::Result::Delete(response) => Some(response.into()),
            _ => None,
        }
    }
}

impl Request for proto::TouchRequest {
    type Output = TouchResult;
    const KIND: Kind = Kind::Write;

    fn sharing(&self) -> Sharing {
        if is_lease_call(&self.context, self.options.as_ref()) {
            Sharing::Nothing
        } else {
            Sharing::Connection
        }
    }

    fn wants_state(&self) -> bool {
        self.return_value()
    }

    fn key(&self) -> &proto::Key {
        key_of(self.key.as_ref())
    }

    fn continue_from(&mut self, seen: &Context) {
        self.context = seen.as_bytes().clone();
    }

    fn identify(&mut self) -> Option<RequestId> {
        identify(&mut self.options)
    }

    fn mark_retry(&mut self) {
        mark(&mut self.options);
    }

    fn is_retry(&self) -> bool {
        self.options
            .as_ref()
            .is_some_and(proto::WriteOptions::retry)
    }

    async fn send(self, attempt: Attempt) -> Result<TouchResult, Status> {
        Ok(attempt.touch(self).await?.into())
    }

    fn into_operation(self) -> operation::Op {
        operation::Op::Touch(self)
    }

    fn from_pipeline(result: operation_result::Result) -> Option<TouchResult> {
        match result {
            operation_result::Result::Touch(response) => Some(response.into()),
            _ => None,
        }
    }
}

impl KeyResult for GetResult {
    fn seen(&self) -> &Context {
        self.context()
    }

    fn topology_epoch(&self) -> Option<u64> {
        Some(self.report().topology_epoch)
    }
}

impl KeyResult for PutResult {
    fn state(&self) -> &Returned {
        &self.state
    }

    fn seen(&self) -> &Context {
        &self.context
    }

    fn topology_epoch(&self) -> Option<u64> {
        Some(self.report.topology_epoch)
    }
}

impl KeyResult for TouchResult {
    fn state(&self) -> &Returned {
        &self.state
    }

    fn seen(&self) -> &Context {
        &self.context
    }

    fn topology_epoch(&self) -> Option<u64> {
        self.report.as_ref().map(|report| report.topology_epoch)
    }
}
