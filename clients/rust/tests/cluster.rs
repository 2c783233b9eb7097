//! Tests the client and the examples against a real three-node cluster.
#![allow(missing_docs, reason = "a test")]

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use kindred_client::{
    Client, ConsistencyLevel, GetResult, Outcome, ReadOptions, RequestId, Value, WriteOutcome,
    last_writer,
};

/// The time that a cluster may take to start on a busy machine.
const READY_WITHIN: Duration = Duration::from_secs(180);

/// A three-node cluster on free ports. It stops when it is dropped.
struct Cluster {
    process: Child,
    endpoints: Vec<String>,
}

impl Cluster {
    async fn start() -> Self {
        let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let base = free_port_base();
        let installed = repository.join("node_modules/.bin/node");
        let node = if installed.exists() {
            installed
        } else {
            PathBuf::from("node")
        };
        let process = Command::new(node)
            .current_dir(&repository)
            .args(["src/main.ts", "dev", "--ephemeral", "--engine", "memory"])
            .args(["--log-level", "error", "--port-base", &base.to_string()])
            .args([
                "--set",
                "buckets=[{name: locks, conflict_policy: linearizable}]",
            ])
            // Don't treat a busy test machine as overload.
            .args(["--set", "limits.queue_ms_max=5000"])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .expect("failed to start Node.js: run npm ci in the repository root");
        let cluster = Self {
            process,
            endpoints: (base..base + 3)
                .map(|port| format!("127.0.0.1:{port}"))
                .collect(),
        };
        cluster.wait_until_ready().await;
        cluster
    }

    async fn wait_until_ready(&self) {
        let client = Client::builder(&self.endpoints)
            .timeout(READY_WITHIN)
            .attempts(u32::MAX)
            .connect_lazy()
            .unwrap();
        let everywhere = client
            .put("default", "ready", "")
            .consistency(ConsistencyLevel::All);
        everywhere.await.expect("the cluster should become ready");
    }

    async fn client(&self) -> Client {
        Client::connect(&self.endpoints).await.unwrap()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // On SIGTERM, the process stops its nodes and removes their data.
        let id = self.process.id().to_string();
        let _ = Command::new("kill").args(["-TERM", &id]).status();
        let _ = self.process.wait();
    }
}

/// Finds a base port with enough free ports for three nodes: client ports, peer ports (+100) and HTTP ports (+200).
fn free_port_base() -> u16 {
    let free = |base: u16| {
        [0, 100, 200].iter().all(|above| {
            (0..3).all(|node| TcpListener::bind(("127.0.0.1", base + above + node)).is_ok())
        })
    };
    let first = u16::try_from(25_000 + std::process::id() % 800).unwrap();
    (first..26_000).step_by(7).find(|&base| free(base)).unwrap()
}

fn key(name: &str) -> String {
    format!("cluster-test-{name}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn against_a_real_cluster() {
    let cluster = Cluster::start().await;
    siblings_are_resolved(&cluster).await;
    rejected_writes_are_not_applied(&cluster).await;
    a_retried_write_is_applied_once(&cluster).await;
    direct_routing_reaches_a_replica(&cluster).await;
    concurrent_calls_get_their_own_results(&cluster).await;
    examples_run(&cluster);
}

async fn siblings_are_resolved(cluster: &Cluster) {
    let client = cluster.client().await;
    let first = client.put("default", key("race"), "first").await.unwrap();
    for racing in ["second", "third"] {
        let put = client.put("default", key("race"), racing);
        put.context(&first.context).await.unwrap();
    }
    let GetResult::Conflict(conflict) = client.get("default", key("race")).await.unwrap() else {
        panic!("expected a conflict between the two concurrent writes");
    };
    assert_eq!(conflict.versions.len(), 2);
    let dot = first.dot;
    assert!(
        conflict
            .versions
            .iter()
            .all(|version| version.stamp.clock.covers(dot))
    );

    let error = client
        .update("default", key("race"), |_| Value::from("no"))
        .await
        .unwrap_err();
    assert_eq!(error.conflict().unwrap().versions, conflict.versions);
    let updated = client
        .update("default", key("race"), |current| {
            let current = current.expect("the last writer should have written a value");
            Value::from([current.data.as_ref(), b"!"].concat())
        })
        .resolver(last_writer)
        .await
        .unwrap();
    assert_eq!(updated.value, Some("third!".into()));
    assert_eq!(updated.versions_held, 1);
}

async fn rejected_writes_are_not_applied(cluster: &Cluster) {
    let client = cluster.client().await;
    let error = client.put("nowhere", key("x"), "").await.unwrap_err();
    assert_eq!(error.outcome(), Some(Outcome::NotApplied));
    assert_eq!(error.code(), kindred_client::Code::NotFound);
    assert!(error.detail().is_some());
    let error = client.put("default", "", "").await.unwrap_err();
    assert_eq!(error.detail().unwrap().field, "key.key");
}

async fn a_retried_write_is_applied_once(cluster: &Cluster) {
    let client = cluster.client().await;
    let id = RequestId::random();
    let put = client.put("default", key("once"), "value").request_id(id);
    let first = put.clone().await.unwrap();
    let second = put.await.unwrap();
    assert_eq!(first.dot, second.dot);
    assert!(second.report.replayed);
    let outcome = client.write_outcome("default", key("once"), id, ReadOptions::new());
    let WriteOutcome::Applied { dot, .. } = outcome.await.unwrap() else {
        panic!("expected the write to be applied");
    };
    assert_eq!(dot, first.dot);
}

async fn concurrent_calls_get_their_own_results(cluster: &Cluster) {
    let builder = Client::builder(&cluster.endpoints).timeout(READY_WITHIN);
    // On a slow machine, the nodes may reject a call as overloaded several times.
    let client = builder.attempts(100).connect().await.unwrap();
    let mut callers = tokio::task::JoinSet::new();
    for caller in 0..64 {
        let client = client.clone();
        callers.spawn(async move {
            for round in 0..3 {
                let name = key(&format!("concurrent-{caller}-{round}"));
                client.put("default", &name, name.clone()).await.unwrap();
                let GetResult::Found(found) = client.get("default", &name).await.unwrap() else {
                    panic!("expected one value for {name}");
                };
                assert_eq!(found.value.data, name);
                let error = client.put("nowhere", &name, "").await.unwrap_err();
                assert_eq!(error.code(), kindred_client::Code::NotFound);
                assert_eq!(error.outcome(), Some(Outcome::NotApplied));
            }
        });
    }
    callers.join_all().await;
}

async fn direct_routing_reaches_a_replica(cluster: &Cluster) {
    // The client starts with one node and discovers the others.
    let client = Client::builder(&cluster.endpoints[..1])
        .direct_routing(true)
        .connect()
        .await
        .unwrap();
    let placement = client.placement("default").await.unwrap();
    let first_replica = |key: &str| {
        let token = kindred_client::Placement::token("default", key.as_bytes());
        placement.homes(token).next().unwrap().to_owned()
    };
    let key = (0..1_000)
        .map(|n| key(&n.to_string()))
        .find(|key| first_replica(key) != "n1")
        .unwrap();
    let routed = async {
        loop {
            // The client uses any node until it has the table and a connection to the replica.
            let found = client.get("default", &key).await.unwrap();
            if found.report().coordinator == first_replica(&key) {
                return;
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(READY_WITHIN, routed).await.unwrap();
}

#[test]
fn the_readme_shows_the_profiles_example() {
    let program = include_str!("../examples/profiles.rs");
    let readme = include_str!("../README.md");
    assert!(readme.contains(&format!("```rust,no_run\n{program}```\n")));
}

/// Runs the examples, which Cargo builds along with the tests.
fn examples_run(cluster: &Cluster) {
    let folder = std::env::current_exe()
        .unwrap()
        .ancestors()
        .nth(2)
        .unwrap()
        .join("examples");
    for (example, expected) in [
        ("quickstart", "found b\"hello\""),
        (
            "cart",
            "2 versions raced\nin the cart: bread, butter, eggs, milk",
        ),
        ("profiles", "theme: \"dark\" }), None]\ndeleted 1"),
        ("session", "each read back at ONE"),
        ("pipeline", "5000 writes"),
        (
            "locks",
            "Ann is captain\nBen is too late: b\"Ann\"\ncaptain replaced: true\nworking with a fencing token: true",
        ),
    ] {
        let run = Command::new(folder.join(example))
            .env_clear()
            .env("KINDRED_ENDPOINTS", cluster.endpoints.join(","))
            .env("KINDRED_ENDPOINT", cluster.endpoints.join(","))
            .output()
            .unwrap();
        let output = String::from_utf8_lossy(&run.stdout);
        let errors = String::from_utf8_lossy(&run.stderr);
        assert!(run.status.success(), "{example}: {output}{errors}");
        assert!(output.contains(expected), "{example}: {output}");
    }
}
