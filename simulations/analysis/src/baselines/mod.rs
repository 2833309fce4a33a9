//! Baselines trained without federation or privacy: on the pooled records, on each agency's records, and by cyclic
//! weight transfer.
//!
//! To keep the comparison fair, a baseline is the better of a network and boosted trees, each trained to convergence. A
//! validation set of one tenth of the training records controls early stopping and selects between the two. The test
//! table influences no choice.

mod aside;
mod network;

use std::borrow::Cow;

use tributary_data::Dataset;
use tributary_job::family::{Cox, Mlp};
use tributary_job::spec::ModelSpec;
use tributary_job::{JobSpec, ParameterLayout};
use tributary_training::boosting::BoostedTrees;
use tributary_training::local::Source;
use tributary_training::{Evaluation, evaluate};

use aside::{places, split};
use network::{Recipe, exact_normalisation, fit};
use tributary_federation::error::SimulationError;
use tributary_federation::parallel;
use tributary_federation::tables::data::{Tables, all_rows};
use tributary_federation::trainers::{self, TrainerKind};

pub use network::Passes;

/// Hidden layer widths of the baseline network when the job's own model can only be trained by a federation.
const USUAL_NETWORK: [u32; 1] = [32];

/// The models that are trained for a baseline.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Contest {
    /// The job's own network, trained for a few passes. This isolates the cost of federation itself.
    SameNetwork,
    /// The better of the job's network, trained to convergence, and boosted trees.
    #[default]
    Best,
}

/// A baseline model's results on each test table.
#[derive(Debug, Clone, PartialEq)]
pub struct Trained {
    /// Display name of the model family.
    pub name: &'static str,
    /// Metrics on each test table.
    pub measured: Vec<Evaluation>,
    /// Mean validation loss, by which models are ranked.
    loss: f64,
}

/// The models trained on the same records, best first.
pub type Compared = Vec<Trained>;

/// Baselines, measured on the test table.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Baselines {
    /// Models trained on the pooled records; empty if baselines are disabled.
    pub pooled: Compared,
    /// Models trained on each agency's own records, in roster order.
    pub silos: Vec<(String, Compared)>,
}

/// Trains and evaluates all baselines deterministically. `done` receives the completed and total counts.
///
/// # Errors
/// If a trainer fails.
pub fn run(
    job: &JobSpec,
    tables: &Tables,
    kind: TrainerKind,
    done: &(dyn Fn(usize, usize) + Sync),
) -> Result<Baselines, SimulationError> {
    let all: Vec<usize> = (0..tables.silos.len()).collect();
    // The largest group goes first, so that it does not finish long after the others.
    let alone = all.iter().map(|at| vec![*at]);
    let groups: Vec<Vec<usize>> = [all.clone()].into_iter().chain(alone).collect();
    let with = Baseline { job, kind, tables, contest: Contest::Best };
    let mut compared = with.train(&groups, &[&tables.test], done)?.into_iter();
    let pooled = compared.next().unwrap_or_default();
    let names = tables.silos.iter().map(|(name, _)| name.clone());
    Ok(Baselines { pooled, silos: names.zip(compared).collect() })
}

/// Trains baselines on the records of each group of agencies, and evaluates each group's best model on every test
/// table. Uses one thread per concurrent trainer. The result is deterministic.
///
/// # Errors
/// If a trainer fails.
pub fn train(
    job: &JobSpec,
    tables: &Tables,
    groups: &[Vec<usize>],
    tests: &[&Dataset],
    (kind, contest): (TrainerKind, Contest),
) -> Result<Vec<Vec<Evaluation>>, SimulationError> {
    let compared = Baseline { job, kind, tables, contest }.train(groups, tests, &|_, _| {})?;
    let best = |all: Compared| all.into_iter().next().map(|best| best.measured);
    Ok(compared.into_iter().filter_map(best).collect())
}

/// Trains by cyclic weight transfer (Chang et al. 2018, "Distributed deep learning networks among institutions for
/// medical imaging"): one model visits the agencies in turn, for one pass at each, so every agency sees the others'
/// updates. The model with the lowest validation loss is evaluated on every test table. The result is deterministic.
///
/// # Errors
/// If a trainer fails.
pub fn cyclic(
    job: &JobSpec,
    tables: &Tables,
    tests: &[&Dataset],
    kind: TrainerKind,
) -> Result<Vec<Evaluation>, SimulationError> {
    let all: Vec<usize> = (0..tables.silos.len()).collect();
    let with = Baseline { job, kind, tables, contest: Contest::SameNetwork };
    Ok(with.network(&all, &with.parts(&all)?, tests, true)?.measured)
}

/// Returns the job's network, or a conventional substitute if the job trains trees.
fn network_of(model: &ModelSpec) -> Cow<'_, ModelSpec> {
    match model {
        ModelSpec::Trees(trees) if !trees.intervals.is_empty() => {
            Cow::Owned(ModelSpec::Cox(Cox { intervals: trees.intervals.clone() }))
        }
        ModelSpec::Trees(_) => Cow::Owned(ModelSpec::Mlp(Mlp { hidden: USUAL_NETWORK.to_vec() })),
        _ => Cow::Borrowed(model),
    }
}

/// Returns the display name of a baseline network.
fn name_of(model: &ModelSpec) -> &'static str {
    match model {
        ModelSpec::Mlp(Mlp { hidden }) if hidden.is_empty() => "logistic regression",
        ModelSpec::Cox(_) => "proportional hazards",
        _ => "neural network",
    }
}

struct Baseline<'a> {
    job: &'a JobSpec,
    kind: TrainerKind,
    tables: &'a Tables,
    contest: Contest,
}

impl Baseline<'_> {
    /// Trains the baselines of each group. `on_progress` receives the completed and total group counts.
    fn train(
        &self,
        groups: &[Vec<usize>],
        tests: &[&Dataset],
        through: &(dyn Fn(usize, usize) + Sync),
    ) -> Result<Vec<Compared>, SimulationError> {
        let (threads, done) =
            (trainers::at_once(&self.job.model), |done| through(done, groups.len()));
        parallel::map(threads, groups, |group| self.compare(group, tests), done)
            .into_iter()
            .collect()
    }

    /// Trains all candidate models on the records of `agencies`, and ranks them.
    fn compare(&self, agencies: &[usize], tests: &[&Dataset]) -> Result<Compared, SimulationError> {
        let parts = self.parts(agencies)?;
        let mut all = vec![self.network(agencies, &parts, tests, false)?];
        if self.contest == Contest::Best {
            all.extend(self.trees(agencies, &parts, tests));
        }
        // A NaN loss ranks last.
        all.sort_by(|a, b| a.loss.total_cmp(&b.loss));
        Ok(all)
    }

    fn data(&self, agencies: &[usize]) -> Vec<&Dataset> {
        agencies.iter().map(|at| &self.tables.silos[*at].1).collect()
    }

    /// Returns each agency's training and validation rows.
    fn parts(&self, agencies: &[usize]) -> Result<Vec<aside::Parts>, SimulationError> {
        let places = places(self.tables, agencies)?;
        Ok(split(&self.data(agencies), places.as_deref(), self.contest))
    }

    /// Trains the network on all records mixed or, with `in_turns`, on one agency after another.
    fn network(
        &self,
        agencies: &[usize],
        parts: &[aside::Parts],
        tests: &[&Dataset],
        in_turns: bool,
    ) -> Result<Trained, SimulationError> {
        let (network, data_spec) = (network_of(&self.job.model), &self.job.data);
        let model: &ModelSpec = &network;
        let (inputs, outputs) = (data_spec.input_width(), data_spec.output_width());
        let mut trainer = trainers::make(self.kind, (model, data_spec), &self.tables.assets)?;
        let data = self.data(agencies);
        let norm = exact_normalisation(&data);
        let layout = ParameterLayout::of(model, inputs, outputs);
        let initial = layout.initial_parameters(self.job.training.seed);
        let recipe = Recipe::of(self.job, self.contest);
        let (best, loss) = fit(trainer.as_mut(), (&data, parts), &norm, initial, recipe, in_turns)?;
        let measured = tests
            .iter()
            .map(|test| evaluate(trainer.as_mut(), &best, test, &all_rows(test), &norm));
        Ok(Trained { name: name_of(model), measured: measured.collect::<Result<_, _>>()?, loss })
    }

    /// Trains boosted trees, if they suit the data.
    fn trees(
        &self,
        agencies: &[usize],
        parts: &[aside::Parts],
        tests: &[&Dataset],
    ) -> Option<Trained> {
        let data = self.data(agencies);
        let sources = |of: fn(&aside::Parts) -> &Vec<u32>| -> Vec<Source<'_>> {
            let records = data.iter().zip(parts);
            records.map(|(dataset, parts)| Source { dataset, rows: of(parts) }).collect()
        };
        let (fitted, aside) = (sources(|parts| &parts.0), sources(|parts| &parts.1));
        let seed = self.job.training.seed;
        let learned = (&self.job.data, self.job.model.family().intervals());
        let model = BoostedTrees::fit(learned, &fitted, &aside, seed)?;
        let measured = tests.iter().map(|test| model.evaluate(test, &all_rows(test))).collect();
        Some(Trained { name: "boosted trees", measured, loss: model.loss() })
    }
}

#[cfg(test)]
mod tests {
    use tributary_federation::tables::data::DataDir;
    use tributary_federation::tables::synthetic::{PerAgency, Synthetic};

    use super::*;

    #[test]
    fn pooled_beats_every_silo_on_a_rule_that_no_silo_sees_whole() {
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
        let baselines = run(&job, &tables, TrainerKind::Reference, &|_, _| {}).unwrap();
        let tests = [&tables.test, &tables.test];
        let best = (TrainerKind::Reference, Contest::Best);
        let again = train(&job, &tables, &[vec![3]], &tests, best).unwrap();
        let auc = |all: &Compared| all[0].measured[0].auc.unwrap();
        assert_eq!(again[0].len(), 2);
        assert_eq!(again[0][1].auc, Some(auc(&baselines.silos[3].1)));
        let pooled = auc(&baselines.pooled);
        let names: Vec<_> = baselines.pooled.iter().map(|one| one.name).collect();
        assert!(names.contains(&"boosted trees") && names.len() == 2, "{names:?}");
        assert!(pooled > 0.8, "{pooled}");
        let names: Vec<_> = baselines.silos.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["north", "east", "south", "west", "isle"]);
        for (name, silo) in &baselines.silos {
            let auc = auc(silo);
            assert!(auc > 0.5 && auc < pooled, "{name}: {auc} against {pooled}");
        }
        let turns = cyclic(&job, &tables, &[&tables.test], TrainerKind::Reference).unwrap();
        let turns = turns[0].auc.unwrap();
        let mean = baselines.silos.iter().map(|(_, one)| auc(one)).sum::<f64>() / 5.0;
        assert!(turns > mean && turns < pooled + 0.02, "{turns} against {pooled} and {mean}");
    }
}
