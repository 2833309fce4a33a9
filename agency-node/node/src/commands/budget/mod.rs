//! The `agency-node budget` commands, which inspect, verify and repair the privacy budget ledger.
//!
//! The ledger's *head* is its length and last hash. The *head file* stores the head outside the database, so that a
//! rollback is detected.

pub(crate) mod ledger;
pub(crate) mod plan;

use std::path::PathBuf;

use clap::Subcommand;

use super::{DataDirArg, ListingArgs};
use crate::commands::budget::plan::PlanArgs;
use crate::commands::support::context::{self, audit_command};
use crate::commands::support::names::DatasetArgument;

/// Inspect and manage each dataset's privacy budget.
#[derive(Debug, Subcommand)]
pub enum Budget {
    /// Show the spent, reserved and remaining budget of each dataset, and the head of the budget ledger.
    Show(ListingArgs),
    /// Show whether a job would fit the remaining budget, and the maximum number of rounds that would fit. Changes
    /// nothing.
    Plan(PlanArgs),
    /// Permanently lower the limit of a dataset's budget. A running daemon pauses briefly.
    ///
    /// A lower limit is a stronger guarantee for the results of all past and future jobs. It can also make room for
    /// further jobs. Part of delta is reserved for failures of masking, the noise sampler and cryptography, and no job
    /// fits once that part is used up. At a lower epsilon limit, every job, including past ones, consumes less of that
    /// part.
    Tighten {
        #[command(flatten)]
        dir: DataDirArg,
        #[command(flatten)]
        dataset: DatasetArgument,
        /// The new maximum total epsilon of all jobs, including past ones.
        #[arg(long, value_name = "EPSILON")]
        epsilon_limit: f64,
    },
    /// Add the spending from another budget ledger of this agency. A running daemon pauses briefly.
    ///
    /// Use this if a second node ran concurrently from a copy of this data directory, such as on a replaced machine
    /// that was left on, or if the agency enrolled again after spending budget. It prevents a budget from being spent
    /// twice. If this node refuses to connect because it has detected the other ledger, it connects again after this
    /// command.
    Absorb {
        #[command(flatten)]
        dir: DataDirArg,
        /// The other ledger, as `budget export` prints it.
        #[arg(value_name = "BOOK.jsonl")]
        file: PathBuf,
        /// The public key, in hex, that verifies the other ledger's signatures. Needed if that ledger is from an
        /// earlier enrolment with a different signing key.
        #[arg(long)]
        key: Option<String>,
    },
    /// Print the hash-chained budget ledger as JSON lines, for an auditor or for safekeeping.
    Export(DataDirArg),
    /// Verify the budget ledger's hash chain, signatures and totals, and that it is up to date.
    Verify {
        #[command(flatten)]
        dir: DataDirArg,
        /// Also check that this earlier export is a prefix of the ledger.
        #[arg(long, value_name = "BOOK.jsonl")]
        export: Option<PathBuf>,
        /// Also check that the ledger contains this head (a number of entries and the hash of the last one), as printed
        /// by `budget show`.
        #[arg(long, value_name = "LENGTH:HASH")]
        head: Option<String>,
    },
    /// Verify an exported budget ledger using only the agency's public signing key, and show its totals.
    Audit {
        /// The export.
        #[arg(value_name = "BOOK.jsonl")]
        file: PathBuf,
        /// The agency's public signing key, in hex.
        #[arg(long)]
        key: String,
    },
    /// Repair a budget ledger after an older backup was restored, when the ledger is shorter than the length recorded
    /// in its head file (`book.head`) or at the aggregator. A running daemon pauses. With `--export` or `--write-off`,
    /// jobs in progress end at this node.
    Recover {
        #[command(flatten)]
        dir: DataDirArg,
        #[command(flatten)]
        how: Recover,
    },
}

/// The repair method.
#[derive(Debug, clap::Args)]
// The group needs its own name, because the command's arguments already form a clap group named `Recover`.
#[group(id = "how", required = true, multiple = false)]
pub struct Recover {
    /// Restore the missing entries from this file, which must be the newest output of `budget export`.
    #[arg(long, value_name = "BOOK.jsonl")]
    export: Option<PathBuf>,
    /// Treat every budget as spent, because the missing entries are permanently lost.
    #[arg(long)]
    write_off: bool,
    /// Confirm that the ledger is up to date and has this head. Use this if the head file (`book.head`) is lost, after
    /// comparing the ledger's head with one that you stored elsewhere. Also use it if the node refuses to connect
    /// because the aggregator has seen another ledger of this agency, but this node's ledger already records all
    /// spending.
    #[arg(long, value_name = "LENGTH:HASH")]
    accept_head: Option<String>,
}

impl Budget {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Show(ListingArgs { dir, json }) => ledger::show(&dir.open()?, json).await,
            Self::Plan(args) => args.run().await,
            Self::Tighten { dir, dataset, epsilon_limit } => {
                let (dir, _lock) = dir.lock_ledger("budget tighten").await?;
                let dataset = dataset.as_str();
                ledger::tighten(&dir, dataset, epsilon_limit).await?;
                let outcome = format!("{dataset}: epsilon {epsilon_limit}");
                audit_command(&dir.storage().await?, "budget tighten", &outcome).await
            }
            Self::Absorb { dir, file, key } => {
                let (dir, _lock) = dir.lock_ledger("budget absorb").await?;
                ledger::absorb(&dir, &file, key.as_deref()).await?;
                audit_command(&dir.storage().await?, "budget absorb", &file.to_string_lossy()).await
            }
            Self::Export(dir) => ledger::export(&dir.open()?).await,
            Self::Verify { dir, export, head } => {
                let dir = dir.open()?;
                ledger::verify(&dir, export.as_deref(), head.as_deref()).await
            }
            Self::Audit { file, key } => ledger::audit(&file, &key),
            Self::Recover { dir, how } => {
                let (dir, _lock) = dir.lock_exclusive("budget recover").await?;
                let outcome_text = match how {
                    Recover { export: Some(file), .. } => {
                        ledger::recover_from(&dir, &file).await?;
                        "entries were restored from an export"
                    }
                    Recover { accept_head: Some(head), .. } => {
                        ledger::accept_head(&dir, &head).await?;
                        // This fixed audit log wording means that the operator confirmed that the budget ledger is up
                        // to date.
                        "the book was said to be the newest"
                    }
                    Recover { .. } => {
                        ledger::write_off(&dir).await?;
                        "every budget counts as spent"
                    }
                };
                let storage = dir.storage_unchecked().await?;
                context::continue_audit_log(&storage).await?;
                audit_command(&storage, "budget recover", outcome_text).await
            }
        }
    }
}
