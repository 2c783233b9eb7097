//! Conditional writes and locks.

use std::time::Duration;

use kindred_client::{Client, Compared, Condition, Expiry, Lock, Outcome};
use serde_json::{Value as Json, json};

use crate::json::{self, Failure, bytes, text};
use crate::operations::Result;

pub(crate) async fn compare(client: &Client, request: &Json) -> Result {
    let bucket = text(request, "bucket");
    let key = bytes(request, "key")?;
    let condition = condition(&request["condition"])?;
    let options = json::write_options(&request["write"])?;
    let wants_current = request["returnCurrent"] == true;
    let compared = if text(request, "op") == "compareAndSet" {
        let mut put = client
            .put(bucket, key, json::value(&request["value"])?)
            .options(options);
        if let Some(Expiry::After(ttl)) = json::expiry(request)? {
            put = put.ttl(ttl);
        }
        let put = put.only_if(condition);
        if wants_current {
            put.return_current().await?
        } else {
            put.await?
        }
    } else {
        let delete = client.delete(bucket, key).options(options);
        let delete = delete.only_if(condition);
        if wants_current {
            delete.return_current().await?
        } else {
            delete.await?
        }
    };
    Ok(compared_json(&compared))
}

pub(crate) fn condition(json: &Json) -> Result<Condition> {
    if json["absent"] == true {
        return Ok(Condition::Absent);
    }
    if json["present"] == true {
        return Ok(Condition::Present);
    }
    Ok(match json::number(json, "revision")? {
        Some(revision) => Condition::Revision(revision.unsigned_abs()),
        None => Condition::Data(bytes(json, "data")?.into()),
    })
}

fn compared_json(compared: &Compared) -> Json {
    match compared {
        Compared::Applied(written) => {
            let mut json = json::put_json(written);
            json["applied"] = true.into();
            json
        }
        Compared::Refused(refused) => json!({
            "applied": false,
            "outcome": match refused.outcome {
                Outcome::NotApplied => "NOT_APPLIED",
                Outcome::Unknown => "UNKNOWN",
            },
            "revision": refused.revision.to_string(),
            "context": json::context_json(&refused.context),
            "current": refused.current.as_ref().map(json::get_json),
        }),
    }
}

pub(crate) async fn lock(client: &Client, request: &Json) -> Result<Lock> {
    let mut lock = client.lock(text(request, "bucket"), bytes(request, "key")?);
    if let Some(ttl) = milliseconds(request, "ttlMs") {
        lock = lock.ttl(ttl);
    }
    if let Some(wait) = milliseconds(request, "waitMs") {
        lock = lock.wait(wait);
    }
    if request["renew"] == false {
        lock = lock.without_renewal();
    }
    if let Some(holder) = request["holder"].as_str() {
        lock = lock.holder(holder);
    }
    Ok(lock.await?)
}

fn milliseconds(request: &Json, field: &str) -> Option<Duration> {
    request[field].as_u64().map(Duration::from_millis)
}

pub(crate) async fn on_lock(lock: &Lock, request: &Json) -> Result {
    match text(request, "op") {
        "attach" => {
            let (key, value) = (bytes(request, "key")?, json::value(&request["value"])?);
            lock.put(key, value).await?;
        }
        "unlock" => lock.release().await?,
        "held" => return Ok(json!({ "held": lock.is_held() })),
        // Responds when the holder learns that the lock is lost.
        "lost" => lock.lost().await,
        op => return Err(Failure::Unknown(format!("unknown operation {op}"))),
    }
    Ok(json!({}))
}
