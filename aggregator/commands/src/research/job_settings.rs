//! Implements `job new --set KEY=VALUE`. Only the affected part of the job file changes, so its comments stay.

use std::str::FromStr;

use anyhow::{Context, bail};
use toml::de::{DeTable, DeValue};
use tributary_job::JobSpec;

/// One `KEY=VALUE` of the command line.
#[derive(Debug, Clone)]
pub struct Setting {
    /// The dotted key, such as `training.rounds`.
    key: String,
    value: toml::Value,
}

impl FromStr for Setting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_name = |name: &str| {
            !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c))
        };
        let pair = text.split_once('=').map(|(key, value)| (key.trim(), value.trim()));
        let (key, value) = pair
            .filter(|(key, _)| key.split('.').all(is_name))
            .ok_or("write KEY=VALUE, as in training.rounds=25")?;
        let value = match value.parse() {
            Ok(value) => value,
            Err(error) if value.starts_with(['[', '{', '"', '\'']) => {
                return Err(format!("{error}"));
            }
            Err(_) => toml::Value::from(value),
        };
        Ok(Self { key: key.to_owned(), value })
    }
}

/// Applies the settings to a job file.
///
/// # Errors
/// If the result is not a valid job.
pub(super) fn apply(mut text: String, settings: &[Setting]) -> anyhow::Result<String> {
    for setting in settings {
        text = with_setting(&text, setting).with_context(|| format!("--set {}", setting.key))?;
    }
    // A job that names only its base model is incomplete, and `tributary model pin` validates it.
    let file: toml::Table = toml::from_str(&text)?;
    let is_unpinned = file.get("model").is_some_and(|model| model.get("family").is_none());
    if !settings.is_empty() && !is_unpinned {
        JobSpec::from_toml(&text).context("with --set the job is not valid")?;
    }
    Ok(text)
}

fn with_setting(text: &str, Setting { key, value }: &Setting) -> anyhow::Result<String> {
    let root = DeTable::parse(text)?;
    let mut table = root.get_ref();
    // The span of a section is its header, and that of an inline table includes its braces.
    let mut table_span = None;
    // The part of the key below that section or inline table, and the part that is not resolved yet.
    let mut local_key = key.as_str();
    let mut rest = local_key;
    let mut edited = text.to_owned();
    loop {
        let (name, inner) = rest.split_once('.').unwrap_or((rest, ""));
        let Some(found) = table.get(name) else { break };
        match found.get_ref() {
            DeValue::Table(inner_table) if !inner.is_empty() => table = inner_table,
            _ if !inner.is_empty() => bail!("{name} is not a section, so it has no key {inner}"),
            _ => {
                edited.replace_range(found.span(), &value.to_string());
                return checked(edited);
            }
        }
        // A table that only dotted keys define has no place of its own.
        if text.get(found.span()).is_some_and(|table| table.starts_with(['[', '{'])) {
            table_span = Some(found.span());
            local_key = inner;
        }
        rest = inner;
    }
    let rest = local_key;
    match (table_span, rest.split_once('.')) {
        (None, Some((section, rest))) => edited += &format!("\n[{section}]\n{rest} = {value}\n"),
        (None, None) => {
            let first_key = table.keys().map(|key| key.span().start).min().unwrap_or_default();
            edited.insert_str(line_start(text, first_key), &format!("{rest} = {value}\n"));
        }
        (Some(span), _) if text.get(span.clone()).is_some_and(|table| table.starts_with('{')) => {
            let separator = if table.is_empty() { "" } else { "," };
            edited.insert_str(span.start + 1, &format!(" {rest} = {value}{separator}"));
        }
        (Some(span), _) => {
            let line_length = text.get(span.end..).and_then(|after| after.find('\n'));
            let line_end = line_length.map_or(text.len(), |length| span.end + length);
            edited.insert_str(line_end, &format!("\n{rest} = {value}"));
        }
    }
    checked(edited)
}

fn line_start(text: &str, position: usize) -> usize {
    text.get(..position).and_then(|before| before.rfind('\n')).map_or(0, |newline| newline + 1)
}

/// Rejects an edit that has broken the syntax, as replacing a whole section does.
fn checked(text: String) -> anyhow::Result<String> {
    DeTable::parse(&text)
        .ok()
        .context("this is a section: set its keys one by one, or edit the job file")?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: &str = "# A job.\nname = \"a\" # its name\n\n[data] # columns\nlabel = { column = \"y\" }\nlist = [\n  1,\n]\n";

    fn set(setting: &str) -> anyhow::Result<String> {
        with_setting(JOB, &setting.parse().unwrap())
    }

    #[test]
    fn a_setting_is_replaced_or_added_and_the_comments_stay() {
        for (setting, expected) in [
            ("name=two words", "name = \"two words\" # its name"),
            ("seed=3", "# A job.\nseed = 3\nname"),
            ("data.list=[]", "list = []\n"),
            (
                "data.groups=[{ column = 'sex' }]",
                "[data] # columns\ngroups = [{ column = \"sex\" }]\nlabel",
            ),
            ("data.label.column=z", "label = { column = \"z\" }"),
            ("data.label.positive=yes", "label = { positive = \"yes\", column = \"y\" }"),
            ("evaluation.stopping.patience = 4", "\n[evaluation]\nstopping.patience = 4\n"),
        ] {
            let text = set(setting).unwrap();
            assert!(text.contains(expected) && text.contains("# its name"), "{setting}: {text}");
        }
        let nested = set("evaluation.stopping.patience=4").unwrap();
        let nested =
            with_setting(&nested, &"evaluation.stopping.metric=auc".parse().unwrap()).unwrap();
        let table: toml::Table = nested.parse().unwrap();
        assert_eq!(table["evaluation"]["stopping"].as_table().unwrap().len(), 2, "{nested}");
    }

    #[test]
    fn a_malformed_setting_is_refused() {
        for setting in ["name", "=1", "a..b=1", "a b=1", "data.list=[1,"] {
            assert!(setting.parse::<Setting>().is_err(), "{setting}");
        }
        for setting in ["data=1", "name.first=a"] {
            assert!(set(setting).is_err(), "{setting}");
        }
    }
}
