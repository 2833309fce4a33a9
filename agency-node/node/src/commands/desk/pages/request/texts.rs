//! The sections of a job's page that show a record as the model sees it, and the job's time and memory at this node.
//!
//! The caller decides whether the user may see the dataset's records.

use maud::{Markup, html};
use tributary_job::Job;
use tributary_render::message;

use crate::commands::desk::PageContent;
use crate::commands::desk::gate::{DeskRequest, failure_page};
use crate::commands::desk::table_cache::WAIT;
use crate::commands::requests::texts::{RECORD_TITLE, TextReader};
use crate::commands::support::context::CommandContext;

/// Renders the sections, or nothing if the job reads no text. `address` is the page's own address.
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
    let background = reader.clone();
    let pending = desk_request
        .desk
        .texts
        .request(row, &salt, key, move |records, _| background.read(records));
    let notice = match pending.recv_timeout(WAIT) {
        Ok(Ok(facts)) => {
            let cost = reader.cost_section(context, job, Some(&facts));
            return Ok(html! { (facts.record_section(true)) (cost) });
        }
        Ok(Err(problem)) => html! { p.problem { (message(&problem)) } },
        Err(_) => {
            html! { p { "The texts are being read. " a href=(address) { "Load this page again" } " in a moment." } }
        }
    };
    Ok(
        html! { section { h2 { (RECORD_TITLE) } (notice) } (reader.cost_section(context, job, None)) },
    )
}
