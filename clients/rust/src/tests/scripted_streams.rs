//! Scripted responses to scans and watches.

use std::sync::{Arc, Mutex};

use tokio_stream::{StreamExt as _, iter, pending};
use tonic::{Response, Status};

use super::node::Responses;

type Script<Q, R> = Box<dyn Fn(&Q) -> Vec<Result<R, Status>> + Send + Sync>;

/// Serves the calls of one streaming method and records their requests.
pub(super) struct ScriptedStreams<Q, R> {
    script: Arc<Mutex<Option<Script<Q, R>>>>,
    requests: Arc<Mutex<Vec<Q>>>,
}

impl<Q, R> Clone for ScriptedStreams<Q, R> {
    fn clone(&self) -> Self {
        Self {
            script: Arc::clone(&self.script),
            requests: Arc::clone(&self.requests),
        }
    }
}

impl<Q, R> Default for ScriptedStreams<Q, R> {
    fn default() -> Self {
        Self {
            script: Arc::default(),
            requests: Arc::default(),
        }
    }
}

impl<Q: Clone + Send + 'static, R: Send + 'static> ScriptedStreams<Q, R> {
    /// Sets the script for later calls. Each stream stays open after its last message.
    pub(super) fn set_script(
        &self,
        script: impl Fn(&Q) -> Vec<Result<R, Status>> + Send + Sync + 'static,
    ) {
        *self.script.lock().unwrap() = Some(Box::new(script));
    }

    pub(super) fn requests(&self) -> Vec<Q> {
        self.requests.lock().unwrap().clone()
    }

    /// Returns a number that grows by one for each open stream.
    pub(super) fn holders(&self) -> usize {
        Arc::strong_count(&self.requests)
    }

    pub(super) fn serve(&self, request: Q) -> Response<Responses<R>> {
        let script = self.script.lock().unwrap();
        let messages = script.as_ref().expect("the test must set a script")(&request);
        self.requests.lock().unwrap().push(request);
        let held = Arc::clone(&self.requests);
        let stream = iter(messages).chain(pending()).map(move |message| {
            let _held = &held;
            message
        });
        Response::new(Box::pin(stream))
    }
}
