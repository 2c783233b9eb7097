//! Batch reads and writes: sends the items and retries transient failures until every item has a result.

use std::future::Future;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::sleep_until;
use tonic::{Status, Streaming};

use crate::connection::{Connection, Stub};
use crate::ejection_policy::Load;
use crate::error::{Error, Kind, Outcome};
use crate::proto::{self, batch_write_response, mutation};
use crate::retry::{self, Attempts};
use crate::trace::Trace;
use crate::{Client, GetResult, PutResult, RequestId, defaults, request, results};

/// An item's index and result.
pub(crate) type ItemResult<T> = (usize, Result<T, Error>);

pub(crate) trait Items: Send + Sync + 'static {
    type Output: Send + 'static;
    type Response: Send + 'static;
    const KIND: Kind;

    fn len(&self) -> usize;

    /// Returns the request ID of a write item, or of the whole batch if `index` is `None`.
    fn request_id(&self, index: Option<usize>) -> Option<RequestId>;

    /// Returns true if the caller supplied the item's request ID.
    fn is_resent(&self, _index: usize) -> bool {
        false
    }

    fn send(
        &self,
        stub: Stub,
        pending: &[Pending],
        trace: &Trace,
        timeout: Duration,
    ) -> impl Future<Output = Result<Streaming<Self::Response>, Status>> + Send;

    /// Returns the item's position in the request and its result. The result is `None` if the response is empty.
    fn result(
        response: Self::Response,
        endpoint: &str,
    ) -> (u32, Option<Result<Self::Output, Error>>);
}

pub(crate) struct Gets {
    pub(crate) keys: Vec<proto::Key>,
    pub(crate) options: proto::ReadOptions,
}

impl Items for Gets {
    type Output = GetResult;
    type Response = proto::BatchGetResponse;
    const KIND: Kind = Kind::Read;

    fn len(&self) -> usize {
        self.keys.len()
    }

    fn request_id(&self, _: Option<usize>) -> Option<RequestId> {
        None
    }

    async fn send(
        &self,
        mut stub: Stub,
        pending: &[Pending],
        trace: &Trace,
        timeout: Duration,
    ) -> Result<Streaming<Self::Response>, Status> {
        let mut request = trace.request(proto::BatchGetRequest {
            keys: pending
                .iter()
                .map(|item| self.keys[item.index].clone())
                .collect(),
            options: Some(self.options.clone()),
        });
        request.set_timeout(timeout);
        Ok(stub.batch_get(request).await?.into_inner())
    }

    fn result(response: Self::Response, endpoint: &str) -> (u32, Option<Result<GetResult, Error>>) {
        let result = match (response.status, response.result) {
            (Some(status), _) => Some(Err(Error::from_item(Self::KIND, endpoint, status))),
            (None, result) => result.map(|response| match results::type_mismatch(&response) {
                Some(status) => Err(Error::from_status(Self::KIND, endpoint, status)),
                None => Ok(response.into()),
            }),
        };
        (response.index, result)
    }
}

pub(crate) struct Writes {
    /// Each mutation has its own options and request ID, so it can be retried without the others.
    pub(crate) mutations: Vec<proto::Mutation>,
    pub(crate) batch_id: RequestId,
}

impl Items for Writes {
    type Output = PutResult;
    type Response = proto::BatchWriteResponse;
    const KIND: Kind = Kind::Write;

    fn len(&self) -> usize {
        self.mutations.len()
    }

    fn request_id(&self, index: Option<usize>) -> Option<RequestId> {
        let Some(index) = index else {
            return Some(self.batch_id);
        };
        let options = match self.mutations[index].op.as_ref()? {
            mutation::Op::Put(put) => &put.options,
            mutation::Op::Delete(delete) => &delete.options,
            mutation::Op::Update(update) => &update.options,
        };
        RequestId::try_from(options.as_ref()?.request_id.as_ref()).ok()
    }

    fn is_resent(&self, index: usize) -> bool {
        match &self.mutations[index].op {
            Some(mutation::Op::Put(put)) => request::Request::is_retry(put),
            Some(mutation::Op::Delete(delete)) => request::Request::is_retry(delete),
            Some(mutation::Op::Update(_)) | None => false,
        }
    }

    async fn send(
        &self,
        mut stub: Stub,
        pending: &[Pending],
        trace: &Trace,
        timeout: Duration,
    ) -> Result<Streaming<Self::Response>, Status> {
        let mutations = pending.iter().map(|item| {
            let mut mutation = self.mutations[item.index].clone();
            if item.unknown {
                request::mark_retried_mutation(&mut mutation);
            }
            mutation
        });
        let mut request = trace.request(proto::BatchWriteRequest {
            mutations: mutations.collect(),
            options: None,
        });
        request.set_timeout(timeout);
        Ok(stub.batch_write(request).await?.into_inner())
    }

    fn result(response: Self::Response, endpoint: &str) -> (u32, Option<Result<PutResult, Error>>) {
        use batch_write_response::Result as Written;

        let result = match (response.status, response.result) {
            (Some(status), _) => Some(Err(Error::from_item(Self::KIND, endpoint, status))),
            (None, Some(Written::Put(put))) => Some(Ok(put.into())),
            (None, Some(Written::Delete(delete))) => Some(Ok(delete.into())),
            // This client never sends updates in a batch.
            (None, Some(Written::Update(_)) | None) => None,
        };
        (response.index, result)
    }
}

/// An item that has no final result yet.
pub(crate) struct Pending {
    index: usize,
    /// True if an earlier attempt may have been applied.
    unknown: bool,
    /// The error of the last attempt. `None` while an attempt is in flight.
    failed: Option<Error>,
}

/// Sends the items and delivers their results. `relaxed` holds the same items without the client's default options. It
/// replaces the items whose options a linearizable bucket rejects.
pub(crate) async fn execute<I: Items>(
    client: Client,
    items: I,
    relaxed: Option<I>,
    results: mpsc::UnboundedSender<Result<ItemResult<I::Output>, Error>>,
) {
    let trace = client.inner.trace();
    let mut rejected = Vec::new();
    let mut deliver = |result| {
        // The receiver may have been dropped.
        let _ = results.send(result);
    };
    let mut sort = |result: Result<ItemResult<I::Output>, Error>| match result {
        Ok((index, Err(error))) if relaxed.is_some() && defaults::are_rejected(&error) => {
            rejected.push(index);
        }
        result => deliver(result),
    };
    send_all(
        &client,
        &trace,
        &items,
        (0..items.len()).collect(),
        &mut sort,
    )
    .await;
    if let Some(relaxed) = relaxed.filter(|_| !rejected.is_empty()) {
        send_all(&client, &trace, &relaxed, rejected, &mut deliver).await;
    }
}

/// Receives the result of an item, or the error of the whole batch.
type Deliver<'a, T> = &'a mut (dyn FnMut(Result<ItemResult<T>, Error>) + Send);

/// Sends the items at `indexes` and retries transient failures until every item has a result.
async fn send_all<I: Items>(
    client: &Client,
    trace: &Trace,
    items: &I,
    indexes: Vec<usize>,
    deliver: Deliver<'_, I::Output>,
) {
    let inner = &client.inner;
    let mut attempts = Attempts::new(I::KIND, inner.budget());
    let mut pending: Vec<Pending> = indexes
        .into_iter()
        .map(|index| Pending {
            index,
            unknown: false,
            failed: None,
        })
        .collect();
    loop {
        for item in &mut pending {
            item.failed = None;
        }
        let ended = match attempts.connection(&inner.endpoints(), None).await {
            Ok(connection) => {
                let round = round(items, trace, &connection, &attempts, &mut pending, deliver);
                let window =
                    (I::KIND == Kind::Read && attempts.are_left()).then_some(Duration::ZERO);
                let monitor = &inner.endpoints().monitor;
                let mut flight = monitor.begin(&connection.endpoint, Load::WaitingCall, window);
                let ended = tokio::select! {
                    biased;
                    ended = round => ended,
                    () = sleep_until(attempts.deadline()) => Err(Error::timed_out(I::KIND, connection.address())),
                    error = flight.abandoned(I::KIND) => Err(error),
                };
                if ended.is_ok() {
                    flight.succeeded();
                }
                ended
            }
            Err(error) => Err(error),
        };
        if let Err(error) = &ended {
            for item in pending.iter_mut().filter(|item| item.failed.is_none()) {
                item.failed = Some(error.clone());
            }
        }
        pending.retain_mut(|item| {
            let Some(error) = &item.failed else {
                return false;
            };
            item.unknown |= error.outcome() == Some(Outcome::Unknown);
            true
        });
        // Wait for the longest retry delay that any error requests. Consider the call's own error too, because an empty
        // batch has no item errors.
        let slowest = pending
            .iter()
            .filter_map(|item| item.failed.as_ref())
            .chain(ended.as_ref().err())
            .max_by_key(|error| (error.is_transient(), error.retry_after()));
        let Some(slowest) = slowest.cloned() else {
            return;
        };
        if attempts.pause(&slowest).await {
            continue;
        }
        if let Err(error) = ended
            && pending.len() == items.len()
        {
            let unknown = pending.iter().any(|item| item.unknown);
            let is_resent = pending.iter().any(|item| items.is_resent(item.index));
            let error = error.after(attempts.made(), unknown);
            let error = error.after_earlier_call(is_resent);
            deliver(Err(error.of(items.request_id(None))));
            return;
        }
        for item in pending {
            if let Some(error) = item.failed {
                let error = error.after(attempts.made(), item.unknown);
                let error = error.after_earlier_call(items.is_resent(item.index));
                let error = error.of(items.request_id(Some(item.index)));
                deliver(Ok((item.index, Err(error))));
            }
        }
        return;
    }
}

/// Makes one attempt to execute the pending items, and delivers each result that is final. Items that need a retry stay
/// pending, along with their latest errors.
async fn round<I: Items>(
    items: &I,
    trace: &Trace,
    connection: &Connection,
    attempts: &Attempts,
    pending: &mut Vec<Pending>,
    deliver: Deliver<'_, I::Output>,
) -> Result<(), Error> {
    let failure = |status| retry::failure(I::KIND, connection, status);
    let selection: Vec<usize> = pending.iter().map(|item| item.index).collect();
    let mut responses = items
        .send(connection.stub(), pending, trace, attempts.remaining())
        .await
        .map_err(failure)?;
    while let Some(response) = responses.message().await.map_err(failure)? {
        let (position, result) = I::result(response, connection.address());
        let index = selection.get(position as usize);
        let place = pending.iter().position(|item| Some(&item.index) == index);
        let (Some(place), Some(result)) = (place, result) else {
            // Ignore duplicate and empty responses.
            continue;
        };
        let item = &mut pending[place];
        let result = match result {
            Ok(output) => Ok(output),
            Err(error) if attempts.may_retry(&error) => {
                item.failed = Some(error);
                continue;
            }
            Err(error) => {
                let error = error.after(attempts.made(), item.unknown);
                let error = error.after_earlier_call(items.is_resent(item.index));
                Err(error.of(items.request_id(Some(item.index))))
            }
        };
        let index = item.index;
        pending.swap_remove(place);
        deliver(Ok((index, result)));
    }
    if pending.iter().any(|item| item.failed.is_none()) {
        let cause = "the stream ended before all results arrived";
        return Err(Error::disconnected(I::KIND, connection.address(), cause));
    }
    Ok(())
}
