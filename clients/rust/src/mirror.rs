//! A copy of a range of keys in memory, which a watch keeps current.

use std::fmt;
use std::mem::take;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tokio::time::{Instant, interval};

use crate::batcher_stream::lock;
use crate::error::Kind;
use crate::mirror_copy::{Held, LocalCopy};
use crate::proto::WatchResponse;
use crate::resumed::Items;
use crate::{Bucket, Code, Entry, Error, Watch};

const TICK: Duration = Duration::from_secs(1);

/// The keys under a prefix, served from memory. Created by [`Bucket::mirror`]. Dropping it ends its watch.
///
/// During an outage or a reload, the mirror serves its old copy, and [`stale_since`](Self::stale_since) says so. It
/// follows the cluster in a task, so the runtime that created it must keep running.
#[must_use = "dropping a mirror ends it"]
pub struct Mirror<T> {
    shared: Arc<Shared<T>>,
    task: AbortHandle,
}

/// A key whose stored content has changed in a [`Mirror`].
#[derive(Debug)]
#[non_exhaustive]
pub struct MirrorChange<T> {
    /// The key's name.
    pub key: Bytes,
    /// What [`Mirror::get`] now returns for the key.
    pub value: Result<Option<Arc<T>>, Error>,
}

type Listener<T> = Arc<dyn Fn(&[MirrorChange<T>]) + Send + Sync>;

struct Shared<T> {
    /// The copy, or the error that has ended the watch.
    copy: Mutex<Result<LocalCopy<T>, Error>>,
    listeners: Mutex<Vec<Listener<T>>>,
}

impl<T: Send + Sync + 'static> Bucket<T> {
    /// Loads the keys with this prefix, and then follows their changes in the background.
    ///
    /// ```no_run
    /// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
    /// let flags = client.bucket::<bool>("config").mirror("flags/").await?;
    /// flags.on_change(|changes| println!("{} flags have changed", changes.len()));
    /// let is_on = flags.get("flags/checkout")?.is_some_and(|flag| *flag);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn mirror(&self, prefix: impl AsRef<[u8]>) -> Result<Mirror<T>, Error> {
        let shared = Arc::new(Shared {
            copy: Mutex::new(Ok(LocalCopy::new())),
            listeners: Mutex::default(),
        });
        let (loaded, has_loaded) = oneshot::channel();
        let follower = Follower {
            bucket: self.clone(),
            watch: self.watching(prefix).report_expiry(),
            shared: Arc::clone(&shared),
            loaded: Some(loaded),
        };
        let task = tokio::spawn(self.client.inner.trace().scope(follower.run())).abort_handle();
        let mirror = Mirror { shared, task };
        // If the follower ends instead, the copy has its error.
        let _ = has_loaded.await;
        mirror.read(|_| ())?;
        Ok(mirror)
    }
}

impl<T> Mirror<T> {
    /// Returns a key's value, or `None` if the key is absent. Fails if the value can't be decoded or resolved, or if an
    /// error has ended the watch.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Arc<T>>, Error> {
        self.read(|copy| copy.get(key.as_ref()))?
    }

    /// Returns a snapshot of the readable entries, in the byte order of their keys.
    pub fn entries(&self) -> Result<Vec<(Bytes, Arc<T>)>, Error> {
        self.read(LocalCopy::entries)
    }

    /// Returns when the mirror noticed a disconnection or a gap, or `None` if it is following the cluster.
    pub fn stale_since(&self) -> Result<Option<SystemTime>, Error> {
        self.read(LocalCopy::stale_since)
    }

    /// Adds a function that receives the keys that have changed, after each step. It runs on the mirror's task, so it
    /// must not block.
    pub fn on_change(&self, listener: impl Fn(&[MirrorChange<T>]) + Send + Sync + 'static) {
        lock(&self.shared.listeners).push(Arc::new(listener));
    }

    fn read<R>(&self, read: impl FnOnce(&LocalCopy<T>) -> R) -> Result<R, Error> {
        let copy = lock(&self.shared.copy);
        copy.as_ref().map(read).map_err(Error::clone)
    }
}

impl<T> Drop for Mirror<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<T> fmt::Debug for Mirror<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mirror").finish_non_exhaustive()
    }
}

impl<T> Shared<T> {
    fn change<R: Default>(&self, change: impl FnOnce(&mut LocalCopy<T>) -> R) -> R {
        lock(&self.copy).as_mut().map(change).unwrap_or_default()
    }

    /// Applies one step, and then tells the listeners about it.
    fn step(&self, step: impl FnOnce(&mut LocalCopy<T>) -> Vec<MirrorChange<T>>) {
        let changes = self.change(step);
        if !changes.is_empty() {
            let listeners = lock(&self.listeners).clone();
            for listener in listeners {
                listener(&changes);
            }
        }
    }

    fn end(&self, error: Error) {
        let mut copy = lock(&self.copy);
        if copy.is_ok() {
            *copy = Err(error);
        }
    }
}

struct Follower<T> {
    bucket: Bucket<T>,
    watch: Watch,
    shared: Arc<Shared<T>>,
    loaded: Option<oneshot::Sender<()>>,
}

impl<T: Send + Sync + 'static> Follower<T> {
    async fn run(mut self) {
        let mut messages = self.open();
        let mut ticks = interval(TICK);
        loop {
            let message = tokio::select! {
                Some(message) = messages.next() => message,
                _ = ticks.tick() => {
                    self.shared.step(|copy| copy.tick(Instant::now(), SystemTime::now()));
                    continue;
                }
            };
            match message {
                Err(error) => return self.shared.end(error),
                Ok(message) if message.changes.iter().any(|change| change.replayed) => {
                    self.shared.change(LocalCopy::reload);
                    self.watch.mark_started();
                    messages = self.open();
                }
                Ok(message) => self.apply(message),
            }
        }
    }

    fn open(&self) -> Items<WatchResponse, WatchResponse> {
        let messages = self.watch.clone().items(|message| vec![take(message)]);
        let shared = Arc::clone(&self.shared);
        messages.link().set_listener(move |error| {
            if error.is_some() {
                shared.change(LocalCopy::mark_stale);
            }
        });
        messages
    }

    fn apply(&mut self, mut message: WatchResponse) {
        let states = take(&mut message.changes).into_iter().map(|change| {
            let entry = Entry::of(change.key, change.state);
            (entry.key.clone(), Held::of(&self.bucket, entry))
        });
        // Decode the values before taking the lock that readers need.
        let states = states.collect();
        self.shared
            .step(|copy| copy.apply(&message, states, Instant::now()));
        if let Some(loaded) = self.loaded.take_if(|_| message.synced) {
            // The caller may have stopped waiting.
            let _ = loaded.send(());
        }
    }
}

impl<T> Drop for Follower<T> {
    fn drop(&mut self) {
        let message = "the mirror's task panicked, or its runtime shut down";
        self.shared
            .end(Error::local(Kind::Read, Code::Cancelled, message));
    }
}
