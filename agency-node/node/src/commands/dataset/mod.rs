//! The `agency-node dataset` commands, which manage the datasets that jobs may use and their budgets.

pub(super) mod add;
pub(crate) mod card;
mod check;
mod declare;
mod extremes;
mod format_detection;
mod new_version;
mod retire;
mod share;
pub(super) mod table_location;
mod withdraw;

use std::path::PathBuf;

use clap::Subcommand;

use super::DataDirArg;
use crate::commands::support::names::DatasetArgument;

/// Register and list the datasets that jobs may ask for.
#[derive(Debug, Subcommand)]
pub enum Dataset {
    /// Register a table under a name and create its privacy budget. The budget's limit can later be lowered, but never
    /// raised.
    ///
    /// A table may be CSV with a header, JSON lines or fixed-width text (each optionally in gzip or zip), Parquet or
    /// Excel. It needs at least one row and, after the mapping's row filter, at most 52,428,800. A larger table can
    /// serve queries only, and --declared-records must then exceed 52,428,800. Each job defines how cells are
    /// interpreted; see `dataset check`. The path may also be a folder of texts or images; its unusable files are
    /// listed, and all other files are used. If a format such as the decimal mark is ambiguous, the command fails and
    /// prints the lines to add to the table's mapping. The command works while the daemon runs, and does not interrupt
    /// the daemon's jobs.
    Add(add::AddArgs),
    /// Convert a SAS, Stata or SPSS file to Parquet or CSV, which you can then register with `dataset add`.
    ///
    /// Value labels replace their codes, dates are written as calendar dates, and special and user-defined missing
    /// values become ordinary missing values. Needs Python with the package pyreadstat (`pip install pyreadstat`).
    Convert(tributary_convert::Options),
    /// Check a registered table against a job file, cell by cell. Nothing is sent.
    ///
    /// Prints a confidential report, without noise, of how many cells in each column were read, missing, not numeric,
    /// out of bounds or not among the values that the job lists, and which rows would be skipped. It then gives the
    /// line and column of the first error: an unreadable row, text that is not UTF-8, a number that is not finite, or
    /// an invalid label. The daemon does not stop at such errors, because whether it accepts a job must not depend on
    /// any row. It skips the row or treats the number as missing, and logs the counts locally. Use this command before
    /// a job runs to confirm that the table is what the job expects.
    Check {
        #[command(flatten)]
        dataset: DatasetArgs,
        /// The TOML job file from the central team.
        #[arg(long, value_name = "JOB.toml")]
        job: PathBuf,
        /// Use this mapping for the check instead of the stored one, which stays unchanged. As with `dataset map`, the
        /// column formats that are detected in the table are added to the mapping.
        #[arg(long, value_name = "MAPPING.toml")]
        mapping: Option<PathBuf>,
        /// Also show the cell values that are not among the job's categories or labels, and those that have no entry in
        /// the mapping's code tables.
        #[arg(long)]
        codes: bool,
    },
    /// Replace the mapping of a registered dataset. Its budget and terms stay as they are.
    ///
    /// The new mapping must fit the dataset's file; otherwise the old mapping stays. The daemon may keep running. A job
    /// in progress keeps its records in memory, so it sees the new mapping only after the node restarts. As after a
    /// change to the dataset's file, the job may then need a new approval. If the job uses both differential privacy
    /// and evaluation rounds, it ends at this node when its records change.
    Map {
        #[command(flatten)]
        dataset: DatasetArgs,
        /// The new mapping. If neither this option nor --redetect is given, the stored mapping that you wrote earlier
        /// is printed and removed.
        #[arg(long, value_name = "MAPPING.toml")]
        mapping: Option<PathBuf>,
        /// Keep the mapping that you wrote, and detect the format of the dataset's file again. Use this after an
        /// intended change of that format.
        #[arg(long, conflicts_with = "mapping")]
        redetect: bool,
    },
    /// Correct the declared number of records after a mistake. The daemon may keep running.
    ///
    /// Refused while a job that uses the old number is running or pending; finished jobs keep the declared number with
    /// which they ran. Every declared number is published without noise and is not charged to any privacy budget, so do
    /// not update it to track a growing table.
    Declare {
        #[command(flatten)]
        dataset: DatasetArgs,
        /// The number of records to publish from now on.
        #[arg(long)]
        declared_records: u64,
    },
    /// Retire a dataset: new jobs cannot use it. Jobs in progress continue with it, and its budget and history stay.
    ///
    /// A running daemon applies the change within seconds.
    Retire {
        #[command(flatten)]
        dataset: DatasetArgs,
        /// Let new jobs use the dataset again.
        #[arg(long)]
        undo: bool,
    },
    /// Permanently withdraw a dataset: no job uses it again, and the aggregator is informed. This cannot be undone.
    ///
    /// Running jobs that use the dataset end at this node before they spend more privacy budget. The aggregator marks
    /// the models that were trained on the dataset, but those models keep what they have learnt. The dataset's budget,
    /// history and audit events are kept. A running daemon applies the change within seconds. For a reversible
    /// alternative, use `dataset retire`.
    Withdraw {
        #[command(flatten)]
        dataset: DatasetArgs,
        /// The reason, which is stored only in this agency's audit log.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Merge a dataset's budget into that of another dataset about the same people. The daemon may keep running.
    ///
    /// Use this for datasets that were registered without `--shares-budget-with`. The merged budget has the combined
    /// spending of both budgets, the lower of their epsilon limits and the smaller of their deltas. The merge cannot be
    /// undone, and is refused while a job is in progress on either dataset.
    ShareBudget {
        #[command(flatten)]
        dataset: DatasetArgs,
        /// The dataset whose budget is to be shared.
        #[arg(long, value_name = "NAME")]
        with: String,
        /// Merge the budgets even if that leaves nothing to spend.
        #[arg(long)]
        leave_nothing: bool,
    },
    /// Publish a dataset card: a description that you write and the node signs, so that researchers can find the
    /// dataset.
    ///
    /// Every user with a role at the aggregator may read the card. Nothing in it is derived from the records. Without
    /// an option, the command shows whether a card exists. A running daemon applies a change within seconds.
    Card {
        #[command(flatten)]
        dataset: DatasetArgs,
        #[command(flatten)]
        action: card::CardAction,
    },
    /// List the datasets.
    List(DataDirArg),
}

// The options that name a registered dataset.
#[derive(Debug, clap::Args)]
pub struct DatasetArgs {
    #[command(flatten)]
    dir: DataDirArg,
    #[command(flatten)]
    name: DatasetArgument,
}

impl Dataset {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Add(args) => args.run().await,
            Self::Convert(options) => Ok(tributary_convert::run(&options)?),
            Self::Check { dataset: DatasetArgs { dir, name }, job, mapping, codes } => {
                let dir = dir.open()?;
                let (storage, assets) = (dir.storage().await?, dir.assets());
                let (name, mapping) = (name.as_str(), mapping.as_deref());
                let unit = format_detection::protected_unit(&dir, name).await?;
                let check = check::CheckOptions { name, job: &job, mapping, unit, codes, assets };
                check::check_dataset(&storage.datasets().await?, &check)
            }
            Self::Map { dataset: DatasetArgs { dir, name }, redetect: true, .. } => {
                check::redetect(&dir.open()?, name.as_str()).await
            }
            Self::Map { dataset: DatasetArgs { dir, name }, mapping, .. } => {
                check::replace_mapping(&dir.open()?, name.as_str(), mapping.as_deref()).await
            }
            Self::Declare { dataset: DatasetArgs { dir, name }, declared_records } => {
                declare::declare(&dir.open()?, name.as_str(), declared_records).await
            }
            Self::Retire { dataset: DatasetArgs { dir, name }, undo } => {
                retire::retire(&dir.open()?, name.as_str(), undo).await
            }
            Self::Withdraw { dataset: DatasetArgs { dir, name }, reason, yes } => {
                withdraw::withdraw(&dir.open()?, name.as_str(), &reason, yes).await
            }
            Self::ShareBudget { dataset: DatasetArgs { dir, name }, with, leave_nothing } => {
                let (dir, _lock) = dir.lock_ledger("dataset share-budget").await?;
                share::share_budget(&dir, (name.as_str(), &with), leave_nothing).await
            }
            Self::Card { dataset: DatasetArgs { dir, name }, action } => {
                card::run_card_action(&dir.open()?, name.as_str(), &action).await
            }
            Self::List(dir) => {
                let storage = dir.open()?.storage().await?;
                let (retired, withdrawn) = (storage.retired().await?, storage.withdrawn().await?);
                for row in storage.datasets().await? {
                    let format_description = row.records().map_or_else(|e| e, |r| r.description());
                    let status_note = match withdrawn.get(&row.name) {
                        Some(row) => {
                            Some(format!("; withdrawn since {}: {}", row.since(), row.reason))
                        }
                        None => {
                            retired.get(&row.name).map(|since| format!("; retired since {since}"))
                        }
                    };
                    println!(
                        "{:<24} {:>12} declared  {} ({format_description}){}",
                        row.name,
                        row.declared_records,
                        row.path,
                        status_note.unwrap_or_default()
                    );
                }
                Ok(())
            }
        }
    }
}
