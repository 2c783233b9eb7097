//! Typed buckets, whose values are arrays of strings, and the creation of buckets.

use std::collections::BTreeSet;
use std::time::Duration;

use kindred_client::{Client, ConflictPolicy};
use serde_json::{Value as Json, json};

use crate::json::{self, Failure, bytes, text};
use crate::operations::Result;

pub(crate) async fn execute(client: &Client, request: &Json) -> Result {
    let mut bucket = client.bucket::<Vec<String>>(text(request, "bucket"));
    if request["resolver"] == "union" {
        bucket = bucket.resolver(|all| Vec::from_iter(BTreeSet::from_iter(all.concat())));
    }
    let (key, prefix) = (bytes(request, "key")?, bytes(request, "prefix")?);
    Ok(match text(request, "method") {
        "get" => json!({ "value": bucket.get(key).await? }),
        "getMany" => {
            let keys = request["keys"].as_array().into_iter().flatten();
            let keys = keys.map(|key| bytes(&json!({ "key": key }), "key"));
            let keys = keys.collect::<Result<Vec<_>>>()?;
            json!({ "values": bucket.get_many(keys).await? })
        }
        "put" => {
            let value = serde_json::from_value(request["value"].clone())
                .map_err(|error| Failure::Invalid(format!("value: {error}")))?;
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
        "list" => {
            let (mut listed, mut entries) = (bucket.list(prefix), Vec::new());
            while let Some((key, value)) = listed.next().await.transpose()? {
                entries.push(json!({ "key": json::base64(&key), "value": value }));
            }
            json!({ "entries": entries })
        }
        "deletePrefix" => json!({ "deleted": bucket.delete_prefix(prefix).await? }),
        method => return Err(Failure::Unknown(format!("unknown method {method}"))),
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
    Ok(json!({ "created": ensure.await? }))
}

fn duration(request: &Json, field: &str) -> Result<Option<Duration>> {
    let ms = json::number(request, field)?.map(u64::try_from).transpose();
    let ms = ms.map_err(|_| Failure::Invalid(format!("{field} must not be negative")))?;
    Ok(ms.map(Duration::from_millis))
}
