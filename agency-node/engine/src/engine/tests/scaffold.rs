//! Tests that a node's SCAFFOLD control variate changes only with certified rounds and stays consistent with the shared
//! one, across aborts, restarts and missed certificates.

use tributary_job::ModelState;
use tributary_secagg::messages::{ResultAck, SignedMessage as _};
use tributary_secagg::{Digest, EpochFacts, NodeIndex, NodeSet, ResultQc, ServerRound};
use tributary_wire::Text;
use tributary_wire::session::{JobEnd, JobOutcome, ReportCode, StateChunk, ToNode};

use crate::engine::StateChange;
use crate::fixtures::certified::{certify, federation_with_keys, job, open};
use crate::fixtures::{Federation, outgoing_messages};

fn federation() -> (Federation, EpochFacts) {
    federation_with_keys(&job())
}

/// Sends the certified state to an agency that missed it.
pub(super) fn send_certified_state(
    federation: &mut Federation,
    i: usize,
    state: &ModelState,
    result_certificate: &ResultQc,
) {
    let (job, round) = (federation.job.hash().0, state.completed);
    let (data, certificate) = (state.encode().into(), Some(result_certificate.encode()));
    let chunk = StateChunk { job, round, index: 0, count: 1, data, certificate };
    federation.deliver_frame(i, ToNode::StateChunk(chunk));
    assert_eq!(federation.engines[i].job().unwrap().state(), state);
}

/// Returns the private state that agency `i` keeps between rounds: its control variate or personalised tensors.
pub(super) fn client_state(federation: &Federation, i: usize) -> Vec<f32> {
    let job = federation.engines[i].job().unwrap();
    job.client_state.as_ref().unwrap().value().to_vec()
}

fn is_zero(values: &[f32]) -> bool {
    values.iter().all(|v| *v == 0.0)
}

/// Asserts that the shared control variate is nonzero and equals the mean of the agencies' variates.
pub(super) fn assert_variates_consistent(federation: &Federation, state: &ModelState) {
    let shared = state.control.as_ref().unwrap();
    assert!(!is_zero(shared));
    for (j, c) in shared.iter().enumerate() {
        let mean = (0..5).map(|i| client_state(federation, i)[j]).sum::<f32>() / 5.0;
        assert!((c - mean).abs() < 1e-6, "{c} {mean}");
    }
}

#[test]
fn control_variate_is_persisted_with_the_certified_state() {
    let (mut federation, epoch_facts) = federation();
    let mut attempt = open(&mut federation, &epoch_facts, None);
    assert!(
        (0..5).all(|i| is_zero(&client_state(&federation, i))),
        "the update must not apply before the round is certified"
    );
    certify(&mut federation, &mut attempt);
    assert_variates_consistent(&federation, &attempt.next);
    assert_ne!(
        client_state(&federation, 0),
        client_state(&federation, 4),
        "agencies with different records must have different control variates"
    );
    for i in 0..5 {
        let before = client_state(&federation, i);
        assert!(!is_zero(&before));
        let last = federation.persisted[i].iter().rfind(|change| {
            matches!(change, StateChange::State { .. } | StateChange::ClientState { .. })
        });
        assert!(matches!(last, Some(StateChange::State { client_state: Some(_), .. })), "{last:?}");
        federation.restart(i);
        assert_eq!(client_state(&federation, i), before);
    }
}

/// The pending update of the control variate is persisted before the vector is sent, but is not applied if the attempt
/// is abandoned.
#[test]
fn abandoned_attempt_leaves_the_control_variate_unchanged() {
    let (mut federation, epoch_facts) = federation();
    let mut attempt = open(&mut federation, &epoch_facts, None);
    for i in 0..5 {
        let position_of = |predicate: fn(&StateChange) -> bool| {
            federation.persisted[i].iter().position(predicate)
        };
        let client_state_position =
            position_of(|change| matches!(change, StateChange::ClientState { .. })).unwrap();
        let charged = |change: &StateChange| matches!(change, StateChange::Ledger(e) if e.kind == "budget-charged");
        assert!(
            client_state_position < position_of(charged).unwrap(),
            "the pending update must be persisted before the charge and the upload"
        );
    }
    // One agency loses its session, one is killed, and the others are notified that the attempt ended.
    federation.engines[0].hello("again");
    federation.restart(1);
    for (node, message) in outgoing_messages(attempt.server.cancel()) {
        federation.deliver_message(usize::from(node.0), &message);
    }
    assert!((0..5).all(|i| !federation.engines[i].in_attempt()));
    assert!((0..5).all(|i| is_zero(&client_state(&federation, i))));
    (0..5).for_each(|i| federation.restart(i));
    assert!((0..5).all(|i| is_zero(&client_state(&federation, i))));
}

/// A node is killed after sending its vector. The round certificate that later arrives with the model state shows that
/// the vector was summed.
#[test]
fn a_node_that_died_before_its_certificate_catches_up_with_the_others() {
    let (mut federation, epoch_facts) = federation();
    let mut attempt = open(&mut federation, &epoch_facts, None);
    federation.restart(2);
    let result_certificate = certify(&mut federation, &mut attempt);
    assert!(is_zero(&client_state(&federation, 2)));
    send_certified_state(&mut federation, 2, &attempt.next, &result_certificate);
    assert_variates_consistent(&federation, &attempt.next);
    // Receiving the same state again changes nothing, either before or after another restart.
    let after = client_state(&federation, 2);
    send_certified_state(&mut federation, 2, &attempt.next, &result_certificate);
    federation.restart(2);
    send_certified_state(&mut federation, 2, &attempt.next, &result_certificate);
    assert_eq!(client_state(&federation, 2), after);
}

/// Returns a valid certificate of `state` for a fictitious attempt of all agencies, which the first has not signed.
pub(super) fn quorum_certificate(federation: &Federation, state: &ModelState) -> ResultQc {
    let survivors = NodeSet::full(5);
    let (digest, state_hash) = (Digest([7; 32]), state.hash(&federation.job.hash()));
    let signature = |i: usize| {
        let ack = ResultAck {
            context: digest,
            manifest: digest,
            sum_root: digest,
            state_hash,
            survivors: survivors.clone(),
            signature: [0; 64],
        };
        (NodeIndex(i as u16), ack.signed_by(&federation.setup(i).identity).signature)
    };
    ResultQc {
        context: digest,
        manifest_hash: digest,
        sum_root: digest,
        state_hash,
        signatures: (1..5).map(signature).collect(),
        survivors,
    }
}

/// The node uploads a vector in round 0, but receives only the certificate of round 1, which does not show whether that
/// vector was summed.
#[test]
fn node_stops_participating_if_it_cannot_tell_whether_its_vector_was_summed() {
    let (mut federation, epoch_facts) = federation();
    let attempt = open(&mut federation, &epoch_facts, None);
    let later_state = ModelState { completed: 2, ..attempt.next };
    let result_certificate = quorum_certificate(&federation, &later_state);
    send_certified_state(&mut federation, 0, &later_state, &result_certificate);
    assert!(is_zero(&client_state(&federation, 0)));
    federation.restart(0);
    federation.reports.clear();
    let (_, out) =
        ServerRound::open(&federation.server(), &epoch_facts, federation.view(1), NodeSet::full(5))
            .unwrap();
    let start = outgoing_messages(out).into_iter().find(|(node, _)| node.0 == 0).unwrap().1;
    assert!(federation.deliver_message(0, &start).is_empty());
    assert_eq!(federation.reports, [(0, ReportCode::TrainingFailed)]);
    let is_logged = federation.notes.iter().any(|note| note.contains("vector of round 0"));
    assert!(is_logged, "{:?}", federation.notes);
}

/// Like a control variate, Adam's moment estimates enlarge the state, and the size limit of a transfer must allow for
/// the larger state.
#[test]
fn state_with_adam_moments_can_be_transferred() {
    let adam = job()
        .replace("scaffold = true\n", "")
        .replace("rounds = 3", "rounds = 3\noptimiser = \"adam\"\nmomentum = 0.9");
    let mut federation = Federation::new(&adam).accepted();
    federation.agree_keys(1);
    let initial = federation.job.initial_state();
    assert!(initial.second_moment.is_some());
    let later_state = ModelState { completed: 2, ..initial };
    let result_certificate = quorum_certificate(&federation, &later_state);
    send_certified_state(&mut federation, 0, &later_state, &result_certificate);
}

#[test]
fn control_variate_is_required_in_states_and_dropped_when_the_job_ends() {
    let (mut federation, epoch_facts) = federation();
    let mut attempt = open(&mut federation, &epoch_facts, None);
    let without_variate = ModelState { control: None, ..attempt.next.clone() };
    let result_certificate = quorum_certificate(&federation, &without_variate);
    let (job, round) = (federation.job.hash().0, without_variate.completed);
    let (data, certificate) = (without_variate.encode().into(), Some(result_certificate.encode()));
    let chunk = StateChunk { job, round, index: 0, count: 1, data, certificate };
    federation.deliver_frame(0, ToNode::StateChunk(chunk));
    assert_eq!(federation.engines[0].job().unwrap().state().completed, 0);
    certify(&mut federation, &mut attempt);
    // A node does not resume without its stored control variate, because zeros would bias every later round.
    let manifest = federation.persisted[1].iter().find_map(|change| match change {
        StateChange::Accepted { manifest, .. } => Some(manifest.clone()),
        _ => None,
    });
    let stored = crate::engine::StoredJob {
        manifest: manifest.unwrap(),
        epoch: None,
        start: None,
        state: federation.persisted[1].iter().rev().find_map(|change| match change {
            StateChange::State { state, certificate, .. } => {
                Some((state.to_vec(), certificate.clone()))
            }
            _ => None,
        }),
        answered: None,
        client_state: None,
    };
    let problem = federation.engines[1].resume(&stored).unwrap_err();
    assert!(problem.to_string().contains("control variate"), "{problem}");
    let (outcome, text) = (JobOutcome::Stopped, Text::clipped("enough"));
    let end = JobEnd { job: federation.job.hash().0, outcome, text, certificate: None };
    federation.deliver_frame(2, ToNode::JobEnd(end));
    assert!(federation.engines[2].job().is_none());
}
