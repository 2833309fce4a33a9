//! Applies one combination of a sweep's `[[vary]]` values to the scenario's partition, participation, attacks or
//! defence.
//!
//! This module works on raw TOML. The scenario parser validates the result.

use toml::{Table, Value};

use super::vary::merge;

/// The scenario sections that a sweep may vary.
pub const SECTIONS: [&str; 10] = [
    "agencies",
    "protocol",
    "partition",
    "participation",
    "attacks",
    "defence",
    "faults",
    "synthetic",
    "synthetic_text",
    "synthetic_income",
];

/// The sections that are arrays of TOML tables.
const LIST_SECTIONS: [&str; 2] = ["attacks", "faults"];

/// The value that removes a section.
const NONE: &str = "none";

/// Renames the key `defense` to `defence`.
pub fn normalise_spelling(table: &mut Table) {
    let defence = table.remove("defense").map(|value| ("defence".to_owned(), value));
    table.extend(defence);
}

/// Returns the sections for which a `[[vary]]` entry lists alternatives for the whole section (`defence = [...]`),
/// rather than for one of its settings (`partition.alpha = [...]`).
pub fn replaced_sections(vary_entry: &Table) -> Vec<String> {
    let lists = vary_entry.iter().filter(|(_, value)| value.is_array());
    lists.map(|(name, _)| name.clone()).collect()
}

/// Splits a combination into scenario overrides and job overrides.
pub fn split(combination: Table) -> (Table, Table) {
    combination.into_iter().partition(|(name, _)| SECTIONS.contains(&name.as_str()))
}

/// Applies overrides to a scenario. The sections in `listed`, which comes from [`replaced_sections`], are replaced
/// entirely; the others are merged.
pub fn apply_overrides(mut scenario: Table, overrides: Table, listed: &[String]) -> Table {
    for (name, value) in overrides {
        let none = value.as_str() == Some(NONE);
        if none || listed.contains(&name) {
            scenario.remove(&name);
        }
        if none {
            continue;
        }
        let is_list_section = LIST_SECTIONS.contains(&name.as_str());
        match value {
            Value::Table(overrides) if is_list_section => match scenario.get_mut(&name) {
                // Apply the override to every `[[attacks]]` or `[[faults]]` entry of the scenario.
                Some(Value::Array(entries)) => {
                    let tables = entries.iter_mut().filter_map(Value::as_table_mut);
                    tables.for_each(|entry| merge(entry, overrides.clone()));
                }
                _ => drop(scenario.insert(name, Value::Array(vec![Value::Table(overrides)]))),
            },
            value => merge(&mut scenario, Table::from_iter([(name, value)])),
        }
    }
    scenario
}

/// Returns the scenario for baselines: `scenario` without its participation, attacks, defence and protocol settings,
/// and with the agencies of `base`, which is the scenario before any `[[vary]]` value was applied.
pub fn baseline_scenario(mut scenario: Table, base: &Table) -> Table {
    for name in ["agencies", "participation", "attacks", "defence", "protocol"] {
        scenario.remove(name);
    }
    let agencies = base.get("agencies").cloned();
    scenario.extend(agencies.map(|count| ("agencies".to_owned(), count)));
    scenario
}

/// Returns whether a setting affects the agencies' data tables, and therefore the baselines too.
pub fn affects_tables(setting: &str) -> bool {
    let section = setting.split('.').next().unwrap_or_default();
    section == "partition" || section.starts_with("synthetic")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::experiment::vary::combinations;

    fn table(text: &str) -> Table {
        toml::from_str(text).unwrap()
    }

    /// Applies the last combination of a `[[vary]]` entry to a scenario.
    fn apply_last_combination(scenario: &str, vary_entry: &str) -> Table {
        let vary_entry = table(vary_entry);
        let last = combinations(&vary_entry).pop().unwrap();
        let (overrides, rest) = split(last);
        assert!(rest.keys().all(|name| name == "privacy"), "{rest:?}");
        apply_overrides(table(scenario), overrides, &replaced_sections(&vary_entry))
    }

    const SCENARIO: &str = "
        [partition]
        table = \"t.csv\"
        alpha = 1.0
        [[attacks]]
        kind = \"scale\"
        share = 0.1
        [[attacks]]
        kind = \"flip-labels\"
        share = 0.1";

    #[test]
    fn overriding_one_setting_preserves_the_others() {
        let found =
            apply_last_combination(SCENARIO, "partition.alpha = [1, 0.1]\nprivacy.mode = \"none\"");
        assert_eq!(found, table(&SCENARIO.replace("alpha = 1.0", "alpha = 0.1")));
        let found = apply_last_combination(SCENARIO, "attacks.share = [0.2, 0.3]");
        assert_eq!(found, table(&SCENARIO.replace("share = 0.1", "share = 0.3")));
        let found = apply_last_combination("seed = 1", "participation.cohort = [5, 9]");
        assert_eq!(found, table("seed = 1\nparticipation.cohort = 9"));
    }

    #[test]
    fn listed_alternatives_replace_the_whole_section() {
        let found =
            apply_last_combination(SCENARIO, "attacks = [\"none\", { kind = \"backdoor\" }]");
        assert_eq!(found["attacks"], table("attacks = [{ kind = \"backdoor\" }]")["attacks"]);
        for none in ["attacks = [{ kind = \"backdoor\" }, \"none\"]", "attacks = \"none\""] {
            assert!(!apply_last_combination(SCENARIO, none).contains_key("attacks"), "{none}");
        }
        let two = "attacks = [[{ kind = \"a\" }, { kind = \"b\" }]]";
        assert_eq!(apply_last_combination(SCENARIO, two)["attacks"].as_array().unwrap().len(), 2);
        let defence = "defence = [{ kind = \"median-of-groups\", groups = 5 }]";
        let found = apply_last_combination("defence = { kind = \"other\", limit = 1 }", defence);
        assert_eq!(found, table("defence = { kind = \"median-of-groups\", groups = 5 }"));
    }
}
