//! Cluster membership: this process's lease and the other processes on the same database.
//!
//! An aggregator on SQLite has a single process and does not use this module. `placement.rs` and the hub assign jobs to
//! processes.

mod joining;
mod member;
pub(crate) mod placement;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tributary_store::{Process, Store, StoreError};

pub(crate) use joining::check_settings;
pub(crate) use member::Member;

/// Time for which a process keeps its jobs without renewing its lease. Nodes disconnect from an unresponsive process
/// after 12 s.
const LEASE: Duration = Duration::from_secs(10);

/// Interval between lease renewals.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// The cluster state that all tasks of this process share.
#[derive(Debug)]
pub struct Cluster {
    /// The name of this process.
    pub(crate) name: String,
    /// Maps each agency whose session belongs to another process to that process.
    pub(crate) remote_agencies: watch::Sender<HashMap<String, String>>,
    lease_state: watch::Sender<LeaseState>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct LeaseState {
    /// Start of the current uninterrupted lease, or `None` while the lease is expired.
    held_since: Option<Instant>,
    /// Whether the lease has ever expired.
    has_lapsed: bool,
    /// The other live processes at the last renewal.
    others: Vec<String>,
}

impl Cluster {
    /// Creates the state of a process that has just acquired its lease.
    pub(crate) fn new(name: String, others: Vec<String>) -> Arc<Self> {
        let state = LeaseState { held_since: Some(Instant::now()), has_lapsed: false, others };
        Arc::new(Self {
            name,
            remote_agencies: watch::Sender::default(),
            lease_state: watch::Sender::new(state),
        })
    }

    /// Renews the lease for as long as the future is polled. `store` has dedicated connections, so that jobs cannot
    /// delay a renewal. `describe` returns this process's current description.
    ///
    /// # Errors
    /// If another process has taken this one's name.
    pub(crate) async fn keep_lease(
        &self,
        store: &Store,
        describe: impl Fn() -> Process,
    ) -> anyhow::Result<()> {
        let mut until = Instant::now() + LEASE;
        loop {
            sleep(RENEWAL_INTERVAL).await;
            let (requested_at, this_process) = (Instant::now(), describe());
            let renewal = renew(store, &this_process);
            tokio::pin!(renewal);
            let renewed = tokio::select! {
                biased;
                () = sleep_until(until) => {
                    self.mark_lease_expired();
                    renewal.await
                }
                renewed = &mut renewal => renewed,
            };
            match renewed {
                Ok(Some(others)) => {
                    until = requested_at + LEASE;
                    self.lease_state.send_modify(|state| {
                        state.held_since.get_or_insert(requested_at);
                        state.others = others;
                    });
                }
                Ok(None) => bail!(
                    "another process has started as {}, so this process is stopping: give each process its own \
                     `address` under [cluster]",
                    self.name
                ),
                Err(error) => tracing::debug!(%error, "cannot renew the lease"),
            }
        }
    }

    /// Returns the other process to which an agency's session is assigned, if any.
    pub(crate) fn assigned_process(&self, agency: &str) -> Option<String> {
        self.remote_agencies.borrow().get(agency).cloned()
    }

    /// Returns whether this process may take over jobs whose owner's lease has expired. If this process's own lease has
    /// ever expired, the process must first hold the renewed lease for half a lease period: after a database outage,
    /// the other processes are about to renew their leases too.
    pub(crate) fn may_take_over(&self) -> bool {
        let state = self.lease_state.borrow();
        state.held_since.is_some_and(|since| !state.has_lapsed || since.elapsed() >= LEASE / 2)
    }

    /// Waits until this process's lease has expired and the last renewal found other processes. Those processes may
    /// take over its jobs, so agencies must reconnect to those processes.
    pub(crate) async fn wait_for_lease_loss(&self) {
        self.wait_until(|state| state.held_since.is_none() && !state.others.is_empty()).await;
    }

    /// Waits until this process holds its lease.
    pub(crate) async fn wait_for_lease(&self) {
        self.wait_until(|state| state.held_since.is_some()).await;
    }

    /// Waits until `process` has left the cluster.
    pub(crate) async fn wait_for_departure(&self, process: &str) {
        // `others` is updated only when the lease is renewed, so it may still lack a process that has just joined.
        // Wait for a renewal first.
        sleep(2 * RENEWAL_INTERVAL).await;
        self.wait_until(|state| !state.others.iter().any(|other| other == process)).await;
    }

    /// Runs cluster-wide work while this process is the leader, which is the live process whose name sorts first. Two
    /// processes may briefly both act as leader.
    pub(crate) async fn run_while_leader<F: Future>(&self, work: impl Fn() -> F) -> F::Output {
        let is_leader = |state: &LeaseState| {
            let has_earlier_name = state.others.iter().any(|other| *other < self.name);
            !has_earlier_name && (state.held_since.is_some() || state.others.is_empty())
        };
        loop {
            self.wait_until(is_leader).await;
            tokio::select! {
                done = work() => return done,
                () = self.wait_until(|state| !is_leader(state)) => {}
            }
        }
    }

    fn mark_lease_expired(&self) {
        if self.lease_state.borrow().held_since.is_some() {
            tracing::error!(
                "this process has not reached the database for {} s, or was suspended: other processes may take over \
                 its jobs",
                LEASE.as_secs()
            );
            self.lease_state
                .send_modify(|state| (state.held_since, state.has_lapsed) = (None, true));
        }
    }

    async fn wait_until(&self, condition: impl FnMut(&LeaseState) -> bool) {
        // The wait cannot fail, because `self` owns the sender.
        let _ = self.lease_state.subscribe().wait_for(condition).await;
    }
}

/// Renews the lease and returns the other processes' names, or `None` if another process has taken this name.
async fn renew(store: &Store, this_process: &Process) -> Result<Option<Vec<String>>, StoreError> {
    if !store.renew_lease(this_process, LEASE).await? {
        return Ok(None);
    }
    let names = store.processes().await?.into_iter().map(|process| process.name);
    Ok(Some(names.filter(|name| *name != this_process.name).collect()))
}
