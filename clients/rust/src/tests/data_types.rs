//! Tests of the CRDT types against a fake node that sums the changes it receives.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::task::yield_now;
use tonic::Code;

use super::node::{Node, Reply, detail, failure, failure_with};
use super::{OpResult, client_of, found, request_id};
use crate::proto::change::Change;
use crate::proto::operation::Op;
use crate::proto::{self, ErrorReason, MergedValue, WriteOutcome};
use crate::{ConsistencyLevel, Error, Outcome, Value, WriteOptions};

fn updated(value: MergedValue) -> Reply {
    Reply::Success(OpResult::Update(proto::UpdateResponse {
        value: Some(value),
        ..proto::UpdateResponse::default()
    }))
}

fn merged(value: MergedValue) -> Reply {
    Reply::Success(OpResult::Get(proto::GetResponse {
        versions: vec![proto::Version {
            body: Some(proto::version::Body::Merged(value)),
            ..proto::Version::default()
        }],
        ..proto::GetResponse::default()
    }))
}

fn update(operation: &Op) -> &proto::UpdateRequest {
    match operation {
        Op::Update(update) => update,
        _ => panic!("expected an update, got {operation:?}"),
    }
}

fn change(operation: &Op) -> &Change {
    update(operation).changes[0].change.as_ref().unwrap()
}

/// Returns a script that first fails with `failures`, then acts as a counter with a set in its `tags` field.
fn tally(failures: &'static [fn() -> Reply]) -> impl Fn(&Op) -> Reply + Send + Sync {
    let count = AtomicI64::new(0);
    let next = AtomicUsize::new(0);
    move |operation| {
        if let Some(failure) = failures.get(next.fetch_add(1, Ordering::Relaxed)) {
            return failure();
        }
        if let Op::Update(request) = operation {
            for change in &request.changes {
                if let Some(Change::Count(amount)) = change.change {
                    count.fetch_add(amount, Ordering::Relaxed);
                }
            }
        }
        let tags = MergedValue {
            set: Some(proto::Members {
                members: vec![Bytes::from_static(b"red")],
            }),
            ..MergedValue::default()
        };
        let value = MergedValue {
            count: Some(count.load(Ordering::Relaxed)),
            fields: BTreeMap::from([("tags".to_owned(), tags)]),
            ..MergedValue::default()
        };
        match operation {
            Op::Update(_) => updated(value),
            _ => merged(value),
        }
    }
}

fn draining() -> Reply {
    Reply::Fail(failure(
        Code::Unavailable,
        ErrorReason::NodeDraining,
        WriteOutcome::NotApplied,
    ))
}

fn too_large() -> Reply {
    Reply::Fail(failure(
        Code::ResourceExhausted,
        ErrorReason::TooLarge,
        WriteOutcome::NotApplied,
    ))
}

/// Returns each amount that the node received, and whether it was marked as a retry.
fn amounts(node: &Node) -> Vec<(i64, bool)> {
    let received = node.received();
    let amounts = received.iter().map(|operation| match change(operation) {
        Change::Count(amount) => {
            let options = update(operation).options.as_ref().unwrap();
            (*amount, options.retry())
        }
        other => panic!("expected a counter change, got {other:?}"),
    });
    amounts.collect()
}

#[tokio::test]
async fn counter_combines_additions_made_during_a_call() {
    let node = Node::start(tally(&[draining])).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let visits = client.counter("default", "visits");
    let first = tokio::spawn({
        let visits = visits.clone();
        async move { visits.add(1).await }
    });
    // The first attempt fails, so the call stays in flight until its retry.
    while node.received().is_empty() {
        yield_now().await;
    }
    tokio::select! {
        biased;
        _ = visits.add(4) => panic!("the addition should still be queued"),
        () = std::future::ready(()) => {}
    }
    let large = 1 << 60;
    let (two, minus_one, much) = tokio::join!(visits.add(2), visits.add(-1), visits.add(large));
    assert_eq!(first.await.unwrap().unwrap(), 1);
    let sum = large + 2;
    assert_eq!(
        [two.unwrap(), minus_one.unwrap(), much.unwrap()],
        [3, 2, sum]
    );
    // The addition that was dropped before it was sent doesn't count.
    assert_eq!(amounts(&node), [(1, false), (1, false), (sum - 1, false)]);
    let received = node.received();
    assert_eq!(request_id(&received[0]), request_id(&received[1]));
    assert_ne!(request_id(&received[0]), request_id(&received[2]));
    assert_eq!(visits.value().await.unwrap(), sum);
}

#[tokio::test]
async fn counter_splits_additions_that_would_overflow() {
    let node = Node::start(tally(&[])).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let visits = client.counter("default", "visits");
    let (max, one, minus_three) = tokio::join!(visits.add(i64::MAX), visits.add(1), visits.add(-3));
    assert_eq!(max.unwrap(), i64::MAX);
    assert_eq!(one.unwrap(), i64::MAX);
    assert_eq!(minus_three.unwrap(), i64::MAX - 2);
    assert_eq!(amounts(&node), [(i64::MAX, false), (-2, false)]);
}

#[tokio::test]
async fn counter_continues_after_a_failure() {
    let node = Node::start(tally(&[too_large])).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let visits = client.counter("default", "visits");
    let error = visits.add(1).await.unwrap_err();
    assert_eq!(error.outcome(), Some(Outcome::NotApplied));
    assert_eq!(visits.add(2).await.unwrap(), 2);
}

fn rejected(reason: ErrorReason, outcome: WriteOutcome) -> Reply {
    let detail = proto::ErrorDetail {
        safe_to_retry: false,
        ..detail(reason, outcome)
    };
    Reply::Fail(failure_with(Code::Aborted, &detail))
}

#[tokio::test]
async fn exact_counter_reports_when_a_failed_addition_may_count() {
    let next = AtomicUsize::new(0);
    let node = Node::start(move |operation| {
        let Change::RunningTotal(total) = change(operation) else {
            panic!("expected a running total, got {operation:?}");
        };
        match next.fetch_add(1, Ordering::Relaxed) {
            1 => rejected(ErrorReason::Contention, WriteOutcome::Unknown),
            2 | 5 => rejected(ErrorReason::WriterExpired, WriteOutcome::NotApplied),
            _ => Reply::Success(OpResult::Update(proto::UpdateResponse {
                writer_id: Some(Bytes::from_static(b"w")),
                value: Some(MergedValue {
                    count: Some(total.total),
                    ..MergedValue::default()
                }),
                ..proto::UpdateResponse::default()
            })),
        }
    })
    .await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let visits = client.counter("b", "visits").exact();
    let lost = visits.add(5).await.unwrap_err();
    assert_eq!(lost.outcome(), Some(Outcome::Unknown));
    let expired = visits.add(2).await.unwrap_err();
    assert_eq!(expired.reason(), ErrorReason::WriterExpired);
    assert_eq!(visits.add(3).await.unwrap(), 3);
    // No addition is uncertain, so the counter starts a new row automatically.
    assert_eq!(visits.add(4).await.unwrap(), 4);
    assert_eq!(node.received().len(), 8);
}

/// Returns a script that echoes the running total and fails call number `failing`.
fn adding(failing: usize) -> impl Fn(&Op) -> Reply + Send + Sync {
    let next = AtomicUsize::new(0);
    move |operation| {
        if next.fetch_add(1, Ordering::Relaxed) == failing {
            return rejected(ErrorReason::Contention, WriteOutcome::Unknown);
        }
        Reply::Success(OpResult::Update(proto::UpdateResponse {
            writer_id: Some(Bytes::from_static(b"w")),
            value: Some(MergedValue {
                count: Some(total(operation)),
                ..MergedValue::default()
            }),
            ..proto::UpdateResponse::default()
        }))
    }
}

fn total(operation: &Op) -> i64 {
    match change(operation) {
        Change::RunningTotal(total) => total.total,
        other => panic!("expected a running total, got {other:?}"),
    }
}

fn totals(node: &Node) -> Vec<i64> {
    node.received().iter().map(total).collect()
}

#[tokio::test]
async fn exact_counter_undoes_a_dropped_addition() {
    let node = Node::start(adding(usize::MAX)).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let visits = client.counter("b", "visits").exact();
    assert_eq!(visits.add(1).await.unwrap(), 1);
    let mut dropped = Box::pin(visits.add(10));
    tokio::select! {
        biased;
        _ = &mut dropped => panic!("the addition should still be queued"),
        () = std::future::ready(()) => {}
    }
    // Both additions get a result, but the first is dropped without reading it.
    assert_eq!(visits.add(100).await.unwrap(), 111);
    drop(dropped);
    assert_eq!(visits.add(1000).await.unwrap(), 1101);
    assert_eq!(totals(&node), [0, 1, 111, 1101]);
}

#[tokio::test]
async fn exact_counter_removes_failed_additions_before_starting_a_new_row() {
    let node = Node::start(adding(2)).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let visits = client.counter("b", "visits").exact();
    visits.add(1).await.unwrap();
    let lost = visits.add(2).await.unwrap_err();
    assert_eq!(lost.outcome(), Some(Outcome::Unknown));
    assert_eq!(visits.add(i64::MAX).await.unwrap(), i64::MAX);
    assert_eq!(totals(&node), [0, 1, 3, 1, 0, i64::MAX]);
}

#[test]
fn a_counter_outlives_the_runtime_of_a_call() {
    let runtime = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
    };
    let serving = runtime();
    let node = serving.block_on(Node::start(tally(&[])));
    let visits = {
        let _context = serving.enter();
        let client = client_of(&[&node]).connect_lazy().unwrap();
        client.counter("default", "visits")
    };
    // The server's runtime isn't running, so the call is still in flight when its own runtime shuts down.
    runtime().block_on(async {
        tokio::select! {
            biased;
            _ = visits.add(1) => panic!("the server should not be running"),
            () = yield_now() => {}
        }
    });
    assert_eq!(serving.block_on(visits.add(2)).unwrap(), 2);
}

#[tokio::test]
async fn a_set_can_be_a_field() {
    let node = Node::start(tally(&[])).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let tags = client
        .set("default", "shop")
        .path(["tags"])
        .ttl(Duration::from_millis(1500))
        .write_options(WriteOptions::new().consistency(ConsistencyLevel::All));
    let members = tags.change(["red", "blue"], ["green"]).await.unwrap();
    assert!(members.iter().eq(["red"]));
    assert!(
        tags.remove("blue")
            .await
            .unwrap()
            .contains("red".as_bytes())
    );
    let received = node.received();
    let request = update(&received[0]);
    assert_eq!(request.changes[0].path, ["tags"]);
    let Change::Set(set) = change(&received[0]) else {
        panic!("expected a set change");
    };
    assert_eq!(
        (&set.add[..], &set.remove[..]),
        (&["red".into(), "blue".into()][..], &["green".into()][..])
    );
    let ttl = request.ttl.unwrap();
    assert_eq!((ttl.seconds, ttl.nanos), (1, 500_000_000));
    assert_eq!(
        request.options.as_ref().unwrap().strength,
        Some(proto::write_options::Strength::Consistency(
            ConsistencyLevel::All.into()
        ))
    );
    request_id(&received[0]);
    assert!(tags.contains("red").await.unwrap());
    assert!(!tags.contains("green").await.unwrap());
}

#[tokio::test]
async fn absent_values_read_as_empty() -> Result<(), Error> {
    let node = Node::start(tally(&[])).await;
    let client = client_of(&[&node]).connect().await?;
    let path = ["tags", "other"];
    assert_eq!(client.counter("b", "k").path(path).value().await?, 0);
    assert!(client.set("b", "k").path(path).members().await?.is_empty());
    assert!(!client.flag("b", "k").path(path).is_enabled().await?);
    assert_eq!(client.register("b", "k").path(path).value().await?, None);
    assert_eq!(client.minimum("b", "k").path(path).value().await?, None);
    let nothing =
        Node::start(|_| Reply::Success(OpResult::Get(proto::GetResponse::default()))).await;
    let client = client_of(&[&nothing]).connect().await?;
    assert_eq!(client.counter("b", "k").value().await?, 0);
    Ok(())
}

#[tokio::test]
async fn flags_registers_and_extrema_send_their_changes() -> Result<(), Error> {
    // The node echoes each change as the value.
    let node = Node::start(|operation| {
        let mut value = MergedValue::default();
        match change(operation).clone() {
            Change::Flag(flag) => value.flag = Some(flag),
            Change::Assign(assigned) => value.assign = Some(assigned),
            Change::AtLeast(number) => value.at_least = Some(number),
            Change::AtMost(number) => value.at_most = Some(number),
            other => panic!("{other:?}"),
        }
        updated(value)
    })
    .await;
    let client = client_of(&[&node]).connect().await?;
    assert!(client.flag("b", "open").enable().await?);
    assert!(!client.flag("b", "open").disable().await?);
    let milk = Value::from("milk").with_content_type("text/plain");
    let assigned = client.register("b", "last").assign(milk.clone()).await?;
    assert_eq!(assigned, Some(milk));
    assert_eq!(client.maximum("b", "highest").offer(7).await?, 7);
    assert_eq!(client.minimum("b", "lowest").offer(-7).await?, -7);
    assert_eq!(change(&node.received()[3]), &Change::AtLeast(7));
    Ok(())
}

#[tokio::test]
async fn reads_a_value_that_is_too_large_for_the_response() {
    let node = Node::start(|operation| match operation {
        Op::Get(get) => {
            assert_eq!(get.options.as_ref().unwrap().min_context, "updated");
            merged(MergedValue {
                count: Some(7),
                ..MergedValue::default()
            })
        }
        _ => Reply::Success(OpResult::Update(proto::UpdateResponse {
            context: Bytes::from_static(b"updated"),
            ..proto::UpdateResponse::default()
        })),
    })
    .await;
    let client = client_of(&[&node]).connect().await.unwrap();
    assert_eq!(client.counter("b", "visits").add(1).await.unwrap(), 7);
}

#[tokio::test]
async fn type_mismatch_explains_how_to_read_the_value() {
    let node = Node::start(|_| merged(MergedValue::default())).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let errors = [
        client.get("b", "visits").await.unwrap_err(),
        client.pipeline().get("b", "visits").await.unwrap_err(),
        client.batch_get([("b", "visits")]).await.unwrap()[0]
            .clone()
            .unwrap_err(),
    ];
    for error in errors {
        assert_eq!(error.code(), Code::FailedPrecondition);
        assert_eq!(error.reason(), ErrorReason::TypeMismatch);
        assert!(error.message().contains("holds a CRDT"), "{error}");
    }
    let node = Node::start(|_| Reply::Success(found("milk"))).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let error = client.counter("b", "visits").value().await.unwrap_err();
    assert_eq!(error.reason(), ErrorReason::TypeMismatch);
    assert!(error.message().contains("holds a plain value"), "{error}");
}
