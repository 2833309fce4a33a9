//! Tests the counts for a table with every kind of defect, and that cell values that the job or the mapping does not
//! list are shown only on request.

use tributary_job::spec::{FeatureSpec, GroupSpec, LabelSpec, Transform};

use super::*;
use crate::mapping::{MappedTable, Mapping};
use crate::source::CsvTable;

fn spec() -> DataSpec {
    let age = FeatureSpec::numeric("age", 0.0, 100.0, Transform::Identity);
    let sex = FeatureSpec::Category { column: "sex".into(), values: vec!["f".into(), " m".into()] };
    let block = FeatureSpec::Block { prefix: "p".into(), count: 2, min: 0.0, max: 1.0 };
    DataSpec {
        person_column: Some("who".into()),
        max_records_per_person: Some(2),
        ..DataSpec::new(LabelSpec::binary("ill", "1", "0"), vec![age, sex, block])
    }
}

const TABLE: &[u8] = b"who,age,sex,p0,p1,ill\n\
    a,10,f,0,1,1\na,-1,m,2,,0\na,5,f,0,0,1\nb,120,secret,x,0,0\n,1,f,0,0,1\nc,,,0,0,maybe\n\
    d,1\nd,\xff,f,0,0,1\nd,7,F,0,0,1\n";

#[test]
fn report_counts_all_defects_and_keeps_the_first_error() {
    let report = Report::from_table(&mut CsvTable::new(TABLE, b',').unwrap(), &spec()).unwrap();
    assert_eq!((report.rows, report.used, report.persons), (9, 4, Some(3)));
    assert_eq!(
        (report.skipped.ragged, report.skipped.not_utf8, report.skipped.unknown_labels),
        (1, 1, 1)
    );
    assert_eq!(
        (report.skipped.missing_person_ids, report.skipped.over_person_limit, report.filtered),
        (1, 1, 0)
    );
    assert_eq!(report.labels, [("0".to_owned(), 2), ("1".to_owned(), 3)]);
    let age = &report.columns[0];
    assert_eq!((age.cells, age.missing, age.non_numeric, age.below, age.above), (7, 1, 0, 1, 1));
    let sex = &report.columns[1];
    assert_eq!(
        (sex.missing, sex.unlisted),
        (1, 1),
        "the cell F matches the listed value f, so it is not unlisted"
    );
    assert_eq!(sex.codes.most_frequent(), [("secret", 1)]);
    let block = &report.columns[2];
    assert_eq!((block.column.as_str(), block.cells), ("p0..p1", 14));
    assert_eq!((block.missing, block.non_numeric, block.above), (1, 1, 1));
    let without_codes = report.display(false).to_string();
    assert!(
        !without_codes.contains("secret") && !without_codes.contains("maybe"),
        "{without_codes}"
    );
    // Two of the seven cells of `age` are out of bounds.
    assert!(without_codes.contains("29 % out of the job's bounds"), "{without_codes}");
    let with_codes = report.display(true).to_string();
    assert!(with_codes.contains("\"secret\"") && with_codes.contains("\"maybe\""), "{with_codes}");
    let problem = report.verdict().unwrap_err().to_string();
    assert_eq!(problem, "line 5: column \"p0\" is not a finite number (leave it empty if missing)");
}

#[test]
fn per_column_counts_are_reported_for_a_job_without_a_label() {
    let spec = DataSpec { label: LabelSpec::next_token(), ..spec() };
    let table = b"who,age,sex,p0,p1\na,10,f,0,1\nb,,m,0,1\n";
    let report = Report::from_table(&mut CsvTable::new(&table[..], b',').unwrap(), &spec).unwrap();
    assert_eq!((report.used, report.skipped.unknown_labels, report.persons), (2, 0, Some(2)));
    let missing: Vec<u64> = report.columns.iter().map(|column| column.missing).collect();
    assert_eq!((missing, report.columns[2].above), (vec![1, 0, 0], 0));
    assert!(!report.display(true).to_string().contains("labels"));
    report.verdict().unwrap();
}

/// A regression job with the feature `x` and the target `y`.
const REGRESSION: &str = r#"
    name = "line"
    description = "What y is."
    agencies = ["a", "b", "c"]
    dataset = "d"
    [data]
    features = [
        { kind = "numeric", column = "x", min = 0, max = 9 },
        { kind = "numeric", column = "y", min = 0, max = 9 },
    ]
    [model]
    family = "graph"
    target = "features"
    inputs = [{ shape = [1, 1] }]
    steps = [{ op = "linear", x = 0, weight = "w" }]
    tensors = [{ name = "w", shape = [1, 1], initial = { fill = 0.5 } }]
    [training]
    rounds = 3
    learning_rate = 0.5
    [privacy]
    mode = "none"
"#;

#[test]
fn missing_cells_give_a_warning_only_in_target_columns() {
    let spec = JobSpec::from_toml(REGRESSION).unwrap();
    let table = b"x,y\n1,2\n,3\n2,\n3,4\n";
    let report =
        Report::from_table(&mut CsvTable::new(&table[..], b',').unwrap(), &spec.data).unwrap();
    assert!(report.remarks().is_empty());
    let report = report.with_job_targets(&spec);
    assert_eq!(report.remarks(), ["y: 25 % missing, and the model learns the imputed value"]);
    let text = report.display(false).to_string();
    assert_eq!(text.matches("rows = \"not missing(..)\"").count(), 1, "{text}");
}

#[test]
fn advice_on_non_numeric_cells_depends_on_their_content() {
    let age = FeatureSpec::numeric("age", 0.0, 100.0, Transform::Identity);
    let spec = DataSpec::new(LabelSpec::binary("ill", "1", "0"), vec![age]);
    let render_report = |table: &str| {
        let mut table = CsvTable::new(table.as_bytes(), b';').unwrap();
        Report::from_table(&mut table, &spec).unwrap().display(false).to_string()
    };
    let commas = render_report("age;ill\n30,5;1\n41,5;0\n");
    assert!(commas.contains("not numbers: set decimal = \",\" in the mapping"), "{commas}");
    let words = render_report("age;ill\nunbekannt;1\n41.5;0\n");
    assert!(words.contains("not numbers: list the values that mean missing"), "{words}");
}

#[test]
fn valid_table_passes_and_an_empty_column_gives_a_warning() {
    let table = b"who,age,sex,p0,p1,ill\na,,f,0,1,1\nb,,m,0,1,0\n";
    let report =
        Report::from_table(&mut CsvTable::new(&table[..], b',').unwrap(), &spec()).unwrap();
    let text = report.display(true).to_string();
    assert!(text.contains("empty in every row"), "{text}");
    report.verdict().unwrap();
    // The first 22 bytes are the header line.
    let empty =
        Report::from_table(&mut CsvTable::new(&table[..22], b',').unwrap(), &spec()).unwrap();
    assert!(matches!(empty.verdict(), Err(DataError::Empty)));
    assert!(
        Report::from_table(&mut CsvTable::new(&b"who\na\n"[..], b',').unwrap(), &spec()).is_err()
    );
}

#[test]
fn single_label_value_is_a_warning_not_an_error() {
    let spec = DataSpec { label: LabelSpec::one_versus_rest("ill", "yes"), ..spec() };
    let table = b"who,age,sex,p0,p1,ill\na,1,f,0,1,no\nb,2,m,0,1,no\n";
    let report = Report::from_table(&mut CsvTable::new(&table[..], b',').unwrap(), &spec).unwrap();
    assert_eq!(report.remarks(), ["ill: no row is \"yes\""]);
    let text = report.display(false).to_string();
    assert!(text.contains("    ill: no row is \"yes\": is a code table missing?\n"), "{text}");
    report.verdict().unwrap();
}

#[test]
fn codes_that_a_mapping_does_not_list_are_counted() {
    let mapping = "rows = \"p1 >= 0\"\n[columns.sex]\nvalues = { f = \"f\", m = \"m\" }";
    let mapping = Mapping::parse(mapping).unwrap();
    let inner = Box::new(CsvTable::new(TABLE, b',').unwrap());
    let report = Report::from_table(
        &mut MappedTable::new(inner, &mapping).recording_unlisted_codes(),
        &spec(),
    )
    .unwrap();
    assert_eq!((report.rows, report.filtered), (8, 1));
    let [sex] = &report.unmapped[..] else {
        panic!("expected exactly one column with a code table")
    };
    assert_eq!((sex.column.as_str(), sex.cells), ("sex", 1));
    assert_eq!(sex.codes, [("secret".to_owned(), 1)]);
    let without_codes = report.display(false).to_string();
    assert!(
        without_codes.contains("codes of sex") && !without_codes.contains("secret"),
        "{without_codes}"
    );
}

#[test]
fn invalid_dates_are_reported_as_date_errors() {
    let mapping = "[columns.age]\nexpr = \"years(born, '2020-01-01') + 0\"\n\
                   [columns.sex]\nfrom = \"on\"\ndate = \"DD.MM.YYYY\"";
    let mapping = Mapping::parse(mapping).unwrap();
    let table = b"who,born,on,p0,p1,ill\na,1950-06-15,01.02.2000,0,1,1\nb,soon,tomorrow,0,0,1\n";
    let inner = Box::new(CsvTable::new(&table[..], b',').unwrap());
    let report = Report::from_table(&mut MappedTable::new(inner, &mapping), &spec()).unwrap();
    let problem_counts =
        |column: &ColumnReport| (column.non_numeric, column.unlisted, column.invalid_dates);
    assert_eq!(
        (problem_counts(&report.columns[0]), problem_counts(&report.columns[1])),
        ((1, 0, 1), (0, 2, 1))
    );
    let text = report.display(false).to_string();
    assert!(text.contains("1 cell(s) derived from a date that cannot be read"), "{text}");
    assert!(!text.contains("not numbers") && !text.contains("soon"), "{text}");
    let remarks = report.remarks().join("\n");
    assert!(remarks.contains("age: 50 % derived from dates that cannot be read"), "{remarks}");
    let problem = report.verdict().unwrap_err().to_string();
    assert!(problem.starts_with("line 3: column \"age\" is derived from a date"), "{problem}");
}

#[test]
fn rows_in_no_fairness_group_are_counted_and_reported() {
    let groups = |column: &str, values: &[&str], edges: &[f64]| GroupSpec {
        column: column.into(),
        values: values.iter().map(|value| (*value).to_owned()).collect(),
        edges: edges.to_vec(),
    };
    let groups = vec![groups("sex", &["f", "m"], &[]), groups("age", &[], &[40.0])];
    let spec = DataSpec { person_column: None, groups, ..spec() };
    let report = Report::from_table(&mut CsvTable::new(TABLE, b',').unwrap(), &spec).unwrap();
    let [sex, age] = &report.groups[..] else { panic!("expected two sensitive attributes") };
    assert_eq!(sex.groups, [("f".to_owned(), 4), ("m".to_owned(), 1)]);
    assert_eq!((sex.other, sex.missing), (1, 0));
    assert_eq!((age.other, age.groups[1].1), (0, 1));
    let (without_codes, with_codes) =
        (report.display(false).to_string(), report.display(true).to_string());
    assert!(
        without_codes.contains("groups by sex") && without_codes.contains("other"),
        "{without_codes}"
    );
    assert!(!without_codes.contains("secret") && with_codes.contains("\"secret\""), "{with_codes}");
    let remarks = report.remarks().join("\n");
    assert!(remarks.contains("sex: 1 of 6 rows are in none of the groups"), "{remarks}");
    // If the column's codes differ from the values that the job lists for its groups, no row falls into a group.
    let table = b"who,age,sex,p0,p1,ill\na,3,f,0,1,1\nb,4,f,0,1,0\n";
    let mut spec = spec;
    spec.features.truncate(1);
    spec.groups[0].values = vec!["1".into(), "2".into()];
    let report = Report::from_table(&mut CsvTable::new(&table[..], b',').unwrap(), &spec).unwrap();
    assert!(matches!(report.verdict(), Err(DataError::Unmatched { column }) if column == "sex"));
}
