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
use crate::commands::desk::gate::failure_page;
use crate::commands::requests::studies;

/// Renders the page.
pub async fn page(Extension(desk_request): RequestContext, Path(hash): Path<String>) -> PageResult {
    run_blocking(async {
        let context = desk_request.context().await?;
        match studies::find(&context, &hash).await.map_err(failure_page)? {
            Some(offered) => {
                let dataset = &offered.study.dataset;
                let mut warnings = problems::of_request(&desk_request, &context, dataset).await?;
                warnings.extend(offered.warnings(&context).await.map_err(failure_page)?);
                let texts = texts::study_sections(&desk_request, &context, &offered).await?;
                Ok(study::page(&desk_request, &context, &offered, &warnings, texts))
            }
            None => job::page(&desk_request, &context, &hash).await,
        }
    })
}
