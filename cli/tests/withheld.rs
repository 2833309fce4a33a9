//! Tests that local training and predictions stop where their result would be wrong, and no longer mislead elsewhere.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::process::{Command, Output};

use serde_json::Value;

struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    fn write_table(&self, name: &str, header: &str, rows: usize, row: impl Fn(usize) -> String) {
        let rows: String = (0..rows).map(|at| row(at) + "\n").collect();
        self.write(name, &format!("{header}\n{rows}"));
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    fn call(&self, line: &str) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tributary"));
        command.args(line.split(' ')).current_dir(self.0.path()).output().unwrap()
    }

    /// Returns what a successful command printed on both streams.
    fn run(&self, line: &str) -> String {
        let output = self.call(line);
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success(), "{line}: {printed}");
        printed
    }

    fn assert_refused(&self, line: &str, words: &[&str]) {
        let output = self.call(line);
        let errors = String::from_utf8(output.stderr).unwrap();
        let is_explained = words.iter().all(|word| errors.contains(word));
        assert!(!output.status.success() && is_explained, "{line}: {errors}");
    }

    /// Trains the model `model` on `all.csv`, and returns its summary.
    fn train(&self, options: &str) -> Value {
        self.run(&format!("new all.csv {options} --out job --replace"));
        self.run("run job/scenario.toml --out model --no-comparisons");
        serde_json::from_str(&self.read("model/summary.json")).unwrap()
    }

    /// Returns the first column of the predictions for a table.
    fn predict(&self, table: &str, options: &str) -> Vec<String> {
        self.run(&format!("predict {table} {options} --out out.csv"));
        let first = |line: &str| line.split(',').next().unwrap().to_owned();
        self.read("out.csv").lines().skip(1).map(first).collect()
    }
}

/// Returns a number from 0 to 1 that looks random, and depends only on the arguments.
fn draw(row: usize, column: usize) -> f64 {
    // The finaliser of SplitMix64.
    let mut bits = (64 * row as u64 + column as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (bits >> 48) as f64 / 65_536.0
}

fn yes_if(condition: bool) -> &'static str {
    if condition { "yes" } else { "no" }
}

#[test]
fn predict_refuses_another_coding_system() {
    let folder = Folder::new();
    let stay = |[ill, other]: [&str; 2], row: usize| {
        let is_ill = row.is_multiple_of(4);
        format!("{};{other},{}", if is_ill { ill } else { other }, yes_if(is_ill))
    };
    folder.write_table("all.csv", "diagnoses,died", 800, |row| stay(["I50.9", "E11.9"], row));
    folder.write_table("old.csv", "diagnoses,died", 5, |row| stay(["428.0", "250.00"], row));
    folder.write_table("new.csv", "diagnoses,died", 1, |row| stay(["Z99.89", "K21"], row));
    let predict = "predict old.csv --model model/model.safetensors --out old.out";
    for card in ["", r"columns.diagnoses.codes.pattern = '[A-Z]\d\d(\.\d+)?'"] {
        folder.write("all.card.toml", card);
        folder.train("--target died --text diagnoses --epsilon none");
        folder.assert_refused(predict, &["withheld", "\"diagnoses\"", "coding system"]);
        assert_eq!(folder.predict("new.csv", "--model model").len(), 1);
    }
    assert!(!folder.0.path().join("old.out").exists());
    assert!(folder.run(&format!("{predict} --show-withheld")).contains("UNRELIABLE"));
    assert_eq!(folder.predict("all.csv", "--model model").len(), 800);
}

#[test]
fn predict_refuses_a_column_from_a_quarter_and_twenty_unusable_cells() {
    let folder = Folder::new();
    let row = |row: usize, sex: &str| format!("{},{sex},{}", row % 80, yes_if(row % 80 > 50));
    folder.write_table("all.csv", "age,sex,died", 800, |at| row(at, ["female", "male"][at % 2]));
    folder.write(
        "all.card.toml",
        "columns.sex.category.values = ['female', 'male']\ncolumns.age.number = { min = 0, max = 120 }\n\
         columns.died.category.values = ['no', 'yes']",
    );
    folder.train("--target died --epsilon none");
    for (rows, unusable, cell, is_refused) in
        [(80, 20, "1", true), (81, 20, "1", false), (19, 19, "1", false), (80, 80, "", false)]
    {
        let sex = |at| if at < unusable { cell } else { "male" };
        folder.write_table("new.csv", "age,sex,died", rows, |at| row(at, sex(at)));
        let output = folder.call("predict new.csv --model model --out out.csv");
        assert_eq!(!output.status.success(), is_refused, "{unusable} of {rows}: {output:?}");
    }
    folder.write_table("new.csv", "age,sex", 80, |at| format!("{},male", 365 * (at + 1)));
    folder.assert_refused("predict new.csv --model model --out out.csv", &["\"age\"", "unit"]);
}

#[test]
fn a_target_far_from_zero_keeps_its_precision() {
    let folder = Folder::new();
    let time = |row| 1.8e9 + 200.0 * draw(row, 0);
    folder.write_table("all.csv", "x,time", 2000, |row| {
        format!("{:.4},{:.1}", draw(row, 0) + 0.3 * draw(row, 1) / 10.0, time(row))
    });
    folder.train("--target time --keep x --family mlp --epsilon none");
    let predicted = folder.predict("all.csv", "--model model");
    let errors = predicted.iter().enumerate();
    let error: f64 =
        errors.map(|(row, cell)| (cell.parse::<f64>().unwrap() - time(row)).abs()).sum();
    // 32 bits have a step of 128 here.
    assert!(error / 2000.0 < 10.0, "{error}");
}

#[test]
fn training_stops_for_misread_rows_unless_the_user_insists() {
    let folder = Folder::new();
    folder.write_table("all.csv", "age,died", 1000, |row| {
        format!("{},{}", row % 80 * if row < 200 { 12 } else { 1 }, yes_if(row % 80 > 50))
    });
    folder.write(
        "all.card.toml",
        "columns.age.number = { min = 0, max = 120 }\ncolumns.died.category.values = ['no', 'yes']",
    );
    folder.run("new all.csv --target died --out job");
    let run = "run job/scenario.toml --out model --no-comparisons --rounds 3";
    folder.assert_refused(run, &["withheld", "age", "--show-withheld"]);
    assert!(!folder.0.path().join("model/model.safetensors").exists());
    assert!(folder.run(&format!("{run} --show-withheld")).contains("UNRELIABLE"));
}

#[test]
fn only_a_short_list_of_values_must_be_complete() {
    let folder = Folder::new();
    folder.write_table("all.csv", "town,died", 1000, |row| {
        format!("t{},{}", row % 40, yes_if(row % 3 == 0))
    });
    for (listed, is_refused) in [(1, false), (20, true), (21, false)] {
        let values = Vec::from_iter((0..listed).map(|at| format!("t{at}")));
        let card = format!(
            "columns.town.category.values = {values:?}\ncolumns.died.category.values = ['no', 'yes']"
        );
        folder.write("all.card.toml", &card);
        folder.run("new all.csv --target died --keep town --out job --replace");
        let output = folder.call("run job/scenario.toml --out model --no-comparisons --rounds 6");
        assert_eq!(!output.status.success(), is_refused, "{listed}: {output:?}");
    }
}

#[test]
fn a_recognised_person_is_never_in_both_training_and_test() {
    let folder = Folder::new();
    // Nothing predicts the outcome of a new patient, but the columns recognise a known one.
    folder.write_table("all.csv", "patient_id,a,b,c,d,ill", 3000, |row| {
        let patient = row % 300;
        let cells =
            (0..4).map(|at| format!("{:.3},", draw(patient, at) + draw(row, at + 5) / 100.0));
        format!("P{patient:04},{}{}", cells.collect::<String>(), yes_if(draw(patient, 4) < 0.5))
    });
    let auc = |options: &str| folder.train(options)["test_auc"].as_f64().unwrap();
    assert!(auc("--target ill --epsilon none") < 0.7);
    assert!(auc("--target ill --epsilon none --person none") > 0.8);
}

#[test]
fn adaptation_keeps_a_class_of_which_the_agency_has_no_case() {
    let folder = Folder::new();
    let injury = |row: usize, kind: usize| {
        let cell = |at| format!("{:.2},", f64::from(u8::from(at == kind)) + draw(row, at));
        (0..3).map(cell).collect::<String>() + ["fall", "cut", "burn"][kind]
    };
    let header = "a,b,c,injury";
    folder.write_table("all.csv", header, 3000, |row| injury(row, row % 3));
    folder.write_table("own.csv", header, 600, |row| injury(10_000 + row, row % 2));
    folder.write_table("burns.csv", header, 200, |row| injury(20_000 + row, 2));
    folder.train("--target injury --keep a --keep b --keep c --family mlp --epsilon 4");
    folder.run("model adapt model own.csv --out adapted");
    for model in ["model", "adapted"] {
        let codes = folder.predict("burns.csv", &format!("--model {model} --code"));
        let found = codes.iter().filter(|code| *code == "burn").count();
        assert!(found >= 190, "{model}: {found}");
    }
}

#[test]
fn evaluate_leaves_out_the_rows_that_training_does() {
    let folder = Folder::new();
    folder.write_table("all.csv", "age,days,dead", 1000, |row| {
        let days =
            if row == 7 { String::new() } else { format!("{:.0}", 1.0 + 90.0 * draw(row, 1)) };
        format!("{:.0},{days},{}", 20.0 + 70.0 * draw(row, 0), yes_if(draw(row, 2) < 0.6))
    });
    folder.train("--target dead --duration days --epsilon 4");
    let printed = folder.run("evaluate --data all.csv --model model --epsilon none");
    assert!(printed.contains("999"), "{printed}");
}

#[test]
fn a_draft_asks_whether_grouped_digits_are_codes() {
    let folder = Folder::new();
    folder.write_table("all.csv", "diagnoses,died", 3000, |row| {
        let code = |at| 101 + 20 * (40.0 * draw(row, at)) as usize;
        let mut codes = Vec::from_iter((0..2 + row % 3).map(|at| code(at).to_string()));
        let is_ill = draw(row, 8) < 0.3;
        if is_ill {
            codes[row % 2] = "428".to_owned();
        }
        format!("\"{}\",{}", codes.join(","), yes_if(is_ill))
    });
    let new = "new all.csv --target died --out job";
    folder.assert_refused(new, &["diagnoses", "--text", "--number"]);
    folder.run(&format!("{new} --number diagnoses"));
    let summary = folder.train("--target died --text diagnoses --epsilon none");
    assert!(summary["test_auc"].as_f64().unwrap() > 0.95, "{summary}");
}

#[test]
fn standardised_columns_make_no_record_a_total() {
    let folder = Folder::new();
    // Each of four sites has six flags, of which a fifth is set, scaled to a mean of 0 and a variance of 1.
    folder.write_table("all.csv", "a,b,c,d,e,f,sick", 600, |row| {
        let flag = |step: usize| if (row * step / 3).is_multiple_of(5) { "2.0," } else { "-0.5," };
        [3, 6, 9, 12, 1, 2].map(flag).concat() + yes_if(draw(row, 0) < 0.5)
    });
    folder.run("new all.csv --target sick --out job");
}

#[test]
fn a_mapping_merges_no_codes_that_the_model_tells_apart() {
    let folder = Folder::new();
    let codes = ["250", "250.0", "V45"];
    folder.write_table("all.csv", "dx,y", 900, |row| {
        format!("{},{}", codes[row % 3], u8::from((row % 3 == 1) != (row % 10 == 0)))
    });
    assert!(folder.run("new all.csv --target y --out draft").contains("stay different values"));
    folder.train("--target y --epsilon none");
    folder.write_table("new.csv", "dx", 200, |row| codes[row % 2].to_owned());
    folder.write("empty.toml", "");
    for options in ["--model model", "--model model --mapping empty.toml"] {
        folder.predict("new.csv", options);
        let risk = |line: &str| line.rsplit(',').next().unwrap().parse::<f64>().unwrap();
        let risks = Vec::from_iter(folder.read("out.csv").lines().skip(1).map(risk));
        assert!(risks[0] < 0.3 && risks[1] > 0.7, "{options}: {risks:?}");
    }
}
