//! Loads each agency's complete model for a job with personalised tensors.
//!
//! A simulation stores these models beside its evidence. For a real run, they are available only if the agencies
//! themselves have exported them (`agency-node model export`). Only the personalised tensors are read from these files;
//! the shared tensors come from the evidence.

use std::collections::BTreeMap;

use tributary_model_files::export::read_with_description;
use tributary_training::Evaluation;
use tributary_training::scoring::amounts::RegressionErrors;

use tributary_evidence::replay::Replay;
use tributary_federation::error::SimulationError;
use tributary_federation::evidence::RunDir;

/// Returns, per agency, the released parameters merged with that agency's personalised tensors. The map is empty if all
/// tensors are shared.
///
/// # Errors
/// If no agency's model is present, or a model belongs to another job or agency.
pub fn load_models(
    run: &RunDir,
    replayed: &Replay,
) -> Result<BTreeMap<String, Vec<f32>>, SimulationError> {
    let Replay { job, state, .. } = replayed;
    let Some(personal) = &job.plan().personal else { return Ok(BTreeMap::new()) };
    let mut found = BTreeMap::new();
    for agency in &job.spec().agencies {
        let path = run.model(agency);
        if !path.is_file() {
            continue;
        }
        let refuse = |problem: String| SimulationError::Results { path: path.clone(), problem };
        let (description, full_parameters) =
            read_with_description(&path).map_err(|e| refuse(e.to_string()))?;
        if description.job != Some(job.hash().to_string())
            || description.agency.as_ref() != Some(agency)
        {
            return Err(refuse(format!("is not the model of {agency} in this job")));
        }
        let personal_parameters =
            personal.split(&full_parameters).map(|(_, personal_parameters)| personal_parameters);
        let full_parameters = personal_parameters
            .and_then(|personal_parameters| personal.join(state.released(), &personal_parameters));
        let full_parameters = full_parameters
            .ok_or_else(|| refuse("has different tensors from the job's model".into()))?;
        found.insert(agency.clone(), full_parameters);
    }
    if found.is_empty() {
        return Err(SimulationError::Data(format!(
            "every agency keeps {} for itself, and the shared tensors alone predict nothing: to measure, \
             put what agencies have exported (`agency-node model export`) into {}",
            personal.names().join(", "),
            run.model("AGENCY").display()
        )));
    }
    Ok(found)
}

/// Averages the evaluations of several models, weighted by their record counts.
pub fn average_evaluations(evaluations: &[Evaluation]) -> Evaluation {
    let records: usize = evaluations.iter().map(|one| one.records).sum();
    let mean = |value: fn(&Evaluation) -> Option<f64>| {
        let weighted = evaluations.iter().map(|one| Some(value(one)? * one.records as f64));
        weighted.sum::<Option<f64>>().map(|sum| sum / records as f64)
    };
    Evaluation {
        records,
        auc: mean(|one| one.auc),
        accuracy: mean(|one| one.accuracy),
        log_loss: mean(|one| one.log_loss),
        errors: mean(|one| Some(one.errors?.absolute)).map(|absolute| RegressionErrors {
            absolute,
            explained: mean(|one| one.errors?.explained),
            constant_loss: mean(|one| Some(one.errors?.constant_loss)).unwrap_or(f64::NAN),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evaluations_are_averaged_by_record_count() {
        let one = |records, accuracy, auc| Evaluation {
            records,
            auc,
            accuracy: Some(accuracy),
            log_loss: Some(1.0),
            errors: None,
        };
        let both = average_evaluations(&[one(10, 0.5, Some(1.0)), one(30, 0.9, None)]);
        assert_eq!((both.records, both.auc, both.log_loss), (40, None, Some(1.0)));
        assert!((both.accuracy.unwrap() - 0.8).abs() < 1e-12);
        assert!(average_evaluations(&[]).accuracy.is_none_or(f64::is_nan));
    }
}
