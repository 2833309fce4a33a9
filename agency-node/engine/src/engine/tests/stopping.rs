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
use crate::fixtures::{Federation, JOB, job_without_noise, outgoing_messages};

/// Early stopping that demands an impossible improvement of 8 nats. The job therefore stops at the second evaluation,
/// or at the first if noise dominates the result.
const EARLY_STOPPING: &str = "\n[evaluation]\nholdout = 0.5\nbins = 4\nevery = 1\nkeep = \"best\"\n\
    [evaluation.stopping]\nmetric = \"log_loss\"\npatience = 1\nmin_improvement = 8.0\n";

fn early_stopping_federation(job: &str) -> Federation {
    let mut table = String::from("x,y\n");
    (0..10).for_each(|i| table += &format!("{i}.5,{}\n", i % 2));
    let job = job.replace("rounds = 3", "rounds = 6");
    Federation::with_tables(&format!("{job}{EARLY_STOPPING}"), vec![table; 5]).accepted()
}

/// The newest certified state, and its certificate.
pub(super) struct CertifiedProgress {
    pub(super) state: ModelState,
    certificate: Option<ResultQc>,
    /// The sum of the latest round.
    pub(super) last_sum: Vec<i64>,
}

impl CertifiedProgress {
    pub(super) fn initial(federation: &Federation) -> Self {
        Self { state: federation.job.initial_state(), certificate: None, last_sum: Vec::new() }
    }

    /// Returns the parties' view of the next round, even if the job is over.
    fn view(&self, federation: &Federation, attempt: u16) -> RoundView {
        let operation = federation.job.plan().operation(self.state.completed).unwrap();
        RoundView {
            round: self.state.completed,
            attempt,
            operation: operation.operation.code(),
            vector_len: operation.vector_len,
            lane_bits: operation.lanes(),
            state_hash: self.state.hash(&federation.job.hash()),
            params_hash: federation.job.plan().params_hash(operation).unwrap(),
            previous: self.certificate.as_ref().map_or(Digest::ZERO, ResultQc::digest),
        }
    }

    /// Runs the next round. With `skip_certificate`, stops after the sum is unmasked, without certifying it.
    pub(super) fn run_round(
        &mut self,
        federation: &mut Federation,
        epoch_facts: &EpochFacts,
        attempt: u16,
        skip_certificate: bool,
    ) {
        let view = self.view(federation, attempt);
        let opened = ServerRound::open(&federation.server(), epoch_facts, view, NodeSet::full(5));
        let (mut server, out) = opened.unwrap();
        let (mut queue, mut next) = (VecDeque::from(out), None);
        while let Some(output) = queue.pop_front() {
            match output {
                ServerOutput::Opened { sum, survivors, .. } if !skip_certificate => {
                    let operation = federation.job.plan().operation(self.state.completed).unwrap();
                    let signed_sum = operation.from_lanes(&sum.unpack());
                    let state = federation.job.apply(&self.state, &signed_sum, survivors.len());
                    let state = state.unwrap();
                    queue.extend(server.provide_state(state.hash(&federation.job.hash())));
                    (next, self.last_sum) = (Some(state), signed_sum);
                }
                ServerOutput::Certified(qc) => self.certificate = Some(qc),
                output => {
                    for (node, message) in outgoing_messages(vec![output]) {
                        for answer in federation.deliver_message(usize::from(node.0), &message) {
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
        federation: &mut Federation,
        epoch_facts: &EpochFacts,
        should_stop: impl Fn(&Self) -> bool,
    ) {
        while !should_stop(self) && federation.job.plan().next(&self.state).is_some() {
            self.run_round(federation, epoch_facts, 0, false);
        }
        let node_state = |federation: &Federation, i: usize| {
            federation.engines[i].job().unwrap().state().clone()
        };
        assert!((0..5).all(|i| node_state(federation, i) == self.state), "{:?}", federation.notes);
    }

    pub(super) fn job_end_frame(&self, federation: &Federation) -> ToNode {
        ToNode::JobEnd(JobEnd {
            job: federation.job.hash().0,
            outcome: JobOutcome::Completed,
            text: Text::clipped("it no longer improved"),
            certificate: self.certificate.as_ref().map(ResultQc::encode),
        })
    }
}

/// Returns the round, attempt number and operation of each charge in the budget ledger of agency `i`.
pub(super) fn charged_attempts(federation: &Federation, i: usize) -> Vec<(u32, u16, Operation)> {
    let ledger_entries = federation.ledger_entries(i);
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

pub(super) fn job_outcomes(federation: &Federation) -> Vec<String> {
    let ended = |(_, event): &(usize, Event)| match event {
        Event::JobEnded { outcome, .. } => Some(outcome.clone()),
        _ => None,
    };
    federation.audits.iter().filter_map(ended).collect()
}

/// The attack: the aggregator requests more vectors although the certified evaluations have stopped the job.
#[test]
fn no_vector_is_sent_after_early_stopping() {
    for job in [job_without_noise(), JOB.to_owned()] {
        let mut federation = early_stopping_federation(&job);
        let epoch_facts = federation.agree_keys(1);
        let mut certified = CertifiedProgress::initial(&federation);
        certified.run_until(&mut federation, &epoch_facts, |_| false);
        assert!(federation.job.plan().stops_early(&certified.state));
        // The plan has a statistics round and six pairs of training and evaluation rounds, so the second evaluation is
        // the fifth round.
        assert!(certified.state.completed <= 5 && federation.job.plan().rounds == 13);
        let before: Vec<_> = (0..5).map(|i| charged_attempts(&federation, i)).collect();
        certified.run_round(&mut federation, &epoch_facts, 0, true);
        assert_eq!(federation.reports, [0, 1, 2, 3, 4].map(|i| (i, ReportCode::StateMismatch)));
        assert_eq!(before, (0..5).map(|i| charged_attempts(&federation, i)).collect::<Vec<_>>());
        assert!(federation.notes.iter().any(|note| note.contains("have ended this job")));
    }
}

/// The attack: the aggregator reports a job as completed while its metric still improves, so that an intermediate model
/// of the aggregator's choice counts as the result.
#[test]
fn false_completion_claim_by_the_aggregator_is_detected() {
    let mut federation = early_stopping_federation(&job_without_noise());
    let epoch_facts = federation.agree_keys(1);
    let mut certified = CertifiedProgress::initial(&federation);
    certified.run_until(&mut federation, &epoch_facts, |c| c.state.completed == 3);
    assert!(
        !federation.job.plan().stops_early(&certified.state),
        "one evaluation is no reason to stop"
    );
    let end = certified.job_end_frame(&federation);
    federation.deliver_frame(0, end);
    assert!(
        job_outcomes(&federation)[0]
            .contains("although the aggregator reports the job as completed"),
        "{:?}",
        job_outcomes(&federation)
    );
    // A claim of completion is accepted once the job is really complete.
    let mut federation = early_stopping_federation(&job_without_noise());
    let epoch_facts = federation.agree_keys(1);
    let mut certified = CertifiedProgress::initial(&federation);
    certified.run_until(&mut federation, &epoch_facts, |_| false);
    let end = certified.job_end_frame(&federation);
    federation.deliver_frame(1, end);
    assert_eq!(job_outcomes(&federation), ["completed: it no longer improved"]);
}

/// The attack: the aggregator sends a reconnecting node a state with a forged evaluation history.
#[test]
fn state_with_a_forged_evaluation_history_is_refused() {
    let mut federation = early_stopping_federation(&job_without_noise());
    let epoch_facts = federation.agree_keys(1);
    let mut certified = CertifiedProgress::initial(&federation);
    certified.run_until(&mut federation, &epoch_facts, |c| c.state.completed == 3);
    let node_state = federation.engines[0].job().unwrap().state().clone();
    let send_state = |federation: &mut Federation, state: &ModelState| {
        federation.reports.clear();
        federation.deliver_frame(
            0,
            ToNode::StateChunk(StateChunk {
                job: federation.job.hash().0,
                round: state.completed - 1,
                index: 0,
                count: 1,
                data: state.encode().into(),
                certificate: certified.certificate.as_ref().map(ResultQc::encode),
            }),
        );
        federation.reports.clone()
    };
    assert_eq!(
        send_state(&mut federation, &node_state),
        [],
        "resending the node's own state is not an error"
    );
    let mut altered_sum = node_state.clone();
    altered_sum.evaluations.as_mut().unwrap().sums[0][0] += 1;
    let mut without_sums = node_state.clone();
    without_sums.evaluations.as_mut().unwrap().sums.clear();
    let mut without_evaluations = node_state.clone();
    without_evaluations.evaluations = None;
    let mut without_best_model = node_state.clone();
    without_best_model.evaluations.as_mut().unwrap().best = None;
    for forged in [altered_sum, without_sums, without_evaluations, without_best_model] {
        assert_eq!(send_state(&mut federation, &forged), [(0, ReportCode::StateMismatch)]);
        assert_eq!(*federation.engines[0].job().unwrap().state(), node_state);
    }
}

/// The privacy budget for all evaluations is reserved in advance. Early stopping frees the unused reservation.
#[test]
fn early_stopping_frees_the_unused_reservation() {
    let mut federation = early_stopping_federation(JOB);
    let reservation =
        federation.engines[0].ledger().account("d").unwrap().open.values().next().unwrap();
    // Six evaluations plus the ten spare attempts of the whole job, any of which may retry an evaluation.
    assert_eq!(reservation.remaining_releases().unwrap()[&Operation::Evaluation], 16);
    let epoch_facts = federation.agree_keys(1);
    let mut certified = CertifiedProgress::initial(&federation);
    let reserved = federation.engines[0].ledger().status("d").unwrap().committed;
    certified.run_until(&mut federation, &epoch_facts, |_| false);
    assert_eq!(federation.engines[0].ledger().status("d").unwrap().committed, reserved);
    let rounds = certified.state.completed;
    let evaluation_charges =
        charged_attempts(&federation, 0).iter().filter(|c| c.2 == Operation::Evaluation).count();
    assert_eq!(evaluation_charges as u32, federation.job.plan().schedule.evaluations_in(rounds));
    let end = certified.job_end_frame(&federation);
    federation.deliver_frame(0, end);
    let after = federation.engines[0].ledger().status("d").unwrap();
    // The committed epsilon equals the spent epsilon, so nothing stays reserved.
    assert!(after.committed < reserved, "{} of {reserved}", after.committed);
    assert!((after.committed - after.spent).abs() < 1e-9, "{after:?}");
    let account = federation.engines[0].ledger().account("d").unwrap();
    assert!(account.open.is_empty());
    assert_eq!(job_outcomes(&federation), ["completed: it no longer improved"]);
}

/// The nodes crash during an evaluation, after charging the attempt to their privacy budgets. That attempt stays
/// charged once, the retry needs a new attempt number, and the evaluation history contains only the certified result.
#[test]
fn crash_during_evaluation_charges_each_attempt_exactly_once() {
    let mut federation = early_stopping_federation(JOB);
    let epoch_facts = federation.agree_keys(1);
    let mut certified = CertifiedProgress::initial(&federation);
    certified.run_until(&mut federation, &epoch_facts, |c| c.state.completed == 2);
    let operation = federation.job.plan().operation(2).unwrap().operation;
    assert_eq!(operation, Operation::Evaluation);
    certified.run_round(&mut federation, &epoch_facts, 0, true);
    (0..5).for_each(|i| federation.restart(i));
    let epoch_facts = federation.agree_keys(2);
    certified.run_round(&mut federation, &epoch_facts, 0, true);
    assert_eq!(federation.reports, [0, 1, 2, 3, 4].map(|i| (i, ReportCode::AttemptSpent)));
    certified.run_round(&mut federation, &epoch_facts, 1, false);
    assert_eq!(certified.state.evaluations.as_ref().unwrap().sums.len(), 1);
    (0..5).for_each(|i| federation.restart(i));
    for i in 0..5 {
        assert_eq!(*federation.engines[i].job().unwrap().state(), certified.state);
        let evaluations =
            charged_attempts(&federation, i).into_iter().filter(|c| c.2 == Operation::Evaluation);
        let numbers: Vec<_> = evaluations.map(|(round, attempt, _)| (round, attempt)).collect();
        assert_eq!(numbers, [(2, 0), (2, 1)]);
    }
}
