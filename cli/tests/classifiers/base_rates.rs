//! A linear model on words starts each yes-or-no task at the rate of yes that the statistics round has counted.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::process::Command;

/// Its one step is too short to change a prediction.
const JOB: &str = r#"
name = "reports"
description = "Base rates."
agencies = ["a", "b", "c"]
dataset = "reports"
data.features = [{ kind = "words", column = "text", buckets = 16, max_words = 4 }]
data.row_account = true
model = { family = "mlp", hidden = [] }
training = { rounds = 1, learning_rate = 1e-6, calibration_rounds = 0 }
privacy = { mode = "record", epsilon = 8.0, delta = 1e-6, sampling_rate = 0.5 }
"#;

/// Returns the predictions for an empty text. Of all records, 90 % are `safe`, and 20 % have one of two codes.
fn predict_without_words(label: &str) -> Vec<f64> {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    let row = |at: usize| {
        let safe = if at.is_multiple_of(10) { "no" } else { "yes" };
        format!("report {at},{safe},{}\n", ["01", "none", "none", "none", "none"][at % 5])
    };
    let table = format!("text,safe,harm\n{}", (0..4000).map(row).collect::<String>());
    for name in ["a/train.csv", "b/train.csv", "c/train.csv", "test.csv"] {
        write(&format!("data/{name}"), &table);
    }
    write("job.toml", &format!("{JOB}data.label = {label}\n"));
    write("scenario.toml", "job = 'job.toml'\ndata = 'data'\nseed = 1\nprotocol = 'sums'\n");
    write("new.csv", "id,text\n1,\n");
    for arguments in
        ["run scenario.toml --out out --no-comparisons", "predict new.csv --model out --out p.csv"]
    {
        let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
        let output = command.args(arguments.split(' ')).current_dir(&folder).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    let predicted = fs::read_to_string(folder.path().join("p.csv")).unwrap();
    predicted.lines().nth(1).unwrap().split(',').map(|cell| cell.parse().unwrap()).collect()
}

#[test]
fn an_untrained_model_predicts_the_rate_of_yes() {
    let several = "{ targets = [{ column = 'safe', positive = 'yes' }, { column = 'harm', codes = ['01', '02'] }] }";
    for (label, rates) in [
        ("{ column = 'safe', positive = 'yes' }", &[0.9][..]),
        ("{ column = 'safe', positive = 'no' }", &[0.1]),
        (several, &[0.9, 0.1, 0.1]),
    ] {
        let found = predict_without_words(label);
        let is_close = found.iter().zip(rates).all(|(found, rate)| (found - rate).abs() < 0.02);
        assert!(is_close && found.len() == rates.len(), "{label}: {found:?}");
    }
}
