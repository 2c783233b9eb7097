//! Increments an exact counter in a loop until stopped. One runner message per addition would cost more than the
//! addition itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use kindred_client::{Client, Counter, Outcome};
use serde_json::{Value as Json, json};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use crate::json::{Failure, bytes, text};
use crate::operations::Result;

pub(crate) struct Adder {
    sums: Arc<Sums>,
    adding: Mutex<JoinSet<()>>,
}

#[derive(Default)]
struct Sums {
    acknowledged: AtomicU64,
    unknown: AtomicU64,
    is_over: AtomicBool,
}

impl Adder {
    pub(crate) fn begin(client: &Client, request: &Json) -> Result<Self> {
        let counter = client.counter(text(request, "bucket"), bytes(request, "key")?);
        let counter = counter.exact();
        let sums = Arc::new(Sums::default());
        let in_progress = request["inProgress"].as_u64();
        let in_progress =
            in_progress.ok_or_else(|| Failure::Unknown("inProgress is missing".to_owned()))?;
        let adding =
            (0..in_progress).map(|_| add_until_stopped(counter.clone(), Arc::clone(&sums)));
        let adding = Mutex::new(adding.collect());
        Ok(Self { sums, adding })
    }

    /// Stops adding, waits for the in-flight additions, and returns the totals.
    pub(crate) async fn end(&self) -> Result {
        self.sums.is_over.store(true, Ordering::Relaxed);
        while self.adding.lock().await.join_next().await.is_some() {}
        Ok(json!({
            "acknowledged": self.sums.acknowledged.load(Ordering::Relaxed).to_string(),
            "unknown": self.sums.unknown.load(Ordering::Relaxed).to_string(),
        }))
    }
}

async fn add_until_stopped(counter: Counter, sums: Arc<Sums>) {
    while !sums.is_over.load(Ordering::Relaxed) {
        // An error without an outcome means that the addition counts and only reading the value failed.
        match counter.add(1).await.map_err(|error| error.outcome()) {
            Ok(_) | Err(None) => sums.acknowledged.fetch_add(1, Ordering::Relaxed),
            Err(Some(Outcome::Unknown)) => sums.unknown.fetch_add(1, Ordering::Relaxed),
            Err(Some(_)) => 0,
        };
    }
}
