//! Tests of two conditions under which a node temporarily stops working on jobs: a missing policy and an unwritable
//! disk.

use tributary_secagg::{NodeSet, ServerMessage, ServerRound};
use tributary_wire::session::{FromNode, JobDecision, RefusalCode, Report, ReportCode};

use crate::engine::Output;
use crate::fixtures::{Federation, JOB, outgoing_messages, policy};

fn is_deferral(sent: &[FromNode]) -> bool {
    let [FromNode::JobReply(reply)] = sent else { return false };
    matches!(&reply.answer, JobDecision::Refused { code: RefusalCode::NotApproved, .. })
}

fn is_acceptance(sent: &[FromNode]) -> bool {
    matches!(sent, [FromNode::JobReply(reply)] if reply.answer == JobDecision::Accepted)
}

#[test]
fn job_pauses_without_a_policy_and_resumes_with_one() {
    let mut federation = Federation::new(JOB).accepted();
    let epoch_facts = federation.agree_keys(1);
    federation.engines[0].suspend("no policy at x");
    assert!(is_deferral(&federation.reconsider(0)), "the deferral must be sent");
    assert_eq!(federation.reconsider(0), []);
    let full_cohort = NodeSet::full(5);
    federation.attempt(0, &epoch_facts, full_cohort.clone());
    let charges =
        |federation: &Federation| crate::fixtures::wire::charges(&federation.ledger_entries(0));
    assert_eq!(charges(&federation), [], "nothing is charged or sent without a policy");
    assert!(federation.notes.iter().any(|note| note.contains("no policy at x")));
    federation.engines[0].set_policy(policy());
    assert!(is_acceptance(&federation.reconsider(0)));
    federation.attempt(1, &epoch_facts, full_cohort);
    assert_eq!(charges(&federation).len(), 1);
}

#[test]
fn node_without_a_policy_defers_an_offered_job_until_it_has_a_policy() {
    let mut federation = Federation::new(JOB);
    // The policy from before the suspension would refuse the job permanently, so it must not be applied.
    let strict = crate::policy::Policy { datasets: Vec::new(), ..policy() };
    federation.engines[0].set_policy(strict);
    federation.engines[0].suspend("no policy at x");
    let JobDecision::Refused { code, text, .. } = federation.answer(0) else { panic!("accepted") };
    assert_eq!(
        (code, text.as_str()),
        (RefusalCode::NotApproved, "the node's policy file is missing or invalid")
    );
    assert_eq!(federation.reconsider(0), []);
    federation.engines[0].set_policy(policy());
    assert!(is_acceptance(&federation.reconsider(0)));
}

#[test]
fn write_failure_abandons_the_attempt_with_a_disk_error() {
    let mut federation = Federation::new(JOB).accepted();
    let epoch_facts = federation.agree_keys(1);
    assert!(federation.engines[0].handle_write_failure().is_empty(), "no attempt runs");
    let (config, view) = (federation.server(), federation.view(0));
    let (_, out) = ServerRound::open(&config, &epoch_facts, view, NodeSet::full(5)).unwrap();
    let start = outgoing_messages(out).into_iter().find(|(node, _)| node.0 == 0).unwrap().1;
    assert!(matches!(start, ServerMessage::RoundStart(_)));
    federation.deliver_message(0, &start);
    let outputs = federation.engines[0].handle_write_failure();
    let reports: Vec<&Report> = outputs
        .iter()
        .filter_map(|output| match output {
            Output::Send(FromNode::Report(report)) => Some(report),
            _ => None,
        })
        .collect();
    let [report] = reports[..] else { panic!("one report expected: {outputs:?}") };
    assert_eq!((report.round, report.attempt, report.code), (0, 0, ReportCode::DiskError));
    assert!(!federation.engines[0].in_attempt());
}
