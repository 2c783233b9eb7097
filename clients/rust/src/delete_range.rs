//! Range deletions, which run in the background on one node.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{sleep, timeout};

use crate::backoff::Backoff;
use crate::connection::Connection;
use crate::error::Kind;
use crate::proto::long_running::State;
use crate::proto::operation_service_client::OperationServiceClient;
use crate::proto::{
    GetOperationRequest, KeyRange, LongRunning, StartDeleteRequest, WatchOperationRequest,
};
use crate::retry::{self, Attempts, Budget};
use crate::{Bucket, Client, Code, Error, ErrorReason, Outcome, request};

const POLL_FIRST: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_millis(500);

/// The result of [`Client::delete_prefix`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeletePrefixResult {
    /// The number of keys that were deleted.
    pub deleted: u64,
    /// The number of keys that were preserved because a client wrote them during the deletion.
    pub skipped: u64,
}

impl Client {
    /// Works like [`Bucket::delete_prefix`], but also reports how many keys it skipped.
    pub async fn delete_prefix(
        &self,
        bucket: impl Into<String>,
        prefix: impl AsRef<[u8]>,
    ) -> Result<DeletePrefixResult, Error> {
        let range = with_prefix(request::key_range(bucket.into()), prefix.as_ref())?;
        run(self, range, false).await
    }

    /// Works like [`Bucket::delete_range`], but also reports how many keys it skipped.
    pub async fn delete_range(
        &self,
        bucket: impl Into<String>,
        start: impl AsRef<[u8]>,
        end: impl AsRef<[u8]>,
    ) -> Result<DeletePrefixResult, Error> {
        let range = KeyRange {
            start: Bytes::copy_from_slice(start.as_ref()),
            end: Bytes::copy_from_slice(end.as_ref()),
            ..request::key_range(bucket.into())
        };
        run(
            self,
            bounded(range, "the range has no start or end")?,
            false,
        )
        .await
    }
}

impl<T: 'static> Bucket<T> {
    /// Deletes every key with this prefix, waits until the deletion has finished, and returns the number of keys that
    /// were deleted. The prefix must not be empty.
    ///
    /// The deletion isn't atomic, and a key that is written during the call may survive. If it fails with
    /// [`Outcome::Unknown`], some keys may remain, and you can call this method again. A node limits its range deletions,
    /// so this method may wait for an earlier one to end. Dropping the future doesn't stop a deletion that has started.
    pub async fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<u64, Error> {
        Ok(self.client.delete_prefix(&self.name, prefix).await?.deleted)
    }

    /// Works like [`delete_prefix`](Self::delete_prefix), but at `LOCAL_QUORUM` instead of `EACH_QUORUM`. Writes that
    /// haven't arrived from other regions survive the deletion.
    pub async fn delete_prefix_locally(&self, prefix: impl AsRef<[u8]>) -> Result<u64, Error> {
        let range = with_prefix(self.range(), prefix.as_ref())?;
        Ok(run(&self.client, range, true).await?.deleted)
    }

    /// Works like [`delete_prefix`](Self::delete_prefix) for the keys at or after `start` and before `end`. One of the
    /// bounds can be empty, which means no limit.
    pub async fn delete_range(
        &self,
        start: impl AsRef<[u8]>,
        end: impl AsRef<[u8]>,
    ) -> Result<u64, Error> {
        Ok(self
            .client
            .delete_range(&self.name, start, end)
            .await?
            .deleted)
    }

    /// Works like [`delete_prefix`](Self::delete_prefix), but deletes every key, including those in key groups.
    pub async fn delete_all(&self) -> Result<u64, Error> {
        Ok(run(&self.client, self.range(), false).await?.deleted)
    }

    /// Deletes every key in the same way as [`delete_prefix_locally`](Self::delete_prefix_locally).
    pub async fn delete_all_locally(&self) -> Result<u64, Error> {
        Ok(run(&self.client, self.range(), true).await?.deleted)
    }
}

fn with_prefix(range: KeyRange, prefix: &[u8]) -> Result<KeyRange, Error> {
    let prefix = Bytes::copy_from_slice(prefix);
    bounded(KeyRange { prefix, ..range }, "the prefix is empty")
}

fn is_unbounded(range: &KeyRange) -> bool {
    range.prefix.is_empty() && range.start.is_empty() && range.end.is_empty()
}

/// Rejects a range that would delete every key.
fn bounded(range: KeyRange, problem: &str) -> Result<KeyRange, Error> {
    if is_unbounded(&range) {
        let message = format!("{problem}: to delete every key, use Bucket::delete_all");
        return Err(Error::local(Kind::Write, Code::InvalidArgument, message));
    }
    Ok(range)
}

async fn run(client: &Client, range: KeyRange, local: bool) -> Result<DeletePrefixResult, Error> {
    let request = StartDeleteRequest {
        whole_bucket: is_unbounded(&range),
        range: Some(range),
        local: local.then_some(true),
        ..StartDeleteRequest::default()
    };
    let (connection, mut operation) = start(client, &request).await?;
    let partial = |error: Error| error.with_outcome(Some(Outcome::Unknown));
    let mut backoff = Backoff::new(POLL_FIRST, POLL_MAX);
    while operation.state() == State::Running {
        if let Some(ended) = follow(client, &connection, &operation.id).await {
            operation = ended;
            break;
        }
        sleep(backoff.next_delay()).await;
        operation = poll(client, &connection, &operation.id)
            .await
            .map_err(partial)?;
    }
    if let Some(status) = operation.error {
        return Err(partial(Error::from_item(
            Kind::Write,
            connection.address(),
            status,
        )));
    }
    let count = |name: &str| operation.counters.get(name).copied().unwrap_or_default();
    let (deleted, skipped) = (count("keys_deleted"), count("keys_skipped"));
    let problem = match (operation.state(), count("keys_left")) {
        (State::Done, 0) => return Ok(DeletePrefixResult { deleted, skipped }),
        (State::Done, left) => format!("{left} could not be deleted"),
        _ => "the deletion was canceled".to_owned(),
    };
    let message = format!("deleted {deleted} keys, but {problem}: run the deletion again");
    Err(partial(Error::local(Kind::Write, Code::Aborted, message)))
}

async fn start(
    client: &Client,
    request: &StartDeleteRequest,
) -> Result<(Connection, LongRunning), Error> {
    let mut attempts = Attempts::new(Kind::Write, until_timeout(client));
    let mut backoff = Backoff::new(POLL_FIRST, POLL_MAX);
    loop {
        let error = match attempts.connection(&client.inner.endpoints(), None).await {
            Ok(connection) => {
                let mut stub = OperationServiceClient::new(connection.transport.clone());
                let call = stub.start_delete(request.clone());
                match retry::once(Kind::Write, &connection, attempts.deadline(), call).await {
                    Ok(started) => return Ok((connection, started.operation.unwrap_or_default())),
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };
        // An earlier deletion can take much longer than the client's timeout.
        if error.reason() == ErrorReason::OperationRunning {
            sleep(backoff.next_delay()).await;
            attempts = Attempts::new(Kind::Write, until_timeout(client));
            continue;
        }
        // Don't start a second deletion while the first may be running. The first could outlast this call and delete
        // later writes.
        if error.outcome() == Some(Outcome::Unknown) || !attempts.pause(&error).await {
            return Err(error.after(attempts.made(), false));
        }
    }
}

/// Returns the final state of an operation, or `None` if the stream fails or goes silent. A poll then finds out why.
async fn follow(client: &Client, connection: &Connection, id: &str) -> Option<LongRunning> {
    let within = client.inner.timeout;
    let mut stub = OperationServiceClient::new(connection.transport.clone());
    let call = stub.watch_operation(WatchOperationRequest { id: id.to_owned() });
    let mut updates = timeout(within, call).await.ok()?.ok()?.into_inner();
    loop {
        let update = timeout(within, updates.message()).await.ok()?.ok()??;
        if let Some(ended) = update.operation.filter(|it| it.state() != State::Running) {
            return Some(ended);
        }
    }
}

/// Reads the state of an operation. Only the node that runs the operation knows it, so every attempt goes to that node.
async fn poll(client: &Client, connection: &Connection, id: &str) -> Result<LongRunning, Error> {
    let mut attempts = Attempts::new(Kind::Read, until_timeout(client));
    let mut stub = OperationServiceClient::new(connection.transport.clone());
    loop {
        let call = stub.get_operation(GetOperationRequest { id: id.to_owned() });
        match retry::once(Kind::Read, connection, attempts.deadline(), call).await {
            Ok(response) => return Ok(response.operation.unwrap_or_default()),
            Err(error) if attempts.pause(&error).await => {}
            Err(error) => return Err(error),
        }
    }
}

fn until_timeout(client: &Client) -> Budget {
    Budget {
        attempts: u32::MAX,
        ..client.inner.budget()
    }
}
