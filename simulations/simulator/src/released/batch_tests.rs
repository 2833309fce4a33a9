//! Tests of what a nightly batch relies on: tables of any length, complete outputs, flags and the row account.

use std::fs;

use tributary_job::spec::LabelSpec;

use super::tests::{age_model, example_model, prepare, text_model};
use super::*;

/// More rows than one batch holds.
const LONG: usize = 4096 + 7;

fn run(options: &PredictOptions) -> (String, prediction::Report) {
    let report = predict(options, TrainerKind::Reference).unwrap();
    (fs::read_to_string(&options.request.out).unwrap(), report)
}

#[test]
fn batches_give_the_rows_and_the_account_of_the_whole_table() {
    let folder = tempfile::tempdir().unwrap();
    let row =
        |at: usize| format!("{at},{},{},0,4\n", at % 5, ["Rome", "Oslo"][usize::from(at % 5 == 2)]);
    let table = format!("who,age,town,p0,p1\n{}", (0..LONG).map(row).collect::<String>());
    let mut options = prepare(folder.path(), &example_model(), table.as_bytes());
    options.request.id = Some("who".into());
    let (csv, report) = run(&options);
    let rows = Vec::from_iter(csv.lines().skip(1).map(|line| line.split_once(',').unwrap()));
    assert!(rows.len() == LONG && rows[0].1 != rows[1].1);
    assert!(rows.iter().enumerate().all(|(at, row)| *row == (&at.to_string(), rows[at % 5].1)));
    assert_eq!(
        report.notes(None)[1],
        "Rows: 4,103 read, 4,103 used; changed: 821 (town not listed)."
    );

    // A bad row in the second batch leaves the earlier output, and no other file.
    fs::write(&options.table, table + "last,old,Rome,0,4\n").unwrap();
    let error = predict(&options, TrainerKind::Reference).unwrap_err().to_string();
    assert!(error.contains("line 4105"), "{error}");
    assert_eq!(fs::read_to_string(&options.request.out).unwrap(), csv);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 3);
}

#[test]
fn a_table_without_rows_gives_a_header_and_the_note_names_the_positive_class() {
    let folder = tempfile::tempdir().unwrap();
    let mut options =
        prepare(folder.path(), &age_model(LabelSpec::binary("ill", "no", "yes")), b"age,n\n");
    let (csv, report) = run(&options);
    assert_eq!((csv.as_str(), report.warnings.len()), ("probability\n", 0));
    let note = "predicted with stays@2; the probability is that of ill = \"no\"";
    assert_eq!(report.notes(Some("stays@2".into()))[0], note);
    fs::write(&options.table, "years,n\n").unwrap();
    assert!(
        predict(&options, TrainerKind::Reference)
            .unwrap_err()
            .to_string()
            .contains("no column \"age\"")
    );
    fs::write(&options.table, "age,n\n").unwrap();
    options.request.out.set_extension("npy");
    predict(&options, TrainerKind::Reference).unwrap();
    assert!(String::from_utf8_lossy(&fs::read(&options.request.out).unwrap()).contains("(0, 1)"));
}

#[test]
fn cut_blank_and_marker_texts_are_accounted_for() {
    let folder = tempfile::tempdir().unwrap();
    let table = "n,note\n1,fell\n2,fell from a ladder\n3,\u{a0}\n4,N/A\n5,--\n";
    let mut options = prepare(folder.path(), &text_model(), table.as_bytes());
    options.request.inputs = true;
    let (csv, report) = run(&options);
    assert_eq!(csv.lines().count(), 6);
    assert_eq!(
        report.notes(None),
        ["Rows: 5 read, 4 used; left out: 1 (note missing); changed: 1 (note cut)."]
    );
    let warnings = report.warnings.join("\n");
    assert!(
        warnings.contains("N/A, in 2 of the rows") && warnings.contains("note is too long"),
        "{warnings}"
    );
}

#[test]
fn codes_are_added_to_the_same_probabilities_and_an_empty_row_is_flagged() {
    let folder = tempfile::tempdir().unwrap();
    let model = age_model(LabelSpec::binary("ill", "yes", "no"));
    let mut options = prepare(folder.path(), &model, b"n,age\n1,30\n2,\n");
    let (plain, _) = run(&options);
    let [first, second] = [1, 2].map(|at| plain.lines().nth(at).unwrap().parse::<f32>().unwrap());
    let (code, confidence) = if first < 0.5 { ("no", 1.0 - first) } else { ("yes", first) };
    options.request.codes.review_below = vec![confidence.to_string().parse().unwrap()];
    assert_eq!(
        run(&options).0,
        format!(
            "code,confidence,review,review_reason,probability\n{code},{confidence},no,,{first}\n,,yes,blank,{second}\n"
        )
    );
    prepare(folder.path(), &age_model(LabelSpec::count("n", 9.0)), b"age\n30\n");
    assert!(
        predict(&options, TrainerKind::Reference)
            .unwrap_err()
            .to_string()
            .contains("is no classifier")
    );
}
