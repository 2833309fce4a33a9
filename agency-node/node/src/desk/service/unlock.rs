//! `/unlock`: a steward uses the passkey once in a session before the desk compares jobs and cards with the records.
//!
//! These checks have no noise and cost no budget. They tell whether a value occurs in a column, and whether a number is its
//! minimum or maximum. The provider's staff can obtain a sign-in, so a sign-in alone must not run them.

use std::sync::PoisonError;

use axum::Extension;
use axum::extract::Query;
use maud::{Markup, html};
use tributary_daemon::sign_in::safe_return_path;

use super::ceremony::Purpose;
use super::passkey::{self, Reply, unconfirmed};
use super::sign_in::RedirectTarget;
use crate::commands::support::context::CommandContext;
use crate::consent::Passkey;
use crate::desk::PageContent;
use crate::desk::gate::{Visit, refused};

/// The page's address.
pub const PAGE: &str = "/unlock";

/// Explains why this visitor may not check the records of `dataset`; `None` if they may. `next` is the page to return to.
pub fn access_denied_notice(
    visit: &Visit,
    context: &CommandContext,
    dataset: &str,
    next: &str,
) -> Option<Markup> {
    // The user of a desk that is not a service has an account on the node.
    let steward = visit.steward.as_ref()?;
    if !context.policy.approval.may_approve(&steward.name, dataset) {
        return Some(
            html! { p { "Only the data stewards of " (dataset) " can check its records." } },
        );
    }
    let used = steward.unlocked_by.lock().unwrap_or_else(PoisonError::into_inner);
    if used.is_some() && used.as_ref() == context.consent.passkeys.get(&steward.name) {
        return None;
    }
    Some(html! {
        p.problem {
            "The desk has not checked this against the records. A sign-in alone is not enough for that: "
            a href={ (PAGE) "?next=" (safe_return_path(next)) } { "unlock the checks" } " with your passkey first."
        }
    })
}

/// Asks for the passkey.
pub async fn page(
    Extension(visit): Extension<Visit>,
    Query(wanted): Query<RedirectTarget>,
) -> Result<PageContent, PageContent> {
    let purpose = Purpose::Unlock { next: safe_return_path(&wanted.next).to_owned() };
    let key = registered_passkey(&visit).await?;
    let main = html! {
        p.lead { "For the rest of this session, the desk will check jobs and cards against your records. This approves nothing." }
        (passkey::form(&visit, purpose, Some(&key), "Unlock with your passkey")?)
    };
    Ok(PageContent::new("Unlock the checks", main))
}

/// Unlocks the session if the registered passkey has signed the challenge.
pub async fn finish(
    visit: &Visit,
    challenge: &[u8; 32],
    reply: &Reply,
    next: &str,
) -> Result<PageContent, PageContent> {
    let (steward, key) = (visit.signed_in()?, registered_passkey(visit).await?);
    key.verify(challenge, &reply.signed_data()?, &reply.signature).map_err(unconfirmed)?;
    *steward.unlocked_by.lock().unwrap_or_else(PoisonError::into_inner) = Some(key);
    tracing::info!(steward = %steward.name, "a passkey has unlocked the checks of records");
    Ok(PageContent::new("The checks are unlocked", html! { p { a href=(next) { "Continue" } } }))
}

async fn registered_passkey(visit: &Visit) -> Result<Passkey, PageContent> {
    let name = &visit.signed_in()?.name;
    let rows = visit.storage().await?.passkeys().await.map_err(refused)?;
    let own = rows.iter().find(|row| row.steward == *name);
    passkey::usable(visit, own.map(|row| &row.passkey)).cloned()
}
