//! Scans and watches that the runner starts and then reads on demand.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64_URL;
use kindred_client::{
    Client, Entry, Error, KeyState, Row, Scan, ScanResults, Watch, WatchEvent, WatchEvents,
};
use serde_json::{Value as Json, json};
use tokio::sync::Mutex as AsyncMutex;
use tokio::task::JoinSet;

use crate::json::{self, Failure, text};
use crate::operations::Result;

/// The open scans and watches, by the name that the runner assigned.
#[derive(Default)]
pub(crate) struct Iterations {
    named: Mutex<HashMap<String, Arc<AsyncMutex<Iteration>>>>,
    /// The watches that stay open until their client closes, by the client's name.
    held: Mutex<HashMap<String, Vec<WatchEvents>>>,
    /// Whether each watch is connected, as it last reported.
    connected: Arc<Mutex<HashMap<String, bool>>>,
}

impl Iterations {
    pub(crate) async fn execute(&self, op: &str, client: Result<Client>, request: &Json) -> Result {
        let name = request["scan"]
            .as_str()
            .unwrap_or_else(|| text(request, "watch"));
        match op {
            "count" => {
                let count = scan(&client?, request)?.count().await?;
                return Ok(json!({ "count": count.to_string() }));
            }
            "groups" => {
                let (mut listed, mut groups) =
                    (client?.groups(text(request, "bucket")), Vec::new());
                while let Some(group) = listed.next().await {
                    groups.push(group?);
                }
                return Ok(json!({ "groups": groups }));
            }
            "connected" => {
                let connected = self.connected.lock().expect("not poisoned");
                return Ok(json!({ "connected": connected.get(name) }));
            }
            "take" => {
                let found = self.all().get(name).cloned();
                let missing = || Failure::Unknown(format!("unknown scan or watch {name:?}"));
                return found.ok_or_else(missing)?.lock().await.take(request).await;
            }
            "leave" => drop(self.all().remove(name)),
            _ => {
                let (connected, own) = (Arc::clone(&self.connected), name.to_owned());
                let report = move |error: Option<&Error>| {
                    connected
                        .lock()
                        .expect("not poisoned")
                        .insert(own.clone(), error.is_none());
                };
                report(None);
                let begun = Arc::new(AsyncMutex::new(Iteration::begin(
                    &client?, request, report,
                )?));
                self.all().insert(name.to_owned(), begun);
            }
        }
        Ok(json!({}))
    }

    /// Opens `count` watches, and returns when all of them have started.
    pub(crate) async fn hold(&self, client: &Client, request: &Json) -> Result {
        let mut starting = JoinSet::new();
        let prefix = json::bytes(request, "prefix")?;
        for number in 0..request["count"].as_u64().unwrap_or_default() {
            let key = [&prefix, number.to_string().as_bytes()].concat();
            let mut events = client.watch(text(request, "bucket")).key(key).events();
            starting.spawn(async move { events.next().await.transpose().map(|_| events) });
        }
        let started = starting.join_all().await;
        let mut held = self.held.lock().expect("not poisoned");
        let held = held.entry(text(request, "client").to_owned()).or_default();
        for events in started {
            held.push(events?);
        }
        Ok(json!({}))
    }

    /// Drops all scans and watches, which would otherwise keep their client's connections open.
    pub(crate) fn end(&self, client: &str) {
        self.held.lock().expect("not poisoned").remove(client);
        self.all().clear();
    }

    fn all(&self) -> MutexGuard<'_, HashMap<String, Arc<AsyncMutex<Iteration>>>> {
        self.named.lock().expect("not poisoned")
    }
}

/// A scan or watch, and the items that it has returned so far.
struct Iteration {
    source: Source,
    given: Vec<Json>,
}

enum Source {
    Keys(ScanResults<Row>),
    Entries(ScanResults<Entry>),
    Events(WatchEvents),
}

impl Iteration {
    fn begin(
        client: &Client,
        request: &Json,
        report: impl Fn(Option<&Error>) + Send + Sync + 'static,
    ) -> Result<Self> {
        let source = if text(request, "op") == "watch" {
            Source::Events(
                watch(client, request)?
                    .events()
                    .on_connection_change(report),
            )
        } else if request["values"] == true {
            Source::Entries(scan(client, request)?.entries())
        } else if let Some(delimiter) = request["delimiter"].as_str() {
            Source::Keys(scan(client, request)?.children(delimiter))
        } else {
            Source::Keys(scan(client, request)?.rows())
        };
        Ok(Self {
            source,
            given: Vec::new(),
        })
    }

    /// Waits for `count` more items, or for the end of the stream if the request has no count.
    async fn take(&mut self, request: &Json) -> Result {
        let count = request["count"].as_u64().unwrap_or(u64::MAX);
        let mut is_done = false;
        for _ in 0..count {
            let Some(item) = self.next().await else {
                is_done = true;
                break;
            };
            self.given.push(item?);
        }
        let token = match &self.source {
            Source::Keys(keys) => keys.resume_token(),
            Source::Entries(entries) => entries.resume_token(),
            Source::Events(events) => events.resume_token(),
        };
        Ok(json!({
            "items": self.given,
            "isDone": is_done,
            "resumeToken": BASE64_URL.encode(token),
        }))
    }

    async fn next(&mut self) -> Option<std::result::Result<Json, Error>> {
        Some(match &mut self.source {
            Source::Keys(keys) => keys.next().await?.map(|row| {
                let json = if row.is_folder {
                    json!({ "folder": true })
                } else {
                    json!({})
                };
                with_key(json, &row.key, row.group.as_deref())
            }),
            Source::Entries(entries) => entries.next().await?.map(|entry| entry_json(&entry)),
            Source::Events(events) => events.next().await?.map(|event| match event {
                WatchEvent::Changed(entry) => {
                    let mut json = entry_json(&entry);
                    json["kind"] = "change".into();
                    json
                }
                WatchEvent::Gap => json!({ "kind": "gap" }),
                WatchEvent::Synced => json!({ "kind": "synced" }),
            }),
        })
    }
}

fn scan(client: &Client, request: &Json) -> Result<Scan> {
    let mut scan = client
        .scan(text(request, "bucket"))
        .prefix(json::bytes(request, "prefix")?)
        .start(json::bytes(request, "start")?)
        .end(json::bytes(request, "end")?)
        .limit(request["limit"].as_u64().unwrap_or_default())
        .resume(token(request)?);
    if request["ungrouped"] == true {
        scan = scan.ungrouped();
    }
    if request["reverse"] == true {
        scan = scan.reverse();
    }
    if request["read"].is_object() {
        scan = scan.options(json::read_options(&request["read"])?);
    }
    Ok(scan)
}

fn watch(client: &Client, request: &Json) -> Result<Watch> {
    let mut watch = client
        .watch(text(request, "bucket"))
        .prefix(json::bytes(request, "prefix")?)
        .start(json::bytes(request, "start")?)
        .end(json::bytes(request, "end")?)
        .resume(token(request)?);
    if request["ungrouped"] == true {
        watch = watch.ungrouped();
    }
    if request["key"].is_string() {
        watch = watch.key(json::bytes(request, "key")?);
    }
    if request["reportExpiry"] == true {
        watch = watch.report_expiry();
    }
    if request["includeCurrent"] == true {
        watch = watch.include_current();
    }
    Ok(watch)
}

pub(crate) fn token(request: &Json) -> Result<Vec<u8>> {
    BASE64_URL
        .decode(text(request, "resumeToken"))
        .map_err(|error| Failure::Invalid(format!("resumeToken: {error}")))
}

fn entry_json(entry: &Entry) -> Json {
    let json = match &entry.state {
        KeyState::Plain(result) => json::get_json(result),
        KeyState::Merged(_) => json!({ "state": "MERGED" }),
    };
    with_key(json, &entry.key, entry.group.as_deref())
}

fn with_key(mut json: Json, key: &[u8], group: Option<&str>) -> Json {
    json["key"] = json::base64(key);
    if let Some(group) = group {
        json["group"] = group.into();
    }
    json
}
