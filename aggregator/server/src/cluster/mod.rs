//! This process among the others on one database: its lease, and who else is there.
//!
//! A file has one process, and none of this. Which job is whose is a matter of `placement.rs` and the hub.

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

/// For how long a process keeps its jobs without a word. Nodes leave one that is frozen after 12 s.
const LEASE: Duration = Duration::from_secs(10);

/// How often it says one.
const RENEWAL: Duration = Duration::from_secs(1);

/// What all tasks of this process know of it.
#[derive(Debug)]
pub struct Cluster {
    /// This process.
    pub(crate) name: String,
    /// By agency, the other process that is to have its session.
    pub(crate) elsewhere: watch::Sender<HashMap<String, String>>,
    known: watch::Sender<Known>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Known {
    /// Since when its lease has held without a break; `None` while it does not.
    held_since: Option<Instant>,
    /// Whether it has ever ended.
    has_lapsed: bool,
    /// Who else was there at the last look.
    others: Vec<String>,
}

impl Cluster {
    /// Of a process that has just got its lease.
    pub(crate) fn new(name: String, others: Vec<String>) -> Arc<Self> {
        let known = Known { held_since: Some(Instant::now()), has_lapsed: false, others };
        Arc::new(Self {
            name,
            elsewhere: watch::Sender::default(),
            known: watch::Sender::new(known),
        })
    }

    /// Renews the lease for as long as it is polled. `store` has connections of its own, so that no job's step is in the way;
    /// `describe` says how things stand here now.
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
            sleep(RENEWAL).await;
            let (asked, own) = (Instant::now(), describe());
            let renewal = renew(store, &own);
            tokio::pin!(renewal);
            let renewed = tokio::select! {
                biased;
                () = sleep_until(until) => {
                    self.lapse();
                    renewal.await
                }
                renewed = &mut renewal => renewed,
            };
            match renewed {
                Ok(Some(others)) => {
                    until = asked + LEASE;
                    self.known.send_modify(|known| {
                        known.held_since.get_or_insert(asked);
                        known.others = others;
                    });
                }
                Ok(None) => bail!(
                    "another process has started as {}, and this one ends: give each its own `address` under [cluster]",
                    self.name
                ),
                Err(error) => tracing::debug!(%error, "the lease is not renewed"),
            }
        }
    }

    /// The other process that is to have an agency's session, if any.
    pub(crate) fn home_of(&self, agency: &str) -> Option<String> {
        self.elsewhere.borrow().get(agency).cloned()
    }

    /// Whether jobs may be taken whose owner's lease has ended. Not right after this one's has: if the database was away,
    /// the others are about to renew theirs.
    pub(crate) fn may_take_over(&self) -> bool {
        let known = self.known.borrow();
        known.held_since.is_some_and(|since| !known.has_lapsed || since.elapsed() >= LEASE / 2)
    }

    /// Returns when its lease has ended while there were others: they may have its jobs, and agencies must go to them.
    pub(crate) async fn cut_off(&self) {
        self.until(|known| known.held_since.is_none() && !known.others.is_empty()).await;
    }

    /// Returns when its lease holds.
    pub(crate) async fn back(&self) {
        self.until(|known| known.held_since.is_some()).await;
    }

    /// Returns when another process is not there.
    pub(crate) async fn gone(&self, process: &str) {
        // One that has just joined is seen by the hub first.
        sleep(2 * RENEWAL).await;
        self.until(|known| !known.others.iter().any(|other| other == process)).await;
    }

    /// Runs what one process does for all, whenever this one is the first by name. For a moment two may.
    pub(crate) async fn while_first<F: Future>(&self, work: impl Fn() -> F) -> F::Output {
        let is_first = |known: &Known| {
            let before = known.others.iter().any(|other| *other < self.name);
            !before && (known.held_since.is_some() || known.others.is_empty())
        };
        loop {
            self.until(is_first).await;
            tokio::select! {
                done = work() => return done,
                () = self.until(|known| !is_first(known)) => {}
            }
        }
    }

    fn lapse(&self) {
        if self.known.borrow().held_since.is_some() {
            tracing::error!(
                "this process has not reached the database for {} s, or stood still: others may take its jobs",
                LEASE.as_secs()
            );
            self.known.send_modify(|known| (known.held_since, known.has_lapsed) = (None, true));
        }
    }

    async fn until(&self, is_so: impl FnMut(&Known) -> bool) {
        // The sender lives as long as this does.
        let _ = self.known.subscribe().wait_for(is_so).await;
    }
}

/// The names of the others; `None` if the name is another's now.
async fn renew(store: &Store, own: &Process) -> Result<Option<Vec<String>>, StoreError> {
    if !store.renew(own, LEASE).await? {
        return Ok(None);
    }
    let names = store.processes().await?.into_iter().map(|process| process.name);
    Ok(Some(names.filter(|name| *name != own.name).collect()))
}
