//! The conditional and bulk writes of a typed bucket.

use std::collections::HashSet;
use std::time::Duration;

use bytes::Bytes;

use crate::error::Kind;
use crate::{
    BlindWrite, Bucket, Client, Code, Compared, Condition, Delete, Error, Mutation,
    OperationFuture, Outcome, Put, Value,
};

/// The server's limit on the keys in a batch. A key has at most 1 KiB, so a full batch of reads is within the size limit
/// too.
pub(crate) const BATCH_KEYS_MAX: usize = 1_000;
/// This is a quarter of the server's limit, which leaves room for the encoding and keeps each batch well within its
/// timeout.
const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// A key and its new value, or `None` to delete it.
type Write = (Bytes, Option<Value>);

impl<T: 'static> Bucket<T> {
    /// Stores a value if the key is absent, and returns whether it did. The bucket must be linearizable.
    pub fn put_if_absent(&self, key: impl AsRef<[u8]>, value: &T) -> BucketPutIfAbsent {
        let encoded = self.encode(key.as_ref(), value, &[]);
        BucketPutIfAbsent(encoded.map(|value| self.client.put(&self.name, key, value)))
    }

    /// Overwrites any number of keys. The writes aren't atomic, and the timeout applies to each batch. If a write fails,
    /// [`Error::failed_keys`] lists the keys that may not have been written. If a value can't be encoded, nothing is
    /// sent.
    pub fn put_many<'a, K: AsRef<[u8]>>(
        &self,
        entries: impl IntoIterator<Item = (K, &'a T)>,
    ) -> BucketPutMany {
        let writes = entries.into_iter().map(|(key, value)| {
            let key = Bytes::copy_from_slice(key.as_ref());
            let value = self.encode(&key, value, &[])?;
            Ok((key, Some(value)))
        });
        BucketPutMany {
            client: self.client.clone(),
            bucket: self.name.clone(),
            writes: writes.collect(),
            ttl: None,
        }
    }

    /// Deletes any number of keys, in the same way as [`put_many`](Self::put_many) writes them.
    pub async fn delete_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<(), Error> {
        let writes = keys
            .into_iter()
            .map(|key| (Bytes::copy_from_slice(key.as_ref()), None))
            .collect();
        write_all(&self.client, &self.name, writes, None).await
    }
}

/// A conditional write, created by [`Bucket::put_if_absent`]. Use `.await` to run it.
#[derive(Debug)]
#[must_use = "an operation does nothing until it is awaited"]
pub struct BucketPutIfAbsent(Result<Put<Client>, Error>);

impl BucketPutIfAbsent {
    /// Expires the value this long after the write. Defaults to the bucket's setting.
    pub fn ttl(self, ttl: Duration) -> Self {
        Self(self.0.map(|put| put.ttl(ttl)))
    }
}

impl IntoFuture for BucketPutIfAbsent {
    type Output = Result<bool, Error>;
    type IntoFuture = OperationFuture<bool>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            match self.0?.only_if(Condition::Absent).await? {
                Compared::Refused(refused) if refused.outcome == Outcome::Unknown => {
                    let message = "the key exists, but an attempt that got no response may have stored the value";
                    let error = Error::local(Kind::Write, Code::Aborted, message);
                    Err(error.with_outcome(Some(Outcome::Unknown)))
                }
                compared => Ok(compared.is_applied()),
            }
        })
    }
}

/// A write of many values, created by [`Bucket::put_many`]. Use `.await` to run it.
#[derive(Debug)]
#[must_use = "an operation does nothing until it is awaited"]
pub struct BucketPutMany {
    client: Client,
    bucket: String,
    writes: Result<Vec<Write>, Error>,
    ttl: Option<Duration>,
}

impl BucketPutMany {
    /// Expires each value this long after its write. Defaults to the bucket's setting.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }
}

impl IntoFuture for BucketPutMany {
    type Output = Result<(), Error>;
    type IntoFuture = OperationFuture<()>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { write_all(&self.client, &self.bucket, self.writes?, self.ttl).await })
    }
}

/// Sends one batch at a time, and stops after the first one that has a failure.
async fn write_all(
    client: &Client,
    bucket: &str,
    mut writes: Vec<Write>,
    ttl: Option<Duration>,
) -> Result<(), Error> {
    // A batch applies the writes to one key in arbitrary order, so keep only the last one.
    let mut seen = HashSet::new();
    writes.reverse();
    writes.retain(|(key, _)| seen.insert(key.clone()));
    writes.reverse();
    let mut rest = writes.as_slice();
    while !rest.is_empty() {
        let batch;
        (batch, rest) = rest.split_at(batch_len(rest));
        let mutations: Vec<_> = batch.iter().map(|one| mutation(bucket, one, ttl)).collect();
        let results = client.batch_write(mutations).await;
        let results = results.unwrap_or_else(|error| vec![Err(error); batch.len()]);
        let mut failed: Vec<_> = (batch.iter().zip(results))
            .filter_map(|((key, _), result)| Some((key.clone(), result.err()?)))
            .collect();
        if !failed.is_empty() {
            let message = "the write was not sent, because an earlier batch failed";
            let skipped = Error::local(Kind::Write, Code::Aborted, message);
            failed.extend(rest.iter().map(|(key, _)| (key.clone(), skipped.clone())));
            return Err(Error::of_keys(failed, writes.len()));
        }
    }
    Ok(())
}

/// Returns how many of the first writes fit in a batch, which is at least one.
fn batch_len(writes: &[Write]) -> usize {
    let mut bytes = 0;
    let fitting = writes
        .iter()
        .take(BATCH_KEYS_MAX)
        .take_while(|(key, value)| {
            bytes += key.len() + value.as_ref().map_or(0, bytes_of);
            bytes <= BATCH_BYTES_MAX
        });
    fitting.count().max(1)
}

fn bytes_of(value: &Value) -> usize {
    let metadata = value
        .metadata
        .iter()
        .map(|(name, text)| name.len() + text.len());
    value.data.len() + value.content_type.len() + metadata.sum::<usize>()
}

fn mutation(bucket: &str, (key, value): &Write, ttl: Option<Duration>) -> Mutation {
    let Some(value) = value else {
        return Delete::of(bucket, key).blind(BlindWrite::Overwrite).into();
    };
    let put = Put::of(bucket, key, value.clone()).blind(BlindWrite::Overwrite);
    match ttl {
        Some(ttl) => put.ttl(ttl).into(),
        None => put.into(),
    }
}
