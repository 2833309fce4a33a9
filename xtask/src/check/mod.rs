//! `cargo xtask test`: runs all checks that a change must pass, ordered so that mistakes are found as early as
//! possible.

mod changes;
mod programs;
mod python;
mod runner;
mod selection;
mod timings;

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail, ensure};
use clap::Args;

use self::changes::Changes;
use self::runner::Summary;
use self::selection::{Selection, Workspace};
use self::timings::Timings;
use crate::docs::SiteTools;
use crate::setup::{self, Plan};
use crate::support::command::{build, capture, cargo, describe};
use crate::support::interrupt;
use crate::support::repo::Repo;
use crate::support::ui;

/// The time after which a test counts as hung. It is several times the longest test's duration on two busy cores.
const TEST_TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// The same limit for `--all`.
const SLOW_TEST_TIMEOUT: Duration = Duration::from_secs(90 * 60);

/// Options of `cargo xtask test`.
#[derive(Debug, Default, Args)]
pub struct TestArgs {
    /// Skip the program that links libtorch, and the tests that need it.
    #[arg(long)]
    no_torch: bool,
    /// Also run the long tests: all sizes and seeds of the adversarial protocol tests, fault injection, the privacy
    /// audit, and the comparison with opendp's samplers. Also build the crates' documentation.
    #[arg(long, conflicts_with = "no_torch")]
    all: bool,
    /// Run only the formatting check, the lints, and the tests of changed crates and of the crates that depend on them.
    #[arg(long, conflicts_with = "all")]
    quick: bool,
    /// With --quick, the git revision against which changes are detected [default: origin/main if it exists, otherwise
    /// main].
    #[arg(long, requires = "quick", value_name = "REVISION")]
    base: Option<String>,
}

/// One check.
struct Step {
    title: &'static str,
    command: Command,
}

/// Sets up and runs every check, and stops at the first that fails. The times and the test totals are printed in
/// either case.
pub fn run(repo: &Repo, args: &TestArgs) -> Result<()> {
    for (tool, component) in [("fmt", "rustfmt"), ("clippy", "clippy")] {
        if !is_installed(cargo(repo, [tool, "--version"])) {
            bail!(
                "`cargo {tool}` does not run: install it with `rustup component add {component}`"
            );
        }
    }
    let (mut timings, mut summary) = (Timings::default(), None);
    let outcome = build_and_test(repo, args, &mut timings).and_then(|tests| {
        let failed = summary.insert(tests).failed();
        ensure!(failed == 0, "tests failed; their output is above");
        check_after_tests(repo, args, &mut timings)
    });
    println!("\n{timings}");
    if outcome.is_ok() {
        println!("\n{} checks passed.", if args.quick { "The quick" } else { "All" });
    }
    if let Some(summary) = summary {
        let reasons = summary.skip_reasons();
        if !reasons.is_empty() {
            println!("\nSkipped tests, by reason:\n{}", reasons.join("\n"));
        }
        println!("\ntests: {}", summary.totals());
    }
    outcome
}

/// Runs the set-up, the lints, the build and the tests.
fn build_and_test(repo: &Repo, args: &TestArgs, timings: &mut Timings) -> Result<Summary> {
    let selection = args.quick.then(|| select(repo, args.base.as_deref())).transpose()?;
    timings
        .measure("set-up", || setup::run(repo, &Plan { libtorch: !args.no_torch, data: true }))?;
    // Install the programs that tests start (such as databases) in the background: the lints and the build do not need
    // them, and installation is mostly waiting.
    let (programs, has_databases) = std::thread::scope(|scope| -> Result<_> {
        let installed = scope.spawn(|| install(repo, args));
        let python_steps = timings.measure("Python tools", || -> Result<_> {
            let site = if args.quick { Vec::new() } else { site_steps(repo)? };
            Ok(python::steps(repo)?.into_iter().chain(site))
        })?;
        for step in python_steps.chain(steps_before_tests(repo, args.no_torch)) {
            run_step(step, timings)?;
        }
        let mut command = all_programs(repo, args.no_torch);
        ui::heading(&format!("programs: {}", describe(&command)));
        let messages = timings.measure("programs", || build(&mut command))?;
        let failed = |_| anyhow!("installing the tools for the tests failed");
        Ok((programs::parse_cargo_messages(&messages)?, installed.join().map_err(failed)?))
    })?;
    let includes = |package: &str, test: &str| {
        selection.as_ref().is_none_or(|selection| selection.includes(package, test))
    };
    let settings = runner::Settings {
        variables: &variables(args, has_databases),
        includes_slow: args.all,
        timeout: if args.all { SLOW_TEST_TIMEOUT } else { TEST_TIMEOUT },
    };
    let start = Instant::now();
    let summary = timings.measure("tests", || runner::run(&programs, &settings, &includes))?;
    println!("\n{}", summary.details(start.elapsed()));
    Ok(summary)
}

/// Runs the checks that are slow or need further tools.
fn check_after_tests(repo: &Repo, args: &TestArgs, timings: &mut Timings) -> Result<()> {
    if args.quick {
        println!("\n== other tests and licences: skipped (run `cargo xtask test`)");
        return Ok(());
    }
    for step in steps_after_tests(repo, args) {
        run_step(step, timings)?;
    }
    if !is_installed(cargo(repo, ["deny", "--version"])) {
        println!("\n== licences and advisories: skipped (cargo-deny is not installed)");
        return Ok(());
    }
    let command = cargo(repo, ["deny", "check"]);
    run_step(Step { title: "licences and advisories", command }, timings)
}

/// Chooses the tests of a quick run and prints them. The run still builds the whole workspace: building only some
/// crates would change the enabled features of their dependencies, and so recompile those dependencies. A workspace
/// build skips unchanged crates anyway.
fn select(repo: &Repo, base: Option<&str>) -> Result<Selection> {
    let changes = Changes::since(repo.root(), base)?;
    let metadata = ["metadata", "--no-deps", "--locked", "--format-version=1"];
    let workspace = Workspace::from_metadata(&capture(&mut cargo(repo, metadata))?)?;
    let selection = workspace.select(&changes.files, &changes.readers(repo.root())?);
    ui::heading(&format!("{} files differ from {}", changes.files.len(), changes.base));
    for (title, names) in [("crates", &selection.crates), ("end to end", &selection.end_to_end)] {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        println!("{title}: {}", if names.is_empty() { "none".into() } else { names.join(", ") });
    }
    Ok(selection)
}

/// Installs the third-party programs that tests start. Returns whether the databases are available.
fn install(repo: &Repo, args: &TestArgs) -> bool {
    let has_databases = setup::apt::install_databases();
    setup::apt::install_syslog();
    setup::apt::install_faketime();
    setup::apt::install_browser();
    setup::apt::install_workflow_linter(repo.root());
    if args.all {
        setup::apt::install_for_long_tests();
    }
    has_databases
}

/// Returns a cargo command over the workspace, with the `trailing_arguments` after the workspace options.
fn workspace(
    repo: &Repo,
    no_torch: bool,
    leading_arguments: &[&str],
    trailing_arguments: &[&str],
) -> Command {
    let scope: &[&str] = if no_torch {
        &["--workspace", "--exclude", "tributary-torch", "--locked"]
    } else {
        &["--workspace", "--locked"]
    };
    cargo(repo, [leading_arguments, scope, trailing_arguments].concat())
}

fn site_steps(repo: &Repo) -> Result<Vec<Step>> {
    let tools = SiteTools::install(repo)?;
    Ok(vec![
        Step { title: "documentation site", command: tools.build_command() },
        Step { title: "documentation site tests", command: tools.test_command() },
    ])
}

fn steps_before_tests(repo: &Repo, no_torch: bool) -> Vec<Step> {
    let workspace = |leading_arguments: &[&str], after: &[&str]| {
        workspace(repo, no_torch, leading_arguments, after)
    };
    vec![
        Step { title: "format", command: cargo(repo, ["fmt", "--all", "--check"]) },
        Step {
            title: "lints",
            command: workspace(&["clippy", "--all-targets"], &["--", "-D", "warnings"]),
        },
    ]
}

/// Builds programs and tests together, because dev-dependencies change the enabled features, so separate builds would
/// compile dependencies twice. Examples are only linted, because nothing runs them.
fn all_programs(repo: &Repo, no_torch: bool) -> Command {
    let messages = "--message-format=json-render-diagnostics";
    workspace(repo, no_torch, &["build", "--bins", "--tests", messages], &[])
}

/// Returns the slow checks that follow the tests. Only `--all` has any.
fn steps_after_tests(repo: &Repo, args: &TestArgs) -> Vec<Step> {
    if !args.all {
        return Vec::new();
    }
    let mut doc = workspace(repo, args.no_torch, &["doc", "--no-deps"], &[]);
    doc.env("RUSTDOCFLAGS", "-D warnings");
    reuse_clippy_artefacts(&mut doc);
    // opendp, the oracle for samplers and conversions, has its own workspace. The target folder is shared with
    // `bench dp`, so opendp is built once.
    let oracle = ["test", "--locked", "--manifest-path", "dp/oracle/Cargo.toml"];
    let oracle = oracle.into_iter().chain(["--target-dir", "target/oracle"]);
    let schema = ["run", "--locked", "--manifest-path", "proto/wire/generate/Cargo.toml"];
    let schema = schema.into_iter().chain(["--", "--check"]);
    // There is no step for doc tests, because an architecture test ensures that comments contain none.
    vec![
        Step { title: "documentation", command: doc },
        Step { title: "samplers against opendp", command: cargo(repo, oracle) },
        Step { title: "generated protobuf code", command: cargo(repo, schema) },
    ]
}

/// Makes `cargo doc` reuse clippy's artefacts. Cargo keys them by the linter's path, so without that path it would
/// check the crates again.
fn reuse_clippy_artefacts(command: &mut Command) {
    let linter = Path::new(command.get_program()).with_file_name("clippy-driver");
    if linter.is_file() {
        // Set the same environment variables as `cargo clippy -- -D warnings`.
        command.env("RUSTC_WORKSPACE_WRAPPER", linter);
        command.env("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__");
    }
}

/// Returns the tests' environment variables. They make tests fail instead of being skipped if a required tool is
/// missing, and enable the long tests with `--all`.
fn variables(args: &TestArgs, has_databases: bool) -> Vec<(&'static str, &'static str)> {
    let mut variables = Vec::new();
    if !args.no_torch {
        // Require Python, so that the tests against the Python implementation of secure aggregation cannot be skipped.
        // `cargo xtask setup` needs Python anyway.
        variables.extend([("TRIBUTARY_REQUIRE_PYTHON", "1"), ("TRIBUTARY_REQUIRE_TRAINER", "1")]);
    }
    if has_databases {
        variables.push(("TRIBUTARY_REQUIRE_POSTGRES", "1"));
    }
    if args.all {
        variables.push(("TRIBUTARY_ALL", "1"));
    }
    variables
}

fn run_step(mut step: Step, timings: &mut Timings) -> Result<()> {
    ui::heading(&format!("{}: {}", step.title, describe(&step.command)));
    let start = Instant::now();
    let outcome = timings.measure(step.title, || step.command.status());
    interrupt::check()?;
    match outcome {
        Ok(status) if status.success() => {
            println!("-- {}: passed in {}", step.title, ui::format_duration(start.elapsed()));
            Ok(())
        }
        Ok(_) => bail!("{} failed; to repeat it:\n  {}", step.title, describe(&step.command)),
        Err(error) => bail!("cannot start `{}`: {error}", describe(&step.command)),
    }
}

fn is_installed(mut command: Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

#[cfg(test)]
mod step_tests {
    use super::*;

    fn lines(no_torch: bool, all: bool) -> Vec<String> {
        let repo = Repo::at("/r".as_ref(), "/c".as_ref());
        let steps = steps_before_tests(&repo, no_torch).into_iter();
        let commands = steps.map(|step| step.command).chain([all_programs(&repo, no_torch)]);
        let after = steps_after_tests(&repo, &TestArgs { no_torch, all, ..TestArgs::default() })
            .into_iter();
        commands.chain(after.map(|step| step.command)).map(|command| describe(&command)).collect()
    }

    #[test]
    fn the_full_run_covers_the_workspace() {
        let lines = lines(false, true);
        let args: Vec<_> = lines.iter().map(|l| l.split_once("cargo ").unwrap().1).collect();
        assert_eq!(
            args,
            [
                "fmt --all --check",
                "clippy --all-targets --workspace --locked -- -D warnings",
                "build --bins --tests --message-format=json-render-diagnostics --workspace --locked",
                "doc --no-deps --workspace --locked",
                "test --locked --manifest-path dp/oracle/Cargo.toml --target-dir target/oracle",
                "run --locked --manifest-path proto/wire/generate/Cargo.toml -- --check",
            ]
        );
        assert!(lines[3].contains("RUSTDOCFLAGS='-D warnings'"));
    }

    #[test]
    fn no_torch_excludes_the_torch_crate_from_every_build() {
        // Skip the first command, `cargo fmt`, which builds nothing.
        for line in lines(true, false).iter().skip(1) {
            assert!(line.contains("--exclude tributary-torch"), "{line}");
        }
    }

    #[test]
    fn a_failed_check_says_how_to_repeat_it() {
        let mut command = Command::new("sh");
        command.args(["-c", "exit 1"]);
        let mut timings = Timings::default();
        let error =
            run_step(Step { title: "lints", command }, &mut timings).unwrap_err().to_string();
        assert!(timings.to_string().contains("\n  lints "), "{timings}");
        assert!(error.contains("lints failed") && error.contains("sh -c 'exit 1'"), "{error}");
    }
}
