//! Passes the caller's W3C trace context to the server, in headers or in the fields of a pipeline operation.

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;

use tonic::metadata::MetadataValue;

use crate::client::Inner;
use crate::proto::Operation;

/// The W3C format doesn't require longer values to be forwarded.
const VALUE_BYTES_MAX: usize = 512;

/// Returns the headers of the caller's trace context.
pub(crate) type TraceSource = Arc<dyn Fn() -> HashMap<String, String> + Send + Sync>;

tokio::task_local! {
    /// The trace context of the caller that a spawned task is working for.
    static INHERITED: Trace;
}

/// The trace context of one operation, which may be empty.
#[derive(Clone, Default)]
pub(crate) struct Trace(Option<Arc<Values>>);

struct Values {
    traceparent: String,
    tracestate: Option<String>,
}

impl Trace {
    /// Drops the values that can't be sent, so that a malformed context from an upstream caller can't fail a call.
    fn of(mut headers: HashMap<String, String>) -> Self {
        let mut take = |name| {
            headers.remove(name).filter(|value| {
                (1..=VALUE_BYTES_MAX).contains(&value.len())
                    && value.bytes().all(|byte| matches!(byte, b' '..=b'~'))
            })
        };
        Self(take("traceparent").map(|traceparent| {
            Arc::new(Values {
                traceparent,
                tracestate: take("tracestate"),
            })
        }))
    }

    /// Returns a request that has the context in its headers.
    pub(crate) fn request<M>(&self, message: M) -> tonic::Request<M> {
        let mut request = tonic::Request::new(message);
        if let Some(values) = &self.0 {
            for (name, value) in [
                ("traceparent", Some(&values.traceparent)),
                ("tracestate", values.tracestate.as_ref()),
            ] {
                // Printable ASCII is always a valid header value.
                if let Some(Ok(value)) = value.map(MetadataValue::try_from) {
                    request.metadata_mut().insert(name, value);
                }
            }
        }
        request
    }

    /// Returns an operation whose only fields are those of the context.
    pub(crate) fn operation(&self) -> Operation {
        let values = self.0.as_ref();
        Operation {
            traceparent: values.map(|values| values.traceparent.clone()),
            tracestate: values.and_then(|values| values.tracestate.clone()),
            ..Operation::default()
        }
    }

    /// Returns an upper bound on the bytes that the context adds to an operation.
    pub(crate) fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |values| {
            values.traceparent.len() + values.tracestate.as_ref().map_or(0, String::len) + 6
        })
    }

    /// Runs the operations of `work` in this context. A spawned task doesn't otherwise see its caller's context.
    pub(crate) async fn scope<F: Future>(self, work: F) -> F::Output {
        match self.0 {
            Some(_) => INHERITED.scope(self, work).await,
            None => work.await,
        }
    }
}

impl Inner {
    /// Returns the trace context for an operation that starts now.
    pub(crate) fn trace(&self) -> Trace {
        let Some(source) = &self.trace_source else {
            return Trace::default();
        };
        INHERITED
            .try_with(Trace::clone)
            .unwrap_or_else(|_| Trace::of(source()))
    }
}
