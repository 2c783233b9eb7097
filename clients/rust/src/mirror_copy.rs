//! Decides what a mirror holds after each message of its watch, and as time passes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use tokio::time::Instant;

use crate::{Bucket, Entry, Error, GetResult, KeyState, MirrorChange, Stamp, Value, proto};

/// How long a stale mirror waits before it drops expired keys. A watch doesn't see the renewals of a lock, so the keys
/// that are attached to one can look expired.
const EXPIRY_DELAY: Duration = Duration::from_secs(5);
/// How long the mirror keeps a value that is newer than the cluster's, before it concludes that the write was lost.
const AHEAD_MAX: Duration = Duration::from_secs(60);

/// The state of a key that exists.
pub(crate) struct Held<T> {
    value: Result<Option<Arc<T>>, Error>,
    content: Content,
    /// The time of the latest write. It is `None` for a linearizable key, whose reads never go back, and for a CRDT.
    written_at: Option<SystemTime>,
    expires_at: Option<SystemTime>,
}

#[derive(PartialEq)]
enum Content {
    Values(Vec<Value>),
    Merged(proto::MergedValue),
}

impl<T: 'static> Held<T> {
    /// Returns `None` if the key is absent.
    pub(crate) fn of(bucket: &Bucket<T>, entry: Entry) -> Option<Self> {
        let versions: Vec<(Option<&Value>, &Stamp)> = match &entry.state {
            KeyState::Plain(GetResult::Absent(_)) => return None,
            KeyState::Plain(GetResult::Found(found)) => vec![(Some(&found.value), &found.stamp)],
            KeyState::Plain(GetResult::Conflict(conflict)) => {
                let versions = conflict.versions.iter();
                versions
                    .map(|one| (one.value.as_ref(), &one.stamp))
                    .collect()
            }
            KeyState::Merged(_) => Vec::new(),
        };
        let values = || {
            versions
                .iter()
                .filter_map(|(value, stamp)| Some(((*value)?, *stamp)))
        };
        let expiries: Option<Vec<_>> = values().map(|(_, stamp)| stamp.expire_time).collect();
        let latest = versions.iter().map(|(_, stamp)| stamp.written_at).max();
        let (content, written_at) = match &entry.state {
            KeyState::Plain(found) => (
                Content::Values(values().map(|(value, _)| value.clone()).collect()),
                latest.filter(|_| found.revision().is_none()),
            ),
            KeyState::Merged(merged) => (Content::Merged(merged.clone()), None),
        };
        Some(Self {
            content,
            written_at,
            expires_at: expiries.into_iter().flatten().max(),
            value: bucket.entry(entry).map(|(_, value)| value.map(Arc::new)),
        })
    }
}

/// The keys that a mirror serves, and those that it is loading.
pub(crate) struct LocalCopy<T> {
    keys: BTreeMap<Bytes, Held<T>>,
    /// The next copy, from a gap until the watch has caught up.
    loading: Option<BTreeMap<Bytes, Held<T>>>,
    /// The cluster's state of each key for which the mirror has a newer one, and since when it has.
    behind: BTreeMap<Bytes, (Held<T>, Instant)>,
    stale_since: Option<SystemTime>,
}

impl<T> LocalCopy<T> {
    pub(crate) fn new() -> Self {
        Self {
            keys: BTreeMap::new(),
            loading: Some(BTreeMap::new()),
            behind: BTreeMap::new(),
            stale_since: None,
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Arc<T>>, Error> {
        let held = self.keys.get(key);
        held.map_or(Ok(None), |held| held.value.clone())
    }

    pub(crate) fn entries(&self) -> Vec<(Bytes, Arc<T>)> {
        let all = self.keys.iter();
        all.filter_map(|(key, held)| Some((key.clone(), held.value.as_ref().ok()?.clone()?)))
            .collect()
    }

    pub(crate) fn stale_since(&self) -> Option<SystemTime> {
        self.stale_since
    }

    pub(crate) fn mark_stale(&mut self) {
        self.stale_since.get_or_insert_with(SystemTime::now);
    }

    pub(crate) fn reload(&mut self) {
        self.mark_stale();
        self.loading = Some(BTreeMap::new());
    }

    /// Applies one message with its decoded states, and returns the changes that readers can see.
    pub(crate) fn apply(
        &mut self,
        message: &proto::WatchResponse,
        states: Vec<(Bytes, Option<Held<T>>)>,
        now: Instant,
    ) -> Vec<MirrorChange<T>> {
        if message.gap {
            self.reload();
        }
        let mut changes = Vec::new();
        for (key, state) in states {
            match (&mut self.loading, state) {
                (Some(loading), Some(held)) => drop(loading.insert(key, held)),
                (Some(loading), None) => drop(loading.remove(&key)),
                (None, Some(held)) if self.behind.contains_key(&key) => {
                    changes.extend(self.set_unless_older(key, held, now));
                }
                (None, state) => changes.extend(self.set(key, state)),
            }
        }
        if let Some(loaded) = self.loading.take_if(|_| message.synced) {
            let gone = self.keys.keys().filter(|key| !loaded.contains_key(*key));
            for key in gone.cloned().collect::<Vec<_>>() {
                changes.extend(self.set(key, None));
            }
            for (key, held) in loaded {
                changes.extend(self.set_unless_older(key, held, now));
            }
            changes.sort_by(|a, b| a.key.cmp(&b.key));
        }
        if self.loading.is_none() && !message.catching_up() {
            self.stale_since = None;
        }
        changes
    }

    /// Gives up the values that the cluster has lost, and drops the expired keys that no node can report.
    pub(crate) fn tick(&mut self, now: Instant, time: SystemTime) -> Vec<MirrorChange<T>> {
        let is_stale = self.stale_since.is_some();
        let drops_all = self.stale_since.is_some_and(|at| at + EXPIRY_DELAY <= time);
        let has_expired = |held: &Held<T>| held.expires_at.is_some_and(|at| at <= time);
        let mut due: Vec<_> = (self.behind.iter())
            .filter(|(key, (_, since))| {
                !is_stale && (*since + AHEAD_MAX <= now || has_expired(&self.keys[*key]))
            })
            .map(|(key, _)| key.clone())
            .collect();
        if drops_all {
            let expired = self.keys.iter().filter(|(_, held)| has_expired(held));
            due.extend(expired.map(|(key, _)| key.clone()));
        }
        let changes = due.into_iter().filter_map(|key| {
            let state = self.behind.remove(&key).filter(|_| !is_stale);
            self.set(key, state.map(|(held, _)| held))
        });
        changes.collect()
    }

    fn set_unless_older(
        &mut self,
        key: Bytes,
        held: Held<T>,
        now: Instant,
    ) -> Option<MirrorChange<T>> {
        let ours = self.keys.get(&key).and_then(|ours| ours.written_at);
        if held.written_at.is_none() || held.written_at >= ours {
            return self.set(key, Some(held));
        }
        let since = self.behind.get(&key).map_or(now, |(_, since)| *since);
        self.behind.insert(key, (held, since));
        None
    }

    fn set(&mut self, key: Bytes, state: Option<Held<T>>) -> Option<MirrorChange<T>> {
        self.behind.remove(&key);
        let old = self.keys.remove(&key);
        let is_same = old.as_ref().map(|it| &it.content) == state.as_ref().map(|it| &it.content);
        self.keys.extend(state.map(|held| (key.clone(), held)));
        (!is_same).then(|| MirrorChange {
            value: self.get(&key),
            key,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    /// Returns a key whose value is the time of its write.
    fn state(key: &'static str, written_at: u64) -> (Bytes, Option<Held<u64>>) {
        let held = Held {
            value: Ok(Some(Arc::new(written_at))),
            content: Content::Values(vec![written_at.to_string().into()]),
            written_at: Some(at(written_at)),
            expires_at: None,
        };
        (key.into(), Some(held))
    }

    fn message(gap: bool, synced: bool) -> proto::WatchResponse {
        proto::WatchResponse {
            gap,
            synced,
            ..Default::default()
        }
    }

    fn values(copy: &LocalCopy<u64>) -> Vec<u64> {
        copy.entries().iter().map(|(_, value)| **value).collect()
    }

    #[test]
    fn serves_the_old_copy_until_a_reload_ends() {
        let (mut copy, now) = (LocalCopy::new(), Instant::now());
        copy.apply(
            &message(false, true),
            vec![state("a", 1), state("b", 2), state("c", 3)],
            now,
        );
        assert!(
            copy.apply(
                &message(true, false),
                vec![state("c", 4), state("a", 1)],
                now
            )
            .is_empty()
        );
        assert_eq!(values(&copy), [1, 2, 3]);
        assert!(copy.stale_since().is_some());
        let changes = copy.apply(&message(false, true), Vec::new(), now);
        assert_eq!(
            changes.iter().map(|it| &it.key).collect::<Vec<_>>(),
            ["b", "c"]
        );
        assert_eq!((values(&copy), copy.stale_since()), (vec![1, 4], None));
    }

    #[test]
    fn stays_stale_while_its_watch_is_catching_up() {
        let (mut copy, now) = (LocalCopy::new(), Instant::now());
        copy.apply(&message(false, true), vec![state("a", 1)], now);
        copy.mark_stale();
        let resumed = proto::WatchResponse {
            catching_up: Some(true),
            ..Default::default()
        };
        copy.apply(&resumed, Vec::new(), now);
        assert!(copy.stale_since().is_some());
        copy.apply(&message(false, false), Vec::new(), now);
        assert_eq!(copy.stale_since(), None);
    }

    #[test]
    fn keeps_a_newer_value_for_a_minute() {
        let (mut copy, now) = (LocalCopy::new(), Instant::now());
        copy.apply(
            &message(false, true),
            vec![state("a", 5), state("b", 5)],
            now,
        );
        copy.apply(
            &message(true, true),
            vec![state("a", 1), state("b", 1)],
            now,
        );
        copy.apply(
            &message(false, false),
            vec![state("a", 2), state("b", 6)],
            now,
        );
        assert!(copy.tick(now + AHEAD_MAX / 2, at(0)).is_empty());
        assert_eq!(values(&copy), [5, 6]);
        assert_eq!(copy.tick(now + AHEAD_MAX, at(0)).len(), 1);
        assert_eq!(values(&copy), [2, 6]);
    }

    #[test]
    fn drops_expired_keys_once_it_has_been_stale_for_a_while() {
        let (mut copy, now) = (LocalCopy::new(), Instant::now());
        let mut expiring = state("a", 1);
        expiring.1.as_mut().unwrap().expires_at = Some(at(2));
        copy.apply(&message(false, true), vec![expiring, state("b", 3)], now);
        assert!(copy.tick(now, SystemTime::now()).is_empty());
        copy.mark_stale();
        let since = copy.stale_since().unwrap();
        assert!(copy.tick(now, since + EXPIRY_DELAY / 2).is_empty());
        assert_eq!(copy.tick(now, since + EXPIRY_DELAY).len(), 1);
        assert_eq!(values(&copy), [3]);
    }
}
