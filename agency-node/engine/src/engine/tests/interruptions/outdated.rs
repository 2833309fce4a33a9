//! Tests that a stored job of an earlier release ends when the node is upgraded.

use tributary_job::{Job, Operation};

use crate::budget_ledger::{BudgetLedger, ChargeEntry};
use crate::engine::{Engine, Output, StateChange, StoredJob, job_cost};
use crate::fixtures::{Federation, JOB, certified, charge, identity, now};

/// Returns a job of manifest version 17 with its form in the node's database.
fn job_of_version_17(federation: &mut Federation) -> (Job, StoredJob) {
    let store = |job: &Job| StoredJob {
        manifest: job.text().to_owned(),
        epoch: None,
        start: None,
        state: None,
        answered: None,
        client_state: None,
    };
    assert!(!store(&federation.job).is_outdated());
    federation.change(|manifest| manifest.version = 17);
    let stored = store(&federation.job);
    assert!(stored.is_outdated());
    (federation.job.clone(), stored)
}

/// Ends an outdated job, and returns the change to persist.
fn end(engine: &mut Engine, stored: &StoredJob) -> StateChange {
    let changes =
        engine.end_outdated(&now(), stored).into_iter().filter_map(|output| match output {
            Output::Persist(change) => Some(change),
            _ => None,
        });
    let [change] = Vec::from_iter(changes).try_into().unwrap();
    change
}

#[test]
fn outdated_job_releases_its_reservation_and_keeps_its_charges() {
    let mut federation = Federation::new(JOB);
    let (job, stored) = job_of_version_17(&mut federation);
    let (hash, cost) = (job.hash().to_string(), job_cost(&job).unwrap().unwrap());
    let (mut entries, at, key) = (federation.ledger_entries(0), now().0, identity(1));
    let mut ledger = BudgetLedger::replay(&entries).unwrap();
    entries.extend(ledger.reserve("d", &hash, &cost, &at, &key).unwrap());
    for (round, kind) in [(0, Operation::Statistics), (1, Operation::Training)] {
        let (charge, curve) =
            (ChargeEntry { kind, ..charge(&hash, round) }, &cost.releases[&kind].curve);
        entries.push(ledger.charge("d", charge, Some(curve), &at, &key).unwrap());
    }
    let account = ledger.account("d").unwrap();
    let charged = account.charged().rdp;
    assert!(charged > 0.0 && account.open.len() == 1);

    let mut engine = Engine::new(federation.setup(0), ledger);
    let StateChange::Ended { entry, job, outcome, keeps_tensors } = end(&mut engine, &stored)
    else {
        panic!("the job has not ended")
    };
    assert!(job == hash && outcome.contains("was upgraded") && !keeps_tensors, "{outcome}");
    entries.extend(entry);
    for ledger in [engine.ledger(), &BudgetLedger::replay(&entries).unwrap()] {
        let account = ledger.account("d").unwrap();
        assert_eq!((account.open.len(), account.charged().rdp), (0, charged));
    }

    // The job no longer occupies the node's only slot.
    let mut next = Federation::new(JOB);
    next.engines[0] = engine;
    next.accepted();
}

#[test]
fn outdated_job_keeps_its_personal_tensors() {
    let mut federation = Federation::new(&certified::personal_job());
    let (_, stored) = job_of_version_17(&mut federation);
    let change = end(&mut federation.engines[0], &stored);
    assert!(matches!(change, StateChange::Ended { keeps_tensors: true, .. }), "{change:?}");
}
