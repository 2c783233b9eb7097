//! CRDT operations.

use std::collections::HashMap;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use kindred_client::{
    Client, Counter, Expiry, Extremum, Flag, ReadOptions, Register, SharedSet, WriteOptions,
};
use serde_json::{Value as Json, json};

use crate::json::{self, Failure, bytes, text};
use crate::operations::Result;

/// Exact counters by client, bucket and key. They must be reused, because the server tracks each one as a writer.
static EXACT: LazyLock<Mutex<HashMap<[String; 3], Counter>>> = LazyLock::new(Mutex::default);

/// Changes or reads a CRDT value.
pub(crate) async fn merge(client: &Client, request: &Json) -> Result {
    let bucket = text(request, "bucket");
    let key = bytes(request, "key")?;
    let number = json::number(request, "number")?;
    let options = Options::of(request)?;
    let value = match text(request, "type") {
        "counter" => {
            let counter = if request["exact"] == true {
                let name = ["client", "bucket", "key"].map(|field| request[field].to_string());
                let mut known = EXACT.lock().unwrap_or_else(PoisonError::into_inner);
                let counter = known.entry(name);
                counter
                    .or_insert_with(|| client.counter(bucket, key).exact())
                    .clone()
            } else {
                options.counter(client.counter(bucket, key))
            };
            if request["withExpiry"] == true {
                let read = counter.read().await?;
                let since = read
                    .expire_time
                    .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
                let expire_ms = since.map(|since| since.as_millis().to_string());
                return Ok(json!({ "value": read.value.to_string(), "expireTimeMs": expire_ms }));
            }
            let value = match (number, json::request_id(request)?) {
                (Some(number), Some(id)) => counter.add_once(number, id).await?,
                (Some(number), None) => counter.add(number).await?,
                (None, _) => counter.value().await?,
            };
            Some(value.to_string().into())
        }
        "maximum" => extremum(options.extremum(client.maximum(bucket, key)), number).await?,
        "minimum" => extremum(options.extremum(client.minimum(bucket, key)), number).await?,
        "set" => Some(set(options.set(client.set(bucket, key)), request).await?),
        "flag" => {
            let flag = options.flag(client.flag(bucket, key));
            let is_enabled = match request["enable"].as_bool() {
                Some(true) => flag.enable().await?,
                Some(false) => flag.disable().await?,
                None => flag.is_enabled().await?,
            };
            Some(is_enabled.into())
        }
        "register" => {
            let register = options.register(client.register(bucket, key));
            let value = match &request["value"] {
                Json::Null => register.value().await?,
                value => register.assign(json::value(value)?).await?,
            };
            value.as_ref().map(json::value_json)
        }
        other => return Err(Failure::Unknown(format!("unknown type {other:?}"))),
    };
    Ok(match value {
        Some(value) => json!({ "value": value }),
        None => json!({}),
    })
}

async fn extremum(extremum: Extremum, number: Option<i64>) -> Result<Option<Json>> {
    let value = match number {
        Some(number) => Some(extremum.offer(number).await?),
        None => extremum.value().await?,
    };
    Ok(value.map(|value| value.to_string().into()))
}

async fn set(set: SharedSet, request: &Json) -> Result {
    let members = match (texts(request, "add"), texts(request, "remove")) {
        (add, remove) if add.is_empty() && remove.is_empty() => set.members().await?,
        (add, remove) => set.change(add, remove).await?,
    };
    let texts = members.iter().map(|member| String::from_utf8_lossy(member));
    Ok(texts.collect())
}

fn texts(request: &Json, field: &str) -> Vec<String> {
    let texts = request[field].as_array().into_iter().flatten();
    texts.filter_map(Json::as_str).map(str::to_owned).collect()
}

/// The request options that all data types share.
struct Options {
    path: Vec<String>,
    ttl: Option<Duration>,
    read: ReadOptions,
    write: WriteOptions,
}

macro_rules! options_of {
    ($method:ident, $name:ident) => {
        fn $method(self, mut value: $name) -> $name {
            if let Some(ttl) = self.ttl {
                value = value.ttl(ttl);
            }
            value
                .path(self.path)
                .read_options(self.read)
                .write_options(self.write)
        }
    };
}

impl Options {
    fn of(request: &Json) -> Result<Self> {
        Ok(Self {
            path: texts(request, "path"),
            ttl: match json::expiry(request)? {
                Some(Expiry::After(ttl)) => Some(ttl),
                _ => None,
            },
            read: json::read_options(&request["read"])?,
            write: json::write_options(&request["write"])?,
        })
    }

    options_of!(counter, Counter);
    options_of!(extremum, Extremum);
    options_of!(set, SharedSet);
    options_of!(flag, Flag);
    options_of!(register, Register);
}
