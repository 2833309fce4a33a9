//! Tests that a job continues on a changed table, and that a job of a released manifest version is held instead.

use tributary_job::JobSpec;
use tributary_secagg::EpochFacts;
use tributary_wire::session::{FromNode, JobDecision, JobReply, RefusalCode};

use super::consent::{ConsentFixture, refusal_code_of};
use super::stopping::CertifiedProgress;
use crate::budget_ledger::{BudgetEntry, BudgetLedger, ChargeEntry};
use crate::engine::Engine;
use crate::engine::admission::deferral::Deferral;
use crate::fixtures::queries::{SHOWN_COLUMNS, card_with};
use crate::fixtures::{Federation, JOB, TABLE, identity, stored_jobs};

/// A job with a round of statistics, three of training and one of evaluation.
fn job_with_evaluation() -> String {
    format!("{JOB}\n[evaluation]\nholdout = 0.5\n")
}

/// A federation in the middle of a job.
struct Run {
    federation: Federation,
    facts: EpochFacts,
    progress: CertifiedProgress,
}

impl Run {
    fn after_rounds(mut federation: Federation, rounds: u32) -> Self {
        let facts = federation.agree_keys(1);
        let progress = CertifiedProgress::initial(&federation);
        let mut run = Self { federation, facts, progress };
        run.advance_to(rounds);
        run
    }

    fn advance_to(&mut self, rounds: u32) {
        let is_reached = |certified: &CertifiedProgress| certified.state.completed == rounds;
        self.progress.run_until(&mut self.federation, &self.facts, is_reached);
    }

    /// Restarts agency 0 with another table, and returns whether it continues. The original version is `v1`.
    fn continues_with(&mut self, version: &str, table: &str) -> bool {
        self.federation.change_table(0, table);
        self.set_version(Ok(version));
        self.federation.restart(0);
        let answer = self.federation.answer(0);
        let held = Deferral::table_changed(String::new()).to_job_decision();
        assert!(answer == JobDecision::Accepted || answer == held, "{answer:?}");
        answer == JobDecision::Accepted
    }

    fn set_version(&self, version: Result<&str, &str>) {
        let version = version.map(str::to_owned).map_err(str::to_owned);
        *self.federation.versions[0].lock().unwrap() = version;
    }

    fn finish(&mut self) {
        self.advance_to(u32::MAX);
        assert_eq!(self.charges().len() as u32, self.federation.job.plan().rounds);
    }

    fn charges(&self) -> Vec<ChargeEntry> {
        let entries = self.federation.ledger_entries(0).into_iter();
        let charges =
            entries.filter_map(|entry| match serde_json::from_value(entry.body).unwrap() {
                BudgetEntry::Charged { charge, .. } => Some(charge),
                _ => None,
            });
        charges.collect()
    }

    fn reconsider(&mut self) -> JobDecision {
        match &self.federation.reconsider(0)[..] {
            [FromNode::JobReply(JobReply { answer, .. })] => answer.clone(),
            other => panic!("{other:?}"),
        }
    }
}

fn after_rounds(rounds: u32) -> Run {
    Run::after_rounds(Federation::new(&job_with_evaluation()).accepted(), rounds)
}

/// Runs a job of an earlier manifest version.
fn released(job: &str, version: u32, has_databases: bool, rounds: u32) -> Run {
    let mut federation = Federation::with_manifest_version(job, vec![TABLE.to_owned(); 5], version);
    federation.has_databases = has_databases;
    federation.restart(0);
    Run::after_rounds(federation.accepted(), rounds)
}

/// Each agency holds 2,000 equal records, about half of which are held out. The noise in the total is far smaller.
#[test]
fn the_records_of_a_changed_table_are_in_the_evaluation() {
    let job = format!("{}noise_multiplier = 4.0\nevery = 1\n", job_with_evaluation());
    let table = |rows| format!("x,y\n{}", "1,0\n".repeat(rows));
    let evaluated_records = |version: &str, rows| {
        let newest = tributary_job::version::MANIFEST_VERSION;
        let federation =
            Federation::with_declared_records(2000, &job, vec![table(2000); 5], newest);
        let mut run = Run::after_rounds(federation.accepted(), 3);
        assert!(run.continues_with(version, &table(rows)));
        run.finish();
        assert!(run.charges().iter().all(|charge| charge.table.is_empty()));
        // All records fall into one bin of the histograms, which precede the loss.
        let (_, bins) = run.progress.last_sum.split_last().unwrap();
        *bins.iter().max().unwrap() as f64
    };
    let share = evaluated_records("v2", 1000) / evaluated_records("v1", 2000);
    assert!((share - 0.9).abs() < 0.02, "{share}");
}

#[test]
fn job_of_a_released_manifest_is_held_until_its_file_is_back() {
    let mut run = released(&job_with_evaluation(), 15, false, 2);
    assert!(run.continues_with("v1", TABLE));
    assert!(!run.continues_with("v2", &format!("{TABLE}4,1\n")));
    run.progress.run_round(&mut run.federation, &run.facts, 0, true);
    assert_eq!(run.charges().len(), 2);

    let mut run = released(&job_with_evaluation(), 15, false, 2);
    assert!(!run.continues_with("v2", TABLE));
    run.set_version(Ok("v1"));
    assert_eq!(run.reconsider(), JobDecision::Accepted);
    run.finish();
}

#[test]
fn job_with_a_key_ends_with_the_confirmation_under_which_it_was_charged() {
    let confirm = |engine: &mut Engine, confirmation: &str| {
        let mut card = card_with(SHOWN_COLUMNS);
        (card.key, card.key_confirmation) = (Some("id".into()), confirmation.into());
        engine.set_cards([("d".to_owned(), card.to_canonical().unwrap())].into());
    };
    let job = job_with_evaluation().replace("[data]", "[data]\nkey_column = \"id\"");
    let mut federation = Federation::with_tables(&job, vec!["id,x,y\na,1,0\n".to_owned(); 5]);
    federation.engines.iter_mut().for_each(|engine| confirm(engine, "first"));
    let Run { mut federation, .. } = Run::after_rounds(federation.accepted(), 2);
    federation.restart(0);
    confirm(&mut federation.engines[0], "first");
    assert_eq!(federation.answer(0), JobDecision::Accepted);
    for (current, earlier, is_accepted) in
        [("other", "old", false), ("new", "", true), ("", "old", true)]
    {
        let source = federation.engines[0].setup.datasets.get_mut("d").unwrap();
        source.split_origin = std::sync::Arc::new(move |key| {
            assert_eq!(key, "id");
            crate::engine::SplitOrigin { current: current.into(), equivalent: vec![earlier.into()] }
        });
        assert_eq!(federation.answer(0) == JobDecision::Accepted, is_accepted);
    }
    confirm(&mut federation.engines[0], "second");
    assert_eq!(refusal_code_of(&federation.answer(0)), RefusalCode::Unsupported);
    // A continuation is compared with the same charges.
    let charged = federation.engines[0].ledger().tables_of_plan(&federation.job.hash().to_string());
    assert_eq!(Vec::from_iter(charged.iter().map(|(_, named)| *named)), ["first:"; 2]);
}

#[test]
fn any_rereading_of_a_database_holds_a_job_of_a_released_manifest() {
    released(&job_with_evaluation(), 15, true, 2).finish();
    assert!(!released(&job_with_evaluation(), 15, true, 2).continues_with("v1", TABLE));
}

/// The statistics round uses all records, and the two parts are charged separately only from manifest version 12.
#[test]
fn table_may_change_while_the_cost_does_not_rely_on_the_split() {
    let evaluated = job_with_evaluation();
    for (job, version, rounds) in [(JOB, 12, 2), (&*evaluated, 11, 2), (&*evaluated, 15, 1)] {
        let mut run = released(job, version, true, rounds);
        assert!(run.continues_with("v2", &format!("{TABLE}4,1\n")), "{version}");
        run.finish();
    }
}

#[test]
fn running_node_starts_no_round_on_an_outdated_table() {
    let mut run = after_rounds(2);
    run.set_version(Err("the drive is not mounted"));
    assert_eq!(refusal_code_of(&run.reconsider()), RefusalCode::NotApproved);
    run.set_version(Ok("v1"));
    assert_eq!(run.reconsider(), JobDecision::Accepted);
    run.set_version(Ok("v2"));
    assert_eq!(run.federation.reconsider(0), []);
    assert_eq!(run.federation.engines[0].job().unwrap().dataset_version.content, "v2");
    run.finish();
}

#[test]
fn approval_of_the_changed_table_continues_the_job() {
    let approval_expiry = "2026-01-31T00:00:00Z";
    let mut fixture = ConsentFixture::new();
    let spec = JobSpec::from_toml(&job_with_evaluation()).unwrap();
    fixture.federation.change(|manifest| manifest.spec = spec);
    fixture.approve(approval_expiry);
    fixture.assert_all_accept();
    let facts = fixture.federation.agree_keys(1);
    let mut progress = CertifiedProgress::initial(&fixture.federation);
    progress.run_until(&mut fixture.federation, &facts, |done| done.state.completed == 2);
    *fixture.federation.versions[0].lock().unwrap() = Ok("v2".into());
    assert_eq!(fixture.federation.reconsider(0).len(), 1);
    fixture.approve_version("v2", approval_expiry);
    let mut run = Run { federation: fixture.federation, facts, progress };
    assert_eq!(run.reconsider(), JobDecision::Accepted);
    run.finish();
}

/// Release 0.5.0 stored the table's fingerprint beside the job, and named no table in a charge.
#[test]
fn job_of_an_earlier_release_continues_only_on_its_pinned_table() {
    let run = released(&job_with_evaluation(), 14, false, 2);
    let federation = &run.federation;
    let mut ledger = BudgetLedger::replay(&federation.ledger_entries(0)[..2]).unwrap();
    let job = federation.engines[0].job().unwrap();
    for charge in run.charges() {
        let curve = &job.cost.as_ref().unwrap().releases[&charge.kind].curve;
        let unnamed = ChargeEntry { table: String::new(), ..charge };
        ledger.charge("d", unnamed, Some(curve), &federation.time.0, &identity(1)).unwrap();
    }
    let data = crate::fixtures::groups::data(federation, 0);
    let pin = |version: &str| {
        let parts = [version.as_bytes(), &data.split_keys_hash()];
        Some(tributary_secagg::hash("tributary/held-out/v1", &parts).to_string())
    };
    for (held_out, expected) in [(pin("v1"), true), (pin("v0"), false), (None, false)] {
        let mut stored = stored_jobs(&federation.persisted[0]).remove(0);
        stored.held_out = held_out;
        let mut engine = Engine::new(federation.setup(0), BudgetLedger::replay(&[]).unwrap());
        engine.resume(&stored).unwrap();
        assert_eq!(engine.job().unwrap().check_table(&ledger).is_ok(), expected);
    }
}
