//! Runs `derived.R`, which compares derived variables and overlap weights without noise with R.

use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::{root, tool};

#[test]
#[ignore = "slow: it needs R, which `cargo xtask test --all` installs"]
fn derived_variables_and_overlap_weights_equal_those_of_r() {
    let Some(rscript) = tool::find("Rscript") else { return };
    let packages = "library(jsonlite); library(sandwich); library(survival)";
    if call(Command::new(&rscript).args(["-e", packages])).code != Some(0) {
        return println!("skipped: {} lacks jsonlite, sandwich or survival", rscript.display());
    }
    let script = root().join("tests/tests/oracles/derived.R");
    print!(
        "{}",
        call(Command::new(rscript).arg(script).arg(binaries::path(Program::Tributary))).ok()
    );
}
