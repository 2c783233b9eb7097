use std::collections::HashMap;
use std::fmt;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use prost::Message as _;
use tokio::runtime::{Handle, Id};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Code, Status};

use crate::batcher_stream::lock;
use crate::connection::{self, Connection, Token};
use crate::error::{Error, Kind};
use crate::operation::{Delete, Expiry, Get, Put, Touch, wire_duration};
use crate::placement::Route;
use crate::proto::{
    ErrorReason, Operation, OperationResult, PipelineRequest, operation, operation_result,
};
use crate::request::{self, Call, Request};
use crate::retry;
use crate::trace::Trace;
use crate::{Client, Value, results};

/// Limits on the operations in one message. A message is sent when it reaches either limit, or as soon as the previous
/// message has been sent.
const GROUP_OPERATIONS_MAX: usize = 1_000;
const GROUP_BYTES_MAX: usize = 1024 * 1024;

/// The server's message size limit. A larger message would end the stream and fail all its operations.
const MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A stream is replaced if an operation times out after the stream has been silent for this long.
const SILENCE_MIN: Duration = Duration::from_secs(1);

/// Keeps many operations in flight on one stream per endpoint, which is several times faster than individual calls.
/// Operations that queue up while one message is being sent are combined into the next message.
///
/// Operations complete in any order, even on the same key. To order two operations, await the first before you start
/// the second. Each operation is retried as if it had been sent individually. The number in flight is limited, and
/// further operations wait. This applies backpressure to a producer that awaits a bounded number of operations at a
/// time.
///
/// Cloning is cheap. Clones share the streams and the limit.
///
/// ```no_run
/// use std::future::IntoFuture;
/// use tokio::task::{JoinSet, yield_now};
///
/// # async fn example(client: kindred_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let pipeline = client.pipeline();
/// let mut puts = JoinSet::new();
/// for n in 0..10_000 {
///     puts.spawn(pipeline.put("default", format!("key-{n}"), "value").into_future());
/// }
/// while let Some(put) = puts.join_next().await {
///     put??;
/// }
/// pipeline.close().await;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Pipeline {
    inner: Arc<Inner>,
}

struct Inner {
    client: Client,
    in_flight: usize,
    permits: Semaphore,
    /// The open stream of each endpoint, in each runtime.
    streams: Mutex<HashMap<(Id, String), OpenStream>>,
    /// The tasks that drive the streams. They are aborted when the pipeline is dropped.
    drivers: Mutex<JoinSet<()>>,
}

/// An open stream to one endpoint.
struct OpenStream {
    /// The queue of operations to send.
    entries: mpsc::UnboundedSender<Entry>,
    /// The client's access token, read just before the stream was opened. The stream may be using a newer token if the
    /// token was renewed right after this read.
    token: Token,
    /// When the last response arrived, or when the stream was opened.
    responded_at: Arc<Mutex<Instant>>,
    /// Dropping this tells the stream's task that the stream gets no more operations.
    _accepting: oneshot::Sender<()>,
}

/// A queued operation. Each queued operation holds an in-flight permit, so the number of permits bounds the queue.
struct Entry {
    operation: operation::Op,
    trace: Trace,
    timeout: Duration,
    reply: Waiter,
}

type Waiter = oneshot::Sender<Result<OperationResult, Status>>;

impl Pipeline {
    pub(crate) fn new(client: Client, in_flight: usize) -> Self {
        // The limit must fit in a `u32`, because `close` acquires all permits with one `acquire_many` call.
        let in_flight = in_flight.clamp(1, u32::MAX as usize);
        Self {
            inner: Arc::new(Inner {
                client,
                in_flight,
                permits: Semaphore::new(in_flight),
                streams: Mutex::default(),
                drivers: Mutex::default(),
            }),
        }
    }

    /// Reads a key.
    pub fn get(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Get<Self> {
        let options = self.inner.client.inner.read.clone();
        Get::new(self.clone(), request::key(bucket, key), options)
    }

    /// Stores a value.
    pub fn put(
        &self,
        bucket: impl Into<String>,
        key: impl AsRef<[u8]>,
        value: impl Into<Value>,
    ) -> Put<Self> {
        let options = self.inner.client.inner.write.clone();
        Put::new(
            self.clone(),
            request::key(bucket, key),
            value.into(),
            options,
        )
    }

    /// Deletes a key.
    pub fn delete(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Delete<Self> {
        let options = self.inner.client.inner.write.clone();
        Delete::new(self.clone(), request::key(bucket, key), options)
    }

    /// Changes a key's expiration.
    pub fn touch(
        &self,
        bucket: impl Into<String>,
        key: impl AsRef<[u8]>,
        expiry: Expiry,
    ) -> Touch<Self> {
        let options = self.inner.client.inner.write.clone();
        Touch::new(self.clone(), request::key(bucket, key), expiry, options)
    }

    /// Waits for all in-flight operations to finish and closes the pipeline. Operations that are started afterward fail
    /// and are not applied.
    pub async fn close(&self) {
        let inner = &*self.inner;
        let all = u32::try_from(inner.in_flight).unwrap_or(u32::MAX);
        // This fails only if another call to `close` has already waited for the operations and closed the pipeline.
        if let Ok(permits) = inner.permits.acquire_many(all).await {
            inner.permits.close();
            permits.forget();
        }
        inner.streams().clear();
    }
}

impl Call for Pipeline {
    async fn call<R: Request>(self, mut request: R) -> Result<R::Output, Error> {
        let inner = &*self.inner;
        let trace = inner.client.inner.trace();
        let is_resent = request.is_retry();
        let Ok(_permit) = inner.permits.acquire().await else {
            let message = "the pipeline is closed";
            let error = Error::local(R::KIND, Code::FailedPrecondition, message);
            return Err(error.after_earlier_call(is_resent));
        };
        let id = request.identify();
        let key = request.key().clone();
        let operation = request.into_operation();
        if operation.encoded_len() + trace.bytes() > MESSAGE_BYTES_MAX {
            let message = "the operation exceeds the maximum message size of 4 MiB";
            return Err(Error::invalid(R::KIND, ErrorReason::TooLarge, message).of(id));
        }
        let client = &inner.client;
        let budget = client.inner.budget();
        let replica = client.replica_for(&key, budget, Route::Pipelined).await;
        let response = retry::run(
            R::KIND,
            budget,
            &client.inner.endpoints(),
            replica,
            |connection, remaining, unknown| {
                let mut operation = operation.clone();
                if unknown {
                    request::mark_retry(&mut operation);
                }
                let (reply, token) = inner.queue(&connection, operation, trace.clone(), remaining);
                async move {
                    let result = match reply.await {
                        Ok(Ok(result)) => result,
                        Ok(Err(status)) => {
                            return Err(retry::failure(R::KIND, &connection, status));
                        }
                        Err(_) => return Err(disconnected(R::KIND, &connection)),
                    };
                    if let Some(status) = result.status {
                        if status.code == Code::Unauthenticated as i32
                            && inner.has_renewed(connection.address(), token.as_ref())
                        {
                            return Err(Error::outdated_token(R::KIND, connection.address()));
                        }
                        return Err(Error::from_item(R::KIND, connection.address(), status));
                    }
                    if let Some(operation_result::Result::Get(response)) = &result.result
                        && let Some(status) = results::type_mismatch(response)
                    {
                        return Err(retry::failure(R::KIND, &connection, status));
                    }
                    result
                        .result
                        .and_then(R::from_pipeline)
                        .ok_or_else(|| disconnected(R::KIND, &connection))
                }
            },
        )
        .await
        .map_err(|error| {
            if error.code() == Code::DeadlineExceeded {
                inner.retire_silent_streams();
            }
            error.of(id).after_earlier_call(is_resent)
        })?;
        client.learn_from(&key, &response);
        Ok(response)
    }
}

fn disconnected(kind: Kind, connection: &Connection) -> Error {
    Error::disconnected(kind, connection.address(), "the stream ended")
}

impl Inner {
    /// Queues an operation on the connection's stream, opening the stream if necessary. Also returns the stream's
    /// token.
    fn queue(
        &self,
        connection: &Connection,
        operation: operation::Op,
        trace: Trace,
        timeout: Duration,
    ) -> (oneshot::Receiver<Result<OperationResult, Status>>, Token) {
        let (reply, response) = oneshot::channel();
        let entry = Entry {
            operation,
            trace,
            timeout,
            reply,
        };
        let mut streams = self.streams();
        let place = (Handle::current().id(), connection.address().to_owned());
        let entry = match streams.get(&place) {
            Some(stream) => match stream.entries.send(entry) {
                Ok(()) => return (response, stream.token.clone()),
                Err(error) => error.0,
            },
            None => entry,
        };
        let (sender, entries) = mpsc::unbounded_channel();
        // This can't fail, because the receiver is still in scope.
        let _ = sender.send(entry);
        let token = self.token();
        let responded_at = Arc::new(Mutex::new(Instant::now()));
        let (accepting, retired) = oneshot::channel();
        let stream = OpenStream {
            entries: sender,
            token: token.clone(),
            responded_at: Arc::clone(&responded_at),
            _accepting: accepting,
        };
        streams.retain(|_, stream| !stream.entries.is_closed());
        streams.insert(place, stream);
        let mut drivers = self.drivers.lock().unwrap_or_else(PoisonError::into_inner);
        while drivers.try_join_next().is_some() {}
        let (client, connection) = (self.client.clone(), connection.clone());
        drivers.spawn(async move {
            // A frozen node would never end a retired stream, so drop it once all its operations have timed out.
            let abandoned = async {
                // The sender is only ever dropped.
                let _ = retired.await;
                sleep_until(client.inner.budget().deadline).await;
            };
            tokio::select! {
                () = drive(connection, entries, &responded_at) => {}
                () = abandoned => {}
            }
        });
        (response, token)
    }

    /// Makes later operations open new streams in place of those that have stopped responding. A proxy keeps a frozen
    /// node's stream open, but may send a new stream to another node.
    fn retire_silent_streams(&self) {
        self.streams()
            .retain(|_, stream| lock(&stream.responded_at).elapsed() < SILENCE_MIN);
    }

    /// Returns the token that a new stream would use.
    fn token(&self) -> Token {
        let endpoints = self.client.inner.endpoints();
        endpoints.authorization().value().ok().flatten()
    }

    /// Returns true if the client's token has changed since a stream was opened with `token`. In that case, later
    /// operations use a new stream, and the old stream ends after its last response.
    fn has_renewed(&self, address: &str, token: Option<&MetadataValue<Ascii>>) -> bool {
        if self.token().as_ref() == token {
            return false;
        }
        self.streams()
            .retain(|(_, own), stream| own != address || stream.token.as_ref() != token);
        true
    }

    fn streams(&self) -> std::sync::MutexGuard<'_, HashMap<(Id, String), OpenStream>> {
        self.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Pipeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pipeline")
            .field("in_flight", &self.inner.in_flight)
            .finish_non_exhaustive()
    }
}

/// Drives one stream. Sends queued operations in groups and delivers the responses until the stream ends or the queue
/// closes. Then fails the remaining operations with the stream's status.
async fn drive(
    connection: Connection,
    mut entries: mpsc::UnboundedReceiver<Entry>,
    responded_at: &Mutex<Instant>,
) {
    let waiting = Waiting::default();
    // The channel holds one group of operations while another is being written. New operations accumulate in the
    // meantime and form the next group.
    let (groups, requests) = mpsc::channel(1);
    let status = {
        let mut responses = pin!(read(&connection, requests, &waiting, responded_at));
        let operations = pin!(write(&mut entries, groups, &waiting));
        tokio::select! {
            status = &mut responses => status,
            () = operations => responses.await,
        }
    };
    // Later operations go to a new stream.
    entries.close();
    while let Ok(entry) = entries.try_recv() {
        // The caller may have stopped waiting.
        let _ = entry.reply.send(Err(status.clone()));
    }
    for (_, waiter) in waiting.into_inner().unwrap_or_else(PoisonError::into_inner) {
        let _ = waiter.send(Err(status.clone()));
    }
}

/// The callers that are waiting for a response, by operation ID.
type Waiting = Mutex<HashMap<u64, Waiter>>;

async fn write(
    entries: &mut mpsc::UnboundedReceiver<Entry>,
    groups: mpsc::Sender<PipelineRequest>,
    waiting: &Waiting,
) {
    let mut queued = Vec::with_capacity(GROUP_OPERATIONS_MAX);
    let mut next_id = 0;
    while entries.recv_many(&mut queued, GROUP_OPERATIONS_MAX).await > 0 {
        // One response message wakes many callers, which are about to queue their next operations. Yield so that those
        // operations can be sent in one message, which is much cheaper for the node than separate messages.
        yield_now().await;
        while queued.len() < GROUP_OPERATIONS_MAX
            && let Ok(entry) = entries.try_recv()
        {
            queued.push(entry);
        }
        let mut group = Vec::with_capacity(queued.len());
        let mut bytes = 0;
        for entry in queued.drain(..) {
            if entry.reply.is_closed() {
                // The operation was canceled while it was queued.
                continue;
            }
            let operation = Operation {
                id: next_id,
                op: Some(entry.operation),
                timeout: Some(wire_duration(entry.timeout)),
                ..entry.trace.operation()
            };
            let length = operation.encoded_len();
            if bytes + length > GROUP_BYTES_MAX && !group.is_empty() {
                let operations = std::mem::take(&mut group);
                bytes = 0;
                if groups.send(PipelineRequest { operations }).await.is_err() {
                    return;
                }
            }
            lock(waiting).insert(next_id, entry.reply);
            next_id += 1;
            bytes += length;
            group.push(operation);
        }
        if !group.is_empty() {
            let operations = group;
            if groups.send(PipelineRequest { operations }).await.is_err() {
                return;
            }
        }
    }
}

/// Delivers responses until the stream ends, and returns the status that ended it.
async fn read(
    connection: &Connection,
    requests: mpsc::Receiver<PipelineRequest>,
    waiting: &Waiting,
    responded_at: &Mutex<Instant>,
) -> Status {
    let reservation = match connection.endpoint.pool.reserve().await {
        Ok(reservation) => reservation,
        Err(status) => return status,
    };
    let opened = connection::stub(reservation.transport.clone())
        .pipeline(ReceiverStream::new(requests))
        .await;
    let mut responses = match opened {
        Ok(response) => response.into_inner(),
        Err(status) => return status,
    };
    loop {
        match responses.message().await {
            Ok(Some(response)) => {
                *lock(responded_at) = Instant::now();
                let mut waiting = lock(waiting);
                for result in response.results {
                    if let Some(waiter) = waiting.remove(&result.id) {
                        // The caller may have stopped waiting.
                        let _ = waiter.send(Ok(result));
                    }
                }
            }
            Ok(None) => return Status::unavailable("the server ended the stream"),
            Err(status) => return status,
        }
    }
}
