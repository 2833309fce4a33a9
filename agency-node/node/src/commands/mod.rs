//! The command line of the node, one file per group of commands.

mod audit;
mod backup;
pub(crate) mod budget;
mod clock;
pub(crate) mod dataset;
#[warn(clippy::indexing_slicing)]
pub(crate) mod desk;
mod enrol;
mod fairness;
mod follow;
mod job;
mod lineage;
pub(crate) mod model;
mod peers;
mod policy;
mod renew;
pub(crate) mod requests;
pub(crate) mod settings;
pub(crate) mod setup;
pub(crate) mod status;
pub(crate) mod steward;
pub(crate) mod support;

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Parser, Subcommand};
use tributary_arguments::{Output, Wait};
use tributary_command_line::ShellSupport;
use tributary_training::TrainerKind;

use crate::data_dir::DataDir;
use crate::state::lock::DirLock;

/// The agency's side of a Tributary federation: trains beside the data, adds differential-privacy noise, and sends only
/// masked sums. It makes only outbound connections and needs no inbound port.
#[derive(Debug, Parser)]
#[command(
    name = "agency-node",
    version = tributary_daemon::fips::version(),
    after_help = "First steps:
  export TRIBUTARY_NODE_DIR=/var/lib/tributary-node
  tributary node setup INVITATION   (prompts for settings, then runs the node)
  tributary node doctor             (lists remaining set-up problems)"
)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DataDirArg {
    /// Directory with the node's keys, state and configuration, created by `tributary node enrol`.
    #[arg(long, env = "TRIBUTARY_NODE_DIR", value_name = "DIR")]
    data_dir: PathBuf,
}

// The options of a command that shows something and changes nothing.
#[derive(Debug, clap::Args)]
pub(crate) struct ListingArgs {
    #[command(flatten)]
    dir: DataDirArg,
    #[command(flatten)]
    output: Output,
}

impl DataDirArg {
    /// Opens the data directory, which must exist.
    fn open(&self) -> anyhow::Result<DataDir> {
        DataDir::open(&self.data_dir)
    }

    /// Opens the directory with permission to append to the budget ledger. A running daemon pauses while the lock is
    /// held.
    async fn lock_ledger(&self, command: &str) -> anyhow::Result<(DataDir, DirLock)> {
        let dir = self.open()?;
        let lock = crate::state::ledger_handover::lock_ledger(dir.path(), command).await?;
        Ok((dir, lock))
    }

    /// Opens the directory for exclusive use. A running daemon stops using the directory for as long as the caller
    /// holds the returned lock.
    async fn lock_exclusive(&self, command: &str) -> anyhow::Result<(DataDir, DirLock)> {
        let dir = self.open()?;
        let lock = crate::state::ledger_handover::lock_directory(dir.path(), command).await?;
        Ok((dir, lock))
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Set up a node from an invitation: enrolment, dataset, policy, data steward, dataset card and the other agencies'
    /// keys.
    ///
    /// On a terminal, the command prompts for any missing options. It never replaces existing files or settings, so
    /// after an interruption the same command resumes. At the end it runs the daemon until Ctrl-C, unless the daemon is
    /// already running.
    Setup(Box<setup::Setup>),
    /// List the problems that prevent this node from working, each with the command that fixes it. Exits with code 1 if
    /// there are any. --wait waits until none is left.
    Doctor(setup::doctor::Doctor),
    /// Create keys, and get a certificate with a one-time token. The private keys never leave this machine.
    #[command(alias = "enroll")]
    Enrol(enrol::Enrol),
    /// Renew the certificate now. The node authenticates with its current certificate if that is still valid, or else
    /// with a one-time token. The signing key, budget ledger and datasets are unchanged.
    Renew(renew::Renew),
    /// Print the fingerprints of this node's and the aggregator's signing keys, to compare with those that the central
    /// team sees.
    Fingerprint(ListingArgs),
    /// Register and list the datasets that jobs may ask for.
    #[command(subcommand)]
    Dataset(Box<dataset::Dataset>),
    /// Inspect the jobs in progress, or end one at this node. Jobs that await approval are listed by `study list`.
    #[command(subcommand)]
    Job(job::Job),
    /// Show which dataset, file, mapping, dataset card and approval a job used at this node, and how many rounds were
    /// charged to the privacy budget.
    Lineage(lineage::Lineage),
    /// Show which of this agency's records widen a model's fairness gap between groups of people. Nothing leaves the
    /// node.
    #[command(subcommand)]
    Fairness(fairness::Fairness),
    /// Export this agency's model of a job, including the personalised layers that never left the node, or fetch and
    /// try the pretrained model that a job needs.
    #[command(subcommand)]
    Model(model::Model),
    /// Review, approve or deny studies, and the single jobs and projects that need an approval of their own.
    #[command(subcommand, alias = "requests")]
    Study(requests::Requests),
    /// Open the desk, the data steward's web interface for requests, dataset cards, budgets and the audit log.
    Desk(desk::command::Desk),
    /// Manage data stewards, whose signatures count as approvals.
    #[command(subcommand)]
    Steward(steward::Steward),
    /// Manage this agency's own list of the other agencies' signing keys.
    #[command(subcommand)]
    Peers(peers::Peers),
    /// Export, verify or recover the node's audit log.
    #[command(subcommand)]
    Audit(audit::Audit),
    /// Manage notifications about this node's events, sent by file, syslog, webhook, mail or a program.
    #[command(subcommand)]
    Follow(tributary_daemon::notifications::Command<DataDirArg>),
    /// Show or reset the time that the node uses.
    #[command(subcommand)]
    Clock(clock::Clock),
    /// Back up the node's database and configuration, even while the daemon runs, or restore a backup.
    #[command(subcommand)]
    Backup(backup::Backup),
    /// Run the daemon until SIGTERM or Ctrl-C.
    Serve {
        #[command(flatten)]
        dir: DataDirArg,
        /// Use this trainer instead of the configured one.
        #[arg(long, value_name = "TRAINER",
            value_parser =
                PossibleValuesParser::new(TrainerKind::NAMES).try_map(|name| name.parse::<TrainerKind>()))]
        trainer: Option<TrainerKind>,
    },
    /// Show the daemon, identity, open problems, datasets, jobs in progress and pending requests. Fails if the daemon is not running,
    /// has no session with the aggregator or has no policy. --wait waits until it has all three.
    Status {
        #[command(flatten)]
        listing: ListingArgs,
        #[command(flatten)]
        wait: Wait,
    },
    /// Exit with code 0 only if the daemon is running, is connected to the aggregator and has a valid policy. Intended
    /// for container health checks and monitoring. --wait waits until that is so.
    Health {
        #[command(flatten)]
        dir: DataDirArg,
        /// Check only that the daemon is running.
        #[arg(long)]
        alive: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Inspect and manage each dataset's privacy budget.
    #[command(subcommand)]
    Budget(budget::Budget),
    /// Manage the policy, which decides what may run at this node.
    #[command(subcommand)]
    Policy(policy::Policy),
    /// Check configuration, policy, keys, budget ledger, metrics port, files and file modes, and report what is wrong.
    CheckConfig(DataDirArg),
    /// Print every setting of a configuration file, its default and what it means, as Markdown.
    Reference {
        /// The configuration file to describe.
        #[arg(value_enum)]
        file: settings::reference::File,
    },
    #[command(flatten)]
    ShellSupport(ShellSupport),
}

impl Cli {
    /// Returns the command if it only describes the program.
    pub(crate) fn shell_support(&self) -> Option<&ShellSupport> {
        if let Command::ShellSupport(support) = &self.command { Some(support) } else { None }
    }

    /// Runs the command, unless it is one of [`Self::shell_support`].
    ///
    /// # Errors
    /// Returns the command's failure, with a message for the operator.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        match self.command {
            Command::Setup(setup) => setup.run().await,
            Command::Doctor(doctor) => doctor.run().await,
            Command::Enrol(enrol) => enrol.run().await,
            Command::Renew(renew) => renew.run().await,
            Command::Fingerprint(ListingArgs { dir, output }) => {
                renew::print_fingerprints(&dir.open()?, output)
            }
            Command::Dataset(dataset) => dataset.run().await,
            Command::Job(job) => job.run().await,
            Command::Lineage(lineage) => lineage.run().await,
            Command::Fairness(fairness) => fairness.run().await,
            Command::Model(model) => model.run().await,
            Command::Study(study) => study.run().await,
            Command::Desk(desk) => desk.run().await,
            Command::Steward(steward) => steward.run().await,
            Command::Peers(peers) => peers.run().await,
            Command::Audit(audit) => audit.run().await,
            Command::Follow(command) => follow::run(command).await,
            Command::Clock(clock) => clock.run().await,
            Command::Backup(backup) => backup.run().await,
            Command::Serve { dir, trainer } => crate::serve::serve(&dir.open()?, trainer).await,
            Command::Status { listing: ListingArgs { dir, output }, wait } => {
                let dir = dir.open()?;
                let waited = status::daemon::await_health(&dir, false, wait).await;
                waited.and(status::status(&dir, output.is_json()).await)
            }
            Command::Health { dir, alive, wait } if wait.is_requested() => {
                status::daemon::await_health(&dir.open()?, alive, wait).await
            }
            Command::Health { dir, alive, .. } => status::daemon::health(&dir.open()?, alive),
            Command::Budget(budget) => budget.run().await,
            Command::Policy(policy) => policy.run().await,
            Command::CheckConfig(dir) => settings::check::check(&dir.open()?).await,
            Command::Reference { file } => {
                print!("{}", file.markdown());
                Ok(())
            }
            Command::ShellSupport(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod command_line_tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
