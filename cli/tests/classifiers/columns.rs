//! A head on an encoder that also reads the other columns of its table.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::{call, predict, train, write_encoder, write_lines};

/// The label is a vote of the first text, the age and the ward, so that any two of them predict three quarters of the labels.
/// The encoder does not know the words of the second text.
fn row(at: usize) -> Value {
    let [fire, old, north, late] = [1, 2, 4, 8].map(|period| at / period % 2);
    json!({
        "story": format!("{}{}", ["calm", "fire"][fire], " note".repeat(at % 3)),
        "remark": (["seen early", "seen late"][late]),
        "age": 20 + 50 * old + at % 11,
        "ward": (["south", "north"][north]),
        "label": if fire + old + north >= 2 { "yes" } else { "no" },
        "late": late,
    })
}

#[test]
fn a_head_reads_texts_numbers_and_categories_and_can_be_adapted() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_lines(&folder.join("t.jsonl"), (0..1600).map(row));
    write_encoder(&folder.join("base"), 1.0);
    let options = "t.jsonl --base base --target label --ignore late";
    let (printed, accuracy) = train(folder, &format!("{options} --keep story"));
    assert!(accuracy < 0.85, "{accuracy}: {printed}");
    for texts in ["--text story", "--text remark --text story"] {
        let (printed, accuracy) = train(folder, &format!("{options} {texts}"));
        assert!(accuracy > 0.95, "{texts}: {accuracy}: {printed}");
    }

    let without_texts = [(25, "south"), (75, "north")]
        .map(|(age, ward)| json!({ "story": "", "remark": null, "age": age, "ward": ward }));
    write_lines(&folder.join("new.jsonl"), without_texts.into_iter());
    let predicted = predict(folder, "new.jsonl");
    assert!(predicted[0] < 0.5 && predicted[1] > 0.5, "{predicted:?}");

    write_lines(&folder.join("own.jsonl"), (2000..2096).map(row));
    write_lines(&folder.join("test.jsonl"), (3000..3016).map(row));
    let adapt = "model adapt out own.jsonl --target late --test test.jsonl --out own --json";
    let mut command = Command::new(env!("CARGO_BIN_EXE_tributary"));
    let output = command.args(adapt.split(' ')).current_dir(folder).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let card: Value = serde_json::from_slice(&output.stdout).unwrap();
    for (task, model) in [(0, "alone"), (0, "adapted"), (1, "alone"), (1, "adapted")] {
        assert!(card["scores"]["tasks"][task][model].as_f64().unwrap() > 0.95, "{card}");
    }

    let job = fs::read_to_string(folder.join("job/job.toml")).unwrap();
    let job = job.replace("layers = 0", "layers = 1").replace("text_features = {}", "");
    fs::write(folder.join("job/job.toml"), job).unwrap();
    let error = call(folder, "check-config job/scenario.toml").unwrap_err();
    assert!(error.contains("neither adapters"), "{error}");
}
