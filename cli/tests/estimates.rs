//! Tests that a noisy result says what it estimated, and that the way a model is written hides no well-measured effect.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::process::Command;

use serde_json::Value;

use crate::means::Random;

const DIFFERS: &str = "differs from the exact one";

/// The table `t` at three agencies.
struct Tables(tempfile::TempDir);

impl Tables {
    /// `rows_of` returns the lines of the person with a given number.
    fn new(header: &str, persons: usize, rows_of: impl Fn(usize, &mut Random) -> String) -> Self {
        let (folder, mut random) = (tempfile::tempdir().unwrap(), Random(1));
        for (first, agency) in ["a", "b", "c"].into_iter().enumerate() {
            let own = (first..persons).step_by(3);
            let rows: String = own.map(|person| rows_of(person, &mut random)).collect();
            fs::create_dir(folder.path().join(agency)).unwrap();
            fs::write(folder.path().join(agency).join("t.csv"), format!("{header}\n{rows}"))
                .unwrap();
        }
        Self(folder)
    }

    /// Runs a command with its options, and returns the JSON and the standard error.
    fn call(&self, options: &str, arguments: &[&str]) -> (Value, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tributary"));
        command.current_dir(self.0.path()).args(options.split(' ')).arg("--format=json");
        let output = command.args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        (serde_json::from_slice(&output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
    }

    fn analyse(&self, options: &str, formula: &str) -> Value {
        self.call(options, &["--data", ".", formula, "t"]).0
    }

    /// Asserts that noisy fits show a term within three standard errors of its exact estimate.
    fn assert_measured(&self, options: &str, formula: &str, term: usize, epsilon: u32) {
        let exact = self.analyse(&format!("{options} --epsilon none"), formula);
        for seed in 1..=3 {
            let fit =
                self.analyse(&format!("{options} --epsilon {epsilon} --seed {seed}"), formula);
            assert_near(&fit["terms"][term], &exact["terms"][term]["estimate"]);
        }
    }
}

#[track_caller]
fn assert_near(row: &Value, expected: &Value) {
    let error = row["estimate"].as_f64().map(|value| (value - expected.as_f64().unwrap()).abs());
    let is_near = error.is_some_and(|error| error < 3.0 * row["std_error"].as_f64().unwrap());
    assert!(is_near, "{row} is not near {expected}");
}

fn mentions(value: &Value, text: &str) -> bool {
    value.to_string().contains(text)
}

fn draw_event(log_odds: f64, random: &mut Random) -> u8 {
    u8::from(random.uniform() * (1.0 + (-log_odds).exp()) < 1.0)
}

/// A tenth of the persons have one event, and twelve persons have 30.
fn frequent_attenders() -> Tables {
    Tables::new("id,start,stop,event", 3000, |person, _| {
        let events = if person < 12 { 30 } else { usize::from(person % 10 == 0) };
        let row = |index: usize| {
            let stop = if index < events { 10 * index + 10 } else { 365 };
            format!("{person},{},{stop},{}\n", 10 * index, u8::from(index < events))
        };
        (0..=events).map(row).collect()
    })
}

#[test]
fn a_rate_states_its_limit_and_is_withheld_until_the_limit_is_raised() {
    let tables = frequent_attenders();
    let rates = |options: &str| {
        let command = format!("rates --person id --time-in days {options}");
        tables.analyse(&command, "Surv(start, stop, event) ~ 1")
    };
    let limited = rates("--epsilon 1 --seed 1 --show-withheld");
    assert_eq!(limited["unreliable"], true);
    assert!(mentions(&limited["row_account"]["summary"], "limited: each person to"), "{limited}");
    assert!(mentions(&limited["warnings"], DIFFERS), "{limited}");
    let raised = rates("--epsilon 4 --seed 1 --max-events 100");
    assert_eq!(raised["event_limit"], 128.0);
    assert!(!mentions(&raised["warnings"], DIFFERS), "{raised}");
}

#[test]
fn a_query_uses_all_rows_of_a_person_unless_its_author_limits_them() {
    let tables = frequent_attenders();
    for (limit, expected) in [("", 3658.0), (" --records-per-person 1", 3000.0)] {
        let options = format!("query --data . --epsilon 4 --seed 1 --person id{limit}");
        let (rows, _) = tables.call(&options, &["SELECT COUNT(*) AS n FROM t"]);
        let [low, high] = ["n_low", "n_high"].map(|end| rows[0][end].as_f64().unwrap());
        // A 95 % interval misses once in twenty times, so allow twice its half-width.
        assert!(((low + high) / 2.0 - expected).abs() < high - low && high - low < 300.0, "{rows}");
    }
}

#[test]
fn a_rare_reference_level_hides_no_contrast_between_the_others() {
    let tables = Tables::new("body,claim", 12_000, |person, random| {
        let body =
            if person < 12 { "bus" } else { ["coupe", "saloon", "saloon", "van"][person % 4] };
        format!("{body},{}\n", draw_event(0.6 * f64::from(body == "van") - 1.0, random))
    });
    let fit = tables.analyse("regress --family logistic --epsilon 1 --seed 1", "claim ~ body");
    assert!(fit["terms"][3]["estimate"].is_null(), "{fit}");
    assert!(mentions(&fit["warnings"], "reference level body=bus"), "{fit}");
    assert!(!mentions(&fit["warnings"], DIFFERS), "{fit}");
    let van = &fit["against_largest"][2];
    assert_eq!(van["term"], "body=van vs body=saloon");
    assert_near(van, &0.6.into());

    fs::write(tables.0.path().join("fit.json"), fit.to_string()).unwrap();
    let (result, _) =
        tables.call("contrast fit.json", &["body=van vs body=coupe", "body=van vs body=bus"]);
    assert_near(&result["contrasts"][0], &0.6.into());
    assert!(result["contrasts"][1]["withheld"].is_string(), "{result}");
}

#[test]
fn an_uncentred_square_is_shown() {
    let tables = Tables::new("age,smoker", 8000, |_, random| {
        let age = (18.0 + 24.0 * (-random.uniform().ln()).powf(0.55)).min(88.0).round();
        format!("{age},{}\n", draw_event(0.06 * age - 0.0008 * age * age - 2.0, random))
    });
    tables.assert_measured("regress --family logistic", "smoker ~ age + I(age^2)", 2, 4);
}

#[test]
fn a_stratified_case_cohort_study_keeps_its_exposure() {
    let tables = Tables::new("x,sex,days,died,w", 80_000, |person, random| {
        let (x, sex) = (person % 2, ["f", "m"][person / 2 % 2]);
        let days = (-random.uniform().ln() * [30_000.0, 15_000.0][x]).ceil();
        if days < 1000.0 {
            format!("{x},{sex},{days},1,1\n")
        } else if random.uniform() < 0.05 {
            format!("{x},{sex},1000,0,20\n")
        } else {
            String::new()
        }
    });
    tables.assert_measured("regress --weight w", "Surv(days, died) ~ x + strata(sex)", 0, 4);
}

#[test]
fn strata_that_lose_their_weight_are_in_the_row_account_and_in_a_warning() {
    let tables = Tables::new("hospital,treated,days,died", 12_000, |person, random| {
        let hospital = if person < 2400 { 3 + person / 60 } else { person % 3 };
        let treated = draw_event(0.0, random);
        let effect = f64::from(treated) * if hospital < 3 { -0.2 } else { 1.2 };
        let days = (-1000.0 * random.uniform().ln() / effect.exp()).ceil();
        format!("h{hospital},{treated},{},{}\n", days.min(800.0), u8::from(days < 800.0))
    });
    let fit = tables.analyse(
        "regress --epsilon 1 --seed 1 --show-withheld",
        "Surv(days, died) ~ treated + strata(hospital)",
    );
    assert!(mentions(&fit["row_account"]["limits"], "small or empty strata"), "{fit}");
    fs::write(tables.0.path().join("fit.json"), fit.to_string()).unwrap();
    assert_eq!(tables.call("contrast fit.json", &["treated"]).0["unreliable"], true);
    for text in ["mainly the larger strata", DIFFERS] {
        assert!(mentions(&fit["warnings"], text), "{}", fit["warnings"]);
    }
}
