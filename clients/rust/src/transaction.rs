//! Transactions and consistent reads, which require a linearizable bucket.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use prost::Message as _;

use crate::attempt::Attempt;
use crate::connection::Connection;
use crate::error::{Error, Kind};
use crate::lease::Lease;
use crate::operation::wire_duration;
use crate::proto::{self, check::Test, mutation::Op, put_request};
use crate::request::Sharing;
use crate::start_deadline::Resend;
use crate::{
    Bucket, Client, Condition, Entry, GetResult, KeyState, Lock, RequestId, Value, request, retry,
};

/// Checks and changes up to 100 keys atomically. Created by [`Client::transaction`] or [`Bucket::transaction`].
///
/// The checks see the keys as they were before any of the writes, and each key can be written once.
#[derive(Clone, Debug)]
#[must_use = "a transaction does nothing until it is committed"]
pub struct Transaction<B = ()> {
    client: Client,
    /// The typed bucket that encodes the values, if there is one.
    bucket: B,
    place: String,
    request: proto::TransactRequest,
    id: Option<RequestId>,
    lease: Option<Arc<Lease>>,
    /// True from `attach_to` until the next commit. A later commit may use another lock.
    is_newly_attached: Arc<AtomicBool>,
    /// The first invalid argument.
    invalid: Option<Error>,
}

/// The outcome of a transaction. It is final, whether or not the transaction was applied.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "a check may have failed"]
pub struct TransactionResult {
    /// False if a check failed or the lease has ended, in which case nothing was written.
    pub applied: bool,
    /// The index of the first check that failed, if there is one.
    pub failed_check: Option<usize>,
    /// The new revision of each written key, in order. It is empty if `replayed` is true.
    pub revisions: Vec<u64>,
    /// True if this is the outcome of an earlier attempt with the same request ID.
    pub replayed: bool,
    /// The new count of each counter that the transaction changed, in order. It leaves out the keys that you may not read.
    pub counts: Vec<NewCount>,
}

/// The count of one counter after a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewCount {
    /// The counter's key.
    pub key: bytes::Bytes,
    /// The counter's field in a map. It is empty for the key's top-level value.
    pub path: Vec<String>,
    /// The count.
    pub count: i64,
}

/// The value of a key at the time of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshot<T> {
    /// The value, or `None` if the key is absent.
    pub value: Option<T>,
    /// A condition for [`Transaction::check`]. It is true as long as the key stays in this state.
    pub unchanged: Condition,
}

impl Client {
    /// Starts building a transaction in a linearizable bucket.
    ///
    /// ```no_run
    /// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
    /// let transfer = client.transaction("bank").check_at_least("ann", 30).add("ann", -30).add("ben", 30);
    /// println!("paid: {}", transfer.commit().await?.applied);
    /// # Ok(())
    /// # }
    /// ```
    pub fn transaction(&self, bucket: impl Into<String>) -> Transaction {
        Transaction::new(self.clone(), (), bucket.into())
    }

    /// Reads 1 to 100 keys of a linearizable bucket as they were at a single instant.
    pub async fn get_together<K: AsRef<[u8]>>(
        &self,
        bucket: impl Into<String>,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Entry>, Error> {
        let bucket = bucket.into();
        let keys: Vec<_> = keys
            .into_iter()
            .map(|key| request::key(&bucket, key))
            .collect();
        self.transact_get(&keys).await
    }

    pub(crate) async fn transact_get(&self, keys: &[proto::Key]) -> Result<Vec<Entry>, Error> {
        let (budget, trace) = (self.inner.budget(), self.inner.trace());
        let attempt = |connection: Connection, left, _, _| {
            let mut request = trace.request(proto::TransactGetRequest { keys: keys.into() });
            request.set_timeout(left);
            async move {
                let mut stub = connection.stub();
                let call = stub.transact_get(request);
                retry::once(Kind::Read, &connection, budget.deadline, call).await
            }
        };
        let endpoints = &self.inner.endpoints();
        let read = retry::run_attempts(
            Kind::Read,
            budget,
            endpoints,
            None,
            Resend::AtOnce,
            Sharing::Connection,
            attempt,
        );
        let results = read.await?.results;
        Ok(keys
            .iter()
            .zip(results)
            .map(|(key, state)| Entry::of(Some(key.clone()), Some(state)))
            .collect())
    }

    /// Sends a transaction to the leader of the first key that it writes, or else checks.
    async fn transact(
        &self,
        request: &proto::TransactRequest,
    ) -> Result<proto::TransactResponse, Error> {
        let written = request
            .mutations
            .iter()
            .find_map(|one| match one.op.as_ref()? {
                Op::Put(put) => put.key.as_ref(),
                Op::Delete(delete) => delete.key.as_ref(),
                Op::Update(update) => update.key.as_ref(),
            });
        let key = request::key_of(written.or_else(|| request.checks.first()?.key.as_ref()));
        let resend = Resend::Transaction {
            value_bytes: request.encoded_len(),
        };
        let mut retry = None;
        let send = |attempt: Attempt, _| {
            let mut request = request.clone();
            request.options.get_or_insert_default().retry = retry.replace(true);
            attempt.transact(request)
        };
        retry::on_key(
            self,
            Kind::Write,
            key,
            self.inner.budget(),
            resend,
            Sharing::Stream,
            send,
        )
        .await
    }
}

impl<T: 'static> Bucket<T> {
    /// Starts building a transaction that encodes its values with the bucket's codec.
    pub fn transaction(&self) -> Transaction<Self> {
        Transaction::new(self.client.clone(), self.clone(), self.name.clone())
    }

    /// Reads 1 to 100 keys of a linearizable bucket as they were at a single instant.
    pub async fn get_together<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Snapshot<T>>, Error> {
        let entries = self.client.get_together(&self.name, keys).await?;
        let snapshots = entries.into_iter().map(|entry| {
            let revision = match &entry.state {
                KeyState::Plain(GetResult::Found(found)) => found.revision,
                _ => None,
            };
            Ok(Snapshot {
                value: self.entry(entry)?.1,
                unchanged: revision.map_or(Condition::Absent, Condition::Revision),
            })
        });
        snapshots.collect()
    }
}

impl Transaction {
    /// Stores a value.
    pub fn put(self, key: impl AsRef<[u8]>, value: impl Into<Value>) -> Self {
        self.store(key, Ok(value.into()), None)
    }

    /// Stores a value that expires after `ttl`.
    pub fn put_with_ttl(
        self,
        key: impl AsRef<[u8]>,
        value: impl Into<Value>,
        ttl: Duration,
    ) -> Self {
        self.store(key, Ok(value.into()), Some(ttl))
    }
}

impl<T: 'static> Transaction<Bucket<T>> {
    /// Stores a value. If it can't be encoded, the commit fails.
    pub fn put(self, key: impl AsRef<[u8]>, value: &T) -> Self {
        let encoded = self.bucket.encode(key.as_ref(), value, &[]);
        self.store(key, encoded, None)
    }

    /// Stores a value that expires after `ttl`.
    pub fn put_with_ttl(self, key: impl AsRef<[u8]>, value: &T, ttl: Duration) -> Self {
        let encoded = self.bucket.encode(key.as_ref(), value, &[]);
        self.store(key, encoded, Some(ttl))
    }
}

impl<B> Transaction<B> {
    fn new(client: Client, bucket: B, place: String) -> Self {
        Self {
            client,
            bucket,
            place,
            request: proto::TransactRequest::default(),
            id: None,
            lease: None,
            is_newly_attached: Arc::default(),
            invalid: None,
        }
    }

    /// Requires that a key meets a condition.
    pub fn check(self, key: impl AsRef<[u8]>, condition: Condition) -> Self {
        self.require(key, Test::Condition(condition.into()))
    }

    /// Requires that a counter is at least `value`. A missing counter counts as zero.
    pub fn check_at_least(self, key: impl AsRef<[u8]>, value: i64) -> Self {
        self.check_field_at_least(key, &[], value)
    }

    /// Works like [`check_at_least`](Self::check_at_least) for a field of a map.
    pub fn check_field_at_least(self, key: impl AsRef<[u8]>, path: &[&str], value: i64) -> Self {
        let path = path.iter().map(|&name| name.into()).collect();
        self.require(key, Test::AtLeast(proto::CounterBound { path, value }))
    }

    /// Requires that a counter is at most `value`. A missing counter counts as zero.
    pub fn check_at_most(self, key: impl AsRef<[u8]>, value: i64) -> Self {
        self.check_field_at_most(key, &[], value)
    }

    /// Works like [`check_at_most`](Self::check_at_most) for a field of a map.
    pub fn check_field_at_most(self, key: impl AsRef<[u8]>, path: &[&str], value: i64) -> Self {
        let path = path.iter().map(|&name| name.into()).collect();
        self.require(key, Test::AtMost(proto::CounterBound { path, value }))
    }

    /// Deletes a key.
    pub fn delete(self, key: impl AsRef<[u8]>) -> Self {
        let key = Some(request::key(&self.place, key));
        self.write(Op::Delete(proto::DeleteRequest {
            key,
            ..Default::default()
        }))
    }

    /// Adds to a counter.
    pub fn add(self, key: impl AsRef<[u8]>, amount: i64) -> Self {
        self.add_to_field(key, &[], amount)
    }

    /// Works like [`add`](Self::add) for a field of a map.
    pub fn add_to_field(self, key: impl AsRef<[u8]>, path: &[&str], amount: i64) -> Self {
        self.count(key, path, amount, None)
    }

    /// Works like [`add`](Self::add). If the addition creates the key, it expires after `ttl`.
    pub fn add_with_ttl(self, key: impl AsRef<[u8]>, amount: i64, ttl: Duration) -> Self {
        self.count(key, &[], amount, Some(ttl))
    }

    /// Works like [`add_with_ttl`](Self::add_with_ttl) for a field of a map.
    pub fn add_to_field_with_ttl(
        self,
        key: impl AsRef<[u8]>,
        path: &[&str],
        amount: i64,
        ttl: Duration,
    ) -> Self {
        self.count(key, path, amount, Some(ttl))
    }

    fn count(
        self,
        key: impl AsRef<[u8]>,
        path: &[&str],
        amount: i64,
        ttl: Option<Duration>,
    ) -> Self {
        let key = Some(request::key(&self.place, key));
        let changes = vec![proto::Change {
            path: path.iter().map(|&name| name.into()).collect(),
            change: Some(proto::change::Change::Count(amount)),
        }];
        self.write(Op::Update(proto::UpdateRequest {
            key,
            changes,
            ttl: ttl.map(wire_duration),
            ..Default::default()
        }))
    }

    /// Makes the following checks and writes refer to another part of the same bucket. Pass `bucket/group` for a key
    /// group, or the bucket's name for its ungrouped keys.
    pub fn within(mut self, place: impl Into<String>) -> Self {
        self.place = place.into();
        self
    }

    /// Requires that a lock in the same bucket is still held, and attaches every put to it. A commit has only one
    /// lock. See [`Lock::put`].
    pub fn attach_to(mut self, lock: &Lock) -> Self {
        let is_other = |lease: &Arc<Lease>| !Arc::ptr_eq(lease, &lock.lease);
        let is_newly_attached = self.is_newly_attached.load(Ordering::Relaxed);
        if is_newly_attached && self.lease.as_ref().is_some_and(is_other) {
            let message = "the transaction is already attached to a lock; to require another one, \
                check that its key's revision equals its token";
            let error = Error::invalid(Kind::Write, proto::ErrorReason::InvalidRequest, message);
            self.invalid.get_or_insert(error);
        }
        self.lease = Some(Arc::clone(&lock.lease));
        self.is_newly_attached = Arc::new(AtomicBool::new(true));
        self
    }

    /// Sets the request ID. By default, each commit has a random ID. If the outcome of a commit is unknown, pass
    /// [`Error::request_id`] and commit again within 10 minutes.
    ///
    /// An earlier call may have used the ID, so a failure has [`Outcome::Unknown`](crate::Outcome::Unknown) unless
    /// it is final for every attempt, as an invalid argument is.
    pub fn request_id(mut self, id: impl Into<RequestId>) -> Self {
        self.id = Some(id.into());
        self
    }

    /// Runs the transaction. A failed check isn't an error, so look at [`TransactionResult::applied`].
    pub async fn commit(&self) -> Result<TransactionResult, Error> {
        if let Some(error) = &self.invalid {
            return Err(error.clone());
        }
        self.is_newly_attached.store(false, Ordering::Relaxed);
        let id = self.id.unwrap_or_else(RequestId::for_transaction);
        let mut request = self.request.clone();
        let options = request.options.get_or_insert_default();
        options.request_id = id.into();
        options.request_id_generated = self.id.is_none().then_some(true);
        request.lease = self
            .lease
            .as_ref()
            .map(|lease| lease.attach(&request.mutations));
        let response = self.client.transact(&request).await;
        let is_resent = self.id.is_some() && !request.mutations.is_empty();
        let response =
            response.map_err(|error| error.of(Some(id)).after_earlier_call(is_resent))?;
        let counts = response.counts.into_iter().filter_map(|count| {
            let Op::Update(update) = request
                .mutations
                .get(count.mutation as usize)?
                .op
                .as_ref()?
            else {
                return None;
            };
            Some(NewCount {
                key: request::own_name(update.key.clone()),
                path: count.path,
                count: count.value,
            })
        });
        Ok(TransactionResult {
            counts: counts.collect(),
            applied: response.applied,
            failed_check: response.failed_check.map(|index| index as usize),
            revisions: response.revisions,
            replayed: response.replayed,
        })
    }

    fn require(mut self, key: impl AsRef<[u8]>, test: Test) -> Self {
        let (key, test) = (Some(request::key(&self.place, key)), Some(test));
        self.request.checks.push(proto::Check { key, test });
        self
    }

    fn store(
        mut self,
        key: impl AsRef<[u8]>,
        value: Result<Value, Error>,
        ttl: Option<Duration>,
    ) -> Self {
        let key = Some(request::key(&self.place, key));
        match value {
            Ok(value) => self.write(Op::Put(proto::PutRequest {
                key,
                value: Some(value.into()),
                expiry: ttl.map(|ttl| put_request::Expiry::Ttl(wire_duration(ttl))),
                ..Default::default()
            })),
            Err(error) => {
                self.invalid.get_or_insert(error);
                self
            }
        }
    }

    fn write(mut self, op: Op) -> Self {
        self.request
            .mutations
            .push(proto::Mutation { op: Some(op) });
        self
    }
}
