//! Follows the remedy that `tributary new` prints for each reason to leave out a column of a table.
//!
//! The reasons that arise only from agencies' cards and studies are followed in the tests of `tributary-drafting` and
//! of the control plane.

use serde_json::{Value, json};
use tributary_drafting::{Decision, Topic};

use super::fixture::{Drafted, draft_tuning, run_new, run_new_with_card, table};

/// The target in a row of the test tables. It is the same for all rows of a group of eight.
fn target(row: usize) -> usize {
    (row / 8) * (row / 8) * 7919 % 101 % 2
}

/// Returns a table whose column `name` has the given cells.
fn table_with(name: &str, cell: fn(usize) -> String) -> String {
    table(&format!("{name};z;y"), 600, |row, random| {
        format!("{};{};{}", cell(row), random.between(0, 50), target(row))
    })
}

fn uses(drafted: &Drafted, column: &str) -> bool {
    let data = &drafted.job.data;
    data.features.iter().any(|feature| data.source_column(feature.name()) == column)
}

/// A column that is left out for one reason.
struct Case {
    name: &'static str,
    cell: fn(usize) -> String,
    arguments: &'static str,
    reason: &'static str,
}

fn case(name: &'static str, reason: &'static str, cell: fn(usize) -> String) -> Case {
    Case { name, cell, arguments: "", reason }
}

#[test]
fn every_offered_option_makes_the_job_use_the_column() {
    let cases = [
        Case {
            arguments: "--site x",
            ..case("x", "identifies the agency", |row| format!("s{}", row % 3))
        },
        case("x", "holds dates", |row| format!("2020-{:02}-{:02}", 1 + row % 12, 1 + row % 25)),
        case("x", "is empty", |_| String::new()),
        case("x", "the same in every row", |_| "kg".to_owned()),
        case("x", "decimal commas", |row| {
            if row % 10 == 3 { format!("w{}", row / 10 % 12) } else { format!("{},5", row % 77) }
        }),
        case("x", "free text", |row| {
            format!("seen by doctor {}", if row % 9 == 0 { 0 } else { row })
        }),
        case("x", "different number in each row", |row| row.to_string()),
        Case {
            arguments: "--person none",
            ..case("patient_id", "identifier of persons", |row| (row % 75).to_string())
        },
        case("order_id", "few rows for each value", |row| (row % 300).to_string()),
        case("x", "hardly any value", |row| {
            format!("v{}", if row % 100 == 0 { 0 } else { row % 300 })
        }),
        case("x", "same target in all rows", |row| format!("g{}", row / 8)),
        case("x", "gives the target away", |row| ["a", "b"][target(row)].to_owned()),
    ];
    for Case { name, cell, arguments, reason } in cases {
        let text = table_with(name, cell);
        let before = run_new(&text, arguments);
        let Decision { text: said, option, .. } = before.decision(Topic::LeftOut, name);
        assert!(said.contains(reason) && !uses(&before, name), "{reason}: {said}");
        let option = option.as_deref().unwrap_or_else(|| panic!("no option: {said}"));
        let after = run_new(&text, &format!("{arguments} {option}"));
        assert!(uses(&after, name), "{reason}: {}", after.printed);
        assert_eq!(after.rows_used(), 600, "{reason}");
    }
}

#[test]
fn column_of_rare_values_is_used_once_a_card_lists_them() {
    let text = table_with("x", |row| format!("name{row}"));
    let card = "[columns.x]\ncategory = { values = [\"name1\", \"name2\"] }\n";
    for (arguments, reason) in
        [("", "different text in each row"), ("--keep x", "has no value that")]
    {
        let before = run_new(&text, arguments);
        let Decision { text: said, option, .. } = before.decision(Topic::LeftOut, "x");
        assert!(said.contains(reason) && said.contains("list its values in a card"), "{said}");
        assert_eq!(*option, None);
        assert!(uses(&run_new_with_card(&text, card, arguments).unwrap(), "x"));
    }
}

#[test]
fn column_is_used_once_the_table_has_it_under_a_name_of_its_own() {
    let text = table_with("x", |row| (row % 7).to_string());
    let card = "[columns.w]\nnumber = { min = 0, max = 9 }\n";
    let absent = run_new_with_card(&text, card, "").unwrap();
    assert!(absent.decision(Topic::LeftOut, "w").text.contains("Add it to the table"));
    assert!(uses(&run_new_with_card(&text.replacen('x', "w", 1), card, "").unwrap(), "w"));
    let twice = table_with("x;x", |row| format!("{};{}", row % 7, row % 5));
    assert!(run_new(&twice, "").decision(Topic::LeftOut, "x").text.contains("Rename"));
    assert!(uses(&run_new(&twice.replacen('x', "w", 1), ""), "x"));
}

fn lines(row: impl Fn(usize) -> Value) -> String {
    (0..20).map(|number| format!("{}\n", row(number))).collect()
}

/// Returns the job's section `[data.text]` and the decisions about omitted columns.
fn tune(rows: &str, arguments: &[&str]) -> (toml::Value, Vec<Decision>) {
    let mut drafted = draft_tuning(rows, arguments).unwrap();
    drafted.decisions.retain(|decision| decision.topic == Topic::LeftOut);
    (drafted.job.parse::<toml::Table>().unwrap()["data"]["text"].clone(), drafted.decisions)
}

#[test]
fn free_text_and_unused_columns_can_join_a_tuning_jobs_prompt() {
    let report = |row| format!("report number {row} of the year");
    let drafted = run_new(&table_with("x", |row| format!("report number {row} of the year")), "");
    assert_eq!(drafted.option(Topic::LeftOut, "x"), "--text x");
    let rows = lines(|row| json!({ "x": report(row), "id": row, "y": "yes" }));
    let (text, left_out) = tune(&rows, &["--target", "y"]);
    let reported = left_out.iter().map(|each| (each.option.as_deref().unwrap(), each.warning));
    assert_eq!(Vec::from_iter(reported), [("--keep id", false), ("--keep x", true)]);
    assert!(text.get("prompt").is_none());
    assert_eq!(tune(&rows, &["--target", "y", "--keep", "x"]).0["prompt"].as_str(), Some("{x}"));
}

#[test]
fn preference_data_are_refused_until_their_label_is_ignored() {
    let with_labels = |labels: [Value; 2]| {
        lines(|row| json!({ "prompt": "Why?", "completion": "A gull.", "label": labels[row % 2] }))
    };
    for labels in [[json!(true), json!(false)], [json!(1), json!(0)]] {
        let rows = with_labels(labels);
        let error = draft_tuning(&rows, &[]).map(|_| ()).unwrap_err();
        assert!(error.contains("--ignore \"label\""), "{error}");
        assert_eq!(tune(&rows, &["--ignore", "label"]).0["answer"].as_str(), Some("completion"));
    }
    assert_eq!(tune(&with_labels([json!("birds"), json!("weather")]), &[]).1.len(), 1);
}

#[test]
fn conversations_without_a_user_are_refused_until_their_prompt_is_named() {
    let message = |role: &str, row| json!([{ "role": role, "content": format!("text {row}") }]);
    let rows =
        lines(|row| json!({ "ask": message("user", row), "reply": message("assistant", row) }));
    let error = draft_tuning(&rows, &["--target", "reply"]).map(|_| ()).unwrap_err();
    assert!(error.contains("role \"user\"") && error.contains("--prompt \"{COLUMN}\""), "{error}");
    let (text, left_out) = tune(&rows, &["--target", "reply", "--prompt", "{ask}"]);
    assert_eq!(
        (text["prompt"].as_str(), text["messages"].as_str()),
        (Some("{ask}"), Some("reply"))
    );
    assert_eq!(left_out, []);
    // The cells, not the names, show that this table has TRL's conversational layout.
    let (text, _) = tune(&rows.replace("ask", "prompt").replace("reply", "completion"), &[]);
    assert_eq!(
        (text["prompt"].as_str(), text["messages"].as_str()),
        (Some("{prompt}"), Some("completion"))
    );
}

#[test]
fn nested_field_is_named_and_can_be_used_once_it_is_a_text() {
    let rows = |choices: Value| {
        lines(|row| json!({ "question": format!("Why {row}?"), "choices": choices, "answer": "a" }))
    };
    for nested in [json!(["a", "b"]), json!({ "first": "a" })] {
        let (_, left_out) = tune(&rows(nested.clone()), &[]);
        assert!(
            left_out[0].warning && left_out[0].text.contains("store it as one text"),
            "{left_out:?}"
        );
        let refused =
            draft_tuning(&rows(nested), &["--prompt", "{choices}"]).map(|_| ()).unwrap_err();
        assert!(refused.contains("\"choices\" holds nested"), "{refused}");
    }
    assert_eq!(tune(&rows(json!("a or b")), &["--prompt", "{question} {choices}"]).1, []);
}

#[test]
fn placeholder_date_does_not_stretch_the_bounds_and_can_be_declared_missing() {
    let text = table_with("x", |row| match row % 15 {
        0 => "1900-01-01".to_owned(),
        day => format!("2020-{:02}-{day:02}", 1 + row % 12),
    });
    let before = run_new(&text, "--keep x");
    assert!(
        before.decision(Topic::Bounds, "x").warning && before.scale("decimal_year(x)").0 >= 2020.0
    );
    let after = run_new(&text, &format!("--keep x {}", before.option(Topic::Bounds, "x")));
    assert!(!after.has_warning() && after.rows_used() == 600, "{}", after.printed);
}

#[test]
fn only_long_texts_get_a_length_from_the_table_even_if_they_come_last() {
    let rows = |words: usize, count: usize| {
        format!("{}\n", json!({ "text": "word ".repeat(words) })).repeat(count)
    };
    let short = draft_tuning(&rows(10, 1100), &["--epsilon", "8"]).unwrap();
    assert!(
        !short.job.contains("characters") && !short.job.contains("bounds_from"),
        "{}",
        short.job
    );
    assert!(short.decisions.iter().all(|decision| decision.topic != Topic::Bounds));
    let long =
        draft_tuning(&[rows(10, 1100), rows(999, 100)].concat(), &["--epsilon", "8"]).unwrap();
    assert!(
        long.job.contains("characters = 5000\n") && long.job.contains("bounds_from = \"table\""),
        "{}",
        long.job
    );
    assert!(long.decisions.iter().any(|decision| decision.topic == Topic::Privacy));
}
