//! Tests of reloading a dataset that changes during a job, including temporary read failures.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

use tributary_data::Dataset;
use tributary_secagg::NodeSet;
use tributary_wire::session::{FromNode, JobDecision, RefusalCode, RefusalDetail};

use super::{ConsentFixture, only_answer, refusal_code_of, time_at};
use crate::audit::Event;
use crate::budget_ledger::BudgetLedger;
use crate::engine::{DatasetProblem, DatasetSource, Engine, StateChange};
use crate::fixtures::{Federation, JOB, TABLE, stored_jobs};

#[test]
fn failed_reload_is_retried_with_backoff_until_the_job_resumes() {
    let (is_unavailable, load_attempts) =
        (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU32::new(0)));
    let mut fixture = ConsentFixture::new();
    let mut setup = fixture.federation.setup(0);
    setup.policy = fixture.policy();
    let source = setup.datasets.remove("d").unwrap();
    let (load, unavailable_flag, count) =
        (source.load, is_unavailable.clone(), load_attempts.clone());
    let load = Arc::new(move |preparation: &crate::engine::Preparation| {
        count.fetch_add(1, Ordering::Relaxed);
        if unavailable_flag.load(Ordering::Relaxed) {
            return Err(DatasetProblem::Unreadable("/mnt/d.csv: no such device".into()));
        }
        load(preparation)
    });
    setup.datasets.insert("d".into(), DatasetSource { load, ..source });
    let ledger = BudgetLedger::replay(&fixture.federation.ledger_entries(0)).unwrap();
    fixture.federation.engines[0] = Engine::new(setup, ledger);
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(fixture.answer(), JobDecision::Accepted);

    *fixture.federation.versions[0].lock().unwrap() = Ok("v2".into());
    assert_eq!(
        refusal_code_of(&only_answer(&fixture.federation.reconsider(0))),
        RefusalCode::NotApproved
    );
    is_unavailable.store(true, Ordering::Relaxed);
    fixture.approve_version("v2", "2026-01-31T00:00:00Z");
    let JobDecision::Refused { text, .. } = only_answer(&fixture.federation.reconsider(0)) else {
        panic!("the job continued with the old records")
    };
    assert_eq!(text.as_str(), "the dataset cannot be read now");
    let Some((0, Event::JobPaused { why, .. })) = fixture.federation.audits.last() else {
        panic!("the pause is not in the audit log")
    };
    assert!(why.contains("no such device. The node retries automatically"), "{why}");

    let mut reconsider_at = |time: &str| {
        fixture.federation.time = time_at(&format!("2026-01-01T{time}Z"));
        let sent = fixture.federation.reconsider(0);
        (sent, load_attempts.load(Ordering::Relaxed))
    };
    // The backoff starts at the first call of `reconsider` after the failed read, because the read may have taken
    // longer than the backoff. The delays are 1, 2 and 4 minutes. Each case gives the time of such a call and the total
    // number of load attempts up to and including that call.
    for (time, expected) in [
        ("00:10:00", 2),
        ("00:10:59", 2),
        ("00:11:00", 3),
        ("00:30:00", 3),
        ("00:31:59", 3),
        ("00:32:00", 4),
        ("00:40:00", 4),
    ] {
        assert_eq!(reconsider_at(time), (Vec::new(), expected), "{time}");
    }
    is_unavailable.store(false, Ordering::Relaxed);
    assert_eq!(reconsider_at("00:43:59"), (Vec::new(), 4));
    let (sent, load_attempts) = reconsider_at("00:44:00");
    assert_eq!((only_answer(&sent), load_attempts), (JobDecision::Accepted, 5));
}

/// The data steward's approval covers only the version of the dataset from before the replacement.
#[test]
fn dataset_replaced_during_loading_needs_a_new_approval() {
    let mut fixture = ConsentFixture::new();
    let mut setup = fixture.federation.setup(0);
    setup.policy = fixture.policy();
    let source = setup.datasets.remove("d").unwrap();
    let (load, version) = (source.load, fixture.federation.versions[0].clone());
    let load = Arc::new(move |preparation: &crate::engine::Preparation| {
        *version.lock().unwrap() = Ok("v2".into());
        load(preparation)
    });
    setup.datasets.insert("d".into(), DatasetSource { load, ..source });
    let ledger = BudgetLedger::replay(&fixture.federation.ledger_entries(0)).unwrap();
    fixture.federation.engines[0] = Engine::new(setup, ledger);
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
    let is_closed = |change: &StateChange| matches!(change, StateChange::RequestClosed { .. });
    assert!(
        !fixture.federation.persisted[0].iter().any(is_closed),
        "the steward's approval request must stay open for the new dataset version"
    );
    assert_eq!(fixture.federation.reconsider(0), []);
    fixture.approve_version("v2", "2026-01-31T00:00:00Z");
    assert_eq!(only_answer(&fixture.federation.reconsider(0)), JobDecision::Accepted);
}

/// A database whose rows a test controls.
#[derive(Default)]
struct Database {
    /// `None` while the server is down.
    rows: Mutex<Option<&'static str>>,
    /// The number of records of each load.
    loads: Mutex<Vec<usize>>,
}

/// Restarts agency 0 on a database that it rereads every hour.
fn restart_on_database(federation: &mut Federation, rows: Option<&'static str>) -> Arc<Database> {
    let database = Arc::new(Database { rows: Mutex::new(rows), ..Database::default() });
    let (mut setup, read, observed) = (federation.setup(0), database.clone(), database.clone());
    setup.reread_interval = std::time::Duration::from_secs(3600);
    setup.on_table_loaded =
        Arc::new(move |_, data| observed.loads.lock().unwrap().push(data.len()));
    let source = setup.datasets.get_mut("d").unwrap();
    source.is_database = true;
    source.load = Arc::new(move |preparation| {
        let spec = &preparation.data;
        let rows = read.rows.lock().unwrap().ok_or(DatasetProblem::Unreadable("down".into()))?;
        Ok(Dataset::read_tolerant(rows.as_bytes(), spec)?.0)
    });
    let mut engine =
        Engine::new(setup, BudgetLedger::replay(&federation.ledger_entries(0)).unwrap());
    engine.resume(&stored_jobs(&federation.persisted[0])[0]).unwrap();
    federation.engines[0] = engine;
    database
}

fn reconsider_at(federation: &mut Federation, time: &str) -> Vec<FromNode> {
    federation.time = time_at(&format!("2026-01-01T{time}Z"));
    federation.reconsider(0)
}

fn expect_unreadable(answer: &JobDecision) {
    let detail = Some(RefusalDetail::DatasetUnreadable);
    assert!(
        matches!(answer, JobDecision::Refused { code, detail: found, .. } if code.is_temporary() && *found == detail),
        "{answer:?}"
    );
}

fn expect_full_attempt(federation: &mut Federation) {
    let (facts, everybody) = (federation.agree_keys(1), NodeSet::full(5));
    assert_eq!(federation.attempt(0, &facts, everybody.clone()).survivors(), Some(&everybody));
}

#[test]
fn database_is_reread_on_schedule_and_the_frames_do_not_depend_on_its_rows() {
    let [same, shorter, empty] =
        [(TABLE, 4), ("x,y\n1,0\n", 1), ("x,y\n", 0)].map(|(rows, records)| {
            let mut federation = Federation::new(JOB).accepted();
            let database = restart_on_database(&mut federation, Some(TABLE));
            *database.rows.lock().unwrap() = Some(rows);
            let schedule = [
                ("00:00:00", 1),
                ("00:59:59", 1),
                ("01:00:00", 2),
                ("01:00:01", 2),
                ("02:00:01", 3),
            ];
            schedule.map(|(time, loads)| {
                let sent = reconsider_at(&mut federation, time);
                assert_eq!(
                    *database.loads.lock().unwrap(),
                    [4, records, records][..loads],
                    "{time}"
                );
                sent
            })
        });
    assert_eq!((&shorter, &empty), (&same, &same));
}

#[test]
fn job_with_held_out_records_rereads_its_database() {
    let mut federation = Federation::new(&format!("{JOB}\n[evaluation]\n")).accepted();
    let database = restart_on_database(&mut federation, Some(TABLE));
    reconsider_at(&mut federation, "00:00:00");
    reconsider_at(&mut federation, "09:00:00");
    assert_eq!(database.loads.lock().unwrap().len(), 2);
    // It also reads the database again when its settings are saved.
    federation.sources[0].lock().unwrap().stamp = 1;
    reconsider_at(&mut federation, "09:00:01");
    assert_eq!(database.loads.lock().unwrap().len(), 3);
}

#[test]
fn job_waits_for_a_database_that_is_down_at_a_restart_or_a_reread() {
    let mut federation = Federation::new(JOB).accepted();
    let database = restart_on_database(&mut federation, None);
    for hour in ["00", "02"] {
        *database.rows.lock().unwrap() = None;
        expect_unreadable(&only_answer(&reconsider_at(&mut federation, &format!("{hour}:00:00"))));
        *database.rows.lock().unwrap() = Some(TABLE);
        assert_eq!(reconsider_at(&mut federation, &format!("{hour}:01:00")), []);
        assert_eq!(federation.engines[0].blocked_jobs().len(), 1);
        assert_eq!(
            only_answer(&reconsider_at(&mut federation, &format!("{hour}:02:00"))),
            JobDecision::Accepted
        );
        assert_eq!(reconsider_at(&mut federation, &format!("{hour}:03:00")), []);
        assert!(federation.engines[0].blocked_jobs().is_empty());
    }
    expect_full_attempt(&mut federation);
}

#[test]
fn table_that_is_mounted_after_a_restart_resumes_the_job_at_once() {
    let mut federation = Federation::new(JOB).accepted();
    *federation.versions[0].lock().unwrap() = Err("not mounted".into());
    federation.restart(0);
    expect_unreadable(&federation.answer(0));
    assert_eq!(federation.reconsider(0), []);
    *federation.versions[0].lock().unwrap() = Ok("v1".into());
    assert_eq!(only_answer(&federation.reconsider(0)), JobDecision::Accepted);
    expect_full_attempt(&mut federation);
}

#[test]
fn table_that_changes_just_before_a_round_costs_no_attempt() {
    let mut federation = Federation::new(JOB).accepted();
    *federation.versions[0].lock().unwrap() = Ok("v2".into());
    expect_full_attempt(&mut federation);
    assert_eq!(federation.engines[0].job().unwrap().dataset_version.content, "v2");
}

#[test]
fn rewrite_with_the_same_contents_keeps_an_approval_of_one_version() {
    let mut fixture = ConsentFixture::new();
    fixture.approve("2026-01-31T00:00:00Z");
    fixture.assert_all_accept();
    let events = fixture.federation.audits.len();
    fixture.federation.sources[0].lock().unwrap().stamp = 1;
    assert_eq!(fixture.federation.reconsider(0), []);
    assert_eq!(fixture.federation.engines[0].job().unwrap().dataset_version.stamp, 1);
    assert_eq!(fixture.federation.audits.len(), events);
    expect_full_attempt(&mut fixture.federation);
}
