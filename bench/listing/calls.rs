//! Runs the calls that listers.ts describes.

use std::time::{Duration, Instant};

use kindred_client::{Client, Error, ScanResults};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::args().nth(1).ok_or("no endpoints were given")?;
    let builder = Client::builder(endpoints.split(',')).timeout(Duration::from_secs(600));
    let client = builder.connect().await?;
    for line in std::io::stdin().lines() {
        let line = line?;
        let [name, bucket, prefix, limit] = line.split(' ').collect::<Vec<_>>()[..] else {
            return Err("a line must have four words".into());
        };
        let start = Instant::now();
        let scan = client.scan(bucket).prefix(prefix);
        let scan = if limit == "0" {
            scan
        } else {
            scan.limit(limit.parse()?)
        };
        let keys = match name {
            "keys" => drain(scan.keys()).await?,
            "values" => drain(scan.entries()).await?,
            "count" => scan.count().await?,
            _ => client.delete_prefix(bucket, prefix).await?.deleted,
        };
        println!("{keys} {}", start.elapsed().as_secs_f64() * 1000.0);
    }
    Ok(())
}

async fn drain<T>(mut results: ScanResults<T>) -> Result<u64, Error> {
    let mut rows = 0;
    while let Some(row) = results.next().await {
        row?;
        rows += 1;
    }
    Ok(rows)
}
