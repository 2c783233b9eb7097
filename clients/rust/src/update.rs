use std::fmt;
use std::future::IntoFuture;
use std::sync::Arc;
use std::time::Duration;

use crate::operation::OperationFuture;
use crate::resolver::Resolver;
use crate::updater::{Merge, UpdateOptions, Updater};
use crate::{Client, Context, Error, ReadOptions, Session, Value, WriteOptions, proto};

/// The action that an update's closure chooses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Store this value.
    Put(Value),
    /// Delete the key.
    Delete,
    /// Keep the current value and write nothing.
    Keep,
}

impl<V: Into<Value>> From<V> for Change {
    fn from(value: V) -> Self {
        Self::Put(value.into())
    }
}

/// The result of an update.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Updated {
    /// The stored value, or `None` if the key is absent.
    pub value: Option<Value>,
    /// The context that covers the value.
    pub context: Context,
    /// The number of versions that the key held when the update finished, or 0 if unknown.
    ///
    /// The count is above 1 if there is no resolver, if other updates are merging the siblings, or if this update ran
    /// out of time before merging them.
    pub versions_held: u32,
}

/// A read-modify-write operation, created by [`Client::update`]. Use `.await` to run it.
#[must_use = "an operation does nothing until it is awaited"]
pub struct Update<T, F> {
    target: T,
    key: proto::Key,
    change: F,
    resolver: Option<Arc<dyn Resolver>>,
    options: UpdateOptions,
}

impl<T, F> Update<T, F> {
    pub(crate) fn new(target: T, key: proto::Key, change: F) -> Self {
        Self {
            target,
            key,
            change,
            resolver: None,
            options: UpdateOptions::default(),
        }
    }

    /// Sets the resolver that merges siblings. Defaults to the bucket's
    /// [`ClientBuilder::resolver`](crate::ClientBuilder::resolver). Without a resolver, updating a key that has
    /// siblings fails with an [`UnresolvedConflict`](crate::UnresolvedConflict).
    pub fn resolver(mut self, resolver: impl Resolver) -> Self {
        self.resolver = Some(Arc::new(resolver));
        self
    }

    /// Sets the read options. The default level is `QUORUM`, regardless of the client's default. An update needs all
    /// data and versions, so it rejects `omit_data` and `PICK_LATEST`.
    pub fn read_options(mut self, options: ReadOptions) -> Self {
        self.options.read = options;
        self
    }

    /// Sets the write options. A request ID applies to the first write. Follow-up writes get their own IDs.
    pub fn write_options(mut self, options: WriteOptions) -> Self {
        self.options.write = Some(options);
        self
    }

    /// Keeps the expiration of the value that the update read, or the latest expiration if it read siblings. A new key
    /// gets the bucket's default TTL. Without this option or [`ttl`](Self::ttl), an update restarts the bucket's default
    /// TTL, and keeps the expiration only if the bucket has none.
    pub fn keep_expiry(mut self) -> Self {
        self.options.keep_expiry = true;
        self
    }

    /// Expires the value this long after the write. This takes precedence over [`keep_expiry`](Self::keep_expiry).
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options.ttl = Some(ttl);
        self
    }
}

impl<T, F> fmt::Debug for Update<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Update")
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

impl<F, C> IntoFuture for Update<Client, F>
where
    F: FnMut(Option<&Value>) -> C + Send + 'static,
    C: Into<Change>,
{
    type Output = Result<Updated, Error>;
    type IntoFuture = OperationFuture<Updated>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let client = self.target.clone();
            self.run(&client, None).await
        })
    }
}

impl<F, C> IntoFuture for Update<Session, F>
where
    F: FnMut(Option<&Value>) -> C + Send + 'static,
    C: Into<Change>,
{
    type Output = Result<Updated, Error>;
    type IntoFuture = OperationFuture<Updated>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let seen = self.target.seen(&self.key);
            let mut seen = seen.lock().await;
            let client = self.target.client().clone();
            let updated = self.run(&client, seen.clone()).await;
            match &updated {
                Ok(updated) => *seen = Some(updated.context.clone()),
                Err(error) => {
                    // The write was applied, so the session must remember it even though siblings remain.
                    if let Some(conflict) = error.conflict().filter(|conflict| conflict.applied) {
                        *seen = Some(conflict.context.clone());
                    }
                }
            }
            updated
        })
    }
}

impl<T, F, C> Update<T, F>
where
    F: FnMut(Option<&Value>) -> C + Send,
    C: Into<Change>,
{
    async fn run(mut self, client: &Client, seen: Option<Context>) -> Result<Updated, Error> {
        let resolver = self
            .resolver
            .or_else(|| client.inner.resolver_of(&self.key.bucket));
        let merge = resolver.map(|resolver| -> Merge<'_> {
            Box::new(move |versions| Ok(resolver.resolve(versions)))
        });
        Updater::new(client, self.key, merge, self.options)
            .run(seen, |current| Ok((self.change)(current).into()))
            .await
    }
}
