//! Tests of `synthesize`: the generated values, the relations between columns that they preserve, and which files may
//! be overwritten.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use tributary_analysis_rounds::{
    Context, PublishedSum, Sensitivity, Table, Variable, VariableKind, sum_units,
};
use tributary_catalogue::{Codebook, ColumnCard};
use tributary_value::calendar::Moment;

use super::*;
use crate::descriptive::testing::column;

/// Category labels that need quoting in CSV.
const WARDS: [&str; 3] = ["heart, lung", "say \"ah\"", "two\nlines"];

fn schema() -> Schema {
    // No card could list a value with a line break, but a proposal can.
    let wards = ColumnKind::Category { values: WARDS.map(str::to_owned).to_vec() };
    let columns = vec![
        ColumnInfo {
            name: "ward".to_owned(),
            kind: wards,
            card: ColumnCard::default(),
            is_proposed: true,
            is_derived: false,
        },
        column("age", "number = { min = 0, max = 120 }"),
        // 2020-01-01 is day 18,262.
        column("seen", "date = { min = '2020-01-01', max = '2020-01-03' }"),
        column("dose", "number = { min = 0.5, max = 2.5 }"),
    ];
    Schema {
        dataset: "visits".to_owned(),
        columns,
        agencies: vec![("north".to_owned(), 300), ("south".to_owned(), 100)],
        person_column: None,
        is_exact: false,
        is_local: false,
        seed: None,
    }
}

fn args(out: &Path) -> SynthesizeArgs {
    SynthesizeArgs {
        table: Some("visits".to_owned()),
        out: out.to_owned(),
        from_cards: false,
        from_measurement: None,
        columns: Vec::new(),
        target: None,
        rows: None,
        row_seed: None,
        replace: false,
    }
}

fn from_cards(out: &Path, schema: &Schema) -> anyhow::Result<Report> {
    Ok(SynthesizeArgs { from_cards: true, ..args(out) }.answer_without_rounds(schema)?.unwrap())
}

fn read_rows(out: &Path, agency: &str) -> Vec<csv::StringRecord> {
    csv::Reader::from_path(out.join(agency).join("visits.csv"))
        .unwrap()
        .records()
        .map(Result::unwrap)
        .collect()
}

/// Runs the counting rounds of `synthesize` on 6,000 rows in which the ward determines the age, and the dose is missing
/// in the first ward.
fn measure(args: &SynthesizeArgs) -> Report {
    let schema = schema();
    let analysis = args.compile(&schema).unwrap();
    let variables = schema.columns.iter().map(|column| Variable {
        name: column.name.clone(),
        kind: match column.kind.clone() {
            ColumnKind::Number { min, max, .. } | ColumnKind::Date { min, max } => {
                VariableKind::Number { min, max }
            }
            ColumnKind::Category { values } => VariableKind::Category { values },
        },
    });
    let context = Context {
        variables: variables.collect(),
        agencies: Vec::new(),
        records_per_person: None,
        is_exact: false,
        methods: tributary_analysis_rounds::Methods::Version14,
    };
    let mut table = Table::new(0, 4);
    for row in 0..6000 {
        let (ward, dose) = (f64::from(row % 3), if row % 3 == 0 { f64::NAN } else { 1.25 });
        table.push_unit(&[
            ward,
            20.0 + 30.0 * ward + f64::from(row % 4),
            18_262.0 + f64::from(row % 2),
            dose,
        ]);
    }
    let (shape, mut sums) = (analysis.method().shape(&context).unwrap(), Vec::new());
    for _ in 0..shape.rounds {
        let values = sum_units(
            &*analysis.method().round(&context, &sums),
            &table,
            shape.length,
            Sensitivity::One,
        );
        sums.push(PublishedSum { values, noise: 4.0 });
    }
    let outcome =
        Outcome { analysis, context, variables: Default::default(), sums, row_account: None };
    assert_eq!(outcome.report().unwrap().json["rows"], 6000);
    args.finish(&schema, &outcome).unwrap()
}

#[test]
fn rows_from_cards_have_only_allowed_values_and_persons_stay_at_one_agency() {
    let out = tempfile::tempdir().unwrap();
    let report =
        from_cards(out.path(), &Schema { person_column: Some("patient".to_owned()), ..schema() })
            .unwrap();
    assert!(report.warnings[0].contains("not protected"));
    let (north, south) = (read_rows(out.path(), "north"), read_rows(out.path(), "south"));
    assert!(north.len() + south.len() == 400 && south.len().abs_diff(100) <= 1);
    // The columns are patient, ward, age, seen and dose.
    let distinct = |rows: &[csv::StringRecord], column: usize| {
        rows.iter().map(|row| row[column].to_owned()).collect::<BTreeSet<_>>()
    };
    assert!(
        distinct(&north, 0).is_disjoint(&distinct(&south, 0)) && distinct(&north, 0).len() < 200
    );
    assert!(distinct(&north, 1).iter().eq(WARDS));
    assert!(distinct(&north, 3).iter().eq(["2020-01-01", "2020-01-02", "2020-01-03"]));
    for row in north {
        assert!(
            row[2].parse::<u32>().unwrap() <= 120
                && (0.5..=2.5).contains(&row[4].parse::<f64>().unwrap())
        );
    }
    assert!(
        fs::read_to_string(out.path().join("README.md")).unwrap().contains("not for conclusions")
    );
}

#[test]
fn measured_rows_keep_relations_and_can_be_made_again_from_the_saved_counts() {
    let (out, second_out) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let report = measure(&SynthesizeArgs { target: Some("ward".to_owned()), ..args(out.path()) });
    assert_eq!(report.json["rows"], 6000);
    let rows = read_rows(out.path(), "north");
    let is_like_the_real_rows = |row: &&csv::StringRecord| {
        let ward = WARDS.iter().position(|ward| *ward == &row[0]).unwrap();
        assert!(
            ["2020-01-01", "2020-01-02"].contains(&&row[2]) && ["", "1.25"].contains(&&row[3]),
            "{row:?}"
        );
        // In the measured rows, the age is 20 to 23 plus 30 times the ward's index.
        row[1].parse::<usize>().unwrap() / 30 == ward && row[3].is_empty() == (ward == 0)
    };
    let realistic_fraction =
        rows.iter().filter(is_like_the_real_rows).count() as f64 / rows.len() as f64;
    assert!(realistic_fraction > 0.93, "{realistic_fraction}");

    let saved = out.path().join("visits.measurement.json");
    let repeat = SynthesizeArgs {
        from_measurement: Some(saved.clone()),
        table: None,
        ..args(second_out.path())
    };
    repeat.answer_without_data().unwrap();
    assert_eq!(read_rows(second_out.path(), "north"), rows);
    SynthesizeArgs { row_seed: Some(1), rows: Some(40), ..repeat.clone() }
        .answer_without_data()
        .unwrap();
    assert_eq!(
        read_rows(second_out.path(), "north").len() + read_rows(second_out.path(), "south").len(),
        40
    );

    // A damaged measurement is rejected: a column or category index out of range, an agency name that is a path, and
    // invalid JSON.
    let text = fs::read_to_string(&saved).unwrap();
    for (old, new) in [
        ("\"columns\":[0,1]", "\"columns\":[0,9]"),
        ("\"category\":2", "\"category\":3"),
        ("north", "../north"),
        ("{", "["),
    ] {
        fs::write(&saved, text.replace(old, new)).unwrap();
        assert!(repeat.answer_without_data().is_err(), "{new}");
    }
}

#[test]
fn the_folder_carries_the_card_and_its_cells_are_valid_and_no_formulas() {
    let out = tempfile::tempdir().unwrap();
    let columns = vec![
        column(
            "status",
            "category = { values = ['Survived', 'Died'], codes = ['0', '1'] }\nevent = 'Died'",
        ),
        column("icd", "category = { values = ['250.00', '038.9'] }"),
        column("admitted", "number = { min = 20120000, max = 20130301 }"),
        column("wave", "category = { values = ['2020-01-01', '2021-06-30'] }"),
        column("note", "category = { values = ['=1+1', 'plain', \"'=1+1\"] }"),
    ];
    let schema = Schema { columns, person_column: Some("=id".to_owned()), ..schema() };
    from_cards(out.path(), &schema).unwrap();
    let card =
        Codebook::from_toml(&fs::read_to_string(out.path().join("visits.card.toml")).unwrap())
            .unwrap();
    assert_eq!(card.person, schema.person_column);
    for column in &schema.columns[..4] {
        assert_eq!(card.columns[&column.name], column.card);
    }
    assert_eq!(card.columns["note"].category.as_ref().unwrap().codes, ["''=1+1", "plain", "'=1+1"]);
    assert!(
        fs::read_to_string(out.path().join("north/visits.csv"))
            .unwrap()
            .starts_with(" =id,status,")
    );
    let rows = read_rows(out.path(), "north");
    let distinct = |column: usize| rows.iter().map(|row| &row[column]).collect::<BTreeSet<_>>();
    assert_eq!(distinct(2), ["038.9", "250.00"].into());
    assert_eq!(distinct(4), ["2020-01-01", "2021-06-30"].into());
    assert_eq!(distinct(5), ["''=1+1", "'=1+1", "plain"].into());
    assert!(distinct(3).len() > 150);
    for date in distinct(3) {
        let iso = format!("{}-{}-{}", &date[..4], &date[4..6], &date[6..]);
        assert!(
            Moment::parse(&iso).is_some() && ("20120101"..="20130301").contains(&date),
            "{date}"
        );
    }
}

#[test]
fn the_card_omits_a_long_list_of_numbers_that_was_read_from_the_rows() {
    let values: Vec<u32> = (0..200).map(|step| 3 * step).collect();
    let stated = column("x", &format!("number = {{ min = 0, max = 600, values = {values:?} }}"));
    let listed =
        |column: &ColumnInfo| card::describe_column(column).unwrap().number.unwrap().values.len();
    assert_eq!(listed(&stated), 200);
    assert_eq!(listed(&ColumnInfo { is_proposed: true, ..stated }), 0);
}

#[test]
fn the_folder_keeps_the_declared_sizes_whatever_the_number_of_rows() {
    let out = tempfile::tempdir().unwrap();
    let request = SynthesizeArgs { from_cards: true, rows: Some(10), ..args(out.path()) };
    request.answer_without_rounds(&schema()).unwrap();
    let agencies = ["north".to_owned(), "south".to_owned()];
    let sizes = |table: &str, agencies: &[String]| {
        read_declared_sizes(out.path(), table, agencies).unwrap()
    };
    assert_eq!(sizes("visits", &agencies), Some(schema().agencies));
    assert_eq!((sizes("visits", &agencies[..1]), sizes("other", &agencies)), (None, None));
}

#[test]
fn a_measurement_without_cards_still_gives_the_order_of_the_levels() {
    let out = tempfile::tempdir().unwrap();
    let sex = column("sex", "category = { values = ['male', 'female'] }");
    let mut saved = serde_json::to_value(Measurement::from_cards(&schema(), &[&sex])).unwrap();
    saved["format"] = 1.into();
    saved["columns"][0].as_object_mut().unwrap().remove("card").unwrap();
    let path = out.path().join("old.json");
    fs::write(&path, saved.to_string()).unwrap();
    SynthesizeArgs { from_measurement: Some(path), ..args(out.path()) }
        .answer_without_data()
        .unwrap();
    let card =
        Codebook::from_toml(&fs::read_to_string(out.path().join("visits.card.toml")).unwrap())
            .unwrap();
    assert_eq!(card.columns["sex"], sex.card);
}

#[test]
fn row_count_and_seed_do_not_change_the_analysis() {
    let out = tempfile::tempdir().unwrap();
    let args_with_columns = |columns: &[&str]| SynthesizeArgs {
        columns: columns.iter().map(|name| (*name).to_owned()).collect(),
        ..args(out.path())
    };
    let other =
        SynthesizeArgs { rows: Some(50), row_seed: Some(3), ..args_with_columns(&["age", "ward"]) };
    assert_eq!(
        args_with_columns(&["ward", "age"]).compile(&schema()).unwrap(),
        other.compile(&schema()).unwrap()
    );
    assert!(
        args_with_columns(&["agee"]).compile(&schema()).unwrap_err().to_string().contains("agee")
    );
    // One row is too few for two agencies.
    assert!(SynthesizeArgs { rows: Some(1), ..other }.compile(&schema()).is_err());
}

#[test]
fn only_unchanged_output_of_an_earlier_run_is_replaced_without_force() {
    let out = tempfile::tempdir().unwrap();
    let out = out.path();
    from_cards(out, &schema()).unwrap();
    let mut schema_with_one_agency = schema();
    schema_with_one_agency.agencies.pop();
    from_cards(out, &schema_with_one_agency).unwrap();
    assert!(!out.join("south").exists());

    let file = out.join("north/visits.csv");
    fs::write(&file, "real").unwrap();
    assert!(from_cards(out, &schema()).unwrap_err().to_string().contains("--replace"));
    // The changed file also makes a run on real records fail, before any privacy budget is spent.
    assert!(args(out).compile(&schema()).is_err());
    assert_eq!(fs::read_to_string(&file).unwrap(), "real");
    let forced = SynthesizeArgs { from_cards: true, replace: true, ..args(out) };
    forced.answer_without_rounds(&schema()).unwrap();
    assert_eq!(read_rows(out, "north").len() + read_rows(out, "south").len(), 400);
    fs::write(out.join("north/visits.parquet"), "real").unwrap();
    assert!(forced.answer_without_rounds(&schema()).is_err());
}

#[test]
fn names_and_symlinks_cannot_lead_out_of_the_output_folder() {
    let parent = tempfile::tempdir().unwrap();
    let out = parent.path().join("out");
    for name in ["..", "../x", "a\\b", "", "."] {
        assert!(
            from_cards(&out, &Schema { agencies: vec![(name.to_owned(), 5)], ..schema() }).is_err(),
            "{name}"
        );
        assert!(
            from_cards(&out, &Schema { dataset: name.to_owned(), ..schema() }).is_err(),
            "{name}"
        );
    }
    assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 0);
    #[cfg(unix)]
    {
        fs::create_dir(&out).unwrap();
        std::os::unix::fs::symlink(parent.path(), out.join("north")).unwrap();
        assert!(from_cards(&out, &schema()).unwrap_err().to_string().contains("link"));
    }
}
