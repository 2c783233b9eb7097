//! The keys that are attached to a lock.

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::Client;
use crate::proto::{self, mutation::Op};

/// How many attached keys a lock remembers.
const ATTACHED_KEYS_MAX: usize = 1_000;
/// The server's limit on the keys in one consistent read.
const READ_KEYS_MAX: usize = 100;

#[derive(Debug)]
pub(crate) struct Lease {
    message: proto::Lease,
    keys: Mutex<HashSet<proto::Key>>,
}

impl Lease {
    pub(crate) fn new(key: proto::Key, revision: u64) -> Self {
        Self {
            message: proto::Lease {
                key: Some(key),
                revision,
            },
            keys: Mutex::default(),
        }
    }

    /// Returns the lease for a transaction, and remembers the keys that the transaction attaches.
    pub(crate) fn attach(&self, mutations: &[proto::Mutation]) -> proto::Lease {
        let mut keys = self.keys();
        for mutation in mutations {
            if let Some(Op::Put(put)) = &mutation.op
                && keys.len() < ATTACHED_KEYS_MAX
            {
                keys.extend(put.key.clone());
            }
        }
        self.message.clone()
    }

    /// Reads the keys of a released lock, which makes watches report their deletion immediately.
    pub(crate) async fn read_attached(&self, client: &Client) {
        let keys: Vec<_> = self.keys().drain().collect();
        for part in keys.chunks(READ_KEYS_MAX) {
            if client.transact_get(part).await.is_err() {
                // The keys are already gone, and watches still report that within the lock's TTL.
                return;
            }
        }
    }

    fn keys(&self) -> MutexGuard<'_, HashSet<proto::Key>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
