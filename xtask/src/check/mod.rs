//! `cargo xtask test`: chooses the parts to run, records their results, and reports what is left to larger suites.

mod changes;
mod compile;
mod part;
mod programs;
mod python;
mod record;
mod released;
mod runner;
mod selection;
mod space;
mod steps;
mod suites;
mod timings;
mod tools;

use anyhow::{Result, ensure};
use clap::Args;

use self::compile::Compiler;
use self::record::{Pass, Record, clean_commit};
use self::runner::Totals;
use self::space::Space;
use self::suites::{Part, Suite, Suites};
use self::timings::Timings;
use crate::support::repo::Repo;
use crate::support::{command, interrupt, ui};

/// Options of `cargo xtask test`.
#[derive(Debug, Default, Args)]
pub struct TestArgs {
    /// Run every part that has not yet passed at this commit. A complete run takes hours.
    #[arg(long, group = "scope", conflicts_with = "no_torch")]
    all: bool,
    /// Run this part, even if it has passed. The option can be repeated.
    #[arg(long = "part", group = "scope", value_name = "NAME")]
    parts: Vec<String>,
    /// List the parts, and the commit at which each has passed.
    #[arg(long, group = "scope")]
    list: bool,
    /// Run only the formatting check, and the lints and tests of changed crates and of the crates that depend on them.
    #[arg(long, group = "scope")]
    quick: bool,
    /// With --quick, the git revision against which changes are detected [default: origin/main if it exists, otherwise
    /// main].
    #[arg(long, requires = "quick", value_name = "REVISION")]
    base: Option<String>,
    /// Skip the program that links libtorch, and the tests that need it.
    #[arg(long)]
    no_torch: bool,
}

/// Runs the parts that compare Tributary with PyTorch, transformers and PEFT.
pub fn run_pytorch_parts(repo: &Repo) -> Result<()> {
    let parts = Suites::load(repo.root())?.parts.into_iter();
    let parts = parts.filter(|part| part.tools.contains(&tools::Tool::Pytorch));
    run(repo, &TestArgs { parts: parts.map(|part| part.name).collect(), ..TestArgs::default() })
}

/// Runs the chaos suite of `tests/chaos` with these options.
pub fn run_chaos(repo: &Repo, options: &[String]) -> Result<()> {
    if options.iter().any(|option| option.starts_with("--aggregators")) {
        crate::setup::apt::install_s3_server(repo.root());
    }
    let mut chaos = command::cargo(repo, ["run", "--locked", "--bin", "chaos", "--"]);
    command::run_in_terminal(chaos.args(options))
}

/// Runs what the options select, which by default is the core suite.
pub fn run(repo: &Repo, args: &TestArgs) -> Result<()> {
    let suites = Suites::load(repo.root())?;
    let mut record = Record::load(repo.root())?;
    if args.list {
        print_parts("Run by", suites.parts.iter(), &record);
        return Ok(());
    }
    let compiler = Compiler { repo, has_torch: !args.no_torch };
    if args.quick {
        return run_quick(compiler, args.base.as_deref());
    }
    let selected = select(&suites, args)?;
    let commit = clean_commit(repo.root()).filter(|_| compiler.has_torch);
    if args.all && commit.is_none() {
        println!(
            "This run cannot be resumed, because the working tree is not an unchanged commit."
        );
    }
    let mut totals = Totals::default();
    let mut pending = Vec::new();
    for &part in &selected {
        match record.pass(&part.name) {
            Some(pass) if args.all && commit.as_ref() == Some(&pass.commit) => {
                println!("Part {0} has already {pass}; `--part {0}` runs it again.", part.name);
                totals.add(&pass.totals);
            }
            _ => pending.push(part),
        }
    }
    Space::measure(repo.root())?.require(space::needed_by(repo.root(), &pending)?)?;

    let mut timings = Timings::default();
    let mut failures = Vec::new();
    for part in pending {
        ui::heading(&format!("Part {}: {}", part.name, part.about));
        timings.begin_part(&part.name);
        let outcome = part::run(compiler, &suites, part, &mut timings)
            .inspect(|found| totals.add(found))
            .and_then(require_no_failure);
        interrupt::check()?;
        if let Err(error) = &outcome {
            println!("\nPart {} failed: {error:#}", part.name);
            failures.push(format!("part {}: {error:#}", part.name));
        }
        // The result says nothing about the commit if a file was edited during the run.
        if let Some(commit) = commit.clone().filter(|_| clean_commit(repo.root()) == commit) {
            record.store(&part.name, outcome.ok().map(|totals| Pass { commit, totals }))?;
        }
    }
    println!("\n{timings}\n\nDisk: {}.", Space::measure(repo.root())?);
    let left = suites.parts.iter().filter(|part| selected.iter().all(|run| run.name != part.name));
    print_parts("Left to", left, &record);
    println!("\n{totals}");
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

fn select<'a>(suites: &'a Suites, args: &TestArgs) -> Result<Vec<&'a Part>> {
    if args.parts.is_empty() {
        return Ok(suites
            .parts
            .iter()
            .filter(|part| args.all || part.suite == Suite::Core)
            .collect());
    }
    args.parts.iter().map(|name| suites.find(name)).collect()
}

fn run_quick(compiler: Compiler<'_>, base: Option<&str>) -> Result<()> {
    Space::measure(compiler.repo.root())?.require(0.0)?;
    let mut timings = Timings::default();
    let totals = part::run_quick(compiler, base, &mut timings)?;
    println!(
        "\n{timings}\n\nLeft to `.ci/run`: all other tests and lints, and the documentation site.\n\n{totals}"
    );
    require_no_failure(totals).map(drop)
}

fn require_no_failure(totals: Totals) -> Result<Totals> {
    ensure!(totals.failed == 0, "tests failed; their output is above");
    Ok(totals)
}

/// Lists parts under the command of their suite.
fn print_parts<'a>(heading: &str, parts: impl Iterator<Item = &'a Part>, record: &Record) {
    let mut suite = None;
    for part in parts {
        if suite.replace(part.suite) != Some(part.suite) {
            println!("\n{heading} `{}`:", part.suite.command());
        }
        let passed = record.pass(&part.name).map(|pass| format!(" ({pass})"));
        println!("  {:13} {}{}", part.name, part.about, passed.unwrap_or_default());
    }
}
