//! The `tributary node dataset period` command, which declares a dataset's date of first entry and opens its periods.
//!
//! The budget ledger stores both, and decides what may change. The steward names the periods: no row opens one.

use std::num::NonZeroU8;

use anyhow::{Context, bail, ensure};
use time::{Duration, OffsetDateTime};
use tributary_data::periods::{DateRule, DateSource, PeriodCounts, PeriodFilter};
use tributary_job::catalogue::DatasetCard;
use tributary_job::period::{self, Period};
use tributary_ledger::Entry;
use tributary_messages::warning;

use super::{card, declare, fit, format_detection, unit};
use crate::budget_ledger::{BudgetLedger, ProtectedUnit};
use crate::clock::timestamp;
use crate::commands::support::context::{self, find_dataset};
use crate::commands::support::terminal::Terminal;
use crate::data_dir::DataDir;
use crate::datasets::{declared, periods};
use crate::state::audit;
use crate::state::ledger_handover::lock_ledger;
use crate::state::storage::{DatasetRow, Storage};

// The options of `dataset period`.
#[derive(Debug, Default, clap::Args)]
pub struct PeriodAction {
    /// Open these periods, separated by commas: a year (2027), a quarter (2027-Q1), a month (2027-03) or a span (..2026).
    /// Each gets the dataset's epsilon limit. This cannot be undone.
    #[arg(long, value_name = "PERIODS", value_delimiter = ',')]
    open: Vec<Period>,
    /// The column with the date on which each record was first entered or, if the budget protects persons, on which its
    /// person was registered. It is needed only the first time.
    #[arg(long, value_name = "COLUMN")]
    date: Option<String>,
    /// Take that date from a name in each file's path instead. Level 1 is `2027` in `2027/benign/a.png`.
    #[arg(long, value_name = "LEVEL", conflicts_with = "date")]
    date_folder: Option<NonZeroU8>,
    /// Declare that this date never changes, and is that of the first entry into any dataset that shares the budget. A date
    /// of the last update or of the export would give records a second budget.
    #[arg(long)]
    confirm: bool,
    /// Also publish this record count for all open periods together, as `dataset declare` does.
    #[arg(long, value_name = "N", requires = "open")]
    declared_records: Option<u64>,
}

impl PeriodAction {
    pub(super) async fn run(
        &self,
        dir: &DataDir,
        name: &str,
        terminal: Option<Terminal>,
    ) -> anyhow::Result<()> {
        let storage = dir.storage().await?;
        let rows = unit::rows_of_budget(&storage, name).await?;
        let row = find_dataset(&rows, name)?;
        let mut trial = BudgetLedger::replay(&storage.ledger_entries().await?)?;
        let earlier = trial.date_rule(name).cloned();
        let rule = self.choose_rule(dir, name, earlier.as_ref()).await?;
        // Fail before the table is read. These entries are not stored.
        self.write_entries(&mut trial, dir, name, &rule)?;
        let filter = PeriodFilter { rule, periods: trial.periods(name) };
        let counts = print_counts(row, &filter)?;
        if self.open.is_empty() && !self.confirm {
            return Ok(());
        }
        if earlier.as_ref() != Some(&filter.rule) {
            self.check_declaration(&filter, &counts, terminal).context("nothing was changed")?;
        }

        let ledger_lock = lock_ledger(dir.path(), "dataset period").await?;
        let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
        ensure!(
            unit::rows_of_budget(&storage, name).await? == rows
                && ledger.date_rule(name) == earlier.as_ref(),
            "another process has just changed {name}; nothing was changed"
        );
        let entries = self.write_entries(&mut ledger, dir, name, &filter.rule)?;
        if !entries.is_empty() {
            storage.append_all(&entries).await?;
            let open = period::list(&ledger.periods(name));
            let outcome = format!(
                "{name}: the date in {} never changes, and the open periods are {open}",
                filter.rule
            );
            context::audit_command(&storage, "dataset period", &outcome).await?;
        }
        for (period, account) in ledger.period_accounts(name) {
            println!("{name}: {period} is open; {}", account.status().describe_shares());
        }
        for row in &rows {
            update_card(dir, &storage, &ledger, row).await?;
        }
        drop(ledger_lock);

        if let Some(records) = self.declared_records {
            return declare::declare(dir, name, records)
                .await
                .context("the periods were opened, but the count was not changed");
        }
        if let Some(warning) =
            declared::excess_warning(name, row.declared_records, counts.used.values().sum())
        {
            warning!("periods", "{warning}").emit();
        }
        Ok(())
    }

    async fn choose_rule(
        &self,
        dir: &DataDir,
        name: &str,
        earlier: Option<&DateRule>,
    ) -> anyhow::Result<DateRule> {
        let given =
            self.date.clone().map(DateSource::Column).or(self.date_folder.map(DateSource::Folder));
        let Some(date) = given else {
            return earlier.cloned().with_context(|| {
                format!("{name} has no periods: name its date of first entry with --date COLUMN or --date-folder LEVEL")
            });
        };
        let person = unit::person_column(dir, name).await?;
        ensure!(
            person.is_some()
                || format_detection::protected_unit(dir, name).await? != ProtectedUnit::Person,
            "the policy does not say which column identifies a person: run `tributary node dataset unit {name} person --person COLUMN`"
        );
        Ok(DateRule { date, person })
    }

    /// Adds the entries that a ledger lacks, so that repeating the command completes an interrupted one.
    fn write_entries(
        &self,
        ledger: &mut BudgetLedger,
        dir: &DataDir,
        name: &str,
        rule: &DateRule,
    ) -> anyhow::Result<Vec<Entry>> {
        let (at, identity, mut entries) = (timestamp(), dir.identity()?, Vec::new());
        if ledger.date_rule(name) != Some(rule) {
            entries.push(ledger.declare_date(
                name,
                rule.clone(),
                &audit::describe_account(),
                &at,
                &identity,
            )?);
        }
        for period in &self.open {
            if !ledger.periods(name).contains(period) {
                entries.push(ledger.open_period(name, *period, &at, &identity)?);
            }
        }
        Ok(entries)
    }

    /// Refuses a date that is evidently no date of first entry, and obtains the steward's declaration for any other.
    fn check_declaration(
        &self,
        filter: &PeriodFilter,
        counts: &PeriodCounts,
        terminal: Option<Terminal>,
    ) -> anyhow::Result<()> {
        let rule = &filter.rule;
        ensure!(
            !filter.periods.is_empty(),
            "jobs would have no row to read: name the first periods with --open"
        );
        ensure!(
            counts.used.values().any(|rows| *rows > 0),
            "by {rule}, no row is in these periods: check them, and state the date's format in the mapping if it is not recognised"
        );
        // Earlier jobs may have read such rows, and their period would not inherit those charges.
        let tomorrow = OffsetDateTime::now_utc().saturating_add(Duration::DAY);
        ensure!(
            counts
                .unopened
                .keys()
                .all(|month| *month <= (tomorrow.year(), u8::from(tomorrow.month()))),
            "{rule} has dates in the future, which cannot be dates of first entry: choose another date, correct these rows, or \
             list a placeholder under `missing` in the mapping"
        );
        let event = if rule.person.is_some() {
            "person was registered"
        } else {
            "record was first entered"
        };
        let statement = format!(
            "{rule} says when each {event} (the earliest date, if datasets share the budget), and never changes"
        );
        match terminal {
            _ if self.confirm => Ok(()),
            Some(terminal)
                if terminal.confirm(&format!("Do you declare that {statement}"), false)? =>
            {
                Ok(())
            }
            _ => {
                bail!("periods need the data steward's declaration that {statement}: add --confirm")
            }
        }
    }
}

/// Counts and prints the rows in and outside a filter's periods.
pub(super) fn print_counts(
    row: &DatasetRow,
    filter: &PeriodFilter,
) -> anyhow::Result<PeriodCounts> {
    let counts = row.records().map_err(anyhow::Error::msg)?.count_periods(filter);
    let counts = counts.with_context(|| format!("the dates of {} cannot be read", row.name))?;
    println!("{}", periods::describe(&row.name, filter, &counts));
    if let Some(warning) = periods::conflict_warning(&counts) {
        warning!("periods", "{warning}").emit();
    }
    Ok(counts)
}

/// Publishes a dataset's card again if it lists other periods than the ledger.
async fn update_card(
    dir: &DataDir,
    storage: &Storage,
    ledger: &BudgetLedger,
    row: &DatasetRow,
) -> anyhow::Result<()> {
    let published = fit::published_card(storage, &row.name).await?;
    if let Some(published) =
        published.filter(|card| card.periods != periods::offered(ledger, &row.name))
    {
        let now = context::now(storage).await?;
        let facts = card::card_facts(dir, storage, row, &now).await?;
        println!(
            "{}",
            card::publish_card(storage, &DatasetCard { facts, ..published }, &now).await?
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tributary_dp::SecretRng;

    use super::super::add::AddArgs;
    use super::super::check::replace_mapping;
    use super::*;

    const CARD: &str = "title = 't'\ndescription = 'd'\ncontact = { name = 'n', email = 'n@a.example' }\n\
                        terms = { permission = 'GRU' }\n";

    #[tokio::test]
    async fn a_declared_date_confines_jobs_and_outlasts_cards_and_mappings() {
        let (root, dir) = crate::fixtures::enrolled_data_dir();
        let path = root.path().join("t.csv");
        let table =
            "x,y,entered,due\n1,0,2019-05-01,2019-06-01\n2,1,2020-05-01,2999-01-01\n3,1,,\n";
        std::fs::write(&path, table).unwrap();
        AddArgs::new(&dir, "d", path, 4.0).run().await.unwrap();
        let storage = dir.storage().await.unwrap();
        let rows = storage.datasets().await.unwrap();
        card::publish_text(&dir, &storage, &rows[0], CARD).await.unwrap();
        let open = async |period: &str, date: Option<&str>, confirm| {
            let (open, date) = (vec![period.parse().unwrap()], date.map(str::to_owned));
            let action = PeriodAction { open, date, confirm, ..PeriodAction::default() };
            action.run(&dir, "d", None).await.map_err(|error| format!("{error:#}"))
        };
        for (date, confirm, expected) in [
            (None, true, "--date COLUMN"),
            (Some("entered"), false, "add --confirm"),
            (Some("entered"), false, "if datasets share the budget"),
            (Some("due"), true, "in the future"),
            (Some("x"), true, "no row is in these periods"),
        ] {
            let error = open("..2019", date, confirm).await.unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        assert_eq!(storage.ledger_entries().await.unwrap().len(), 1);

        open("..2019", Some("entered"), true).await.unwrap();
        let ledger = BudgetLedger::replay(&storage.ledger_entries().await.unwrap()).unwrap();
        let (filter, sources) =
            (periods::open_filter(&ledger, "d"), dir.sources().open(&rows, &[7; 32]));
        let mut training = crate::fixtures::preparation(
            crate::fixtures::Federation::new(crate::fixtures::JOB).job,
        );
        training.periods.clone_from(&filter);
        assert_eq!((sources["d"].load)(&training).unwrap().len(), 1);
        let job = crate::fixtures::queries::job();
        let grid = job.plan().main().release().unwrap().grid().unwrap();
        let (query, mut rng) =
            (job.spec().query.as_ref().unwrap(), SecretRng::danger_deterministic([1; 32]));
        let sums =
            (sources["d"].compute_sums)(query, &[], grid, &mut rng, filter.as_ref()).unwrap();
        assert_eq!(
            Vec::from_iter(sums.iter().step_by(3).map(|sum| sum / grid.steps())),
            [1, 0, 0, 0]
        );

        for _ in 0..2 {
            open("2020", None, false).await.unwrap();
            let published = fit::published_card(&storage, "d").await.unwrap().unwrap();
            assert_eq!(period::list(&published.periods), "..2019,2020");
            card::publish_text(&dir, &storage, &rows[0], CARD).await.unwrap();
        }
        assert_eq!(storage.ledger_entries().await.unwrap().len(), 4);
        assert_eq!(fit::published_card(&storage, "d").await.unwrap().unwrap().periods.len(), 2);

        let mapping = root.path().join("m.toml");
        std::fs::write(&mapping, "columns.entered.from = 'due'\n").unwrap();
        let error = replace_mapping(&dir, "d", Some(&mapping)).await.unwrap_err();
        assert!(format!("{error:#}").contains("1 rows out of their period"), "{error:#}");
    }
}
