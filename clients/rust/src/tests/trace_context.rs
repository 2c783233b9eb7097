//! Tests of the trace context option.

use std::collections::HashMap;
use std::future::IntoFuture;
use std::sync::atomic::{AtomicU32, Ordering};

use tonic::Code;

use super::batching::{batching, node_with, start};
use super::client_of;
use super::node::{Node, Reply, failure};
use crate::ClientBuilder;
use crate::proto::{ErrorReason, WriteOutcome};

tokio::task_local!(static SPAN: (String, String));

fn headers(traceparent: String, tracestate: String) -> HashMap<String, String> {
    HashMap::from([
        ("traceparent".to_owned(), traceparent),
        ("tracestate".to_owned(), tracestate),
    ])
}

fn traced(node: &Node) -> ClientBuilder {
    client_of(&[node]).trace_context(|| {
        SPAN.try_with(|(parent, state)| headers(parent.clone(), state.clone()))
            .unwrap_or_default()
    })
}

async fn in_span<F: IntoFuture>(parent: &str, state: &str, operation: F) -> F::Output {
    let span = (parent.to_owned(), state.to_owned());
    SPAN.scope(span, operation.into_future()).await
}

fn describe(parent: Option<&str>, state: Option<&str>) -> String {
    format!("{} {}", parent.unwrap_or("-"), state.unwrap_or("-"))
}

/// Removes and returns the trace headers of the calls so far.
fn take_headers(node: &Node) -> Vec<String> {
    let mut calls = node.headers.lock().unwrap();
    let described = calls.drain(..).map(|call| {
        let value = |name| call.get(name).map(|value| value.to_str().unwrap());
        describe(value("traceparent"), value("tracestate"))
    });
    described.collect()
}

/// Removes and returns the trace fields of the operations on streams so far.
fn take_fields(node: &Node) -> Vec<String> {
    let mut pipelines = node.pipelines.lock().unwrap();
    let operations = pipelines.messages.drain(..).flatten();
    operations
        .map(|one| describe(one.traceparent.as_deref(), one.tracestate.as_deref()))
        .collect()
}

async fn node_that_fails_once() -> Node {
    node_with(|| {
        let reason = ErrorReason::NodeDraining;
        Reply::Fail(failure(Code::Unavailable, reason, WriteOutcome::NotApplied))
    })
    .await
}

#[tokio::test]
async fn calls_send_headers_even_from_spawned_tasks() {
    let node = node_that_fails_once().await;
    let client = traced(&node).connect().await.unwrap();
    _ = in_span("get", "a=1", client.get("default", "key"))
        .await
        .unwrap();
    let batch = client.batch_get([("default", "key")]);
    in_span("batch", "a=2", batch).await.unwrap();
    let counter = client.counter("default", "key");
    in_span("add", "a=3", counter.add(1)).await.unwrap();
    _ = client.get("default", "key").await.unwrap();
    assert_eq!(
        take_headers(&node),
        ["get a=1", "batch a=2", "add a=3", "- -"]
    );
}

#[tokio::test]
async fn batched_and_pipelined_operations_keep_their_own_contexts() {
    let node = node_that_fails_once().await;
    let (client, _held) = batching(&node, traced(&node)).await;
    take_fields(&node);
    let first = start(in_span("first", "a=1", client.get("default", "key"))).await;
    let second = start(in_span("second", "", client.get("default", "key"))).await;
    _ = (first.await.unwrap(), second.await.unwrap());
    assert_eq!(take_fields(&node), ["first a=1", "second -"]);

    let pipeline = client.pipeline();
    _ = in_span("retried", "a=2", pipeline.get("default", "odd"))
        .await
        .unwrap();
    assert_eq!(take_fields(&node), ["retried a=2", "retried a=2"]);
    assert!(take_headers(&node).iter().all(|call| call == "- -"));
}

#[tokio::test]
async fn a_retry_sends_the_same_context() {
    let node = node_that_fails_once().await;
    let calls = AtomicU32::new(0);
    let source = move || {
        headers(
            calls.fetch_add(1, Ordering::Relaxed).to_string(),
            String::new(),
        )
    };
    let builder = client_of(&[&node]).trace_context(source);
    let client = builder.connect().await.unwrap();
    client.put("default", "odd", "value").await.unwrap();
    assert_eq!(take_headers(&node), ["0 -", "0 -"]);
}

#[tokio::test]
async fn values_that_cannot_be_sent_are_dropped() {
    let node = node_that_fails_once().await;
    let client = traced(&node).connect().await.unwrap();
    for invalid in ["", "a\nb", "é", &"x".repeat(513)] {
        _ = in_span(invalid, "a=1", client.get("default", "key"))
            .await
            .unwrap();
        _ = in_span("valid", invalid, client.get("default", "key"))
            .await
            .unwrap();
        assert_eq!(take_headers(&node), ["- -", "valid -"]);
    }
}
