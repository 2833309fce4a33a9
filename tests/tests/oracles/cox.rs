//! Runs `cox.R`, which compares Cox models with strata and entry times, and their tests of proportional hazards, with R.

use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, call_within};
use tributary_tests::{root, tool};

use super::SCRIPT_TIMEOUT;

#[test]
#[ignore = "slow: it needs R, which `cargo xtask test --all` installs"]
fn stratified_cox_models_and_their_tests_equal_those_of_r() {
    let Some(rscript) = tool::find("Rscript") else { return };
    if call(Command::new(&rscript).args(["-e", "library(jsonlite); library(survival)"])).code
        != Some(0)
    {
        return println!("skipped: {} lacks jsonlite or survival", rscript.display());
    }
    let script = root().join("tests/tests/oracles/cox.R");
    let mut command = Command::new(rscript);
    command.arg(script).arg(binaries::path(Program::Tributary));
    print!("{}", call_within(&mut command, SCRIPT_TIMEOUT).ok());
}
