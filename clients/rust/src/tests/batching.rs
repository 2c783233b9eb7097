//! Tests of automatic batching. Calls that the node never responds to provide the concurrency.

use std::future::{Future, IntoFuture, poll_fn};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use tokio::task::{JoinSet, yield_now};
use tonic::{Code, Status};

use super::node::{Node, Reply, failure};
use super::{Op, OpResult, client_of, found, request_id, stored};
use crate::batcher::{CALLS_MAX, CALLS_MIN, Timing};
use crate::call_window::{CallWindow, Slot};
use crate::proto::{self, ErrorReason, WriteOutcome};
use crate::retry::Budget;
use crate::{Client, ClientBuilder, Outcome, request};

const LONG: Duration = Duration::from_secs(600);

/// No time limit expires during a test, unless the test shortens it.
const FROZEN: Timing = Timing {
    lifetime: LONG,
    stall: LONG,
    pause: LONG,
};

tokio::task_local!(static TOKEN: &'static str);

fn name(operation: &Op) -> &str {
    let key = match operation {
        Op::Get(get) => &get.key,
        Op::Put(put) => &put.key,
        Op::Delete(delete) => &delete.key,
        Op::Touch(touch) => &touch.key,
        Op::Update(update) => &update.key,
        Op::Transact(_) => panic!("a transaction has several keys"),
    };
    std::str::from_utf8(&key.as_ref().unwrap().key).unwrap()
}

/// Starts a node that hangs on the key "hang", and gives the first operation on the key "odd" the reply `odd`.
pub(super) async fn node_with(odd: impl Fn() -> Reply + Send + Sync + 'static) -> Node {
    let is_first = AtomicBool::new(true);
    Node::start(move |operation| match (name(operation), operation) {
        ("hang", _) => Reply::Hang,
        ("odd", _) if is_first.swap(false, Ordering::Relaxed) => odd(),
        ("denied", _) => Reply::Fail(not_applied(Code::PermissionDenied)),
        ("large", Op::Get(_)) => Reply::Success(found("x".repeat(70_000).leak())),
        (key, Op::Get(_)) => Reply::Success(found(key.to_owned().leak())),
        (_, Op::Delete(_)) => Reply::Success(OpResult::Delete(proto::DeleteResponse::default())),
        (_, Op::Update(_)) => Reply::Success(OpResult::Update(proto::UpdateResponse {
            value: Some(proto::MergedValue::default()),
            ..proto::UpdateResponse::default()
        })),
        _ => Reply::Success(stored(1)),
    })
    .await
}

async fn node() -> Node {
    node_with(|| Reply::Hang).await
}

fn not_applied(code: Code) -> Status {
    failure(code, ErrorReason::InvalidRequest, WriteOutcome::NotApplied)
}

/// Counts the operations on a key that arrived on a stream, and those that arrived as unary calls.
fn batched_and_unary(node: &Node, key: &str) -> (usize, usize) {
    let pipelines = node.pipelines.lock().unwrap();
    let operations = pipelines.messages.iter().flatten();
    let batched = operations
        .filter(|one| name(one.op.as_ref().unwrap()) == key)
        .count();
    let all = node
        .received()
        .iter()
        .filter(|one| name(one) == key)
        .count();
    (batched, all - batched)
}

async fn until(condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            yield_now().await;
        }
    };
    tokio::time::timeout(LONG, wait).await.unwrap();
}

/// Polls an operation once, which queues it without letting any other task run.
pub(super) async fn start<F: IntoFuture>(operation: F) -> Pin<Box<F::IntoFuture>> {
    let mut future = Box::pin(operation.into_future());
    let polled = poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx))).await;
    assert!(polled.is_pending());
    future
}

fn set_timing(client: &Client, node: &Node, timing: Timing) {
    let endpoint = client.inner.endpoints().at(&node.address, None).unwrap();
    endpoint.batcher.set_timing(timing);
    endpoint.batcher.window.set_stuck(LONG);
}

/// Sends a call that replaces the current stream with one that is retired immediately.
async fn retire_stream(client: &Client, node: &Node) {
    set_timing(
        client,
        node,
        Timing {
            lifetime: Duration::ZERO,
            ..FROZEN
        },
    );
    let get = proto::GetRequest {
        key: Some(request::key("default", "last")),
        options: None,
    };
    // The deadline is later than that of the current stream.
    let budget = Budget {
        attempts: 1,
        deadline: tokio::time::Instant::now() + LONG * 3,
        grace: Duration::ZERO,
    };
    _ = client.call_within(get, budget).await.unwrap();
    assert_eq!(batched_and_unary(node, "last"), (1, 0));
    until(|| node.pipelines.lock().unwrap().open == 0).await;
}

/// Returns a client with just enough calls in flight that the next one can be batched.
async fn busy(node: &Node, builder: ClientBuilder) -> (Client, JoinSet<()>) {
    let client = builder.timeout(LONG).connect().await.unwrap();
    set_timing(&client, node, FROZEN);
    let mut held = JoinSet::new();
    for _ in 1..CALLS_MIN {
        let get = client.get("default", "hang");
        held.spawn(async move { drop(get.await) });
    }
    until(|| batched_and_unary(node, "hang").1 == CALLS_MIN - 1).await;
    (client, held)
}

async fn read_until_batched(client: &Client, node: &Node, key: &str) {
    let reads = async {
        while batched_and_unary(node, key).0 == 0 {
            _ = client.get("default", key).await.unwrap();
        }
    };
    tokio::time::timeout(LONG, reads).await.unwrap();
}

/// Returns a busy client that has started batching.
pub(super) async fn batching(node: &Node, builder: ClientBuilder) -> (Client, JoinSet<()>) {
    let (client, held) = busy(node, builder).await;
    read_until_batched(&client, node, "warm").await;
    (client, held)
}

#[tokio::test]
async fn a_lone_call_is_unary_even_after_canceled_calls() {
    let node = node().await;
    let (client, mut held) = batching(&node, client_of(&[&node])).await;
    held.shutdown().await;
    _ = client.get("default", "lone").await.unwrap();
    assert_eq!(batched_and_unary(&node, "lone"), (0, 1));
}

#[tokio::test]
async fn concurrent_calls_share_a_message_and_get_their_own_results() {
    let node = node().await;
    let (client, _held) = batching(&node, client_of(&[&node])).await;
    let mut gets = Vec::new();
    for n in 0..20 {
        gets.push(start(client.get("default", n.to_string())).await);
    }
    for (n, get) in gets.into_iter().enumerate() {
        let crate::GetResult::Found(found) = get.await.unwrap() else {
            panic!("expected a value");
        };
        assert_eq!(found.value.data, n.to_string());
    }
    let messages = node.pipelines.lock().unwrap().messages.clone();
    assert_eq!(messages.last().unwrap().len(), 20);

    client.put("default", "key", "value").await.unwrap();
    client.delete("default", "key").await.unwrap();
    client.counter("default", "key").add(1).await.unwrap();
    assert_eq!(batched_and_unary(&node, "key"), (3, 0));
}

#[tokio::test]
async fn a_batched_call_fails_like_a_unary_call() {
    let node = node().await;
    let (client, mut held) = batching(&node, client_of(&[&node])).await;
    let put = client
        .put("default", "denied", "")
        .request_id(crate::RequestId::random());
    let neighbor = start(client.get("default", "key")).await;
    let batched = put.clone().await.unwrap_err();
    _ = neighbor.await.unwrap();
    held.shutdown().await;
    let unary = put.await.unwrap_err();
    assert_eq!(batched_and_unary(&node, "denied"), (1, 1));
    // The caller supplied the request ID, so this rejection says nothing about an earlier call.
    assert_eq!(batched.outcome(), Some(Outcome::Unknown));
    assert_eq!(format!("{batched:?}"), format!("{unary:?}"));
}

#[tokio::test]
async fn cancellation_and_deadlines_affect_only_their_own_call() {
    let node = node().await;
    let (client, _held) = batching(&node, client_of(&[&node])).await;
    drop(start(client.put("default", "canceled", "")).await);
    let put = proto::PutRequest {
        key: Some(request::key("default", "hang")),
        ..proto::PutRequest::default()
    };
    let budget = Budget {
        attempts: 4,
        deadline: tokio::time::Instant::now() + Duration::from_millis(50),
        grace: Duration::ZERO,
    };
    let error = client.call_within(put, budget).await.unwrap_err();
    assert_eq!(error.code(), Code::DeadlineExceeded);
    assert_eq!(error.outcome(), Some(Outcome::Unknown));
    _ = client.get("default", "key").await.unwrap();
    assert_eq!(batched_and_unary(&node, "key"), (1, 0));
    assert_eq!(batched_and_unary(&node, "canceled"), (0, 0));
    for operation in node.pipelines.lock().unwrap().messages.iter().flatten() {
        let is_short = operation.timeout.unwrap().seconds == 0;
        assert_eq!(is_short, name(operation.op.as_ref().unwrap()) == "hang");
    }
}

#[tokio::test]
async fn a_failed_stream_pauses_batching_and_its_calls_are_sent_again() {
    let endings: [(fn() -> Reply, _); 3] = [
        (|| Reply::EndStream, Some(true)),
        (
            || Reply::FailStream(Status::invalid_argument("about another call")),
            Some(true),
        ),
        (
            || Reply::FailStream(not_applied(Code::Unavailable)),
            Some(false),
        ),
    ];
    for (ending, retry) in endings {
        let node = node_with(ending).await;
        let (client, _held) = batching(&node, client_of(&[&node])).await;
        client.put("default", "odd", "").await.unwrap();
        assert_eq!(batched_and_unary(&node, "odd"), (1, 1));
        let [.., first, second @ Op::Put(put)] = &node.received()[..] else {
            panic!("expected two puts");
        };
        assert_eq!(request_id(first), request_id(second));
        assert_eq!(put.options.as_ref().unwrap().retry, retry);
        _ = client.get("default", "key").await.unwrap();
        assert_eq!(batched_and_unary(&node, "key"), (0, 1));
    }
}

#[tokio::test]
async fn a_write_on_a_failed_stream_has_an_unknown_outcome() {
    let node = node_with(|| Reply::EndStream).await;
    let (client, _held) = batching(&node, client_of(&[&node]).attempts(1).batching(true)).await;
    let error = client.put("default", "odd", "").await.unwrap_err();
    assert_eq!(error.code(), Code::Unavailable);
    assert_eq!(error.outcome(), Some(Outcome::Unknown));
}

#[tokio::test]
async fn a_result_of_the_wrong_type_is_unknown_and_pauses_batching() {
    let node = node_with(|| Reply::Success(found("value"))).await;
    let (client, _held) = batching(&node, client_of(&[&node])).await;
    let error = client.put("default", "odd", "").await.unwrap_err();
    assert_eq!(error.outcome(), Some(Outcome::Unknown));
    client.put("default", "key", "").await.unwrap();
    assert_eq!(batched_and_unary(&node, "key"), (0, 1));
}

#[tokio::test]
async fn a_call_is_never_sent_with_another_token() {
    let node = node_with(|| Reply::Fail(not_applied(Code::Unauthenticated))).await;
    let source = || TOKEN.try_get().unwrap_or("outside").to_owned();
    let builder = client_of(&[&node])
        .token_source(source)
        .attempts(1)
        .batching(true);
    let (client, _held) = TOKEN.scope("ann", batching(&node, builder)).await;
    let ann = TOKEN
        .scope("ann", start(client.put("default", "odd", "")))
        .await;
    let ben = client.get("default", "ben").into_future();
    _ = TOKEN.scope("ben", ben).await.unwrap();
    assert_eq!(batched_and_unary(&node, "ben"), (0, 1));
    // The node rejects the stream's token, so the call is sent again within its only attempt.
    ann.await.unwrap();
    assert_eq!(batched_and_unary(&node, "odd"), (1, 1));
    for token in &node.pipelines.lock().unwrap().tokens {
        assert_eq!(token.as_deref(), Some("Bearer ann"));
    }
}

#[tokio::test]
async fn calls_stay_unary_without_pipeline_support() {
    let node = node().await;
    node.pipelines.lock().unwrap().is_unsupported = true;
    let (client, _held) = busy(&node, client_of(&[&node]).attempts(1).batching(true)).await;
    for _ in 0..10 {
        client.put("default", "key", "").await.unwrap();
        until(|| !node.pipelines.lock().unwrap().tokens.is_empty()).await;
    }
    assert_eq!(batched_and_unary(&node, "key"), (0, 10));
}

#[tokio::test]
async fn options_turn_batching_off() {
    let options: [fn(ClientBuilder) -> ClientBuilder; 2] = [
        |builder| builder.batching(false),
        |builder| builder.attempts(1),
    ];
    for option in options {
        let node = node().await;
        let (client, _held) = busy(&node, option(client_of(&[&node]))).await;
        for _ in 0..10 {
            _ = client.get("default", "key").await.unwrap();
        }
        assert!(node.pipelines.lock().unwrap().tokens.is_empty());
    }
}

#[tokio::test]
async fn calls_that_could_harm_others_are_unary() {
    let node = node().await;
    let (client, _held) = batching(&node, client_of(&[&node])).await;
    let put = || client.put("default", "unary", "");
    put().ttl(Duration::MAX).await.unwrap();
    client
        .put("default", "unary", "x".repeat(5_000))
        .await
        .unwrap();
    _ = client.get("default", "large").await.unwrap();
    _ = client.get("default", "unary").await.unwrap();
    client.counter("default", "unary").add(1).await.unwrap();
    assert_eq!(batched_and_unary(&node, "unary"), (0, 4));
}

#[tokio::test]
async fn streams_are_limited_in_bytes_and_calls() {
    let node = node().await;
    let (client, _held) = batching(&node, client_of(&[&node])).await;
    let mut puts = Vec::new();
    for _ in 0..=CALLS_MAX {
        let put = client.put("default", "key", "x".repeat(3_000));
        puts.push(start(put).await);
    }
    for put in puts {
        put.await.unwrap();
    }
    assert_eq!(batched_and_unary(&node, "key"), (CALLS_MAX + 1, 0));
    // One stream is the probe, and the 1.5 MB of values need three more.
    assert!(node.pipelines.lock().unwrap().tokens.len() >= 4);
}

/// Takes the free slots of a node's window.
fn fill_window(client: &Client, node: &Node) -> (CallWindow, Vec<Slot>) {
    let endpoint = client.inner.endpoints().at(&node.address, None).unwrap();
    let window = endpoint.batcher.window.clone();
    let slots = std::iter::from_fn(|| window.try_enter(1)).collect();
    (window, slots)
}

#[tokio::test]
async fn waiting_calls_go_out_oldest_first_unless_they_have_ended() {
    let node = node().await;
    let (client, _held) = batching(&node, client_of(&[&node])).await;
    let (window, mut slots) = fill_window(&client, &node);
    drop(start(client.put("default", "canceled", "")).await);
    let put = proto::PutRequest {
        key: Some(request::key("default", "late")),
        ..proto::PutRequest::default()
    };
    let budget = Budget {
        attempts: 4,
        deadline: tokio::time::Instant::now() + Duration::from_millis(50),
        grace: Duration::ZERO,
    };
    let error = client.call_within(put, budget).await.unwrap_err();
    assert_eq!(error.code(), Code::DeadlineExceeded);
    assert_eq!(error.outcome(), Some(Outcome::NotApplied));
    assert!(!window.has_waiting());

    let before = node.received().len();
    let mut puts = Vec::new();
    for key in ["dropped", "ann", "ben"] {
        puts.push(start(client.put("default", key, "")).await);
    }
    slots.pop();
    // This call already has the slot, and must pass it on.
    drop(puts.remove(0));
    for put in puts {
        put.await.unwrap();
    }
    let received = node.received();
    assert_eq!(
        received[before..].iter().map(name).collect::<Vec<_>>(),
        ["ann", "ben"]
    );
    assert_eq!(batched_and_unary(&node, "ben"), (1, 0));
}

#[tokio::test]
async fn stuck_calls_stop_counting() {
    let node = node().await;
    let (client, _held) = batching(&node, client_of(&[&node])).await;
    let (window, _slots) = fill_window(&client, &node);
    window.set_stuck(Duration::from_millis(10));
    client.put("default", "key", "").await.unwrap();
}

#[tokio::test]
async fn a_waiting_call_leaves_a_paused_node_only_if_it_has_served_streams() {
    for has_served in [true, false] {
        let (paused, other) = (node().await, node().await);
        let builder = client_of(&[&paused, &other]).timeout(LONG);
        let client = builder.connect().await.unwrap();
        set_timing(&client, &paused, FROZEN);
        let endpoint = client.inner.endpoints().at(&paused.address, None).unwrap();
        until(|| endpoint.is_usable()).await;
        if has_served {
            let _busy: [_; CALLS_MIN] = std::array::from_fn(|_| endpoint.batcher.enter());
            read_until_batched(&client, &paused, "warm").await;
        }
        let (window, mut slots) = fill_window(&client, &paused);
        let mut gets = JoinSet::new();
        for _ in 0..4 {
            gets.spawn(client.get("default", "key").into_future());
        }
        until(|| window.has_waiting()).await;
        endpoint.batcher.invalid_result();
        slots.pop();
        assert!(gets.join_all().await.iter().all(Result::is_ok));
        assert_eq!(batched_and_unary(&paused, "key") == (0, 0), has_served);
    }
}

#[tokio::test]
async fn an_idle_client_closes_its_stream() {
    let node = node().await;
    let (client, _held) = batching(&node, client_of(&[&node])).await;
    retire_stream(&client, &node).await;
    _ = client.get("default", "key").await.unwrap();
    assert_eq!(batched_and_unary(&node, "key"), (1, 0));
}

#[tokio::test]
async fn calls_bypass_a_stalled_stream_until_it_is_abandoned() {
    let node = node().await;
    let (client, _held) = batching(&node, client_of(&[&node])).await;
    retire_stream(&client, &node).await;
    set_timing(
        &client,
        &node,
        Timing {
            lifetime: Duration::ZERO,
            stall: Duration::ZERO,
            ..FROZEN
        },
    );
    let stalled = start(client.get("default", "odd")).await;
    _ = client.get("default", "key").await.unwrap();
    assert_eq!(batched_and_unary(&node, "key"), (0, 1));
    until(|| batched_and_unary(&node, "odd").0 == 1).await;
    drop(stalled);
    read_until_batched(&client, &node, "key").await;
}

#[tokio::test]
async fn batching_resumes_after_the_pause() {
    let node = node_with(|| Reply::EndStream).await;
    let (client, _held) = batching(&node, client_of(&[&node])).await;
    set_timing(
        &client,
        &node,
        Timing {
            pause: Duration::ZERO,
            ..FROZEN
        },
    );
    client.put("default", "odd", "").await.unwrap();
    read_until_batched(&client, &node, "key").await;
}

#[tokio::test]
async fn a_call_finishes_after_the_client_is_dropped() {
    let node = node().await;
    let (client, mut held) = batching(&node, client_of(&[&node])).await;
    let put = start(client.put("default", "key", "")).await;
    held.abort_all();
    drop(client);
    put.await.unwrap();
    assert_eq!(batched_and_unary(&node, "key"), (1, 0));
}
