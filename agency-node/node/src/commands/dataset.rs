//! `agency-node dataset`: what jobs may ask for, and what it may cost.

mod add;
pub(crate) mod card;
mod check;
mod declare;
mod retire;
mod share;
mod withdraw;
mod written;

use std::path::PathBuf;

use anyhow::{Context, bail};
use clap::Subcommand;
use tributary_wire::DatasetName;

use self::add::BudgetSource;
use super::Dir;
use crate::book::ProtectedUnit;
use crate::records::Kind;
use crate::storage::Source;

/// Register and list the datasets that jobs may ask for.
#[derive(Debug, Subcommand)]
pub enum Dataset {
    /// Register a table under a name and open its privacy budget. The budget's terms can only become stricter later.
    ///
    /// The file must be a table (CSV with a header in UTF-8, JSON lines, or Parquet) of at least one
    /// and, after the mapping's row filter, at most 52,428,800 rows, unless it is for questions alone and more are declared. What its cells mean is a job's to
    /// define; see `dataset check`. In a folder of texts or images, files that cannot be used are listed, and all others
    /// count. Works beside the running daemon, whose jobs go on.
    Add {
        #[command(flatten)]
        dir: Dir,
        /// The name that jobs use.
        #[arg(long)]
        name: String,
        /// The file. It is read in place and never copied.
        #[arg(long)]
        path: PathBuf,
        /// What the file is, if neither its name (.csv, .jsonl, .parquet) nor the mapping says.
        #[arg(long, value_parser = Kind::NAMES)]
        format: Option<String>,
        /// How its columns become those that jobs use: a TOML file, which is checked and stored.
        /// `dataset map` replaces it later.
        #[arg(long, value_name = "MAPPING.toml")]
        mapping: Option<PathBuf>,
        /// The number of records to publish, a constant that scales averages.
        /// Without this flag it is the next round number above the table's rows that leaves room for growth. It becomes
        /// public outside any privacy budget: if even its size matters, give a number that is known anyway.
        #[arg(long)]
        declared_records: Option<u64>,
        /// Most epsilon that all jobs together may ever spend on this dataset.
        #[arg(long, default_value_t = 4.0)]
        epsilon_limit: f64,
        /// Delta that this limit is stated for, at least 1e-9.
        #[arg(long, default_value_t = 1e-6)]
        delta: f64,
        /// The unit of privacy, which the budget protects: one record, all records of a person, or all that this
        /// agency holds. Jobs that protect less are refused.
        #[arg(long, value_enum, default_value_t)]
        unit: ProtectedUnit,
        /// Pay from the budget of this registered dataset instead: for copies, parts and extracts
        /// of it, and wherever the same people may be in both.
        #[arg(
            long,
            value_name = "NAME",
            conflicts_with_all = ["epsilon_limit", "delta", "unit"]
        )]
        shares_budget_with: Option<String>,
    },
    /// Check a registered table against a job file, cell by cell. Nothing is sent.
    ///
    /// Prints a report for you alone: per column how many cells were read, missing, not a number,
    /// out of the job's bounds or in none of its lists, and which rows would be skipped. Then says line
    /// and column of the first thing that is wrong: a row that cannot be read, text that is not
    /// UTF-8, a number that is not finite, a label that is neither value. The daemon does not stop
    /// at any of these, because its answer to a job must not depend on a record: it leaves out the
    /// row (or takes the number as missing) and says how often in its own log. So check here,
    /// before a job runs, whether the table means what the job expects.
    Check {
        #[command(flatten)]
        dir: Dir,
        /// The registered name.
        #[arg(long)]
        name: String,
        /// The job file, TOML, as the central team gives it out.
        #[arg(long, value_name = "JOB.toml")]
        job: PathBuf,
        /// Try this mapping instead of the stored one, as `dataset map` would store it: together with the column
        /// formats that are detected in the file.
        #[arg(long, value_name = "MAPPING.toml")]
        mapping: Option<PathBuf>,
        /// Also show cells that are in no list (codes of categories, labels and code tables).
        #[arg(long)]
        codes: bool,
    },
    /// Replace the mapping of a registered dataset. Its budget and terms stay as they are.
    ///
    /// The new mapping must fit the file; otherwise the old one stays. Works beside the running daemon: for a job in
    /// progress it is as if the file had changed.
    Map {
        #[command(flatten)]
        dir: Dir,
        /// The registered name.
        #[arg(long)]
        name: String,
        /// The new mapping; without it the table is read as it is, and the mapping that it had is printed.
        #[arg(long, value_name = "MAPPING.toml")]
        mapping: Option<PathBuf>,
    },
    /// Correct the declared number of records after a mistake. Works beside the running daemon.
    ///
    /// Refused while a job that was made with the old number is in progress or waits; jobs that are over keep theirs.
    /// Every number becomes public outside any privacy budget, so do not let it follow a table that grows.
    Declare {
        #[command(flatten)]
        dir: Dir,
        /// The registered name.
        #[arg(long)]
        name: String,
        /// The number of records to publish from now on.
        #[arg(long)]
        declared_records: u64,
    },
    /// Retire a dataset: new jobs cannot use it. Jobs in progress go on with it, and its budget and history stay.
    ///
    /// Works beside the running daemon, which notices within seconds.
    Retire {
        #[command(flatten)]
        dir: Dir,
        /// The registered name.
        #[arg(long)]
        name: String,
        /// Let new jobs use it again.
        #[arg(long)]
        undo: bool,
    },
    /// Withdraw a dataset for good: no job uses it again, and others are told. Nothing takes this back.
    ///
    /// Jobs in progress on it end here before they charge again. Models that have seen it are marked as such, and keep
    /// what they have learnt. Its budget, history and record stay. Works beside the running daemon, which notices within
    /// seconds. `dataset retire` can be undone.
    Withdraw {
        #[command(flatten)]
        dir: Dir,
        /// The registered name.
        #[arg(long)]
        name: String,
        /// Why; stays in this agency's own record.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// Do it without a question.
        #[arg(long)]
        yes: bool,
    },
    /// Let a dataset pay from the budget of another from now on, because the same people are in both. Works beside
    /// the running daemon.
    ///
    /// For datasets that were registered without `--shares-budget-with`. What both have spent is added up, the lower limit
    /// and the smaller delta hold for the sum, and this cannot be undone. Refused while a job is in progress on
    /// either.
    ShareBudget {
        #[command(flatten)]
        dir: Dir,
        /// The registered name.
        #[arg(long)]
        name: String,
        /// The dataset from whose budget it is to pay.
        #[arg(long, value_name = "NAME")]
        with: String,
        /// Join them even if that leaves nothing to spend.
        #[arg(long)]
        leave_nothing: bool,
    },
    /// Publish a description of a dataset, so that others can find it: a card that you write and the node signs.
    ///
    /// Everybody with a role at the aggregator may read it. None of it comes from the records. Without an option it
    /// shows whether there is a card. Works beside the running daemon, which notices within seconds.
    Card {
        #[command(flatten)]
        dir: Dir,
        /// The registered name.
        #[arg(long)]
        name: String,
        #[command(flatten)]
        action: card::CardAction,
    },
    /// List the datasets.
    List {
        #[command(flatten)]
        dir: Dir,
    },
}

impl Dataset {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Add {
                dir,
                name,
                path,
                format,
                mapping,
                declared_records,
                epsilon_limit,
                delta,
                unit,
                shares_budget_with,
            } => {
                let name = DatasetName::new(name)?;
                let terms = match shares_budget_with {
                    Some(other) => BudgetSource::SharedWith(other),
                    None => BudgetSource::Own(add::terms(epsilon_limit, delta)?.for_unit(unit)),
                };
                let dir = dir.open()?;
                let path = std::fs::canonicalize(&path)
                    .with_context(|| format!("dataset file {}", path.display()))?;
                let mapping = mapping.as_deref().map(check::read_mapping).transpose()?;
                let mut source = Source { kind: format.unwrap_or_default(), mapping };
                let refused = || format!("{} is not registered", path.display());
                let counted = written::complete(&path, &mut source).with_context(refused)?;
                let mut records = add::records(&path, &source)?;
                if !dir.storage().await?.datasets().await?.is_empty() {
                    // They are compared with it.
                    records = records.snapshot().with_context(refused)?;
                }
                let rows = records.check_after(counted, declared_records.unwrap_or(0));
                let rows = rows.with_context(refused)?;
                let declared = match declared_records {
                    Some(0) => bail!("--declared-records must be at least 1"),
                    Some(declared) => declared,
                    None => add::declared(&dir, name.as_str(), rows).await?,
                };
                let named = declared_records.and_then(|n| add::remark_on(name.as_str(), n, rows));
                if let Some(remark) = named {
                    eprintln!("warning: {remark}");
                }
                let name = name.as_str();
                if add::add(&dir, name, &path, &source, declared, &terms).await? {
                    add::warn_of_overlaps(&dir, name, &records).await?;
                }
                if declared_records.is_none() {
                    println!(
                        "{name}: {declared} is published as its number of records, a round one with room for growth; \
                         --declared-records sets another one"
                    );
                }
                Ok(())
            }
            Self::Check { dir, name, job, mapping, codes } => {
                let dir = dir.open()?;
                let (storage, assets) = (dir.storage().await?, dir.assets());
                let (name, mapping) = (name.as_str(), mapping.as_deref());
                let check = check::Check { name, job: &job, mapping, codes, assets };
                check::check(&storage.datasets().await?, &check)
            }
            Self::Map { dir, name, mapping } => {
                check::map(&dir.open()?, &name, mapping.as_deref()).await
            }
            Self::Declare { dir, name, declared_records } => {
                declare::declare(&dir.open()?, &name, declared_records).await
            }
            Self::Retire { dir, name, undo } => retire::retire(&dir.open()?, &name, undo).await,
            Self::Withdraw { dir, name, reason, yes } => {
                withdraw::withdraw(&dir.open()?, &name, &reason, yes).await
            }
            Self::ShareBudget { dir, name, with, leave_nothing } => {
                let (dir, _lock) = dir.with_book("dataset share-budget").await?;
                share::share(&dir, (&name, &with), leave_nothing).await
            }
            Self::Card { dir, name, action } => card::card(&dir.open()?, &name, &action).await,
            Self::List { dir } => {
                let storage = dir.open()?.storage().await?;
                let (retired, withdrawn) = (storage.retired().await?, storage.withdrawn().await?);
                for row in storage.datasets().await? {
                    let how = row.records().map_or_else(|e| e, |r| r.description());
                    let since = match withdrawn.get(&row.name) {
                        Some(row) => {
                            Some(format!("; withdrawn since {}: {}", row.since(), row.reason))
                        }
                        None => {
                            retired.get(&row.name).map(|since| format!("; retired since {since}"))
                        }
                    };
                    println!(
                        "{:<24} {:>12} declared  {} ({how}){}",
                        row.name,
                        row.declared_records,
                        row.path,
                        since.unwrap_or_default()
                    );
                }
                Ok(())
            }
        }
    }
}
