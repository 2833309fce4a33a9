//! Pins a job's base model for real agencies: `tributary model pin`, and the same step of `tributary job submit`.

use std::path::Path;

use anyhow::{Context, Result, bail};
use tributary_job::JobSpec;
use tributary_messages::{note, warning};
use tributary_model_files::adapted::is_adapted;
use tributary_pinning::ResolvedJob;

/// Returns the text of a job file with its base model pinned.
///
/// # Errors
/// If the model is unavailable or cannot be the base of a real job, or the job is invalid.
pub fn pin_file(job: &Path) -> Result<String> {
    let pinned = resolve(job)?;
    note!("base_model", "the base model is {}", pinned.description).emit();
    Ok(pinned.text)
}

/// Runs `tributary model pin`.
pub(crate) fn run(job: &Path, out: &Path) -> Result<()> {
    let pinned = resolve(job)?;
    let text =
        format!("# Generated from {} by `tributary model pin`.\n\n{}", job.display(), pinned.text);
    tributary_files::replace(out, text.as_bytes(), None)
        .with_context(|| format!("cannot write {}", out.display()))?;
    println!("{}", pinned.description);
    if let Some(release) = &pinned.release {
        println!("builds on  job {}", release.start.job);
    }
    println!("job        {}", out.display());
    Ok(())
}

fn resolve(job: &Path) -> Result<ResolvedJob> {
    let pinned = tributary_pinning::find(job, &mut |text| note!("base_model", "{text}").emit())?;
    let pinned = pinned.with_context(|| {
        format!("{} names no base model: there is nothing to pin", job.display())
    })?;
    if let Some(release) = pinned.release.as_ref().filter(|release| is_adapted(&release.folder)) {
        bail!(
            "{} was adapted at one agency without differential privacy, so other agencies cannot build on it: name the \
             shared model as the base",
            release.folder.display()
        );
    }
    JobSpec::from_toml(&pinned.text).with_context(|| format!("job {}", job.display()))?;
    if pinned.release.as_ref().is_some_and(|release| release.is_simulated) {
        warning!("simulated_base", "real agencies cannot build on the model of a simulation")
            .emit();
    }
    Ok(pinned)
}
