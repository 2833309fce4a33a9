//! Runs federations in which a node, the aggregator or a client is the real program of release 0.8.0.
//! `cargo xtask test --part released` builds that program, and names its folder in `TRIBUTARY_RELEASED_BINARIES`.

#![allow(clippy::unwrap_used)]

use serde_json::Value;
use tributary_tests::call::{call, expect_words};
use tributary_tests::{Outcome, Process, SHORT_TIMEOUT, eventually};

use crate::identity::setup::{free_port, shell};

/// The programs, as words of a shell line.
const OLD: &str = "\"$RELEASED/tributary\"";
const NEW: &str = "tributary";

/// The newest manifest version of each program.
const OLD_MANIFEST: u32 = 17;
const NEW_MANIFEST: u32 = 18;

const CODEBOOK: &str = "key = 'stay'\ncolumns.x.number = { min = 0, max = 9 }\ncolumns.y.category.values = ['yes', 'no']\n";

const JOB: &str = "name = 'mixed'\ndescription = 'd'\nagencies = ['a', 'b', 'c']\ndataset = 'visits'\n\
    data.label = { column = 'y', positive = 'yes', negative = 'no' }\n\
    data.features = [{ kind = 'numeric', column = 'x', min = 0.0, max = 9.0 }]\n\
    model = { family = 'mlp', hidden = [] }\ntraining.rounds = 20\nevaluation.holdout = 0.2\n\
    privacy = { mode = 'record', epsilon = 0.5, delta = 1e-6 }\ncard.name_agencies = true\n\
    secure_aggregation = { min_survivors = 3, corrupt_fraction = 0.0, dropout_fraction = 0.0 }\n";

const STUDY: &str = "purpose = 'p'\ndataset = 'visits'\nepsilon = 1.0\nuntil = '2099-01-01'\n\
    title = 'Stays'\nbases = ['made-up/tiny']\nextensions.later = 1\n";

/// An aggregator with the agencies a, b and c, whose nodes have confirmed a key, and the researcher ada.
struct Mixed {
    daemons: Vec<Process>,
    roster: String,
    released: std::path::PathBuf,
    folder: tempfile::TempDir,
}

impl Mixed {
    fn start(aggregator: &str, nodes: [&str; 3]) -> Option<Self> {
        let Some(released) = std::env::var_os("TRIBUTARY_RELEASED_BINARIES") else {
            eprintln!("skipped: TRIBUTARY_RELEASED_BINARIES names no folder with release 0.8.0");
            return None;
        };
        let (released, folder) =
            (tributary_tests::root().join(released), tempfile::tempdir().unwrap());
        let mut mixed = Self { daemons: Vec::new(), roster: String::new(), released, folder };
        expect_words("the released program", &mixed.run(OLD, "--version").ok(), &[" 0.8.0 "]);
        let rows: String = (0..300)
            .map(|row| format!("s{},{},{}\n", 7 * row, row % 9, ["yes", "no"][row % 2]))
            .collect();
        mixed.write("visits.csv", &format!("stay,x,y\n{rows}"));
        mixed.write("visits.card.toml", CODEBOOK);
        mixed.write("job.toml", &format!("defaults = 3\n{JOB}"));
        // This setting needs manifest version 18, and has no fallback once it is stated.
        mixed.write("newer.toml", &format!("defaults = 3\n{JOB}data.canonical_split = true\n"));
        mixed
            .run(
                aggregator,
                &format!("aggregator init --data-dir central --listen 127.0.0.1:{}", free_port()),
            )
            .ok();
        let invite = "aggregator invite --data-dir central --out . a b c --researcher ada --codebook visits.card.toml";
        mixed.run(aggregator, invite).ok();
        mixed.serve(aggregator, "aggregator serve --data-dir central", "aggregator serves");
        let nodes = ["a", "b", "c"].into_iter().zip(nodes);
        for (agency, program) in nodes.clone() {
            let setup = format!(
                "node setup {agency}.invitation --data-dir {agency} --path visits.csv --preset trial --min-survivors 3 \
                 --steward jane --steward-key {agency}.key --no-passphrase --accept-mapping --permission GRU \
                 --contact data@agency.example --no-serve --confirm-key"
            );
            mixed.run(program, &setup).ok();
            let policy = format!("{agency}/policy.toml");
            mixed.write(
                &policy,
                &mixed.read(&policy).replace("required = true", "required = false"),
            );
        }
        mixed.roster = mixed.run(aggregator, "aggregator roster --data-dir central").last_line();
        for (agency, program) in nodes {
            mixed
                .run(program, &format!("node peers pin {} --data-dir {agency}", mixed.roster))
                .ok();
            mixed.serve_node(program, agency);
        }
        mixed.run(OLD, "connect --invitation ada.invitation --identity ada").ok();
        Some(mixed)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.folder.path().join(name), text).unwrap();
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.folder.path().join(name)).unwrap()
    }

    fn command(&self, program: &str, arguments: &str) -> std::process::Command {
        let mut command = shell(&format!("{program} {arguments}"), self.folder.path());
        command.env("RELEASED", &self.released);
        command
    }

    fn run(&self, program: &str, arguments: &str) -> Outcome {
        call(&mut self.command(program, arguments))
    }

    fn ask(&self, client: &str, arguments: &str) -> Outcome {
        self.run(client, &format!("{arguments} --identity ada"))
    }

    fn serve(&mut self, program: &str, arguments: &str, ready: &str) {
        let log = tempfile::NamedTempFile::new_in(self.folder.path()).unwrap().keep().unwrap().1;
        let mut process = Process::spawn(arguments, &mut self.command(program, arguments), &log);
        process.wait_for_log(ready, SHORT_TIMEOUT);
        self.daemons.push(process);
    }

    fn serve_node(&mut self, program: &str, agency: &str) {
        let arguments = format!("node serve --data-dir {agency} --trainer reference");
        self.serve(program, &arguments, "session with the aggregator is open");
    }

    /// Waits until a client verifies the cards of three connected agencies, with their key.
    fn wait_for_cards(&self, client: &str) {
        eventually("the client sees the cards", SHORT_TIMEOUT, || {
            let text = self.ask(client, "catalogue search --json").ok();
            let mut entries: Vec<Value> = serde_json::from_str(&text).unwrap();
            entries.retain(|entry| entry["card"]["key"] == "stay" && entry["connected"] == true);
            (entries.len() == 3).then_some(()).ok_or(text)
        });
    }

    /// Submits a job file, and returns the job's identifier.
    fn submit(&self, client: &str, file: &str) -> String {
        self.ask(client, &format!("job submit {file}")).ok().lines().next().unwrap().to_owned()
    }

    /// Waits for a job, which must have this manifest version, and checks its release with every program that knows that
    /// version.
    fn finish(&self, id: &str, client: &str, aggregator: &str, version: u32) {
        self.ask(client, &format!("job status {id} --wait")).ok();
        self.run(aggregator, &format!("job export {id} --out {id} --data-dir central")).ok();
        self.ask(client, &format!("model release {id} --out {id}-release")).ok();
        let manifest: Value =
            serde_json::from_str(&self.read(&format!("{id}/manifest.json"))).unwrap();
        let is_downgraded = version == OLD_MANIFEST;
        assert_eq!(manifest["version"], version);
        assert_eq!(manifest["spec"]["data"]["canonical_split"].is_null(), is_downgraded);
        assert_eq!(manifest["spec"]["data"]["key_column"], "stay");
        assert_eq!(self.read(&format!("{id}/sources.jsonl")).lines().count(), 3);
        for verifier in [NEW].into_iter().chain(is_downgraded.then_some(OLD)) {
            self.run(
                verifier,
                &format!("model verify {id}-release --roster {} --evidence {id}", self.roster),
            )
            .ok();
            self.ask(verifier, &format!("model lineage {id}")).ok();
        }
    }

    /// Runs the job with the newest defaults, and returns its identifier.
    fn train(&self, version: u32) -> String {
        let id = self.submit(NEW, "job.toml");
        self.finish(&id, NEW, NEW, version);
        id
    }

    /// Waits until an agency's program exports the signed release of job `id` for the address `model`.
    fn wait_for_model(&self, program: &str, agency: &str, model: &str, id: &str) {
        eventually("the address names the job's release", SHORT_TIMEOUT, || {
            let folder = tempfile::tempdir().unwrap();
            let out = folder.path().join("held");
            let export = format!("node model export {model} --data-dir {agency} --timeout 60s");
            let said = self.run(program, &format!("{export} --out '{}/'", out.display())).ok();
            said.contains(&format!("job {id},")).then_some(()).ok_or(said)
        });
    }

    fn query(&self, client: &str) {
        let answer = self
            .ask(client, "query --epsilon 0.2 'SELECT y, COUNT(*) FROM visits GROUP BY y'")
            .ok();
        expect_words("the answer", &answer, &["yes"]);
    }

    /// Requests a study with an extension that no program knows, and waits until all agencies have approved it.
    fn request_study(&self) {
        self.write("study.toml", STUDY);
        let hash = self.ask(NEW, "study request study.toml").last_line();
        eventually("every agency has approved", SHORT_TIMEOUT, || {
            let text = self.ask(NEW, &format!("study status {hash} --json")).ok();
            (text.matches("\"approved\"").count() == 3).then_some(()).ok_or(text)
        });
    }
}

#[test]
#[ignore = "slow: it needs the programs of release 0.8.0"]
fn a_released_node_trains_downgraded_jobs_and_follows_promotions() {
    let Some(mixed) = Mixed::start(NEW, [NEW, NEW, OLD]) else { return };
    mixed.wait_for_cards(NEW);
    let promote = |model: &str| {
        mixed.run(NEW, &format!("model promote {model} --data-dir central")).ok();
    };
    let first = mixed.train(OLD_MANIFEST);
    promote("mixed@1");
    let candidate = mixed.train(OLD_MANIFEST);
    mixed.wait_for_model(OLD, "c", "mixed@2", &candidate);
    mixed.wait_for_model(OLD, "c", "mixed@current", &first);
    // A promotion, and then a rollback.
    for (model, id) in [("mixed@2", &candidate), ("mixed@1", &first)] {
        promote(model);
        mixed.wait_for_model(OLD, "c", "mixed@current", id);
        mixed.wait_for_model(NEW, "a", "mixed@current", id);
    }
    mixed.query(NEW);
    mixed.request_study();
}

#[test]
#[ignore = "slow: it needs the programs of release 0.8.0"]
fn a_job_with_a_newer_setting_waits_until_a_released_node_is_upgraded() {
    let Some(mut mixed) = Mixed::start(NEW, [NEW, NEW, OLD]) else { return };
    mixed.wait_for_cards(NEW);
    let id = mixed.submit(NEW, "newer.toml");
    eventually("the status names the agency and the setting", SHORT_TIMEOUT, || {
        let text = mixed.ask(NEW, &format!("job status {id}")).ok();
        let words = ["newer agency-node at c", "data.canonical_split"];
        words.iter().all(|word| text.contains(word)).then_some(()).ok_or(text)
    });
    mixed.daemons.pop().unwrap().terminate(SHORT_TIMEOUT);
    mixed.serve_node(NEW, "c");
    mixed.finish(&id, NEW, NEW, NEW_MANIFEST);
}

#[test]
#[ignore = "slow: it needs the programs of release 0.8.0"]
fn a_released_aggregator_lacks_the_newer_features_until_it_is_upgraded() {
    let Some(mut mixed) = Mixed::start(OLD, [NEW; 3]) else { return };
    mixed.wait_for_cards(NEW);
    let first = mixed.submit(NEW, "job.toml");
    mixed.finish(&first, NEW, OLD, OLD_MANIFEST);
    mixed.wait_for_model(NEW, "a", "mixed@current", &first);
    mixed.ask(NEW, "job submit newer.toml").refused(&["too old", "canonical_split"]);
    mixed.query(NEW);

    mixed.daemons.remove(0).terminate(SHORT_TIMEOUT);
    mixed.serve(NEW, "aggregator serve --data-dir central", "aggregator serves");
    mixed.wait_for_cards(NEW);
    let second = mixed.train(NEW_MANIFEST);
    mixed.wait_for_model(NEW, "a", "mixed@current", &second);
    mixed.wait_for_model(NEW, "a", "mixed@1", &first);
}

#[test]
#[ignore = "slow: it needs the programs of release 0.8.0"]
fn a_released_client_works_beside_newer_jobs() {
    let Some(mixed) = Mixed::start(NEW, [NEW; 3]) else { return };
    mixed.wait_for_cards(OLD);
    let newer = mixed.train(NEW_MANIFEST);
    let own = mixed.submit(OLD, "job.toml");
    mixed.finish(&own, OLD, NEW, OLD_MANIFEST);
    mixed.query(OLD);
    for command in ["job list", &format!("job status {newer}"), "model lineage --dataset a/visits"]
    {
        expect_words(command, &mixed.ask(OLD, command).ok(), &[&newer]);
    }
    mixed.ask(OLD, &format!("job submit job.toml --from-job {newer}")).refused(&["upgrade"]);
    mixed.request_study();
    expect_words("the studies", &mixed.ask(OLD, "study list").ok(), &["Stays"]);
}
