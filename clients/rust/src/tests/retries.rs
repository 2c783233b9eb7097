use std::future::IntoFuture as _;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;
use tonic::Code;

use super::node::{Node, Reply, closed_address, detail, failure, failure_with};
use super::{SHORT_TIMEOUT, client_of, found, request_id, stored};
use crate::proto::operation::Op;
use crate::proto::{self, ErrorReason, WriteOutcome};
use crate::retry::Budget;
use crate::{Client, Outcome};

/// Returns a script that sends each reply once, in order, and then repeats the last one.
fn in_order<const N: usize>(replies: [fn() -> Reply; N]) -> impl Fn(&Op) -> Reply + Send + Sync {
    let next = AtomicUsize::new(0);
    move |_| replies[next.fetch_add(1, Ordering::Relaxed).min(N - 1)]()
}

fn draining() -> Reply {
    Reply::Fail(failure(
        Code::Unavailable,
        ErrorReason::NodeDraining,
        WriteOutcome::NotApplied,
    ))
}

fn timed_out() -> Reply {
    Reply::Fail(failure(
        Code::DeadlineExceeded,
        ErrorReason::QuorumTimeout,
        WriteOutcome::Unknown,
    ))
}

fn key_exists() -> Reply {
    let mut detail = detail(ErrorReason::KeyExists, WriteOutcome::NotApplied);
    detail.context = bytes::Bytes::from_static(b"there");
    Reply::Fail(failure_with(Code::FailedPrecondition, &detail))
}

#[tokio::test]
async fn a_transient_failure_is_retried_with_the_same_request_id() {
    let node = Node::start(in_order([draining, || Reply::Success(stored(1))])).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    client.put("default", "key", "value").await.unwrap();
    let [first, second] = &node.received()[..] else {
        panic!("{:?}", node.received());
    };
    assert_eq!(request_id(first), request_id(second));
}

#[tokio::test]
async fn a_retry_prefers_a_slow_endpoint_to_the_failed_one() {
    let draining = Node::start(|_| draining()).await;
    let restarted = Node::start(|_| Reply::Success(stored(1))).await;
    let client = client_of(&[&draining, &restarted]).connect().await.unwrap();
    let endpoints = &client.inner.endpoints();
    assert_eq!(endpoints.reachable(Duration::from_secs(60)).await.len(), 2);
    let slow = endpoints.at(&restarted.address, None).unwrap();
    let next = async |avoided| endpoints.next(avoided).await.unwrap().address().to_owned();
    slow.health().is_ejected = true;
    assert_eq!(next(Some(&draining.address)).await, draining.address);
    slow.health().is_busy = true;
    assert_eq!(next(Some(&draining.address)).await, restarted.address);
    assert_eq!(next(None).await, draining.address);
}

#[tokio::test]
async fn each_write_gets_its_own_request_id() {
    let node = Node::start(|_| Reply::Success(stored(1))).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let put = client.put("default", "key", "value");
    put.clone().await.unwrap();
    put.await.unwrap();
    let received = node.received();
    assert_ne!(request_id(&received[0]), request_id(&received[1]));
}

#[tokio::test]
async fn a_permanent_failure_is_not_retried() {
    let node = Node::start(|_| key_exists()).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let error = client.put("default", "key", "value").await.unwrap_err();
    assert_eq!(error.code(), Code::FailedPrecondition);
    assert_eq!(error.reason(), ErrorReason::KeyExists);
    assert_eq!(error.outcome(), Some(Outcome::NotApplied));
    assert_eq!(error.context().unwrap().as_bytes(), "there");
    assert_eq!(error.attempts(), 1);
    assert_eq!(error.endpoint(), Some(node.address.as_str()));
    assert_eq!(
        error.to_string(),
        "scripted failure [FAILED_PRECONDITION, KEY_EXISTS, not applied]"
    );
    assert_eq!(node.received().len(), 1);
}

#[tokio::test]
async fn attempts_are_bounded() {
    let node = Node::start(|_| draining()).await;
    let client = client_of(&[&node]).attempts(3).connect().await.unwrap();
    let error = client.get("default", "key").await.unwrap_err();
    assert_eq!(error.attempts(), 3);
    assert_eq!(error.outcome(), None);
    assert_eq!(node.received().len(), 3);
}

#[tokio::test]
async fn after_an_unknown_attempt_the_write_stays_unknown() {
    let node = Node::start(in_order([timed_out, key_exists])).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let error = client.put("default", "key", "value").await.unwrap_err();
    assert_eq!(error.reason(), ErrorReason::KeyExists);
    assert_eq!(error.outcome(), Some(Outcome::Unknown));
    assert_eq!(error.attempts(), 2);
}

#[tokio::test]
async fn the_next_attempt_goes_to_another_endpoint() {
    let bad = Node::start(|_| draining()).await;
    let good = Node::start(|_| Reply::Success(found("value"))).await;
    let client = client_of(&[&bad, &good]).connect().await.unwrap();
    for _ in 0..4 {
        let _ = client.get("default", "key").await.unwrap();
    }
    assert_eq!(good.received().len(), 4);
}

#[tokio::test]
async fn honors_the_retry_delay_from_the_server() {
    let overloaded = || {
        let mut detail = detail(ErrorReason::NodeOverloaded, WriteOutcome::NotApplied);
        detail.retry_after = Some(Duration::from_millis(300).try_into().unwrap());
        Reply::Fail(failure_with(Code::ResourceExhausted, &detail))
    };
    let node = Node::start(in_order([overloaded, || Reply::Success(stored(1))])).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let begun = Instant::now();
    client.put("default", "key", "value").await.unwrap();
    assert!(begun.elapsed() >= Duration::from_millis(300));
}

#[tokio::test]
async fn a_timeout_leaves_a_write_unknown() {
    let node = Node::start(|_| Reply::Hang).await;
    let client = client_of(&[&node])
        .timeout(SHORT_TIMEOUT)
        .connect()
        .await
        .unwrap();
    let error = client.put("default", "key", "value").await.unwrap_err();
    assert_eq!(error.code(), Code::DeadlineExceeded);
    assert_eq!(error.outcome(), Some(Outcome::Unknown));
    let id = error.request_id().unwrap();
    assert_eq!(id.as_bytes()[..], request_id(&node.received()[0]));
    let error = client.get("default", "key").await.unwrap_err();
    assert_eq!(error.code(), Code::DeadlineExceeded);
    assert_eq!(error.outcome(), None);
    assert_eq!(error.request_id(), None);
}

#[tokio::test]
async fn a_hung_placement_fetch_does_not_use_up_the_deadline() {
    let node = Node::start(|_| Reply::Success(stored(1))).await;
    let client = client_of(&[&node])
        .timeout(Duration::from_secs(30))
        .direct_routing(true)
        .connect()
        .await
        .unwrap();
    let put = || async { client.put("default", "key", "value").await };
    let (one, two) = tokio::join!(put(), put());
    one.unwrap();
    two.unwrap();

    // The wait for the table also ends before a deadline that is shorter than the usual wait of one second.
    let key = proto::Key {
        bucket: "default".into(),
        ..proto::Key::default()
    };
    let deadline = tokio::time::Instant::now() + Duration::from_millis(900);
    let budget = Budget {
        attempts: 1,
        deadline,
        grace: Duration::ZERO,
    };
    // If a stall makes both timers expire, `timeout_at` prefers the result.
    let before = deadline - Duration::from_millis(100);
    let replica = tokio::time::timeout_at(
        before,
        client.replica_for(
            &key,
            budget,
            crate::placement::Route::Call(crate::error::Kind::Read),
        ),
    )
    .await;
    assert!(replica.unwrap().is_none());
}

#[tokio::test]
async fn an_unsent_write_is_not_applied() {
    let (_socket, address) = closed_address();
    let client = Client::builder([address.clone()]).connect_lazy().unwrap();
    let error = client.put("default", "key", "value").await.unwrap_err();
    assert_eq!(error.code(), Code::Unavailable);
    assert_eq!(error.outcome(), Some(Outcome::NotApplied));
    assert_eq!(error.attempts(), 4);
    assert!(error.message().contains(&address), "{error}");
    assert!(Client::connect([address]).await.is_err());
}

#[tokio::test]
async fn a_connection_that_breaks_leaves_a_write_unknown() {
    // This server accepts a connection, reads the start of the call, and disconnects.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let node = tokio::spawn(async move {
        while let Ok((mut connection, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut preface = [0; 200];
                let _ = connection.read_exact(&mut preface).await;
            });
        }
    });
    let client = Client::builder([address]).connect_lazy().unwrap();
    let error = client.put("default", "key", "value").await.unwrap_err();
    assert_eq!(error.code(), Code::Unavailable, "{error:?}");
    assert_eq!(error.outcome(), Some(Outcome::Unknown));
    assert!(error.is_safe_to_retry());
    node.abort();
}

#[tokio::test]
async fn an_endpoint_that_comes_up_later_is_used() {
    let (socket, address) = closed_address();
    let client = Client::builder([address.clone()]).connect_lazy().unwrap();
    client.get("default", "key").await.unwrap_err();
    drop(socket);
    let _node = Node::start_at(&address, |_| Reply::Success(found("value"))).await;
    let _ = client.get("default", "key").await.unwrap();
}

#[tokio::test]
async fn dropping_the_future_cancels_the_operation() {
    let node = Node::start(|_| Reply::Hang).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let get = tokio::spawn(client.get("default", "key").into_future());
    while node.received().is_empty() {
        tokio::task::yield_now().await;
    }
    get.abort();
    assert!(get.await.unwrap_err().is_cancelled());
    assert_eq!(node.received().len(), 1);
}
