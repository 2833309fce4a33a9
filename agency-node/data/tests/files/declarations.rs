//! What a workbook declares: totals by formula, table ranges, uncalculated formulas and ISO dates.

use tributary_data::source::non_records::Depth;

use super::non_records::{Export, count_and_sum};
use super::writers::{workbook_parts, zip};
use super::{read, rows};

/// The mapping that release 0.4.0 stored for a workbook.
const RELEASED_MAPPING: &str = "[found]\nlines_above = 0\nmultiline = false\n[found.types]\n";

const RELATION: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";

/// Returns a workbook of one sheet. `settings` ends the workbook's main part, and `more` are further parts.
fn workbook_with(text: &str, settings: &str, more: &[(&str, String)]) -> Vec<u8> {
    let mut parts = workbook_parts(&[("Data", rows(text))]);
    for (_, content) in &mut parts {
        *content = content.replace("</workbook>", &format!("{settings}</workbook>"));
    }
    parts.extend(more.iter().map(|(name, content)| ((*name).to_owned(), content.clone())));
    zip(&parts)
}

fn with_table(text: &str, attributes: &str) -> Vec<u8> {
    let link = format!(
        "<Relationship Id=\"t\" Type=\"{RELATION}/table\" Target=\"../tables/table1.xml\"/>"
    );
    let parts = [
        ("xl/worksheets/_rels/sheet1.xml.rels", format!("<Relationships>{link}</Relationships>")),
        ("xl/tables/table1.xml", format!("<table {attributes}/>")),
    ];
    workbook_with(text, "", &parts)
}

fn formula(text: &str, result: i64) -> String {
    format!("<c><f>{text}</f><v>{result}</v></c>")
}

#[test]
fn a_total_by_formula_is_skipped_without_a_setting_wherever_it_is() {
    for text in ["SUM(C2:C3)", "SUBTOTAL(109,Stays[n])"] {
        let book = |records: &str| {
            let total = formula(&text.replace(',', "&#44;"), 3);
            with_table(
                &format!("ward,age,n|{records}|,,{total}"),
                "ref=\"A1:C4\" totalsRowCount=\"1\"",
            )
        };
        let export = Export::new("t.xlsx", book("a,41,1|b,,2"));
        let (records, remarks) = export.register("").unwrap();
        assert!(remarks[0].starts_with("1 row is skipped"), "{text}: {remarks:?}");
        assert_eq!(
            count_and_sum(&export.register("[file]\nskip_rows = 'none'").unwrap().0),
            (3, 6)
        );
        let earlier = export.records(RELEASED_MAPPING);
        assert_eq!(count_and_sum(&earlier), (3, 6));
        assert!(earlier.suspicious_rows(Depth::AllRows)[0].contains("line 4 looks like a total"));
        // A library deletes and inserts records, and updates neither the table's range nor the formula.
        for (rows, expected) in
            [("a,41,1|b,,2", (2, 3)), ("b,,2", (1, 2)), ("c,43,7|a,41,1|b,,2", (3, 10))]
        {
            export.replace(book(rows));
            assert_eq!(count_and_sum(&records), expected, "{text}: {rows}");
        }
    }
}

#[test]
fn cells_that_are_merged_over_records_give_a_warning() {
    let remarks = |ranges: &[&str]| {
        let mut parts = workbook_parts(&[("Data", rows("ward,age,n|a,41,1|,42,2|b,43,7"))]);
        let cells: String = ranges.iter().map(|at| format!("<mergeCell ref=\"{at}\"/>")).collect();
        let end = format!("<mergeCells>{cells}</mergeCells></worksheet>");
        parts.iter_mut().for_each(|(_, xml)| *xml = xml.replace("</worksheet>", &end));
        Export::new("t.xlsx", zip(&parts)).register("").unwrap().1.concat()
    };
    assert!(remarks(&["A2:A3"]).starts_with("warning: column \"ward\" has cells that are merged"));
    assert_eq!(remarks(&["A6:A8", "A9:C10", "E2:E3"]), "");
}

#[test]
fn the_range_of_a_table_suffices_locally_and_names_a_rule_at_a_node() {
    let table = "ward,age,n|a,41,1|b,42,2";
    for (content, setting) in [
        (
            with_table(&format!("{table}|Both,,3"), "ref=\"A1:C4\" totalsRowCount=\"1\""),
            "ward=Both&age=",
        ),
        (
            with_table(&format!("Some|like,to|{table}|write|,here"), "ref=\"A3:C5\""),
            "ward=write,age=here",
        ),
    ] {
        assert_eq!(read("t.xlsx", &content, "").unwrap(), table);
        let (export, line) = (Export::new("t.xlsx", content), format!("skip_rows = \"{setting}\""));
        let error = export.register("").map(drop).unwrap_err().to_string();
        assert!(error.contains(&line), "{error}");
        assert_eq!(count_and_sum(&export.register(&format!("[file]\n{line}")).unwrap().0), (2, 3));
    }
    let appended = format!("{table}|c,43,7");
    assert_eq!(read("t.xlsx", &with_table(&appended, "ref=\"A1:C3\""), "").unwrap(), appended);
}

#[test]
fn placeholders_for_the_results_of_formulas_are_refused() {
    let flag = "<calcPr fullCalcOnLoad=\"1\"/>";
    let book = |results: [i64; 2], settings| {
        let [first, second] = results.map(|result| formula("A2-1", result));
        workbook_with(&format!("kg,n|1,{first}|5,{second}"), settings, &[])
    };
    let export = Export::new("t.xlsx", book([0, 0], flag));
    let error = export.register("").map(drop).unwrap_err().to_string();
    assert!(error.contains("column \"n\" were never calculated"), "{error}");
    assert_eq!(export.records(RELEASED_MAPPING).suspicious_rows(Depth::AllRows), [error]);
    for (calculated, sum) in [(book([0, 4], flag), 4), (book([0, 0], "<calcPr/>"), 0)] {
        export.replace(calculated);
        assert_eq!(count_and_sum(&export.register("").unwrap().0), (2, sum));
    }
}

#[test]
fn iso_cells_are_read_like_serial_numbers() {
    let styles = "<styleSheet><numFmts><numFmt numFmtId=\"164\" formatCode=\"[h]:mm\"/></numFmts><cellXfs>\
                  <xf numFmtId=\"0\"/><xf numFmtId=\"164\"/></cellXfs></styleSheet>";
    for (style, iso, expected) in [
        (0, "08:29:59.99999999999680", "08:30:00"),
        (0, "2024-03-01T23:59:59.9999997", "2024-03-02"),
        (0, "1900-01-01T12:00:00", "1900-01-01T12:00:00"),
        (0, "1850-06-01", "1850-06-01"),
        (1, "1900-01-01T12:00:00", "1.5"),
        (1, "PT36H0M0S", "1.5"),
    ] {
        let text = format!("a|<c t=\"d\" s=\"{style}\"><v>{iso}</v></c>");
        let content = workbook_with(&text, "", &[("xl/styles.xml", styles.to_owned())]);
        assert_eq!(read("t.xlsx", &content, "").unwrap(), format!("a|{expected}"));
    }
}
