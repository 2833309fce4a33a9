//! Runs one part of a suite, or the quick checks: set-up, build, lints and tests.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use super::changes::Changes;
use super::compile::{Compiler, Packages, TORCH_PACKAGE};
use super::programs::{self, Test};
use super::runner::{self, END_TO_END_PACKAGE, Totals};
use super::selection::Workspace;
use super::suites::{Part, Suite, Suites};
use super::timings::Timings;
use super::tools::{self, Variables};
use super::{python, steps};
use crate::setup::{self, Plan};
use crate::support::command::{capture, cargo};
use crate::support::ui;

/// The time after which a test counts as hung. It is several times the longest test's duration on two busy cores.
const TEST_TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// The same limit for the slow tests.
const SLOW_TEST_TIMEOUT: Duration = Duration::from_secs(180 * 60);

/// Runs a part. Failed tests are counted in the result, whereas any other failure is an error.
pub(super) fn run(
    mut compiler: Compiler<'_>,
    suites: &Suites,
    part: &Part,
    timings: &mut Timings,
) -> Result<Totals> {
    compiler.has_torch &= part.suite != Suite::Core;
    set_up(compiler, timings)?;
    for check in &part.checks {
        check.run(compiler, timings)?;
    }
    let Some(packages) = part.packages() else { return Ok(Totals::default()) };
    // Most installations mainly wait for downloads, and the build does not need them.
    let (programs, mut variables) = std::thread::scope(|scope| -> Result<_> {
        let installation = scope.spawn(|| tools::install(compiler.repo, &part.tools));
        timings.measure("programs", || compiler.build_programs())?;
        let programs = timings.measure("test programs", || compiler.build_tests(&packages))?;
        let installed = timings.measure("tools", || installation.join());
        Ok((programs, installed.map_err(|_| anyhow!("installing the tools failed"))??))
    })?;
    let mut tests = programs::list_tests(&programs)?;
    suites.check_patterns(&tests)?;
    tests.retain(|test| suites.runs(part, test));
    let is_slow = part.suite == Suite::All;
    variables.extend(compiler.has_torch.then(|| tools::flag("TRIBUTARY_REQUIRE_TRAINER")));
    variables.extend(is_slow.then(|| tools::flag("TRIBUTARY_ALL")));
    run_tests(&tests, &variables, if is_slow { SLOW_TEST_TIMEOUT } else { TEST_TIMEOUT }, timings)
}

/// Builds, lints and tests only the crates that the changes since `base` can affect.
pub(super) fn run_quick(
    mut compiler: Compiler<'_>,
    base: Option<&str>,
    timings: &mut Timings,
) -> Result<Totals> {
    let repo = compiler.repo;
    let changes = Changes::since(repo.root(), base)?;
    let metadata = ["metadata", "--no-deps", "--locked", "--format-version=1"];
    let workspace = Workspace::from_metadata(&capture(&mut cargo(repo, metadata))?)?;
    let selection = workspace.select(&changes.files, &changes.readers(repo.root())?);
    ui::heading(&format!("{} files differ from {}", changes.files.len(), changes.base));
    for (title, names) in [("crates", &selection.crates), ("end to end", &selection.end_to_end)] {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        println!("{title}: {}", if names.is_empty() { "none".into() } else { names.join(", ") });
    }
    // Other crates' tests start the trainer program if it exists, so it must not be stale.
    compiler.has_torch &= selection.crates.contains(TORCH_PACKAGE) || repo.libtorch_link().exists();
    set_up(compiler, timings)?;
    if changes.files.iter().any(|file| file.extension().is_some_and(|kind| kind == "py")) {
        python::steps(repo)?.into_iter().try_for_each(|step| step.run(timings))?;
    }
    let names = selection.crates.iter().cloned().chain([END_TO_END_PACKAGE.to_owned()]);
    let packages = Packages::Named(names.collect());
    steps::lint_rust(compiler, &packages, timings)?;
    timings.measure("programs", || compiler.build_programs())?;
    let programs = compiler.build_tests(&packages)?;
    let mut tests = programs::list_tests(&programs)?;
    tests.retain(|test| !test.is_ignored && selection.includes(&test.program.package, &test.name));
    run_tests(&tests, &tools::install(repo, &[])?, TEST_TIMEOUT, timings)
}

fn set_up(compiler: Compiler<'_>, timings: &mut Timings) -> Result<()> {
    let plan = Plan { libtorch: compiler.has_torch, data: true };
    timings.measure("set-up", || setup::run(compiler.repo, &plan))
}

fn run_tests(
    tests: &[Test<'_>],
    variables: &Variables,
    timeout: Duration,
    timings: &mut Timings,
) -> Result<Totals> {
    let start = Instant::now();
    let settings = runner::Settings { variables, timeout };
    let summary = timings.measure("tests", || runner::run(tests, &settings))?;
    println!("\n{}", summary.details(start.elapsed()));
    Ok(summary.totals())
}
