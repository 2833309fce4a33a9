//! Short-lived, single-use portal sign-in links. Only the hash of a link's secret is stored.

use std::time::Duration;

use tokio::sync::Semaphore;
use tributary_daemon::web::DOUBLE_CLICK;
use tributary_store::Store;
use tributary_transport::Member;
use tributary_wire::control::PortalLink;
use zeroize::Zeroizing;

use crate::audit::{Actor, AuditEvent};
use crate::error::OperationError;
use crate::identity::sign_in::Secret;
use crate::unix_now;

/// Validity of a link that its requester opens immediately.
pub const IMMEDIATE_VALIDITY: Duration = Duration::from_secs(60);

/// Validity of a link that an operator passes to another user.
pub const HANDOVER_VALIDITY: Duration = Duration::from_secs(3600);

/// Allows one link redemption at a time. Unauthenticated requests can attempt redemptions, and each writes to the
/// store, so a flood of them could delay the rounds of running jobs.
static REDEMPTIONS: Semaphore = Semaphore::const_new(1);

/// Creates a single-use link that signs a browser in as `member`. `address` is the portal's base URL, if a portal is
/// configured.
///
/// # Errors
/// [`OperationError::Refused`] if there is no portal or the random generator fails.
pub async fn issue_link(
    store: &Store,
    address: Option<&str>,
    member: &Member,
    validity: Duration,
    actor: &Actor,
) -> Result<PortalLink, OperationError> {
    let address = address.ok_or_else(|| {
        let problem = "this aggregator has no portal: add a section [portal] to its aggregator.toml, and restart it";
        OperationError::Refused(problem.to_owned())
    })?;
    let secret = Secret::generate().map_err(OperationError::Refused)?;
    let (now, member) = (unix_now(), member.to_string());
    let seconds = i64::try_from(validity.as_secs()).unwrap_or(i64::MAX);
    store.put_link(&hash(secret.reveal()), &member, now.saturating_add(seconds), now).await?;
    tracing::info!(%member, "a portal sign-in link was issued");
    actor
        .log_event(store, AuditEvent::LinkIssued { member, valid_seconds: validity.as_secs() })
        .await?;
    Ok(PortalLink { link: Zeroizing::new(format!("{address}/enter/{}", secret.reveal())) })
}

/// Consumes the link with this secret. Returns the member that it signs in, or `None` if the link is invalid.
///
/// After a double click, a browser discards the first response and its cookie. `page` is a random text that identifies one
/// rendering of the link's page, whose form may therefore be sent again for a few seconds.
///
/// # Errors
/// From the store.
pub async fn redeem_link(
    store: &Store,
    secret: &str,
    page: &str,
) -> Result<Option<Member>, OperationError> {
    // The semaphore is never closed, so this cannot fail.
    let _permit = REDEMPTIONS.acquire().await;
    let (now, repetition) = (unix_now(), hash_repetition(secret, page));
    let member = match store.take_link(&hash(secret), now).await? {
        Some(member) if !page.is_empty() => {
            store
                .put_link(&repetition, &member, now + DOUBLE_CLICK.as_secs().cast_signed(), now)
                .await?;
            Some(member)
        }
        Some(member) => Some(member),
        None => store.find_link(&repetition, now).await?,
    };
    Ok(member.and_then(|member| member.parse().ok()))
}

fn hash_repetition(secret: &str, page: &str) -> [u8; 32] {
    tributary_secagg::hash("tributary/portal-link-page/v1", &[secret.as_bytes(), page.as_bytes()]).0
}

fn hash(secret: &str) -> [u8; 32] {
    tributary_secagg::hash("tributary/portal-link/v1", &[secret.as_bytes()]).0
}
