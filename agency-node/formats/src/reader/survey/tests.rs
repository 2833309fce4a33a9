//! Tests of the format survey: which formats it infers, which it reports as ambiguous, and that no single row decides a
//! format.

use super::*;
use crate::{CsvDialect, CsvTable, JsonLines};

/// Surveys a CSV text, with `-99,0` as its missing-value code.
fn from_csv(text: &str) -> Findings {
    let table = CsvTable::with_dialect(text.as_bytes(), CsvDialect::default(), None);
    survey(&mut table.unwrap(), &["-99,0".to_owned()]).unwrap()
}

/// Surveys a column that has `count` copies of `cell` for each `(cell, count)` pair. Returns the inferred settings or,
/// for an ambiguous column, `ambiguous` followed by the setting that must be declared.
fn inferred(cells: &[(&str, usize)]) -> String {
    let rows: String = cells.iter().map(|(cell, n)| format!("\"{cell}\",a\n").repeat(*n)).collect();
    let found = from_csv(&format!("x,y\n{rows}"));
    match found.ambiguous.first() {
        Some(ambiguity) => format!("ambiguous {:?}", ambiguity.setting),
        None => found.written_toml().replace("[written.\"x\"]", "").trim().replace('"', "'"),
    }
}

#[test]
fn a_format_is_inferred_where_many_cells_agree_and_few_disagree() {
    for (cells, expected) in [
        (&[("12,5", 1)][..], "decimal = ','"),
        (&[("1.234,5", 2), ("1.234", 1), ("7", 1)], "decimal = ','"),
        (&[("1,234.50", 2), ("1,234", 1), ("-99,0", 1)], "decimal = '.'"),
        (&[("1,234", 30), ("950", 10)], "decimal = '.'"),
        (&[("1,25", 4000), ("1.5", 1)], "decimal = ','"),
        (
            &[("12,5", 40), (">2000", 1), ("k.A.", 9), ("#NV", 99), ("-", 99), ("NA", 99)],
            "decimal = ','",
        ),
        (&[("6/15/1960", 2), ("3/4/2020", 1)], "date = 'M/D/YYYY'"),
        (&[("15-6-1960 8:30", 60), ("3-4-2020", 40), ("6-15-1960", 1)], "date = 'D-M-YYYY'"),
        (&[("1/1/2020", 9)], "date = 'M/D/YYYY'"),
        (&[("t", 2), ("f", 1)], "truth = true"),
        (&[("7.412", 4000)], ""),
        (&[("7.412", 4000), ("7,4", 1)], ""),
        (&[("7.412", 4000), ("7,4", 5)], ""),
        (&[("1", 1), ("2.5", 1)], ""),
        (&[("f", 4000)], ""),
        (&[("f", 1), ("m", 1)], ""),
        (&[("1,2", 30), ("1,2,3", 30)], ""),
        (&[("2024-01-31", 100), ("3/4/2024", 1)], ""),
    ] {
        assert_eq!(inferred(cells), expected, "{cells:?}");
    }
}

#[test]
fn weak_or_contradictory_evidence_requires_a_setting() {
    for (cells, expected) in [
        (&[("1,234", 2)][..], "ambiguous Decimal"),
        (&[("1,234", 4000), ("1,5", 3)], "ambiguous Decimal"),
        (&[("7.412", 4000), ("7,4", 400)], "ambiguous Decimal"),
        (&[("12,5", 50), ("12.5", 50)], "ambiguous Decimal"),
        (&[("3/4/2020", 1)], "ambiguous Date"),
        (&[("3/1/2024", 4000), ("3/15/2024", 1)], "ambiguous Date"),
        (&[("13/1/2020", 9), ("1/13/2020", 9)], "ambiguous Date"),
        (&[("f", 4000), ("t", 1)], "ambiguous BooleanLetters"),
        (&[("250.0", 94), ("V17", 5)], "ambiguous Type"),
        (&[("10-MAR-24", 1), ("1-APR-24", 2000)], "ambiguous FirstYear"),
    ] {
        assert_eq!(inferred(cells), expected, "{cells:?}");
    }
    for (cell, expected_message) in [
        ("10MAR24", "date = \"DMONYY\" and"),
        ("3/13/24 8:00", "date = \"M/D/YY\" and"),
        ("31.1.24", "date = \"D.M.YY\" and"),
        ("3-10-24", "date = \"D-M-YY\" or \"M-D-YY\" and"),
    ] {
        assert!(
            from_csv(&format!("x,y\n{cell},a\n")).ambiguous[0].problem.contains(expected_message),
            "{cell}"
        );
    }
}

#[test]
fn the_order_of_rows_does_not_matter() {
    let (codes, numbers) = (("V17", 1500), ("12,5", 40_000));
    assert_eq!([inferred(&[codes, numbers]), inferred(&[numbers, codes])], ["decimal = ','"; 2]);
}

#[test]
fn other_columns_settle_a_decimal_mark_only_with_enough_evidence() {
    for (header, rows, mark, is_ambiguous) in [
        ("x;y", "2.947;12,5\n310;1,5\n", Some(','), false),
        ("x;y", "2,947;12,5\n", Some(','), false),
        ("x,y", "\"2,947\",1.5\n950,2\n", Some('.'), false),
        ("x;y", "2.947;1.5\n", None, false),
        ("x,y", "2.947,1\n", None, false),
        ("x;y", "2.947;1\n", None, true),
        // The decimal comma in `y` (say, hand-typed doses) does not settle the decimal mark of `x` (say,
        // machine-recorded weights).
        ("x,y,z", "62.611,\"5,25\",39.1\n", None, false),
        ("x;y;z", "62.611;5,25;39.1\n", None, false),
        ("x,y", "62.611,\"5,25\"\n", None, true),
        ("x;y", "62.611;5,25\n", None, true),
        ("x;y", "62.611;5,25\n310;1,5\n1080;1,5\n", None, true),
        ("x\ty", "62.611\t5,25\n", None, true),
    ] {
        let found = from_csv(&format!("{header}\n{}", rows.repeat(10)));
        let inferred_mark = found.column_formats.get("x").and_then(|format| format.decimal);
        assert_eq!((inferred_mark, !found.ambiguous.is_empty()), (mark, is_ambiguous), "{rows:?}");
    }
    let one_comma = from_csv(&format!("x;y\n{}310;1,5\n", "2.947;1\n310;2\n".repeat(100)));
    assert_eq!(one_comma.ambiguous[0].column, "x");
}

#[test]
fn findings_round_trip_through_a_mapping() {
    let found = from_csv("\"height\n(\"\"m\"\")\";born\n1,5;6/15/1960\n1,6;6/16/1960\n");
    assert_eq!(found.column_formats["height\n(\"m\")"].decimal, Some(','));
    let stored: HashMap<String, _> = toml::from_str(&found.written_toml()).unwrap();
    assert_eq!(stored.get("written"), Some(&found.column_formats));
    // Two rows are not UTF-8, and the first of them is on line 3.
    let non_utf8_table = CsvTable::new(&b"a,b\n1,x\n2,\xfc\n3,\xe4\n"[..], b',');
    assert_eq!(survey(&mut non_utf8_table.unwrap(), &[]).unwrap().non_utf8_rows, Some((2, 3)));
    let timestamps = from_csv("a,b\n2024-07-01 08:00:00-04,2024-07-01T12:00:00\n");
    // Only column `a` has a UTC offset.
    assert_eq!(timestamps.instants, ["a"]);
}

#[test]
fn json_lines_are_surveyed_by_key_and_each_row_counts_once() {
    let from_json = |text: &str| survey(&mut JsonLines::new(text.as_bytes()), &[]);
    let text = "{\"seen\": {\"on\": \"31/01/2024\"}, \"n\": 5, \"at\": \"2024-07-01T12:00:00Z\"}\n\n\
                {\"seen\": {\"on\": \"30/1/2024\"}, \"kg\": \"12,5\", \"n\": 1.5}\n";
    let found = from_json(text).unwrap();
    assert_eq!(found.column_formats["seen.on"].date.as_deref(), Some("D/M/YYYY"));
    assert_eq!(found.column_formats["kg"].decimal, Some(','));
    assert_eq!((found.column_formats.len(), found.rows), (2, Some(2)), "{found:?}");
    assert_eq!((found.instants, found.dialect), (vec!["at".to_owned()], None));
    let columns = "{\"a\": {\"0\": 1, \"1\": 2}, \"b\": {\"0\": 3, \"1\": 4}}\n";
    assert!(from_json(columns).unwrap_err().to_string().contains("whole columns"));
    assert_eq!(from_json(&columns.repeat(2)).unwrap().rows, Some(2));
    // The line `7` is not a JSON object, so the number of rows is unknown.
    assert_eq!(from_json("{\"a\": \"12,5\"}\n7\n{}\n").unwrap().rows, None);

    let ph = "{\"ph\": \"7.412\"}\n".repeat(100);
    // One row repeats the key 500 times with a decimal comma, but counts only once against the 100 other rows.
    let repeated = format!("{ph}{{{}\"n\": 1}}\n", "\"ph\": \"7,4\", ".repeat(500));
    assert!(from_json(&repeated).unwrap().column_formats.is_empty());
    // The keys `ph` and `PH` would share one stored format, but their decimal marks differ, so both are ambiguous.
    let shared = from_json(&(ph + &"{\"PH\": \"7,4\"}\n".repeat(2))).unwrap();
    assert_eq!((shared.column_formats.len(), shared.ambiguous.len()), (0, 2));
    let too_many_keys: String =
        (0..=MAX_KEYS).map(|i| format!("{{\"{i}\": \"1.234\"}}\n")).collect();
    assert!(from_json(&too_many_keys).unwrap().has_untracked_columns);
}

#[test]
fn other_columns_choose_the_suggested_mark_and_warn_of_possible_thousands() {
    let us_notation = from_csv(&format!("x;y\n{}", "28,000;14.07\n".repeat(10)));
    assert!(us_notation.ambiguous[0].line.starts_with("decimal = \".\""), "{us_notation:?}");
    let mixed = from_csv(&format!("x;y;z\n{}", "28.000;14.07;5,25\n".repeat(10)));
    assert!(mixed.outliers[0].1.contains("If the point is a thousands separator"), "{mixed:?}");
    assert_eq!(from_csv(&format!("x,y\n{}", "28.000,14.07\n".repeat(10))).outliers, []);
    let grouped = "x,y\n987,a\n1.234,b\n12.500,c\n45,d\n";
    assert!(from_csv(grouped).possible_thousands["x"].contains("integers below 1,000"));
    assert_eq!(from_csv(&format!("{grouped}2.5,e\n")).outliers, []);
}
