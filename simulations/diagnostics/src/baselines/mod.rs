//! Baselines trained without federation or privacy: on the pooled records, on each agency's records, and by cyclic
//! weight transfer.
//!
//! To keep the comparison fair, a baseline is the better of a network and boosted trees, each trained to convergence. A
//! validation set of one tenth of the training records controls early stopping and selects between the two. The test
//! table influences no choice.

mod network;
mod validation;

use std::borrow::Cow;

use tributary_data::Dataset;
use tributary_job::family::{Cox, Mlp};
use tributary_job::spec::ModelSpec;
use tributary_job::{JobSpec, ParameterLayout};
use tributary_training::boosting::BoostedTrees;
use tributary_training::local::Source;
use tributary_training::{Evaluation, evaluate};

use crate::shortfall;
use network::{Recipe, exact_normalisation, fit};
use tributary_federation::error::SimulationError;
use tributary_federation::parallel;
use tributary_federation::tables::data::{Tables, all_rows};
use tributary_federation::trainers::{self, TrainerKind};
use validation::{person_positions, split};

pub use network::Passes;

/// Hidden layer widths of the baseline network when the job trains trees and so has no network of its own.
const DEFAULT_HIDDEN_LAYERS: [u32; 1] = [32];

/// The models that are trained for a baseline.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BaselineModels {
    /// The job's own network, trained for a few passes. This isolates the cost of federation itself.
    SameNetwork,
    /// Train both the job's network (to convergence) and boosted trees, and use the one with the lower validation loss.
    #[default]
    Best,
}

/// A baseline model's results on each test table.
#[derive(Debug, Clone, PartialEq)]
pub struct BaselineResult {
    /// Display name of the model family.
    pub name: &'static str,
    /// Metrics on each test table.
    pub evaluations: Vec<Evaluation>,
    /// Metrics on each of the [`shortfall::parts`] of the agency's own test table, if it has one.
    parts: Vec<Evaluation>,
    /// Mean validation loss, by which models are ranked.
    loss: f64,
}

/// The models trained on the same records, best first.
pub type RankedBaselines = Vec<BaselineResult>;

/// Baselines, measured on the test table.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Baselines {
    /// Models trained on the pooled records; empty if baselines are disabled.
    pub pooled: RankedBaselines,
    /// Models trained on each agency's own records, in roster order.
    pub silos: Vec<(String, RankedBaselines)>,
}

impl Baselines {
    /// Returns the metrics of an agency's best model on that agency's own test rows, if it has any, and on each
    /// of their [`shortfall::parts`].
    pub fn on_own_test(&self, agency: usize) -> Option<(Evaluation, &[Evaluation])> {
        let best = self.silos.get(agency)?.1.first()?;
        Some((*best.evaluations.get(1)?, &best.parts))
    }
}

/// Trains all baselines deterministically, and evaluates them on the common test table. An agency's models are also
/// evaluated on its entry of `own_tests`. `done` receives the number of completed baselines and their
/// total number. `start` has the parameters that the job starts from, if it builds on a release.
///
/// # Errors
/// If a trainer fails.
pub fn run(
    job: &JobSpec,
    tables: &Tables,
    own_tests: &[Option<Dataset>],
    start: Option<&[f32]>,
    kind: TrainerKind,
    done: &(dyn Fn(usize, usize) + Sync),
) -> Result<Baselines, SimulationError> {
    let all_agencies: Vec<usize> = (0..tables.silos.len()).collect();
    // The pooled group is the largest, so start it first. Otherwise it would finish long after the single-agency
    // baselines.
    let single_agency_groups = all_agencies.iter().map(|index| vec![*index]);
    let groups: Vec<Vec<usize>> =
        [all_agencies.clone()].into_iter().chain(single_agency_groups).collect();
    let baseline = BaselineTrainer {
        job,
        kind,
        tables,
        start,
        candidates: BaselineModels::Best,
        has_own_tests: true,
    };
    let tests = |group: &[usize]| {
        let own = if let [agency] = group { own_tests.get(*agency) } else { None };
        [&tables.test].into_iter().chain(own.into_iter().flatten()).collect()
    };
    let mut ranked_by_group = baseline.train(&groups, tests, done)?.into_iter();
    let pooled = ranked_by_group.next().unwrap_or_default();
    let names = tables.silos.iter().map(|(name, _)| name.clone());
    Ok(Baselines { pooled, silos: names.zip(ranked_by_group).collect() })
}

/// Trains baselines on the records of each group of agencies, and evaluates each group's best model on every test
/// table. A group is a list of indices into `tables.silos`. Groups are trained in parallel, on `trainers::concurrency`
/// threads. The result is deterministic.
///
/// # Errors
/// If a trainer fails.
pub fn train(
    job: &JobSpec,
    tables: &Tables,
    groups: &[Vec<usize>],
    tests: &[&Dataset],
    (kind, candidates): (TrainerKind, BaselineModels),
) -> Result<Vec<Vec<Evaluation>>, SimulationError> {
    let ranked_by_group =
        BaselineTrainer { job, kind, tables, start: None, candidates, has_own_tests: false }
            .train(groups, |_| tests.to_vec(), &|_, _| {})?;
    let best = |all: RankedBaselines| all.into_iter().next().map(|best| best.evaluations);
    Ok(ranked_by_group.into_iter().filter_map(best).collect())
}

/// Trains by cyclic weight transfer (Chang et al. 2018, "Distributed deep learning networks among institutions for
/// medical imaging"): one model visits the agencies in turn, for one pass over an agency's training records per visit,
/// so every agency sees the others' updates. The model with the lowest validation loss is evaluated on every test
/// table. The result is deterministic.
///
/// # Errors
/// If a trainer fails.
pub fn train_cyclic(
    job: &JobSpec,
    tables: &Tables,
    tests: &[&Dataset],
    kind: TrainerKind,
) -> Result<Vec<Evaluation>, SimulationError> {
    let all_agencies: Vec<usize> = (0..tables.silos.len()).collect();
    let baseline = BaselineTrainer {
        job,
        kind,
        tables,
        start: None,
        candidates: BaselineModels::SameNetwork,
        has_own_tests: false,
    };
    Ok(baseline
        .train_network(&all_agencies, &baseline.split_rows(&all_agencies)?, tests, true)?
        .evaluations)
}

/// Returns the job's network, or, if the job trains trees, a Cox model for survival targets and a multilayer perceptron
/// for other targets.
fn baseline_network(model: &ModelSpec) -> Cow<'_, ModelSpec> {
    match model {
        ModelSpec::Trees(trees) if !trees.intervals.is_empty() => {
            Cow::Owned(ModelSpec::Cox(Cox { intervals: trees.intervals.clone() }))
        }
        ModelSpec::Trees(_) => {
            Cow::Owned(ModelSpec::Mlp(Mlp { hidden: DEFAULT_HIDDEN_LAYERS.to_vec() }))
        }
        _ => Cow::Borrowed(model),
    }
}

/// Returns the display name of a baseline network.
fn display_name(model: &ModelSpec) -> &'static str {
    match model {
        ModelSpec::Mlp(Mlp { hidden }) if hidden.is_empty() => "logistic regression",
        ModelSpec::Cox(_) => "proportional hazards",
        _ => "neural network",
    }
}

struct BaselineTrainer<'a> {
    job: &'a JobSpec,
    kind: TrainerKind,
    tables: &'a Tables,
    /// The network's initial parameters, unless they are drawn from the job's seed.
    start: Option<&'a [f32]>,
    candidates: BaselineModels,
    /// Whether a group's second test table is the agency's own.
    has_own_tests: bool,
}

impl BaselineTrainer<'_> {
    /// Trains the baselines of each group, and evaluates them on the group's `tests`. `on_progress` receives the
    /// completed and total group counts.
    fn train<'t>(
        &self,
        groups: &[Vec<usize>],
        tests: impl Fn(&[usize]) -> Vec<&'t Dataset> + Sync,
        on_progress: &(dyn Fn(usize, usize) + Sync),
    ) -> Result<Vec<RankedBaselines>, SimulationError> {
        let (threads, done) =
            (trainers::concurrency(&self.job.model), |done| on_progress(done, groups.len()));
        parallel::map(threads, groups, |group| self.train_and_rank(group, &tests(group)), done)
            .into_iter()
            .collect()
    }

    /// Trains all candidate models on the records of `agencies`, and ranks them.
    fn train_and_rank(
        &self,
        agencies: &[usize],
        tests: &[&Dataset],
    ) -> Result<RankedBaselines, SimulationError> {
        let splits = self.split_rows(agencies)?;
        let mut results = vec![self.train_network(agencies, &splits, tests, false)?];
        if self.candidates == BaselineModels::Best {
            results.extend(self.train_trees(agencies, &splits, tests));
        }
        // A NaN loss ranks last.
        results.sort_by(|a, b| a.loss.total_cmp(&b.loss));
        Ok(results)
    }

    /// Returns the parts of the agency's own test table, each with that table.
    fn own_parts<'t>(&self, tests: &[&'t Dataset]) -> Vec<(&'t Dataset, Vec<u32>)> {
        let Some(&own) = tests.get(1).filter(|_| self.has_own_tests) else { return Vec::new() };
        shortfall::parts(own).into_iter().map(|rows| (own, rows)).collect()
    }

    fn data(&self, agencies: &[usize]) -> Vec<&Dataset> {
        agencies.iter().map(|index| &self.tables.silos[*index].1).collect()
    }

    /// Returns each agency's training and validation rows.
    fn split_rows(
        &self,
        agencies: &[usize],
    ) -> Result<Vec<validation::ValidationSplit>, SimulationError> {
        let positions = person_positions(self.tables, agencies)?;
        Ok(split(&self.data(agencies), positions.as_deref(), self.candidates))
    }

    /// Trains the network on all records mixed or, with `cyclic`, on one agency after another.
    fn train_network(
        &self,
        agencies: &[usize],
        splits: &[validation::ValidationSplit],
        tests: &[&Dataset],
        cyclic: bool,
    ) -> Result<BaselineResult, SimulationError> {
        let (network, data_spec) = (baseline_network(&self.job.model), &self.job.data);
        let model: &ModelSpec = &network;
        let (inputs, outputs) = (data_spec.input_width(), data_spec.output_width());
        let mut trainer = trainers::make(self.kind, (model, data_spec), &self.tables.assets)?;
        let data = self.data(agencies);
        let norm = exact_normalisation(&data);
        let layout = ParameterLayout::from_model(model, inputs, outputs);
        let from_seed = || layout.initial_parameters(self.job.training.seed);
        let initial = self.start.map_or_else(from_seed, <[f32]>::to_vec);
        let recipe = Recipe::for_job(self.job, self.candidates);
        let (best, loss) = fit(trainer.as_mut(), (&data, splits), &norm, initial, recipe, cyclic)?;
        let parts = self.own_parts(tests).into_iter();
        let parts = parts.map(|(test, rows)| evaluate(trainer.as_mut(), &best, test, &rows, &norm));
        let parts = parts.collect::<Result<_, _>>()?;
        let evaluations = tests
            .iter()
            .map(|test| evaluate(trainer.as_mut(), &best, test, &all_rows(test), &norm));
        Ok(BaselineResult {
            name: display_name(model),
            evaluations: evaluations.collect::<Result<_, _>>()?,
            parts,
            loss,
        })
    }

    /// Trains boosted trees. Returns `None` for data that [`BoostedTrees::fit`] does not support, such as texts.
    fn train_trees(
        &self,
        agencies: &[usize],
        splits: &[validation::ValidationSplit],
        tests: &[&Dataset],
    ) -> Option<BaselineResult> {
        // The bins of trees cover values from -1 to 1, which those of a scaled vector can exceed.
        if self.job.data.has_vectors() {
            return None;
        }
        let data = self.data(agencies);
        let sources =
            |select_rows: fn(&validation::ValidationSplit) -> &Vec<u32>| -> Vec<Source<'_>> {
                let records = data.iter().zip(splits);
                records
                    .map(|(dataset, splits)| Source { dataset, rows: select_rows(splits) })
                    .collect()
            };
        let (training_sources, validation) =
            (sources(|splits| &splits.0), sources(|splits| &splits.1));
        let seed = self.job.training.seed;
        let task = (&self.job.data, self.job.model.family().intervals());
        let model = BoostedTrees::fit(task, &training_sources, &validation, seed)?;
        let evaluations = tests.iter().map(|test| model.evaluate(test, &all_rows(test))).collect();
        let parts = self.own_parts(tests).into_iter();
        let parts = parts.map(|(test, rows)| model.evaluate(test, &rows)).collect();
        Some(BaselineResult { name: "boosted trees", evaluations, parts, loss: model.loss() })
    }
}

#[cfg(test)]
mod tests {
    use tributary_federation::tables::data::DataDir;
    use tributary_federation::tables::synthetic::{PerAgency, Synthetic};

    use super::*;

    #[test]
    fn pooled_baseline_beats_every_single_agency_on_non_iid_data() {
        let job = JobSpec::from_toml(include_str!("../../../scenarios/toy-job.toml")).unwrap();
        let synthetic = Synthetic {
            agencies: 5,
            records: PerAgency::Each(vec![1500, 1000, 800, 400, 300]),
            features: 4,
            test_records: 1000,
            spread: 1.0,
            seed: 7,
        };
        let dir = tempfile::tempdir().unwrap();
        let data = synthetic.write(&job.agencies, DataDir::new(dir.path())).unwrap();
        let tables = data.load(&job.agencies, &job.data).unwrap();
        let baselines = run(&job, &tables, &[], None, TrainerKind::Reference, &|_, _| {}).unwrap();
        // Retraining one agency's baseline reproduces its AUC, and gives one evaluation per test table.
        let tests = [&tables.test, &tables.test];
        let best = (TrainerKind::Reference, BaselineModels::Best);
        let retrained = train(&job, &tables, &[vec![3]], &tests, best).unwrap();
        let auc = |all: &RankedBaselines| all[0].evaluations[0].auc.unwrap();
        assert_eq!(retrained[0].len(), 2);
        assert_eq!(retrained[0][1].auc, Some(auc(&baselines.silos[3].1)));
        let pooled = auc(&baselines.pooled);
        let names: Vec<_> = baselines.pooled.iter().map(|baseline| baseline.name).collect();
        assert!(names.contains(&"boosted trees") && names.len() == 2, "{names:?}");
        assert!(pooled > 0.8, "{pooled}");
        let names: Vec<_> = baselines.silos.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["north", "east", "south", "west", "isle"]);
        for (name, silo) in &baselines.silos {
            let auc = auc(silo);
            assert!(auc > 0.5 && auc < pooled, "{name}: AUC {auc}, pooled AUC {pooled}");
        }
        let cyclic = train_cyclic(&job, &tables, &[&tables.test], TrainerKind::Reference).unwrap();
        let cyclic = cyclic[0].auc.unwrap();
        let mean = baselines.silos.iter().map(|(_, baseline)| auc(baseline)).sum::<f64>() / 5.0;
        assert!(
            cyclic > mean && cyclic < pooled + 0.02,
            "cyclic AUC {cyclic}, pooled AUC {pooled}, mean single-agency AUC {mean}"
        );
    }
}
