//! Keeps decisions about what a column means in two crates: `profile` proposes a dataset card from a table, and
//! `drafting` turns cards into a job or an analysis. A second rule elsewhere would let a rehearsal differ from a real
//! federation. The code is searched as text, so this catches a mistake but not an evasion.

use super::cycles::production_code;
use super::sources::files;

/// A decision, the code that reveals it, and the only files that may contain that code.
struct Rule {
    decision: &'static str,
    patterns: &'static [&'static str],
    places: &'static [&'static str],
}

const RULES: [Rule; 5] = [
    Rule {
        decision: "describes a column",
        patterns: &[
            "NumberCard {",
            "CategoryCard {",
            "DateCard {",
            "Card::from_bounds",
            "Card::from_values",
        ],
        places: &[
            "proto/catalogue/src/",
            "agency-node/profile/",
            "aggregator/drafting/",
            // These copy what a SAS, Stata or SPSS file, an operator, a card or a proposal states.
            "agency-node/convert/src/codebook.rs",
            "agency-node/node/src/commands/setup/card.rs",
            "aggregator/analysis-client/src/synthetic/card.rs",
            "simulations/federation/src/query/columns.rs",
        ],
    },
    Rule {
        decision: "chooses the event from a value's wording",
        patterns: &["\"deceased\"", "\"survived\"", "\"alive\""],
        // Setup proposes "Living" as another spelling of "alive", which chooses no event.
        places: &[
            "aggregator/drafting/src/event/",
            "agency-node/profile/src/conformance/spelling.rs",
        ],
    },
    Rule {
        decision: "gives columns their types in a query or an analysis",
        patterns: &[" Schema::new(", "sql::Schema::new(", " ColumnInfo {"],
        // The privacy audit makes up its own columns.
        places: &["aggregator/drafting/", "simulations/audit/"],
    },
    Rule {
        decision: "drafts a job",
        patterns: &["TuningDraft {", "Target::from_two_values", "bounds_from: BoundsFrom::Table"],
        places: &["aggregator/drafting/src/job/"],
    },
    Rule {
        decision: "recognises a layout of texts by its column names",
        patterns: &["\"completion\"", "\"instruction\""],
        places: &["proto/catalogue/src/purpose.rs"],
    },
];

/// Returns the decisions that `code` makes, but that the file `name` must leave to other files.
fn misplaced_decisions(name: &str, code: &str) -> Vec<&'static str> {
    let is_broken = |rule: &&Rule| {
        rule.patterns.iter().any(|pattern| code.contains(pattern))
            && !rule.places.iter().any(|place| name.starts_with(place))
    };
    RULES.iter().filter(is_broken).map(|rule| rule.decision).collect()
}

#[test]
fn only_profile_and_drafting_decide_what_a_column_means() {
    let root = tributary_tests::root();
    let mut found = Vec::new();
    for path in files(&root, "rs") {
        let name = path.strip_prefix(&root).unwrap().display().to_string();
        if !["tests/", "tests.rs", "fixtures", "testing.rs"].iter().any(|part| name.contains(part))
        {
            let code = production_code(&std::fs::read_to_string(&path).unwrap());
            let decisions = misplaced_decisions(&name, &code).into_iter();
            found.extend(decisions.map(|decision| format!("{name} {decision}")));
        }
    }
    assert!(found.is_empty(), "call `profile` or `drafting` instead:\n{}\n", found.join("\n"));
}

#[test]
fn a_second_event_rule_is_detected() {
    let code = r#"let is_event = value != "survived";"#;
    assert_eq!(misplaced_decisions("aggregator/analysis-client/src/lib.rs", code).len(), 1);
    assert!(misplaced_decisions("aggregator/drafting/src/event/wording.rs", code).is_empty());
}
