//! `regress --by` from its options to the report. A `Row` holds `time`, `event`, `arm`, `stage` and `weight`.

use tributary_analysis_rounds::linear_algebra::Matrix;

use super::heterogeneity::{Estimates, Test};
use crate::descriptive::testing::{Row, assert_close, parse, schema};
use crate::expression::text::split;
use crate::regression::tests::run;
use crate::{RegressArgs, Request};

/// Returns 100 rows in each arm of stages I and II. In arm a 30 have the event, and in arm b 60 and 30.
fn two_stages() -> Vec<Row> {
    let row = |index: u32| {
        let (arm, stage) = (index / 100 % 2, index / 200);
        let events = if (arm, stage) == (1, 0) { 60 } else { 30 };
        [
            f64::from(index % 7),
            f64::from(index % 100 < events),
            f64::from(arm),
            f64::from(stage),
            1.0,
        ]
    };
    (0..400).map(row).collect()
}

#[test]
fn two_by_two_tables_give_woolfs_test_of_homogeneity() {
    let report =
        run(&["event ~ arm", "--family=logistic", "--by=Stage"], &two_stages(), 0.0).unwrap();
    let (groups, test) = (&report.json["groups"], &report.json["heterogeneity"][1]);
    assert_close(&groups[0]["terms"][1]["ratio"], 3.5);
    assert_close(&groups[1]["terms"][1]["ratio"], 1.0);
    let variance = 3.0 * (1.0 / 30.0 + 1.0 / 70.0) + 1.0 / 60.0 + 1.0 / 40.0;
    assert_close(&test["statistic"], 3.5_f64.ln().powi(2) / variance);
    assert_eq!((&test["term"], &test["degrees_of_freedom"]), (&"arm=b".into(), &1.into()));
    // No row has stage III.
    assert!(groups[2]["error"].is_string() && groups[0]["error"].is_null(), "{groups}");
    assert!(
        report.warnings[0].starts_with("Subgroup stage=III: There is no fit"),
        "{:?}",
        report.warnings
    );
    assert_eq!([&report.csv[0][..2], &report.csv[4][..2]], [["group", "term"], ["II", "arm=b"]]);
    assert!(report.sections[0].to_string().contains("1.95 to 6.29"), "{}", report.sections[0]);
    let plot = report.figure.unwrap().description;
    assert!(
        plot.contains("stage=I: 3.50 (1.95 to 6.29)") && plot.contains("stage=III: no fit"),
        "{plot}"
    );
}

#[test]
fn with_noise_an_empty_group_is_withheld_and_left_out_of_the_test() {
    let options = ["event ~ time + arm", "--family=logistic", "--by=stage", "--term=arm=b"];
    let report = run(&options, &two_stages().repeat(10), 1.0).unwrap();
    assert_eq!(report.json["term"], "arm=b");
    assert!(report.json["groups"][2]["terms"][2]["withheld"].is_string());
    let test = &report.json["heterogeneity"][2];
    assert!(test["groups"] == 2 && test["p_value"].as_f64().unwrap() < 0.001, "{test}");
}

#[test]
fn a_variable_with_several_coefficients_is_also_tested_jointly() {
    let mut rows = two_stages();
    rows.iter_mut().step_by(3).for_each(|row| row[3] = 2.0);
    let report = run(&["event ~ stage", "--by=time > 2, arm"], &rows, 0.0).unwrap();
    assert_eq!(report.json["groups"][1]["label"], "I(time > 2)=false, arm=b");
    let test = &report.json["heterogeneity"][3];
    assert_eq!((&test["term"], &test["degrees_of_freedom"]), (&"stage".into(), &6.into()));
}

#[test]
fn the_joint_statistic_allows_for_correlation_and_for_shared_persons() {
    let group = |values: [f64; 2]| Estimates {
        values: values.into(),
        covariance: Matrix::from_fn(2, |a, b| if a == b { 1.0 } else { 0.5 }),
        overlap: 2.0,
    };
    // The difference (3, 0) has the covariance ((2, 1), (1, 2)), which gives 6 without the overlap.
    let test = Test::new(String::new(), &[group([4.0, 1.0]), group([1.0, 1.0])]);
    assert!((test.statistic.unwrap() - 3.0).abs() < 1e-12, "{test:?}");
    assert!((test.p_value_if_independent.unwrap() - (-3.0_f64).exp()).abs() < 1e-12, "{test:?}");
    assert_eq!(Test::new(String::new(), &[group([4.0, 1.0])]).p_value, None);
}

#[test]
fn mistakes_are_found_before_any_round() {
    let error = |options: &[&str]| {
        let compiled = parse::<RegressArgs>(options).and_then(|request| {
            request.columns()?;
            request.compile(&schema(false))
        });
        format!("{:#}", compiled.unwrap_err())
    };
    for (options, expected) in [
        (&["event ~ arm", "--by=arm"][..], "constant in each of them"),
        (&["event ~ I(time > 2)", "--by=time > 2"], "constant in each of them"),
        (&["event ~ arm", "--by=stge"], "did you mean stage?"),
        (&["event ~ arm", "--by=time"], "too many values"),
        (&["event ~ arm", "--by=stage,stage"], "twice"),
        (&["event ~ arm", "--by=stage,"], "name is missing"),
        (&["event ~ arm", "--by=stage", "--term=arm"], "its terms are: (Intercept), arm=b"),
        (&["event ~ arm", "--term=arm=b"], "--by"),
    ] {
        let error = error(options);
        assert!(error.contains(expected), "{options:?}: {error}");
    }
}

#[test]
fn a_dot_leaves_out_the_grouping_column() {
    let report = run(&["event ~ . - weight", "--by=stage"], &two_stages(), 0.0).unwrap();
    assert_eq!(report.json["formula"], "event ~ time + arm");
}

#[test]
fn a_list_is_split_outside_parentheses_and_quotes() {
    assert_eq!(split("a, cut(b, c(1, 2)),`c,d`", ","), ["a", "cut(b, c(1, 2))", "`c,d`"]);
}
