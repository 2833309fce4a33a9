//! Runs federations in which a node, the aggregator or a client is the real program of release 0.9.0.
//! `cargo xtask test --part released` builds that program, and names its folder in `TRIBUTARY_RELEASED_BINARIES`.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use serde_json::Value;
use tributary_tests::call::{call, expect_words};
use tributary_tests::evidence::Evidence;
use tributary_tests::{Outcome, Process, SHORT_TIMEOUT, eventually};

use crate::identity::setup::{free_port, shell};

/// The programs, as words of a shell line.
const OLD: &str = "\"$RELEASED/tributary\"";
const NEW: &str = "tributary";

/// The newest manifest version of each program.
const OLD_MANIFEST: u32 = 18;
const NEW_MANIFEST: u32 = 19;

const CODEBOOK: &str = "key = 'stay'\ncolumns.x.number = { min = 0, max = 9 }\ncolumns.y.category.values = ['yes', 'no']\n";

/// Release 0.9.0 needs `defaults = 3` to choose its newest manifest version.
const JOB: &str = "defaults = 3\nname = 'mixed'\ndescription = 'd'\nagencies = ['a', 'b', 'c']\ndataset = 'visits'\n\
    data.label = { column = 'y', positive = 'yes', negative = 'no' }\n\
    data.features = [{ kind = 'numeric', column = 'x', min = 0.0, max = 9.0 }]\n\
    model = { family = 'mlp', hidden = [] }\ntraining.rounds = 20\nevaluation.holdout = 0.2\n\
    privacy = { mode = 'record', epsilon = 0.5, delta = 1e-6 }\ncard.name_agencies = true\n\
    secure_aggregation = { min_survivors = 3, corrupt_fraction = 0.0, dropout_fraction = 0.0 }\n";

const QUERY: &str = "query --epsilon 0.2 'SELECT y, COUNT(*) FROM visits GROUP BY y'";

const AGENCIES: [&str; 4] = ["a", "b", "c", "d"];

/// An aggregator with up to four agencies, whose nodes have confirmed a key, and the researcher ada.
struct Mixed {
    /// By data directory.
    daemons: BTreeMap<String, Process>,
    roster: String,
    /// Whether upgraded nodes serve a released aggregator, which cannot verify their cards.
    drops_cards: bool,
    released: std::path::PathBuf,
    folder: tempfile::TempDir,
}

impl Mixed {
    fn start(aggregator: &str, nodes: &[&str]) -> Option<Self> {
        let Some(released) = std::env::var_os("TRIBUTARY_RELEASED_BINARIES") else {
            eprintln!("skipped: TRIBUTARY_RELEASED_BINARIES names no folder with release 0.9.0");
            return None;
        };
        let (released, folder) =
            (tributary_tests::root().join(released), tempfile::tempdir().unwrap());
        let drops_cards = aggregator == OLD && nodes.contains(&NEW);
        let mut mixed =
            Self { drops_cards, daemons: BTreeMap::new(), roster: String::new(), released, folder };
        expect_words("the released program", &mixed.run(OLD, "--version").ok(), &[" 0.9.0 "]);
        let rows: String = (0..300)
            .map(|row| format!("s{},{},{}\n", 7 * row, row % 9, ["yes", "no"][row % 2]))
            .collect();
        mixed.write("visits.csv", &format!("stay,x,y\n{rows}"));
        mixed.write("visits.card.toml", CODEBOOK);
        mixed.write("job.toml", JOB);
        mixed.write("long.toml", &JOB.replace("rounds = 20", "rounds = 200"));
        mixed
            .run(
                aggregator,
                &format!("aggregator init --data-dir central --listen 127.0.0.1:{}", free_port()),
            )
            .ok();
        let invite = format!(
            "aggregator invite --data-dir central --out . {} --researcher ada --codebook visits.card.toml",
            AGENCIES[..nodes.len()].join(" ")
        );
        mixed.run(aggregator, &invite).ok();
        mixed.serve_aggregator(aggregator);
        let nodes = AGENCIES.into_iter().zip(nodes);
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
        mixed.wait_for_cards();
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

    /// Starts the daemon of a data directory, after stopping the one that runs there.
    fn serve(&mut self, program: &str, directory: &str, arguments: &str, ready: &str) {
        self.stop(directory);
        let log = tempfile::NamedTempFile::new_in(self.folder.path()).unwrap().keep().unwrap().1;
        let arguments = format!("{arguments} --data-dir {directory}");
        let mut process = Process::spawn(&arguments, &mut self.command(program, &arguments), &log);
        process.wait_for_log(ready, SHORT_TIMEOUT);
        self.daemons.insert(directory.to_owned(), process);
    }

    fn stop(&mut self, directory: &str) {
        if let Some(daemon) = self.daemons.remove(directory) {
            daemon.terminate(SHORT_TIMEOUT);
        }
    }

    fn serve_aggregator(&mut self, program: &str) {
        self.serve(program, "central", "aggregator serve", "aggregator serves");
    }

    fn serve_node(&mut self, program: &str, agency: &str) {
        let ready = "session with the aggregator is open";
        self.serve(program, agency, "node serve --trainer reference", ready);
    }

    /// Waits until all nodes are connected, and a client verifies their cards.
    fn wait_for_cards(&self) {
        eventually("the client sees the cards", SHORT_TIMEOUT, || {
            let text = self.ask(NEW, "catalogue search --json").ok();
            let mut entries: Vec<Value> = serde_json::from_str(&text).unwrap();
            entries.retain(|entry| {
                entry["connected"] == true && (entry["card"]["key"] == "stay" || self.drops_cards)
            });
            (entries.len() == self.daemons.len() - 1).then_some(()).ok_or(text)
        });
    }

    /// Submits a job file, and returns the job's identifier.
    fn submit(&self, client: &str, file: &str) -> String {
        self.ask(client, &format!("job submit {file}")).ok().lines().next().unwrap().to_owned()
    }

    /// Waits until a job's status has all these words.
    fn wait_for_status(&self, id: &str, words: &[&str]) {
        eventually("the job's status has the words", SHORT_TIMEOUT, || {
            let text = self.ask(NEW, &format!("job status {id}")).stdout;
            words.iter().all(|word| text.contains(word)).then_some(()).ok_or(text)
        });
    }

    /// Exports and verifies a job's evidence, which must have this manifest version.
    fn evidence(&self, id: &str, version: u32) -> Evidence {
        self.run(NEW, &format!("job export {id} --out {id} --data-dir central")).ok();
        self.run(NEW, &format!("model verify --run {id} --roster {}", self.roster)).ok();
        let evidence = Evidence::read(&self.folder.path().join(id));
        assert_eq!(evidence.job.manifest().version, version);
        evidence
    }

    /// Waits until a job is done, and verifies its release with its evidence.
    fn finish(&self, id: &str, version: u32) -> Evidence {
        self.ask(NEW, &format!("job status {id} --wait")).ok();
        let evidence = self.evidence(id, version);
        // The operator fetches the release, because a researcher may fetch only those of their own jobs.
        self.run(NEW, &format!("model release {id} --out {id}-release --data-dir central")).ok();
        let verify = format!("model verify {id}-release --roster {} --evidence {id}", self.roster);
        self.run(NEW, &verify).ok();
        evidence
    }

    /// Submits the long job with the released client, and waits until it has trained for some rounds.
    fn begin_long_job(&self) -> String {
        let id = self.submit(OLD, "long.toml");
        eventually("the job trains", SHORT_TIMEOUT, || {
            let text = self.ask(OLD, &format!("job status {id} --json")).ok();
            let status: Value = serde_json::from_str(&text).unwrap();
            (status["round"].as_u64() >= Some(10)).then_some(()).ok_or(text)
        });
        id
    }

    /// Returns the epsilon that an agency has spent, and the epsilon that it has spent or reserved.
    fn budget(&self, program: &str, agency: &str) -> (f64, f64) {
        let text = self.run(program, &format!("node budget show --json --data-dir {agency}")).ok();
        let budget = &serde_json::from_str::<Value>(&text).unwrap()["visits"];
        (budget["spent"].as_f64().unwrap(), budget["committed"].as_f64().unwrap())
    }

    /// Waits until an agency has no reservation, and returns the epsilon that it has spent.
    fn wait_for_release(&self, program: &str, agency: &str) -> f64 {
        eventually("the reservation is released", SHORT_TIMEOUT, || {
            let (spent, committed) = self.budget(program, agency);
            (committed <= spent).then_some(spent).ok_or(format!("{committed} for {spent}"))
        })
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
}

#[test]
#[ignore = "slow: it needs the programs of release 0.9.0"]
fn an_outdated_node_stays_a_member_and_only_its_own_jobs_wait() {
    let Some(mut mixed) = Mixed::start(OLD, &[OLD; 4]) else { return };
    mixed.write("all.toml", &JOB.replace("'c']", "'c', 'd']"));
    let earlier = mixed.submit(OLD, "all.toml");
    mixed.ask(OLD, &format!("job status {earlier} --wait")).ok();
    mixed.wait_for_model(OLD, "d", "mixed@1", &earlier);
    mixed.serve_aggregator(NEW);
    for agency in ["a", "b", "c"] {
        mixed.serve_node(NEW, agency);
    }
    mixed.wait_for_cards();
    mixed.finish(&earlier, OLD_MANIFEST);
    let spent = mixed.budget(OLD, "d");

    let waiting = mixed.submit(NEW, "all.toml");
    mixed.wait_for_status(&waiting, &["newer agency-node at d", "0.10.0"]);
    mixed.finish(&mixed.submit(NEW, "job.toml"), NEW_MANIFEST);
    let answer = mixed.ask(NEW, QUERY);
    let said = format!("{}{}", answer.stdout, answer.stderr);
    expect_words("the query", &said, &["must upgrade its node"]);
    expect_words("the answer", &answer.ok(), &["yes"]);
    let draft = mixed.ask(NEW, "job new visits --target y --epsilon 0.5").ok();
    expect_words("the draft", &draft, &[r#"agencies = ["a", "b", "c"]"#]);
    assert_eq!(mixed.budget(OLD, "d"), spent);

    mixed.stop("d");
    mixed.run(OLD, "node renew --data-dir d").ok();
    mixed.serve_node(OLD, "d");
    mixed.run(NEW, "model recall mixed@1 --reason 'wrong labels' --data-dir central").ok();
    eventually("the outdated node knows of the recall", SHORT_TIMEOUT, || {
        let said = mixed.run(OLD, "node model list --data-dir d").ok();
        said.contains("recalled").then_some(()).ok_or(said)
    });

    mixed.serve_node(NEW, "d");
    mixed.finish(&waiting, NEW_MANIFEST);
}

#[test]
#[ignore = "slow: it needs the programs of release 0.9.0"]
fn upgraded_nodes_and_clients_refuse_a_released_aggregator() {
    let Some(mixed) = Mixed::start(OLD, &[NEW; 3]) else { return };
    for command in ["job submit job.toml", QUERY] {
        mixed.ask(NEW, command).refused(&["upgrade the aggregator to release 0.10.0"]);
    }
    let id = mixed.submit(OLD, "job.toml");
    mixed.wait_for_status(&id, &["upgrade the aggregator to release 0.10.0"]);
    assert_eq!(mixed.budget(NEW, "a"), (0.0, 0.0));
}

#[test]
#[ignore = "slow: it needs the programs of release 0.9.0"]
fn a_released_client_submits_nothing() {
    let Some(mixed) = Mixed::start(NEW, &[NEW; 3]) else { return };
    for command in ["job submit job.toml", QUERY] {
        mixed.ask(OLD, command).refused(&["upgrade it to release 0.10.0"]);
    }
    assert_eq!(mixed.ask(NEW, "job list --json").ok().trim(), "[]");
}

#[test]
#[ignore = "slow: it needs the programs of release 0.9.0"]
fn a_job_that_the_upgrade_interrupts_finishes_at_its_planned_epsilon() {
    let Some(mut mixed) = Mixed::start(OLD, &[OLD; 3]) else { return };
    let interrupted = mixed.begin_long_job();
    mixed.stop("central");
    let queued = mixed.run(OLD, "job submit job.toml --data-dir central").last_line();
    mixed.run(OLD, &format!("job hold {queued} --data-dir central")).ok();
    let (spent, committed) = mixed.budget(OLD, "a");
    assert!(0.0 < spent && spent < committed, "{spent} of {committed}");

    // The node a is upgraded before the aggregator, and the others after it.
    mixed.stop("a");
    mixed.serve_aggregator(NEW);
    mixed.wait_for_status(&interrupted, &["upgraded", &format!("job continue {interrupted}")]);
    mixed.wait_for_release(OLD, "b");
    for agency in ["a", "b", "c"] {
        mixed.serve_node(NEW, agency);
        mixed.wait_for_release(NEW, agency);
    }
    assert!(mixed.budget(NEW, "a").0 >= spent, "the charges stay");
    mixed.wait_for_cards();

    let before = mixed.evidence(&interrupted, OLD_MANIFEST);
    let continuation = mixed.ask(NEW, &format!("job continue {interrupted}")).last_line();
    let after = mixed.finish(&continuation, NEW_MANIFEST);
    mixed.ask(NEW, &format!("model release {continuation} --out researchers-release")).ok();
    assert_eq!(after.first.parameters, before.state.parameters);
    assert_eq!(before.rounds.len() + after.rounds.len(), before.job.plan().rounds as usize);
    let noise = |evidence: &Evidence| evidence.job.plan().privacy.clone().unwrap().main.release;
    assert_eq!(noise(&after), noise(&before));
    let statement = mixed.read(&format!("{continuation}-release/privacy-statement.json"));
    let statement: Value = serde_json::from_str(&statement).unwrap();
    let epsilon = statement["model"]["epsilon"].as_f64().unwrap();
    assert!((0.49..=0.5).contains(&epsilon), "{epsilon}");

    mixed.run(NEW, &format!("job resume {queued} --data-dir central")).ok();
    mixed.finish(&queued, NEW_MANIFEST);

    // The released programs would fail the jobs that they cannot read, so they must not open the upgraded databases.
    for (directory, command) in [("central", "job list"), ("a", "node budget show")] {
        mixed.stop(directory);
        mixed.run(OLD, &format!("{command} --data-dir {directory}")).refused(&["newer version"]);
    }
}

#[test]
#[ignore = "slow: it needs the programs of release 0.9.0"]
fn a_released_run_with_compact_encoding_verifies() {
    let Some(mixed) = Mixed::start(OLD, &[OLD; 3]) else { return };
    std::fs::write(mixed.folder.path().join("pooled.csv"), tributary_tests::table::table(1, 2000))
        .unwrap();
    let settings = "--set privacy.compact.resolution=4 --set training.rounds=10";
    mixed
        .run(
            OLD,
            &format!("new pooled.csv --target y --family mlp --epsilon 4 {settings} --out compact"),
        )
        .ok();
    mixed.run(OLD, "run compact/scenario.toml --out run --no-comparisons --protocol full").ok();
    assert!(mixed.read("run/privacy-statement.json").contains("\"compact\""));
    assert!(mixed.run(NEW, "model verify run").ok().contains("All checks passed"));
}
