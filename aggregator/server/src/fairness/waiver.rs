//! Letting a model out that did not pass its job's gate: by somebody who did not submit the job, with a reason that stands
//! on the model's card.

use serde_json::Value;
use tributary_job::spec::is_printable;
use tributary_ledger::Entry;
use tributary_model::card::Waiver;
use tributary_store::former::member_of;
use tributary_store::{Job, JobState, Store, StoreError, StoredWaiver};
use tributary_transport::Member;
use tributary_value::calendar::utc;
use tributary_wire::Text;
use tributary_wire::limits::MAX_TEXT_CHARS;

use super::of;
use crate::audit::{Act, Actor};
use crate::operations::{self, LOCAL, OperationError};
use crate::{lineage, unix_now};

/// Who let a job's model out, if somebody did.
///
/// # Errors
/// From the store.
pub(super) async fn of_job(store: &Store, id: &str) -> Result<Option<Waiver>, StoreError> {
    let waiver =
        |StoredWaiver { member, reason, at, .. }| Waiver { by: member, at: utc(at), reason };
    Ok(store.waiver(id).await?.map(waiver))
}

/// A reason as it can be sent and written on a card.
///
/// # Errors
/// [`OperationError::Invalid`] if it is empty, too long or not on one line.
pub fn reason(text: &str) -> Result<Text, OperationError> {
    let text = text.trim();
    if text.is_empty() || text.chars().count() > MAX_TEXT_CHARS || !text.chars().all(is_printable) {
        return Err(OperationError::Invalid(format!(
            "the reason stands on the model's card: 1 to {MAX_TEXT_CHARS} printable characters on one line"
        )));
    }
    Ok(Text::clipped(text))
}

/// Lets the model of a job out. `member` is who asks from elsewhere; on the aggregator's own machine nobody is, and the
/// record names the user there.
///
/// # Errors
/// [`OperationError::Refused`] for the submitter, and where there is nothing to let out.
pub async fn waive(
    store: &Store,
    id: &str,
    why: &str,
    member: Option<&Member>,
    actor: &Actor,
) -> Result<(), OperationError> {
    let why = reason(why)?.into_string();
    let job = operations::named(store, id).await?;
    let id = job.id.as_str();
    let refuse = |problem: String| Err(OperationError::Refused(format!("job {id} {problem}")));
    let who = member.map_or_else(|| actor.name().to_owned(), Member::to_string);
    let submitters = submitters(store, &job).await?;
    if let Some(own) = submitters.iter().find(|submitter| name(submitter) == name(&who)) {
        return refuse(format!(
            "was submitted by {own}: another operator decides, under their own name here or with `--identity`"
        ));
    }
    if !matches!(job.state, JobState::Done | JobState::Failed) {
        return refuse(format!("is {}: there is nothing to decide before its end", job.state));
    }
    let Some(found) = of(store, id, &lineage::planned(&job)?).await? else {
        return refuse("compares no groups: its model leaves as it is".to_owned());
    };
    if store.summed_rounds(id).await?.is_empty() {
        return refuse("has no certified round, and so no model".to_owned());
    }
    if found.passes() {
        return refuse("has passed its gate: its model leaves as it is".to_owned());
    }
    let (member, at) = (actor.name().to_owned(), unix_now());
    let waiver = StoredWaiver { job: job.id.clone(), member, reason: why.clone(), at };
    if !store.put_waiver(&waiver).await? {
        let by = found.waiver.map(|waiver| format!(" by {}", waiver.by)).unwrap_or_default();
        return refuse(format!("was decided about before{by}: its model leaves"));
    }
    tracing::info!(job = %id, by = actor.name(), "a model may leave that did not pass");
    Ok(actor.note(store, Act::ModelWaived { job: job.id, reason: why }).await?)
}

/// Who has submitted a job. Of one that was submitted on the aggregator's own machine its own record alone knows the user.
async fn submitters(store: &Store, job: &Job) -> Result<Vec<String>, StoreError> {
    let mut who = vec![job.submitter.clone()];
    if job.submitter == LOCAL {
        let lines = store.own_record_with(&job.id).await?;
        who.extend(lines.iter().filter_map(|line| {
            let Entry { kind, body, .. } = serde_json::from_str(line).ok()?;
            let field = |name: &str| body.get(name).and_then(Value::as_str);
            let is_it = kind == "job-submitted" && field("job") == Some(job.id.as_str());
            field("by").filter(|_| is_it).map(str::to_owned)
        }));
    }
    Ok(who)
}

/// The name of a person, who has one in all roles: `ada` for `researcher/ada` and for `local/ada (uid 1000)`.
fn name(who: &str) -> &str {
    // Whoever has the name now may be the same person in another role.
    let who = member_of(who);
    let name = who.split_once('/').map_or(who, |(_, name)| name);
    name.split_once(" (uid ").map_or(name, |(name, _)| name)
}
