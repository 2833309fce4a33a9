//! The privacy statement of a job, which follows from its manifest alone.
//!
//! The job log is written by the aggregator, which is not trusted and could omit attempts. The statement therefore
//! counts the maximum number of attempts that the plan lets nodes charge.

use tributary_dp::{DpError, Identification, ModelClaim, PrivacyStatement, StageClaim};
use tributary_job::Job;
use tributary_job::spec::BoundsFrom;
use tributary_job::spec::stage::{Stage, group_by_period};

/// Name of the privacy statement in evidence, in a release, and beside an exported model.
pub const FILE: &str = "privacy-statement.json";

/// Builds a job's privacy statement. The caller adds the mark of a simulation.
///
/// # Errors
/// If privacy accounting fails.
pub fn build(job: &Job) -> Result<PrivacyStatement, DpError> {
    let plan = job.plan();
    let about = Identification {
        unit: plan.main().unit,
        job_hash: Some(job.hash().to_string()),
        book_hash: None,
        audit_lower_bound: None,
    };
    let statement = match &plan.privacy {
        Some(reserved) => PrivacyStatement::for_job_in(job.wording(), reserved, about)?,
        None => PrivacyStatement::for_plain_job_in(job.wording(), about),
    };
    let statement = PrivacyStatement { model: model_claim(job), ..statement };
    let statement =
        if job.spec().data.key_column.is_some() { statement.with_keyed_split() } else { statement };
    Ok(match job.spec().data.bounds_from {
        BoundsFrom::Public => statement,
        BoundsFrom::Table => statement.with_table_bounds(),
    })
}

/// Returns the total of a model with several stages. The caller has computed the job's epsilon, so that cannot fail here.
fn model_claim(job: &Job) -> Option<ModelClaim> {
    let total =
        job.model_total().ok()?.filter(|_| job.plan().main().version.states_model_total())?;
    let claim = |Stage { job_hash, guarantee, plan_epsilon, .. }| StageClaim {
        job_hash,
        plan_epsilon,
        epsilon: guarantee.map(|own| own.epsilon),
    };
    Some(ModelClaim {
        earlier_stages: job.earlier_stages().into_iter().map(claim).collect(),
        stages_by_period: group_by_period(&job.stages().ok()?),
        epsilon: total.guarantee().map(|total| total.epsilon),
        all_stages: total.to_string(),
    })
}
