//! The mean share of a job's weight that took part in its rounds, and the targets whose agencies were missing.
//!
//! Both follow from the manifest and the survivors in the job log, and must not depend on any sum. Verification compares
//! stored cards with this text, so its wording is frozen.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use tributary_job::spec::printable;
use tributary_job::{Job, Manifest, Version};

use super::ModelCard;

/// A target causes a warning if less than this share of the weight of the agencies that offer it took part.
const MIN_TARGET_SHARE: f64 = 0.5;

/// The most agencies with missed rounds that a card's text lists.
const MAX_LISTED: usize = 10;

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

/// An agency whose vector is missing from rounds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MissedRounds {
    /// The agency's name.
    pub agency: String,
    /// The number of those rounds.
    pub rounds: usize,
}

/// Lists the agencies that have missed rounds, if there are any.
pub(super) fn describe_missed_rounds(missed: &[MissedRounds]) -> Option<String> {
    let describe = |entry: &MissedRounds| format!("{} by {}", entry.rounds, entry.agency);
    let mut list: Vec<_> = missed.iter().take(MAX_LISTED).map(describe).collect();
    if missed.len() > MAX_LISTED {
        list.push(format!("and no more by any of {} others", missed.len() - MAX_LISTED));
    }
    (!list.is_empty()).then(|| format!("Missed rounds: {}.", list.join(", ")))
}

/// Describes a [`mean_weight_share`] as a sentence.
#[must_use]
pub fn describe_weight_share(share: f64) -> String {
    format!(
        "On average, agencies with {:.1} % of the job's weight took part in a round. Rounds of earlier jobs are not counted.",
        100.0 * share
    )
}

/// Returns a warning about the targets that some of `rounds` certified rounds trained without any agency that offers them, or
/// that lacked most of those agencies' weight. `rounds_with_any` gives the number of sums that include one of some agencies.
#[must_use]
pub fn missing_targets_warning(
    manifest: &Manifest,
    rounds: usize,
    rounds_with_any: impl Fn(&[&str]) -> usize,
) -> Option<String> {
    let spec = &manifest.spec;
    if !spec.accounts_for_targets(Version::new(manifest.version)?) || spec.only_evaluates() {
        return None;
    }
    let describe = |target: &String| {
        let (mut offering, mut present, mut total) = (Vec::new(), 0.0, 0.0);
        for entry in &manifest.roster {
            if spec.data.is_offered_by(target, &entry.agency) {
                let weight = spec.training.agency_weight(entry.declared_records);
                present += weight * rounds_with_any(&[entry.agency.as_str()]) as f64;
                total += weight * rounds as f64;
                offering.push(entry.agency.as_str());
            }
        }
        let empty_rounds = rounds.saturating_sub(rounds_with_any(&offering));
        (total > 0.0 && (empty_rounds > 0 || present < MIN_TARGET_SHARE * total)).then(|| {
            format!(
                "{} ({:.0} % of their weight took part, and {empty_rounds} of {rounds} rounds had none of them)",
                printable(target),
                (100.0 * present / total).floor()
            )
        })
    };
    let targets = Vec::from_iter(spec.data.label.columns().filter_map(describe));
    (!targets.is_empty()).then(|| {
        format!(
            "Agencies that offer a target were missing from the job: {}. The predictions of such a target may be poor, \
             however confident they are. Check them on labelled records, or train again with those agencies.",
            targets.join("; ")
        )
    })
}

impl ModelCard {
    /// Adds the job's [`mean_weight_share`] and the rounds that each named agency has missed, unless its parties may have
    /// software that cannot read them. `rounds_with` gives the number of the `rounds` sums that include an agency.
    #[must_use]
    pub fn with_participation(
        mut self,
        job: &Job,
        rounds: usize,
        rounds_with: impl Fn(&str) -> usize,
    ) -> Self {
        let share = mean_weight_share(job.manifest(), rounds, &rounds_with);
        self.silos.mean_weight_share = share.filter(|_| job.version().states_weight_share());
        // A card that names no agency has only the share. With the rounds too, it would reveal the absent agency's size.
        if job.version().states_missed_rounds() {
            let all = self.silos.named.iter().map(|(agency, _)| MissedRounds {
                agency: agency.clone(),
                rounds: rounds.saturating_sub(rounds_with(agency)),
            });
            self.silos.missed_rounds = all.filter(|missed| missed.rounds > 0).collect();
            self.silos.missed_rounds.sort_by_key(|missed| Reverse(missed.rounds));
        }
        self
    }
}
