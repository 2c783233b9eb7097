//! Typed buckets, which encode values and resolve siblings for the application.

use std::any::Any;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

use crate::bucket_writes::BATCH_KEYS_MAX;
use crate::error::Kind;
use crate::results::Returned;
use crate::updater::{Merge, UpdateOptions, Updater};
use crate::{
    BlindWrite, Change, Client, Code, Codec, Error, ErrorReason, Expiry, GetResult, JsonCodec,
    OperationFuture, Outcome, Put, Resolver, Touch, TouchResult, UnresolvedConflict, Value,
    Version, proto, request, unknown_fields,
};

const BATCHES_IN_FLIGHT_MAX: usize = 4;
const TOUCHES_MAX: u32 = 3;

/// A bucket or group whose values have the type `T`. Created by [`Client::bucket`]. Cloning is cheap.
///
/// ```no_run
/// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
/// let scores = client.bucket::<u32>("scores").resolver(|all| all.into_iter().max().unwrap_or(0));
/// scores.put("ann", &10).await?;
/// scores.update("ann", |best| best.unwrap_or(0).max(12)).await?;
/// assert_eq!(scores.get_many(["ann", "ben"]).await?, [Some(12), None]);
/// # Ok(())
/// # }
/// ```
#[must_use = "a bucket does nothing until you call one of its methods"]
pub struct Bucket<T> {
    pub(crate) client: Client,
    pub(crate) name: String,
    codec: Arc<dyn Codec<T>>,
    is_json: bool,
    pub(crate) is_ungrouped: bool,
    resolver: Option<Resolve<T>>,
}

enum Resolve<T> {
    Typed(Arc<dyn Fn(Vec<T>) -> T + Send + Sync>),
    /// The resolver that the client has for the bucket.
    Untyped(Arc<dyn Resolver>),
}

impl Client {
    /// Returns a handle to a bucket whose values are stored as JSON. To create the bucket, use
    /// [`ensure_bucket`](Self::ensure_bucket).
    pub fn bucket<T: Serialize + DeserializeOwned>(&self, name: impl Into<String>) -> Bucket<T> {
        self.bucket_with_codec(name, JsonCodec)
    }

    /// Returns a handle to a bucket whose values are stored in the format of `codec`.
    pub fn bucket_with_codec<T>(&self, name: impl Into<String>, codec: impl Codec<T>) -> Bucket<T> {
        let name = name.into();
        let (bucket, _) = request::split_place(name.clone());
        Bucket {
            client: self.clone(),
            name,
            is_json: (&codec as &dyn Any).is::<JsonCodec>(),
            is_ungrouped: false,
            codec: Arc::new(codec),
            resolver: self.inner.resolver_of(&bucket).map(Resolve::Untyped),
        }
    }
}

impl<T: 'static> Bucket<T> {
    /// Sets the function that merges siblings, such as [`last_value`](crate::last_value). Defaults to the bucket's
    /// [`ClientBuilder::resolver`](crate::ClientBuilder::resolver).
    ///
    /// The function receives at least one value, oldest first. Concurrent deletions are left out.
    pub fn resolver(mut self, resolver: impl Fn(Vec<T>) -> T + Send + Sync + 'static) -> Self {
        self.resolver = Some(Resolve::Typed(Arc::new(resolver)));
        self
    }

    /// Leaves the keys in the bucket's groups out of listings, watches, mirrors, deletions and reverts of all keys.
    pub fn ungrouped(mut self) -> Self {
        self.is_ungrouped = true;
        self
    }

    pub(crate) fn range(&self) -> proto::KeyRange {
        let mut range = request::key_range(self.name.clone());
        if self.is_ungrouped {
            range.group.get_or_insert_default();
        }
        range
    }

    /// Returns the key's value, or `None` if the key is absent. Siblings are merged, but the result isn't written back.
    ///
    /// If the key has siblings and there is no resolver, the read fails with a [conflict](Error::conflict).
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<T>, Error> {
        let found = self.client.get(&self.name, key.as_ref()).complete().await?;
        self.value_of(key.as_ref(), found)
    }

    /// Returns true if the key has a value, without transferring or decoding it.
    pub async fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        let get = self.client.get(&self.name, key.as_ref());
        match (get.complete().without_data().await?, &self.resolver) {
            // Unlike a typed resolver, the client's resolver can choose a deletion.
            (GetResult::Conflict(_), Some(Resolve::Untyped(_))) => {
                Ok(self.get(key).await?.is_some())
            }
            (found, _) => Ok(!matches!(found, GetResult::Absent(_))),
        }
    }

    /// Reads any number of keys, and returns their values in the same order. Fails if any key can't be read.
    pub async fn get_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<T>>, Error> {
        let keys: Vec<K> = keys.into_iter().collect();
        let mut values = Vec::with_capacity(keys.len());
        for keys in keys.chunks(BATCH_KEYS_MAX * BATCHES_IN_FLIGHT_MAX) {
            let mut running = JoinSet::new();
            for (index, keys) in keys.chunks(BATCH_KEYS_MAX).enumerate() {
                let batch = self
                    .client
                    .batch_get(keys.iter().map(|key| (&self.name, key)))
                    .complete();
                let trace = self.client.inner.trace();
                running.spawn(trace.scope(async move { (index, batch.await) }));
            }
            let mut batches = running.join_all().await;
            batches.sort_by_key(|(index, _)| *index);
            for (keys, (_, batch)) in keys.chunks(BATCH_KEYS_MAX).zip(batches) {
                for (key, found) in keys.iter().zip(batch?) {
                    values.push(self.value_of(key.as_ref(), found?)?);
                }
            }
        }
        Ok(values)
    }

    /// Overwrites the key's value and expiration. To change the current value instead, use [`update`](Self::update).
    pub fn put(&self, key: impl AsRef<[u8]>, value: &T) -> BucketPut {
        let encoded = self.encode(key.as_ref(), value, &[]);
        BucketPut(encoded.map(|value| {
            self.client
                .put(&self.name, key, value)
                .blind(BlindWrite::Overwrite)
        }))
    }

    /// Replaces the key's value with the result of `change`, and returns the new value. The key keeps its expiration.
    ///
    /// The closure receives the current value, or `None` if the key is absent. It runs again only if its write was
    /// definitely not applied. In a linearizable bucket, the update is a compare-and-set loop. In other buckets,
    /// concurrent updates create siblings, which the [resolver](Self::resolver) merges. With the JSON codec, the value
    /// keeps the fields that `T` doesn't know, or the update fails with [`Code::FailedPrecondition`].
    pub fn update<F>(&self, key: impl AsRef<[u8]>, change: F) -> BucketUpdate<'_, T, F>
    where
        F: FnMut(Option<T>) -> T + Send,
    {
        BucketUpdate {
            bucket: self,
            key: key.as_ref().to_vec(),
            change,
            ttl: None,
        }
    }

    /// Sets a key's expiration, and returns false if the key is absent. Siblings are first merged and written back.
    pub async fn touch(&self, key: impl AsRef<[u8]>, expiry: Expiry) -> Result<bool, Error> {
        let touch = self.client.touch(&self.name, key.as_ref(), expiry);
        Ok(self.touch_merged(key.as_ref(), touch).await?.is_some())
    }

    /// Works like [`touch`](Self::touch), but returns the value.
    pub async fn get_and_touch(
        &self,
        key: impl AsRef<[u8]>,
        expiry: Expiry,
    ) -> Result<Option<T>, Error> {
        let key = key.as_ref();
        let touch = self.client.touch(&self.name, key, expiry).return_value();
        let touched = self.touch_merged(key, touch).await?;
        touched.map_or(Ok(None), |touched| self.returned(key, &touched.state))
    }

    fn returned(&self, key: &[u8], state: &Returned) -> Result<Option<T>, Error> {
        let found = state.require()?.clone();
        self.value_of(key, found).map_err(Error::after_write)
    }

    /// Returns `None` if the key is absent.
    async fn touch_merged(
        &self,
        key: &[u8],
        touch: Touch<Client>,
    ) -> Result<Option<TouchResult>, Error> {
        for _ in 1..TOUCHES_MAX {
            match touch.clone().await {
                Err(error)
                    if error.reason() == ErrorReason::Conflict
                        && error.outcome() == Some(Outcome::NotApplied) => {}
                touched => return Ok(Some(touched?).filter(TouchResult::is_applied)),
            }
            match Box::pin(self.merge_siblings(key)).await {
                Ok(true) => {}
                // Only the merge was applied, so its error must not be reported as that of the touch.
                Err(error) if error.conflict().is_some_and(|conflict| conflict.applied) => {}
                absent_or_failed => return absent_or_failed.map(|_| None),
            }
        }
        Ok(Some(touch.await?).filter(TouchResult::is_applied))
    }

    /// Returns false if the key is absent. A single version isn't written back, because that could overwrite a newer
    /// value.
    async fn merge_siblings(&self, key: &[u8]) -> Result<bool, Error> {
        let is_merged = &AtomicBool::new(false);
        let merge = self.merger(key).map(|merge| -> Merge<'_> {
            Box::new(move |versions| {
                is_merged.store(true, Ordering::Relaxed);
                merge(versions)
            })
        });
        let options = UpdateOptions {
            keep_expiry: true,
            ..UpdateOptions::default()
        };
        let updater = Updater::new(&self.client, request::key(&self.name, key), merge, options);
        let result = updater.run(None, |value| {
            let merged = value.filter(|_| is_merged.load(Ordering::Relaxed));
            Ok(merged.cloned().map_or(Change::Keep, Change::Put))
        });
        Ok(result.await?.value.is_some())
    }

    /// Deletes a key. Deleting an absent key succeeds.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<(), Error> {
        let delete = self.client.delete(&self.name, key);
        delete.blind(BlindWrite::Overwrite).await.map(drop)
    }

    /// Deletes a key and returns its value, if any. In a linearizable bucket, exactly one of several concurrent callers
    /// gets the value. If the value can't be decoded or resolved, the delete [is still applied](Error::is_applied).
    pub async fn take(&self, key: impl AsRef<[u8]>) -> Result<Option<T>, Error> {
        let delete = self.client.delete(&self.name, key.as_ref());
        let deleted = delete
            .blind(BlindWrite::Overwrite)
            .return_previous()
            .await?;
        self.returned(key.as_ref(), &deleted.state)
    }

    /// Deletes a key and erases its history.
    pub async fn purge(&self, key: impl AsRef<[u8]>) -> Result<(), Error> {
        let delete = self.client.delete(&self.name, key);
        delete.blind(BlindWrite::Overwrite).purge().await.map(drop)
    }

    /// Merges the values of earlier siblings, which are sorted oldest first.
    pub(crate) fn merge_values(&self, key: &[u8], values: Vec<&Value>) -> Result<Option<T>, Error> {
        let values = values.into_iter().map(|value| self.decode(key, value));
        let mut values: Vec<T> = values.collect::<Result<_, _>>()?;
        match &self.resolver {
            _ if values.len() <= 1 => Ok(values.pop()),
            Some(Resolve::Typed(resolver)) => Ok(Some(resolver(values))),
            _ => {
                let message = format!(
                    "{} had siblings, but the typed bucket has no resolver",
                    self.describe(key)
                );
                Err(Error::local(Kind::Read, Code::FailedPrecondition, message))
            }
        }
    }

    pub(crate) fn value_of(&self, key: &[u8], found: GetResult) -> Result<Option<T>, Error> {
        match (found, &self.resolver) {
            (GetResult::Absent(_), _) => Ok(None),
            (GetResult::Found(found), _) => self.decode(key, &found.value).map(Some),
            (GetResult::Conflict(conflict), Some(resolver)) => {
                self.merge(key, resolver, &conflict.versions)
            }
            (GetResult::Conflict(conflict), None) => {
                let message = format!(
                    "{} has siblings, but the bucket has no resolver",
                    self.describe(key)
                );
                let conflict = UnresolvedConflict {
                    versions: conflict.versions,
                    context: conflict.context,
                    applied: false,
                };
                Err(Error::unresolved(&message, conflict).with_outcome(None))
            }
        }
    }

    /// Returns the function that an update uses to merge a key's siblings.
    fn merger<'a>(&'a self, key: &'a [u8]) -> Option<Merge<'a>> {
        self.resolver.as_ref().map(|resolver| -> Merge<'a> {
            Box::new(move |versions| {
                if let Resolve::Untyped(resolver) = resolver {
                    return Ok(resolver.resolve(versions));
                }
                let merged = self.merge(key, resolver, versions)?;
                merged
                    .map(|value| self.encode(key, &value, &oldest_first(versions)))
                    .transpose()
            })
        })
    }

    fn merge(
        &self,
        key: &[u8],
        resolver: &Resolve<T>,
        versions: &[Version],
    ) -> Result<Option<T>, Error> {
        match resolver {
            Resolve::Untyped(resolver) => {
                let merged = resolver.resolve(versions);
                merged.map(|value| self.decode(key, &value)).transpose()
            }
            Resolve::Typed(resolver) => {
                let values: Vec<T> = oldest_first(versions)
                    .into_iter()
                    .map(|value| self.decode(key, value))
                    .collect::<Result<_, _>>()?;
                Ok((!values.is_empty()).then(|| resolver(values)))
            }
        }
    }

    /// Encodes a value that was computed from the `stored` values, and keeps their unknown fields.
    pub(crate) fn encode(&self, key: &[u8], value: &T, stored: &[&Value]) -> Result<Value, Error> {
        let stored = if self.is_json { stored } else { &[] };
        let failed = |code, cause| {
            let message = format!("can't encode the value of {}: {cause}", self.describe(key));
            Error::local(Kind::Write, code, message)
        };
        let encoded = self.codec.encode(value);
        let encoded = encoded.map_err(|cause| failed(Code::InvalidArgument, cause))?;
        unknown_fields::keep(&*self.codec, encoded, stored)
            .map_err(|cause| failed(Code::FailedPrecondition, cause))
    }

    pub(crate) fn decode(&self, key: &[u8], value: &Value) -> Result<T, Error> {
        self.codec
            .decode(value)
            .map_err(|cause| self.undecodable(key, &cause))
    }

    pub(crate) fn undecodable(&self, key: &[u8], cause: &dyn fmt::Display) -> Error {
        let message = format!("can't decode the value of {}: {cause}", self.describe(key));
        Error::local(Kind::Read, Code::FailedPrecondition, message)
    }

    fn describe(&self, key: &[u8]) -> String {
        format!(
            "key {:?} in bucket {:?}",
            String::from_utf8_lossy(key),
            self.name
        )
    }
}

fn oldest_first(versions: &[Version]) -> Vec<&Value> {
    let mut versions = Vec::from_iter(versions);
    versions.sort_by_key(|one| (one.stamp.written_at, one.stamp.dot));
    versions
        .iter()
        .filter_map(|one| one.value.as_ref())
        .collect()
}

impl<T> Clone for Bucket<T> {
    fn clone(&self) -> Self {
        Self {
            client: self.client.clone(),
            name: self.name.clone(),
            codec: Arc::clone(&self.codec),
            is_json: self.is_json,
            is_ungrouped: self.is_ungrouped,
            resolver: self.resolver.as_ref().map(|resolver| match resolver {
                Resolve::Typed(resolver) => Resolve::Typed(Arc::clone(resolver)),
                Resolve::Untyped(resolver) => Resolve::Untyped(Arc::clone(resolver)),
            }),
        }
    }
}

impl<T> fmt::Debug for Bucket<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bucket")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// A write of one value, created by [`Bucket::put`]. Use `.await` to run it.
#[derive(Debug)]
#[must_use = "an operation does nothing until it is awaited"]
pub struct BucketPut(Result<Put<Client>, Error>);

impl BucketPut {
    /// Expires the value this long after the write. Defaults to the bucket's setting.
    pub fn ttl(self, ttl: Duration) -> Self {
        Self(self.0.map(|put| put.ttl(ttl)))
    }
}

impl IntoFuture for BucketPut {
    type Output = Result<(), Error>;
    type IntoFuture = OperationFuture<()>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.0?.await.map(drop) })
    }
}

/// A read-modify-write operation, created by [`Bucket::update`]. Use `.await` to run it.
#[must_use = "an operation does nothing until it is awaited"]
pub struct BucketUpdate<'a, T, F> {
    bucket: &'a Bucket<T>,
    key: Vec<u8>,
    change: F,
    ttl: Option<Duration>,
}

impl<T, F> BucketUpdate<'_, T, F> {
    /// Expires the value this long after the write. By default, an existing key keeps its expiration, and a new key
    /// gets the bucket's default TTL.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }
}

impl<'a, T: 'static, F: FnMut(Option<T>) -> T + Send + 'a> IntoFuture for BucketUpdate<'a, T, F> {
    type Output = Result<T, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send + 'a>>;

    fn into_future(mut self) -> Self::IntoFuture {
        Box::pin(async move {
            let (bucket, key) = (self.bucket, self.key.as_slice());
            let options = UpdateOptions {
                ttl: self.ttl,
                keep_expiry: true,
                ..UpdateOptions::default()
            };
            let mut written = Value::default();
            let updated = Updater::new(
                &bucket.client,
                request::key(&bucket.name, key),
                bucket.merger(key),
                options,
            )
            .run(None, |stored| {
                let current = stored.map(|value| bucket.decode(key, value)).transpose()?;
                written = bucket.encode(key, &(self.change)(current), stored.as_slice())?;
                Ok(Change::Put(written.clone()))
            })
            .await?;
            // The key has no value if another client deleted it right after this write.
            bucket.decode(key, &updated.value.unwrap_or(written))
        })
    }
}

impl<T, F> fmt::Debug for BucketUpdate<'_, T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BucketUpdate")
            .field("bucket", self.bucket)
            .finish_non_exhaustive()
    }
}
