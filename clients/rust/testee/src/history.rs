//! The history of keys, and reverts.

use std::time::{Duration, SystemTime};

use kindred_client::{Client, Point, RevertOutcome};
use serde_json::{Value as Json, json};

use crate::json::{self, bytes, text};
use crate::operations::Result;

pub(crate) async fn history(client: &Client, request: &Json) -> Result {
    let limit = request["limit"]
        .as_u64()
        .and_then(|limit| limit.try_into().ok());
    let get = client.history(text(request, "bucket"), bytes(request, "key")?);
    let mut get = get.limit(limit.unwrap_or_default());
    if request["at"].is_object() {
        get = get.at(point(&request["at"])?);
    }
    let history = get.await?;
    let entries = history.entries.iter().map(|entry| {
        let mut json = json!({
            "version": entry.version,
            "writtenAtMs": json::time_json(entry.written_at),
            "author": entry.author,
            "current": entry.is_current,
        });
        match &entry.value {
            Some(value) => json["data"] = json::base64(&value.data),
            None => json["deleted"] = true.into(),
        }
        json
    });
    Ok(json!({
        "entries": entries.collect::<Json>(),
        "reachesMs": json::time_json(history.reaches),
        "cut": history.cut.map_or("", |cut| cut.as_str_name().trim_start_matches("CUT_")),
    }))
}

pub(crate) async fn revert(client: &Client, request: &Json) -> Result {
    let mut revert = client.revert(text(request, "bucket"), bytes(request, "key")?);
    if request["to"].is_object() {
        revert = revert.to(point(&request["to"])?);
    }
    if request["dryRun"] == true {
        revert = revert.dry_run();
    }
    Ok(json!({ "outcome": name(revert.await?.outcome) }))
}

pub(crate) async fn revert_prefix(client: &Client, request: &Json) -> Result {
    let (bucket, prefix) = (text(request, "bucket"), bytes(request, "prefix")?);
    let mut revert = client.revert_prefix(bucket, prefix, time(&request["to"])?);
    if request["dryRun"] == true {
        revert = revert.dry_run();
    }
    let result = revert.await?;
    let skipped = result.skipped.iter();
    let skipped =
        skipped.map(|one| json!({ "key": json::base64(&one.key), "outcome": name(one.outcome) }));
    Ok(json!({
        "restored": result.restored,
        "deleted": result.deleted,
        "unchanged": result.unchanged,
        "skipped": skipped.collect::<Json>(),
    }))
}

pub(crate) fn point(json: &Json) -> Result<Point> {
    Ok(match json["version"].as_str() {
        Some(version) => Point::Version(version.to_owned()),
        None => time(json)?.into(),
    })
}

fn time(json: &Json) -> Result<SystemTime> {
    let ms = json::number(json, "timeMs")?.unwrap_or_default();
    Ok(SystemTime::UNIX_EPOCH + Duration::from_millis(ms.unsigned_abs()))
}

fn name(outcome: RevertOutcome) -> &'static str {
    outcome.as_str_name().trim_start_matches("REVERT_OUTCOME_")
}
