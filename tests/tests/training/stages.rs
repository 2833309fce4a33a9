//! Real daemons tune a tiny language model in two stages: on documents, and then on answers with a new member. The test
//! follows the model through its card, verification, the merged export and a withdrawal.

#![allow(clippy::unwrap_used)]

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tributary_federation::trainers::trainer_is_built;
use tributary_tests::binaries::{Program, path};
use tributary_tests::call::call_within;
use tributary_tests::{Federation, Outcome, SHORT_TIMEOUT, eventually, root};

use crate::identity::helpers::person;

/// `north` takes part only in the first stage, and `west` only in the second.
const AGENCIES: [&str; 4] = ["north", "east", "south", "west"];

const CARD: &str = "title = 'Made-up notes'\ndescription = 'For a test.'\nterms = { permission = 'GRU' }\n\
    contact = { name = 'Data office', email = 'data@north.example' }\n\
    [columns]\ntext.about = 'A report.'\nquestion.about = 'A question.'\nanswer.about = 'Its answer.'\n";

const TIMEOUT: Duration = Duration::from_secs(600);

/// A federation with a researcher, who works in its root folder.
struct Researcher {
    federation: Federation,
    identity: PathBuf,
}

impl Researcher {
    fn new() -> Self {
        let mut federation = Federation::enrolled(&AGENCIES);
        let card = federation.root().join("card.toml");
        fs::write(&card, CARD).unwrap();
        for node in &federation.nodes {
            let row = |number: usize| {
                let (bird, place) = (["gull", "hawk"][number % 2], node.agency());
                format!(
                    "A {bird} hit flight {number} in the {place}. It landed.,What hit {number}?,A {bird}.\n"
                )
            };
            node.add_dataset(
                "notes",
                &format!("text,question,answer\n{}", (0..100).map(row).collect::<String>()),
                &[],
            );
            node.call(&["dataset", "card", "--name", "notes", "--set", card.to_str().unwrap()])
                .ok();
            node.write_policy(&["notes"], 3);
            node.edit("policy.toml", |text| {
                text.replace("\"trees\"]", "\"trees\", \"pretrained\"]")
            });
        }
        federation.serve_nodes();
        let identity = person(&federation.aggregator, federation.root(), "researcher", "ada");
        Self { federation, identity }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.federation.root().join(name)
    }

    /// Runs a command line of `tributary`.
    fn run(&self, line: &str) -> Outcome {
        let mut command = Command::new(path(Program::Simulate));
        command.arg("tributary").args(line.split(' ')).current_dir(self.federation.root());
        command.env("TRIBUTARY_IDENTITY", &self.identity).env("XDG_CACHE_HOME", self.file("cache"));
        call_within(&mut command, TIMEOUT)
    }

    /// Drafts, pins and runs a job, and returns its identifier.
    fn tune(&self, options: &str) -> String {
        let draft = eventually("a draft", SHORT_TIMEOUT, || {
            let drafted = self.run(&format!("job new notes --context 48 {options}"));
            if drafted.code == Some(0) { Ok(drafted.stdout) } else { Err(drafted.stderr) }
        });
        fs::write(self.file("job.toml"), draft).unwrap();
        self.run("model pin job.toml --out pinned.toml").ok();
        let job = self.run("job submit pinned.toml --rounds 3").last_line();
        let aggregator = &self.federation.aggregator;
        let lacking = |status: &Value| -> Vec<Value> {
            let deferrals = status["deferrals"].as_array().into_iter().flatten();
            deferrals
                .filter(|one| one["detail"] == "model-missing")
                .map(|one| one["agency"].clone())
                .collect()
        };
        eventually("the end of the job", TIMEOUT, || {
            let status = aggregator.status(&job);
            let waiting = lacking(&status);
            for node in
                self.federation.nodes.iter().filter(|node| waiting.contains(&json!(node.agency())))
            {
                let (hash, base) = (status["hash"].as_str().unwrap(), self.file("base"));
                node.call(&["model", "fetch", hash, "--from", base.to_str().unwrap()]).ok();
            }
            if status["state"] == "done" || status["state"] == "failed" {
                Ok(())
            } else {
                Err(status.to_string())
            }
        });
        aggregator.wait_until_done(&job);
        job
    }

    /// Runs `stages.py` with the researcher's identity, and returns its output.
    fn script(&self, python: &OsStr, arguments: &[&str]) -> String {
        let mut command = Command::new(python);
        command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/training/stages.py"));
        command
            .env("PYTHONPATH", root().join("python/src"))
            .env("TRIBUTARY_SIMULATE", path(Program::Simulate));
        command.env("TRIBUTARY_IDENTITY", &self.identity).env("XDG_CACHE_HOME", self.file("cache"));
        call_within(command.args(arguments).current_dir(self.federation.root()), TIMEOUT).ok()
    }

    /// Writes a job's signed release into the folder `out`, and returns its card.
    fn release(&self, job: &str, out: &str) -> Value {
        self.run(&format!("model release {job} --out {out}")).ok();
        serde_json::from_slice(&fs::read(self.file(out).join("model-card.json")).unwrap()).unwrap()
    }
}

#[test]
#[ignore = "slow: `cargo xtask check-hf` runs it"]
fn python_tunes_two_stages_at_agencies_and_uses_the_model() {
    let Some(python) = std::env::var_os("TRIBUTARY_HF_PYTHON").filter(|_| trainer_is_built())
    else {
        println!("skipped: `cargo xtask check-hf` runs this");
        return;
    };
    let ada = Researcher::new();
    ada.script(&python, &["write", "base"]);
    for node in &ada.federation.nodes {
        node.call(&["model", "fetch", "--from", ada.file("base").to_str().unwrap()]).ok();
        eventually("the dataset's card", SHORT_TIMEOUT, || {
            let shown = ada.run(&format!("catalogue show {}/notes", node.agency()));
            if shown.code == Some(0) { Ok(()) } else { Err(shown.stderr) }
        });
    }
    ada.script(&python, &["tune", "base"]);
}

#[test]
#[ignore = "slow: `cargo xtask check-hf` runs it"]
fn agencies_build_a_second_stage_on_a_release_and_transformers_runs_the_merged_model() {
    let Some(python) = std::env::var_os("TRIBUTARY_HF_PYTHON").filter(|_| trainer_is_built())
    else {
        println!("skipped: `cargo xtask check-hf` runs this");
        return;
    };
    let ada = Researcher::new();
    let federation = &ada.federation;
    let script = |arguments: &[&str]| ada.script(&python, arguments);
    script(&["write", "base"]);

    let first = ada.tune("--base base --target text --prompt= --epsilon 2 --without west");
    let first_card = ada.release(&first, "first");
    let second = ada.tune("--base first --target answer --epsilon 1 --without north");
    let by_folder = fs::read_to_string(ada.file("pinned.toml")).unwrap();
    let card = ada.release(&second, "second");
    let (earlier, later) = (federation.evidence(&first), federation.evidence(&second));
    assert_eq!(later.first.parameters, earlier.state.parameters);
    assert_ne!(earlier.first.parameters, earlier.state.parameters);

    // The job's identifier names the same base as the folder of its release.
    let draft = ada.run(&format!(
        "job new notes --context 48 --base {first} --target answer --epsilon 1 --without north"
    ));
    fs::write(ada.file("job.toml"), draft.ok()).unwrap();
    ada.run("model pin job.toml --out pinned.toml").ok();
    assert_eq!(fs::read_to_string(ada.file("pinned.toml")).unwrap(), by_folder);

    let stages = &card["stages"];
    assert_eq!([0, 1].map(|at| &stages["jobs"][at]["content"]), ["documents", "answers"]);
    let [one, two] = [&first_card, &card].map(|card| card["privacy"]["epsilon"].as_f64().unwrap());
    let expected = [(1, json!([1]), one), (2, json!([1, 2]), one + two), (1, json!([2]), two)];
    for (at, (agencies, numbers, epsilon)) in expected.into_iter().enumerate() {
        let total = &stages["datasets"][at];
        assert_eq!((&total["agencies"], &total["stages"]), (&json!(agencies), &numbers));
        assert!(
            (total["composed"]["guarantee"]["epsilon"].as_f64().unwrap() - epsilon).abs() < 1e-9,
            "{total}"
        );
    }
    assert_eq!(
        stages["holdout_seen"], true,
        "the stages read other columns, and so hold out other rows"
    );
    assert!(!card.to_string().contains("north"), "the jobs do not permit naming their agencies");

    let verify = || {
        let [one, two] = [&first, &second].map(|job| federation.export(job));
        ada.run(&format!(
            "model verify second --evidence {} --evidence {}",
            one.display(),
            two.display()
        ))
    };
    let verified = verify().ok();
    assert!(
        verified.contains("stages: 1, 2): epsilon") && !verified.contains("none given"),
        "{verified}"
    );
    println!("{verified}\n{}", fs::read_to_string(ada.file("second/model-card.md")).unwrap());

    ada.run(&format!("model export {second} --merged --out merged")).ok();
    println!("{}", script(&["check", "base", "second", "merged", &second]));

    // Noise would dominate the 40 records that the second stage held out.
    let compared = ada.run(&format!("evaluate notes --model base --model {first} --model {second} --target answer --context 48 --holdout 1 --epsilon 1 --json"));
    let compared: Value = serde_json::from_str(&compared.ok()).unwrap();
    assert_eq!(compared["models"].as_array().unwrap().len(), 3, "{compared}");
    for stage in [1, 2] {
        let metrics = compared["models"][stage]["metrics"].as_array().unwrap();
        let loss = metrics.iter().find(|metric| metric["name"] == "bits_per_token");
        assert!(loss.is_some(), "{compared}");
        let loss = loss.unwrap();
        let [low, high] = ["low", "high"].map(|end| loss["difference"][end].as_f64().unwrap());
        assert!(low < high, "{compared}");
    }
    println!("{compared:#}");

    federation.nodes[0]
        .call(&["dataset", "withdraw", "--name", "notes", "--reason", "A test.", "--yes"])
        .ok();
    eventually("the withdrawal on the later card", SHORT_TIMEOUT, || {
        ada.run(&format!("model export {second} --out model.safetensors")).ok();
        let page = fs::read_to_string(ada.file("model-card.md")).unwrap();
        if page.contains("were withdrawn") { Ok(()) } else { Err(page) }
    });
    let lineage = ada.run("model lineage merged").ok();
    assert!(lineage.contains(&second) && lineage.contains("withdr"), "{lineage}");
    let uses = ada.run("model lineage --dataset north/notes").ok();
    assert!(uses.contains("is in 2 models"), "{uses}");
    let outdated = verify();
    assert!(outdated.stdout.contains("were withdrawn on"), "{}", outdated.stdout);
    outdated.refused(&["NOT VERIFIED"]);
}
