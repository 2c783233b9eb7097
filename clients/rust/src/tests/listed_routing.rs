//! Tests of the default routing among the configured endpoints.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio_stream::StreamExt as _;
use tonic::{Request, Response, Status};

use super::node::{Node, Reply};
use super::{client_of, found};
use crate::batcher::CALLS_MIN;
use crate::proto::probe_service_client::ProbeServiceClient;
use crate::proto::probe_service_server::{ProbeService, ProbeServiceServer};
use crate::{Client, ClientBuilder, proto};

const LONG: Duration = Duration::from_secs(600);

/// Starts four nodes. All but the first are replicas of every key.
async fn cluster() -> Vec<Node> {
    let mut nodes = Vec::new();
    for _ in 0..4 {
        nodes.push(Node::start(|_| Reply::Success(found("value"))).await);
    }
    advertise(&nodes, &nodes[0].address);
    nodes
}

fn advertise(nodes: &[Node], first_address: &str) {
    let others = nodes[1..].iter().map(|node| node.address.as_str());
    let placed = std::iter::once(first_address)
        .chain(others)
        .map(|address| proto::PlacementNode {
            region: None,
            identity: None,
            id: address.to_owned(),
            address: address.to_owned(),
        });
    let placement = proto::GetPlacementResponse {
        hash: "xxh64".to_owned(),
        replication: 3,
        nodes: placed.collect(),
        homes: vec![3, 2, 1],
        ..proto::GetPlacementResponse::default()
    };
    for node in nodes {
        *node.topology.placement.lock().unwrap() = Some(Ok(placement.clone()));
    }
}

/// Returns a client that is connected to all nodes but the last.
async fn connect(nodes: &[Node], options: fn(ClientBuilder) -> ClientBuilder) -> Client {
    let builder = client_of(&[&nodes[0], &nodes[1], &nodes[2]]).timeout(LONG);
    let client = options(builder).connect().await.unwrap();
    assert_eq!(client.inner.endpoints().reachable(LONG).await.len(), 3);
    client
}

/// Sends reads, and returns how many of them each node received.
async fn spread(client: &Client, nodes: &[Node], reads: usize) -> Vec<usize> {
    let before: Vec<_> = nodes.iter().map(|node| node.received().len()).collect();
    for _ in 0..reads {
        _ = client.get("default", "key").await.unwrap();
    }
    let after = nodes.iter().map(|node| node.received().len());
    after
        .zip(before)
        .map(|(after, before)| after - before)
        .collect()
}

fn fetches(nodes: &[Node]) -> usize {
    nodes
        .iter()
        .map(|node| node.topology.fetches.load(Ordering::Relaxed))
        .sum()
}

/// Waits for the background fetch, which holds a reference to the client.
async fn fetched(client: &Client) {
    while std::sync::Arc::strong_count(&client.inner) > 1 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn reads_alternate_between_the_listed_replicas() {
    let nodes = cluster().await;
    let client = connect(&nodes, |builder| builder).await;
    assert_eq!(spread(&client, &nodes, 255).await, [85, 85, 85, 0]);
    assert_eq!(fetches(&nodes), 0);
    spread(&client, &nodes, 1).await;
    fetched(&client).await;
    assert_eq!(spread(&client, &nodes, 6).await, [0, 3, 3, 0]);
}

#[tokio::test]
async fn an_endpoint_that_may_be_a_load_balancer_keeps_its_share() {
    let nodes = cluster().await;
    advertise(&nodes, "127.0.0.1:1");
    let client = connect(&nodes, |builder| builder).await;
    spread(&client, &nodes, 256).await;
    fetched(&client).await;
    assert_eq!(fetches(&nodes), 1);
    assert_eq!(spread(&client, &nodes, 6).await, [2, 2, 2, 0]);
}

#[tokio::test]
async fn a_busy_client_rotates_endpoints_in_runs() {
    for (is_routed, expected) in [(false, [1, 1, 1, 0]), (true, [0, 1, 1, 0])] {
        let nodes = cluster().await;
        let client = if is_routed {
            let client = connect(&nodes, |builder| builder).await;
            spread(&client, &nodes, 256).await;
            fetched(&client).await;
            client
        } else {
            connect(&nodes, |builder| builder.direct_routing(false)).await
        };
        let endpoint = client
            .inner
            .endpoints()
            .at(&nodes[0].address, None)
            .unwrap();
        let held: Vec<_> = (1..CALLS_MIN).map(|_| endpoint.batcher.enter()).collect();
        let runs = expected.iter().sum();
        let mut reached = [0; 4];
        for _ in 0..runs {
            let run = spread(&client, &nodes, 128).await;
            reached[run.iter().position(|&reads| reads == 128).unwrap()] += 1;
        }
        assert_eq!(reached, expected);
        drop(held);
        assert_eq!(spread(&client, &nodes, runs).await, expected);
    }
}

#[tokio::test]
async fn a_failed_fetch_does_not_affect_calls() {
    let nodes = cluster().await;
    for node in &nodes {
        *node.topology.placement.lock().unwrap() = Some(Err(Status::permission_denied("denied")));
    }
    let client = connect(&nodes, |builder| builder).await;
    spread(&client, &nodes, 256).await;
    fetched(&client).await;
    assert_eq!(fetches(&nodes), 1);
    assert_eq!(spread(&client, &nodes, 6).await, [2, 2, 2, 0]);
}

#[tokio::test]
async fn turning_direct_routing_off_keeps_round_robin_order() {
    let nodes = cluster().await;
    let client = connect(&nodes, |builder| builder.direct_routing(false)).await;
    assert_eq!(spread(&client, &nodes, 270).await, [90, 90, 90, 0]);
    assert_eq!(fetches(&nodes), 0);
}

struct Identity(u64);

#[tonic::async_trait]
impl ProbeService for Identity {
    async fn probe(
        &self,
        _: Request<proto::ProbeRequest>,
    ) -> Result<Response<proto::ProbeResponse>, Status> {
        Ok(Response::new(proto::ProbeResponse {
            identity: Some(self.0),
            ..proto::ProbeResponse::default()
        }))
    }
}

#[tokio::test]
async fn calls_use_only_the_connection_that_was_verified() {
    // The first connection leads to the member, and all others lead to a stranger.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = |identity| {
        tonic::transport::Server::builder().add_service(ProbeServiceServer::new(Identity(identity)))
    };
    let (stop, stopped) = oneshot::channel::<()>();
    let member = tokio::spawn(async move {
        let first = listener.accept().await.map(|(socket, _)| socket);
        let others = tokio_stream::wrappers::TcpListenerStream::new(listener);
        tokio::spawn(server(8).serve_with_incoming(others));
        let incoming = tokio_stream::once(first).chain(tokio_stream::pending());
        let running = server(7).serve_with_incoming_shutdown(incoming, async { _ = stopped.await });
        running.await.unwrap();
    });
    let nodes = cluster().await;
    let client = connect(&nodes, |builder| builder).await;
    let endpoints = &client.inner.endpoints();
    let discovered = [endpoints.at(&address, Some(7)).unwrap()];
    endpoints.connect_to(&discovered, LONG).await;
    let connection = discovered[0].connection().unwrap();
    let mut stub = ProbeServiceClient::new(connection.transport.clone());
    let response = stub.probe(proto::ProbeRequest::default()).await.unwrap();
    assert_eq!(response.into_inner().identity, Some(7));

    drop(stop);
    member.await.unwrap();
    // The endpoint notices without a failed call, and then rejects the stranger.
    while discovered[0].connection().is_some() || discovered[0].last_failure().is_none() {
        tokio::task::yield_now().await;
    }
    let status = stub
        .probe(proto::ProbeRequest::default())
        .await
        .unwrap_err();
    let error = crate::Error::from_status(crate::error::Kind::Write, &address, status);
    assert_eq!(error.outcome(), Some(crate::Outcome::NotApplied));
    assert!(error.is_transient() && error.is_broken_connection());
}
