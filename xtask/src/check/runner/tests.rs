//! Runs the runner on a real libtest program whose tests pass, fail, skip, crash and hang.

use std::process::Command;

use super::summary::Status;
use super::*;
use crate::check::programs::{Program, list_tests};

const SAMPLE_TESTS: &str = r#"
#[test] fn a_passes() { println!("3 rows skipped: not a reason") }
#[test] fn b_lacks_a_program() { println!("skipped: there is no R") }
#[test] fn c_fails() { panic!("{}", std::env::var("WHY").unwrap()) }
#[test] fn d_crashes() { std::process::abort() }
#[test] fn e_hangs() { loop { std::thread::park() } }
#[test] #[ignore = "slow: takes minutes"] fn f_is_slow() {}
#[test] fn h_starts_a_program() { std::process::Command::new("echo").arg("hello").status().unwrap(); }
"#;

fn compile_sample(folder: &std::path::Path) -> Program {
    let (source, path) = (folder.join("sample.rs"), folder.join("sample"));
    std::fs::write(&source, SAMPLE_TESTS).unwrap();
    let mut rustc = Command::new("rustc");
    assert!(rustc.arg("--test").arg(source).arg("-o").arg(&path).status().unwrap().success());
    Program { package: "p".into(), path, folder: folder.to_owned() }
}

fn status<'a>(summary: &'a Summary, name: &str) -> &'a Status {
    &summary.tests.iter().find(|test| test.name == name).unwrap().status
}

#[test]
fn every_test_is_counted_once_as_passed_failed_or_skipped() {
    let folder = tempfile::tempdir().unwrap();
    let programs = [compile_sample(folder.path())];
    let timeout = Duration::from_secs(600);
    let settings = Settings { variables: &[("WHY", "because".into())], timeout };
    let select = |includes: fn(&Test<'_>) -> bool| -> Vec<_> {
        list_tests(&programs).unwrap().into_iter().filter(includes).collect()
    };
    let has_failed_with = |summary: &Summary, name: &str, words: &str| matches!(status(summary, name), Status::Failed(output) if output.contains(words));

    let summary =
        run(&select(|test| !test.is_ignored && test.name != "e_hangs"), &settings).unwrap();
    assert_eq!(
        summary.totals().to_string(),
        "1 skipped: there is no R\ntests: 2 passed, 2 failed, 1 skipped"
    );
    assert!(has_failed_with(&summary, "d_crashes", "ended abnormally"), "{summary:?}");
    let mut totals = summary.totals();

    let summary = run(&select(|test| !test.name.starts_with(['d', 'e'])), &settings).unwrap();
    totals.add(&summary.totals());
    assert_eq!(
        totals.to_string(),
        "2 skipped: there is no R\ntests: 5 passed, 3 failed, 2 skipped"
    );
    assert_eq!(*status(&summary, "f_is_slow"), Status::Passed);
    assert!(has_failed_with(&summary, "c_fails", "because"), "{summary:?}");

    let settings = Settings { timeout: Duration::from_millis(200), ..settings };
    let summary = run(&select(|test| test.name == "e_hangs"), &settings).unwrap();
    assert!(has_failed_with(&summary, "e_hangs", "timed out"), "{summary:?}");
}

#[test]
fn extra_thread_takes_compute_bound_batches_only_while_federation_tests_are_queued() {
    let programs = [END_TO_END_PACKAGE, "tributary", "tributary", "tributary-transport"]
        .map(|package| Program { package: package.into(), path: "p".into(), folder: "f".into() });
    let batches = || programs.iter().map(|program| Batch::new(program, Vec::new()));
    let taken = |mut queue: VecDeque<_>| {
        std::iter::from_fn(|| take_compute_bound_batch(&mut queue)).count()
    };
    assert_eq!([taken(batches().collect()), taken(batches().skip(1).collect())], [2, 0]);
}
