//! Sends paced load through Kindred's Rust client. ../typescript/main.ts describes the protocol.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kindred_client::{Client, GetResult};
use serde_json::{Value, json};

type Error = Box<dyn std::error::Error + Send + Sync>;

#[derive(serde::Deserialize)]
#[serde(rename_all = "camelCase")]
struct Job {
    bucket: String,
    keys_path: String,
    key_prefix: String,
    operations: Vec<String>,
    callers: usize,
    pause_ms: u64,
    value_bytes: usize,
    seconds: f64,
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(2).ok_or("no endpoints were given")?;
    let client = Client::connect(endpoints.split(',')).await?;
    for line in std::io::stdin().lines() {
        let job = Arc::new(serde_json::from_str(&line?)?);
        println!("{}", run(&client, job).await?);
    }
    Ok(())
}

async fn run(client: &Client, job: Arc<Job>) -> Result<Value, Error> {
    let keys = Arc::new(std::fs::read(&job.keys_path)?);
    let start = Instant::now();
    let mut callers = tokio::task::JoinSet::new();
    for index in 0..job.callers {
        let (client, job, keys) = (client.clone(), job.clone(), keys.clone());
        callers.spawn(async move {
            let operation = job.operations[index % job.operations.len()].clone();
            let (mut ended_ms, mut errors) = (Vec::new(), Vec::new());
            let numbers = keys.as_chunks().0.iter().cycle();
            for number in numbers.skip(index).step_by(job.callers) {
                if start.elapsed().as_secs_f64() >= job.seconds {
                    break;
                }
                match call(&client, &job, &operation, u32::from_le_bytes(*number)).await {
                    Ok(()) => ended_ms.push(start.elapsed().as_millis()),
                    Err(error) => errors.push(error.to_string()),
                }
                tokio::time::sleep(Duration::from_millis(job.pause_ms)).await;
            }
            (operation, ended_ms, errors)
        });
    }
    let (mut ended_ms, mut errors) = (HashMap::<_, Vec<_>>::new(), Vec::new());
    for (operation, ended, failed) in callers.join_all().await {
        ended_ms.entry(operation).or_default().extend(ended);
        errors.extend(failed);
    }
    let first_error = errors.first().cloned().unwrap_or_default();
    Ok(json!({ "endedMs": ended_ms, "failures": errors.len(), "firstError": first_error }))
}

async fn call(client: &Client, job: &Job, operation: &str, number: u32) -> Result<(), Error> {
    let (bucket, key) = (
        job.bucket.as_str(),
        format!("{}{number:08}", job.key_prefix),
    );
    if operation == "put" {
        let mut value = vec![0_u8; job.value_bytes];
        rand::fill(&mut value[..]);
        client.put(bucket, key, value).await?;
    } else if let GetResult::Absent(_) = client.get(bucket, key.clone()).await? {
        return Err(format!("{key} was not found").into());
    }
    Ok(())
}
