//! Tests against an aggregator that requests too little noise for the survivors, or a second privacy budget charge for
//! a round. The noise of a `WholeCohort` attempt suffices only if no agency drops out, whereas that of a `Tolerant`
//! attempt allows for dropouts.

use std::collections::VecDeque;

use rand_core::RngCore as _;
use tributary_job::AttemptKind::{self, Empty, Tolerant, WholeCohort};
use tributary_secagg::{
    EpochFacts, Lanes, NodeIndex, NodeMessage, NodeSet, RoundView, ServerOutput, ServerRound,
};
use tributary_wire::session::ReportCode;

use crate::fixtures::certified::{Open, certify};
use crate::fixtures::wire::charges;
use crate::fixtures::{Federation, JOB, outgoing_messages};

/// Returns five agencies that have agreed on keys, for a job without a statistics round.
fn new_federation() -> (Federation, EpochFacts) {
    federation_with("")
}

/// Like [`new_federation`], with these settings of secure aggregation.
fn federation_with(settings: &str) -> (Federation, EpochFacts) {
    let job = JOB.replace("rounds = 3", "rounds = 8");
    let job = job.replace("[secure_aggregation]\n", &format!("[secure_aggregation]\n{settings}"));
    let job = job.replace("max = 10.0 }", "max = 10.0, scaling = \"unit\" }");
    let mut federation = Federation::new(&job).accepted();
    let epoch_facts = federation.agree_keys(1);
    (federation, epoch_facts)
}

/// Runs an attempt of the first round with an aggregator that proceeds with `u_min` survivors, regardless of the
/// attempt kind that it announced. The agency `dropout` is never invited to upload. Returns the aggregator's side of
/// the round, and the sum if it was unmasked.
fn run_attempt(
    federation: &mut Federation,
    epoch_facts: &EpochFacts,
    (attempt, kind): (u16, AttemptKind),
    mut dropout: Option<u16>,
) -> (ServerRound, Option<Lanes>) {
    let plan = federation.job.plan();
    let params_hash = plan.attempt(plan.main(), kind, 5).unwrap().params_hash;
    let view = RoundView { params_hash, ..federation.view(attempt) };
    let (mut server, out) =
        ServerRound::open(&federation.server(), epoch_facts, view, NodeSet::full(5)).unwrap();
    let (mut queue, mut unmasked_sum) = (VecDeque::from(out), None);
    while let Some(output) = queue.pop_front() {
        if let ServerOutput::Opened { sum, .. } = &output {
            unmasked_sum = Some(sum.unpack());
        }
        for (node, message) in outgoing_messages(vec![output]) {
            if dropout == Some(node.0)
                && message.kind() == tributary_secagg::messages::Kind::UploadTurn
            {
                continue;
            }
            for answer in federation.deliver_message(usize::from(node.0), &message) {
                let is_share = matches!(answer, NodeMessage::UnmaskShares(_));
                assert!(!is_share || kind != WholeCohort || server.survivors().unwrap().len() == 5);
                queue.extend(server.handle(node, answer).unwrap());
            }
        }
        if let Some(node) = dropout.take_if(|_| queue.is_empty()) {
            queue.extend(server.drop_node(NodeIndex(node)));
        }
    }
    (server, unmasked_sum)
}

/// Returns the number of charge entries in each agency's budget ledger, excluding the zero-cost charges of empty
/// rounds.
fn charge_counts(federation: &Federation) -> Vec<usize> {
    (0..5)
        .map(|i| {
            charges(&federation.ledger_entries(i)).iter().filter(|charge| !charge.empty).count()
        })
        .collect()
}

#[test]
fn whole_cohort_attempt_is_not_unmasked_after_a_dropout() {
    let (mut federation, epoch_facts) = new_federation();
    assert!(run_attempt(&mut federation, &epoch_facts, (0, WholeCohort), Some(4)).1.is_none());
    assert_eq!(federation.reports, [0, 1, 2, 3].map(|i| (i, ReportCode::ProtocolFault)));
    let (mut federation, epoch_facts) = new_federation();
    assert!(run_attempt(&mut federation, &epoch_facts, (0, Tolerant), Some(4)).1.is_some());
}

#[test]
fn training_round_is_charged_only_once() {
    let (mut federation, epoch_facts) = new_federation();
    assert!(run_attempt(&mut federation, &epoch_facts, (0, WholeCohort), None).1.is_some());
    assert!(run_attempt(&mut federation, &epoch_facts, (1, Tolerant), None).1.is_none());
    assert_eq!(federation.reports, [0, 1, 2, 3, 4].map(|i| (i, ReportCode::AttemptSpent)));
    assert_eq!(charge_counts(&federation), [1; 5]);
}

#[test]
fn empty_round_sends_zeros_at_no_cost_and_is_not_mistaken_for_a_ledger_rollback() {
    let (mut federation, epoch_facts) = new_federation();
    run_attempt(&mut federation, &epoch_facts, (0, WholeCohort), Some(4));
    let spent = |federation: &Federation| -> Vec<_> {
        federation
            .engines
            .iter()
            .map(|engine| engine.ledger().account("d").unwrap().charged())
            .collect()
    };
    let before = spent(&federation);
    let (server, sum) = run_attempt(&mut federation, &epoch_facts, (1, Empty), None);
    assert_eq!(spent(&federation), before);
    assert!(sum.unwrap() == federation.job.plan().main().zero_lanes());
    let mut next = federation.job.initial_state();
    next.completed = 1;
    let certificate = certify(&mut federation, &mut Open { server, next });
    assert_eq!((certificate.survivors.len(), charge_counts(&federation)), (5, vec![1, 1, 1, 1, 0]));
    // Agency 4, which dropped out of the first attempt, is a survivor of the certified round, but has only a zero-cost
    // charge for that round.
    federation.restart(4);
    assert_eq!(spent(&federation), before);
    let job = federation.job.hash().0;
    federation.engines[4].load_checkpoints(&job, Vec::new());
    let restarted = federation.engines[4].job().unwrap();
    assert_eq!((restarted.state.completed, restarted.checkpoints.blocking_conflict()), (1, None));
}

#[test]
fn extra_attempts_replace_unpaid_ones_but_add_no_charge_beyond_max_attempts() {
    let (mut federation, epoch_facts) = federation_with("reserve_spare_attempts = true\n");
    let limit = federation.job.plan().max_attempts;
    for attempt in 0..limit {
        assert!(
            run_attempt(&mut federation, &epoch_facts, (40 + attempt, Tolerant), None).1.is_some()
        );
    }
    assert!(run_attempt(&mut federation, &epoch_facts, (u16::MAX, Tolerant), None).1.is_none());
    assert_eq!(federation.reports, [0, 1, 2, 3, 4].map(|i| (i, ReportCode::AttemptSpent)));
    assert_eq!(charge_counts(&federation), [usize::from(limit); 5]);
}

#[test]
fn a_sample_is_kept_until_it_is_charged() {
    let (mut federation, epoch_facts) = federation_with("reserve_spare_attempts = true\n");
    let job = federation.job.hash();
    let seed =
        |federation: &Federation, i: usize| federation.engines[i].sample_seeds.uncharged(&job);
    let first_draw = |federation: &mut Federation| {
        let engine = &mut federation.engines[4];
        engine.sample_seeds.generator(&job, &engine.setup).unwrap().next_u64()
    };
    run_attempt(&mut federation, &epoch_facts, (0, Tolerant), Some(4));
    let unpaid = seed(&federation, 4);
    assert!(unpaid.is_some() && seed(&federation, 0).is_none());
    let draw = first_draw(&mut federation);

    let epoch_facts = federation.agree_keys(2);
    run_attempt(&mut federation, &epoch_facts, (1, Tolerant), Some(4));
    assert_eq!((seed(&federation, 4), first_draw(&mut federation)), (unpaid, draw));

    run_attempt(&mut federation, &epoch_facts, (2, Tolerant), None);
    assert_eq!((charge_counts(&federation)[4], seed(&federation, 4)), (1, None));
    assert_ne!(first_draw(&mut federation), draw);
}

#[test]
fn an_empty_round_gives_no_new_sample() {
    let (mut federation, epoch_facts) = new_federation();
    let job = federation.job.hash();
    run_attempt(&mut federation, &epoch_facts, (0, WholeCohort), Some(4));
    let unpaid = federation.engines[4].sample_seeds.uncharged(&job);
    assert!(run_attempt(&mut federation, &epoch_facts, (1, Empty), None).1.is_some());
    assert!(unpaid.is_some() && federation.engines[4].sample_seeds.uncharged(&job) == unpaid);
}
