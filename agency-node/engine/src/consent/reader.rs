//! What an approval covers that somebody gave without the job: that of its study, or bounds of the policy.
//!
//! Either something else bounds a field of a job, or only a reader could object to it, and then a data steward reads that
//! very job. The guide has the same list.

use std::fmt;

use tributary_job::JobSpec;
use tributary_job::card::CardSpec;
use tributary_job::spec::BoundsFrom;

/// What only somebody who reads the job could object to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Objection {
    /// It brings a network of its own.
    Network,
    /// It learns numbers without noise.
    Numbers,
    /// It learns classes without noise.
    Labels,
    /// It is an analysis without noise.
    ExactAnalysis,
    /// It is a regression with a term for each agency.
    AgencyEffects,
    /// Its bounds and values were read from a table, so epsilon does not cover them.
    TableBounds,
    /// The documents of its model name the agencies.
    Names,
    /// The documents of its model have words of its author's about it.
    Words,
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Network => "the job brings a network of its own",
            Self::Numbers => {
                "the job learns numbers without noise, which can give single records away"
            }
            Self::Labels => {
                "the job learns without noise, which can give the labels of single records away"
            }
            Self::ExactAnalysis => "the analysis has no noise, which can give single records away",
            Self::AgencyEffects => "the result has an estimate for this agency, beside its name",
            Self::TableBounds => "the job's bounds and values were read from a table, and epsilon does not cover them",
            Self::Names => "the documents of its model name this agency",
            Self::Words => {
                "the documents of its model speak for it or of agencies, in words that nobody here has read"
            }
        })
    }
}

/// What nobody may let pass who has not read the job. `knows_network`: whoever set the bounds, or approved the study, did so
/// for its network, too.
pub(super) fn objection(spec: &JobSpec, knows_network: bool) -> Option<Objection> {
    // Named one by one, so that the compiler asks about a new one.
    let JobSpec {
        // A label in lists and logs.
        name: _,
        // Its author's words, which change nothing that is computed: but for what they say in the name of agencies.
        description,
        // The policy's pinned keys, and how few of them it lets a sum have.
        agencies,
        // That of the study, or one that the policy lists.
        dataset: _,
        // Columns are those of the card or the study, and noise hides each record: but for numbers that are learned without,
        // and bounds from a table.
        data: _,
        // Families and sizes are the policy's: but for a network that the job brings.
        model,
        // The policy's limits on rounds, passes, memory and disk.
        training: _,
        // The policy's modes and limits, and the budget.
        privacy: _,
        // Operations that a study or the policy has to name.
        evaluation: _,
        fairness: _,
        // The same: but for an analysis without noise, or with a term for each agency.
        query,
        // Leaves records out of training, by a column of `data`.
        repair: _,
        card,
        // The policy's fewest survivors and colluders.
        secure_aggregation: _,
        // Have approvals of their own.
        study: _,
        project: _,
        // Nothing that a manifest has.
        open: _,
    } = spec;
    let (mut names, mut speaks) =
        (false, agencies.iter().any(|agency| has_word(description, agency)));
    if let Some(CardSpec { intended_use, limits, name_agencies }) = card {
        // Whoever is given the model reads them as what its makers say, and these are the agencies.
        speaks |= intended_use.is_some() || limits.is_some();
        names = *name_agencies;
    }
    let is_new = !knows_network && model.family().own_network().is_some();
    let objections = [
        (is_new, Objection::Network),
        (spec.gives_numbers_away(), Objection::Numbers),
        (spec.gives_labels_away(), Objection::Labels),
        (query.as_ref().is_some_and(|query| query.is_exact_analysis()), Objection::ExactAnalysis),
        (
            spec.analysis().is_some_and(|analysis| analysis.method().singles_out_agencies()),
            Objection::AgencyEffects,
        ),
        (spec.data.bounds_from == BoundsFrom::Table, Objection::TableBounds),
        (names, Objection::Names),
        (speaks, Objection::Words),
    ];
    objections.into_iter().find_map(|(is_so, objection)| is_so.then_some(objection))
}

/// Whether a text has this name as a word, in capitals or not. A single letter is a word of its own.
fn has_word(text: &str, name: &str) -> bool {
    if name.chars().nth(1).is_none() {
        return false;
    }
    let (text, name) = (text.to_lowercase(), name.to_lowercase());
    let is_apart = |letter: Option<char>| letter.is_none_or(|letter| !letter.is_alphanumeric());
    text.match_indices(&name).any(|(at, found)| {
        let (before, behind) = text.split_at(at);
        is_apart(before.chars().next_back()) && is_apart(behind.chars().nth(found.chars().count()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::groups;
    use crate::fixtures::questions::QUESTION;

    const GUIDE: &str = include_str!("../../../../docs/agency/approve.md");

    #[test]
    fn words_in_the_name_of_an_agency_are_read_by_somebody() {
        for (text, expected) in [
            ("Endorsed by NIH, va and doe.", true),
            ("Private data.", false),
            ("va", true),
            ("\u{130} nva van VA2", false),
            ("", false),
        ] {
            assert_eq!(has_word(text, "va"), expected, "{text}");
        }
        let mut spec = JobSpec::from_toml(&groups::job("")).unwrap();
        assert!(objection(&spec, true).is_none());
        (spec.agencies[0], spec.description) = ("nih".into(), "Approved by the NIH.".into());
        assert_eq!(objection(&spec, true), Some(Objection::Words));
    }

    #[test]
    fn bounds_from_a_table_are_read_by_a_steward() {
        let mut spec = JobSpec::from_toml(&groups::job("")).unwrap();
        spec.data.bounds_from = BoundsFrom::Table;
        assert_eq!(objection(&spec, true), Some(Objection::TableBounds));
    }

    #[test]
    fn the_guide_names_every_field_of_a_job() {
        let more = "\n[repair]\nby = \"sex\"\nkeep = [[0.5, 1.0], [1.0, 0.5]]\nshare = 0.7\n";
        let trains = groups::job("") + more + "\n[card]\nlimits = \"none\"\n";
        for job in [trains, QUESTION.to_owned()] {
            let mut spec = JobSpec::from_toml(&job).unwrap();
            (spec.study, spec.project) = (Some("77".repeat(32)), Some("cardio".to_owned()));
            let fields = serde_json::to_value(&spec).unwrap();
            for field in fields.as_object().unwrap().keys() {
                assert!(GUIDE.contains(&format!("| `{field}` |")), "{field}");
            }
        }
    }

    #[test]
    fn an_analysis_without_noise_needs_a_reader() {
        let mut spec = JobSpec::from_toml(QUESTION).unwrap();
        let summary = r#"{"summary": {"characteristics": [{"number": {"column": "x", "min": 0.0, "max": 10.0}}]}}"#;
        spec.query.as_mut().unwrap().analysis = Some(serde_json::from_str(summary).unwrap());
        assert_eq!(objection(&spec, true), None);
        spec.query.as_mut().unwrap().noise_multiplier = 0.0;
        assert_eq!(objection(&spec, true), Some(Objection::ExactAnalysis));
    }
}
