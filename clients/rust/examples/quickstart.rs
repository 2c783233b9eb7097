//! Stores, reads and deletes a value.
//!
//! Start a cluster with `npm start`, or set `KINDRED_ENDPOINTS`. Then run `cargo run --example quickstart`.

use kindred_client::{Client, GetResult};

#[tokio::main]
async fn main() -> Result<(), kindred_client::Error> {
    let client = Client::connect(endpoints()).await?;

    let stored = client.put("default", "greeting", "hello").await?;
    println!(
        "stored as {} on {} replicas",
        stored.dot, stored.report.acked
    );

    match client.get("default", "greeting").await? {
        GetResult::Found(found) => println!("found {:?}", found.value.data),
        GetResult::Conflict(conflict) => println!("found {} siblings", conflict.versions.len()),
        GetResult::Absent(_) => println!("not found"),
    }

    client
        .delete("default", "greeting")
        .context(&stored.context)
        .await?;
    Ok(())
}

fn endpoints() -> Vec<String> {
    std::env::var("KINDRED_ENDPOINTS")
        .unwrap_or_else(|_| "127.0.0.1:7400,127.0.0.1:7401,127.0.0.1:7402".to_owned())
        .split(',')
        .map(str::to_owned)
        .collect()
}
