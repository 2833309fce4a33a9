//! Tests of strata, entry times and the test of proportional hazards, from the formula's text to the report. A `Row` holds
//! `time`, `event`, `arm`, `stage` and `weight`.

use tributary_analysis_rounds::linear_algebra::Matrix;
use tributary_analysis_rounds::regression::{Counts, Fit};

use crate::Report;
use crate::descriptive::testing::{Row, schema};
use crate::regression::preflight;
use crate::regression::tests::{compile, run};

/// Returns rows of the first two stages only.
fn rows() -> Vec<Row> {
    let row = |i: u32| {
        let (arm, stage) = (f64::from(i % 2), f64::from(i / 2 % 2));
        [f64::from(2 + i * i % 7 + i % 5), f64::from(!i.is_multiple_of(3)), arm, stage, 1.0]
    };
    (0..400).map(row).collect()
}

#[test]
fn strata_and_entry_times_may_be_written_as_in_r() {
    for formula in [
        "Surv(weight, time, event) ~ arm + strata(stage)",
        "Surv(weight, time, event) ~ strata(STAGE) + arm",
        "Surv(event = event, time2 = time, time = weight) ~ . + strata(stage)",
    ] {
        let found = compile(&[formula]).unwrap().formula();
        assert!(
            found.starts_with("Surv(weight, time, ") && found.ends_with("~ arm + strata(stage)"),
            "{found}"
        );
    }
    let plain = serde_json::to_value(compile(&["Surv(time, event) ~ arm"]).unwrap()).unwrap();
    assert!(plain.get("cox").is_none(), "{plain}");
}

#[test]
fn mistakes_are_refused_before_any_round() {
    for (options, expected) in [
        (&["Surv(time, event) ~ stage + strata(stage)"][..], "constant within each stratum"),
        (&["Surv(time, event) ~ arm:strata(stage)"], "a term of its own"),
        (&["Surv(time, event) ~ arm + strata(stage, stage)"], "occurs twice"),
        (&["Surv(time, event) ~ arm + strata(C(weight, levels=c(1, 999)))"], "weight=999 is empty"),
        (&["Surv(time, event) ~ arm + strata(time > 3)"], "on both sides"),
        (&["Surv(time + 9999, time, event) ~ arm"], "no row can enter before its exit"),
        (&["Surv(time, event) ~ strata(stage)"], "no term to estimate"),
        (&["Surv(time, event) ~ arm + cluster(stage)"], "use --person"),
        (&["time ~ arm + strata(stage)"], "need a Cox model"),
        (&["time ~ arm", "--ph-test"], "need a Cox model"),
        (&["time ~ arm + (1 | stage)"], "a mixed model"),
        (&["time ~ arm", "--impute=5"], "multiple imputation"),
        (&["Surv(time, event) ~ arm", "--family=finegray"], "competing risks"),
        (&["Surv(time, stage) ~ arm"], "Competing risks are not supported"),
    ] {
        let message = compile(options).unwrap_err().to_string();
        assert!(message.contains(expected), "{options:?}: {message}");
    }
}

#[test]
fn the_report_has_events_strata_and_the_test() {
    let options = ["Surv(time, event) ~ arm + strata(stage)", "--ph-test"];
    for (noise, transform, note) in
        [(0.0, "km", "Empty strata"), (0.1, "event-rank", "the weight of small")]
    {
        let report = run(&options, &rows(), noise).unwrap();
        assert!(report.json["events"].as_u64().unwrap().abs_diff(266) <= 1, "{:?}", report.json);
        assert_eq!(report.json["strata"][2]["events"], 0);
        let is_named = |text: &String| text.starts_with(note) && text.contains("1 of 3 (stage=");
        assert!(report.notes.iter().chain(&report.limits).any(is_named), "{report:?}");
        let test = &report.json["ph_test"];
        assert_eq!(test["transform"], transform);
        assert_eq!(test["terms"][0]["term"], "arm");
        assert_eq!(test["terms"][0]["p_value"].as_f64().unwrap(), test["global"]["p_value"]);
    }
}

#[test]
fn a_test_that_had_no_rounds_left_causes_a_warning() {
    let fit = Fit {
        terms: Vec::new(),
        covariance: Matrix::diagonal(0, 0.0),
        reliability: None,
        largest_levels: Vec::new(),
        counts: Counts::default(),
        has_long_tail: false,
        has_coarse_times: false,
        splines: Vec::new(),
        strata: Vec::new(),
        ph_test: None,
    };
    let warnings = |options: &[&str]| {
        let (model, mut report) = (compile(options).unwrap(), Report::default());
        let context = preflight::context(&model, &schema(true)).unwrap();
        super::add_to_report(&mut report, &model, &fit, &context, 0.0);
        report.warnings.concat()
    };
    let formula = "Surv(time, event) ~ arm";
    assert!(warnings(&[formula, "--ph-test"]).contains("proportional hazards is missing"));
    assert_eq!(warnings(&[formula]), "");
}
