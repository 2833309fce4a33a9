//! The options that locate a table within its file, and name its missing values. They are stored in the dataset's mapping.

use std::path::Path;

use tributary_data::mapping::{Mapping, MissingOption};
use tributary_data::source::non_records::SkipRows;
use tributary_data::source::{Layout, Part, Pattern, Positions};

// Options of `dataset add`.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct TableLocationArgs {
    /// The worksheet to read, if the Excel workbook has several worksheets.
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// The file to read from a zip archive, if the archive contains several files.
    #[arg(long, value_name = "NAME")]
    member: Option<String>,
    /// Read the table as fixed-width text, with the field positions in this CSV file. The CSV file has the columns
    /// `name`, `start`, either `end` or `width`, and optionally `decimals` (the number of implied decimal places).
    #[arg(long, value_name = "LAYOUT.csv", value_parser = |path: &str| Layout::from_file(path))]
    layout: Option<Layout>,
    /// Number of lines or worksheet rows to skip above the header, or above the first record of fixed-width text.
    #[arg(long, value_name = "N")]
    lines_above: Option<usize>,
    /// Whether the positions of --layout count `characters` or `bytes`. The two differ after a letter such as `ñ`, and
    /// the command asks for this option if it cannot decide.
    #[arg(long, value_name = "UNIT")]
    positions: Option<Positions>,
    /// The rows to skip because they are not records, such as `ward=Total`. Without this option, the command stops if
    /// it finds rows that look like totals, notes or repeated headers, and suggests a rule that skips them. `none`
    /// reads every row as a record.
    #[arg(long, value_name = "RULE,..")]
    skip_rows: Option<SkipRows>,
    /// For a folder, the files that hold its records, such as `{person}/*.pdf`, `*/{label}/*.png` or `*.jsonl`. Add
    /// ` !NAME` for entries that are not records [default: proposed from the files' names].
    #[arg(long, value_name = "PATTERN")]
    pattern: Option<Pattern>,
    /// Cell contents that are read as missing values: `smoker=7,9` in one column of the file, or `-999` in all.
    #[arg(long, value_name = "[COLUMN=]TEXT,..", value_parser = MissingOption::parse, allow_hyphen_values = true)]
    missing: Vec<MissingOption>,
}

impl TableLocationArgs {
    /// Returns the mapping with these options added. They override its keys under `[file]`.
    pub(crate) fn add_to_mapping(
        self,
        mut mapping: Option<String>,
    ) -> anyhow::Result<Option<String>> {
        let Self { sheet, member, layout, lines_above, positions, skip_rows, pattern, missing } =
            self;
        if !missing.is_empty() {
            let mut table: toml::Table = mapping.unwrap_or_default().parse()?;
            let listed = table.entry("missing").or_insert(toml::Value::Array(Vec::new()));
            if let Some(listed) = listed.as_array_mut() {
                listed.extend(MissingOption::entries(&missing).into_iter().map(toml::Value::from));
            }
            mapping = Some(toml::to_string(&table)?);
        }
        merge_file_settings(
            mapping,
            Part { sheet, member, layout, lines_above, positions, skip_rows, pattern }.to_table(),
        )
    }
}

/// Returns the `new` mapping with the worksheet, archive member and fixed-width layout of the `stored` one, unless
/// `new` sets them itself or names a file format. Without these settings, a different table would be read from the
/// file. If `stored` has any of the three, `lines_above` and `positions` are inherited in the same way.
/// `skip_rows`, `pattern`, the size of pictures, `exact_identifiers` and the section `[key]` are always inherited.
pub(super) fn inherit_table_location(
    new: Option<String>,
    stored: Option<&str>,
) -> anyhow::Result<Option<String>> {
    let parsed = Mapping::parse(new.as_deref().unwrap_or_default())?;
    let stored = stored.and_then(|text| Mapping::parse(text).ok()).unwrap_or_default();
    let mut keys = stored.part().to_table();
    let has_location = ["sheet", "member", "layout"].iter().any(|key| keys.contains_key(*key));
    if !has_location || parsed.declares_format() {
        keys.retain(|key, _| key == "skip_rows" || key == "pattern");
    }
    let explicit_keys = parsed.part().to_table();
    keys.retain(|key, _| !explicit_keys.contains_key(key));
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
        // A location that was detected, not configured, is not inherited.
        assert_eq!(part("", "[found.part]\nsheet = \"2024\"\n"), Part::default());
    }
}
