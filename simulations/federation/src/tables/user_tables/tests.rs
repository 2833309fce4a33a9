//! Tests tables saved by other programs: their converted contents, and the errors for unreadable ones.

use std::fs;

use parquet::data_type::{ByteArray, ByteArrayType};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use tributary_data::Assets;
use tributary_job::JobSpec;
use tributary_job::spec::LabelSpec;

use super::*;
use crate::tables::data::DataDir;
use crate::tables::partition::UsedColumns;

/// A table in plain CSV. Its German column names mean size, city, number, event and days.
const PLAIN: &str = "größe,stadt,zahl,ereignis,tage\n12.5,Köln,1204,TRUE,3.5\n7,Ulm,950,FALSE,11\n\
                     0.5,,2100,TRUE,0.25\n";

/// Returns `PLAIN` as a spreadsheet would export it, with the given cell separator, decimal mark and thousands
/// separator.
fn spreadsheet_export(separator: &str, decimal: &str, thousands: &str) -> String {
    let cell = |cell: &str| {
        let text = match cell {
            "1204" => format!("1{thousands}204"),
            "2100" => format!("2{thousands}100"),
            other => other.replace('.', decimal),
        };
        if text.contains(separator) { format!("\"{text}\"") } else { text }
    };
    let line = |line: &str| line.split(',').map(cell).collect::<Vec<_>>().join(separator) + "\r\n";
    PLAIN.lines().map(line).collect()
}

/// Encodes a text as windows-1252.
fn to_windows_1252(text: &str) -> Vec<u8> {
    text.chars().map(|letter| u8::try_from(u32::from(letter)).unwrap()).collect()
}

/// Encodes a text as UTF-16 with a byte order mark.
fn to_utf16(text: &str) -> Vec<u8> {
    [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
}

/// Returns a time-to-event job.
fn job() -> JobSpec {
    let text = include_str!("../../../../scenarios/toy-job.toml");
    let (before, _) = text.split_once("[[data.features]]").unwrap();
    let (_, after) = text.split_once("[model]").unwrap();
    let number = |column: &str| {
        format!(
            "[[data.features]]\nkind = \"numeric\"\ncolumn = \"{column}\"\nmin = 0.0\nmax = 9e3\n"
        )
    };
    let (size, count) = (number("größe"), number("zahl"));
    let city = "[[data.features]]\nkind = \"category\"\ncolumn = \"stadt\"\nvalues = [\"Ulm\"]\n";
    let text = format!("{before}{size}{count}{city}[model]{after}");
    let mut job = JobSpec::from_toml(&text).unwrap();
    let label = LabelSpec::binary("ereignis", "1", "0");
    job.data.label = LabelSpec { duration: Some("tage".into()), ..label };
    job
}

/// A folder in which every table has this content.
fn folder(root: &Path, extension: &str, content: &[u8], settings: &str) -> UserTables {
    for agency in job().agencies {
        fs::create_dir_all(root.join(&agency)).unwrap();
        fs::write(root.join(agency).join(format!("train.{extension}")), content).unwrap();
    }
    fs::write(root.join(format!("test.{extension}")), content).unwrap();
    let format: TableFormat = toml::from_str(settings).unwrap();
    format.check().unwrap();
    UserTables::new(root.to_owned(), format)
}

/// Returns the table of `isle`, one of the job's agencies, after any conversion, or the error. `settings` is the
/// scenario's `[tables]` section. The text is empty if the table was used in place and is not UTF-8.
fn read(extension: &str, content: &[u8], settings: &str) -> Result<String, String> {
    let (dir, job) = (tempfile::tempdir().unwrap(), job());
    let user_tables = folder(&dir.path().join("own"), extension, content, settings);
    let data = user_tables.prepare_data(
        &job,
        &UsedColumns::of(&job.data),
        DataDir::new(dir.path().join("data")),
        false,
    );
    let data = data.map_err(|e| e.to_string())?;
    assert_eq!(data.root() == user_tables.original_dir().root(), user_tables.are_plain(&job));
    let source_error = user_tables.find_error(&job.agencies, &job.data, &Assets::none());
    match data.load(&job.agencies, &job.data) {
        Ok(_) => assert!(source_error.is_none()),
        Err(error) => return Err(source_error.unwrap_or(error).to_string()),
    }
    Ok(fs::read_to_string(data.train("isle")).unwrap_or_default())
}

#[test]
fn exports_of_different_programs_convert_to_the_same_csv() {
    let encoding = "encoding = \"windows-1252\"";
    for (name, content, settings) in [
        ("LibreOffice", spreadsheet_export(",", ",", ".").into_bytes(), "decimal = \",\""),
        ("R's write.csv2", spreadsheet_export(";", ",", "").into_bytes(), ""),
        ("Excel's Unicode text", to_utf16(&spreadsheet_export("\t", ",", "")), ""),
        ("Excel's CSV", to_windows_1252(&spreadsheet_export(";", ",", "")), encoding),
        ("Excel's CSV in English", to_windows_1252(&spreadsheet_export(",", ".", ",")), encoding),
        (
            "blanks between cells",
            spreadsheet_export(" ", ".", "").into_bytes(),
            "delimiter = \" \"",
        ),
    ] {
        assert_eq!(read("csv", &content, settings).as_deref(), Ok(PLAIN), "{name}");
    }
    // These files are read without conversion. The second stays UTF-16, so `read` returns an empty text for it.
    assert_eq!(read("csv", PLAIN.as_bytes(), "").as_deref(), Ok(PLAIN));
    assert_eq!(read("csv", &to_utf16(&spreadsheet_export("\t", ".", "")), "").as_deref(), Ok(""));
}

/// A CSV text without quotes as a Parquet file of text columns. Empty cells become nulls.
fn as_parquet(csv: &str) -> Vec<u8> {
    let rows: Vec<Vec<&str>> = csv.lines().map(|line| line.split(',').collect()).collect();
    let fields: Vec<_> =
        rows[0].iter().map(|name| format!("optional binary {name} (UTF8);")).collect();
    let schema = parse_message_type(&format!("message table {{ {} }}", fields.join(" "))).unwrap();
    let mut file =
        SerializedFileWriter::new(Vec::new(), schema.into(), Default::default()).unwrap();
    let mut group = file.next_row_group().unwrap();
    for column in 0..fields.len() {
        let cells = || rows[1..].iter().map(|row| row[column]);
        let values: Vec<ByteArray> =
            cells().filter(|cell| !cell.is_empty()).map(Into::into).collect();
        let present: Vec<i16> = cells().map(|cell| i16::from(!cell.is_empty())).collect();
        let mut writer = group.next_column().unwrap().unwrap();
        writer.typed::<ByteArrayType>().write_batch(&values, Some(&present), None).unwrap();
        writer.close().unwrap();
    }
    group.close().unwrap();
    file.into_inner().unwrap()
}

#[test]
fn parquet_tables_are_converted_to_csv() {
    assert_eq!(read("parquet", &as_parquet(PLAIN), "").as_deref(), Ok(PLAIN));
}

#[test]
fn settings_resolve_formats_that_cannot_be_detected() {
    let read_as = |table: &str, settings: &str| read("csv", table.as_bytes(), settings);
    for code in ["-99", "-99.00"] {
        let coded = PLAIN.replace("\n0.5,", &format!("\n{code},"));
        assert_eq!(read_as(&coded, "missing = [\"-99\"]"), Ok(coded.replace(code, "")));
    }
    let thousands = "größe;stadt;zahl;ereignis;tage\n1;Ulm;1.204;1;3\n2;Ulm;950;0;4\n";
    let problem = read_as(thousands, "").unwrap_err();
    assert!(
        problem.contains("column \"zahl\": the separator in 1,234 or 1.234 may be a thousands"),
        "{problem}"
    );
    assert!(problem.ends_with("in the scenario, under [tables]"), "{problem}");
    for (mark, number) in [(",", ",1204,"), (".", ",1.204,")] {
        let table = read_as(thousands, &format!("decimal = \"{mark}\"")).unwrap();
        assert!(table.contains(number), "{table}");
    }
    for (settings, expected) in [
        ("decimal = \";\"", "tables.decimal: must be \".\" or \",\""),
        ("encoding = \"cp850\"", "tables.encoding: unknown encoding \"cp850\""),
        ("delimiter = \"ü\"", "tables.delimiter: must be one ASCII character"),
        ("timezone = \"Berlin\"", "tables.timezone: there is no time zone \"Berlin\""),
        ("rows = \"zahl >\"", "tables.rows: "),
        ("columns.age.expr = \"year(\"", "tables.columns.age: "),
        ("columns.age.frm = \"years\"", "tables.columns: unknown field `frm`"),
    ] {
        let problem = toml::from_str::<TableFormat>(settings).unwrap().check().unwrap_err();
        assert!(problem.starts_with(expected), "{problem}");
    }
}

#[test]
fn training_tables_settle_what_the_test_table_leaves_ambiguous() {
    let (dir, job) = (tempfile::tempdir().unwrap(), job());
    let training = spreadsheet_export("\t", ",", "");
    let user_tables = folder(&dir.path().join("own"), "csv", training.as_bytes(), "");
    let test = "größe\tstadt\tzahl\tereignis\ttage\n8.500\tUlm\t1.204\t1\t3\n";
    fs::write(dir.path().join("own/test.csv"), test).unwrap();
    let data = user_tables
        .prepare_data(
            &job,
            &UsedColumns::of(&job.data),
            DataDir::new(dir.path().join("data")),
            false,
        )
        .unwrap();
    assert!(fs::read_to_string(data.test()).unwrap().ends_with("\n8500,Ulm,1204,1,3\n"));
    assert_eq!(serde_json::json!(data.notations()[0]).to_string(), r#"{"decimal":","}"#);
}

#[test]
fn row_filters_and_derived_columns_work_as_in_mappings() {
    // `geboren` is the date of birth, and `besuch` is the date of the visit.
    let table = "größe,stadt,geboren,besuch,ereignis,tage\n12.5,Köln,31.1.1980,1.2.2024,TRUE,3.5\n\
                 7,Ulm,1.2.1990,31.1.2024,FALSE,11\n1,Ulm,1.2.1990,1.2.2024,,2\n";
    let (age, row_filter) = (
        "columns.zahl.expr = \"years(geboren, besuch)\"\n",
        "rows = \"not missing(`ereignis`)\"\n",
    );
    let derived = "größe,stadt,ereignis,tage,zahl\n12.5,Köln,TRUE,3.5,44\n7,Ulm,FALSE,11,33\n";
    let both = format!("{row_filter}{age}");
    assert_eq!(read("csv", table.as_bytes(), &both).as_deref(), Ok(derived));
    let unlabelled = read("csv", table.as_bytes(), age).unwrap_err();
    assert!(
        unlabelled.contains("line 4") && unlabelled.ends_with(row_filter.trim()),
        "{unlabelled}"
    );
    let undated = read("csv", table.replace("31.1.1980", "then").as_bytes(), &both).unwrap_err();
    assert!(undated.contains("line 2: column \"zahl\" is derived from a date"), "{undated}");
    assert!(undated.contains("date(column, 'DD.MM.YYYY')"), "{undated}");
    let absent = read("csv", table.replace("geboren", "alter").as_bytes(), &both).unwrap_err();
    assert!(
        absent.contains("tables.columns.zahl: the header has no column \"geboren\""),
        "{absent}"
    );
}

#[test]
fn derived_column_may_differ_from_another_only_in_case() {
    let table = PLAIN.replace("zahl", "Zahl");
    let derived = "columns.zahl.expr = \"`größe` * 2\"\n";
    let refused = read("csv", table.as_bytes(), derived).unwrap_err();
    let expected_message = "tables.columns.zahl: the file already has a column \"Zahl\"";
    assert!(refused.contains(expected_message), "{refused}");
    let cells = [",zahl\n", ",25\n", ",14\n", ",1\n"];
    let expected: String =
        table.lines().zip(cells).map(|(line, cell)| line.to_owned() + cell).collect();
    // The empty setting `columns.Zahl` declares that the file's column is distinct from the derived column `zahl`.
    let both = format!("{derived}columns.Zahl = {{}}\n");
    assert_eq!(read("csv", table.as_bytes(), &both), Ok(expected));
}

#[test]
fn read_errors_recommend_scenario_settings() {
    let (header, rows) = PLAIN.split_once('\n').unwrap();
    let encoding = "under [tables]: encoding = \"windows-1252\"";
    for (content, expected) in [
        (to_windows_1252(PLAIN), encoding),
        ([header.as_bytes(), b"\n", &to_windows_1252(rows)].concat(), encoding),
        (spreadsheet_export(" ", ".", "").into_bytes(), "under [tables]: delimiter = \" \""),
        (PLAIN.replace("\n7,", "\n\"7,1\",").into_bytes(), "under [tables]: decimal = \",\""),
        (PLAIN.replace("\n7,", "\n2,7,").into_bytes(), "row.names = FALSE"),
        (b"{\"a\": 1}\n".to_vec(), "JSON: its name should end in .jsonl"),
        (b"\x80\x05\x95\0\0\n".to_vec(), "a Python pickle: write the table as Parquet or CSV"),
        (
            PLAIN.replacen("größe", "weight", 1).into_bytes(),
            "; the columns are \"weight\", \"stadt\", \"zahl\"",
        ),
    ] {
        let problem = read("csv", &content, "").unwrap_err();
        assert!(problem.contains(expected), "{problem}");
        assert!(problem.contains("own/north/train.csv"), "{problem}");
        assert!(!problem.contains("mapping") && !problem.contains("--format"), "{problem}");
    }
    // The error does not suggest a setting that the scenario already has.
    let problem =
        read("csv", spreadsheet_export(" ", ".", "").as_bytes(), "delimiter = \";\"").unwrap_err();
    assert!(problem.ends_with("tage\", because the delimiter ';' does not split it"), "{problem}");
}

#[test]
fn title_lines_are_skipped_and_a_later_header_is_reported() {
    for title in ["Auszug", "Auszug, Stand 01.09.2024\n", "Auszug, Stand heute"] {
        for settings in ["", "delimiter = \";\""] {
            let table = format!("{title}\n{}", spreadsheet_export(";", ",", ""));
            assert_eq!(read("csv", table.as_bytes(), settings).as_deref(), Ok(PLAIN), "{table}");
        }
    }
    // A line of column-group headings has as many cells as the real header, so it is mistaken for the header.
    let grouped = format!("Maße,Ort,,Verlauf,\n{PLAIN}");
    let problem = read("csv", grouped.as_bytes(), "").unwrap_err();
    assert!(problem.contains("if it is the real header, use --lines-above 1"), "{problem}");
    assert_eq!(read("csv", grouped.as_bytes(), "lines_above = 1").as_deref(), Ok(PLAIN));
}

#[test]
fn a_users_own_tables_are_copied_and_never_changed() {
    let (dir, job) = (tempfile::tempdir().unwrap(), job());
    let root = dir.path().join("own");
    let user_tables = folder(&root, "csv", PLAIN.as_bytes(), "");
    fs::create_dir(root.join("assets")).unwrap();
    fs::write(root.join("assets/tokenizer.json"), "{}").unwrap();
    fs::write(root.join("isle/test.csv"), PLAIN).unwrap();
    let copy = user_tables
        .prepare_data(
            &job,
            &UsedColumns::of(&job.data),
            DataDir::new(dir.path().join("data")),
            true,
        )
        .unwrap();
    copy.check(&job.agencies).unwrap();
    assert!(copy.root().join("assets/tokenizer.json").is_file());
    assert!(copy.root().join("isle/test.csv").is_file());
    let same = user_tables.prepare_data(
        &job,
        &UsedColumns::of(&job.data),
        DataDir::new(dir.path().join("data/../own")),
        true,
    );
    let problem = same.unwrap_err().to_string();
    assert!(problem.contains("your input tables: choose another --out"), "{problem}");
    assert_eq!(fs::read_to_string(root.join("isle/train.csv")).unwrap(), PLAIN);
    let file = UserTables::new(root.join("test.csv"), TableFormat::default());
    let problem = file.check(&job.agencies).unwrap_err().to_string();
    assert!(problem.contains("[partition] splits a single table"), "{problem}");
}

#[test]
fn test_table_is_read_with_the_card_of_the_training_tables() {
    let (dir, job) = (tempfile::tempdir().unwrap(), job());
    let coded = PLAIN.replace("Ulm", "2").replace("0.5,,", "0.5,-9,");
    let user_tables = folder(&dir.path().join("own"), "csv", coded.as_bytes(), "");
    assert!(user_tables.are_plain(&job));
    let card = "[columns.stadt]\ncategory = { values = [\"Köln\", \"Ulm\"], codes = [\"1\", \"2\"] }\nmissing = [\"-9\"]";
    fs::write(dir.path().join("own/train.card.toml"), card).unwrap();
    assert!(!user_tables.are_plain(&job));
    let data = user_tables
        .prepare_data(
            &job,
            &UsedColumns::of(&job.data),
            DataDir::new(dir.path().join("data")),
            false,
        )
        .unwrap();
    for path in [data.train("isle"), data.test()] {
        assert_eq!(fs::read_to_string(path).unwrap(), PLAIN);
    }
    let stored = user_tables.test_format(&job.agencies).section().unwrap();
    assert!(stored.contains("[tables.card.columns.stadt"), "{stored}");
}

#[test]
fn totals_and_notes_stop_a_run_until_the_named_setting_skips_them() {
    let report = format!("{PLAIN}Total,,4254,,\nSource: the registry\n");
    let error = read("csv", report.as_bytes(), "").unwrap_err();
    assert!(
        error.contains("line 5 looks like a total") && error.contains("line 6 looks like a note"),
        "{error}"
    );
    let (_, advice) = error.split_once("[tables]: ").unwrap();
    let (setting, _) = advice.split_once(')').unwrap();
    assert_eq!(read("csv", report.as_bytes(), setting).unwrap(), PLAIN);
}

#[test]
fn a_folder_of_parts_is_found_and_each_part_keeps_its_encoding() {
    for (extension, text) in [("csv", "town,n\nKöln,1\n"), ("jsonl", "{\"town\": \"Köln\"}\n")] {
        let dir = tempfile::tempdir().unwrap();
        let paths = [dir.path().join("visits"), dir.path().join("visits.csv")];
        fs::create_dir(&paths[0]).unwrap();
        assert!(!has_table_name(&paths[0]));
        fs::write(paths[0].join(format!("a.{extension}")), text).unwrap();
        fs::write(paths[0].join(format!("b.{extension}")), to_windows_1252(text)).unwrap();
        assert_eq!(tables_named(&paths, "visits"), [&paths[0]]);
        fs::write(&paths[1], PLAIN).unwrap();
        assert_eq!(tables_named(&paths, "visits"), [&paths[1]]);

        let format: TableFormat = toml::from_str("encoding = 'windows-1252'").unwrap();
        let mut table = format.file_from_settings(&paths[0]).unwrap().open().unwrap();
        table.select(&["town".to_owned()]).unwrap();
        let (mut row, mut towns) = (tributary_data::source::Row::default(), Vec::new());
        while table.next(&mut row).unwrap() {
            towns.push(String::from_utf8_lossy(row.untrimmed_text(0)).into_owned());
        }
        assert_eq!(towns, ["Köln", "Köln"]);
    }
}

#[test]
fn a_scenario_counts_only_the_last_versions_and_its_model_does_not_store_that() {
    let dir = tempfile::tempdir().unwrap();
    let (from, to) = (dir.path().join("from.csv"), dir.path().join("to.csv"));
    fs::write(&from, "x,id\na,1\nb,2\nc,1\n").unwrap();
    let format: TableFormat =
        toml::from_str("key = { column = 'id', repeats = 'versions' }").unwrap();
    assert_eq!(format.section(), None);
    let file = format.detect_file_format(&from, &NumberColumns::none());
    let used = UsedColumns::default().with([&"X".to_owned()]);
    let dropped = crate::tables::partition::write_plain(&file.unwrap(), &used, &to).unwrap();
    assert_eq!((fs::read_to_string(to).unwrap().as_str(), dropped.filtered), ("x\nb\nc\n", 1));
}

#[test]
fn a_job_that_names_periods_reads_only_their_rows() {
    let (dir, mut job) = (tempfile::tempdir().unwrap(), job());
    job.periods = vec!["2026-Q1".parse().unwrap()];
    assert!(TableFormat::default().in_periods_of(&job, &[]).unwrap_err().contains("first_entry"));
    let (from, to) = (dir.path().join("from.csv"), dir.path().join("to.csv"));
    fs::write(&from, "x,entered\na,2025-12-31\nb,2026-03-31\nc,2026-04-01\nd,\n").unwrap();
    let format: TableFormat = toml::from_str("first_entry = 'entered'").unwrap();
    let format = format.in_periods_of(&job, &[]).unwrap();
    let tables = [from.clone(), dir.path().join("other.csv")];
    fs::write(dir.path().join("from.card.toml"), "first_entry = 'entered'").unwrap();
    assert_eq!(TableFormat::default().in_periods_of(&job, &tables).unwrap(), format);
    fs::write(dir.path().join("other.card.toml"), "first_entry = 'seen'").unwrap();
    assert!(TableFormat::default().in_periods_of(&job, &tables).is_err());
    let file = format.detect_file_format(&from, &NumberColumns::none());
    let used = UsedColumns::default().with([&"X".to_owned()]);
    let dropped = crate::tables::partition::write_plain(&file.unwrap(), &used, &to).unwrap();
    assert_eq!((fs::read_to_string(to).unwrap().as_str(), dropped.filtered), ("x\nb\n", 3));
}

#[test]
fn the_tables_section_takes_the_keys_of_a_mapping() {
    let content = to_windows_1252(
        "größe;stadt;zahl;ereignis;tage\n12.5;Köln;1.204;TRUE;3.5\n7;Ulm;2.100;FALSE;11\n",
    );
    let written = "[written.zahl]\ndecimal = ','";
    let nested =
        read("csv", &content, &format!("[file]\nencoding = 'windows-1252'\n{written}")).unwrap();
    assert!(nested.contains("12.5,Köln,1204,"), "{nested}");
    assert_eq!(
        read("csv", &content, &format!("encoding = 'windows-1252'\n{written}")).unwrap(),
        nested
    );
    let hidden =
        read("csv", PLAIN.as_bytes(), "unmapped = 'hide'\ncolumns.stadt = {}").unwrap_err();
    assert!(hidden.contains("größe") || hidden.contains("ereignis"), "{hidden}");

    let error = |text: &str| tributary_settings::read::<TableFormat>(text).unwrap_err().to_string();
    assert!(error("writen = {}").contains("did you mean `written`?"));
    assert!(error("sheet = 'a'\nfile.sheet = 'b'").contains("also stated"));
}

#[test]
fn stored_settings_are_read_back_unchanged() {
    let text = "sheet = 'a'\nmissing = ['x=9']\nfile.columns = ['x']\ncolumns.y.from = 'x'\nwritten.x.decimal = ','";
    let format: TableFormat = toml::from_str(text).unwrap();
    let mut stored = serde_json::json!(format);
    // Earlier releases stored a null for each setting that was not stated.
    stored["encoding"] = serde_json::Value::Null;
    assert_eq!(serde_json::from_value::<TableFormat>(stored).unwrap(), format);
}
