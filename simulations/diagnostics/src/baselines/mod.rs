//! Baselines trained without federation or privacy: on the pooled records, on each agency's records, and by cyclic
//! weight transfer.
//!
//! [`tributary_training::alone`] trains them. This module chooses their records and scores them, and the test table influences
//! no choice.

mod passes;
mod validation;

use tributary_data::Dataset;
use tributary_job::JobSpec;
use tributary_training::Evaluation;
use tributary_training::alone::{self, Candidate, Method, Task};
use tributary_training::local::Source;
use tributary_training::scoring::classes::Decision;

use crate::shortfall;
use tributary_federation::error::SimulationError;
use tributary_federation::parallel;
use tributary_federation::tables::data::{Tables, all_rows};
use tributary_federation::trainers::{self, TrainerKind};
use validation::person_positions;

pub use passes::Passes;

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
    /// The best classifier's decisions on each test table.
    decisions: Vec<Vec<Decision>>,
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

    /// Returns the decisions of an agency's best classifier on the common test table, if it has such a model.
    pub fn decisions_on_test(&self, agency: usize) -> &[Decision] {
        self.decisions(agency, 0).unwrap_or_default()
    }

    /// As [`Baselines::decisions_on_test`], on that agency's own test rows.
    pub fn decisions_on_own_test(&self, agency: usize) -> &[Decision] {
        self.decisions(agency, 1).unwrap_or_default()
    }

    fn decisions(&self, agency: usize, table: usize) -> Option<&[Decision]> {
        self.silos.get(agency)?.1.first()?.decisions.get(table).map(Vec::as_slice)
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
    let baseline =
        BaselineTrainer { job, kind, tables, start, method: Method::Best, has_own_tests: true };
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
    let method = match candidates {
        BaselineModels::SameNetwork => Method::Brief,
        BaselineModels::Best => Method::Best,
    };
    let ranked_by_group =
        BaselineTrainer { job, kind, tables, start: None, method, has_own_tests: false }.train(
            groups,
            |_| tests.to_vec(),
            &|_, _| {},
        )?;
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
        method: Method::Cyclic,
        has_own_tests: false,
    };
    Ok(baseline
        .train_and_rank(&all_agencies, tests)?
        .into_iter()
        .flat_map(|only| only.evaluations)
        .collect())
}

struct BaselineTrainer<'a> {
    job: &'a JobSpec,
    kind: TrainerKind,
    tables: &'a Tables,
    /// The network's initial parameters, unless they are drawn from the job's seed.
    start: Option<&'a [f32]>,
    method: Method,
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
        let Self { job, tables, start, method, .. } = *self;
        let datasets = agencies.iter().map(|index| &tables.silos[*index].1);
        let rows: Vec<Vec<u32>> = datasets.clone().map(all_rows).collect();
        let sources: Vec<_> =
            datasets.zip(&rows).map(|(dataset, rows)| Source { dataset, rows }).collect();
        let network = alone::network(&job.model);
        let mut trainer = trainers::make(self.kind, (network.as_ref(), &job.data), &tables.assets)?;
        let task =
            Task { model: &job.model, data: &job.data, start, seed: job.training.seed, method };
        let positions = person_positions(tables, agencies)?;
        let candidates =
            task.train(trainer.as_mut(), &sources, positions.as_deref(), &mut |_| {})?;
        let mut results = Vec::new();
        for Candidate { name, model, .. } in candidates {
            let (mut evaluations, mut decisions, mut parts) = (Vec::new(), Vec::new(), Vec::new());
            for dataset in tests {
                let test = Source { dataset, rows: &all_rows(dataset) };
                let (evaluation, decided) = model.score(trainer.as_mut(), &job.data, test)?;
                evaluations.push(evaluation);
                decisions.extend(results.is_empty().then_some(decided));
            }
            for (dataset, rows) in self.own_parts(tests) {
                parts.push(
                    model.score(trainer.as_mut(), &job.data, Source { dataset, rows: &rows })?.0,
                );
            }
            results.push(BaselineResult { name, evaluations, parts, decisions });
        }
        Ok(results)
    }

    /// Returns the parts of the agency's own test table, each with that table.
    fn own_parts<'t>(&self, tests: &[&'t Dataset]) -> Vec<(&'t Dataset, Vec<u32>)> {
        let Some(&own) = tests.get(1).filter(|_| self.has_own_tests) else { return Vec::new() };
        shortfall::parts(own).into_iter().map(|rows| (own, rows)).collect()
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
