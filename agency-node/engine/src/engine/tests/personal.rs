//! Tests that personalised tensors change only with certified rounds, across aborts, restarts and missed certificates,
//! and are part of the agency's model after the job.

use tributary_job::ModelState;
use tributary_secagg::{EpochFacts, NodeSet, RoundView, ServerRound};
use tributary_wire::Text;
use tributary_wire::session::{JobEnd, JobOutcome, ToNode};

use super::scaffold::{client_state, quorum_certificate, send_certified_state};
use crate::engine::{AgencyModel, StateChange, StoredJob};
use crate::fixtures::certified::{certify, federation_with_keys, open, personal_job};
use crate::fixtures::{Federation, outgoing_messages, stored_jobs};

/// Returns a federation that has agreed on keys for a logistic regression with a personalised intercept.
fn federation() -> (Federation, EpochFacts) {
    federation_with_keys(&personal_job())
}

/// Like [`federation`], with noise that protects each agency's whole update, so that agencies may drop out.
fn federation_with_noise() -> (Federation, EpochFacts) {
    let job = personal_job().replace("mode = \"none\"", "mode = \"silo\"\nnoise_multiplier = 4.0");
    federation_with_keys(&format!("{job}always_allow_dropouts = true\n"))
}

fn initial_personal_tensors(federation: &Federation) -> Vec<f32> {
    let layout = federation.job.plan().personal.as_ref().unwrap().personalised();
    layout.initial_parameters(federation.job.spec().training.seed)
}

fn send_job_end(federation: &mut Federation, i: usize) {
    let (outcome, text) = (JobOutcome::Stopped, Text::clipped("enough"));
    let end = JobEnd { job: federation.job.hash().0, outcome, text, certificate: None };
    federation.deliver_frame(i, ToNode::JobEnd(end));
}

#[test]
fn personal_tensors_persist_before_the_charge_and_apply_when_certified() {
    let (mut federation, epoch_facts) = federation();
    let initial = initial_personal_tensors(&federation);
    // The intercept is the only personalised parameter, and the single weight is the only aggregated one.
    assert_eq!((initial.len(), federation.job.plan().main().value_count()), (1, 1));
    let mut attempt = open(&mut federation, &epoch_facts, None);
    for i in 0..5 {
        assert_eq!(
            client_state(&federation, i),
            initial,
            "the update must not apply before the round is certified"
        );
        let position_of = |predicate: fn(&StateChange) -> bool| {
            federation.persisted[i].iter().position(predicate)
        };
        let client_state_position =
            position_of(|change| matches!(change, StateChange::ClientState { .. })).unwrap();
        let charged = |change: &StateChange| matches!(change, StateChange::Ledger(e) if e.kind == "budget-charged");
        assert!(client_state_position < position_of(charged).unwrap());
    }
    certify(&mut federation, &mut attempt);
    assert_ne!(
        client_state(&federation, 0),
        client_state(&federation, 4),
        "agencies with different records must learn different tensors"
    );
    for i in 0..5 {
        let after = client_state(&federation, i);
        assert_ne!(after, initial);
        assert_eq!(federation.engines[i].job().unwrap().state(), &attempt.next);
        federation.restart(i);
        assert_eq!(client_state(&federation, i), after);
    }
}

/// One node is killed after its vector has entered the sum, and another node's vector never arrives.
#[test]
fn personal_tensor_update_survives_a_restart_and_is_not_applied_at_a_dropout() {
    let (mut federation, epoch_facts) = federation_with_noise();
    let initial = initial_personal_tensors(&federation);
    let mut attempt = open(&mut federation, &epoch_facts, Some(4));
    federation.restart(2);
    let certificate = certify(&mut federation, &mut attempt);
    assert_eq!(client_state(&federation, 2), initial);
    for i in [2, 4] {
        send_certified_state(&mut federation, i, &attempt.next, &certificate);
        federation.restart(i);
    }
    assert_ne!(client_state(&federation, 2), initial);
    assert_eq!(client_state(&federation, 4), initial);
}

/// After sending its vector, the node next receives a model state that is two rounds newer than its own. With a
/// SCAFFOLD control variate the node would have to stop participating, but it can continue with stale personalised
/// tensors, because they bias no other agency's model.
#[test]
fn node_that_missed_rounds_continues_with_its_personal_tensors() {
    let (mut federation, epoch_facts) = federation_with_noise();
    let attempt = open(&mut federation, &epoch_facts, None);
    let later_state = ModelState { completed: 2, ..attempt.next };
    let certificate = quorum_certificate(&federation, &later_state);
    send_certified_state(&mut federation, 0, &later_state, &certificate);
    federation.restart(0);
    assert_eq!(client_state(&federation, 0), initial_personal_tensors(&federation));
    let operation = federation.job.plan().next(&later_state).unwrap();
    let view = RoundView {
        round: 2,
        state_hash: later_state.hash(&federation.job.hash()),
        params_hash: federation.job.plan().params_hash(operation).unwrap(),
        previous: certificate.digest(),
        ..federation.view(0)
    };
    let (_, out) =
        ServerRound::open(&federation.server(), &epoch_facts, view, NodeSet::full(5)).unwrap();
    let start = outgoing_messages(out).into_iter().find(|(node, _)| node.0 == 0).unwrap().1;
    let committed = federation.deliver_message(0, &start);
    assert!(committed.len() == 1 && federation.reports.is_empty(), "{:?}", federation.notes);
}

#[test]
fn personalised_model_is_kept_after_the_job_ends() {
    let (mut federation, epoch_facts) = federation();
    let mut attempt = open(&mut federation, &epoch_facts, None);
    certify(&mut federation, &mut attempt);
    let full_parameters = vec![attempt.next.parameters[0], client_state(&federation, 0)[0]];
    let stored = stored_jobs(&federation.persisted[0]);
    assert_eq!(AgencyModel::from_stored(&stored[0]).unwrap().parameters, full_parameters);
    send_job_end(&mut federation, 0);
    assert!(matches!(
        federation.persisted[0].last(),
        Some(StateChange::Ended { keeps_tensors: true, .. })
    ));
}

/// Resuming fails because the `StoredJob` lacks its client state. When the job then ends, the engine still sets
/// `keeps_tensors`, so that any stored personalised tensors are not deleted.
#[test]
fn unresumable_job_keeps_its_personal_tensors() {
    let (mut federation, epoch_facts) = federation();
    let mut attempt = open(&mut federation, &epoch_facts, None);
    certify(&mut federation, &mut attempt);
    let manifest = federation.job.text().to_owned();
    let state = federation.persisted[1].iter().rev().find_map(|change| match change {
        StateChange::State { state, certificate, .. } => {
            Some((state.to_vec(), certificate.clone()))
        }
        _ => None,
    });
    let stored =
        StoredJob { manifest, epoch: None, start: None, state, answered: None, client_state: None };
    let problem = AgencyModel::from_stored(&stored).err().unwrap();
    assert!(matches!(problem, crate::engine::AgencyModelError::TensorsMissing), "{problem}");
    let mut engine = crate::engine::Engine::new(
        federation.setup(1),
        crate::budget_ledger::BudgetLedger::replay(&federation.ledger_entries(1)).unwrap(),
    );
    assert!(engine.resume(&stored).is_err());
    federation.engines[1] = engine;
    send_job_end(&mut federation, 1);
    assert!(matches!(
        federation.persisted[1].last(),
        Some(StateChange::Ended { keeps_tensors: true, .. })
    ));
}
