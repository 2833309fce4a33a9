//! Tests of the options and the report of `rates`. The estimator has its own tests.

use super::*;
use crate::descriptive::testing::{Random, Row, assert_close, column, parse, run, schema};

fn analyse(options: &[&str], rows: &[Row], noise: f64) -> Result<Report> {
    let request = parse::<RatesArgs>(options)?;
    request.finish(&schema(noise == 0.0), &run(&request, rows, noise, &mut Random(1))?)
}

/// Returns rows with the time 10. In arm a every fourth ends in the event, and in arm b none does.
fn rows(count: u32) -> Vec<Row> {
    (0..count)
        .map(|index| [10, u32::from(index % 8 == 0), index % 2, 0, 2].map(f64::from))
        .collect()
}

#[test]
fn rates_are_given_in_the_chosen_unit() {
    let options = ["Surv(time, event) ~ arm", "--time-in", "months", "--per", "100"];
    let report = analyse(&options, &rows(480), 0.0).unwrap();
    let [a, b, overall] = [0, 1, 2].map(|index| &report.json["rates"][index]);
    assert_eq!(report.json["label"], "per 100 person-years");
    for (found, expected) in
        [(&a["events"], 60.0), (&a["time"], 200.0), (&a["rate"], 30.0), (&overall["rate"], 15.0)]
    {
        assert_close(found, expected);
    }
    // The sandwich variance is that of a binomial count here.
    assert_close(&a["std_error"], 45_f64.sqrt() / 2.0);
    assert!(b["rate"] == 0.0 && b["high"].as_f64().unwrap() > 1.9 && report.warnings.is_empty());
}

#[test]
fn a_stored_job_keeps_its_unit_unless_a_later_request_asks_for_another() {
    let request = |unit: &str| {
        let options = ["Surv(time, event) ~ 1", "--time-in", "days", "--per", "10", "--unit", unit];
        parse::<RatesArgs>(&options).unwrap()
    };
    let outcome = run(&request("weeks"), &rows(70), 0.0, &mut Random(0)).unwrap();
    let stored = outcome.report().unwrap();
    assert_eq!(stored.json["label"], "per 10 person-weeks");
    assert_close(&stored.json["rates"][0]["time"], 100.0);
    let later = request("days").finish(&schema(true), &outcome).unwrap();
    assert_close(&later.json["rates"][0]["time"], 700.0);
}

#[test]
fn entry_times_shorten_the_follow_up() {
    let report = analyse(&["Surv(weight, time, event) ~ 1"], &rows(80), 0.0).unwrap();
    assert_eq!(report.csv[1][..4], ["Overall", "10", "640", "15.625"]);
    assert!(report.notes.iter().any(|note| note.contains("--time-in")));
}

#[test]
fn the_unit_follows_from_the_card_and_the_formula() {
    let mut schema = schema(true);
    schema.columns[0] = column("time", "number = { min = 0, max = 40, unit = \"Days\" }");
    for time in ["time", "time/7"] {
        let request = parse::<RatesArgs>(&[&format!("Surv({time}, event) ~ 1")]).unwrap();
        let outcome = run(&request, &rows(80), 0.0, &mut Random(0)).unwrap();
        assert_close(
            &request.finish(&schema, &outcome).unwrap().json["rates"][0]["time"],
            800.0 / 365.25,
        );
    }
    let request = parse::<RatesArgs>(&["Surv(time/7, event) ~ 1", "--time-in", "days"]).unwrap();
    let outcome = run(&request, &rows(80), 0.0, &mut Random(0)).unwrap();
    let warnings = request.finish(&schema, &outcome).unwrap().warnings;
    assert!(warnings.iter().any(|warning| warning.contains("it is in weeks")), "{warnings:?}");
    schema.columns[4] = column("weight", "number = { min = 0, max = 4, unit = \"years\" }");
    let request = parse::<RatesArgs>(&["Surv(weight, time, event) ~ 1"]).unwrap();
    assert!(request.compile(&schema).unwrap_err().to_string().contains("weight is in years"));
}

#[test]
fn a_rate_with_too_few_events_keeps_only_its_interval() {
    let report = analyse(&["Surv(time, event) ~ arm + stage"], &rows(4000), 3.0).unwrap();
    let [many, empty, no_events] = [0, 1, 3].map(|index| &report.json["rates"][index]);
    assert!(many["rate"].is_number() && many["withheld"].is_null());
    assert!(
        no_events["rate"].is_null() && no_events["low"] == 0.0 && no_events["high"].is_number()
    );
    assert!(empty["time"].is_null() && empty["high"].is_null());
    assert!(
        report.warnings[0].contains("for arm=b, stage=I: too few events"),
        "{:?}",
        report.warnings
    );
}

#[test]
fn mistakes_are_refused_with_a_remedy() {
    for (options, expected) in [
        (&["Surv(arm, event) ~ 1"][..], "does not hold numbers"),
        (&["Surv(time, time, event) ~ 1"], "different"),
        (&["Surv(time, event) ~ time"], "too many values"),
        (&["Surv(time, event) ~ 1", "--unit", "years"], "--time-in days"),
        (&["Surv(time, event) ~ 1", "--per", "0"], "--per"),
        (&["Surv(time, event) ~ 1", "--weight", "arm"], "needs a numeric column"),
    ] {
        let error = analyse(options, &[], 1.0).unwrap_err().to_string();
        assert!(error.contains(expected), "{options:?}: {error}");
    }
}
