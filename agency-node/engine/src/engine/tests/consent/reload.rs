//! Tests of reloading a dataset that changes during a job, including temporary read failures.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use tributary_job::spec::DataSpec;
use tributary_wire::session::{JobDecision, RefusalCode};

use super::{ConsentFixture, only_answer, refusal_code_of, time_at};
use crate::audit::Event;
use crate::budget_ledger::BudgetLedger;
use crate::engine::{DatasetProblem, DatasetSource, Engine, StateChange};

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
    let load = Box::new(move |spec: &DataSpec| {
        count.fetch_add(1, Ordering::Relaxed);
        if unavailable_flag.load(Ordering::Relaxed) {
            return Err(DatasetProblem::Unreadable("/mnt/d.csv: no such device".into()));
        }
        load(spec)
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
    let load = Box::new(move |spec: &DataSpec| {
        *version.lock().unwrap() = Ok("v2".into());
        load(spec)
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
