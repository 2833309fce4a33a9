//! A seeded simulation of competing jobs with real engines and coordinators. Budgets, slots, the order of approvals and
//! of frames, and restarts of nodes and of the aggregator are random. No deadline for approvals ever passes, so a job
//! that ends has advanced, or was refused for a budget that another one has spent.
//!
//! `TRIBUTARY_TEST_SEEDS` sets the number of seeds.

use std::collections::VecDeque;

use tributary_coordinator::precedence::{Claim, find_deadlock, rank};
use tributary_coordinator::{
    Bridge, Coordinator, Effect, Event, Now, Setup, Snapshot, Timeouts, bridge,
};
use tributary_secagg::{NodeIndex, Scratch};
use tributary_wire::Text;
use tributary_wire::reasons::EndReason;
use tributary_wire::session::{Hello, JobEnd, JobOutcome};

use super::*;
use crate::consent::{Approval, Consent, Decision};
use crate::policy::Approval as Rules;

const AGENCIES: usize = 5;
const JOBS: usize = 3;

/// Random events of a run before everything that is left is approved and delivered.
const EVENTS: usize = 150;

/// Only the short pauses between attempts ever pass.
const TIMEOUTS: Timeouts =
    Timeouts { gather: 1 << 40, step: 1000, train: 1 << 40, rejoin: 1 << 40 };

/// What became of a job.
#[derive(Debug, Clone, PartialEq)]
enum Outcome {
    /// It has certified a round. It is cancelled then, to save time.
    Advanced,
    /// The aggregator ended it to break a deadlock.
    GaveWay,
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
    /// Whether its node ignores ranks, as those of earlier releases do.
    is_old: bool,
    policy: Policy,
    consent: Consent,
    hello: Option<Hello>,
    to_node: VecDeque<ToNode>,
    from_node: VecDeque<FromNode>,
}

struct World {
    federation: Federation,
    agencies: Vec<Agency>,
    /// The oldest first.
    jobs: Vec<SimulatedJob>,
    /// Agency and job of the approvals that are still to come.
    approvals: Vec<(usize, usize)>,
    now: Now,
    /// State of splitmix64 (Steele et al. 2014).
    random: u64,
}

/// Expensive fixtures that all seeds share.
struct Prepared {
    jobs: Vec<Job>,
    /// For one, two and three jobs.
    limits: Vec<BudgetLimit>,
}

impl Prepared {
    fn new() -> Self {
        let jobs = jobs(&mut Federation::new(JOB), JOBS);
        Self { limits: (1..=JOBS).map(|count| limit_for(&jobs[0], count)).collect(), jobs }
    }
}

impl World {
    /// On average, `old_nodes` of the five nodes ignore ranks.
    fn new(prepared: &Prepared, seed: u64, old_nodes: usize) -> Self {
        let approvals = (0..AGENCIES).flat_map(|agency| (0..JOBS).map(move |job| (agency, job)));
        let mut world = Self {
            federation: Federation::new(JOB),
            agencies: Vec::new(),
            jobs: Vec::new(),
            approvals: approvals.collect(),
            now: Now { millis: 0, unix: 0 },
            random: seed,
        };
        for agency in 0..AGENCIES {
            let is_old = world.below(AGENCIES) < old_nodes;
            // The aggregator never offers a node more jobs than it takes, unless the policy was changed since.
            let slots = if is_old { JOBS } else { 1 + world.below(JOBS) };
            let stewards = [("jane".to_owned(), vec!["d".to_owned()])].into();
            let approval = Rules { stewards, ..Rules::default() };
            let policy = Policy { max_training_jobs: slots as u32, approval, ..policy() };
            let limit = prepared.limits[world.below(JOBS).min(world.below(JOBS))];
            renew(&mut world.federation, agency, limit, policy.clone());
            let stewards = [("jane".to_owned(), identity(50).verifying_key())].into();
            let consent = Consent { stewards, ..Consent::default() };
            let (hello, to_node, from_node) = Default::default();
            world.agencies.push(Agency { is_old, policy, consent, hello, to_node, from_node });
        }
        for (index, job) in prepared.jobs.iter().enumerate() {
            let (coordinator, effects) =
                Coordinator::begin(job.clone(), None, world.setup(), world.now).unwrap();
            let bridge = Bridge::new(job, &world.federation.aggregator);
            world.jobs.push(SimulatedJob { coordinator, bridge, snapshot: None, outcome: None });
            world.carry_out(index, effects);
        }
        (0..AGENCIES).for_each(|agency| world.connect(agency));
        world
    }

    fn below(&mut self, end: usize) -> usize {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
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
            self.carry_out(job, effects);
        }
        if self.jobs[job].outcome.is_none() && self.jobs[job].coordinator.state().completed > 0 {
            self.end(job, Outcome::Advanced);
        }
    }

    fn end(&mut self, job: usize, outcome: Outcome) {
        let effects = self.jobs[job].coordinator.handle(self.now, Event::Cancelled(String::new()));
        self.carry_out(job, effects);
        self.jobs[job].outcome = Some(outcome);
    }

    fn carry_out(&mut self, job: usize, effects: Vec<Effect>) {
        let driven = &mut self.jobs[job];
        for effect in effects {
            if let Some((node, frames)) = driven.bridge.frames(&effect) {
                self.agencies[usize::from(node.0)].to_node.extend(frames);
            } else if let Effect::Persist(update) = effect {
                driven.snapshot = Some(serde_json::from_slice(&update.snapshot.unwrap()).unwrap());
                driven.outcome = update.end_reason.map(Outcome::Ended);
            }
        }
    }

    /// Notifies a job's coordinator that an agency has connected, which triggers an offer.
    fn offer(&mut self, job: usize, agency: usize) {
        let SimulatedJob { coordinator, bridge, .. } = &mut self.jobs[job];
        let is_old = self.agencies[agency].is_old;
        bridge.set_rank(coordinator.offer_rank(rank(0, job as i64)).filter(|_| !is_old));
        let resume = bridge.resume(self.agencies[agency].hello.as_ref().unwrap());
        self.handle(job, Event::Connected(NodeIndex(agency as u16), resume));
    }

    /// Replaces an agency's session; the frames of the earlier one are lost.
    fn connect(&mut self, agency: usize) {
        (0..JOBS).for_each(|job| self.handle(job, Event::Disconnected(NodeIndex(agency as u16))));
        let (engine, own) = (&mut self.federation.engines[agency], &mut self.agencies[agency]);
        engine.set_policy(own.policy.clone());
        engine.set_consent(own.consent.clone());
        let FromNode::Hello(hello) = engine.hello("test") else { panic!("no hello") };
        (own.hello, own.to_node, own.from_node) = (Some(hello), VecDeque::new(), VecDeque::new());
        for ended_job in self.jobs.iter().filter(|job| job.outcome.is_some()) {
            let (job, outcome, text) =
                (ended_job.bridge.job(), JobOutcome::Stopped, Text::clipped(""));
            own.to_node.push_back(ToNode::JobEnd(JobEnd { job, outcome, text, certificate: None }));
        }
        let first = self.below(JOBS);
        (0..JOBS).for_each(|job| self.offer((first + job) % JOBS, agency));
    }

    fn restart_aggregator(&mut self) {
        for job in self.open_jobs() {
            let SimulatedJob { coordinator, snapshot, .. } = &self.jobs[job];
            let (planned, snapshot) = (coordinator.job().clone(), snapshot.as_ref().unwrap());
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
        let next = self.below(self.approvals.len());
        let (agency, job) = self.approvals.swap_remove(next);
        let job = self.jobs[job].coordinator.job();
        let (name, hash) = (&job.spec().agencies[agency], job.hash().to_string());
        let times = ("2026-01-01T00:00:00Z", "2026-02-01T00:00:00Z");
        let approval = Approval::new((name, &hash), ("d", "v1"), "jane", times);
        let (approval, own) = (approval.sign(&identity(50)).unwrap(), &mut self.agencies[agency]);
        own.consent.decide(&hash, Decision::Approved { approval });
        self.federation.engines[agency].set_consent(own.consent.clone());
        own.from_node.extend(self.federation.reconsider(agency));
    }

    fn deliver_to_node(&mut self, agency: usize) -> Option<()> {
        let frame = self.agencies[agency].to_node.pop_front()?;
        self.agencies[agency].from_node.extend(self.federation.give(agency, frame));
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
        let has_frames = |own: &Agency| !own.to_node.is_empty() || !own.from_node.is_empty();
        while self.agencies.iter().any(has_frames) {
            let agency = self.below(AGENCIES);
            self.deliver_to_node(agency);
            self.deliver_from_node(agency);
        }
    }

    fn claims(&self, jobs: &[usize]) -> Vec<Claim> {
        jobs.iter().map(|job| self.jobs[*job].coordinator.claim(rank(0, *job as i64))).collect()
    }

    fn ask_busy(&mut self) {
        let open = self.open_jobs();
        for (job, claim) in open.iter().zip(self.claims(&open)) {
            let busy = (0..AGENCIES).filter(|at| claim.busy.contains(&claim.agencies[*at]));
            busy.for_each(|agency| self.offer(*job, agency));
        }
    }

    /// Plays a run; returns what became of each job, `None` for one that is stuck.
    fn run(mut self, breaks_deadlocks: bool) -> Vec<Option<Outcome>> {
        for _ in 0..EVENTS {
            let agency = self.below(AGENCIES);
            match self.below(100) {
                0 => self.restart_aggregator(),
                1..3 => {
                    self.federation.restart(agency);
                    self.connect(agency);
                }
                3..6 => self.ask_busy(),
                6..16 => self.approve_one(),
                16..58 => _ = self.deliver_to_node(agency),
                _ => _ = self.deliver_from_node(agency),
            }
        }
        while !self.approvals.is_empty() {
            self.approve_one();
            self.deliver_all();
        }
        // Each pass is the time after which the aggregator asks busy agencies again.
        for _ in 0..3 * JOBS {
            self.deliver_all();
            self.now.millis += 2 * TIMEOUTS.step;
            (0..JOBS).for_each(|job| self.handle(job, Event::Tick));
            self.ask_busy();
            self.deliver_all();
            let open = self.open_jobs();
            if let Some(deadlock) = find_deadlock(&self.claims(&open)).filter(|_| breaks_deadlocks)
            {
                self.end(open[deadlock.younger], Outcome::GaveWay);
            }
        }
        for agency in 0..AGENCIES {
            // Replaying checks every reservation and charge against the limit.
            let ledger = BudgetLedger::replay(&self.federation.ledger_entries(agency)).unwrap();
            let is_free = ledger.account("d").unwrap().open.is_empty();
            assert!(is_free || !self.open_jobs().is_empty(), "a reservation is left");
        }
        self.jobs.into_iter().map(|job| job.outcome).collect()
    }
}

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("TRIBUTARY_TEST_SEEDS").map_or(8, |count| count.parse().unwrap())
}

/// Panics unless some job has advanced and all others were refused for the budget or, if that is allowed, ended in a deadlock.
fn expect_progress(seed: u64, outcomes: &[Option<Outcome>], may_give_way: bool) {
    let is_right = |outcome: &Option<Outcome>| match outcome {
        Some(Outcome::Advanced) => true,
        Some(Outcome::GaveWay) => may_give_way,
        Some(Outcome::Ended(EndReason::Refused(refusal))) => {
            refusal.reason.code == Some(RefusalCode::BudgetSpent)
        }
        _ => false,
    };
    let has_advanced = outcomes.contains(&Some(Outcome::Advanced));
    assert!(has_advanced && outcomes.iter().all(is_right), "seed {seed}: {outcomes:?}");
}

#[test]
fn some_job_always_advances_and_none_is_ended_for_another() {
    let prepared = Prepared::new();
    for seed in seeds() {
        expect_progress(seed, &World::new(&prepared, seed, 0).run(false), false);
    }
}

#[test]
fn with_nodes_of_earlier_releases_the_aggregator_breaks_the_deadlock() {
    let prepared = Prepared::new();
    for seed in seeds() {
        let old_nodes = if seed % 2 == 0 { AGENCIES } else { 2 };
        expect_progress(seed, &World::new(&prepared, seed, old_nodes).run(true), true);
    }
    let is_stuck = |seed| World::new(&prepared, seed, AGENCIES).run(false).contains(&None);
    assert!((0..8).any(is_stuck), "without either remedy the simulation must find a deadlock");
}
