//! The privacy audit, which tests empirically whether noise, sensitivity and sampling match the accountant's
//! assumptions.
//!
//! The audit runs the node's own pipeline on synthetic records within a job's bounds, and compares the output with the
//! job's plan. It must not depend on the pipeline's internals: it requests vectors from a [`Mechanism`] and analyses
//! them statistically. Each [`Mutant`] is a mechanism with one fault that the audit must detect. A *release* is one
//! noisy output of the mechanism, and a *canary* is a planted record that the audit tries to detect.
//! `docs/reference/privacy-audit.md` describes which faults the audit can and cannot detect.

pub mod black_box;
mod canaries;
pub mod files;
pub mod mechanism;
mod moments;
pub mod mutants;
pub mod one_run;
mod own_rounds;
pub mod records;
pub mod report;
mod runner;
pub mod sampler;
mod sampling;
mod scored_texts;
pub mod setting;
pub mod statistics;

use tributary_dp::PrivacyStatement;
use tributary_job::{JobSpec, WrittenJob};

pub use files::{FilePipeline, add_planted, add_planted_analyses};
pub use mechanism::{Mechanism, NodePipeline};
pub use mutants::{Mutant, MutantPipeline};
pub use own_rounds::{Shifts, add_calibration, add_own_rounds, measure_rounds};
pub use report::{Check, Claim, Report, Verdict};
use runner::{Runner, Stream};
pub use scored_texts::add_scored_texts;
pub use setting::Subject;
use tributary_federation::error::SimulationError;

/// Confidence of each lower bound on epsilon.
pub const CONFIDENCE: f64 = 0.95;

/// A delta at which the black-box bound is tight as well as valid, because the tail events that determine it are
/// frequent enough to count. A mechanism has an epsilon for every delta, so any delta may be audited.
pub const AUDIT_DELTA: f64 = 1e-2;

/// Maximum probability that a correct pipeline fails any p-value or interval test.
pub const SIGNIFICANCE: f64 = 1e-4;

/// Maximum number of p-value and interval tests in one audit.
pub const MAX_CHECKS: usize = 128;

/// Significance level of each test (Bonferroni correction).
pub const SIGNIFICANCE_PER_CHECK: f64 = SIGNIFICANCE / MAX_CHECKS as f64;

/// Default `resolution` for auditing compact encoding.
pub const DEFAULT_COMPACT_RESOLUTION: f64 = 4.0;

/// The sample sizes of an audit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Effort {
    /// Number of draws from each noise sampler.
    pub samples: u64,
    /// Releases per neighbouring dataset in each black-box audit.
    pub repetitions: u64,
    /// Releases in the sensitivity check, for each combination of a neighbouring dataset and a set of background
    /// records (the records other than the canary).
    pub sensitivity: u64,
    /// Releases in the rounding check.
    pub rounding: u64,
    /// Minimum number of releases in the sampling check.
    pub sampling: u64,
    /// Number of canaries in the one-run audit, which bounds epsilon by guessing which canaries were included in a
    /// single run.
    pub canaries: usize,
}

impl Effort {
    /// A first check that takes seconds.
    pub const QUICK: Self = Self {
        samples: 200_000,
        repetitions: 4000,
        sensitivity: 40,
        rounding: 400,
        sampling: 1000,
        canaries: 500,
    };
    /// The default.
    pub const STANDARD: Self = Self {
        samples: 2_000_000,
        repetitions: 20_000,
        sensitivity: 100,
        rounding: 2000,
        sampling: 4000,
        canaries: 1000,
    };
    /// The largest sample sizes, for use before publishing a software version.
    pub const THOROUGH: Self = Self {
        samples: 20_000_000,
        repetitions: 200_000,
        sensitivity: 400,
        rounding: 10_000,
        sampling: 20_000,
        canaries: 2000,
    };
}

/// Returns the built-in job and its agencies' declared record counts.
///
/// # Errors
/// Only if the embedded job file is invalid, which a test rules out.
pub fn built_in_job() -> Result<(JobSpec, Vec<u64>), SimulationError> {
    let job = WrittenJob::from_toml(include_str!("job.toml")).map_err(SimulationError::settings)?;
    let declared = vec![1000; job.agencies.len()];
    Ok((job.resolve(&declared), declared))
}

/// Runs every check. `progress` receives the name of the audit's current stage, and the completed and total amounts of
/// work in that stage.
///
/// # Errors
/// If the audit cannot run. A failed check is recorded in the report and is not an error.
pub fn run(
    subject: &Subject,
    mechanism: &mut dyn Mechanism,
    effort: Effort,
    seed: u64,
    progress: &mut dyn FnMut(&str, u64, u64),
) -> Result<Report, SimulationError> {
    let name = mechanism.name();
    let mut runner = Runner { subject, mechanism, seed, effort, progress };
    let mut checks = Vec::new();
    for (i, sigma) in sampler::SIGMAS.into_iter().enumerate() {
        (runner.progress)("samplers", i as u64, sampler::SIGMAS.len() as u64);
        let sampler_seed = runner.seed(Stream::Sampler, i as u32, 0);
        checks.extend(sampler::check(sigma, effort.samples, sampler_seed)?);
    }
    let audit_lower_bound = check_mechanism(&mut runner, &mut checks)?;
    report(subject, name, effort, seed, checks, audit_lower_bound)
}

/// Runs the mechanism checks: every check except those of the noise samplers.
///
/// # Errors
/// As [`run`].
pub fn run_releases(
    subject: &Subject,
    mechanism: &mut dyn Mechanism,
    effort: Effort,
    seed: u64,
) -> Result<Report, SimulationError> {
    let name = mechanism.name();
    let mut runner = Runner { subject, mechanism, seed, effort, progress: &mut |_, _, _| {} };
    let mut checks = Vec::new();
    let audit_lower_bound = check_mechanism(&mut runner, &mut checks)?;
    report(subject, name, effort, seed, checks, audit_lower_bound)
}

/// Repeats the mechanism checks with compact encoding at `resolution`, and adds them to the report as `compact.NAME`.
/// The report's claim and lower bound still refer to the unmodified job.
///
/// # Errors
/// As [`run`].
pub fn add_compact(
    report: &mut Report,
    subject: &Subject,
    mechanism: &mut dyn Mechanism,
    effort: Effort,
    resolution: f64,
    progress: &mut dyn FnMut(&str, u64, u64),
) -> Result<(), SimulationError> {
    let subject = subject.compact(resolution)?;
    let mut runner = Runner { subject: &subject, mechanism, seed: report.seed, effort, progress };
    let mut checks = Vec::new();
    check_mechanism(&mut runner, &mut checks)?;
    for mut check in checks {
        check.name = format!("compact.{}", check.name);
        report.passed &= check.verdict != Verdict::Fail;
        report.checks.push(check);
    }
    Ok(())
}

/// Returns a copy of `statement` that includes the audit's lower bound.
///
/// # Errors
/// If the statement does not verify, describes a training release other than the one audited, or is refuted by the
/// bound.
pub fn annotate_statement(
    statement: &PrivacyStatement,
    subject: &Subject,
    report: &Report,
) -> Result<PrivacyStatement, SimulationError> {
    let statement_error =
        |e: tributary_dp::DpError| SimulationError::evidence("privacy statement", e);
    statement.verify().map_err(statement_error)?;
    if statement.job().map_err(statement_error)?.main.release != *subject.release() {
        let text = "it describes a training release other than the one audited; specify the statement's job, and give its \
         agencies' record counts with --declared";
        return Err(SimulationError::evidence("privacy statement", text));
    }
    let mut annotated = statement.clone();
    annotated.about.audit_lower_bound = Some(report.audit_lower_bound);
    annotated.verify().map_err(statement_error)?;
    Ok(annotated)
}

/// Runs the mechanism checks. Returns the lower bound on one release's epsilon at the job's sampling rate and delta.
fn check_mechanism(
    runner: &mut Runner<'_>,
    checks: &mut Vec<Check>,
) -> Result<f64, SimulationError> {
    runner.check_rounding(checks)?;
    runner.check_steps(checks)?;
    runner.check_sensitivity(checks)?;
    runner.check_sampling(checks)?;
    let full_batch_bound = runner.check_full_batch(checks)?;
    let subsampled_bound = if runner.subject.release().parameters.sampling_rate < 1.0 {
        runner.check_subsampled(checks)?
    } else {
        full_batch_bound
    };
    runner.one_run(checks)?;
    Ok(subsampled_bound)
}

fn report(
    subject: &Subject,
    mechanism: String,
    effort: Effort,
    seed: u64,
    checks: Vec<Check>,
    audit_lower_bound: f64,
) -> Result<Report, SimulationError> {
    let (release, parameters) = (subject.release(), &subject.release().parameters);
    let delta = subject.job().privacy.delta;
    let setting = subject.setting(parameters.sampling_rate, parameters.noise_multiplier)?;
    Ok(Report {
        software: concat!("tributary ", env!("CARGO_PKG_VERSION")).into(),
        job: subject.job().name.clone(),
        mechanism,
        trainer: subject.trainer().name().into(),
        seed,
        repetitions: effort.repetitions,
        samples: effort.samples,
        claim: Claim {
            dimension: parameters.dimension,
            noise_multiplier: parameters.noise_multiplier,
            sampling_rate: parameters.sampling_rate,
            honest_survivors: release.honest_survivors,
            sigma_local: release.sigma_local,
            sensitivity: release.sensitivity,
            delta,
            epsilon_one_release: setting.accounted_epsilon(delta)?,
        },
        passed: checks.iter().all(|c| c.verdict != Verdict::Fail),
        checks,
        audit_lower_bound,
        confidence: CONFIDENCE,
    })
}
