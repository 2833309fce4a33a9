//! The `/unlock` page. A steward must use the passkey once per session before the desk (the stewards' web interface)
//! checks jobs and dataset cards against the records of a dataset.
//!
//! These checks add no noise and cost no privacy budget. They reveal whether a value occurs in a column, and whether a
//! number is the column's minimum or maximum. The identity provider's staff can sign in as any steward, so a sign-in
//! alone must not allow these checks.

use std::sync::PoisonError;

use axum::Extension;
use axum::extract::Query;
use maud::{Markup, html};
use tributary_daemon::sign_in::safe_return_path;
use tributary_daemon::web::SignInParams;

use super::ceremony::Purpose;
use super::passkey::{self, Reply, confirmation_error};
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::{DeskRequest, failure_page};
use crate::commands::support::context::CommandContext;
use crate::consent::Passkey;

/// The page's address.
pub const PAGE: &str = "/unlock";

/// Explains why the signed-in steward may not check the records of `dataset`; `None` if they may. `next` is the page to
/// return to.
pub fn access_denied_notice(
    desk_request: &DeskRequest,
    context: &CommandContext,
    dataset: &str,
    next: &str,
) -> Option<Markup> {
    // A local desk (one without sign-in) is not restricted, because its user already has an account on the node's
    // machine.
    let steward = desk_request.steward.as_ref()?;
    if !context.policy.approval.may_approve(&steward.name, dataset) {
        return Some(
            html! { p { "Only the data stewards of " (dataset) " can check its records." } },
        );
    }
    let unlocked_by = steward.unlocked_by.lock().unwrap_or_else(PoisonError::into_inner);
    if unlocked_by.is_some() && unlocked_by.as_ref() == context.consent.passkeys.get(&steward.name)
    {
        return None;
    }
    Some(html! {
        p.problem {
            "The checks against the dataset's records were skipped. A sign-in alone is not enough to run them: "
            a href={ (PAGE) "?next=" (safe_return_path(next)) } { "unlock the checks" } " with your passkey first."
        }
    })
}

/// Asks for the passkey.
pub async fn page(
    Extension(desk_request): Extension<DeskRequest>,
    Query(target): Query<SignInParams>,
) -> Result<PageContent, PageContent> {
    let purpose = Purpose::Unlock { next: safe_return_path(&target.next).to_owned() };
    let key = registered_passkey(&desk_request).await?;
    let main = html! {
        p.lead { "For the rest of this session, the desk will check jobs and cards against your records. This approves nothing." }
        (passkey::form(&desk_request, purpose, Some(&key), "Unlock with your passkey")?)
    };
    Ok(PageContent::new("Unlock the checks", main))
}

/// Unlocks the session if the registered passkey has signed the challenge.
pub async fn finish(
    desk_request: &DeskRequest,
    challenge: &[u8; 32],
    reply: &Reply,
    next: &str,
) -> Result<PageContent, PageContent> {
    let (steward, key) = (desk_request.signed_in()?, registered_passkey(desk_request).await?);
    key.verify(challenge, &reply.signed_data()?, &reply.signature).map_err(confirmation_error)?;
    *steward.unlocked_by.lock().unwrap_or_else(PoisonError::into_inner) = Some(key);
    tracing::info!(steward = %steward.name, "a passkey has unlocked the checks of records");
    Ok(PageContent::new("The checks are unlocked", html! { p { a href=(next) { "Continue" } } }))
}

async fn registered_passkey(desk_request: &DeskRequest) -> Result<Passkey, PageContent> {
    let name = &desk_request.signed_in()?.name;
    let rows = desk_request.storage().await?.passkeys().await.map_err(failure_page)?;
    let steward_row = rows.iter().find(|row| row.steward == *name);
    passkey::require_usable(desk_request, steward_row.map(|row| &row.passkey)).cloned()
}
