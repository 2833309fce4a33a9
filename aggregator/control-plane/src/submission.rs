//! Submitting a job or a study: the checks that span projects, studies and earlier jobs, and the write to the store.
//!
//! The caller's role has been checked before. What the caller may refer to follows from their [`View`].

use rand_core::RngCore;
use tributary_coordinator::Capacity;
use tributary_dp::Unit;
use tributary_job::catalogue::{Asked, Study};
use tributary_job::spec::{BoundsFrom, PrivacyMode};
use tributary_job::{JobSpec, Plan};
use tributary_store::Store;
use tributary_value::calendar::utc_day;

use crate::audit::{Act, Actor};
use crate::error::{OperationError, invalid};
use crate::jobs::job_names::job;
use crate::jobs::resource_estimate::ResourceEstimate;
use crate::jobs::{older_software, open_settings};
use crate::models::predecessor;
use crate::view::View;
use crate::{projects, studies, unix_now};

/// Jobs that one person may have in the queue, the running ones included.
const MOST_JOBS: usize = 100;

/// Records of an agency where no table is known yet.
const STAND_IN_RECORDS: u64 = 10_000;

/// A queued job.
#[derive(Debug)]
pub struct Submission {
    /// Its identifier.
    pub id: String,
    /// Which defaults were chosen, and why.
    pub default_notes: Vec<String>,
    /// What else the submitter should know.
    pub notes: Vec<String>,
}

/// Checks a job and queues it. `from_job` names one that is over, from whose model it goes on.
///
/// # Errors
/// [`OperationError::Invalid`] for a job that cannot run, [`OperationError::Refused`] for one that does not fit to
/// the other, and as [`projects::check_job`] and [`studies::check_job`].
pub async fn submit(
    store: &Store,
    spec: &JobSpec,
    from_job: Option<&str>,
    submitter: &str,
    actor: &Actor,
) -> Result<Submission, OperationError> {
    let view = &View::of_submitter(store, submitter);
    let (mut settled, mut default_notes, mut notes) = (spec.clone(), Vec::new(), Vec::new());
    let versions = store.manifest_versions().await?;
    if spec.open.any() {
        // A job that has no manifest is refused below.
        if let Some(other) = from_job
            && let Ok(earlier) = predecessor::read(&*job(view, other).await?)
        {
            default_notes.extend(older_software::inherit(&mut settled, earlier.spec()));
        }
        default_notes.extend(older_software::limit_to_agencies(&mut settled, &versions));
        default_notes.extend(older_software::limit_evaluations(&mut settled, &versions));
        let offered = view.offered().await?.into_iter();
        let offered = offered.map(|offer| (offer.agency, offer.dataset, offer.records));
        default_notes.extend(open_settings::choose(&mut settled, offered));
    }
    older_software::limit_attempts(&mut settled, &versions);
    let spec = &settled;
    let plan = rehearse(spec, from_job.is_some())?;
    spec.check_person_column(str::to_lowercase).map_err(invalid)?;
    if spec.has_name_of_another_question() {
        return Err(OperationError::Invalid(format!(
            "name: {} is the name of a question, whose answer is found by it: choose another name",
            spec.name
        )));
    }
    if let Some(other) = from_job {
        job(view, other).await?;
        predecessor::check(store, other, spec).await?;
        notes.push(format!(
            "note: it goes on from the model of {other}; for records that are in both jobs their costs add up, and the \
             plan is about this one alone"
        ));
    }
    notes.extend(projects::check_job(view, spec).await?);
    notes.extend(studies::check_job(store, spec, &plan.kinds(), submitter).await?);
    let planned = plan.epsilon().map_err(invalid)?;
    if let Some(epsilon) = &planned {
        let unit = match spec.unit() {
            Unit::Record => "record",
            Unit::Person => "person",
            Unit::Silo => "agency",
        };
        notes.push(format!(
            "plan: epsilon {:.3} at delta {:e} per {unit}, noise multiplier {:.3}, {} secure rounds, \
             sums of at least {} agencies",
            epsilon.epsilon,
            epsilon.delta,
            plan.main().release().map_or(0.0, |r| r.parameters.noise_multiplier),
            plan.rounds,
            plan.thresholds.u_min
        ));
    }
    if let Some(warning) = spec.data.bounds_from.warning() {
        // Two notes, because the protocol limits the length of each.
        notes.extend([format!("warning: {warning}"), format!("note: {}", BoundsFrom::REMEDY)]);
    }
    notes.extend(
        ResourceEstimate::of(&plan, &spec.training, Capacity::default().uploads).in_words(),
    );
    let known: Vec<String> = store.agencies().await?.into_iter().map(|a| a.name).collect();
    let unknown = spec.agencies.iter().filter(|a| !known.contains(a));
    let unknown: Vec<&str> = unknown.map(String::as_str).collect();
    if !unknown.is_empty() {
        notes.push(format!(
            "note: not enrolled yet: {}; the job waits for them (`aggregator enrol token`)",
            unknown.join(", ")
        ));
    }
    let mut nonce = [0u8; 4];
    tributary_dp::SecretRng::from_os().map_err(invalid)?.fill_bytes(&mut nonce);
    let id = format!("{}-{}", spec.name, hex::encode(nonce));
    let text = spec.to_full_toml().map_err(invalid)?;
    if let Some(project) = &spec.project {
        store.put_in_project(&id, project).await?;
    }
    store.submit(&id, &spec.name, &text, submitter, unix_now(), from_job).await?;
    tracing::info!(job = %id, %submitter, "job submitted");
    let epsilon = planned.map(|planned| planned.epsilon);
    let from_job = from_job.map(str::to_owned);
    actor.note(store, Act::JobSubmitted { job: id.clone(), epsilon, from_job }).await?;
    Ok(Submission { id, default_notes, notes })
}

/// Checks a file that describes a study and keeps it for the agencies that it concerns. Whoever asks for the same on the
/// same day gets the same study.
///
/// # Errors
/// [`OperationError::Invalid`] with all mistakes of the file, or if nobody has the dataset; [`OperationError::Refused`]
/// for one study too many, open or in a day.
pub async fn request_study(
    store: &Store,
    study_toml: &str,
    submitter: &str,
    actor: &Actor,
) -> Result<studies::Requested, OperationError> {
    let at = unix_now();
    let asked = Asked { by: submitter.to_owned(), on: utc_day(at) };
    let study = Study::from_toml(study_toml, asked).map_err(invalid)?;
    let view = &View::of_submitter(store, submitter);
    let wanted_until = study.until.clone();
    let study = projects::check_study(view, study).await?;
    let shortened = (study.until != wanted_until).then(|| {
        format!("note: it ends with its project on {}, and not on {wanted_until}", study.until)
    });
    let mut requested = studies::add(view, study, submitter, at, actor).await?;
    requested.notes.extend(shortened);
    Ok(requested)
}

/// Whether somebody may queue one more job: the queue is for everybody.
///
/// # Errors
/// [`OperationError::Refused`] for one too many.
pub async fn check_room(store: &Store, submitter: &str) -> Result<(), OperationError> {
    let queue = store.queue().await?;
    if queue.iter().filter(|job| job.submitter == submitter).count() < MOST_JOBS {
        return Ok(());
    }
    Err(OperationError::Refused(format!(
        "{MOST_JOBS} jobs of {submitter} are in the queue already: wait until one is over, or end one (`aggregator job \
         cancel`)"
    )))
}

/// The plan that would follow, with stand-ins for counts: a job whose numbers do not fit
/// together is refused here and not when all agencies have come. `goes_on`: from another job's model.
pub fn rehearse(spec: &JobSpec, goes_on: bool) -> Result<Plan, OperationError> {
    if spec.privacy.mode == PrivacyMode::Central {
        return Err(OperationError::Invalid(
            "privacy.mode: \"central\" trusts the aggregator with every contribution and exists in \
             simulations only; agencies are offered \"record\", \"person\", \"record-local\", \"silo\" \
             and \"none\""
                .to_owned(),
        ));
    }
    Plan::expected(spec, &vec![STAND_IN_RECORDS; spec.agencies.len()], goes_on)
        .map_err(|e| OperationError::Invalid(format!("the job cannot run as it is: {e}")))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::view::LOCAL;
    use tributary_secagg::Identity;
    use tributary_store::{Commit, JobState};

    const JOB: &str = include_str!("../../../simulations/scenarios/toy-job.toml");

    #[tokio::test]
    async fn a_column_that_identifies_persons_is_no_feature_in_other_letters() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let actor = Actor::new(Arc::new(Identity::generate().unwrap()), "test");
        let mut spec = JobSpec::from_toml(JOB).unwrap();
        spec.privacy.mode = PrivacyMode::Person;
        spec.data.person_column = Some("X1".to_owned());
        let refused = submit(&store, &spec, None, LOCAL, &actor).await.unwrap_err().to_string();
        assert!(refused.contains("X1 identifies persons, and x1 is read"), "{refused}");
    }

    #[tokio::test]
    async fn nobody_fills_the_queue_or_takes_the_name_of_a_question() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let actor = Actor::new(Arc::new(Identity::generate().unwrap()), "test");
        let mut spec = JobSpec::from_toml(JOB).unwrap();
        spec.name = "query-0123456789ab".to_owned();
        let refused = submit(&store, &spec, None, "researcher/eve", &actor).await.unwrap_err();
        assert!(refused.to_string().contains("choose another name"), "{refused}");
        spec.name = "query-of-mine".to_owned();
        submit(&store, &spec, None, "researcher/eve", &actor).await.unwrap();

        for i in 1..MOST_JOBS {
            check_room(&store, "researcher/eve").await.unwrap();
            store.submit(&i.to_string(), "toy", JOB, "researcher/eve", 1, None).await.unwrap();
        }
        let refused = check_room(&store, "researcher/eve").await.unwrap_err().to_string();
        assert!(refused.contains("100 jobs of researcher/eve"), "{refused}");
        check_room(&store, "researcher/ada").await.unwrap();
        let over = Some((JobState::Failed, String::new()));
        store.commit("1", &Commit { state: over, ..Commit::default() }).await.unwrap();
        check_room(&store, "researcher/eve").await.unwrap();
    }
}
