//! Typed buckets, whose values are arrays of strings, and the creation of buckets.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64_URL;
use kindred_client::{
    Bucket, BytesCodec, Client, ConflictPolicy, Error, Expiry, Outcome, TextCodec,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::json::{self, Failure, bytes, text};
use crate::operations::Result;

pub(crate) fn bucket(client: &Client, request: &Json) -> Bucket<Vec<String>> {
    let mut bucket = client.bucket::<Vec<String>>(text(request, "bucket"));
    if request["resolver"] == "union" {
        bucket = bucket.resolver(|all| Vec::from_iter(BTreeSet::from_iter(all.concat())));
    }
    if request["ungrouped"] == true {
        bucket = bucket.ungrouped();
    }
    bucket
}

pub(crate) async fn execute(client: &Client, request: &Json) -> Result {
    if request["codec"].is_string() {
        return with_codec(client, request).await;
    }
    let bucket = bucket(client, request);
    let (key, prefix) = (bytes(request, "key")?, bytes(request, "prefix")?);
    Ok(match text(request, "method") {
        "order" => order(client, request).await?,
        "get" => json!({ "value": bucket.get(key).await? }),
        "move" => crate::transactions::move_value(&bucket, &request["keys"]).await?,
        "getMany" => json!({ "values": bucket.get_many(keys(request)?).await? }),
        "has" => json!({ "found": bucket.contains_key(key).await? }),
        "keys" => {
            let (mut listed, mut keys) = (bucket.keys(prefix), Vec::new());
            while let Some(key) = listed.next().await.transpose()? {
                keys.push(json::base64(&key));
            }
            json!({ "keys": keys })
        }
        "touch" => {
            let expiry = json::expiry(request)?.unwrap_or(Expiry::Never);
            json!({ "applied": bucket.touch(key, expiry).await? })
        }
        "putIfAbsent" => {
            let mut put = bucket.put_if_absent(key, &value(request)?);
            if let Some(ttl) = duration(request, "ttlMs")? {
                put = put.ttl(ttl);
            }
            json!({ "applied": put.await? })
        }
        "putMany" => {
            let entries = request["entries"].as_array().into_iter().flatten();
            let entries = entries.map(|entry| Ok((bytes(entry, "key")?, value(entry)?)));
            let entries = entries.collect::<Result<Vec<_>>>()?;
            let mut put = bucket.put_many(entries.iter().map(|(key, value)| (key, value)));
            if let Some(ttl) = duration(request, "ttlMs")? {
                put = put.ttl(ttl);
            }
            failed_keys(put.await.err())?
        }
        "deleteMany" => failed_keys(bucket.delete_many(keys(request)?).await.err())?,
        "put" => {
            let value = value(request)?;
            match duration(request, "ttlMs")? {
                Some(ttl) => bucket.put(key, &value).ttl(ttl).await?,
                None => bucket.put(key, &value).await?,
            }
            json!({})
        }
        "delete" => {
            bucket.delete(key).await?;
            json!({})
        }
        "update" => {
            let added = vec![text(request, "add").to_owned()];
            let update =
                bucket.update(key, |all| [all.unwrap_or_default(), added.clone()].concat());
            json!({ "value": update.await? })
        }
        "list" => list(&bucket, request).await?,
        "children" => {
            let (mut listed, mut children) = (bucket.children(prefix), Vec::new());
            while let Some(row) = listed.next().await.transpose()? {
                children.push(json!({ "key": json::base64(&row.key), "folder": row.is_folder }));
            }
            json!({ "children": children })
        }
        "take" => json!({ "value": bucket.take(key).await? }),
        "getAndTouch" => {
            let expiry = json::expiry(request)?.unwrap_or(Expiry::Never);
            json!({ "value": bucket.get_and_touch(key, expiry).await? })
        }
        "getAt" => {
            json!({ "value": bucket.get_at(key, crate::history::point(&request["at"])?).await? })
        }
        "deletePrefix" => json!({ "deleted": bucket.delete_prefix(prefix).await? }),
        method => return Err(Failure::Unknown(format!("unknown method {method}"))),
    })
}

async fn list(bucket: &Bucket<Vec<String>>, request: &Json) -> Result {
    let mut scan = bucket
        .scan(bytes(request, "prefix")?)
        .start(bytes(request, "start")?)
        .end(bytes(request, "end")?)
        .limit(request["limit"].as_u64().unwrap_or_default())
        .resume(crate::iterations::token(request)?);
    if request["reverse"] == true {
        scan = scan.reverse();
    }
    let (mut listed, mut entries) = (scan.entries(), Vec::new());
    while let Some((key, value)) = listed.next().await.transpose()? {
        entries.push(json!({ "key": json::base64(&key), "value": value }));
    }
    Ok(json!({ "entries": entries, "resumeToken": BASE64_URL.encode(listed.resume_token()) }))
}

async fn with_codec(client: &Client, request: &Json) -> Result {
    let (name, key) = (text(request, "bucket"), bytes(request, "key")?);
    let binary = client.bucket_with_codec(name, BytesCodec);
    let texts = client.bucket_with_codec(name, TextCodec);
    let any = client.bucket::<Json>(name);
    match (text(request, "method"), text(request, "codec")) {
        ("has", _) => return Ok(json!({ "found": any.contains_key(key).await? })),
        ("get", "bytes") => {
            return Ok(json!({ "value": binary.get(key).await?.as_deref().map(json::base64) }));
        }
        ("get", "text") => return Ok(json!({ "value": texts.get(key).await? })),
        ("get", _) => return Ok(json!({ "value": any.get(key).await? })),
        (_, "bytes") => binary.put(key, &bytes(request, "value")?).await?,
        (_, "text") => texts.put(key, &text(request, "value").to_owned()).await?,
        _ => any.put(key, &request["value"]).await?,
    }
    Ok(json!({}))
}

fn value(request: &Json) -> Result<Vec<String>> {
    serde_json::from_value(request["value"].clone())
        .map_err(|error| Failure::Invalid(format!("value: {error}")))
}

fn keys(request: &Json) -> Result<Vec<Vec<u8>>> {
    let keys = request["keys"].as_array().into_iter().flatten();
    keys.map(|key| bytes(&json!({ "key": key }), "key"))
        .collect()
}

fn failed_keys(error: Option<Error>) -> Result {
    let Some(error) = error else {
        return Ok(json!({ "failed": [] }));
    };
    if error.failed_keys().is_empty() {
        return Err(error.into());
    }
    let failed = error.failed_keys().iter().map(|(key, error)| {
        let is_certain = error.outcome() == Some(Outcome::NotApplied);
        json!({ "key": json::base64(key), "outcome": if is_certain { "NOT_APPLIED" } else { "UNKNOWN" } })
    });
    Ok(json!({ "failed": failed.collect::<Json>() }))
}

#[derive(Default, Serialize, Deserialize)]
struct Order {
    id: i64,
    paid: bool,
    note: String,
    price: f64,
    coupon: Option<String>,
    tags: Vec<String>,
    counts: HashMap<String, u32>,
    items: Vec<Item>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Item {
    name: String,
}

#[derive(Default, Serialize, Deserialize)]
struct Record {
    time: String,
    instant: String,
    zoned: String,
    date: Option<String>,
    local: String,
    duration: Option<Native<Duration>>,
    bytes: Option<Native<Vec<u8>>>,
    integer: i64,
    floats: Vec<f64>,
    text: Option<String>,
    untyped: Json,
    children: Vec<Record>,
}

/// serde reads only its own form of a duration or of bytes.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Native<T> {
    Own(T),
    Other(Json),
}

async fn order(client: &Client, request: &Json) -> Result {
    let orders = client.bucket::<Order>(text(request, "bucket"));
    let orders = orders.resolver(|mut all| Order {
        items: all.iter().flat_map(|order| order.items.clone()).collect(),
        ..all.pop().unwrap_or_default()
    });
    let (key, item) = (bytes(request, "key")?, |name: &str| Item {
        name: name.into(),
    });
    Ok(match text(request, "action") {
        action @ ("put" | "putNaN") => {
            let sample = Order {
                id: 1_234_567_890_123_456_789,
                note: "<é😀>".into(),
                price: if action == "put" { 0.1 } else { f64::NAN },
                counts: [("a".into(), 1)].into(),
                items: vec![item("tea")],
                ..Order::default()
            };
            orders.put(key, &sample).await?;
            json!({})
        }
        "copy" => {
            let records = client.bucket::<Record>(text(request, "bucket"));
            let read = records.update(key.clone(), Option::unwrap_or_default);
            records.put(key, &read.await?).await?;
            json!({})
        }
        "list" => {
            let (mut listed, mut keys, mut errors) = (orders.list(""), Vec::new(), 0);
            while let Some(entry) = listed.next().await {
                match entry {
                    Ok((key, _)) => keys.push(String::from_utf8_lossy(&key).into_owned()),
                    Err(_) => errors += 1,
                }
            }
            json!({ "keys": keys, "errors": errors })
        }
        action => {
            let update = orders.update(key, |order| {
                let mut order = order.unwrap_or_default();
                if action == "pay" {
                    order.paid = true;
                    order.items.push(item("receipt"));
                } else {
                    order.items[0] = item("coffee");
                }
                order
            });
            json!({ "id": update.await?.id.to_string() })
        }
    })
}

pub(crate) async fn ensure_bucket(client: &Client, request: &Json) -> Result {
    let mut ensure = client.ensure_bucket(text(request, "bucket"));
    if let name @ Json::String(_) = &request["conflictPolicy"] {
        let policy = json::variant("CONFLICT_POLICY", name, ConflictPolicy::from_str_name)?;
        ensure = ensure.conflict_policy(policy);
    }
    if let Some(ttl) = duration(request, "defaultTtlMs")? {
        ensure = ensure.default_ttl(ttl);
    }
    if let Some(writes) = request["history"]
        .as_u64()
        .and_then(|it| it.try_into().ok())
    {
        ensure = ensure.history(writes);
    }
    if let Some(age) = duration(request, "historyMs")? {
        ensure = ensure.history_age(age);
    }
    Ok(json!({ "created": ensure.await? }))
}

fn duration(request: &Json, field: &str) -> Result<Option<Duration>> {
    let ms = json::number(request, field)?.map(u64::try_from).transpose();
    let ms = ms.map_err(|_| Failure::Invalid(format!("{field} must not be negative")))?;
    Ok(ms.map(Duration::from_millis))
}
