use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tonic::Code;

use crate::attempt::Attempt;
use crate::backoff::Backoff;
use crate::batcher::REQUEST_BYTES_MAX;
use crate::call_window::{CallWindow, Slot};
use crate::cluster_choice::CLUSTER_HEADER;
use crate::connection::{Connection, Endpoint, Transport};
use crate::ejection_policy::Load;
use crate::endpoints::Endpoints;
use crate::error::{Error, Kind, Outcome};
use crate::placement::Route;
use crate::request::Sharing;
use crate::start_deadline::{Resend, StartDeadline};
use crate::{Client, proto};

const BACKOFF_FIRST: Duration = Duration::from_millis(25);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The limits on an operation's attempts and duration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    pub(crate) attempts: u32,
    pub(crate) deadline: Instant,
    /// How far waiting in a [`CallWindow`] may still move the deadline.
    pub(crate) grace: Duration,
}

/// The retry state of an operation. Operations that can't use [`run`] manage this state themselves.
pub(crate) struct Attempts {
    kind: Kind,
    budget: Budget,
    backoff: Backoff,
    made: u32,
    /// True if any attempt may have been applied. It stays true even if a later attempt is rejected.
    unknown: bool,
    failed_at: Option<String>,
    value_bytes: usize,
    sharing: Sharing,
    /// The minimum delay before the next attempt.
    hold: Duration,
}

impl Attempts {
    pub(crate) fn new(kind: Kind, budget: Budget) -> Self {
        Self {
            kind,
            budget,
            backoff: Backoff::new(BACKOFF_FIRST, BACKOFF_MAX),
            made: 0,
            unknown: false,
            failed_at: None,
            value_bytes: 0,
            sharing: Sharing::Connection,
            hold: Duration::ZERO,
        }
    }

    /// Returns a connection for the next attempt. The first attempt uses `replica` if one is given and connected. All
    /// other attempts use the next endpoint.
    pub(crate) async fn connection(
        &mut self,
        endpoints: &Endpoints,
        replica: Option<Arc<Endpoint>>,
    ) -> Result<Connection, Error> {
        self.made += 1;
        if !endpoints.cluster.is_settled() {
            Box::pin(self.wait_for_cluster(endpoints)).await?;
        }
        let monitor = &endpoints.monitor;
        loop {
            let connection = self.choose(endpoints, replica.as_ref()).await?;
            let endpoint = &connection.endpoint;
            if self.kind == Kind::Read
                || self.sharing == Sharing::Nothing
                || !monitor.is_unchecked(endpoint, self.value_bytes)
                || !Box::pin(monitor.rejects(endpoint, self.remaining() / 2)).await
            {
                return Ok(connection);
            }
        }
    }

    /// Returns the window that the current attempt must enter, if any, and the attempt's weight in it.
    fn window<'a>(&self, endpoint: &'a Endpoint) -> Option<(&'a CallWindow, usize)> {
        if self.value_bytes > REQUEST_BYTES_MAX {
            return Some((&endpoint.large_calls, self.value_bytes));
        }
        (self.sharing.may_batch() && self.made == 1).then_some((&endpoint.batcher.window, 1))
    }

    /// Waits until the attempt's endpoint has room for it. If the endpoint fails during the wait, the
    /// attempt moves to another one. It moves only once, because every endpoint may have failed.
    async fn wait_for_slot(
        &mut self,
        endpoints: &Endpoints,
        mut connection: Connection,
    ) -> Result<(Connection, Option<Slot>), Error> {
        let mut has_moved = false;
        loop {
            let endpoint = Arc::clone(&connection.endpoint);
            let Some((window, weight)) = self.window(&endpoint) else {
                return Ok((connection, None));
            };
            let Some(slot) = window.wait(weight, &mut self.budget).await else {
                let message = "the call timed out behind the client's other calls";
                return Err(Error::local(self.kind, Code::DeadlineExceeded, message));
            };
            let is_healthy = endpoint.may_lead()
                && endpoints.regions.allows(&endpoint.address)
                && !endpoint.batcher.has_lost_stream();
            if is_healthy || std::mem::replace(&mut has_moved, true) {
                return Ok((endpoint.connection().unwrap_or(connection), Some(slot)));
            }
            drop(slot);
            self.failed_at = Some(endpoint.address.clone());
            self.made -= 1;
            connection = self.connection(endpoints, None).await?;
        }
    }

    async fn wait_for_cluster(&self, endpoints: &Endpoints) -> Result<(), Error> {
        match timeout_at(self.budget.deadline, endpoints.cluster.wait()).await {
            Ok(result) => result.map_err(|tie| Error::unreachable(self.kind, tie)),
            Err(_) => Err(Error::local(
                self.kind,
                Code::DeadlineExceeded,
                "the client is still waiting for its endpoints to report their cluster",
            )),
        }
    }

    async fn choose(
        &self,
        endpoints: &Endpoints,
        replica: Option<&Arc<Endpoint>>,
    ) -> Result<Connection, Error> {
        if self.failed_at.is_none()
            && let Some(connection) = replica.and_then(Endpoint::connection)
            && connection.endpoint.health().may_lead()
            && endpoints.regions.allows(connection.address())
        {
            return Ok(connection);
        }
        let next = endpoints.next(self.failed_at.as_deref());
        match timeout_at(self.budget.deadline, next).await {
            Ok(Ok(connection)) => Ok(connection),
            Ok(Err(reasons)) => Err(Error::unreachable(self.kind, reasons)),
            Err(_) => Err(Error::local(
                self.kind,
                Code::DeadlineExceeded,
                endpoints.reasons(),
            )),
        }
    }

    pub(crate) fn remaining(&self) -> Duration {
        self.budget
            .deadline
            .saturating_duration_since(Instant::now())
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.budget.deadline
    }

    pub(crate) fn extend_deadline(&mut self, by: Duration) {
        self.budget.deadline += by;
    }

    pub(crate) fn made(&self) -> u32 {
        self.made
    }

    pub(crate) fn are_left(&self) -> bool {
        self.made < self.budget.attempts
    }

    /// Returns true if another attempt may follow this failure. An attempt that a quota rejected doesn't count.
    pub(crate) fn may_retry(&self, failure: &Error) -> bool {
        failure.is_transient()
            && (self.are_left() || (failure.is_over_quota() && self.budget.attempts > 1))
    }

    /// Makes the timeout start over after the retry delay.
    pub(crate) fn restart_timeout(&mut self, failure: &Error, fresh: Budget) {
        let delay = failure.retry_after().unwrap_or_default().max(BACKOFF_MAX);
        self.budget.deadline = fresh.deadline + delay;
    }

    /// Waits for the retry delay. Returns false if the failure must not be retried.
    pub(crate) async fn pause(&mut self, failure: &Error) -> bool {
        if !self.may_retry(failure) {
            return false;
        }
        if failure.is_over_quota() {
            self.budget.attempts = self.budget.attempts.saturating_add(1);
        }
        let requested = failure.retry_after().unwrap_or_default();
        let delay = self.backoff.next_delay().max(requested).max(self.hold);
        if delay >= self.remaining() {
            return false;
        }
        self.failed_at = failure.endpoint().map(str::to_owned);
        sleep(delay).await;
        true
    }

    /// Waits for the retry delay, or returns the failure as the operation's final error.
    async fn again_after(&mut self, failure: Error) -> Result<(), Error> {
        self.unknown |= failure.outcome() == Some(Outcome::Unknown);
        if self.pause(&failure).await {
            Ok(())
        } else {
            Err(failure.after(self.made, self.unknown))
        }
    }
}

/// Retries an operation until it succeeds, fails permanently or exhausts its budget. `attempt` receives the remaining
/// time and whether an earlier attempt may have been applied.
pub(crate) fn run<T, F>(
    kind: Kind,
    budget: Budget,
    endpoints: &Endpoints,
    replica: Option<Arc<Endpoint>>,
    mut attempt: impl FnMut(Connection, Duration, bool) -> F + Send,
) -> impl Future<Output = Result<T, Error>>
where
    F: Future<Output = Result<T, Error>> + Send,
{
    let attempt = move |connection, remaining, unknown, _| attempt(connection, remaining, unknown);
    run_attempts(
        kind,
        budget,
        endpoints,
        replica,
        kind.into(),
        Sharing::Connection,
        attempt,
    )
}

/// Works like [`run`]. The retries of a CRDT update stay in the region of an attempt that may have been applied.
pub(crate) async fn run_attempts<T, F>(
    kind: Kind,
    budget: Budget,
    endpoints: &Endpoints,
    replica: Option<Arc<Endpoint>>,
    resend: Resend,
    sharing: Sharing,
    mut attempt: impl FnMut(Connection, Duration, bool, StartDeadline) -> F + Send,
) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>> + Send,
{
    let mut attempts = Attempts::new(kind, budget);
    attempts.sharing = sharing;
    if let Resend::AfterDeadline { value_bytes } | Resend::Transaction { value_bytes } = resend {
        attempts.value_bytes = value_bytes;
    }
    let mut start = StartDeadline::default();
    let monitor = &endpoints.monitor;
    let mut origin: Option<Arc<Endpoint>> = None;
    loop {
        let connection = match (
            attempts.connection(endpoints, replica.clone()).await,
            &origin,
        ) {
            (Ok(wanted), Some(origin)) if attempts.unknown => {
                let near =
                    Box::pin(endpoints.regions.near(origin, wanted, attempts.deadline())).await;
                near.ok_or_else(|| {
                    Error::unreachable(
                        kind,
                        format!(
                            "no connection to {} or another node of its region",
                            origin.address
                        ),
                    )
                })
            }
            (connection, _) => connection,
        };
        let admitted = match connection {
            Ok(connection) => match attempts
                .window(&connection.endpoint)
                .map(|(window, weight)| window.try_enter(weight))
            {
                Some(None) if sharing != Sharing::StreamAtOnce => {
                    Box::pin(attempts.wait_for_slot(endpoints, connection)).await
                }
                slot => Ok((connection, slot.flatten())),
            },
            Err(error) => Err(error),
        };
        let result = match admitted {
            Ok((connection, slot)) => {
                if matches!(resend, Resend::Crdt { .. }) && !attempts.unknown {
                    origin = Some(Arc::clone(&connection.endpoint));
                }
                let remaining = attempts.remaining();
                let upload = monitor.uploads.begin(attempts.value_bytes, remaining);
                let allowance = upload.as_ref().map_or(Duration::ZERO, |one| one.allowance);
                let window = attempts
                    .are_left()
                    .then(|| start.prepare(resend, monitor, allowance));
                let mut flight =
                    monitor.begin(&connection.endpoint, Load::WaitingCall, window.flatten());
                flight.has_deadline = start.is_set();
                if upload.is_some() {
                    flight.mark_as_upload();
                }
                let result = tokio::select! {
                    biased;
                    result = attempt(connection.clone(), remaining, attempts.unknown, start) => result,
                    () = sleep_until(attempts.deadline()) => Err(Error::timed_out(kind, connection.address())),
                    error = flight.abandoned(kind) => Err(error),
                };
                if let (Some(upload), Ok(_)) = (&upload, &result) {
                    upload.succeeded();
                }
                if let (Some(slot), Ok(_)) = (slot, &result) {
                    slot.succeeded();
                }
                result.inspect(|_| flight.succeeded())
            }
            Err(error) => Err(error),
        };
        match result {
            Ok(output) => return Ok(output),
            Err(error) => {
                attempts.hold = start.failed(resend, &error, monitor);
                attempts.again_after(error).await?;
            }
        }
    }
}

/// Runs an operation on one key with retries. The first attempt prefers a replica of the key and may be batched. `send`
/// receives whether an earlier attempt may have been applied.
pub(crate) async fn on_key<T, F>(
    client: &Client,
    kind: Kind,
    key: &proto::Key,
    budget: Budget,
    resend: Resend,
    sharing: Sharing,
    mut send: impl FnMut(Attempt, bool) -> F + Send,
) -> Result<T, Error>
where
    F: Future<Output = Result<T, tonic::Status>> + Send,
{
    let trace = client.inner.trace();
    let mut replica = client.replica_for(key, budget, Route::Call(kind)).await;
    let sharing = if sharing.may_batch() && !client.inner.batching {
        Sharing::Connection
    } else {
        sharing
    };
    let mut may_batch = sharing.may_batch();
    let endpoints = &client.inner.endpoints();
    if replica.is_none() && endpoints.are_busy() {
        replica = endpoints.next_listed();
    }
    run_attempts(
        kind,
        budget,
        endpoints,
        replica,
        resend,
        sharing,
        |connection, remaining, unknown, start| {
            let attempt = Attempt {
                connection: connection.clone(),
                deadline: Instant::now() + remaining,
                start,
                may_batch: std::mem::take(&mut may_batch),
                trace: trace.clone(),
                writer: (kind == Kind::Write)
                    .then(|| Box::new((client.clone(), key.bucket.clone()))),
            };
            let response = send(attempt, unknown);
            async move {
                response
                    .await
                    .map_err(|status| failure(kind, &connection, status))
            }
        },
    )
    .await
}

/// Runs a unary RPC with retries, on any endpoint. `prepare` returns the request and the function that sends it. It
/// receives whether an earlier attempt may have been applied.
pub(crate) async fn unary<Q, T, S, F>(
    client: &Client,
    kind: Kind,
    prepare: impl Fn(Transport, bool) -> (Q, S) + Send + Sync,
) -> Result<T, Error>
where
    S: FnOnce(tonic::Request<Q>) -> F,
    F: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
{
    let (inner, trace) = (&client.inner, client.inner.trace());
    let attempt = |connection: Connection, remaining, unknown| {
        let (request, send) = prepare(connection.transport.clone(), unknown);
        let mut request = trace.request(request);
        request.set_timeout(remaining);
        let call = send(request);
        async move {
            let response = call.await.map(tonic::Response::into_inner);
            response.map_err(|status| failure(kind, &connection, status))
        }
    };
    run(kind, inner.budget(), &inner.endpoints(), None, attempt).await
}

/// Waits for one unary call until `deadline`.
pub(crate) async fn once<T>(
    kind: Kind,
    connection: &Connection,
    deadline: Instant,
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T, Error> {
    match timeout_at(deadline, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(failure(kind, connection, status)),
        Err(_) => Err(Error::timed_out(kind, connection.address())),
    }
}

/// Converts a call's status to an error, and takes the endpoint out of rotation if its connection broke. A
/// rejection by another cluster starts a survey.
pub(crate) fn failure(kind: Kind, connection: &Connection, status: tonic::Status) -> Error {
    if crate::status::detail_of(&status).is_some_and(|detail| detail.field == CLUSTER_HEADER) {
        connection
            .endpoint
            .cluster
            .rejected_by(connection.address());
    }
    let error = Error::from_status(kind, connection.address(), status);
    if error.is_broken_connection() {
        connection.broke();
    }
    error
}
