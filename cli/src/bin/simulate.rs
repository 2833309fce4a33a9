//! The program `simulate`.
//!
//! The executable also contains `tributary`, `agency-node` and `aggregator`, and runs one of them instead of the
//! simulator if the first argument is that program's name. The Python wheel therefore carries this one executable, with
//! scripts called `tributary`, `agency-node` and `aggregator` that call it.

use std::process::ExitCode;

fn main() -> ExitCode {
    tributary_process::version::set_commit(tributary_commit::commit!());
    let first = std::env::args_os().nth(1);
    let others = std::env::args_os().skip(1).collect();
    match first.as_ref().and_then(|first| first.to_str()) {
        Some("tributary") => tributary_cli::run(others),
        Some("agency-node") => tributary_node::program::run(others),
        Some("aggregator") => tributary_server::program::run(others),
        _ => tributary_simulator::program::run(),
    }
}
