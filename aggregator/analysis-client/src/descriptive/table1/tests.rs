//! Tests of Table 1 against reference values from Python's `tableone`, and of interval coverage by simulation.

use super::*;
use crate::descriptive::testing::{Random, Row, assert_close, covers, parse, run};

fn analyse(options: &str, rows: &[Row], noise: f64, random: &mut Random) -> Result<Report> {
    run(&parse::<Table1Args>(&options.split(' ').collect::<Vec<_>>())?, rows, noise, random)?
        .report()
}

/// Returns 30 deterministic rows, one of which has a missing time.
fn fixed_rows() -> Vec<Row> {
    let row =
        |i: u32| [i * i % 37, u32::from(i % 5 < 1 + i % 2), i % 2, i * i % 7 % 3, 1].map(f64::from);
    let mut rows: Vec<Row> = (0..30).map(row).collect();
    rows[3][0] = f64::NAN;
    rows
}

#[test]
fn statistics_without_noise_match_tableone() {
    let report = analyse(
        "--by arm --columns time,event,stage --categorical event",
        &fixed_rows(),
        0.0,
        &mut Random(0),
    )
    .unwrap();
    let lines: Vec<String> = report.csv.iter().map(|row| row[..5].join("|")).collect();
    assert_eq!(
        lines,
        [
            "Characteristic|Level|Overall|arm=a|arm=b",
            "n||30|15|15",
            "time, mean (SD)||19.1 (11.7)|19.1 (12.4)|19.1 (11.4)",
            "|(missing)|1|0|1",
            "event, n (%)|0|21 (70.0)|12 (80.0)|9 (60.0)",
            "|1|9 (30.0)|3 (20.0)|6 (40.0)",
            "stage, n (%)|I|5 (16.7)|3 (20.0)|2 (13.3)",
            "|II|17 (56.7)|8 (53.3)|9 (60.0)",
            "|III|8 (26.7)|4 (26.7)|4 (26.7)"
        ]
    );
    for (index, expected) in [0.006_380_2, 0.447_213_6, 0.186_574_7].into_iter().enumerate() {
        assert_close(&report.json["differences"][index]["smd"], expected);
    }
    assert!(report.warnings.is_empty());
}

#[test]
fn medians_without_noise_match_r_and_leave_the_other_figures_as_they_are() {
    let [plain, report] = ["", " --median time"].map(|option| {
        analyse(
            &format!("--by arm --columns time,stage{option}"),
            &fixed_rows(),
            0.0,
            &mut Random(0),
        )
        .unwrap()
    });
    assert_eq!(
        report.csv[2][..5].join("|"),
        "time, median (Q1 to Q3)||21.0 (10.0 to 28.0)|21.0 (8.5 to 29.0)|23.0 (10.2 to 27.8)"
    );
    assert_eq!(report.csv[3..], plain.csv[3..]);
    assert_close(&report.json["rows"][1]["sd"], plain.json["rows"][1]["sd"].as_f64().unwrap());
    assert!(report.json["markdown"].as_str().unwrap().contains("Median (95 % CI)"));
}

#[test]
fn noisy_medians_have_intervals_and_are_withheld_for_a_small_group() {
    let mut random = Random(1);
    let row = |index: u32| [40.0 * random.uniform().powi(3), 0.0, f64::from(index < 20), 0.0, 1.0];
    let rows: Vec<Row> = (0..4000).map(row).collect();
    let report = analyse("--by arm --columns time --median time", &rows, 2.0, &mut random).unwrap();
    let quartiles = &report.json["quartiles"];
    assert!(
        covers(&quartiles[1]["median"], 5.0) && !covers(&quartiles[1]["median"], 7.0),
        "{quartiles}"
    );
    assert!(quartiles[2]["median"].is_null() && report.csv[2][4] == "withheld");
    assert!(report.warnings[0].contains("medians and quartiles of time are withheld"));
}

#[test]
fn standardised_difference_is_withheld_for_a_column_constant_in_each_group() {
    let row = |index: u32| [7.3 + f64::from(index % 2), 0.0, f64::from(index % 2), 0.0, 1.0];
    let rows: Vec<Row> = (0..999).map(row).collect();
    let json = analyse("--by arm --columns time", &rows, 0.0, &mut Random(0)).unwrap().json;
    assert!(json["rows"][1]["sd"] == 0.0 && json["rows"][2]["sd"] == 0.0);
    assert!(json["differences"][0]["withheld"].as_str().unwrap().contains("does not vary"));
}

#[test]
fn survey_weights_give_the_same_estimates_as_duplicated_records_but_wider_intervals() {
    let weighted: Vec<Row> = fixed_rows()
        .into_iter()
        .map(|[time, event, arm, stage, _]| [time, event, arm, stage, stage + 1.0])
        .collect();
    let copies: Vec<Row> = weighted.iter().flat_map(|row| vec![*row; row[4] as usize]).collect();
    let rows = |options, rows: &[Row]| {
        analyse(options, rows, 0.0, &mut Random(0)).unwrap().json["rows"]
            .as_array()
            .unwrap()
            .clone()
    };
    let (weighted, copies) = (
        rows("--columns time,stage --weight weight", &weighted),
        rows("--columns time,stage", &copies),
    );
    for (weighted, copies) in weighted.iter().zip(&copies) {
        let field = if copies["level"].is_null() { "mean" } else { "percent" };
        assert_close(&weighted[field], copies[field].as_f64().unwrap());
        assert!(
            weighted["high"].as_f64() > copies["high"].as_f64(),
            "a weighted record must give a wider interval than independent copies"
        );
    }
}

#[test]
fn intervals_cover_the_true_values_despite_sampling_error_and_noise() {
    const REPEATS: u32 = 300;
    // Times are uniform over a range of 30, shifted by 5 in arm b. The arms have event probabilities 0.3 and 0.5, and
    // stage proportions (1/3, 1/3, 1/3) and (1/2, 1/4, 1/4), for which the quadratic form Q of `compare_many_levels` is
    // 4/35, so the squared distance `Q / (1 - Q / 4)` is 4/34.
    let true_differences = [5.0 / 75_f64.sqrt(), 0.2 / 0.23_f64.sqrt(), (4.0_f64 / 34.0).sqrt()];
    for (weight, noise) in [("", 0.0), ("", 5.0), (" --weight weight", 2.0)] {
        let (mut random, mut covered) = (Random(4), [0_u32; 5]);
        for _ in 0..REPEATS {
            let row = |index: u32| {
                let [arm, time_draw, event_draw, stage_draw, weight_draw] = [
                    f64::from(index % 2),
                    random.uniform(),
                    random.uniform(),
                    random.uniform(),
                    random.uniform(),
                ];
                [
                    30.0 * time_draw + 5.0 * arm,
                    f64::from(event_draw < 0.3 + 0.2 * arm),
                    arm,
                    ((3.0 + arm) * stage_draw).floor() % 3.0,
                    4.0 * weight_draw,
                ]
            };
            let rows: Vec<Row> = (0..1600).map(row).collect();
            let json = analyse(
                &format!("--by arm --columns time,event,stage --categorical event{weight}"),
                &rows,
                noise,
                &mut random,
            )
            .unwrap()
            .json;
            let differences =
                (0..3).map(|index| covers(&json["differences"][index], true_differences[index]));
            // Rows 1 and 7 of the report are arm a's mean time and its percentage of events.
            let hits =
                differences.chain([covers(&json["rows"][1], 15.0), covers(&json["rows"][7], 30.0)]);
            covered.iter_mut().zip(hits).for_each(|(count, is_hit)| *count += u32::from(is_hit));
        }
        assert!(
            // A 95 % interval should cover the true value in 285 of 300 repeats, ± 3 standard deviations.
            covered.iter().all(|count| (273..=296).contains(count)),
            "noise {noise}{weight}: {covered:?} of {REPEATS}"
        );
    }
}

#[test]
fn the_interval_of_a_difference_allows_for_heavy_tails() {
    // Times are uniform over a range of 2 and shifted by 3 in arm b. With probability 0.02, a row's time is increased
    // by 30, which makes it an outlier.
    let true_standardised_difference = 3.0 / (1.0_f64 / 3.0 + 900.0 * 0.02 * 0.98).sqrt();
    for (weight, noise) in [("", 0.0), ("", 0.5), (" --weight weight", 0.0)] {
        let (mut random, mut covered) = (Random(6), 0);
        for _ in 0..300 {
            let row = |index: u32| {
                let (arm, tail) = (f64::from(index % 2), f64::from(random.uniform() < 0.02));
                [
                    2.0 * random.uniform() + 3.0 * arm + 30.0 * tail,
                    0.0,
                    arm,
                    0.0,
                    4.0 * random.uniform(),
                ]
            };
            let rows: Vec<Row> = (0..4000).map(row).collect();
            let report =
                analyse(&format!("--by arm --columns time{weight}"), &rows, noise, &mut random);
            covered += u32::from(covers(
                &report.unwrap().json["differences"][0],
                true_standardised_difference,
            ));
        }
        assert!((273..=296).contains(&covered), "noise {noise}{weight}: {covered} of 300");
    }
}

#[test]
fn an_undefined_statistic_without_noise_has_a_footnote_and_no_warning() {
    let rows = [[20.0, 0.0, 0.0, 0.0, 1.0]];
    let report = analyse("--columns time", &rows, 0.0, &mut Random(0)).unwrap();
    assert!(report.json["markdown"].as_str().unwrap().contains("of time are withheld"));
    assert!(report.warnings.is_empty(), "{:?}", report.warnings);
}

#[test]
fn statistics_dominated_by_noise_are_withheld() {
    let report =
        analyse("--by arm --columns time,stage", &fixed_rows(), 20.0, &mut Random(5)).unwrap();
    let rows = report.json["rows"].as_array().unwrap();
    assert!(rows.iter().all(|row| row["mean"].is_null()
        && row["percent"].is_null()
        && row["withheld"].is_string()));
    // The record count of arm a is withheld, so the table shows an upper bound that depends only on the noise level.
    assert_eq!(report.csv[1][3], "<199");
    assert_eq!(
        report.warnings[..2],
        [
            "One or more means and standard deviations of time are withheld: too few records.",
            "One or more percentages of stage are withheld: too few records."
        ]
    );
}

#[test]
fn the_warning_names_only_the_withheld_statistic() {
    // The times vary little within their bounds of 0 to 40, so noise hides their variance but not their mean.
    let rows: Vec<Row> =
        (0..2000).map(|index| [20.0 + f64::from(index % 2), 0.0, 0.0, 0.0, 1.0]).collect();
    let report = analyse("--columns time", &rows, 20.0, &mut Random(5)).unwrap();
    assert!(report.json["rows"][0]["mean"].is_number() && report.json["rows"][0]["sd"].is_null());
    assert_eq!(
        report.warnings[0],
        "One or more standard deviations of time are withheld: too much noise."
    );
}

#[test]
fn mistakes_are_refused_with_a_remedy() {
    for (options, expected) in [
        ("--columns time,time", "twice"),
        ("--columns age", "its columns are"),
        ("--columns arm --by time", "too many values"),
        ("--columns time --clip time=50:60", "does not overlap"),
        ("--columns time --clip time=9", "two ascending numbers"),
        ("--columns arm --clip arm=0:1", "arm is categorical"),
        ("--columns time --by arm --clip arm=0:1", "select groups with --where"),
        ("--columns stage --median time", "add it to --columns"),
        ("--columns stage --median stage", "stage is categorical"),
        ("--columns time --median time,time", "twice"),
        ("--columns time --categorical event", "add it to --columns"),
    ] {
        let error = analyse(options, &[], 1.0, &mut Random(0)).unwrap_err().to_string();
        assert!(error.contains(expected), "{options}: {error}");
    }
}
