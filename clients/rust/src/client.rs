use std::collections::HashMap;
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tonic::Status;

use crate::attempt::Attempt;
use crate::connection::{Endpoint, Transport, stub};
use crate::data_types::Which;
use crate::endpoints::Endpoints;
use crate::error::{Error, Kind};
use crate::field::Field;
use crate::lock::Acquire;
use crate::operation::{Delete, Expiry, Get, Put, Touch};
use crate::placement::{Placement, Route};
use crate::proto;
use crate::request::{self, Call, Request};
use crate::resolver::Resolver;
use crate::retry::{self, Attempts, Budget};
use crate::runtimes::Runtimes;
use crate::start_deadline::Resend;
use crate::trace::TraceSource;
use crate::update_queue::UpdateQueue;
use crate::{
    BatchGet, BatchWrite, Change, ClientBuilder, Counter, Extremum, Flag, Mutation, Pipeline,
    ReadOptions, Register, RequestId, Session, SharedSet, Update, Value, WriteOptions,
    WriteOutcome,
};

/// A client that reads and writes keys through any node of a cluster.
///
/// Cloning is cheap. Clones share the connections, which close when the last clone is dropped. Operations are builders:
/// `.await` runs them, and dropping the future cancels them. To use a key group, pass `bucket/group` wherever a method
/// takes a bucket.
///
/// Any number of tokio runtimes can share a client, at the same time or one after another. Each gets its own connections.
///
/// ```no_run
/// use kindred_client::{Client, GetResult};
///
/// # async fn example() -> Result<(), kindred_client::Error> {
/// let client = Client::connect(["127.0.0.1:7400", "127.0.0.1:7401", "127.0.0.1:7402"]).await?;
/// client.put("default", "greeting", "hello").await?;
/// match client.get("default", "greeting").await? {
///     GetResult::Found(found) => println!("{:?} has the context {:?}", found.value, found.context),
///     GetResult::Conflict(conflict) => println!("found {} siblings", conflict.versions.len()),
///     GetResult::Absent(_) => println!("not found"),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) runtimes: Runtimes,
    pub(crate) batching: bool,
    pub(crate) trace_source: Option<TraceSource>,
    pub(crate) resolvers: HashMap<String, Arc<dyn Resolver>>,
    pub(crate) read: ReadOptions,
    pub(crate) write: WriteOptions,
    pub(crate) timeout: Duration,
    pub(crate) grace: Duration,
    pub(crate) attempts: u32,
    pub(crate) update_attempts: u32,
    pub(crate) updates: UpdateQueue,
}

impl Client {
    /// Connects to a cluster with the defaults of [`ClientBuilder`]. Each endpoint has the form `host:port`.
    ///
    /// Returns as soon as one endpoint is connected. Fails if no endpoint is reachable.
    pub async fn connect<A: Into<String>>(
        endpoints: impl IntoIterator<Item = A>,
    ) -> Result<Self, Error> {
        Self::builder(endpoints).connect().await
    }

    /// Returns a builder for a client that uses these endpoints.
    pub fn builder<A: Into<String>>(endpoints: impl IntoIterator<Item = A>) -> ClientBuilder {
        ClientBuilder::new(endpoints.into_iter().map(Into::into).collect())
    }

    /// Reads a key.
    pub fn get(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Get<Self> {
        let options = self.inner.read.clone();
        Get::new(self.clone(), request::key(bucket, key), options)
    }

    /// Stores a value. Pass the context of the preceding read, or the put may overwrite versions that you haven't seen.
    ///
    /// ```no_run
    /// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
    /// let seen = client.get("default", "cart").await?;
    /// let stored = client.put("default", "cart", "milk, eggs").context(seen.context()).await?;
    /// if stored.versions_held > 1 {
    ///     println!("another client wrote concurrently: read and resolve the siblings");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn put(
        &self,
        bucket: impl Into<String>,
        key: impl AsRef<[u8]>,
        value: impl Into<Value>,
    ) -> Put<Self> {
        let options = self.inner.write.clone();
        Put::new(
            self.clone(),
            request::key(bucket, key),
            value.into(),
            options,
        )
    }

    /// Deletes a key. A concurrently written value survives the delete.
    pub fn delete(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Delete<Self> {
        let options = self.inner.write.clone();
        Delete::new(self.clone(), request::key(bucket, key), options)
    }

    /// Changes a key's expiration without changing its value.
    pub fn touch(
        &self,
        bucket: impl Into<String>,
        key: impl AsRef<[u8]>,
        expiry: Expiry,
    ) -> Touch<Self> {
        let options = self.inner.write.clone();
        Touch::new(self.clone(), request::key(bucket, key), expiry, options)
    }

    /// Reads up to 1,000 keys in one call. Each read succeeds or fails independently.
    ///
    /// ```no_run
    /// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
    /// for result in client.batch_get([("default", "cart"), ("default", "greeting")]).await? {
    ///     println!("{:?}", result?);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn batch_get<B, K>(&self, keys: impl IntoIterator<Item = (B, K)>) -> BatchGet
    where
        B: Into<String>,
        K: AsRef<[u8]>,
    {
        let keys = keys
            .into_iter()
            .map(|(bucket, key)| request::key(bucket, key));
        BatchGet::new(self.clone(), keys.collect())
    }

    /// Writes up to 1,000 keys in one call. A batch is not a transaction: each write succeeds or fails independently.
    ///
    /// ```no_run
    /// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
    /// use kindred_client::{Delete, Mutation, Put};
    ///
    /// let mutations: [Mutation; 2] = [
    ///     Put::of("default", "cart", "milk").into(),
    ///     Delete::of("default", "greeting").into(),
    /// ];
    /// for result in client.batch_write(mutations).await? {
    ///     println!("{:?}", result?.dot);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn batch_write<M: Into<Mutation>>(
        &self,
        mutations: impl IntoIterator<Item = M>,
    ) -> BatchWrite {
        let mutations = mutations.into_iter().map(Into::into);
        BatchWrite::new(self.clone(), mutations.collect())
    }

    /// Reads a key, resolves its siblings, applies `change`, and stores the result with the context of the read. If
    /// another client wrote concurrently, the update resolves the new siblings too.
    ///
    /// The closure receives the current value, or `None` if the key is absent, and returns a [`Value`] or a [`Change`].
    /// It runs again only if its write was definitely not applied.
    ///
    /// ```no_run
    /// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
    /// use kindred_client::{Value, last_writer};
    ///
    /// let updated = client
    ///     .update("default", "visits", |current| {
    ///         let count = current.map_or(0, |value| value.data.len());
    ///         Value::from("x".repeat(count + 1))
    ///     })
    ///     .resolver(last_writer)
    ///     .await?;
    /// println!("{:?}", updated.value);
    /// # Ok(())
    /// # }
    /// ```
    pub fn update<F, C>(
        &self,
        bucket: impl Into<String>,
        key: impl AsRef<[u8]>,
        change: F,
    ) -> Update<Self, F>
    where
        F: FnMut(Option<&Value>) -> C + Send + 'static,
        C: Into<Change>,
    {
        Update::new(self.clone(), request::key(bucket, key), change)
    }

    /// Returns a handle to a counter. Changing a counter needs no prior read and creates no siblings.
    ///
    /// ```no_run
    /// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
    /// let visits = client.counter("default", "visits");
    /// println!("visit {}", visits.add(1).await?);
    /// # Ok(())
    /// # }
    /// ```
    pub fn counter(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Counter {
        Counter::new(self.field(bucket, key))
    }

    /// Returns a handle to a set whose concurrent changes merge automatically.
    pub fn set(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> SharedSet {
        SharedSet::new(self.field(bucket, key))
    }

    /// Returns a handle to a flag whose concurrent changes merge automatically.
    pub fn flag(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Flag {
        Flag::new(self.field(bucket, key))
    }

    /// Returns a handle to a register, which keeps the most recently assigned value.
    pub fn register(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Register {
        Register::new(self.field(bucket, key))
    }

    /// Returns a handle to a max register, which keeps the largest number written to it.
    pub fn maximum(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Extremum {
        Extremum::new(self.field(bucket, key), Which::Maximum)
    }

    /// Returns a handle to a min register, which keeps the smallest number written to it.
    pub fn minimum(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Extremum {
        Extremum::new(self.field(bucket, key), Which::Minimum)
    }

    fn field(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Field {
        Field::new(self.clone(), request::key(bucket, key))
    }

    /// Acquires a lock, waiting for it if necessary. A lock is a key in a linearizable bucket. It is held until it is
    /// released or lost.
    ///
    /// ```no_run
    /// # async fn write_reports(token: u64) {}
    /// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
    /// let lock = client.lock("locks", "reports").await?;
    /// tokio::select! {
    ///     () = write_reports(lock.token()) => println!("done"),
    ///     () = lock.lost() => println!("lost the lock"),
    /// }
    /// lock.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn lock(&self, bucket: impl Into<String>, name: impl AsRef<[u8]>) -> Acquire {
        Acquire::new(self.clone(), bucket.into(), name.as_ref())
    }

    /// Creates a session, which guarantees read-your-writes and monotonic reads at any consistency level.
    #[must_use]
    pub fn session(&self) -> Session {
        Session::new(self.clone())
    }

    /// Creates a pipeline, which keeps up to 1,024 operations in flight and uses one stream per endpoint.
    #[must_use]
    pub fn pipeline(&self) -> Pipeline {
        self.pipeline_with_in_flight(1024)
    }

    /// Creates a pipeline with up to `in_flight` operations in flight. Further operations are queued.
    #[must_use]
    pub fn pipeline_with_in_flight(&self, in_flight: usize) -> Pipeline {
        Pipeline::new(self.clone(), in_flight)
    }

    /// Looks up the outcome of the write with this request ID. Use it after
    /// [`Outcome::Unknown`](crate::Outcome::Unknown). Only the consistency level in `options` is used.
    pub async fn write_outcome(
        &self,
        bucket: impl Into<String>,
        key: impl AsRef<[u8]>,
        request_id: impl Into<RequestId>,
        options: ReadOptions,
    ) -> Result<WriteOutcome, Error> {
        let request = proto::GetWriteOutcomeRequest {
            key: Some(request::key(bucket, key)),
            request_id: request_id.into().into(),
            options: Some(options.into()),
        };
        let response = retry::unary(self, Kind::Read, |transport, _| {
            let mut stub = stub(transport);
            (request.clone(), move |timed| async move {
                stub.get_write_outcome(timed).await
            })
        });
        Ok(response.await?.into())
    }

    /// Fetches the placement table that [direct routing](ClientBuilder::direct_routing) uses for a bucket and its
    /// groups.
    pub async fn placement(&self, bucket: &str) -> Result<Arc<Placement>, Error> {
        let (bucket, _) = request::split_place(bucket.to_owned());
        Placement::fetch(
            &self.inner.endpoints(),
            self.inner.budget(),
            &bucket,
            Vec::new(),
        )
        .await
    }

    /// Returns a connection to a node. Use it with the [generated stubs](crate::proto) to call RPCs that this client
    /// doesn't wrap.
    ///
    /// ```no_run
    /// use kindred_client::proto::{
    ///     ListBucketsRequest, bucket_service_client::BucketServiceClient,
    /// };
    ///
    /// # async fn example(client: kindred_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut buckets = BucketServiceClient::new(client.transport().await?);
    /// let response = buckets.list_buckets(ListBucketsRequest::default()).await?;
    /// println!("{} buckets", response.into_inner().buckets.len());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn transport(&self) -> Result<Transport, Error> {
        let mut attempts = Attempts::new(Kind::Read, self.inner.budget());
        let connection = attempts.connection(&self.inner.endpoints(), None).await?;
        Ok(connection.transport)
    }
}

impl Call for Client {
    async fn call<R: Request>(self, request: R) -> Result<R::Output, Error> {
        self.call_within(request, self.inner.budget()).await
    }
}

impl Client {
    pub(crate) async fn call_within<R: Request>(
        &self,
        mut request: R,
        budget: Budget,
    ) -> Result<R::Output, Error> {
        let id = request.identify();
        let response = self
            .attempt(&request, budget, |attempt, request, _| {
                request.send(attempt)
            })
            .await
            .map_err(|error| error.of(id))?;
        self.learn_from(request.key(), &response);
        Ok(response)
    }

    /// Sends a request with retries. The last argument of `send` is true if an earlier attempt may have been applied.
    pub(crate) async fn attempt<R, A, F>(
        &self,
        request: &R,
        budget: Budget,
        send: impl Fn(Attempt, R, bool) -> F + Send + Sync,
    ) -> Result<A, Error>
    where
        R: Request,
        F: Future<Output = Result<A, Status>> + Send,
    {
        let resend = match R::KIND {
            Kind::Read => Resend::AtOnce,
            Kind::Write => Resend::AfterDeadline {
                value_bytes: request.value_bytes(),
            },
        };
        retry::on_key(
            self,
            R::KIND,
            request.key(),
            budget,
            resend,
            request.sharing(),
            |attempt, unknown| {
                let mut request = request.clone();
                if unknown {
                    request.mark_retry();
                }
                send(attempt, request, unknown)
            },
        )
        .await
        .map_err(|error| error.after_earlier_call(request.is_retry()))
    }

    /// Returns a connected replica of the key, or `None` if the caller should use any endpoint.
    pub(crate) async fn replica_for(
        &self,
        key: &proto::Key,
        budget: Budget,
        route: Route,
    ) -> Option<Arc<Endpoint>> {
        let endpoints = self.inner.endpoints();
        let router = endpoints.router.as_ref()?;
        router.replica_for(self, budget, key, route).await
    }

    /// Tells the router which cluster map version a response reported.
    pub(crate) fn learn_from(&self, key: &proto::Key, response: &impl request::KeyResult) {
        self.learn_epoch(key, response.topology_epoch());
    }

    pub(crate) fn learn_epoch(&self, key: &proto::Key, topology_epoch: Option<u64>) {
        if let (Some(router), Some(epoch)) = (&self.inner.endpoints().router, topology_epoch) {
            router.layout_seen(self, &key.bucket, epoch);
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

impl Inner {
    pub(crate) fn endpoints(&self) -> Arc<Endpoints> {
        self.runtimes.current()
    }

    pub(crate) fn resolver_of(&self, bucket: &str) -> Option<Arc<dyn Resolver>> {
        self.resolvers.get(request::bucket_name(bucket)).cloned()
    }

    /// Returns the retry budget for an operation that starts now.
    pub(crate) fn budget(&self) -> Budget {
        Budget {
            attempts: self.attempts,
            deadline: Instant::now() + self.timeout,
            grace: self.grace,
        }
    }
}
