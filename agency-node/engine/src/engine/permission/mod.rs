//! Decides whether a job in progress may continue, according to its approval, its roster and the hours in which the
//! node's policy permits work. All three are checked before every round. Only the approval and the roster are also
//! checked before every privacy budget charge, so a round that began within the permitted hours may finish.

mod reload;
mod renewal;
mod round_start;

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::Job;
use tributary_secagg::ServerMessage;
use tributary_secagg::messages::Kind;
use tributary_wire::session::{RefusalCode, ReportCode, ToNode};

use super::job::ActiveJob;
use super::{DatasetSource, Engine, Now, Output, StateChange, reply};
use crate::audit::{self, Event};
use crate::budget_ledger::JobCost;
use crate::consent::{ApprovalBasis, JobCase, Verdict, VersionError, judge_job, pins, standing};
use crate::engine::admission::deferral::{Deferral, Obstacle, schema_mismatch};
use crate::policy::Refusal;
use crate::policy::RosterTrust;

/// The messages that the aggregator sends in an attempt after this node has uploaded its masked vector.
const POST_UPLOAD_MESSAGES: [Kind; 5] =
    [Kind::SurvivorManifest, Kind::SurvivorQc, Kind::SumChunk, Kind::RoundResult, Kind::ResultQc];

/// Approximate size of a job's budget ledger and audit log entries, in bytes.
pub(super) const JOB_ENTRY_BYTES: usize = 4096;

/// A job whose approval is checked.
#[derive(Clone, Copy)]
pub(super) struct ApprovalCheck<'a> {
    pub(super) job: &'a Job,
    /// The planned epsilon. `None` in privacy mode `none`, which adds no noise.
    pub(super) epsilon: Option<f64>,
    /// The job's cached maximum privacy cost. `None` without noise.
    pub(super) cost: Option<&'a JobCost>,
    /// The version of the dataset that is in memory.
    pub(super) loaded_version: Option<&'a str>,
}

impl Engine {
    /// Suspends all work because the policy file is missing or unreadable. No round starts and nothing is charged until
    /// [`Engine::set_policy`] is called. A node that starts without a policy behaves in the same way. The previous
    /// policy is not used, because it might allow something that was just forbidden.
    pub fn suspend(&mut self, problem: &str) {
        self.setup.policy.approval.suspended = Some(problem.to_owned());
        self.study_replies.invalidate();
    }

    /// Returns whether the engine's caller must reload the stewards' decisions before passing this frame to the engine.
    /// The final messages of a charged attempt need no reload, because they neither start a round nor charge the
    /// budget.
    pub fn needs_decisions(&self, frame: &ToNode) -> bool {
        match frame {
            ToNode::Checkpoint(_) => false,
            ToNode::Secagg(frame) => !self.jobs.get(&frame.job).is_some_and(|job| {
                let kind =
                    || ServerMessage::decode(&frame.frame, &job.message_limits()).map(|m| m.kind());
                job.is_charged() && kind().is_ok_and(|kind| POST_UPLOAD_MESSAGES.contains(&kind))
            }),
            _ => true,
        }
    }

    /// Returns the deferral (the reason why a job must wait) that applies to every job while the node has no policy.
    pub(super) fn missing_policy(&self) -> Option<Deferral> {
        let problem = self.setup.policy.approval.suspended.as_ref()?;
        let local = format!("this node runs no jobs until it has a valid policy again: {problem}");
        Some(Deferral::for_operator(Obstacle::InvalidPolicy, local))
    }

    /// Abandons the running attempts because this node cannot write its state, so that other parties do not wait for
    /// this node.
    pub fn handle_write_failure(&mut self) -> Vec<Output> {
        let mut out = Vec::new();
        for job in self.jobs.iter_mut().filter(|job| job.running.is_some()) {
            job.report_failure(ReportCode::DiskError, "this node cannot write its state", &mut out);
        }
        out
    }

    /// Returns the basis on which a data steward or the policy has approved the job, or the reason why the job may not
    /// run.
    pub(super) fn check_approval(
        &self,
        now: &Now,
        check: &ApprovalCheck<'_>,
    ) -> Result<ApprovalBasis, Deferral> {
        self.check_withdrawn(&check.job.spec().dataset)?;
        self.check_key(check.job)?;
        if let Some(deferral) = self.missing_policy() {
            return Err(deferral);
        }
        self.with_case(now, check, |case| self.judge(case, check.loaded_version))
    }

    /// Calls `evaluate` with the facts on which a job's verdict depends.
    fn with_case<T>(
        &self,
        now: &Now,
        check: &ApprovalCheck<'_>,
        evaluate: impl FnOnce(&JobCase<'_>) -> T,
    ) -> T {
        let ApprovalCheck { job, epsilon, cost, .. } = *check;
        let spec = job.spec();
        let version = || {
            let version = self.dataset_version(&spec.dataset);
            version.unwrap_or_else(|| Err(VersionError::UnknownDataset(spec.dataset.clone())))
        };
        let hash = job.hash().to_string();
        let yearly_epsilon =
            || self.ledger.unattended_epsilon_with_job(&spec.dataset, &hash, cost?, now.time());
        let study_epsilon =
            |key: &str| self.ledger.study_epsilon_with_job(&spec.dataset, key, &hash, cost?);
        let case = JobCase {
            agency: &self.setup.agency,
            job: &hash,
            spec,
            study: self.ledger.study_of(&hash, spec),
            releases: &job.plan().kinds_to_permit(),
            epsilon,
            rounds: job.plan().rounds_to_permit(),
            colluders: job.plan().thresholds.corrupt,
            needs_all_agencies: standing::needs_all_agencies(job),
            has_periods: self.ledger.date_rule(&spec.dataset).is_some(),
            is_admitted: self.ledger.has_reservation(&spec.dataset, &hash),
            predecessor: job.manifest().start.as_ref().map(|start| start.job.as_str()),
            yearly_epsilon: &yearly_epsilon,
            now: now.time(),
            dataset_version: &version,
            card: &|| self.card(&spec.dataset),
            study_epsilon: &study_epsilon,
        };
        evaluate(&case)
    }

    fn judge(
        &self,
        case: &JobCase<'_>,
        loaded_version: Option<&str>,
    ) -> Result<ApprovalBasis, Deferral> {
        let spec = case.spec;
        let deferral = |code, local| Deferral { local, ..Refusal::new(code, "").into() };
        Err(match judge_job(&self.setup.policy, &self.consent, case) {
            Verdict::Granted(grounds) => match (loaded_version, grounds.approved_version()) {
                (Some(loaded_version), Some((_, version))) if loaded_version != version => {
                    Deferral::reloading(format!(
                        "the dataset {} was read for this job when it was version {loaded_version}, and is approved as \
                         version {version}: the node reloads it automatically",
                        spec.dataset
                    ))
                }
                _ => return Ok(grounds),
            },
            Verdict::Pending(local) => {
                Deferral { local, needs_steward: true, ..self.pending_refusal(case).into() }
            }
            Verdict::Unreadable(local) => Deferral::unreadable(local),
            Verdict::Refused(local) => {
                let message = self.consent.refusal_message(case.job);
                Deferral { local, ..Refusal::new(RefusalCode::ApprovalRefused, message).into() }
            }
            Verdict::Excluded(local) => deferral(RefusalCode::PolicyTerms, local),
            Verdict::NotCovered(local) => deferral(RefusalCode::UnknownStudy, local),
            Verdict::OutsideProject(local) => deferral(RefusalCode::OutsideProject, local),
            Verdict::HiddenColumn(local) => Deferral { local, ..schema_mismatch().into() },
        })
    }

    /// Checks whether a job in progress may continue, ignoring the permitted hours.
    fn check_permission(&self, now: &Now, job: &ActiveJob) -> Result<ApprovalBasis, Deferral> {
        self.check_withdrawn(&job.manifest().spec.dataset)?;
        if let Some(deferral) = self.missing_policy() {
            return Err(deferral);
        }
        job.check_table(&self.ledger)?;
        if let Some(objection) = &job.obstacles.policy_violation {
            // The policy may be relaxed again, so the job waits as it would for an approval.
            let local = format!("the policy of this node refuses the job now: {objection}");
            return Err(Deferral::for_operator(Obstacle::StricterPolicy, local));
        }
        let check_pins =
            |trust| pins::check_roster(trust, &self.consent, &self.setup.agency, job.manifest());
        check_pins(self.setup.policy.roster).map_err(|problem| {
            // A key that differs from the pinned key ends the job. An agency that has no pinned key only pauses the
            // job, because its key can still be pinned.
            let local = problem.to_string();
            match check_pins(RosterTrust::Aggregator) {
                Err(_) => Deferral { local, ..Refusal::new(RefusalCode::PolicyRoster, "").into() },
                Ok(_) => Deferral::for_operator(Obstacle::UnpinnedKey, local),
            }
        })?;
        let loaded_version = job.has_records().then_some(&*job.dataset_version.content);
        let cost = job.cost.as_ref();
        let check = ApprovalCheck { job: &job.job, epsilon: job.epsilon, cost, loaded_version };
        let is_query = job.job.spec().query.is_some();
        self.check_approval(now, &check).map_err(|deferral| match deferral.code {
            // After the job was accepted, the dataset card was changed to hide a column that the job reads. A data
            // steward may still approve this job.
            RefusalCode::SchemaMismatch if !is_query => {
                let not_approved = Refusal::new(RefusalCode::NotApproved, "").into();
                Deferral { local: deferral.local, needs_steward: true, ..not_approved }
            }
            _ => deferral,
        })
    }

    /// Moves the sources of the datasets named in `retired`, which no new job may use, into `retired_datasets`, and
    /// restores those that are no longer retired. A source is not moved while a job in progress uses it. Returns
    /// whether anything moved.
    pub fn sync_retired_datasets(
        &mut self,
        retired: &BTreeSet<String>,
        retired_datasets: &mut BTreeMap<String, DatasetSource>,
    ) -> bool {
        if self.retired != *retired {
            self.study_replies.invalidate();
        }
        self.retired.clone_from(retired);
        let jobs = self.jobs.iter().chain(self.postponed_queries.iter().map(Box::as_ref));
        let datasets_in_use = jobs.map(|job| job.manifest().spec.dataset.clone());
        let (datasets_in_use, mut moved): (Vec<String>, _) = (datasets_in_use.collect(), false);
        for name in retired.iter().filter(|name| !datasets_in_use.contains(name)) {
            if let Some(source) = self.setup.datasets.remove(name) {
                retired_datasets.insert(name.clone(), source);
                moved = true;
            }
        }
        let reinstated: Vec<_> =
            retired_datasets.keys().filter(|name| !retired.contains(*name)).cloned().collect();
        for name in reinstated {
            if let Some(source) = retired_datasets.remove(&name) {
                self.setup.datasets.insert(name, source);
                moved = true;
            }
        }
        moved
    }

    /// Tells the aggregator the status of a job in progress. Unless it has asked, it is told only what has changed.
    pub(super) fn answer_for_job(
        &mut self,
        now: &Now,
        hash: &[u8; 32],
        is_asked: bool,
        out: &mut Vec<Output>,
    ) {
        let Some(job) = self.jobs.get(hash) else { return };
        match self
            .check_permission(now, job)
            .and_then(|basis| self.obstacle_to_new_round(now, job).map_or(Ok(basis), Err))
        {
            Ok(grounds) => self.continue_job(hash, &grounds, is_asked, out),
            // The deferral is sent to the aggregator again in every session, but is written to the audit log only once.
            Err(deferral) if is_asked && job.obstacles.is_paused_for(&deferral) => {
                if deferral.needs_steward {
                    // Store the approval request again, because an approval may have been given and have expired since
                    // the job was paused.
                    out.push(persist_request(&job.job, now));
                }
                out.push(reply(job.hash(), deferral.to_job_decision()));
            }
            Err(deferral) => self.pause_or_end_job(now, hash, &deferral, out),
        }
    }

    /// Rechecks pending offers and jobs in progress. The daemon calls this after stewards' decisions and periodically.
    pub fn reconsider(&mut self, now: &Now) -> Vec<Output> {
        let mut out = Vec::new();
        self.end_unresumable_jobs(now, &mut out);
        self.reconsider_offers(now, &mut out);
        let active_jobs: Vec<_> = self.jobs.iter().map(ActiveJob::hash).collect();
        for hash in &active_jobs {
            self.reassign_study(now, hash, &mut out);
            self.refresh_table(now, hash, false, &mut out);
            self.reconsider_job(now, hash, &mut out);
            self.advance_round_start(now, hash, &mut out);
        }
        self.apply_hours_to_loads(now);
        self.refresh_study_replies(now, &mut out);
        let postponed: Vec<_> = self.postponed_queries.iter().map(|job| job.hash()).collect();
        for job in postponed {
            self.with_job_in_slot(&job, |engine| {
                engine.refresh_table(now, &job, false, &mut out);
                engine.reconsider_job(now, &job, &mut out);
            });
        }
        for job in self.jobs.iter_mut() {
            job.prepare_noise(&self.setup.randomness);
        }
        out
    }

    fn reconsider_job(&mut self, now: &Now, hash: &[u8; 32], out: &mut Vec<Output>) {
        let Some(job) = self.jobs.get(hash) else { return };
        let is_running = job.running.is_some();
        match self.check_permission(now, job) {
            // A changed table voids an approval of one version. An attempt that is paid for still finishes.
            Err(deferral)
                if deferral.is_temporary() && job.is_charged() && self.is_table_outdated(job) => {}
            Err(deferral) => self.pause_or_end_job(now, hash, &deferral, out),
            Ok(grounds) => match self.obstacle_to_new_round(now, job) {
                Some(deferral) if !is_running => self.pause_or_end_job(now, hash, &deferral, out),
                Some(_) => {}
                None if job.obstacles.paused.is_some() => {
                    self.continue_job(hash, &grounds, false, out)
                }
                None => {}
            },
        }
    }

    /// Returns whether a round may begin or an attempt may be charged. If not, pauses or ends the job.
    pub(super) fn may_proceed(
        &mut self,
        now: &Now,
        hash: &[u8; 32],
        is_round_start: bool,
        out: &mut Vec<Output>,
    ) -> bool {
        let Some(job) = self.jobs.get(hash) else { return false };
        let mut verdict = self.check_permission(now, job);
        if is_round_start {
            verdict = verdict
                .and_then(|basis| self.obstacle_to_new_round(now, job).map_or(Ok(basis), Err));
        }
        if let Err(deferral) = verdict {
            self.pause_or_end_job(now, hash, &deferral, out);
            return false;
        }
        let split = self.split_identifier(job.job.spec());
        if let Some(job) = self.jobs.get_mut(hash).filter(|_| is_round_start) {
            job.set_keyed_split(split);
            // A job whose round starts is no longer held, and occupies its slot again.
            job.rank = None;
        }
        true
    }

    /// Returns what keeps a permitted job from starting a round. None of these conditions interrupts an attempt.
    fn obstacle_to_new_round(&self, now: &Now, job: &ActiveJob) -> Option<Deferral> {
        self.outside_hours(now)
            .or_else(|| self.lacks_slot(job))
            .or_else(|| self.unreadable_table(job))
            .or_else(|| job.is_loading().then(|| self.setup.preparation_notice(&job.job))?)
    }

    /// Pauses the job if the reason is temporary, and ends it at this node if the refusal is final.
    fn pause_or_end_job(
        &mut self,
        now: &Now,
        hash: &[u8; 32],
        deferral: &Deferral,
        out: &mut Vec<Output>,
    ) {
        let Some(job) = self.jobs.get_mut(hash) else { return };
        job.abandon_round();
        let is_known = job.obstacles.is_paused_for(deferral);
        // The local cause may have changed although the reply has not.
        job.obstacles.paused = Some(deferral.clone());
        if is_known {
            return;
        }
        let (hash, name) = (*hash, job.manifest().spec.name.clone());
        if deferral.needs_steward {
            out.push(persist_request(&job.job, now));
            if job.manifest().spec.study.is_some() || job.manifest().spec.project.is_some() {
                // The study's approval may have expired, in which case a data steward is notified of the expiry as well
                // as of the paused job.
                self.study_replies.invalidate();
            }
        }
        // A job that has lent its slot waits for it.
        let is_temporary = deferral.is_temporary() || deferral.code == RefusalCode::Busy;
        let state = if is_temporary { "paused" } else { "ending" };
        out.push(Output::Note(format!("job {name} is {state}: {deferral}")));
        out.push(Output::Audit(Event::JobPaused {
            job: hex::encode(hash),
            code: deferral.code.to_string(),
            why: deferral.local.clone(),
        }));
        out.push(reply(hash, deferral.to_job_decision()));
        if !is_temporary {
            let outcome = format!("stopped by this node: {}", deferral.local);
            self.end_job_locally(now, hash, &name, outcome, out);
        }
    }

    /// Tells the aggregator that a job continues, with its source statement (the signed declaration of its dataset and
    /// approval), if it has asked, the job was paused or the statement has changed. The audit log gets any news first,
    /// and is alone in learning of other contents.
    fn continue_job(
        &mut self,
        hash: &[u8; 32],
        grounds: &ApprovalBasis,
        is_asked: bool,
        out: &mut Vec<Output>,
    ) {
        if let Some(job) = self.jobs.get_mut(hash).filter(|job| job.is_loading()) {
            // The end of the load brings the reply, once the approval is known to cover what was read.
            job.is_answer_due |= is_asked;
            return;
        }
        let Some(job) = self.jobs.get(hash) else { return };
        let source = self.sign_source_statement(job, grounds, out);
        let Some(job) = self.jobs.get_mut(hash) else { return };
        let source = job.update_source(source);
        let was_paused = job.obstacles.paused.take().is_some();
        if was_paused {
            out.push(Output::Note(format!("job {} resumes: {grounds}", job.manifest().spec.name)));
        }
        let has_news = was_paused || source.is_some();
        if has_news || job.audited_content != job.dataset_version.content {
            job.audited_content.clone_from(&job.dataset_version.content);
            out.push(Output::Audit(Event::JobResumed {
                job: job.hash_hex(),
                grounds: grounds.to_string(),
                dataset_version: Some(job.audited_content.clone()).filter(|read| !read.is_empty()),
                source,
            }));
        }
        if has_news || is_asked {
            out.push(job.acceptance());
        }
    }

    /// Closes the job in the budget ledger and erases the job's secure-aggregation keys; this node never accepts the
    /// job again.
    pub(super) fn end_job_locally(
        &mut self,
        now: &Now,
        hash: [u8; 32],
        name: &str,
        outcome: String,
        out: &mut Vec<Output>,
    ) {
        let job_hash = hex::encode(hash);
        let job = self.jobs.get(&hash);
        if let Some(job) = job.filter(|_| !self.ledger.is_round_charged(&job_hash, 0)) {
            let bytes = job.job.text().len() + JOB_ENTRY_BYTES;
            self.offer_limiter.record_uncharged_job(now, bytes);
        }
        let entry = match self.ledger.close(&job_hash, &now.0, &self.setup.identity) {
            Ok(entry) => entry,
            Err(error) => {
                out.push(Output::Note(error.to_string()));
                None
            }
        };
        out.push(Output::Note(format!("job {name} has ended: {outcome}")));
        let (job, audit_outcome) = (job_hash.clone(), outcome.clone());
        // Personalised tensors are this agency's own part of the model, so they are kept after the job ends.
        let keeps_tensors = match self.jobs.get(&hash) {
            Some(job) => job.plan().personal.is_some(),
            None => {
                self.unresumable_jobs.iter().any(|stuck| stuck.job == hash && stuck.keeps_tensors)
            }
        };
        out.push(Output::Persist(StateChange::Ended {
            entry,
            job: job_hash,
            outcome,
            keeps_tensors,
        }));
        out.push(Output::Audit(Event::JobEnded { job, outcome: audit_outcome }));
        self.jobs.remove(&hash);
        self.unresumable_jobs.retain(|stuck| stuck.job != hash);
    }
}

/// Converts a job to its form in the audit log.
pub(super) fn job_event(job: &Job) -> audit::event::Job {
    let (spec, plan) = (job.spec(), job.plan());
    audit::event::Job {
        hash: job.hash().to_string(),
        name: spec.name.clone(),
        dataset: spec.dataset.clone(),
        mode: spec.privacy.mode.name().to_owned(),
        epsilon: plan.epsilon().ok().flatten().map(|e| e.epsilon),
        delta: spec.privacy.delta,
        rounds: plan.rounds,
        agencies: spec.agencies.clone(),
        asks: spec.query.is_some().then(|| spec.legacy_purpose().into_owned()),
    }
}

/// Persists a job as an approval request on which stewards may decide.
pub(super) fn persist_request(job: &Job, now: &Now) -> Output {
    let (manifest, at) = (job.text().to_owned(), now.0.clone());
    Output::Persist(StateChange::Requested { job: job.hash().to_string(), manifest, at })
}
