//! Timing, summary statistics and JSON output, shared by all benchmarks.

use std::io::Write as _;
use std::time::Instant;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

/// Summary statistics of repeated timings, in seconds.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct TimingSummary {
    /// Median duration.
    pub median: f64,
    /// Minimum duration.
    pub min: f64,
    /// Maximum duration.
    pub max: f64,
    /// Number of timings.
    pub n: usize,
}

impl TimingSummary {
    /// Summarises `times`. All fields are zero if it is empty.
    pub fn from_times(times: &[f64]) -> Self {
        let mut sorted = times.to_vec();
        sorted.sort_by(f64::total_cmp);
        let at = |position: usize| sorted.get(position).copied().unwrap_or(0.0);
        let n = sorted.len();
        let upper = at(n / 2);
        let median = if n % 2 == 1 { upper } else { f64::midpoint(upper, at((n / 2).max(1) - 1)) };
        Self { median, min: at(0), max: at(n.max(1) - 1), n }
    }
}

/// Returns the median of `times`, or zero if it is empty.
pub fn median(times: &[f64]) -> f64 {
    TimingSummary::from_times(times).median
}

/// The result of `work`, and the seconds that it took.
pub fn timed<R>(work: impl FnOnce() -> R) -> (R, f64) {
    let start = Instant::now();
    let result = work();
    (result, start.elapsed().as_secs_f64())
}

/// Prints one JSON line to standard output and flushes it.
///
/// # Errors
/// If it cannot be written.
pub fn print(line: &impl Serialize) -> Result<()> {
    print_json(&serde_json::to_string(line).context("cannot serialise a result as JSON")?)
}

/// Prints a line of serialised JSON, preserving its field order.
///
/// # Errors
/// If the text is not JSON or cannot be written.
pub fn print_json(text: &str) -> Result<()> {
    let text = text.trim();
    let _: serde::de::IgnoredAny = serde_json::from_str(text)
        .with_context(|| format!("the benchmark result is not valid JSON: {text:?}"))?;
    let mut out = std::io::stdout().lock();
    writeln!(out, "{text}").and_then(|()| out.flush()).context("cannot write to standard output")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_gives_median_minimum_and_maximum() {
        let spread = TimingSummary::from_times(&[3.0, 1.0, 2.0]);
        assert_eq!((spread.median, spread.min, spread.max, spread.n), (2.0, 1.0, 3.0, 3));
        assert_eq!(median(&[4.0, 1.0]), 2.5);
        assert_eq!(median(&[]), 0.0);
        assert_eq!(median(&[7.0]), 7.0);
    }
}
