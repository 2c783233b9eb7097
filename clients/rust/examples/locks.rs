//! Claims a unique name with a conditional write, and guards work with a lock.
//!
//! The example needs a linearizable bucket, so start the cluster with
//! `npm start -- --set 'buckets=[{name: locks, conflict_policy: linearizable}]'`.
//! Then run `cargo run --example locks`. It connects to 127.0.0.1:7400, or to the endpoints in `KINDRED_ENDPOINTS`.

use kindred_client::{Client, Compared, Condition, GetResult, Lock};

#[tokio::main]
async fn main() -> Result<(), kindred_client::Error> {
    let client = Client::connect(endpoints()).await?;

    // Claim a unique name. Only one put succeeds.
    for person in ["Ann", "Ben"] {
        let put = client.put("locks", "name/captain", person);
        match put.only_if(Condition::Absent).return_current().await? {
            Compared::Applied(_) => println!("{person} is captain"),
            Compared::Refused(refused) => {
                if let Some(GetResult::Found(found)) = refused.current {
                    println!("{person} is too late: {:?}", found.value.data);
                }
            }
        }
    }

    // Compare and set by revision. The put is not applied if the key was written after the read.
    let read = client.get("locks", "name/captain").await?;
    let unchanged = Condition::Revision(read.revision().unwrap_or_default());
    let put = client.put("locks", "name/captain", "Ben");
    println!(
        "captain replaced: {}",
        put.only_if(unchanged).await?.is_applied()
    );

    // The lock expires 10 seconds after its holder stops renewing it. To elect a leader, hold it while leading.
    let lock = client.lock("locks", "reports").await?;
    work(&lock);
    lock.release().await
}

/// Real work would send the fencing token to the protected resource, which rejects tokens smaller than one it has seen.
/// Long-running work should also stop when `lock.lost()` returns.
fn work(lock: &Lock) {
    if lock.is_held() {
        println!("working with a fencing token: {}", lock.token() > 0);
    }
}

fn endpoints() -> Vec<String> {
    std::env::var("KINDRED_ENDPOINTS")
        .unwrap_or_else(|_| "127.0.0.1:7400,127.0.0.1:7401,127.0.0.1:7402".to_owned())
        .split(',')
        .map(str::to_owned)
        .collect()
}
