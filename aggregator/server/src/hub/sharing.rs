//! Job ownership in a cluster: claims the jobs assigned to this process, hands over the others, and disconnects their
//! agencies.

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

/// If two checks are further apart than this, a job may have started and ended unobserved.
const MAX_CHECK_GAP: Duration = Duration::from_secs(2);

/// The hub's view of the jobs of all processes.
#[derive(Debug)]
pub(super) struct ClusterJobs {
    pub(super) cluster: Arc<Cluster>,
    /// The ownership term (fencing token) of each job that this process has claimed.
    terms: HashMap<String, i64>,
    /// For each unfinished job, its agencies and whether it is a query.
    rosters: HashMap<String, (Vec<String>, bool)>,
    /// The unfinished jobs that are known to have started.
    begun: HashSet<String>,
    /// When the jobs were last checked.
    last_check: Instant,
}

impl Hub {
    /// Shares the jobs with the other processes of a database.
    pub fn with_cluster(self, cluster: Option<Arc<Cluster>>) -> Self {
        let new = |cluster| ClusterJobs {
            cluster,
            terms: HashMap::new(),
            rosters: HashMap::new(),
            begun: HashSet::new(),
            last_check: Instant::now(),
        };
        Self { sharing: cluster.map(new), ..self }
    }

    /// Returns a writer that works only until another process claims the job.
    pub(super) fn job_writer(&self, job: &str) -> Writer {
        // No job has a term below 0.
        let term = self
            .sharing
            .as_ref()
            .map(|cluster_jobs| cluster_jobs.terms.get(job).copied().unwrap_or(-1));
        self.writer.clone().in_term(term)
    }

    /// Updates ownership and returns the jobs that may start or resume here, because this process owns their whole
    /// group. Returns `None` with SQLite.
    pub(super) async fn update_ownership(&mut self) -> Result<Option<HashSet<String>>, StoreError> {
        let Some(mut sharing) = self.sharing.take() else { return Ok(None) };
        let local_jobs = self.apply_placement(&mut sharing).await;
        self.sharing = Some(sharing);
        local_jobs.map(Some)
    }

    async fn apply_placement(
        &mut self,
        sharing: &mut ClusterJobs,
    ) -> Result<HashSet<String>, StoreError> {
        // Read owners first: a process acquires its lease before it claims a job.
        let owned = self.store.owners().await?;
        let (processes, connected) =
            (self.store.processes().await?, self.store.connected_with_process().await?);
        self.refresh_cluster_jobs(sharing, &owned).await?;
        let ClusterJobs { cluster, terms, rosters, .. } = sharing;
        let names: Vec<&str> = processes.iter().map(|process| process.name.as_str()).collect();
        let open = owned.iter().map(|job| {
            let (agencies, is_question) =
                rosters.get(&job.job).map_or((&[][..], false), |r| (&r.0, r.1));
            let owner = job.owner.as_deref().filter(|owner| names.contains(owner));
            OpenJob { agencies, is_query: is_question, has_started: job.has_begun, owner }
        });
        let open: Vec<OpenJob> = open.collect();
        let sessions =
            connected.iter().map(|(at, process)| (at.agency.as_str(), process.as_str())).collect();
        let Placement { groups, agency_processes: process_by_agency } =
            place_jobs(&names, &open, &sessions);

        let mut local_jobs = HashSet::new();
        // This process changes nothing until its own lease is renewed.
        if !names.contains(&cluster.name.as_str()) {
            return Ok(local_jobs);
        }
        for (assigned_process, group) in groups {
            let jobs = || group.iter().map(|index| (&owned[*index], open[*index].owner));
            for (job, owner) in jobs() {
                let is_own = owner == Some(cluster.name.as_str());
                let is_free = owner.is_none() && (job.owner.is_none() || cluster.may_take_over());
                if assigned_process != cluster.name {
                    if is_own && self.has_handed_over(&job.job) {
                        self.store.release_job(&job.job, job.term).await?;
                        terms.remove(&job.job);
                    }
                } else if !terms.contains_key(&job.job)
                    && (is_own || is_free)
                    && !self.draining
                    && let Some(term) = self.store.claim_job(job, &cluster.name).await?
                {
                    if let Some(from) = job.owner.as_ref().filter(|_| !is_own) {
                        tracing::warn!(job = %job.job, %from, "taken over from a process that is gone");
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
            process_by_agency.into_iter().filter(|(_, home)| *home != cluster.name);
        let remote_agencies: HashMap<_, _> =
            remote_agencies.map(|(a, home)| (a.to_owned(), home.to_owned())).collect();
        for (agency, process) in &remote_agencies {
            // The node reconnects, reports its state, and is relayed.
            if self.close(agency).is_some() {
                tracing::info!(%agency, %process, "its session moves to another process");
            }
        }
        cluster.remote_agencies.send_replace(remote_agencies);
        Ok(local_jobs)
    }

    /// Drops ended jobs, loads new ones, and stops jobs that another process has claimed.
    async fn refresh_cluster_jobs(
        &mut self,
        cluster_jobs: &mut ClusterJobs,
        owned: &[Ownership],
    ) -> Result<(), StoreError> {
        let open: HashMap<&str, &Ownership> = owned.iter().map(|job| (&*job.job, job)).collect();
        if std::mem::replace(&mut cluster_jobs.last_check, Instant::now()).elapsed() > MAX_CHECK_GAP
        {
            self.started_jobs.clear();
        }
        for (id, _) in cluster_jobs.rosters.extract_if(|id, _| !open.contains_key(id.as_str())) {
            if !cluster_jobs.begun.remove(&id) {
                self.started_jobs.add_unread(&id);
            }
        }
        cluster_jobs
            .terms
            .retain(|id, term| open.get(id.as_str()).is_some_and(|job| job.term == *term));
        for job in &mut self.jobs {
            if open.contains_key(job.id.as_str()) && !cluster_jobs.terms.contains_key(&job.id) {
                job.send(Command::Leave { at_once: true });
            }
        }
        for Ownership { job: id, has_begun, .. } in owned {
            if *has_begun && cluster_jobs.begun.insert(id.clone()) {
                self.started_jobs.add_unread(id);
            }
            if cluster_jobs.rosters.contains_key(id) {
                continue;
            }
            let job = match self.store.job(id).await {
                Err(error) if error.failure_cause().is_temporary() => return Err(error),
                job => job.ok().flatten().map(StoredJob::new),
            };
            // The process that takes a job which cannot be read ends it or sets it aside.
            let spec = job.as_ref().and_then(|job| job.spec().ok());
            let roster = spec.map(|spec| (spec.agencies.clone(), spec.is_query()));
            cluster_jobs.rosters.insert(id.clone(), roster.unwrap_or_default());
        }
        Ok(())
    }

    /// Returns whether a job has no task here. Otherwise asks the task to exit between two attempts.
    fn has_handed_over(&mut self, id: &str) -> bool {
        let Some(job) = self.jobs.iter_mut().find(|job| job.id == id) else { return true };
        job.send(Command::Leave { at_once: false });
        false
    }

    /// Reloads the state of a disconnected agency, which may have sent updates to another process.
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
