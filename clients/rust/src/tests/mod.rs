//! Tests of the client against scripted fake nodes.

mod batching;
mod data_types;
mod delete_range;
mod ejection_policy;
mod groups;
mod linearizable;
mod listed_routing;
mod node;
mod operations;
mod regions;
mod retries;
mod runtimes;
mod scan_and_watch;
mod scripted_streams;
mod streams;
mod topology;
mod trace_context;

use std::time::Duration;

use bytes::Bytes;

use crate::proto::operation::Op;
use crate::proto::operation_result::Result as OpResult;
use crate::proto::{self, get_response};
use crate::{Client, ClientBuilder};
use node::Node;

/// Tests that wait for the timeout to expire use this value. It leaves a busy machine time to send a request first.
const SHORT_TIMEOUT: Duration = Duration::from_secs(3);

fn client_of(nodes: &[&Node]) -> ClientBuilder {
    Client::builder(nodes.iter().map(|node| node.address.clone()))
}

fn found(data: &'static str) -> OpResult {
    OpResult::Get(proto::GetResponse {
        state: get_response::State::Found.into(),
        versions: vec![version(data, 1)],
        context: Bytes::from_static(b"found"),
        ..proto::GetResponse::default()
    })
}

fn conflict(data: &[&'static str]) -> OpResult {
    let versions = (1..)
        .zip(data)
        .map(|(replica, data)| version(data, replica));
    OpResult::Get(proto::GetResponse {
        state: get_response::State::Conflict.into(),
        versions: versions.collect(),
        context: Bytes::from_static(b"conflict"),
        ..proto::GetResponse::default()
    })
}

fn version(data: &'static str, replica: u64) -> proto::Version {
    proto::Version {
        body: Some(proto::version::Body::Value(proto::Value {
            data: Bytes::from_static(data.as_bytes()),
            ..proto::Value::default()
        })),
        dot: Some(proto::Dot {
            replica,
            epoch: 1,
            counter: 1,
        }),
        ..proto::Version::default()
    }
}

fn stored(versions_held: u32) -> OpResult {
    OpResult::Put(proto::PutResponse {
        context: Bytes::from_static(b"stored"),
        versions_held,
        ..proto::PutResponse::default()
    })
}

/// Returns the request ID of a write. Panics if it has none.
fn request_id(operation: &Op) -> Bytes {
    let options = match operation {
        Op::Put(put) => &put.options,
        Op::Delete(delete) => &delete.options,
        Op::Touch(touch) => &touch.options,
        Op::Update(update) => &update.options,
        Op::Transact(transaction) => &transaction.options,
        Op::Get(_) => panic!("a read has no request ID"),
    };
    let id = options.as_ref().unwrap().request_id.clone();
    assert_eq!(id.len(), 16);
    id
}
