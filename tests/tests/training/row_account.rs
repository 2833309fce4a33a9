//! Tests the row account of a training job at real agencies.

#![allow(clippy::unwrap_used)]

use std::fs;

use tributary_tests::call::expect_words;
use tributary_tests::{Federation, Job};

#[test]
fn status_and_model_card_name_the_column_whose_values_were_clamped() {
    let federation = Federation::start(&["north", "east", "south"]);
    let (aggregator, file) = (&federation.aggregator, federation.root().join("job.toml"));
    let train = |text: &str, is_held: bool| {
        fs::write(&file, text).unwrap();
        let job = aggregator.call(&["job", "submit", file.to_str().unwrap()]).last_line();
        if is_held {
            aggregator.wait_until(&job, "held", tributary_tests::SHORT_TIMEOUT, |status| {
                status["held"] == true
            });
            aggregator.call(&["job", "resume", &job]).ok();
        }
        let status = aggregator.wait_until_done(&job);
        (job, status)
    };
    // Every value of `x1` is above these bounds.
    let unchecked = Job { epsilon: "2.0".into(), ..federation.job(2) }.to_toml();
    let unchecked = unchecked
        .replacen("max = 2.0", "max = -1.5", 1)
        .replace("[privacy]\n", "[privacy]\nstatistics_noise_multiplier = 8.0\n");

    let (job, status) = train(&format!("{unchecked}\n[data]\nrow_account = true\n"), true);
    let read = &status["row_account"]["read"];
    let (count, sd) = (read["count"].as_f64().unwrap(), read["sd"].as_f64().unwrap());
    assert!(sd > 0.0 && (count - 900.0).abs() < 6.0 * sd, "{status}");
    // Noise alone adds an entry to 0.01 % of the accounts, and its warning may come first.
    let warnings = status["row_warnings"].to_string();
    expect_words("the warnings", &warnings, &["x1 is outside its bounds"]);
    let shown = aggregator.call(&["job", "status", &job]).ok();
    expect_words("job status", &shown, &["Rows (noisy", "x1 clamped"]);
    let model = federation.root().join("model.safetensors");
    aggregator.call(&["model", "export", &job, "--out", model.to_str().unwrap()]).ok();
    let card = fs::read_to_string(model.with_file_name("model-card.md")).unwrap();
    expect_words("the card", &card, &["Rows (noisy", "x1 clamped"]);

    let (_, status) = train(&unchecked, false);
    expect_words("the note", status["row_note"].as_str().unwrap(), &["data.row_account = true"]);
}
