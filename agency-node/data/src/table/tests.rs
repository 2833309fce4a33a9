//! Tests which tables strict reading accepts and rejects, and checks that no error includes a cell's value.

use tributary_job::spec::{FeatureSpec, LabelSpec, Transform};

use super::*;
use crate::source::{CsvDialect, CsvTable};

fn read(text: &[u8], spec: &DataSpec, mut row: impl FnMut(&TypedRow)) -> Result<(), DataError> {
    let mut table = CsvTable::with_dialect(text, CsvDialect::default(), None)?;
    let keep = |cells: &TypedRow| {
        row(cells);
        true
    };
    read_table(&mut table, spec, (ReadMode::Strict, 1000), &mut Default::default(), keep).map(drop)
}

fn spec() -> DataSpec {
    DataSpec::new(
        LabelSpec::binary("income", ">50K", "<=50K"),
        vec![
            FeatureSpec::numeric("age", 0.0, 100.0, Transform::Identity),
            FeatureSpec::Category {
                column: "work".into(),
                values: vec!["Private".into(), " State".into()],
            },
            FeatureSpec::numeric("gain", 0.0, (3.0f64).exp_m1(), Transform::Log1p),
        ],
    )
}

fn rows(text: &str) -> Result<Vec<TypedRow>, DataError> {
    let mut out = Vec::new();
    read(text.as_bytes(), &spec(), |cells| out.push(cells.clone()))?;
    Ok(out)
}

#[test]
fn cells_are_trimmed_scaled_and_indexed_in_any_column_order() {
    let text = "\u{feff}work, gain,income ,age,unused\nPrivate,0, >50K, 50,\u{e9}\n\
                State,6.38905609893065,<=50K,120,\n?,,<=50K,,x\n";
    let rows = rows(text).unwrap();
    assert_eq!(rows[0].numerics, [Some(0.0), Some(-1.0)]);
    assert_eq!((rows[0].label, &rows[0].categories[..]), (1, &[Some(0)][..]));
    assert_eq!(rows[1].numerics[0], Some(1.0), "an age of 120 must be clamped to the upper bound");
    // The gain is e^2 - 1, so its `log1p` is 2, which is then scaled from `[0, 3]` to `[-1, 1]`.
    assert!((rows[1].numerics[1].unwrap() - (2.0 * 2.0 / 3.0 - 1.0)).abs() < 1e-6);
    assert_eq!(rows[1].categories, [Some(1)]);
    assert_eq!(rows[2].numerics, [None, None]);
    assert_eq!((rows[2].label, &rows[2].categories[..]), (0, &[None][..]));
}

#[test]
fn each_table_defect_gives_a_specific_error() {
    let header = "age,work,gain,income\n";
    let error = |text: &str| rows(text).unwrap_err();
    assert!(matches!(error(""), DataError::Empty));
    assert!(matches!(error("\n\n"), DataError::Empty));
    assert!(matches!(error(header), DataError::Empty));
    let missing = error("Ages,work,gain,income\n1,Private,0,>50K\n");
    assert!(
        missing.to_string().ends_with("no column \"age\"; did you mean \"Ages\"?"),
        "{missing}"
    );
    let duplicate_column = error("age,age,work,gain,income\n1,1,Private,0,>50K\n");
    assert!(matches!(duplicate_column, DataError::AmbiguousColumn { .. }));
    let ragged = error(&format!("{header}1,Private,0,>50K\n1,Private,0\n"));
    assert!(matches!(ragged, DataError::Ragged { line: 3, expected: 4, found: 3 }), "{ragged}");
    let label = error(&format!("{header}1,Private,0,50K\n"));
    assert!(matches!(label, DataError::Label { line: 2, .. }));
    let empty_label = error(&format!("{header}1,Private,0,\n"));
    assert!(matches!(empty_label, DataError::Label { line: 2, .. }));
    for cell in ["#DIV/0!", "inf", "-inf", "1e999", "12 years", "?"] {
        let bad = error(&format!("{header}\n1,Private,0,>50K\n{cell},Private,0,>50K\n"));
        assert!(matches!(bad, DataError::Number { line: 4, .. }), "{bad}");
        assert!(!bad.to_string().contains(cell), "errors must never include a cell's value");
    }
}

#[test]
fn invalid_utf8_is_refused_only_in_columns_that_the_job_uses() {
    let mut seen = 0;
    let text = b"age,work,gain,income,note\n1,Private,0,>50K,\xff\n";
    read(&text[..], &spec(), |_| seen += 1).unwrap();
    assert_eq!(seen, 1);
    let text = b"age,work,gain,income\n\xff,Private,0,>50K\n";
    let error = read(&text[..], &spec(), |_| ()).unwrap_err();
    assert!(matches!(error, DataError::Unreadable { line: 2, .. }), "{error}");
}

#[test]
fn bounds_with_zero_or_infinite_range_are_rejected() {
    let mut spec = spec();
    // In the first pair, `min` and `max` are equal after `log1p`. In the second pair, `max - min` overflows.
    for (min, max) in [(1e16, 1e16 + 2.0), (-f64::MAX, f64::MAX)] {
        let transform = if min > 0.0 { Transform::Log1p } else { Transform::Identity };
        spec.features[0] = FeatureSpec::numeric("age", min, max, transform);
        let text = "age,work,gain,income\n1,Private,0,>50K\n";
        let error = read(text.as_bytes(), &spec, |_| ()).unwrap_err();
        assert!(matches!(error, DataError::Bounds { .. }));
    }
}

#[test]
fn missing_file_error_includes_the_path() {
    let path = Path::new("no-such-table.csv");
    let error = open(path).unwrap_err();
    assert!(error.to_string().starts_with("no-such-table.csv: "));
}

#[test]
fn blocks_and_unit_numerics_are_scaled_by_their_bounds_in_the_order_of_the_features() {
    let mut spec = spec();
    spec.label = LabelSpec::classes("digit", ["a", "b", " c "]);
    spec.features = vec![
        FeatureSpec::Block { prefix: "p".into(), count: 3, min: 0.0, max: 255.0 },
        FeatureSpec::numeric("age", 0.0, 100.0, Transform::Identity),
        FeatureSpec::Numeric {
            column: "dose".into(),
            min: 0.0,
            max: 8.0,
            transform: Transform::Identity,
            scaling: tributary_job::spec::Scaling::Unit,
        },
    ];
    let text = "p2,digit,age,p0,dose,p1\n255,c,50,51,6,0\n999,a,,-3,,\n0,b,1,0.5e2,0,x\n";
    let mut rows = Vec::new();
    let error = read(text.as_bytes(), &spec, |cells| rows.push(cells.clone())).unwrap_err();
    assert!(matches!(&error, DataError::Number { line: 4, column } if column == "p1"), "{error}");
    assert_eq!((rows[0].label, rows[1].label), (2, 0));
    // `plain` holds p0, p1 and p2 scaled to `[0, 1]`, followed by the dose scaled to `[-1, 1]`.
    assert_eq!(rows[0].plain, [0.2, 0.0, 1.0, 0.5]);
    assert_eq!(
        rows[1].plain,
        [0.0, 0.0, 1.0, 0.0],
        "out-of-bounds values are clamped, and missing ones become 0"
    );
    assert_eq!(rows[0].numerics, [Some(0.0)]);
    let text = "p2,digit,age,p0,dose,p1\n255,d,50,51,6,0\n";
    let error = read(text.as_bytes(), &spec, |_| ()).unwrap_err();
    assert_eq!(error.to_string(), "line 2: column \"digit\" is none of the 3 classes");
}

#[test]
fn a_row_without_a_person_is_refused() {
    let mut spec = spec();
    spec.person_column = Some("who".into());
    let header = "age,work,gain,income,who\n";
    let text = format!("{header}1,Private,0,>50K, p 1 \n1,Private,0,>50K,\n");
    let mut persons = Vec::new();
    let error = read(text.as_bytes(), &spec, |c| persons.push(c.person.clone())).unwrap_err();
    assert!(matches!(error, DataError::Person { line: 3, .. }), "{error}");
    assert_eq!(persons, [b"p 1".to_vec()]);
    let missing = read(&b"age,work,gain,income\n1,Private,0,>50K\n"[..], &spec, |_| ());
    assert!(matches!(missing, Err(DataError::MissingColumn { .. })));
}

#[test]
fn vectors_are_scaled_and_rows_without_a_usable_one_are_counted() {
    use tributary_job::account::Omission::{Invalid, Missing};

    let spec = |length| {
        let vector = FeatureSpec::Vector { column: "v".into(), length, norm: 10.0 };
        let block = FeatureSpec::Block { prefix: "p".into(), count: 1, min: 0.0, max: 2.0 };
        DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![vector, block])
    };
    let text =
        "y,v,p0\n1,\"[3,4]\",1\n0,,1\n0,\"[1,2,3]\",1\n1,\"[1,null]\",1\n0,\"[0,-0.01]\",2\n";
    let strict = crate::Dataset::read_csv(text.as_bytes(), &spec(2)).unwrap();
    let (tolerant, skipped) = crate::Dataset::read_tolerant(text.as_bytes(), &spec(2)).unwrap();
    assert_eq!((skipped.missing_vectors, skipped.invalid_vectors), (1, 2));
    for data in [strict, tolerant] {
        let mut inputs = Vec::new();
        let unscaled = tributary_job::Normalisation { mean: Vec::new(), inverse_sd: Vec::new() };
        data.features(&[0, 1], &unscaled, &mut inputs);
        assert_eq!(inputs, [6.0, 8.0, 0.5, 0.0, -10.0, 1.0]);
        let account = data.row_account(&spec(2), true);
        let reasons: Vec<_> = account.left_out.iter().map(|entry| entry.reason).collect();
        assert!(reasons.len() == 2 && reasons.contains(&Missing) && reasons.contains(&Invalid));
        // The statistics round counts every row.
        assert_eq!(data.count_rows(&spec(2).counted_outcomes(true), 2).iter().sum::<f64>(), 5.0);
    }
    let error = crate::Dataset::read_csv(text.as_bytes(), &spec(5)).unwrap_err().to_string();
    assert!(error.contains("\"v\" is not a list of 5 finite numbers"), "{error}");
    assert!(crate::Dataset::read_tolerant(text.as_bytes(), &spec(5)).unwrap().0.is_empty());
}

#[test]
fn a_wrong_shape_stops_a_local_reader_and_costs_a_node_one_row() {
    let array = |column: &str, shape: &[u32]| FeatureSpec::Array {
        column: column.into(),
        shape: shape.to_vec(),
        min: -1.0,
        max: 300.0,
    };
    let features = vec![array("a", &[2, 2]), array("n", &[])];
    let spec = DataSpec { features, ..DataSpec::default() };
    let text = "a,n\n[[1 2] [nan 999]],7\n[[41 42 43] [44 45 46]],1\n,2\n[-5 inf 0.5 4],\n";
    let error = crate::Dataset::read_csv(text.as_bytes(), &spec).unwrap_err().to_string();
    assert!(
        error.contains("line 3") && error.contains("[2, 3]") && error.contains("[2, 2]"),
        "{error}"
    );
    assert!(!error.contains("41"), "{error}");
    let (data, skipped) = crate::Dataset::read_tolerant(text.as_bytes(), &spec).unwrap();
    assert_eq!((skipped.invalid_vectors, skipped.missing_vectors, skipped.bad_numbers), (1, 1, 1));
    assert_eq!((data.len(), data.clamped()), (2, &[2, 0][..]));
    let mut inputs = Vec::new();
    data.features(
        &[0, 1],
        &tributary_job::Normalisation { mean: Vec::new(), inverse_sd: Vec::new() },
        &mut inputs,
    );
    assert_eq!(format!("{inputs:?}"), "[1.0, 2.0, NaN, 300.0, 7.0, -1.0, NaN, 0.5, 4.0, NaN]");
}

#[test]
fn gaps_in_a_block_are_counted_only_by_plans_that_have_an_entry_for_them() {
    let block = FeatureSpec::Block { prefix: "t".into(), count: 2, min: 0.0, max: 1.0 };
    let spec = DataSpec { features: vec![block], ..DataSpec::default() };
    let data = crate::Dataset::read_csv("t0,t1\n1,1\n1,\n,1\n".as_bytes(), &spec).unwrap();
    let mut outcomes = vec![tributary_job::spec::RowOutcome::USED];
    assert_eq!(data.count_rows(&outcomes, 3), [3.0]);
    outcomes.extend(spec.filled_outcomes());
    assert_eq!(data.count_rows(&outcomes, 3), [1.0, 2.0]);
}
