//! Tests that loading a large model does not block other work at the node.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use tributary_training::BuiltInTrainer;
use tributary_wire::Text;
use tributary_wire::session::{FromNode, JobDecision, JobEnd, JobOutcome, RefusalDetail, ToNode};

use crate::budget_ledger::BudgetLedger;
use crate::engine::{Engine, MakeTrainerError, Now, TrainerHandle, TrainerResult};
use crate::fixtures::queries::replace_with_query;
use crate::fixtures::{Federation, JOB, policy};

/// Returns a federation, a sender and a counter. Agency 0 finishes loading one model for each message from the sender.
/// The counter is the number of loads that it has started.
pub(super) fn with_slow_loading() -> (Federation, mpsc::Sender<()>, Arc<AtomicU32>) {
    let mut federation = Federation::new(JOB);
    let (finish_sender, finish_receiver) = mpsc::channel();
    let (finish_receiver, started_loads) =
        (Arc::new(Mutex::new(finish_receiver)), Arc::new(AtomicU32::new(0)));
    let (mut setup, count) = (federation.setup(0), started_loads.clone());
    setup.trainers = Box::new(move |job, _| {
        let (model, data) = (&job.spec().model, &job.spec().data);
        count.fetch_add(1, Ordering::Relaxed);
        let (finish_receiver, trainer) =
            (finish_receiver.clone(), BuiltInTrainer::from_spec(model, data));
        TrainerHandle::Loading(thread::spawn(move || -> TrainerResult {
            finish_receiver
                .lock()
                .unwrap()
                .recv()
                .map_err(|error| MakeTrainerError::Factory(error.to_string()))?;
            Ok(Box::new(trainer))
        }))
    });
    federation.engines[0] =
        Engine::new(setup, BudgetLedger::replay(&federation.ledger_entries(0)).unwrap());
    (federation, finish_sender, started_loads)
}

fn offer(federation: &mut Federation) -> Vec<FromNode> {
    let offer = federation.offer();
    federation.deliver_frame(0, offer)
}

/// Waits for the thread that loads the model.
pub(super) fn wait_for_trainer(federation: &Federation) {
    for _ in 0..1000 {
        if !federation.engines[0].is_loading_trainer() {
            return;
        }
        thread::sleep(Duration::from_millis(10));
    }
    panic!("the model did not finish loading");
}

#[test]
fn query_is_accepted_while_a_model_is_loading() {
    let (mut federation, finish_sender, started_loads) = with_slow_loading();
    assert_eq!(
        offer(&mut federation),
        [],
        "the node does not reply to the offer while the model is loading"
    );
    assert_eq!(offer(&mut federation), [], "a repeated offer gets no reply either");
    let training_job = federation.job.clone();
    federation.change(replace_with_query);
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    assert_eq!(federation.reconsider(0), []);
    finish_sender.send(()).unwrap();
    wait_for_trainer(&federation);
    let sent = federation.reconsider(0);
    let [FromNode::JobReply(reply)] = &sent[..] else { panic!("one answer expected: {sent:?}") };
    assert_eq!((reply.job, &reply.answer), (training_job.hash().0, &JobDecision::Accepted));
    assert_eq!(started_loads.load(Ordering::Relaxed), 1);
    assert!(federation.engines[0].trainer.is_none(), "the trainer has moved into the accepted job");
}

#[test]
fn job_that_ends_during_model_loading_does_not_block_the_next() {
    let (mut federation, finish_sender, started_loads) = with_slow_loading();
    assert_eq!(offer(&mut federation), []);
    let (outcome, text) = (JobOutcome::Stopped, Text::clipped("enough"));
    let end = JobEnd { job: federation.job.hash().0, outcome, text, certificate: None };
    assert_eq!(federation.deliver_frame(0, ToNode::JobEnd(end)), []);
    // Models load one at a time, so the next job's model waits.
    federation.change(|manifest| manifest.nonce = "01".into());
    assert_eq!(offer(&mut federation), []);
    assert_eq!(started_loads.load(Ordering::Relaxed), 1);
    // The first iteration finishes the ended job's load, which starts the next job's. The second iteration finishes
    // that load, and no third one starts.
    for count in [2, 2] {
        finish_sender.send(()).unwrap();
        wait_for_trainer(&federation);
        federation.reconsider(0);
        assert_eq!(started_loads.load(Ordering::Relaxed), count);
    }
    assert_eq!(federation.engines[0].job().unwrap().hash(), federation.job.hash().0);
}

#[test]
fn a_loaded_model_is_dropped_if_its_job_is_deferred() {
    let (mut federation, finish_sender, started_loads) = with_slow_loading();
    assert_eq!(offer(&mut federation), []);
    // The policy file becomes unavailable while the model is loading.
    federation.engines[0].suspend("no policy at x");
    finish_sender.send(()).unwrap();
    wait_for_trainer(&federation);
    let sent = federation.reconsider(0);
    let [FromNode::JobReply(reply)] = &sent[..] else { panic!("one answer expected: {sent:?}") };
    assert_ne!(reply.answer, JobDecision::Accepted);
    assert!(
        federation.engines[0].trainer.is_none(),
        "an unused trainer must be dropped to free its memory"
    );
    federation.engines[0].set_policy(policy());
    assert_eq!(federation.reconsider(0), []);
    assert_eq!(started_loads.load(Ordering::Relaxed), 2);
}

#[test]
fn a_job_waits_for_a_missing_model_as_long_as_it_takes() {
    let mut federation = Federation::new(JOB);
    let is_fetched = Arc::new(AtomicBool::new(false));
    let (mut setup, fetched) = (federation.setup(0), is_fetched.clone());
    setup.trainers = Box::new(move |job, _| {
        let (model, data) = (&job.spec().model, &job.spec().data);
        TrainerHandle::Ready(if fetched.load(Ordering::Relaxed) {
            Ok(Box::new(BuiltInTrainer::from_spec(model, data)))
        } else {
            Err(MakeTrainerError::MissingFile("not in /secret/place".into()))
        })
    });
    federation.engines[0] =
        Engine::new(setup, BudgetLedger::replay(&federation.ledger_entries(0)).unwrap());
    let JobDecision::Refused { code, detail, text } = federation.answer(0) else {
        panic!("accepted")
    };
    assert!(code.is_temporary() && !text.as_str().contains("secret"), "{code} {text}");
    assert_eq!(detail, Some(RefusalDetail::ModelMissing));
    let mut at_minute = |minute: u32| {
        federation.time = Now(format!("2026-01-01T00:{minute:02}:00Z"));
        federation.reconsider(0)
    };
    for minute in 1..30 {
        assert_eq!(at_minute(minute), [], "the deferral is sent only once");
    }
    is_fetched.store(true, Ordering::Relaxed);
    let sent = [at_minute(30), at_minute(31)].concat();
    let [FromNode::JobReply(reply)] = &sent[..] else { panic!("one answer expected: {sent:?}") };
    assert_eq!(reply.answer, JobDecision::Accepted);
}

#[test]
fn a_model_may_be_fetched_only_for_an_approved_job_and_if_the_policy_says_so() {
    for (fetch_bases, needs_approval, expected) in
        [(true, false, 1), (true, true, 0), (false, false, 0)]
    {
        let mut federation = Federation::new(JOB);
        let mut setup = federation.setup(0);
        setup.policy.fetch_bases = fetch_bases;
        setup.policy.approval.required = needs_approval;
        setup.trainers = Box::new(|_, _| {
            TrainerHandle::Ready(Err(MakeTrainerError::MissingFile("no such file".into())))
        });
        federation.engines[0] =
            Engine::new(setup, BudgetLedger::replay(&federation.ledger_entries(0)).unwrap());
        assert_ne!(federation.answer(0), JobDecision::Accepted);
        assert_eq!(federation.engines[0].jobs_to_fetch_for().count(), expected);
        federation.engines[0].suspend("no policy at x");
        assert_eq!(federation.engines[0].jobs_to_fetch_for().count(), 0);
    }
}
