//! Tests that mappings harmonise two agencies' tables, and that invalid rules are rejected.

use tributary_job::spec::{FeatureSpec, LabelSpec, Transform};

use super::*;
use crate::error::DataError;
use crate::source::{Cell, CsvTable, JsonLines, Row, Table};
use crate::{Assets, Dataset};

/// Applies a mapping and renders the cells as text, with `~` for missing and `!` for NaN.
fn mapped(mapping: &str, table: &str, columns: &[&str]) -> Result<Vec<String>, DataError> {
    let mapping = Mapping::parse(mapping)?;
    let inner = CsvTable::new(table.as_bytes(), mapping.delimiter.unwrap_or(b','))?;
    let mut table = MappedTable::new(Box::new(inner), &mapping);
    table.select(&columns.iter().map(|c| (*c).to_owned()).collect::<Vec<_>>())?;
    let (mut row, mut out, mut scratch) = (Row::default(), Vec::new(), Vec::new());
    while table.next(&mut row)? {
        let show = |cell: Cell<'_>, scratch: &mut Vec<u8>| match cell {
            Cell::Missing => "~".to_owned(),
            Cell::Real(value) if value.is_nan() => "!".to_owned(),
            cell => String::from_utf8_lossy(cell.text(scratch)).into_owned(),
        };
        let cells: Vec<String> = (0..row.len()).map(|i| show(row.cell(i), &mut scratch)).collect();
        out.push(if row.defect().is_some() { "defect".into() } else { cells.join(" ") });
    }
    Ok(out)
}

#[test]
fn every_kind_of_rule_transforms_its_column() {
    let mapping = r#"
        missing = ["NA", "-99"]
        rows = "status != 'draft'"
        [file]
        delimiter = ";"
        [columns.age]
        expr = "years(date(born, 'DD.MM.YYYY'), seen)"
        [columns.sex]
        from = "SX"
        values = { "1" = "male", "2" = "female", "9" = "" }
        [columns.temp]
        from = "temp_f"
        unit = "F -> C"
        [columns.weight]
        from = "kg"
        decimal = ","
        [columns.visit]
        from = "seen"
        [columns.birth]
        from = "born"
        date = "DD.MM.YYYY"
        [columns.region]
        from = "plz"
        values = { "10" = "east" }
        default = "other"
        [columns.ward]
        values = { "a" = "A" }
        keep_others = true
        [columns.dose]
        scale = 0.5
        offset = 1.0
        missing = ["?"]
    "#;
    let table = "born;seen;SX;temp_f;kg;plz;ward;dose;status;extra\n\
                 15.06.1950;2020-06-14;1;212;1.234,5;10;a;4;final;x\n\
                 NA;2020-06-14;9;-99;70,25;11;b;?;final;y\n\
                 01.01.1900;2020-06-14;3;warm;heavy;;;x;;z\n\
                 01.01.1900;2020-06-14;3;warm;heavy;;;x;draft;z\n\
                 short;row\n";
    let columns =
        ["age", "sex", "temp", "weight", "visit", "birth", "region", "ward", "dose", "extra"];
    let rows = mapped(mapping, table, &columns).unwrap();
    assert_eq!(
        rows,
        [
            "69 male 100 1234.5 2020-06-14 1950-06-15 east A 3 x",
            "~ ~ ~ 70.25 2020-06-14 ~ other b ~ y",
            // The filter excludes the third row, whose status is missing, and the fourth, which is a draft. The fifth
            // row has too few cells.
            "defect",
        ]
    );
    let rows = mapped(
        &mapping.replace("status != 'draft'", "missing(status) or status != 'draft'"),
        table,
        &columns,
    );
    assert_eq!(rows.unwrap()[2], "120 ~ ! heavy 2020-06-14 1900-01-01 ~ ~ ! z");
}

fn spec() -> DataSpec {
    DataSpec {
        person_column: Some("patient".into()),
        ..DataSpec::new(
            LabelSpec::binary("readmitted", "yes", "no"),
            vec![
                FeatureSpec::numeric("age", 0.0, 110.0, Transform::Identity),
                FeatureSpec::numeric("weight", 20.0, 200.0, Transform::Identity),
                FeatureSpec::Category {
                    column: "sex".into(),
                    values: vec!["female".into(), "male".into()],
                },
            ],
        )
    }
}

/// The example from the mapping guide: an agency's mapping and its table.
const NORTH: (&str, &str) = (
    include_str!("../../../../deploy/config/mapping-north.toml"),
    "pat_id;DOB;admission;wt_lb;SEX;readm30\n\
     n1;06/15/1950;2020-06-14;150;F;1\n\
     n2;01/02/2000;2020-06-14;UNK;M;0\n\
     n3;01/02/2000;2020-06-14;180;X;1\n",
);
const SOUTH: (&str, &str) = (
    include_str!("../../../../deploy/config/mapping-south.toml"),
    "{\"patient\":{\"id\":\"n1\",\"geschlecht\":2},\"alter\":69,\"gewicht\":68.0388555,\"wiederaufnahme_tage\":12,\"fall\":\"stationär\"}\n\
     {\"patient\":{\"id\":\"n2\",\"geschlecht\":1},\"alter\":20,\"gewicht\":null,\"wiederaufnahme_tage\":45,\"fall\":\"stationär\"}\n\
     {\"patient\":{\"id\":\"n9\",\"geschlecht\":1},\"alter\":20,\"fall\":\"ambulant\"}\n\
     {\"patient\":{\"id\":\"n3\",\"geschlecht\":3},\"alter\":20,\"gewicht\":81.6466266,\"wiederaufnahme_tage\":30,\"fall\":\"stationär\"}\n",
);

#[test]
fn two_agencies_that_name_things_differently_have_the_same_table() {
    let (north, south) = (Mapping::parse(NORTH.0).unwrap(), Mapping::parse(SOUTH.0).unwrap());
    north.check(&spec()).unwrap();
    south.check(&spec()).unwrap();
    let options = north.read_options(Path::new("x.txt"));
    assert_eq!((options.format, options.csv.delimiter), (Format::Csv, Some(b';')));
    let north_table = CsvTable::with_dialect(NORTH.1.as_bytes(), options.csv, None).unwrap();
    let tables: [(Box<dyn Table>, &Mapping); 2] =
        [(Box::new(north_table), &north), (Box::new(JsonLines::new(SOUTH.1.as_bytes())), &south)];
    let read = tables.map(|(inner, mapping)| {
        let mut table = MappedTable::new(inner, mapping);
        Dataset::read_table(&mut table, &spec(), &Assets::none()).unwrap()
    });
    let inputs_and_labels = |data: &Dataset| {
        let norm = tributary_job::Normalisation::identity(2);
        let (rows, mut inputs) = ([0, 1, 2], Vec::new());
        data.features(&rows, &norm, &mut inputs);
        (inputs, data.labels(&rows))
    };
    assert_eq!((read[0].len(), read[1].len()), (3, 3));
    let (north, south) = (inputs_and_labels(&read[0]), inputs_and_labels(&read[1]));
    assert_eq!(north.1, [1.0, 0.0, 1.0]);
    assert_eq!(north.1, south.1);
    for (a, b) in north.0.iter().zip(&south.0) {
        assert!((a - b).abs() < 1e-6, "{north:?} {south:?}");
    }
    // Each row has four inputs: age, weight, and the indicators for female and male.
    assert_eq!(north.0[2..4], [1.0, 0.0], "sex is one-hot encoded as female");
    assert_eq!(north.0[5..8], [0.0, 0.0, 1.0], "weight is missing, and sex is male");
    assert_eq!(north.0[10..], [0.0, 0.0], "an unlisted sex code is encoded as all zeros");
}

#[test]
fn invalid_rule_error_names_the_rule() {
    for (text, expected_message) in [
        ("colums = 1", "unknown field `colums`"),
        ("[columns.age]\nfrm = \"x\"", "unknown field `frm`"),
        ("[columns.age]\nfrom = \"x\"\nexpr = \"y\"", "columns.age: set either `from` or `expr`"),
        ("[columns.age]\nunit = \"lb -> cm\"", "columns.age: unit"),
        ("[columns.age]\nunit = \"lb -> kg\"\nscale = 2.0", "either `unit`, or `scale`"),
        ("[columns.age]\nscale = 0.0", "not 0"),
        ("[columns.age]\nscale = nan", "not 0"),
        ("[columns.age]\ndefault = \"x\"", "require a code table: set `values`"),
        (
            "[columns.age]\nvalues = { a = \"b\" }\ndefault = \"x\"\nkeep_others = true",
            "either `default`",
        ),
        ("[columns.age]\nvalues = {}", "`values` is empty"),
        ("[columns.age]\ndate = \"DD.MM\"", "a pattern like"),
        ("[columns.age]\ndate = \"YYYY\"\nscale = 2.0", "cannot have a unit"),
        ("[columns.age]\ndecimal = \";\"", "decimal must be"),
        ("[columns.age]\nexpr = \"years(a)\"", "columns.age: years takes 2"),
        ("[columns.\" age\"]\n", "begin or end with whitespace"),
        ("rows = \"a >\"", "rows: the expression ends too early"),
        ("[file]\nformat = \"xml\"", "unknown variant `xml`"),
        ("[file]\ndelimiter = \"é\"", "file.delimiter"),
        ("[file]\nformat = \"parquet\"\ndelimiter = \";\"", "requires format"),
    ] {
        let error = Mapping::parse(text).unwrap_err().to_string();
        assert!(error.contains(expected_message), "{text}: {error}");
    }
}

#[test]
fn missing_source_column_error_names_the_rule() {
    let table = "born,x\n1,2\n";
    let error =
        |mapping: &str, column: &str| mapped(mapping, table, &[column]).unwrap_err().to_string();
    let rule_error = error("[columns.age]\nexpr = \"year(bornn)\"", "age");
    assert!(rule_error.starts_with("mapping: columns.age: "), "{rule_error}");
    assert!(rule_error.contains("did you mean \"born\"?"), "{rule_error}");
    let filter_error = error("rows = \"y > 1\"", "x");
    assert!(filter_error.starts_with("mapping: rows: "), "{filter_error}");
    assert!(error("", "y").starts_with("the header has no column \"y\""));
    let hidden = error("unmapped = \"hide\"\n[columns.age]\nfrom = \"born\"", "x");
    assert!(hidden.starts_with("the header has no column \"x\""), "{hidden}");
}

#[test]
fn columns_that_differ_only_in_case_are_not_confused() {
    let both = ["y", "Y"];
    let scaled = "[columns.Y]\nscale = 2.0\n";
    for (mapping, table) in
        [(scaled, "y,Y\n0,5\n"), ("[columns.Y]\nfrom = \"raw\"\n", "y,raw\n0,10\n")]
    {
        let refused = mapped(mapping, table, &both).unwrap_err().to_string();
        let expected_message = "mapping: columns.Y: the file already has a column \"y\"";
        assert!(refused.starts_with(expected_message), "{refused}");
        let named = format!("[columns]\n\"y\" = {{}}\n{mapping}");
        assert_eq!(mapped(&named, table, &both).unwrap(), ["0 10"]);
    }
    // `y` and `Y` refer to the same column if the file has no column `y`, or if the rule for `Y` reads `y`.
    for (mapping, table) in [
        ("[columns.Y]\nfrom = \"raw\"", "raw\n10\n"),
        ("[columns.Y]\nfrom = \"y\"", "y\n10\n"),
        (scaled, "y\n5\n"),
    ] {
        assert_eq!(mapped(mapping, table, &both).unwrap(), ["10 10"]);
    }
}

#[test]
fn person_column_may_be_renamed_but_not_transformed() {
    for rule in ["", "from = \"id\"", "expr = \"`id`\"", "from = \"id\"\nmissing = [\"?\"]"] {
        let text = format!("[columns.patient]\n{rule}");
        Mapping::parse(&text).unwrap().check(&spec()).unwrap();
    }
    for rule in [
        "decimal = \",\"",
        "values = { a = \"b\" }",
        "expr = \"first(id, 3)\"",
        "scale = 0.1",
        "date = \"YYYY\"",
    ] {
        let text = format!("[columns.patient]\n{rule}");
        let error = Mapping::parse(&text).unwrap().check(&spec()).unwrap_err().to_string();
        assert!(error.contains("columns.patient"), "{error}");
    }
}

#[test]
fn row_filter_treats_each_row_independently() {
    // `part(id, 2)` hashes each identifier to 1 or 2, so the filter keeps about half of the rows.
    let kept = |table: &str| mapped("rows = \"part(id, 2) == 1\"", table, &["id"]).unwrap();
    let all: Vec<String> = (0..40).map(|i| format!("p{i}")).collect();
    let kept_from_all = kept(&format!("id\n{}\n", all.join("\n")));
    let without_first: Vec<String> = all.iter().skip(1).cloned().collect();
    let kept_without_first = kept(&format!("id\n{}\n", without_first.join("\n")));
    assert!((5..35).contains(&kept_from_all.len()), "{}", kept_from_all.len());
    assert_eq!(
        kept_from_all.iter().filter(|id| *id != "p0").cloned().collect::<Vec<_>>(),
        kept_without_first
    );
}

#[test]
fn missing_time_zone_is_detected_when_a_rule_reads_timestamps() {
    let lacks = |mapping: &str| Mapping::parse(mapping).unwrap().lacks_time_zone("Seen At");
    assert!(!lacks(""), "no rule reads the timestamp column");
    assert!(lacks("[columns.hour]\nexpr = \"hour(`seen at`)\""));
    assert!(lacks("rows = \"year(`Seen At`) > 2020\""));
    for zone in ["UTC", "-05:00"] {
        let named = format!("rows = \"hour(`Seen At`) > 8\"\n[file]\ntimezone = \"{zone}\"");
        assert!(!lacks(&named), "{zone}");
    }
}

#[test]
fn rules_convert_each_element_of_an_array() {
    for (rule, expected) in [
        ("columns.a = { scale = 0.5, offset = 1, missing = ['-9'] }", "[[2,3],[null,null]]"),
        ("columns.a.values = { 2 = '0', 4 = '1' }", "[[0,1],[null,null]]"),
        ("columns.a.expr = 'a * gain'", "[[20,40],[-90,null]]"),
        ("missing = ['-9', 'a=4']", "[[2,null],[null,null]]"),
    ] {
        for cell in ["[[2,4],[-9,null]]", "\"[[2 4] [-9 nan]]\""] {
            let (mapping, line) =
                (Mapping::parse(rule).unwrap(), format!("{{\"a\": {cell}, \"gain\": 10}}\n"));
            let mut table = MappedTable::new(Box::new(JsonLines::new(line.as_bytes())), &mapping);
            let mut row = Row::default();
            table.select(&["a".to_owned()]).unwrap();
            assert!(table.next(&mut row).unwrap());
            assert_eq!(
                String::from_utf8_lossy(&row.list_text(0).unwrap_or_default()),
                expected,
                "{rule}: {cell}"
            );
        }
    }
    assert_eq!(mapped("missing = ['99']", "a,b\n[90 99],1\n", &["a"]).unwrap(), ["[90 99]"]);
}

#[test]
fn rules_compare_elements_as_they_were_written() {
    for (rule, expected) in [
        ("columns.a.expr = 'if(a > 0.1, 1, 0)'", "[0,0,1]"),
        ("columns.a = { expr = 'a', scale = 10, missing = ['-999.9'] }", "[1,null,20]"),
    ] {
        let (mapping, line) = (Mapping::parse(rule).unwrap(), "{\"a\": [0.1, -999.9, 2]}\n");
        let mut table = MappedTable::new(Box::new(JsonLines::new(line.as_bytes())), &mapping);
        let mut row = Row::default();
        table.select(&["a".to_owned()]).unwrap();
        assert!(table.next(&mut row).unwrap());
        assert_eq!(String::from_utf8_lossy(&row.list_text(0).unwrap_or_default()), expected);
    }
}
