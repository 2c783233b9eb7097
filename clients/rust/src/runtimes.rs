//! Gives each tokio runtime its own connections.
//!
//! A socket and the tasks that drive it work only while their runtime does. Nothing reveals that another runtime is idle
//! or about to end, so a call never depends on one.

use std::sync::{Arc, PoisonError, RwLock};

use tokio::runtime::{Handle, Id};

use crate::endpoints::Endpoints;

/// The endpoints of each runtime that has used the client, oldest first. The list is never empty.
pub(crate) struct Runtimes(RwLock<Vec<(Id, Arc<Endpoints>)>>);

impl Runtimes {
    /// `first` must belong to the current runtime.
    pub(crate) fn new(first: Endpoints) -> Self {
        Self(RwLock::new(vec![(Handle::current().id(), Arc::new(first))]))
    }

    /// Returns the endpoints of the current runtime, and starts them on their first use. Outside of a runtime, returns
    /// the newest ones.
    pub(crate) fn current(&self) -> Arc<Endpoints> {
        let id = Handle::try_current().map(|runtime| runtime.id()).ok();
        let find = |all: &[(Id, Arc<Endpoints>)]| {
            let mut newest_first = all.iter().rev();
            let found = newest_first.find(|(own, _)| id.is_none_or(|id| id == *own));
            found.map(|(_, endpoints)| Arc::clone(endpoints))
        };
        if let Some(found) = find(&self.0.read().unwrap_or_else(PoisonError::into_inner)) {
            return found;
        }
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        find(&all).unwrap_or_else(|| {
            let (_, newest) = &all[all.len() - 1];
            let started = Arc::new(newest.for_current_runtime());
            all.retain(|(_, endpoints)| !endpoints.have_stopped());
            all.push((Handle::current().id(), Arc::clone(&started)));
            started
        })
    }
}
