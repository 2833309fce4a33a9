//! The default noise multipliers of the statistics, evaluation and fairness rounds (together, "measurements"). A
//! setting is "open" if the job file omits it.
//!
//! A job with a target epsilon has a budget of mu^2 in Gaussian differential privacy, and each attempt of a round with
//! noise multiplier z spends 1 / z^2 of it (Dong, Roth and Su 2022, "Gaussian differential privacy", corollary 3.3).
//! Each kind of round gets a share of that budget for all of its attempts, and the plan gives training the rest.
//!
//! The results are ordinary settings in the manifest, so agencies do not repeat this computation.

use tributary_dp::account::AccountTerms;

use super::{JobSpec, WrittenJob};
use crate::spec::fairness::ATTRIBUTION_NOISE_FACTOR;
use crate::spec::schedule::Schedule;
use crate::version::Version;

/// Share of the privacy budget for feature means and variances. Withholding this share from training raises the
/// standard deviation of the training noise by 4 %. On three tables of 4,000 to 9,000 records, halving this share
/// lowered the AUC of neural networks by up to 0.006, because more variances fell below the smallest variance that can
/// be measured under the noise.
const STATISTICS_SHARE: f64 = 0.08;

/// Share of the budget for the two fairness attribution rounds (direction and attribution), which read training
/// records.
const ATTRIBUTION_SHARE: f64 = 0.08;

/// Share of the budget for all evaluations together, if their costs add to that of training. The fairness round then
/// gets another share of this size.
const COMPETING_SHARE: f64 = 0.1;

/// Total share of the budget for all rounds that read held-out records. The remaining 5 % covers what the accountant
/// adds for discrete noise and for rounds that read only a sample of a very large table.
const HELD_OUT_SHARE: f64 = 0.95;

/// The same share if records have no key, so that those rounds and training add up. They then have about twice the noise
/// that they would have with a key, and training has 15 to 20 % more.
const KEYLESS_SHARE: f64 = 0.25;

/// The same share for the only evaluation of a language model that is tuned on short texts, where it raises the noise of
/// training by 5 %. Noise limits such a model even at a large epsilon, and it gains far more over its base than one on documents.
const KEYLESS_TUNING_SHARE: f64 = 0.1;

/// An evaluation gives no metrics if its count of records is lost in the noise. With this many records for each unit of the
/// noise multiplier, the count is five standard deviations of its noise.
const MIN_RECORDS_PER_NOISE: f64 = 19.0;

/// Cap on the epsilon from which the budget is computed. At this value, measurements are nearly exact. Two parts of
/// delta grow with exp(epsilon) but are still negligible here: one covers the noise sampler's error, the other an
/// attacker's advantage against the cryptography.
const MAX_EPSILON: f64 = 10.0;

/// Minimum epsilon for derived defaults. Below it no model can learn, so the fixed defaults are kept and planning
/// rejects the target.
const MIN_EPSILON: f64 = 0.001;

/// Minimum noise multiplier of the statistics, reached at an epsilon of about 1.3. At a larger epsilon, the unused part
/// of `STATISTICS_SHARE` goes to training.
const MIN_STATISTICS_NOISE: f64 = 20.0;

/// Chooses the open noise multipliers once the number of training rounds is known. `short_texts` is the declared count of a
/// job that tunes a language model on short texts.
pub(super) fn fill(job: &mut JobSpec, written: &WrittenJob, short_texts: Option<u64>) {
    // The statistics round of trees has its own default.
    let derives_statistics =
        written.stated.statistics_noise.is_none() && job.model.family().forest().is_none();
    let open = HeldOutRounds {
        evaluation: written.derives_evaluation_noise(),
        fairness: written.derives_fairness_noise(),
    };
    let is_open = derives_statistics || open.evaluation || open.fairness;
    let Some(budget) = is_open.then(|| gaussian_budget(job)).flatten() else { return };
    let attempts = f64::from(job.secure_aggregation.max_attempts);
    if derives_statistics && let Some(noise) = noise_for(attempts, STATISTICS_SHARE * budget, 2) {
        // Rows are worth counting precisely where units are few: persons, or the texts of a job without statistics.
        let has_few_units = job.data.person_column.is_some() || !job.needs_statistics();
        let floor = if job.counts_rows() && has_few_units { 1.0 } else { MIN_STATISTICS_NOISE };
        job.privacy.statistics_noise_multiplier = noise.max(floor);
    }
    let has_attribution = job.fairness.as_ref().is_some_and(|section| section.attribution);
    if has_attribution {
        // `fairness.noise_multiplier` sets the noise of the fairness, direction and attribution rounds. The last
        // two read training records, so their costs add to that of training.
        let releases = 2.0 * attempts / ATTRIBUTION_NOISE_FACTOR.powi(2);
        open.set_fairness(job, noise_for(releases, ATTRIBUTION_SHARE * budget, 3));
    }
    let rest = HeldOutRounds { fairness: open.fairness && !has_attribution, ..open };
    let budget_per_kind = if job.has_holdout_split() {
        // Stating the noise of one kind of round does not enlarge the other's share.
        let fairness = job.fairness.is_some() && !has_attribution;
        let usual = HeldOutRounds { evaluation: true, fairness };
        let keyless = keyless_share(job, short_texts, budget);
        rest.held_out_budget(job, budget, keyless).min(usual.held_out_budget(job, budget, keyless))
    } else {
        COMPETING_SHARE * budget
    };
    rest.set_evaluation(job, noise_for(evaluation_attempts(job), budget_per_kind, 3));
    rest.set_fairness(job, noise_for(attempts, budget_per_kind, 3));
}

/// The kinds of rounds on held-out records among which a budget is divided.
#[derive(Debug, Clone, Copy)]
struct HeldOutRounds {
    evaluation: bool,
    fairness: bool,
}

impl HeldOutRounds {
    /// Returns the budget of each kind of round on held-out records whose noise is open: an equal part of the budget
    /// that remains after the other rounds on those records. Training gets a share of it only if the parts are not
    /// charged separately. The result is not positive if nothing remains.
    fn held_out_budget(self, job: &JobSpec, budget: f64, keyless_share: f64) -> f64 {
        let attempts = f64::from(job.secure_aggregation.max_attempts);
        let mut spent = 0.0;
        if Schedule::from_spec(job, false).statistics {
            spent += attempts / job.privacy.statistics_noise_multiplier.powi(2);
        }
        if let Some(evaluation) = job.evaluation.filter(|_| !self.evaluation) {
            spent += evaluation_attempts(job) / evaluation.noise_multiplier.powi(2);
        }
        if let Some(fairness) = job.fairness.as_ref().filter(|_| !self.fairness) {
            spent += attempts / fairness.noise_multiplier.powi(2);
            if fairness.attribution {
                // The direction round reads all records, including held-out ones.
                spent += attempts / (ATTRIBUTION_NOISE_FACTOR * fairness.noise_multiplier).powi(2);
            }
        }
        // If explicit settings leave little or nothing of `HELD_OUT_SHARE`, use half of the unspent budget instead.
        let half = (budget - spent) / 2.0;
        let remaining = if job.charges_parts_separately(Version::NEWEST) {
            (HELD_OUT_SHARE * budget - spent).max(half)
        } else {
            (keyless_share * budget).min(half)
        };
        if self.evaluation && self.fairness { remaining / 2.0 } else { remaining }
    }

    fn set_evaluation(self, job: &mut JobSpec, noise: Option<f64>) {
        if let (true, Some(section), Some(noise)) = (self.evaluation, &mut job.evaluation, noise) {
            section.noise_multiplier = noise;
        }
    }

    fn set_fairness(self, job: &mut JobSpec, noise: Option<f64>) {
        if let (true, Some(section), Some(noise)) = (self.fairness, &mut job.fairness, noise) {
            section.noise_multiplier = noise;
        }
    }
}

/// Returns the share of the budget for the rounds on held-out records, if records have no key.
fn keyless_share(job: &JobSpec, short_texts: Option<u64>, budget: f64) -> f64 {
    // Periodic evaluations divide their share, and decide when training stops.
    let single = job.evaluation.filter(|evaluation| evaluation.every.is_none());
    let (Some(evaluation), Some(texts)) = (single, short_texts) else { return KEYLESS_SHARE };
    let largest_noise = evaluation.holdout * texts as f64 / MIN_RECORDS_PER_NOISE;
    let needed = evaluation_attempts(job) / (largest_noise.powi(2) * budget);
    needed.clamp(KEYLESS_TUNING_SHARE, KEYLESS_SHARE)
}

/// The job's budget in mu^2; `None` without a valid target epsilon and delta. The job has not been validated yet.
pub fn gaussian_budget(job: &JobSpec) -> Option<f64> {
    budget_of(job.privacy.epsilon?, job.privacy.delta)
}

/// Returns the epsilon for each of `jobs` jobs that only evaluate, so that together they cost at most `epsilon`. Such jobs
/// have only Gaussian releases, with default noise that keeps within their budget in mu^2, and these budgets add up.
#[must_use]
pub fn epsilon_per_evaluation(epsilon: f64, delta: f64, jobs: usize) -> f64 {
    let Some(total) = budget_of(epsilon, delta).filter(|_| jobs > 1) else { return epsilon };
    let (mut fitting, mut too_large) = (0.0, epsilon.min(MAX_EPSILON));
    for _ in 0..20 {
        let middle = (fitting + too_large) / 2.0;
        if budget_of(middle, delta).is_none_or(|budget| budget * jobs as f64 <= total) {
            fitting = middle;
        } else {
            too_large = middle;
        }
    }
    (fitting / MIN_EPSILON).floor() / MIN_EPSILON.recip()
}

fn budget_of(epsilon: f64, delta: f64) -> Option<f64> {
    let epsilon = Some(epsilon).filter(|epsilon| *epsilon >= MIN_EPSILON)?.min(MAX_EPSILON);
    let delta = Some(delta).filter(|delta| *delta > 0.0 && *delta < 1.0)?;
    let limit = AccountTerms::new(epsilon, delta).and_then(|terms| terms.gaussian);
    // Budget accounts do not support a delta below 1e-9, so the budget of a job with such a delta is computed with
    // Renyi differential privacy.
    Some(limit.map_or_else(|| concentrated_mu(epsilon, delta).powi(2), |limit| limit.mu_squared))
}

/// Solves `epsilon = mu^2 / 2 + mu sqrt(2 ln(1 / delta))` for mu (Bun and Steinke 2016, "Concentrated differential
/// privacy", proposition 1.3, with rho = mu^2 / 2). The result is a lower bound on the largest mu that meets the
/// target.
pub fn concentrated_mu(epsilon: f64, delta: f64) -> f64 {
    let tail = 2.0 * (1.0 / delta.clamp(1e-300, 0.5)).ln();
    (tail + 2.0 * epsilon).sqrt() - tail.sqrt()
}

/// The number of attempts, over all evaluation rounds, for which the plan reserves privacy budget.
fn evaluation_attempts(job: &JobSpec) -> f64 {
    let section = &job.secure_aggregation;
    if job.evaluation.is_some_and(|evaluation| evaluation.pays_once()) {
        return 1.0;
    }
    let schedule = Schedule::from_spec(job, false);
    f64::from(schedule.evaluation_attempts(section.max_attempts, section.spare_attempts))
}

/// The noise multiplier with which the given number of releases spend at most `budget`, rounded up to `digits`
/// significant digits. `None` if there is no budget or no release; validation or the plan then names the setting at
/// fault.
fn noise_for(releases: f64, budget: f64, digits: i32) -> Option<f64> {
    let exact = Some((releases / budget).sqrt()).filter(|noise| noise.is_normal())?;
    let exponent = exact.log10().floor() as i32 + 1 - digits;
    // Parsing gives the number that prints with these digits; multiplying by a power of ten would not.
    format!("{}e{exponent}", (exact / 10f64.powi(exponent)).ceil()).parse().ok()
}
