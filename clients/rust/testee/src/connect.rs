//! Creates clients.

use std::time::Duration;

use kindred_client::{Client, ClientBuilder};
use serde_json::Value as Json;

use crate::json;
use crate::operations::Result;
use crate::tls::own_tls;

pub(crate) fn client(request: &Json) -> Result<Client> {
    let endpoints = request["endpoints"].as_array().into_iter().flatten();
    let mut builder = match request["url"].as_str() {
        Some(url) => ClientBuilder::from_url(url)?,
        None => Client::builder(endpoints.filter_map(Json::as_str)),
    }
    .read_options(json::read_options(&request["read"])?)
    .write_options(json::write_options(&request["write"])?);
    if let Some(on) = request["directRouting"].as_bool() {
        builder = builder.direct_routing(on);
    }
    if let Some(ms) = request["timeoutMs"].as_u64() {
        builder = builder.timeout(Duration::from_millis(ms));
    }
    if let Some(attempts) = request["attempts"].as_u64() {
        builder = builder.attempts(u32::try_from(attempts).unwrap_or(u32::MAX));
    }
    if let Some(tls) = own_tls() {
        builder = builder.tls(tls);
    }
    Ok(builder.connect_lazy()?)
}
