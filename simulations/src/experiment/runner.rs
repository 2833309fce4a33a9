//! Trains cells and measures them on records that nobody trained on.
//!
//! What a result depends on is job, tables, seed and trainer: a change of any of them computes it again.

use std::num::NonZeroUsize;
use std::time::Instant;

use tributary_job::{JobSpec, ModelState, Normalisation, Plan};
use tributary_round::RoundEntry;
use tributary_training::{Dataset, Evaluation, evaluate};

use super::plan::{Cell, TrainingMethod};
use super::results::{Run, Site};
use super::tables::digest;
use crate::baselines::{self, Contest};
use crate::cells::{ProgressCallback, ResultCache};
use crate::charges::epsilon_by_round;
use crate::conditions::Conditions;
use crate::data::{DataDir, Tables, all_rows};
use crate::error::SimulationError;
use crate::federation::Setup;
use crate::personal::together;
use crate::result_key;
use crate::results_folder::{Contents, Written};
use crate::summary::RoundMillis;
use crate::trainers::{self, TrainerKind};

/// What the cells of one experiment share.
#[derive(Debug)]
pub struct Runner<'a> {
    pub name: &'a str,
    /// All agencies that have tables.
    pub agencies: &'a [String],
    pub data: &'a DataDir,
    /// What happens to the agencies besides training.
    pub conditions: &'a Conditions,
    pub trainer: TrainerKind,
    /// What those that only compare are trained with.
    pub contest: Contest,
    /// Whether each agency has held-out records of its own.
    pub sites: bool,
    /// Points of a learning curve, about; 0 for none.
    pub curve: u32,
    /// Cells that are trained at once.
    pub jobs: NonZeroUsize,
}

impl Runner<'_> {
    /// Trains the cells that are not kept in a results folder, and writes the job of every row into its folder `data`.
    pub fn run(
        &self,
        cells: &[Cell],
        written: &Written,
        tell: ProgressCallback<'_>,
    ) -> Result<(Vec<Run>, Option<SimulationError>), SimulationError> {
        let federated = cells.iter().filter(|cell| cell.what == TrainingMethod::Federated);
        written.put(&jobs(federated.map(|cell| (cell, &cell.job)))?)?;
        let cache = ResultCache::new(written.root())?;
        let tables = digest(self.data, self.agencies)?;
        let key = |cell: &Cell| key(cell, self.name, self.trainer, self.conditions, &tables);
        cache
            .run(cells, self.jobs, tell, key, |cell, key, tell| self.train(&cache, cell, key, tell))
    }

    /// Trains and measures one cell.
    pub fn train(
        &self,
        cache: &ResultCache,
        cell: &Cell,
        key: String,
        tell: ProgressCallback<'_>,
    ) -> Result<Run, SimulationError> {
        let started = Instant::now();
        let tables = self.data.load(&cell.job.agencies, &cell.job.data)?;
        let mut cell = cell.clone();
        let declared = tables.declared(cell.job.privacy.mode);
        self.conditions.settle(&mut cell.job, &declared);
        let (cell, job) = (&cell, &cell.job);
        tables.check(job, self.data)?;
        let own = |agency: &String| {
            let path = self.data.train(agency).with_file_name("test.csv");
            Dataset::load_csv(&path, &job.data, &tables.assets)
        };
        let sites = job.agencies.iter().filter(|_| self.sites).map(own);
        let sites = sites.collect::<Result<Vec<_>, _>>()?;
        let tests: Vec<&Dataset> = [&tables.test].into_iter().chain(&sites).collect();
        let mut run = Run {
            problem: self.name.to_owned(),
            name: cell.name.clone(),
            what: cell.what,
            mode: cell.label.clone(),
            settings: cell.settings.clone(),
            seed: cell.seed,
            delta: job.privacy.delta,
            sampling_rate: 1.0,
            key,
            ..Run::default()
        };
        let all: Vec<usize> = (0..tables.silos.len()).collect();
        // On the common table first, then on each agency's own.
        let measured = match cell.what {
            TrainingMethod::Federated => {
                self.federated(cache, cell, (&tables, &tests), &mut run, tell)?
            }
            TrainingMethod::Pooled => {
                baselines::train(job, &tables, &[all], &tests, (self.trainer, self.contest))?
                    .concat()
            }
            TrainingMethod::Cyclic => baselines::cyclic(job, &tables, &tests, self.trainer)?,
            TrainingMethod::Alone => {
                let each: Vec<_> = all.iter().map(|at| vec![*at]).collect();
                let each =
                    baselines::train(job, &tables, &each, &tests, (self.trainer, self.contest))?;
                let common: Vec<_> = each.iter().filter_map(|one| one.first().copied()).collect();
                let own = each.iter().enumerate().filter_map(|(at, one)| one.get(at + 1).copied());
                [together(&common)].into_iter().chain(own).collect()
            }
        };
        for (at, measured) in measured.iter().enumerate() {
            let agency = at.checked_sub(1).and_then(|at| job.agencies.get(at));
            if job.data.answers_are_numbers() {
                // Sites are compared by what is right.
                if agency.is_none() {
                    run.squared_error = Some(defined(measured.log_loss)?);
                    run.explained = measured.errors.and_then(|errors| errors.explained);
                }
                continue;
            }
            // A prediction that is no number counts as wrong: only the loss tells that the model has diverged.
            defined(measured.log_loss)?;
            let accuracy = defined(measured.accuracy)?;
            match agency {
                Some(agency) => {
                    run.sites.insert(agency.clone(), Site { accuracy, auc: measured.auc });
                }
                None => {
                    (run.accuracy, run.auc, run.bits) =
                        (Some(accuracy), measured.auc, bits(job, measured))
                }
            }
        }
        run.seconds = started.elapsed().as_secs_f64();
        Ok(run)
    }

    fn federated(
        &self,
        cache: &ResultCache,
        cell: &Cell,
        (tables, tests): (&Tables, &[&Dataset]),
        run: &mut Run,
        tell: ProgressCallback<'_>,
    ) -> Result<Vec<Evaluation>, SimulationError> {
        let (job, privacy, training) = (&cell.job, &cell.job.privacy, &cell.job.training);
        let model = (&job.model, &job.data);
        let mut trainer = trainers::make(self.trainer, model, &tables.assets)?;
        let mut measure = |parameters: &[f32], norm: &Normalisation, table: &Dataset| {
            evaluate(trainer.as_mut(), parameters, table, &all_rows(table), norm)
        };
        let mut curve = Vec::new();
        let visit = |plan: &Plan, state: &ModelState| -> Result<(), SimulationError> {
            let (round, every) = (state.completed, plan.rounds.div_ceil(self.curve.max(1)));
            tell(&format!("{}: checking round {round} of {}", cell.name, plan.rounds));
            let due = round > 0 && (round.is_multiple_of(every) || round == plan.rounds);
            // Of tensors that stay at the agencies only the last are known.
            if due && self.curve > 0 && plan.personal.is_none() {
                let measured = measure(&state.parameters, &state.normalisation, &tables.test)?;
                let error = measured.log_loss.filter(|_| job.data.learns_numbers());
                let explained = measured.errors.and_then(|errors| errors.explained);
                let quality = bits(job, &measured)
                    .or(explained)
                    .or(error)
                    .or(measured.auc)
                    .or(measured.accuracy);
                curve.push((round, defined(quality)?));
            }
            Ok(())
        };
        let mut observe = |entry: &RoundEntry| {
            let round = entry.round + 1;
            tell(&format!("{}: round {round} of {}", cell.name, training.rounds.max(round)));
        };
        let declared = tables.declared(privacy.mode);
        let setup = Setup {
            job,
            data: self.data,
            declared: &declared,
            trainer: self.trainer,
            seed: u64::from(cell.seed),
            conditions: self.conditions,
        };
        let trained = cache.train(&cell.name, &setup, &mut observe, visit)?;
        let (state, own) = (&trained.replay.state, &trained.own);
        let mut on = |agency: Option<&String>, table: &Dataset| {
            let own = agency.and_then(|agency| own.get(agency));
            measure(own.map_or(state.released(), Vec::as_slice), &state.normalisation, table)
        };
        let sites = job.agencies.iter().zip(tests.iter().skip(1).copied());
        let sites = sites.map(|(agency, table)| on(Some(agency), table));
        let sites = sites.collect::<Result<Vec<_>, _>>()?;
        let whole = match (own.is_empty(), sites.is_empty()) {
            (true, _) => on(None, &tables.test)?,
            // Every record by its own agency's model; ranks of several models are not comparable.
            (false, false) => Evaluation { auc: None, ..together(&sites) },
            (false, true) => {
                let each = own.keys().map(|agency| on(Some(agency), &tables.test));
                together(&each.collect::<Result<Vec<_>, _>>()?)
            }
        };
        let plan = trained.replay.job.plan();
        if self.curve > 0 {
            let spent = epsilon_by_round(&trained.replay.record, plan);
            run.epsilon_by_round = spent.map_err(SimulationError::federation)?;
        }
        if own.is_empty()
            && let Some(triggered) = self.data.load_triggered(&job.data)?
        {
            run.backdoor_success =
                measure(state.released(), &state.normalisation, &triggered)?.accuracy;
        }
        let release = plan.main().release();
        (run.target, run.epsilon, run.curve) = (privacy.epsilon, trained.epsilon, curve);
        run.noise_multiplier = release.map(|release| release.parameters.noise_multiplier);
        (run.rounds, run.momentum) = (training.rounds, training.momentum);
        (run.sampling_rate, run.clip_norm) = (privacy.sampling_rate, privacy.clip_norm);
        let last = training.final_learning_rate.unwrap_or(training.learning_rate);
        run.learning_rate = (training.learning_rate, last);
        run.round_millis = Some(RoundMillis::of(trained.round_millis).median);
        Ok([whole].into_iter().chain(sites).collect())
    }
}

/// Hash of all that the result of a cell depends on. `name` is that of the experiment, and `tables` stands for these.
pub fn key(
    cell: &Cell,
    name: &str,
    trainer: TrainerKind,
    conditions: &Conditions,
    tables: &str,
) -> Result<String, SimulationError> {
    let name = if cell.what == TrainingMethod::Federated { cell.name.as_str() } else { name };
    let mut parts = vec![tables, name, trainer.name(), env!("CARGO_PKG_VERSION")];
    // Whether sums are masked changes no bit of them.
    let mut usual = conditions.clone();
    (usual.participation, usual.defence) = Default::default();
    usual.attacks.clear();
    let faults = (!usual.faults.is_empty()).then(|| format!("{:?}", usual.faults));
    let others = (usual != *conditions).then(|| format!("{conditions:?}"));
    // The result has them, too. Names of federated cells tell them apart already.
    let is_told = cell.what != TrainingMethod::Federated && !cell.settings.is_empty();
    let settings = is_told.then(|| format!("{:?}", cell.settings));
    parts.extend([&faults, &others, &settings].into_iter().filter_map(|part| part.as_deref()));
    let parts: Vec<&[u8]> = parts.into_iter().map(str::as_bytes).collect();
    result_key::key("tributary/utility/v1", &cell.job, &parts)
}

/// The job of every row, as files of a results folder.
pub fn jobs<'a>(
    cells: impl Iterator<Item = (&'a Cell, &'a JobSpec)>,
) -> Result<Contents, SimulationError> {
    let file = |(cell, job): (&Cell, &JobSpec)| match job.to_toml() {
        Ok(text) => Ok((format!("data/{}.toml", cell.row()), text.into_bytes())),
        Err(error) => Err(SimulationError::Settings(error.to_string())),
    };
    cells.map(file).collect()
}

/// Bits per token, of a language model.
pub fn bits(job: &JobSpec, measured: &Evaluation) -> Option<f64> {
    let nats = measured.log_loss.filter(|_| job.data.is_language_model());
    nats.map(|nats| nats / std::f64::consts::LN_2)
}

/// A quality that is there.
pub fn defined(quality: Option<f64>) -> Result<f64, SimulationError> {
    quality.filter(|value| value.is_finite()).ok_or_else(|| {
        let problem = "the quality on the held-out records is not defined: the model has diverged, or \
                       there are no records";
        SimulationError::Data(problem.into())
    })
}
