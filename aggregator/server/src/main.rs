//! The `aggregator` binary. Its logic is in the library, which `simulate` also embeds.

use std::process::ExitCode;

fn main() -> ExitCode {
    tributary_server::program::run(std::env::args_os().collect())
}
