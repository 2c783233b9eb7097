use std::time::{Duration, Instant};

use bytes::Bytes;
use tonic::Code;

use super::client_of;
use super::node::{Node, Reply, failure};
use crate::proto::operation::Op;
use crate::proto::operation_result::Result as OpResult;
use crate::proto::{self, ErrorReason, WriteOutcome, condition::Test};
use crate::{Compared, Condition, ConsistencyLevel, Outcome, WriteOptions};

fn put_reply(applied: bool, revision: u64) -> Reply {
    Reply::Success(OpResult::Put(proto::PutResponse {
        applied: Some(applied),
        revision: Some(revision),
        context: Bytes::from_static(if applied { b"ours" } else { b"theirs" }),
        ..proto::PutResponse::default()
    }))
}

fn touched() -> Reply {
    Reply::Success(OpResult::Touch(proto::TouchResponse {
        applied: true,
        ..proto::TouchResponse::default()
    }))
}

fn puts(node: &Node) -> Vec<proto::PutRequest> {
    let received = node.received().into_iter();
    let puts = received.filter_map(|operation| match operation {
        Op::Put(put) => Some(put),
        _ => None,
    });
    puts.collect()
}

#[tokio::test]
async fn conditional_write_uses_the_linearizable_level() {
    let node = Node::start(|_| put_reply(true, 7)).await;
    let client = client_of(&[&node])
        .write_options(WriteOptions::new().consistency(ConsistencyLevel::One))
        .connect()
        .await
        .unwrap();
    let put = client.put("locks", "key", "value");
    let compared = put.only_if(Condition::Revision(6)).await.unwrap();
    assert!(compared.is_applied());
    assert_eq!(compared.revision(), 7);
    let put = puts(&node).remove(0);
    assert_eq!(put.condition.unwrap().test, Some(Test::Revision(6)));
    let level = ConsistencyLevel::Linearizable.into();
    let strength = proto::write_options::Strength::Consistency(level);
    assert_eq!(put.options.unwrap().strength, Some(strength));
}

#[tokio::test]
async fn false_condition_after_a_lost_response_is_definite_only_for_revisions() {
    for (condition, outcome) in [
        (Condition::Absent, Outcome::Unknown),
        (Condition::Revision(6), Outcome::NotApplied),
    ] {
        // The second attempt is marked as a retry.
        let node = Node::start(|operation| match operation {
            Op::Put(put) if put.options.as_ref().unwrap().retry() => put_reply(false, 9),
            _ => Reply::Fail(failure(
                Code::Aborted,
                ErrorReason::Contention,
                WriteOutcome::Unknown,
            )),
        })
        .await;
        let client = client_of(&[&node]).connect().await.unwrap();
        let put = client.put("locks", "key", "value").only_if(condition);
        let Compared::Refused(refused) = put.await.unwrap() else {
            panic!("expected the condition to be false");
        };
        assert_eq!((refused.revision, refused.outcome), (9, outcome));
        assert_eq!(puts(&node).len(), 2);
    }
}

#[tokio::test]
async fn a_lock_is_released_with_its_context() {
    let node = Node::start(|operation| match operation {
        Op::Delete(_) => Reply::Success(OpResult::Delete(proto::DeleteResponse::default())),
        _ => put_reply(true, 7),
    })
    .await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let lock = client.lock("locks", "key").await.unwrap();
    assert!(lock.is_held());
    assert_eq!(lock.token(), 7);
    lock.release().await.unwrap();
    assert!(!lock.is_held());
    lock.lost().await;
    let Some(Op::Delete(delete)) = node.received().pop() else {
        panic!("expected a delete");
    };
    let ours = proto::delete_request::Causality::Context(Bytes::from_static(b"ours"));
    assert_eq!(delete.causality, Some(ours));
}

#[tokio::test]
async fn a_commit_has_only_one_lock() {
    let node = Node::start(|_| put_reply(true, 7)).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let lock = |name| client.lock("locks", name).ttl(Duration::from_secs(3600));
    let (ann, ben) = (lock("ann").await.unwrap(), lock("ben").await.unwrap());
    let first = client.transaction("locks").attach_to(&ann).attach_to(&ann);
    let error = first.clone().attach_to(&ben).commit().await.unwrap_err();
    assert_eq!(error.reason(), ErrorReason::InvalidRequest);
    // The node doesn't implement transactions, so a valid one fails with another error.
    let error = first.commit().await.unwrap_err();
    assert_eq!(error.code(), Code::Unimplemented);
    let error = first.attach_to(&ben).commit().await.unwrap_err();
    assert_eq!(error.code(), Code::Unimplemented);
}

#[tokio::test]
async fn lock_wait_times_out() {
    let node = Node::start(|_| put_reply(false, 1)).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let wait = Duration::from_millis(100);
    let begun = Instant::now();
    let error = client.lock("locks", "key").wait(wait).await.unwrap_err();
    assert!(begun.elapsed() >= wait);
    assert_eq!(error.reason(), ErrorReason::KeyExists);
    assert_eq!(error.outcome(), Some(Outcome::NotApplied));
    assert_eq!(error.context().unwrap().as_bytes(), "theirs");
}

#[tokio::test]
async fn lock_is_lost_when_a_renewal_is_rejected() {
    let touches = std::sync::atomic::AtomicUsize::new(0);
    let node = Node::start(move |operation| match operation {
        Op::Put(_) => put_reply(true, 7),
        _ if touches.fetch_add(1, std::sync::atomic::Ordering::Relaxed) == 0 => touched(),
        _ => Reply::Fail(failure(
            Code::FailedPrecondition,
            ErrorReason::Conflict,
            WriteOutcome::NotApplied,
        )),
    })
    .await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let lock = client.lock("locks", "key").ttl(Duration::from_secs(10));
    let lock = lock.await.unwrap();
    lock.lost().await;
    assert!(!lock.is_held());
    assert_eq!(node.received().len(), 3);
}

#[tokio::test]
async fn a_lock_lasts_while_every_renewal_takes_a_third_of_its_ttl() {
    let ttl = Duration::from_secs(4);
    let (renewals, mut renewed) = tokio::sync::watch::channel(0);
    let node = Node::start(move |operation| match (operation, touched()) {
        (Op::Touch(_), Reply::Success(result)) => {
            renewals.send_modify(|count| *count += 1);
            Reply::Slow(ttl / 3, result)
        }
        _ => put_reply(true, 7),
    })
    .await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let lock = client.lock("locks", "key").ttl(ttl).await.unwrap();
    tokio::select! {
        () = lock.lost() => panic!("the lock was lost"),
        _ = renewed.wait_for(|&count| count > 6) => {}
    }
}

#[tokio::test]
async fn lock_is_lost_after_its_ttl_when_renewals_hang() {
    let node = Node::start(|operation| match operation {
        Op::Put(_) => put_reply(true, 7),
        _ => Reply::Hang,
    })
    .await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let begun = Instant::now();
    let lock = client.lock("locks", "key").ttl(Duration::from_secs(1));
    let lock = lock.await.unwrap();
    lock.lost().await;
    assert!(begun.elapsed() >= Duration::from_secs(1));
    assert!(!lock.is_held());
}

#[tokio::test]
async fn a_lock_is_not_released_by_a_failed_attempt_or_by_a_drop() {
    let calls = std::sync::atomic::AtomicUsize::new(0);
    let node = Node::start(move |operation| {
        match (
            calls.fetch_add(1, std::sync::atomic::Ordering::Relaxed),
            operation,
        ) {
            // The first put and the first touch fail.
            (0 | 2, _) => Reply::Fail(failure(
                Code::Aborted,
                ErrorReason::Contention,
                WriteOutcome::Unknown,
            )),
            (_, Op::Put(_)) => put_reply(true, 7),
            (_, Op::Touch(_)) => touched(),
            _ => Reply::Hang,
        }
    })
    .await;
    let client = client_of(&[&node]).attempts(1).connect().await.unwrap();
    let has_deleted = || node.received().iter().any(|op| matches!(op, Op::Delete(_)));
    let lock = client.lock("locks", "key").await.unwrap();
    assert!(!has_deleted(), "the caller received a released lock");
    drop(lock);
    client.put("locks", "later", "").await.unwrap();
    assert!(
        !has_deleted(),
        "a dropped lock must last until its TTL ends"
    );
}

#[tokio::test]
async fn a_typed_put_if_absent_fails_if_it_may_have_stored_the_value() {
    let node = Node::start(|operation| match operation {
        Op::Put(put) if put.options.as_ref().unwrap().retry() => put_reply(false, 9),
        _ => Reply::Fail(failure(
            Code::Aborted,
            ErrorReason::Contention,
            WriteOutcome::Unknown,
        )),
    })
    .await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let error = client
        .bucket("locks")
        .put_if_absent("key", &1)
        .await
        .unwrap_err();
    assert_eq!(error.outcome(), Some(Outcome::Unknown));
    assert_eq!(puts(&node).len(), 2);
}

#[tokio::test]
async fn a_typed_touch_that_loses_races_does_not_write_a_single_version_back() {
    let node = Node::start(|operation| match operation {
        Op::Get(_) => Reply::Success(super::found("1")),
        _ => Reply::Fail(failure(
            Code::FailedPrecondition,
            ErrorReason::Conflict,
            WriteOutcome::NotApplied,
        )),
    })
    .await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let bucket = client.bucket::<u32>("latest");
    let error = bucket.touch("key", crate::Expiry::Never).await.unwrap_err();
    assert_eq!(error.reason(), ErrorReason::Conflict);
    // There are three touches, with a read between each two.
    assert_eq!((node.received().len(), puts(&node).len()), (5, 0));
}
