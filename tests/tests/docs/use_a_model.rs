//! Runs the guide "Use a model" with an agency's own executable, after a job at real daemons and with the aggregator
//! stopped.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use serde_json::Value;
use tributary_federation::trainers::trainer_is_built;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, call_within, expect_words};
use tributary_tests::{Federation, JOB_TIMEOUT, Outcome};

use super::guide::{page, script};
use crate::training::same_draft::write_base_model;

const AGENCIES: [&str; 3] = ["north", "east", "south"];

/// The heading that follows the comparison with training alone.
const PREDICTION: &str = "## Predict";

/// The heading at which the guide turns to language models.
const LANGUAGE_MODELS: &str = "## Generate text";

/// Translates the names, units and codes of [`own_table`].
const MAPPING: &str = "[columns.x1]\nfrom = 'quarters'\nscale = 0.25\n\
    [columns.kind]\nfrom = 'colour'\nvalues = { R = 'red', G = 'green' }\n";

/// Number of rows in each table. With far fewer, noise can switch off all hidden units, so that predictions are equal.
const ROWS: usize = 600;

/// Number of texts at each agency.
const TEXTS: usize = 60;

/// Returns the records of [`shared_table`] as an agency stores them.
fn own_table() -> String {
    let row = |at: usize| {
        format!("c{at};{};{};{};{}\n", at % 7, at % 2, ["R", "G"][at % 3 % 2], at % 7 / 4)
    };
    format!("case;quarters;x2;colour;y\n{}", (0..ROWS).map(row).collect::<String>())
}

fn shared_table() -> String {
    let row = |at: usize| {
        format!("{},{},{}\n", (at % 7) as f64 / 4.0, at % 2, ["red", "green"][at % 3 % 2])
    };
    format!("x1,x2,kind\n{}", (0..ROWS).map(row).collect::<String>())
}

/// The agency `north` after a job. Its `tributary` is the executable `agency-node`.
struct Agency {
    federation: Federation,
    job: String,
}

impl Agency {
    fn after(mut federation: Federation, job: &str) -> Self {
        federation.serve_nodes();
        let job = federation.aggregator.try_submit(job).last_line();
        federation.aggregator.wait_until_done(&job);
        let programs = federation.root().join("bin");
        fs::create_dir(&programs).unwrap();
        std::os::unix::fs::symlink(binaries::path(Program::AgencyNode), programs.join("tributary"))
            .unwrap();
        let mut agency = Self { federation, job };
        agency.run("tributary node model export JOB --wait --out release/").ok();
        for (index, node) in agency.federation.nodes.iter().enumerate().skip(1) {
            let out = format!("{}/release-{index}/", agency.federation.root().display());
            node.call(&["model", "export", &agency.job, "--wait", "--out", &out]).ok();
        }
        agency.federation.aggregator.kill();
        agency
    }

    fn run(&self, script: &str) -> Outcome {
        let root = self.federation.root();
        let script = script.replace("JOB", &self.job).replace("/var/tmp/", "");
        let mut bash = Command::new("bash");
        bash.args(["-ec", &format!("PATH=$PWD/bin:$PATH\n{script}")]).current_dir(root);
        call_within(bash.env("TRIBUTARY_NODE_DIR", self.federation.nodes[0].dir()), JOB_TIMEOUT)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.federation.root().join(name)).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.federation.root().join(name), text).unwrap();
    }
}

/// Runs a command line of the full `tributary` in the federation's folder.
fn as_researcher(federation: &Federation, line: &str) -> String {
    let mut command = Command::new(binaries::path(Program::Tributary));
    call(command.args(line.split(' ')).current_dir(federation.root())).ok()
}

/// Trains the standard job, after `change` has edited it, on tables that need a mapping.
fn agency_with_mapping(change: impl Fn(&str) -> String) -> Agency {
    let federation = Federation::enrolled(&AGENCIES);
    let mapping = federation.root().join("mapping.toml");
    fs::write(&mapping, MAPPING).unwrap();
    for node in &federation.nodes {
        node.add_dataset("own", &own_table(), &["--mapping", mapping.to_str().unwrap()]);
        node.write_policy(&["own"], 3);
        node.edit("policy.toml", |text| {
            text.replace("modes = [\"record\"", "modes = [\"none\", \"record\"")
        });
    }
    let job = federation.job(3).to_toml().replace("dataset = \"toy\"", "dataset = \"own\"");
    let agency = Agency::after(federation, &change(&job));
    agency.write("shared.csv", &shared_table());
    agency
}

/// Exports the agency's model, and returns its predictions for the table in the job's own units.
fn expected_predictions(agency: &Agency) -> Vec<String> {
    let export = agency.run("tributary node model export JOB --out own.safetensors");
    expect_words("export", &export.stderr, &["own has a mapping", "node model predict"]);
    let csv =
        as_researcher(&agency.federation, "predict shared.csv --model own.safetensors --out -");
    let predictions: Vec<String> = csv.lines().skip(1).map(str::to_owned).collect();
    assert!(predictions.len() == ROWS && predictions[0] != predictions[6], "{csv}");
    predictions
}

fn with_lines(predictions: &[String]) -> String {
    let rows = (2..).zip(predictions).map(|(line, value)| format!("{line},{value}\n"));
    format!("line,probability\n{}", rows.collect::<String>())
}

#[test]
fn an_agency_predicts_through_its_mapping() {
    let (agency, guide) = (agency_with_mapping(str::to_owned), page("agency/use-a-model.md"));
    let expected = expected_predictions(&agency);
    agency.write("today.csv", "case;quarters;x2;colour\nnew;1;1;G\ncut;2\nlast;0;0;R\n");
    let section = guide.split_once(PREDICTION).unwrap().1.split_once(LANGUAGE_MODELS).unwrap().0;
    let outcome = agency.run(&script(section));
    expect_words("warnings", &outcome.stderr, &["1 of the rows cannot be read", "line 3"]);
    expect_words("adaptation", &outcome.stderr, &["fixed weight", "held out no records"]);
    let notes = outcome.stderr.clone();
    outcome.ok();
    let adapted = agency.read("adapted-predictions.csv");
    assert!(
        adapted.starts_with("line,probability\n2,0.0") && adapted.contains("\n3,NaN\n"),
        "{adapted}"
    );
    assert_eq!(agency.read("predictions.csv"), with_lines(&expected));
    assert_eq!(
        agency.read("today-predictions.csv"),
        format!("case,line,probability\nnew,2,{}\n,3,NaN\nlast,4,{}\n", expected[1], expected[0])
    );

    expect_words("notes", &notes, &["@1; the probability is that of y = \"1\"", "3 read, 2 used"]);
    let coded = agency.read("today-codes.csv");
    assert!(coded.starts_with("case,line,code,confidence,review,review_reason,code_1,"), "{coded}");
    assert!(coded.contains("\n,3,,,yes,invalid_row,"), "{coded}");
    // The dataset is CSV with semicolons.
    agency.write("today.json", "[{\"quarters\": 1, \"x2\": 1, \"colour\": \"G\"}]");
    let from_json = agency.run("tributary node model predict JOB - --out - < today.json").ok();
    assert_eq!(from_json, format!("line,probability\n1,{}\n", expected[1]));
    agency.write("titled.csv", "Today's cases\n\nquarters;x2;colour\n1;1;G\n0;0;R\n");
    let titled = agency.run("tributary node model predict JOB titled.csv --out -").ok();
    assert_eq!(titled, format!("line,probability\n4,{}\n5,{}\n", expected[1], expected[0]));
    agency.write("none.csv", "case;quarters;x2;colour\n");
    assert_eq!(
        agency.run("tributary node model predict JOB none.csv --out -").ok(),
        with_lines(&[])
    );

    agency.write("own.csv", &own_table());
    let line = "predict own.csv --model release --mapping mapping.toml --out -";
    assert_eq!(as_researcher(&agency.federation, line), with_lines(&expected));
    agency.run("tributary node model predict JOB own.csv --out private.csv").ok();
    let file = fs::metadata(agency.federation.root().join("private.csv")).unwrap();
    assert_eq!(file.permissions().mode() & 0o777, 0o600);
    agency.run("tributary node model predict JOB shared.csv --out -").refused(&["quarters"]);
    agency.run("tributary node model export JOB --merged").refused(&["language model"]);
    agency.run("tributary node model predict JOB --labels --out labels.csv").ok();
    let file = fs::metadata(agency.federation.root().join("labels.csv")).unwrap();
    assert_eq!(file.permissions().mode() & 0o777, 0o600);

    agency.run("tributary node model compare JOB").refused(&["held out no records", "--test"]);
    agency
        .run("tributary node model compare JOB JOB")
        .refused(&["may have trained on any", "--test"]);
    agency.run("tributary node dataset withdraw own --reason ended --yes").ok();
    for command in ["predict JOB --out -", "compare JOB", "adapt JOB --out adapted"] {
        agency.run(&format!("tributary node model {command}")).refused(&["own has been withdrawn"]);
    }
    agency.run("tributary node model predict JOB today.csv --out -").ok();
}

#[test]
#[ignore = "slow: trains a shared model and personalises it"]
fn predictions_and_comparisons_use_the_agencys_personalised_tensors() {
    let agency = agency_with_mapping(|job| {
        format!(
            "{}[data]\nsecret_split = true\n[evaluation]\nholdout = 0.3\n\
             [training]\nrounds = 3\nlearning_rate = 1.0\nseed = 7\npersonal = ['layers.1.bias']\n\
             [training.local]\nepochs = 1\nbatch_size = 10\nlearning_rate = 0.1\n\
             [privacy]\nmode = 'none'\nclip_norm = 1.0\nsampling_rate = 1.0\n[secure_aggregation]{}",
            job.split_once("[training]").unwrap().0,
            job.split_once("[secure_aggregation]").unwrap().1
        )
    });
    let expected = with_lines(&expected_predictions(&agency));
    assert_eq!(agency.run("tributary node model predict JOB --out -").ok(), expected);

    // The job has no noise, so its card counts exactly the records that the nodes' secrets have held out.
    let mut tested = 0.0;
    for node in &agency.federation.nodes {
        let report: Value =
            serde_json::from_str(&node.call(&["model", "compare", &agency.job, "--json"]).ok())
                .unwrap();
        let [training, test] =
            ["training", "test"].map(|side| report["records"][side].as_f64().unwrap());
        assert_eq!(training + test, ROWS as f64);
        assert!(report["alone"]["score"].as_f64().unwrap() > 0.99, "{report}");
        tested += test;
        let out = agency.federation.root().join(format!("adapted-{tested}"));
        let adapt = ["model", "adapt", &agency.job, "--out", out.to_str().unwrap(), "--json"];
        let card: Value = serde_json::from_str(&node.call(&adapt).ok()).unwrap();
        assert!(
            card["records"]["validation"] == test as u64
                && card["strength"]["source"] == "validation",
            "{card}"
        );
    }
    let card: Value = serde_json::from_str(&agency.read("release/model-card.json")).unwrap();
    assert_eq!(card["quality"]["records"].as_f64().unwrap().round(), tested);

    agency.write("recent.csv", "case;quarters;x2;colour;y\na;7;1;G;1\nb;-1;0;R;0\n");
    let output =
        agency.run(&script(page("agency/use-a-model.md").split_once(PREDICTION).unwrap().0)).ok();
    expect_words("guide", &output, &["jobs held out", "macro-F1", "2 records of a separate table"]);
    agency.run("tributary node model compare JOB recent.csv").refused(&["no key", "--test"]);
}

#[test]
#[ignore = "slow: tunes, adapts and merges a language model"]
fn an_agency_generates_adapts_and_merges_with_the_files_of_its_node() {
    if !trainer_is_built() {
        return;
    }
    let federation = Federation::enrolled(&AGENCIES);
    let (base, mapping) = (federation.root().join("base"), federation.root().join("mapping.toml"));
    write_base_model(&base);
    fs::write(base.join("LICENSE"), "A licence.").unwrap();
    fs::write(&mapping, "columns.question.from = 'asked'\ncolumns.answer.from = 'said'\n").unwrap();
    let rows: String = (0..TEXTS).map(|at| format!("What hit {at}?,A gull.\n")).collect();
    for node in &federation.nodes {
        let options = ["--mapping", mapping.to_str().unwrap()];
        node.add_dataset("notes", &format!("asked,said\n{rows}"), &options);
        node.write_policy(&["notes"], 3);
        node.edit("policy.toml", |text| text.replace("\"trees\"]", "\"trees\", \"pretrained\"]"));
        node.call(&["model", "fetch", "--from", base.to_str().unwrap()]).ok();
    }
    let toy = federation.job(1).to_toml().replace("dataset = \"toy\"", "dataset = \"notes\"");
    let job = format!(
        "{}[data.text]\ncontext = 48\nprompt = '{{question}}'\nanswer = 'answer'\n[model]\nbase = 'base'\n\
         [evaluation]\nholdout = 0.5\n[training]{}",
        toy.split_once("[data.label]").unwrap().0,
        toy.split_once("[training]").unwrap().1
    );
    fs::write(federation.root().join("job.toml"), job).unwrap();
    as_researcher(&federation, "model pin job.toml --out pinned.toml");
    let pinned = fs::read_to_string(federation.root().join("pinned.toml")).unwrap();
    let agency = Agency::after(federation, &pinned);
    let line = "model generate release --assets base --question Gull?";
    let expected = as_researcher(&agency.federation, line);
    fs::remove_dir_all(base).unwrap();
    assert_eq!(agency.run("tributary node model generate JOB --question 'Gull?'").ok(), expected);

    let guide = page("agency/use-a-model.md");
    let output = agency.run(&script(guide.split_once(LANGUAGE_MODELS).unwrap().1)).ok();
    expect_words(
        "guide",
        &output,
        &["held these test texts out", "as sensitive as", "merged into"],
    );
    let own_split = agency
        .run("tributary node model adapt release --dataset notes --passes 0.1 --out from-file");
    expect_words("own split", &own_split.stderr, &["may have learned from the test texts"]);
    expect_words("own split", &own_split.ok(), &["48 for training"]);
    for folder in ["merged", "merged-adapted"] {
        for name in ["config.json", "model.safetensors", "tokenizer.json", "model-card.md"] {
            assert!(agency.federation.root().join(folder).join(name).is_file(), "{folder}/{name}");
        }
        assert_eq!(agency.read(&format!("{folder}/LICENSE")), "A licence.");
        assert!(agency.read(&format!("{folder}/tokenizer_config.json")).contains("chat_template"));
    }
    let statement = |folder: &str| agency.read(&format!("{folder}/privacy-statement.json"));
    assert_eq!(statement("merged"), statement("release"));
    assert!(agency.read("merged-adapted/model-card.md").contains("without differential privacy"));
}
