//! Fine-tuning across agencies: which uses of AI affect rights or safety, told from their descriptions.
//!
//! The experiment is `inventory.toml`: adapters on a sentence encoder, trained by the agencies, beside one model of all
//! descriptions and each agency's own. They are measured with and without an offset that each agency keeps to
//! itself. The encoder and its tokenizer are files that the user brings.

mod answers;
mod document;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use serde::Deserialize;
use tributary_job::JobSpec;
use tributary_job::spec::{ModelSpec, TokenizerSpec};
use tributary_round::RoundEntry;
use tributary_training::provenance::sha256;
use tributary_training::{Dataset, Trainer};

use crate::baselines;
use crate::cells::{ProgressCallback, ResultCache};
use crate::conditions::Conditions;
use crate::data::{DataDir, Tables, all_rows, prepare};
use crate::error::SimulationError;
use crate::experiment::plan::{self, Experiment};
use crate::experiment::results;
use crate::federation::Setup;
use crate::result_key;
use crate::results_folder::{Contents, Written};
use crate::trainers::{self, TrainerKind};
use answers::{ask, offset, quality, shifted};
use document::{Cell, Document};

/// Name of the results for programs.
pub const JSON: &str = "inventory.json";
/// Name of the table for people.
pub const TABLE: &str = "inventory.md";

/// Name of the plot.
const PLOT: &str = "language-inventory.svg";
/// The folder of the raw file.
const FOLDER: &str = "federal_ai_inventory";
/// An agency trains by itself if it has at least so many descriptions of either kind.
const LEAST_TO_TRAIN: usize = 5;

/// What to do.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Folder with federal_ai_inventory in it, or that folder itself.
    #[arg(long, value_name = "DIR")]
    pub data: PathBuf,
    /// Folder with model.safetensors and tokenizer.json of all-MiniLM-L6-v2.
    #[arg(long, value_name = "DIR")]
    pub encoder: PathBuf,
    /// Results folder.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Runs of each kind.
    #[arg(long, value_name = "N", default_value_t = 3)]
    pub seeds: u32,
    /// One seed, two rounds: only to see that it works.
    #[arg(long)]
    pub quick: bool,
    /// Measure on a fifth of the training rows, and leave the held-out ones alone: to choose settings by.
    #[arg(long)]
    pub validation: bool,
}

/// What the script says about the tables.
#[derive(Debug, Deserialize)]
struct Prepared {
    agencies: Vec<String>,
    /// Rows to train on, and rows that measure.
    rows: (usize, usize),
    /// Of them, those that affect rights or safety.
    positive: (usize, usize),
}

/// Does it. Returns the table of results.
///
/// # Errors
/// Files that are missing or do not fit, or cells that failed.
pub fn run(
    options: &Options,
    trainer: TrainerKind,
    tell: ProgressCallback<'_>,
) -> Result<String, SimulationError> {
    let written = Written::results("inventory", &options.out, &[JSON, TABLE, PLOT])?;
    tell("preparing the tables");
    let script = include_str!("../../../deploy/data/inventory.py");
    let arguments = if options.validation { &["--validation"][..] } else { &[] };
    let (data, said) = prepare((&options.data, FOLDER), &written, script, arguments)?;
    let prepared: Prepared =
        serde_json::from_slice(&said).map_err(|e| SimulationError::Data(e.to_string()))?;
    let job = job(&prepared, &options.encoder, &written)?;
    let seeds = if options.quick { 1 } else { options.seeds };
    let mut cells = Experiment::by_seed(include_str!("inventory.toml"), &job, seeds)?;
    for cell in cells.iter_mut().filter(|_| options.quick) {
        cell.job.training.rounds = 2;
    }
    let (runner, cache) = (Runner::new(&data, &job, trainer)?, ResultCache::new(&options.out)?);
    let key = |cell: &plan::Cell| {
        // As the first version wrote it.
        let how = passes(&cell.label, options.quick).map(|(count, batch, rate)| {
            let who = if cell.label == "alone" { "Alone" } else { "Pooled" };
            format!("{who}(Passes {{ count: {count}, batch: {batch}, learning_rate: {rate} }})")
        });
        let what = format!("{} {}", cell.name, how.as_deref().unwrap_or("Federated"));
        let mut others = vec![what.into(), trainer.name().into(), env!("CARGO_PKG_VERSION").into()];
        let trains = job.agencies.iter().map(|agency| data.train(agency));
        for path in [data.test()].into_iter().chain(trains) {
            others.push(std::fs::read(&path).map_err(SimulationError::io(&path))?);
        }
        let others: Vec<&[u8]> = others.iter().map(Vec::as_slice).collect();
        result_key::key("tributary/inventory/v1", &cell.job, &others)
    };
    let finished = cache.run(&cells, NonZeroUsize::MIN, tell, key, |cell, key, tell| {
        runner.train(&cache, cell, passes(&cell.label, options.quick), key, tell)
    });
    let Prepared { agencies, rows, positive } = prepared;
    let ((cells, failure), agencies) = (finished?, agencies.len());
    let document = Document { agencies, rows, positive, validation: options.validation, cells };
    let (table, plot) = (document.markdown(), document.plot());
    let written = results::write(&written, (JSON, &document), &[(TABLE, &table), (PLOT, &plot)]);
    results::ended(failure, written.map(|()| table))
}

/// The job of these agencies, with the encoder's files where nodes look for them.
fn job(prepared: &Prepared, encoder: &Path, out: &Written) -> Result<JobSpec, SimulationError> {
    let job = JobSpec::from_toml(include_str!("inventory-job.toml"));
    let mut job = job.map_err(SimulationError::settings)?;
    job.agencies.clone_from(&prepared.agencies);
    let bring = |name: &str| {
        let from = encoder.join(name);
        let file = std::fs::read(&from).map_err(SimulationError::io(&from))?;
        let hash = sha256(&file);
        out.put(&Contents::from([(format!("tables/assets/{name}"), file)]))?;
        Ok::<_, SimulationError>(hash)
    };
    if let ModelSpec::Encoder(model) = &mut job.model {
        model.base = Some(bring("model.safetensors")?);
    }
    let tokenizer = job.data.text.as_mut().map(|text| &mut text.tokenizer);
    if let Some(TokenizerSpec::File { sha256, .. }) = tokenizer {
        *sha256 = bring("tokenizer.json")?;
    }
    Ok(job)
}

/// Passes, batch and learning rate of what trains at one place, with Adam; the rate falls to zero.
fn passes(label: &str, quick: bool) -> Option<(u32, usize, f32)> {
    let (count, batch, rate) = match label {
        "pooled" => (4, 32, 0.006),
        "alone" => (8, 16, 0.004),
        _ => return None,
    };
    Some((if quick { 1 } else { count }, batch, rate))
}

/// What all cells share.
struct Runner<'a> {
    data: &'a DataDir,
    kind: TrainerKind,
    tables: Tables,
    /// Each agency's own held-out rows, in the order of the roster.
    tests: Vec<Dataset>,
    /// Trains and predicts. It lives as long as all cells, and with it what the frozen part of the base
    /// makes of each text.
    trainer: Mutex<Box<dyn Trainer>>,
}

impl<'a> Runner<'a> {
    fn new(data: &'a DataDir, job: &JobSpec, kind: TrainerKind) -> Result<Self, SimulationError> {
        let tables = data.load(&job.agencies, &job.data)?;
        let test = |agency: &String| {
            let path = data.train(agency).with_file_name("test.csv");
            Dataset::load_tolerant(&path, &job.data, &tables.assets).map(|(test, _)| test)
        };
        let tests = job.agencies.iter().map(test).collect::<Result<_, _>>()?;
        let trainer = Mutex::new(trainers::make(kind, (&job.model, &job.data), &tables.assets)?);
        Ok(Self { data, kind, tables, tests, trainer })
    }

    fn train(
        &self,
        cache: &ResultCache,
        cell: &plan::Cell,
        passes: Option<(u32, usize, f32)>,
        key: String,
        tell: ProgressCallback<'_>,
    ) -> Result<Cell, SimulationError> {
        let (started, job) = (Instant::now(), &cell.job);
        let mut trainer = self.trainer.lock().unwrap_or_else(PoisonError::into_inner);
        let trainer = trainer.as_mut();
        // Training descriptions that affect rights or safety, and all.
        let count_of = |silo: &Dataset| {
            let labels = silo.labels(&all_rows(silo));
            (labels.iter().filter(|label| **label > 0.5).count(), labels.len())
        };
        let silos: Vec<&Dataset> = self.tables.silos.iter().map(|(_, silo)| silo).collect();
        let able = silos.iter().map(|silo| count_of(silo));
        let able = able.map(|(yes, all)| yes.min(all - yes) >= LEAST_TO_TRAIN);
        let able: Vec<bool> = able.collect();
        let (mut epsilon, mut answers) = (None, Vec::new());
        let rounds = passes.map_or(job.training.rounds, |(count, ..)| count);
        let shared = if let Some((count, batch, rate)) = passes {
            let settings = |pass: u32| (batch, rate * (1.0 - pass as f32 / count as f32));
            let learn = |trainer: &mut dyn Trainer, silos: &[&Dataset]| {
                baselines::passes(trainer, job, silos, count, settings, |_, _, _| Ok(()))
            };
            if cell.label == "alone" {
                for (i, (silo, test)) in silos.iter().zip(&self.tests).enumerate() {
                    if able[i] && !test.is_empty() {
                        tell(&format!("alone: {}", job.agencies[i]));
                        let parameters = learn(trainer, &[*silo])?;
                        answers.push(ask(trainer, &parameters, test)?);
                    } else {
                        // The share of its training descriptions that are positive.
                        let ((yes, all), rows) = (count_of(silo), all_rows(test));
                        let share = yes as f32 / all.max(1) as f32;
                        answers.push((vec![share; rows.len()], test.labels(&rows)));
                    }
                }
                None
            } else {
                Some(learn(trainer, &silos)?)
            }
        } else {
            let declared: Vec<u64> = self.tables.sizes().iter().map(|n| (*n).max(1)).collect();
            let (data, kind, seed) = (self.data, self.kind, u64::from(cell.seed));
            let conditions = &Conditions::default();
            let setup = Setup { job, data, declared: &declared, trainer: kind, seed, conditions };
            let mut observe = |entry: &RoundEntry| {
                tell(&format!("{}: round {} of {rounds}", cell.name, entry.round + 1));
            };
            let trained = cache.train(&cell.name, &setup, &mut observe, |_, _| Ok(()))?;
            epsilon = trained.epsilon;
            Some(trained.replay.state.parameters)
        };
        let mut offsets = Vec::new();
        if let Some(parameters) = &shared {
            for (silo, test) in silos.iter().zip(&self.tests) {
                answers.push(ask(trainer, parameters, test)?);
                offsets.push(offset(&ask(trainer, parameters, silo)?));
            }
        }
        let with_offsets = shared.map(|_| quality(&shifted(&answers, &offsets), &able));
        Ok(Cell {
            name: cell.label.clone(),
            target: job.privacy.epsilon,
            seed: cell.seed,
            epsilon,
            delta: job.privacy.delta,
            rounds,
            parameters: trainer.dimension() as u64,
            quality: quality(&answers, &able)?,
            with_offsets: with_offsets.transpose()?,
            seconds: started.elapsed().as_secs_f64(),
            key,
        })
    }
}
