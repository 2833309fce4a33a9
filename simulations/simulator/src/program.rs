//! The entry point of `simulate`: parses the command line, runs the command, and returns the exit code.

use std::process::ExitCode;

use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _};
use tracing_subscriber::EnvFilter;
use tributary_federation::SimulationError;
use tributary_process::told;

use crate::{cli, commands};

/// Exit code for evidence that failed verification.
const REFUSED: u8 = 3;

/// Runs the program with this process's arguments.
pub fn run() -> ExitCode {
    run_matches(&command().get_matches())
}

/// The definition of the command line.
pub fn command() -> clap::Command {
    cli::Cli::command()
}

/// Runs the subcommand of `matches`, which a subcommand of [`command`] has parsed.
pub fn run_matches(matches: &ArgMatches) -> ExitCode {
    tributary_process::exit_on_closed_pipe();
    let cli = cli::Cli::from_arg_matches(matches).unwrap_or_else(|error| error.exit());
    if cli.command.computes() {
        tributary_process::keep_memory();
    }
    let filter = EnvFilter::try_from_env("SIMULATE_LOG").unwrap_or_else(|_| EnvFilter::new("warn"));
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
    match commands::run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tributary_process::eprintln_hint!("error: {}", told(error.as_ref()));
            let refused = error.downcast_ref().is_some_and(SimulationError::is_refusal);
            if refused { ExitCode::from(REFUSED) } else { ExitCode::FAILURE }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn no_cause_is_told_twice() {
        let source = io::Error::new(io::ErrorKind::NotFound, "no such file");
        let missing = SimulationError::Io { path: PathBuf::from("a.toml"), source };
        let error = anyhow::Error::new(missing).context("the job");
        assert_eq!(told(error.as_ref()), "the job: a.toml: no such file");
        assert_eq!(told(anyhow::anyhow!("one").context("two").as_ref()), "two: one");
    }
}
