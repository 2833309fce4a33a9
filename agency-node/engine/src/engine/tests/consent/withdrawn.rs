//! A dataset that is withdrawn: jobs in progress end before they charge again, and no other begins.

use tributary_wire::session::{FromNode, JobDecision, RefusalCode};

use super::{Scene, charges, code, only_answer, up_to_the_charge};
use crate::budget_ledger::BudgetLedger;
use crate::engine::{Engine, Output, StateChange};
use crate::fixtures::questions::ask;
use crate::fixtures::{Federation, JOB, now, stored_jobs, withdrawal};

fn withdraw(engine: &mut Engine) {
    assert!(engine.set_withdrawals(vec![withdrawal("d")]));
    assert!(!engine.set_withdrawals(vec![withdrawal("d")]), "nothing is new");
}

#[test]
fn a_running_job_ends_before_its_next_charge_and_no_other_begins() {
    let mut scene = Scene::new();
    scene.approve("2026-01-31T00:00:00Z");
    scene.everybody_accepts();
    let withdraw = |scene: &mut Scene| withdraw(&mut scene.federation.engines[0]);
    assert_eq!(up_to_the_charge(&mut scene, withdraw), 0, "it uploaded");
    assert_eq!(charges(&scene), 0);
    let engine = &scene.federation.engines[0];
    assert!(engine.job().is_none() && engine.ledger().is_closed(&scene.job()));
    assert_eq!(engine.ledger().status("d").unwrap().committed, 0.0, "the rest is free again");
    assert_eq!(code(&scene.answer()), RefusalCode::UnknownDataset);
    scene.federation.change(|m| m.nonce = "01".into());
    scene.approve("2026-01-31T00:00:00Z");
    assert_eq!(code(&scene.answer()), RefusalCode::UnknownDataset);
}

#[test]
fn a_job_that_waits_is_refused_at_once_whatever_the_policy() {
    let mut scene = Scene::new();
    assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
    scene.federation.engines[0].suspend("no policy at x");
    withdraw(&mut scene.federation.engines[0]);
    let sent = scene.federation.reconsider(0);
    assert_eq!(code(&only_answer(&sent)), RefusalCode::UnknownDataset);
    assert!(matches!(
        scene.federation.persisted[0].last(),
        Some(StateChange::RequestClosed { .. })
    ));
    assert_eq!(scene.federation.reconsider(0), [], "it was said once");
}

#[test]
fn a_job_that_cannot_be_resumed_ends_with_its_dataset() {
    let mut federation = Federation::new(JOB).accepted();
    federation.change_table(0, "age,y\n1,0\n");
    let stored = stored_jobs(&federation.persisted[0]).remove(0);
    let ledger = BudgetLedger::replay(&federation.ledger_entries(0)).unwrap();
    let mut engine = Engine::new(federation.setup(0), ledger);
    engine.resume(&stored).unwrap_err();
    let ends = |engine: &mut Engine| {
        let outputs = engine.reconsider(&now());
        outputs.iter().any(|output| matches!(output, Output::Persist(StateChange::Ended { .. })))
    };
    assert!(!ends(&mut engine), "it waits for the operator");
    withdraw(&mut engine);
    assert!(ends(&mut engine) && !ends(&mut engine));
    assert!(engine.ledger().is_closed(&federation.job.hash().to_string()));
}

#[test]
fn withdrawal_ends_resumed_training_jobs_and_queries() {
    let mut federation = Federation::new(JOB).accepted();
    federation.restart(0);
    federation.change(ask);
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    withdraw(&mut federation.engines[0]);
    let FromNode::Hello(hello) = federation.engines[0].hello("test") else { panic!("no hello") };
    assert_eq!(hello.datasets, [], "it is not on offer");
    assert_eq!(hello.withdrawals, [withdrawal("d")]);
    let sent = federation.reconsider(0);
    assert_eq!(sent.len(), 2, "{sent:?}");
    for frame in sent {
        assert_eq!(code(&only_answer(&[frame])), RefusalCode::UnknownDataset);
    }
    assert!(federation.engines[0].jobs.iter().next().is_none());
    federation.restart(0);
    assert!(federation.engines[0].job().is_none(), "it is over for good");
}
