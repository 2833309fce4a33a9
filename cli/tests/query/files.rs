//! Tests of `tributary query` on files exported by other programs: input that is read without any option, needs an
//! option, or is rejected rather than skipped.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::process::Command;

/// A table's file name and content.
type File<'a> = (&'a str, Vec<u8>);

/// Runs a query without noise, with each file as the table of one agency. Returns a pair: the result (the answer as
/// CSV, or an error message) and the standard error output.
fn run_query(files: &[File<'_>], arguments: &[&str]) -> (Result<String, String>, String) {
    let folder = tempfile::tempdir().unwrap();
    for (agency, (name, content)) in files.iter().enumerate() {
        let agency_dir = folder.path().join(format!("agency{agency}"));
        std::fs::create_dir(&agency_dir).unwrap();
        std::fs::write(agency_dir.join(name), content).unwrap();
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
    command.arg("query").arg("--data").arg(folder.path()).args(["--noise", "0", "--format", "csv"]);
    let output = command.args(arguments).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let stderr = text(&output.stderr);
    let answer =
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(stderr.clone()) };
    (answer, stderr)
}

/// Encodes text as windows-1252.
fn encode_windows_1252(text: &str) -> Vec<u8> {
    text.chars().map(|letter| u8::try_from(u32::from(letter)).unwrap()).collect()
}

const BY_TOWN: &str = "SELECT town, SUM(x) AS x FROM t GROUP BY town";

#[test]
fn mixed_formats_and_encodings_give_a_consistent_answer() {
    let utf16 = "x\ttown\r\n1234,5\tKöln\r\n2\tBonn\r\n";
    let utf16 = [0xfeff].into_iter().chain(utf16.encode_utf16()).flat_map(u16::to_le_bytes);
    // The decimal comma appears only in the last row, after 1500 rows of integers.
    let late_decimal_comma = format!("x,town\n{}\"1234,5\",Köln\n", "0,Bonn\n".repeat(1500));
    let files: [File<'_>; 6] = [
        ("t.csv", "x,town\n1234.5,Köln\n2,Bonn\n".into()),
        ("t.csv", "Auszug;\n;\nx;town\n1.234,50;Köln\n2;Bonn\n".into()),
        ("t.csv", encode_windows_1252("x;town;note\n1234,5;Köln;größer\n2;Bonn;\n")),
        ("t.txt", utf16.collect()),
        (
            "t.jsonl",
            "{\"x\": \"1.234,5\", \"town\": \"Köln\"}\n{\"x\": 2, \"town\": \"Bonn\"}\n".into(),
        ),
        ("t.csv", late_decimal_comma.into()),
    ];
    let (answer, stderr) = run_query(&files, &["--encoding", "windows-1252", BY_TOWN]);
    assert_eq!(answer.as_deref(), Ok("town,x\nBonn,10\nKöln,7407\n"), "{stderr}");
    let days: [File<'_>; 3] = [
        ("t.csv", "day\n2024-01-31\n2024-01-31\n2024-02-01\n".into()),
        ("t.csv", "day\n1/31/2024\n1/31/2024\n2/1/2024\n".into()),
        ("t.csv", "day\n31-1-2024\n31-1-2024\n1-2-2024\n".into()),
    ];
    let (answer, stderr) = run_query(&days, &["SELECT day, COUNT(*) AS n FROM t GROUP BY day"]);
    assert_eq!(answer.as_deref(), Ok("day,n\n2024-01-31,6\n2024-02-01,3\n"), "{stderr}");
}

#[test]
fn unreadable_row_is_an_error_and_is_never_skipped() {
    let sum_sql = "SELECT SUM(x) AS x FROM t";
    let valid_file: File<'_> = ("t.csv", "x,town\n1,Bonn\n".into());
    for (name, content, sql, expected) in [
        (
            "t.csv",
            encode_windows_1252("x,town\n1,Bonn\n2,Köln\n"),
            BY_TOWN,
            "line 3: text that is not UTF-8",
        ),
        (
            "t.csv",
            encode_windows_1252("x,town\n1,Bonn\n2,Köln\n"),
            BY_TOWN,
            "--encoding \"windows-1252\"",
        ),
        ("t.csv", b"x,town\n1,K\x94ln\n".to_vec(), BY_TOWN, "MS-DOS"),
        (
            "t.csv",
            "x,town\n1,Bonn\n2\n".into(),
            sum_sql,
            "line 3: the row has 1 cell, but the header has 2",
        ),
        ("t.tsv", "x\ttown\n1\t1\tBonn\n".into(), sum_sql, "row.names = FALSE"),
        ("t.jsonl", "{\"x\": 1}\n{\"x\": 2,}\n".into(), sum_sql, "line 2: not a JSON object"),
        ("t.json", "{\"x\": {\"0\": 1, \"1\": 2}}\n".into(), sum_sql, "lines=True"),
        ("t.csv", "x,town\n1,\"Bonn\n2,Ulm\n".into(), sum_sql, "line 2: a quotation mark"),
    ] {
        let error = run_query(&[valid_file.clone(), (name, content)], &[sql]).0.unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
        assert!(error.contains("agency1: ") && error.contains(name), "{error}");
        assert!(!error.contains("[tables]") && !error.contains("mapping"), "{error}");
    }
    // Although the file is not UTF-8, all rows are read if the query does not use the text column.
    let non_utf8_file: File<'_> = ("t.csv", encode_windows_1252("x;town\n1,5;Köln\n2;Bonn\n"));
    assert_eq!(run_query(&[non_utf8_file], &[sum_sql]).0.as_deref(), Ok("x\n3.5\n"));
}

#[test]
fn points_that_may_separate_thousands_give_a_warning_with_its_remedy() {
    let sum_sql = "SELECT SUM(x) AS x FROM t";
    let files: [File<'_>; 1] = [("t.csv", "x,y\n1.250,1\n12.500,2\n987,3\n45,4\n".into())];
    let (answer, warnings) = run_query(&files, &[sum_sql]);
    assert_eq!(answer.as_deref(), Ok("x\n1045.75\n"));
    assert!(warnings.contains("column \"x\": 1.234 is read as a decimal"), "{warnings}");
    assert!(warnings.contains("use --decimal ,"), "{warnings}");
    let (answer, warnings) = run_query(&files, &["--decimal", ",", sum_sql]);
    assert_eq!(answer.as_deref(), Ok("x\n14782\n"));
    assert!(!warnings.contains("thousands"), "{warnings}");
}

#[test]
fn ambiguous_formats_are_resolved_by_options() {
    let sum_sql = "SELECT SUM(x) AS x FROM t";
    let thousands: File<'_> = ("t.csv", "x;y\n1.234;1\n2.345;2\n".into());
    let points: File<'_> = ("t.csv", "x,y\n1.234,1\n0.25,2\n0.25,2\n".into());
    let error = run_query(&[points.clone(), thousands.clone()], &[sum_sql]).0.unwrap_err();
    assert!(
        error.contains("agency1: ") && error.contains("column \"x\": the separator in 1,234 or"),
        "{error}"
    );
    assert!(error.contains("use --decimal \".\" or \",\""), "{error}");
    // `--decimal` applies to the ambiguous file, even if another agency's file has a different decimal mark.
    for (mark, expected) in [(",", "x\n3580.734\n"), (".", "x\n5.313\n")] {
        let (answer, _) =
            run_query(&[points.clone(), thousands.clone()], &["--decimal", mark, sum_sql]);
        assert_eq!(answer.as_deref(), Ok(expected), "{mark}");
    }
    let days: [File<'_>; 1] = [("t.csv", "day\n3-4-2020\n5-6-2020\n".into())];
    let by_day = "SELECT day, COUNT(*) AS n FROM t GROUP BY day";
    let error = run_query(&days, &[by_day]).0.unwrap_err();
    assert!(
        error.contains("column \"day\"") && error.contains("use --date \"M/D/YYYY\""),
        "{error}"
    );
    let (answer, _) = run_query(&days, &["--date", "D/M/YYYY", by_day]);
    assert_eq!(answer.as_deref(), Ok("day,n\n2020-04-03,1\n2020-06-05,1\n"));
    let error = run_query(&days, &["--date", "later", by_day]).0.unwrap_err();
    assert!(error.contains("--date \"later\": a pattern like"), "{error}");
    let error = run_query(&days, &["--encoding", "cp850", by_day]).0.unwrap_err();
    assert!(error.contains("--encoding: unknown encoding"), "{error}");

    let words: [File<'_>; 1] = [("t.csv", "x,y\n1,\n2,\n4,\nunknown,\n".into())];
    let (answer, stderr) = run_query(&words, &["SELECT AVG(x) AS x FROM t"]);
    assert!(answer.unwrap_err().contains("is withheld"));
    for part in ["1 cells of x are not numbers and count as missing", "line 5"] {
        assert!(stderr.contains(part), "{part}: {stderr}");
    }
    assert!(stderr.contains("--missing x=unknown") && !stderr.contains("a category"), "{stderr}");
    let units: [File<'_>; 1] = [("t.csv", "x\n3 kg\n4 kg\n".into())];
    let error = run_query(&units, &[sum_sql]).0.unwrap_err();
    assert!(
        error.contains("that is not a number is \"3 kg\"") && error.contains("line 2"),
        "{error}"
    );
    let (answer, _) = run_query(&words, &["--missing", "unknown", sum_sql]);
    assert_eq!(answer.as_deref(), Ok("x\n7\n"));
    let error = run_query(&words, &["SELECT AVG(y) AS y FROM t"]).0.unwrap_err();
    assert!(error.contains("no agency has a value in column y"), "{error}");
}

/// Covers two-digit years, dates without separators, and times of day.
#[test]
fn unusual_date_formats_are_resolved_by_options() {
    let by_day = "SELECT day, COUNT(*) AS n FROM t GROUP BY day";
    let date_filter_sql = "SELECT COUNT(*) AS n FROM t WHERE day >= '2024-03-11'";
    let two_digit_years: [File<'_>; 2] = [
        ("t.csv", "day\n10-MAR-24\n11-MAR-24\n".into()),
        ("t.csv", "day\n2024-03-10\n2024-03-11\n".into()),
    ];
    let stderr = run_query(&two_digit_years, &[date_filter_sql]).1;
    assert!(
        stderr.contains("--date \"D-MON-YY\"") && stderr.contains("--first-year 1930"),
        "{stderr}"
    );
    let century = ["--date", "D-MON-YY", "--first-year", "1930"];
    let (answer, _) = run_query(&two_digit_years, &[&century[..], &[date_filter_sql]].concat());
    assert_eq!(answer.as_deref(), Ok("n\n2\n"));
    let error =
        run_query(&two_digit_years, &["--date", "D-MON-YY", date_filter_sql]).0.unwrap_err();
    assert!(error.contains("--first-year 1930 means") && !error.contains("first_year"), "{error}");
    // `YYYYMMDD` values are recognised as dates without `--date` if another agency has unambiguous dates, such as
    // `2024-03-10`, in the same column.
    let digits: [File<'_>; 2] =
        [("t.csv", "day\n20240310\n20240311\n".into()), two_digit_years[1].clone()];
    let expected_counts = Ok("day,n\n2024-03-10,2\n2024-03-11,2\n");
    assert_eq!(run_query(&digits, &[by_day]).0.as_deref(), expected_counts);
    let error = run_query(&digits[..1], &[date_filter_sql]).0.unwrap_err();
    assert!(error.contains("--date YYYYMMDD"), "{error}");
    let (answer, _) = run_query(&digits[..1], &["--date", "YYYYMMDD", date_filter_sql]);
    assert_eq!(answer.as_deref(), Ok("n\n1\n"));
    let timestamps: [File<'_>; 2] = [
        ("t.csv", "seen\n2024-03-11T03:30:00Z\n".into()),
        ("t.jsonl", "{\"seen\": \"2024-03-10T23:30:00-04:00\"}\n".into()),
    ];
    let hour = "SELECT HOUR(seen) AS h, COUNT(*) AS n FROM t GROUP BY h";
    assert_eq!(
        run_query(&timestamps, &["--timezone", "-04:00", hour]).0.as_deref(),
        Ok("h,n\n23,2\n")
    );
}

/// Ambiguous cells are reported. Rows that contain only delimiters are reported too, except at the end of the file. A
/// cell that is not a date never satisfies a comparison with a date.
#[test]
fn cells_of_an_unexpected_type_are_reported() {
    let date_filter_sql = "SELECT COUNT(*) AS n FROM t WHERE x >= '2024-03-11'";
    let excel_serial_dates: [File<'_>; 2] = [
        ("t.csv", "x\n45361\n45362\n45363\n".into()),
        ("t.csv", "x\n2024-03-10\n2024-03-11\n".into()),
    ];
    let (answer, stderr) = run_query(&excel_serial_dates, &[date_filter_sql]);
    assert!(answer.unwrap_err().contains("is withheld"));
    assert!(stderr.contains("3 cells of x are not dates"), "{stderr}");
    let money: [File<'_>; 1] = [("t.csv", "x\n100 JPY\n5 EUR\n".into())];
    let (answer, stderr) = run_query(&money, &["SELECT AVG(x) FROM t"]);
    assert!(answer.unwrap_err().contains("x has amounts in EUR and JPY"), "{stderr}");
    let missing_values: [File<'_>; 2] =
        [("t.csv", "x,y\nNA,1\nm,2\n".into()), ("t.csv", "x,y\n,1\nf,2\n".into())];
    let (answer, stderr) = run_query(&missing_values, &["SELECT COUNT(x) AS n FROM t"]);
    assert_eq!(answer.as_deref(), Ok("n\n2\n"), "{stderr}");
    let blank: [File<'_>; 1] = [("t.csv", "x,y\n1,a\n,\n\n2,b\n,\n".into())];
    let (answer, stderr) = run_query(&blank, &["SELECT COUNT(*) AS n FROM t"]);
    assert!(
        answer.is_ok_and(|n| n == "n\n2\n") && stderr.contains("1 rows without any value"),
        "{stderr}"
    );
    // The first file has the cell `="01001"`, a formula that makes Excel keep the leading zero.
    let excel_codes: [File<'_>; 2] =
        [("t.csv", "x,y\n\"=\"\"01001\"\"\",1\n".into()), ("t.csv", "x,y\n01001,2\n".into())];
    let (answer, stderr) = run_query(&excel_codes, &["SELECT x, COUNT(*) AS n FROM t GROUP BY x"]);
    assert_eq!(answer.as_deref(), Ok("x,n\n01001,2\n"), "{stderr}");
    // `1-` and `2-` are codes here, and must not be read as negative numbers with a trailing sign.
    let trailing_minus_codes: [File<'_>; 1] = [("t.csv", "x\n1-\n2\n2-\n3\n4\n".into())];
    let (answer, stderr) =
        run_query(&trailing_minus_codes, &["SELECT x, COUNT(*) AS n FROM t GROUP BY x ORDER BY x"]);
    assert_eq!(answer.as_deref(), Ok("x,n\n1-,1\n2,1\n2-,1\n3,1\n4,1\n"), "{stderr}");
}

#[test]
fn rows_without_a_person_identifier_are_reported() {
    let rows: [File<'_>; 2] =
        [("t.csv", "who\na\nb\n".into()), ("t.csv", "who,x\na,1\n,2\nNA,3\n".into())];
    let (answer, stderr) = run_query(&rows, &["--person", "who", "SELECT COUNT(*) AS n FROM t"]);
    assert!(answer.unwrap_err().contains("Give those rows an identifier"), "{stderr}");
    assert!(stderr.contains("2 rows are excluded: who does not identify their person"), "{stderr}");
    assert!(stderr.contains("agency1: ") && stderr.contains("line 3"), "{stderr}");
}

#[test]
fn json_strings_that_look_numeric_stay_text() {
    let codes: [File<'_>; 1] =
        [("t.jsonl", "{\"x\": \"1E2\"}\n{\"x\": \"100\"}\n{\"x\": \"100\"}\n".into())];
    let (answer, stderr) = run_query(&codes, &["SELECT x, COUNT(*) AS n FROM t GROUP BY x"]);
    assert_eq!(answer.as_deref(), Ok("x,n\n100,2\n1E2,1\n"), "{stderr}");
}

#[test]
fn rows_swallowed_by_a_stray_quote_are_reported() {
    let sum_sql = "SELECT SUM(x) AS x FROM t";
    let swallowed: [File<'_>; 1] = [("t.csv", "x,y,z\n1,a,\"b\n2,c,d\n3,e,f\"\n4,g,h\n".into())];
    let (answer, stderr) = run_query(&swallowed, &[sum_sql]);
    let is_reported = stderr.contains("agency0: ") && stderr.contains("a stray quotation mark");
    assert!(is_reported, "{answer:?} {stderr}");
    let multiline_text: [File<'_>; 1] = [("t.csv", "x,y\n1,\"Dear Sir,\n\nyours\"\n2,b\n".into())];
    assert_eq!(run_query(&multiline_text, &[sum_sql]).0.as_deref(), Ok("x\n3\n"));
}
