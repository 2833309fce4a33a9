//! `tributary model compare` with several versions, and the threshold for review that it derives.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

const WORDS: &str = "{ kind = 'words', column = 'text', buckets = 256, max_words = 8 }";
const SIZE: &str = "{ kind = 'numeric', column = 'size', min = 0, max = 10 }";
const PLACE: &str = "{ column = 'place', classes = ['home', 'road', 'ship'] }";

/// Writes a table in which the text tells the place and the size does not. Every fifth text is blank.
fn write_table(path: &Path, rows: std::ops::Range<usize>) {
    let row = |at: usize| {
        let text = if at.is_multiple_of(5) { "" } else { ["house", "street", "deck"][at % 3] };
        let (place, big) =
            (["home", "road", "ship"][at % 3], ["no", "yes"][usize::from(at % 7 > 4)]);
        format!("{text},{}.{at:04},{place},{big}\n", at % 7)
    };
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, "text,size,place,big\n".to_owned() + &rows.map(row).collect::<String>())
        .unwrap();
}

/// Returns the command's output, or its errors if it fails.
fn call(folder: &Path, line: &str) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tributary"));
    let output = command.args(line.split(' ')).current_dir(folder).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

/// Trains a model into the folder `name`, and returns the summary.
fn train(folder: &Path, name: &str, (feature, label): (&str, &str)) -> String {
    for table in ["a/train", "b/train", "c/train", "test"] {
        write_table(&folder.join(format!("data/{table}.csv")), 0..700);
    }
    let job = format!(
        "name = 'reports'\ndescription = 'Reports.'\nagencies = ['a', 'b', 'c']\ndataset = 'reports'\n\
         training = {{ rounds = 20, learning_rate = 2.0 }}\nmodel = {{ family = 'mlp', hidden = [] }}\n\
         privacy = {{ mode = 'record', epsilon = 8.0, delta = 1e-6, sampling_rate = 0.5 }}\n\
         data.features = [{feature}]\ndata.label = {label}"
    );
    fs::write(folder.join("job.toml"), job).unwrap();
    let scenario = "job = 'job.toml'\ndata = 'data'\nseed = 1\nprotocol = 'sums'\n";
    fs::write(folder.join("scenario.toml"), scenario).unwrap();
    call(folder, &format!("run scenario.toml --out {name} --no-comparisons --verbose")).unwrap()
}

#[test]
fn versions_with_different_columns_are_compared_and_the_threshold_is_that_of_predict() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_table(&folder.join("new.csv"), 700..1400);
    train(folder, "old", (SIZE, "{ column = 'place', classes = ['ship', 'road', 'home'] }"));
    train(folder, "new", (WORDS, PLACE));
    let printed = call(folder, "model compare old new --test new.csv").unwrap();
    assert!(printed.starts_with("new is better than old in accuracy and loss\n"), "{printed}");
    assert!(printed.contains("old: no threshold reaches accuracy 0.95"), "{printed}");
    let report = call(folder, "model compare old new --test new.csv --accuracy 0.9 --json");
    let report: Value = serde_json::from_str(&report.unwrap()).unwrap();
    assert_eq!(report["test"]["records"], 700);
    let loss = &report["scores"][3];
    assert!(loss["metric"] == "loss" && loss["interval"][1].as_f64().unwrap() < 0.0, "{loss}");

    let review = &report["versions"][1]["review"][0];
    assert_eq!(review["share"], 0.8, "{review}");
    let option = review["option"].as_str().unwrap();
    let coded = call(folder, &format!("predict new.csv --model new --out - {option}")).unwrap();
    assert_eq!(coded.lines().filter(|line| line.contains(",no,")).count(), 560);
}

#[test]
fn a_risk_model_shows_its_riskiest_tenth_and_is_not_compared_with_its_opposite() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_table(&folder.join("new.csv"), 700..1400);
    let summary = train(folder, "yes", (SIZE, "{ column = 'big', positive = 'yes' }"));
    train(folder, "no", (SIZE, "{ column = 'big', positive = 'no' }"));
    let alone = call(folder, "model compare yes data/a/train.csv --test new.csv").unwrap();
    for printed in [summary, alone] {
        assert!(printed.contains("the riskiest tenth has 35 % of the 200 cases"), "{printed}");
        assert!(!printed.contains("confidence"), "{printed}");
    }
    for (arguments, reason) in [
        ("yes no", "the positive class of \"big\" is \"yes\" for the first, and \"no\""),
        ("yes yes new.csv", "new.csv is no model"),
        ("yes yes --accuracy 95", "such as 0.95"),
    ] {
        let error = call(folder, &format!("model compare {arguments} --test new.csv")).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}
