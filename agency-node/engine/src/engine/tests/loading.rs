//! Tests that loading a large model or table does not block other work at the node.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use tributary_secagg::{NodeSet, ServerRound};
use tributary_training::BuiltInTrainer;
use tributary_wire::Text;
use tributary_wire::session::{FromNode, JobDecision, JobEnd, JobOutcome, RefusalDetail, ToNode};

use crate::budget_ledger::BudgetLedger;
use crate::engine::loading::JobInput;
use crate::engine::{DatasetProblem, Engine, EngineSetup, MakeTrainerError, Now, Obstacle};
use crate::fixtures::queries::replace_with_query;
use crate::fixtures::{Federation, JOB, TABLE, outgoing_messages, policy};

/// Makes loads run on other threads. Returns a sender, and a function that a load calls to wait for one message from it. The
/// engine continues as soon as the load has ended or is waiting.
fn run_in_background(
    setup: &mut EngineSetup,
) -> (mpsc::Sender<()>, impl Fn() + Send + Sync + use<>) {
    let ((finish_sender, finish), (waiting_sender, waiting)) = (mpsc::channel(), mpsc::channel());
    setup.spawn = Box::new(move |work| {
        let thread = thread::spawn(work);
        while !thread.is_finished() && waiting.recv_timeout(Duration::from_millis(1)).is_err() {}
    });
    let finish = Mutex::new(finish);
    (finish_sender, move || {
        waiting_sender.send(()).unwrap();
        _ = finish.lock().unwrap().recv();
    })
}

/// Returns a federation, a sender and a counter. Agency 0 finishes loading one model for each message from the sender.
/// The counter is the number of loads that it has started.
pub(super) fn with_slow_loading() -> (Federation, mpsc::Sender<()>, Arc<AtomicU32>) {
    let (mut federation, started_loads) = (Federation::new(JOB), Arc::new(AtomicU32::new(0)));
    let (setup, count) = (&mut federation.engines[0].setup, started_loads.clone());
    let (finish_sender, wait) = run_in_background(setup);
    let create = setup.trainers.clone();
    setup.trainers = Arc::new(move |job, policy| {
        count.fetch_add(1, Ordering::Relaxed);
        wait();
        create(job, policy)
    });
    (federation, finish_sender, started_loads)
}

/// Makes agency 0 finish reading one table for each message from the returned sender.
fn slow_down_reading(federation: &mut Federation) -> mpsc::Sender<()> {
    let setup = &mut federation.engines[0].setup;
    let (finish_sender, wait) = run_in_background(setup);
    let source = setup.datasets.get_mut("d").unwrap();
    let load = source.load.clone();
    source.load = Arc::new(move |preparation| {
        wait();
        load(preparation)
    });
    finish_sender
}

fn offer(federation: &mut Federation) -> Vec<FromNode> {
    let offer = federation.offer();
    federation.deliver_frame(0, offer)
}

/// Waits for the thread that loads the model.
pub(super) fn wait_for_trainer(federation: &Federation) {
    for _ in 0..1000 {
        if federation.engines[0].offer_loads.training().is_none_or(|load| load.has_ended()) {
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
    assert!(
        federation.engines[0].offer_loads.training().is_none(),
        "the trainer has moved into the accepted job"
    );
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
        federation.engines[0].offer_loads.training().is_none(),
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
    setup.trainers = Arc::new(move |job, _| {
        let (model, data) = (&job.spec().model, &job.spec().data);
        if fetched.load(Ordering::Relaxed) {
            Ok(Box::new(BuiltInTrainer::from_spec(model, data)))
        } else {
            Err(MakeTrainerError::MissingFile("not in /secret/place".into()))
        }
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
        setup.trainers = Arc::new(|_, _| Err(MakeTrainerError::MissingFile("no such file".into())));
        federation.engines[0] =
            Engine::new(setup, BudgetLedger::replay(&federation.ledger_entries(0)).unwrap());
        assert_ne!(federation.answer(0), JobDecision::Accepted);
        assert_eq!(federation.engines[0].jobs_to_fetch_for().count(), expected);
        federation.engines[0].suspend("no policy at x");
        assert_eq!(federation.engines[0].jobs_to_fetch_for().count(), 0);
    }
}

fn end_reload(federation: &Federation, finish_sender: &mpsc::Sender<()>) {
    finish_sender.send(()).unwrap();
    let input = &federation.engines[0].job().unwrap().input;
    let JobInput::Loading(load, _) = input else { panic!("no load has started") };
    while !load.has_ended() {
        thread::yield_now();
    }
}

/// Returns the detail of each reply, which is `None` for an acceptance.
fn details(sent: &[FromNode]) -> Vec<Option<RefusalDetail>> {
    let detail = |frame: &FromNode| match frame {
        FromNode::JobReply(reply) => match &reply.answer {
            JobDecision::Accepted => None,
            JobDecision::Refused { detail, .. } => Some(detail.unwrap()),
        },
        other => panic!("{other:?}"),
    };
    sent.iter().map(detail).collect()
}

fn with_large_tables() -> Federation {
    let job = JOB.replace("delta = 1e-6", "delta = 1e-10");
    Federation::with_declared_records(50_000_000, &job, vec![TABLE.into(); 5])
}

#[test]
fn no_round_starts_on_an_outdated_snapshot() {
    let mut federation = Federation::new(JOB).accepted();
    let (facts, finish_sender) = (federation.agree_keys(1), slow_down_reading(&mut federation));
    // Only an inspection brings the rewrite to light.
    let on_disk = Arc::new(Mutex::new("v2"));
    let (published, found) = (federation.versions[0].clone(), on_disk.clone());
    federation.engines[0].setup.datasets.get_mut("d").unwrap().inspect =
        Arc::new(move |_| *published.lock().unwrap() = Ok(found.lock().unwrap().to_string()));
    let (_, out) =
        ServerRound::open(&federation.server(), &facts, federation.view(0), NodeSet::full(5))
            .unwrap();
    assert!(federation.deliver_message(0, &outgoing_messages(out)[0].1).is_empty());
    assert_eq!(federation.reconsider(0), []);
    // The file is replaced again after it has been read, as during a long encoding.
    end_reload(&federation, &finish_sender);
    *on_disk.lock().unwrap() = "v3";
    assert_eq!(federation.reconsider(0), []);
    end_reload(&federation, &finish_sender);
    let sent = federation.reconsider(0);
    assert!(matches!(sent[..], [FromNode::Secagg(_)]), "{sent:?}");
    assert_eq!(federation.engines[0].job().unwrap().dataset_version.content, "v3");
}

#[test]
fn an_offer_that_is_repeated_during_a_reload_is_answered_at_its_end() {
    let mut federation = Federation::new(JOB).accepted();
    let finish_sender = slow_down_reading(&mut federation);
    federation.sources[0].lock().unwrap().stamp = 1;
    assert_eq!(federation.reconsider(0), []);
    assert_eq!(offer(&mut federation), []);
    end_reload(&federation, &finish_sender);
    assert_eq!(details(&federation.reconsider(0)), [None]);
}

#[test]
fn the_notice_of_a_refresh_does_not_depend_on_its_duration() {
    for is_slow in [false, true] {
        let mut federation = with_large_tables().accepted();
        let finish_sender = is_slow.then(|| slow_down_reading(&mut federation));
        *federation.versions[0].lock().unwrap() = Ok("v2".into());
        let mut sent = federation.reconsider(0);
        if let Some(finish_sender) = finish_sender {
            end_reload(&federation, &finish_sender);
            sent.extend(federation.reconsider(0));
        }
        assert_eq!(details(&sent), [Some(RefusalDetail::Preparing), None]);
    }
}

#[test]
fn a_long_preparation_is_announced_and_outlives_the_session() {
    let mut federation = with_large_tables();
    let finish_sender = slow_down_reading(&mut federation);
    for _ in 0..2 {
        federation.engines[0].hello("test");
        assert_eq!(federation.reconsider(0), []);
        assert_eq!(offer(&mut federation), []);
        assert_eq!(details(&federation.reconsider(0)), [Some(RefusalDetail::Preparing)]);
    }
    finish_sender.send(()).unwrap();
    wait_for_trainer(&federation);
    assert_eq!(details(&federation.reconsider(0)), [None]);
}

#[test]
fn an_offer_waits_for_a_full_disk_as_long_as_it_takes() {
    let mut federation = Federation::new(JOB);
    let source = federation.engines[0].setup.datasets.get_mut("d").unwrap();
    let load = source.load.clone();
    source.load = Arc::new(|_| Err(DatasetProblem::Unprepared("the disk is full".into())));
    assert_eq!(details(&offer(&mut federation)), [Some(RefusalDetail::DatasetUnreadable)]);
    let mut sent = Vec::new();
    for hour in 0..24 {
        if hour == 20 {
            federation.engines[0].setup.datasets.get_mut("d").unwrap().load = load.clone();
        }
        federation.time = Now(format!("2026-01-01T{hour:02}:00:00Z"));
        sent.extend(federation.reconsider(0));
        if hour < 20 {
            assert_eq!(obstacles(&federation), [Obstacle::Store]);
        }
    }
    assert_eq!(details(&sent), [None]);
    assert_eq!(obstacles(&federation), []);
}

fn obstacles(federation: &Federation) -> Vec<Obstacle> {
    federation.engines[0].blocked_jobs().iter().map(|job| job.obstacle).collect()
}

#[test]
fn an_offer_stays_blocked_while_its_failed_preparation_is_repeated() {
    let mut federation = Federation::new(JOB);
    let source = federation.engines[0].setup.datasets.get_mut("d").unwrap();
    let load = source.load.clone();
    source.load = Arc::new(|_| Err(DatasetProblem::Unprepared("the disk is full".into())));
    offer(&mut federation);
    assert_eq!(federation.engines[0].starting_jobs().count(), 0);
    let setup = &mut federation.engines[0].setup;
    let (finish, wait) = run_in_background(setup);
    setup.datasets.get_mut("d").unwrap().load = Arc::new(move |preparation| {
        wait();
        load(preparation)
    });
    for hour in 1..4 {
        federation.time = Now(format!("2026-01-01T{hour:02}:00:00Z"));
        federation.reconsider(0);
        assert_eq!(obstacles(&federation), [Obstacle::Store]);
    }
    assert_eq!(federation.engines[0].starting_jobs().count(), 1);
    finish.send(()).unwrap();
}

#[test]
fn a_running_job_names_the_true_obstacle_only_at_its_own_node() {
    use RefusalDetail::{DatasetUnreadable, ModelMissing};
    let cause = || "the true cause".to_owned();
    for (error, obstacle, detail) in [
        (MakeTrainerError::Factory(cause()), Obstacle::Trainer, DatasetUnreadable),
        (MakeTrainerError::Trial(cause()), Obstacle::Memory, DatasetUnreadable),
        (MakeTrainerError::MissingFile(cause()), Obstacle::Model, ModelMissing),
    ] {
        let mut federation = Federation::new(JOB).accepted();
        let engine = &mut federation.engines[0];
        let trainers = engine.setup.trainers.clone();
        engine.setup.trainers = Arc::new(move |_, _| Err(error.clone()));
        let mut job = engine.jobs.training.remove(0);
        job.input = JobInput::Unloaded;
        engine.load_restored(&mut job).unwrap();
        engine.jobs.training.push(job);
        let sent = federation.reconsider(0);
        assert_eq!(details(&sent).last(), Some(&Some(detail)));
        assert!(!format!("{sent:?}").contains(&cause()));
        assert_eq!(obstacles(&federation), [obstacle]);
        assert!(federation.engines[0].blocked_jobs()[0].cause.contains(&cause()));

        federation.engines[0].setup.trainers = trainers;
        for hour in 1..4 {
            federation.time = Now(format!("2026-01-01T{hour:02}:00:00Z"));
            federation.reconsider(0);
        }
        assert_eq!(obstacles(&federation), []);
    }
}

#[test]
fn a_query_that_has_not_begun_reads_a_rewritten_table_again() {
    let mut federation = Federation::new(JOB);
    federation.change(replace_with_query);
    let mut federation = federation.accepted();
    let facts = federation.agree_keys(1);
    *federation.versions[0].lock().unwrap() = Ok("v2".into());
    assert_eq!(
        federation.attempt(0, &facts, NodeSet::full(5)).survivors(),
        Some(&NodeSet::full(5))
    );
    assert_eq!(federation.engines[0].jobs.query.as_ref().unwrap().dataset_version.content, "v2");
}

#[test]
fn a_round_waits_silently_while_the_version_of_a_rewritten_file_is_unknown() {
    let mut federation = Federation::new(JOB).accepted();
    let facts = federation.agree_keys(1);
    let source = federation.engines[0].setup.datasets.get_mut("d").unwrap();
    let known = std::mem::replace(
        &mut source.version,
        Arc::new(|| Err(crate::consent::VersionError::Pending)),
    );
    let (_, out) =
        ServerRound::open(&federation.server(), &facts, federation.view(0), NodeSet::full(5))
            .unwrap();
    assert!(federation.deliver_message(0, &outgoing_messages(out)[0].1).is_empty());
    assert_eq!(federation.reconsider(0), []);
    federation.engines[0].setup.datasets.get_mut("d").unwrap().version = known;
    assert!(matches!(federation.reconsider(0)[..], [FromNode::Secagg(_)]));
}
