//! Tests of encoding model inputs, computing column statistics and grouping rows by person, on small tables.

use tributary_job::Normalisation;

use super::*;
use proptest::prelude::*;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, Transform};

fn spec() -> DataSpec {
    let numeric = |column: &str| FeatureSpec::numeric(column, -10.0, 10.0, Transform::Identity);
    DataSpec::new(
        LabelSpec::binary("y", "1", "0"),
        vec![
            numeric("a"),
            FeatureSpec::Category {
                column: "c".into(),
                values: vec!["r".into(), "g".into(), "b".into()],
            },
            numeric("b"),
        ],
    )
}

fn dataset(text: &str) -> Dataset {
    Dataset::read_csv(text.as_bytes(), &spec()).unwrap()
}

#[test]
fn inputs_follow_the_specification_in_order() {
    let data = dataset("a,b,c,y\n10,,g,1\n-10,5,violet,0\n0,0,,1\n");
    let norm = Normalisation { mean: vec![0.5, 0.25], inverse_sd: vec![2.0, 100.0] };
    let mut out = vec![9.0; 3];
    data.features(&[0, 1, 2], &norm, &mut out);
    // Each record has five inputs: `a`, the one-hot encoding of `c`, and `b`. A number is scaled from its bounds to
    // [-1, 1], standardised, and clamped to [-6, 6].
    assert_eq!(out[..5], [1.0, 0.0, 1.0, 0.0, 0.0], "a missing value is imputed with the mean");
    assert_eq!(
        out[5..10],
        [-3.0, 0.0, 0.0, 0.0, 6.0],
        "inputs are clamped, and an unlisted category is encoded as zeros"
    );
    assert_eq!(out[10..], [-1.0, 0.0, 0.0, 0.0, -6.0]);
    assert_eq!(data.labels(&[0, 1, 2, 0]), [1.0, 0.0, 1.0, 1.0]);
    assert_eq!((data.len(), data.input_width(), data.numeric_count()), (3, 5, 2));
    assert_eq!(data.clamped(), [0, 0, 0], "a value equal to a bound does not count as clamped");
    assert_eq!(dataset("a,b,c,y\n10.1,,g,1\n-99,5,r,0\n").clamped(), [2, 0, 0]);
}

#[test]
fn statistics_count_only_present_cells() {
    let data = dataset("a,b,c,y\n10,,g,1\n-5,5,b,0\n");
    // For `a` and then `b`, the result holds the count, sum and sum of squares of the values scaled to [-1, 1].
    assert_eq!(data.statistics_contribution(&[0, 1]), [2.0, 0.5, 1.25, 1.0, 0.5, 0.25]);
    assert_eq!(data.statistics_contribution(&[0]), [1.0, 1.0, 1.0, 0.0, 0.0, 0.0]);
    assert_eq!(data.statistics_contribution(&[]), [0.0; 6]);
}

#[test]
fn missing_cells_become_zero_inputs_in_every_record() {
    let mut text = String::from("a,b,c,y\n");
    let is_missing = |row: u32, column: u32| (row * 7 + column * 3) % 5 < 2;
    for row in 0..200 {
        let cell = |column| if is_missing(row, column) { "" } else { "4" };
        text += &format!("{},{},r,1\n", cell(0), cell(1));
    }
    let data = dataset(&text);
    let norm = Normalisation { mean: vec![0.0; 2], inverse_sd: vec![1.0; 2] };
    let mut out = Vec::new();
    for row in 0..200 {
        data.features(&[row], &norm, &mut out);
        for (column, input) in [(0, 0), (1, 4)] {
            let expected = if is_missing(row, column) { 0.0 } else { 0.4 };
            assert_eq!(out[input], expected, "record {row}, column {column}");
        }
    }
}

#[test]
fn file_and_in_memory_csv_give_the_same_values_and_debug_shows_no_record() {
    let text = "a,b,c,y\n1,2,r,1\n";
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("table.csv");
    std::fs::write(&path, text).unwrap();
    let from_file = Dataset::load_csv(&path, &spec(), &crate::Assets::none()).unwrap();
    let direct = dataset(text);
    assert_eq!(from_file.numerics, direct.numerics);
    assert_eq!(format!("{direct:?}"), "Dataset { features: 3, input_width: 5, .. }");
}

proptest! {
    #[test]
    fn one_record_stays_within_the_statistics_clip(cells in
        proptest::collection::vec((any::<Option<f64>>(), any::<Option<f64>>()), 1..20)) {
        let show = |c: &Option<f64>| match c {
            Some(v) if v.is_finite() => v.to_string(),
            _ => String::new(),
        };
        let mut text = String::from("a,b,c,y\n");
        for (a, b) in &cells {
            text += &format!("{},{},r,0\n", show(a), show(b));
        }
        let data = dataset(&text);
        let identity = Normalisation::identity(2);
        let mut inputs = Vec::new();
        for row in 0..data.len() as u32 {
            let squared: f64 =
                data.statistics_contribution(&[row]).iter().map(|v| v * v).sum();
            // The clip norm is `sqrt(3 F)`, with `F = 2` numeric features.
            prop_assert!(squared.sqrt() <= 6f64.sqrt());
            data.features(&[row], &identity, &mut inputs);
            prop_assert!(inputs.iter().all(|v| v.is_finite() && v.abs() <= 1.0));
        }
    }
}

fn persons_spec(max_records: u32) -> DataSpec {
    let spec = spec();
    DataSpec {
        person_column: Some("who".into()),
        max_records_per_person: Some(max_records),
        ..DataSpec::new(spec.label, spec.features)
    }
}

#[test]
fn unsupervised_table_needs_no_label_column() {
    let spec = DataSpec { label: LabelSpec::next_token(), ..persons_spec(2) };
    let text = "who,a,b,c\neve,10,,g\nbob,-10,5,r\neve,1,1,b\neve,2,2,r\n";
    let data = Dataset::read_csv(text.as_bytes(), &spec).unwrap();
    assert_eq!((data.len(), data.input_width(), data.numeric_count()), (3, 5, 2));
    assert!(!data.has_labels() && !data.is_language_model() && data.texts().is_none());
    assert_eq!(
        (data.persons().unwrap().rows_of(0), data.labels(&[0, 2])),
        (&[0, 2][..], vec![0.0; 2])
    );
    let (tolerant_data, skipped) = Dataset::read_tolerant(text.as_bytes(), &spec).unwrap();
    assert_eq!((tolerant_data.len(), skipped.unknown_labels, skipped.over_person_limit), (3, 0, 1));
    assert!(dataset("a,b,c,y\n10,,g,1\n").has_labels());
}

#[test]
fn a_persons_rows_are_grouped_and_clipped_together_in_the_statistics() {
    let text = "a,b,c,y,who\n10,,g,1,eve\n-10,5,r,0,bob\n10,,b,1,eve\n10,,r,1,eve\n5,5,r,0,zoe\n";
    let data = Dataset::read_csv(text.as_bytes(), &persons_spec(2)).unwrap();
    let persons = data.persons().unwrap();
    assert_eq!((data.len(), persons.len()), (4, 3), "eve's third row is left out");
    assert_eq!(persons.rows_of(0), [0, 2]);
    assert_eq!(data.labels(persons.rows_of(0)), [1.0, 1.0]);
    assert!(!format!("{data:?}").contains("eve"));
    // With a clip norm that never applies, the result is the plain sum.
    let all = data.sum_moments(&[0, 1, 2], true, 1e6).into_values();
    assert_eq!(all, data.statistics_contribution(&[0, 1, 2, 3]));
    // Each of eve's two records adds (count, value, squared value) = (1, 1, 1) for column `a`. Their sum is clipped to
    // norm 1.
    let eve = data.sum_moments(&[0], true, 1.0).into_values();
    let inverse_sqrt_3 = 1.0 / 3f64.sqrt();
    for (found, expected) in
        eve.iter().zip([inverse_sqrt_3, inverse_sqrt_3, inverse_sqrt_3, 0.0, 0.0, 0.0])
    {
        assert!((found - expected).abs() < 1e-8, "{eve:?}");
    }
    assert!(eve.iter().map(|v| v * v).sum::<f64>() <= 1.0);
    assert_eq!(data.sum_moments(&[0], true, f64::NAN).values(), [0.0; 6]);
    let without_persons = dataset("a,b,c,y\n10,,g,1\n");
    assert!(without_persons.persons().is_none());
    assert_eq!(without_persons.sum_moments(&[], true, 1.0).into_values(), [0.0; 6]);
}
