//! A fake node. Its script maps each operation to a reply, whether it arrives in a unary call, a batch or a pipeline.

use std::future::pending;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prost::Message as _;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio_stream::Stream;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::metadata::MetadataMap;
use tonic::service::InterceptorLayer;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::proto::key_value_service_server::{KeyValueService, KeyValueServiceServer};
use crate::proto::operation::Op;
use crate::proto::operation_result::Result as OpResult;
use crate::proto::topology_service_server::TopologyServiceServer;
use crate::proto::watch_service_server::{WatchService, WatchServiceServer};
use crate::proto::{self, ErrorDetail, ErrorReason, ItemStatus, WriteOutcome, rpc};
use crate::status;

use super::scripted_streams::ScriptedStreams;
use super::topology::Topology;

/// The node's reaction to one operation.
#[allow(clippy::large_enum_variant, reason = "size doesn't matter in tests")]
pub(super) enum Reply {
    Success(OpResult),
    Fail(Status),
    /// Respond to a unary call after a delay.
    Slow(Duration, OpResult),
    /// Never respond.
    Hang,
    /// End the operation's stream without responding.
    EndStream,
    /// End the operation's stream with a status.
    FailStream(Status),
}

/// What a node has seen of Pipeline streams.
#[derive(Default)]
pub(super) struct Pipelines {
    /// Makes the node reject each stream, like a proxy that doesn't serve the method.
    pub(super) is_unsupported: bool,
    /// The `authorization` header of each stream, including the rejected ones.
    pub(super) tokens: Vec<Option<String>>,
    pub(super) open: usize,
    pub(super) messages: Vec<Vec<proto::Operation>>,
}

type Script = dyn Fn(&Op) -> Reply + Send + Sync;

/// A fake node on its own port. It stops when it is dropped.
pub(super) struct Node {
    pub(super) address: String,
    pub(super) scans: ScriptedStreams<proto::ScanRequest, proto::ScanResponse>,
    pub(super) watches: ScriptedStreams<proto::WatchRequest, proto::WatchResponse>,
    pub(super) topology: Topology,
    pub(super) pipelines: Arc<Mutex<Pipelines>>,
    /// The headers of every call, in order.
    pub(super) headers: Arc<Mutex<Vec<MetadataMap>>>,
    received: Arc<Mutex<Vec<Op>>>,
    server: AbortHandle,
}

impl Node {
    pub(super) async fn start(script: impl Fn(&Op) -> Reply + Send + Sync + 'static) -> Self {
        Self::start_at("127.0.0.1:0", script).await
    }

    pub(super) async fn start_at(
        address: &str,
        script: impl Fn(&Op) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let received = Arc::<Mutex<Vec<Op>>>::default();
        let (scans, watches) = (ScriptedStreams::default(), ScriptedStreams::default());
        let (topology, pipelines) = (Topology::default(), Arc::default());
        let service = Service {
            pipelines: Arc::clone(&pipelines),
            script: Arc::new(script),
            received: Arc::clone(&received),
            scans: scans.clone(),
        };
        let headers = Arc::<Mutex<Vec<MetadataMap>>>::default();
        let recorded = Arc::clone(&headers);
        let server = tonic::transport::Server::builder()
            .layer(InterceptorLayer::new(move |request: Request<()>| {
                recorded.lock().unwrap().push(request.metadata().clone());
                Ok(request)
            }))
            .add_service(KeyValueServiceServer::new(service))
            .add_service(TopologyServiceServer::new(topology.clone()))
            .add_service(WatchServiceServer::new(Watches(watches.clone())))
            .serve_with_incoming(TcpListenerStream::new(listener));
        Self {
            address,
            scans,
            watches,
            topology,
            pipelines,
            headers,
            received,
            server: tokio::spawn(server).abort_handle(),
        }
    }

    /// Returns all operations that the node received, in order.
    pub(super) fn received(&self) -> Vec<Op> {
        self.received.lock().unwrap().clone()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.server.abort();
    }
}

/// Returns an address that rejects connections, because its socket is bound but not listening.
pub(super) fn closed_address() -> (TcpSocket, String) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    (socket, address)
}

/// Builds a status with an error detail, as the server does.
pub(super) fn failure(code: Code, reason: ErrorReason, outcome: WriteOutcome) -> Status {
    failure_with(code, &detail(reason, outcome))
}

pub(super) fn detail(reason: ErrorReason, outcome: WriteOutcome) -> ErrorDetail {
    ErrorDetail {
        reason: reason.into(),
        write_outcome: outcome.into(),
        safe_to_retry: true,
        ..ErrorDetail::default()
    }
}

pub(super) fn failure_with(code: Code, detail: &ErrorDetail) -> Status {
    status::with_detail(code, "scripted failure", detail)
}

/// An item's position in its message, and its result.
type ItemReply = (usize, Result<OpResult, ItemStatus>);

#[derive(Clone)]
struct Service {
    pipelines: Arc<Mutex<Pipelines>>,
    script: Arc<Script>,
    received: Arc<Mutex<Vec<Op>>>,
    scans: ScriptedStreams<proto::ScanRequest, proto::ScanResponse>,
}

impl Service {
    fn reply(&self, operation: Op) -> Reply {
        let reply = (self.script)(&operation);
        self.received.lock().unwrap().push(operation);
        reply
    }

    async fn unary(&self, operation: Op) -> Result<OpResult, Status> {
        match self.reply(operation) {
            Reply::Success(result) => Ok(result),
            Reply::Fail(status) => Err(status),
            Reply::Slow(delay, result) => {
                tokio::time::sleep(delay).await;
                Ok(result)
            }
            Reply::Hang => pending().await,
            Reply::EndStream | Reply::FailStream(_) => {
                unreachable!("a unary call has no stream to end")
            }
        }
    }

    /// Returns the replies to a message's items up to the first that ends the stream, and how the stream ends.
    fn items(&self, operations: Vec<Op>) -> (Vec<ItemReply>, Option<Status>) {
        let mut replies = Vec::new();
        for (index, operation) in operations.into_iter().enumerate() {
            match self.reply(operation) {
                Reply::Success(result) => replies.push((index, Ok(result))),
                Reply::Fail(status) => replies.push((index, Err(item_status(&status)))),
                Reply::Slow(..) => unreachable!("only a unary call can be slow"),
                Reply::Hang => {}
                Reply::EndStream => return (replies, Some(Status::ok(""))),
                Reply::FailStream(status) => return (replies, Some(status)),
            }
        }
        (replies, None)
    }
}

fn item_status(status: &Status) -> ItemStatus {
    let details = rpc::Status::decode(status.details()).unwrap().details;
    ItemStatus {
        code: status.code().into(),
        message: status.message().to_owned(),
        detail: details
            .first()
            .map(|any| ErrorDetail::decode(any.value.as_slice()).unwrap()),
    }
}

pub(super) type Responses<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

macro_rules! unary {
    ($kind:ident, $request:expr, $service:expr) => {
        match $service.unary(Op::$kind($request.into_inner())).await? {
            OpResult::$kind(result) => Ok(Response::new(result)),
            other => panic!("wrong response type for the operation: {other:?}"),
        }
    };
}

#[tonic::async_trait]
impl KeyValueService for Service {
    async fn get(
        &self,
        request: Request<proto::GetRequest>,
    ) -> Result<Response<proto::GetResponse>, Status> {
        unary!(Get, request, self)
    }

    async fn put(
        &self,
        request: Request<proto::PutRequest>,
    ) -> Result<Response<proto::PutResponse>, Status> {
        unary!(Put, request, self)
    }

    async fn delete(
        &self,
        request: Request<proto::DeleteRequest>,
    ) -> Result<Response<proto::DeleteResponse>, Status> {
        unary!(Delete, request, self)
    }

    async fn touch(
        &self,
        request: Request<proto::TouchRequest>,
    ) -> Result<Response<proto::TouchResponse>, Status> {
        unary!(Touch, request, self)
    }

    async fn update(
        &self,
        request: Request<proto::UpdateRequest>,
    ) -> Result<Response<proto::UpdateResponse>, Status> {
        unary!(Update, request, self)
    }

    type BatchGetStream = Responses<proto::BatchGetResponse>;

    async fn batch_get(
        &self,
        request: Request<proto::BatchGetRequest>,
    ) -> Result<Response<Self::BatchGetStream>, Status> {
        let request = request.into_inner();
        let operations = request.keys.into_iter().map(|key| {
            Op::Get(proto::GetRequest {
                key: Some(key),
                options: request.options.clone(),
            })
        });
        let (replies, _) = self.items(operations.collect());
        let responses = replies.into_iter().map(|(index, reply)| {
            let (status, result) = match reply {
                Ok(OpResult::Get(result)) => (None, Some(result)),
                Ok(other) => panic!("wrong response type for the operation: {other:?}"),
                Err(status) => (Some(status), None),
            };
            Ok(proto::BatchGetResponse {
                index: u32::try_from(index).unwrap(),
                status,
                result,
            })
        });
        let responses: Vec<_> = responses.collect();
        Ok(Response::new(Box::pin(tokio_stream::iter(responses))))
    }

    type BatchWriteStream = Responses<proto::BatchWriteResponse>;

    async fn batch_write(
        &self,
        request: Request<proto::BatchWriteRequest>,
    ) -> Result<Response<Self::BatchWriteStream>, Status> {
        use proto::batch_write_response::Result as Written;
        use proto::mutation::Op as Mutation;

        let mutations = request.into_inner().mutations.into_iter();
        let operations = mutations.map(|mutation| match mutation.op.unwrap() {
            Mutation::Put(put) => Op::Put(put),
            Mutation::Delete(delete) => Op::Delete(delete),
            Mutation::Update(update) => Op::Update(update),
        });
        let (replies, _) = self.items(operations.collect());
        let responses = replies.into_iter().map(|(index, reply)| {
            let (status, result) = match reply {
                Ok(OpResult::Put(result)) => (None, Some(Written::Put(result))),
                Ok(OpResult::Delete(result)) => (None, Some(Written::Delete(result))),
                Ok(other) => panic!("wrong response type for the operation: {other:?}"),
                Err(status) => (Some(status), None),
            };
            Ok(proto::BatchWriteResponse {
                index: u32::try_from(index).unwrap(),
                status,
                result,
            })
        });
        let responses: Vec<_> = responses.collect();
        Ok(Response::new(Box::pin(tokio_stream::iter(responses))))
    }

    type PipelineStream = Responses<proto::PipelineResponse>;

    async fn pipeline(
        &self,
        request: Request<Streaming<proto::PipelineRequest>>,
    ) -> Result<Response<Self::PipelineStream>, Status> {
        let service = self.clone();
        let mut pipelines = self.pipelines.lock().unwrap();
        let token = request.metadata().get("authorization");
        pipelines
            .tokens
            .push(token.map(|token| token.to_str().unwrap().to_owned()));
        if pipelines.is_unsupported {
            return Err(Status::unimplemented("unknown method"));
        }
        pipelines.open += 1;
        let mut requests = request.into_inner();
        let (responses, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let mut is_hung = false;
            while let Ok(Some(message)) = requests.message().await {
                let recorded = message.operations.clone();
                service.pipelines.lock().unwrap().messages.push(recorded);
                let (ids, operations) = message
                    .operations
                    .into_iter()
                    .map(|operation| (operation.id, operation.op.unwrap()))
                    .unzip::<u64, Op, Vec<_>, Vec<_>>();
                let (replies, end) = service.items(operations);
                is_hung = end.is_none() && (is_hung || replies.len() < ids.len());
                let results = replies.into_iter().map(|(index, reply)| {
                    let (status, result) = match reply {
                        Ok(result) => (None, Some(result)),
                        Err(status) => (Some(status), None),
                    };
                    proto::OperationResult {
                        id: ids[index],
                        status,
                        result,
                    }
                });
                let results = results.collect();
                let response = proto::PipelineResponse { results };
                if responses.send(Ok(response)).await.is_err() {
                    break;
                }
                if let Some(status) = end {
                    if status.code() != Code::Ok {
                        responses.send(Err(status)).await.unwrap();
                    }
                    break;
                }
            }
            if is_hung {
                responses.closed().await;
            }
            service.pipelines.lock().unwrap().open -= 1;
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    type WaitForLockStream = Responses<proto::WaitForLockResponse>;

    type ScanStream = Responses<proto::ScanResponse>;

    async fn scan(
        &self,
        request: Request<proto::ScanRequest>,
    ) -> Result<Response<Self::ScanStream>, Status> {
        Ok(self.scans.serve(request.into_inner()))
    }
}

struct Watches(ScriptedStreams<proto::WatchRequest, proto::WatchResponse>);

#[tonic::async_trait]
impl WatchService for Watches {
    type WatchStream = Responses<proto::WatchResponse>;

    async fn watch(
        &self,
        request: Request<proto::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        Ok(self.0.serve(request.into_inner()))
    }
}
