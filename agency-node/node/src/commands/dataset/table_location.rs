//! Adds the format options of a command to a dataset's mapping, and carries them over to a later mapping.

use std::path::Path;

use tributary_data::mapping::{FormatOptions, Mapping};

/// The keys of `[file]` that say how its text is written. A command's options may have set them, so a new mapping file lacks them.
const SPELLING_KEYS: [&str; 6] =
    ["encoding", "delimiter", "decimal", "date", "first_year", "timezone"];

/// Returns the mapping with these options added.
pub(crate) fn add_options(
    mapping: Option<String>,
    options: &FormatOptions,
) -> anyhow::Result<Option<String>> {
    if *options == FormatOptions::default() {
        return Ok(mapping);
    }
    options.check().map_err(anyhow::Error::msg)?;
    let mut table: toml::Table = mapping.unwrap_or_default().parse()?;
    options.add_to(&mut table);
    Ok(Some(toml::to_string(&table)?))
}

/// Returns the `new` mapping with the worksheet, archive member and fixed-width layout of the `stored` one, unless
/// `new` sets them itself or names a file format. Without these settings, a different table would be read from the
/// file. If `stored` has any of the three, `lines_above` and `positions` are inherited in the same way.
/// So are the settings of [`SPELLING_KEYS`] if no format is named.
/// `skip_rows`, `pattern`, the size of pictures, `exact_identifiers` and the section `[key]` are always inherited.
pub(super) fn inherit_table_location(
    new: Option<String>,
    stored: Option<&str>,
) -> anyhow::Result<Option<String>> {
    let parsed = Mapping::parse(new.as_deref().unwrap_or_default())?;
    let new = new.map(|new| inherit_table_wide_keys(new, stored)).transpose()?;
    let mut spelling = file_keys(stored);
    let stated = file_keys(new.as_deref());
    spelling.retain(|key, _| {
        let is_replaced =
            stated.contains_key(key) || (key == "first_year" && stated.contains_key("date"));
        SPELLING_KEYS.contains(&key) && !is_replaced && !parsed.declares_format()
    });
    let stored = stored.and_then(|text| Mapping::parse(text).ok()).unwrap_or_default();
    let mut keys = stored.part().to_table();
    let has_location = ["sheet", "member", "layout"].iter().any(|key| keys.contains_key(*key));
    if !has_location || parsed.declares_format() {
        keys.retain(|key, _| key == "skip_rows" || key == "pattern");
    }
    let explicit_keys = parsed.part().to_table();
    keys.retain(|key, _| !explicit_keys.contains_key(key));
    keys.extend(spelling);
    let picture = |mapping: &Mapping| mapping.read_options(Path::new("")).shape;
    if let (Some(size), None) = (picture(&stored), picture(&parsed)) {
        keys.insert("picture".to_owned(), toml::Value::try_from(size)?);
    }
    if let (Some(true), None) = (stored.exact_identifiers(), parsed.exact_identifiers()) {
        keys.insert("exact_identifiers".to_owned(), true.into());
    }
    if let (Some(unit), None) = (stored.timedeltas(), parsed.timedeltas()) {
        keys.insert("timedeltas".to_owned(), toml::Value::try_from(unit)?);
    }
    let Some(rule) = stored.key_rule().filter(|_| parsed.key_rule().is_none()) else {
        return merge_file_settings(new, keys);
    };
    let new = format!("{}\n[key]\n{}", new.unwrap_or_default(), toml::to_string(rule)?);
    merge_file_settings(Some(new), keys)
}

/// Returns the `new` mapping with the `stored` one's missing-value codes and its choice for unmapped columns, unless it
/// states its own. Without them, codes would be read as values, and hidden columns would be open to jobs.
fn inherit_table_wide_keys(new: String, stored: Option<&str>) -> anyhow::Result<String> {
    let stored = stored.and_then(|text| text.parse::<toml::Table>().ok()).unwrap_or_default();
    let stated = new.parse::<toml::Table>()?;
    let keys = ["missing", "unmapped"].into_iter().filter(|key| !stated.contains_key(*key));
    let lines = keys.filter_map(|key| Some(format!("{key} = {}\n", stored.get(key)?)));
    Ok(lines.collect::<String>() + &new)
}

/// Returns the keys under `[file]` of a valid mapping.
fn file_keys(mapping: Option<&str>) -> toml::Table {
    let file =
        mapping.and_then(|text| text.parse::<toml::Table>().ok()?.remove("file")?.try_into().ok());
    file.unwrap_or_default()
}

/// Returns the mapping with these keys under `[file]`.
pub(super) fn merge_file_settings(
    mapping: Option<String>,
    keys: toml::Table,
) -> anyhow::Result<Option<String>> {
    if keys.is_empty() {
        return Ok(mapping);
    }
    let mut table: toml::Table = mapping.unwrap_or_default().parse()?;
    if let Some(file) = table.entry("file").or_insert(toml::Table::new().into()).as_table_mut() {
        file.extend(keys);
    }
    Ok(Some(toml::to_string(&table)?))
}

#[cfg(test)]
mod tests {
    use tributary_data::source::Part;

    use super::*;

    #[test]
    fn a_new_mapping_keeps_the_sheet_and_layout_unless_it_says_otherwise() {
        let part = |new: &str, stored: &str| {
            let text = inherit_table_location(Some(new.to_owned()), Some(stored)).unwrap().unwrap();
            Mapping::parse(&text).unwrap().part().clone()
        };
        let stored = "[file]\nsheet = \"2024\"\nlines_above = 2\n";
        let inherited = part("missing = [\"-9\"]\n[file]\ntimezone = \"UTC\"\n", stored);
        assert_eq!((inherited.sheet.as_deref(), inherited.lines_above), (Some("2024"), Some(2)));
        assert_eq!(part("[file]\nsheet = \"2025\"\n", stored).sheet.as_deref(), Some("2025"));
        let fixed = "[file]\nlayout = [{ name = \"age\", width = 3 }]\n";
        assert!(part("", fixed).layout.is_some());
        assert!(part("[file]\nformat = \"csv\"\n", fixed).layout.is_none());
        let pictures = Some("[file]\npicture = { width = 3, height = 2 }\n");
        assert!(inherit_table_location(None, pictures).unwrap().unwrap().contains("width = 3"));
        let versions = Some("[key]\ncolumn = 'id'\nrepeats = 'versions'\n");
        let inherited = inherit_table_location(Some("missing = ['-9']".into()), versions).unwrap();
        assert!(Mapping::parse(&inherited.unwrap()).unwrap().has_versions());
        let spelled = Some("[file]\ndecimal = ','\ndate = 'D-MON-YY'\nfirst_year = 1930\n");
        let inherited =
            inherit_table_location(Some("file.date = 'D/M/YYYY'".into()), spelled).unwrap();
        assert_eq!(
            file_keys(inherited.as_deref()),
            "decimal = ','\ndate = 'D/M/YYYY'".parse().unwrap()
        );
        let codes = |new: &str| {
            let text =
                inherit_table_location(Some(new.to_owned()), Some("missing = ['-9']")).unwrap();
            Mapping::parse(&text.unwrap()).unwrap().missing()
        };
        assert_eq!(codes("[columns.x]"), ["-9"]);
        assert!(codes("missing = []").is_empty());
        let offers_names = |new: &str| {
            let text = inherit_table_location(Some(new.to_owned()), Some("unmapped = 'hide'"));
            Mapping::parse(&text.unwrap().unwrap()).unwrap().offers("name")
        };
        assert!(!offers_names("[columns.x]") && offers_names("unmapped = 'keep'"));
        // A location that was detected, not configured, is not inherited.
        assert_eq!(part("", "[found.part]\nsheet = \"2024\"\n"), Part::default());
    }
}
