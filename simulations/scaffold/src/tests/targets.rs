//! Tests how `tributary new` chooses the kind of target, its classes, event and exposure.

use tributary_drafting::Topic;
use tributary_job::spec::{BoundsFrom, LabelValues};

use super::fixture::{Random, run_new, run_new_error, run_new_with_prompts, table};

/// Returns a CSV table with a column `x` of random numbers and the target column `y`.
fn table_with_target(rows: usize, mut target: impl FnMut(usize, &mut Random) -> String) -> String {
    table("x,y", rows, |row, random| format!("{:.3},{}", random.normal(), target(row, random)))
}

/// Returns a CSV table of times to an event (`days`). The status `y` is `common` in three of four rows and `rare` in
/// the others.
fn survival_table(common: &str, rare: &str) -> String {
    table("x,days,y", 400, |row, random| {
        format!(
            "{:.3},{},{}",
            random.normal(),
            random.between(1, 90),
            if row % 4 == 0 { rare } else { common }
        )
    })
}

#[test]
fn an_ordinary_table_needs_no_option_and_gets_no_warning() {
    let text = table_with_target(500, |_, random| ["stayed", "left"][random.flip(0.3)].to_owned());
    let drafted = run_new(&text, "");
    assert_eq!((drafted.positive(), drafted.has_warning()), ("left", false));
    assert_eq!(drafted.job.data.bounds_from, BoundsFrom::Table);
    assert!(
        drafted.printed.contains("is \"left\", not \"stayed\". [--positive stayed]"),
        "{}",
        drafted.printed
    );
    assert!(drafted.printed.contains("not covered by epsilon"), "{}", drafted.printed);
    let file = std::fs::read_to_string(drafted.folder.path().join("new/decisions.json")).unwrap();
    let second_decision = serde_json::json!({
        "topic": "positive",
        "column": "y",
        "text": "The positive class is \"left\", not \"stayed\".",
        "option": "--positive stayed",
        "warning": false,
    });
    assert_eq!(serde_json::from_str::<serde_json::Value>(&file).unwrap()[1], second_decision);
    assert_eq!(run_new(&text, "--positive STAYED").positive(), "stayed");
    assert!(run_new_error(&text, "--positive gone").contains("is not a value"));
}

#[test]
fn rarity_does_not_decide_which_value_is_the_event() {
    assert_eq!(run_new(&survival_table("Dead", "Censored"), "--duration days").positive(), "Dead");
    assert_eq!(run_new(&survival_table("1", "0"), "--duration days").positive(), "1");
    let coded = survival_table("2", "1");
    assert!(run_new_error(&coded, "--duration days").contains("--event 2 or --event 1"));
    assert_eq!(run_new(&coded, "--duration days --event 2").positive(), "2");
    assert_eq!(
        // The user picks the prompt's second answer, which is the value "1".
        run_new_with_prompts(&coded, "--duration days", &mut |_| Some(1)).unwrap().positive(),
        "1"
    );
}

#[test]
fn one_of_several_values_can_be_the_event() {
    let text = table("x,days,y", 300, |row, random| {
        format!("{:.3},{},{}", random.normal(), 1 + row % 50, row % 3)
    });
    assert!(run_new_error(&text, "--duration days").contains("--event"));
    let drafted = run_new(&text, "--duration days --event 2");
    assert_eq!((drafted.positive(), drafted.rows_used()), ("2", 300));
}

#[test]
fn rows_without_a_usable_duration_are_left_out() {
    let text = table("x,days,y", 400, |row, random| {
        let days =
            ["", "-3", "unknown", "NA", "99999"].get(row % 50).map(|cell| (*cell).to_owned());
        let days = days.unwrap_or_else(|| random.between(0, 90).to_string());
        format!("{:.3},{days},{}", random.normal(), random.flip(0.5))
    });
    let drafted = run_new(&text, "--duration days");
    // Five of every 50 rows have an unusable duration.
    assert_eq!(drafted.rows_used(), 360);
    assert!(drafted.job.model.family().intervals().iter().all(|end| *end <= 90.0));
}

#[test]
fn exposure_is_not_inferred_from_a_column_name() {
    let text = table("smoke_exposure,population,y", 600, |row, random| {
        format!(
            "{},{},{}",
            random.flip(0.5),
            random.between(50, 300),
            [0, 0, 1, 0, 2, 3, 0, 9][row % 8]
        )
    });
    let drafted = run_new(&text, "");
    assert_eq!((&drafted.job.data.label.exposure, drafted.job.data.features.len()), (&None, 2));
    assert_eq!(drafted.rows_used(), 600);
    assert_eq!(drafted.option(Topic::Exposure, "population"), "--exposure population");
}

#[test]
fn ambiguous_numeric_target_requires_a_kind() {
    let suppressed = table_with_target(900, |_, random| match random.between(1, 35) {
        1..=5 => "<6".to_owned(),
        cases => cases.to_string(),
    });
    let error = run_new_error(&suppressed, "");
    assert!(
        error.contains("\"<6\"") && error.contains("--kind number or --kind classes"),
        "{error}"
    );
    let continuous = run_new(&suppressed, "--kind number");
    assert_eq!(continuous.job.data.label.values, LabelValues::Number { min: 6.0, max: 35.0 });
    assert_eq!(continuous.rows_used(), 900);
    assert_eq!(run_new(&suppressed, "--kind classes").classes().len(), 31);
    let diagnoses = table_with_target(600, |row, _| {
        ["401.9", "250.01", "428.0", "414.01", "486.3"][row % 5].to_owned()
    });
    assert!(run_new_error(&diagnoses, "").contains("may be codes"));
    assert_eq!(
        run_new(&table_with_target(900, |row, _| format!("{:03}", 1 + row % 24)), "")
            .classes()
            .len(),
        24
    );
    let ratings =
        run_new(&table_with_target(600, |row, _| (1.0 + (row % 9) as f64 / 2.0).to_string()), "");
    assert_eq!(ratings.job.data.label.values, LabelValues::Number { min: 1.0, max: 5.0 });
}

#[test]
fn a_sentinel_in_the_target_is_left_out_and_a_heavy_tail_is_not() {
    let coded = table_with_target(1000, |row, random| match row % 100 {
        0 => "999999999".to_owned(),
        1 => "-99999".to_owned(),
        2 if row == 2 => "#DIV/0!".to_owned(),
        _ => random.between(100, 200).to_string(),
    });
    let drafted = run_new(&coded, "");
    assert_eq!(drafted.job.data.label.values, LabelValues::Number { min: 100.0, max: 200.0 });
    // The 20 rows with a sentinel and the one row with "#DIV/0!" are left out.
    assert_eq!((drafted.rows_used(), drafted.option(Topic::Bounds, "y")), (979, "--keep y"));
    assert_eq!(run_new(&coded, "--keep y").rows_used(), 999);
    let mut largest: f64 = 0.0;
    let pareto = table_with_target(5000, |_, random| {
        let amount = (100.0 / (1.0 - random.uniform())).round();
        largest = largest.max(amount);
        amount.to_string()
    });
    let drafted = run_new(&pareto, "--epsilon none");
    assert!(
        matches!(drafted.job.data.label.values, LabelValues::Number { max, .. } if max >= largest)
    );
    assert!(!drafted.has_warning(), "{}", drafted.printed);
}

#[test]
fn boolean_spellings_merge_and_a_target_with_one_value_requires_the_positive_option() {
    let spelled = run_new(
        &table_with_target(300, |row, _| ["Y", "Yes", "N", "No", "Y"][row % 5].to_owned()),
        "",
    );
    assert_eq!((spelled.positive(), spelled.rows_used()), ("Y", 300));
    let marked = table_with_target(300, |row, _| ["X", "", "", "NA"][row % 4].to_owned());
    assert!(run_new_error(&marked, "").contains("--positive X"));
    let drafted = run_new(&marked, "--positive X");
    assert_eq!((drafted.positive(), drafted.rows_used()), ("X", 300));
}

#[test]
fn values_unique_to_one_person_stay_out_of_the_job() {
    // Patient 0 has twelve hospital stays (rows), and the others two each.
    let text = table("who,ward,y", 612, |row, random| match row {
        0..12 => "0,forensic,Crohn's".to_owned(),
        _ => format!(
            "{},{},{}",
            row / 2,
            ["a", "b"][random.flip(0.5)],
            ["flu", "cold", "gout"][row % 3]
        ),
    });
    assert_eq!(run_new(&text, "").classes().len(), 4);
    let drafted = run_new(&text, "--person who");
    assert!(!drafted.job_text.contains("Crohn") && !drafted.job_text.contains("forensic"));
    assert_eq!((drafted.rows_used(), drafted.option(Topic::Classes, "y")), (600, "--keep y"));
    assert_eq!(run_new(&text, "--person who --keep y").classes().len(), 4);
    let two_classes = table_with_target(300, |row, _| {
        if row == 0 { "Creutzfeldt-Jakob" } else { "flu" }.to_owned()
    });
    assert!(run_new_error(&two_classes, "").contains("--keep \"y\""));
    assert_eq!(
        run_new(&table_with_target(300, |row, _| usize::from(row == 0).to_string()), "").positive(),
        "1"
    );
}

#[test]
fn keep_all_drafts_a_job_for_a_tiny_table() {
    let text = table("row,constant,empty,name,y", 6, |row, _| {
        format!("{row},1,,n{row},{}", [0, 1, 0, 1, 2, 0][row])
    });
    let drafted = run_new(&text, "--keep-all --kind classes");
    assert_eq!((drafted.job.data.features.len(), drafted.classes().len()), (4, 3));
    assert_eq!(drafted.rows_used(), 6);
    assert_eq!(run_new(&text, "--keep-all --kind number --ignore name").job.data.features.len(), 3);
}

#[test]
fn with_noise_a_heavy_tail_is_clamped_and_a_light_one_is_not() {
    let upper_bound =
        |table: &str, arguments: &str| match run_new(table, arguments).job.data.label.values {
            LabelValues::Number { max, .. } => max,
            other => panic!("{other:?}"),
        };
    let costs = table_with_target(4000, |row, random| {
        format!("{:.2}", if row == 9 { 40_000.0 } else { 60.0 * (1.3 * random.normal()).exp() })
    });
    assert!((1000.0..5000.0).contains(&upper_bound(&costs, "--epsilon 1")));
    assert_eq!(run_new(&costs, "--epsilon 1").option(Topic::Bounds, "y"), "--keep y");
    for arguments in ["--epsilon none", "--epsilon 1 --keep y"] {
        assert!(upper_bound(&costs, arguments) >= 40_000.0);
    }
    let heights =
        table_with_target(1000, |_, random| format!("{:.2}", 170.0 + 9.0 * random.normal()));
    assert_eq!(upper_bound(&heights, "--epsilon 1"), upper_bound(&heights, "--epsilon none"));
}

#[test]
fn decisions_report_the_classes_and_merged_sites_and_survey_codes() {
    let rows = table("site,school,y", 1000, |row, random| {
        let school =
            if row % 20 == 0 { "-9".to_owned() } else { random.between(0, 11).to_string() };
        let site = if row < 10 { 10 + row } else { row % 4 };
        format!("s{site},{school},{}", ["yes", "no", "unknown"][random.between(0, 2)])
    });
    let drafted = run_new(&rows, "--site site");
    assert!(drafted.printed.contains("\"unknown\", \"yes\""));
    // The table has four large sites and ten sites with one row each.
    assert!(
        drafted.decision(Topic::Rows, "site").text.contains("14 values, which become 4 agencies")
    );
    assert!(drafted.printed.contains("Ranges in the files: school -9 to 11."));
}

#[test]
fn codes_that_are_equal_as_numbers_are_different_classes() {
    for codes in [["250.1", "250.10", "401.9"], ["01", "1", "2"], ["0.5", "0.50", "2"]] {
        let drafted =
            run_new(&table_with_target(300, |row, _| codes[row % 3].to_owned()), "--kind classes");
        assert_eq!((drafted.classes(), drafted.rows_used()), (&codes.map(str::to_owned)[..], 300));
        assert!(drafted.printed.contains("equal as numbers"), "{}", drafted.printed);
    }
    // Leaving out a rare code keeps the rows of its common twin.
    let rare = |row: usize, _: &mut Random| {
        if row == 0 { "250.10" } else { ["250.1", "401.9"][row % 2] }.to_owned()
    };
    assert_eq!(run_new(&table_with_target(300, rare), "--kind classes").rows_used(), 299);
    let sections = table_with_target(600, |row, _| format!("1.{}", 1 + row % 12));
    assert_eq!(run_new(&sections, "").classes().len(), 12);
    let both = table_with_target(400, |row, _| ["1", "1.0", "1.1", "1.10"][row % 4].to_owned());
    assert_eq!(run_new(&both, "--kind classes").classes(), ["1", "1.1", "1.10"]);
    let numbers = table_with_target(400, |row, _| ["1", "1.0", "2", "3"][row % 4].to_owned());
    assert_eq!(run_new(&numbers, "--kind classes").classes().len(), 3);
}
