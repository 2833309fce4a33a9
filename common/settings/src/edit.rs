//! Changes single settings in the text of a TOML file, as `--set KEY=VALUE` and `--unset KEY` do. Only the affected part
//! of the file changes, so its comments stay.

use std::ops::Range;
use std::str::FromStr;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::SettingError;

/// A setting and its new value, written as `KEY=VALUE`.
#[derive(Debug, Clone)]
pub struct Setting {
    /// The dotted key, such as `training.rounds`.
    pub key: String,
    /// The value.
    pub value: toml::Value,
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

/// Removes the settings and sections `removed`, if the text has them, and then applies `changed`.
///
/// # Errors
/// If the text is not TOML, a key leads through a value that is not a section, or a single value would replace a section.
pub fn apply(text: &str, changed: &[Setting], removed: &[String]) -> Result<String, SettingError> {
    let mut text = text.to_owned();
    for key in removed {
        text =
            without(&text, key).map_err(|problem| SettingError { field: key.clone(), problem })?;
    }
    for setting in changed {
        let error = |problem| SettingError { field: setting.key.clone(), problem };
        text = with_setting(&text, setting).map_err(error)?;
    }
    Ok(text)
}

fn with_setting(text: &str, setting: &Setting) -> Result<String, String> {
    let Setting { key, value } = setting;
    let root = parse(text)?;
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
            _ if !inner.is_empty() => {
                return Err(format!("{name} is not a section, so it has no key {inner}"));
            }
            _ if !members(text, found).is_empty() || is_header(text, found) => {
                if !value.is_table() && !value.is_array() {
                    return Err(
                        "this is a section: set its keys one by one, or edit the file".into()
                    );
                }
                return with_setting(&checked(without(text, key)?)?, setting);
            }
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
            edited.insert_str(line_end(text, span.end), &format!("\n{rest} = {value}"));
        }
    }
    checked(edited)
}

/// Removes a setting or a section, with the comment lines directly above a setting.
fn without(text: &str, key: &str) -> Result<String, String> {
    let root = parse(text)?;
    let (mut table, mut rest, mut edited) = (root.get_ref(), key, text.to_owned());
    loop {
        let (name, inner) = rest.split_once('.').unwrap_or((rest, ""));
        let Some(found) = table.get(name) else { return Ok(edited) };
        let written = text.get(found.span()).unwrap_or_default();
        match found.get_ref() {
            _ if inner.is_empty() => {
                let mut ranges = lines_of(text, found);
                ranges.sort_by_key(|range| std::cmp::Reverse(range.start));
                ranges.into_iter().for_each(|range| edited.replace_range(range, ""));
                return checked(edited);
            }
            DeValue::Table(_) if written.starts_with('{') => {
                let mut inline: toml::Value =
                    written.parse().map_err(|error| format!("{error}"))?;
                let mut path: Vec<&str> = inner.split('.').collect();
                let last = path.pop().unwrap_or_default();
                let parent =
                    path.into_iter().try_fold(&mut inline, |value, name| value.get_mut(name));
                if parent.and_then(|parent| parent.as_table_mut()?.remove(last)).is_some() {
                    edited.replace_range(found.span(), &inline.to_string());
                }
                return checked(edited);
            }
            DeValue::Table(inner_table) => (table, rest) = (inner_table, inner),
            _ => return Err(format!("{name} is not a section, so it has no key {inner}")),
        }
    }
}

/// Returns the whole lines that define a value outside inline tables.
fn lines_of(text: &str, value: &Spanned<DeValue<'_>>) -> Vec<Range<usize>> {
    let members = members(text, value);
    let mut ranges: Vec<_> = members.iter().flat_map(|member| lines_of(text, member)).collect();
    let is_section = is_header(text, value);
    if is_section || members.is_empty() {
        let start = line_start(text, value.span().start);
        let above = text.get(..start).unwrap_or_default().split_inclusive('\n').rev();
        let comments: usize = above.take_while(|line| line.starts_with('#')).map(str::len).sum();
        // The comment at the top describes the whole file.
        let start = if is_section || comments == start { start } else { start - comments };
        ranges.push(start..(line_end(text, value.span().end) + 1).min(text.len()));
    }
    ranges
}

/// Returns the parts of a value that are written on lines of their own: the keys of a section, or the sections of a list.
fn members<'a, 'i>(text: &str, value: &'a Spanned<DeValue<'i>>) -> Vec<&'a Spanned<DeValue<'i>>> {
    let is_inline = text.get(value.span()).is_some_and(|written| written.starts_with('{'));
    match value.get_ref() {
        DeValue::Table(table) if !is_inline => table.values().collect(),
        DeValue::Array(items) => items.iter().filter(|item| is_header(text, item)).collect(),
        _ => Vec::new(),
    }
}

/// Whether a value is a section that has a header.
fn is_header(text: &str, value: &Spanned<DeValue<'_>>) -> bool {
    let written = text.get(value.span()).unwrap_or_default();
    matches!(value.get_ref(), DeValue::Table(_)) && written.starts_with('[')
}

fn line_start(text: &str, position: usize) -> usize {
    text.get(..position).and_then(|before| before.rfind('\n')).map_or(0, |newline| newline + 1)
}

fn line_end(text: &str, position: usize) -> usize {
    let length = text.get(position..).and_then(|after| after.find('\n'));
    length.map_or(text.len(), |length| position + length)
}

fn parse(text: &str) -> Result<Spanned<DeTable<'_>>, String> {
    DeTable::parse(text).map_err(|error| error.message().to_owned())
}

/// Rejects an edit that has broken the syntax.
fn checked(text: String) -> Result<String, String> {
    parse(&text)
        .map_err(|problem| format!("this cannot be changed here, so edit the file: {problem}"))?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: &str = "# A job.\nname = \"a\" # its name\n\n[data] # columns\nlabel = { column = \"y\" }\nlist = [\n  1,\n]\n";

    fn set(setting: &str) -> Result<String, String> {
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
    fn settings_and_sections_are_removed_or_replaced() {
        let text = "# A job.\nname = 'a'\n# Why.\npasses = 2\n\n[data]\nlabel = { column = 'y', cut = { at = 1 } }\n\
                    a.b = 1\n\n[[data.features]]\ncolumn = 'x'\n\n[[data.features]]\ncolumn = 'z'\n\n[empty]\n\n\
                    [model.lora]\nrank = 1";
        let whole: toml::Value = toml::from_str(text).unwrap();
        let find = |file: &toml::Value, key: &str| {
            key.split('.').try_fold(file, |value, name| value.get(name)).cloned()
        };
        let keys =
            ["name", "passes", "data.label.cut.at", "data.a", "data.features", "empty", "model"];
        for key in keys {
            let removed = apply(text, &[], &[key.to_owned(), "absent.key".to_owned()]).unwrap();
            assert!(removed.starts_with("# A job.\n"), "{removed}");
            assert_eq!(removed.contains("# Why."), key != "passes", "{removed}");
            let setting = format!("{key}=[{{ column = 'w' }}]").parse::<Setting>().unwrap();
            let replaced = apply(text, std::slice::from_ref(&setting), &[]).unwrap();
            for (edited, expected) in [(removed, None), (replaced, Some(setting.value))] {
                let file: toml::Value = toml::from_str(&edited).unwrap();
                assert_eq!(find(&file, key), expected, "{edited}");
                for other in keys.iter().filter(|other| **other != key) {
                    assert_eq!(find(&file, other), find(&whole, other), "{key}: {edited}");
                }
            }
        }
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
