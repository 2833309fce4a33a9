//! End-to-end tests of regression, from the formula's text to the report. A `Row` holds `time`, `event`, `arm`, `stage`
//! and `weight`, with each category stored as its index.

use serde_json::Value;
use tributary_analysis_rounds::{Methods, PublishedSum, Sensitivity, Table, sum_units};

use super::*;
use crate::descriptive::testing::{Random, Row, assert_close, parse, schema};

pub(super) fn compile(options: &[&str]) -> Result<Regression> {
    let request: RegressArgs = parse(options)?;
    request.columns()?;
    as_regression(&request.compile(&schema(true))?).cloned()
}

fn term_names(formula: &str) -> String {
    let model = compile(&[formula]).unwrap();
    let terms =
        model.forecast(&preflight::context(&model, &schema(true)).unwrap(), 1000.0, 1.0).unwrap();
    terms.iter().map(|term| term.name.as_str()).collect::<Vec<_>>().join(" ")
}

pub(super) fn run(options: &[&str], rows: &[Row], noise: f64) -> Result<Report> {
    run_with(Methods::Version14, options, rows, noise)
}

fn run_with(methods: Methods, options: &[&str], rows: &[Row], noise: f64) -> Result<Report> {
    let request: RegressArgs = parse(options)?;
    let analysis = request.compile(&schema(true))?;
    let schema = schema(noise == 0.0);
    let mut context = preflight::context(analysis.method(), &schema)?;
    context.methods = methods;
    let position =
        |name: &String| schema.columns.iter().position(|column| column.name == *name).unwrap();
    let mut table = Table::new(0, context.variables.len());
    for row in rows {
        table.push_unit(
            &context
                .variables
                .iter()
                .map(|variable| row[position(&variable.name)])
                .collect::<Vec<_>>(),
        );
    }
    let (shape, mut sums, mut random) =
        (analysis.method().shape(&context)?, Vec::<PublishedSum>::new(), Random(3));
    let sensitivity = if context.is_exact { Sensitivity::Unbounded } else { Sensitivity::One };
    for _ in 0..shape.rounds {
        let mut values = sum_units(
            &*analysis.method().round(&context, &sums),
            &table,
            shape.length,
            sensitivity,
        );
        values.iter_mut().for_each(|value| *value += noise * random.normal());
        sums.push(PublishedSum { values, noise });
    }
    let outcome =
        Outcome { analysis, context, variables: Default::default(), sums, row_account: None };
    Ok(outcome.account_for_rows(request.finish(&schema, &outcome)?))
}

/// Returns the 200 rows of a 2x2 contingency table in which 30 of 100 rows in arm a have the event, and 60 of 100 in
/// arm b.
fn two_by_two() -> Vec<Row> {
    let row = |index: u32| {
        [
            1.0,
            f64::from(index % 100 < 30 * (1 + index / 100)),
            f64::from(index / 100),
            f64::from(index % 2),
            1.0,
        ]
    };
    (0..200).map(row).collect()
}

#[test]
fn formulas_expand_as_in_r() {
    for (formula, expected) in [
        ("event ~ time * arm", "(Intercept) time arm=b time:arm=b"),
        ("event ~ time:arm", "(Intercept) time:arm=a time:arm=b"),
        ("event ~ stage + arm - 1", "stage=I stage=II stage=III arm=b"),
        ("event ~ . - weight - stage", "(Intercept) time arm=b"),
        (
            "event ~ (time + weight + arm)^2 - time:arm",
            "(Intercept) time weight arm=b time:weight weight:arm=b",
        ),
        ("event ~ arm / time", "(Intercept) arm=b arm=a:time arm=b:time"),
        (
            "event ~ C(stage, ref='II') + relevel(arm, ref=\"b\")",
            "(Intercept) stage=I stage=III arm=a",
        ),
        ("event ~ C(stage, Treatment(reference='III'))", "(Intercept) stage=I stage=II"),
        ("event ~ factor(weight, levels=c(1, 3)) + `time`", "(Intercept) weight=3 time"),
        (
            "event ~ log(time + 1) + I((weight - 2)^2)",
            "(Intercept) log(time + 1) I((weight - 2)^2)",
        ),
        ("Surv(time, stage == 'III') ~ arm", "arm=b"),
        (
            "event ~ time:arm + time:stage",
            "(Intercept) time:arm=a time:arm=b time:stage=II time:stage=III",
        ),
        ("event ~ relevel(factor(stage), ref = 2)", "(Intercept) stage=I stage=III"),
        ("event ~ factor(time > 5)", "(Intercept) I(time > 5)=1"),
        ("EVENT ~ Time * ARM", "(Intercept) time arm=b time:arm=b"),
    ] {
        assert_eq!(term_names(formula), expected, "{formula}");
    }
}

#[test]
fn mistakes_are_found_before_any_round() {
    let nested = format!("event ~ {}time", "(".repeat(200));
    for (options, expected) in [
        (&["event time"][..], "has no ~"),
        (&["event ~ time +"], "the expression ends too early"),
        (&["event ~ time arm"], "arm at character 14; expected an operator"),
        (&["event ~ C(arm, ref='a)"], "the ' at character 20 is never closed"),
        (&["event ~ tme"], "did you mean time?"),
        (&["event ~ time + time"], "time occurs twice"),
        (&["event ~ time + I(2 * time)"], "I(time * 2) is collinear with time"),
        (&["event ~ time^2"], "write I(x^2)"),
        (&["event ~ event"], "both sides"),
        (&["event ~ C(arm, ref='c')"], "its levels are: a, b"),
        (&["event ~ C(time) * C(weight)"], "at most 60"),
        (&["event ~ C(time) * C(weight)"], "time has 41 levels"),
        (&["stage ~ time", "--family=logistic"], "name the event"),
        (&["time ~ arm", "--family=logistic"], "must be 0 or 1"),
        (&["time ~ arm", "--family=cox"], "needs Surv(time, event)"),
        (&["event ~ arm + offset(log(time))"], "needs --family poisson"),
        (&[nested.as_str()], "levels deep"),
    ] {
        let error = compile(options).unwrap_err().to_string();
        assert!(error.contains(expected), "{options:?}: {error}");
    }
}

#[test]
fn a_two_by_two_table_gives_the_odds_ratio_with_woolfs_standard_error() {
    let mut rows = two_by_two();
    rows.push([1.0, f64::NAN, 0.0, 0.0, 1.0]);
    let report = run(&["event ~ arm", "--family=logistic"], &rows, 0.0).unwrap();
    let term = &report.json["terms"][1];
    let variance: f64 = 1.0 / 30.0 + 1.0 / 70.0 + 1.0 / 60.0 + 1.0 / 40.0;
    // The odds are 60 / 40 in arm b and 30 / 70 in arm a.
    assert_close(&term["ratio"], 3.5);
    assert_close(&term["std_error"], variance.sqrt());
    assert_close(&report.json["covariance"][1][1], variance);
    assert_close(&report.json["terms"][0]["ratio"], 3.0 / 7.0);
    assert_eq!(report.json["records"], 200);
    assert!(report.warnings[0].contains("1 of the rows"), "{:?}", report.warnings);
    assert!(report.sections[0].to_string().contains("1.95 to 6.29"), "{}", report.sections[0]);
    assert_eq!(report.csv[2][0], "arm=b");
    let svg = report.figure.unwrap().svg;
    assert!(svg.contains("arm=b") && svg.contains("odds ratio (95 % CI)"), "{svg}");
}

#[test]
fn level_that_no_row_has_is_an_error_without_noise_and_withheld_with_noise() {
    // No row of `two_by_two` has stage III, whose term has the index 3.
    let options = ["event ~ arm + stage", "--family=logistic"];
    let error = run(&options, &two_by_two(), 0.0).unwrap_err().to_string();
    assert!(error.contains("no usable row has stage=III"), "{error}");
    let report = run(&options, &two_by_two().repeat(10), 1.0).unwrap();
    let terms = &report.json["terms"];
    assert!(terms[1]["estimate"].is_f64() && terms[3]["withheld"].is_string(), "{terms}");
    assert_eq!([&terms[3]["estimate"], &report.json["covariance"][1][3]], [&Value::Null; 2]);
}

#[test]
fn syntax_error_position_is_relative_to_the_text_of_the_where_option() {
    let request: RegressArgs = parse(&["time ~ arm"]).unwrap();
    // `parse` appends the table's name, which becomes the value of `--person`.
    let options: crate::Options = parse(&["--where", "time > 1 AND )", "--person"]).unwrap();
    let error = crate::AnalysisQuery::new(&request, &options).err().unwrap();
    assert!(format!("{error:#}").starts_with("--where: line 1, column 14:"), "{error:#}");
}

#[test]
fn only_a_long_tailed_outcome_gets_a_warning_with_the_remedy() {
    let warnings = |outcome: fn(f64) -> f64| {
        let mut random = Random(5);
        let row = |index: u32| [outcome(random.normal()), 0.0, f64::from(index % 2), 0.0, 1.0];
        let rows: Vec<Row> = (0..5000).map(row).collect();
        run(&["time ~ arm"], &rows, 8.0).unwrap().warnings.join("\n")
    };
    let log_normal = warnings(|normal| (0.02 * (1.8 * normal).exp()).min(40.0));
    assert!(log_normal.contains("log(cost + 1)"), "{log_normal}");
    assert_eq!(warnings(|normal| 10.0 + normal), "");
}

#[test]
fn a_noisy_survival_model_with_the_fixed_time_bins_says_so() {
    let mut random = Random(7);
    let row = |index: u32| {
        let time = -random.uniform().ln() / 0.01;
        [time.min(40.0), f64::from(time < 40.0), f64::from(index % 2), 0.0, 1.0]
    };
    let rows: Vec<Row> = (0..2000).map(row).collect();
    let warns = |methods| {
        let report = run_with(methods, &["Surv(time, event) ~ arm"], &rows, 1.0).unwrap();
        report.warnings.iter().any(|warning| warning.contains("Repeat the fit"))
    };
    assert!(warns(Methods::Version13) && !warns(Methods::Version14));
}
