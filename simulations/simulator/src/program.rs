//! The simulator's entry points: each runs a parsed command and returns the exit code.

use std::process::ExitCode;

use tracing_subscriber::EnvFilter;
use tributary_analysis_client::LocalQuestion;
use tributary_analysis_client::evaluation::EvaluateArgs;
use tributary_federation::SimulationError;
pub use tributary_federation::query::LocalFiles;
use tributary_messages::error;
use tributary_messages::withheld::{self, Withheld};
use tributary_process::format_error_chain;

pub use crate::cli::{CatalogueCommand, Command, JobCommand, ModelCommand, Task};
use crate::commands;
pub use crate::commands::evaluate::pin;
pub use crate::pinning::pin_file;
pub use tributary_scaffold::read_codes;

/// Exit code for evidence that failed verification.
const EXIT_NOT_VERIFIED: u8 = 3;

/// Runs a command.
pub fn run(task: Task) -> ExitCode {
    if task.is_compute_heavy() {
        tributary_process::reexec_with_allocator_settings();
    }
    run_with_logs(|| commands::run(task))
}

/// Answers a query or an analysis from local files.
pub fn answer(question: LocalQuestion<'_>, files: &LocalFiles) -> ExitCode {
    run_with_logs(|| commands::answer(question, files))
}

/// Evaluates models on local files.
pub fn evaluate(args: &EvaluateArgs, files: &LocalFiles) -> ExitCode {
    run_with_logs(|| commands::evaluate::run(args, files))
}

fn run_with_logs(command: impl FnOnce() -> anyhow::Result<()>) -> ExitCode {
    tributary_process::exit_on_failed_output();
    let filter = EnvFilter::try_from_env("SIMULATE_LOG").unwrap_or_else(|_| EnvFilter::new("warn"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| tributary_messages::events::Log)
        .init();
    let outcome = command();
    tributary_federation::trainers::stop();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let other_code = if error.is::<Withheld>() { withheld::CODE } else { "failed" };
            let code = error.downcast_ref().map_or(other_code, SimulationError::code);
            error!(code, "{}", format_error_chain(error.as_ref())).emit();
            let verification_failed =
                error.downcast_ref().is_some_and(SimulationError::is_verification_failure);
            if verification_failed { ExitCode::from(EXIT_NOT_VERIFIED) } else { ExitCode::FAILURE }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn error_chain_does_not_repeat_a_cause() {
        let source = io::Error::new(io::ErrorKind::NotFound, "no such file");
        let missing = SimulationError::Io { path: PathBuf::from("a.toml"), source };
        let error = anyhow::Error::new(missing).context("the job");
        assert_eq!(format_error_chain(error.as_ref()), "the job: a.toml: no such file");
        assert_eq!(format_error_chain(anyhow::anyhow!("one").context("two").as_ref()), "two: one");
    }
}
