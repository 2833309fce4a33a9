//! Support for `cargo xtask package --fips`: checks the build tools, enables the feature `fips`, and verifies the built
//! programs.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use tributary_installer::python::runs;

use crate::support::command::capture;

/// The option of cargo that selects the FIPS module.
pub const FEATURES: &str = "--features=tributary-node/fips,tributary-server/fips";

/// Environment variable that names a prebuilt FIPS module, built from the source that its FIPS validation certificate
/// specifies.
const PREBUILT_MODULE_VARIABLE: &str = "AWS_LC_FIPS_SYS_SYSTEM_DIR";

/// Checks that the tools for building the FIPS module are installed.
pub fn check_tools() -> Result<()> {
    let tools = [("cmake", "--version"), ("go", "version"), ("perl", "--version")];
    let missing: Vec<_> =
        tools.iter().filter(|(tool, flag)| !runs(tool, &[*flag])).map(|(tool, _)| *tool).collect();
    ensure!(
        missing.is_empty() || std::env::var_os(PREBUILT_MODULE_VARIABLE).is_some(),
        "the FIPS module is built with cmake, go and perl, but {} could not be run (Debian: cmake golang-go perl)",
        missing.join(", ")
    );
    Ok(())
}

/// Configures a build command to use the FIPS module.
pub fn with_module(build: &mut Command) {
    build.arg(FEATURES);
    // A separate target folder keeps FIPS programs apart from ordinary ones.
    build.args(["--target-dir", "target/fips"]).env("AWS_LC_FIPS_SYS_STATIC", "1");
    if std::env::var_os(PREBUILT_MODULE_VARIABLE).is_none() {
        // Build from the pinned source, even if the library is installed on this machine.
        build.env("AWS_LC_FIPS_SYS_USE_SYSTEM", "0");
    }
}

/// Returns a program's `--version` output, which names its FIPS module.
///
/// # Errors
/// If it is not in FIPS mode.
pub fn version(program: &Path) -> Result<String> {
    let output = capture(Command::new(program).arg("--version"))?.trim().to_owned();
    ensure!(output.contains("FIPS mode"), "{} is not in FIPS mode: {output}", program.display());
    Ok(output)
}
