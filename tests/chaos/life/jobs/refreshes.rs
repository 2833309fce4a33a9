//! `cargo xtask chaos --refreshes N`: jobs whose tables keep changing must learn as well as undisturbed ones.
//!
//! Each seed has a federation that runs the same job twice. During the second run, every agency's table changes every
//! few rounds. The harness scores both exported models on records that no agency has.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Serialize;
use serde_json::Value;
use tributary_installer::files;
use tributary_launcher::Postgres;

use super::stays::{CARD, KEY, Stays};
use super::training::{EPSILON, Training, as_researcher, simulate};
use super::{JobsArgs, outcome, run_seeds};
use crate::draw::ChaosRng;
use crate::ledgers;
use crate::life::agency::{DATASET, PATIENCE, Purpose};
use crate::life::federation::Federation;
use crate::life::model::NAMES;

const AGENCIES: usize = 3;
const ROUNDS: u32 = 20;
const ROWS: usize = 2000;
const TEST_ROWS: usize = 10_000;

/// The number of rounds from one refresh to the next.
const REFRESH_ROUNDS: u32 = 3;

/// The fewest refreshes that every node must have read while the job was running.
const MIN_REFRESHES: usize = 3;

/// The link's delay in milliseconds between refreshes, and while the nodes have yet to read one.
const DELAYS: (u64, u64) = (15, 150);

/// The words of a node's log line about a table that it has read again.
const RELOADED: &str = "was reloaded";

/// The least [gain](Stays::gain) of any model.
const MIN_GAIN: f64 = 0.8;

/// The largest mean difference between the losses, in standard errors.
const MAX_STANDARD_ERRORS: f64 = 3.0;

/// The fewest sequences from which the standard error is estimated.
const MIN_SEQUENCES: usize = 10;

/// The contents of `summary.json`.
#[derive(Serialize)]
struct Summary {
    /// The number of sequences that passed every check.
    passed: usize,
    comparison: Option<Comparison>,
    sequences: Vec<Sequence>,
}

/// The two jobs of one seed.
#[derive(Default, Serialize)]
struct Sequence {
    seed: u64,
    has_key: bool,
    is_database: bool,
    refreshes: usize,
    undisturbed_loss: f64,
    refreshed_loss: f64,
    /// The first violation, which ends the sequence.
    violation: Option<String>,
}

/// The mean log losses over all sequences.
#[derive(Serialize)]
struct Comparison {
    undisturbed_loss: f64,
    refreshed_loss: f64,
    /// The standard error of the mean difference within a sequence.
    standard_error: f64,
}

/// The agencies' tables, and the place to which they are exported.
struct Exports<'a> {
    tables: Vec<Stays>,
    has_key: bool,
    work: &'a Path,
    database: Option<Postgres>,
}

/// Runs the sequences with the programs in `programs`, and writes the logs and the summary into `out`.
pub fn run(programs: &Path, out: &Path, first_seed: u64, args: &JobsArgs) -> Result<()> {
    let count = args.refreshes.unwrap_or_default();
    let sequences = run_seeds(first_seed, count, args.at_once, |seed| {
        let (has_key, is_database) = (seed % 2 == 1, seed % 4 >= 2);
        let mut sequence = Sequence { seed, has_key, is_database, ..Sequence::default() };
        sequence.violation = sequence.run(programs, out).err().map(|error| format!("{error:#}"));
        println!("  seed {seed}: {}", sequence.describe());
        sequence
    })?;
    let passed = sequences.iter().filter(|sequence| sequence.violation.is_none());
    let losses: Vec<_> = passed.map(|one| (one.undisturbed_loss, one.refreshed_loss)).collect();
    let summary = Summary { passed: losses.len(), comparison: Comparison::new(&losses), sequences };
    files::write(&out.join("summary.json"), serde_json::to_string_pretty(&summary)? + "\n")?;
    println!("\n  {} of {count} sequences finished without a violation", summary.passed);
    if let Some(comparison) = &summary.comparison {
        let Comparison { undisturbed_loss, refreshed_loss, standard_error } = comparison;
        println!(
            "  mean log loss: {refreshed_loss:.5} with refreshes, {undisturbed_loss:.5} without; standard error of the \
             difference: {standard_error:.5}"
        );
        ensure!(
            comparison.agrees(),
            "the losses differ by more than {MAX_STANDARD_ERRORS} standard errors"
        );
    } else {
        println!("  the mean losses are compared only with at least {MIN_SEQUENCES} sequences");
    }
    let work = out.join("federation");
    ensure!(
        summary.passed as u64 == count,
        "the data directories of the others are kept in {}",
        work.display()
    );
    files::remove_folder(&work)
}

impl Sequence {
    fn run(&mut self, programs: &Path, out: &Path) -> Result<()> {
        let Self { seed, has_key, is_database, .. } = *self;
        let [work, logs] = ["federation", "logs"].map(|name| out.join(format!("{name}/{seed}")));
        let rng = &mut ChaosRng::new(seed);
        let mut exports = Exports::create(self, &work, rng)?;
        let test = Stays::draw(TEST_ROWS, rng);
        files::write(&work.join("test.csv"), test.to_csv(false))?;
        let purpose = Purpose::Refreshes { has_key, is_database };
        let mut federation = Federation::found(programs, &work, &logs, purpose, AGENCIES, rng)?;
        federation.agencies.values_mut().for_each(|agency| agency.approves_whole_study = true);
        let request = format!(
            "study request --dataset {DATASET} --purpose Readmission --epsilon {}",
            2.0 * EPSILON
        );
        let study = as_researcher(&federation, &request)?;
        let family = if seed.is_multiple_of(5) { "trees" } else { "mlp --set model.hidden=[]" };
        // With a learning curve, rounds on training records and on held-out records alternate.
        let draft = format!(
            "job new {DATASET} --target back --evaluate --epsilon {EPSILON} --set training.rounds={ROUNDS} \
             --set evaluation.every=7 --family {family}"
        );
        files::write(&work.join("job.toml"), as_researcher(&federation, &draft)?)?;
        let submit = format!("job submit job.toml --study {study}");

        let mut training = Training::start(federation, &submit)?;
        self.undisturbed_loss = self.score(&mut training, &test).context("the undisturbed job")?;
        training.federation.relay.set_delay(DELAYS.1);
        let mut training = Training::start(training.federation, &submit)?;
        self.disturb(&mut training, &mut exports, rng)?;
        self.refreshed_loss = self.score(&mut training, &test)?;
        drop(training);
        files::remove_folder(&work)
    }

    /// Refreshes all tables every few rounds, until the job is near its end.
    fn disturb(
        &mut self,
        training: &mut Training,
        exports: &mut Exports<'_>,
        rng: &mut ChaosRng,
    ) -> Result<()> {
        training.may_need_approval.clear();
        training.min_delay = DELAYS.0;
        let mut next_round = 1 + rng.below(REFRESH_ROUNDS.into()) as u32;
        loop {
            let status =
                training.wait_until("due for a refresh", |status| status.round >= next_round)?;
            next_round = status.round + REFRESH_ROUNDS;
            if status.is_done() || next_round + 1 >= status.rounds {
                break;
            }
            training.federation.relay.set_delay(DELAYS.1);
            let nodes = training.federation.agencies.values_mut();
            let nodes: Vec<_> = nodes.filter_map(|agency| agency.process.as_mut()).collect();
            let reloads: Vec<_> =
                nodes.iter().map(|node| node.log().matches(RELOADED).count()).collect();
            exports.tables.iter_mut().for_each(|table| table.refresh(rng));
            exports.write()?;
            for (node, before) in nodes.into_iter().zip(reloads) {
                node.wait_until("read its table again", PATIENCE, |node| {
                    node.log().matches(RELOADED).count() > before
                })?;
            }
            self.refreshes += 1;
        }
        training.min_delay = 0;
        ensure!(
            self.refreshes >= MIN_REFRESHES,
            "only {} refreshes fell within the job",
            self.refreshes
        );
        Ok(())
    }

    /// Waits for the job's end, checks its rounds and its evaluation, and returns its model's loss on `test`.
    fn score(&self, training: &mut Training, test: &Stays) -> Result<f64> {
        let status = training.wait_until("done", |_| false)?;
        ensure!(status.round == status.rounds, "the job has ended early: {}", status.reason);
        let (federation, id) = (&training.federation, &training.id);
        let (evidence, release) = (federation.work.join("evidence"), federation.work.join(id));
        files::remove_folder(&evidence)?;
        federation.aggregator.export(id, &evidence)?;
        for round in ledgers::rounds(&files::read_text(&evidence.join("rounds.jsonl"))?)? {
            ensure!(
                round.attempt_kind != "empty" && round.survivors.len() == AGENCIES,
                "a round was lost: {round:?}"
            );
        }
        let manifest: Value =
            serde_json::from_str(&files::read_text(&evidence.join("manifest.json"))?)?;
        let key = &manifest["spec"]["data"]["key_column"];
        ensure!(key.is_string() == self.has_key, "the job's key is {key}");

        as_researcher(federation, &format!("model release {id} --out {id}"))?;
        outcome::check_evaluation(&release)?;
        simulate(
            federation,
            &format!("predict test.csv --model {id}/model.safetensors --out {id}/risks.csv"),
        )?;
        let predictions = files::read_text(&release.join("risks.csv"))?;
        let risks =
            predictions.lines().skip(1).filter_map(|line| line.rsplit(',').next()?.parse().ok());
        let risks: Vec<f64> = risks.collect();
        ensure!(risks.len() == TEST_ROWS, "`predict` wrote {} risks", risks.len());
        let loss = test.log_loss(risks);
        let gain = test.gain(loss);
        ensure!(
            gain >= MIN_GAIN,
            "the log loss is {loss:.4}, which is only {gain:.2} of the possible gain"
        );
        Ok(loss)
    }

    fn describe(&self) -> String {
        let Self { refreshes, undisturbed_loss, refreshed_loss, .. } = self;
        let source = if self.is_database { "PostgreSQL" } else { "files" };
        let key = if self.has_key { "with" } else { "without" };
        let losses = format!(
            "log loss {refreshed_loss:.4} with {refreshes} refreshes, {undisturbed_loss:.4} with none"
        );
        format!("{source} {key} a key: {}", self.violation.as_ref().unwrap_or(&losses))
    }
}

impl<'a> Exports<'a> {
    /// Writes the card and the first tables into `work`, where [`Purpose::Refreshes`] expects them.
    fn create(sequence: &Sequence, work: &'a Path, rng: &mut ChaosRng) -> Result<Self> {
        let has_key = sequence.has_key;
        files::make_folder(work)?;
        files::write(&work.join("card.toml"), format!("{CARD}{}", if has_key { KEY } else { "" }))?;
        let start = || Postgres::start()?.context("PostgreSQL is not installed");
        let database = sequence.is_database.then(start).transpose()?;
        if let Some(server) = &database {
            let (key, socket) = (if has_key { "stay text, " } else { "" }, server.path(""));
            for name in &NAMES[..AGENCIES] {
                server.sql(
                    "postgres",
                    &format!("CREATE TABLE {name} ({key}age int, days int, sex text, back text)"),
                )?;
                let source = format!(
                    "socket = \"{}\"\ndatabase = \"postgres\"\nuser = \"owner\"\nquery = \"SELECT * FROM {name}\"\n",
                    socket.display()
                );
                files::write(&work.join(format!("{name}.toml")), source)?;
            }
        }
        let tables = (0..AGENCIES).map(|_| Stays::draw(ROWS, rng)).collect();
        let exports = Self { tables, has_key, work, database };
        exports.write()?;
        Ok(exports)
    }

    /// Replaces each agency's table atomically.
    fn write(&self) -> Result<()> {
        let mut transaction = String::new();
        for (name, table) in NAMES.iter().zip(&self.tables) {
            let file = self
                .database
                .as_ref()
                .map_or_else(|| self.work.join("export.csv"), |server| server.path(name));
            files::write(&file, table.to_csv(self.has_key))?;
            if self.database.is_some() {
                Postgres::chown_to_server_user(&file)?;
                transaction += &format!(
                    "DELETE FROM {name}; COPY {name} FROM '{}' CSV HEADER;",
                    file.display()
                );
            } else {
                files::rename(&file, &self.work.join(format!("{name}.csv")))?;
            }
        }
        self.database.iter().try_for_each(|server| server.sql("postgres", &transaction).map(drop))
    }
}

impl Comparison {
    /// Compares pairs of an undisturbed and a refreshed job's loss. Returns `None` if there are too few.
    fn new(losses: &[(f64, f64)]) -> Option<Self> {
        let count = (losses.len() >= MIN_SEQUENCES).then_some(losses.len() as f64)?;
        let undisturbed_loss = losses.iter().map(|pair| pair.0).sum::<f64>() / count;
        let refreshed_loss = losses.iter().map(|pair| pair.1).sum::<f64>() / count;
        let mean = refreshed_loss - undisturbed_loss;
        let squares: f64 = losses.iter().map(|pair| (pair.1 - pair.0 - mean).powi(2)).sum();
        Some(Self {
            undisturbed_loss,
            refreshed_loss,
            standard_error: (squares / (count - 1.0) / count).sqrt(),
        })
    }

    fn agrees(&self) -> bool {
        (self.refreshed_loss - self.undisturbed_loss).abs()
            <= MAX_STANDARD_ERRORS * self.standard_error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shift_beyond_three_standard_errors_is_a_violation() {
        // Ten differences of plus or minus 0.003 have a standard error of 0.001.
        for (shift, agrees) in [(0.0029, true), (0.0031, false), (-0.0031, false)] {
            let losses = [(0.5, 0.503 + shift), (0.6, 0.597 + shift)].repeat(5);
            assert_eq!(Comparison::new(&losses).unwrap().agrees(), agrees, "{shift}");
        }
    }
}
