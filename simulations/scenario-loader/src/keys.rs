//! Detects keys that are in the wrong kind of file: job, scenario or sweep.

use toml::Table;

/// Keys of a scenario file that configure a sweep.
pub const SWEEP_KEYS: [&str; 11] = [
    "seeds",
    "same_start",
    "compare",
    "comparisons",
    "passes",
    "baselines",
    "networks",
    "sites",
    "curve",
    "quick",
    "vary",
];

/// Job settings that a sweep may name without their section.
pub const SHORTHAND_KEYS: [(&str, &[&str]); 2] = [
    ("privacy", &["mode", "epsilon", "noise_multiplier", "clip_norm", "sampling_rate"]),
    ("training", &["rounds", "learning_rate", "final_learning_rate", "momentum"]),
];

/// Returns the first sweep-only key in a file, if any.
pub fn find_sweep_key(text: &str) -> Option<&'static str> {
    let keys: Table = toml::from_str(text).ok()?;
    SWEEP_KEYS.into_iter().chain(["scenario"]).find(|key| keys.contains_key(*key))
}

/// Returns advice if a scenario file contains a job-only key, or is itself a job file.
pub fn misplaced_job_key_advice(text: &str) -> Option<String> {
    let keys: Table = toml::from_str(text).ok()?;
    if keys.contains_key("dataset") && !keys.contains_key("job") {
        let text = "is a job file, not a scenario: a scenario refers to a job file, as in job = \"job.toml\", and \
            says where the records come from";
        return Some(text.to_owned());
    }
    SHORTHAND_KEYS.into_iter().find_map(|(section, names)| {
        // `rounds` is also a valid scenario key.
        let is_misplaced = |name: &&&str| **name != "rounds" && keys.contains_key(**name);
        let name = names.iter().find(is_misplaced).map(|name| {
            format!(
                "{name}: belongs in the job, under [{section}]; to try several values, list them in [[vary]]"
            )
        });
        let section_advice =
            || format!("{section}: is a section of the job, and not of the scenario");
        name.or_else(|| keys.contains_key(section).then(section_advice))
    })
}
