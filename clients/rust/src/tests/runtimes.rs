//! A client that several runtimes share.

use tokio::runtime::{Builder, Runtime};

use super::node::{Node, Reply};
use super::{client_of, stored};
use crate::{Client, Pipeline};

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

fn write_in(runtime: &Runtime, client: &Client, pipeline: &Pipeline) {
    runtime.block_on(async {
        client.put("default", "key", "").await.unwrap();
        pipeline.put("default", "key", "").await.unwrap();
    });
}

#[test]
fn works_while_the_first_runtime_is_idle_and_after_it_has_ended() {
    let serving = Runtime::new().unwrap();
    let node = serving.block_on(Node::start(|_| Reply::Success(stored(1))));
    let first = runtime();
    let client = first.block_on(client_of(&[&node]).connect()).unwrap();
    let pipeline = client.pipeline();
    write_in(&first, &client, &pipeline);
    write_in(&runtime(), &client, &pipeline);
    write_in(&first, &client, &pipeline);

    let ended = std::sync::Arc::downgrade(&first.block_on(async { client.inner.endpoints() }));
    drop(first);
    write_in(&runtime(), &client, &pipeline);
    assert_eq!(node.received().len(), 8);
    assert!(ended.upgrade().is_none());
    assert_eq!(client.discovery_problem(), None);
}
