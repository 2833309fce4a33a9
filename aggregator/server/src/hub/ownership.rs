//! Job ownership in a cluster of aggregator processes that share a database. The hub claims the jobs assigned to this
//! process, gives up the jobs assigned to other processes, and disconnects the agencies that those processes are to
//! serve.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tributary_control_plane::jobs::StoredJob;
use tributary_store::{Ownership, StoreError};

use super::Hub;
use crate::cluster::Cluster;
use crate::cluster::placement::{OpenJob, Placement, place_jobs};
use crate::runner::messages::Command;
use crate::runner::storing::Writer;

/// If two checks of the cluster's jobs are further apart than this, a job may have started and ended unobserved.
const MAX_CHECK_GAP: Duration = Duration::from_secs(2);

/// This process's view of all unfinished jobs in the cluster.
#[derive(Debug)]
pub(super) struct ClusterJobs {
    pub(super) cluster: Arc<Cluster>,
    /// The ownership term (fencing token) of each job that this process has claimed.
    terms: HashMap<String, i64>,
    /// For each unfinished job, its agencies and whether it is a query.
    rosters: HashMap<String, (Vec<String>, bool)>,
    /// The unfinished jobs that are known to have started.
    started_jobs: HashSet<String>,
    /// When the jobs were last checked.
    last_check: Instant,
}

impl Hub {
    /// Makes the hub share jobs with the other aggregator processes that use the same database.
    pub fn with_cluster(self, cluster: Option<Arc<Cluster>>) -> Self {
        let new = |cluster| ClusterJobs {
            cluster,
            terms: HashMap::new(),
            rosters: HashMap::new(),
            started_jobs: HashSet::new(),
            last_check: Instant::now(),
        };
        Self { sharing: cluster.map(new), ..self }
    }

    /// Returns a writer that works only until another process claims the job.
    pub(super) fn job_writer(&self, job: &str) -> Writer {
        // Ownership terms are never negative, so -1 makes every write to an unclaimed job fail.
        let term = self
            .sharing
            .as_ref()
            .map(|cluster_jobs| cluster_jobs.terms.get(job).copied().unwrap_or(-1));
        self.writer.clone().with_term(term)
    }

    /// Updates ownership and returns the jobs that may start or resume here, because this process owns their whole
    /// group (the jobs that are linked by shared agencies). Returns `None` with SQLite, which has no cluster.
    pub(super) async fn update_ownership(&mut self) -> Result<Option<HashSet<String>>, StoreError> {
        let Some(mut cluster_jobs) = self.sharing.take() else { return Ok(None) };
        let local_jobs = self.apply_placement(&mut cluster_jobs).await;
        self.sharing = Some(cluster_jobs);
        local_jobs.map(Some)
    }

    async fn apply_placement(
        &mut self,
        cluster_jobs: &mut ClusterJobs,
    ) -> Result<HashSet<String>, StoreError> {
        // Read the job owners before the list of live processes. A process acquires its lease before it claims a job,
        // so in this order a new owner is never mistaken for a dead one.
        let ownerships = self.store.owners().await?;
        let (processes, connected) =
            (self.store.processes().await?, self.store.connected_with_process().await?);
        self.refresh_cluster_jobs(cluster_jobs, &ownerships).await?;
        let ClusterJobs { cluster, terms, rosters, .. } = cluster_jobs;
        let names: Vec<&str> = processes.iter().map(|process| process.name.as_str()).collect();
        let unfinished_jobs = ownerships.iter().map(|job| {
            let (agencies, is_query) =
                rosters.get(&job.job).map_or((&[][..], false), |r| (&r.0, r.1));
            let owner = job.owner.as_deref().filter(|owner| names.contains(owner));
            OpenJob { agencies, is_query, has_started: job.has_started, owner }
        });
        let unfinished_jobs: Vec<OpenJob> = unfinished_jobs.collect();
        let sessions = connected
            .iter()
            .map(|(connection, process)| (connection.agency.as_str(), process.as_str()))
            .collect();
        let Placement { groups, agency_processes: process_by_agency } =
            place_jobs(&names, &unfinished_jobs, &sessions);

        let mut local_jobs = HashSet::new();
        // While its own lease is expired, this process neither claims nor gives up jobs, and moves no sessions.
        if !names.contains(&cluster.name.as_str()) {
            return Ok(local_jobs);
        }
        for (assigned_process, group) in groups {
            let jobs =
                || group.iter().map(|index| (&ownerships[*index], unfinished_jobs[*index].owner));
            for (job, owner) in jobs() {
                let is_owned_here = owner == Some(cluster.name.as_str());
                let is_claimable =
                    owner.is_none() && (job.owner.is_none() || cluster.may_take_over());
                if assigned_process != cluster.name {
                    if is_owned_here && self.try_hand_over(&job.job) {
                        self.store.release_job(&job.job, job.term).await?;
                        terms.remove(&job.job);
                    }
                } else if !terms.contains_key(&job.job)
                    && (is_owned_here || is_claimable)
                    && !self.draining
                    && let Some(term) = self.store.claim_job(job, &cluster.name).await?
                {
                    if let Some(from) = job.owner.as_ref().filter(|_| !is_owned_here) {
                        tracing::warn!(job = %job.job, %from, "took over the job from a process that is gone");
                    }
                    terms.insert(job.job.clone(), term);
                }
            }
            if assigned_process == cluster.name
                && jobs().all(|(job, _)| terms.contains_key(&job.job))
            {
                local_jobs.extend(jobs().map(|(job, _)| job.job.clone()));
            }
        }
        let remote_agencies =
            process_by_agency.into_iter().filter(|(_, process)| *process != cluster.name);
        let remote_agencies: HashMap<_, _> =
            remote_agencies.map(|(a, process)| (a.to_owned(), process.to_owned())).collect();
        for (agency, process) in &remote_agencies {
            // The node reconnects and reports its state, and its session is relayed to the assigned process.
            if self.close_session(agency).is_some() {
                tracing::info!(%agency, %process, "the agency's session moves to another process");
            }
        }
        cluster.remote_agencies.send_replace(remote_agencies);
        Ok(local_jobs)
    }

    /// Removes ended jobs from `cluster_jobs`, adds new ones, and stops this process's tasks for jobs that another
    /// process has claimed. Jobs that may have started elsewhere are also added to the hub's cache of job hashes,
    /// `self.started_jobs`.
    async fn refresh_cluster_jobs(
        &mut self,
        cluster_jobs: &mut ClusterJobs,
        ownerships: &[Ownership],
    ) -> Result<(), StoreError> {
        let unfinished_jobs: HashMap<&str, &Ownership> =
            ownerships.iter().map(|job| (&*job.job, job)).collect();
        if std::mem::replace(&mut cluster_jobs.last_check, Instant::now()).elapsed() > MAX_CHECK_GAP
        {
            self.started_jobs.clear();
        }
        for (id, _) in
            cluster_jobs.rosters.extract_if(|id, _| !unfinished_jobs.contains_key(id.as_str()))
        {
            if !cluster_jobs.started_jobs.remove(&id) {
                self.started_jobs.add_unread(&id);
            }
        }
        cluster_jobs.terms.retain(|id, term| {
            unfinished_jobs.get(id.as_str()).is_some_and(|job| job.term == *term)
        });
        for job in &mut self.jobs {
            if unfinished_jobs.contains_key(job.id.as_str())
                && !cluster_jobs.terms.contains_key(&job.id)
            {
                job.send(Command::HandOver { at_once: true });
            }
        }
        for Ownership { job: id, has_started, .. } in ownerships {
            if *has_started && cluster_jobs.started_jobs.insert(id.clone()) {
                self.started_jobs.add_unread(id);
            }
            if cluster_jobs.rosters.contains_key(id) {
                continue;
            }
            let job = match self.store.job(id).await {
                Err(error) if error.failure_cause().is_temporary() => return Err(error),
                job => job.ok().flatten().map(StoredJob::new),
            };
            // An unreadable job gets an empty roster. The process that claims the job marks it as failed, or suspends
            // it for a later retry.
            let spec = job.as_ref().and_then(|job| job.spec().ok());
            let roster = spec.map(|spec| (spec.agencies.clone(), spec.is_query()));
            cluster_jobs.rosters.insert(id.clone(), roster.unwrap_or_default());
        }
        Ok(())
    }

    /// Returns `true` if the job has no task in this process. Otherwise asks the task to exit between two attempts, and
    /// returns `false`.
    fn try_hand_over(&mut self, id: &str) -> bool {
        let Some(job) = self.jobs.iter_mut().find(|job| job.id == id) else { return true };
        job.send(Command::HandOver { at_once: false });
        false
    }

    /// Reloads an agency's budget ledger head and decisions on studies, unless the agency has a session with this
    /// process. The agency may have updated both through another process.
    pub(super) async fn reload_agency_state(&mut self, agency: &str) -> Result<(), StoreError> {
        if self.sharing.is_none() || self.sessions.contains_key(agency) {
            return Ok(());
        }
        self.ledgers.reload(agency, self.store.ledger_head(agency).await?);
        for (study, answer) in self.store.agency_answers(agency).await? {
            self.studies.reload_answer(&study, answer);
        }
        Ok(())
    }
}
