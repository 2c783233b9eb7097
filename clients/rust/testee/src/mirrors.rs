//! Mirrors, which record the changes that they report.

use std::sync::{Arc, Mutex};

use kindred_client::{Client, Mirror, TextCodec};
use serde_json::{Value as Json, json};

use crate::json::{self, bytes, text};
use crate::operations::Result;

pub(crate) struct Recorded {
    mirror: Mirror<String>,
    changes: Arc<Mutex<Vec<Json>>>,
}

impl Recorded {
    pub(crate) async fn load(client: &Client, request: &Json) -> Result<Self> {
        let bucket = client.bucket_with_codec(text(request, "bucket"), TextCodec);
        let mirror = bucket.mirror(bytes(request, "prefix")?).await?;
        let changes = Arc::<Mutex<Vec<Json>>>::default();
        let recorded = Arc::clone(&changes);
        mirror.on_change(move |changes| {
            let readable = changes.iter();
            let readable = readable
                .filter_map(|one| Some(entry(&one.key, one.value.as_ref().ok()?.as_deref())));
            recorded.lock().expect("not poisoned").extend(readable);
        });
        Ok(Self { mirror, changes })
    }

    pub(crate) fn read(&self, request: &Json) -> Result {
        let entries = self.mirror.entries()?;
        let mut json = json!({
            "entries": entries.iter().map(|(key, value)| entry(key, Some(value))).collect::<Json>(),
            "changes": *self.changes.lock().expect("not poisoned"),
            "stale": self.mirror.stale_since()?.is_some(),
        });
        if request["key"].is_string() {
            json["value"] = json!(self.mirror.get(bytes(request, "key")?)?.as_deref());
        }
        Ok(json)
    }
}

fn entry(key: &[u8], value: Option<&String>) -> Json {
    json!({ "key": json::base64(key), "value": value })
}
