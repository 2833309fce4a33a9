//! The `/passkey` page, on which a steward creates a passkey for the node's operator to register, and the form with
//! which other pages request a passkey confirmation.

use std::time::Instant;

use axum::Extension;
use axum::http::StatusCode;
use maud::{Markup, html};
use serde::Deserialize;
use tributary_render::for_operators;

use super::SCRIPT_PATH;
use super::ceremony::Purpose;
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::{DeskRequest, failure_page};
use crate::consent::Passkey;
use crate::consent::passkey::{ALGORITHMS, PasskeyError, SignedData, relying_party_id};

/// The page's address.
pub const PAGE: &str = "/passkey";

/// The route to which the browser posts WebAuthn responses.
pub const CONFIRM: &str = "/confirm";

/// An authenticator's answer as `passkey.js` sends it. Binary values are hex.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Reply {
    pub challenge: String,
    authenticator_data: String,
    client_data: String,
    /// The signature of an assertion.
    pub signature: String,
    /// This and the following fields are set only for a new passkey.
    credential_id: String,
    public_key: String,
    algorithm: String,
}

impl Reply {
    /// Returns the data that the authenticator has signed.
    pub fn signed_data(&self) -> Result<SignedData, PageContent> {
        let client_data =
            hex::decode(&self.client_data).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let client_data = client_data.filter(|text| !text.is_empty()).ok_or_else(|| {
            confirmation_error("The browser sent no passkey response. This step needs JavaScript")
        })?;
        Ok(SignedData { authenticator_data: self.authenticator_data.clone(), client_data })
    }
}

/// Renders the steward's registered passkey, or the form to create one.
pub async fn page(
    Extension(desk_request): Extension<DeskRequest>,
) -> Result<PageContent, PageContent> {
    let (steward, storage) = (desk_request.signed_in()?, desk_request.storage().await?);
    let registered = storage.passkeys().await.map_err(failure_page)?;
    if let Some(row) = registered.iter().find(|row| row.steward == steward.name) {
        let main = html! {
            p.lead { "Your passkey has been registered since " (row.added) ", for " (row.passkey.origin) "." }
            p { "Its fingerprint is " code.hash { (row.passkey.fingerprint()) } "." }
            p { "If you lose it or need another, ask the node's operator to remove it." }
            (for_operators(&html! { p { code.hash { "tributary node steward remove " (steward.name) " --passkey" } } }))
        };
        return Ok(PageContent::new("Your passkey", main));
    }
    let is_waiting =
        !storage.pending_passkeys(&steward.name).await.map_err(failure_page)?.is_empty();
    let main = html! {
        p.lead { "You approve with a passkey: a key on your device or security key, which only you can unlock." }
        // A passkey that awaits registration may have been created by another person under this steward's sign-in. Its
        // fingerprint is not shown, so that the steward cannot pass it to the operator as their own.
        @if is_waiting {
            p { "A passkey under your name is waiting for the node's operator to register it. If you do not have its \
                fingerprint, create another." }
        }
        (form(&desk_request, Purpose::Creation, None, "Create a passkey")?)
    };
    Ok(PageContent::new("Your passkey", main))
}

/// Stores a new passkey as pending until the operator registers it. Its fingerprint is shown to the steward only once,
/// on the page that this function returns.
pub async fn store_new_passkey(
    desk_request: &DeskRequest,
    challenge: &[u8; 32],
    reply: &Reply,
) -> Result<PageContent, PageContent> {
    let passkey = Passkey {
        origin: desk_request.desk.service()?.address.clone(),
        credential_id: reply.credential_id.to_ascii_lowercase(),
        algorithm: reply.algorithm.parse().map_err(|_| confirmation_error(PasskeyError::Key))?,
        public_key: reply.public_key.to_ascii_lowercase(),
    };
    passkey.check_creation(challenge, &reply.signed_data()?).map_err(confirmation_error)?;
    let (name, fingerprint) = (&desk_request.signed_in()?.name, passkey.fingerprint());
    desk_request
        .storage()
        .await?
        .add_pending_passkey(name, &passkey)
        .await
        .map_err(failure_page)?;
    tracing::info!(steward = %name, "a new passkey waits for the operator");
    let main = html! {
        p.lead { "The passkey approves nothing until the node's operator has registered it. Its fingerprint is shown only now:" }
        p { strong { code.hash id="fingerprint" { (fingerprint) } } }
        p {
            "Give the fingerprint to the operator in person or by telephone, not by mail or chat that uses the same \
             sign-in as this site. The operator then registers it."
        }
        (for_operators(&html! { p { code.hash { "tributary node steward add " (name) " --passkey " (fingerprint) } } }))
    };
    Ok(PageContent::new("Your passkey was created", main))
}

/// Returns the signed-in steward's registered passkey, or an error page if there is none or it is bound to another
/// origin.
pub fn require_usable<'a>(
    desk_request: &DeskRequest,
    passkey: Option<&'a Passkey>,
) -> Result<&'a Passkey, PageContent> {
    let main = match passkey {
        Some(passkey) if passkey.origin == desk_request.desk.service()?.address => {
            return Ok(passkey);
        }
        Some(passkey) => html! {
            p.problem { "Your passkey is for " (passkey.origin) ", and the desk has another address now." }
            p { a href=(PAGE) { "Replace your passkey" } }
        },
        None => html! {
            p.problem { "This action requires a passkey that the node's operator has registered. A sign-in alone is \
                not enough." }
            p { a href=(PAGE) { "Set up your passkey" } }
        },
    };
    Err(PageContent {
        status: StatusCode::FORBIDDEN,
        ..PageContent::new("Nothing was changed", main)
    })
}

/// Starts a WebAuthn ceremony and renders its form, which signs with `passkey`, or creates a new passkey if that is
/// `None`.
pub fn form(
    desk_request: &DeskRequest,
    purpose: Purpose,
    passkey: Option<&Passkey>,
    button: &str,
) -> Result<Markup, PageContent> {
    let (steward, relying_party) =
        (desk_request.signed_in()?, relying_party_id(&desk_request.desk.service()?.address));
    let challenge = steward.ceremonies.begin(purpose, Instant::now()).map_err(failure_page)?;
    let algorithms = ALGORITHMS.map(|algorithm| algorithm.to_string()).join(" ");
    Ok(html! {
        form method="post" action=(CONFIRM) data-passkey=(if passkey.is_some() { "get" } else { "create" })
            data-relying-party=(relying_party) data-steward=(steward.name) data-algorithms=(algorithms)
            data-credential=[passkey.map(|passkey| &passkey.credential_id)] {
            input type="hidden" name="token" value=(desk_request.token);
            input type="hidden" name="challenge" value=(hex::encode(challenge));
            p.problem role="alert" hidden {}
            noscript { p.problem { "A passkey needs JavaScript: allow it for this site." } }
            button type="submit" { (button) }
        }
        script src=(SCRIPT_PATH) {}
    })
}

/// Renders the error page for a rejected WebAuthn response.
pub fn confirmation_error(why: impl std::fmt::Display) -> PageContent {
    PageContent::error(
        StatusCode::FORBIDDEN,
        "Nothing was changed",
        &format!("{why}. Open the page again to retry."),
    )
}
