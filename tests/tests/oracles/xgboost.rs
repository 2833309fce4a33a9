//! Checks that released trees give the same predictions in XGBoost.

use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::python;

#[test]
fn released_trees_predict_the_same_in_xgboost() {
    let Some(python) = python::interpreter() else {
        return;
    };
    let script = python::folder().join("load_xgboost.py");
    let mut command = Command::new(python);
    let outcome = call(command.arg(script).arg(binaries::path(Program::Simulate)));
    assert_eq!(outcome.code, Some(0), "{}{}", outcome.stdout, outcome.stderr);
    assert!(outcome.stdout.contains("largest difference"), "{}", outcome.stdout);
}
