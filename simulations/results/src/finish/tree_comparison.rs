//! Trains boosted trees for comparison with a neural network, in a separate simulated federation with the same
//! agencies, records and privacy guarantee.
//!
//! This helps users choose a model family. The trees use default hyperparameters, so nothing is tuned for the
//! comparison.

use toml::{Table, Value};
use tributary_evidence::replay::replay;
use tributary_federation::conditions::Conditions;
use tributary_federation::error::SimulationError;
use tributary_federation::rounds::{self, Setup};
use tributary_federation::tables::data::Tables;
use tributary_job::{JobSpec, Plan, WrittenJob};
use tributary_training::Evaluation;

use super::{FinishTask, ModelEvaluator, ReplayEvaluator};

/// Sections of the job file that are specific to the original job, and are left out of the tree job.
const MODEL_SECTIONS: [&str; 6] =
    ["training", "evaluation", "fairness", "repair", "attribution", "study"];

/// The keys of `[privacy]` that define the guarantee, and so are copied to the tree job.
const GUARANTEE_KEYS: [&str; 3] = ["mode", "epsilon", "delta"];

/// Number of training rounds of the tree job. More rounds hardly improve the trees.
const ROUNDS: u32 = 30;

/// Trains boosted trees on the tables of a finished job, and returns their primary test metric.
///
/// # Errors
/// If trees do not support the job's task, or the simulated federation fails.
pub(super) fn train(
    task: &FinishTask<'_>,
    tables: &Tables,
) -> Result<Option<f64>, SimulationError> {
    let refused = |problem: String| SimulationError::Job {
        path: task.job_path.to_owned(),
        problem: format!("cannot compare with boosted trees: {problem}"),
    };
    let declared = tables.declared_records(task.job.privacy.mode);
    let planned = |job| Plan::expected(job, &declared, false).map_err(|e| refused(e.to_string()));
    let epsilon = planned(task.job)?.epsilon().map_err(|e| refused(e.to_string()))?;
    let mut job = to_tree_job(task.job, epsilon.map(|e| e.epsilon)).map_err(refused)?;
    job.choose_rounds(ROUNDS);
    let job = job.resolve(&declared);
    planned(&job)?;
    let setup = Setup {
        job: &job,
        data: task.data,
        declared: &declared,
        trainer: task.trainer,
        seed: 1,
        conditions: &Conditions::default(),
    };
    let outcome = rounds::run(&setup, &mut |_| ())?;
    let folder = tempfile::tempdir().map_err(SimulationError::io(&std::env::temp_dir()))?;
    let run = outcome.evidence.write(folder.path())?;
    let replayed = replay(&run, |_, _| Ok::<_, SimulationError>(()))?;
    let mut evaluator = ReplayEvaluator::new(
        ModelEvaluator::new(task.trainer, &job, &tables.assets)?,
        &job,
        &tables.test,
    );
    Ok(primary_metric(&evaluator.measure(&replayed.released(), &mut |_| {})?))
}

/// Returns the primary metric by which models are compared.
pub(super) fn primary_metric(evaluation: &Evaluation) -> Option<f64> {
    let explained = evaluation.errors.and_then(|errors| errors.explained);
    explained.or(evaluation.auc).or(evaluation.accuracy).or(evaluation.log_loss)
}

/// Converts a job to boosted trees with the same privacy guarantee.
fn to_tree_job(job: &JobSpec, epsilon: Option<f64>) -> Result<WrittenJob, String> {
    if job.model.family().forest().is_some() {
        return Err("the job already trains trees".to_owned());
    }
    let text = job.to_full_toml().map_err(|error| error.to_string())?;
    let mut file: Table = toml::from_str(&text).map_err(|error| error.to_string())?;
    MODEL_SECTIONS.into_iter().for_each(|section| _ = file.remove(section));
    if let Some(data) = file.get_mut("data").and_then(Value::as_table_mut) {
        data.remove("groups");
    }
    let family = Table::from_iter([("family".to_owned(), Value::from("trees"))]);
    file.insert("model".to_owned(), Value::Table(family));
    if let Some(privacy) = file.get_mut("privacy").and_then(Value::as_table_mut) {
        privacy.retain(|name, _| GUARANTEE_KEYS.contains(&name));
        if let Some(epsilon) = epsilon {
            // If the job specifies a noise multiplier instead of epsilon, give the trees the epsilon that the job
            // spends with that multiplier.
            privacy.entry("epsilon").or_insert(Value::from(epsilon));
        }
    }
    WrittenJob::from_toml(&file.to_string()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOY: &str = include_str!("../../../scenarios/toy-job.toml");

    #[test]
    fn tree_job_keeps_the_privacy_guarantee_but_no_hyperparameters() {
        let network = JobSpec::from_toml(TOY).unwrap();
        let trees = to_tree_job(&network, Some(1.25)).unwrap();
        assert!(trees.has_omissions());
        let trees = trees.outline();
        assert!(trees.model.family().forest().is_some());
        assert_eq!((&trees.data, &trees.agencies), (&network.data, &network.agencies));
        let expected_epsilon = network.privacy.epsilon.unwrap_or(1.25);
        assert_eq!(
            (trees.privacy.mode, trees.privacy.epsilon),
            (network.privacy.mode, Some(expected_epsilon))
        );
        assert!(to_tree_job(&trees, None).unwrap_err().contains("already"));
    }
}
