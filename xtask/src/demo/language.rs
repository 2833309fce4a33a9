//! `cargo xtask demo language`: installs what `tributary demo language` needs, and runs it from the sources.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{DemoArgs, binaries};
use crate::setup::pytorch;
use crate::support::repo::Repo;

/// Runs the demo.
pub(super) fn run(repo: &Repo, args: &DemoArgs) -> Result<()> {
    ensure!(
        !(args.agencies.is_some() || args.no_kill || args.keep || args.open),
        "--agencies, --no-kill, --keep and --open apply only to the flights demo: leave them out"
    );
    let environment = pytorch::install(repo)?;
    let programs = binaries::find_or_build(repo, args.binaries.as_deref(), args.profile)?;
    let simulate = std::path::absolute(programs.join("simulate"))?;
    let out = repo.root().join(args.out.as_deref().unwrap_or("target/demo-language".as_ref()));
    let status = Command::new(&simulate)
        .args(["demo", "language", "--out"])
        .arg(out)
        .args(args.rounds.map(|rounds| format!("--rounds={rounds}")))
        .env("PYTHONPATH", repo.root().join("python/src"))
        .env("TRIBUTARY_PYTHON", environment.python)
        .env("TRIBUTARY_SIMULATE", &simulate)
        .env("TRIBUTARY_TRANSFORMERS_TRAINER", environment.trainer)
        .status()
        .with_context(|| format!("cannot start {}", simulate.display()))?;
    ensure!(status.success(), "the demo failed ({status})");
    Ok(())
}
