//! Expands a `[[vary]]` entry into one *cell* (a training run of the sweep) per combination of the entry's listed
//! values.
//!
//! This module works on raw TOML. The job and scenario parsers validate the result.

use std::collections::BTreeMap;

use toml::{Table, Value};
use tributary_job::WrittenJob;
use tributary_job::spec::{Preset, PrivacyMode};
use tributary_settings::nearest::nearest;
use tributary_settings::{expects_list, nearest_alternative};

use super::plan::{Cell, TrainingMethod};
use super::sections;

use tributary_scenario_loader::keys::SHORTHAND_KEYS;

/// The keys allowed in a `[[vary]]` entry besides the shorthand job settings and the scenario sections.
const OTHER_KEYS: &str =
    "name algorithm agencies data model training privacy evaluation secure_aggregation";

/// A cell's name that is longer than this is truncated to this length, and a hash is then appended.
const MAX_NAME_LENGTH: usize = 180;

/// The `[privacy]` keys that apply only with noise. The first two set the amount of noise; the last two configure
/// adaptive clipping and compact encoding.
const NOISE_KEYS: [&str; 4] = ["epsilon", "noise_multiplier", "adaptive_clip", "compact"];

/// Returns one cell per combination of the `[[vary]]` entry `overrides`, which applies to the `base` job and to the
/// `scenario`. The caller sets each cell's seed.
pub fn variants(overrides: &Table, base: &Table, scenario: &Table) -> Result<Vec<Cell>, String> {
    let mut overrides = overrides.clone();
    sections::normalise_spelling(&mut overrides);
    for (section, names) in SHORTHAND_KEYS {
        for name in names {
            if let Some(value) = overrides.remove(*name) {
                let inner = Table::from_iter([((*name).to_owned(), value)]);
                merge(&mut overrides, Table::from_iter([(section.to_owned(), inner.into())]));
            }
        }
    }
    let allowed_keys = || OTHER_KEYS.split(' ').chain(sections::SECTIONS);
    if let Some(name) = overrides.keys().find(|name| allowed_keys().all(|other| other != *name)) {
        if matches!(name.as_str(), "seed" | "seeds") {
            return Err(format!(
                "vary: {name}: must come before all sections, as in seeds = [1, 2]"
            ));
        }
        // An unknown setting often just lacks its section prefix.
        let mut parts = base.iter().chain(scenario);
        if let Some((part, _)) = parts.find(|(_, part)| part.get(name.as_str()).is_some()) {
            return Err(format!("vary: unknown setting `{name}`; did you mean `{part}.{name}`?"));
        }
        let shorthand_keys = SHORTHAND_KEYS.iter().flat_map(|(_, names)| names.iter().copied());
        return Err(unknown_setting_message(name, shorthand_keys.chain(allowed_keys()).collect()));
    }
    let replaced_sections = sections::replaced_sections(&overrides);
    let mut expanded = combinations(&overrides);
    if expanded.is_empty() {
        return Err("vary: a list is empty, so there is nothing to run".into());
    }
    for overrides in expanded.iter_mut().filter(|overrides| disables_privacy(overrides)) {
        // Mode `none` takes neither `epsilon` nor `noise_multiplier`.
        remove_noise_keys(overrides, 2);
    }
    let values: Vec<_> = expanded.iter().map(leaves).collect();
    let cell = |(overrides, leaf_values): (&Table, &BTreeMap<String, String>)| {
        let (changes, overrides) = sections::split(overrides.clone());
        let scenario = sections::apply_overrides(scenario.clone(), changes, &replaced_sections);
        let written = apply_to_job(base, overrides)?;
        let job = written.outline();
        // The label starts with the entry's name, or else with its algorithm, or else with the privacy mode.
        let kind = leaf_values.get("name").or(leaf_values.get("algorithm"));
        let mut label = kind.map_or(job.privacy.mode.name(), String::as_str).to_owned();
        let (mode, is_algorithm) =
            (job.privacy.mode, kind.is_some() && !leaf_values.contains_key("name"));
        // These modes have the privacy unit of another mode, so only the label can tell their rows apart.
        if is_algorithm && [PrivacyMode::RecordLocal, PrivacyMode::Central].contains(&mode) {
            label += &format!(" in mode {}", mode.name());
        }
        if let Some(strategy) = &job.training.strategy {
            label += &format!(" with {}", strategy.name);
        }
        // `given` holds the values that the entry sets, and `settings` only those that differ between the entry's
        // cells.
        let mut given = leaf_values.clone();
        given.retain(|name, _| {
            !["name", "mode", "epsilon"].contains(&name.as_str()) && !name.starts_with("strategy.")
        });
        let mut settings = given.clone();
        settings.retain(|name, value| values.iter().any(|other| other.get(name) != Some(&*value)));
        label += &label_suffix(&settings);
        let parts = label.split(|c: char| !c.is_ascii_alphanumeric() && c != '.');
        let mut name = parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("-");
        // A strategy may be named by a Greek letter alone.
        let strategy_letters =
            job.training.strategy.iter().flat_map(|strategy| strategy.name.chars());
        name.extend(
            strategy_letters.filter(|c| !c.is_ascii()).map(|c| format!("-{:x}", u32::from(c))),
        );
        if let Some(epsilon) = job.privacy.epsilon {
            name += &format!("-{epsilon}");
        }
        // One algorithm may be listed at one epsilon for several privacy units.
        if leaf_values.contains_key("algorithm") && mode.is_private() && mode != PrivacyMode::Silo {
            name += &format!("-{}", mode.name());
        }
        let training_method = TrainingMethod::Federated;
        Ok(Cell {
            name: shorten_name(name),
            label,
            method: training_method,
            written,
            job,
            seed: 0,
            settings,
            given,
            scenario,
            passes: None,
            stated: None,
            shares_start: false,
        })
    };
    expanded.iter().zip(&values).map(cell).collect()
}

/// Applies `overrides` to the base job. The caller must validate the result.
pub fn apply_to_job(base: &Table, mut overrides: Table) -> Result<WrittenJob, String> {
    let mut job = base.clone();
    overrides.remove("name");
    let nested = overrides.get_mut("training").and_then(Value::as_table_mut);
    let nested = nested.and_then(|training| training.remove("algorithm"));
    if let Some(name) = overrides.remove("algorithm").or(nested) {
        let preset = Preset::from_name(&unquoted(&name)).map_err(|e| format!("vary: {e}"))?;
        preset.replace_optimiser(&mut job);
        remove_unsuited_clipping(&mut job, &overrides);
    }
    if let Some(Value::Integer(count)) = overrides.get("agencies") {
        // An integer `agencies = N` selects the first N agencies of the job.
        let names = job.get("agencies").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        let first = usize::try_from(*count).ok().and_then(|count| names.get(..count));
        let problem =
            || format!("vary: {count} agencies requested, but the job lists only {}", names.len());
        let first = first.ok_or_else(problem)?.to_vec();
        overrides.insert("agencies".to_owned(), Value::Array(first));
    }
    // An overriding `epsilon` or `noise_multiplier` replaces both of these settings (the first two of `NOISE_KEYS`) in
    // the base job. Mode `none` removes all four noise settings.
    let noise = overrides.get("privacy").and_then(Value::as_table);
    let noise =
        noise.is_some_and(|privacy| NOISE_KEYS[..2].iter().any(|name| privacy.contains_key(*name)));
    remove_noise_keys(
        &mut job,
        if disables_privacy(&overrides) { 4 } else { 2 * usize::from(noise) },
    );
    merge(&mut job, overrides);
    let text = toml::to_string(&job).map_err(|e| e.to_string())?;
    WrittenJob::from_toml_unvalidated(&text).map_err(|e| {
        // For a misspelt key, the job parser suggests the correct one only if the job does not already set that key. If
        // the job also sets the correct key, the parser just lists all valid keys, so the suggestion is added here.
        let problem = e.to_string();
        match nearest_alternative(&problem) {
            Some(suggestion) => format!("{problem}; did you mean `{suggestion}`?"),
            // In `[[vary]]`, a list means alternatives, so a list-valued setting needs nested brackets.
            None if expects_list(&problem) => {
                format!("{problem}: give each value its own brackets, like [[8], [32, 32]]")
            }
            None => problem,
        }
    })
}

/// Removes the job's clipping and sampling, unless they suit the privacy mode that the `overrides` give it. A clip norm for
/// one record's gradient does not suit an agency's update, and without privacy an algorithm clips only on request.
fn remove_unsuited_clipping(job: &mut Table, overrides: &Table) {
    let own = find_mode(job).unwrap_or_default();
    let modes = [own, find_mode(overrides).unwrap_or(own)];
    if !modes.contains(&"none") && (modes[0] == "silo") == (modes[1] == "silo") {
        return;
    }
    job.remove("passes");
    if let Some(Value::Table(privacy)) = job.get_mut("privacy") {
        privacy.retain(|name, _| !["clip_norm", "adaptive_clip", "sampling_rate"].contains(&name));
    }
}

fn find_mode(job: &Table) -> Option<&str> {
    job.get("privacy")?.get("mode")?.as_str()
}

/// Whether a job fragment disables differential privacy.
fn disables_privacy(overrides: &Table) -> bool {
    find_mode(overrides) == Some("none")
}

/// Formats settings as the suffix of a label.
pub fn label_suffix(settings: &BTreeMap<String, String>) -> String {
    let shown_settings = settings.iter().filter(|(name, _)| *name != "algorithm");
    shown_settings.map(|(name, value)| format!(", {name} {value}")).collect()
}

/// Removes the settings suffix from a label, leaving the mode or algorithm.
pub fn strip_settings<'a>(settings: &BTreeMap<String, String>, label: &'a str) -> &'a str {
    label.strip_suffix(label_suffix(settings).as_str()).unwrap_or(label)
}

/// Shortens a name so that it fits in a file name together with the prefix and suffix that are added to it.
fn shorten_name(mut name: String) -> String {
    if name.len() > MAX_NAME_LENGTH {
        let hash = tributary_secagg::hash("tributary/cell/v1", &[name.as_bytes()]).to_string();
        name.truncate(MAX_NAME_LENGTH);
        name += &format!("-{}", &hash[..8]);
    }
    name
}

/// Removes the first `count` settings of `NOISE_KEYS` from the job.
fn remove_noise_keys(job: &mut Table, count: usize) {
    if let Some(Value::Table(privacy)) = job.get_mut("privacy") {
        privacy.retain(|name, _| !NOISE_KEYS[..count].contains(&name));
    }
}

/// Expands a job fragment into every combination of its listed values.
pub fn combinations(overrides: &Table) -> Vec<Table> {
    let mut all = vec![Table::new()];
    for (name, value) in overrides {
        let values: Vec<Value> = match value {
            Value::Table(inner) => combinations(inner).into_iter().map(Value::Table).collect(),
            Value::Array(values) => values.clone(),
            single_value => vec![single_value.clone()],
        };
        let mut extended = Vec::new();
        for partial in &all {
            for value in &values {
                let mut table: Table = partial.clone();
                table.insert(name.clone(), value.clone());
                extended.push(table);
            }
        }
        all = extended;
    }
    all
}

/// Flattens an entry to its values by dotted name, without the `privacy` and `training` prefixes.
fn leaves(overrides: &Table) -> BTreeMap<String, String> {
    let mut out = BTreeMap::new();
    for (name, value) in overrides {
        let is_shorthand = SHORTHAND_KEYS.iter().any(|(section, _)| section == name);
        match value {
            Value::Table(inner) => {
                out.extend(leaves(inner).into_iter().map(|(nested_name, value)| {
                    (
                        if is_shorthand { nested_name } else { format!("{name}.{nested_name}") },
                        value,
                    )
                }))
            }
            single_value => drop(out.insert(name.clone(), unquoted(single_value))),
        }
    }
    out
}

/// Merges `overrides` into `job` recursively.
pub fn merge(job: &mut Table, overrides: Table) {
    for (name, value) in overrides {
        if let (Some(Value::Table(section)), Value::Table(inner)) = (job.get_mut(&name), &value) {
            merge(section, inner.clone());
        } else {
            job.insert(name, value);
        }
    }
}

fn unknown_setting_message(name: &str, known: Vec<&str>) -> String {
    match nearest(name, known.iter().copied()) {
        Some(suggestion) => format!("vary: unknown setting `{name}`; did you mean `{suggestion}`?"),
        None => format!("vary: unknown setting `{name}`; expected one of {}", known.join(", ")),
    }
}

/// Formats a TOML value, without quotation marks if it is a string.
fn unquoted(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
