//! Sends the gets that main.ts measures.

use std::time::Duration;

use kindred_client::Client;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::args().nth(1).ok_or("no endpoints were given")?;
    let builder = Client::builder(endpoints.split(',')).timeout(Duration::from_secs(120));
    let client = builder.connect().await?;
    for line in std::io::stdin().lines() {
        let callers: usize = line?.parse()?;
        let mut tasks = tokio::task::JoinSet::new();
        for first in 0..callers {
            let client = client.clone();
            tasks.spawn(async move {
                for key in (first..10_000).step_by(callers) {
                    _ = client.get("default", key.to_string()).await.unwrap();
                }
            });
        }
        tasks.join_all().await;
        println!();
    }
    Ok(())
}
