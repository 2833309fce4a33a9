//! The entry point of the `tributary` command, which `tributary_cli` implements.

use std::process::ExitCode;

fn main() -> ExitCode {
    tributary_process::version::set_commit(tributary_commit::commit!());
    tributary_cli::run(std::env::args_os().collect())
}
