use std::fmt;
use std::future::{Future, IntoFuture, poll_fn};
use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};

use futures_core::Stream;
use tokio::sync::mpsc;

use crate::batch_call::{Gets, ItemResult, Items, Writes, execute};
use crate::defaults::{HasOptions as _, Inherited};
use crate::error::Error;
use crate::operation::{Batched, Delete, OperationFuture, Put};
use crate::proto::{self, mutation};
use crate::{Client, GetResult, PutResult, ReadOptions, RequestId, WriteOptions};

/// A read of many keys, created by [`Client::batch_get`]. Use `.await` to wait for all results, or
/// [`stream`](Self::stream) to receive them as they arrive.
#[derive(Clone)]
#[must_use = "a batch does nothing until it is awaited"]
pub struct BatchGet {
    client: Client,
    keys: Vec<proto::Key>,
    options: ReadOptions,
    inherited: Inherited,
}

impl BatchGet {
    pub(crate) fn new(client: Client, keys: Vec<proto::Key>) -> Self {
        let options = client.inner.read.clone();
        Self {
            client,
            keys,
            options,
            inherited: Inherited::ALL,
        }
    }

    /// Sets the read options for all keys. `min_context` is rejected, because a context belongs to a single key.
    pub fn options(mut self, options: ReadOptions) -> Self {
        self.options = options;
        self.inherited = Inherited::NONE;
        self
    }

    /// Overrides any of the client's defaults that would hide siblings or data.
    pub(crate) fn complete(mut self) -> Self {
        self.options = self.options.complete();
        self
    }

    /// Returns the results as they arrive, in any order, each with the index of its key.
    pub fn stream(self) -> BatchResults<GetResult> {
        let items = Gets {
            keys: self.keys,
            options: self.options.into(),
        };
        let relaxed = items
            .options
            .without_defaults(self.inherited)
            .map(|options| Gets {
                keys: items.keys.clone(),
                options,
            });
        BatchResults::new(self.client, items, relaxed)
    }
}

impl IntoFuture for BatchGet {
    type Output = Result<Vec<Result<GetResult, Error>>, Error>;
    type IntoFuture = OperationFuture<Vec<Result<GetResult, Error>>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.stream().in_order())
    }
}

impl fmt::Debug for BatchGet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BatchGet")
            .field("keys", &self.keys.len())
            .finish_non_exhaustive()
    }
}

/// One write in a batch: a [`Put`] or a [`Delete`].
#[derive(Clone, Debug)]
pub struct Mutation(mutation::Op);

impl From<Put<Batched>> for Mutation {
    fn from(put: Put<Batched>) -> Self {
        Self(mutation::Op::Put(put.into_request()))
    }
}

impl From<Delete<Batched>> for Mutation {
    fn from(delete: Delete<Batched>) -> Self {
        Self(mutation::Op::Delete(delete.into_request()))
    }
}

/// A write of many keys, created by [`Client::batch_write`]. Use `.await` to wait for all results, or
/// [`stream`](Self::stream) to receive them as they arrive.
#[derive(Clone)]
#[must_use = "a batch does nothing until it is awaited"]
pub struct BatchWrite {
    client: Client,
    mutations: Vec<Mutation>,
    options: WriteOptions,
    inherited: Inherited,
}

impl BatchWrite {
    pub(crate) fn new(client: Client, mutations: Vec<Mutation>) -> Self {
        let options = client.inner.write.clone();
        Self {
            client,
            mutations,
            options,
            inherited: Inherited::ALL,
        }
    }

    /// Sets the write options for items that don't have their own. A request ID identifies the whole batch, and each
    /// item's ID is derived from it.
    pub fn options(mut self, options: WriteOptions) -> Self {
        self.options = options;
        self.inherited = Inherited::NONE;
        self
    }

    /// Returns the results as they arrive, in any order, each with the index of its mutation.
    pub fn stream(self) -> BatchResults<PutResult> {
        let batch_id = self.options.id().unwrap_or_else(RequestId::random);
        let options = proto::WriteOptions::from(self.options.clone().without_request_id());
        let relaxed = options.without_defaults(self.inherited);
        let relaxed = relaxed.map(|options| self.writes(batch_id, &options));
        let items = self.writes(batch_id, &options);
        BatchResults::new(self.client, items, relaxed)
    }

    /// Gives each mutation a request ID, and applies `options` to those that have none of their own.
    fn writes(&self, batch_id: RequestId, options: &proto::WriteOptions) -> Writes {
        let mutations = (0..)
            .zip(self.mutations.clone())
            .map(|(index, Mutation(mut op))| {
                let own = match &mut op {
                    mutation::Op::Put(put) => &mut put.options,
                    mutation::Op::Delete(delete) => &mut delete.options,
                    mutation::Op::Update(update) => &mut update.options,
                };
                let own = own.get_or_insert_with(|| options.clone());
                if own.request_id.is_empty() {
                    own.request_id = batch_id.of_item(index).into();
                    // A caller that supplies its own ID may have sent the batch before, so mark the write as a retry.
                    own.retry = Some(self.options.id().is_some());
                }
                proto::Mutation { op: Some(op) }
            });
        Writes {
            mutations: mutations.collect(),
            batch_id,
        }
    }
}

impl IntoFuture for BatchWrite {
    type Output = Result<Vec<Result<PutResult, Error>>, Error>;
    type IntoFuture = OperationFuture<Vec<Result<PutResult, Error>>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.stream().in_order())
    }
}

impl fmt::Debug for BatchWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BatchWrite")
            .field("mutations", &self.mutations.len())
            .finish_non_exhaustive()
    }
}

/// A [`Stream`] of batch results, one per item, each with the item's index. Dropping it cancels the unfinished items.
///
/// Items fail independently, and their errors appear as item results. The batch as a whole fails only if it is rejected
/// or no node is reachable, in which case no item is executed and the stream yields a single error.
#[must_use = "a batch does nothing until its results are polled"]
pub struct BatchResults<T> {
    total: usize,
    /// Runs the batch while the stream is polled.
    driver: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    results: mpsc::UnboundedReceiver<Result<ItemResult<T>, Error>>,
}

impl<T: Send + 'static> BatchResults<T> {
    fn new<I: Items<Output = T>>(client: Client, items: I, relaxed: Option<I>) -> Self {
        // An unbounded channel is safe, because it never holds more than one result per item.
        let (sender, results) = mpsc::unbounded_channel();
        Self {
            total: items.len(),
            driver: Some(Box::pin(execute(client, items, relaxed, sender))),
            results,
        }
    }

    /// Returns the next result, or `None` after the last one.
    pub async fn next(&mut self) -> Option<Result<ItemResult<T>, Error>> {
        poll_fn(|task| Pin::new(&mut *self).poll_next(task)).await
    }

    async fn in_order(mut self) -> Result<Vec<Result<T, Error>>, Error> {
        let mut results: Vec<Option<Result<T, Error>>> = Vec::new();
        results.resize_with(self.total, || None);
        while let Some(item) = self.next().await {
            let (index, result) = item?;
            results[index] = Some(result);
        }
        Ok(results.into_iter().flatten().collect())
    }
}

impl<T> Stream for BatchResults<T> {
    type Item = Result<ItemResult<T>, Error>;

    fn poll_next(mut self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        if let Some(driver) = &mut self.driver
            && driver.as_mut().poll(task).is_ready()
        {
            self.driver = None;
        }
        self.results.poll_recv(task)
    }
}

impl<T> fmt::Debug for BatchResults<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BatchResults").finish_non_exhaustive()
    }
}
