//! Answers to questions, computed from evidence that is checked: as `aggregator query` does it.

use anyhow::Context;
use axum::http::StatusCode;
use maud::html;
use tributary_job::JobSpec;
use tributary_secagg::VerifyingKey;
use tributary_sql::Cost;
use tributary_store::Job;
use tributary_transport::Member;
use tributary_wire::Text;
use tributary_wire::control::Wanted;

use super::Portal;
use super::page_content::Problem;
use super::turns::in_turn;
use crate::audit::Act;
use crate::file_receiver::FileReceiver;
use crate::query::{Answered, mixed_units};
use crate::view::View;
use crate::{catalogue, export, studies};

/// An answer, and what an attempt has cost each agency.
pub struct Given {
    /// The answer.
    pub answered: Answered,
    /// The cost.
    pub cost: Option<Cost>,
    /// Columns that are not in one unit.
    pub warnings: Vec<String>,
}

/// What a job asks.
///
/// # Errors
/// If it trains a model.
pub fn question(job: &Job) -> Result<JobSpec, Problem> {
    let spec = JobSpec::from_toml(&job.specification).ok();
    spec.filter(|spec| spec.query.is_some()).ok_or_else(|| {
        let main = html! {
            p { "This job asks nothing, it trains a model: " a href={ "/jobs/" (job.id) } { "see how it stands" } "." }
        };
        Problem::saying(StatusCode::NOT_FOUND, "There is no answer", main)
    })
}

/// Gives a person the answer of a question that is done. The aggregator's own record says so, as it does by command.
///
/// # Errors
/// If the evidence does not hold, or from the store.
pub async fn give(portal: &Portal, member: &Member, job: Job) -> Result<Given, Problem> {
    studies::check_results(&portal.store, &job, member).await?;
    let view = View::of(&portal.store, Some(member));
    let (key, id) = (portal.identity.verifying_key(), job.id.clone());
    let given = in_turn(async move { read(&view, &job, &key).await }).await?;
    let given = given.map_err(|error| {
        tracing::error!(job = %id, "no answer: {error:#}");
        Problem::new(StatusCode::CONFLICT, "There is no answer", &format!("{error:#}"))
    })?;
    portal.actor(member).note(&portal.store, Act::EvidenceGiven { job: id }).await?;
    Ok(given)
}

async fn read(view: &View, job: &Job, key: &VerifyingKey) -> anyhow::Result<Given> {
    let folder = tempfile::tempdir().context("a folder for the evidence")?;
    let files = export::evidence(view.store(), job).await?;
    FileReceiver::new(files.stream()).evidence(folder.path()).await?;
    let answered = Answered::read(folder.path(), &job.id, key).map_err(|error| {
        // The folder is gone when somebody reads this.
        let place = format!("{}/", folder.path().display());
        anyhow::Error::msg(format!("{error:#}").replace(&place, ""))
    })?;
    let cost = answered.cost()?;
    let entries = catalogue::find(view, &Wanted::Words(Text::default())).await?;
    let warnings = mixed_units(answered.spec(), &entries);
    Ok(Given { answered, cost, warnings })
}
