//! The mean share of a job's weight that took part in its rounds.
//!
//! It follows from declared counts and the survivors in the job log, and must not depend on any sum. Verification compares
//! stored cards with this text, so its wording is frozen.

use tributary_job::{Job, Manifest};

use super::ModelCard;

/// Returns the mean share of the job's weight in the sums of `rounds` certified rounds, from 0 to 1, or `None` without a round.
/// `rounds_with` gives the number of those sums that include an agency.
#[must_use]
pub fn mean_weight_share(
    manifest: &Manifest,
    rounds: usize,
    rounds_with: impl Fn(&str) -> usize,
) -> Option<f64> {
    let (mut present, mut total) = (0.0, 0.0);
    for entry in &manifest.roster {
        let weight = manifest.spec.training.agency_weight(entry.declared_records);
        present += weight * rounds_with(&entry.agency) as f64;
        total += weight * rounds as f64;
    }
    // Rounding down keeps 1 for a job from which nobody was ever missing.
    (rounds > 0).then(|| (1000.0 * present / total).floor() / 1000.0)
}

/// Describes a [`mean_weight_share`] as a sentence.
#[must_use]
pub fn describe_weight_share(share: f64) -> String {
    format!(
        "On average, agencies with {:.1} % of the job's weight took part in a round. Rounds of earlier jobs are not counted.",
        100.0 * share
    )
}

impl ModelCard {
    /// Adds the job's [`mean_weight_share`], unless its parties may have software that cannot read it.
    #[must_use]
    pub fn with_weight_share(mut self, job: &Job, share: Option<f64>) -> Self {
        self.silos.mean_weight_share = share.filter(|_| job.version().states_weight_share());
        self
    }
}
