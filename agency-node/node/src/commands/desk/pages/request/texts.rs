//! The sections of a job's or study's page that show a record, and the work at this node.

use maud::{Markup, html};
use tributary_job::Job;
use tributary_render::{Section, message};

use crate::commands::desk::PageContent;
use crate::commands::desk::gate::{DeskRequest, failure_page};
use crate::commands::desk::service::unlock;
use crate::commands::desk::table_cache::WAIT;
use crate::commands::requests::studies::OfferedStudy;
use crate::commands::requests::studies::texts::{TITLE, TextColumns, list_jobs, work_section};
use crate::commands::requests::texts::{RECORD_TITLE, TextReader};
use crate::commands::support::context::CommandContext;

/// Renders the sections, or nothing if the job reads no text. `address` is the page's own address. The caller decides
/// whether the user may see the dataset's records.
pub(super) async fn sections(
    desk_request: &DeskRequest,
    context: &CommandContext,
    job: &Job,
    address: &str,
) -> Result<Markup, PageContent> {
    let row = context.datasets.iter().find(|row| row.name == job.spec().dataset);
    let (Some(row), Some(reader)) = (row, TextReader::new(context, job)) else {
        return Ok(Markup::default());
    };
    let salt = context.storage.salt().await.map_err(failure_page)?;
    let key = (job.hash().to_string(), context.cards.get(&row.name).cloned());
    let (background, secret) = (reader.clone(), salt.clone());
    let filter = context.ledger.period_filter(job).map_err(|error| error.to_string());
    let pending = desk_request.desk.texts.request(row, &salt, key, move |records, _| {
        background
            .read(&records.for_job(filter?.as_ref(), &secret).map_err(|error| error.to_string())?)
    });
    let notice = match pending.recv_timeout(WAIT) {
        Ok(Ok(facts)) => {
            let cost = reader.cost_section(context, job, Some(&facts));
            return Ok(html! { (facts.record_section(true)) (cost) });
        }
        Ok(Err(problem)) => html! { p.problem { (message(&problem)) } },
        Err(_) => reading_notice(address),
    };
    Ok(
        html! { section { h2 { (RECORD_TITLE) } (notice) } (reader.cost_section(context, job, None)) },
    )
}

/// Renders a study's sections, or nothing if it tunes no model on texts. Only a user who may see the records gets one.
pub(super) async fn study_sections(
    desk_request: &DeskRequest,
    context: &CommandContext,
    offered: &OfferedStudy,
) -> Result<Markup, PageContent> {
    let row = context.datasets.iter().find(|row| row.name == offered.study.dataset);
    let (Some(row), Some(columns)) = (row, TextColumns::new(context, offered)) else {
        return Ok(Markup::default());
    };
    let jobs = list_jobs(context, offered).await.map_err(failure_page)?;
    let work = html! {
        (work_section(context))
        @for (hash, name) in &jobs { p { a href={ "/requests/" (hash) } { "Job " (name) } } }
    };
    let address = format!("/requests/{}", offered.hash);
    let notice = match unlock::access_denied_notice(desk_request, context, &row.name, &address) {
        Some(notice) => notice,
        None => {
            let salt = context.storage.salt().await.map_err(failure_page)?;
            let cache = &desk_request.desk.study_texts;
            let pending =
                cache.request(row, &salt, columns, |records, columns| columns.read(records, true));
            match pending.recv_timeout(WAIT) {
                Ok(Ok(texts)) => {
                    let texts: &Section = &texts;
                    return Ok(html! { (texts) (work) });
                }
                Ok(Err(problem)) => html! { p.problem { (message(&problem)) } },
                Err(_) => reading_notice(&address),
            }
        }
    };
    Ok(html! { section { h2 { (TITLE) } (notice) } (work) })
}

fn reading_notice(address: &str) -> Markup {
    html! { p { "The texts are being read. " a href=(address) { "Load this page again" } " in a moment." } }
}
