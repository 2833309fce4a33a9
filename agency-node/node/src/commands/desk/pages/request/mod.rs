//! The `/requests/HASH` page. Its first screen has what a data steward needs to decide about a job or study, and the
//! decision forms. The full brief, which `tributary node study show` prints, is folded below.

mod findings;
mod job;
mod risk;
mod study;
mod summary;
#[cfg(test)]
mod tests;
mod texts;

use axum::Extension;
use axum::extract::Path;

use super::{PageResult, RequestContext, problems, run_blocking};
use crate::commands::desk::gate::{DeskRequest, failure_page};
use crate::commands::requests::studies;

/// Renders the page.
pub async fn page(Extension(desk_request): RequestContext, Path(hash): Path<String>) -> PageResult {
    run_blocking(render(&desk_request, &hash))
}

/// Renders the page of the request with this hash prefix.
pub(super) async fn render(desk_request: &DeskRequest, hash: &str) -> PageResult {
    let context = desk_request.context().await?;
    let Some(offered) = studies::find(&context, hash).await.map_err(failure_page)? else {
        return job::page(desk_request, &context, hash).await;
    };
    let mut warnings = problems::of_request(desk_request, &context, &offered.study.dataset).await?;
    warnings.extend(offered.warnings(&context).await.map_err(failure_page)?);
    let jobs = studies::jobs::section(&context, &offered).await.map_err(failure_page)?;
    let texts = texts::study_sections(desk_request, &context, &offered).await?;
    let sections = maud::html! { (jobs.for_page()) (texts) };
    Ok(study::page(desk_request, &context, &offered, &warnings, sections))
}
