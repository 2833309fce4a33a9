//! Tests of a withdrawn dataset: jobs in progress end before their next privacy budget charge, and no new job starts.

use tributary_wire::session::{FromNode, JobDecision, RefusalCode};

use super::{ConsentFixture, charge_count, only_answer, refusal_code_of, run_with_upload_hook};
use crate::budget_ledger::BudgetLedger;
use crate::engine::{Engine, Output, StateChange};
use crate::fixtures::queries::replace_with_query;
use crate::fixtures::{Federation, JOB, now, stored_jobs, withdrawal};

fn withdraw(engine: &mut Engine) {
    assert!(engine.set_withdrawals(vec![withdrawal("d")]));
    assert!(
        !engine.set_withdrawals(vec![withdrawal("d")]),
        "setting the same withdrawals is not a change"
    );
}

#[test]
fn a_running_job_ends_before_its_next_charge_and_no_other_begins() {
    let mut fixture = ConsentFixture::new();
    fixture.approve("2026-01-31T00:00:00Z");
    fixture.assert_all_accept();
    let withdraw = |fixture: &mut ConsentFixture| withdraw(&mut fixture.federation.engines[0]);
    assert_eq!(
        run_with_upload_hook(&mut fixture, withdraw),
        0,
        "the node uploaded after the withdrawal"
    );
    assert_eq!(charge_count(&fixture), 0);
    let engine = &fixture.federation.engines[0];
    assert!(engine.job().is_none() && engine.ledger().is_closed(&fixture.job_hash()));
    assert_eq!(
        engine.ledger().status("d").unwrap().committed,
        0.0,
        "the unused reservation must be freed"
    );
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::UnknownDataset);
    fixture.federation.change(|manifest| manifest.nonce = "01".into());
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::UnknownDataset);
}

#[test]
fn pending_job_is_refused_immediately_even_without_a_policy() {
    let mut fixture = ConsentFixture::new();
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
    fixture.federation.engines[0].suspend("no policy at x");
    withdraw(&mut fixture.federation.engines[0]);
    let sent = fixture.federation.reconsider(0);
    assert_eq!(refusal_code_of(&only_answer(&sent)), RefusalCode::UnknownDataset);
    assert!(matches!(
        fixture.federation.persisted[0].last(),
        Some(StateChange::RequestClosed { .. })
    ));
    assert_eq!(fixture.federation.reconsider(0), [], "the refusal is sent only once");
}

#[test]
fn unresumable_job_ends_when_its_dataset_is_withdrawn() {
    let federation = Federation::new(JOB).accepted();
    let mut stored = stored_jobs(&federation.persisted[0]).remove(0);
    stored.epoch = Some(b"damaged keys".to_vec());
    let ledger = BudgetLedger::replay(&federation.ledger_entries(0)).unwrap();
    let mut engine = Engine::new(federation.setup(0), ledger);
    engine.resume(&stored).unwrap_err();
    let ends_job = |engine: &mut Engine| {
        let outputs = engine.reconsider(&now());
        outputs.iter().any(|output| matches!(output, Output::Persist(StateChange::Ended { .. })))
    };
    assert!(!ends_job(&mut engine), "an unresumable job waits for the operator");
    withdraw(&mut engine);
    assert!(ends_job(&mut engine) && !ends_job(&mut engine));
    assert!(engine.ledger().is_closed(&federation.job.hash().to_string()));
}

#[test]
fn withdrawal_ends_resumed_training_jobs_and_queries() {
    let mut federation = Federation::new(JOB).accepted();
    federation.restart(0);
    federation.change(replace_with_query);
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    withdraw(&mut federation.engines[0]);
    let FromNode::Hello(hello) = federation.engines[0].hello("test") else { panic!("no hello") };
    assert_eq!(hello.datasets, [], "a withdrawn dataset must not be advertised");
    assert_eq!(hello.withdrawals, [withdrawal("d")]);
    let sent = federation.reconsider(0);
    assert_eq!(sent.len(), 2, "{sent:?}");
    for frame in sent {
        assert_eq!(refusal_code_of(&only_answer(&[frame])), RefusalCode::UnknownDataset);
    }
    assert!(federation.engines[0].jobs.iter().next().is_none());
    federation.restart(0);
    assert!(federation.engines[0].job().is_none(), "the job has ended permanently");
}
