//! Words the open problems for a page. Their messages have exact counts, so a signed-in user sees them only as a steward of
//! the dataset who has used the passkey.

use crate::commands::desk::PageContent;
use crate::commands::desk::gate::{DeskRequest, failure_page};
use crate::commands::desk::service::unlock;
use crate::commands::requests::describe_problems;
use crate::commands::support::context::CommandContext;
use crate::problems::{OpenProblems, Problem, UNREADABLE_SOURCE};

/// Returns a problem's text for the user. Without a context, which needs a valid policy, nobody is a steward.
pub(super) fn describe(
    desk_request: &DeskRequest,
    context: Option<&CommandContext>,
    problem: &Problem,
) -> String {
    match &problem.dataset {
        Some(dataset)
            if problem.code != UNREADABLE_SOURCE && !may_see(desk_request, context, dataset) =>
        {
            format!(
                "dataset {dataset} has the open problem [{}]. Its stewards see the details and the remedy after they \
                 have unlocked the checks, and the node's operator in `tributary node status`",
                problem.code
            )
        }
        _ => problem.to_string(),
    }
}

/// Returns the warnings of a request on this dataset.
pub(super) async fn of_request(
    desk_request: &DeskRequest,
    context: &CommandContext,
    dataset: &str,
) -> Result<Vec<String>, PageContent> {
    let list = OpenProblems::load(&context.storage).await.map_err(failure_page)?;
    if may_see(desk_request, Some(context), dataset) {
        return Ok(describe_problems(&list, dataset));
    }
    Ok(list
        .for_dataset(dataset)
        .map(|problem| describe(desk_request, Some(context), problem))
        .collect())
}

fn may_see(desk_request: &DeskRequest, context: Option<&CommandContext>, dataset: &str) -> bool {
    let is_unlocked =
        |context| unlock::access_denied_notice(desk_request, context, dataset, "/").is_none();
    desk_request.steward.is_none() || context.is_some_and(is_unlocked)
}
