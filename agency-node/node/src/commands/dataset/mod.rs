//! `agency-node dataset`: what jobs may ask for, and what it may cost.

pub(super) mod add;
pub(crate) mod card;
mod check;
mod declare;
mod extremes;
pub(super) mod part;
mod retire;
mod share;
mod withdraw;
mod written;

use std::path::PathBuf;

use clap::Subcommand;

use super::Dir;
use crate::commands::support::names::DatasetArgument;

/// Register and list the datasets that jobs may ask for.
#[derive(Debug, Subcommand)]
pub enum Dataset {
    /// Register a table under a name and open its privacy budget. The budget's terms can only become stricter later.
    ///
    /// The file must be a table (CSV with a header, JSON lines or fixed-width text, each also in gzip or zip; Parquet; Excel) of at least one
    /// and, after the mapping's row filter, at most 52,428,800 rows, unless it is for questions alone and more are declared. What its cells mean is a job's to
    /// define; see `dataset check`. In a folder of texts or images, files that cannot be used are listed, and all others
    /// count. If the cells do not clearly show a format, such as the decimal mark, the table is refused with the lines to
    /// add to its mapping. Works beside the running daemon, whose jobs go on.
    Add(add::AddArgs),
    /// Convert a file of SAS, Stata or SPSS to Parquet or CSV, which `dataset add` registers.
    ///
    /// Value labels replace their codes, dates become dates, and special and user-defined missing values become missing.
    /// Needs Python with the package pyreadstat (`pip install pyreadstat`).
    Convert(tributary_convert::Options),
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
        dataset: Named,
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
        dataset: Named,
        /// The new mapping; without it the table is read as it is, and the mapping that it had is printed.
        #[arg(long, value_name = "MAPPING.toml")]
        mapping: Option<PathBuf>,
        /// Keep the mapping that you wrote, and detect the file's format again: accepts a changed export.
        #[arg(long, conflicts_with = "mapping")]
        redetect: bool,
    },
    /// Correct the declared number of records after a mistake. Works beside the running daemon.
    ///
    /// Refused while a job that was made with the old number is in progress or waits; jobs that are over keep theirs.
    /// Every number becomes public outside any privacy budget, so do not let it follow a table that grows.
    Declare {
        #[command(flatten)]
        dataset: Named,
        /// The number of records to publish from now on.
        #[arg(long)]
        declared_records: u64,
    },
    /// Retire a dataset: new jobs cannot use it. Jobs in progress go on with it, and its budget and history stay.
    ///
    /// Works beside the running daemon, which notices within seconds.
    Retire {
        #[command(flatten)]
        dataset: Named,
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
        dataset: Named,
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
        dataset: Named,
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
        dataset: Named,
        #[command(flatten)]
        action: card::CardAction,
    },
    /// List the datasets.
    List(Dir),
}

// The options that name a registered dataset.
#[derive(Debug, clap::Args)]
pub struct Named {
    #[command(flatten)]
    dir: Dir,
    #[command(flatten)]
    name: DatasetArgument,
}

impl Dataset {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Add(args) => args.run().await,
            Self::Convert(options) => Ok(tributary_convert::run(&options)?),
            Self::Check { dataset: Named { dir, name }, job, mapping, codes } => {
                let dir = dir.open()?;
                let (storage, assets) = (dir.storage().await?, dir.assets());
                let (name, mapping) = (name.as_str(), mapping.as_deref());
                let unit = written::protected_unit(&dir, name).await?;
                let check = check::Check { name, job: &job, mapping, unit, codes, assets };
                check::check(&storage.datasets().await?, &check)
            }
            Self::Map { dataset: Named { dir, name }, redetect: true, .. } => {
                check::redetect(&dir.open()?, name.as_str()).await
            }
            Self::Map { dataset: Named { dir, name }, mapping, .. } => {
                check::map(&dir.open()?, name.as_str(), mapping.as_deref()).await
            }
            Self::Declare { dataset: Named { dir, name }, declared_records } => {
                declare::declare(&dir.open()?, name.as_str(), declared_records).await
            }
            Self::Retire { dataset: Named { dir, name }, undo } => {
                retire::retire(&dir.open()?, name.as_str(), undo).await
            }
            Self::Withdraw { dataset: Named { dir, name }, reason, yes } => {
                withdraw::withdraw(&dir.open()?, name.as_str(), &reason, yes).await
            }
            Self::ShareBudget { dataset: Named { dir, name }, with, leave_nothing } => {
                let (dir, _lock) = dir.with_book("dataset share-budget").await?;
                share::share(&dir, (name.as_str(), &with), leave_nothing).await
            }
            Self::Card { dataset: Named { dir, name }, action } => {
                card::card(&dir.open()?, name.as_str(), &action).await
            }
            Self::List(dir) => {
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
