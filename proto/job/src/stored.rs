//! The legacy wording of the fairness explanations that model cards store.
//!
//! Releases 0.1.0 to 0.3.0 wrote this text, and jobs up to manifest version 12 still get it. Verification compares it
//! word for word, so **never edit these literals**. The current wording has the same meaning, and is defined in the
//! functions that call these.

use crate::fairness::Verdict;

// "Too far apart" means that the gap between two groups exceeds the fairness gate's limit. "Whatever noise and the
// choice of records have done" means even after allowing for noise and sampling error.
impl Verdict {
    pub(crate) const LEGACY_PASS: &str =
        "no two groups are too far apart, whatever noise and the choice of records have done";

    pub(crate) fn legacy_failure(low: &str, high: &str) -> String {
        format!(
            "{low} and {high} are too far apart, whatever noise and the choice of records have \
        done"
        )
    }

    /// The estimated gap equals the limit, so more records would not make the verdict conclusive.
    pub(crate) fn legacy_tie(low: &str, high: &str) -> String {
        format!(
            "{low} and {high} are just as far apart as they may be: no number of records decides \
        that"
        )
    }

    /// If the estimates stay the same, `factor` times as many held-out records would make the verdict conclusive. `low` and
    /// `high` name the two groups, and `alternative` is empty or a clause that suggests a lower noise multiplier instead.
    pub(crate) fn legacy_remedy(low: &str, high: &str, factor: f64, alternative: &str) -> String {
        format!(
            "if the figures stay, {factor:.1} times as many held-out records would decide about \
        {low} and {high}{alternative}"
        )
    }
}
