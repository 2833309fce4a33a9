//! A seeded simulation which tests that jobs competing for privacy budget do not deadlock. It uses the real node
//! engines and the aggregator's job coordinators. Each node's budget and number of job slots are random, approvals and
//! frames arrive in random order, and the nodes and the aggregator restart at random times. Approvals never time out,
//! so each job must either certify a round or be refused because another job has spent the budget.
//!
//! `TRIBUTARY_TEST_SEEDS` sets the number of seeds.

use std::collections::VecDeque;

use tributary_coordinator::precedence::{Claim, rank};
use tributary_coordinator::{
    Bridge, Coordinator, Effect, Event, Now, Setup, Snapshot, Timeouts, bridge,
};
use tributary_secagg::{NodeIndex, Scratch};
use tributary_wire::Text;
use tributary_wire::reasons::EndReason;
use tributary_wire::session::{Hello, JobEnd, JobOutcome};

use super::*;
use crate::consent::{Approval, Consent, Decision};
use crate::fixtures::runnable;
use crate::policy::Approval as Rules;

const AGENCIES: usize = 5;
const JOBS: usize = 3;

/// Number of random events in a run. All remaining approvals and frames are delivered afterwards.
const RANDOM_EVENTS: usize = 150;

/// All timeouts are effectively infinite, except for `step`, which also sets the pause between attempts.
const TIMEOUTS: Timeouts = Timeouts {
    gather: 1 << 40,
    step: 1000,
    train: 1 << 40,
    resume: 10_000,
    rejoin: 1 << 40,
    max_computing: None,
};

/// The outcome of a job.
#[derive(Debug, Clone, PartialEq)]
enum Outcome {
    /// The job certified a round, after which it is cancelled to save time.
    Advanced,
    Ended(EndReason),
}

/// A job with its coordinator at the aggregator.
struct SimulatedJob {
    coordinator: Coordinator,
    bridge: Bridge,
    snapshot: Option<Snapshot>,
    outcome: Option<Outcome>,
}

struct Agency {
    policy: Policy,
    consent: Consent,
    hello: Option<Hello>,
    to_node: VecDeque<ToNode>,
    from_node: VecDeque<FromNode>,
}

struct Simulation {
    federation: Federation,
    agencies: Vec<Agency>,
    /// The jobs, oldest first.
    jobs: Vec<SimulatedJob>,
    /// The approvals that stewards have not yet given, as pairs of agency index and job index.
    approvals: Vec<(usize, usize)>,
    now: Now,
    /// State of splitmix64 (Steele et al. 2014).
    rng_state: u64,
}

/// Expensive fixtures that all seeds share.
struct SharedFixtures {
    jobs: Vec<Job>,
    /// The budget limits that fit one, two and three jobs.
    limits: Vec<BudgetLimit>,
}

impl SharedFixtures {
    fn new() -> Self {
        let jobs = jobs(&mut Federation::new(JOB), JOBS);
        Self { limits: (1..=JOBS).map(|count| limit_for(&jobs[0], count)).collect(), jobs }
    }
}

impl Simulation {
    fn new(shared: &SharedFixtures, seed: u64) -> Self {
        let approvals = (0..AGENCIES).flat_map(|agency| (0..JOBS).map(move |job| (agency, job)));
        let mut simulation = Self {
            federation: Federation::new(JOB),
            agencies: Vec::new(),
            jobs: Vec::new(),
            approvals: approvals.collect(),
            now: Now { millis: 0, unix: 0 },
            rng_state: seed,
        };
        for agency in 0..AGENCIES {
            // The aggregator offers a node no more jobs than the node has slots (`max_training_jobs`), unless the
            // node's policy has changed since its hello.
            let slots = 1 + simulation.random_below(JOBS);
            let stewards = [("jane".to_owned(), vec!["d".to_owned()])].into();
            let approval = Rules { stewards, ..Rules::default() };
            let policy = Policy { max_training_jobs: slots as u32, approval, ..policy() };
            // The smaller of two random indices makes tight budgets more likely.
            let limit =
                shared.limits[simulation.random_below(JOBS).min(simulation.random_below(JOBS))];
            reset_agency(&mut simulation.federation, agency, limit, policy.clone());
            let stewards = [("jane".to_owned(), identity(50).verifying_key())].into();
            let consent = Consent { stewards, ..Consent::default() };
            let (hello, to_node, from_node) = Default::default();
            simulation.agencies.push(Agency { policy, consent, hello, to_node, from_node });
        }
        for (index, job) in shared.jobs.iter().enumerate() {
            let (coordinator, effects) =
                Coordinator::begin(runnable(job), None, simulation.setup(), simulation.now)
                    .unwrap();
            let bridge = Bridge::new(job, &simulation.federation.aggregator);
            simulation.jobs.push(SimulatedJob {
                coordinator,
                bridge,
                snapshot: None,
                outcome: None,
            });
            simulation.apply_effects(index, effects);
        }
        (0..AGENCIES).for_each(|agency| simulation.connect(agency));
        simulation
    }

    /// Returns a pseudorandom number in `0..end`, generated by splitmix64.
    fn random_below(&mut self, end: usize) -> usize {
        self.rng_state = self.rng_state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.rng_state ^ (self.rng_state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % end as u64) as usize
    }

    fn setup(&self) -> Setup {
        let identity = self.federation.aggregator.clone();
        Setup { identity, timeouts: TIMEOUTS, scratch: Scratch::default() }
    }

    fn open_jobs(&self) -> Vec<usize> {
        (0..JOBS).filter(|job| self.jobs[*job].outcome.is_none()).collect()
    }

    fn handle(&mut self, job: usize, event: Event) {
        if self.jobs[job].outcome.is_none() {
            let effects = self.jobs[job].coordinator.handle(self.now, event);
            self.apply_effects(job, effects);
        }
        if self.jobs[job].outcome.is_none() && self.jobs[job].coordinator.state().completed > 0 {
            self.end(job, Outcome::Advanced);
        }
    }

    fn end(&mut self, job: usize, outcome: Outcome) {
        let effects = self.jobs[job].coordinator.handle(self.now, Event::Cancelled(String::new()));
        self.apply_effects(job, effects);
        self.jobs[job].outcome = Some(outcome);
    }

    fn apply_effects(&mut self, job: usize, effects: Vec<Effect>) {
        let simulated_job = &mut self.jobs[job];
        for effect in effects {
            if let Some((node, frames)) = simulated_job.bridge.frames(&effect) {
                self.agencies[usize::from(node.0)].to_node.extend(frames);
            } else if let Effect::Persist(update) = effect {
                simulated_job.snapshot =
                    Some(serde_json::from_slice(&update.snapshot.unwrap()).unwrap());
                simulated_job.outcome = update.end_reason.map(Outcome::Ended);
            }
        }
    }

    /// Notifies a job's coordinator that an agency has connected, so that the coordinator offers the job to that
    /// agency.
    fn offer(&mut self, job: usize, agency: usize) {
        let SimulatedJob { coordinator, bridge, .. } = &mut self.jobs[job];
        bridge.set_rank(coordinator.offer_rank(rank(0, job as i64)));
        let resume = bridge.resume(self.agencies[agency].hello.as_ref().unwrap());
        self.handle(job, Event::Connected(NodeIndex(agency as u16), resume));
    }

    /// Replaces an agency's session; the earlier session's undelivered frames are lost.
    fn connect(&mut self, agency: usize) {
        (0..JOBS).for_each(|job| self.handle(job, Event::Disconnected(NodeIndex(agency as u16))));
        let (engine, agency_state) =
            (&mut self.federation.engines[agency], &mut self.agencies[agency]);
        engine.set_policy(agency_state.policy.clone());
        engine.set_consent(agency_state.consent.clone());
        let FromNode::Hello(hello) = engine.hello("test") else { panic!("no hello") };
        (agency_state.hello, agency_state.to_node, agency_state.from_node) =
            (Some(hello), VecDeque::new(), VecDeque::new());
        for ended_job in self.jobs.iter().filter(|job| job.outcome.is_some()) {
            let (job, outcome, text) =
                (ended_job.bridge.job(), JobOutcome::Stopped, Text::clipped(""));
            agency_state.to_node.push_back(ToNode::JobEnd(JobEnd {
                job,
                outcome,
                text,
                certificate: None,
            }));
        }
        let first = self.random_below(JOBS);
        (0..JOBS).for_each(|job| self.offer((first + job) % JOBS, agency));
    }

    fn restart_aggregator(&mut self) {
        for job in self.open_jobs() {
            let SimulatedJob { coordinator, snapshot, .. } = &self.jobs[job];
            let (planned, snapshot) = (runnable(coordinator.job()), snapshot.as_ref().unwrap());
            let restored =
                Coordinator::restore(planned, None, self.setup(), self.now, snapshot, None);
            self.jobs[job].coordinator = restored.unwrap();
        }
        (0..AGENCIES).for_each(|agency| self.connect(agency));
    }

    fn approve_one(&mut self) {
        if self.approvals.is_empty() {
            return;
        }
        let next = self.random_below(self.approvals.len());
        let (agency, job) = self.approvals.swap_remove(next);
        let job = self.jobs[job].coordinator.job();
        let (name, hash) = (&job.spec().agencies[agency], job.hash().to_string());
        let validity_period = ("2026-01-01T00:00:00Z", "2026-02-01T00:00:00Z");
        let approval = Approval::new((name, &hash), ("d", "v1"), "jane", validity_period);
        let (approval, agency_state) =
            (approval.sign(&identity(50)).unwrap(), &mut self.agencies[agency]);
        agency_state.consent.decide(&hash, Decision::Approved { approval });
        self.federation.engines[agency].set_consent(agency_state.consent.clone());
        agency_state.from_node.extend(self.federation.reconsider(agency));
    }

    fn deliver_to_node(&mut self, agency: usize) -> Option<()> {
        let frame = self.agencies[agency].to_node.pop_front()?;
        self.agencies[agency].from_node.extend(self.federation.deliver_frame(agency, frame));
        Some(())
    }

    fn deliver_from_node(&mut self, agency: usize) -> Option<()> {
        let frame = self.agencies[agency].from_node.pop_front()?;
        let job =
            self.jobs.iter().position(|job| Some(job.bridge.job()) == bridge::job_of(&frame))?;
        let event = self.jobs[job].bridge.event(NodeIndex(agency as u16), frame)?;
        self.handle(job, event);
        Some(())
    }

    fn deliver_all(&mut self) {
        let has_frames = |agency_state: &Agency| {
            !agency_state.to_node.is_empty() || !agency_state.from_node.is_empty()
        };
        while self.agencies.iter().any(has_frames) {
            let agency = self.random_below(AGENCIES);
            self.deliver_to_node(agency);
            self.deliver_from_node(agency);
        }
    }

    /// Returns each job's rank, its agencies and which of them are busy.
    fn claims(&self, jobs: &[usize]) -> Vec<Claim> {
        jobs.iter().map(|job| self.jobs[*job].coordinator.claim(rank(0, *job as i64))).collect()
    }

    fn repeat_offers_to_busy_agencies(&mut self) {
        let open = self.open_jobs();
        for (job, claim) in open.iter().zip(self.claims(&open)) {
            let busy = (0..AGENCIES).filter(|index| claim.busy.contains(&claim.agencies[*index]));
            busy.for_each(|agency| self.offer(*job, agency));
        }
    }

    /// Runs the simulation and returns each job's outcome, which is `None` for a deadlocked job.
    fn run(mut self) -> Vec<Option<Outcome>> {
        for _ in 0..RANDOM_EVENTS {
            let agency = self.random_below(AGENCIES);
            match self.random_below(100) {
                0 => self.restart_aggregator(),
                1..3 => {
                    self.federation.restart(agency);
                    self.connect(agency);
                }
                3..6 => self.repeat_offers_to_busy_agencies(),
                6..16 => self.approve_one(),
                16..58 => _ = self.deliver_to_node(agency),
                _ => _ = self.deliver_from_node(agency),
            }
        }
        while !self.approvals.is_empty() {
            self.approve_one();
            self.deliver_all();
        }
        // Each iteration simulates one interval after which the aggregator repeats its offers to busy agencies.
        for _ in 0..3 * JOBS {
            self.deliver_all();
            self.now.millis += 2 * TIMEOUTS.step;
            (0..JOBS).for_each(|job| self.handle(job, Event::Tick));
            self.repeat_offers_to_busy_agencies();
            self.deliver_all();
        }
        for agency in 0..AGENCIES {
            // Replaying checks every reservation and charge against the limit.
            let ledger = BudgetLedger::replay(&self.federation.ledger_entries(agency)).unwrap();
            let has_no_reservation = ledger.account("d").unwrap().open.is_empty();
            assert!(
                has_no_reservation || !self.open_jobs().is_empty(),
                "a reservation remains after all jobs ended"
            );
        }
        self.jobs.into_iter().map(|job| job.outcome).collect()
    }
}

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("TRIBUTARY_TEST_SEEDS").map_or(8, |count| count.parse().unwrap())
}

/// Asserts that at least one job advanced, and that each job that did not was refused because the budget was spent.
fn expect_progress(seed: u64, outcomes: &[Option<Outcome>]) {
    let is_expected = |outcome: &Option<Outcome>| match outcome {
        Some(Outcome::Advanced) => true,
        Some(Outcome::Ended(EndReason::Refused(refusal))) => {
            refusal.reason.code == Some(RefusalCode::BudgetSpent)
        }
        _ => false,
    };
    let has_advanced = outcomes.contains(&Some(Outcome::Advanced));
    assert!(has_advanced && outcomes.iter().all(is_expected), "seed {seed}: {outcomes:?}");
}

#[test]
fn some_job_always_advances_and_none_is_ended_for_another() {
    let shared = SharedFixtures::new();
    for seed in seeds() {
        expect_progress(seed, &Simulation::new(&shared, seed).run());
    }
}
