//! Tests that a job continues on a changed table, and that no record is then both trained on and evaluated.

use tributary_job::source::{SignedSource, Withheld};
use tributary_job::{JobSpec, Operation};
use tributary_secagg::EpochFacts;
use tributary_wire::session::{FromNode, JobDecision, JobReply, RefusalCode};

use super::consent::{ConsentFixture, refusal_code_of};
use super::stopping::CertifiedProgress;
use crate::audit::Event;
use crate::budget_ledger::{BudgetEntry, BudgetLedger, ChargeEntry};
use crate::engine::Engine;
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

    /// Restarts agency 0 with another table. The original version is `v1`.
    fn restart_with(&mut self, version: &str, table: &str) {
        self.federation.change_table(0, table);
        self.set_version(Ok(version));
        self.federation.restart(0);
        assert_eq!(self.federation.answer(0), JobDecision::Accepted);
    }

    fn set_version(&self, version: Result<&str, &str>) {
        let version = version.map(str::to_owned).map_err(str::to_owned);
        *self.federation.versions[0].lock().unwrap() = version;
    }

    /// Finishes the job, and returns the rounds in which agency 0 read no record.
    fn finish(&mut self) -> Vec<(u32, Operation)> {
        self.advance_to(u32::MAX);
        let withheld = self.charges().into_iter().filter(|charge| charge.table == "none");
        withheld.map(|charge| (charge.round, charge.kind)).collect()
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

    fn warnings(&self) -> Vec<String> {
        let resumed = self.federation.audits.iter().filter_map(|(_, event)| match event {
            Event::JobResumed { source, .. } => source.clone(),
            _ => None,
        });
        let sources: Vec<SignedSource> = resumed.collect();
        Withheld::warnings(&self.federation.job, self.progress.state.completed, &sources)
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

const FINAL_EVALUATION: [(u32, Operation); 1] = [(4, Operation::Evaluation)];

#[test]
fn node_whose_table_changes_trains_on_and_withholds_its_records_from_the_evaluation() {
    let with_extra_row = format!("{TABLE}4,1\n");
    let reordered = "x,y\n9,1\n3,0\n2,1\n1,0\n";
    for (version, table, is_changed) in [
        ("v1", TABLE, false),
        // A database has no file version, and may return its rows in any order.
        ("v1", reordered, false),
        ("v1", &*with_extra_row, true),
        ("v2", TABLE, true),
    ] {
        let mut run = after_rounds(2);
        run.restart_with(version, table);
        assert_eq!(run.finish(), FINAL_EVALUATION[..usize::from(is_changed)], "{version} {table}");
        let warnings = run.warnings();
        assert_eq!(warnings.len(), usize::from(is_changed));
        assert!(warnings.iter().all(|warning| warning.contains("at 1 of 5 agencies")));
    }
}

/// Each agency holds 2,000 equal records, about half of which are held out. The noise in the total is far smaller.
#[test]
fn withheld_records_are_not_in_the_sum() {
    let job = format!("{}noise_multiplier = 4.0\n", job_with_evaluation());
    let table = format!("x,y\n{}", "1,0\n".repeat(2000));
    let evaluated_records = |version: &str| {
        let (tables, newest) = (vec![table.clone(); 5], tributary_job::version::MANIFEST_VERSION);
        let federation = Federation::with_declared_records(2000, &job, tables, newest);
        let mut run = Run::after_rounds(federation.accepted(), 2);
        run.restart_with(version, &table);
        run.finish();
        // All records fall into one bin of the histograms, which precede the loss.
        let (_, bins) = run.progress.last_sum.split_last().unwrap();
        *bins.iter().max().unwrap() as f64
    };
    let share = evaluated_records("v2") / evaluated_records("v1");
    assert!((share - 0.8).abs() < 0.02, "{share}");
}

#[test]
fn returning_to_the_first_table_helps_only_if_no_round_has_read_another() {
    for (rounds_on_other_table, expected) in [(0, &[][..]), (1, &FINAL_EVALUATION[..])] {
        let mut run = after_rounds(2);
        run.restart_with("v2", &format!("{TABLE}4,1\n"));
        run.advance_to(2 + rounds_on_other_table);
        run.restart_with("v1", TABLE);
        assert_eq!(run.finish(), expected);
    }
}

/// The rounds are the statistics, and then three pairs of training and evaluation.
#[test]
fn node_withholds_its_records_from_training_once_the_old_table_was_evaluated() {
    use Operation::{Evaluation, Training};
    let job = format!("{}every = 1\n", job_with_evaluation());
    let evaluations = vec![(2, Evaluation), (4, Evaluation), (6, Evaluation)];
    let rest = vec![(3, Training), (4, Evaluation), (5, Training), (6, Evaluation)];
    for (rounds, expected, words) in
        [(2, evaluations, "noise in the rounds on held-out"), (3, rest, "model learned nothing")]
    {
        let mut run = Run::after_rounds(Federation::new(&job).accepted(), rounds);
        run.restart_with("v2", TABLE);
        assert_eq!(run.finish(), expected);
        assert!(run.warnings()[0].contains(words), "{:?}", run.warnings());
    }
}

/// The statistics round uses all records, so its cost does not depend on the holdout split.
#[test]
fn table_may_change_before_any_release_uses_the_holdout_split() {
    for rounds in [0, 1] {
        let mut run = after_rounds(rounds);
        run.restart_with("v2", &format!("{TABLE}4,1\n"));
        assert_eq!(run.finish(), [], "{rounds}");
    }
}

#[test]
fn table_may_change_if_the_cost_does_not_rely_on_the_split() {
    // The first job holds out no records. The second does, but the costs of training and held-out records compose in
    // parallel only from manifest version 12.
    for (job, manifest_version) in [(JOB.to_owned(), 12), (job_with_evaluation(), 11)] {
        let tables = vec![TABLE.to_owned(); 5];
        let federation = Federation::with_manifest_version(&job, tables, manifest_version);
        let mut run = Run::after_rounds(federation.accepted(), 2);
        run.restart_with("v2", &format!("{TABLE}4,1\n"));
        assert_eq!(run.finish(), [], "{manifest_version}");
    }
}

#[test]
fn running_node_starts_no_round_on_an_outdated_table() {
    let mut run = after_rounds(2);
    for version in [Err("the drive is not mounted"), Ok("v2")] {
        run.set_version(version);
        assert_eq!(refusal_code_of(&run.reconsider()), RefusalCode::NotApproved);
        run.set_version(Ok(version.unwrap_or("v1")));
        assert_eq!(run.reconsider(), JobDecision::Accepted);
    }
    assert_eq!(run.federation.engines[0].job().unwrap().dataset_version, "v2");
    assert_eq!(run.finish(), FINAL_EVALUATION);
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
    assert_eq!(run.finish(), FINAL_EVALUATION);
}

/// Release 0.5.0 stored the table's fingerprint beside the job, and named no table in a charge.
#[test]
fn job_of_an_earlier_release_is_evaluated_only_on_its_pinned_table() {
    let run = after_rounds(2);
    let federation = &run.federation;
    let mut ledger = BudgetLedger::replay(&federation.ledger_entries(0)[..2]).unwrap();
    let job = federation.engines[0].job().unwrap();
    for charge in run.charges() {
        let curve = &job.cost.as_ref().unwrap().releases[&charge.kind].curve;
        let unnamed = ChargeEntry { table: String::new(), ..charge };
        ledger.charge("d", unnamed, Some(curve), &federation.time.0, &identity(1)).unwrap();
    }
    let data = (federation.setup(0).datasets["d"].load)(&federation.job.data_spec()).unwrap();
    let pin = |version: &str| {
        let parts = [version.as_bytes(), &data.split_keys_hash()];
        Some(tributary_secagg::hash("tributary/held-out/v1", &parts).to_string())
    };
    let withheld = Some(Withheld::FromEvaluations);
    for (held_out, expected) in [(pin("v1"), None), (pin("v0"), withheld), (None, withheld)] {
        let mut stored = stored_jobs(&federation.persisted[0]).remove(0);
        stored.held_out = held_out;
        let mut engine = Engine::new(federation.setup(0), BudgetLedger::replay(&[]).unwrap());
        engine.resume(&stored).unwrap();
        assert_eq!(engine.job().unwrap().withheld(&ledger), expected);
    }
}
