//! The binary `agency-node`: all of it is in the library, which `simulate` has inside, too.

use std::process::ExitCode;

fn main() -> ExitCode {
    tributary_process::version::set_commit(tributary_commit::commit!());
    tributary_node::program::run(std::env::args_os().collect())
}
