//! One attempt of a single-key operation, which is either batched or sent as a unary call.

use prost::Message as _;
use tokio::time::Instant;
use tonic::Status;

use crate::Client;
use crate::connection::{Connection, stub};
use crate::proto::{self, operation::Op, operation_result::Result as OpResult};
use crate::start_deadline::StartDeadline;
use crate::trace::Trace;

/// Sends one request. The response or status is the same whether or not the request is batched.
pub struct Attempt {
    pub(crate) connection: Connection,
    pub(crate) deadline: Instant,
    pub(crate) start: StartDeadline,
    pub(crate) may_batch: bool,
    pub(crate) trace: Trace,
    /// The client and the bucket of a write. The box keeps the futures small.
    pub(crate) writer: Option<Box<(Client, String)>>,
}

/// Sends a request through the endpoint's batcher, or as a unary call if the batcher declines it.
macro_rules! send {
    ($attempt:ident, $request:ident, $method:ident, $variant:ident) => {{
        let Attempt { connection, .. } = &$attempt;
        let call = $attempt
            .may_batch
            .then(|| connection.endpoint.batcher.enter());
        let mut batched = None;
        if let Some(call) = call.as_ref().filter(|call| call.is_worth_batching) {
            let operation = Op::$variant($request.clone());
            batched = call
                .send(
                    &connection.transport,
                    operation,
                    &$attempt.trace,
                    $attempt.deadline,
                )
                .await?;
        }
        let response = match batched {
            Some(OpResult::$variant(response)) => response,
            Some(_) => return Err(connection.endpoint.batcher.invalid_result()),
            None => {
                let request = $attempt.timed($request);
                connection.stub().$method(request).await?.into_inner()
            }
        };
        if call.is_some() {
            connection
                .endpoint
                .batcher
                .observe_response(response.encoded_len());
        }
        Ok(response)
    }};
}

/// Sends the renewal or release of a lock on one of the endpoint's connections for leases.
macro_rules! send_for_lease {
    ($attempt:ident, $request:ident, $method:ident) => {{
        let reservation = $attempt.connection.endpoint.leases.reserve().await?;
        let mut stub = stub(reservation.transport.clone());
        let response = Box::pin(stub.$method($attempt.timed($request))).await?;
        $attempt.wrote(response.get_ref().report.as_ref());
        Ok(response.into_inner())
    }};
}

/// Returns true if a touch or delete has the form in which a lock's holder renews or releases it.
pub(crate) fn is_lease_call(context: &[u8], options: Option<&proto::WriteOptions>) -> bool {
    let level = proto::ConsistencyLevel::Linearizable.into();
    let strength = Some(proto::write_options::Strength::Consistency(level));
    !context.is_empty() && options.is_some_and(|options| options.strength == strength)
}

impl Attempt {
    pub(crate) async fn get(
        self,
        request: proto::GetRequest,
    ) -> Result<proto::GetResponse, Status> {
        send!(self, request, get, Get)
    }

    pub(crate) async fn put(
        self,
        mut request: proto::PutRequest,
    ) -> Result<proto::PutResponse, Status> {
        self.start.add_to(&mut request.options);
        send!(self, request, put, Put).inspect(|it| self.wrote(it.report.as_ref()))
    }

    pub(crate) async fn delete(
        self,
        mut request: proto::DeleteRequest,
    ) -> Result<proto::DeleteResponse, Status> {
        self.start.add_to(&mut request.options);
        if let Some(proto::delete_request::Causality::Context(context)) = &request.causality
            && is_lease_call(context, request.options.as_ref())
        {
            return send_for_lease!(self, request, delete);
        }
        send!(self, request, delete, Delete).inspect(|it| self.wrote(it.report.as_ref()))
    }

    pub(crate) async fn update(
        self,
        mut request: proto::UpdateRequest,
    ) -> Result<proto::UpdateResponse, Status> {
        self.start.add_to(&mut request.options);
        send!(self, request, update, Update).inspect(|it| self.wrote(it.report.as_ref()))
    }

    pub(crate) async fn touch(
        self,
        mut request: proto::TouchRequest,
    ) -> Result<proto::TouchResponse, Status> {
        self.start.add_to(&mut request.options);
        if is_lease_call(&request.context, request.options.as_ref()) {
            return send_for_lease!(self, request, touch);
        }
        let response = self.connection.stub().touch(self.timed(request)).await?;
        self.wrote(response.get_ref().report.as_ref());
        Ok(response.into_inner())
    }

    pub(crate) async fn transact(
        self,
        request: proto::TransactRequest,
    ) -> Result<proto::TransactResponse, Status> {
        send!(self, request, transact, Transact).inspect(|_| self.wrote_linearizable())
    }

    fn wrote(&self, report: Option<&proto::WriteReport>) {
        if report.is_some_and(|it| it.achieved() == proto::ConsistencyLevel::Linearizable) {
            self.wrote_linearizable();
        }
    }

    fn wrote_linearizable(&self) {
        if let Some((client, bucket)) = self.writer.as_deref()
            && let Some(router) = &client.inner.endpoints().router
        {
            router.wrote_linearizable(client, bucket);
        }
    }

    fn timed<R>(&self, message: R) -> tonic::Request<R> {
        let mut request = self.trace.request(message);
        request.set_timeout(self.deadline.saturating_duration_since(Instant::now()));
        request
    }
}

impl std::fmt::Debug for Attempt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Attempt").finish_non_exhaustive()
    }
}
