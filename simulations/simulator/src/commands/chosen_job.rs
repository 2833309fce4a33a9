//! Implements `run --save-job`: writes the settings that a run has chosen into the text of its job file.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use toml::{Table, Value};
use tributary_job::JobSpec;
use tributary_settings::edit::{self, Setting};

/// Returns the job file at `path`, which describes `written`, with every setting in which `chosen` differs from it.
pub(super) fn text(path: &Path, written: &JobSpec, chosen: &JobSpec) -> Result<String> {
    let text =
        fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let (before, after): (Table, Table) =
        (written.to_toml()?.parse()?, chosen.to_full_toml()?.parse()?);
    let (mut changed, mut removed) = (Vec::new(), Vec::new());
    compare("", (&before, &after), &mut changed, &mut removed);
    // Reading the file has already chosen the adapters' size, and would choose another one without `passes`.
    if written.passes.is_some() {
        for name in ["rank", "alpha"] {
            if let Some(value) = after.get("model").and_then(|model| model.get("lora")?.get(name)) {
                changed.push(Setting { key: format!("model.lora.{name}"), value: value.clone() });
            }
        }
    }
    Ok(edit::apply(text.trim_start_matches('\u{feff}'), &changed, &removed)?)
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
