//! Tests of job offers: the reply depends only on public information, and a job that has ended is never accepted again.

use std::sync::Mutex;

use tributary_job::manifest::simulated_nonce;
use tributary_wire::Text;
use tributary_wire::session::{
    FromNode, JobDecision, JobEnd, JobOutcome, JobReply, RefusalCode, ToNode,
};

use crate::audit::Event;
use crate::budget_ledger::{BudgetLedger, BudgetLimit, JobCost, ProtectedUnit};
use crate::engine::{DatasetProblem, DatasetSource, Engine, Now, StateChange, StoredJob};
use crate::fixtures::queries::QUERY_JOB;
use crate::fixtures::{Federation, JOB, TABLE, job_without_noise, now};

fn job_end_frame(federation: &Federation) -> ToNode {
    ToNode::JobEnd(JobEnd {
        job: federation.job.hash().0,
        outcome: JobOutcome::Stopped,
        text: Text::clipped("enough"),
        certificate: None,
    })
}

fn refusal_code_of(answer: JobDecision) -> RefusalCode {
    match answer {
        JobDecision::Refused { code, .. } => code,
        JobDecision::Accepted => panic!("accepted"),
    }
}

#[test]
fn cell_values_do_not_affect_the_answer_to_an_offer() {
    let tables = [
        TABLE,
        "x,y\nNaN,0\n1e999,1\n,\n",
        "x,y\n1,maybe\n2\n3,0,0\n",
        "x,y\n",
        "x,y,z\n1,0,\"open\n2,1,\u{fe}\n",
    ];
    let tables = tables.map(str::to_owned).to_vec();
    // Every agency accepts the job and completes the round, regardless of its table's contents.
    let mut federation = Federation::with_tables(JOB, tables).accepted();
    let epoch_facts = federation.agree_keys(1);
    let full_cohort = tributary_secagg::NodeSet::full(5);
    let server = federation.attempt(0, &epoch_facts, full_cohort.clone());
    assert_eq!(server.survivors(), Some(&full_cohort));
    assert!(federation.reports.is_empty(), "{:?}", federation.notes);
}

#[test]
fn missing_column_refusal_reveals_no_column_names() {
    let mut tables = vec![TABLE.to_owned(); 5];
    tables[0] = "age,y\n1,0\n".into();
    let mut federation = Federation::with_tables(JOB, tables);
    let JobDecision::Refused { code, text, .. } = federation.answer(0) else { panic!("accepted") };
    assert_eq!(code, RefusalCode::SchemaMismatch);
    assert!(!text.to_string().contains("age"), "{text}");
}

/// An empty file, or an Excel workbook (a ZIP file, which starts with `PK`) in place of the table, is reported as
/// unreadable rather than as a schema mismatch.
#[test]
fn empty_or_wrong_format_file_is_reported_as_unreadable() {
    // A training job waits, since the file may soon be complete. A query continues without this agency. On the wire,
    // the training job's deferral has the code `NotApproved`, and the query's refusal has the code `SchemaMismatch`.
    // Only the text says that the file is unreadable.
    let (deferred, refused) = (RefusalCode::NotApproved, RefusalCode::SchemaMismatch);
    for (job, file, expected) in
        [(JOB, "", deferred), (QUERY_JOB, "", refused), (QUERY_JOB, "PK\u{3}\u{4}", refused)]
    {
        let mut federation = Federation::with_tables(job, vec![file.to_owned(); 5]);
        let JobDecision::Refused { code, text, .. } = federation.answer(0) else {
            panic!("accepted")
        };
        assert_eq!((code, text.as_str()), (expected, "the dataset cannot be read now"));
    }
}

/// The aggregator distinguishes an unreadable dataset from a schema mismatch by the refusal's text.
#[test]
fn read_error_stays_local_and_retries_end_in_a_refusal() {
    let mut federation = Federation::new(JOB);
    *federation.versions[0].lock().unwrap() = Err("/srv/d.csv: no such file".into());
    let JobDecision::Refused { code, text, .. } = federation.answer(0) else { panic!("accepted") };
    assert_eq!((code, text.as_str()), (RefusalCode::NotApproved, "the dataset cannot be read now"));
    let (_, event) = federation.audits.last().unwrap();
    let is_read_error = |why: &str| why == "/srv/d.csv: no such file";
    assert!(matches!(event, Event::JobPaused { why, .. } if is_read_error(why)), "{event:?}");
    // The node retries with backoff and then refuses, so that the other agencies can continue without it. The delays of
    // 5, 10 and 20 seconds start at the first call of `reconsider` after each failed read, so the retries are at
    // seconds 6, 17 and 38.
    let mut reconsider_after = |seconds: i64| {
        let time = now().time().unwrap() + time::Duration::seconds(seconds);
        federation.time = Now(time.format(&time::format_description::well_known::Rfc3339).unwrap());
        federation.reconsider(0)
    };
    for seconds in [1, 5, 6, 7, 16, 17, 18, 37] {
        assert_eq!(reconsider_after(seconds), [], "{seconds}");
    }
    let sent = reconsider_after(38);
    let [FromNode::JobReply(JobReply { answer: JobDecision::Refused { code, text, .. }, .. })] =
        &sent[..]
    else {
        panic!("{sent:?}")
    };
    assert_eq!(
        (*code, text.as_str()),
        (RefusalCode::SchemaMismatch, "the dataset cannot be read now")
    );
}

#[test]
fn briefly_unreadable_dataset_does_not_cause_a_refusal() {
    let mut federation = Federation::new(JOB);
    let original_version = federation.versions[0].lock().unwrap().clone();
    *federation.versions[0].lock().unwrap() = Err("/srv/d.csv: no such file".into());
    assert_ne!(federation.answer(0), JobDecision::Accepted);
    assert_eq!(federation.reconsider(0), []);
    *federation.versions[0].lock().unwrap() = original_version;
    // Advance the clock by 10 seconds, past the first retry delay of 5 seconds.
    federation.time = Now("2026-01-01T00:00:10Z".into());
    let sent = federation.reconsider(0);
    let is_accepted = |reply: &JobReply| reply.answer == JobDecision::Accepted;
    assert!(matches!(&sent[..], [FromNode::JobReply(reply)] if is_accepted(reply)), "{sent:?}");
}

/// The file is replaced during each of the first `changes` reads, which see a partially written file without the job's
/// columns. The node reads at most twice, and then defers the job.
#[test]
fn file_replaced_during_reading_is_not_a_schema_mismatch() {
    for (changes, expected) in [(1, None), (2, Some(RefusalCode::NotApproved))] {
        let mut federation = Federation::new(JOB);
        let mut setup = federation.setup(0);
        let source = setup.datasets.remove("d").unwrap();
        let (load, version, remaining_changes) =
            (source.load, federation.versions[0].clone(), Mutex::new(changes));
        let load = std::sync::Arc::new(move |preparation: &crate::engine::Preparation| {
            let mut remaining_changes = remaining_changes.lock().unwrap();
            if *remaining_changes > 0 {
                *remaining_changes -= 1;
                *version.lock().unwrap() = Ok(format!("new {remaining_changes}"));
                return Err(DatasetProblem::SchemaMismatch("the header has no column x".into()));
            }
            load(preparation)
        });
        setup.datasets.insert("d".into(), DatasetSource { load, ..source });
        let ledger = BudgetLedger::replay(&federation.ledger_entries(0)).unwrap();
        federation.engines[0] = Engine::new(setup, ledger);
        let code = match federation.answer(0) {
            JobDecision::Accepted => None,
            JobDecision::Refused { code, .. } => Some(code),
        };
        assert_eq!(code, expected, "{changes}");
    }
}

/// The evidence of a job that is marked as a simulation could be forged, because it needs no agency's signature.
#[test]
fn job_marked_as_simulated_is_refused() {
    let mut federation = Federation::new(JOB);
    federation.change(|manifest| manifest.nonce = simulated_nonce(&[7; 32]));
    let JobDecision::Refused { code, text, .. } = federation.answer(0) else { panic!("accepted") };
    assert_eq!(code, RefusalCode::BadManifest);
    assert!(text.to_string().contains("is marked as a simulation"), "{text}");
}

/// Column names are case-insensitive, so the person column `X` is the same column as the feature `x`.
#[test]
fn person_column_cannot_be_a_feature() {
    let person_column_setting = |column: &str| format!("[data]\nperson_column = \"{column}\"\n");
    let answer_with_person_column = |column: &str| {
        let job = job_without_noise().replace("[data]\n", &person_column_setting(column));
        Federation::with_tables(&job, vec!["x,y,who\n1,0,a\n2,1,b\n".to_owned(); 5]).answer(0)
    };
    assert_eq!(answer_with_person_column("who"), JobDecision::Accepted);
    let JobDecision::Refused { code, text, .. } = answer_with_person_column("X") else {
        panic!("accepted")
    };
    assert_eq!(code, RefusalCode::BadManifest);
    assert!(text.to_string().contains("X identifies persons"), "{text}");
}

#[test]
fn trainer_error_text_is_not_sent_to_the_aggregator() {
    let mut federation = Federation::new(JOB);
    let mut setup = federation.setup(0);
    setup.trainers = std::sync::Arc::new(|_, _| {
        Err(crate::engine::MakeTrainerError::Factory("libtorch at /secret/place".into()))
    });
    federation.engines[0] =
        Engine::new(setup, BudgetLedger::replay(&federation.ledger_entries(0)).unwrap());
    let JobDecision::Refused { code, text, .. } = federation.answer(0) else { panic!("accepted") };
    assert_eq!(code, RefusalCode::Unsupported);
    assert!(!text.to_string().contains("secret"), "{text}");
}

#[test]
fn failed_trial_is_refused_with_a_remedy_before_the_dataset_is_opened() {
    let mut federation = Federation::new(JOB);
    let mut setup = federation.setup(0);
    let failure = crate::engine::MakeTrainerError::Trial("a secret GPU is full".into());
    setup.trainers = std::sync::Arc::new(move |_, _| Err(failure.clone()));
    for source in setup.datasets.values_mut() {
        source.load = std::sync::Arc::new(|_| panic!("the dataset was opened"));
    }
    federation.engines[0] =
        Engine::new(setup, BudgetLedger::replay(&federation.ledger_entries(0)).unwrap());
    let JobDecision::Refused { text, .. } = federation.answer(0) else { panic!("accepted") };
    let text = text.to_string();
    assert!(text.contains("shorter context") && !text.contains("secret"), "{text}");
}

#[test]
fn oversized_model_is_refused_before_the_dataset_is_opened() {
    let mut federation = Federation::new(JOB);
    let mut setup = federation.setup(0);
    setup.policy.max_parameters = 1;
    for source in setup.datasets.values_mut() {
        source.load = std::sync::Arc::new(|_| panic!("the dataset was opened"));
    }
    federation.engines[0] =
        Engine::new(setup, BudgetLedger::replay(&federation.ledger_entries(0)).unwrap());
    assert_eq!(refusal_code_of(federation.answer(0)), RefusalCode::PolicyOperation);
}

#[test]
fn acceptance_is_persisted_once_despite_repeated_offers() {
    let mut federation = Federation::new(JOB);
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    let before = federation.engines[0].ledger().status("d").unwrap();
    assert!(before.committed > 0.0);
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    // The first persisted change is the fixture's registration of the dataset's budget.
    let [_, accepted] = federation.persisted[0].as_slice() else {
        panic!("expected exactly one persisted acceptance")
    };
    assert!(matches!(accepted, StateChange::Accepted { entry: Some(_), .. }));
    assert_eq!(federation.engines[0].ledger().status("d").unwrap(), before);
}

#[test]
fn a_reservation_that_is_open_already_is_not_made_twice() {
    let mut federation = Federation::new(JOB);
    let setup = federation.setup(0);
    let mut ledger = BudgetLedger::replay(&federation.ledger_entries(0)).unwrap();
    let privacy = federation.job.plan().privacy.as_ref().unwrap();
    let cost = JobCost::from_privacy(privacy, ProtectedUnit::Record, 0).unwrap();
    let job = federation.job.hash().to_string();
    ledger.reserve("d", &job, &cost, &now().0, &setup.identity).unwrap().unwrap();
    let before = ledger.status("d").unwrap();
    federation.engines[0] = Engine::new(setup, ledger);
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    assert_eq!(federation.engines[0].ledger().status("d").unwrap(), before);
    assert!(matches!(federation.persisted[0][1], StateChange::Accepted { entry: None, .. }));
}

#[test]
fn job_with_a_weaker_privacy_unit_than_the_budget_is_refused_with_the_reason() {
    let mut federation = Federation::new(JOB);
    let setup = federation.setup(0);
    let mut ledger = BudgetLedger::replay(&[]).unwrap();
    let limit = BudgetLimit::new(20.0, 1e-6).unwrap().for_unit(ProtectedUnit::Person);
    ledger.register("d", limit, &now().0, &setup.identity).unwrap();
    federation.engines[0] = Engine::new(setup, ledger);
    let JobDecision::Refused { code, text, .. } = federation.answer(0) else { panic!("accepted") };
    assert_eq!(code, RefusalCode::PolicyMode);
    assert_eq!(
        text.to_string(),
        "the job's privacy unit is the record, but the dataset's is the person"
    );
    let note = &federation.notes[0];
    assert!(note.contains("the budget's privacy unit is the person"), "{note}");
}

#[test]
fn budget_refusal_keeps_amounts_and_advice_in_the_local_log() {
    let mut federation = Federation::new(JOB);
    let setup = federation.setup(0);
    let mut ledger = BudgetLedger::replay(&[]).unwrap();
    let limit = BudgetLimit::new(2.0, 1e-6).unwrap();
    ledger.register("d", limit, &now().0, &setup.identity).unwrap();
    federation.engines[0] = Engine::new(setup, ledger);
    let JobDecision::Refused { code, text, .. } = federation.answer(0) else { panic!("accepted") };
    assert_eq!(code, RefusalCode::BudgetSpent);
    assert!(!text.to_string().contains(char::is_numeric), "{text}");
    let note = &federation.notes[0];
    for phrase in ["of the budget (epsilon 2 at", "100 % is left", "fit"] {
        assert!(note.contains(phrase), "{note}");
    }
    assert_eq!(federation.engines[0].ledger().status("d").unwrap().committed, 0.0);
}

#[test]
fn a_job_that_ended_is_refused_also_after_a_restart() {
    for job in [JOB.to_owned(), job_without_noise()] {
        let mut federation = Federation::new(&job);
        assert_eq!(federation.answer(0), JobDecision::Accepted);
        let end = job_end_frame(&federation);
        federation.deliver_frame(0, end);
        let last = federation.persisted[0].last();
        assert!(matches!(last, Some(StateChange::Ended { entry: Some(_), .. })), "{last:?}");
        for _ in 0..2 {
            let JobDecision::Refused { code, text, .. } = federation.answer(0) else {
                panic!("accepted again")
            };
            assert_eq!(code, RefusalCode::Unsupported);
            assert_eq!(text.to_string(), "this job has ended here before");
            federation.restart(0);
        }
    }
}

/// An aggregator must not be able to choose the weaker guarantees of an earlier release.
#[test]
fn job_of_an_earlier_release_is_refused_until_the_aggregator_is_upgraded() {
    let mut training = Federation::new(JOB);
    training.change(|manifest| manifest.version = 18);
    let query = Federation::new(&QUERY_JOB.replace("version14", "version13"));
    for (mut federation, cause) in
        [(training, "manifest version 18"), (query, "statistical methods")]
    {
        let JobDecision::Refused { code, text, .. } = federation.answer(0) else {
            panic!("accepted")
        };
        assert_eq!(code, RefusalCode::BadManifest);
        for expected in [cause, "must upgrade the aggregator to release"] {
            assert!(text.as_str().contains(expected), "{text}");
        }
        assert_eq!(federation.ledger_entries(0).len(), 1, "nothing may be reserved");
    }
}

#[test]
fn unresumable_job_is_refused_and_blocks_training_until_it_ends() {
    let mut federation = Federation::new(JOB);
    let stored = StoredJob {
        manifest: federation.job.text().to_owned(),
        // These bytes are not valid key epoch state, so the job cannot be resumed.
        epoch: Some(vec![1, 2, 3]),
        start: None,
        state: None,
        answered: None,
        client_state: None,
    };
    federation.engines[0].resume(&stored).unwrap_err();
    assert!(federation.engines[0].job().is_none());
    let FromNode::Hello(hello) = federation.engines[0].hello("0") else { panic!("no hello") };
    assert_eq!(
        hello.waiting_jobs,
        [federation.job.hash().0],
        "the hello must list the job, which may have ended meanwhile"
    );
    assert_eq!(refusal_code_of(federation.answer(0)), RefusalCode::Busy);
    // The unresumable job blocks other training jobs until it ends.
    let end = job_end_frame(&federation);
    federation.change(|manifest| manifest.nonce = "01".into());
    assert_eq!(refusal_code_of(federation.answer(0)), RefusalCode::Busy);
    federation.deliver_frame(0, end);
    assert!(matches!(federation.persisted[0].last(), Some(StateChange::Ended { .. })));
    assert_eq!(federation.answer(0), JobDecision::Accepted);
}
