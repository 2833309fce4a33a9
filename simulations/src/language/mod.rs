//! Language models on real text: bits per character of one model trained on everything in one place,
//! of the federation without differential privacy, and with a speaker's whole part in it hidden.
//!
//! The experiment is `shakespeare.toml`; what is special to it is how the first of them trains.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Instant;

use serde::{Deserialize, Serialize};
use tributary_job::spec::ModelSpec;
use tributary_job::{JobSpec, Normalisation, ParameterLayout};
use tributary_training::{Dataset, evaluate};

use crate::baselines::{Contest, passes};
use crate::cells::{ProgressCallback, ResultCache};
use crate::conditions::Conditions;
use crate::data::{DataDir, all_rows, prepare};
use crate::error::SimulationError;
use crate::experiment::plan::{self, Experiment};
use crate::experiment::plot::learning;
use crate::experiment::results::{self, Run, moments, table};
use crate::experiment::runner::{Runner, bits, defined};
use crate::result_key;
use crate::results_folder::Written;
use crate::trainers::{self, TrainerKind, with_all_cores};

/// Name of the results for programs.
pub const JSON: &str = "language.json";
/// Name of the table for people.
pub const TABLE: &str = "language.md";

/// What is trained, with how it is called.
const KINDS: [(&str, &str); 3] = [
    ("pooled", "all text in one place"),
    ("federated", "five agencies, no differential privacy"),
    ("person", "five agencies, speakers hidden"),
];

/// Name of the plot.
const PLOT: &str = "language-shakespeare.svg";
/// The folder of the raw file.
const FOLDER: &str = "tinyshakespeare";

/// What to do.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Folder with tinyshakespeare in it, or that folder itself.
    #[arg(long, value_name = "DIR")]
    pub data: PathBuf,
    /// Results folder.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Runs of each kind.
    #[arg(long, value_name = "N", default_value_t = 3)]
    pub seeds: u32,
    /// Only these kinds, separated by commas.
    #[arg(long, value_name = "KIND,..", value_delimiter = ',', value_parser = KINDS.map(|kind| kind.0))]
    pub only: Vec<String>,
    /// A tiny model and two rounds: only to see that it works.
    #[arg(long)]
    pub quick: bool,
}

/// One training and its measurements on the held-out text.
#[derive(Debug, Serialize, Deserialize)]
struct Cell {
    /// One of [`KINDS`].
    name: String,
    seed: u32,
    mode: String,
    epsilon: Option<f64>,
    delta: f64,
    /// Per character, after the last round.
    bits: f64,
    accuracy: f64,
    /// Rounds; passes of the pooled model.
    rounds: u32,
    parameters: u64,
    /// Bits after so many rounds.
    curve: Vec<(u32, f64)>,
    seconds: f64,
    key: String,
}

/// `language.json`.
#[derive(Debug, Serialize)]
struct Document {
    cells: Vec<Cell>,
    /// Mean bits of the federation over those of the pooled model.
    federated_over_pooled: Option<f64>,
}

/// Does it. Returns the table of results.
///
/// # Errors
/// A raw file that is missing or damaged, or cells that failed.
pub fn run(
    options: &Options,
    trainer: TrainerKind,
    tell: ProgressCallback<'_>,
) -> Result<String, SimulationError> {
    let job = JobSpec::from_toml(include_str!("shakespeare-job.toml"));
    let job = job.map_err(SimulationError::settings)?;
    let mut cells = Experiment::by_seed(include_str!("shakespeare.toml"), &job, options.seeds)?;
    cells.retain(|cell| options.only.is_empty() || options.only.contains(&cell.label));
    for cell in cells.iter_mut().filter(|_| options.quick) {
        cell.job.training.rounds = if cell.label == "pooled" { 1 } else { 2 };
        if let ModelSpec::Decoder(model) = &mut cell.job.model {
            (model.layers, model.width, model.hidden) = (1, 16, 32);
        }
    }
    let written = Written::results("language", &options.out, &[JSON, TABLE, PLOT])?;
    tell("preparing the tables");
    let script = include_str!("../../../deploy/data/shakespeare.py");
    let agencies: Vec<&str> = job.agencies.iter().map(String::as_str).collect();
    let (data, _) = prepare((&options.data, FOLDER), &written, script, &agencies)?;
    let runner = Runner {
        name: "language",
        agencies: &job.agencies,
        data: &data,
        conditions: &Conditions::default(),
        trainer,
        contest: Contest::SameNetwork,
        sites: false,
        curve: 10,
        jobs: NonZeroUsize::MIN,
    };
    let test = std::fs::read(data.test()).map_err(SimulationError::io(data.root()))?;
    let key = |cell: &plan::Cell| {
        let (name, version) = (cell.name.as_bytes(), env!("CARGO_PKG_VERSION").as_bytes());
        let others = [name, trainer.name().as_bytes(), version, &test];
        result_key::key("tributary/language/v1", &cell.job, &others)
    };
    let cache = ResultCache::new(&options.out)?;
    let finished = cache.run(&cells, runner.jobs, tell, key, |cell, key, tell| {
        let (started, job) = (Instant::now(), &cell.job);
        let run = match cell.label == "pooled" {
            true => pooled(job, &data, trainer, tell)?,
            false => runner.train(&cache, cell, String::new(), tell)?,
        };
        let (inputs, outputs) = (job.data.input_width(), job.data.output_width());
        Ok(Cell {
            name: cell.label.clone(),
            seed: cell.seed,
            mode: job.privacy.mode.name().to_owned(),
            epsilon: run.epsilon,
            delta: job.privacy.delta,
            bits: defined(run.curve.last().map(|(_, bits)| *bits))?,
            accuracy: defined(run.accuracy)?,
            rounds: job.training.rounds,
            parameters: ParameterLayout::of(&job.model, inputs, outputs).total() as u64,
            curve: run.curve,
            seconds: started.elapsed().as_secs_f64(),
            key,
        })
    });
    let (cells, failure) = finished?;
    let document = Document::of(cells);
    let (table, plot) = (document.markdown(), document.plot());
    let written = results::write(&written, (JSON, &document), &[(TABLE, &table), (PLOT, &plot)]);
    results::ended(failure, written.map(|()| table))
}

/// All text in one place, for as many passes as the job has rounds.
fn pooled(
    job: &JobSpec,
    data: &DataDir,
    kind: TrainerKind,
    tell: ProgressCallback<'_>,
) -> Result<Run, SimulationError> {
    let Some(local) = job.training.local else {
        let problem = "training.local: says how the pooled model trains";
        return Err(SimulationError::Settings(problem.into()));
    };
    let tables = data.load(&job.agencies, &job.data)?;
    let silos: Vec<&Dataset> = tables.silos.iter().map(|(_, data)| data).collect();
    let model = (&job.model, &job.data);
    let mut trainer = trainers::make(kind, model, &tables.assets)?;
    let settings = |pass| (local.batch_size as usize, local.learning_rate_at(pass));
    let (mut run, rows) = (Run::default(), all_rows(&tables.test));
    passes(
        trainer.as_mut(),
        job,
        &silos,
        job.training.rounds,
        settings,
        |trainer, pass, parameters| {
            let norm = Normalisation::identity(0);
            let measured =
                with_all_cores(|| evaluate(trainer, parameters, &tables.test, &rows, &norm))?;
            let bits = defined(bits(job, &measured))?;
            tell(&format!("pooled: pass {pass}, {bits:.3} bits"));
            run.curve.push((pass, bits));
            run.accuracy = Some(defined(measured.accuracy)?);
            Ok(())
        },
    )?;
    Ok(run)
}

impl Document {
    fn of(cells: Vec<Cell>) -> Self {
        let mut out = Self { cells, federated_over_pooled: None };
        let mean = |kind| Some(out.bits(kind)?.0);
        out.federated_over_pooled = mean("federated").zip(mean("pooled")).map(|(f, p)| f / p);
        out
    }

    fn kind(&self, kind: &str) -> impl Iterator<Item = &Cell> {
        self.cells.iter().filter(move |cell| cell.name == kind)
    }

    /// Mean and standard deviation over seeds.
    fn bits(&self, kind: &str) -> Option<(f64, f64)> {
        let bits: Vec<f64> = self.kind(kind).map(|cell| cell.bits).collect();
        (!bits.is_empty()).then(|| moments(&bits))
    }

    fn markdown(&self) -> String {
        let line = |(kind, words): (&str, &str)| {
            let ((mean, deviation), first) = (self.bits(kind)?, self.kind(kind).next()?);
            let accuracies: Vec<f64> = self.kind(kind).map(|cell| cell.accuracy * 100.0).collect();
            Some(vec![
                words.to_owned(),
                first.epsilon.map_or("-".to_owned(), |epsilon| format!("{epsilon:.2}")),
                first.rounds.to_string(),
                format!("{mean:.3} ± {deviation:.3}"),
                format!("{:.1} %", moments(&accuracies).0),
                accuracies.len().to_string(),
            ])
        };
        let header =
            ["trained on", "epsilon", "rounds", "bits per character", "right characters", "seeds"];
        let ratio = self.federated_over_pooled.map_or(String::new(), |ratio| {
            let percent = (ratio - 1.0) * 100.0;
            format!("\nFederated without differential privacy: {percent:+.2} % against pooled.\n")
        });
        table(&header, &KINDS.into_iter().filter_map(line).collect::<Vec<_>>()) + &ratio
    }

    /// How the first seed's models learned.
    fn plot(&self) -> String {
        let curve = |cell: &Cell| {
            let epsilon = cell.epsilon.map_or(String::new(), |e| format!(", epsilon {e:.1}"));
            (cell.name.clone(), format!("{}{epsilon}", cell.name), cell.curve.clone())
        };
        let first = KINDS.iter().filter_map(|(kind, _)| self.kind(kind).next());
        learning("Shakespeare: bits per character", &first.map(curve).collect::<Vec<_>>())
    }
}
