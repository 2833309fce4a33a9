//! Runs `splines.R`, which compares splines, joint tests and contrasts without noise with R.

use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, call_within};
use tributary_tests::{root, tool};

use super::SCRIPT_TIMEOUT;

#[test]
#[ignore = "slow: it needs R, which `cargo xtask test --all` installs"]
fn splines_contrasts_and_joint_tests_equal_those_of_r() {
    let Some(rscript) = tool::find("Rscript") else { return };
    let packages = "library(jsonlite); library(sandwich); library(survival)";
    if call(Command::new(&rscript).args(["-e", packages])).code != Some(0) {
        return println!("skipped: {} lacks jsonlite, sandwich or survival", rscript.display());
    }
    let script = root().join("tests/tests/oracles/splines.R");
    let mut command = Command::new(rscript);
    command.arg(script).arg(binaries::path(Program::Tributary));
    print!("{}", call_within(&mut command, SCRIPT_TIMEOUT).ok());
}
