//! The `tributary node dataset` commands, which manage the datasets that jobs may use and their budgets.

pub(super) mod add;
pub(crate) mod card;
pub(super) mod check;
mod confirmed_key;
mod declare;
pub(crate) mod disclosure;
mod exposure;
mod extremes;
pub(crate) mod fit;
pub(crate) mod folder;
pub(crate) mod format_detection;
pub(crate) mod identifiers;
pub(super) mod key;
mod list;
mod new_version;
pub(super) mod period;
mod retire;
pub(crate) mod share;
pub(super) mod table_location;
pub(super) mod unit;
mod withdraw;

use std::path::PathBuf;

use clap::Subcommand;

use self::fit::Confirmation;
use super::{DataDirArg, ListingArgs};
use crate::budget_ledger::ProtectedUnit;
use crate::commands::support::names::DatasetArgument;
use crate::commands::support::terminal::Terminal;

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
    Add(Box<add::AddArgs>),
    /// Convert a SAS, Stata or SPSS file to Parquet or CSV, or a folder of documents to text files.
    ///
    /// Value labels replace their codes, dates are written as calendar dates, and special and user-defined missing
    /// values become ordinary missing values. A number that has labels for only some values stays a number. The labels,
    /// with their codes and order, are saved in TABLE.card.toml beside the output. Needs Python with the package pyreadstat
    /// (`pip install pyreadstat`).
    ///
    /// For a folder, writes the visible text of each PDF, Word, HTML, RTF and .eml file to OUT/NAME.txt, such as
    /// report.pdf.txt. Repeat the command to follow new, changed and deleted files. Needs the Python extra `documents`.
    Convert(tributary_convert::Options),
    /// Check a registered table against its card or a job file, cell by cell. Nothing is sent.
    ///
    /// Prints the dataset's open problems, each with its code and remedy. Fails if the source is unreadable, if a
    /// problem such as duplicate records invalidates the stated privacy guarantee, or if jobs would unintentionally
    /// lose rows, as when at least 5 % of them are malformed. Run it after each refresh of the table.
    ///
    /// Without --job, also prints each column's shares of missing, unlisted and out-of-bounds values.
    ///
    /// With --job, prints a confidential report, without noise, of how many cells in each column were read, missing, not numeric,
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
        job: Option<PathBuf>,
        /// Use this mapping for the check instead of the stored one, which stays unchanged. As with `dataset map`, the
        /// column formats that are detected in the table are added to the mapping.
        #[arg(long, value_name = "MAPPING.toml")]
        mapping: Option<PathBuf>,
        /// Also show the cell values that are not among the card's or the job's values, and those that have no entry in
        /// the mapping's code tables.
        #[arg(long)]
        codes: bool,
        /// State that the present export is right, although it has lost rows or values. This closes the problem
        /// `broken_export`, and later exports are compared with this one.
        #[arg(long, conflicts_with_all = ["job", "mapping", "codes"])]
        accept_export: bool,
    },
    /// Replace the mapping of a registered dataset. Its privacy budget, with its limit and privacy unit, stays as it
    /// is.
    ///
    /// A mapping is a TOML file that translates the table's column names, codes and units into those that jobs use. The
    /// new mapping must fit the dataset's file; otherwise the old mapping stays. The daemon may keep running. A job in
    /// progress treats the new mapping like a change to the dataset's file, and may need a new approval.
    Map {
        #[command(flatten)]
        dataset: DatasetArgs,
        /// The new mapping. If no option is given, the stored mapping that you wrote earlier
        /// is printed and removed.
        #[arg(long, value_name = "MAPPING.toml")]
        mapping: Option<PathBuf>,
        /// Keep the mapping that you wrote, and detect the format of the dataset's file again. Use this after an
        /// intended change of that format.
        #[arg(long, conflicts_with = "mapping")]
        redetect: bool,
        /// Compare the table with its card, and propose rules for renamed columns and for other spellings of the card's
        /// values. After your confirmation, they are added to the stored mapping.
        #[arg(long, conflicts_with_all = ["mapping", "redetect"])]
        propose: bool,
        /// Print the stored mapping, so that you can edit it and store it again with --mapping.
        #[arg(long, conflicts_with_all = ["mapping", "redetect", "propose"])]
        show: bool,
        /// Add the proposed rules without asking.
        #[arg(long, requires = "propose")]
        accept_mapping: bool,
    },
    /// Correct the path of a registered dataset. Its privacy budget, mapping and card stay as they are.
    ///
    /// The table at the new path must fit the mapping and the card, and must not be that of another budget. The daemon may keep
    /// running. A job in progress treats the new path like a change to the dataset's file, and may need a new approval.
    Relocate {
        #[command(flatten)]
        dataset: DatasetArgs,
        /// The new path. A symbolic link is followed anew for each reading.
        #[arg(long)]
        path: PathBuf,
    },
    /// State or change the privacy unit of a dataset's budget. Once a job has spent some of the budget, the only change
    /// is from `record` to `person`, and what was spent stays spent. The daemon may keep running.
    ///
    /// The change applies to all datasets that share the budget. The command also updates their cards, and lets the
    /// policy allow jobs with the new unit.
    Unit {
        #[command(flatten)]
        dataset: DatasetArgs,
        /// What the budget protects.
        #[arg(value_enum, value_name = "UNIT")]
        unit: ProtectedUnit,
        /// The column that identifies a person in this dataset, unless the policy or the card names it already. They must
        /// name it for each other dataset of the budget.
        #[arg(long, value_name = "COLUMN")]
        person: Option<String>,
    },
    /// Show, confirm or revoke the key that identifies a dataset's records. The daemon may keep running.
    ///
    /// If all of a job's agencies have confirmed the same key, the key alone decides which records are held out for
    /// evaluation. Each record then bears the privacy cost of either training or evaluation, but not both. The job's
    /// stated epsilon then holds only if no record's key ever changes. The card publishes the column's name, and never
    /// its values.
    Key {
        #[command(flatten)]
        dataset: DatasetArgs,
        #[command(flatten)]
        action: key::KeyAction,
    },
    /// Give the records of a period, such as a year, their own privacy budget, and let jobs use them (open the period).
    /// The daemon may keep running.
    ///
    /// Periods divide a growing dataset by the date on which each record was first entered. When you open the first
    /// period, confirm with --confirm that this date never changes. From then on, jobs use no undated row and no row of
    /// an unopened period. Without --open, --open-due and --confirm, the command only counts each period's rows.
    Period {
        #[command(flatten)]
        dataset: DatasetArgs,
        #[command(flatten)]
        action: period::PeriodAction,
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
    /// State that a dataset's people and records are in no other budget of this node. The daemon may keep running.
    ///
    /// Use this for a further dataset that was registered with neither `--new-records` nor `--shares-budget-with`. The
    /// budget ledger keeps the statement.
    SeparateBudget(DatasetArgs),
    /// Publish a dataset card: a description that you write and the node signs, so that researchers can find the
    /// dataset.
    ///
    /// Every user with a role at the aggregator may read the card. Apart from a rounded row count, it
    /// takes nothing from the records unless you agree. Without
    /// an option, the command shows whether a card exists. A running daemon applies a change within seconds.
    Card {
        #[command(flatten)]
        dataset: DatasetArgs,
        #[command(flatten)]
        action: card::CardAction,
        /// With --codebook or --set, accept the proposed mapping and the new card without asking.
        #[arg(long, conflicts_with_all = ["new", "show", "withdraw"])]
        accept_mapping: bool,
        /// Publish the card although the table does not fit it in this respect, as with a deliberate top-code. NAME is the
        /// column or the problem's code that the refusal names. Repeat the option for several.
        #[arg(long, value_name = "NAME", conflicts_with_all = ["new", "show", "withdraw"])]
        accept_misfit: Vec<String>,
    },
    /// List the datasets.
    List(ListingArgs),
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
            Self::Check { dataset: DatasetArgs { dir, name }, accept_export: true, .. } => {
                fit::accept_export(&dir.open()?, name.as_str()).await
            }
            Self::Check { dataset: DatasetArgs { dir, name }, job, mapping, codes, .. } => {
                let (job, mapping) = (job.as_deref(), mapping.as_deref());
                fit::check(&dir.open()?, name.as_str(), job, mapping, codes).await
            }
            Self::Map { dataset: DatasetArgs { dir, name }, redetect: true, .. } => {
                check::redetect(&dir.open()?, name.as_str()).await
            }
            Self::Map {
                dataset: DatasetArgs { dir, name }, propose: true, accept_mapping, ..
            } => {
                let confirmation = Confirmation::new(accept_mapping, Terminal::open());
                fit::propose(&dir.open()?, name.as_str(), confirmation).await
            }
            Self::Map { dataset: DatasetArgs { dir, name }, show: true, .. } => {
                check::show_mapping(&dir.open()?, name.as_str()).await
            }
            Self::Unit { dataset: DatasetArgs { dir, name }, unit, person } => {
                unit::change(&dir.open()?, name.as_str(), unit, person.as_deref()).await
            }
            Self::Map { dataset: DatasetArgs { dir, name }, mapping, .. } => {
                check::replace_mapping(&dir.open()?, name.as_str(), mapping.as_deref()).await
            }
            Self::Relocate { dataset: DatasetArgs { dir, name }, path } => {
                add::relocate::relocate(&dir.open()?, name.as_str(), &path).await
            }
            Self::Key { dataset: DatasetArgs { dir, name }, action } => {
                action.run(&dir.open()?, name.as_str()).await
            }
            Self::Period { dataset: DatasetArgs { dir, name }, action } => {
                action.run(&dir.open()?, name.as_str(), Terminal::open()).await
            }
            Self::SeparateBudget(DatasetArgs { dir, name }) => {
                share::state_separate(&dir.open()?, name.as_str()).await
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
            Self::Card {
                dataset: DatasetArgs { dir, name },
                action,
                accept_mapping,
                accept_misfit,
            } => {
                card::run_card_action(
                    &dir.open()?,
                    name.as_str(),
                    &action,
                    accept_mapping,
                    &accept_misfit,
                )
                .await
            }
            Self::List(ListingArgs { dir, output }) => list::list(&dir.open()?, output).await,
        }
    }
}
