use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;

use crate::error::Error;
use crate::operation::{Delete, Expiry, Get, Put, Touch};
use crate::request::{self, Call, KeyResult as _, Request};
use crate::{Change, Client, Context, Update, Value, proto};

/// The maximum number of keys that a session remembers.
const KEYS_MAX: usize = 10_000;

/// A sequence of causally related operations.
///
/// Once a session has read or written a key, it never reads an older state of that key. Its writes replace exactly the
/// versions that it has seen. These guarantees hold at any consistency level and through any node.
///
/// The session remembers the context of the last response for each key, so its operations don't take a context.
/// Operations on the same key run one at a time. The first write to a key that the session has not read is a blind
/// write. The session remembers the 10,000 most recently used keys, and treats an evicted key as if it were new.
///
/// Cloning is cheap. Clones share one session.
///
/// ```no_run
/// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
/// use kindred_client::ConsistencyLevel::One;
///
/// let session = client.session();
/// session.put("default", "name", "Ann").consistency(One).await?;
/// let read = session.get("default", "name").consistency(One).await?; // Returns "Ann" or a later value.
/// # let _ = read;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Session {
    client: Client,
    memory: Arc<Mutex<Memory>>,
}

/// The latest context of one key. It is locked while an operation on the key is in flight.
pub(crate) type Seen = Arc<tokio::sync::Mutex<Option<Context>>>;

impl Session {
    pub(crate) fn new(client: Client) -> Self {
        Self {
            client,
            memory: Arc::new(Mutex::new(Memory::new(KEYS_MAX))),
        }
    }

    /// Reads a key. The result includes every write that the session has seen.
    pub fn get(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Get<Self> {
        let options = self.client.inner.read.clone();
        Get::new(self.clone(), request::key(bucket, key), options)
    }

    /// Stores a value, replacing the versions that the session has seen.
    pub fn put(
        &self,
        bucket: impl Into<String>,
        key: impl AsRef<[u8]>,
        value: impl Into<Value>,
    ) -> Put<Self> {
        let options = self.client.inner.write.clone();
        Put::new(
            self.clone(),
            request::key(bucket, key),
            value.into(),
            options,
        )
    }

    /// Deletes the versions that the session has seen.
    pub fn delete(&self, bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Delete<Self> {
        let options = self.client.inner.write.clone();
        Delete::new(self.clone(), request::key(bucket, key), options)
    }

    /// Changes a key's expiration if the key still holds the versions that the session has seen.
    pub fn touch(
        &self,
        bucket: impl Into<String>,
        key: impl AsRef<[u8]>,
        expiry: Expiry,
    ) -> Touch<Self> {
        let options = self.client.inner.write.clone();
        Touch::new(self.clone(), request::key(bucket, key), expiry, options)
    }

    /// Works like [`Client::update`], but starts from a state that includes every write that the session has seen.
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

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn seen(&self, key: &proto::Key) -> Seen {
        let mut memory = self.memory.lock().unwrap_or_else(PoisonError::into_inner);
        memory.seen(key)
    }
}

impl Call for Session {
    async fn call<R: Request>(self, mut request: R) -> Result<R::Output, Error> {
        let seen = self.seen(request.key());
        let mut seen = seen.lock().await;
        if let Some(context) = &*seen {
            request.continue_from(context);
        }
        let output = self.client.call(request).await?;
        *seen = Some(output.seen().clone());
        Ok(output)
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").finish_non_exhaustive()
    }
}

/// Bucket, group and key.
type Name = (String, Option<Bytes>, Bytes);

/// An LRU cache of the latest context of each key.
struct Memory {
    keys_max: usize,
    seen: HashMap<Name, (Seen, u64)>,
    /// The keys, ordered by last use.
    order: BTreeMap<u64, Name>,
    clock: u64,
}

impl Memory {
    fn new(keys_max: usize) -> Self {
        Self {
            keys_max,
            seen: HashMap::new(),
            order: BTreeMap::new(),
            clock: 0,
        }
    }

    fn seen(&mut self, key: &proto::Key) -> Seen {
        self.clock += 1;
        let bucket = request::bucket_name(&key.bucket).to_owned();
        let name = (
            bucket,
            key.group.clone(),
            request::own_name(Some(key.clone())),
        );
        let (seen, used) = self.seen.entry(name.clone()).or_default();
        let seen = Arc::clone(seen);
        self.order.remove(used);
        *used = self.clock;
        self.order.insert(self.clock, name);
        self.forget();
        seen
    }

    fn forget(&mut self) {
        let surplus = self.seen.len().saturating_sub(self.keys_max);
        // Never evict a key that is in use, or its operations would stop being serialized.
        let idle = |name: &&Name| Arc::strong_count(&self.seen[*name].0) == 1;
        let forgotten: Vec<Name> = self
            .order
            .values()
            .filter(idle)
            .take(surplus)
            .cloned()
            .collect();
        for name in forgotten {
            if let Some((_, used)) = self.seen.remove(&name) {
                self.order.remove(&used);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicts_the_least_recently_used_idle_key() {
        let mut memory = Memory::new(2);
        let remember = |memory: &mut Memory, key: &'static str| {
            let seen = memory.seen(&request::key("default", key));
            *seen.try_lock().unwrap() = Some(Context::from_bytes(key));
        };
        let known = |memory: &Memory, key: &'static str| {
            let name = ("default".to_owned(), None, Bytes::from(key));
            memory.seen.contains_key(&name)
        };
        remember(&mut memory, "a");
        remember(&mut memory, "b");
        remember(&mut memory, "a");
        remember(&mut memory, "c");
        assert!(known(&memory, "a") && !known(&memory, "b") && known(&memory, "c"));

        let in_use = memory.seen(&request::key("", "a"));
        assert_eq!(*in_use.try_lock().unwrap(), Some(Context::from_bytes("a")));
        remember(&mut memory, "d");
        remember(&mut memory, "e");
        assert!(known(&memory, "a") && known(&memory, "e") && !known(&memory, "d"));
        assert_eq!(memory.order.len(), memory.seen.len());
    }
}
