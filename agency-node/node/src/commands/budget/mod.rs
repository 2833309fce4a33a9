//! The `tributary node budget` commands, which inspect, verify and repair the privacy budget ledger.
//!
//! The ledger's *head* is its length and last hash. The *head file* stores the head outside the database, so that a
//! rollback is detected.

pub(crate) mod copy;
pub(crate) mod ledger;
pub(crate) mod plan;
pub(crate) mod recover;

use std::path::PathBuf;

use clap::Subcommand;

use super::{DataDirArg, ListingArgs};
use crate::commands::budget::plan::PlanArgs;
use crate::commands::support::context::audit_command;
use crate::commands::support::names::DatasetArgument;

/// Inspect and manage each dataset's privacy budget.
#[derive(Debug, Subcommand)]
pub enum Budget {
    /// Show the spent and remaining share of each dataset's budget, and the budget ledger's head (its number of entries
    /// and the hash of the last one).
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
        /// The other ledger, as `budget export` prints it; `-` reads standard input.
        #[arg(value_name = "BOOK.jsonl")]
        file: PathBuf,
        /// The public key, in hex, that verifies the other ledger's signatures. Needed if that ledger is from an
        /// earlier enrolment with a different signing key.
        #[arg(long)]
        key: Option<String>,
    },
    /// Copy the budget ledger, as it is written, to a second folder or a bucket, so that the record of spent privacy
    /// budget survives the loss of this node's disk.
    ///
    /// The node copies each entry before it sends anything that the entry pays for. While the copy cannot be reached,
    /// the node disconnects from the aggregator and answers no job or query. `backup restore` takes the charges since
    /// the backup from the copy. A running daemon pauses.
    Copy(copy::CopyArgs),
    /// Print the hash-chained budget ledger as JSON lines, for an auditor or for safekeeping. Fails if the ledger is lost
    /// or lacks entries.
    Export {
        #[command(flatten)]
        dir: DataDirArg,
        /// Replace this file, and only if the export is complete.
        #[arg(long, value_name = "BOOK.jsonl")]
        out: Option<PathBuf>,
        /// Export the ledger's copy that node.toml names, which needs no database.
        #[arg(long)]
        ledger_copy: bool,
    },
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
    /// in its head file (`book.head`) or at the aggregator. A running daemon pauses. Except with `--accept-head`,
    /// jobs in progress end at this node. With `--export` or `--ledger-copy`, a lost database is replaced with a new one.
    Recover {
        #[command(flatten)]
        dir: DataDirArg,
        #[command(flatten)]
        how: recover::Recover,
    },
}

impl Budget {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Show(ListingArgs { dir, output }) => {
                ledger::show(&dir.open()?, output.is_json()).await
            }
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
            Self::Copy(args) => args.run().await,
            Self::Export { dir, out, ledger_copy } => {
                ledger::export(&dir.open()?, out.as_deref(), ledger_copy).await
            }
            Self::Verify { dir, export, head } => {
                let dir = dir.open()?;
                ledger::verify(&dir, export.as_deref(), head.as_deref()).await
            }
            Self::Audit { file, key } => ledger::audit(&file, &key),
            Self::Recover { dir, how } => {
                let (dir, _lock) = dir.lock_exclusive("budget recover").await?;
                how.run(&dir).await
            }
        }
    }
}
