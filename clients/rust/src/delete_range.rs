//! Range deletions, which run in the background on one node.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use crate::backoff::Backoff;
use crate::connection::Connection;
use crate::error::Kind;
use crate::proto::long_running::State;
use crate::proto::operation_service_client::OperationServiceClient;
use crate::proto::{GetOperationRequest, KeyRange, LongRunning, StartDeleteRequest};
use crate::retry::{self, Attempts, Budget};
use crate::{Client, Code, Error, ErrorReason, Outcome, request};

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
    /// Works like [`Bucket::delete_prefix`](crate::Bucket::delete_prefix), but also reports how many keys it skipped.
    pub async fn delete_prefix(
        &self,
        bucket: impl Into<String>,
        prefix: impl AsRef<[u8]>,
    ) -> Result<DeletePrefixResult, Error> {
        run(self, &bucket.into(), nonempty(prefix.as_ref())?, false).await
    }
}

/// Rejects an empty prefix, which would delete every key.
pub(crate) fn nonempty(prefix: &[u8]) -> Result<&[u8], Error> {
    if prefix.is_empty() {
        let message = "the prefix is empty: to delete every key, use Bucket::delete_all";
        return Err(Error::local(Kind::Write, Code::InvalidArgument, message));
    }
    Ok(prefix)
}

/// Deletes the keys with `prefix` in a bucket or group.
pub(crate) async fn run(
    client: &Client,
    place: &str,
    prefix: &[u8],
    local: bool,
) -> Result<DeletePrefixResult, Error> {
    let request = StartDeleteRequest {
        range: Some(KeyRange {
            prefix: Bytes::copy_from_slice(prefix),
            ..request::key_range(place.to_owned())
        }),
        whole_bucket: prefix.is_empty(),
        local: local.then_some(true),
        ..StartDeleteRequest::default()
    };
    let (connection, mut operation) = start(client, &request).await?;
    let partial = |error: Error| error.with_outcome(Some(Outcome::Unknown));
    let mut backoff = Backoff::new(POLL_FIRST, POLL_MAX);
    while operation.state() == State::Running {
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
