//! Tests of reading a table with a dataset card.

use tributary_catalogue::Codebook;

use super::{CardRules, MappedTable, Mapping};
use crate::source::{Batch, CsvTable, JsonLines, Number, Row, Table};

const CARD: &str = r#"
[columns.age]
number = { min = 0, max = 120, coded = { "90+" = 90, "998" = 95 } }
missing = ["-9", "Unknown"]
[columns.status]
category = { values = ["Survived", "Died"], codes = ["0", "1"] }
missing = ["9"]
[columns.ward]
category = { values = ["09", "None"] }
missing = ["9"]
"#;

fn mapping(text: &str, card: &str) -> Mapping {
    Mapping::parse(text).unwrap().with_codebook(&Codebook::from_toml(card).unwrap())
}

fn csv(text: &str) -> Box<dyn Table + '_> {
    Box::new(CsvTable::new(text.as_bytes(), b';').unwrap())
}

/// Returns the text of a cell, followed by its number if that is not what the text says.
fn show(row: &Row, at: usize) -> String {
    let text = String::from_utf8(row.cell(at).text(&mut Vec::new()).to_vec()).unwrap();
    match row.number_override(at) {
        Some(Number::Finite(number)) => format!("{text}={number}"),
        _ => text,
    }
}

fn read(mut table: MappedTable<'_>, column: &str) -> Vec<String> {
    table.select(&[column.to_owned()]).unwrap();
    let (mut row, mut cells) = (Row::default(), Vec::new());
    while table.next(&mut row).unwrap() {
        cells.push(show(&row, 0));
    }
    cells
}

#[test]
fn markers_codes_and_coded_numbers_match_in_any_spelling() {
    let mapping = mapping("", CARD);
    let text =
        "AGE;status;ward\n-9.0;0;9\nunknown;1.0;09\n90+;01;9.0\n998;TRUE;None\n9;died;x\n-9;9;\n";
    let column = |name| read(MappedTable::new(csv(text), &mapping), name);
    assert_eq!(column("AGE"), ["", "", "90+=90", "998=95", "9", ""]);
    assert_eq!(column("status"), ["Survived", "Died", "Died", "Died", "died", ""]);
    // `9.0` could be the marker 9 or the value 09.
    assert_eq!(column("ward"), ["", "09", "9.0", "None", "x", ""]);
    let typed = "{\"age\": -9, \"status\": 1}\n{\"age\": 998.0, \"status\": 2}\n";
    let column =
        |name| read(MappedTable::new(Box::new(JsonLines::new(typed.as_bytes())), &mapping), name);
    assert_eq!([column("age"), column("status")], [["", "95"], ["Died", "2"]]);
}

#[test]
fn card_applies_after_the_mapping() {
    let rules = "[written.Alter]\ndecimal = \",\"\n[columns.age]\nfrom = \"Alter\"\n\
                 [columns.status]\nfrom = \"tot\"\nvalues = { ja = \"1\", nein = \"0\" }\n";
    let (mapping, text) = (mapping(rules, CARD), "Alter;tot\n-9,0;ja\n1,5;nein\n");
    let column = |name| read(MappedTable::new(csv(text), &mapping), name);
    assert_eq!([column("age"), column("status")], [["", "1,5=1.5"], ["Died", "Survived"]]);
}

#[test]
fn batches_are_read_like_rows() {
    let (mapping, text) = (mapping("", CARD), "age;status\n90+;1\n-9;0\n90+;9\n");
    let mut table = MappedTable::new(csv(text), &mapping);
    table.select(&["age".to_owned(), "status".to_owned()]).unwrap();
    let mut batch = Batch::default();
    assert!(table.next_batch(&mut batch).unwrap());
    let columns = batch.columns.iter().map(|column| {
        column.codes.iter().map(|code| show(&column.new_cells, *code as usize)).collect::<Vec<_>>()
    });
    assert_eq!(columns.collect::<Vec<_>>(), [["90+=90", "", "90+=90"], ["Died", "Survived", ""]]);
}

#[test]
fn codes_never_merge_two_persons() {
    let (mapping, text) = (mapping("", CARD), "status;x\n1;a\nDied;b\n9;c\n");
    let table = MappedTable::new(csv(text), &mapping).with_person_column(Some("status"));
    assert_eq!(read(table, "status"), ["1", "Died", ""]);
}

#[test]
fn rule_does_not_reach_a_column_whose_name_differs_only_in_case() {
    let (mapping, text) = (mapping("", CARD), "age;Age\n-9;-9\n");
    let column = |name| read(MappedTable::new(csv(text), &mapping), name);
    assert_eq!([column("age"), column("Age")], [[""], ["-9"]]);
}

#[test]
fn only_changes_of_the_reading_change_the_rules() {
    let rules = |card: &str| CardRules::new(&Codebook::from_toml(card).unwrap());
    let described = "[columns.a]\nnumber = { min = 0, max = 9, whole = true }\n\
                     [columns.b]\ncategory = { values = [\"NA\", \"EU\"] }\nevent = \"EU\"\n";
    assert!(rules(described).is_empty());
    for (old, new) in [("max = 120", "max = 110"), ("\"None\"]", "\"None\", \"East\"]")] {
        assert_eq!(rules(CARD), rules(&CARD.replace(old, new)), "{new}");
    }
    for (old, new) in [("-9", "-8"), ("= 95", "= 96"), ("Died", "Dead"), ("\"09\"", "\"08\"")] {
        assert_ne!(rules(CARD), rules(&CARD.replace(old, new)), "{new}");
    }
    // Stored dataset versions depend on this text.
    let canonical = rules("[columns.a]\nmissing = [\"-9\"]\n").to_canonical();
    assert_eq!(canonical, r#"[["a",{"-9":"missing"}]]"#);
}

#[test]
fn database_interprets_only_columns_whose_rule_is_a_list_of_plain_markers() {
    let card = format!(
        "{CARD}[columns.cost]\nmissing = [\"-1\"]\n[columns.day]\nmissing = [\"1900-01-01\"]\n\
         [columns.born]\nmissing = [\"19000101\"]"
    );
    let mapping = mapping("", &card);
    assert_eq!(mapping.codes_if_unchanged("cost"), Some(vec!["-1".to_owned()]));
    assert_eq!(mapping.codes_if_unchanged("other"), Some(Vec::new()));
    for column in ["age", "status", "day", "born"] {
        assert_eq!(mapping.codes_if_unchanged(column), None, "{column}");
    }
}
