//! Tests typed buckets, long-lived streams and the test server itself against one in-memory node.
#![allow(missing_docs, reason = "a test")]

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::task::Poll;
use std::time::{Duration, SystemTime};

use kindred_client::testing::TestServer;
use kindred_client::{
    BlindWrite, BucketEvent, Client, ClientBuilder, Code, Condition, ConflictMode, ConflictPolicy,
    ConsistencyLevel, Durability, Expiry, GetResult, Outcome, Put, ReadOptions, WatchEvent,
    WriteOptions, last_value, last_writer,
};
use tokio::runtime::Handle;

const HOUR: Duration = Duration::from_secs(3_600);
const HANG: Duration = Duration::from_secs(60);

fn kindred() -> Command {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut command = Command::new(repository.join("node_modules/.bin/node"));
    command.arg(repository.join("bin/kindred.js"));
    command
}

fn builder(server: &TestServer) -> ClientBuilder {
    let url = format!("kindred://{}", server.endpoint());
    ClientBuilder::from_url(&url).unwrap().timeout(HANG)
}

async fn expire_time(client: &Client, key: &str) -> Option<SystemTime> {
    match client.get("default", key).await.unwrap() {
        GetResult::Found(found) => found.stamp.expire_time,
        other => panic!("expected one value: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn against_a_test_server() {
    let server = TestServer::start_with(kindred()).await.unwrap();
    missing_buckets_are_created(server.client()).await;
    siblings_need_a_resolver(&server).await;
    typed_buckets_override_defaults(&server).await;
    undecodable_values_name_their_key(server.client()).await;
    many_keys_keep_their_order(server.client()).await;
    prefixes_are_watched_listed_and_deleted(server.client()).await;
    streams_do_not_block_other_calls(server.client()).await;
    defaults_spare_linearizable_buckets(&server).await;
    racing_updates_keep_the_expiry(server.client()).await;
    updates_keep_only_unknown_fields(server.client()).await;
    errors_describe_the_call(server.client()).await;
    a_lock_is_free_after_any_step(server.client()).await;
    the_clock_expires_keys(&server).await;
    let endpoint = server.endpoint().to_owned();
    drop(server);
    assert!(TcpStream::connect(endpoint).is_err());
}

async fn updates_keep_only_unknown_fields(client: &Client) {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct User {
        #[serde(alias = "login")]
        name: String,
        roles: std::collections::HashSet<u8>,
    }
    let stored = r#"{"login":"ann","age":7,"roles":[1,2,3,4,5]}"#;
    client.put("default", "aliased", stored).await.unwrap();
    let users = client.bucket::<User>("default");
    users.update("aliased", Option::unwrap).await.unwrap();
    let read = client
        .bucket::<serde_json::Value>("default")
        .get("aliased")
        .await;
    let user = read.unwrap().unwrap();
    assert!(
        user["name"] == "ann" && user["age"] == 7 && user["login"].is_null(),
        "{user}"
    );
}

async fn errors_describe_the_call(client: &Client) {
    let error = client.lock("default", "key").await.unwrap_err();
    assert!(error.message().starts_with("a lock requires"), "{error}");
    let delete = client.delete("exact", "key");
    let error = delete
        .only_if(Condition::Revision(u64::MAX))
        .await
        .unwrap_err();
    assert!(error.message().contains("revision"), "{error}");

    let numbers = client.bucket::<u8>("default");
    let update = numbers.update("unmerged", |_| {
        let race = numbers.put("unmerged", &1).into_future();
        tokio::task::block_in_place(|| Handle::current().block_on(race)).unwrap();
        2
    });
    assert_eq!(update.await.unwrap(), 2);
    assert!(
        numbers
            .get("unmerged")
            .await
            .unwrap_err()
            .conflict()
            .is_some()
    );
}

/// Drops a task that acquires and releases a lock at each point where the task waits.
async fn a_lock_is_free_after_any_step(client: &Client) {
    let lock = || client.lock("exact", "dropped").ttl(HOUR).wait(HANG);
    for steps in 1.. {
        let mut work = Box::pin(async {
            let held = lock().await.unwrap();
            held.release().await.unwrap();
        });
        let mut left = steps;
        let finished = std::future::poll_fn(|task| {
            left -= 1;
            match work.as_mut().poll(task) {
                Poll::Pending if left > 0 => Poll::Pending,
                state => Poll::Ready(state.is_ready()),
            }
        })
        .await;
        drop(work);
        let dropped_at = std::time::Instant::now();
        let next = lock().await.unwrap();
        println!("the lock was free after at most {:?}", dropped_at.elapsed());
        next.release().await.unwrap();
        if finished {
            break;
        }
    }
}

async fn missing_buckets_are_created(client: &Client) {
    let ensure = client
        .ensure_bucket("exact")
        .conflict_policy(ConflictPolicy::Linearizable)
        .read_level(ConsistencyLevel::Quorum);
    let (first, second) = tokio::join!(ensure.clone(), ensure.clone());
    assert!([first.unwrap(), second.unwrap()].contains(&true));
    assert!(!ensure.clone().await.unwrap());
    let error = ensure.default_ttl(HOUR).await.unwrap_err();
    assert_eq!(error.code(), Code::FailedPrecondition);
    assert!(
        error.message().contains("ttl_ms none instead of 3600000"),
        "{error}"
    );

    let tuned = client
        .ensure_bucket("tuned")
        .conflict_policy(ConflictPolicy::LastWriteWins)
        .default_ttl(HOUR)
        .replication(1)
        .read_level(ConsistencyLevel::One)
        .write_level(ConsistencyLevel::All)
        .durability(Durability::SyncOne)
        .handoff(kindred_client::Handoff::Sloppy)
        .blind_write(BlindWrite::Overwrite)
        .value_bytes_max(100);
    assert!(tuned.clone().await.unwrap());
    assert!(!tuned.await.unwrap());
    let error = client.ensure_bucket("Carts!").await.unwrap_err();
    assert_eq!(error.code(), Code::InvalidArgument);
}

async fn siblings_need_a_resolver(server: &TestServer) {
    server
        .create_siblings("default", "raced", ["1", "3", "2"])
        .await
        .unwrap();
    let plain = server.client().bucket::<u32>("default");
    let error = plain.get("raced").await.unwrap_err();
    assert_eq!(error.conflict().unwrap().versions.len(), 3);
    assert_eq!(
        plain
            .clone()
            .resolver(last_value)
            .get("raced")
            .await
            .unwrap(),
        Some(2)
    );
    let resolving = builder(server)
        .resolver("default", last_writer)
        .connect()
        .await
        .unwrap();
    assert_eq!(
        resolving
            .bucket::<u32>("default")
            .get("raced")
            .await
            .unwrap(),
        Some(2)
    );

    let sum = plain.clone().resolver(|all| all.iter().sum());
    assert_eq!(
        sum.update("raced", |sum| sum.unwrap() + 1).await.unwrap(),
        7
    );
    assert_eq!(plain.get("raced").await.unwrap(), Some(7));
    let error = server
        .create_siblings("tuned", "raced", ["1", "2"])
        .await
        .unwrap_err();
    assert!(error.message().contains("doesn't keep siblings"), "{error}");
}

async fn typed_buckets_override_defaults(server: &TestServer) {
    let hiding = ReadOptions::new()
        .on_conflict(ConflictMode::PickLatest)
        .omit_data();
    let client = builder(server)
        .read_options(hiding)
        .connect()
        .await
        .unwrap();
    client
        .ensure_bucket("adding")
        .blind_write(BlindWrite::AddSibling)
        .await
        .unwrap();
    for value in ["1", "2"] {
        client.put("adding", "n", value).await.unwrap();
    }
    let sum = client
        .bucket::<u32>("adding")
        .resolver(|all| all.iter().sum());
    assert_eq!(sum.get("n").await.unwrap(), Some(3));
    assert_eq!(sum.get_many(["n"]).await.unwrap(), [Some(3)]);
    assert_eq!(sum.list("n").next().await.unwrap().unwrap().1, 3);
    sum.put("n", &7).await.unwrap();
    assert_eq!(sum.get("n").await.unwrap(), Some(7));
    sum.delete("n").await.unwrap();
    assert_eq!(sum.get("n").await.unwrap(), None);
}

async fn undecodable_values_name_their_key(client: &Client) {
    client.put("default", "text", "not JSON").await.unwrap();
    let numbers = client.bucket::<u32>("default");
    let error = numbers.get_many(["absent", "text"]).await.unwrap_err();
    assert!(error.message().contains(r#"key "text""#), "{error}");
    let error = numbers.update("text", |_| 1).await.unwrap_err();
    assert_eq!(error.outcome(), Some(Outcome::NotApplied));
}

async fn many_keys_keep_their_order(client: &Client) {
    let numbers = client.bucket::<u32>("default/many");
    for number in [0, 1] {
        numbers.put(number.to_string(), &number).await.unwrap();
    }
    let keys = (0..1_001).map(|index| index % 3);
    let expected: Vec<_> = keys.clone().map(|key| (key < 2).then_some(key)).collect();
    assert_eq!(
        numbers
            .get_many(keys.map(|key| key.to_string()))
            .await
            .unwrap(),
        expected
    );
    assert!(numbers.get_many([""; 0]).await.unwrap().is_empty());
    assert_eq!(numbers.delete_all().await.unwrap(), 2);
}

async fn prefixes_are_watched_listed_and_deleted(client: &Client) {
    let numbers = client.bucket::<u32>("default");
    let mut events = numbers.watch("order/");
    assert_eq!(events.next().await.unwrap().unwrap(), BucketEvent::Synced);
    let changed = |value| BucketEvent::Changed {
        key: "order/1".into(),
        value,
    };
    numbers.put("order/1", &5).await.unwrap();
    assert_eq!(events.next().await.unwrap().unwrap(), changed(Some(5)));

    let mut entries = numbers.list("order/");
    assert_eq!(
        entries.next().await.unwrap().unwrap(),
        ("order/1".into(), 5)
    );
    assert!(entries.next().await.is_none());

    assert_eq!(
        numbers.delete_prefix("").await.unwrap_err().code(),
        Code::InvalidArgument
    );
    assert_eq!(numbers.delete_prefix("order/").await.unwrap(), 1);
    let deletion = async { while events.next().await.unwrap().unwrap() != changed(None) {} };
    tokio::time::timeout(HANG, deletion).await.unwrap();
}

async fn streams_do_not_block_other_calls(client: &Client) {
    let mut watches = Vec::new();
    for _ in 0..101 {
        let mut events = client.watch("default").key("watched").events();
        let first = tokio::time::timeout(HANG, events.next()).await.unwrap();
        assert_eq!(first.unwrap().unwrap(), WatchEvent::Synced);
        watches.push(events);
    }
    client.put("default", "watched", "1").await.unwrap();
    client
        .pipeline()
        .put("default", "watched", "2")
        .await
        .unwrap();
}

async fn defaults_spare_linearizable_buckets(server: &TestServer) {
    let one = ConsistencyLevel::One;
    let client = builder(server)
        .read_options(ReadOptions::new().consistency(one))
        .write_options(
            WriteOptions::new()
                .consistency(one)
                .durability(Durability::Buffered),
        )
        .connect()
        .await
        .unwrap();
    let numbers = client.bucket::<u32>("exact");
    numbers.put("n", &1).await.unwrap();
    assert_eq!(numbers.update("n", |n| n.unwrap() + 1).await.unwrap(), 2);
    client.touch("exact", "n", Expiry::Never).await.unwrap();
    client.pipeline().put("exact", "n", "3").await.unwrap();
    assert_eq!(
        client
            .session()
            .get("exact", "n")
            .await
            .unwrap()
            .report()
            .achieved,
        ConsistencyLevel::Linearizable
    );
    assert_eq!(numbers.get_many(["n"]).await.unwrap(), [Some(3)]);
    assert_eq!(client.scan("exact").count().await.unwrap(), 1);
    numbers.delete("n").await.unwrap();

    let mixed = client.batch_write(["exact", "default"].map(|bucket| Put::of(bucket, "n", "4")));
    let levels = mixed
        .await
        .unwrap()
        .into_iter()
        .map(|put| put.unwrap().report.achieved);
    assert_eq!(
        levels.collect::<Vec<_>>(),
        [ConsistencyLevel::Linearizable, one]
    );
    let error = client.get("exact", "n").consistency(one).await.unwrap_err();
    assert_eq!(error.code(), Code::InvalidArgument);
}

async fn racing_updates_keep_the_expiry(client: &Client) {
    let numbers = client
        .bucket::<u32>("default")
        .resolver(|all| all.iter().sum());
    numbers.update("cart", |_| 1).ttl(HOUR).await.unwrap();
    let before = expire_time(client, "cart").await;
    assert!(before.is_some());
    let updated = numbers.update("cart", |_| {
        // Another update replaces the value between this update's read and its write.
        let racing = numbers.update("cart", |_| 2).into_future();
        tokio::task::block_in_place(|| Handle::current().block_on(racing)).unwrap();
        3
    });
    assert_eq!(updated.await.unwrap(), 5);
    assert_eq!(expire_time(client, "cart").await, before);
}

async fn the_clock_expires_keys(server: &TestServer) {
    let numbers = server.client().bucket::<u32>("tuned");
    assert_eq!(numbers.update("new", |_| 1).await.unwrap(), 1);
    numbers.put("long", &2).ttl(HOUR * 3).await.unwrap();
    server.advance_clock(HOUR * 2).await.unwrap();
    assert_eq!(
        numbers.get_many(["new", "long"]).await.unwrap(),
        [None, Some(2)]
    );
}

#[tokio::test]
async fn a_server_that_cannot_start_says_why() {
    let missing = Command::new("./no-such-program");
    let error = TestServer::start_with(missing).await.unwrap_err();
    assert!(error.message().contains("KINDRED_BIN"), "{error}");
    let mut failing = Command::new("sh");
    failing.args(["-c", "echo out of memory >&2"]);
    let error = TestServer::start_with(failing).await.unwrap_err();
    assert!(error.message().ends_with("out of memory"), "{error}");
}

#[tokio::test]
async fn an_http_port_gets_a_hint() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            // The client may already have closed the connection.
            let _ = socket.read(&mut [0; 1024]);
            let _ = socket.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
        }
    });
    let builder = Client::builder([address]).timeout(HANG);
    let error = builder.connect().await.unwrap_err();
    assert!(error.message().contains("HTTP port"), "{error}");
}
