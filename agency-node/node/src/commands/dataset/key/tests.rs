//! Tests the statements about keys together with the list of first periods, as a node's own readers use them.

use std::path::PathBuf;

use super::super::add::AddArgs;
use super::*;
use crate::budget_ledger::BudgetLedger;
use crate::problems::units;

const CARD: &str = "title = 't'\ndescription = 'd'\ncontact = { name = 'n', email = 'n@a.example' }\n\
                    terms = { permission = 'GRU' }\n";

struct Node {
    root: tempfile::TempDir,
    dir: DataDir,
}

impl Node {
    fn new() -> Self {
        let (root, dir) = crate::fixtures::enrolled_data_dir();
        Self { root, dir }
    }

    /// Writes a table whose records 1, 2 and so on have these years.
    fn export(&self, name: &str, years: &[u32]) -> PathBuf {
        let rows: String = (1..)
            .zip(years)
            .map(|(id, year)| format!("{id},{id},1,{year}-05-01,{name}\n"))
            .collect();
        let path = self.root.path().join(format!("{name}.csv"));
        std::fs::write(&path, format!("id,x,y,entered,site\n{rows}")).unwrap();
        path
    }

    /// Registers a table with the key `id`, whose rows are versions, and the periods 2019 and 2020.
    async fn add(&self, name: &str, years: &[u32], shares_budget_with: Option<&str>) {
        let mut add = AddArgs::new(&self.dir, name, self.export(name, years), 4.0);
        add.shares_budget_with = shares_budget_with.map(str::to_owned);
        add.new_records = shares_budget_with.is_none() && name != "d";
        add.run().await.unwrap();
        let (storage, row) = (self.dir.storage().await.unwrap(), self.row(name).await);
        // Keys that another budget knows would prevent the card, so they arrive with a later export.
        std::fs::write(&row.path, "id,x,y,entered,site\n900,1,1,2019-05-01,a\n").unwrap();
        card::publish_text(&self.dir, &storage, &row, CARD, Default::default()).await.unwrap();
        self.export(name, years);
        let (column, repeats) = (Some("id".to_owned()), Some("versions".to_owned()));
        KeyAction { confirm: true, column, repeats, ..KeyAction::default() }
            .run(&self.dir, name)
            .await
            .unwrap();
        let opened = self.period(name, "--date entered --confirm --open 2019,2020").await;
        assert_eq!(
            opened.is_ok(),
            name != "new",
            "known keys must keep the budgets mergeable: {opened:?}"
        );
    }

    async fn period(&self, name: &str, options: &str) -> anyhow::Result<()> {
        #[derive(clap::Parser)]
        struct Command {
            #[command(flatten)]
            action: super::super::period::PeriodAction,
        }
        let command: Command =
            clap::Parser::parse_from(["period"].into_iter().chain(options.split(' ')));
        command.action.run(&self.dir, name, None).await
    }

    async fn state_unrelated(&self, name: &str, other: &str) {
        KeyAction { unrelated_to: Some(other.to_owned()), ..KeyAction::default() }
            .run(&self.dir, name)
            .await
            .unwrap();
    }

    async fn state_exact(&self, name: &str) -> anyhow::Result<()> {
        KeyAction { exact_identifiers: true, ..KeyAction::default() }.run(&self.dir, name).await
    }

    async fn withdraw(&self, name: &str) {
        super::super::withdraw::withdraw(&self.dir, name, "ended", true).await.unwrap();
    }

    async fn counts_by_period(&self, name: &str) -> Vec<u64> {
        let (records, ledger) = (self.row(name).await.records().unwrap(), self.ledger().await);
        records
            .count_periods(&ledger.open_filter(name).unwrap())
            .unwrap()
            .used
            .into_values()
            .collect()
    }

    async fn row(&self, name: &str) -> DatasetRow {
        find_dataset(&self.dir.storage().await.unwrap().datasets().await.unwrap(), name)
            .unwrap()
            .clone()
    }

    async fn ledger(&self) -> BudgetLedger {
        BudgetLedger::replay(&self.dir.storage().await.unwrap().ledger_entries().await.unwrap())
            .unwrap()
    }

    /// Returns the number of records that the daemon's reader gives a job on 2020.
    async fn train_on_2020(&self, name: &str) -> usize {
        let mut job = crate::fixtures::preparation(
            crate::fixtures::Federation::new(crate::fixtures::JOB).job,
        );
        job.periods = self.ledger().await.open_filter(name);
        job.periods.as_mut().unwrap().periods.remove(0);
        (self.dir.sources().open(&[self.row(name).await], &[7; 32])[name].load)(&job).unwrap().len()
    }

    async fn problems(&self, name: &str) -> Vec<String> {
        let (row, ledger) = (self.row(name).await, self.ledger().await);
        let (records, all) =
            (row.records().unwrap(), self.dir.storage().await.unwrap().datasets().await.unwrap());
        let terms = units::Terms::new(self.dir.path(), name, &ledger);
        let mut problems =
            units::examine(self.dir.path(), &row, &records, &terms).unwrap().problems;
        let withdrawn = self.dir.storage().await.unwrap().withdrawn().await.unwrap();
        let others = units::Compared::list(name, &all, &withdrawn.into_keys().collect(), &ledger);
        problems.extend(units::find_known(self.dir.path(), (&row, &records), &others));
        problems.into_iter().map(|problem| problem.code).collect()
    }
}

#[tokio::test]
async fn a_job_fixes_the_periods_of_a_budget_and_a_preview_does_not() {
    let node = Node::new();
    node.add("d", &[2020, 2020, 2020], None).await;
    assert!(node.problems("d").await.is_empty());
    node.export("d", &[2019, 2019, 2020]);
    assert_eq!(node.train_on_2020("d").await, 1);
    node.export("d", &[2020, 2020, 2020, 2020]);
    assert_eq!(node.train_on_2020("d").await, 2);

    node.add("copy", &[2020, 2020, 2020], Some("d")).await;
    assert_eq!(node.train_on_2020("copy").await, 1);
    node.add("other", &[2020, 2020, 2020], Some("d")).await;
    node.state_unrelated("other", "copy").await;
    assert_eq!(node.counts_by_period("other").await, [2, 1]);
    node.state_unrelated("d", "other").await;
    assert_eq!(node.train_on_2020("other").await, 3);
    let mapping = Some("columns.id.from = 'x'".to_owned());
    KeyAction { revoke: true, ..KeyAction::default() }.run(&node.dir, "other").await.unwrap();
    let error =
        check::store_mapping(&node.dir, &node.row("other").await, mapping).await.unwrap_err();
    assert!(format!("{error:#}").contains("--renumbered"), "{error:#}");
    KeyAction { renumbered: true, ..KeyAction::default() }.run(&node.dir, "other").await.unwrap();
    node.export("other", &[2019, 2020]);
    assert_eq!(node.train_on_2020("other").await, 1);
}

#[tokio::test]
async fn known_keys_under_a_new_budget_are_a_problem_even_after_their_deletion() {
    let node = Node::new();
    node.add("d", &[2019, 2020], None).await;
    node.add("new", &[2019, 2020, 2020], None).await;
    assert_eq!(node.problems("new").await, ["known_identifiers"]);
    node.train_on_2020("d").await;
    std::fs::remove_file(node.export("d", &[])).unwrap();
    assert_eq!(node.problems("new").await, ["known_identifiers"]);
    node.state_unrelated("new", "d").await;
    assert!(node.problems("new").await.is_empty());
}

#[tokio::test]
async fn the_list_of_a_withdrawn_dataset_counts_in_both_orders_and_its_table_does_not() {
    for (is_read, is_withdrawn_first) in [(true, true), (true, false), (false, false)] {
        let node = Node::new();
        node.add("d", &[2019, 2020], None).await;
        if is_read {
            node.train_on_2020("d").await;
        }
        if is_withdrawn_first {
            node.withdraw("d").await;
        }
        node.add("new", &[2019, 2020, 2020], None).await;
        node.withdraw("d").await;
        assert_eq!(node.problems("new").await == ["known_identifiers"], is_read);
        node.state_unrelated("new", "d").await;
        assert!(node.problems("new").await.is_empty());
    }
}

#[tokio::test]
async fn exact_identifiers_are_audited_and_cannot_change_under_a_stored_list() {
    let node = Node::new();
    node.add("d", &[2020, 2020], None).await;
    let rows = "id,x,y,entered,site\naB3x,1,1,2020-05-01,d\nAb3x,2,1,2020-05-01,d\n";
    std::fs::write(node.export("d", &[]), rows).unwrap();
    assert_eq!(node.problems("d").await, ["respelled_keys"]);
    node.state_exact("d").await.unwrap();
    let storage = node.dir.storage().await.unwrap();
    assert_eq!(storage.audit_lines_with(&["identifiers are exact"]).await.unwrap().len(), 1);
    assert!(node.problems("d").await.is_empty());
    assert_eq!(node.train_on_2020("d").await, 2);

    let map = async |text: &str| {
        check::store_mapping(&node.dir, &node.row("d").await, Some(text.to_owned())).await
    };
    map("missing = ['-9']").await.unwrap();
    assert_eq!(node.train_on_2020("d").await, 2, "a new mapping keeps the statement");
    let error = map("file.exact_identifiers = false").await.unwrap_err();
    assert!(format!("{error:#}").contains("second budget"), "{error:#}");
}

#[tokio::test]
async fn a_stored_list_rules_out_exact_identifiers_in_its_whole_budget() {
    let node = Node::new();
    node.add("d", &[2020, 2020], None).await;
    node.add("copy", &[2020], Some("d")).await;
    node.add("exact", &[2020], Some("d")).await;
    node.state_exact("exact").await.unwrap();
    node.train_on_2020("d").await;
    for name in ["d", "copy"] {
        let error = node.state_exact(name).await.unwrap_err();
        assert!(format!("{error:#}").contains("second budget"), "{error:#}");
    }
    let (records, ledger) = (node.row("exact").await.records().unwrap(), node.ledger().await);
    let error = records.count_periods(&ledger.open_filter("exact").unwrap()).unwrap_err();
    assert!(error.to_string().contains("exact_identifiers = false"), "{error}");
}

#[tokio::test]
async fn lost_ledger_entries_outdate_the_list_until_the_steward_accepts_the_dates() {
    let node = Node::new();
    node.add("d", &[2019, 2020], None).await;
    node.add("copy", &[2019], Some("d")).await;
    let mut ledger = node.ledger().await;
    let (head, identity) = (ledger.head().clone(), node.dir.identity().unwrap());
    let lost = ledger.write_off(&head, &crate::clock::timestamp(), &identity).unwrap();
    node.dir.storage().await.unwrap().append_all(&[lost]).await.unwrap();
    assert_eq!(node.problems("d").await, ["outdated_periods"]);
    node.period("d", "--accept-dates").await.unwrap();
    assert_eq!(node.problems("copy").await, ["outdated_periods"]);
    assert!(node.problems("d").await.is_empty());

    let backup = tempfile::tempdir().unwrap();
    node.dir.storage().await.unwrap().snapshot(&backup.path().join("node.db")).await.unwrap();
    node.export("d", &[2020, 2020]);
    let restored = Storage::open(backup.path()).await.unwrap().datasets().await.unwrap();
    let counts =
        restored[1].records().unwrap().count_periods(&ledger.open_filter("d").unwrap()).unwrap();
    assert_eq!(Vec::from_iter(counts.used.into_values()), [1, 1]);
}
