//! The `agency-node` binary. All its logic is in the library, which `simulate` also embeds.

use std::process::ExitCode;

fn main() -> ExitCode {
    tributary_process::version::set_commit(tributary_commit::commit!());
    tributary_node::program::run(std::env::args_os().collect())
}
