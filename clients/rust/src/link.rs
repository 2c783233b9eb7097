//! Tells the consumer of a stream while it is disconnected.

use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use crate::Error;
use crate::batcher_stream::lock;

type Listener = Arc<dyn Fn(Option<&Error>) + Send + Sync>;

#[derive(Default)]
pub(crate) struct Link {
    disconnected_since: Mutex<Option<SystemTime>>,
    listener: Mutex<Option<Listener>>,
}

impl Link {
    pub(crate) fn disconnected_since(&self) -> Option<SystemTime> {
        *lock(&self.disconnected_since)
    }

    pub(crate) fn set_listener(&self, listener: impl Fn(Option<&Error>) + Send + Sync + 'static) {
        *lock(&self.listener) = Some(Arc::new(listener));
    }

    /// Records an interruption, or a message if there is no error.
    pub(crate) fn report(&self, error: Option<&Error>) {
        let mut since = lock(&self.disconnected_since);
        if since.is_some() != error.is_some() {
            *since = error.map(|_| SystemTime::now());
            drop(since);
            let listener = lock(&self.listener).clone();
            listener.inspect(|listener| listener(error));
        }
    }
}
