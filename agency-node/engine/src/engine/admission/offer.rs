//! Checks a job offer before anything is loaded, reserved or answered.
//!
//! The public conditions come first (signature, plan, policy, roster, budget), then the approval, then the permitted
//! hours. An offer that lacks only an approval, a permitted hour or its trainer waits, and is reconsidered when that
//! changes.

use tributary_data::source::column_key;
use tributary_job::manifest::offer_digest;
use tributary_job::{Job, JobHash, MAX_WAITING_QUESTIONS, Origin, Slot, Version};
use tributary_ledger::Entry;
use tributary_wire::session::{JobOffer, RefusalCode, RefusalDetail};

use super::deferral::Deferral;
use super::precedence::Place;
use super::unread::Unread;
use crate::audit::Event;
use crate::book::{BookError, JobCost};
use crate::consent::pins::{self, NewPin};
use crate::consent::{Grounds, PeerRow};
use crate::engine::job::start;
use crate::engine::job::{ActiveJob, job_cost, place, planned_epsilon};
use crate::engine::permission::{ApprovalQuery, job_event, requested};
use crate::engine::{Engine, Now, Output, Record, reply};
use crate::policy::{Refusal, hours};

/// A parsed and verified job offer.
#[derive(Clone)]
struct Offered {
    job: Job,
    /// The job whose model is the starting point.
    origin: Option<Origin>,
    /// The job's position in the reservation order. `None` for a query, or if the aggregator sends no rank.
    place: Option<Place>,
}

/// An offer that waits in this session for an approval, for a permitted hour or for its trainer.
pub(crate) struct Waiting {
    pub(crate) hash: [u8; 32],
    offered: Offered,
    epsilon: Option<f64>,
    cost: Option<JobCost>,
    /// The deferral that was sent to the aggregator. `None` if only the trainer is missing.
    deferral: Option<Deferral>,
    /// The retry schedule, if the dataset could not be read.
    unread: Option<Unread>,
}

impl Waiting {
    /// Returns whether the job is a query.
    fn asks(&self) -> bool {
        self.offered.job.spec().is_question()
    }

    /// Whether it lacks nothing but its trainer.
    pub(crate) fn lacks_trainer(&self) -> bool {
        self.deferral.is_none()
    }
}

/// An offer that may be accepted.
struct Admitted {
    grounds: Grounds,
    new_pins: Vec<NewPin>,
}

impl Engine {
    /// Sets the jobs that are still pending from earlier sessions. [`Engine::hello`] lists them, and the aggregator
    /// reports which have ended.
    pub fn set_earlier(&mut self, jobs: impl IntoIterator<Item = [u8; 32]>) {
        self.earlier = jobs.into_iter().collect();
    }

    pub(crate) fn offered(&mut self, now: &Now, offer: &JobOffer, out: &mut Vec<Output>) {
        let hash = JobHash::of(&offer.manifest).0;
        self.earlier.remove(&hash);
        let offered = match self.read_offer(offer) {
            Ok(read) => read,
            Err(refusal) => return self.refuse(now, hash, &refusal.into(), out),
        };
        let seen = self.refusals.first_time(hash).then(|| Event::OfferSeen {
            job: job_event(&offered.job),
            aggregator_key: self.setup.aggregator.fingerprint(),
        });
        if !offered.job.spec().is_question() {
            let seen = seen.filter(|_| self.refusals.may_note(now));
            out.extend(seen.map(Output::Audit));
            return self.decide(now, offered, out);
        }
        let before = out.len();
        self.in_slot(&hash, |engine| engine.decide(now, offered, out));
        // An automatically accepted query needs only its acceptance event.
        if let Some(seen) = seen.filter(|_| self.jobs.get(&hash).is_none())
            && self.refusals.may_note(now)
        {
            out.insert(before, Output::Audit(seen));
        }
    }

    fn decide(&mut self, now: &Now, offered: Offered, out: &mut Vec<Output>) {
        let (hash, slot) = (offered.job.hash().0, offered.job.spec().slot());
        if let Some(job) = self.jobs.get_mut(&hash) {
            job.expect_start(offered.origin);
            job.rank = offered.place.map(|(rank, _)| rank);
            self.jobs.heard_of(&hash);
            return self.answer_for_job(now, &hash, out);
        }
        // An accepted query that is not running yields its slot to the next one.
        if let Some(job) = &self.jobs.question
            && slot == Slot::Question
            && job.running.is_some()
        {
            let text = format!("in job {}", super::room::told(&job.job));
            return self.refuse(now, hash, &Refusal::new(RefusalCode::Busy, text).into(), out);
        }
        let younger = self.younger_jobs(offered.place);
        if let Err(refusal) = self.without(&younger, |engine| engine.check_number(&offered.job)) {
            return self.refuse(now, hash, &refusal.into(), out);
        }
        if let Err(deferral) = self.check_withdrawn(&offered.job.spec().dataset) {
            return self.refuse(now, hash, &deferral, out);
        }
        if let Err(refusal) = self.check_free(&hash, slot) {
            return self.refuse(now, hash, &refusal.into(), out);
        }
        if !self.refusals.may_begin(now) {
            let text = "too many jobs of this hour have ended before they released anything";
            return self.refuse(now, hash, &Refusal::new(RefusalCode::Busy, text).into(), out);
        }
        self.waiting.retain(|other| other.hash != hash);
        let questions = self.waiting.iter().filter(|other| other.asks()).count();
        if offered.place.is_some() {
            self.consider(now, offered, None, out);
            return self.refuse_surplus(now, out);
        } else if slot == Slot::Training {
            // Keep the newest offers, up to the number of slots.
            let others = self.waiting.len() - questions;
            let mut surplus = (others + 1).saturating_sub(self.takes_at_once() as usize);
            self.waiting.retain(|other| {
                let stays = other.asks() || surplus == 0;
                surplus -= usize::from(!stays);
                stays
            });
        } else if self.postponed.len() + questions > MAX_WAITING_QUESTIONS + 1 {
            // An aggregator that respects the limit never receives this refusal.
            let text = "too many queries wait for agencies";
            return self.refuse(now, hash, &Refusal::new(RefusalCode::Busy, text).into(), out);
        }
        self.consider(now, offered, None, out);
    }

    /// Keeps as many waiting offers of training jobs as could be taken, the oldest ones. The others are offered again later.
    ///
    /// One more stays if it lacks only its trainer. Otherwise it would load its model at every offer and never be accepted.
    fn refuse_surplus(&mut self, now: &Now, out: &mut Vec<Output>) {
        let training = self.waiting.iter().filter(|waiting| !waiting.asks());
        let mut surplus: Vec<_> =
            training.map(|one| (one.offered.place, one.hash, one.lacks_trainer())).collect();
        surplus.sort_unstable();
        surplus.drain(..surplus.len().min(self.takes_at_once() as usize));
        if let Some(loading) = surplus.iter().position(|&(.., lacks_trainer)| lacks_trainer) {
            surplus.remove(loading);
        }
        for (_, hash, _) in surplus {
            self.waiting.retain(|waiting| waiting.hash != hash);
            let busy = Refusal::new(RefusalCode::Busy, "older jobs wait here");
            self.refuse(now, hash, &busy.into(), out);
        }
    }

    /// Considers waiting offers again for which an approval, a permitted hour or the trainer has come.
    pub(crate) fn consider_again(&mut self, now: &Now, out: &mut Vec<Output>) {
        for mut waiting in std::mem::take(&mut self.waiting) {
            let is_due = waiting.unread.as_mut().is_none_or(|unread| unread.is_due(now.time()));
            let younger = self.younger_jobs(waiting.offered.place);
            if !is_due || self.without(&younger, |engine| engine.is_still_blocked(now, &waiting)) {
                // The audit event may have been rate-limited, and the aggregator might not repeat the offer.
                if let Some(deferral) =
                    waiting.deferral.as_ref().filter(|deferral| deferral.for_steward)
                    && self.refusals.has_room(now)
                {
                    self.note_request(now, waiting.hash, deferral, out);
                }
                self.waiting.push(waiting);
            } else {
                self.consider(now, waiting.offered, waiting.unread, out);
            }
        }
        self.forget_trainer();
    }

    /// Returns whether a pending offer is still blocked for the same reason.
    fn is_still_blocked(&self, now: &Now, waiting: &Waiting) -> bool {
        // Accepting a query scans the table, which would delay the vector that other parties are waiting for.
        if waiting.asks() && self.answers_question() {
            return true;
        }
        let Some(before) = &waiting.deferral else { return self.makes_trainer() };
        let (job, epsilon) = (&waiting.offered.job, waiting.epsilon);
        let query = ApprovalQuery { job, epsilon, cost: waiting.cost.as_ref(), loaded: None };
        let deferral = self.check_approval(now, &query).err().or_else(|| self.hour(now));
        deferral.is_some_and(|deferral| deferral.repeats(before))
    }

    /// Accepts, defers or refuses an offer. `retry` holds the backoff after earlier failures to read its dataset.
    fn consider(
        &mut self,
        now: &Now,
        offered: Offered,
        unread: Option<Unread>,
        out: &mut Vec<Output>,
    ) {
        let hash = offered.job.hash().0;
        let checked = self.check_with_precedence(offered.place, |engine| {
            engine.admit(now, &offered).map_err(|deferral| match deferral {
                deferral if deferral.is_temporary() => deferral,
                deferral => engine.unless_reserved(&offered.job, deferral),
            })
        });
        let (admitted, in_the_way) = match checked {
            Ok(passed) => passed,
            Err(deferral) if deferral.is_temporary() => {
                self.ask(now, &offered.job, &deferral, out);
                let (deferral, epsilon) = (Some(deferral), planned_epsilon(offered.job.plan()));
                let cost = job_cost(&offered.job).ok().flatten();
                self.waiting.push(Waiting { hash, offered, epsilon, cost, deferral, unread: None });
                return;
            }
            Err(deferral) => return self.refuse(now, hash, &deferral, out),
        };
        // Free the preempted jobs' memory before this job's model and records are loaded. If loading has failed
        // before, they keep their slots until it succeeds.
        if unread.is_none() {
            self.give_way(now, &in_the_way, &offered.job, out);
        }
        if !self.has_trainer(&offered.job) {
            let name = &offered.job.spec().name;
            let note = format!("job {name} will be answered once its model is loaded");
            out.extend(unread.is_none().then_some(Output::Note(note)));
            let (epsilon, cost, deferral) = (None, None, None);
            self.waiting.push(Waiting { hash, offered, epsilon, cost, deferral, unread });
            return;
        }
        let again = offered.clone();
        match self.accept_job(now, offered, (admitted, &in_the_way), out) {
            Ok(job) => {
                let spec = &job.manifest().spec;
                out.push(Output::Note(format!("accepted job {}: {}", spec.name, spec.purpose())));
                out.push(job.accepted());
                self.postponed.extend(self.jobs.add(job));
            }
            Err(deferral) => self.not_read(now, again, (deferral, unread), out),
        }
    }

    /// Handles an admitted offer whose model is missing, or whose dataset could not be read or has changed.
    fn not_read(
        &mut self,
        now: &Now,
        offered: Offered,
        (deferral, unread): (Deferral, Option<Unread>),
        out: &mut Vec<Output>,
    ) {
        let hash = offered.job.hash().0;
        // A query is not retried, because it proceeds immediately without this agency.
        let is_tried_again = deferral.is_unreadable() && !offered.job.spec().is_question();
        let lacks_model = deferral.detail == Some(RefusalDetail::ModelMissing);
        let next =
            Unread::after(unread).filter(|_| is_tried_again).or(lacks_model.then(Unread::polling));
        let (deferral, cost) = match next {
            Some(_) if lacks_model => (deferral, None),
            Some(_) => (Deferral::unreadable(deferral.local), None),
            None if deferral.for_steward => (deferral, job_cost(&offered.job).ok().flatten()),
            None => return self.refuse(now, hash, &deferral, out),
        };
        if unread.is_none() || deferral.for_steward {
            self.ask(now, &offered.job, &deferral, out);
        }
        let (epsilon, deferral) = (planned_epsilon(offered.job.plan()), Some(deferral));
        self.waiting.push(Waiting { hash, offered, epsilon, cost, deferral, unread: next });
    }

    /// Persists the request so that a data steward is notified, and then sends the deferral.
    fn ask(&mut self, now: &Now, job: &Job, deferral: &Deferral, out: &mut Vec<Output>) {
        let (hash, name) = (job.hash(), &job.spec().name);
        // Without a policy it is unknown whether the job may run at all, so no steward is asked.
        if self.missing_policy().is_none() {
            out.push(requested(job, now));
        }
        out.push(Output::Note(format!("job {name} waits: {deferral}")));
        self.note_request(now, hash.0, deferral, out);
        out.push(reply(hash.0, deferral.answer()));
    }

    /// Emits the audit event that triggers the notification to data stewards.
    fn note_request(
        &mut self,
        now: &Now,
        hash: [u8; 32],
        deferral: &Deferral,
        out: &mut Vec<Output>,
    ) {
        if let Some(why) = self.refusals.note(now, hash, deferral) {
            out.push(Output::Audit(Event::RequestOpened { job: hex::encode(hash), why }));
        }
    }

    /// Runs all checks that an offer must pass before any record is read.
    fn admit(&self, now: &Now, offered: &Offered) -> Result<Admitted, Deferral> {
        // The dataset may have been withdrawn while the offer was pending.
        self.check_withdrawn(&offered.job.spec().dataset)?;
        if let Some(deferral) = self.missing_policy() {
            return Err(deferral);
        }
        let Offered { job, origin, .. } = offered;
        // Reject the thresholds of unmasked simulations, which give no protection.
        let protects = job.roster().thresholds.check();
        protects.map_err(|e| Refusal::new(RefusalCode::Unsupported, e.to_string()))?;
        // Jobs that were accepted before this check existed continue.
        let (has, needs) = (job.manifest().version, Version::least_for(job.spec()).number());
        if has < needs {
            let text = format!(
                "manifest version {has} cannot express this job, which requires version {needs}"
            );
            return Err(Refusal::new(RefusalCode::BadManifest, text).into());
        }
        let persons = job.spec().check_person_column(column_key);
        persons.map_err(|e| Refusal::new(RefusalCode::BadManifest, e.to_string()))?;
        self.setup.policy.check(job)?;
        self.check_room(job)?;
        let dataset = &job.spec().dataset;
        if self.retired.contains(dataset) {
            let text = format!("dataset {dataset}");
            return Err(Refusal::new(RefusalCode::UnknownDataset, text).into());
        }
        if let Some(origin) = origin {
            // The origin job's final state is transferred too, including the sums of all its evaluations.
            let checked = self.setup.policy.check_size(origin.job());
            checked.map_err(|Refusal { code, text, .. }| {
                Refusal::new(code, format!("the job to continue from: {text}"))
            })?;
        }
        place(&self.setup, job)?;
        let trust = self.setup.policy.roster;
        let new_pins = pins::check(trust, &self.consent, &self.setup.agency, job.manifest());
        let new_pins = new_pins.map_err(|problem| {
            let public = Refusal::new(RefusalCode::PolicyRoster, "");
            Deferral { local: problem.to_string(), ..public.into() }
        })?;
        let cost = job_cost(job)?;
        self.check_budget(now, job, cost.as_ref())?;
        let epsilon = planned_epsilon(job.plan());
        let query = ApprovalQuery { job, epsilon, cost: cost.as_ref(), loaded: None };
        let grounds = self.check_approval(now, &query)?;
        match self.hour(now) {
            Some(deferral) => Err(deferral),
            None => Ok(Admitted { grounds, new_pins }),
        }
    }

    fn check_budget(&self, now: &Now, job: &Job, cost: Option<&JobCost>) -> Result<(), Deferral> {
        let (dataset, job) = (&job.spec().dataset, job.hash().to_string());
        if let Some(cost) = cost {
            self.book.would_reserve(dataset, &job, cost).map_err(budget)?;
        }
        let most = self.setup.policy.max_epsilon_per_year;
        let year = self.book.year(dataset, &job, cost, now.time());
        match year.filter(|year| cost.is_some() && year.would_be > most) {
            Some(year) if year.least >= most => Err(budget_spent(format!(
                "dataset {dataset}: the policy allows epsilon {most} a year, and with this budget's terms even the \
                 smallest release counts as {:.3}: raise max_epsilon_per_year above that, or lower the budget's \
                 limit (`agency-node budget tighten`)",
                year.least
            ))),
            Some(year) => Err(budget_spent(format!(
                "dataset {dataset}: this job would bring the last 365 days to epsilon {:.3} (delta \
                 {:e}), the policy allows {most} a year: {:.3} is spent or reserved in them. It fits \
                 again when older charges are a year old",
                year.would_be, year.delta, year.committed
            ))),
            None => Ok(()),
        }
    }

    /// Returns a deferral if the current time is outside the permitted hours.
    pub(crate) fn hour(&self, now: &Now) -> Option<Deferral> {
        let windows = &self.setup.policy.hours;
        let Some(time) = now.time() else {
            let local = "this node does not know the time, and the policy restricts the hours".to_owned();
            let public = Refusal::new(RefusalCode::OutsideHours, "");
            return (!windows.is_empty()).then(|| Deferral { local, ..public.into() });
        };
        if hours::open(windows, time) {
            return None;
        }
        let next = hours::next_opening(windows, time).map_or_else(String::new, |next| {
            let format = &time::format_description::well_known::Rfc3339;
            next.format(format).map_or_else(|_| String::new(), |next| format!("until {next}"))
        });
        Some(Refusal::new(RefusalCode::OutsideHours, next).into())
    }

    /// Refuses a job that has already ended here, or that a stuck job blocks.
    fn check_free(&self, hash: &[u8; 32], slot: Slot) -> Result<(), Refusal> {
        let refuse = |code, text: &str| Err(Refusal::new(code, text));
        if self.stuck.iter().any(|stuck| stuck.job == *hash) {
            // The refusal is temporary, because the data may be back at the next start.
            return refuse(
                RefusalCode::Busy,
                "the stored state of this job cannot be resumed here",
            );
        }
        if slot == Slot::Training && !self.stuck.is_empty() {
            return refuse(RefusalCode::Busy, "an earlier job waits for the agency's operator");
        }
        // A finished job never runs again.
        if self.book.is_closed(&hex::encode(hash)) {
            return Err(Refusal::with_detail(
                RefusalCode::Unsupported,
                RefusalDetail::AlreadyEnded,
            ));
        }
        Ok(())
    }

    fn read_offer(&self, offer: &JobOffer) -> Result<Offered, Refusal> {
        let signed = offer_digest(&offer.manifest);
        self.setup.aggregator.verify(&signed.0, &offer.signature).map_err(|_| {
            let text = "not signed by the pinned aggregator key";
            Refusal::new(RefusalCode::BadSignature, text)
        })?;
        let bad = |text: String| Refusal::new(RefusalCode::BadManifest, text);
        let text = std::str::from_utf8(&offer.manifest).map_err(|e| bad(e.to_string()))?;
        let job = Job::from_canonical(text).map_err(|e| bad(e.to_string()))?;
        if job.roster().aggregator != self.setup.aggregator {
            return Err(bad("names an aggregator key other than the pinned one".into()));
        }
        if job.manifest().is_simulated() && !self.setup.simulated {
            return Err(bad("is marked as a simulation, but this agency is not simulated".into()));
        }
        let origin = start::origin(job.manifest(), offer).map_err(|e| bad(e.to_string()))?;
        let rank = offer.rank.filter(|_| !job.spec().is_question());
        Ok(Offered { place: rank.map(|rank| (rank, job.hash().0)), job, origin })
    }

    fn accept_job(
        &mut self,
        now: &Now,
        Offered { job, origin, place }: Offered,
        (admitted, in_the_way): (Admitted, &[[u8; 32]]),
        out: &mut Vec<Output>,
    ) -> Result<ActiveJob, Deferral> {
        let hidden = self.hidden(job.spec())?;
        let is_unseen = admitted.grounds.is_unseen();
        let trainer = self.take_trainer(&job);
        let mut active = ActiveJob::prepare(&self.setup, job, trainer, &hidden)?;
        active.expect_start(origin);
        active.rank = place.map(|(rank, _)| rank);
        if let Some((name, version)) = admitted.grounds.approved_version()
            && version != active.dataset_version
        {
            let local = format!(
                "the dataset {} has changed since the approval by {name}, which is void",
                active.job.spec().dataset
            );
            let public = Refusal::new(RefusalCode::NotApproved, "");
            return Err(Deferral { local, for_steward: true, ..public.into() });
        }
        self.give_way(now, in_the_way, &active.job, out);
        let entry = self.reserve(now, &active).map_err(budget)?;
        let asks = active.job.spec().query.is_some();
        if is_unseen || (asks && admitted.grounds == Grounds::Policy) {
            // Store a request although no steward was asked, so that one can still deny the job or review it later.
            out.push(requested(&active.job, now));
        }
        self.pin(now, &active.hex(), admitted.new_pins, out);
        let source = self.source_of(&active, &admitted.grounds, out);
        out.push(Output::Audit(Event::JobAccepted {
            job: job_event(&active.job),
            grounds: admitted.grounds.to_string(),
            dataset_version: active.dataset_version.clone(),
            source: active.state_source(source),
        }));
        let (job, manifest) = (active.hex(), active.job.text().to_owned());
        out.push(Output::Persist(Record::Accepted { entry, job, manifest }));
        Ok(active)
    }

    /// Pins keys on first use. The pins are persisted before the job.
    fn pin(&mut self, now: &Now, job: &str, new: Vec<NewPin>, out: &mut Vec<Output>) {
        for NewPin { agency, fingerprint } in new {
            let how = format!("first use in job {job}");
            let (what, by) = ("pinned".to_owned(), how.clone());
            self.consent.peers.insert(agency.clone(), fingerprint.clone());
            let added = now.0.clone();
            let (agency_, fingerprint_) = (agency.clone(), fingerprint.clone());
            let row = PeerRow { agency: agency_, fingerprint: fingerprint_, how, added };
            out.push(Output::Persist(Record::Pinned(row)));
            out.push(Output::Audit(Event::Peer { what, agency, fingerprint, by }));
        }
    }

    /// Records the job's maximum cost in the budget ledger, or that its cost is unbounded.
    fn reserve(&mut self, now: &Now, active: &ActiveJob) -> Result<Option<Entry>, BookError> {
        let (spec, hex) = (active.job.spec(), active.hex());
        let dataset = &spec.dataset;
        let identity = &self.setup.identity;
        match &active.cost {
            Some(cost) => {
                let job = (&*hex, spec.study.as_deref(), spec.project.as_deref());
                self.book.reserve_for(dataset, job, cost, &now.0, identity)
            }
            None => self.book.accept_unprotected(dataset, &hex, &now.0, identity),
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
        if let Some(why) = self.refusals.note(now, hash, deferral) {
            let (job, code) = (hex::encode(hash), deferral.code.to_string());
            out.push(Output::Audit(Event::JobRefused { job, code, why }));
        }
        // A busy node is asked again; any other refusal ends the job, or this agency's part in it.
        if deferral.code != RefusalCode::Busy {
            self.close_request(
                hash,
                format!("refused here: {}: {}", deferral.code, deferral.local),
                out,
            );
        }
        out.push(reply(hash, deferral.answer()));
    }

    /// Closes a request that no longer needs a decision. An accepted job closes its own request when it ends, and that
    /// outcome is kept.
    pub(crate) fn close_request(&self, hash: [u8; 32], outcome: String, out: &mut Vec<Output>) {
        let job = hex::encode(hash);
        let in_progress = self.jobs.get(&hash).is_some()
            || self.postponed.iter().any(|question| question.hash() == hash)
            || self.stuck.iter().any(|stuck| stuck.job == hash);
        if !in_progress {
            out.push(Output::Persist(Record::RequestClosed { job, outcome }));
        }
    }
}

/// Converts a budget error to a refusal, keeping the spending out of the public text.
fn budget(error: BookError) -> Deferral {
    let local = error.to_string();
    match error {
        // The privacy units do not depend on past spending, so they may be sent.
        BookError::OtherUnit { registered, job, .. } => {
            let text = format!("protects a {job}, the dataset needs a {registered}");
            Deferral { local, ..Refusal::new(RefusalCode::PolicyMode, text).into() }
        }
        _ => budget_spent(local),
    }
}

fn budget_spent(local: String) -> Deferral {
    Deferral { local, ..Refusal::new(RefusalCode::BudgetSpent, "see the node's log").into() }
}
