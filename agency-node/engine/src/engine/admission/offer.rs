//! Checks a job offer before the node loads data or a model, reserves privacy budget, or replies to the aggregator.
//!
//! The checks that need neither records nor a data steward come first (signature, plan, policy, roster, budget), then
//! the approval, then the permitted hours. An offer waits if it only needs an approval, a permitted hour, or its model
//! and records. The offer is reconsidered when the missing condition is met.

use tributary_data::source::column_key;
use tributary_job::manifest::offer_digest;
use tributary_job::{Job, JobHash, MAX_WAITING_QUERIES, Placement, RunnableJob, Slot};
use tributary_ledger::Entry;
use tributary_wire::session::{JobOffer, RefusalCode, RefusalDetail};

use super::budget::budget_refusal;
use super::deferral::{Deferral, Obstacle};
use super::precedence::Precedence;
use super::read_retry::ReadRetry;
use crate::audit::Event;
use crate::budget_ledger::{BudgetError, JobCost};
use crate::consent::pins::{self, NewPin};
use crate::consent::{ApprovalBasis, PeerRow};
use crate::engine::job::start;
use crate::engine::job::{ActiveJob, job_cost, planned_epsilon};
use crate::engine::loading::{check_runnable, resolve_participation};
use crate::engine::permission::{ApprovalCheck, job_event, persist_request};
use crate::engine::{Engine, Now, Output, StateChange, reply};
use crate::policy::{Refusal, hours};

/// A parsed and verified job offer.
#[derive(Clone)]
struct ParsedOffer {
    job: RunnableJob,
    /// The earlier job from whose final model this job continues, if any.
    origin: Option<start::Origin>,
    /// The job's position in the order in which all nodes reserve privacy budget. `None` for a query, or if the
    /// aggregator's offer has no `rank`, from which that position is derived.
    precedence: Option<Precedence>,
}

/// An offer that waits in this session for an approval, for a permitted hour or for its input.
pub(crate) struct PendingOffer {
    pub(crate) hash: [u8; 32],
    offered: ParsedOffer,
    /// The job's planned epsilon. It is cached, like `cost`, for rechecking the approval.
    epsilon: Option<f64>,
    cost: Option<JobCost>,
    /// The deferral (the reason why the offer waits) that was sent to the aggregator. `None` if the offer waits only
    /// for its input to be loaded.
    deferral: Option<Deferral>,
    /// Why the last load has failed, while it is being repeated.
    retried: Option<Deferral>,
    /// The retry schedule, if the dataset could not be read.
    retry: Option<ReadRetry>,
    /// Whether the aggregator has been told that the node is preparing records.
    is_announced: bool,
}

impl PendingOffer {
    fn new(offered: ParsedOffer, deferral: Option<Deferral>, retry: Option<ReadRetry>) -> Self {
        let job = &offered.job;
        let (hash, epsilon, cost) =
            (job.hash().0, planned_epsilon(job.plan()), job_cost(job).ok().flatten());
        Self { hash, offered, epsilon, cost, deferral, retried: None, retry, is_announced: false }
    }

    pub(crate) fn job(&self) -> &RunnableJob {
        &self.offered.job
    }

    /// Returns why the offer waits, or why the load that is being repeated has failed.
    pub(crate) fn last_deferral(&self) -> Option<&Deferral> {
        self.deferral.as_ref().or(self.retried.as_ref())
    }

    /// Returns whether the job is a query.
    pub(crate) fn is_query(&self) -> bool {
        self.offered.job.spec().is_query()
    }

    /// Returns whether a load of this offer is still wanted. A preparation may need the permitted hours of several days.
    pub(crate) fn keeps_load(&self) -> bool {
        let awaits_hours =
            |deferral: &Deferral| deferral.code == RefusalCode::OutsideHours && !self.is_query();
        self.deferral.as_ref().is_none_or(awaits_hours)
    }

    /// Returns whether the offer waits only for its input to be loaded.
    pub(crate) fn awaits_load(&self) -> bool {
        self.deferral.is_none()
    }
}

/// The result of admitting an offer: the basis of its approval, the agencies' keys to pin, and the place of its records.
struct Admission {
    grounds: ApprovalBasis,
    new_pins: Vec<NewPin>,
    placement: Placement,
}

impl Engine {
    /// Sets the jobs that are still pending from earlier sessions. [`Engine::hello`] lists them, and the aggregator
    /// reports which have ended.
    pub fn set_earlier_requests(&mut self, jobs: impl IntoIterator<Item = [u8; 32]>) {
        self.earlier_requests = jobs.into_iter().collect();
    }

    /// Returns the jobs whose pretrained models the node may download now: those that have passed every check, including
    /// their approval, and failed to load. Without the policy's `fetch_bases`, these are only the jobs that build on a release.
    pub fn jobs_to_fetch_for(&self) -> impl Iterator<Item = &Job> {
        self.jobs_lacking_files().filter(|job| {
            self.setup.policy.fetch_bases || crate::policy::job_of_base(job.spec()).is_some()
        })
    }

    /// Returns the approved jobs that wait for a pretrained model or for their tensor file.
    pub fn jobs_lacking_files(&self) -> impl Iterator<Item = &Job> {
        let is_allowed = |_: &&Job| self.missing_policy().is_none();
        let lacks_model = |offer: &&PendingOffer| match &offer.deferral {
            Some(deferral) => deferral.detail == Some(RefusalDetail::ModelMissing),
            // The node is looking for the model again.
            None => offer.retry.is_some() && self.offer_loads.preparing_job().is_none(),
        };
        self.waiting.iter().filter(lacks_model).map(|offer| &*offer.offered.job).filter(is_allowed)
    }

    /// Returns the size in bytes beyond which downloads must not grow the folder of pretrained models.
    pub fn max_assets_bytes(&self) -> u64 {
        self.setup.policy.max_assets_mib.saturating_mul(1 << 20)
    }

    pub(crate) fn handle_offer(&mut self, now: &Now, offer: &JobOffer, out: &mut Vec<Output>) {
        let hash = JobHash::from_canonical(&offer.manifest).0;
        self.earlier_requests.remove(&hash);
        self.offer_loads.mark_mentioned(&hash);
        let offered = match self.read_offer(offer) {
            Ok(parsed) => parsed,
            Err(refusal) => return self.refuse(now, hash, &refusal.into(), out),
        };
        if offer.has_all_holders {
            self.adopt_first_standing_set(&offered.job, out);
        }
        let seen_event = self.offer_limiter.mark_seen(hash).then(|| Event::OfferSeen {
            job: job_event(&offered.job),
            aggregator_key: self.setup.aggregator.fingerprint(),
        });
        if !offered.job.spec().is_query() {
            let seen_event = seen_event.filter(|_| self.offer_limiter.admit_event(now));
            out.extend(seen_event.map(Output::Audit));
            return self.decide_offer(now, offered, out);
        }
        let first_output_index = out.len();
        self.with_job_in_slot(&hash, |engine| engine.decide_offer(now, offered, out));
        // A query that is accepted immediately gets only a `JobAccepted` audit event, without `OfferSeen`.
        if let Some(seen_event) = seen_event.filter(|_| self.jobs.get(&hash).is_none())
            && self.offer_limiter.admit_event(now)
        {
            out.insert(first_output_index, Output::Audit(seen_event));
        }
    }

    /// Answers a repeated offer, or checks slots and rate limits before a new offer is considered.
    fn decide_offer(&mut self, now: &Now, offered: ParsedOffer, out: &mut Vec<Output>) {
        let (hash, slot) = (offered.job.hash().0, offered.job.spec().slot());
        if let Some(job) = self.jobs.get_mut(&hash) {
            job.expect_start(offered.origin);
            job.rank = offered.precedence.map(|(rank, _)| rank);
            self.jobs.mark_latest(&hash);
            return self.answer_for_job(now, &hash, true, out);
        }
        // An accepted query that is not running yields its slot to the next query.
        if let Some(job) = &self.jobs.query
            && slot == Slot::Query
            && job.is_in_attempt()
        {
            let text = format!("occupied by job {}", super::capacity::public_job_name(&job.job));
            return self.refuse(now, hash, &Refusal::new(RefusalCode::Busy, text).into(), out);
        }
        if let Err(deferral) = self.check_withdrawn(&offered.job.spec().dataset) {
            return self.refuse(now, hash, &deferral, out);
        }
        if let Err(refusal) = self.check_not_ended_or_blocked(&hash, slot) {
            return self.refuse(now, hash, &refusal.into(), out);
        }
        let preemptible = self.younger_jobs(offered.precedence);
        if let Err(refusal) =
            self.without_jobs(&preemptible, |engine| engine.check_slots(&offered.job))
        {
            return self.refuse(now, hash, &refusal.into(), out);
        }
        if !self.offer_limiter.may_accept_job(now) {
            let text = "too many jobs have ended in this hour without sending any result";
            return self.refuse(now, hash, &Refusal::new(RefusalCode::Busy, text).into(), out);
        }
        self.waiting.retain(|other| other.hash != hash);
        let pending_queries = self.waiting.iter().filter(|other| other.is_query()).count();
        // Limit the number of pending offers. The three cases are a training job with a rank, a training job without
        // one, and a query.
        if offered.precedence.is_some() {
            self.consider_offer(now, offered, None, out);
            return self.refuse_surplus(now, out);
        } else if slot == Slot::Training {
            // Keep the newest offers, at most one for each slot.
            let training_offers = self.waiting.len() - pending_queries;
            let mut surplus =
                (training_offers + 1).saturating_sub(self.max_training_jobs() as usize);
            self.waiting.retain(|other| {
                let stays = other.is_query() || surplus == 0;
                surplus -= usize::from(!stays);
                stays
            });
        } else if self.postponed_queries.len() + pending_queries > MAX_WAITING_QUERIES + 1 {
            // An aggregator that respects `MAX_WAITING_QUERIES` never receives this refusal.
            let text = "too many queries are waiting for agencies";
            return self.refuse(now, hash, &Refusal::new(RefusalCode::Busy, text).into(), out);
        }
        self.consider_offer(now, offered, None, out);
    }

    /// Keeps the pending training offers that come first in order of precedence, at most one for each slot, and refuses
    /// the rest as `Busy` so that they are offered again later.
    ///
    /// One further offer stays if it waits only for its input. If that offer were refused, the node would start
    /// loading the model anew each time the offer is repeated, and would never accept the job.
    fn refuse_surplus(&mut self, now: &Now, out: &mut Vec<Output>) {
        let training = self.waiting.iter().filter(|waiting| !waiting.is_query());
        let mut surplus: Vec<_> = training
            .map(|pending| (pending.offered.precedence, pending.hash, pending.awaits_load()))
            .collect();
        surplus.sort_unstable();
        surplus.drain(..surplus.len().min(self.max_training_jobs() as usize));
        if let Some(loading) = surplus.iter().position(|&(.., awaits_load)| awaits_load) {
            surplus.remove(loading);
        }
        for (_, hash, _) in surplus {
            self.waiting.retain(|waiting| waiting.hash != hash);
            let busy = Refusal::new(RefusalCode::Busy, "older jobs are waiting at this node");
            self.refuse(now, hash, &busy.into(), out);
        }
    }

    /// Reconsiders the pending offers that have been approved, have reached a permitted hour, or whose input is
    /// ready.
    pub(crate) fn reconsider_offers(&mut self, now: &Now, out: &mut Vec<Output>) {
        for mut waiting in std::mem::take(&mut self.waiting) {
            let is_due = waiting.retry.as_mut().is_none_or(|retry| retry.is_due(now.time()));
            let preemptible = self.younger_jobs(waiting.offered.precedence);
            if !is_due
                || self.without_jobs(&preemptible, |engine| engine.is_still_blocked(now, &waiting))
            {
                // Retry the audit event that notifies the stewards. The rate limit may have suppressed it, and the
                // aggregator might never repeat the offer.
                if let Some(deferral) =
                    waiting.deferral.as_ref().filter(|deferral| deferral.needs_steward)
                    && self.offer_limiter.has_room(now)
                {
                    self.audit_request(now, waiting.hash, deferral, out);
                }
                self.waiting.push(waiting);
            } else {
                self.consider_offer(now, waiting.offered, waiting.retry, out);
                let is_retried = |offer: &&mut PendingOffer| {
                    offer.hash == waiting.hash && offer.awaits_load() && offer.retry.is_some()
                };
                if let Some(offer) = self.waiting.iter_mut().find(is_retried) {
                    offer.retried = waiting.deferral.or(waiting.retried);
                }
            }
        }
        self.cancel_unwanted_loads();
        self.announce_preparation(out);
    }

    /// Defers the training jobs that wait for a long preparation, which the aggregator would otherwise give up on.
    fn announce_preparation(&mut self, out: &mut Vec<Output>) {
        let job = self.offer_loads.preparing_job();
        let Some(notice) = job.and_then(|job| self.setup.preparation_notice(job)) else { return };
        for offer in &mut self.waiting {
            if offer.awaits_load() && !offer.is_query() && !offer.is_announced {
                offer.is_announced = true;
                out.push(Output::Note(format!(
                    "job {} is deferred: {notice}",
                    offer.offered.job.spec().name
                )));
                out.push(reply(offer.hash, notice.to_job_decision()));
            }
        }
    }

    /// Returns whether a pending offer is still blocked for the same reason.
    fn is_still_blocked(&self, now: &Now, waiting: &PendingOffer) -> bool {
        // An accepted query takes the slot of the one that is running.
        if waiting.is_query() && self.is_answering_query() {
            return true;
        }
        let (job, epsilon) = (&waiting.offered.job, waiting.epsilon);
        let approval_check =
            ApprovalCheck { job, epsilon, cost: waiting.cost.as_ref(), loaded_version: None };
        let deferral =
            self.check_approval(now, &approval_check).err().or_else(|| self.outside_hours(now));
        match &waiting.deferral {
            Some(previous) => deferral.is_some_and(|deferral| deferral.is_equivalent_to(previous)),
            // The load copes with a source that is briefly unreadable.
            None => {
                deferral.is_none_or(|deferral| deferral.is_unreadable())
                    && self.offer_loads.blocks(job)
            }
        }
    }

    /// Accepts, defers or refuses an offer. `retry` holds the backoff after earlier failures to read its dataset.
    fn consider_offer(
        &mut self,
        now: &Now,
        offered: ParsedOffer,
        retry: Option<ReadRetry>,
        out: &mut Vec<Output>,
    ) {
        let hash = offered.job.hash().0;
        let checked = self.check_with_precedence(offered.precedence, |engine| {
            engine.admit(now, &offered).map_err(|deferral| match deferral {
                deferral if deferral.is_temporary() => deferral,
                deferral => engine.defer_if_reserved(&offered.job, deferral),
            })
        });
        let (admitted, preempted) = match checked {
            Ok(admission) => admission,
            Err(deferral) if deferral.is_temporary() => {
                self.defer_offer(now, &offered.job, &deferral, out);
                return self.waiting.push(PendingOffer::new(offered, Some(deferral), None));
            }
            Err(deferral) => return self.refuse(now, hash, &deferral, out),
        };
        // Free the preempted jobs' memory before this job's model and records are loaded. If loading has failed before,
        // the jobs to preempt keep their slots until loading succeeds.
        if retry.is_none() {
            self.preempt_jobs(now, &preempted, &offered.job, out);
        }
        let Some(loaded) = self.poll_load(&offered.job, admitted.placement).transpose() else {
            let name = &offered.job.spec().name;
            let note = format!("the offer of job {name} will be answered once its input is loaded");
            out.extend(retry.is_none().then_some(Output::Note(note)));
            return self.waiting.push(PendingOffer::new(offered, None, retry));
        };
        match loaded.and_then(|active| {
            self.accept_job(now, (active, &offered), (admitted, &preempted), out)
        }) {
            Ok(job) => {
                let spec = &job.manifest().spec;
                out.push(Output::Note(format!("accepted job {}: {}", spec.name, spec.purpose())));
                out.push(job.acceptance());
                self.postponed_queries.extend(self.jobs.add(job));
            }
            Err(deferral) => self.handle_load_failure(now, offered, (deferral, retry), out),
        }
    }

    /// Handles an admitted offer whose model is missing, or whose dataset could not be read or has changed.
    fn handle_load_failure(
        &mut self,
        now: &Now,
        offered: ParsedOffer,
        (deferral, retry): (Deferral, Option<ReadRetry>),
        out: &mut Vec<Output>,
    ) {
        let hash = offered.job.hash().0;
        // The read is not retried for a query, because the aggregator immediately runs the query without this agency.
        let is_retried = deferral.is_unreadable() && !offered.job.spec().is_query();
        let lacks_model = deferral.detail == Some(RefusalDetail::ModelMissing);
        let next_retry = if is_retried && deferral.is_temporary() {
            Some(ReadRetry::after_failed_preparation(retry))
        } else {
            ReadRetry::after_failure(retry)
                .filter(|_| is_retried)
                .or(lacks_model.then(ReadRetry::polling))
        };
        let deferral = match next_retry {
            Some(_) if lacks_model => deferral,
            Some(_) => {
                Deferral::for_operator(deferral.obstacle.unwrap_or(Obstacle::Load), deferral.local)
            }
            None if deferral.needs_steward => deferral,
            None => return self.refuse(now, hash, &deferral, out),
        };
        let replaces_notice = is_retried && self.setup.preparation_notice(&offered.job).is_some();
        if retry.is_none() || deferral.needs_steward || replaces_notice {
            self.defer_offer(now, &offered.job, &deferral, out);
        }
        self.waiting.push(PendingOffer::new(offered, Some(deferral), next_retry));
    }

    /// Persists the approval request so that a data steward is notified, and then sends the deferral.
    fn defer_offer(&mut self, now: &Now, job: &Job, deferral: &Deferral, out: &mut Vec<Output>) {
        let (hash, name) = (job.hash(), &job.spec().name);
        // Without a policy it is unknown whether the job may run at all, so no steward is asked.
        if self.missing_policy().is_none() {
            out.push(persist_request(job, now));
        }
        out.push(Output::Note(format!("job {name} is deferred: {deferral}")));
        self.audit_request(now, hash.0, deferral, out);
        out.push(reply(hash.0, deferral.to_job_decision()));
    }

    /// Emits the audit event that triggers the notification of a waiting job.
    fn audit_request(
        &mut self,
        now: &Now,
        hash: [u8; 32],
        deferral: &Deferral,
        out: &mut Vec<Output>,
    ) {
        if let Some(why) = self.offer_limiter.record_outcome(now, hash, deferral) {
            let job = hex::encode(hash);
            out.push(Output::Audit(if deferral.obstacle.is_some() {
                Event::JobPaused { job, code: deferral.code.to_string(), why }
            } else {
                Event::RequestOpened { job, why }
            }));
        }
    }

    /// Returns what [`Engine::admit`] decides about a job that starts from no earlier model. Nothing is changed.
    pub(super) fn admit_on_trial(
        &self,
        now: &Now,
        job: &RunnableJob,
    ) -> Result<ApprovalBasis, Deferral> {
        let offered = ParsedOffer { job: job.clone(), origin: None, precedence: None };
        self.admit(now, &offered).map(|admission| admission.grounds)
    }

    /// Runs all checks that an offer must pass before any record is read.
    fn admit(&self, now: &Now, offered: &ParsedOffer) -> Result<Admission, Deferral> {
        // The dataset may have been withdrawn while the offer was pending.
        self.check_withdrawn(&offered.job.spec().dataset)?;
        if let Some(deferral) = self.missing_policy() {
            return Err(deferral);
        }
        let ParsedOffer { job, origin, .. } = offered;
        // Reject the secure aggregation thresholds that unmasked simulations use, because they give no protection.
        let threshold_check = job.roster().thresholds.check();
        threshold_check.map_err(|e| Refusal::new(RefusalCode::Unsupported, e.to_string()))?;
        let person_column_check = job.spec().check_person_column(column_key);
        person_column_check.map_err(|e| Refusal::new(RefusalCode::BadManifest, e.to_string()))?;
        self.check_restored(job)?;
        self.setup.policy.check(job, &self.setup.agency)?;
        self.check_capacity(job)?;
        let dataset = &job.spec().dataset;
        if self.retired.contains(dataset) {
            let text = format!("dataset {dataset}");
            return Err(Refusal::new(RefusalCode::UnknownDataset, text).into());
        }
        for (role, earlier) in origin.iter().flat_map(start::Origin::jobs) {
            // The node must also download the earlier job's final state, including the sums of all its evaluations, so
            // its size is checked. Its records are not loaded.
            let checked = self.setup.policy.check_size(earlier, 0);
            checked.map_err(|Refusal { code, text, .. }| {
                Refusal::new(code, format!("{role}: {text}"))
            })?;
        }
        resolve_participation(&self.setup, job)?;
        let trust = self.setup.policy.roster;
        let new_pins = pins::check_roster(trust, &self.consent, &self.setup.agency, job.manifest());
        let new_pins = new_pins.map_err(|problem| {
            let public = Refusal::new(RefusalCode::PolicyRoster, "");
            Deferral { local: problem.to_string(), ..public.into() }
        })?;
        let cost = job_cost(job)?;
        self.check_budget(now, job, cost.as_ref())?;
        let epsilon = planned_epsilon(job.plan());
        let approval_check =
            ApprovalCheck { job, epsilon, cost: cost.as_ref(), loaded_version: None };
        let grounds = self.check_approval(now, &approval_check)?;
        match self.outside_hours(now) {
            Some(deferral) => Err(deferral),
            None => Ok(Admission { grounds, new_pins, placement: self.place(job) }),
        }
    }

    /// Returns a deferral if the current time is outside the permitted hours.
    pub(crate) fn outside_hours(&self, now: &Now) -> Option<Deferral> {
        let windows = &self.setup.policy.hours;
        let Some(time) = now.time() else {
            let local =
                "the current time is unavailable at this node, and the policy restricts the operating hours".to_owned();
            let public = Refusal::new(RefusalCode::OutsideHours, "");
            return (!windows.is_empty()).then(|| Deferral { local, ..public.into() });
        };
        if hours::is_permitted(windows, time) {
            return None;
        }
        let next_opening =
            hours::next_opening(windows, time).map_or_else(String::new, |next_opening| {
                let format = &time::format_description::well_known::Rfc3339;
                next_opening
                    .format(format)
                    .map_or_else(|_| String::new(), |next_opening| format!("until {next_opening}"))
            });
        Some(Refusal::new(RefusalCode::OutsideHours, next_opening).into())
    }

    /// Refuses a job that has already ended at this node, or that is blocked by a stored job that cannot be resumed.
    fn check_not_ended_or_blocked(&self, hash: &[u8; 32], slot: Slot) -> Result<(), Refusal> {
        let detail = Some(RefusalDetail::NotResumed);
        let refuse = |code, text: &str| Err(Refusal { detail, ..Refusal::new(code, text) });
        if self.unresumable_jobs.iter().any(|stuck| stuck.job == *hash) {
            // The refusal is temporary, because the dataset may be readable again at the next restart.
            return refuse(
                RefusalCode::Busy,
                "the stored state of this job cannot be resumed here",
            );
        }
        if slot == Slot::Training && !self.unresumable_jobs.is_empty() {
            return refuse(
                RefusalCode::Busy,
                "an earlier job is waiting for the agency's operator",
            );
        }
        // A finished job never runs again.
        if self.ledger.is_closed(&hex::encode(hash)) {
            return Err(Refusal::with_detail(
                RefusalCode::Unsupported,
                RefusalDetail::AlreadyEnded,
            ));
        }
        Ok(())
    }

    /// Verifies an offer's signature and parses its manifest.
    fn read_offer(&self, offer: &JobOffer) -> Result<ParsedOffer, Refusal> {
        let digest = offer_digest(&offer.manifest);
        self.setup.aggregator.verify(&digest.0, &offer.signature).map_err(|_| {
            let text = "the offer is not signed by the pinned aggregator key";
            Refusal::new(RefusalCode::BadSignature, text)
        })?;
        let bad_manifest = |text: String| Refusal::new(RefusalCode::BadManifest, text);
        let text = std::str::from_utf8(&offer.manifest).map_err(|e| bad_manifest(e.to_string()))?;
        let job = Job::from_canonical(text).map_err(|e| bad_manifest(e.to_string()))?;
        let job = check_runnable(job)?;
        if job.roster().aggregator != self.setup.aggregator {
            return Err(bad_manifest(
                "the manifest names an aggregator key other than the pinned one".into(),
            ));
        }
        if job.manifest().is_simulated() && !self.setup.simulated {
            return Err(bad_manifest(
                "the manifest is marked as a simulation, but this agency is not simulated".into(),
            ));
        }
        let origin =
            start::verify_origin(job.manifest(), offer).map_err(|e| bad_manifest(e.to_string()))?;
        let rank = offer.rank.filter(|_| !job.spec().is_query());
        Ok(ParsedOffer { precedence: rank.map(|rank| (rank, job.hash().0)), job, origin })
    }

    /// Reserves a loaded job's privacy budget, and emits the state changes and the audit event of
    /// the acceptance.
    fn accept_job(
        &mut self,
        now: &Now,
        (mut active, offered): (ActiveJob, &ParsedOffer),
        (admitted, preempted): (Admission, &[[u8; 32]]),
        out: &mut Vec<Output>,
    ) -> Result<ActiveJob, Deferral> {
        let is_unreviewed = admitted.grounds.is_unreviewed();
        active.expect_start(offered.origin.clone());
        active.rank = offered.precedence.map(|(rank, _)| rank);
        if let Some((name, version)) = admitted.grounds.approved_version()
            && version != active.dataset_version.content
        {
            let local = format!(
                "the dataset {} has changed since the approval by {name}, so that approval is void",
                active.job.spec().dataset
            );
            let public = Refusal::new(RefusalCode::NotApproved, "");
            return Err(Deferral { local, needs_steward: true, ..public.into() });
        }
        self.preempt_jobs(now, preempted, &active.job, out);
        let entry = self.reserve(now, &active, &admitted.grounds).map_err(budget_refusal)?;
        let is_query = active.job.spec().query.is_some();
        if is_query {
            self.recent_samplers.keep(&active.noise_pool.usual_samplers);
        }
        if is_unreviewed || (is_query && admitted.grounds == ApprovalBasis::Policy) {
            // Store an approval request although none was needed, so that a data steward can still deny the job or
            // review it later.
            out.push(persist_request(&active.job, now));
        }
        self.pin_peers(now, &active.hash_hex(), admitted.new_pins, out);
        let source = self.sign_source_statement(&active, &admitted.grounds, out);
        active.audited_content.clone_from(&active.dataset_version.content);
        out.push(Output::Audit(Event::JobAccepted {
            job: job_event(&active.job),
            grounds: admitted.grounds.to_string(),
            dataset_version: active.dataset_version.content.clone(),
            source: active.update_source(source),
        }));
        let (job, manifest) = (active.hash_hex(), active.job.text().to_owned());
        out.push(Output::Persist(StateChange::Accepted { entry, job, manifest }));
        Ok(active)
    }

    /// Pins the signing keys of the job's agencies that are not pinned yet (trust on first use). The pins are persisted
    /// before the job's acceptance is persisted.
    fn pin_peers(&mut self, now: &Now, job: &str, new_pins: Vec<NewPin>, out: &mut Vec<Output>) {
        for NewPin { agency, fingerprint } in new_pins {
            let pin_origin = format!("first use in job {job}");
            let (what, by) = ("pinned".to_owned(), pin_origin.clone());
            self.consent.peers.insert(agency.clone(), fingerprint.clone());
            let added = now.0.clone();
            let (row_agency, row_fingerprint) = (agency.clone(), fingerprint.clone());
            let row = PeerRow {
                agency: row_agency,
                fingerprint: row_fingerprint,
                origin: pin_origin,
                added,
            };
            out.push(Output::Persist(StateChange::Pinned(row)));
            out.push(Output::Audit(Event::Peer { what, agency, fingerprint, by }));
        }
    }

    /// Records the job's maximum cost in the budget ledger, or, for a job without differential privacy, that its cost
    /// is unbounded.
    fn reserve(
        &mut self,
        now: &Now,
        active: &ActiveJob,
        grounds: &ApprovalBasis,
    ) -> Result<Option<Entry>, BudgetError> {
        let (spec, job_hash) = (active.job.spec(), active.hash_hex());
        let dataset = &spec.dataset;
        let identity = &self.setup.identity;
        match &active.cost {
            Some(cost) => {
                let job = (&*job_hash, spec.study.as_deref(), spec.project.as_deref());
                let cost = (cost, grounds.is_by_steward());
                self.ledger.reserve_approved(dataset, job, cost, &now.0, identity)
            }
            None => {
                let periods = active.periods.as_ref().map(|filter| filter.periods.as_slice());
                self.ledger.accept_unprotected(
                    dataset,
                    (&job_hash, periods.unwrap_or_default()),
                    &now.0,
                    identity,
                )
            }
        }
    }

    /// Refuses a job, and reports that to the local log, the audit log and the aggregator.
    pub(crate) fn refuse(
        &mut self,
        now: &Now,
        hash: [u8; 32],
        deferral: &Deferral,
        out: &mut Vec<Output>,
    ) {
        if deferral.local != deferral.public {
            out.push(Output::Note(deferral.local.clone()));
        }
        out.push(Output::Note(format!("refused a job: {}: {}", deferral.code, deferral.public)));
        if let Some(why) = self.offer_limiter.record_outcome(now, hash, deferral) {
            let (job, code) = (hex::encode(hash), deferral.code.to_string());
            out.push(Output::Audit(Event::JobRefused { job, code, why }));
        }
        // The aggregator repeats an offer that a busy node refused. Any other refusal ends the job, or this agency's
        // part in it.
        if deferral.code != RefusalCode::Busy {
            self.close_request(
                hash,
                format!("refused by this node: {}: {}", deferral.code, deferral.local),
                out,
            );
            // An offer that is not authentic must not end a job.
            if deferral.code != RefusalCode::BadSignature
                && self.restored_jobs().any(|job| job == hash)
            {
                let outcome = format!("stopped by this node: {}", deferral.local);
                self.end_job_locally(now, hash, &hex::encode(hash), outcome, out);
            }
        }
        out.push(reply(hash, deferral.to_job_decision()));
    }

    /// Closes an approval request that no longer needs a decision. An accepted job closes its own request when it ends,
    /// and that outcome is kept.
    pub(crate) fn close_request(&self, hash: [u8; 32], outcome: String, out: &mut Vec<Output>) {
        if !self.is_in_progress(&hash) {
            out.push(Output::Persist(StateChange::RequestClosed {
                job: hex::encode(hash),
                outcome,
            }));
        }
    }

    /// Whether this node has accepted and stored a job, and has not ended it.
    pub(crate) fn is_in_progress(&self, hash: &[u8; 32]) -> bool {
        self.jobs.get(hash).is_some()
            || self.postponed_queries.iter().any(|query| query.hash() == *hash)
            || self.unresumable_jobs.iter().any(|stuck| stuck.job == *hash)
    }
}
