//! Changes single settings in the text of a TOML file, and keeps its comments and layout.
//!
//! A change is made to the file's values first. `toml_edit` then writes the differences, and the result is accepted only
//! if it parses to exactly those values.

use std::str::FromStr;

use toml::{Table, Value};
use toml_edit::{Decor, DocumentMut, Item};

use crate::SettingError;

const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Encloses the lines to delete. Removing an item from a document would also delete every comment since the previous
/// item. TOML cannot contain this character.
const CUT: &str = "\0";

/// Distinguishes the top level from sections, which have either a later position or no header yet.
const ROOT_POSITION: Option<isize> = Some(isize::MIN);

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

/// A setting and its new value, written as `KEY=VALUE`.
#[derive(Debug, Clone)]
pub struct Setting {
    /// The dotted key, such as `training.rounds`.
    pub key: String,
    /// The value.
    pub value: Value,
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
            Err(_) => Value::from(value),
        };
        Ok(Self { key: key.to_owned(), value })
    }
}

/// Removes the settings and sections `removed`, if the text has them, and then applies `changed`.
///
/// # Errors
/// If the text is not TOML, a key leads through a value that is not a section, or a single value would replace a section.
pub fn apply(text: &str, changed: &[Setting], removed: &[String]) -> Result<String, SettingError> {
    let removals = removed.iter().map(|key| (key, None));
    let changes = changed.iter().map(|setting| (&setting.key, Some(setting.value.clone())));
    removals.chain(changes).try_fold(text.to_owned(), |text, (key, value)| {
        set(&text, &Vec::from_iter(key.split('.')), value)
    })
}

/// Sets the value under the nested keys `path`, or removes it if `value` is `None`. Unchanged parts of a table keep their
/// text, and so does a list that gains items at its front.
///
/// # Errors
/// As for [`apply`].
pub fn set(text: &str, path: &[&str], value: Option<Value>) -> Result<String, SettingError> {
    let edited = parse(text).and_then(|mut intended| {
        assign(&mut intended, path, value)?;
        rewrite(text, &intended)
    });
    edited.map_err(|error| SettingError { field: path.join("."), problem: error.to_string() })
}

fn parse(text: &str) -> Fallible<Table> {
    text.parse().map_err(|error: toml::de::Error| error.message().into())
}

fn assign(table: &mut Table, path: &[&str], value: Option<Value>) -> Fallible<()> {
    match (path, value) {
        ([name], Some(value)) => _ = table.insert((*name).to_owned(), value),
        ([name], None) => _ = table.remove(*name),
        ([name, rest @ ..], value) if value.is_some() || table.contains_key(*name) => {
            let inner = table.entry(*name).or_insert(Table::new().into()).as_table_mut();
            let problem =
                || format!("{name} is not a section, so it has no key {}", rest.join("."));
            assign(inner.ok_or_else(problem)?, rest, value)?;
        }
        _ => {}
    }
    Ok(())
}

fn rewrite(text: &str, intended: &Table) -> Fallible<String> {
    let body = text.trim_start_matches(BYTE_ORDER_MARK);
    let mut document: DocumentMut = body.parse()?;
    remove_others(document.as_item_mut(), &parse(body)?, intended, &body.replace('\r', ""))?;
    let marked = document.to_string().replace(&format!("{CUT}\n"), CUT);
    let kept: String = marked.split(CUT).step_by(2).collect();

    let mut document: DocumentMut = kept.parse()?;
    document.set_position(ROOT_POSITION);
    let mut footer = document.trailing().as_str().unwrap_or_default().to_owned();
    write_changes(document.as_item_mut(), &parse(&kept)?, intended, &mut footer)?;
    document.set_trailing(footer);

    // Tables are compared as text, because NaN does not equal itself.
    let is_intended =
        |text: &str| parse(text).is_ok_and(|file| format!("{file:?}") == format!("{intended:?}"));
    // `toml_edit` drops the byte order mark and carriage returns. Restoring the latter can change a multi-line string.
    let edited = format!("{}{document}", text.strip_suffix(body).unwrap_or_default());
    let with_crlf =
        text.contains("\r\n").then(|| edited.replace("\r\n", "\n").replace('\n', "\r\n"));
    let accepted = with_crlf.into_iter().chain([edited]).find(|text| is_intended(text));
    Ok(accepted.ok_or("this cannot be changed here, so edit the file")?)
}

/// Removes the keys that `intended` lacks, and the sections that it replaces as a whole.
fn remove_others(item: &mut Item, old: &Table, intended: &Table, text: &str) -> Fallible<()> {
    for (name, before) in old.iter().filter(|(name, value)| intended.get(*name) != Some(value)) {
        let Some(inner) = item.get_mut(name) else { continue };
        match (before, intended.get(name)) {
            (Value::Table(old), Some(Value::Table(new))) => remove_others(inner, old, new, text)?,
            (_, Some(_)) if inner.is_value() => {}
            (_, None | Some(Value::Table(_) | Value::Array(_))) => match item {
                Item::Table(table) => cut(table, name, text),
                _ => _ = item.as_inline_table_mut().map(|table| table.remove(name)),
            },
            _ => return Err("this is a section: set its keys one by one, or edit the file".into()),
        }
        tidy(item);
    }
    Ok(())
}

/// Marks the lines of a setting or a section for deletion. The comment directly above a setting goes with it, unless it
/// begins the file or contains a sample setting.
fn cut(table: &mut toml_edit::Table, name: &str, text: &str) {
    let cut_section = |section: &mut toml_edit::Table| {
        let comments = prefix(section.decor());
        let newline = if comments.contains('#') { "\n" } else { "" };
        *section.decor_mut() = Decor::new([comments.trim_end(), newline, CUT].concat(), CUT);
        let names = Vec::from_iter(section.iter().map(|(name, _)| name.to_owned()));
        names.iter().for_each(|name| cut(section, name, text));
    };
    match table.get_key_value_mut(name) {
        Some((mut key, Item::Value(value))) => {
            let comments = prefix(key.leaf_decor());
            let start = format!("\n{comments}").rfind("\n\n").map_or(0, |blank| blank + 1);
            let (earlier, own) = comments.split_at(start);
            let is_sample = |line: &str| {
                parse(line.trim_start_matches(['#', '=', ' '])).is_ok_and(|keys| !keys.is_empty())
            };
            let stays = (start == 0 && text.starts_with(own)) || own.lines().any(is_sample);
            let own = if stays { own.trim_end_matches([' ', '\t']) } else { "" };
            key.leaf_decor_mut().set_prefix([earlier, own, CUT].concat());
            value.decor_mut().set_suffix(CUT);
        }
        Some((_, Item::Table(section))) => cut_section(section),
        Some((_, Item::ArrayOfTables(sections))) => sections.iter_mut().for_each(cut_section),
        _ => {}
    }
}

/// Writes the values in which `intended` differs from `old`. A new section goes below the `footer`, the comments that end
/// the file, so that every sample setting stays in its own section.
fn write_changes(
    item: &mut Item,
    old: &Table,
    intended: &Table,
    footer: &mut String,
) -> Fallible<()> {
    for (name, new) in intended.iter().filter(|(name, value)| old.get(*name) != Some(value)) {
        let takes_sections = item
            .as_table()
            .is_some_and(|table| table.position() == ROOT_POSITION || lacks_header(table));
        let Some(inner) = item.get_mut(name) else { continue };
        match (old.get(name), new) {
            (Some(Value::Table(old)), Value::Table(new)) => write_changes(inner, old, new, footer)?,
            (None, Value::Table(new)) if takes_sections => {
                *inner = toml_edit::table();
                add_header(inner, footer);
                write_changes(inner, &Table::new(), new, footer)?;
            }
            (Some(Value::Array(old)), Value::Array(new)) if new.ends_with(old) => {
                for value in new.iter().rev().skip(old.len()) {
                    prepend(inner, value.to_string().parse()?);
                }
            }
            _ => {
                let mut value: toml_edit::Value = new.to_string().parse()?;
                *value.decor_mut() =
                    inner.as_value().map(|old| old.decor().clone()).unwrap_or_default();
                *inner = value.into();
                add_header(item, footer);
                tidy(item);
            }
        }
    }
    Ok(())
}

fn lacks_header(table: &toml_edit::Table) -> bool {
    table.position().is_none() && !table.is_dotted()
}

fn add_header(item: &mut Item, footer: &mut String) {
    if let Some(section) = item.as_table_mut().filter(|table| lacks_header(table)) {
        section.set_position(Some(isize::MAX));
        section.decor_mut().set_prefix(std::mem::take(footer) + "\n");
    }
}

/// Inserts a value at the front of a list, on a line of its own if the first item has one.
fn prepend(item: &mut Item, value: toml_edit::Value) {
    let Some(list) = item.as_array_mut() else { return };
    let space = list.get(0).map(|first| prefix(first.decor())).unwrap_or_default();
    if let Some(first) = list.get_mut(0).filter(|_| space.is_empty()) {
        first.decor_mut().set_prefix(" ");
    }
    let (_, indent) = space.split_at(space.rfind('\n').unwrap_or_default());
    list.insert_formatted(0, value.decorated(indent, ""));
}

/// Corrects the spaces in an inline table. One with several lines may contain comments, and stays as it is.
fn tidy(item: &mut Item) {
    if let Some(table) =
        item.as_inline_table_mut().filter(|table| !table.to_string().contains('\n'))
    {
        table.fmt();
    }
}

/// Returns the comments and spaces before an item.
fn prefix(decor: &Decor) -> String {
    decor.prefix().and_then(|text| text.as_str()).unwrap_or_default().replace('\r', "")
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: &str = "# A job.\nname = \"a\" # its name\n\n[data] # columns\nlabel = { column = \"y\" }\nlist = [\n  1,\n]\n";

    fn with(text: &str, setting: &str) -> Result<String, SettingError> {
        apply(text, &[setting.parse().unwrap()], &[])
    }

    #[test]
    fn a_setting_is_replaced_or_added_and_the_comments_stay() {
        for (setting, expected) in [
            ("name=two words", "name = \"two words\" # its name"),
            ("seed=3", "# its name\nseed = 3\n\n[data]"),
            ("data.list=[]", "list = []\n"),
            ("data.groups=[{ column = 'sex' }]", "]\ngroups = [{ column = \"sex\" }]\n"),
            ("data.label.column=z", "label = { column = \"z\" }"),
            ("data.label.positive=yes", "label = { column = \"y\", positive = \"yes\" }"),
            ("evaluation.stopping.patience = 4", "\n[evaluation]\nstopping = { patience = 4 }\n"),
            ("data.from=2024-01-31", "from = 2024-01-31\n"),
            ("data.limit=nan", "limit = nan\n"),
        ] {
            let text = with(JOB, setting).unwrap();
            assert!(text.contains(expected) && text.contains("# its name"), "{setting}: {text}");
        }
        let nested = with(JOB, "evaluation.stopping.patience=4").unwrap();
        let nested = with(&nested, "evaluation.stopping.metric=auc").unwrap();
        let table: Table = nested.parse().unwrap();
        assert_eq!(table["evaluation"]["stopping"].as_table().unwrap().len(), 2, "{nested}");
    }

    #[test]
    fn settings_and_sections_are_removed_or_replaced() {
        let text = "# A job.\nname = 'a'\n# Why.\npasses = 2\n\n[data]\nlabel = { column = 'y', cut = { at = 1 } }\n\
                    a.b = 1\n\n[[data.features]]\ncolumn = 'x'\n\n[[data.features]]\ncolumn = 'z'\n\n[empty]\n\n\
                    [model.lora]\nrank = 1";
        let whole: Value = toml::from_str(text).unwrap();
        let find = |file: &Value, key: &str| {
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
                let file: Value = toml::from_str(&edited).unwrap();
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
            assert!(with(JOB, setting).is_err(), "{setting}");
        }
    }

    #[test]
    fn only_the_edited_part_changes_in_any_layout() {
        let text = "# Title\nfirst = 1_000\n\n# sample = 1\nsecond = 1e-6\n'a.b'.c = 'x' # dotted\n\
                    inline = { \"d e\" = ['f'], g = 0x10 }\nlist = [\n  'h', # why\n]\nlong = '''i\nj'''\n\n\
                    #= [sample]\n#= k = 1\n\n[outer.inner]\nl = 1\n\n[[rows]] # one\nm = 1\n\n# last = 2\n";
        for (path, value, from, to) in [
            ("first", None, "first = 1_000\n", ""),
            ("second", None, "second = 1e-6\n", ""),
            ("outer", None, "\n[outer.inner]\nl = 1\n", ""),
            ("rows", None, "\n[[rows]] # one\nm = 1\n", ""),
            ("inline/g", None, ", g = 0x10", ""),
            ("absent/key", None, "", ""),
            ("first", Some("1000"), "", ""),
            ("a.b/c", Some("2"), "'x'", "2"),
            ("a.b/n o", Some("2"), "# dotted\n", "# dotted\n'a.b'.\"n o\" = 2\n"),
            ("inline/d e", Some("[1, 2, 'f']"), "['f']", "[1, 2, 'f']"),
            ("list", Some("[1, 'h']"), "  'h'", "  1,\n  'h'"),
            ("outer/inner", Some("{ p = 2 }"), "l = 1", "p = 2"),
            ("outer/p", Some("3"), "# last = 2\n", "# last = 2\n\n[outer]\np = 3\n"),
            ("new/p", Some("3"), "# last = 2\n", "# last = 2\n\n[new]\np = 3\n"),
        ] {
            let path = Vec::from_iter(path.split('/'));
            for (mark, newline) in [("", "\n"), (BYTE_ORDER_MARK, "\r\n")] {
                let saved = |text: &str| mark.to_owned() + &text.replace('\n', newline);
                let edited = set(&saved(text), &path, value.map(|value| value.parse().unwrap()));
                assert_eq!(edited.unwrap(), saved(&text.replace(from, to)), "{path:?}");
            }
        }
    }

    #[test]
    fn line_endings_never_change_a_string() {
        let edited = set("a = 1\r\n", &["b"], Some("c\nd".into())).unwrap();
        assert_eq!(parse(&edited).unwrap()["b"].as_str(), Some("c\nd"));
    }
}
