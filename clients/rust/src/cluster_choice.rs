//! Keeps a client within the cluster that most of its endpoints belong to. A survey probes every listed endpoint for its
//! cluster's UID. Each call then names the chosen UID, and a node of another cluster rejects the call, which starts a
//! new survey.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tonic::metadata::{Ascii, MetadataValue};

use crate::connection::Endpoint;
use crate::monitor::SILENT_CODES;
use crate::proto::ProbeRequest;
use crate::proto::probe_service_client::ProbeServiceClient;
use crate::status;

/// The name of the request header, of the probe's trailer, and of the `field` in a rejection's detail.
pub(crate) const CLUSTER_HEADER: &str = "kindred-cluster";

/// How long a survey waits for the other endpoints after the first response.
const GRACE: Duration = Duration::from_millis(500);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// The next survey starts after one of these intervals, depending on whether the endpoints agree.
const INTERVAL: Duration = Duration::from_secs(60);
const DISPUTED_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct ClusterChoice {
    header: RwLock<Option<MetadataValue<Ascii>>>,
    /// True if a call must lock the state, because a survey is due or the endpoints have no majority.
    is_unsettled: AtomicBool,
    has_foreign: AtomicBool,
    /// Set by a move to another cluster, and cleared by the router, whose tables belong to one cluster.
    pub(crate) has_switched: AtomicBool,
    state: Mutex<State>,
    wanted: Notify,
    /// Signals that the votes have been counted.
    pub(crate) decided: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    voters: Vec<String>,
    /// The UID at each address, or empty text for a node without one. An endpoint that is down keeps its vote, so that
    /// an outage can't move the client to another cluster.
    votes: HashMap<String, String>,
    foreign: Vec<String>,
    /// Names each cluster with its endpoints, if there is more than one.
    disagreement: Option<String>,
    /// Half of the client's timeout, which limits the grace period.
    grace_max: Option<Duration>,
    is_due: bool,
    is_surveying: bool,
    /// True if calls must wait for a survey.
    is_in_doubt: bool,
}

impl ClusterChoice {
    /// Keeps a survey from waiting for more than half of the client's timeout.
    pub(crate) fn limit_to(&self, timeout: Duration) {
        self.state().grace_max = Some(timeout / 2);
    }

    /// Returns the value of the header that names the cluster.
    pub(crate) fn header(&self) -> Option<MetadataValue<Ascii>> {
        let header = self.header.read().unwrap_or_else(PoisonError::into_inner);
        header.clone()
    }

    pub(crate) fn has_foreign(&self) -> bool {
        self.has_foreign.load(Ordering::Relaxed)
    }

    /// Returns false if the address is known to belong to another cluster than the majority.
    pub(crate) fn allows(&self, address: &str) -> bool {
        !self.has_foreign() || !self.state().foreign.iter().any(|one| one == address)
    }

    /// Makes the next call start a survey. A client with one endpoint needs none until it discovers other members.
    pub(crate) fn expire(&self) {
        let mut state = self.state();
        state.is_due = true;
        self.is_unsettled.store(true, Ordering::Release);
    }

    /// Records that an endpoint has rejected a call, because the call named another cluster.
    pub(crate) fn rejected_by(&self, address: &str) {
        let mut state = self.state();
        let is_in = |addresses: &[String]| addresses.iter().any(|one| one == address);
        if is_in(&state.voters) && !is_in(&state.foreign) && !state.is_tied() {
            (state.is_in_doubt, state.is_due) = (true, true);
            self.is_unsettled.store(true, Ordering::Release);
        }
    }

    pub(crate) fn is_settled(&self) -> bool {
        !self.is_unsettled.load(Ordering::Acquire)
    }

    /// Starts a survey if one is due, and waits for it if necessary. Fails if no cluster has a majority.
    pub(crate) async fn wait(&self) -> Result<(), String> {
        let survey = {
            let mut state = self.state();
            if state.is_due && !state.is_surveying {
                state.is_surveying = true;
                state.is_in_doubt |= state.votes.is_empty() && state.voters.len() > 1;
                self.wanted.notify_one();
            }
            state.is_in_doubt.then(|| self.decided.subscribe())
        };
        if let Some(mut survey) = survey {
            // This can't fail, because `self` owns the sender.
            let _ = survey.changed().await;
        }
        let state = self.state();
        match &state.disagreement {
            Some(text) if state.is_tied() => Err(format!("{text}, and none has a majority")),
            _ => Ok(()),
        }
    }

    /// Sets the endpoints that vote, and returns the task that runs the surveys. `changed` signals their connections.
    pub(crate) fn start(
        self: Arc<Self>,
        listed: &[Arc<Endpoint>],
        changed: Arc<watch::Sender<()>>,
    ) -> impl Future<Output = ()> + use<> {
        let mut voters: Vec<Arc<Endpoint>> = Vec::new();
        for endpoint in listed {
            if !voters.iter().any(|one| one.address == endpoint.address) {
                voters.push(Arc::clone(endpoint));
            }
        }
        self.state().voters = voters.iter().map(|one| one.address.clone()).collect();
        if voters.len() > 1 {
            self.expire();
        }
        async move {
            let mut probes = JoinSet::new();
            let mut due = None;
            loop {
                tokio::select! {
                    () = self.wanted.notified() => {
                        let probe = |one| ask(Arc::clone(one), changed.subscribe());
                        probes = voters.iter().map(probe).collect();
                        self.survey(&mut probes).await;
                        due = Some(self.decide(true));
                    }
                    Some(late) = probes.join_next() => {
                        if let Ok(Some((address, uid))) = late {
                            self.state().votes.insert(address, uid);
                            due = Some(self.decide(false));
                        }
                    }
                    () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                        due = None;
                        // A stub on a kept transport doesn't report its rejections, so this survey can't wait for a call.
                        self.state().is_surveying = true;
                        self.wanted.notify_one();
                    }
                }
            }
        }
    }

    /// Collects votes until most endpoints agree, or until the grace period ends.
    async fn survey(&self, probes: &mut JoinSet<Option<(String, String)>>) {
        let count = probes.len();
        let grace = GRACE.min(self.state().grace_max.unwrap_or(GRACE));
        let mut fresh = Vec::new();
        let mut deadline = Instant::now() + PROBE_TIMEOUT;
        while let Ok(Some(ended)) = timeout_at(deadline, probes.join_next()).await {
            let Ok(Some((address, uid))) = ended else {
                continue;
            };
            deadline = deadline.min(Instant::now() + grace);
            self.state().votes.insert(address, uid.clone());
            fresh.push(uid.clone());
            if 2 * fresh.iter().filter(|one| **one == uid).count() > count {
                return;
            }
        }
    }

    /// Counts the votes, and returns when the next survey is due.
    fn decide(&self, ends_survey: bool) -> Instant {
        let mut state = self.state();
        let clusters = state.clusters();
        let total: usize = clusters.iter().map(|(_, at)| at.len()).sum();
        let winner = clusters.iter().find(|(_, at)| 2 * at.len() > total);
        let winner = winner.map(|(uid, _)| uid);
        let names: Vec<_> = clusters
            .iter()
            .map(|(uid, at)| format!("cluster {uid} at {}", at.join(", ")))
            .collect();
        let disagreement = (names.len() > 1).then(|| {
            let names = names.join("; ");
            format!("the endpoints belong to different clusters ({names})")
        });
        let is_news = disagreement != state.disagreement;
        state.disagreement.clone_from(&disagreement);
        state.foreign = clusters
            .iter()
            .filter(|(uid, _)| winner.is_some_and(|winner| winner != uid))
            .flat_map(|(_, at)| at.clone())
            .collect();
        self.has_foreign
            .store(!state.foreign.is_empty(), Ordering::Relaxed);
        if !state.is_tied() {
            let chosen = winner.and_then(|uid| uid.parse().ok());
            let mut header = self.header.write().unwrap_or_else(PoisonError::into_inner);
            if header.is_some() && *header != chosen {
                self.has_switched.store(true, Ordering::Relaxed);
            }
            *header = chosen;
        }
        if ends_survey {
            (state.is_surveying, state.is_in_doubt) = (false, false);
            state.is_due = state.votes.is_empty();
        }
        self.is_unsettled
            .store(state.is_due || state.is_tied(), Ordering::Release);
        if !state.is_in_doubt {
            self.decided.send_replace(());
        }
        drop(state);
        if let (true, Some(text), Some(uid)) = (is_news, &disagreement, winner) {
            log::warn!("{text}, so this client uses only cluster {uid}");
        }
        Instant::now() + disagreement.map_or(INTERVAL, |_| DISPUTED_INTERVAL)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns true if no cluster has a majority. A majority would make the other clusters foreign.
    fn is_tied(&self) -> bool {
        self.disagreement.is_some() && self.foreign.is_empty()
    }

    /// Returns each UID with the addresses that have reported it.
    fn clusters(&self) -> Vec<(String, Vec<String>)> {
        let mut clusters: Vec<(String, Vec<String>)> = Vec::new();
        for address in &self.voters {
            let Some(uid) = self.votes.get(address).filter(|uid| !uid.is_empty()) else {
                continue;
            };
            match clusters.iter_mut().find(|(one, _)| one == uid) {
                Some((_, at)) => at.push(address.clone()),
                None => clusters.push((uid.clone(), vec![address.clone()])),
            }
        }
        clusters
    }
}

/// Returns an endpoint's address and vote, or `None` if it didn't respond.
async fn ask(
    endpoint: Arc<Endpoint>,
    mut changed: watch::Receiver<()>,
) -> Option<(String, String)> {
    let probe = async {
        let failures = endpoint.failures();
        let connection = loop {
            if let Some(connection) = endpoint.connection() {
                break connection;
            }
            if endpoint.failures() > failures {
                return None;
            }
            endpoint.connect_now();
            changed.changed().await.ok()?;
        };
        let mut stub = ProbeServiceClient::new(connection.transport.clone());
        match stub.probe(ProbeRequest::default()).await {
            Ok(response) => {
                let uid = response.metadata().get(CLUSTER_HEADER);
                Some(
                    uid.and_then(|uid| uid.to_str().ok())
                        .unwrap_or("")
                        .to_owned(),
                )
            }
            Err(status) if status::is_broken_connection(&status) => {
                connection.broke();
                None
            }
            Err(status) => (!SILENT_CODES.contains(&status.code())).then(String::new),
        }
    };
    let uid = timeout(PROBE_TIMEOUT, probe).await.ok()??;
    Some((endpoint.address.clone(), uid))
}
