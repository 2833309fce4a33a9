//! Real nodes train a text classifier on a pretrained encoder that each steward has fetched.
//!
//! The encoder comes from the model hub. If that is unreachable, the test is skipped with a message.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tributary_federation::trainers::trainer_is_built;
use tributary_tests::Federation;
use tributary_tests::binaries::{Program, path};
use tributary_tests::call::{call, call_within};

const AGENCIES: [&str; 3] = ["north", "east", "south"];

/// Sample reports of wildlife strikes on aircraft, indexed by label: whether the flight was affected.
const REPORTS: [[&str; 4]; 2] = [
    [
        "no damage was found",
        "the bird was seen late, nothing happened",
        "feathers on the wing",
        "landed as planned",
    ],
    [
        "the engine was shut down",
        "returned to the airport at once",
        "take-off was aborted",
        "an emergency was declared",
    ],
];

fn texts(seed: usize) -> String {
    let mut table = "text,y\n".to_owned();
    for i in 0..200 {
        let (label, report_index) = (i % 2, (i / 2 + seed) % 4);
        writeln!(table, "\"flight {}{i}: {}\",{label}", seed + 1, REPORTS[label][report_index])
            .unwrap();
    }
    table
}

/// Returns the standard test job with text input and a pretrained base model instead of its columns and network. `text`
/// has further settings for the `[data.text]` section.
fn job(federation: &Federation, rounds: u32, text: &str, base: &str) -> String {
    let toy = federation.job(rounds).to_toml().replace("dataset = \"toy\"", "dataset = \"texts\"");
    let (before, _) = toy.split_once("[[data.features]]").unwrap();
    let (_, after) = toy.split_once("[training]").unwrap();
    format!(
        "{before}[data.text]\ncontext = 24\n{text}\n[model]\nbase = \"{base}\"\n\n[training]{after}"
    )
}

/// Resolves a job's base model at the model hub. Returns the resolved job file and the model's folder, or `None` if the
/// hub is unavailable.
fn resolve_base_model(root: &Path, job: &str, base: &str) -> Option<(String, PathBuf)> {
    let (file, resolved, cache) =
        (root.join("named.toml"), root.join("job.toml"), root.join("cache"));
    fs::write(&file, job).unwrap();
    let mut resolve = Command::new(path(Program::Simulate));
    resolve.arg("resolve").arg(&file).arg("--out").arg(&resolved).env("XDG_CACHE_HOME", &cache);
    let found = resolve.output().unwrap();
    if !found.status.success() {
        let problem = String::from_utf8_lossy(&found.stderr);
        assert!(problem.contains("model.base: http"), "{problem}");
        println!("skipped: {problem}");
        return None;
    }
    let models = cache.join("tributary/models").join(base.replace('/', "--"));
    let folders = fs::read_dir(models).unwrap().map(|entry| entry.unwrap().path());
    let folder = folders.into_iter().find(|path| path.is_dir()).unwrap();
    Some((fs::read_to_string(resolved).unwrap(), folder))
}

/// Runs the job and returns its identifier. Each steward approves it before the base model is present, so the job waits
/// until every agency has fetched the model. `expected` must appear in the approval request.
fn train(federation: &mut Federation, job: &str, folder: &Path, expected: &str) -> String {
    train_on(federation, (job, texts), folder, expected).0
}

/// Like [`train`], with `table` generating each agency's data. Returns the job's identifier and hash.
fn train_on(
    federation: &mut Federation,
    (job, table): (&str, fn(usize) -> String),
    folder: &Path,
    expected: &str,
) -> (String, String) {
    let mut keys = Vec::new();
    for (seed, node) in federation.nodes.iter().enumerate() {
        node.write_policy(&["toy", "texts"], 3);
        let families = if std::env::var_os("TRIBUTARY_TRANSFORMERS_TRAINER").is_some() {
            "\"trees\", \"encoder\", \"pretrained\", \"transformers\"]\ntransformers_model_types = [\"llama\"]"
        } else {
            "\"trees\", \"encoder\", \"pretrained\"]"
        };
        node.edit("policy.toml", |t| t.replace("\"trees\"]", families));
        node.add_dataset("texts", &table(seed), &[]);
        keys.push(node.require_approval());
    }
    federation.serve_nodes();
    let job = federation.aggregator.try_submit(job).last_line();
    let mut hash = String::new();
    for (node, key) in federation.nodes.iter().zip(&keys) {
        hash = node.wait_for_request();
        let page = node.call(&["requests", "show", &hash]).ok();
        assert!(page.contains(expected), "{page}");
        let key = key.to_str().unwrap();
        node.call(&["requests", "approve", &hash, "--key", key, "--expires", "1d"]).ok();
    }
    federation.aggregator.wait_until(
        &job,
        "waiting for the base model",
        Duration::from_secs(120),
        |status| {
            let mut deferrals = status["deferrals"].as_array().into_iter().flatten();
            deferrals.any(|deferral| deferral["detail"] == "model-missing")
        },
    );
    for node in &federation.nodes {
        node.call(&["model", "fetch", &hash, "--from", folder.to_str().unwrap()]).ok();
        let page = node.call(&["requests", "show", &hash]).ok();
        assert!(!page.contains("which is not installed"), "{page}");
    }
    // Loading and training a language model at three nodes takes minutes on a busy machine.
    let is_over = |status: &serde_json::Value| {
        std::thread::sleep(Duration::from_millis(500));
        status["state"] == "done" || status["state"] == "failed"
    };
    federation.aggregator.wait_until(&job, "over", Duration::from_secs(900), is_over);
    federation.aggregator.wait_until_done(&job);
    let evidence = federation.evidence(&job);
    assert!(evidence.rounds.iter().all(|round| round.survivors == AGENCIES));
    (job, hash)
}

/// This test downloads 350 MB and takes minutes, because the development profile does not optimise the trainer program.
#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn nodes_tune_a_decoder_to_generate_text() {
    if !trainer_is_built() {
        return;
    }
    let mut federation = Federation::enrolled(&AGENCIES);
    let base = "distilbert/distilgpt2";
    let text = "prompt = \"Changed: {y}. Remark: \"\nanswer = \"text\"\n";
    let unresolved_job = job(&federation, 1, text, base);
    let (before, rest) = unresolved_job.split_once("[data.label]").unwrap();
    let unresolved_job = format!("{before}{}", &rest[rest.find("[data.text]").unwrap()..]);
    let Some((text, folder)) = resolve_base_model(federation.root(), &unresolved_job, base) else {
        return;
    };
    let job = train(&mut federation, &text, &folder, "distilgpt2 (353 MB, licence apache-2.0");
    let model = federation.root().join("model.safetensors");
    federation.aggregator.call(&["model", "export", &job, "--out", model.to_str().unwrap()]).ok();
    let mut generate = Command::new(path(Program::Simulate));
    generate.arg("generate").arg(&model).arg("--assets").arg(&folder).args(["--ask", "y=1"]);
    let generated_text = call_within(&mut generate, Duration::from_secs(600)).ok();
    assert!(generated_text.contains("the base model without fine-tuning"), "{generated_text}");
}

#[test]
fn nodes_train_a_head_on_an_encoder_fetched_by_their_stewards() {
    let mut federation = Federation::enrolled(&AGENCIES);
    let root = federation.root().to_owned();
    let base = "sentence-transformers/all-MiniLM-L6-v2";
    let unresolved_job = job(&federation, 12, "column = \"text\"\n", base);
    let Some((text, folder)) = resolve_base_model(&root, &unresolved_job, base) else { return };
    let job = train(&mut federation, &text, &folder, "all-MiniLM-L6-v2 (91 MB, licence apache-2.0");
    let [model, table, out] =
        ["model.safetensors", "new.csv", "said.csv"].map(|name| root.join(name));
    federation.aggregator.call(&["model", "export", &job, "--out", model.to_str().unwrap()]).ok();
    fs::write(&table, texts(5)).unwrap();
    let mut predict = Command::new(path(Program::Simulate));
    predict.arg("predict").arg(&table).arg("--out").arg(&out);
    predict.arg("--model").arg(&model).arg("--assets").arg(&folder);
    call(&mut predict).ok();
    let predictions = fs::read_to_string(out).unwrap();
    let predictions =
        predictions.lines().skip(1).map(|line| line.rsplit(',').next().unwrap().parse::<f64>());
    let correct = predictions
        .enumerate()
        .filter(|(i, probability)| (*probability.as_ref().unwrap() > 0.5) == (i % 2 == 1));
    assert!(correct.count() > 180, "more than 180 of 200 texts must be classified correctly");
}

/// Returns a CSV table with one conversation per row, as JSON text.
fn conversations(seed: usize) -> String {
    let mut table = "messages\n".to_owned();
    for i in 0..200 {
        let messages = serde_json::json!([
            {"role": "user", "content": format!("What happened on flight {seed}{i}?")},
            {"role": "assistant", "content": REPORTS[i % 2][(i / 2 + seed) % 4]},
        ]);
        writeln!(table, "\"{}\"", messages.to_string().replace('"', "\"\"")).unwrap();
    }
    table
}

/// One node uses the libtorch trainer, one the transformers trainer, and the third runs two processes of the
/// transformers trainer, in bfloat16 if the processor has it. A round takes longer than `train_seconds`, so the job
/// completes only if the nodes' reports of progress renew the deadline.
#[test]
#[ignore = "slow: it needs PyTorch"]
fn nodes_with_both_trainers_tune_smollm2_on_conversations_with_privacy() {
    let Some(trainer) =
        std::env::var("TRIBUTARY_TRANSFORMERS_TRAINER").ok().filter(|_| trainer_is_built())
    else {
        println!("skipped: `cargo xtask check-hf` runs this");
        return;
    };
    let mut federation = Federation::configured(&AGENCIES, |_, config| {
        Some(config.replace("train_seconds = 900", "train_seconds = 5"))
    });
    // Emulated bfloat16 would outlast the last renewal. The trainer's own tests cover it on small models.
    let has_bfloat16 = fs::read_to_string("/proc/cpuinfo").unwrap().contains("bf16");
    let precision = if has_bfloat16 { "mixed" } else { "full" };
    let settings = ["", "", &format!("precision = {precision:?}\ntrainer_processes = 2\n")];
    for (node, settings) in federation.nodes.iter().zip(settings).skip(1) {
        let trainer_settings =
            format!("trainer = \"transformers\"\ntransformers_program = {trainer:?}\n{settings}");
        let is_other_setting =
            |line: &&str| !line.starts_with("trainer =") && !line.starts_with("precision =");
        node.edit("node.toml", |text| {
            trainer_settings.clone()
                + &text.lines().filter(is_other_setting).collect::<Vec<_>>().join("\n")
        });
    }
    let base = "HuggingFaceTB/SmolLM2-135M-Instruct";
    let unresolved_job = format!(
        "name = \"chats\"\ndescription = \"Chats.\"\nagencies = {AGENCIES:?}\ndataset = \"texts\"\n\
         [data.text]\nmessages = \"messages\"\ncontext = 64\n[model]\nbase = \"{base}\"\n[training]\nrounds = 2\n\
         [privacy]\nmode = \"record\"\nepsilon = 2.0\ndelta = 1e-6\nsampling_rate = 0.02\n"
    );
    let Some((text, folder)) = resolve_base_model(federation.root(), &unresolved_job, base) else {
        return;
    };
    let (job, hash) =
        train_on(&mut federation, (&text, conversations), &folder, "SmolLM2-135M-Instruct");
    // The row account takes one round before the two of training.
    assert_eq!(federation.evidence(&job).rounds.len(), 3);
    let merged = federation.root().join("merged");
    let (base, out) = (folder.to_str().unwrap(), merged.to_str().unwrap());
    federation
        .aggregator
        .call(&["model", "export", &job, "--merged", "--base", base, "--out", out])
        .ok();
    for name in ["config.json", "model.safetensors", "tokenizer.json", "privacy-statement.json"] {
        assert!(merged.join(name).is_file(), "{name}");
    }
    for (node, expected) in
        federation.nodes.iter().zip(["libtorch on the CPU", "in 32-bit floats", "of 2 processes"])
    {
        let mut command = node.command(&["model", "try", &hash, "--records", "2"]);
        let trial = call_within(&mut command, Duration::from_secs(600)).ok();
        println!("{trial}");
        for part in [expected, "seconds per round", "peak memory", "relative L2 norm"] {
            assert!(trial.contains(part), "{trial}");
        }
    }
}
