//! Tests of survival curves against reference values from the Python package lifelines, and of interval coverage by
//! simulation.

use super::*;
use crate::descriptive::testing::{Random, Row, assert_close, covers, parse, run, schema};

/// The leukaemia remission times of Freireich and others (1963). In the two lists, a minus sign marks a censored time.
/// The columns of a `Row` are `time`, `event`, `arm`, `stage` and `weight`.
fn remissions() -> Vec<Row> {
    let treated =
        [6, 6, 6, -6, 7, -9, 10, -10, -11, 13, 16, -17, -19, -20, 22, 23, -25, -32, -32, -34, -35];
    let control = [1, 1, 2, 2, 3, 4, 4, 5, 5, 8, 8, 8, 8, 11, 11, 12, 12, 15, 17, 22, 23];
    let row =
        |arm: f64| move |time: i32| [f64::from(time.abs()), f64::from(time > 0), arm, 0.0, 1.0];
    [treated.map(row(0.0)), control.map(row(1.0))].concat()
}

fn analyse(options: &[&str], rows: &[Row], noise: f64, random: &mut Random) -> Result<Report> {
    run(&parse::<SurvivalArgs>(options)?, rows, noise, random)?.report()
}

#[test]
fn curves_without_noise_equal_those_of_lifelines() {
    for grid in [&[][..], &["--every", "1"], &["--every", "0.1"]] {
        let options = [&["Surv(time, event) ~ arm"], grid].concat();
        let report = analyse(&options, &remissions(), 0.0, &mut Random(0)).unwrap();
        let [treated, control] = [0, 1].map(|group| &report.json["curves"][group]);
        let point = &treated["points"][0];
        for (field, expected) in [
            ("time", 6.0),
            ("at_risk", 21.0),
            ("survival", 18.0 / 21.0),
            ("low", 0.619_718),
            ("high", 0.951_552),
        ] {
            assert_close(&point[field], expected);
        }
        assert_eq!(
            treated["median"].to_string(),
            serde_json::json!({"estimate": 23.0, "low": 13.0, "high": null}).to_string()
        );
        assert_close(&control["median"]["estimate"], 8.0);
        assert_close(&control["points"][11]["survival"], 0.0);
        assert_close(&report.json["log_rank"]["statistic"], 16.792_941);
        assert!(report.warnings.is_empty() && report.figure.unwrap().svg.contains(">arm=b<"));
    }
}

/// Simulates a cohort in which both arms have a hazard of 0.04, but arm b is smaller and is censored much earlier.
fn cohort(random: &mut Random) -> Vec<Row> {
    let row = |index: u32| {
        let is_b = index.is_multiple_of(3);
        let event_time = -random.uniform().ln() / 0.04;
        let censoring = (-random.uniform().ln() / if is_b { 0.05 } else { 0.005 }).min(40.0);
        [
            event_time.min(censoring),
            f64::from(event_time < censoring),
            f64::from(is_b),
            0.0,
            4.0 * random.uniform(),
        ]
    };
    (0..1500).map(row).collect()
}

#[test]
fn interval_coverage_and_log_rank_false_positive_rate_are_nominal_under_noise() {
    const REPEATS: u32 = 300;
    for (weight, noise) in
        [(&[][..], 8.0), (&["--weight", "weight"], 3.0), (&["--weight", "weight"], 0.0)]
    {
        let (mut random, mut covered, mut rejected) = (Random(1), 0, 0);
        let options = [&["Surv(time, event) ~ arm", "--every", "4"], weight].concat();
        for _ in 0..REPEATS {
            let json = analyse(&options, &cohort(&mut random), noise, &mut random).unwrap().json;
            for (group, time) in [(0, 4.0), (0, 28.0), (1, 4.0), (1, 8.0)] {
                let points = json["curves"][group]["points"].as_array().unwrap();
                assert!(
                    points.is_sorted_by(|a, b| a["survival"].as_f64() >= b["survival"].as_f64())
                );
                let point = points.iter().find(|point| point["time"] == time);
                covered +=
                    u32::from(point.is_some_and(|point| covers(point, (-0.04_f64 * time).exp())));
            }
            rejected += u32::from(json["log_rank"]["p_value"].as_f64().is_some_and(|p| p < 0.05));
        }
        let (coverage, false_positive_rate) =
            (f64::from(covered) / f64::from(4 * REPEATS), f64::from(rejected) / f64::from(REPEATS));
        // The nominal values are a coverage of 0.95 and a false positive rate of 0.05.
        assert!(
            (0.92..0.98).contains(&coverage) && (0.02..0.085).contains(&false_positive_rate),
            "{options:?}: {coverage}, {false_positive_rate}"
        );
    }
}

#[test]
fn a_group_that_noise_dominates_is_withheld() {
    let mut rows = cohort(&mut Random(2));
    // Keep all of arm a, but only the 2.5 % of arm b whose weight is below 0.1.
    rows.retain(|row| row[2] == 0.0 || row[4] < 0.1);
    let report = analyse(&["Surv(time, event) ~ arm"], &rows, 5.0, &mut Random(3)).unwrap();
    let small_group = &report.json["curves"][1];
    assert!(
        small_group["n"].is_null()
            && small_group["withheld"].is_string()
            && report.json["log_rank"].is_null()
    );
    assert!(report.warnings[0].contains("arm=b: too few records"), "{:?}", report.warnings);
}

#[test]
fn formulas_take_event_values_and_unusual_names() {
    let formula =
        Formula::parse(" Surv (`days, total`, state=='a ~ b')~factor(arm) + `x+y`").unwrap();
    assert_eq!(
        (formula.time.column.as_str(), formula.event_level.as_deref()),
        ("days, total", Some("a ~ b"))
    );
    assert!(formula.groups.iter().map(|term| &term.column).eq(["arm", "x+y"]));
    let request =
        parse::<SurvivalArgs>(&["Surv(time, stage == III) ~ 1", "--every", "15", "--until", "35"])
            .unwrap();
    let Analysis::Survival(survival) = request.compile(&schema(false)).unwrap() else { panic!() };
    let ends = tributary_analysis_rounds::descriptive::Intervals::Ends(vec![15.0, 30.0, 35.0]);
    // `III` has index 2 among the stages I, II and III.
    assert_eq!((survival.event_value, survival.intervals), (2.0, ends));
}

#[test]
fn mistakes_are_refused_with_a_remedy() {
    let valid_formula = "Surv(time, event) ~ 1";
    for (options, expected) in [
        (&["Surv(time, event)"][..], "exactly one ~"),
        (&["time ~ arm"], "not Surv"),
        (&["Surv(a, time, event) ~ 1"], "entry times"),
        (&["Surv(time, event) ~ arm * stage"], "join groups with +"),
        (&["Surv(time, event) ~ log(weight)"], "a comparison such as I(weight > 1)"),
        (&["Surv(time, event) ~ I(stage == 'IV')"], "I, II, III"),
        (&["Surv(time - 3, event) ~ 1"], "multiplied or divided"),
        (&["Surv(time / 0, event) ~ 1"], "multiplied or divided"),
        (&["Surv(time, event) ~ arm +"], "name is missing"),
        (&["Surv(time, event) ~ arm + arm"], "twice"),
        (&["Surv(time, event) ~ ward"], "its columns are"),
        (&["Surv(time, weight) ~ 1"], "Surv(time, weight == VALUE) ~ 1"),
        (&["Surv(time, event == 2) ~ 1"], "never 2"),
        (&["Surv(time, stage) ~ 1"], "I, II, III"),
        (&["Surv(arm, event) ~ 1"], "duration"),
        (&["Surv(weight, event) ~ time"], "too many values"),
        (&[valid_formula, "--every", "1e-300"], "the limit is 200"),
        (&[valid_formula, "--every", "nan"], "positive number"),
        (&[valid_formula, "--breaks", "5,3"], "ascending"),
        (&[valid_formula, "--weight", "arm"], "needs a numeric column"),
    ] {
        let error = analyse(options, &[], 1.0, &mut Random(0)).unwrap_err().to_string();
        assert!(error.contains(expected), "{options:?}: {error}");
    }
}

/// Returns 3,000 rows of each arm from a draw of the event time, with follow-up ending at `last`.
fn draw_cohort(last: [f64; 2], draw: impl Fn(&mut Random) -> f64) -> Vec<Row> {
    let mut random = Random(4);
    let row = |index: usize| {
        let (time, last) = (draw(&mut random), last[index % 2]);
        [time.min(last), f64::from(time < last), (index % 2) as f64, 0.0, 1.0]
    };
    (0..6000).map(row).collect()
}

/// Runs the analysis again with the `--breaks` that end the first warning.
fn follow_remedy(report: &Report, rows: &[Row]) -> Report {
    let (_, breaks) = report.warnings[0].split_once("--breaks ").unwrap();
    analyse(&["Surv(time, event) ~ 1", "--breaks", breaks], rows, 1.0, &mut Random(6)).unwrap()
}

#[test]
fn the_default_grid_resolves_an_early_median() {
    let rows = draw_cohort([40.0; 2], |random| 1.5 * (1.5 * random.normal()).exp());
    let report = analyse(&["Surv(time, event) ~ 1"], &rows, 3.0, &mut Random(5)).unwrap();
    let median = report.json["curves"][0]["median"]["estimate"].as_f64().unwrap();
    assert!((median - 1.5).abs() < 0.15 && report.warnings.is_empty(), "{median}");
}

#[test]
fn a_median_in_a_wide_interval_is_withheld_and_the_remedy_resolves_it() {
    for (truth, spread) in [(2.2, 1.0), (21.5, 0.05)] {
        let rows = draw_cohort([40.0; 2], |random| truth * (spread * random.normal()).exp());
        let request = parse::<SurvivalArgs>(&["Surv(time, event) ~ 1", "--every", "10"]).unwrap();
        // Some records outlive the interval, so that the curve reaches its end.
        let rows = [rows, vec![[40.0, 0.0, 0.0, 0.0, 1.0]; 60]].concat();
        let mut outcome = run(&request, &rows, 1.0, &mut Random(5)).unwrap();
        let report = outcome.report().unwrap();
        let median = &report.json["curves"][0]["median"];
        assert!(median["estimate"].is_null() && median["withheld"].is_string(), "{median}");
        assert!(covers(median, truth), "{median}");
        let finer = follow_remedy(&report, &rows);
        let estimate = finer.json["curves"][0]["median"]["estimate"].as_f64().unwrap();
        assert!((estimate / truth - 1.0).abs() < 0.05, "{estimate}");

        outcome.context.methods = tributary_analysis_rounds::Methods::Version13;
        let stored = outcome.report().unwrap();
        assert!(stored.json["curves"][0]["median"]["estimate"].is_f64());
        assert!(
            stored.warnings[0].starts_with("The median is unreliable"),
            "{:?}",
            stored.warnings
        );
    }
}

#[test]
fn a_median_is_not_called_unreached_if_everybody_has_the_event_in_one_interval() {
    let rows = draw_cohort([40.0; 2], |random| 21.0 + 2.0 * random.uniform());
    let report = analyse(&["Surv(time, event) ~ 1", "--every", "10"], &rows, 3.0, &mut Random(5));
    let report = report.unwrap();
    let median = &report.json["curves"][0]["median"];
    assert!(median["withheld"].is_string() && covers(median, 22.0), "{median}");
}

#[test]
fn a_curve_is_not_extrapolated_beyond_the_end_of_follow_up() {
    let rows = draw_cohort([22.0; 2], |random| -random.uniform().ln() / 0.02);
    let report = analyse(&["Surv(time, event) ~ 1", "--every", "10"], &rows, 1.0, &mut Random(5));
    let report = report.unwrap();
    assert_eq!(report.json["curves"][0]["points"].as_array().unwrap().len(), 2);
    let finer = follow_remedy(&report, &rows);
    let last = finer.json["curves"][0]["points"].as_array().unwrap().last().unwrap();
    assert!(last["time"] == 22.0 && finer.warnings.is_empty(), "{last}");
}

#[test]
fn a_log_rank_test_is_omitted_if_unequal_follow_up_within_an_interval_could_explain_it() {
    // Both arms have the same hazard, which is zero until time 35.
    let rows = draw_cohort([40.0, 36.0], |random| 35.0 - random.uniform().ln() / 0.04);
    let test = |grid: &[&str], rows: &[Row]| {
        let options = [&["Surv(time, event) ~ arm"], grid].concat();
        let report = analyse(&options, rows, 1.0, &mut Random(5)).unwrap();
        let warns = report.warnings.iter().any(|warning| warning.starts_with("The log-rank"));
        (report.json["log_rank"]["p_value"].as_f64().map(|p| p < 0.01), warns)
    };
    assert_eq!(test(&["--every", "10"], &rows), (None, true));
    assert_eq!(test(&["--every", "10", "--until", "36"], &rows), (Some(false), false));
    assert_eq!(test(&["--every", "4"], &remissions().repeat(20)), (Some(true), false));
}

#[test]
fn the_remedy_stays_within_the_limit_on_intervals() {
    let rows = draw_cohort([40.0; 2], |random| 0.05 * (1.5 * random.normal()).exp());
    let report = analyse(&["Surv(time, event) ~ 1", "--every", "0.2"], &rows, 1.0, &mut Random(5));
    let finer = follow_remedy(&report.unwrap(), &rows);
    let estimate = finer.json["curves"][0]["median"]["estimate"].as_f64().unwrap();
    assert!((estimate - 0.05).abs() < 0.005, "{estimate}");
}

#[test]
fn a_time_in_another_unit_and_a_comparison_equal_the_plain_columns() {
    // The weight is 1 in arm a and 3 in arm b.
    let rows: Vec<Row> =
        remissions().into_iter().map(|[t, e, arm, s, _]| [t, e, arm, s, 1.0 + 2.0 * arm]).collect();
    for (formula, name) in [
        ("Surv(time/4, event) ~ I(weight > 2)", "I(weight > 2)"),
        ("Surv(I(0.25 * TIME), I(event == 1)) ~ factor(weight >= 3)", "I(weight >= 3)"),
        ("Surv(time / 4, event) ~ arm == 'b'", "I(arm == \"b\")"),
    ] {
        let request = parse::<SurvivalArgs>(&[formula]).unwrap();
        let outcome = run(&request, &rows, 0.0, &mut Random(0)).unwrap();
        let json = outcome.report().unwrap().json;
        assert_close(&json["log_rank"]["statistic"], 16.792_941);
        assert_close(&json["curves"][1]["median"]["estimate"], 2.0);
        assert!(json["by"][0] == name && json["curves"][1]["group"] == "true", "{json:?}");
    }
}

#[test]
fn a_median_is_not_extrapolated_beyond_the_end_of_the_study() {
    // The study ends at time 26, when 53 % have survived. A constant hazard would give 48 % at time 30.
    let rows = draw_cohort([26.0; 2], |random| -random.uniform().ln() / 0.0244);
    let report = analyse(&["Surv(time, event) ~ 1", "--every", "10"], &rows, 1.0, &mut Random(5));
    let report = report.unwrap();
    let curve = &report.json["curves"][0];
    assert_eq!(curve["points"].as_array().unwrap().len(), 2);
    assert!(curve["median"]["estimate"].is_null() && curve["median"]["high"].is_null(), "{curve}");
    let finer = follow_remedy(&report, &rows);
    let median = &finer.json["curves"][0]["median"];
    assert!(median["estimate"].is_null() && finer.warnings.is_empty(), "{median}");
}

#[test]
fn a_curve_ends_before_the_events_that_were_clamped_to_the_bound() {
    use tributary_analysis_rounds::account::{Change, Count, Entry, RowAccount};
    let mut rows = draw_cohort([400.0; 2], |random| -random.uniform().ln() / 0.01);
    let clamped = Count::exact(rows.iter().filter(|row| row[0] > 40.0).count() as u64);
    rows.iter_mut().for_each(|row| row[0] = row[0].min(40.0));
    let changed =
        vec![Entry { reason: Change::Clamped, column: Some("time".into()), rows: clamped }];
    let report = |grid: &[&str]| {
        let options = [&["Surv(time / 2, event) ~ 1", "--every", "2"], grid].concat();
        let request = parse::<SurvivalArgs>(&options).unwrap();
        let mut outcome = run(&request, &rows, 1.0, &mut Random(5)).unwrap();
        outcome.row_account = Some(RowAccount { changed: changed.clone(), ..Default::default() });
        let report = outcome.report().unwrap();
        let curve = &report.json["curves"][0];
        let last = curve["points"].as_array().unwrap().last().unwrap();
        assert!(last["time"] == 18.0 && curve["median"]["estimate"].is_null(), "{curve}");
        report.warnings.iter().any(|warning| warning.contains("use --until 18"))
    };
    assert!(report(&[]) && !report(&["--until", "18"]));
}

#[test]
fn a_group_that_is_wholly_censored_at_the_bound_stays_in_the_exact_result() {
    use tributary_analysis_rounds::account::{Change, Count, Entry, RowAccount};
    let mut rows = draw_cohort([400.0; 2], |random| -random.uniform().ln() / 0.01);
    let first_group = rows[0][2];
    for row in &mut rows {
        row[0] = row[0].min(40.0);
        if row[2] == first_group {
            row[..2].copy_from_slice(&[40.0, 0.0]);
        }
    }
    let request = parse::<SurvivalArgs>(&["Surv(time, event) ~ arm"]).unwrap();
    let mut outcome = run(&request, &rows, 0.0, &mut Random(5)).unwrap();
    let clamped =
        Entry { reason: Change::Clamped, column: Some("time".into()), rows: Count::exact(9) };
    outcome.row_account = Some(RowAccount { changed: vec![clamped], ..Default::default() });
    let report = outcome.report().unwrap();
    assert!(report.warnings.iter().any(|warning| warning.contains("The curves end at")));
    assert_eq!(report.json["curves"].as_array().unwrap().len(), 2, "{:?}", report.json);
    assert_eq!(report.json["curves"][0]["points"][0]["survival"], 1.0);
}
