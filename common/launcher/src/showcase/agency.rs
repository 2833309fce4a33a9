//! The dataset cards and policies of the demo federation's agencies.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::Node;

/// The dataset card of the airline `ua`. Each other agency publishes a copy in which its own name replaces `ua`.
const CARD: &str = include_str!("../../../../simulations/scenarios/demo/portal/card.toml");

/// The agency that excludes commercial use.
const NOT_COMMERCIAL: &str = "b6";

/// The `(from, to)` replacements in the example policy. Small jobs and queries are approved automatically, even if a
/// card has terms of use, because the demo's user has not requested access yet. Studies, and jobs whose model
/// provenance names the agencies, need the data steward's approval.
const POLICY: [(&str, &str); 5] = [
    ("# publish_limits = true", "publish_limits = true"),
    ("min_survivors = 5", "min_survivors = 4"),
    (
        "operations = [\"statistics\", \"training\", \"evaluation\"]",
        "operations = [\"statistics\", \"training\", \"evaluation\", \"query\"]",
    ),
    ("terms = \"enforce\"", "terms = \"advise\""),
    (
        "# [approval.auto]\n# datasets = [\"flights\"]\n# modes = [\"record\"]\n# max_epsilon = 0.5\n\
         # max_rounds = 200\n# operations = ",
        "[approval.auto]\ndatasets = [\"flights\"]\nmodes = [\"record\"]\nmax_epsilon = 2.0\n\
         max_rounds = 1000\noperations = ",
    ),
];

/// Sets up an enrolled node's policy, table, dataset card and data steward.
pub fn set_up(node: &Node, data: &Path) -> Result<()> {
    let table = data.join(node.agency()).join("train.csv");
    ensure!(
        table.is_file(),
        "no data for agency {}: {} is missing",
        node.agency(),
        table.display()
    );
    node.write_policy(&POLICY)?;
    node.add_dataset("flights", &table, &[])?;
    node.publish_card("flights", &card(node.agency()))?;
    // The steward named in the example policy.
    node.add_steward("data-steward")
}

fn card(agency: &str) -> String {
    let card = CARD.replace("of UA ", &format!("of {} ", agency.to_uppercase()));
    let card = card.replace("@ua.", &format!("@{agency}."));
    match agency {
        // `NCU` is the Data Use Ontology's code for "non-commercial use only".
        NOT_COMMERCIAL => card.replace("modifiers = []", "modifiers = [\"NCU\"]"),
        _ => card,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_card_names_its_agency_and_one_excludes_commercial_use() {
        let (default_card, non_commercial_card) = (card("aa"), card(NOT_COMMERCIAL));
        assert!(
            default_card.contains("Flights of AA from") && default_card.contains("data@aa.example"),
            "{default_card}"
        );
        assert!(!default_card.contains("NCU") && !default_card.contains("of UA"), "{default_card}");
        assert!(
            non_commercial_card.contains("[\"NCU\"]")
                && non_commercial_card.contains("Flights of B6 from"),
            "{non_commercial_card}"
        );
    }

    #[test]
    fn every_policy_edit_matches_the_example_policy_once() {
        let policy = include_str!("../../../../deploy/config/policy.toml");
        for (from, _) in POLICY {
            assert_eq!(policy.matches(from).count(), 1, "{from}");
        }
    }
}
