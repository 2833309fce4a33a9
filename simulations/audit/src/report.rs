//! The report of a privacy audit: one line per check, the verdict, and explanatory text.
//!
//! This module is independent of mechanisms and computes no statistics.

use std::fmt;

use serde::Serialize;
use tributary_render::{Table, Text};

/// The outcome of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// The measured value is within the allowed range.
    Pass,
    /// Noise, sensitivity or sampling differs from the accountant's assumptions.
    Fail,
    /// An estimate without a verdict, because it depends on a model of the mechanism.
    Estimate,
}

/// One check.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Check {
    /// Short name of the form `group.check`, such as `noise.deviation`.
    pub name: String,
    /// The measured value.
    pub measured: f64,
    /// Smallest value allowed.
    pub at_least: Option<f64>,
    /// Largest value allowed.
    pub at_most: Option<f64>,
    /// The verdict.
    pub verdict: Verdict,
    /// Description of the measured value.
    pub what: String,
}

impl Check {
    /// Creates a check that a value lies within bounds. A non-finite value fails.
    pub(crate) fn within(
        name: impl Into<String>,
        measured: f64,
        at_least: Option<f64>,
        at_most: Option<f64>,
        description: impl Into<String>,
    ) -> Self {
        let holds = measured.is_finite()
            && at_least.is_none_or(|low| measured >= low)
            && at_most.is_none_or(|high| measured <= high);
        let verdict = if holds { Verdict::Pass } else { Verdict::Fail };
        Self { name: name.into(), measured, at_least, at_most, verdict, what: description.into() }
    }

    /// Creates a check that a p-value is not below the per-check significance level.
    pub(crate) fn p_value(name: impl Into<String>, p: f64, description: impl Into<String>) -> Self {
        Self::within(name, p, Some(super::SIGNIFICANCE_PER_CHECK), None, description)
    }

    /// Creates an estimate without a verdict, with a reference value for comparison.
    pub(crate) fn estimate(
        name: impl Into<String>,
        measured: f64,
        at_most: f64,
        description: impl Into<String>,
    ) -> Self {
        Self {
            name: name.into(),
            measured,
            at_least: None,
            at_most: Some(at_most),
            verdict: Verdict::Estimate,
            what: description.into(),
        }
    }
}

/// The planned parameters of the audited release (one invocation of the privacy mechanism).
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Claim {
    /// Number of coordinates of the released vector.
    pub dimension: usize,
    /// The noise multiplier that remains if the aggregator colludes with the maximum tolerated number of agencies.
    pub noise_multiplier: f64,
    /// Poisson sampling rate.
    pub sampling_rate: f64,
    /// Assumed number of honest survivors, and thus of summed noise shares.
    pub honest_survivors: u16,
    /// Standard deviation of one node's noise share, in quantised integer units.
    pub sigma_local: f64,
    /// L2 sensitivity, in quantised integer units.
    pub sensitivity: f64,
    /// The job's delta.
    pub delta: f64,
    /// The accountant's epsilon of one release at the job's delta.
    pub epsilon_one_release: f64,
}

/// The results of an audit.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Report {
    /// Name and version of the software that ran the audit.
    pub software: String,
    /// The job's name.
    pub job: String,
    /// Name of the audited mechanism.
    pub mechanism: String,
    /// Name of the trainer.
    pub trainer: String,
    /// Seed of the audit; the same seed gives the same report.
    pub seed: u64,
    /// Number of releases in the black-box audit for each of the two neighbouring datasets.
    pub repetitions: u64,
    /// Number of draws from each noise sampler.
    pub samples: u64,
    /// The planned privacy parameters that the audit tests.
    pub claim: Claim,
    /// Every check.
    pub checks: Vec<Check>,
    /// Lower bound on the job's epsilon at the job's delta, with confidence `confidence`. It is measured on one planned
    /// release, and is valid because a job makes at least one such release. It is the value for a privacy statement's
    /// `audit_lower_bound`.
    pub audit_lower_bound: f64,
    /// Confidence level of each lower bound on epsilon, taken individually.
    pub confidence: f64,
    /// Whether no check failed.
    pub passed: bool,
}

/// The audit's limitations, as printed in the report.
pub const LIMITATIONS: [&str; 6] = [
    "A pass is not proof. It shows that any deviation from the guarantee is too small to detect with this many \
     repetitions; the proof is in the accountant and its tests.",
    "The audit detects: a missing or weak noise share, a wrong standard deviation, missing or wrong clipping, a sum \
     divided by the real batch size, noise used twice, sampling that is not Poisson, biased rounding, a sampler with \
     the wrong shape; and, when auditing the built-in job, rows of generated tables that affect other rows or \
     contribute more than the sensitivity.",
    "It does not detect: very small or rare faults (such as a leak with a probability of 1e-5), faults that its \
     canaries do not trigger, or leaks through timing, memory or a process's other output.",
    "It uses fixed seeds, so it does not test the operating system's randomness. It examines vectors before masking, \
     so it tests neither the masks nor the set of survivors.",
    "Its records are generated within the job's bounds. No agency's records are used, and no budget is spent.",
    "Its results apply only to this build of the program, on this machine.",
];

impl Report {
    /// Names of the checks that fail.
    #[must_use]
    pub fn failed(&self) -> Vec<&str> {
        let failed = self.checks.iter().filter(|c| c.verdict == Verdict::Fail);
        failed.map(|c| c.name.as_str()).collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let c = &self.claim;
        writeln!(
            f,
            "Privacy audit of {} for the job {:?}, seed {}",
            self.mechanism, self.job, self.seed
        )?;
        writeln!(
            f,
            "One release: {} coordinates, noise multiplier {:.3} from {} noise shares, sampling rate {}; the \
             accountant computes epsilon {:.3} at delta {:e}",
            c.dimension,
            c.noise_multiplier,
            c.honest_survivors,
            c.sampling_rate,
            c.epsilon_one_release,
            c.delta
        )?;
        writeln!(f)?;
        let row = |check: &Check| {
            let verdict = match check.verdict {
                Verdict::Pass => "pass",
                Verdict::Fail => "FAIL",
                Verdict::Estimate => "estimate",
            };
            let (measured, allowed) = (format_number(check.measured), format_allowed(check));
            [&check.name, &measured, &allowed, verdict, &check.what].map(Text::from)
        };
        let table = Table::new_text("Checks", ["check", "measured", "allowed", "verdict", ""]);
        let table = Table { numeric_columns: 1..3, ..table.rows(self.checks.iter().map(row)) };
        table.lines().iter().try_for_each(|line| writeln!(f, "{line}"))?;
        writeln!(f)?;
        for line in LIMITATIONS {
            writeln!(f, "{}", format_bullet(line))?;
        }
        writeln!(f)?;
        let failed = self.failed();
        if failed.is_empty() {
            write!(
                f,
                "PASS: all {} checks hold. Lower bound on the job's epsilon at delta {:e}: {:.3}",
                self.checks.len(),
                c.delta,
                self.audit_lower_bound
            )
        } else {
            write!(
                f,
                "FAIL: {} of {} checks failed: {}",
                failed.len(),
                self.checks.len(),
                failed.join(", ")
            )
        }
    }
}

fn format_allowed(check: &Check) -> String {
    match (check.at_least, check.at_most) {
        (Some(low), Some(high)) => format!("{} to {}", format_number(low), format_number(high)),
        (Some(low), None) => format!("at least {}", format_number(low)),
        (None, Some(high)) if check.verdict == Verdict::Estimate => {
            format!("compare with {}", format_number(high))
        }
        (None, Some(high)) => format!("at most {}", format_number(high)),
        (None, None) => String::new(),
    }
}

/// Formats a number with at least four significant digits, or with three in scientific notation.
fn format_number(value: f64) -> String {
    let size = value.abs();
    if value == 0.0 || !value.is_finite() {
        return value.to_string();
    }
    if !(1e-3..1e5).contains(&size) {
        return format!("{value:.2e}");
    }
    let decimals = (3 - size.log10().floor() as i32).clamp(0, 6) as usize;
    format!("{value:.decimals$}")
}

/// Formats `text` as a bullet point, wrapped at about 96 characters.
fn format_bullet(text: &str) -> String {
    let (mut out, mut column) = (String::from("-"), 1);
    for word in text.split_whitespace() {
        if column + 1 + word.chars().count() > 96 {
            out.push_str("\n ");
            column = 1;
        }
        out.push(' ');
        out.push_str(word);
        column += 1 + word.chars().count();
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_fails_for_out_of_range_or_non_finite_values() {
        let verdict = |measured| Check::within("a.b", measured, Some(1.0), Some(2.0), "").verdict;
        assert_eq!([verdict(1.0), verdict(2.0)], [Verdict::Pass; 2]);
        for bad in [0.99, 2.01, f64::NAN, f64::INFINITY] {
            assert_eq!(verdict(bad), Verdict::Fail, "{bad}");
        }
        assert_eq!(Check::p_value("a.p", 0.0, "").verdict, Verdict::Fail);
        assert_eq!(Check::p_value("a.p", 0.5, "").verdict, Verdict::Pass);
        assert_eq!(Check::estimate("a.e", 9.0, 1.0, "").verdict, Verdict::Estimate);
    }

    #[test]
    fn numbers_are_formatted_with_four_significant_digits() {
        let shown: Vec<_> =
            [0.0, 1.23456, 1234.56, 0.012345, 1e-9, 123_456.0].map(format_number).into();
        assert_eq!(shown, ["0", "1.235", "1235", "0.01235", "1.00e-9", "1.23e5"]);
    }
}
