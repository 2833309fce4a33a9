//! Tests that a job reads, pays for and signs the periods that the data steward had opened when it was accepted.

use std::sync::{Arc, Mutex};

use tributary_job::period::list;
use tributary_wire::session::{JobDecision, RefusalCode};

use super::sources::offer;
use crate::budget_ledger::BudgetLedger;
use crate::engine::{DatasetSource, Engine, StateChange};
use crate::fixtures::queries::QUERY_JOB;
use crate::fixtures::{
    Federation, JOB, date_rule, identity, job_without_noise, now, periods, stored_jobs,
};

/// The periods of each reading of the table.
type Readings = Arc<Mutex<Vec<String>>>;

/// Opens periods at the first agency, and restarts it without its jobs.
fn open(federation: &mut Federation, opened: &str, readings: &Readings) {
    let (at, key) = (now().0, identity(1));
    let mut ledger = BudgetLedger::replay(&federation.ledger_entries(0)).unwrap();
    let mut entries =
        vec![ledger.declare_date("d", date_rule("entered"), "ada", &at, &key).unwrap()];
    entries.extend(
        periods(opened)
            .into_iter()
            .map(|period| ledger.open_period("d", period, &at, &key).unwrap()),
    );
    federation.persisted[0].extend(entries.into_iter().map(StateChange::Ledger));
    let mut setup = federation.setup(0);
    let source = setup.datasets.remove("d").unwrap();
    let (load, compute_sums, loads, sums) =
        (source.load, source.compute_sums, readings.clone(), readings.clone());
    let source = DatasetSource {
        load: Arc::new(move |preparation| {
            loads.lock().unwrap().push(list(&preparation.periods.as_ref().unwrap().periods));
            load(preparation)
        }),
        compute_sums: Arc::new(move |spec, hidden, grid, rng, filter| {
            sums.lock().unwrap().push(list(&filter.unwrap().periods));
            compute_sums(spec, hidden, grid, rng, filter)
        }),
        ..source
    };
    setup.datasets.insert("d".into(), source);
    federation.engines[0] = Engine::new(setup, ledger);
}

#[test]
fn periods_are_fixed_at_acceptance() {
    let exact = job_without_noise();
    for job in [JOB, QUERY_JOB, exact.as_str()] {
        let (mut federation, readings) = (Federation::new(job), Readings::default());
        let signed = periods("2024");
        open(&mut federation, "2024", &readings);
        assert_eq!(offer(&mut federation, 0).periods(), signed);

        // A restart, followed by a refresh, which a query ignores.
        open(&mut federation, "2025", &readings);
        federation.engines[0].resume(&stored_jobs(&federation.persisted[0])[0]).unwrap();
        *federation.versions[0].lock().unwrap() = Ok("refreshed".into());
        federation.reconsider(0);

        // A restore, after which only the ledger knows the job.
        open(&mut federation, "2026", &readings);
        assert_eq!(offer(&mut federation, 0).periods(), signed);
        assert_eq!(*readings.lock().unwrap(), vec!["2024"; if job == QUERY_JOB { 3 } else { 4 }]);
        let accounts = federation.engines[0].ledger().period_accounts("d");
        let jobs: Vec<_> = accounts.iter().map(|(_, account)| account.open.len()).collect();
        assert_eq!(jobs, [1, 0, 0]);
    }
}

#[test]
fn a_refusal_names_the_periods_that_would_work_before_any_row_is_read() {
    let (mut federation, readings) = (Federation::new(JOB), Readings::default());
    let mut ledger = BudgetLedger::replay(&federation.ledger_entries(0)).unwrap();
    let lost = ledger.head().clone();
    let spent = ledger.write_off(&lost, "2024-06-01T00:00:00Z", &identity(1)).unwrap();
    federation.persisted[0].push(StateChange::Ledger(spent));
    for (opened, named, expected_code, expected_text) in [
        ("..2024", "", RefusalCode::BudgetSpent, "no open period has enough budget"),
        ("2025", "2026", RefusalCode::Unsupported, "which are: ..2024,2025"),
        ("2026", "", RefusalCode::BudgetSpent, "fits with --periods 2025..2026"),
    ] {
        open(&mut federation, opened, &readings);
        federation.change(|manifest| manifest.spec.periods = periods(named));
        let JobDecision::Refused { code, text, .. } = federation.answer(0) else {
            panic!("accepted")
        };
        assert!(code == expected_code && text.as_str().contains(expected_text), "{code}: {text}");
    }
    federation.change(|manifest| manifest.spec.periods = periods("2025..2026"));
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    assert_eq!(*readings.lock().unwrap(), ["2025,2026"]);
}
