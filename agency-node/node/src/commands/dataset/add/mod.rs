//! The `tributary node dataset add` command, which registers a table under one name with a permanent privacy budget.

pub(super) mod relocate;
pub(crate) mod statements;

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use tributary_catalogue::Codebook;
use tributary_data::mapping::FormatOptions;
use tributary_messages::warning;
use tributary_process::shell::quoted;
use tributary_wire::DatasetName;

use super::card::codebook;
use super::{check, format_detection, share, unit};
use crate::budget_ledger::{BudgetLedger, BudgetLimit, MIN_DELTA, ProtectedUnit};
use crate::clock::timestamp;
use crate::commands::DataDirArg;
use crate::commands::support::context;
use crate::commands::support::names::DatasetArgument;
use crate::data_dir::DataDir;
use crate::datasets::records::Kind;
use crate::datasets::{declared, duplicates, location, version};
use crate::state::audit::{self, Event};
use crate::state::ledger_handover;
use crate::state::storage::{DatasetRow, Source};

/// The default epsilon limit of a dataset.
pub(crate) const DEFAULT_EPSILON: f64 = 4.0;
/// The default delta of a dataset's budget.
pub(crate) const DEFAULT_DELTA: f64 = 1e-6;

// The options of `dataset add`.
#[derive(Debug, clap::Args)]
pub struct AddArgs {
    #[command(flatten)]
    dir: DataDirArg,
    #[command(flatten)]
    name: DatasetArgument,
    /// The file, or a folder of documents or pictures. It is read in place and never copied. A symbolic link is
    /// followed anew for each reading.
    #[arg(long)]
    path: PathBuf,
    /// The file format, if neither the extension (.csv, .jsonl, .parquet, .xlsx) nor the mapping determines the format.
    #[arg(long = "file-format", visible_alias = "format", value_name = "FORMAT", value_parser = Kind::NAMES)]
    pub(crate) format: Option<String>,
    #[command(flatten)]
    table: FormatOptions,
    /// A TOML file that maps the table's columns to those that jobs use. It is validated and stored; you can replace it
    /// later with `dataset map`.
    #[arg(long, value_name = "MAPPING.toml")]
    mapping: Option<PathBuf>,
    /// The public record count, a constant that scales averages. The default is the smallest of 100, 150, 200, 300,
    /// 400, 600, 800, 1000, 1500 and so on that is at least 1.1 times the table's row count, which leaves room for
    /// growth. The count is published without noise and is not charged to any privacy budget: if even the table's
    /// approximate size is sensitive, give a number that is already public.
    #[arg(long)]
    pub(crate) declared_records: Option<u64>,
    /// Maximum total epsilon that all jobs may ever spend on this dataset.
    #[arg(long, default_value_t = DEFAULT_EPSILON)]
    epsilon_limit: f64,
    /// The delta of the privacy budget's (epsilon, delta) guarantee. It must be at least 1e-9.
    #[arg(long, default_value_t = DEFAULT_DELTA)]
    delta: f64,
    /// The column that identifies a person, if a person can have several rows. The budget then protects persons. If
    /// left out, it is the `person` of the federation's codebook.
    #[arg(long, value_name = "COLUMN")]
    person: Option<String>,
    /// No person has several rows, so the budget protects single records. This option, --person or --unit is required,
    /// unless the federation's codebook names the person or describes every column of the table.
    #[arg(long, conflicts_with_all = ["person", "unit"])]
    no_person: bool,
    /// The privacy unit that the budget protects: one record, all records of a person, or all of this agency's data.
    /// Jobs with a different unit are refused. `dataset unit` changes it.
    #[arg(long, value_enum)]
    pub(crate) unit: Option<ProtectedUnit>,
    /// Charge the new dataset to the privacy budget of the registered dataset NAME. Use this for copies, parts and
    /// extracts of that dataset, and whenever the two datasets may contain the same people. A further dataset needs
    /// this option or --new-records.
    #[arg(
            long,
            value_name = "NAME",
            conflicts_with_all = ["epsilon_limit", "delta", "unit"]
        )]
    pub(crate) shares_budget_with: Option<String>,
    /// State that none of the dataset's people and records is in another dataset of this node, so that it may have its
    /// own budget. For new records of an existing dataset, use `dataset period` instead.
    #[arg(long, conflicts_with = "shares_budget_with")]
    pub(crate) new_records: bool,
}

impl AddArgs {
    /// Creates the options for a table with its own record-level budget.
    pub(crate) fn new(dir: &DataDir, name: &str, path: PathBuf, epsilon_limit: f64) -> Self {
        Self {
            dir: DataDirArg { data_dir: dir.path().to_owned() },
            name: DatasetArgument::new(name),
            path,
            format: None,
            table: FormatOptions::default(),
            mapping: None,
            declared_records: None,
            epsilon_limit,
            delta: DEFAULT_DELTA,
            person: None,
            no_person: false,
            unit: Some(ProtectedUnit::Record),
            shares_budget_with: None,
            new_records: false,
        }
    }

    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let mapping = self.mapping.as_deref().map(check::read_mapping).transpose()?;
        self.run_with(mapping).await
    }

    /// Returns the privacy unit that the options state.
    fn stated_unit(&self) -> Option<ProtectedUnit> {
        let by_person = self.person.as_ref().map(|_| ProtectedUnit::Person);
        self.unit.or(by_person).or(self.no_person.then_some(ProtectedUnit::Record))
    }

    /// Returns the dataset's privacy unit, and the person column if the policy is to name it.
    fn choose_unit(
        &self,
        ledger: &BudgetLedger,
        described: &Codebook,
    ) -> anyhow::Result<(ProtectedUnit, Option<String>)> {
        let (name, stated) = (self.name.as_str(), self.stated_unit());
        ensure!(
            self.person.is_none() || stated == Some(ProtectedUnit::Person),
            "--person needs the unit `person`"
        );
        let unit_of = |dataset: &str| ledger.account(dataset).map(|account| account.limit.unit);
        let by_codebook =
            described.person.clone().filter(|_| stated.is_none() && unit_of(name).is_none());
        let wanted = stated.or(by_codebook.as_ref().map(|_| ProtectedUnit::Person));
        let person = self.person.clone().or(by_codebook);
        let Some(other) = &self.shares_budget_with else {
            return Ok((wanted.or(unit_of(name)).unwrap_or_default(), person));
        };
        let shared = unit_of(other).with_context(|| format!("dataset {other} has no budget"))?;
        if let Some(wanted) = wanted.filter(|wanted| *wanted != shared) {
            bail!(
                "the privacy unit of {name} is the {wanted}, but the budget of {other} protects the {shared}. \
                 `tributary node dataset unit` changes the unit of a budget"
            );
        }
        Ok((shared, person))
    }

    /// Registers the table with the text of a mapping.
    pub(crate) async fn run_with(self, mapping: Option<String>) -> anyhow::Result<()> {
        let name = DatasetName::new(self.name.as_str())?;
        let limit = budget_limit(self.epsilon_limit, self.delta)?;
        let dir = self.dir.open()?;
        let path = location::absolute(&self.path)
            .with_context(|| format!("dataset file {}", self.path.display()))?;
        let mapping = super::table_location::add_options(mapping, &self.table)?;
        let mut source =
            Source { kind: self.format.clone().unwrap_or_default(), mapping, ..Source::default() };
        let registered = dir.storage().await?.datasets().await?;
        if let Some(old) = registered.iter().find(|old| old.name == name.as_str() && path.is_dir())
        {
            source = super::folder::inherit(source, &old.source)?;
        }
        let failure_context = || format!("{} could not be registered", path.display());
        let described = codebook::received(&dir, name.as_str()).unwrap_or_default();
        let mut source = super::folder::describe(&path, source, &described, None)
            .with_context(failure_context)?;
        // A dataset that was registered without a unit for its time spans keeps its reading rules.
        let lacks_unit =
            |old: &DatasetRow| old.records().is_ok_and(|old| old.mapping().timedeltas().is_none());
        if !registered.iter().any(|old| old.name == name.as_str() && lacks_unit(old)) {
            source = format_detection::read_time_spans_by_card(&path, source)
                .with_context(failure_context)?;
        }
        let ledger = BudgetLedger::replay(&dir.storage().await?.ledger_entries().await?)?;
        let (unit, person) = self.choose_unit(&ledger, &described)?;
        let budget = match &self.shares_budget_with {
            Some(other) => BudgetSource::SharedWith(other.clone()),
            None => BudgetSource::NewAccount(limit.for_unit(unit)),
        };
        // The rows of a budget with periods must be dated alike in all its datasets.
        let is_dated_alike = |old: &&DatasetRow| {
            would_share(&ledger, &budget, &old.name) && ledger.date_rule(&old.name).is_some()
        };
        let earlier = registered.iter().find(|old| old.name == name.as_str());
        let earlier = earlier.or_else(|| registered.iter().find(is_dated_alike));
        format_detection::store_sql_settings(&path, &mut source, earlier.map(|old| &old.source))
            .with_context(failure_context)?;
        let detected_rows = format_detection::detect_format(unit, &path, &mut source)
            .with_context(failure_context)?;
        let records = source.records(&path).map_err(anyhow::Error::msg)?;
        let rows = records.check_with_row_count(detected_rows, self.declared_records.unwrap_or(0));
        let rows = rows.with_context(failure_context)?;
        let declared = match self.declared_records {
            Some(0) => bail!("--declared-records must be at least 1"),
            Some(declared) => declared,
            None => default_declared_records(&dir, name.as_str(), rows).await?,
        };
        let count_warning =
            self.declared_records.and_then(|n| declared_count_warning(name.as_str(), n, rows));
        if let Some(remark) = count_warning {
            warning!("dataset_registration", "{remark}").emit();
        }
        let name = name.as_str();
        // A ledger that was recovered from an export knows the dataset, and the statements that were made for it.
        if ledger.account(name).is_none() {
            if unit == ProtectedUnit::Record && self.stated_unit().is_none() {
                statements::require_person(&records, &described)?;
            }
            if self.shares_budget_with.is_none() && !self.new_records {
                statements::require_sharing(name, &registered)?;
            }
        }
        if let Some(column) = &person {
            unit::check_person_column(&records, column)
                .context("give --person COLUMN or --no-person")?;
        }
        register_dataset(&dir, name, &path, &source, declared, &budget).await?;
        if self.new_records {
            share::state_separate(&dir, name).await?;
        }
        if person.is_some() {
            unit::change(&dir, name, unit, person.as_deref()).await?;
        }
        if self.declared_records.is_none() {
            println!(
                "{name}: the public record count is {declared}, rounded with room for growth from the number of rows; \
                 --declared-records sets another number"
            );
        }
        Ok(())
    }
}

/// The privacy budget account to which a new dataset is charged.
#[derive(Debug, Clone)]
pub(super) enum BudgetSource {
    /// A new account.
    NewAccount(BudgetLimit),
    /// The account of another dataset.
    SharedWith(String),
}

/// Registers a table with a new or shared account. Does nothing if it is already registered on the same terms, which
/// are its file, declared record count and budget.
pub(super) async fn register_dataset(
    dir: &DataDir,
    name: &str,
    path: &Path,
    source: &Source,
    declared_records: u64,
    budget: &BudgetSource,
) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    // Hash the files before taking the ledger lock, which pauses the daemon.
    let content = duplicates::Content::read(path, source);
    let content = content.with_context(|| format!("reading {}", path.display()))?;
    let datasets_before_lock = storage.datasets().await?;
    let mut copies = duplicates::duplicates_of(path, &content, &datasets_before_lock);
    let _ledger_lock = ledger_handover::lock_ledger(dir.path(), "dataset add").await?;
    if let Some(row) = storage.withdrawn().await?.get(name) {
        bail!(
            "{name} has been withdrawn since {}, and no job can use it again: choose another name",
            row.since()
        );
    }
    let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let row = DatasetRow {
        name: name.to_owned(),
        path: path.to_str().context("the path is not UTF-8")?.to_owned(),
        declared_records,
        content: Some(content.records.clone()),
        source: source.clone(),
    };
    let registered = storage.datasets().await?;
    if let Some(old) = registered.iter().find(|d| d.name == name) {
        let same = location::is_same(Path::new(&old.path), path)
            && old.declared_records == row.declared_records;
        if !same || !has_same_budget(&ledger, name, budget) {
            bail!(
                "a dataset {name} is already registered, with another file, count or budget; these settings cannot be \
                 changed by adding it again. If the count was a mistake, `dataset declare` corrects it. If the table has \
                 moved, run `{}`",
                relocate_command(name, path)
            );
        }
        // Ignore the detected format, which a registration by an older software version may lack.
        if format_detection::owner_settings(&old.source) != format_detection::owner_settings(source)
        {
            bail!(
                "{name} is already registered with the same settings, except for its format or mapping: \
                 `dataset map` replaces a mapping"
            );
        }
        println!("{name} is already registered with the same settings");
        warn_of_unfollowed_link(old, path);
        return Ok(());
    }
    // The same records under two names must not have two budgets. Repeat the search for duplicates if the registered
    // datasets changed before the lock was taken.
    if registered != datasets_before_lock {
        copies = duplicates::duplicates_of(path, &content, &registered);
    }
    for (other, duplicate_kind) in copies {
        if !would_share(&ledger, budget, &other.name) {
            bail!(
                "{} {duplicate_kind}, as {}: a table can have only one budget. To register the table under a second \
                 name, use --shares-budget-with {}",
                row.path,
                other.name,
                other.name
            );
        }
    }
    let (at, identity) = (timestamp(), dir.identity()?);
    // Write no ledger entry if the ledger already has the dataset with this budget. That happens when the ledger was
    // recovered from an export that is newer than the database's list of datasets.
    let entry = match budget {
        _ if has_same_budget(&ledger, name, budget) => None,
        BudgetSource::NewAccount(limit) => Some(ledger.register(name, *limit, &at, &identity)?),
        BudgetSource::SharedWith(other) => Some(ledger.share(name, other, &at, &identity)?),
    };
    super::identifiers::check_rule(dir.path(), &row, &ledger)?;
    storage.add_dataset(&row, entry.as_ref()).await?;
    let event = Event::DatasetAdded {
        dataset: name.to_owned(),
        declared_records,
        dataset_version: version::from_content_hash(
            &content.whole,
            &version::source_salt(source, &storage.salt().await?),
        ),
        by: audit::describe_account(),
    };
    context::record_event(&storage, &event).await?;
    super::identifiers::audit_rule(&storage, None, &row).await?;
    let account = ledger.account_name(name).unwrap_or(name);
    let status = ledger.status(name).context("the dataset has no budget")?;
    let budget_label = if account == name {
        "budget".to_owned()
    } else {
        format!("shares the budget of {account}:")
    };
    println!(
        "{name}: {} records declared to others in place of the true count; {budget_label} epsilon {} at delta {:e} \
         per {}, over all jobs",
        row.declared_records, status.limit, status.delta, status.unit
    );
    if let Some(own) = ledger.accounts().get(name) {
        println!("{name}: the whole budget pays for {}", own.limit.describe_capacity());
    }
    Ok(())
}

/// Warns if a dataset is given again through a link that its registration does not follow.
pub(crate) fn warn_of_unfollowed_link(registered: &DatasetRow, given: &Path) {
    let DatasetRow { name, path, .. } = registered;
    if Path::new(path) != given && location::has_link(given) {
        let command = relocate_command(name, given);
        warning!(
            "dataset_registration",
            "{name} is registered at {path}, and does not follow the symbolic link that you gave. To follow it, run `{command}`"
        )
        .emit();
    }
}

fn relocate_command(name: &str, path: &Path) -> String {
    format!("tributary node dataset relocate {name} --path {}", quoted(path))
}

/// Returns whether the ledger already has the dataset with this budget limit or shared account.
fn has_same_budget(ledger: &BudgetLedger, name: &str, budget: &BudgetSource) -> bool {
    match budget {
        // Ignore the Renyi order. An account keeps its order when its limit is lowered, so the order may differ from
        // that of a new account with the same epsilon and delta.
        BudgetSource::NewAccount(limit) => {
            let guarantee = |l: &BudgetLimit| (l.epsilon, l.delta, l.unit);
            ledger.accounts().get(name).is_some_and(|d| guarantee(&d.limit) == guarantee(limit))
        }
        BudgetSource::SharedWith(other) => {
            ledger.shared().contains_key(name)
                && ledger.account_name(name) == ledger.account_name(other)
        }
    }
}

/// Returns whether a dataset that is registered with `budget` would share the account of `other`.
fn would_share(ledger: &BudgetLedger, budget: &BudgetSource, other: &str) -> bool {
    match budget {
        BudgetSource::NewAccount(_) => false,
        BudgetSource::SharedWith(with) => {
            let account = ledger.account_name(with);
            account.is_some() && account == ledger.account_name(other)
        }
    }
}

/// Returns a warning if the declared count is below the table's row count, or more than ten times the row count.
/// Neither case is an error, and declaring more is normal because tables grow.
pub(super) fn declared_count_warning(dataset: &str, declared: u64, rows: u64) -> Option<String> {
    if declared <= rows.saturating_mul(10) {
        return declared::excess_warning(dataset, declared, rows);
    }
    Some(format!(
        "--declared-records is {declared}, but the table has {rows} rows. Jobs use the declared numbers: if a \
         declared number is far too large, training makes smaller steps, and all agencies' query and evaluation \
         results lose precision. If the number is wrong, correct it with `tributary node dataset declare`"
    ))
}

/// Validates a budget's epsilon and delta. If epsilon is too large, the error names the largest integer epsilon, up to
/// 40, that is valid at this delta.
pub(crate) fn budget_limit(epsilon: f64, delta: f64) -> anyhow::Result<BudgetLimit> {
    if delta.is_nan() || delta < MIN_DELTA {
        bail!(
            "--delta {delta:e}: must be at least {MIN_DELTA:e}; the failure probability of masking \
             and cryptography in every job counts against delta"
        );
    }
    BudgetLimit::new(epsilon, delta).with_context(|| {
        let max_epsilon = (1..=40).rev().map(f64::from).find(|e| BudgetLimit::new(*e, delta).is_some());
        match max_epsilon.filter(|max_epsilon| epsilon > *max_epsilon) {
            Some(max_epsilon) => format!(
                "an epsilon limit of {epsilon} at delta {delta:e} is too high: each job's delta cost for masking, \
                 noise sampling and cryptography grows with the limit, so a few jobs would exhaust delta. At most \
                 {max_epsilon} works at this delta"
            ),
            None => format!("an epsilon limit of {epsilon} at delta {delta:e} leaves no budget for jobs"),
        }
    })
}

/// Returns the default declared count: the dataset's existing one, or else `rows` rounded up with room for growth.
async fn default_declared_records(dir: &DataDir, name: &str, rows: u64) -> anyhow::Result<u64> {
    let registered = dir.storage().await?.datasets().await?;
    let registered = registered.iter().find(|row| row.name == name).map(|row| row.declared_records);
    if let Some(warning) =
        super::disclosure::row_count_warning(rows).filter(|_| registered.is_none())
    {
        warning!("dataset_registration", "{warning}").emit();
    }
    Ok(registered.unwrap_or_else(|| declared::default_for(rows)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget_ledger::ProtectedUnit;

    #[test]
    fn declared_count_far_from_the_row_count_gives_a_warning() {
        assert_eq!(
            [(47_000, 46_849), (1000, 100), (200, 200)]
                .map(|(n, rows)| declared_count_warning("d", n, rows)),
            [None, None, None]
        );
        assert!(declared_count_warning("d", 27, 27_000).unwrap().contains("outgrows the room"));
        assert!(declared_count_warning("d", 50_000_000, 10).unwrap().contains("has 10 rows"));
    }

    #[test]
    fn too_small_delta_or_epsilon_is_rejected() {
        let error = budget_limit(2.0, 1e-10).unwrap_err().to_string();
        assert!(error.contains("at least 1e-9"), "{error}");
        assert!(budget_limit(0.001, 1e-6).unwrap_err().to_string().contains("no budget for jobs"));
        budget_limit(2.0, 1e-6).unwrap();
    }

    #[tokio::test]
    async fn registering_a_file_again_cannot_change_its_count_or_budget() {
        let (root, dir) = crate::fixtures::enrolled_data_dir();
        let table = root.path().join("t.csv");
        std::fs::write(&table, "x,y\n1,0\n").unwrap();
        let limit = |epsilon| BudgetSource::NewAccount(budget_limit(epsilon, 1e-6).unwrap());
        register_dataset(&dir, "a", &table, &Source::default(), 10, &limit(2.0)).await.unwrap();
        register_dataset(&dir, "a", &table, &Source::default(), 10, &limit(2.0)).await.unwrap();
        let second_name_error =
            register_dataset(&dir, "b", &table, &Source::default(), 10, &limit(2.0))
                .await
                .unwrap_err()
                .to_string();
        assert!(
            second_name_error.contains("as a: a table can have only one budget"),
            "{second_name_error}"
        );
        let person_level_limit = budget_limit(2.0, 1e-6).unwrap().for_unit(ProtectedUnit::Person);
        for (count, terms) in
            [(11, limit(2.0)), (10, limit(3.0)), (10, BudgetSource::NewAccount(person_level_limit))]
        {
            assert!(
                register_dataset(&dir, "a", &table, &Source::default(), count, &terms)
                    .await
                    .is_err()
            );
        }
        let storage = dir.storage().await.unwrap();
        assert_eq!(storage.datasets().await.unwrap().len(), 1);
        assert_eq!(storage.ledger_entries().await.unwrap().len(), 1);
        // Registering the dataset again without a count keeps the declared one.
        assert_eq!(default_declared_records(&dir, "a", 1).await.unwrap(), 10);
        assert_eq!(default_declared_records(&dir, "new", 1).await.unwrap(), 100);
    }

    #[tokio::test]
    async fn copied_dataset_must_share_the_original_budget() {
        let (root, dir) = crate::fixtures::enrolled_data_dir();
        let (table, copy) = (root.path().join("t.csv"), root.path().join("copy.csv"));
        std::fs::write(&table, "x,y\n1,0\n").unwrap();
        std::fs::copy(&table, &copy).unwrap();
        let own_budget = BudgetSource::NewAccount(budget_limit(2.0, 1e-6).unwrap());
        register_dataset(&dir, "a", &table, &Source::default(), 10, &own_budget).await.unwrap();
        let refused = register_dataset(&dir, "b", &copy, &Source::default(), 10, &own_budget)
            .await
            .unwrap_err()
            .to_string();
        assert!(refused.contains("is a copy of a file"), "{refused}");
        assert!(refused.contains("--shares-budget-with a"), "{refused}");
        let shared_with = |name: &str| BudgetSource::SharedWith(name.into());
        assert!(
            register_dataset(&dir, "b", &copy, &Source::default(), 10, &shared_with("none"))
                .await
                .is_err()
        );
        for _ in 0..2 {
            register_dataset(&dir, "b", &copy, &Source::default(), 10, &shared_with("a"))
                .await
                .unwrap();
        }
        // Sharing with a dataset that itself shares an account resolves to that account.
        register_dataset(&dir, "c", &copy, &Source::default(), 10, &shared_with("b"))
            .await
            .unwrap();
        let storage = dir.storage().await.unwrap();
        let ledger = BudgetLedger::replay(&storage.ledger_entries().await.unwrap()).unwrap();
        assert_eq!((ledger.account_name("b"), ledger.account_name("c")), (Some("a"), Some("a")));
        assert_eq!(ledger.accounts().len(), 1);
        assert!(
            register_dataset(&dir, "b", &copy, &Source::default(), 10, &own_budget).await.is_err(),
            "settings cannot be changed"
        );
    }
}
