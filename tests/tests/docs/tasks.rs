//! Runs the guide "One model for many tasks" at three real nodes, and scores its predictions without Tributary.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::path::Path;

use tributary_tests::python;

use super::guide::{chapter, page, run_page};

/// Returns a CSV file without quotes as its header and its rows.
fn read(path: &Path) -> (Vec<String>, Vec<Vec<String>>) {
    let text = fs::read_to_string(path).unwrap();
    let mut rows = text.lines().map(|line| line.split(',').map(str::to_owned).collect());
    (rows.next().unwrap(), rows.collect())
}

fn column((header, rows): &(Vec<String>, Vec<Vec<String>>), name: &str) -> Vec<f64> {
    let at = header.iter().position(|own| own == name).unwrap();
    rows.iter().map(|row| row[at].parse().unwrap()).collect()
}

#[test]
#[ignore = "slow: trains until the model is accurate"]
fn an_agency_learns_the_tasks_that_only_others_have_labelled() {
    let Some(python) = python::interpreter() else { return };
    let dir = tempfile::tempdir().unwrap();
    let script = format!("'{}' '{}'/docs/", python.display(), tributary_tests::root().display());
    let guide = page("train/tasks.md").replace("python3 ../docs/", &script);
    // The federation's port is replaced by a free one only within the page.
    let guide = guide.replace(
        "source ../examples/guides/tasks-files.sh",
        &page("../examples/guides/tasks-files.sh"),
    );
    let end = "```sh\ntributary predict doe-new.csv --model model.safetensors --out own.csv\nkill $(jobs -p)\nwait\n```\n";
    let stdout = run_page(&(guide + end), dir.path());
    let status = chapter(&stdout, "Train the shared model");
    assert!(
        ["admitted", "part", "symptoms=R50"].iter().all(|task| status.contains(task)),
        "{status}"
    );

    let [truth, adapted, own, script] = ["doe-new.csv", "predictions.csv", "own.csv", "shared.csv"]
        .map(|name| read(&dir.path().join(name)));
    assert_eq!((&own.0, own.1.len()), (&script.0, 500));
    for name in &own.0 {
        let mut pairs = column(&own, name).into_iter().zip(column(&script, name));
        assert!(pairs.all(|(a, b)| (a - b).abs() < 1e-4), "{name}");
    }
    // Always answering no is right for 75 to 80 % of the reports, and the texts allow 95 to 100 %.
    for (task, at, yes) in
        [("admitted", 2, "yes"), ("symptoms=R50", 4, "R50"), ("symptoms=R11", 4, "R11")]
    {
        for predictions in [&own, &adapted] {
            let answers = column(predictions, task).into_iter().zip(&truth.1);
            let right = answers.filter(|(p, row)| (*p > 0.5) == row[at].contains(yes)).count();
            assert!(right > 440, "{task}: {right} of 500");
        }
    }
}
