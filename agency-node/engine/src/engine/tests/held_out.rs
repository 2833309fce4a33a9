//! Tests that a job continues on a changed table.

use tributary_job::JobSpec;
use tributary_secagg::EpochFacts;
use tributary_wire::session::{FromNode, JobDecision, JobReply, RefusalCode};

use super::consent::{ConsentFixture, refusal_code_of};
use super::stopping::CertifiedProgress;
use crate::budget_ledger::{BudgetEntry, ChargeEntry};
use crate::engine::Engine;
use crate::fixtures::queries::{SHOWN_COLUMNS, card_with};
use crate::fixtures::{Federation, JOB, TABLE};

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

    /// Restarts agency 0 with another table, and asserts that it continues. The original version is `v1`.
    fn continue_with(&mut self, version: &str, table: &str) {
        self.federation.change_table(0, table);
        self.set_version(Ok(version));
        self.federation.restart(0);
        assert_eq!(self.federation.answer(0), JobDecision::Accepted);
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

/// Each agency holds 2,000 equal records, about half of which are held out. The noise in the total is far smaller.
#[test]
fn the_records_of_a_changed_table_are_in_the_evaluation() {
    let job = format!("{}noise_multiplier = 4.0\nevery = 1\n", job_with_evaluation());
    let table = |rows| format!("x,y\n{}", "1,0\n".repeat(rows));
    let evaluated_records = |version: &str, rows| {
        let federation = Federation::with_declared_records(2000, &job, vec![table(2000); 5]);
        let mut run = Run::after_rounds(federation.accepted(), 3);
        run.continue_with(version, &table(rows));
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
fn job_continues_on_a_changed_database() {
    for job in [JOB, &job_with_evaluation()] {
        let mut federation = Federation::new(job);
        federation.has_databases = true;
        federation.restart(0);
        let mut run = Run::after_rounds(federation.accepted(), 2);
        run.continue_with("v2", &format!("{TABLE}4,1\n"));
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
