//! Contrasts, joint tests and curves against R's values, and their refusals. The fits are made from formulas.

use clap::{Args, Command, FromArgMatches};
use serde_json::json;
use tributary_analysis_rounds::{PublishedSum, Sensitivity, Table, sum_units};

use super::*;
use crate::descriptive::testing::{Random, parse, run, schema};
use crate::{RegressArgs, Report, Request};

/// Fits a logistic model without noise to 600 rows that R can compute too.
fn fit(formula: &str) -> Result<Report> {
    let request: RegressArgs = parse(&[formula, "--family", "logistic"])?;
    let mut outcome = run(&request, &[], 0.0, &mut Random(0))?;
    let mut table = Table::new(0, 5);
    for index in 0..600_u32 {
        let (time, arm) = (f64::from(index * 37 % 101) * 0.35 + 1.0, f64::from(index % 2));
        let log_odds = (time - 18.0).powi(2) / 150.0 - 1.0 + arm * time / 40.0;
        let event = f64::from(index * 53 % 97) / 97.0 < 1.0 / (1.0 + (-log_odds).exp());
        table.push_unit(&[time, f64::from(event), arm, f64::from(index % 3), 1.0]);
    }
    let method = outcome.analysis.method();
    let (shape, mut sums) = (method.shape(&outcome.context)?, Vec::new());
    for _ in 0..shape.rounds {
        let program = method.round(&outcome.context, &sums);
        let values = sum_units(&*program, &table, shape.length, Sensitivity::Unbounded);
        sums.push(PublishedSum { values, noise: 0.0 });
    }
    outcome.sums = sums;
    outcome.report()
}

fn stored(formula: &str) -> Value {
    Value::Object(fit(formula).unwrap().json)
}

fn contrast(fit: &Value, options: &[&str]) -> Result<Report> {
    let words = ["contrast", "fit.json"].iter().chain(options);
    let matches =
        ContrastArgs::augment_args(Command::new("contrast")).try_get_matches_from(words)?;
    ContrastArgs::from_arg_matches(&matches)?.report(&StoredFit::from_json(fit)?)
}

fn refusal(fit: &Value, options: &[&str]) -> String {
    format!("{:#}", contrast(fit, options).unwrap_err())
}

#[track_caller]
fn assert_near(found: &Value, expected: f64) {
    assert!((found.as_f64().unwrap() / expected - 1.0).abs() < 1e-4, "{found} is not {expected}");
}

#[test]
fn contrasts_and_tests_are_those_of_r_in_both_bases() {
    // glm(event ~ ns(time, knots = c(12, 22), Boundary.knots = c(4, 33)) * arm + stage, binomial), with sandwich().
    for spline in
        ["ns(time, knots=c(22, 12), Boundary.knots=c(4, 33))", "rcs(time, c(4, 12, 22, 33))"]
    {
        let fit = stored(&format!("event ~ {spline} * arm + stage"));
        let texts = ["time=35 vs time=18", "stage=III vs stage=II", "stage=III - `stage=II`"];
        let rows =
            contrast(&fit, &[&texts[..], &["--at", "arm=b", "--joint"]].concat()).unwrap().json;
        for (row, [estimate, std_error]) in
            [[2.073960, 0.503176], [0.019439, 0.209912], [0.019439, 0.209912]]
                .into_iter()
                .enumerate()
        {
            assert_near(&rows["contrasts"][row]["estimate"], estimate);
            assert_near(&rows["contrasts"][row]["std_error"], std_error);
        }
        // The third contrast repeats the second.
        assert_eq!(rows["tests"][0]["degrees_of_freedom"], 2);

        let tests = contrast(&fit, &[]).unwrap().json["tests"].take();
        let expected = [
            ("time", 6, 44.118881),
            ("nonlinear(time)", 4, 39.397939),
            ("arm", 4, 12.539055),
            ("stage", 2, 0.008628),
            ("time:arm", 3, 3.287670),
        ];
        assert_eq!(tests.as_array().unwrap().len(), expected.len());
        for (index, (name, degrees, statistic)) in expected.into_iter().enumerate() {
            let named = contrast(&fit, &["--test", name]).unwrap().json["tests"][0].take();
            assert_eq!((&named["degrees_of_freedom"], &named), (&json!(degrees), &tests[index]));
            assert_near(&named["statistic"], statistic);
        }
        assert_near(&fit["splines"][0]["test"]["statistic"], 44.118881);
        assert_eq!(fit["splines"][0]["curve"]["at"], json!({"arm": "a"}));

        let options = ["--curve", "time", "--reference", "18", "--to", "35", "--at", "arm=b"];
        let curve = contrast(&fit, &options).unwrap().json["curve"].take();
        let last = curve["points"].as_array().unwrap().last().unwrap();
        assert_eq!(last["ratio_high"], rows["contrasts"][0]["ratio_high"]);
    }
}

#[test]
fn the_printed_call_refits_the_same_model() {
    let report = fit("event ~ ns(log(time), df=3) + arm").unwrap();
    let call = report.json["splines"][0]["call"].as_str().unwrap();
    let again = stored(&format!("event ~ {call} + arm"));
    assert_eq!(again["model"], report.json["model"]);
    assert_near(
        &again["terms"][2]["estimate"],
        report.json["terms"][2]["estimate"].as_f64().unwrap(),
    );
    // The curve runs along the column, not along its logarithm.
    assert!((17.5..19.5).contains(&again["splines"][0]["curve"]["reference"].as_f64().unwrap()));
    let svg = report.figure.unwrap().svg;
    assert!(
        svg.contains(">arm=b<")
            && svg.contains("The odds ratio by time")
            && !svg.contains("(time))1")
    );
}

#[test]
fn whatever_depends_on_a_withheld_term_is_withheld() {
    let mut fit = stored("event ~ rcs(time, 3) + stage");
    fit["terms"][2]["estimate"] = Value::Null;
    fit["terms"][3]["bias"] = json!("outliers");
    let options = [
        "time=30 vs time=20",
        "stage=II",
        "stage=III",
        "--test",
        "time + stage",
        "--curve",
        "time",
    ];
    let Report { json, warnings, .. } = contrast(&fit, &options).unwrap();
    for result in [&json["contrasts"][0], &json["tests"][0], &json["curve"]] {
        assert_eq!(result["withheld"], "it depends on withheld terms: rcs(time)2");
        assert!(result["estimate"].is_null() && result["p_value"].is_null());
    }
    assert_eq!(json["curve"]["points"], json!([]));
    assert_eq!(json["contrasts"][2]["std_error"], fit["terms"][4]["std_error"]);
    assert_eq!(warnings.len(), 4);
    assert_eq!(warnings[1], "stage=II depends on terms that may be biased.");
}

#[test]
fn a_contrast_that_the_model_cannot_give_is_refused() {
    let fit = stored("event ~ log(time) * arm + C(stage, levels=c('I', 'II'))");
    for (options, expected) in [
        (&["time=30 vs time=20"][..], "depends on arm"),
        (&["time=50 vs time=20"], "outside the bounds of time, which are 0 to 40"),
        (&["time=0 vs time=20", "--at", "arm=a"], "no value at time=0"),
        (&["stage=III vs stage=I"], "no value at stage=III"),
        (&["stage=IV vs stage=I"], "has no level \"IV\""),
        (&["stage=II, arm=a vs stage=I"], "arm has a value on only one side"),
        (&["stage=I vs stage=I"], "it is 0"),
        (&["event=1 vs event=0"], "its columns are: time, arm, stage"),
        (&["arm=b +"], "expected a term"),
        (&["--test", "weight"], "is not a column"),
        (&["--test", "nonlinear(time)"], "no spline of time"),
        (&["--curve", "stage"], "categorical"),
        (&["--curve", "time"], "needs a reference value"),
        (&["arm=b", "--test", "arm", "--format", "csv"], "CSV holds one table"),
    ] {
        let message = refusal(&fit, options);
        assert!(message.contains(expected), "{options:?}: {message}");
    }
}

#[test]
fn an_older_fit_gives_combinations_of_terms_and_a_damaged_one_is_refused() {
    let fit = stored("event ~ time + arm");
    let changed = |key: &str, value: Value| {
        let mut fit = fit.clone();
        fit[key] = value;
        fit
    };
    let older = changed("model", Value::Null);
    let tenfold = contrast(&older, &["--", "-10*time"]);
    assert_near(
        &tenfold.unwrap().json["contrasts"][0]["estimate"],
        -10.0 * fit["terms"][1]["estimate"].as_f64().unwrap(),
    );
    assert_eq!(
        contrast(&older, &["--test", "time + arm=b"]).unwrap().json["tests"][0]["degrees_of_freedom"],
        2
    );
    assert!(refusal(&older, &["time=2 vs time=1"]).contains("release 0.4.0"));
    let other_model = stored("event ~ stage + arm")["model"].take();
    for damaged in [
        changed("covariance", json!([[1.0]])),
        changed("columns", json!([])),
        changed("model", other_model),
    ] {
        assert!(refusal(&damaged, &[]).contains("the fit is damaged"));
    }
}

#[test]
fn a_malformed_spline_is_refused_before_it_runs() {
    for (terms, expected) in [
        (
            "ns(time, knots=c(10, 45))",
            "ns(time): the knot 45 is outside the bounds, which are 0 to 40",
        ),
        ("rcs(time, c(-1, 10, 20))", "the knot -1 is outside the bounds"),
        ("rcs(time, c(10, 20))", "3 to 12 knots"),
        ("rcs(time, 2.5)", "a whole number from 3 to 12"),
        ("ns(time, df=4, knots=10)", "give either df or knots"),
        ("ns(time, intercept=1)", "takes df, knots and Boundary.knots"),
        ("ns(stage, 2)", "needs a numeric column"),
        ("ns(time > 3, 2)", "has only 2 values"),
        ("time + ns(time, 3)", "already contains a straight line"),
        ("ns(time, 3) + ns(time, 2):arm", "use the same spline everywhere"),
        ("log(ns(time, 3))", "unknown function ns"),
    ] {
        let request: RegressArgs = parse(&[&format!("event ~ {terms}")]).unwrap();
        let message = request.compile(&schema(false)).unwrap_err().to_string();
        assert!(message.contains(expected), "{terms}: {message}");
    }
}
