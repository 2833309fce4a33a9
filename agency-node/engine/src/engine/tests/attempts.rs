//! Tests against an aggregator that requests too little noise for the survivors, or a second charge for a round.

use std::collections::VecDeque;

use tributary_job::AttemptKind::{self, Empty, Tolerant, WholeCohort};
use tributary_secagg::{
    EpochFacts, Lanes, NodeIndex, NodeMessage, NodeSet, RoundView, ServerOutput, ServerRound,
};
use tributary_wire::session::ReportCode;

use crate::fixtures::certified::{Open, certify};
use crate::fixtures::wire::charges;
use crate::fixtures::{Federation, JOB, sends};

/// Five agencies whose first round is one of training.
fn federation() -> (Federation, EpochFacts) {
    let job = JOB.replace("rounds = 3", "rounds = 8");
    let job = job.replace("max = 10.0 }", "max = 10.0, scaling = \"unit\" }");
    let mut f = Federation::new(&job).accepted();
    let facts = f.agree(1);
    (f, facts)
}

/// Runs an attempt of the first round with an aggregator that is content with `u_min` survivors, whatever it has
/// announced. The agency `lost` never gets its turn to upload. Returns the sum, if it was opened.
fn run(
    f: &mut Federation,
    facts: &EpochFacts,
    (attempt, kind): (u16, AttemptKind),
    mut lost: Option<u16>,
) -> (ServerRound, Option<Lanes>) {
    let plan = f.job.plan();
    let params_hash = plan.attempt(plan.main(), kind, 5).unwrap().params_hash;
    let view = RoundView { params_hash, ..f.view(attempt) };
    let (mut server, out) = ServerRound::open(&f.server(), facts, view, NodeSet::full(5)).unwrap();
    let (mut queue, mut opened) = (VecDeque::from(out), None);
    while let Some(output) = queue.pop_front() {
        if let ServerOutput::Opened { sum, .. } = &output {
            opened = Some(sum.unpack());
        }
        for (node, message) in sends(vec![output]) {
            if lost == Some(node.0)
                && message.kind() == tributary_secagg::messages::Kind::UploadTurn
            {
                continue;
            }
            for answer in f.tell(usize::from(node.0), &message) {
                let is_share = matches!(answer, NodeMessage::UnmaskShares(_));
                assert!(!is_share || kind != WholeCohort || server.survivors().unwrap().len() == 5);
                queue.extend(server.handle(node, answer).unwrap());
            }
        }
        if let Some(node) = lost.take_if(|_| queue.is_empty()) {
            queue.extend(server.drop_node(NodeIndex(node)));
        }
    }
    (server, opened)
}

fn charge_counts(f: &Federation) -> Vec<usize> {
    (0..5)
        .map(|i| charges(&f.ledger_entries(i)).iter().filter(|charge| !charge.empty).count())
        .collect()
}

#[test]
fn whole_cohort_attempt_is_not_unmasked_after_a_dropout() {
    let (mut f, facts) = federation();
    assert!(run(&mut f, &facts, (0, WholeCohort), Some(4)).1.is_none());
    assert_eq!(f.reports, [0, 1, 2, 3].map(|i| (i, ReportCode::ProtocolFault)));
    let (mut f, facts) = federation();
    assert!(run(&mut f, &facts, (0, Tolerant), Some(4)).1.is_some());
}

#[test]
fn training_round_is_charged_only_once() {
    let (mut f, facts) = federation();
    assert!(run(&mut f, &facts, (0, WholeCohort), None).1.is_some());
    assert!(run(&mut f, &facts, (1, Tolerant), None).1.is_none());
    assert_eq!(f.reports, [0, 1, 2, 3, 4].map(|i| (i, ReportCode::AttemptSpent)));
    assert_eq!(charge_counts(&f), [1; 5]);
}

#[test]
fn an_empty_round_sends_zeros_for_free_and_does_not_look_like_a_restored_backup() {
    let (mut f, facts) = federation();
    run(&mut f, &facts, (0, WholeCohort), Some(4));
    let spent = |f: &Federation| -> Vec<_> {
        f.engines.iter().map(|engine| engine.ledger().account("d").unwrap().charged()).collect()
    };
    let before = spent(&f);
    let (server, sum) = run(&mut f, &facts, (1, Empty), None);
    assert_eq!(spent(&f), before);
    assert!(sum.unwrap() == f.job.plan().main().zero_lanes());
    let mut next = f.job.initial_state();
    next.completed = 1;
    let certificate = certify(&mut f, &mut Open { server, next });
    assert_eq!((certificate.survivors.len(), charge_counts(&f)), (5, vec![1, 1, 1, 1, 0]));
    // The last agency is in the certified sum without having paid for the round.
    f.restart(4);
    assert_eq!(spent(&f), before);
    let job = f.job.hash().0;
    f.engines[4].load_checkpoints(&job, Vec::new());
    let restarted = f.engines[4].job().unwrap();
    assert_eq!((restarted.state.completed, restarted.history.objection()), (1, None));
}
