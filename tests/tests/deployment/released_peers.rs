//! Runs federations in which a node, the aggregator or a client is the real program of release 0.6.0.
//! `cargo xtask test --part released` builds that program, and names its folder in `TRIBUTARY_RELEASED_BINARIES`.

#![allow(clippy::unwrap_used)]

use serde_json::Value;
use tributary_tests::call::{call, expect_words};
use tributary_tests::{Outcome, Process, SHORT_TIMEOUT, eventually};

use crate::identity::setup::{free_port, shell};

/// The programs, as words of a shell line.
const OLD: &str = "\"$RELEASED/tributary\"";
const NEW: &str = "tributary";

const CODEBOOK: &str = "key = 'stay'\ncolumns.x.number = { min = 0, max = 9 }\ncolumns.y.category.values = ['yes', 'no']\n";

const JOB: &str = "name = 'mixed'\ndescription = 'd'\nagencies = ['a', 'b', 'c']\ndataset = 'visits'\n\
    data.label = { column = 'y', positive = 'yes', negative = 'no' }\n\
    data.features = [{ kind = 'numeric', column = 'x', min = 0.0, max = 9.0 }]\n\
    model = { family = 'mlp', hidden = [] }\ntraining.rounds = 20\nevaluation.holdout = 0.2\n\
    privacy = { mode = 'record', epsilon = 0.5, delta = 1e-6 }\ncard.name_agencies = true\n\
    secure_aggregation = { min_survivors = 3, corrupt_fraction = 0.0, dropout_fraction = 0.0 }\n";

const STUDY: &str = "purpose = 'p'\ndataset = 'visits'\nepsilon = 1.0\nuntil = '2099-01-01'\n";

/// An aggregator with the agencies a, b and c, whose newer nodes have confirmed a key, and the researcher ada.
struct Mixed {
    daemons: Vec<Process>,
    roster: String,
    released: std::path::PathBuf,
    folder: tempfile::TempDir,
}

impl Mixed {
    fn start(aggregator: &str, nodes: [&str; 3]) -> Option<Self> {
        let Some(released) = std::env::var_os("TRIBUTARY_RELEASED_BINARIES") else {
            eprintln!("skipped: TRIBUTARY_RELEASED_BINARIES names no folder with release 0.6.0");
            return None;
        };
        let (released, folder) =
            (tributary_tests::root().join(released), tempfile::tempdir().unwrap());
        let mut mixed = Self { daemons: Vec::new(), roster: String::new(), released, folder };
        expect_words("the released program", &mixed.run(OLD, "--version").ok(), &[" 0.6.0 "]);
        let rows: String = (0..300)
            .map(|row| format!("s{},{},{}\n", 7 * row, row % 9, ["yes", "no"][row % 2]))
            .collect();
        mixed.write("visits.csv", &format!("stay,x,y\n{rows}"));
        mixed.write("visits.card.toml", CODEBOOK);
        mixed.write("job.toml", JOB);
        // Only a newer aggregator can put a codebook with a key into its invitations.
        let codebook = "--codebook visits.card.toml";
        let (shared, own) = if aggregator == NEW { (codebook, "") } else { ("", codebook) };
        mixed
            .run(
                aggregator,
                &format!("aggregator init --data-dir central --listen 127.0.0.1:{}", free_port()),
            )
            .ok();
        mixed
            .run(
                aggregator,
                &format!(
                    "aggregator invite --data-dir central --out . a b c --researcher ada {shared}"
                ),
            )
            .ok();
        mixed.serve(aggregator, "aggregator serve --data-dir central", "aggregator serves");
        let nodes = ["a", "b", "c"].into_iter().zip(nodes);
        for (agency, program) in nodes.clone() {
            let confirm = if program == NEW { "--confirm-key" } else { "" };
            let setup = format!(
                "node setup {agency}.invitation --data-dir {agency} --path visits.csv --preset trial --min-survivors 3 \
                 --steward jane --steward-key {agency}.key --no-passphrase --accept-mapping --permission GRU \
                 --contact data@agency.example --no-serve {own} {confirm}"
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
            mixed.serve(
                program,
                &format!("node serve --data-dir {agency} --trainer reference"),
                "session with the aggregator is open",
            );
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

    /// Waits until a client verifies the cards of three connected agencies, of which `keys` have a key.
    fn wait_for_cards(&self, client: &str, keys: usize) {
        eventually("the client sees the cards", SHORT_TIMEOUT, || {
            let text = self.ask(client, "catalogue search --json").ok();
            let mut entries: Vec<Value> = serde_json::from_str(&text).unwrap();
            entries.retain(|entry| entry["card"].is_object() && entry["connected"] == true);
            let keyed = entries.iter().filter(|entry| entry["card"]["key"] == "stay").count();
            ((entries.len(), keyed) == (3, keys)).then_some(()).ok_or(text)
        });
    }

    /// Runs the job, and checks its release with every program that knows its manifest. `older` is the party that must
    /// keep it at version 15. Returns the job's identifier.
    fn train(&self, client: &str, aggregator: &str, older: Option<&str>) -> String {
        let submitted = self.ask(client, "job submit job.toml --wait");
        let notes = format!("{}{}", submitted.stdout, submitted.stderr);
        let id = submitted.ok().lines().next().unwrap().to_owned();
        let warning = notes.lines().find(|line| line.contains("needs unchanged tables"));
        assert_eq!(warning.is_some(), older.is_some(), "{notes}");
        if let Some((warning, party)) = warning.zip(older) {
            expect_words("the warning", warning, &[&format!("software of {party} is older")]);
        }
        self.run(aggregator, &format!("job export {id} --out {id} --data-dir central")).ok();
        self.ask(client, &format!("model release {id} --out {id}-release")).ok();
        let manifest: Value =
            serde_json::from_str(&self.read(&format!("{id}/manifest.json"))).unwrap();
        assert_eq!(manifest["version"], if older.is_some() { 15 } else { 16 });
        assert_eq!(manifest["spec"]["data"]["key_column"] == "stay", older.is_none());
        let sources = self.read(&format!("{id}/sources.jsonl"));
        assert_eq!(sources.lines().count(), 3);
        for line in sources.lines() {
            let source: Value = serde_json::from_str(line).unwrap();
            assert_eq!(source["card"].as_str().unwrap().contains("extensions"), older.is_none());
        }
        for verifier in [NEW].into_iter().chain(older.map(|_| OLD)) {
            self.run(
                verifier,
                &format!("model verify {id}-release --roster {} --evidence {id}", self.roster),
            )
            .ok();
            self.ask(verifier, &format!("model lineage {id}")).ok();
        }
        id
    }

    fn query(&self, client: &str) {
        let answer = self
            .ask(client, "query --epsilon 0.2 'SELECT y, COUNT(*) FROM visits GROUP BY y'")
            .ok();
        expect_words("the answer", &answer, &["yes"]);
    }

    /// Requests one study with `bases`, and returns its hash.
    fn request_study(&self, title: &str, more: &str) -> String {
        self.write(
            "study.toml",
            &format!("title = '{title}'\nbases = ['made-up/tiny']\n{STUDY}{more}"),
        );
        self.ask(NEW, "study request study.toml").last_line()
    }
}

#[test]
#[ignore = "slow: it needs the programs of release 0.6.0"]
fn a_released_node_joins_from_a_codebook_with_a_key() {
    let Some(mixed) = Mixed::start(NEW, [NEW, NEW, OLD]) else { return };
    mixed.wait_for_cards(NEW, 2);
    let id = mixed.train(NEW, NEW, Some("c"));
    mixed.run(OLD, &format!("node model export {id} --data-dir c --out held/ --timeout 60s")).ok();
    mixed.query(NEW);
    for (more, outdated) in [("", 0), ("extensions.later = 1", 1)] {
        let hash = mixed.request_study("Stays", more);
        eventually("every agency has answered", SHORT_TIMEOUT, || {
            let text = mixed.ask(NEW, &format!("study status {hash} --json")).ok();
            let counts = ["\"outdated\"", "\"approved\""].map(|state| text.matches(state).count());
            (counts == [outdated, 3 - outdated]).then_some(()).ok_or(text)
        });
    }
}

#[test]
#[ignore = "slow: it needs the programs of release 0.6.0"]
fn a_released_aggregator_gets_plain_cards_until_it_is_upgraded() {
    let Some(mut mixed) = Mixed::start(OLD, [NEW; 3]) else { return };
    mixed.wait_for_cards(NEW, 0);
    let id = mixed.train(NEW, OLD, Some("the aggregator"));
    mixed.run(NEW, &format!("node model export {id} --data-dir a --out held/ --timeout 60s")).ok();
    mixed.query(NEW);
    mixed.request_study("Stays", "");

    mixed.daemons.remove(0).terminate(SHORT_TIMEOUT);
    mixed.serve(NEW, "aggregator serve --data-dir central", "aggregator serves");
    mixed.wait_for_cards(NEW, 3);
    mixed.train(NEW, NEW, None);
    let said =
        mixed.run(NEW, "node model export mixed@1 --data-dir a --out first/ --timeout 60s").ok();
    expect_words("the model from before the upgrade", &said, &[&id]);
}

#[test]
#[ignore = "slow: it needs the programs of release 0.6.0"]
fn a_released_client_works_beside_newer_cards_studies_and_jobs() {
    let Some(mixed) = Mixed::start(NEW, [NEW; 3]) else { return };
    mixed.wait_for_cards(NEW, 3);
    mixed.wait_for_cards(OLD, 0);
    let newer = mixed.train(NEW, NEW, None);
    mixed.train(OLD, NEW, Some("this client"));
    mixed.query(OLD);
    for command in ["job list", &format!("job status {newer}"), "model lineage --dataset a/visits"]
    {
        expect_words(command, &mixed.ask(OLD, command).ok(), &[&newer]);
    }
    mixed.ask(OLD, &format!("job submit job.toml --from-job {newer}")).refused(&["upgrade"]);
    mixed.request_study("Plain", "");
    mixed.request_study("Extended", "extensions.later = 1");
    let listed = mixed.ask(OLD, "study list").ok();
    assert!(listed.contains("Plain") && !listed.contains("Extended"), "{listed}");
}
