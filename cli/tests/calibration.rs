//! Tests the warnings of `tributary demo` and `tributary run` that a model's predictions are miscalibrated, or that the
//! model was still learning when training ended.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// Runs the program in a folder; returns its exit code and all that it printed.
fn simulate(folder: &Path, arguments: &str) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
    let output = command.current_dir(folder).args(arguments.split(' ')).output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn succeed(folder: &Path, arguments: &str) -> String {
    let (code, output_text) = simulate(folder, arguments);
    assert_eq!(code, Some(0), "{output_text}");
    output_text
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

/// Creates a folder with a table of 8,000 rows, about a seventh of them positive, and the job that `tributary new`
/// writes for it with `options`.
fn project(options: &str) -> tempfile::TempDir {
    let (dir, mut table) = (tempfile::tempdir().unwrap(), "dose,age,y\n".to_owned());
    // A linear congruential generator yields reproducible values in `[0, 1)`.
    let mut state = 5_u64;
    let mut uniform = move || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 11) as f64 / (1_u64 << 53) as f64
    };
    for _ in 0..8000 {
        let (dose, age) = (uniform(), uniform());
        let risk = 1.0 / (1.0 + (4.2 - 3.0 * dose - 1.2 * age).exp());
        writeln!(table, "{dose:.2},{:.0},{}", 20.0 + 60.0 * age, u8::from(uniform() < risk))
            .unwrap();
    }
    fs::write(dir.path().join("table.csv"), table).unwrap();
    succeed(dir.path(), &format!("new table.csv --target y --out job {options}"));
    dir
}

const RUN: &str = "run job/scenario.toml --out out --no-comparisons";

#[test]
fn default_run_reports_calibration_without_warnings() {
    for epsilon in ["2", "none"] {
        let dir = project(&format!("--epsilon {epsilon} --family trees"));
        let output_text = succeed(dir.path(), RUN);
        assert!(!output_text.contains("for a constant prediction"), "{output_text}");
        assert_eq!(output_text.matches("\nprivacy ").count(), 1, "{output_text}");
        let summary = read_json(&dir.path().join("out/summary.json"));
        assert_eq!((summary.get("remarks"), &summary["default_training"]), (None, &true.into()));
        let report = fs::read_to_string(dir.path().join("out/report.html")).unwrap();
        assert!(report.contains("Calibration curve") && !report.contains("Warning"));
    }
}

#[test]
fn miscalibration_from_a_small_clip_norm_is_printed_and_on_the_model_card() {
    let dir = project("--epsilon 8 --family mlp");
    let path = dir.path().join("job/job.toml");
    let job =
        fs::read_to_string(&path).unwrap().replace("[privacy]\n", "[privacy]\nclip_norm = 0.3\n");
    fs::write(
        &path,
        job + "\n[training]\ncalibration_rounds = 0\n[evaluation]\nnoise_multiplier = 2.0\n",
    )
    .unwrap();
    let output_text = succeed(dir.path(), RUN);
    assert!(output_text.contains("warning    the model is miscalibrated"), "{output_text}");
    assert!(
        output_text.contains("for a constant prediction") && output_text.contains("% observed"),
        "{output_text}"
    );
    assert!(output_text.contains("set training.calibration_rounds = "), "{output_text}");
    let page = fs::read_to_string(dir.path().join("out/model-card.md")).unwrap();
    assert!(page.contains("Warning: the model is miscalibrated"), "{page}");
    succeed(dir.path(), "verify out");

    // A model card that is edited to hide the miscalibration fails verification, with exit code 3. A card without a
    // calibration section verifies only for manifest versions up to 12.
    let path = dir.path().join("out/model-card.json");
    let mut card = read_json(&path);
    fs::remove_file(dir.path().join("out/model-card.md")).unwrap();
    card["calibration"]["measured"]["means"][0]["is_biased"] = false.into();
    fs::write(&path, card.to_string()).unwrap();
    let (code, output_text) = simulate(dir.path(), "verify out");
    assert!(code == Some(3) && output_text.contains("is_biased"), "{output_text}");
    card.as_object_mut().unwrap().remove("calibration");
    fs::write(&path, card.to_string()).unwrap();
    let is_legacy_manifest =
        read_json(&dir.path().join("out/run/manifest.json"))["version"].as_u64() <= Some(12);
    assert_eq!(simulate(dir.path(), "verify out").0, Some(if is_legacy_manifest { 0 } else { 3 }));
}

#[test]
fn the_demo_is_calibrated_and_prints_no_warning_about_its_model() {
    let home = std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cache"));
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).or(home).unwrap_or_default();
    let cached = fs::read_dir(cache.join("tributary")).into_iter().flatten().flatten();
    if !cached
        .into_iter()
        .any(|file| file.file_name().to_string_lossy().starts_with("nycflights13"))
    {
        println!("skipped: the flights dataset is not cached; `cargo xtask setup` downloads it");
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let output_text = succeed(dir.path(), "demo --out demo --no-comparisons");
    // The airlines really differ in these columns.
    let columns = ["distance", "plane_age", "seats"].map(|column| format!("warning: {column}: "));
    let mut warnings = output_text.lines().filter(|line| line.contains("warning"));
    assert!(warnings.all(|line| columns.iter().any(|c| line.starts_with(c))), "{output_text}");
    assert!(!output_text.contains("still learning"), "{output_text}");
    let summary = read_json(&dir.path().join("demo/summary.json"));
    assert_eq!((summary.get("remarks"), summary["trainer"].as_str()), (None, Some("trees")));
    let number = |pointer: &str| summary.pointer(pointer).and_then(Value::as_f64).unwrap();
    let mean = |name: &str| number(&format!("/calibration/means/0/overall/{name}"));
    assert!((mean("predicted") / mean("observed") - 1.0).abs() < 0.1, "{output_text}");
    assert!(number("/test_log_loss") < 0.9 * number("/calibration/loss/constant"), "{output_text}");
    assert!(number("/test_auc") > 0.745, "{output_text}");
}
