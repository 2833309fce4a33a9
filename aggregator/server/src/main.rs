//! The binary `aggregator`: all of it is in the library, which `simulate` has inside, too.

use std::process::ExitCode;

fn main() -> ExitCode {
    tributary_server::program::run(std::env::args_os().collect())
}
