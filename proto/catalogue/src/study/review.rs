//! Finds the properties of a job that a blanket approval does not cover. The approval of a study (a data access
//! request) and the policy's automatic approval are both given without seeing the job.
//!
//! Each field of a job is either bounded by some other rule or needs human review, in which case a data steward must
//! read that specific job. `docs/reference/node/approvals.md` has the same list.

use std::fmt;

use tributary_job::JobSpec;
use tributary_job::card::CardSpec;
use tributary_job::spec::BoundsFrom;

/// A property of a job that requires review by a data steward.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReviewReason {
    /// The job supplies a custom neural network.
    Network,
    /// The job learns numeric targets without noise.
    ExactTargets,
    /// The job learns class labels without noise.
    ExactLabels,
    /// The job is an analysis without noise.
    ExactAnalysis,
    /// The job is a regression that estimates a separate effect for each agency.
    AgencyEffects,
    /// The job's feature bounds and category values were read from a data table, so epsilon does not cover them.
    TableBounds,
    /// The documents released with the model, such as its model card, name the agencies.
    AgencyNames,
    /// The documents released with the model contain free text by the job's author: an intended use, limitations, or a
    /// description that mentions an agency.
    FreeText,
}

impl ReviewReason {
    /// Describes the property to the job's submitter. The [`Display`](fmt::Display) text addresses a data steward.
    #[must_use]
    pub fn describe_for_submitter(self) -> String {
        match self {
            Self::AgencyEffects => "the result has an estimate for each agency".to_owned(),
            Self::AgencyNames => {
                "the model's documents name the agencies (`name_agencies`)".to_owned()
            }
            Self::FreeText => {
                "the job's purpose names an agency, or its model card has text of your own"
                    .to_owned()
            }
            _ => self.to_string(),
        }
    }
}

impl fmt::Display for ReviewReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Network => "the job uses a custom network",
            Self::ExactTargets => {
                "the job learns a numeric target without noise, which can reveal individual records"
            }
            Self::ExactLabels => {
                "the job trains without noise, which can reveal the labels of individual records"
            }
            Self::ExactAnalysis => "the analysis has no noise, which can reveal individual records",
            Self::AgencyEffects => "the result includes an estimate for this agency, labelled with the agency's name",
            Self::TableBounds => "the job's feature bounds and category values were read from a table, and epsilon \
                does not cover them",
            Self::AgencyNames => "the model's documents would name this agency",
            Self::FreeText => {
                "the model's documents have unreviewed text that makes claims on this agency's behalf or mentions agencies"
            }
        })
    }
}

/// Returns all properties of a job that require review. `is_network_approved` states that the policy's automatic
/// approval or the study's approval also covers the job's custom network.
pub fn review_reasons(
    spec: &JobSpec,
    is_network_approved: bool,
) -> impl Iterator<Item = ReviewReason> {
    // Destructure exhaustively, so that a new field causes a compile error.
    let JobSpec {
        // The name is only a label in lists and logs.
        name: _,
        // Free text that affects no computation. It needs review only if it mentions agencies.
        description,
        // Bounded by the list of agencies whose public keys this node has pinned, by the policy's minimum number of
        // agencies in a sum and, for automatic approval, by the dataset's standing set.
        agencies,
        // Must be the study's dataset or one that the policy lists.
        dataset: _,
        // Only periods that a steward has opened can be named, and each has its own budget.
        periods: _,
        // The dataset card or the study limits the columns, and noise hides each record. A job needs review if it
        // trains without noise, or if its feature bounds were read from a data table.
        data: _,
        // The policy limits model families and sizes. A custom network needs review.
        model,
        // Bounded by the policy's limits on rounds, local epochs, memory and disk.
        training: _,
        // Bounded by the policy's privacy modes and limits, and by the privacy budget.
        privacy: _,
        // The study or the policy must allow evaluation and fairness checks explicitly.
        evaluation: _,
        fairness: _,
        // Queries must be allowed explicitly too. An analysis without noise, or with a separate estimate for each
        // agency, needs review.
        query,
        // Fairness repair only excludes records from training, based on a column listed in `data`.
        repair: _,
        card,
        // Bounded by the policy's minimum numbers of survivors and colluders. `judge_job` compares the colluders with
        // the pinned roster.
        secure_aggregation: _,
        // Studies and projects have their own approvals.
        study: _,
        project: _,
        // The starting model affects no bound on a record's contribution. Without noise, a custom network may have none.
        from_job: _,
        from_round: _,
        base_stages: _,
        // Nor does a second model that is only scored. The policy limits its family and size too.
        compared_with: _,
        // Its noise is part of the plan, whose cost the policy and the budget bound.
        continuation: _,
        // These only guide the choice of omitted settings. They are not part of a signed manifest.
        passes: _,
        defaults: _,
    } = spec;
    let (mut names_agencies, mut has_agency_text) =
        (false, agencies.iter().any(|agency| has_word(description, agency)));
    if let Some(CardSpec { intended_use, limits, name_agencies }) = card {
        // Recipients of the model read the model card's intended use and limitations as statements by the agencies
        // that trained it, so these texts need review.
        has_agency_text |= intended_use.is_some() || limits.is_some();
        names_agencies = *name_agencies;
    }
    let has_unreviewed_network = !is_network_approved && model.family().custom_network().is_some();
    let reasons = [
        (has_unreviewed_network, ReviewReason::Network),
        (spec.may_reveal_targets(), ReviewReason::ExactTargets),
        (spec.may_reveal_labels(), ReviewReason::ExactLabels),
        (
            query.as_ref().is_some_and(|query| query.is_exact_analysis()),
            ReviewReason::ExactAnalysis,
        ),
        (
            spec.analysis().is_some_and(|analysis| analysis.method().singles_out_agencies()),
            ReviewReason::AgencyEffects,
        ),
        (spec.data.bounds_from == BoundsFrom::Table, ReviewReason::TableBounds),
        (names_agencies, ReviewReason::AgencyNames),
        (has_agency_text, ReviewReason::FreeText),
    ];
    reasons.into_iter().filter_map(|(applies, reason)| applies.then_some(reason))
}

/// Returns whether a text contains a name as a whole word, ignoring case. Single-letter names never match, because they
/// are ordinary words.
fn has_word(text: &str, name: &str) -> bool {
    if name.chars().nth(1).is_none() {
        return false;
    }
    let (text, name) = (text.to_lowercase(), name.to_lowercase());
    let is_boundary = |letter: Option<char>| letter.is_none_or(|letter| !letter.is_alphanumeric());
    text.match_indices(&name).any(|(offset, found)| {
        let (before, from_match) = text.split_at(offset);
        is_boundary(before.chars().next_back())
            && is_boundary(from_match.chars().nth(found.chars().count()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_matches_as_a_whole_word_in_any_case() {
        for (text, expected) in [
            ("Endorsed by NIH, va and doe.", true),
            ("Private data.", false),
            ("va", true),
            // Converting U+0130 to lower case changes its length in bytes, which shifts the offsets of later words.
            ("\u{130} nva van VA2", false),
            ("", false),
        ] {
            assert_eq!(has_word(text, "va"), expected, "{text}");
        }
    }
}
