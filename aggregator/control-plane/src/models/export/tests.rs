//! Tests that local and remote exports give the same files.

use std::fs;
use std::path::Path;

use serde_json::json;
use tokio_stream::StreamExt as _;
use tributary_coordinator::record::KIND_ROUND;
use tributary_job::JobSpec;
use tributary_ledger::Chain;
use tributary_model_files::provenance;
use tributary_secagg::Identity;
use tributary_store::{Commit, JobState, Store, StoredSource};
use tributary_wire::control::FileChunk;
use tributary_wire::v1;

use super::*;
use crate::fixtures::jobs::manifest;
use crate::models::transfer::file_receiver::FileReceiver;

const LANGUAGE_MODEL_JOB: &str =
    include_str!("../../../../../simulations/scenarios/babble-job.toml");
const TOY: &str = include_str!("../../../../../simulations/scenarios/toy-job.toml");
const MASKED_LANGUAGE_MODEL_JOB: &str =
    include_str!("../../../../../simulations/scenarios/gaps-job.toml");

/// Stores a finished job with its initial model state and one round sum.
async fn add_finished_job(store: &Store, id: &str, job: &str, from_job: Option<&str>) -> Job {
    let text = manifest(JobSpec::from_toml(job).unwrap());
    let bytes = tributary_job::Job::from_canonical(&text).unwrap().initial_state().encode();
    store.submit(id, "n", job, "local", 1, from_job).await.unwrap();
    let commit = Commit {
        state: Some((JobState::Done, String::new())),
        manifest: Some(text),
        log_entries: (0..).zip(log_lines()).collect(),
        sum: Some((0, vec![7; 9])),
        certified: Some(CertifiedState { round: 0, bytes, certificate: vec![3] }),
        ..Commit::default()
    };
    store.commit(id, &commit).await.unwrap();
    store.job(id).await.unwrap().unwrap()
}

/// Returns a job log of two entries, neither of which is a round.
fn log_lines() -> [String; 2] {
    let mut chain = Chain::new();
    ["zero", "one"].map(|kind| {
        let entry = chain.append("2026-01-01T00:00:00Z", kind, serde_json::json!({}), |_| [0; 64]);
        entry.unwrap().to_line().unwrap()
    })
}

/// Returns a receiver for the chunks as a remote client would get them.
fn as_remote_download(files: FileSender) -> FileReceiver {
    let through_wire = |chunk: anyhow::Result<FileChunk>| -> anyhow::Result<FileChunk> {
        Ok(v1::FileChunk::from(chunk?).try_into()?)
    };
    FileReceiver::new(files.stream().map(through_wire))
}

/// Names and contents of the files in a folder.
fn files_in(folder: &Path) -> Vec<(String, Vec<u8>)> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let file = |path: std::path::PathBuf| {
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        (name, fs::read(path).unwrap())
    };
    let mut files: Vec<_> = entries.filter(|path| path.is_file()).map(file).collect();
    files.sort();
    files
}

#[tokio::test]
async fn local_and_remote_exports_include_the_same_companion_files() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("a.db")).await.unwrap();
    let base = format!("positions = 32\nbase = \"{}\"", "0".repeat(64));
    // Turn the masked language model job into a classification job that trains a LoRA adapter on a base model.
    let adapters = MASKED_LANGUAGE_MODEL_JOB
        .replace(
            "[data.text]",
            "[data.label]\ncolumn = \"y\"\nclasses = [\"a\", \"b\"]\n\n[data.text]",
        )
        .replace("masked = true\n", "")
        .replace("masking = 0.15\n", "")
        .replace("positions = 32", &base)
        .replace(
            "[training]\n",
            "[model.lora]\nrank = 2\nalpha = 4.0\ntargets = [\"query\"]\n\n[training]\n",
        );
    let card = ["model-card.json", "model-card.md", "model.safetensors", "privacy-statement.json"];
    for (id, job, companion_files) in [
        ("whole", LANGUAGE_MODEL_JOB, vec!["config.json"]),
        ("adapters", adapters.as_str(), vec!["adapter_config.json", "adapter_model.safetensors"]),
    ] {
        let job = add_finished_job(&store, id, job, None).await;
        let [local, remote] = ["here", "far"].map(|place| dir.path().join(format!("{id}-{place}")));
        for folder in [&local, &remote] {
            fs::create_dir(folder).unwrap();
        }
        let (rounds, files) = model(&store, &job, "local").await.unwrap();
        FileReceiver::new(files.stream()).save_model(&local.join(MODEL)).await.unwrap();
        let (_, files) = model(&store, &job, "researcher/ada").await.unwrap();
        as_remote_download(files).save_model(&remote.join(MODEL)).await.unwrap();
        let files = files_in(&remote);
        let names: Vec<&str> = files.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!((rounds, names), (0, [&["README.md"][..], &companion_files, &card].concat()));
        assert_eq!(files, files_in(&local));
        // The export is recorded with its recipient and the model's hash.
        let hash = provenance::sha256(&fs::read(local.join(MODEL)).unwrap());
        let exports = store.exports(Some(id)).await.unwrap().into_iter();
        let exports: Vec<_> =
            exports.map(|export| (export.member, hex::encode(export.sha256))).collect();
        let expected = ["local", "researcher/ada"].map(|who| (who.to_owned(), hash.clone()));
        assert_eq!(exports, expected);
    }
}

#[tokio::test]
async fn model_export_needs_a_finished_job_but_evidence_does_not() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("a.db")).await.unwrap();
    let finished = add_finished_job(&store, "babble", LANGUAGE_MODEL_JOB, None).await;
    for state in [JobState::Waiting, JobState::Training] {
        let job = Job { state, ..finished.clone() };
        let error = trained_model(&store, &job).await.err().unwrap().to_string();
        assert!(error.contains(&state.to_string()) && error.contains("job cancel"), "{error}");
        evidence(&store, &job).await.unwrap();
    }
    assert!(store.exports(None).await.unwrap().is_empty());
    // The newest model of a cancelled or failed job can be exported too.
    trained_model(&store, &Job { state: JobState::Failed, ..finished }).await.unwrap();
}

#[tokio::test]
async fn evidence_includes_the_model_state_that_the_job_started_from() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("a.db")).await.unwrap();
    let old = add_finished_job(&store, "old", LANGUAGE_MODEL_JOB, None).await;
    let next = add_finished_job(&store, "next", LANGUAGE_MODEL_JOB, Some("old")).await;
    let out = dir.path().join("evidence");
    let text = r#"{"from_round":0,"signature":"","statement":"{}"}"#.to_owned();
    let source = StoredSource { agency: "north".into(), text: text.clone() };
    let commit = Commit { sources: vec![source], ..Commit::default() };
    store.commit("next", &commit).await.unwrap();
    as_remote_download(evidence(&store, &next).await.unwrap()).save_evidence(&out).await.unwrap();
    assert_eq!(
        fs::read_to_string(out.join("rounds.jsonl")).unwrap(),
        log_lines().join("\n") + "\n"
    );
    assert_eq!(fs::read(out.join("sums/0000.bin")).unwrap(), [7; 9]);
    assert_eq!(fs::read_to_string(out.join(SOURCES)).unwrap(), text + "\n");
    let state = store.state("old").await.unwrap().unwrap();
    let expected = [
        ("certificate.bin", state.certificate),
        ("manifest.json", old.manifest.clone().unwrap().into_bytes()),
        ("state.bin", state.bytes),
    ];
    assert_eq!(files_in(&out.join("start")), expected.map(|(name, file)| (name.to_owned(), file)));
    // Exporting a job without source statements removes the source statements that a previous export left in the
    // folder.
    as_remote_download(evidence(&store, &old).await.unwrap()).save_evidence(&out).await.unwrap();
    assert!(!out.join(SOURCES).exists());
}

/// With `keep = "best"` the exported model is not the latest one, so the model card must use the evaluation sums to
/// determine which round's model it describes.
#[tokio::test]
async fn card_built_without_the_model_equals_the_exported_card() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("a.db")).await.unwrap();
    let spec = TOY.replace("rounds = 40", "rounds = 4").replace("epsilon = 2.0", "epsilon = 8.0");
    let spec = format!("{spec}\n[evaluation]\nevery = 2\nkeep = \"best\"\n");
    store.submit("toy", "toy", &spec, "local", 1, None).await.unwrap();
    let text = manifest(JobSpec::from_toml(&spec).unwrap());
    let planned_job = tributary_job::Job::from_canonical(&text).unwrap();
    let (mut state, mut chain) = (planned_job.initial_state(), Chain::new());
    let key = Identity::generate().unwrap();
    // Run a statistics round, two training rounds, an evaluation, and one more training round.
    for round in 0..5 {
        let operation = planned_job.plan().operation(round).unwrap();
        // Only the evaluation's sum is non-zero: its counts must be positive for the evaluation to be usable.
        let records = if operation.operation.is_evaluation() { 50.0 } else { 0.0 };
        let sum = vec![(records * operation.scale()) as i64; operation.vector_len as usize];
        state = planned_job.apply(&state, &sum, 5).unwrap();
        let body = json!({"round": round, "attempt": 0, "operation": "", "cohort": [], "survivors": [],
            "dropped": [], "ctx": "", "sum_root": "", "state_hash": "", "certificate": "",
            "bytes_up": 0, "millis": 0});
        let entry = chain.append("2026-01-01T00:00:00Z", KIND_ROUND, body, |bytes| key.sign(bytes));
        let certified = CertifiedState { round, bytes: state.encode(), certificate: vec![3] };
        let commit = Commit {
            state: Some((JobState::Done, String::new())),
            manifest: Some(text.clone()),
            log_entries: vec![(round.into(), entry.unwrap().to_line().unwrap())],
            sum: Some((round, operation.pack(&operation.to_lanes(&sum)))),
            certified: Some(certified),
            ..Commit::default()
        };
        store.commit("toy", &commit).await.unwrap();
    }
    let job = store.job("toy").await.unwrap().unwrap();
    let exported_card = trained_model(&store, &job).await.unwrap().card;
    assert_eq!(card(&store, &job).await.unwrap(), exported_card);
    // The exported model is the one that was evaluated, after two of the three training rounds.
    assert_eq!(
        (exported_card.training.rounds, exported_card.training.rounds_run),
        (2, 3),
        "{exported_card}"
    );
}
