//! Follows the guide to a shared model with the unpacked Debian packages, through `tests/guides/shared_model.sh`.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use tributary_federation::trainers::trainer_is_built;
use tributary_tests::call::{call_within, expect_words};

use super::packages::{has_tool, unpack_debian_packages};

const TIMEOUT: Duration = Duration::from_secs(1800);

const AGENCIES: [&str; 3] = ["north", "south", "west"];

/// Follows the guide, checks its length and each agency's merged model, and returns the folder of all parties. Returns
/// `None` if the test is skipped.
fn follow_guide(options: &[&str]) -> Option<TempDir> {
    let has_tools = has_tool("dpkg-deb", &["--version"]) && has_tool("python3", &["--version"]);
    if !(has_tools && trainer_is_built()) {
        return None;
    }
    let (packages, parties) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut script = Command::new(tributary_tests::root().join("tests/guides/shared_model.sh"));
    script.args(unpack_debian_packages(packages.path())).args(options).current_dir(parties.path());
    script.env("TRIBUTARY_PYTHON", tributary_tests::python::interpreter()?);
    let stdout = call_within(&mut script, TIMEOUT).ok();
    // The guide states both numbers. The commands must never exceed 25.
    expect_words("the counts", &stdout, &["COMMANDS: 20\n", "APPROVALS: 6\n"]);

    for agency in AGENCIES {
        let merged = parties.path().join(agency).join("merged");
        let read = |name: &str| fs::read_to_string(merged.join(name)).unwrap();
        let card: Value = serde_json::from_str(&read("model-card.json")).unwrap();
        let stages = card["stages"]["jobs"].as_array().unwrap();
        let contents: Vec<&Value> = stages.iter().map(|stage| &stage["content"]).collect();
        assert_eq!(contents, ["documents", "conversations"], "{agency}");

        let statement: Value = serde_json::from_str(&read("privacy-statement.json")).unwrap();
        assert_eq!(statement["about"]["job_hash"], stages[1]["job_hash"], "{agency}");
        let sum: f64 =
            stages.iter().map(|stage| stage["guarantee"]["epsilon"].as_f64().unwrap()).sum();
        let total = statement["model"]["epsilon"].as_f64().unwrap();
        assert!((total - sum).abs() < 1e-6 && total <= 16.0, "{agency}: {total}, {sum}");
        let stated = statement["model"]["all_stages"].as_str().unwrap();
        let licence = card["model"]["base"]["licence"].as_str().unwrap();
        expect_words("the card", &read("model-card.md"), &[stated, licence]);
    }
    Some(parties)
}

/// Returns the bytes of a tensor of the model in `folder`.
fn read_tensor(folder: &Path, name: &str) -> Vec<u8> {
    let file = fs::read(folder.join("model.safetensors")).unwrap();
    let (length, rest) = file.split_first_chunk().unwrap();
    let (header, data) = rest.split_at(u64::from_le_bytes(*length).try_into().unwrap());
    let header: Value = serde_json::from_slice(header).unwrap();
    let [start, end]: [usize; 2] =
        serde_json::from_value(header[name]["data_offsets"].clone()).unwrap();
    data[start..end].to_vec()
}

#[test]
#[ignore = "slow: builds both Debian packages and tunes two stages"]
fn three_agencies_get_a_merged_model_from_twenty_commands() {
    let Some(parties) = follow_guide(&[]) else {
        return;
    };
    let base = parties.path().join("hub/example/tiny/resolve").join("a".repeat(40));
    let merged = parties.path().join("north/merged");
    assert_eq!(fs::read(merged.join("LICENSE")).unwrap(), fs::read(base.join("LICENSE")).unwrap());
    let is_unchanged = |name| read_tensor(&merged, name) == read_tensor(&base, name);
    assert!(is_unchanged("model.embed_tokens.weight"));
    assert!(!is_unchanged("model.layers.0.self_attn.v_proj.weight"));
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn transformers_runs_the_merged_model_of_a_published_base() {
    let Some(python) = std::env::var_os("TRIBUTARY_HF_PYTHON") else {
        println!("skipped: `cargo xtask check-hf` runs this");
        return;
    };
    let Some(parties) = follow_guide(&["published"]) else {
        return;
    };
    let mut generate = Command::new(&python);
    generate.arg(tributary_tests::root().join("tests/guides/generate.py"));
    generate.arg(parties.path().join("west/merged")).arg("What is the capital of France?");
    expect_words("the answer", &call_within(&mut generate, TIMEOUT).ok(), &["Paris"]);

    // The report has about 900 tokens, and the model was trained on 64 at a time.
    let west = parties.path().join("west");
    let report = "A gull hit the wing of the aircraft. ".repeat(100) + "A gull hit the";
    fs::write(west.join("report.txt"), report).unwrap();
    let guide =
        fs::read_to_string(tributary_tests::root().join("docs/start/shared-model.md")).unwrap();
    let (code, _) = guide.split_once("```python\n").unwrap().1.split_once("```").unwrap();
    let mut script = Command::new(python);
    script.args(["-c", code]).current_dir(west);
    expect_words("the continuation", &call_within(&mut script, TIMEOUT).ok(), &["wing"]);
}
