//! Loads each agency's complete model for a job with personalised tensors.
//!
//! A simulation stores these models beside its evidence (the manifest, job log and aggregated sums). For a real run,
//! they are available only if the agencies themselves have exported them (`tributary node model export`). Only the
//! personalised tensors are read from these files; the shared tensors come from the evidence.

use std::collections::BTreeMap;

use tributary_model_files::export::read_with_description;
use tributary_training::Evaluation;
use tributary_training::scoring::numeric_targets::RegressionErrors;

use tributary_evidence::replay::Replay;
use tributary_federation::error::SimulationError;
use tributary_federation::evidence::RunDir;

/// Returns, per agency, the released model's shared parameters merged with that agency's personalised tensors. The map
/// is empty if all tensors are shared.
///
/// # Errors
/// If no agency's model is present, or a model belongs to another job or agency.
pub fn load_models(
    run: &RunDir,
    replayed: &Replay,
) -> Result<BTreeMap<String, Vec<f32>>, SimulationError> {
    let Replay { job, state, .. } = replayed;
    let Some(personal) = &job.plan().personal else { return Ok(BTreeMap::new()) };
    let mut models = BTreeMap::new();
    for agency in &job.spec().agencies {
        let path = run.model(agency);
        if !path.is_file() {
            continue;
        }
        let invalid_file =
            |problem: String| SimulationError::Results { path: path.clone(), problem };
        let (description, full_parameters) =
            read_with_description(&path).map_err(|e| invalid_file(e.to_string()))?;
        if description.job != Some(job.hash().to_string())
            || description.agency.as_ref() != Some(agency)
        {
            return Err(invalid_file(format!("is not the model of {agency} in this job")));
        }
        let personal_parameters =
            personal.split(&full_parameters).map(|(_, personal_parameters)| personal_parameters);
        let full_parameters = personal_parameters.and_then(|personal_parameters| {
            personal.join(state.released_parameters(), &personal_parameters)
        });
        let full_parameters = full_parameters
            .ok_or_else(|| invalid_file("has different tensors from the job's model".into()))?;
        models.insert(agency.clone(), full_parameters);
    }
    if models.is_empty() {
        return Err(SimulationError::Data(format!(
            "the tensors {} stay at each agency, and the shared tensors alone cannot predict: to evaluate, put the \
             agencies' exported models (`tributary node model export`) into {}",
            personal.names().join(", "),
            run.model("AGENCY").display()
        )));
    }
    Ok(models)
}

/// Averages the evaluations of several models, weighted by the number of records in each evaluation.
pub fn average_evaluations(evaluations: &[Evaluation]) -> Evaluation {
    let records: usize = evaluations.iter().map(|evaluation| evaluation.records).sum();
    let mean = |value: &dyn Fn(&Evaluation) -> Option<f64>| {
        let weighted = evaluations
            .iter()
            .map(|evaluation| Some(value(evaluation)? * evaluation.records as f64));
        weighted.sum::<Option<f64>>().map(|sum| sum / records as f64)
    };
    Evaluation {
        records,
        auc: mean(&|evaluation| evaluation.auc),
        accuracy: mean(&|evaluation| evaluation.accuracy),
        log_loss: mean(&|evaluation| evaluation.log_loss),
        own_metrics: std::array::from_fn(|at| mean(&|evaluation| evaluation.own_metrics[at])),
        failed_predictions: evaluations.iter().map(|each| each.failed_predictions).sum(),
        errors: mean(&|evaluation| Some(evaluation.errors?.absolute)).map(|absolute| {
            RegressionErrors {
                absolute,
                explained: mean(&|evaluation| evaluation.errors?.explained),
                constant_loss: mean(&|evaluation| Some(evaluation.errors?.constant_loss))
                    .unwrap_or(f64::NAN),
            }
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evaluations_are_averaged_by_record_count() {
        let evaluation = |records, accuracy, auc| Evaluation {
            records,
            auc,
            own_metrics: Default::default(),
            failed_predictions: 0,
            accuracy: Some(accuracy),
            log_loss: Some(1.0),
            errors: None,
        };
        let average =
            average_evaluations(&[evaluation(10, 0.5, Some(1.0)), evaluation(30, 0.9, None)]);
        assert_eq!((average.records, average.auc, average.log_loss), (40, None, Some(1.0)));
        assert!((average.accuracy.unwrap() - 0.8).abs() < 1e-12);
        assert!(average_evaluations(&[]).accuracy.is_none_or(f64::is_nan));
    }
}
