//! The command line of the aggregator, one file per group of commands, and the client through which they reach the
//! control plane. The crate depends on neither the portal nor the code that runs rounds.

mod administration;
mod client;
mod error_codes;
#[cfg(test)]
mod fixtures;
mod help;
mod members;
mod output;
mod research;
mod target;

use std::path::PathBuf;
use std::pin::Pin;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use tokio::runtime::Builder;
use tributary_arguments::{Output, Wait};
use tributary_command_line::{ShellSupport, hide_subcommands, with_subsections};
use tributary_control_plane::data_dir::DataDir;
use tributary_daemon::process;
use tributary_messages::warning;

pub use self::research::catalogue::Catalogue;
pub use self::research::command::{MemberCommand, ModelReport, ResearchCommand};
pub use self::research::evaluate::Evaluate;
pub use self::research::first_job::ReadCodes;
pub use self::research::job::JobCommand;
pub use self::research::model::Model;
pub use self::research::query::{AGENCIES_HEADING, Question};
pub use self::research::submit::PinFile;
pub use self::target::{TARGET_OPTIONS, WithTarget};

/// The function that runs the service for `tributary aggregator serve`. The program passes it in, so that the commands
/// do not depend on the code that runs rounds.
pub type Serve = fn(DataDir) -> Pin<Box<dyn Future<Output = anyhow::Result<()>>>>;

/// The name of the aggregator's subtree in `tributary`.
pub const SUBTREE: &str = "aggregator";

/// Returns the command line of the program `aggregator`.
pub fn command() -> clap::Command {
    with_subsections(Cli::command(), help::SECTIONS)
}

/// Returns the subtree `tributary aggregator`, whose arguments parse into a [`Cli`]. Its help leaves out the commands
/// that `tributary` has elsewhere.
pub fn subtree() -> clap::Command {
    let is_duplicate =
        |name: &str| ResearchCommand::has_subcommand(name) || ShellSupport::has_subcommand(name);
    with_subsections(hide_subcommands(Cli::command(), is_duplicate), help::SECTIONS)
}

/// Runs a command.
// This function is neither generic nor async, because every calling crate would otherwise compile all commands again.
pub fn run(cli: Cli, serve: Serve) -> ExitCode {
    if let Command::ShellSupport(support) = &cli.command {
        return support.run(command());
    }
    tributary_process::exit_on_failed_output();
    process::run(&mut Builder::new_multi_thread(), error_codes::classify, cli.run(serve))
}

/// The server of a Tributary federation. It enrols agencies and runs jobs with secure aggregation, so it can unmask
/// only the sum of the participating agencies' contributions.
#[derive(Debug, Parser)]
#[command(
    name = SUBTREE,
    version = tributary_daemon::fips::version(),
    after_help = "First steps:
  tributary aggregator init --data-dir /var/lib/tributary-aggregator --host aggregator.example.gov
  export TRIBUTARY_AGGREGATOR_DIR=/var/lib/tributary-aggregator
  tributary aggregator serve
  tributary aggregator invite nih va doe hhs usda
  tributary aggregator doctor
  tributary job submit job.toml

On this machine commands call the running service through control.sock in the data directory; if it is stopped, they open the database directly. People with a role work from their own machines:
  tributary aggregator role token --role researcher --name ada
  tributary connect --aggregator https://HOST:7443 --token-file TOKEN --identity ada
  tributary job submit --identity ada job.toml"
)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
    #[arg(skip)]
    pin: Option<PinFile>,
    #[arg(skip)]
    read_codes: Option<ReadCodes>,
}

impl Cli {
    /// Lets the command pin the base models of the jobs that it submits.
    #[must_use]
    pub fn with_pin(self, pin: PinFile) -> Self {
        Self { pin: Some(pin), ..self }
    }

    /// Lets the command read the lists of codes for the jobs that it drafts.
    #[must_use]
    pub fn with_code_reader(self, read_codes: ReadCodes) -> Self {
        Self { read_codes: Some(read_codes), ..self }
    }
}

impl From<ResearchCommand> for Cli {
    fn from(command: ResearchCommand) -> Self {
        Self { command: Command::Research(command), pin: None, read_codes: None }
    }
}

#[derive(Debug, clap::Args)]
struct DataDirArg {
    /// Directory with keys, state and configuration, made by `tributary aggregator init`.
    #[arg(long, env = "TRIBUTARY_AGGREGATOR_DIR", value_name = "DIR")]
    data_dir: PathBuf,
}

impl DataDirArg {
    /// Opens the data directory, which must exist.
    fn open(&self) -> anyhow::Result<DataDir> {
        DataDir::open(&self.data_dir)
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a data directory: certificate authority, signing key, configuration.
    Init(administration::init::Init),
    /// Run the service until SIGTERM or Ctrl-C.
    Serve(DataDirArg),
    /// Check that the service can start with its configuration, keys, files and ports.
    CheckConfig(DataDirArg),
    /// Show whether the service is running, the connected agencies and the jobs. Exit code 1 if the service is not
    /// running or cannot write to its storage. --wait waits until it is running.
    Status {
        #[command(flatten)]
        dir: DataDirArg,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        wait: Wait,
    },
    /// List setup problems, each with the command that fixes it. Exit code 1 if any problem is found. Notes do not
    /// affect the exit code. --wait waits until no problem is left.
    Doctor(administration::doctor::Doctor),
    /// Write invitation files for several agencies and users at once.
    ///
    /// Agencies that are already enrolled are skipped, and unexpired invitation files are kept, so the command can be
    /// repeated.
    Invite(members::invite::Invite),
    /// Publish or show a dataset's codebook: the names, bounds and values of its columns, which all agencies share.
    ///
    /// A codebook has the `[columns]` of a dataset card, and optionally its `person`, `title` and `description`.
    /// Invitations carry it to the agencies, where `tributary node setup` compares it with the agency's table.
    Codebook(members::codebook::CodebookCommand),
    /// List the agencies' public keys. The last line is the roster's fingerprint, with which an agency pins all of the
    /// keys.
    Roster(members::invite::ShowRoster),
    /// Enrol agencies.
    #[command(alias = "enroll")]
    Enrol(WithTarget<members::node::Enrol>),
    /// List the enrolled agencies, or revoke one.
    #[command(visible_alias = "agency")]
    Node(WithTarget<members::node::Node>),
    /// Grant or revoke user roles.
    #[command(subcommand)]
    Role(members::role::RoleCommand),
    /// List certificates, or revoke a single one.
    #[command(subcommand)]
    Certificate(administration::certificate::CertificateCommand),
    /// Replace the certificate authority while the service runs.
    #[command(subcommand)]
    Ca(administration::certificate::Ca),
    /// Export the aggregator's keys for the other processes of a cluster.
    #[command(subcommand)]
    Keys(administration::keys::KeysCommand),
    #[command(flatten)]
    Research(ResearchCommand),
    /// Export or verify the aggregator's audit log.
    #[command(subcommand)]
    Audit(administration::audit::Audit),
    /// Manage notification targets: files, syslog, webhooks, mail and programs.
    #[command(subcommand)]
    Follow(tributary_daemon::notifications::Command<DataDirArg>),
    /// Back up the aggregator's state while the service runs, or restore a backup.
    #[command(subcommand)]
    Backup(administration::backup::Backup),
    /// Move the aggregator's state to another database or object store, or verify the stored models and sums.
    #[command(subcommand)]
    Store(administration::store::StoreCommand),
    /// Print the settings of a configuration or job file, with defaults and descriptions, as Markdown.
    Reference {
        /// The type of file to describe.
        #[arg(value_enum)]
        file: ReferenceFile,
    },
    #[command(flatten)]
    ShellSupport(ShellSupport),
}

/// A file with settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum ReferenceFile {
    /// `aggregator.toml`.
    Aggregator,
    /// A researcher's job file.
    Job,
}

impl ReferenceFile {
    fn markdown(self) -> String {
        // Markdown heading level of the sections.
        const LEVEL: usize = 3;
        match self {
            Self::Aggregator => tributary_settings::reference::markdown::<
                tributary_control_plane::config::Config,
            >(LEVEL),
            Self::Job => tributary_settings::reference::markdown::<tributary_job::JobSpec>(LEVEL),
        }
    }
}

impl Cli {
    /// Runs the command, unless it only describes the program.
    ///
    /// # Errors
    /// If the command fails. The message is meant for the user.
    async fn run(self, serve: Serve) -> anyhow::Result<()> {
        match self.command {
            Command::Init(init) => init.run().await,
            Command::Serve(dir) => serve(dir.open()?).await,
            Command::CheckConfig(dir) => {
                let dir = dir.open()?;
                let config = dir.config()?;
                dir.identity()?;
                tributary_control_plane::identity::trust::check(&dir, &config)?;
                let store_warnings = administration::check::check_stores(&dir, &config).await?;
                for warning in
                    store_warnings.into_iter().chain(administration::check::check(&dir, &config)?)
                {
                    warning!("aggregator_settings", "{warning}").emit();
                }
                println!("{} is valid", dir.config_file().display());
                Ok(())
            }
            Command::Status { dir, output, wait } => {
                administration::status::status(&dir.open()?, output, wait).await
            }
            Command::Doctor(doctor) => doctor.run().await,
            Command::Invite(invite) => invite.run().await,
            Command::Codebook(codebook) => codebook.run(),
            Command::Roster(roster) => roster.run().await,
            Command::Enrol(group) => group.command.run(&group.target).await,
            Command::Node(group) => group.command.run(&group.target).await,
            Command::Role(role) => role.run().await,
            Command::Certificate(certificate) => certificate.run().await,
            Command::Ca(ca) => ca.run().await,
            Command::Keys(keys) => keys.run().await,
            Command::Research(command) => command.run(self.pin, self.read_codes).await,
            Command::Audit(audit) => audit.run().await,
            Command::Follow(command) => administration::follow::run(command).await,
            Command::Backup(backup) => backup.run().await,
            Command::Store(store) => store.run().await,
            Command::Reference { file } => {
                print!("{}", file.markdown());
                Ok(())
            }
            Command::ShellSupport(_) => Ok(()),
        }
    }
}

/// Runs `tributary aggregator init` for a test.
#[cfg(test)]
pub(crate) async fn init_data_dir(path: &std::path::Path) -> DataDir {
    let init = ["aggregator", "init", "--listen", "127.0.0.1:7443", "--data-dir"];
    let init = init.iter().map(AsRef::as_ref).chain([path.as_os_str()]);
    Cli::parse_from(init).run(|_| panic!("`init` starts no service")).await.unwrap();
    DataDir::open(path).unwrap()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn identity_option_is_accepted_in_any_position() {
        for line in
            ["job list --identity ada", "job --identity ada list", "job list a --identity ada b"]
        {
            let cli = Cli::try_parse_from(format!("aggregator {line}").split(' ')).unwrap();
            let Command::Research(ResearchCommand::Job(group)) = cli.command else {
                panic!("{line}")
            };
            assert_eq!(group.target.to_cli_option(), "--identity ada", "{line}");
        }
    }

    #[test]
    fn job_release_is_an_alias_of_job_resume() {
        for name in ["resume", "release"] {
            let cli = Cli::try_parse_from(["aggregator", "job", name, "toy-1"]).unwrap();
            let Command::Research(ResearchCommand::Job(group)) = cli.command else {
                panic!("{name}")
            };
            assert!(matches!(group.command, JobCommand::Resume { .. }), "{name}");
        }
    }
}
