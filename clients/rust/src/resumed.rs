//! Server streams that resume after an interruption, on another node if one is available.

use std::collections::HashSet;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context as TaskContext, Poll, ready};
use std::time::Duration;
use std::vec;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Status, Streaming};

use crate::connection::{Connection, Transport};
use crate::ejection_policy::Load;
use crate::endpoints::Endpoints;
use crate::error::{Error, Kind};
use crate::link::Link;
use crate::members::Following;
use crate::monitor::Flight;
use crate::regions::Regions;
use crate::retry::{self, Attempts, Budget};
use crate::trace::Trace;
use crate::{Client, Entry, ErrorReason, GetResult, KeyState, defaults, proto, request};

/// How long a lasting stream waits after a timeout, which a proxy can report at once.
const TIMEOUT_PAUSE: Duration = Duration::from_millis(250);

/// A streaming call that can resume after any of its messages.
pub(crate) trait Resumable: Send + Sync + 'static {
    type Message: Send + 'static;

    /// How long a new stream waits for the endpoints that are still connecting. Without a wait, it goes to the first
    /// one that connects.
    const CONNECT_WAIT: Duration = Duration::ZERO;

    /// How long the stream waits for a message before it reconnects. A proxy responds to keepalive pings itself, so
    /// only silence reveals a frozen node behind it.
    const SILENCE_MAX: Duration;

    fn open(
        &self,
        transport: Transport,
        trace: &Trace,
    ) -> impl Future<Output = Result<Streaming<Self::Message>, Status>> + Send;

    /// Returns the bucket of a watch, for which the client follows the cluster's members.
    fn watched_bucket(&self) -> Option<&str> {
        None
    }

    /// Returns true if the stream reconnects without a time limit, as a watch does once it has started.
    fn is_lasting(&self) -> bool {
        false
    }

    /// Fails if the consumer must not get this message.
    fn check(&self, _: &Self::Message) -> impl Future<Output = Result<(), Error>> + Send {
        async { Ok(()) }
    }

    /// Moves the resume position past `message`. Returns false if the stream is complete.
    fn advance(&mut self, message: &Self::Message) -> bool;

    /// Removes the client's defaults that a linearizable bucket rejects. Returns false if the request has none.
    fn remove_defaults(&mut self) -> bool {
        false
    }
}

/// The items of a stream that may span several gRPC calls. Dropping this value cancels the current call.
pub(crate) struct Items<M, T> {
    /// The future that makes the gRPC calls. It runs only while the items are being polled.
    driver: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    messages: mpsc::Receiver<Result<M, Error>>,
    split: fn(&mut M) -> Vec<T>,
    /// The items of the current message that have not been returned yet.
    left: vec::IntoIter<T>,
    /// The message whose items are being returned.
    given: Option<M>,
    /// The last message whose items have all been consumed.
    pub(crate) used: Option<M>,
    reader: Arc<Reader>,
}

/// Tracks whether the consumer is waiting for an item. The gRPC call makes no progress while the consumer is busy
/// processing one.
struct Reader {
    is_waiting: AtomicBool,
    returned_at: Mutex<Instant>,
    link: Link,
}

impl Reader {
    fn wait(&self) {
        if !self.is_waiting.swap(true, Ordering::Relaxed) {
            *self
                .returned_at
                .lock()
                .unwrap_or_else(PoisonError::into_inner) = Instant::now();
        }
    }

    /// Returns true if the consumer was busy with an item and didn't resume polling until after `time`.
    fn missed(&self, time: Instant) -> bool {
        self.returned_at() > time
    }

    /// Completes when the consumer has waited for `duration`, starting now or when it next resumes polling.
    async fn waited(&self, duration: Duration) {
        let mut since = Instant::now();
        loop {
            sleep_until(since + duration).await;
            if !self.missed(since) {
                return;
            }
            since = self.returned_at();
        }
    }

    fn returned_at(&self) -> Instant {
        *self
            .returned_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl<M: Send + 'static, T> Items<M, T> {
    /// Creates the item stream for `request`. `split` extracts the items from each message.
    pub(crate) fn of<R>(client: Client, request: R, split: fn(&mut M) -> Vec<T>) -> Self
    where
        R: Resumable<Message = M>,
    {
        let (sender, messages) = mpsc::channel(1);
        let reader = Arc::new(Reader {
            is_waiting: AtomicBool::new(false),
            returned_at: Mutex::new(Instant::now()),
            link: Link::default(),
        });
        Self {
            driver: Some(Box::pin(follow(
                client,
                request,
                sender,
                Arc::clone(&reader),
            ))),
            reader,
            messages,
            split,
            left: Vec::new().into_iter(),
            given: None,
            used: None,
        }
    }

    pub(crate) fn link(&self) -> &Link {
        &self.reader.link
    }

    pub(crate) fn poll_next(
        &mut self,
        task: &mut TaskContext<'_>,
    ) -> Poll<Option<Result<T, Error>>> {
        loop {
            if let Some(item) = self.left.next() {
                return Poll::Ready(Some(Ok(item)));
            }
            // Mark the message as consumed only when the consumer polls for another item. A watch that stops while
            // processing a change then receives that change again when it resumes.
            if let Some(message) = self.given.take() {
                self.used = Some(message);
            }
            self.reader.wait();
            if let Some(driver) = &mut self.driver
                && driver.as_mut().poll(task).is_ready()
            {
                self.driver = None;
            }
            let received = ready!(self.messages.poll_recv(task));
            self.reader.is_waiting.store(false, Ordering::Relaxed);
            match received {
                None => return Poll::Ready(None),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                Some(Ok(mut message)) => {
                    self.left = (self.split)(&mut message).into_iter();
                    self.given = Some(message);
                }
            }
        }
    }

    pub(crate) async fn next(&mut self) -> Option<Result<T, Error>> {
        poll_fn(|task| self.poll_next(task)).await
    }
}

/// Forwards messages, reopening the call after failures. Returns after the last message, on a permanent error, or when
/// the receiver is dropped.
async fn follow<R: Resumable>(
    client: Client,
    mut request: R,
    messages: mpsc::Sender<Result<R::Message, Error>>,
    reader: Arc<Reader>,
) {
    let inner = &client.inner;
    let fresh_attempts = || {
        let attempts = u32::MAX;
        let budget = inner.budget();
        Attempts::new(Kind::Read, Budget { attempts, ..budget })
    };
    let _following = request
        .watched_bucket()
        .map(|bucket| Following::start(&client, bucket));
    let mut attempts = fresh_attempts();
    // The endpoints that have failed since the stream last delivered a message.
    let mut failed = HashSet::new();
    loop {
        let connected = attempts.connection(&inner.endpoints(), None).await;
        if reader.missed(attempts.deadline()) {
            attempts = fresh_attempts();
            if connected.is_err() {
                continue;
            }
        }
        let failure = match connected {
            Ok(connection) => {
                if failed.is_empty() && !R::CONNECT_WAIT.is_zero() {
                    inner.endpoints().reachable(R::CONNECT_WAIT).await;
                }
                let connection = inner.endpoints().least_busy(&failed).unwrap_or(connection);
                let mut has_moved = false;
                let opened_at = Instant::now();
                match forward(
                    &mut request,
                    &inner.trace(),
                    &connection,
                    &messages,
                    &mut has_moved,
                    &inner.endpoints(),
                    &reader,
                )
                .await
                {
                    Ok(()) => return,
                    Err(failure) => {
                        // The time for retries starts with the first failure, which silence can delay.
                        let was_silent = failed.is_empty() && opened_at.elapsed() >= R::SILENCE_MAX;
                        if has_moved || was_silent || reader.missed(attempts.deadline()) {
                            attempts = fresh_attempts();
                        } else if failure.reason() == ErrorReason::NodeOverloaded {
                            // When thousands of streams start together, they wait in the node's queue. That wait must
                            // not use up the time for retries.
                            attempts.extend_deadline(opened_at.elapsed());
                        }
                        if has_moved {
                            failed.clear();
                        }
                        failed.insert(connection.address().to_owned());
                        if has_moved {
                            failure.after_delivery()
                        } else {
                            failure
                        }
                    }
                }
            }
            Err(failure) => failure,
        };
        if defaults::are_rejected(&failure) && request.remove_defaults() {
            continue;
        }
        let is_lasting = request.is_lasting() && failure.is_temporary();
        if is_lasting {
            reader.link.report(Some(&failure));
        }
        if is_lasting || failure.is_over_quota() {
            attempts.restart_timeout(&failure, inner.budget());
        }
        // The retry delay of a full node doesn't apply to the other nodes.
        if failure.reason() == ErrorReason::NodeOverloaded
            && inner.endpoints().least_busy(&failed).is_some()
        {
            continue;
        }
        if !attempts.pause(&failure).await {
            if is_lasting {
                sleep(TIMEOUT_PAUSE).await;
                continue;
            }
            let failure = failure.after(attempts.made().max(1), false);
            // The receiver may have been dropped.
            let _ = messages.send(Err(failure)).await;
            return;
        }
    }
}

async fn forward<R: Resumable>(
    request: &mut R,
    trace: &Trace,
    connection: &Connection,
    messages: &mpsc::Sender<Result<R::Message, Error>>,
    has_moved: &mut bool,
    endpoints: &Endpoints,
    reader: &Reader,
) -> Result<(), Error> {
    let silence = || reader.waited(R::SILENCE_MAX);
    let (regions, monitor) = (&endpoints.regions, &endpoints.monitor);
    let flight = &mut monitor.begin(&connection.endpoint, Load::Stream, Some(Duration::ZERO));
    if request.watched_bucket().is_some() {
        flight.mark_as_watch();
    }
    let reservation = unless_moved(
        regions,
        flight,
        connection,
        silence(),
        connection.endpoint.pool.reserve(),
    )
    .await?;
    let opened = request.open(reservation.transport.clone(), trace);
    let mut stream = unless_moved(regions, flight, connection, silence(), opened).await?;
    while let Some(message) =
        unless_moved(regions, flight, connection, silence(), stream.message()).await?
    {
        *has_moved = true;
        reader.link.report(None);
        request.check(&message).await?;
        let is_last = !request.advance(&message);
        if messages.send(Ok(message)).await.is_err() || is_last {
            return Ok(());
        }
    }
    let cause = "the server ended the stream";
    Err(Error::disconnected(Kind::Read, connection.address(), cause))
}

/// Runs one step of a stream, unless the client leaves the connection's region or endpoint, or `silence` completes first.
async fn unless_moved<T>(
    regions: &Regions,
    flight: &mut Flight<'_>,
    connection: &Connection,
    silence: impl Future<Output = ()>,
    step: impl Future<Output = Result<T, Status>>,
) -> Result<T, Error> {
    tokio::select! {
        biased;
        () = regions.left(connection.address()) => {
            Err(Error::unreachable(Kind::Read, "the client switched to another region or cluster"))
        }
        result = step => result.map_err(|status| retry::failure(Kind::Read, connection, status)),
        error = flight.abandoned(Kind::Read) => Err(error),
        () = silence => {
            Err(Error::disconnected(Kind::Read, connection.address(), "the node stopped responding"))
        }
    }
}

impl Entry {
    pub(crate) fn of(key: Option<proto::Key>, state: Option<proto::GetResponse>) -> Self {
        let mut state = state.unwrap_or_default();
        let merged = state.versions.iter_mut().find_map(|version| {
            let is_merged = matches!(version.body, Some(proto::version::Body::Merged(_)));
            is_merged.then(|| version.body.take()).flatten()
        });
        Self {
            group: request::group_of(key.as_ref()),
            key: request::own_name(key),
            state: match merged {
                Some(proto::version::Body::Merged(value)) => KeyState::Merged(value),
                _ => KeyState::Plain(GetResult::from(state)),
            },
            replayed: false,
        }
    }
}
