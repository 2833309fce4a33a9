//! Checks that a table means the same on local files with cards, on synthetic tables and at real daemons, and that
//! researchers are warned where cards disagree. `analyses.rs` runs these checks in its federation.

#![allow(clippy::unwrap_used)]

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, expect_words};
use tributary_tests::{Federation, Outcome, SHORT_TIMEOUT, eventually};

const ROWS: u32 = 2000;

/// The levels are not in alphabetical order, the bounds are wider than the data, the rows hold the codes of `status`,
/// and one kind of `payer` is a spreadsheet formula.
const CARD: &str = r#"
title = "Made-up stays"
description = "Records that a test has drawn."
contact = { name = "Data office", email = "data@agency.example" }
terms = { permission = "GRU" }
person = "patient"
max_records_per_person = 4
[columns]
age.number = { min = 0, max = 120, whole = true }
days.number = { min = 0, max = 3650 }
sex.category = { values = ["male", "female"] }
stage.category = { values = ["3", "1", "2"] }
status.category = { values = ["Survived", "Died"], codes = ["0", "1"] }
relapse.number = { min = 1, max = 2 }
payer.category = { values = ["state", "=self"] }
ward.category = { values = ["heart", "lung"] }
"#;

/// The analyses of a researcher's script, without the table's name.
const SCRIPT: [&[&str]; 7] = [
    &["regress", "Surv(days, status) ~ SEX + C(stage)"],
    &["regress", "relapse ~ age + payer", "--family", "logistic"],
    &["survival", "Surv(days, status) ~ sex"],
    &["table1", "--by", "sex", "--columns", "age,stage,payer"],
    &["table1", "--columns", "age,days", "--median", "age,days"],
    &["rates", "Surv(days, status) ~ sex"],
    &["regress", "Surv(age, days, status) ~ sex + strata(payer)", "--ph-test", "--show-withheld"],
];

/// Registers the dataset `stays` at every node, and puts copies of its tables and cards into the folder `stays`. The
/// agency `isle` spells the wards differently.
pub(super) fn register(federation: &Federation) {
    for node in &federation.nodes {
        let wards = if node.agency() == "isle" { ["H", "L"] } else { ["heart", "lung"] };
        let card = CARD.replace(r#"["heart", "lung"]"#, &format!("{wards:?}"));
        let table = stays(wards);
        node.add_dataset("stays", &table, &["--unit", "person"]);
        let folder = federation.root().join("stays").join(node.agency());
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("stays.csv"), table).unwrap();
        let file = folder.join("stays.card.toml");
        fs::write(&file, card).unwrap();
        node.call(&["dataset", "card", "--name", "stays", "--set", file.to_str().unwrap()]).ok();
        node.edit("policy.toml", |policy| {
            let policy = policy.replace(r#"["toy"]"#, r#"["toy", "stays"]"#);
            format!("person_columns = {{ stays = \"patient\" }}\n{policy}")
        });
    }
}

pub(super) fn local_files_with_the_cards_give_the_same_plans(federation: &Federation) {
    let data = federation.root().join("stays");
    let query =
        ["query", "SELECT ward, AVG(age) FROM stays GROUP BY ward", "--plan", "--format", "report"];
    let real = eventually("every agency offers the stays", SHORT_TIMEOUT, || {
        let plan = federation.aggregator.call(&query);
        if plan.code == Some(0) && !plan.stderr.contains("without") {
            Ok(plan)
        } else {
            Err(plan.stderr)
        }
    });
    expect_words(
        "query",
        &real.stderr,
        &["warning: ward has different values", r#""H", "L" only at isle"#],
    );
    let real = parse(real);
    assert_eq!(real["warnings"].as_array().unwrap().len(), 1);
    assert_eq!(parse(run_locally(&query, &data)), real);

    let by_ward: &[&str] = &["table1", "--by", "ward"];
    for step in SCRIPT.into_iter().chain([by_ward]) {
        let words = [step, &["stays", "--plan", "--format", "json"]].concat();
        let real = parse(federation.aggregator.call(&words));
        assert_eq!(
            real["warnings"].to_string().contains("only at isle"),
            step == by_ward,
            "{real}"
        );
        assert_eq!(parse(run_locally(&words, &data)), real, "{step:?}");
    }
}

pub(super) fn a_script_for_synthetic_tables_runs_unchanged(federation: &Federation) {
    let data = federation.root().join("synthetic");
    federation
        .aggregator
        .call(&[
            "synthesize",
            "stays",
            "--from-cards",
            "--rows",
            "30000",
            "--out",
            data.to_str().unwrap(),
        ])
        .ok();
    assert!(!fs::read_to_string(data.join("north/stays.csv")).unwrap().contains(",=self"));
    let [cox, logistic, curves, table, .., stratified] = SCRIPT.map(|step| {
        let words = [step, &["stays", "--format", "json"]].concat();
        let (rehearsed, real) =
            (parse(run_locally(&words, &data)), parse(federation.aggregator.call(&words)));
        assert_eq!(outline(&rehearsed), outline(&real), "{step:?}");
        // The plan states the bounds, the levels, the person column and the time grid.
        let words = [&words[..], &["--plan"]].concat();
        assert_eq!(
            parse(run_locally(&words, &data))["releases"],
            parse(federation.aggregator.call(&words))["releases"]
        );
        real
    });
    assert_eq!(cox["formula"], r#"Surv(days, I(status == "Died")) ~ sex + stage"#);
    assert_eq!(cox["references"], serde_json::json!({ "sex": "male", "stage": "3" }));
    assert_eq!(stratified["strata"][1]["stratum"], "payer==self");
    expect_words("strata", &stratified["warnings"].to_string(), &["is not after the entry"]);
    let by_agency = ["regress", "Surv(days, status) ~ sex", "stays", "--agency-strata"];
    federation.aggregator.call(&by_agency).refused(&["agency_effects"]);
    assert_eq!(logistic["terms"][2]["term"], "payer==self");
    expect_words("regress", &logistic["warnings"].to_string(), &["I(relapse == 2) ~ age + payer"]);
    let job = logistic["job"].as_str().unwrap();
    let stored = parse(federation.aggregator.call(&["regress", "--job", job, "--format", "json"]));
    expect_words("--job", &stored["warnings"].to_string(), &["No card says"]);
    assert!(stored["row_account"]["read"]["sd"].as_f64().unwrap() > 0.0);
    assert_eq!(stored["row_account"], logistic["row_account"]);
    expect_words("plot", logistic["svg"].as_str().unwrap(), &["Warning: No card says"]);
    // The first interval of 500 days is divided at 50, 100 and 200. The 30,000 synthetic rows alone would give intervals
    // of 200 days.
    assert_eq!(curves["curves"][0]["points"][3]["time"], 500.0);
    expect_words("table1", &table["warnings"].to_string(), &[r#"--categorical \"stage"#]);
    let count = [
        "query",
        "SELECT COUNT(*) AS n FROM stays WHERE payer = '=self'",
        "--noise",
        "0",
        "--format",
        "json",
    ];
    assert!(parse(run_locally(&count, &data))[0]["n"].as_f64().unwrap() > 1000.0);
}

/// Returns a table with one stay for each patient.
fn stays([first_ward, second_ward]: [&str; 2]) -> String {
    let mut table = "patient,age,days,sex,stage,status,relapse,payer,ward\n".to_owned();
    for row in 0..ROWS {
        // Remainders by different primes are nearly independent.
        let pick = |prime: u32, [first, second]: [&'static str; 2]| {
            if (row % prime).is_multiple_of(2) { first } else { second }
        };
        let (sex, status) = (pick(2, ["male", "female"]), pick(5, ["0", "1"]));
        let (relapse, payer) = (pick(7, ["1", "2"]), pick(11, ["state", "=self"]));
        let ward = if row % 13 < 6 { first_ward } else { second_ward };
        let (age, days, stage) = (20 + row % 61, 1 + row * 37 % 887, 1 + row % 3);
        writeln!(table, "{row},{age},{days},{sex},{stage},{status},{relapse},{payer},{ward}")
            .unwrap();
    }
    table
}

/// Returns the parts of a result by which a script looks up its numbers.
fn outline(result: &Value) -> Vec<Value> {
    let names = |list: &str, keys: &[&str]| -> Value {
        let items = result[list].as_array().into_iter().flatten();
        // Noise alone lifts the count of unlisted values above its threshold in a few runs of a thousand.
        // A misread payer would put about half of the rows there, and must still show.
        let is_large = |item: &Value| item["percent"].as_f64().is_some_and(|share| share > 20.0);
        let items = items.filter(|item| item["level"] != "(other)" || is_large(item));
        items.flat_map(|item| keys.iter().map(|key| item[*key].clone())).collect()
    };
    vec![
        result["formula"].clone(),
        result["references"].clone(),
        names("terms", &["term"]),
        names("curves", &["group"]),
        result["curves"][0]["points"][0]["time"].clone(),
        names("rates", &["group"]),
        names("quartiles", &["group", "column"]),
        names("rows", &["group", "column", "level"]),
    ]
}

fn run_locally(words: &[&str], data: &Path) -> Outcome {
    call(Command::new(binaries::path(Program::Simulate)).args(words).arg("--data").arg(data))
}

fn parse(outcome: Outcome) -> Value {
    serde_json::from_str(&outcome.ok()).unwrap()
}
