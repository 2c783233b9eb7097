//! Transactions and consistent reads.

use kindred_client::{Bucket, Client, Expiry, KeyState, Lock};
use serde_json::{Value as Json, json};

use crate::json::{self, bytes, text};
use crate::linearizable::condition;
use crate::operations::Result;

pub(crate) async fn transact(client: &Client, lock: Option<&Lock>, request: &Json) -> Result {
    let mut transaction = client.transaction(text(request, "bucket"));
    if let Some(lock) = lock {
        transaction = transaction.attach_to(lock);
    }
    if let Some(id) = json::request_id(&request["write"])? {
        transaction = transaction.request_id(id);
    }
    for action in items(&request["actions"]) {
        let key = bytes(action, "key")?;
        let number = json::number(action, "number")?.unwrap_or_default();
        let path: Vec<_> = items(&action["path"]).filter_map(Json::as_str).collect();
        transaction = match (text(action, "op"), json::expiry(action)?) {
            ("check", _) => transaction.check(key, condition(&action["condition"])?),
            ("atLeast", _) => transaction.check_field_at_least(key, &path, number),
            ("atMost", _) => transaction.check_field_at_most(key, &path, number),
            ("add", Some(Expiry::After(ttl))) => {
                transaction.add_to_field_with_ttl(key, &path, number, ttl)
            }
            ("put", Some(Expiry::After(ttl))) => {
                transaction.put_with_ttl(key, json::value(&action["value"])?, ttl)
            }
            ("put", _) => transaction.put(key, json::value(&action["value"])?),
            ("delete", _) => transaction.delete(key),
            ("add", _) => transaction.add_to_field(key, &path, number),
            _ => transaction.within(text(action, "bucket")),
        };
    }
    let result = transaction.commit().await?;
    Ok(json!({
        "applied": result.applied,
        "failedCheck": result.failed_check.map_or(json!(-1), Json::from),
        "revisions": result.revisions,
        "replayed": result.replayed,
        "counts": result.counts.iter().map(|one| one.count.to_string()).collect::<Json>(),
    }))
}

pub(crate) async fn get_together(client: &Client, request: &Json) -> Result {
    let keys = items(&request["keys"])
        .map(|item| bytes(item, "key"))
        .collect::<Result<Vec<_>>>()?;
    let entries = client.get_together(text(request, "bucket"), keys).await?;
    let results = entries.iter().map(|entry| match &entry.state {
        KeyState::Plain(found) => json::get_json(found),
        KeyState::Merged(merged) => json!({ "count": merged.count().to_string() }),
    });
    Ok(json!({ "results": results.collect::<Vec<_>>() }))
}

pub(crate) async fn move_value(bucket: &Bucket<Vec<String>>, keys: &Json) -> Result {
    let named = json!({ "from": keys[0], "to": keys[1] });
    let (from, to) = (bytes(&named, "from")?, bytes(&named, "to")?);
    let read = bucket.get_together([from.clone(), to.clone()]).await?;
    let moved = bucket
        .transaction()
        .check(&from, read[0].unchanged.clone())
        .check(&to, read[1].unchanged.clone())
        .delete(from)
        .put(to, &read[0].value.clone().unwrap_or_default());
    let applied = [moved.commit().await?.applied, moved.commit().await?.applied];
    Ok(json!({ "applied": applied }))
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}
