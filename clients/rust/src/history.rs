//! The earlier values of a key.

use std::fmt;
use std::time::SystemTime;

use crate::defaults::{self, Inherited};
use crate::error::Kind;
use crate::proto::history_service_client::HistoryServiceClient;
use crate::proto::{GetHistoryRequest, history_entry, history_point};
use crate::{
    Bucket, Client, Context, Error, HistoryCut, OperationFuture, Value, connection, proto, request,
    retry,
};

/// A point in the history of a key. It converts from a [`SystemTime`] or a [`HistoryEntry`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Point {
    /// The state at this time.
    Time(SystemTime),
    /// The state that the write with this [`HistoryEntry::version`] stored.
    Version(String),
}

impl From<SystemTime> for Point {
    fn from(time: SystemTime) -> Self {
        Self::Time(time)
    }
}

impl<V> From<&HistoryEntry<V>> for Point {
    fn from(entry: &HistoryEntry<V>) -> Self {
        Self::Version(entry.version.clone())
    }
}

impl From<Point> for proto::HistoryPoint {
    fn from(point: Point) -> Self {
        let point = Some(match point {
            Point::Time(time) => history_point::Point::Time(time.into()),
            Point::Version(version) => history_point::Point::Version(version),
        });
        Self { point }
    }
}

/// The writes of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct History<V = Value> {
    /// The entries, newest first.
    pub entries: Vec<HistoryEntry<V>>,
    /// The earliest time for which the history knows the key's state.
    pub reaches: SystemTime,
    /// Why the history doesn't reach further back, or `None` if no write is missing.
    pub cut: Option<HistoryCut>,
    /// The context that covers the key's current state.
    pub context: Context,
}

/// One write in the history of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HistoryEntry<V = Value> {
    /// The name of the write.
    pub version: String,
    /// When the write was made, according to the cluster's time.
    pub written_at: SystemTime,
    /// The authenticated identity of the writer. It is empty if there was none.
    pub author: String,
    /// The value that the write stored, or `None` if it deleted the key.
    pub value: Option<V>,
    /// When the value expires, if it does.
    pub expire_time: Option<SystemTime>,
    /// True if no later write has replaced this one.
    pub is_current: bool,
}

/// A read of a key's history, created by `history`. Use `.await` to run it.
#[must_use = "an operation does nothing until it is awaited"]
pub struct GetHistory<V = Value> {
    client: Client,
    request: GetHistoryRequest,
    decode: Box<dyn Fn(Value) -> V + Send + Sync>,
}

impl Client {
    /// Returns who changed a key, when, and to what. The bucket must keep a [history](crate::EnsureBucket::history).
    ///
    /// ```no_run
    /// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
    /// for entry in client.history("config", "flags/checkout").limit(5).await?.entries {
    ///     println!("{} wrote {:?}", entry.author, entry.value);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn history(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> GetHistory {
        GetHistory::new(self, request::key(bucket, key), |value| value)
    }
}

impl<T: Send + 'static> Bucket<T> {
    /// Works like [`Client::history`]. An entry that can't be decoded has an error as its value.
    pub fn history(&self, key: impl AsRef<[u8]>) -> GetHistory<Result<T, Error>> {
        let (bucket, name) = (self.clone(), key.as_ref().to_vec());
        let decode = move |value| bucket.decode(&name, &value);
        GetHistory::new(&self.client, request::key(&self.name, key), decode)
    }

    /// Returns the value that a key had at an earlier point, or `None` if it was absent. Siblings need the bucket's own
    /// [resolver](Self::resolver).
    pub async fn get_at(
        &self,
        key: impl AsRef<[u8]>,
        point: impl Into<Point>,
    ) -> Result<Option<T>, Error> {
        let key = key.as_ref();
        let entries = self
            .client
            .history(&self.name, key)
            .at(point)
            .await?
            .entries;
        let oldest_first = entries.iter().rev().filter_map(|one| one.value.as_ref());
        self.merge_values(key, oldest_first.collect())
    }
}

impl<V> GetHistory<V> {
    fn new(
        client: &Client,
        key: proto::Key,
        decode: impl Fn(Value) -> V + Send + Sync + 'static,
    ) -> Self {
        Self {
            client: client.clone(),
            request: GetHistoryRequest {
                key: Some(key),
                options: Some(client.inner.read.clone().only_strength().into()),
                ..GetHistoryRequest::default()
            },
            decode: Box::new(decode),
        }
    }

    /// Returns only the newest entries. The default, 0, means no limit.
    pub fn limit(mut self, entries: u32) -> Self {
        self.request.limit = entries;
        self
    }

    /// Returns only the entries that made up the key's state at this point.
    pub fn at(mut self, point: impl Into<Point>) -> Self {
        self.request.at = Some(point.into().into());
        self
    }

    async fn run(self) -> Result<History<V>, Error> {
        let send = |request| {
            retry::unary(&self.client, Kind::Read, move |transport, _| {
                let stub = HistoryServiceClient::new(transport);
                let mut stub = stub.max_decoding_message_size(connection::MESSAGE_BYTES_MAX);
                (Clone::clone(&request), move |timed| async move {
                    stub.get_history(timed).await
                })
            })
        };
        let response = defaults::send(self.request.clone(), Inherited::ALL, send).await?;
        let cut = Some(response.cut()).filter(|cut| *cut != HistoryCut::Unspecified);
        let entries = response.entries.into_iter().map(|entry| HistoryEntry {
            version: entry.version,
            written_at: time(entry.written_at).unwrap_or(SystemTime::UNIX_EPOCH),
            author: entry.author,
            value: match entry.body {
                Some(history_entry::Body::Value(value)) => Some((self.decode)(value.into())),
                Some(history_entry::Body::Deleted(_)) | None => None,
            },
            expire_time: time(entry.expire_time),
            is_current: entry.current,
        });
        Ok(History {
            entries: entries.collect(),
            reaches: time(response.reaches).unwrap_or(SystemTime::UNIX_EPOCH),
            cut,
            context: Context::from_bytes(response.context),
        })
    }
}

fn time(timestamp: Option<prost_types::Timestamp>) -> Option<SystemTime> {
    timestamp?.try_into().ok()
}

impl<V: 'static> IntoFuture for GetHistory<V> {
    type Output = Result<History<V>, Error>;
    type IntoFuture = OperationFuture<History<V>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl<V> fmt::Debug for GetHistory<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("GetHistory").field(&self.request).finish()
    }
}
