//! Implements `run --save-job`: writes the settings that a run has chosen into the text of its job file.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use toml::{Table, Value};
use tributary_job::spec::Preset;
use tributary_job::{JobSpec, WrittenJob};
use tributary_settings::edit::{self, Setting};

/// The settings that a scenario may already have overridden when its job is read.
const SCENARIO_KEYS: [&str; 3] = ["agencies", "training.rounds", "model.trees"];
/// The settings that are chosen when a job is read, and would be chosen differently without `passes`.
const ADAPTER_KEYS: [&str; 2] = ["model.lora.rank", "model.lora.alpha"];

/// Returns the job file at `path`, which describes `written`, with every setting in which `chosen` differs from it.
pub(super) fn text(path: &Path, written: &WrittenJob, chosen: &JobSpec) -> Result<String> {
    let text =
        fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let text = Preset::expand(&text)?;
    let (before, after): (Table, Table) =
        (written.to_toml()?.parse()?, chosen.to_full_toml()?.parse()?);
    let (mut changed, mut removed) = (Vec::new(), Vec::new());
    compare("", (&before, &after), &mut changed, &mut removed);
    if written.outline().privacy.adaptive_clip.is_none() && chosen.privacy.adaptive_clip.is_some() {
        // The run has found its clip norm, and the value from which it started is no default to copy.
        changed.retain(|setting| setting.key != "privacy.clip_norm");
    }
    let is_exact = chosen.training.exact_mean || chosen.training.local.is_some();
    if is_exact && !chosen.privacy.mode.is_private() {
        // These defaults follow from the mode and the number of agencies, which an edit or a sweep of the file may change.
        let follows = |key: &str| ["privacy.clip_norm", "training.weighting"].contains(&key);
        changed.retain(|setting| !follows(&setting.key));
    }
    let turned_off = written.settings_turned_off();
    removed.retain(|key| !turned_off.contains(key));
    let text = text.trim_start_matches('\u{feff}');
    let file: Table = text.parse()?;
    let adapter_keys = ADAPTER_KEYS.iter().filter(|_| written.passes.is_some());
    for key in SCENARIO_KEYS.iter().chain(adapter_keys) {
        if let Some(value) = find(&after, key).filter(|value| Some(*value) != find(&file, key)) {
            changed.push(Setting { key: (*key).to_owned(), value: value.clone() });
        }
    }
    Ok(edit::apply(text, &changed, &removed)?)
}

fn find<'a>(table: &'a Table, key: &str) -> Option<&'a Value> {
    match key.split_once('.') {
        Some((section, rest)) => find(table.get(section)?.as_table()?, rest),
        None => table.get(key),
    }
}

/// Collects the settings of `after` that `before` lacks or has with another value, and the keys that only `before` has.
fn compare(
    prefix: &str,
    (before, after): (&Table, &Table),
    changed: &mut Vec<Setting>,
    removed: &mut Vec<String>,
) {
    let gone = before.keys().filter(|name| !after.contains_key(*name));
    removed.extend(gone.map(|name| format!("{prefix}{name}")));
    for (name, value) in after {
        let key = format!("{prefix}{name}");
        match (before.get(name), value) {
            (Some(earlier), _) if earlier == value => {}
            (Some(Value::Table(earlier)), Value::Table(later)) => {
                compare(&format!("{key}."), (earlier, later), changed, removed)
            }
            _ => changed.push(Setting { key, value: value.clone() }),
        }
    }
}
