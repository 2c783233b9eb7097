//! Runs the calls that call.ts describes.

use std::future::IntoFuture;
use std::time::{Duration, Instant, UNIX_EPOCH};

use kindred_client::{
    BucketEvent, BytesCodec, Client, Condition, Expiry, Point, RevertOutcome, ScanResults,
    WatchEvent,
};

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Outcome<()> {
    let endpoints = std::env::args().nth(1).ok_or("no endpoints were given")?;
    let builder = Client::builder(endpoints.split(',')).timeout(Duration::from_secs(600));
    let client = builder.connect().await?;
    for line in std::io::stdin().lines() {
        let line = line?;
        let [name, bucket, prefix, number, bytes] = line.split(' ').collect::<Vec<_>>()[..] else {
            return Err("a line must have five words".into());
        };
        let mut value = vec![0; bytes.parse()?];
        rand::fill(&mut value[..]);
        let number = number.parse()?;
        let mut start = Instant::now();
        let result = call(&client, [name, bucket, prefix], number, value, &mut start).await?;
        println!("{result} {}", start.elapsed().as_secs_f64() * 1000.0);
    }
    Ok(())
}

async fn call(
    client: &Client,
    [name, bucket, prefix]: [&str; 3],
    number: usize,
    value: Vec<u8>,
    start: &mut Instant,
) -> Outcome<usize> {
    let typed = client.bucket_with_codec(bucket, BytesCodec);
    let key = format!("{prefix}00000000");
    let keys = || (0..number).map(|at| format!("{prefix}{at:08}"));
    let entries = || keys().zip(value.chunks(value.len() / number).map(<[u8]>::to_vec));
    let size_of = |found: Option<Vec<u8>>| found.map_or(0, |each| each.len());
    let scan = || match number {
        0 => client.scan(bucket).prefix(prefix),
        _ => client.scan(bucket).prefix(prefix).limit(number as u64),
    };
    Ok(match name {
        "get" => size_of(typed.get(key).await?),
        "has" => typed.contains_key(key).await?.into(),
        "put" => typed.put(key, &value).await.map(|()| 1)?,
        "delete" => typed.delete(key).await.map(|()| 1)?,
        "take" => size_of(typed.take(key).await?),
        "touch" => {
            let expiry = Expiry::After(Duration::from_secs(86_400));
            typed.touch(key, expiry).await?.into()
        }
        "update" => typed.update(key, |_| value.clone()).await.map(|_| 1)?,
        "put-if-absent" => typed.put_if_absent(key, &value).await?.into(),
        "compare-and-set" => {
            let put = client.put(bucket, key, value);
            let compared = put.only_if(Condition::Revision(number as u64)).await?;
            compared.is_applied().into()
        }
        "get-many" => typed.get_many(keys()).await?.into_iter().map(size_of).sum(),
        "get-together" => {
            let snapshots = typed.get_together(keys()).await?;
            snapshots.into_iter().map(|each| size_of(each.value)).sum()
        }
        "put-many" => {
            let entries: Vec<_> = entries().collect();
            let borrowed = entries.iter().map(|(each, part)| (each, part));
            typed.put_many(borrowed).await.map(|()| number)?
        }
        "delete-many" => typed.delete_many(keys()).await.map(|()| number)?,
        "pipeline" => {
            let pipeline = client.pipeline();
            let puts: Vec<_> = entries()
                .map(|(each, part)| tokio::spawn(pipeline.put(bucket, each, part).into_future()))
                .collect();
            for put in puts {
                put.await??;
            }
            pipeline.close().await;
            number
        }
        "transact" => {
            let transaction = entries().fold(client.transaction(bucket), |all, (each, part)| {
                all.check(&each, Condition::Absent).put(each, part)
            });
            transaction.commit().await?.revisions.len()
        }
        "add" => client.counter(bucket, key).add(1).await? as usize,
        "add-field" => client.counter(bucket, key).path(["0"]).add(1).await? as usize,
        "add-members" => {
            let members = (0..number).map(|at| format!("{number}-{at}"));
            let set = client.set(bucket, key);
            set.change(members, [""; 0]).await.map(|_| number)?
        }
        "members" => client.set(bucket, key).members().await?.len(),
        "assign" => client
            .register(bucket, key)
            .assign(value)
            .await
            .map(|_| 1)?,
        "lock" => {
            let lock = client.lock(bucket, prefix).await?;
            let mut held = usize::from(lock.is_held());
            if number > 0 {
                let empty = client.transaction(bucket).attach_to(&lock);
                let transaction = entries().fold(empty, |all, (each, part)| all.put(each, part));
                held += transaction.commit().await?.revisions.len();
            }
            lock.release().await?;
            held
        }
        "watch" => {
            let watch = client.watch(bucket).prefix(prefix).include_current();
            let (mut events, mut changes) = (watch.events(), 0);
            loop {
                match events.next().await.ok_or("the watch has ended")?? {
                    WatchEvent::Synced => break changes,
                    WatchEvent::Changed(_) => changes += 1,
                    WatchEvent::Gap => {}
                }
            }
        }
        "notify" => {
            let mut events = typed.watch(prefix);
            loop {
                match events.next().await.ok_or("the watch has ended")?? {
                    BucketEvent::Changed { value, .. } => break size_of(value),
                    BucketEvent::Synced => {
                        *start = Instant::now();
                        typed.put(&key, &value).await?;
                    }
                    BucketEvent::Gap => {}
                }
            }
        }
        "mirror" => {
            let entries = typed.mirror(prefix).await?.entries()?;
            entries.iter().map(|(_, each)| each.len()).sum()
        }
        "list" => {
            let (mut entries, mut bytes) = (typed.list(prefix), 0);
            while let Some(entry) = entries.next().await {
                bytes += entry?.1.len();
            }
            bytes
        }
        "keys" => drain(scan().keys()).await?,
        "values" => drain(scan().entries()).await?,
        "folders" => drain(typed.children(prefix)).await?,
        "count" => scan().count().await? as usize,
        "delete-prefix" => client.delete_prefix(bucket, prefix).await?.deleted as usize,
        "history" => {
            let entries = client.history(bucket, key).await?.entries;
            let values = entries.into_iter().filter_map(|entry| entry.value);
            values.map(|each| each.data.len()).sum()
        }
        "get-at" => {
            let point = Point::Version(number.to_string());
            size_of(typed.get_at(key, point).await?)
        }
        "revert" => (typed.revert(key).await?.outcome == RevertOutcome::Restored).into(),
        "revert-prefix" => {
            let to = UNIX_EPOCH + Duration::from_millis(number as u64);
            typed.revert_prefix(prefix, to).await?.restored as usize
        }
        _ => return Err(format!("unknown call {name}").into()),
    })
}

async fn drain<T>(mut results: ScanResults<T>) -> Outcome<usize> {
    let mut rows = 0;
    while let Some(row) = results.next().await {
        row?;
        rows += 1;
    }
    Ok(rows)
}
