//! Trains a sweep's cells (one run per combination of settings and seed) and evaluates them on held-out records.
//!
//! A result depends on the job, tables, seed and trainer, and is recomputed if any of them changes.

use std::num::NonZeroUsize;
use std::time::Instant;

use tributary_coordinator::RoundEntry;
use tributary_data::{Dataset, TokenizerCache};
use tributary_evidence::charges::epsilon_by_round;
use tributary_federation::conditions::Conditions;
use tributary_federation::error::SimulationError;
use tributary_federation::rounds::{Caller, Setup};
use tributary_federation::tables::data::{Tables, all_rows};
use tributary_federation::trainers::{self, TrainerKind, with_all_cores};
use tributary_federation::{python, result_key};
use tributary_job::{JobSpec, ModelState, Normalisation, Plan};
use tributary_messages::withheld::{self, Delivery};
use tributary_model_assessment::baselines::{self, BaselineModels, Passes};
use tributary_model_assessment::personal::average_evaluations;
use tributary_results::finish::model_warnings;
use tributary_results::results_folder::{Contents, WrittenFiles};
use tributary_results::summary::RoundMillis;
use tributary_training::scoring::classes::{ClassScores, decide};
use tributary_training::scoring::evaluation::predict;
use tributary_training::{Evaluation, Trainer, evaluate};

use super::file::{Sweep, SweepCell};
use super::plan::{Cell, TrainingMethod};
use super::results::Run;
use super::sites::Site;
use crate::cells::{CellsDone, ProgressCallback, ResultCache, TrainedFederation};

/// Default approximate number of points on a learning curve.
const DEFAULT_CURVE_POINTS: u32 = 10;

/// The completed runs, and an error that summarises any failed cells.
pub type SweepOutcome = (Vec<Run>, Option<SimulationError>);

/// The state shared by all cells of a sweep.
#[derive(Debug)]
pub struct Runner<'a> {
    pub sweep: &'a Sweep,
    /// The results folder.
    written: &'a WrittenFiles,
    pub cache: ResultCache,
    pub trainer: TrainerKind,
    /// Runs the cells' strategies and the callbacks.
    caller: Caller,
    /// Whether a cell fails if its tables are so misread that its model may be wrong.
    withholds: bool,
}

impl<'a> Runner<'a> {
    /// Creates a runner that uses the results folder's cache.
    pub fn new(
        sweep: &'a Sweep,
        written: &'a WrittenFiles,
        trainer: TrainerKind,
    ) -> Result<Self, SimulationError> {
        let cache = ResultCache::new(written.root())?;
        Ok(Self { sweep, written, cache, trainer, caller: Caller::default(), withholds: false })
    }

    /// Lets the cells call the Python process that has started the sweep.
    pub fn with_caller(self, caller: &Caller) -> Self {
        Self { caller: caller.clone(), ..self }
    }

    /// Sets [`Self::withholds`].
    pub fn withholding(self, withholds: bool) -> Self {
        Self { withholds, ..self }
    }

    /// Returns a cell's cache key, a hash of the inputs of its result.
    pub fn key(&self, sweep_cell: &SweepCell) -> Result<String, SimulationError> {
        let (SweepCell { cell, conditions, .. }, sweep) = (sweep_cell, &self.sweep.name);
        let name = match (cell.method, cell.passes, self.sweep.experiment.comparisons) {
            (TrainingMethod::Federated, ..) => cell.name.clone(),
            (method, Some(passes), _) => format!("{sweep} {method:?} {passes:?}"),
            (_, None, BaselineModels::SameNetwork) if cell.job.data.text.is_none() => sweep.clone(),
            // The suffix keeps out the undertrained baselines of releases before 0.7.0.
            (method, None, baseline_models) => {
                format!("{sweep} {method:?} {baseline_models:?} converged")
            }
        };
        let tables = sweep_cell.source.digest(self.written.root())?;
        let mut parts = vec![tables.as_str(), &name, self.trainer.name(), result_key::KEY_VERSION];
        // Simulated conditions enter the key only if there are faults, attacks, a defence or partial participation.
        // Masking does not change the sums, so enabling secure aggregation does not by itself change the key.
        let mut undisturbed = conditions.clone();
        (undisturbed.participation, undisturbed.defence) = Default::default();
        undisturbed.attacks.clear();
        // The job names only the hash of a release's job, which two simulations on different tables can share.
        undisturbed.start = None;
        let faults = (!undisturbed.faults.is_empty()).then(|| format!("{:?}", undisturbed.faults));
        let condition_text = (undisturbed != *conditions).then(|| format!("{conditions:?}"));
        // A baseline's result stores the values of the varied settings, so those values enter the key. A federated
        // cell's name, which is part of its key, already contains the values.
        let includes_settings =
            cell.method != TrainingMethod::Federated && !cell.settings.is_empty();
        let settings = includes_settings.then(|| format!("{:?}", cell.settings));
        // Preserve the keys of results cached before the `curve` setting existed.
        let experiment = &self.sweep.experiment;
        let legacy_points = if matches!(experiment.comparisons, BaselineModels::SameNetwork) {
            0
        } else {
            DEFAULT_CURVE_POINTS
        };
        let points = experiment.curve.unwrap_or(DEFAULT_CURVE_POINTS);
        let differs_from_legacy_curve =
            cell.method == TrainingMethod::Federated && points != legacy_points;
        let curve = differs_from_legacy_curve.then(|| format!("curve {points}"));
        let stated = cell.stated.map(|settings| format!("{settings:?}"));
        // The baselines that were cached before a regression was among the candidates are too weak.
        let has_candidates = matches!(cell.method, TrainingMethod::Pooled | TrainingMethod::Alone)
            && experiment.comparisons == BaselineModels::Best
            && cell.passes.is_none();
        let candidates = has_candidates.then(|| "with regression".to_owned());
        // Results that were cached before sweeps kept a network's own metrics lack them.
        let metrics = cell.job.model.own_metric_names().next().map(|_| "own metrics".to_owned());
        // A callback may stop a run, whose result must then not stand in for the complete one.
        let python = self.calls_python(sweep_cell).then(|| "python".to_owned());
        let optional_parts =
            [&faults, &condition_text, &settings, &curve, &stated, &candidates, &metrics, &python];
        parts.extend(optional_parts.into_iter().filter_map(|part| part.as_deref()));
        let parts: Vec<&[u8]> = parts.into_iter().map(str::as_bytes).collect();
        result_key::key("tributary/utility/v1", &cell.job, &parts)
    }

    /// Returns a cell's cached result, if any.
    pub fn cached_run(&self, sweep_cell: &SweepCell) -> Result<Option<Run>, SimulationError> {
        let run = self.cache.find(&sweep_cell.cell.name, &self.key(sweep_cell)?);
        Ok(run.filter(|run| self.is_reusable(sweep_cell, run)))
    }

    fn calls_python(&self, SweepCell { cell, .. }: &SweepCell) -> bool {
        let is_federated = cell.method == TrainingMethod::Federated;
        (is_federated && self.caller.takes_part_in(&cell.job))
            || python::takes_part_in(&cell.job.model)
    }

    /// Whether a stored run with the cell's key may stand in for training it. No key covers Python code, the setting `sites`, or
    /// the request for withheld results.
    fn is_reusable(&self, sweep_cell: &SweepCell, run: &Run) -> bool {
        let is_marked = run.warnings.iter().any(|warning| warning == withheld::MARK);
        let has_sites = !run.sites.is_empty();
        !(self.calls_python(sweep_cell) || (is_marked && self.withholds))
            && has_sites == self.sweep.experiment.sites
    }

    /// Calls `train` for each cell without a cached result, with up to `jobs` cells in parallel. The first of the
    /// `listeners` receives status lines, and the second the number of completed cells.
    pub fn run(
        &self,
        cells: &[&SweepCell],
        jobs: NonZeroUsize,
        listeners: (ProgressCallback<'_>, &(dyn Fn(CellsDone) + Sync)),
        train: impl Fn(&SweepCell, &mut Run, ProgressCallback<'_>) -> Result<(), SimulationError> + Sync,
    ) -> Result<SweepOutcome, SimulationError> {
        let keys = cells
            .iter()
            .map(|sweep_cell| self.key(sweep_cell).map(|key| (sweep_cell.cell.name.as_str(), key)));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        let is_reusable = |at: usize, run: &Run| self.is_reusable(cells[at], run);
        Ok(self.cache.run(&keys, jobs, listeners, is_reusable, |at, on_status| {
            let (sweep_cell, started) = (cells[at], Instant::now());
            let mut run = Run::from_cell(&self.sweep.name, &sweep_cell.cell, &keys[at].1);
            let trained = train(sweep_cell, &mut run, on_status);
            trained.map_err(|error| {
                sweep_cell.source.explain_error(error, &sweep_cell.cell.job.data)
            })?;
            Ok(Run { seconds: started.elapsed().as_secs_f64(), ..run })
        }))
    }

    /// Trains and evaluates one cell, and records the metrics in `run`.
    pub fn train(
        &self,
        sweep_cell: &SweepCell,
        run: &mut Run,
        on_status: ProgressCallback<'_>,
    ) -> Result<(), SimulationError> {
        let (data, mut cell) =
            (sweep_cell.source.data(self.written.root())?, sweep_cell.cell.clone());
        cell.job = cell.written.outline_for_reading();
        let _tokenizers = TokenizerCache::enable();
        let mut tables = data.load(&cell.job.agencies, &cell.job.data)?;
        let declared = tables.declared_records(cell.job.privacy.mode);
        cell.job = sweep_cell.conditions.resolve_job(&cell.written, &declared);
        let (cell, job) = (&cell, &cell.job);
        let findings = tables.check(job, &data)?;
        tables.check_test(&job.data)?;
        run.warnings = findings.short_warnings;
        let way_out =
            "To train anyway, with results that are marked as unreliable, add --show-withheld";
        let delivery = withheld::decide(&findings.doubts, !self.withholds, way_out);
        if delivery.map_err(|withheld| SimulationError::Data(withheld.to_string()))?
            == Delivery::Marked
        {
            run.warnings.push(withheld::MARK.to_owned());
        }
        let (site_agencies, mut sites): (Vec<usize>, Vec<Dataset>) =
            self.load_sites(job, &tables)?.into_iter().unzip();
        for test in sites.iter_mut().chain([&mut tables.test]) {
            test.use_real_targets(&job.data, &job.model);
        }
        let tests: Vec<&Dataset> = [&tables.test].into_iter().chain(&sites).collect();
        let all_agencies: Vec<usize> = (0..tables.silos.len()).collect();
        let mut train_baselines = |groups: &[Vec<usize>]| match (&cell.stated, &cell.passes) {
            (Some(stated), _) => {
                let train_group = |group: &Vec<usize>| {
                    baselines::train_stated((job, stated), (&tables, &tests), group, self.trainer)
                };
                groups.iter().map(train_group).collect()
            }
            (None, Some(passes)) => {
                let train_group = |group: &Vec<usize>| {
                    self.train_text_baseline(
                        (job, passes),
                        (&tables, &tests),
                        group,
                        run,
                        on_status,
                    )
                };
                groups.iter().map(train_group).collect()
            }
            (None, None) => baselines::train(
                job,
                &tables,
                groups,
                &tests,
                (self.trainer, self.sweep.experiment.comparisons),
            ),
        };
        // The first evaluation is on the common test table, and the rest are on the agencies' own test tables.
        let evaluation = match cell.method {
            TrainingMethod::Federated => self.train_federated(
                (cell, &sweep_cell.conditions),
                (&tables, &tests, &site_agencies),
                run,
                on_status,
            )?,
            TrainingMethod::Pooled => train_baselines(&[all_agencies])?.concat(),
            TrainingMethod::Cyclic => baselines::train_cyclic(job, &tables, &tests, self.trainer)?,
            TrainingMethod::Alone => {
                let per_agency =
                    train_baselines(&all_agencies.iter().map(|at| vec![*at]).collect::<Vec<_>>())?;
                let common: Vec<_> = per_agency
                    .iter()
                    .filter_map(|evaluations| evaluations.first().copied())
                    .collect();
                let agency_specific = site_agencies
                    .iter()
                    .enumerate()
                    .filter_map(|(at, agency)| per_agency.get(*agency)?.get(at + 1).copied());
                [average_evaluations(&common)].into_iter().chain(agency_specific).collect()
            }
        };
        for (agency, evaluation) in site_agencies.iter().zip(evaluation.iter().skip(1)) {
            // A strategy's own scores are already there, and take precedence.
            let site = run.sites.entry(job.agencies[*agency].clone()).or_default();
            *site = Site::from_evaluation(job, evaluation).overridden_by(site);
        }
        record_scores(job, &evaluation.first().copied().unwrap_or_default(), run)
    }

    /// Returns each agency's own test table with that agency's index, if the sweep asks for their scores.
    fn load_sites(
        &self,
        job: &JobSpec,
        tables: &Tables,
    ) -> Result<Vec<(usize, Dataset)>, SimulationError> {
        if !self.sweep.experiment.sites {
            return Ok(Vec::new());
        }
        if job.data.label.has_targets() {
            let problem = "sites: a sweep scores single agencies only on one label, and this job has several targets: remove \
                this setting, and use `tributary run` for each agency's results";
            return Err(SimulationError::Settings(problem.to_owned()));
        }
        let own_tests =
            tables.data.load_own_tests(&job.agencies, &job.data)?.into_iter().enumerate();
        let sites = Vec::from_iter(own_tests.filter_map(|(agency, test)| Some((agency, test?))));
        if sites.is_empty() {
            let problem = "sites: no agency has test records of its own. Give a test set for each agency, or hold out a share \
                of a table whose column or partitions name the agencies";
            return Err(SimulationError::Settings(problem.to_owned()));
        }
        Ok(sites)
    }

    /// Trains centrally on the texts of a group of agencies. If the cell's method is `Pooled`, also records a learning
    /// curve in `run`.
    fn train_text_baseline(
        &self,
        (job, passes): (&JobSpec, &Passes),
        (tables, tests): (&Tables, &[&Dataset]),
        group: &[usize],
        run: &mut Run,
        on_status: ProgressCallback<'_>,
    ) -> Result<Vec<Evaluation>, SimulationError> {
        let mut trainer = trainers::make(self.trainer, (&job.model, &job.data), &tables.assets)?;
        let silos: Vec<&Dataset> = group.iter().map(|at| &tables.silos[*at].1).collect();
        let normalisation = Normalisation::identity(0);
        let measure = |trainer: &mut dyn Trainer, model: &[f32], table: &Dataset| {
            with_all_cores(|| evaluate(trainer, model, table, &all_rows(table), &normalisation))
        };
        let model = passes.train(trainer.as_mut(), job, &silos, |trainer, pass, model| {
            on_status(&format!("{}: pass {pass} of {}", run.name, passes.count));
            if run.what == TrainingMethod::Pooled {
                run.curve.push((pass, curve_metric(job, &measure(trainer, model, &tables.test)?)?));
            }
            Ok(())
        })?;
        tests.iter().map(|table| Ok(measure(trainer.as_mut(), &model, table)?)).collect()
    }

    /// Runs a cell's federation and records its hyperparameters in `run`. The rounds are then replayed from the job's
    /// evidence, and `visit` receives each model state of the replay.
    pub fn federate(
        &self,
        (cell, conditions): (&Cell, &Conditions),
        tables: &Tables,
        (run, on_status): (&mut Run, ProgressCallback<'_>),
        visit: impl FnMut(&Plan, &ModelState) -> Result<(), SimulationError>,
    ) -> Result<TrainedFederation, SimulationError> {
        let (job, privacy, training) = (&cell.job, &cell.job.privacy, &cell.job.training);
        let mut observe = |entry: &RoundEntry| {
            let round = entry.round + 1;
            on_status(&format!("{}: round {round} of {}", cell.name, training.rounds.max(round)));
        };
        let (declared, seed) = (&tables.declared_records(privacy.mode), u64::from(cell.seed));
        let (data, trainer) = (&tables.data, self.trainer);
        let setup = Setup { job, data, declared, trainer, seed, conditions };
        let trained = self.cache.train(&cell.name, (&setup, &self.caller), &mut observe, visit)?;
        let release = trained.replay.job.plan().main().release();
        run.noise_multiplier = release.map(|release| release.parameters.noise_multiplier);
        let (plan, state) = (trained.replay.job.plan(), &trained.replay.state);
        // Only a callback ends a simulation while its plan has rounds left.
        let stopped = plan.next(state).map(|_| plan.schedule.training_rounds_in(state.completed));
        (run.epsilon, run.rounds, run.momentum) =
            (trained.epsilon, stopped.unwrap_or(training.rounds), training.momentum);
        run.warnings.extend_from_slice(&trained.warnings);
        run.module_in_python = python::describe(job);
        (run.sampling_rate, run.clip_norm) = (privacy.sampling_rate, privacy.clip_norm);
        let final_learning_rate = training.final_learning_rate.unwrap_or(training.learning_rate);
        run.learning_rate = (training.learning_rate, final_learning_rate);
        run.round_millis = Some(RoundMillis::from_durations(trained.round_millis.clone()).median);
        Ok(trained)
    }

    fn train_federated(
        &self,
        (cell, conditions): (&Cell, &Conditions),
        (tables, tests, site_agencies): (&Tables, &[&Dataset], &[usize]),
        run: &mut Run,
        on_status: ProgressCallback<'_>,
    ) -> Result<Vec<Evaluation>, SimulationError> {
        let (job, points) =
            (&cell.job, self.sweep.experiment.curve.unwrap_or(DEFAULT_CURVE_POINTS));
        let model = (&job.model, &job.data);
        let mut trainer = trainers::make(self.trainer, model, &tables.assets)?;
        let mut measure = |parameters: &[f32], normalisation: &Normalisation, table: &Dataset| {
            evaluate(trainer.as_mut(), parameters, table, &all_rows(table), normalisation)
        };
        let (mut curve, mut curve_metrics) = (Vec::new(), Vec::new());
        let visit = |plan: &Plan, state: &ModelState| -> Result<(), SimulationError> {
            let (round, interval) = (state.completed, plan.rounds.div_ceil(points.max(1)));
            on_status(&format!("{}: checking round {round} of {}", cell.name, plan.rounds));
            let due = round > 0 && (round.is_multiple_of(interval) || round == plan.rounds);
            // Personalised tensors are available only for the final state.
            if due && points > 0 && plan.personal.is_none() {
                let evaluation = measure(&state.parameters, &state.normalisation, &tables.test)?;
                curve.push((round, curve_metric(job, &evaluation)?));
                curve_metrics
                    .push((plan.schedule.training_rounds_in(round), evaluation.by_name(job)));
            }
            Ok(())
        };
        let trained = self.federate((cell, conditions), tables, (&mut *run, on_status), visit)?;
        (run.curve, run.curve_metrics) = (curve, curve_metrics);
        let (state, personalised) = (&trained.replay.state, &trained.personalised);
        let mut evaluate_for = |agency: Option<&String>, table: &Dataset| {
            let personalised = agency.and_then(|agency| personalised.get(agency));
            measure(
                personalised.map_or(state.released_parameters(), Vec::as_slice),
                &state.normalisation,
                table,
            )
        };
        let sites =
            site_agencies.iter().map(|at| &job.agencies[*at]).zip(tests.iter().skip(1).copied());
        let sites = sites.map(|(agency, table)| evaluate_for(Some(agency), table));
        let sites = sites.collect::<Result<Vec<_>, _>>()?;
        let overall = match (personalised.is_empty(), sites.is_empty()) {
            (true, _) => evaluate_for(None, &tables.test)?,
            // Each record is predicted by its own agency's model. AUC is omitted because different models' scores are
            // not comparable.
            (false, false) => Evaluation { auc: None, ..average_evaluations(&sites) },
            (false, true) => {
                let per_agency =
                    personalised.keys().map(|agency| evaluate_for(Some(agency), &tables.test));
                average_evaluations(&per_agency.collect::<Result<Vec<_>, _>>()?)
            }
        };
        run.warnings.extend(model_warnings(
            &trained.replay,
            (job, self.trainer, tables),
            &overall,
        )?);
        for (agency, scores) in &trained.strategy_scores {
            run.sites.insert(agency.clone(), Site::from_scores(scores.clone()));
        }
        let plan = trained.replay.job.plan();
        if points > 0 {
            let spent = epsilon_by_round(&trained.replay.job_log, plan);
            run.epsilon_by_round = spent.map_err(SimulationError::federation)?;
        }
        if personalised.is_empty()
            && let Some(triggered) = tables.data.load_triggered(&job.data)?
        {
            run.backdoor_success =
                measure(state.released_parameters(), &state.normalisation, &triggered)?.accuracy;
        }
        if personalised.is_empty() && job.data.class_count().is_some() {
            let (test, rows) = (&tables.test, all_rows(&tables.test));
            let predictions = predict(
                trainer.as_mut(),
                state.released_parameters(),
                test,
                &rows,
                &state.normalisation,
            )?;
            let decisions = decide(&predictions, job.data.output_width(), &test.labels(&rows));
            run.macro_f1 =
                ClassScores::new(&job.data.label, &decisions).map(|scores| scores.macro_f1);
        }
        Ok([overall].into_iter().chain(sites).collect())
    }
}

/// Records a run's metrics on the common test table.
fn record_scores(
    job: &JobSpec,
    evaluation: &Evaluation,
    run: &mut Run,
) -> Result<(), SimulationError> {
    // Accuracy counts a NaN prediction merely as wrong, so the loss shows whether training diverged.
    let loss = Some(require_defined(evaluation.log_loss)?);
    run.explained = evaluation.errors.and_then(|errors| errors.explained);
    if job.model.has_own_loss() {
        run.metrics = evaluation.by_name(job);
        run.metrics.remove("loss");
        (run.loss, run.accuracy) = (loss, run.metrics.remove("accuracy"));
    } else if job.data.has_numeric_predictions() {
        run.squared_error = loss;
    } else {
        // Several targets have an accuracy only if one of them has classes.
        if !job.data.label.has_targets() {
            require_defined(evaluation.accuracy)?;
        }
        (run.accuracy, run.auc, run.bits) =
            (evaluation.accuracy, evaluation.auc, bits_per_token(job, evaluation));
    }
    Ok(())
}

/// Writes the job file of each federated combination of settings to the `data` subfolder of the results.
pub fn write_jobs(written: &WrittenFiles, cells: &[SweepCell]) -> Result<(), SimulationError> {
    let mut files = Contents::new();
    for sweep_cell in
        cells.iter().filter(|sweep_cell| sweep_cell.cell.method == TrainingMethod::Federated)
    {
        let text = sweep_cell.cell.written.to_toml().map_err(SimulationError::settings)?;
        files.insert(format!("data/{}.toml", sweep_cell.cell.row()), text.into_bytes());
    }
    written.put(&files)
}

/// Returns the metric that a learning curve shows.
fn curve_metric(job: &JobSpec, evaluation: &Evaluation) -> Result<f64, SimulationError> {
    // If the model predicts its own input features, `log_loss` holds the mean squared error.
    let error = evaluation.log_loss.filter(|_| job.data.targets_are_features());
    let explained = evaluation.errors.and_then(|errors| errors.explained);
    require_defined(
        bits_per_token(job, evaluation)
            .or(explained)
            .or(evaluation.accuracy_of(&job.model).filter(|_| job.model.has_own_loss()))
            .or(error)
            .or(evaluation.auc)
            .or(evaluation.accuracy),
    )
}

/// Returns the bits per token, or `None` unless the model is a language model.
fn bits_per_token(job: &JobSpec, evaluation: &Evaluation) -> Option<f64> {
    let nats = evaluation.log_loss.filter(|_| job.data.is_language_model());
    nats.map(|nats| nats / std::f64::consts::LN_2)
}

/// Returns a metric's value, or an error if it is missing or not finite.
fn require_defined(quality: Option<f64>) -> Result<f64, SimulationError> {
    quality.filter(|value| value.is_finite()).ok_or_else(|| {
        let problem = "a metric on the held-out records is undefined: the model has diverged, or \
                       there are no records";
        SimulationError::Data(problem.into())
    })
}
