use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use tonic::{Code, Status};

use super::node::{Node, detail, failure, failure_with};
use super::{OpResult, client_of, found};
use crate::proto::{self, ErrorReason, ScanResponse, WatchResponse, WriteOutcome, get_response};
use crate::{Client, ConsistencyLevel, Error, GetResult, KeyState, ReadOptions, WatchEvent};

async fn silent() -> Node {
    Node::start(|_| panic!("unexpected single-key operation")).await
}

fn rejected<M>(code: Code, reason: ErrorReason) -> Result<M, Status> {
    Err(failure(code, reason, WriteOutcome::NotApplied))
}

fn draining<M>() -> Result<M, Status> {
    rejected(Code::Unavailable, ErrorReason::NodeDraining)
}

/// Returns a scan response with one key per letter.
#[allow(clippy::unnecessary_wraps, reason = "scripts mix pages with errors")]
fn page(keys: &str, token: &'static str, done: bool) -> Result<ScanResponse, Status> {
    let rows = keys.chars().map(|letter| proto::ScanRow {
        key: Some(proto::Key {
            key: letter.to_string().into(),
            ..proto::Key::default()
        }),
        ..proto::ScanRow::default()
    });
    Ok(ScanResponse {
        rows: rows.collect(),
        resume_token: token.into(),
        progress: Some(proto::ScanProgress {
            rows: 7,
            ..proto::ScanProgress::default()
        }),
        done,
    })
}

async fn client(node: &Node) -> Client {
    client_of(&[node]).connect().await.unwrap()
}

async fn all(mut results: crate::ScanResults<Bytes>) -> (String, crate::ScanResults<Bytes>) {
    let mut keys = String::new();
    while let Some(key) = results.next().await {
        keys.push_str(std::str::from_utf8(&key.unwrap()).unwrap());
    }
    (keys, results)
}

#[tokio::test]
async fn scan_resumes_on_another_node() {
    let nodes = [silent().await, silent().await];
    for node in &nodes {
        // The node that gets the first call fails after one page.
        node.scans.set_script(|request: &proto::ScanRequest| {
            if request.resume_token.is_empty() {
                vec![page("ab", "after b", false), draining()]
            } else {
                vec![page("", "further", false), page("c", "after c", true)]
            }
        });
    }
    let client = client_of(&[&nodes[0], &nodes[1]]).read_options(
        ReadOptions::new()
            .consistency(ConsistencyLevel::One)
            .fallback([ConsistencyLevel::Any]),
    );
    let client = client.connect().await.unwrap();
    let (keys, results) = all(client.scan("b").prefix("x").limit(10).keys()).await;
    assert_eq!(keys, "abc");
    assert!(results.is_done());
    assert_eq!(results.resume_token(), "after c");
    assert_eq!(results.progress().keys, 7);
    let mut requests: Vec<_> = nodes
        .iter()
        .flat_map(|node| node.scans.requests())
        .collect();
    requests.sort_by_key(|request| request.limit);
    let limits: Vec<_> = requests.iter().map(|request| request.limit).collect();
    assert_eq!(limits, [8, 10]);
    let options = requests[0].options.as_ref().unwrap();
    assert!(options.strength.is_some() && options.fallback.is_empty());
}

#[tokio::test]
async fn resume_token_of_an_unfinished_scan_skips_no_keys() {
    let node = silent().await;
    node.scans
        .set_script(|_| vec![page("ab", "after b", false), page("cd", "after d", false)]);
    let mut results = client(&node).await.scan("b").keys();
    for _ in 0..4 {
        results.next().await.unwrap().unwrap();
    }
    assert!(!results.is_done());
    assert_eq!(results.resume_token(), "after b");
}

#[tokio::test]
async fn a_scan_ends_at_its_limit() {
    let node = silent().await;
    node.scans
        .set_script(|_| vec![page("ab", "after b", false)]);
    let (keys, results) = all(client(&node).await.scan("b").limit(2).keys()).await;
    assert_eq!(keys, "ab");
    assert!(!results.is_done());
    assert_eq!(results.resume_token(), "after b");
}

#[tokio::test]
async fn scan_retries_only_transient_errors_until_the_timeout() {
    let node = silent().await;
    node.scans.set_script(|request: &proto::ScanRequest| {
        match request.range.as_ref().unwrap().bucket.as_str() {
            "nowhere" => vec![rejected(Code::NotFound, ErrorReason::BucketUnknown)],
            _ => vec![draining()],
        }
    });
    let impatient = client_of(&[&node])
        .timeout(Duration::from_millis(300))
        .attempts(1);
    let impatient = impatient.connect().await.unwrap();
    let error: Error = impatient.scan("nowhere").count().await.unwrap_err();
    assert_eq!(error.reason(), ErrorReason::BucketUnknown);
    assert_eq!((error.attempts(), error.outcome()), (1, None));
    let error = impatient.scan("b").count().await.unwrap_err();
    assert_eq!(error.reason(), ErrorReason::NodeDraining);
    assert!(error.attempts() > 1, "{error}");
}

#[tokio::test]
async fn a_slow_reader_does_not_use_up_the_timeout() {
    let node = silent().await;
    let calls = AtomicUsize::new(0);
    node.scans
        .set_script(move |_| match calls.fetch_add(1, Ordering::Relaxed) {
            0 => vec![page("a", "after a", false), draining()],
            1 => vec![draining()],
            _ => vec![page("b", "after b", true)],
        });
    let timeout = Duration::from_millis(200);
    let impatient = client_of(&[&node]).timeout(timeout).connect().await;
    let mut results = impatient.unwrap().scan("b").keys();
    assert_eq!(results.next().await.unwrap().unwrap(), "a");
    tokio::time::sleep(timeout).await;
    assert_eq!(results.next().await.unwrap().unwrap(), "b");
}

#[tokio::test]
async fn scan_counts_keys_and_returns_entries() {
    let node = silent().await;
    node.scans.set_script(|_| {
        let mut page = page("ab", "end", true).unwrap();
        let merged = proto::MergedValue {
            count: Some(3),
            ..proto::MergedValue::default()
        };
        page.rows[0].result = Some(proto::GetResponse {
            state: get_response::State::Found.into(),
            versions: vec![proto::Version {
                body: Some(proto::version::Body::Merged(merged)),
                ..proto::Version::default()
            }],
            ..proto::GetResponse::default()
        });
        let OpResult::Get(value) = found("value") else {
            unreachable!("`found` returns a get response")
        };
        page.rows[1].result = Some(value);
        vec![Ok(page)]
    });
    let client = client(&node).await;
    assert_eq!(client.scan("b").count().await.unwrap(), 7);
    let mut entries = client.scan("b").entries();
    let counter = entries.next().await.unwrap().unwrap();
    assert!(matches!(counter.state, KeyState::Merged(value) if value.count == Some(3)));
    let value = entries.next().await.unwrap().unwrap();
    assert_eq!(value.key, "b");
    assert!(matches!(value.state, KeyState::Plain(GetResult::Found(_))));
    assert!(entries.next().await.is_none());
}

#[tokio::test]
async fn watch_delivers_events_and_resumes() {
    let node = silent().await;
    let message = |synced, token: &'static str| WatchResponse {
        synced,
        resume_token: token.into(),
        ..WatchResponse::default()
    };
    node.watches
        .set_script(move |request: &proto::WatchRequest| {
            if request.resume_token.is_empty() {
                return vec![
                    Ok(message(false, "begun")),
                    Ok(message(true, "in sync")),
                    draining(),
                ];
            }
            let changes = vec![proto::KeyChange {
                replayed: true,
                ..proto::KeyChange::default()
            }];
            let all = WatchResponse {
                gap: true,
                changes: changes.clone(),
                complete_until: Some(prost_types::Timestamp {
                    seconds: 1,
                    nanos: 0,
                }),
                ..message(true, "3")
            };
            let last = WatchResponse {
                changes,
                ..message(false, "4")
            };
            vec![Ok(all), Ok(last)]
        });
    let client = client(&node).await;
    let mut watch = client
        .watch("b")
        .key("a")
        .include_current()
        .omit_data()
        .events();
    let mut kinds = Vec::new();
    for _ in 0..5 {
        kinds.push(match watch.next().await.unwrap().unwrap() {
            WatchEvent::Changed(change) if change.replayed => "replayed",
            WatchEvent::Changed(_) => "changed",
            WatchEvent::Gap => "gap",
            WatchEvent::Synced => "synced",
        });
    }
    assert_eq!(kinds, ["synced", "gap", "replayed", "synced", "replayed"]);
    assert_eq!(watch.resume_token(), "3");
    let second = SystemTime::UNIX_EPOCH + Duration::from_secs(1);
    assert_eq!(watch.complete_until(), Some(second));
    let requests = node.watches.requests();
    assert_eq!(requests[1].resume_token, "in sync");
    assert!(requests[0].include_current && requests[0].omit_data);
    assert!(matches!(
        &requests[0].target,
        Some(proto::watch_request::Target::Key(key)) if key.key == "a"
    ));
}

#[tokio::test]
async fn a_stream_reopens_when_its_token_expires() {
    let node = silent().await;
    node.scans.set_script(|request: &proto::ScanRequest| {
        let expired = rejected(Code::Unauthenticated, ErrorReason::Unspecified);
        match &request.resume_token[..] {
            b"" => vec![page("a", "after a", false), expired],
            b"after a" => vec![page("b", "after b", false), expired],
            _ => vec![expired],
        }
    });
    let mut results = client(&node).await.scan("b").keys();
    assert_eq!(results.next().await.unwrap().unwrap(), "a");
    assert_eq!(results.next().await.unwrap().unwrap(), "b");
    let error = results.next().await.unwrap().unwrap_err();
    assert_eq!(error.code(), Code::Unauthenticated);
    assert_eq!(node.scans.requests().len(), 3);
}

#[tokio::test]
async fn watches_spread_evenly_and_avoid_a_full_node() {
    let mut nodes = Vec::new();
    for _ in 0..3 {
        let node = silent().await;
        node.watches.set_script(|_| {
            vec![Ok(WatchResponse {
                synced: true,
                ..WatchResponse::default()
            })]
        });
        nodes.push(node);
    }
    nodes[0].watches.set_script(|_| {
        let mut full = detail(ErrorReason::NodeOverloaded, WriteOutcome::Unspecified);
        // A watch that waited this long would exceed its timeout.
        full.retry_after = Some(prost_types::Duration {
            seconds: 3_600,
            nanos: 0,
        });
        vec![Err(failure_with(Code::ResourceExhausted, &full))]
    });
    let client = client_of(&[&nodes[0], &nodes[1], &nodes[2]])
        .connect()
        .await
        .unwrap();
    let within = Duration::from_secs(60);
    assert_eq!(client.inner.endpoints().reachable(within).await.len(), 3);
    let mut watches = Vec::new();
    for _ in 0..10 {
        let mut events = client.watch("default").events();
        assert_eq!(events.next().await.unwrap().unwrap(), WatchEvent::Synced);
        watches.push(events);
    }
    assert_eq!(nodes[1].watches.requests().len(), 5);
    assert_eq!(nodes[2].watches.requests().len(), 5);
}

#[tokio::test]
async fn clients_with_one_watch_each_use_all_nodes() {
    let nodes = [silent().await, silent().await];
    for node in &nodes {
        node.watches.set_script(|_| {
            vec![Ok(WatchResponse {
                synced: true,
                ..WatchResponse::default()
            })]
        });
    }
    for _ in 0..40 {
        let client = client_of(&[&nodes[0], &nodes[1]]).connect().await.unwrap();
        let mut events = client.watch("default").events();
        assert_eq!(events.next().await.unwrap().unwrap(), WatchEvent::Synced);
    }
    assert!(nodes.iter().all(|node| !node.watches.requests().is_empty()));
}

#[tokio::test]
async fn dropped_streams_leave_nothing_behind() {
    let node = silent().await;
    node.scans.set_script(|_| vec![page("a", "after a", false)]);
    node.watches.set_script(|_| {
        vec![Ok(WatchResponse {
            synced: true,
            ..WatchResponse::default()
        })]
    });
    let client = client(&node).await;
    let open = async || {
        let (mut scan, mut watch) = (client.scan("b").keys(), client.watch("b").events());
        scan.next().await.unwrap().unwrap();
        watch.next().await.unwrap().unwrap();
        (scan, watch)
    };
    let metrics = tokio::runtime::Handle::current().metrics();
    let streams = || node.scans.holders() + node.watches.holders();
    // The first streams open a connection, whose tasks stay for later streams.
    let _first = open().await;
    let (tasks, before) = (metrics.num_alive_tasks(), streams());
    let mut more = Vec::new();
    for _ in 0..10 {
        more.push(open().await);
    }
    assert_eq!(streams(), before + 20);
    drop(more);
    let ended = async {
        while streams() > before || metrics.num_alive_tasks() > tasks {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), ended)
        .await
        .unwrap();
}

#[tokio::test]
async fn a_mirror_reloads_instead_of_applying_a_replayed_state() {
    let node = silent().await;
    let message = |data, replayed| {
        let OpResult::Get(state) = found(data) else {
            unreachable!()
        };
        Ok(WatchResponse {
            changes: vec![proto::KeyChange {
                key: Some(crate::request::key("b", "a")),
                state: Some(state),
                replayed,
            }],
            synced: !replayed,
            resume_token: "token".into(),
            ..WatchResponse::default()
        })
    };
    let calls = AtomicUsize::new(0);
    node.watches
        .set_script(move |_| match calls.fetch_add(1, Ordering::Relaxed) {
            0 => vec![message("2", false), message("1", true)],
            _ => vec![message("3", false)],
        });
    let mirror = client(&node)
        .await
        .bucket::<u8>("b")
        .mirror("a")
        .await
        .unwrap();
    while mirror.get("a").unwrap().as_deref() != Some(&3) {
        assert_eq!(mirror.get("a").unwrap().as_deref(), Some(&2));
        tokio::task::yield_now().await;
    }
    assert!(node.watches.requests()[1].resume_token.is_empty());
    assert_eq!(mirror.stale_since().unwrap(), None);
}
