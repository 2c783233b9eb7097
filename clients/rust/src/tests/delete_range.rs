//! Range deletions on a node that is busy with another deletion.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Code, Request, Response, Status};

use super::node::{detail, failure_with};
use crate::Client;
use crate::proto::operation_service_server::{OperationService, OperationServiceServer};
use crate::proto::{self, ErrorReason, WriteOutcome};

const TIMEOUT: Duration = Duration::from_secs(60);

type Reply<T> = Result<Response<T>, Status>;

struct BusyOnce(AtomicBool);

#[tonic::async_trait]
impl OperationService for BusyOnce {
    type WatchOperationStream = tokio_stream::Empty<Result<proto::WatchOperationResponse, Status>>;

    async fn start_delete(
        &self,
        request: Request<proto::StartDeleteRequest>,
    ) -> Reply<proto::StartDeleteResponse> {
        if self.0.swap(false, Ordering::Relaxed) {
            // This delay stands for a deletion that outlasts the client's timeout.
            let mut busy = detail(ErrorReason::OperationRunning, WriteOutcome::NotApplied);
            busy.retry_after = Some((TIMEOUT * 2).try_into().unwrap());
            return Err(failure_with(Code::FailedPrecondition, &busy));
        }
        let deleted = if request.get_ref().local() { 2 } else { 3 };
        let operation = Some(proto::LongRunning {
            state: proto::long_running::State::Done.into(),
            counters: [("keys_deleted".to_owned(), deleted)].into(),
            ..proto::LongRunning::default()
        });
        Ok(Response::new(proto::StartDeleteResponse { operation }))
    }
}

async fn client_of_node(is_busy: bool) -> Client {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(
        tonic::transport::Server::builder()
            .add_service(OperationServiceServer::new(BusyOnce(AtomicBool::new(
                is_busy,
            ))))
            .serve_with_incoming(TcpListenerStream::new(listener)),
    );
    let builder = Client::builder([address]).timeout(TIMEOUT);
    builder.connect().await.unwrap()
}

#[tokio::test]
async fn the_timeout_does_not_limit_the_wait_for_another_deletion() {
    let bucket = client_of_node(true).await.bucket::<u32>("default");
    assert_eq!(bucket.delete_prefix("a").await.unwrap(), 3);
}

#[tokio::test]
async fn a_deletion_is_local_only_on_request() {
    let bucket = client_of_node(false).await.bucket::<u32>("default");
    assert_eq!(bucket.delete_all().await.unwrap(), 3);
    assert_eq!(bucket.delete_all_locally().await.unwrap(), 2);
    assert_eq!(bucket.delete_prefix_locally("a").await.unwrap(), 2);
}
