//! The `tributary node dataset period` command, which declares a dataset's date of first entry and opens its periods.
//!
//! The budget ledger stores both, and decides what may change. The steward or the codebook's calendar names the periods:
//! no row opens one.

use std::num::NonZeroU8;

use anyhow::{Context, bail, ensure};
use time::{Duration, OffsetDateTime};
use tributary_catalogue::{Codebook, DatasetCard};
use tributary_data::mapping::identities::Repeats;
use tributary_data::periods::{DateRule, DateSource, PeriodCounts, PeriodFilter};
use tributary_job::period::{self, Period};
use tributary_ledger::Entry;
use tributary_messages::warning;

use super::{card, declare, fit, format_detection, unit};
use crate::budget_ledger::{BudgetLedger, ProtectedUnit};
use crate::clock::timestamp;
use crate::commands::support::context::{self, find_dataset};
use crate::commands::support::terminal::Terminal;
use crate::data_dir::DataDir;
use crate::datasets::{codebooks, declared, periods};
use crate::problems::units;
use crate::state::audit;
use crate::state::ledger_handover::lock_ledger;
use crate::state::storage::{DatasetRow, FirstMonthList, Storage};

// The options of `dataset period`.
#[derive(Debug, Default, clap::Args)]
pub struct PeriodAction {
    /// Open these periods, separated by commas: a year (2027), a quarter (2027-Q1), a month (2027-03) or a span (..2026).
    /// Each gets the dataset's epsilon limit. This cannot be undone.
    #[arg(long, value_name = "PERIODS", value_delimiter = ',', group = "opening")]
    open: Vec<Period>,
    /// Open the periods that the federation's codebook defines under `calendar`, if they have begun and are not open
    /// yet.
    #[arg(long, group = "opening")]
    open_due: bool,
    /// Accept a date or a period that contradicts the codebook. Jobs that name the codebook's periods may then leave this
    /// agency out, for good.
    #[arg(long)]
    ignore_codebook: bool,
    /// The column with the date on which each record was first entered or, if the budget protects persons, on which its
    /// person was registered. It is needed only the first time, unless the codebook names it.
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
    #[arg(long, value_name = "N", requires = "opening")]
    declared_records: Option<u64>,
    /// After restoring a backup, declare that no person's or record's earliest date has changed since the backup. The
    /// node keeps a list of the period to which each person or record belongs, and then fills in the missing entries
    /// from the table's dates.
    #[arg(long, conflicts_with_all = ["opening", "date", "date_folder"])]
    accept_dates: bool,
}

impl PeriodAction {
    /// Creates the action that opens the periods that are due by the codebook's calendar.
    pub(crate) fn for_calendar(confirm: bool) -> Self {
        Self { open_due: true, confirm, ..Self::default() }
    }

    pub(crate) async fn run(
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
        let codebook = codebooks::received(dir.path(), name).unwrap_or_default();
        let rule = self.choose_rule(dir, name, earlier.as_ref(), &codebook).await?;
        let opening = self.choose_periods(name, &trial.periods(name), &codebook)?;
        let only_counts = self.open.is_empty() && !self.open_due && !self.confirm;
        if !only_counts && earlier.as_ref() != Some(&rule) {
            self.check_date(row, &rule.date, &codebook)?;
        }
        // Fail before the table is read. These entries are not stored.
        Self::write_entries(&mut trial, dir, name, &rule, &opening)?;
        let filter = trial.open_filter(name).context("the date was not declared")?;
        if self.accept_dates {
            return accept_dates(dir, &storage, row, &filter).await;
        }
        let examined = print_counts(dir, row, &trial)?;
        // Two budgets with periods can no longer be merged.
        if !opening.is_empty() && trial.periods(name).iter().all(|period| opening.contains(period))
        {
            let records = row.records().map_err(anyhow::Error::msg)?;
            let others = storage.datasets().await?;
            let withdrawn = storage.withdrawn().await?.into_keys().collect();
            let compared = units::Compared::list(name, &others, &withdrawn, &trial);
            if let Some(problem) = units::find_known(dir.path(), (row, &records), &compared).first()
            {
                bail!("{}: {}; nothing was changed", problem.message, problem.remedy);
            }
        }
        if let Some(problem) = examined.second_budget().filter(|_| !opening.is_empty()) {
            bail!("{}: {}; nothing was changed", problem.message, problem.remedy);
        }
        let counts = examined.counts.periods;
        if only_counts {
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
        let entries = Self::write_entries(&mut ledger, dir, name, &filter.rule, &opening)?;
        if earlier.as_ref() != Some(&filter.rule) {
            // No job has relied on an earlier date, but the daemon may have read it for an offer.
            let list = FirstMonthList::new(dir.path(), name);
            list.forget().and_then(|()| list.close_gap())?;
        }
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
        codebook: &Codebook,
    ) -> anyhow::Result<DateRule> {
        let given =
            self.date.clone().map(DateSource::Column).or(self.date_folder.map(DateSource::Folder));
        let agreed =
            codebook.first_entry.clone().filter(|_| earlier.is_none() && !self.accept_dates);
        let Some(date) = given.or(agreed) else {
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

    /// Returns the periods to open beside the `open` ones, and refuses any that contradicts the codebook's calendar.
    fn choose_periods(
        &self,
        name: &str,
        open: &[Period],
        codebook: &Codebook,
    ) -> anyhow::Result<Vec<Period>> {
        let Some(calendar) = codebook.calendar else {
            ensure!(
                !self.open_due,
                "{name} has no codebook with a calendar: name the periods with --open"
            );
            return Ok(self.open.clone());
        };
        let due = calendar.due(open, codebooks::current_month());
        let listed = if due.is_empty() { "none".to_owned() } else { period::list(&due) };
        println!("{name}: the codebook's periods are {calendar}; due to be opened: {listed}");
        let mut new = self.open.iter().filter(|period| !open.contains(period));
        if let Some(other) = new.find(|period| !calendar.allows(**period, open)) {
            ensure!(
                self.ignore_codebook,
                "{other} is not a period of the codebook's calendar, and a period can never be closed: use --open-due, or \
                 add --ignore-codebook to insist; nothing was changed"
            );
        }
        Ok(if self.open_due { due } else { self.open.clone() })
    }

    /// Refuses to declare another date than the codebook's.
    fn check_date(
        &self,
        row: &DatasetRow,
        date: &DateSource,
        codebook: &Codebook,
    ) -> anyhow::Result<()> {
        let Some(agreed) = &codebook.first_entry else { return Ok(()) };
        ensure!(
            self.ignore_codebook || codebooks::is_same_date(row, date, agreed),
            "the codebook dates {} by {agreed}, not by {date}: use {}, after mapping your column to that name if it has \
             another, or add --ignore-codebook to insist; nothing was changed",
            row.name,
            codebooks::date_option(agreed)
        );
        Ok(())
    }

    /// Adds the entries that a ledger lacks, so that repeating the command completes an interrupted one.
    fn write_entries(
        ledger: &mut BudgetLedger,
        dir: &DataDir,
        name: &str,
        rule: &DateRule,
        opening: &[Period],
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
        for period in opening {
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
            "jobs would have no row to read: name the first periods with --open, or use --open-due once the codebook's have begun"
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

/// Counts and prints the rows in and outside a ledger's periods, with their problems.
fn print_counts(
    dir: &DataDir,
    row: &DatasetRow,
    ledger: &BudgetLedger,
) -> anyhow::Result<units::Examined> {
    let records = row.records().map_err(anyhow::Error::msg)?;
    let terms = units::Terms::new(dir.path(), &row.name, ledger);
    let examined = units::examine(dir.path(), row, &records, &terms)
        .with_context(|| format!("the dates of {} cannot be read", row.name))?;
    println!(
        "{}",
        periods::describe(&row.name, ledger.open_filter(&row.name).as_ref(), &examined.lines)
    );
    for problem in examined.problems.iter().filter(|problem| problem.effect.fails_checks()) {
        warning!("periods", "{}: {}", problem.message, problem.remedy).emit();
    }
    Ok(examined)
}

/// Completes the list of first periods from the table, on the steward's word that its dates are the original ones.
async fn accept_dates(
    dir: &DataDir,
    storage: &Storage,
    row: &DatasetRow,
    filter: &PeriodFilter,
) -> anyhow::Result<()> {
    let name = &row.name;
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    ensure!(ledger.date_rule(name).is_some(), "{name} has no periods");
    let list = FirstMonthList::new(dir.path(), name);
    let records = row.records().map_err(anyhow::Error::msg)?;
    // A key of separate records seems to move when the older ones are deleted.
    if records.mapping().key_rule().is_some_and(|rule| rule.repeats == Repeats::Separate)
        && filter.rule.person.is_none()
    {
        list.forget()?;
    }
    records
        .with_first_months(std::sync::Arc::new(list.clone().storing()))
        .count_units(Some(filter))?;
    list.close_gap()?;
    let outcome =
        format!("{name}: no earliest date has changed, so the list of first periods is complete");
    println!("{outcome}");
    context::audit_command(storage, "dataset period", &outcome).await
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
    async fn the_codebook_decides_the_date_and_the_periods_unless_the_steward_insists() {
        let (root, dir) = crate::fixtures::enrolled_data_dir();
        let path = root.path().join("t.csv");
        std::fs::write(&path, "x,entered,seen\n1,2019-05-01,2019-06-01\n").unwrap();
        AddArgs::new(&dir, "d", path, 4.0).run().await.unwrap();
        let storage = dir.storage().await.unwrap();
        let row = storage.datasets().await.unwrap().remove(0);
        let ledger =
            async || BudgetLedger::replay(&storage.ledger_entries().await.unwrap()).unwrap();
        let problems = async || {
            let found = crate::problems::calendar::find(dir.path(), &row, &ledger().await);
            Vec::from_iter(found.into_iter().map(|problem| problem.code)).join(" ")
        };
        let receive = |first: &str| {
            let text = format!(
                "first_entry = 'entered'\ncalendar = {{ first = '{first}', then = 'years' }}\ncolumns.x.about = 'x'"
            );
            card::codebook::save_received(&dir, &[("d".to_owned(), text)].into()).unwrap();
        };
        let run = async |options: &str| {
            use clap::{Args as _, FromArgMatches as _};
            let command =
                PeriodAction::augment_args(clap::Command::new("period").no_binary_name(true));
            let matches = command.try_get_matches_from(options.split_whitespace()).unwrap();
            let action = PeriodAction::from_arg_matches(&matches).unwrap();
            action.run(&dir, "d", None).await.map_err(|error| format!("{error:#}"))
        };
        assert!(run("--date entered --open-due").await.unwrap_err().contains("no codebook"));
        assert_eq!(problems().await, "");
        receive("..2019");
        run("").await.unwrap();
        for (options, expected) in [
            ("--open-due", "add --confirm"),
            ("--open ..2019-09 --confirm", "not a period of the codebook's"),
            ("--open-due --date seen --confirm", "use --date entered"),
        ] {
            let error = run(options).await.unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        assert_eq!(storage.ledger_entries().await.unwrap().len(), 1);
        assert_eq!(problems().await, "date_undeclared");

        run("--open ..2020-09 --date seen --confirm --ignore-codebook").await.unwrap();
        assert_eq!(problems().await, "date_differs periods_due periods_differ");
        run("--date entered --confirm").await.unwrap();
        run("--open-due").await.unwrap();
        assert!(
            period::list(&ledger().await.periods("d")).starts_with("..2020-Q3,2020-Q4,2021,2022,")
        );
        assert_eq!(problems().await, "periods_differ");
        let mut budgets = ledger().await.period_budgets("d");
        budgets.values_mut().take(1).for_each(|first| first.share_left = 0.146);
        let left = crate::budget_ledger::describe_left(0.146, &budgets);
        assert!(
            left.starts_with("14.6 % is left in ..2020-Q3, 100 % in each period from 2020-Q4 to"),
            "{left}"
        );
        receive("..2020");
        assert_eq!(problems().await, "");
    }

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
        card::publish_text(&dir, &storage, &rows[0], CARD, Default::default()).await.unwrap();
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
        let (filter, sources) = (ledger.open_filter("d"), dir.sources().open(&rows, &[7; 32]));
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
        // Each of the four groups has three sums, which the row account follows.
        assert_eq!(
            Vec::from_iter(sums[..12].iter().step_by(3).map(|sum| sum / grid.steps())),
            [1, 0, 0, 0]
        );

        for _ in 0..2 {
            open("2020", None, false).await.unwrap();
            let published = fit::published_card(&storage, "d").await.unwrap().unwrap();
            assert_eq!(period::list(&published.periods), "..2019,2020");
            card::publish_text(&dir, &storage, &rows[0], CARD, Default::default()).await.unwrap();
        }
        assert_eq!(storage.ledger_entries().await.unwrap().len(), 4);
        assert_eq!(fit::published_card(&storage, "d").await.unwrap().unwrap().periods.len(), 2);

        let mapping = root.path().join("m.toml");
        std::fs::write(&mapping, "columns.entered.from = 'due'\n").unwrap();
        let error = replace_mapping(&dir, "d", Some(&mapping)).await.unwrap_err();
        assert!(format!("{error:#}").contains("1 rows out of their period"), "{error:#}");
    }
}
