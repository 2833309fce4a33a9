//! The `tributary model verify` command, for runs and signed releases.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use tributary_evidence::RunDir;
use tributary_model_files::adapted::is_adapted;
use tributary_results::{signed_release, verify};

use crate::cli::VerifyArgs;

/// Verifies a run or a signed release, depending on the folder's contents.
pub fn run(args: &VerifyArgs) -> Result<()> {
    match &args.dir {
        Some(dir) if signed_release::is_release(dir) => verify_release(dir, args),
        Some(dir) => {
            let has_no_release_options = args.aggregator_key.is_none() && args.evidence.is_empty();
            ensure!(
                has_no_release_options,
                "{} is not a signed release: to verify a run, use --run without --aggregator-key and --evidence",
                dir.display()
            );
            verify_run(dir, args)
        }
        None => verify_run(args.run.as_deref().unwrap_or(Path::new(".")), args),
    }
}

fn verify_run(run: &Path, args: &VerifyArgs) -> Result<()> {
    ensure!(
        !is_adapted(run) || RunDir::find(run).is_ok(),
        "{} holds a model that one agency has adapted, which has no evidence, signature or privacy guarantee: verify \
         the shared model instead",
        run.display()
    );
    let verdict = verify::verify_with_roster(run, args.statement.as_deref(), args.roster)?;
    println!("{verdict}\n\nAll checks passed.");
    Ok(())
}

fn verify_release(dir: &Path, args: &VerifyArgs) -> Result<()> {
    ensure!(
        args.statement.is_none(),
        "--statement applies only to a run (--run), not to a signed release"
    );
    ensure!(
        args.roster.is_none() || !args.evidence.is_empty(),
        "a release lists no agency's key, so --roster needs --evidence with the output of `tributary job export`"
    );
    let verdict = signed_release::verify(&signed_release::Request {
        dir,
        aggregator_key: args.aggregator_key.as_deref(),
        evidence: &args.evidence,
        roster: args.roster,
    })?;
    print!("{verdict}");
    match verdict.findings.len() {
        0 => println!("\nAll checks passed."),
        count => bail!("NOT VERIFIED: {count} of the checks failed"),
    }
    Ok(())
}
