//! The test program that clients/conformance drives. It reads one JSON request per line from stdin, and writes one JSON
//! response per line to stdout. Responses can come in any order and are matched by ID. It exits when stdin closes.

mod adding;
mod connect;
mod history;
mod iterations;
mod json;
mod linearizable;
mod merge;
mod mirrors;
mod operations;
mod tls;
mod transactions;
mod typed;
mod update;

use std::collections::HashMap;
use std::io::{BufRead as _, Write as _};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value as Json, json};
use tokio::sync::Notify;

use crate::json::Failure;
use crate::operations::Testee;

/// The cancellation signal of each in-flight request, by ID.
type InFlight = Arc<Mutex<HashMap<u64, Arc<Notify>>>>;

/// Writes the client's warnings to standard error.
struct Warnings;

impl log::Log for Warnings {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        eprintln!("{}", record.args());
    }

    fn flush(&self) {}
}

#[tokio::main]
async fn main() {
    if log::set_logger(&Warnings).is_ok() {
        log::set_max_level(log::LevelFilter::Warn);
    }
    let (lines, mut requests) = tokio::sync::mpsc::unbounded_channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if lines.send(line).is_err() {
                return;
            }
        }
    });
    let testee = Arc::new(Testee::default());
    let in_flight = InFlight::default();
    while let Some(line) = requests.recv().await {
        let request: Json = match serde_json::from_str(&line) {
            Ok(request) => request,
            Err(error) => {
                respond(&Json::Null, Err(Failure::Unknown(error.to_string())));
                continue;
            }
        };
        start(&testee, &in_flight, request);
    }
}

/// Starts a request. Requests that later ones depend on (clients, sessions, pipelines and cancellations) finish before
/// this function returns.
fn start(testee: &Arc<Testee>, in_flight: &InFlight, request: Json) {
    let id = request["id"].clone();
    if request["op"] == "cancel" {
        let of = request["of"].as_u64().unwrap_or_default();
        if let Some(cancel) = in_flight.lock().expect("not poisoned").get(&of) {
            cancel.notify_one();
        }
        return respond(&id, Ok(json!({})));
    }
    if let Some(done) = testee.set_up(&request) {
        return respond(&id, done);
    }
    let number = id.as_u64().unwrap_or_default();
    let cancel = Arc::new(Notify::new());
    in_flight
        .lock()
        .expect("not poisoned")
        .insert(number, Arc::clone(&cancel));
    let testee = Arc::clone(testee);
    let in_flight = Arc::clone(in_flight);
    tokio::spawn(async move {
        let after = request["cancelAfterMs"].as_u64();
        let result = tokio::select! {
            result = testee.execute(&request) => result,
            // Dropping the future cancels the operation.
            () = cancel.notified() => Err(Failure::cancelled(&request)),
            () = elapse(after) => Err(Failure::cancelled(&request)),
        };
        in_flight.lock().expect("not poisoned").remove(&number);
        respond(&id, result);
    });
}

async fn elapse(ms: Option<u64>) {
    match ms {
        Some(ms) => tokio::time::sleep(Duration::from_millis(ms)).await,
        None => std::future::pending().await,
    }
}

fn respond(id: &Json, result: Result<Json, Failure>) {
    let line = match result {
        Ok(ok) => json!({ "id": id, "ok": ok }),
        Err(failure) => json!({ "id": id, "error": failure.to_json() }),
    };
    let mut output = std::io::stdout().lock();
    // The runner may have exited.
    let _ = writeln!(output, "{line}").and_then(|()| output.flush());
}
