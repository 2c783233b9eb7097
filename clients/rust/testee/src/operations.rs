//! Implements the operations of the conformance protocol with the client.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use kindred_client::{
    Client, Delete, Error, Expiry, Get, Lock, Mutation, Outcome, Pipeline, Placement, Put, Session,
    Stateless, Target, Touch, Value, WriteOutcome,
};
use serde_json::{Value as Json, json};
use tokio::task::JoinSet;

use crate::adding::Adder;
use crate::iterations::Iterations;
use crate::json::{self, Failure, bytes, text};
use crate::mirrors::Recorded;
use crate::{connect, history, linearizable, merge, transactions, typed, update};

pub(crate) type Result<T = Json> = std::result::Result<T, Failure>;

/// The clients, sessions, pipelines and locks that requests refer to by name.
#[derive(Default)]
pub(crate) struct Testee {
    clients: Mutex<HashMap<String, Open>>,
    sessions: Mutex<HashMap<String, Session>>,
    pipelines: Mutex<HashMap<String, Pipeline>>,
    locks: Mutex<HashMap<String, Arc<Lock>>>,
    adders: Mutex<HashMap<String, Arc<Adder>>>,
    mirrors: Mutex<HashMap<String, Arc<Recorded>>>,
    iterations: Iterations,
}

#[derive(Clone)]
struct Open {
    client: Client,
    in_flight: Option<usize>,
}

impl Testee {
    /// Runs a request that later requests depend on. Returns `None` for any other request.
    pub(crate) fn set_up(&self, request: &Json) -> Option<Result> {
        match text(request, "op") {
            "hello" => Some(Ok(json!({
                "language": "rust",
                "version": env!("CARGO_PKG_VERSION"),
                "features": [],
            }))),
            "connect" => Some(self.connect(request)),
            "close" => {
                self.close(request);
                Some(Ok(json!({})))
            }
            "session" => Some(self.open_session(request)),
            "pipeline" => Some(self.open_pipeline(request)),
            _ => None,
        }
    }

    pub(crate) async fn execute(&self, request: &Json) -> Result {
        match text(request, "op") {
            "get" | "put" | "delete" | "touch" | "update" => self.on_one_key(request).await,
            "compareAndSet" | "compareAndDelete" => {
                linearizable::compare(&self.client(request)?, request).await
            }
            "lock" => {
                let lock = linearizable::lock(&self.client(request)?, request).await?;
                let token = lock.token().to_string();
                name(&self.locks, request, "lock", Arc::new(lock));
                Ok(json!({ "token": token }))
            }
            "unlock" | "held" | "lost" | "attach" => {
                linearizable::on_lock(&*find(&self.locks, request, "lock")?, request).await
            }
            "transact" => {
                let lock = find(&self.locks, request, "lock").ok();
                transactions::transact(&self.client(request)?, lock.as_deref(), request).await
            }
            "getTogether" => transactions::get_together(&self.client(request)?, request).await,
            "beginAdding" => {
                let adder = Adder::begin(&self.client(request)?, request)?;
                name(&self.adders, request, "adder", Arc::new(adder));
                Ok(json!({}))
            }
            "endAdding" => find(&self.adders, request, "adder")?.end().await,
            "merge" => merge::merge(&self.client(request)?, request).await,
            "typed" => typed::execute(&self.client(request)?, request).await,
            "ensureBucket" => typed::ensure_bucket(&self.client(request)?, request).await,
            "holdWatches" => self.iterations.hold(&self.client(request)?, request).await,
            "batchGet" => self.batch_get(request).await,
            "batchWrite" => self.batch_write(request).await,
            "writeOutcome" => self.write_outcome(request).await,
            "placement" => self.placement(request).await,
            "discovery" => {
                let problem = self.client(request)?.discovery_problem();
                Ok(json!({ "problem": problem.unwrap_or_default() }))
            }
            "deletePrefix" | "deleteRange" => delete_range(&self.client(request)?, request).await,
            "history" => history::history(&self.client(request)?, request).await,
            "revert" => history::revert(&self.client(request)?, request).await,
            "revertPrefix" => history::revert_prefix(&self.client(request)?, request).await,
            "burst" => burst(&self.client(request)?, request).await,
            "mirror" => {
                let mirror = Recorded::load(&self.client(request)?, request).await?;
                name(&self.mirrors, request, "mirror", Arc::new(mirror));
                Ok(json!({}))
            }
            "mirrored" => find(&self.mirrors, request, "mirror")?.read(request),
            "leave" if request["mirror"].is_string() => {
                self.mirrors
                    .lock()
                    .expect("not poisoned")
                    .remove(text(request, "mirror"));
                Ok(json!({}))
            }
            op @ ("scan" | "watch" | "count" | "groups" | "connected" | "take" | "leave") => {
                self.iterations
                    .execute(op, self.client(request), request)
                    .await
            }
            "pipelined" => self.pipelined(request).await,
            "closePipeline" => self.close_pipeline(request).await,
            op => Err(Failure::Unknown(format!("unknown operation {op}"))),
        }
    }

    fn connect(&self, request: &Json) -> Result {
        let open = Open {
            client: connect::client(request)?,
            in_flight: in_flight(request),
        };
        name(&self.clients, request, "client", open);
        Ok(json!({}))
    }

    fn close(&self, request: &Json) {
        let name = text(request, "client");
        self.clients.lock().expect("not poisoned").remove(name);
        self.mirrors.lock().expect("not poisoned").clear();
        self.iterations.end(name);
    }

    fn open_session(&self, request: &Json) -> Result {
        let session = self.client(request)?.session();
        name(&self.sessions, request, "session", session);
        Ok(json!({}))
    }

    fn open_pipeline(&self, request: &Json) -> Result {
        let open = find(&self.clients, request, "client")?;
        let pipeline = match in_flight(request).or(open.in_flight) {
            Some(count) => open.client.pipeline_with_in_flight(count),
            None => open.client.pipeline(),
        };
        name(&self.pipelines, request, "pipeline", pipeline);
        Ok(json!({}))
    }

    async fn on_one_key(&self, request: &Json) -> Result {
        let op = text(request, "op");
        let bucket = text(request, "bucket");
        let key = bytes(request, "key")?;
        if request["session"].is_string() {
            let session = find(&self.sessions, request, "session")?;
            return match op {
                "get" => finish_get(session.get(bucket, key), request).await,
                "put" => finish_put(session.put(bucket, key, value(request)?), request).await,
                "delete" => finish_delete(session.delete(bucket, key), request).await,
                "touch" => {
                    finish_touch(session.touch(bucket, key, expiry(request)?), request).await
                }
                _ => {
                    let update = session.update(bucket, key, update::change(request)?);
                    update::execute(update, request).await
                }
            };
        }
        let client = self.client(request)?;
        match op {
            "update" => {
                let update = client.update(bucket, key, update::change(request)?);
                update::execute(update, request).await
            }
            _ => stateless(&client, op, request).await,
        }
    }

    async fn batch_get(&self, request: &Json) -> Result {
        let batch = self
            .client(request)?
            .batch_get(keys(request)?)
            .options(json::read_options(&request["read"])?);
        Ok(items_json(batch.await?, json::get_json))
    }

    async fn batch_write(&self, request: &Json) -> Result {
        let mutations = request["mutations"].as_array().into_iter().flatten();
        let batch = self
            .client(request)?
            .batch_write(mutations.map(mutation).collect::<Result<Vec<_>>>()?)
            .options(json::write_options(&request["write"])?);
        Ok(items_json(batch.await?, json::put_json))
    }

    async fn write_outcome(&self, request: &Json) -> Result {
        let id = json::request_id(request)?
            .ok_or_else(|| Failure::Invalid("a request ID is required".to_owned()))?;
        let options = json::read_options(&request["read"])?;
        let outcome = self
            .client(request)?
            .write_outcome(text(request, "bucket"), bytes(request, "key")?, id, options)
            .await?;
        Ok(match outcome {
            WriteOutcome::Applied { dot, context } => json!({
                "outcome": "APPLIED",
                "dot": json::dot_json(dot),
                "context": json::context_json(&context),
            }),
            WriteOutcome::NotSeen { context } => json!({
                "outcome": "NOT_SEEN",
                "context": json::context_json(&context),
            }),
        })
    }

    async fn placement(&self, request: &Json) -> Result {
        let client = self.client(request)?;
        let mut homes = Vec::new();
        let mut tokens = Vec::new();
        for (bucket, key) in keys(request)? {
            let token = Placement::token(&bucket, &key);
            let placement = client.placement(&bucket).await?;
            homes.push(placement.homes(token).collect());
            tokens.push(format!("{token:016x}"));
        }
        let homes: Vec<Json> = homes;
        Ok(json!({ "homes": homes, "tokens": tokens }))
    }

    async fn pipelined(&self, request: &Json) -> Result {
        let pipeline = find(&self.pipelines, request, "pipeline")?;
        let mut running = JoinSet::new();
        let operations = request["operations"].as_array().cloned();
        for (index, operation) in operations.into_iter().flatten().enumerate() {
            let pipeline = pipeline.clone();
            running.spawn(async move {
                let (op, fields) = only_field(&operation);
                (index, stateless(&pipeline, op, fields).await)
            });
        }
        let mut results = running.join_all().await;
        results.sort_by_key(|(index, _)| *index);
        let results = results.into_iter().map(|(_, result)| result_json(result));
        Ok(json!({ "results": results.collect::<Vec<_>>() }))
    }

    async fn close_pipeline(&self, request: &Json) -> Result {
        find(&self.pipelines, request, "pipeline")?.close().await;
        Ok(json!({}))
    }

    fn client(&self, request: &Json) -> Result<Client> {
        Ok(find(&self.clients, request, "client")?.client)
    }
}

async fn delete_range(client: &Client, request: &Json) -> Result {
    let bucket = text(request, "bucket");
    if request["all"] == true {
        let deleted = typed::bucket(client, request).delete_all().await?;
        return Ok(json!({ "deleted": deleted, "skipped": 0 }));
    }
    let result = if request["op"] == "deletePrefix" {
        client
            .delete_prefix(bucket, bytes(request, "prefix")?)
            .await?
    } else {
        client
            .delete_range(bucket, bytes(request, "start")?, bytes(request, "end")?)
            .await?
    };
    Ok(json!({ "deleted": result.deleted, "skipped": result.skipped }))
}

async fn burst(client: &Client, request: &Json) -> Result {
    let size = request["valueBytes"]
        .as_u64()
        .and_then(|size| size.try_into().ok());
    let value = Value::from(vec![b'x'; size.unwrap_or_default()]);
    let (prefix, mut puts) = (bytes(request, "prefix")?, JoinSet::new());
    for number in 0..request["count"].as_u64().unwrap_or_default() {
        let key = [&prefix, number.to_string().as_bytes()].concat();
        puts.spawn(
            client
                .put(text(request, "bucket"), key, value.clone())
                .into_future(),
        );
    }
    let results = puts.join_all().await;
    let count = |outcome| {
        results
            .iter()
            .filter(|one| one.as_ref().err().and_then(Error::outcome) == outcome)
            .count()
    };
    Ok(json!({
        "succeeded": count(None),
        "notApplied": count(Some(Outcome::NotApplied)),
        "unknown": count(Some(Outcome::Unknown)),
    }))
}

// ---- Named objects ------------------------------------------------------------------------

fn find<T: Clone>(among: &Mutex<HashMap<String, T>>, request: &Json, kind: &str) -> Result<T> {
    let name = text(request, kind);
    let found = among.lock().expect("not poisoned").get(name).cloned();
    found.ok_or_else(|| Failure::Unknown(format!("unknown {kind} {name:?}")))
}

fn name<T>(among: &Mutex<HashMap<String, T>>, request: &Json, kind: &str, one: T) {
    let name = text(request, kind).to_owned();
    among.lock().expect("not poisoned").insert(name, one);
}

fn in_flight(request: &Json) -> Option<usize> {
    request["inFlight"]
        .as_u64()
        .and_then(|count| usize::try_from(count).ok())
}

// ---- Operations on one key ----------------------------------------------------------------

/// The operations that clients and pipelines share.
trait KeyOperations: Stateless + Target {
    fn get(&self, bucket: &str, key: Vec<u8>) -> Get<Self>;
    fn put(&self, bucket: &str, key: Vec<u8>, value: Value) -> Put<Self>;
    fn delete(&self, bucket: &str, key: Vec<u8>) -> Delete<Self>;
    fn touch(&self, bucket: &str, key: Vec<u8>, expiry: Expiry) -> Touch<Self>;
}

macro_rules! key_operations {
    ($name:ident) => {
        impl KeyOperations for $name {
            fn get(&self, bucket: &str, key: Vec<u8>) -> Get<Self> {
                $name::get(self, bucket, key)
            }

            fn put(&self, bucket: &str, key: Vec<u8>, value: Value) -> Put<Self> {
                $name::put(self, bucket, key, value)
            }

            fn delete(&self, bucket: &str, key: Vec<u8>) -> Delete<Self> {
                $name::delete(self, bucket, key)
            }

            fn touch(&self, bucket: &str, key: Vec<u8>, expiry: Expiry) -> Touch<Self> {
                $name::touch(self, bucket, key, expiry)
            }
        }
    };
}

key_operations!(Client);
key_operations!(Pipeline);

async fn stateless<T: KeyOperations>(target: &T, op: &str, request: &Json) -> Result {
    let bucket = text(request, "bucket");
    let key = bytes(request, "key")?;
    match op {
        "get" => finish_get(target.get(bucket, key), request).await,
        "put" => {
            let put = target.put(bucket, key, value(request)?);
            finish_put(put_causality(put, request)?, request).await
        }
        "delete" => {
            let delete = target.delete(bucket, key);
            finish_delete(delete_causality(delete, request)?, request).await
        }
        "touch" => {
            let mut touch = target.touch(bucket, key, expiry(request)?);
            if let Some(context) = json::context(request, "context")? {
                touch = touch.context(&context);
            }
            finish_touch(touch, request).await
        }
        op => Err(Failure::Unknown(format!("unknown operation {op}"))),
    }
}

fn put_causality<T: Stateless>(put: Put<T>, request: &Json) -> Result<Put<T>> {
    if let Some(context) = json::context(request, "context")? {
        return Ok(put.context(&context));
    }
    Ok(match &request["blind"] {
        Json::Null => put,
        mode => put.blind(json::blind(mode)?),
    })
}

fn delete_causality<T: Stateless>(delete: Delete<T>, request: &Json) -> Result<Delete<T>> {
    if let Some(context) = json::context(request, "context")? {
        return Ok(delete.context(&context));
    }
    Ok(match &request["blind"] {
        Json::Null => delete,
        mode => delete.blind(json::blind(mode)?),
    })
}

fn put_arguments<T>(mut put: Put<T>, request: &Json) -> Result<Put<T>> {
    match json::expiry(request)? {
        Some(Expiry::After(ttl)) => put = put.ttl(ttl),
        Some(Expiry::At(time)) => put = put.expire_at(time),
        Some(Expiry::Never) | None => {}
    }
    if request["keepExpiry"] == true {
        put = put.keep_expiry();
    }
    if request["write"].is_object() {
        put = put.options(json::write_options(&request["write"])?);
    }
    Ok(put)
}

fn delete_arguments<T>(mut delete: Delete<T>, request: &Json) -> Result<Delete<T>> {
    if request["purge"] == true {
        delete = delete.purge();
    }
    Ok(match &request["write"] {
        Json::Null => delete,
        options => delete.options(json::write_options(options)?),
    })
}

async fn finish_get<T: Target>(get: Get<T>, request: &Json) -> Result {
    let get = match &request["read"] {
        Json::Null => get,
        options => get.options(json::read_options(options)?),
    };
    Ok(json::get_json(&get.await?))
}

async fn finish_put<T: Target>(mut put: Put<T>, request: &Json) -> Result {
    if request["returnPrevious"] == true {
        put = put.return_previous();
    }
    Ok(json::put_json(&put_arguments(put, request)?.await?))
}

async fn finish_delete<T: Target>(mut delete: Delete<T>, request: &Json) -> Result {
    if request["returnPrevious"] == true {
        delete = delete.return_previous();
    }
    Ok(json::put_json(&delete_arguments(delete, request)?.await?))
}

async fn finish_touch<T: Target>(mut touch: Touch<T>, request: &Json) -> Result {
    if request["returnValue"] == true {
        touch = touch.return_value();
    }
    let touch = match &request["write"] {
        Json::Null => touch,
        options => touch.options(json::write_options(options)?),
    };
    Ok(json::touch_json(&touch.await?))
}

fn value(request: &Json) -> Result<Value> {
    json::value(&request["value"])
}

fn expiry(request: &Json) -> Result<Expiry> {
    json::expiry(request)?.ok_or_else(|| Failure::Invalid("a touch needs an expiry".to_owned()))
}

// ---- Batches and pipelines ----------------------------------------------------------------

fn keys(request: &Json) -> Result<Vec<(String, Vec<u8>)>> {
    let keys = request["keys"].as_array().into_iter().flatten();
    keys.map(|key| Ok((text(key, "bucket").to_owned(), bytes(key, "key")?)))
        .collect()
}

fn mutation(json: &Json) -> Result<Mutation> {
    let (op, fields) = only_field(json);
    let bucket = text(fields, "bucket");
    let key = bytes(fields, "key")?;
    match op {
        "put" => {
            let put = put_causality(Put::of(bucket, key, value(fields)?), fields)?;
            Ok(put_arguments(put, fields)?.into())
        }
        "delete" => {
            let delete = delete_causality(Delete::of(bucket, key), fields)?;
            Ok(delete_arguments(delete, fields)?.into())
        }
        _ => Err(Failure::Unknown(format!("unknown mutation {op:?}"))),
    }
}

/// Returns the name and value of an object's only field.
pub(crate) fn only_field(json: &Json) -> (&str, &Json) {
    let mut fields = json.as_object().into_iter().flatten();
    fields
        .next()
        .map_or(("", &Json::Null), |(name, value)| (name.as_str(), value))
}

fn items_json<T>(items: Vec<std::result::Result<T, Error>>, to_json: fn(&T) -> Json) -> Json {
    let results = items.into_iter().enumerate().map(|(index, item)| {
        let mut json = result_json(item.map(|output| to_json(&output)).map_err(Failure::from));
        json["index"] = index.into();
        json
    });
    json!({ "results": results.collect::<Vec<_>>() })
}

fn result_json(result: Result) -> Json {
    match result {
        Ok(ok) => json!({ "ok": ok }),
        Err(failure) => json!({ "error": failure.to_json() }),
    }
}
