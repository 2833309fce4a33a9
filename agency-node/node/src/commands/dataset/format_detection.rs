//! Detects a file's format and its columns' formats when a dataset is registered or given a new mapping, and stores
//! them with the mapping.

use std::path::Path;

use tributary_data::mapping::Mapping;
use tributary_data::records::Registration;
use tributary_data::source::survey::{Ambiguity, Findings};
use tributary_data::source::{Format, Positions, column_key};
use tributary_messages::warning;

use super::card::toml_key;
use crate::budget_ledger::{BudgetLedger, ProtectedUnit};
use crate::data_dir::DataDir;
use crate::datasets::records::postgres::Review;
use crate::datasets::records::{Kind, Records};
use crate::datasets::sql_settings;
use crate::state::storage::Source;

/// The marker that precedes the detected settings in a mapping. It is stored and read back: never reword it.
const DETECTED_MARKER: &str = "\n# Found in the file when it was registered.\n";

/// Returns the settings that the dataset's owner gave: the file format, and the mapping without its detected part.
pub(crate) fn owner_settings(source: &Source) -> (&str, &str) {
    let mapping = source.mapping.as_deref().unwrap_or_default();
    (
        &source.kind,
        mapping.split_once(DETECTED_MARKER).map_or(mapping, |(owner_part, _)| owner_part),
    )
}

/// Returns the privacy unit of a dataset's budget. Defaults to `Record` for a dataset without a budget, which a
/// separate check refuses.
pub(crate) async fn protected_unit(dir: &DataDir, dataset: &str) -> anyhow::Result<ProtectedUnit> {
    let ledger = BudgetLedger::replay(&dir.storage_unchecked().await?.ledger_entries().await?)?;
    Ok(ledger.account(dataset).map_or(ProtectedUnit::Record, |account| account.limit.unit))
}

/// Makes a table that is being registered read its time spans in the units of its card, unless its mapping names a unit.
pub(crate) fn read_time_spans_by_card(path: &Path, source: Source) -> anyhow::Result<Source> {
    let records = source.records(path).map_err(anyhow::Error::msg)?;
    if records.mapping().timedeltas().is_some() || !records.has_timedeltas() {
        return Ok(source);
    }
    let setting = toml::Table::from_iter([("timedeltas".to_owned(), "card".into())]);
    Ok(Source {
        mapping: super::table_location::merge_file_settings(source.mapping, setting)?,
        ..source
    })
}

/// Returns a source with the detected format and prints nothing, so that a table can be read before it is registered.
pub(crate) fn preview(path: &Path, source: Source) -> anyhow::Result<Source> {
    let mut detected = source.records(path).map_err(anyhow::Error::msg)?.register()?.stored;
    detected.extend(sql_settings::choose(path, &source, None)?);
    let mapping = source.mapping.clone().unwrap_or_default();
    Ok(Source { mapping: Some(format!("{mapping}{DETECTED_MARKER}{detected}")), ..source })
}

/// Adds the result of [`sql_settings::choose`] to the owner's mapping. It must precede [`detect_format`].
pub(super) fn store_sql_settings(
    path: &Path,
    source: &mut Source,
    earlier: Option<&Source>,
) -> anyhow::Result<()> {
    if let Some(section) = sql_settings::choose(path, source, earlier)? {
        source.mapping = Some(format!("{}{DETECTED_MARKER}{section}", owner_settings(source).1));
    }
    Ok(())
}

/// Adds the detected format to the mapping and reports it. Returns how many rows were read, if that is known. Fails,
/// with the lines to add to the mapping, if the format of the file or of a column is ambiguous, except that two-digit
/// years only cause a warning. The checks are stricter when the privacy `unit` is a person.
pub(super) fn detect_format(
    unit: ProtectedUnit,
    path: &Path,
    source: &mut Source,
) -> anyhow::Result<Option<u64>> {
    let kind = Kind::parse(&source.kind).map_err(anyhow::Error::msg)?;
    let records = source.records(path).map_err(anyhow::Error::msg)?;
    let mapping = source.mapping.clone().unwrap_or_default();
    // Explicit settings take precedence.
    let explicit = Mapping::parse(&mapping)?;
    if kind == Kind::Postgres {
        check_statement(&records)?;
    }
    let Registration { stored: detected_toml, findings, remarks } = match unit {
        ProtectedUnit::Person => records.register_for_persons()?,
        _ => records.register()?,
    };
    if let Some(name) =
        detected_toml.split_once("[found.part]\n").and_then(|(_, rest)| rest.lines().next())
    {
        println!("the table is read from {name}");
    }
    if let Kind::Format(format @ (Format::Texts | Format::Images)) = kind {
        println!("the folder is read as {}, with one record for each file", format.name());
    }
    if let Some(pattern) = explicit.part().pattern.as_ref().filter(|_| path.is_dir()) {
        println!("the folder's pattern is '{pattern}'");
    }
    if records.person_of_pattern().is_some() && unit == ProtectedUnit::Record {
        warning!(
            "persons_unprotected",
            "the pattern names persons, but the budget protects single files: see `tributary node dataset unit`"
        ).emit();
    }
    remarks.iter().for_each(|remark| println!("{remark}"));
    if findings.structure.positions == Some(Positions::Bytes) {
        println!("the positions of the layout count bytes");
    }
    let separator = findings.dialect.and_then(|dialect| dialect.delimiter);
    match separator.map(char::from) {
        None | Some(',') => {}
        Some('\t') => println!("the cells are separated by tabs"),
        Some(separator) => println!("the cells are separated by {separator:?}"),
    }
    for Ambiguity { column, problem, .. } in &findings.ambiguous {
        println!(
            "{column}: {problem}, under [written.{}] of a mapping, if a job needs this column",
            toml_key(column)
        );
    }
    findings.outliers.iter().for_each(|(column, remark)| println!("{column}: {remark}"));
    let header = records.open().ok().and_then(|table| table.names()).unwrap_or_default();
    explicit
        .missing_column_warnings(&header)
        .iter()
        .for_each(|text| warning!("column_missing", "{text}").emit());
    for column in findings.instants.iter().filter(|column| explicit.lacks_time_zone(column)) {
        println!(
            "{column}: hours and days of its timestamps are taken in UTC. If another time zone is meant, name it: \
             timezone = \"America/New_York\" under [file] of the mapping (\"UTC\" confirms UTC)"
        );
    }
    for column in &findings.long_numbers {
        let problem = format!(
            "{column}: whole numbers with more than 15 digits. Programs such as pandas round them all as soon as one \
             cell is empty, and two people may get the same identifier: if these are identifiers, write the column as \
             text"
        );
        let is_declared =
            explicit.column_formats().keys().any(|name| column_key(name) == column_key(column));
        if unit == ProtectedUnit::Person && !is_declared {
            anyhow::bail!(
                "{problem}. If they are not identifiers, add this line to the mapping:\n\n[written.{}]",
                toml_key(column)
            );
        }
        println!("{problem}");
    }
    encoding_warning(&findings).iter().for_each(|problem| println!("{problem}"));
    let full_mapping = format!("{mapping}{DETECTED_MARKER}{detected_toml}");
    // Only a CSV file has a separator.
    if let Some(name) = separator.and_then(|_| unseparated_header(path, kind, &full_mapping)) {
        println!(
            "the table has only one column, {name:?}. If something other than a comma, semicolon, tab or bar \
             separates its cells, name it: delimiter = \" \" under [file] of the mapping. Fixed-width text needs \
             --layout"
        );
    }
    super::folder::print_inventory(&findings.files);
    if detected_toml.is_empty() {
        return Ok(findings.rows);
    }
    // TOML does not allow sections to be appended to an inline table such as `written = { ... }`.
    if Mapping::parse(&full_mapping).is_err() {
        anyhow::bail!(
            "the detected format cannot be added to the mapping. Write `written` and `found` as sections, such as \
             [written.NAME], or add these settings yourself:\n{detected_toml}"
        );
    }
    if !findings.column_formats.is_empty() && *explicit.stated_format() == Default::default() {
        println!(
            "some columns have unusual formats; the mapping reads them with these settings:\n{}",
            findings.written_toml()
        );
    }
    source.mapping = Some(full_mapping);
    Ok(findings.rows)
}

/// Refuses a database dataset in which one row could make the statement fail or change other rows, unless its connection
/// file accepts that. Prints the hazards that remain.
pub(super) fn check_statement(records: &Records) -> anyhow::Result<()> {
    let Review { hazards, is_accepted } = Review::new(records)?;
    let serious = hazards.iter().filter(|hazard| hazard.is_serious() && !is_accepted);
    let serious: String = serious.map(|hazard| format!("{}.\n", hazard.describe())).collect();
    anyhow::ensure!(
        serious.is_empty(),
        "{serious}If no row can have this effect in your database, set accept_row_effects = true in {}",
        records.path().display()
    );
    hazards.iter().for_each(|hazard| println!("warning: {}", hazard.describe()));
    let settings = records.mapping().sql_settings();
    let [zone, date_order] = settings.values();
    println!(
        "the statement is evaluated in the time zone {zone}, with the date order {date_order}"
    );
    Ok(())
}

/// Returns a warning about rows whose text is not UTF-8.
fn encoding_warning(findings: &Findings) -> Option<String> {
    let (rows, line) = findings.non_utf8_rows?;
    let remedy = if findings.is_dos_text {
        "It appears to use an MS-DOS encoding, which is not supported: save the file as UTF-8"
    } else {
        "Save the file as UTF-8, or name its encoding: encoding = \"windows-1252\" under [file] of a mapping"
    };
    Some(if findings.rows == Some(rows) {
        format!(
            "EVERY row holds text that is not UTF-8: a job that reads such a column has no records. {remedy}"
        )
    } else {
        format!(
            "{rows} rows, the first at line {line}, hold text that is not UTF-8: a job that reads that text skips \
             those rows. {remedy}"
        )
    })
}

/// Returns the name of a table's only column if that name looks like several names with an unrecognised separator. The
/// mapping must include the detected format, so that a title line is not mistaken for a column.
fn unseparated_header(path: &Path, kind: Kind, mapping: &str) -> Option<String> {
    let records = Records::new(path.to_owned(), kind, Some(mapping)).ok()?;
    match records.open().ok()?.names()?.as_slice() {
        [name] if name.contains([' ', '"']) => Some(name.clone()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_is_not_taken_for_a_table_of_one_column() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.csv");
        for (text, expected) in
            [("All weights\n\nx;y\n1;2\n", None), ("x y\n1 2\n", Some("x y".to_owned()))]
        {
            std::fs::write(&path, text).unwrap();
            let mut source = Source::default();
            detect_format(ProtectedUnit::Record, &path, &mut source).unwrap();
            let mapping = source.mapping.unwrap();
            assert_eq!(unseparated_header(&path, Kind::File, &mapping), expected, "{text:?}");
        }
    }

    #[test]
    fn non_utf8_warning_gives_the_remedy() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.csv");
        let warning_for = |table: &[u8], mapping: &str| {
            std::fs::write(&path, table).unwrap();
            let records = Records::new(path.clone(), Kind::File, Some(mapping)).unwrap();
            encoding_warning(&records.survey().unwrap()).unwrap_or_default()
        };
        let windows_1252_table = &b"x;y\nM\xfcller;1\nGro\xdf;2\n"[..];
        let problem = warning_for(windows_1252_table, "");
        assert!(problem.starts_with("EVERY row"), "{problem}");
        assert!(problem.contains("encoding = \"windows-1252\" under [file]"), "{problem}");
        assert_eq!(warning_for(windows_1252_table, "[file]\nencoding = \"windows-1252\""), "");
        assert!(
            warning_for(b"x;y\nM\xfcller;1\nMaier;2\n", "").starts_with("1 rows, the first at")
        );
        let dos = warning_for(b"x;y\nM\x81ller;1\nGro\xe1;2\n", "");
        assert!(dos.contains("MS-DOS") && !dos.contains("windows-1252"), "{dos}");
    }

    #[test]
    fn column_rule_overrides_the_detected_format() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.csv");
        std::fs::write(
            &path,
            "Amount;kg;born\n1.234;12,5;6/15/1960\n999;1,5;6/15/1960\n999;2;6/15/1960\n",
        )
        .unwrap();
        let minimum_with = |mapping: &str| {
            let mut source = Source { mapping: Some(mapping.to_owned()), ..Source::default() };
            detect_format(ProtectedUnit::Record, &path, &mut source).unwrap();
            let records = Records::new(path.clone(), Kind::File, source.mapping.as_deref());
            let contents = records.unwrap().column_contents(&["value".to_owned()]);
            contents.unwrap()[0].range.map(|(minimum, _)| minimum)
        };
        let rule_toml =
            |from: &str, rest: &str| format!("[columns.value]\nfrom = \"{from}\"\n{rest}");
        assert_eq!(
            minimum_with(&rule_toml("amount", "")),
            Some(999.0),
            "the dot separates thousands, because column kg uses decimal commas"
        );
        assert_eq!(minimum_with(&rule_toml("amount", "decimal = \".\"")), Some(1.234));
        assert_eq!(minimum_with(&rule_toml("Amount", "decimal = \",\"")), Some(999.0));
        // A rule's date format also works on a column whose date format was detected.
        let date_rule = "[columns.value]\nfrom = \"born\"\ndate = \"M/D/YYYY\"\nvalues = { \"1960-06-15\" = \"7\" }";
        assert_eq!(minimum_with(date_rule), Some(7.0));
    }

    #[test]
    fn number_format_detection_ignores_missing_value_codes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.csv");
        std::fs::write(&path, format!("x;y\n1.234,5;1\n2,5;1\n{}", "entfällt;2\n".repeat(6)))
            .unwrap();
        let decimal_mark = |mapping: &str| {
            let mut source = Source { mapping: Some(mapping.to_owned()), ..Source::default() };
            detect_format(ProtectedUnit::Record, &path, &mut source).unwrap();
            let mapping = Mapping::parse(&source.mapping.unwrap()).unwrap();
            mapping.column_formats().get("x").and_then(|written| written.decimal)
        };
        assert_eq!(decimal_mark(""), None, "a column of mostly text has no number format");
        assert_eq!(decimal_mark("missing = [\"entfällt\"]"), Some(','));
        assert_eq!(decimal_mark("[columns.x]\nmissing = [\"entfällt\"]"), Some(','));
    }

    #[test]
    fn detected_format_is_stored_with_the_mapping() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.csv");
        let table = "Weights;;\n;;\nx;y;z\n1.234,5;6/15/1960;a\n2,5;3/4/2020;b\n7;6/16/1960;c\n";
        std::fs::write(&path, table).unwrap();
        let mut source = Source::default();
        detect_format(ProtectedUnit::Record, &path, &mut source).unwrap();
        let text = source.mapping.clone().unwrap();
        assert!(
            text.contains("lines_above = 2") && text.contains("quoting = \"standard\""),
            "{text}"
        );
        let mapping = Mapping::parse(&text).unwrap();
        assert_eq!(mapping.column_formats()["x"].decimal, Some(','));
        assert_eq!(mapping.column_formats()["y"].date.as_deref(), Some("M/D/YYYY"));
        assert_eq!(mapping.column_formats().len(), 2);
        let records = Records::new(path.clone(), Kind::File, Some(&text)).unwrap();
        assert_eq!(records.check().unwrap(), 3);
        // Every setting was detected: the owner gave neither a file format nor a mapping.
        assert_eq!(owner_settings(&source), ("", ""));
        // Formats are detected in the same way for JSON lines.
        let lines = dir.path().join("t.jsonl");
        let days = ["31/01/2024", "30/01/2024", "1/2/2024"];
        std::fs::write(&lines, days.map(|day| format!("{{\"born\": \"{day}\"}}\n")).concat())
            .unwrap();
        let mut jsonl_source = Source::default();
        assert_eq!(
            detect_format(ProtectedUnit::Record, &lines, &mut jsonl_source).unwrap(),
            Some(3)
        );
        let mapping = Mapping::parse(jsonl_source.mapping.as_deref().unwrap()).unwrap();
        assert_eq!(mapping.column_formats()["born"].date.as_deref(), Some("D/M/YYYY"));
        // A detected format is stored and does not change afterwards.
        let source_before = source.clone();
        detect_format(ProtectedUnit::Record, &path, &mut source).unwrap();
        assert_eq!(source, source_before);
    }
}
