//! Scripted responses to scans and watches.

use std::sync::{Arc, Mutex};

use tokio_stream::{StreamExt as _, iter, pending};
use tonic::{Response, Status};

use super::node::Responses;

type Script<Q, R> = Box<dyn Fn(&Q) -> Vec<Result<R, Status>> + Send + Sync>;

/// Serves the calls of one streaming method and records their requests.
pub(super) struct StreamsTold<Q, R> {
    script: Arc<Mutex<Option<Script<Q, R>>>>,
    asked: Arc<Mutex<Vec<Q>>>,
}

impl<Q, R> Clone for StreamsTold<Q, R> {
    fn clone(&self) -> Self {
        Self {
            script: Arc::clone(&self.script),
            asked: Arc::clone(&self.asked),
        }
    }
}

impl<Q, R> Default for StreamsTold<Q, R> {
    fn default() -> Self {
        Self {
            script: Arc::default(),
            asked: Arc::default(),
        }
    }
}

impl<Q: Clone, R: Send + 'static> StreamsTold<Q, R> {
    /// Sets the script for later calls. Each stream stays open after its last message.
    pub(super) fn answer(
        &self,
        script: impl Fn(&Q) -> Vec<Result<R, Status>> + Send + Sync + 'static,
    ) {
        *self.script.lock().unwrap() = Some(Box::new(script));
    }

    pub(super) fn asked(&self) -> Vec<Q> {
        self.asked.lock().unwrap().clone()
    }

    pub(super) fn tell(&self, request: Q) -> Response<Responses<R>> {
        let script = self.script.lock().unwrap();
        let told = script.as_ref().expect("the test must set a script")(&request);
        self.asked.lock().unwrap().push(request);
        Response::new(Box::pin(iter(told).chain(pending())))
    }
}
