//! The commands with which a program describes itself: `completions` and `man`.

use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Command, Subcommand};
use clap_complete::Shell;
use tributary_messages::error;

/// The commands that describe a program.
#[derive(Debug, Clone, Subcommand)]
pub enum ShellSupport {
    /// Print a completion script for a shell.
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Write the manual pages of all commands into a folder.
    #[command(hide = true)]
    Man {
        /// The folder, which must exist.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
}

impl ShellSupport {
    /// Writes the completion script or the manual pages of `program`.
    pub fn run(&self, mut program: Command) -> ExitCode {
        match self {
            Self::Completions { shell } => {
                // Generate the script in memory, because `clap_complete` panics if it cannot write, for example into a
                // closed pipe.
                let mut script = Vec::new();
                let name = program.get_name().to_owned();
                clap_complete::generate(*shell, &mut program, name, &mut script);
                exit_code(std::io::stdout().write_all(&script), "the completion script")
            }
            Self::Man { out } => exit_code(
                clap_mangen::generate_to(program, out),
                &format!("manual pages into {}", out.display()),
            ),
        }
    }
}

fn exit_code(written: std::io::Result<()>, what: &str) -> ExitCode {
    match written {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            error!("failed", "cannot write {what}: {error}").emit();
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}
