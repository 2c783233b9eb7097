use std::time::Duration;

use serde_json::Value;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::StreamExt as _;
use tonic::Code;

use super::node::{Node, Reply, failure};
use super::{Op, OpResult, client_of, found};
use crate::failover_policy::{FailoverPolicy, NodeHealth};
use crate::proto::{self, ErrorReason, WriteOutcome};
use crate::regions::take_unknown;
use crate::{ClientBuilder, ConsistencyLevel, Outcome};

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn the_policy_passes_the_shared_cases() {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../conformance/failover-policy.json"
    );
    let cases: Vec<Value> = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    let duration = |value: &Value| value.as_u64().map_or(Duration::MAX, Duration::from_millis);
    let health = |node: &Value| NodeHealth {
        region: node["region"].as_str().unwrap().to_owned(),
        ready: node["ready"] == true,
        lag: duration(&node["lagMs"]),
    };
    let start = Instant::now();
    for case in cases {
        let mut policy =
            FailoverPolicy::new(serde_json::from_value(case["regions"].clone()).unwrap());
        for step in case["steps"].as_array().unwrap() {
            let nodes: Vec<_> = step["nodes"]
                .as_array()
                .unwrap()
                .iter()
                .map(health)
                .collect();
            policy.observe(start + duration(&step["atMs"]), &nodes);
            assert_eq!(step["region"], policy.region(), "{}", case["name"]);
            assert_eq!(step["isSwitching"], policy.is_switching, "{}", case["name"]);
        }
    }
}

#[test]
fn reports_each_unknown_region_once() {
    let node = |region: &str| proto::Node {
        datacenter: region.to_owned(),
        ..proto::Node::default()
    };
    let nodes = ["us", "eu", "us"].map(node);
    let mut names = ["EU", "us", "ap"].map(String::from).to_vec();
    assert!(take_unknown(&mut names, &[]).is_empty());
    assert_eq!(
        take_unknown(&mut names, &nodes),
        [
            r#"unknown region "EU" (the regions are eu, us)"#,
            r#"unknown region "ap" (the regions are eu, us)"#
        ]
    );
    assert!(take_unknown(&mut names, &nodes).is_empty());
    assert_eq!(
        take_unknown(&mut names, &[node("")]),
        [r#"unknown region "us" (the cluster has no regions)"#]
    );
}

fn set_status(node: &Node, region: &str, ready: bool) {
    *node.topology.region.lock().unwrap() = Some(proto::RegionStatus {
        region: region.to_owned(),
        ready,
        lags: Vec::new(),
    });
}

async fn node_in(region: &'static str) -> Node {
    let node = Node::start(|op| match op {
        Op::Get(_) => Reply::Success(found("1")),
        _ => Reply::Fail(failure(
            Code::Unavailable,
            ErrorReason::QuorumTimeout,
            WriteOutcome::Unknown,
        )),
    })
    .await;
    set_status(&node, region, true);
    node.watches.set_script(move |_| {
        vec![Ok(proto::WatchResponse {
            synced: true,
            resume_token: region.into(),
            ..proto::WatchResponse::default()
        })]
    });
    node
}

#[tokio::test]
async fn stays_in_its_region() {
    let (us, eu) = (node_in("us").await, node_in("eu").await);
    let url = format!("kindred://{},{}?region=eu", us.address, eu.address);
    let client = ClientBuilder::from_url(&url)
        .unwrap()
        .timeout(TIMEOUT)
        .connect()
        .await
        .unwrap();
    client
        .update("default", "k", |_| crate::Change::Keep)
        .await
        .unwrap();
    // The first read reports no majority, so the update reads again.
    assert_eq!((us.received().len(), eu.received().len()), (0, 2));
    let lost = client_of(&[&us]).region("eu").timeout(TIMEOUT);
    let error = lost.connect().await.unwrap_err();
    assert!(
        error.message().contains("no endpoint is in region \"eu\""),
        "{error}"
    );
}

#[tokio::test]
async fn a_failover_moves_a_watch() {
    let (us, eu) = (node_in("us").await, node_in("eu").await);
    let (sender, mut changes) = mpsc::unbounded_channel();
    let client = client_of(&[&us, &eu])
        .region("eu")
        .failover(["ap", "us"])
        .on_region_change(move |from, to| sender.send(format!("{from} {to}")).unwrap())
        .timeout(TIMEOUT)
        .connect()
        .await
        .unwrap();
    let mut events = client
        .watch("default")
        .consistency(ConsistencyLevel::LocalQuorum)
        .events();
    events.try_next().await.unwrap();
    set_status(&eu, "eu", false);
    events.try_next().await.unwrap();
    assert_eq!(changes.recv().await.unwrap(), "eu us");
    let resumed = &us.watches.requests()[0];
    assert_eq!(resumed.resume_token, "eu");
    assert_eq!(resumed.consistency(), ConsistencyLevel::LocalQuorum);
}

#[tokio::test]
async fn an_uncertain_update_stays_in_its_region() {
    let (us, eu) = (node_in("us").await, node_in("eu").await);
    let client = client_of(&[&us, &eu])
        .timeout(TIMEOUT)
        .connect()
        .await
        .unwrap();
    client.inner.endpoints().reachable(TIMEOUT).await;
    let error = client.counter("default", "k").add(1).await.unwrap_err();
    assert_eq!(error.outcome(), Some(Outcome::Unknown));
    assert_eq!(us.received().len().abs_diff(eu.received().len()), 4);
}

#[tokio::test]
async fn a_first_update_survives_a_cut_only_with_regions() {
    for region in [Some("eu"), None] {
        let node = Node::start(move |op| match op {
            Op::Get(get) if get.options.as_ref().is_some_and(|it| it.strength.is_some()) => {
                Reply::Fail(failure(
                    Code::Unavailable,
                    ErrorReason::NotEnoughReplicas,
                    WriteOutcome::Unspecified,
                ))
            }
            _ => Reply::Success(OpResult::Get(proto::GetResponse {
                state: proto::get_response::State::Absent.into(),
                report: Some(proto::ReadReport {
                    achieved: ConsistencyLevel::LocalQuorum.into(),
                    region: region.map(str::to_owned),
                    ..proto::ReadReport::default()
                }),
                ..proto::GetResponse::default()
            })),
        })
        .await;
        let client = client_of(&[&node]).timeout(TIMEOUT);
        let client = client.connect().await.unwrap();
        let result = client.update("default", "k", |_| crate::Change::Keep).await;
        assert_eq!(
            result.err().map(|error| error.reason()),
            region.is_none().then_some(ErrorReason::NotEnoughReplicas)
        );
    }
}
