//! Tests of job completion against an aggregator that contradicts the certified sums.

use std::collections::VecDeque;

use tributary_job::{ModelState, Operation};
use tributary_secagg::{
    Digest, EpochFacts, NodeSet, ResultQc, RoundView, ServerOutput, ServerRound,
};
use tributary_wire::Text;
use tributary_wire::session::{JobEnd, JobOutcome, ReportCode, StateChunk, ToNode};

use crate::audit::Event;
use crate::budget_ledger::BudgetEntry;
use crate::fixtures::{Federation, JOB, job_without_noise, sends};

/// No model improves by 8 nats, so the second evaluation stops the job, or the first if noise dominates it.
const EARLY_STOPPING: &str = "\n[evaluation]\nholdout = 0.5\nbins = 4\nevery = 1\nkeep = \"best\"\n\
    [evaluation.stopping]\nmetric = \"log_loss\"\npatience = 1\nmin_improvement = 8.0\n";

fn federation(job: &str) -> Federation {
    let mut table = String::from("x,y\n");
    (0..10).for_each(|i| table += &format!("{i}.5,{}\n", i % 2));
    let job = job.replace("rounds = 3", "rounds = 6");
    Federation::with_tables(&format!("{job}{EARLY_STOPPING}"), vec![table; 5]).accepted()
}

/// The newest certified state, and its certificate.
pub(super) struct Certified {
    pub(super) state: ModelState,
    certificate: Option<ResultQc>,
}

impl Certified {
    pub(super) fn first(f: &Federation) -> Self {
        Self { state: f.job.initial_state(), certificate: None }
    }

    /// Returns the parties' view of the next round, even if the job is over.
    fn view(&self, f: &Federation, attempt: u16) -> RoundView {
        let operation = f.job.plan().operation(self.state.completed).unwrap();
        RoundView {
            round: self.state.completed,
            attempt,
            operation: operation.operation.code(),
            vector_len: operation.vector_len,
            lane_bits: operation.lanes(),
            state_hash: self.state.hash(&f.job.hash()),
            params_hash: f.job.plan().params_hash(operation).unwrap(),
            previous: self.certificate.as_ref().map_or(Digest::ZERO, ResultQc::digest),
        }
    }

    /// Runs the next round; with `withheld` up to the open sum, without a certificate.
    pub(super) fn round(
        &mut self,
        f: &mut Federation,
        facts: &EpochFacts,
        attempt: u16,
        withheld: bool,
    ) {
        let view = self.view(f, attempt);
        let opened = ServerRound::open(&f.server(), facts, view, NodeSet::full(5));
        let (mut server, out) = opened.unwrap();
        let (mut queue, mut next) = (VecDeque::from(out), None);
        while let Some(output) = queue.pop_front() {
            match output {
                ServerOutput::Opened { sum, survivors, .. } if !withheld => {
                    let operation = f.job.plan().operation(self.state.completed).unwrap();
                    let signed = operation.from_lanes(&sum.unpack());
                    let state = f.job.apply(&self.state, &signed, survivors.len());
                    let state = state.unwrap();
                    queue.extend(server.provide_state(state.hash(&f.job.hash())));
                    next = Some(state);
                }
                ServerOutput::Certified(qc) => self.certificate = Some(qc),
                output => {
                    for (node, message) in sends(vec![output]) {
                        for answer in f.tell(usize::from(node.0), &message) {
                            queue.extend(server.handle(node, answer).unwrap());
                        }
                    }
                }
            }
        }
        if let Some(next) = next {
            self.state = next;
        }
    }

    pub(super) fn run_until(
        &mut self,
        f: &mut Federation,
        facts: &EpochFacts,
        should_stop: impl Fn(&Self) -> bool,
    ) {
        while !should_stop(self) && f.job.plan().next(&self.state).is_some() {
            self.round(f, facts, 0, false);
        }
        let node_state = |f: &Federation, i: usize| f.engines[i].job().unwrap().state().clone();
        assert!((0..5).all(|i| node_state(f, i) == self.state), "{:?}", f.notes);
    }

    pub(super) fn end(&self, f: &Federation) -> ToNode {
        ToNode::JobEnd(JobEnd {
            job: f.job.hash().0,
            outcome: JobOutcome::Completed,
            text: Text::clipped("it no longer improved"),
            certificate: self.certificate.as_ref().map(ResultQc::encode),
        })
    }
}

pub(super) fn charged(f: &Federation, i: usize) -> Vec<(u32, u16, Operation)> {
    let ledger_entries = f.ledger_entries(i);
    let entries = ledger_entries.iter().map(|e| serde_json::from_value(e.body.clone()).unwrap());
    entries
        .filter_map(|entry| match entry {
            BudgetEntry::Charged { charge, .. } => {
                Some((charge.round, charge.attempt, charge.kind))
            }
            _ => None,
        })
        .collect()
}

pub(super) fn outcomes(f: &Federation) -> Vec<String> {
    let ended = |(_, event): &(usize, Event)| match event {
        Event::JobEnded { outcome, .. } => Some(outcome.clone()),
        _ => None,
    };
    f.audits.iter().filter_map(ended).collect()
}

/// The attack: the sums say that the job is over, and the aggregator asks for more vectors.
#[test]
fn no_vector_is_sent_after_early_stopping() {
    for job in [job_without_noise(), JOB.to_owned()] {
        let mut f = federation(&job);
        let facts = f.agree(1);
        let mut certified = Certified::first(&f);
        certified.run_until(&mut f, &facts, |_| false);
        assert!(f.job.plan().stops_early(&certified.state));
        assert!(certified.state.completed <= 5 && f.job.plan().rounds == 13);
        let before: Vec<_> = (0..5).map(|i| charged(&f, i)).collect();
        certified.round(&mut f, &facts, 0, true);
        assert_eq!(f.reports, [0, 1, 2, 3, 4].map(|i| (i, ReportCode::StateMismatch)));
        assert_eq!(before, (0..5).map(|i| charged(&f, i)).collect::<Vec<_>>());
        assert!(f.notes.iter().any(|note| note.contains("have ended this job")));
    }
}

/// The attack: the aggregator calls a job completed whose metric still improves, so that a model that it
/// likes better counts as the job's outcome.
#[test]
fn an_aggregator_that_calls_an_unfinished_job_completed_is_contradicted() {
    let mut f = federation(&job_without_noise());
    let facts = f.agree(1);
    let mut certified = Certified::first(&f);
    certified.run_until(&mut f, &facts, |c| c.state.completed == 3);
    assert!(!f.job.plan().stops_early(&certified.state), "one evaluation is no reason to stop");
    let end = certified.end(&f);
    f.give(0, end);
    assert!(outcomes(&f)[0].contains("not completed as the aggregator says"), "{:?}", outcomes(&f));
    // The same message is accepted once the job is really complete.
    let mut f = federation(&job_without_noise());
    let facts = f.agree(1);
    let mut certified = Certified::first(&f);
    certified.run_until(&mut f, &facts, |_| false);
    let end = certified.end(&f);
    f.give(1, end);
    assert_eq!(outcomes(&f), ["completed: it no longer improved"]);
}

/// The attack: a node that was away is given a state with another history of evaluations.
#[test]
fn a_state_with_another_history_than_the_certified_one_is_refused() {
    let mut f = federation(&job_without_noise());
    let facts = f.agree(1);
    let mut certified = Certified::first(&f);
    certified.run_until(&mut f, &facts, |c| c.state.completed == 3);
    let node_state = f.engines[0].job().unwrap().state().clone();
    let give = |f: &mut Federation, state: &ModelState| {
        f.reports.clear();
        f.give(
            0,
            ToNode::StateChunk(StateChunk {
                job: f.job.hash().0,
                round: state.completed - 1,
                index: 0,
                count: 1,
                data: state.encode().into(),
                certificate: certified.certificate.as_ref().map(ResultQc::encode),
            }),
        );
        f.reports.clone()
    };
    assert_eq!(give(&mut f, &node_state), [], "its own state is no news");
    let mut other = node_state.clone();
    other.evaluations.as_mut().unwrap().sums[0][0] += 1;
    let mut shorter = node_state.clone();
    shorter.evaluations.as_mut().unwrap().sums.clear();
    let mut none = node_state.clone();
    none.evaluations = None;
    let mut worse = node_state.clone();
    worse.evaluations.as_mut().unwrap().best = None;
    for forged in [other, shorter, none, worse] {
        assert_eq!(give(&mut f, &forged), [(0, ReportCode::StateMismatch)]);
        assert_eq!(*f.engines[0].job().unwrap().state(), node_state);
    }
}

/// All evaluations are reserved in advance. Early stopping frees the unused reservation.
#[test]
fn early_stopping_frees_the_unused_reservation() {
    let mut f = federation(JOB);
    let open = f.engines[0].ledger().account("d").unwrap().open.values().next().unwrap();
    // Six evaluations and the spare attempts that they share.
    assert_eq!(open.remaining_releases().unwrap()[&Operation::Evaluation], 16);
    let facts = f.agree(1);
    let mut certified = Certified::first(&f);
    let reserved = f.engines[0].ledger().status("d").unwrap().committed;
    certified.run_until(&mut f, &facts, |_| false);
    assert_eq!(f.engines[0].ledger().status("d").unwrap().committed, reserved);
    let rounds = certified.state.completed;
    let kinds = charged(&f, 0).iter().filter(|c| c.2 == Operation::Evaluation).count();
    assert_eq!(kinds as u32, f.job.plan().schedule.evaluations_in(rounds));
    let end = certified.end(&f);
    f.give(0, end);
    let after = f.engines[0].ledger().status("d").unwrap();
    // What is committed is what was charged: nothing stays reserved.
    assert!(after.committed < reserved, "{} of {reserved}", after.committed);
    assert!((after.committed - after.spent).abs() < 1e-9, "{after:?}");
    let account = f.engines[0].ledger().account("d").unwrap();
    assert!(account.open.is_empty());
    assert_eq!(outcomes(&f), ["completed: it no longer improved"]);
}

/// Killed in the middle of an evaluation, after the charge: the attempt stays charged once, the next one is
/// another attempt, and the history is what was certified.
#[test]
fn crash_during_evaluation_charges_each_attempt_exactly_once() {
    let mut f = federation(JOB);
    let facts = f.agree(1);
    let mut certified = Certified::first(&f);
    certified.run_until(&mut f, &facts, |c| c.state.completed == 2);
    let operation = f.job.plan().operation(2).unwrap().operation;
    assert_eq!(operation, Operation::Evaluation);
    certified.round(&mut f, &facts, 0, true);
    (0..5).for_each(|i| f.restart(i));
    let facts = f.agree(2);
    certified.round(&mut f, &facts, 0, true);
    assert_eq!(f.reports, [0, 1, 2, 3, 4].map(|i| (i, ReportCode::AttemptSpent)));
    certified.round(&mut f, &facts, 1, false);
    assert_eq!(certified.state.evaluations.as_ref().unwrap().sums.len(), 1);
    (0..5).for_each(|i| f.restart(i));
    for i in 0..5 {
        assert_eq!(*f.engines[i].job().unwrap().state(), certified.state);
        let evaluations = charged(&f, i).into_iter().filter(|c| c.2 == Operation::Evaluation);
        let numbers: Vec<_> = evaluations.map(|(round, attempt, _)| (round, attempt)).collect();
        assert_eq!(numbers, [(2, 0), (2, 1)]);
    }
}
