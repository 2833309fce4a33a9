//! Tests that derived follow-up and overlap weights are not used silently where they would mislead.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use crate::means::Random;

/// Writes the table `t` of three agencies.
fn write_tables() -> tempfile::TempDir {
    let (folder, mut random) = (tempfile::tempdir().unwrap(), Random(1));
    for agency in ["a", "b", "c"] {
        let mut table = "age,treated,entry,exit,died\n".to_owned();
        for _ in 0..200 {
            let mut draw = |count: f64| (count * random.uniform()) as u32;
            let (age, treated, year, died) = (40 + draw(50.0), draw(2.0), draw(5.0), draw(2.0));
            table +=
                &format!("{age},{treated},2010-01-{},201{year}-07-15,{died}\n", 10 + draw(18.0));
        }
        fs::create_dir(folder.path().join(agency)).unwrap();
        fs::write(folder.path().join(agency).join("t.csv"), table).unwrap();
    }
    folder
}

fn analyse(folder: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tributary"));
    let shared = ["t", "--data", ".", "--epsilon", "none"];
    command.current_dir(folder).args(arguments).args(shared).output().unwrap()
}

fn says(output: &Output, text: &str) -> bool {
    String::from_utf8_lossy(&output.stderr).contains(text)
}

#[test]
fn overlap_weights_need_the_condition_of_their_propensity_model() {
    let folder = write_tables();
    let fit =
        ["regress", "--family", "logistic", "--json", "--where", "age >= 70", "treated ~ age"];
    fs::write(folder.path().join("fit.json"), analyse(folder.path(), &fit).stdout).unwrap();
    let weighted = |condition: &[&str]| {
        let model = ["regress", "--overlap", "fit.json", "died ~ treated"];
        analyse(folder.path(), &[&model, condition].concat())
    };
    let all_rows = weighted(&[]);
    assert!(!all_rows.status.success() && says(&all_rows, "repeat its condition"), "{all_rows:?}");
    for (condition, warns) in [("age >= 70", false), ("age >= 50", true)] {
        let output = weighted(&["--where", condition]);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(says(&output, "holds only for those rows"), warns, "{output:?}");
    }
}

#[test]
fn rates_of_follow_up_in_completed_years_are_withheld() {
    let folder = write_tables();
    for (time, is_withheld) in [("years(entry, exit)", true), ("(exit - entry)/365.25", false)] {
        let output = analyse(folder.path(), &["rates", &format!("Surv({time}, died) ~ 1")]);
        assert_eq!(output.status.success(), !is_withheld, "{output:?}");
        assert_eq!(says(&output, "only completed years"), is_withheld, "{output:?}");
    }
}

#[test]
fn a_negative_follow_up_and_values_outside_the_breaks_are_explained() {
    let folder = write_tables();
    for command in [&["rates"][..], &["regress", "--family", "cox"]] {
        let formula = "Surv(exit - entry - 400, died) ~ cut(age, c(50, 70, Inf))";
        let output = analyse(folder.path(), &[command, &[formula]].concat());
        assert!(says(&output, "is negative") && !says(&output, "half a day"), "{output:?}");
        assert!(says(&output, "is withheld"), "{output:?}");
        // The user has stated the breaks.
        let output = analyse(folder.path(), &[command, &[&formula.replace(" - 400", "")]].concat());
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(report.contains("a value of age outside (50,Inf]"), "{output:?}");
    }
}

#[test]
fn overlap_weights_warn_of_subgroups_that_their_model_does_not_balance() {
    let folder = write_tables();
    for (formula, warns) in [("treated ~ age + died", true), ("treated ~ (age) * died", false)] {
        let fit = analyse(folder.path(), &["regress", "--family", "logistic", "--json", formula]);
        fs::write(folder.path().join("fit.json"), fit.stdout).unwrap();
        let model = ["regress", "--overlap", "fit.json", "--by", "died", "age ~ treated"];
        let output = analyse(folder.path(), &model);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(says(&output, "model as treated ~ (age) * died"), warns, "{output:?}");
    }
}

#[test]
fn curves_that_are_withheld_for_clamped_times_name_an_end_of_follow_up_that_works() {
    let folder = write_tables();
    fs::write(folder.path().join("t.card.toml"), "[columns.age]\nnumber = { min = 0, max = 70 }\n")
        .unwrap();
    let curves = ["survival", "Surv(age, died) ~ 1", "--every", "10"];
    let output = analyse(folder.path(), &curves);
    assert!(!output.status.success() && says(&output, "use --until 60"), "{output:?}");
    let output = analyse(folder.path(), &[&curves[..], &["--until", "60"]].concat());
    assert!(output.status.success(), "{output:?}");
}
