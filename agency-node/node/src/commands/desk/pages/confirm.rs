//! `/confirm`: verifies the WebAuthn response of a steward's authenticator, and performs the action that it confirms.

use std::time::Instant;

use axum::Extension;
use axum::extract::Form;

use super::{PageResult, RequestContext, card, decision, run_blocking};
use crate::commands::desk::gate::failure_page;
use crate::commands::desk::service::ceremony::Purpose;
use crate::commands::desk::service::passkey::{self, Reply, confirmation_error};
use crate::commands::desk::service::unlock;
use crate::commands::support::context::record_event;
use crate::state::audit::Event;

/// Handles the authenticator's response and renders the outcome.
pub async fn confirm(
    Extension(desk_request): RequestContext,
    Form(reply): Form<Reply>,
) -> PageResult {
    run_blocking(async {
        let (steward, mut challenge) = (desk_request.signed_in()?, [0; 32]);
        let decoded = hex::decode_to_slice(&reply.challenge, &mut challenge).ok();
        let purpose = decoded.and_then(|()| steward.ceremonies.take(&challenge, Instant::now()));
        match purpose
            .ok_or_else(|| confirmation_error("This step has expired or was already completed"))?
        {
            Purpose::Creation => {
                passkey::store_new_passkey(&desk_request, &challenge, &reply).await
            }
            Purpose::Unlock { next } => {
                unlock::finish(&desk_request, &challenge, &reply, &next).await
            }
            Purpose::Approval { statement, last_refusal } => {
                let signed = statement.with_assertion(reply.signed_data()?, reply.signature);
                decision::submit(
                    &desk_request,
                    (&statement.job, &last_refusal),
                    signed.map_err(failure_page)?,
                )
                .await
            }
            // `text` is the new dataset card (`None` to withdraw the card), and `before` is the card that was current
            // at the steward's preview.
            Purpose::Card { dataset, text, before } => {
                let context = desk_request.context().await?;
                desk_request.check_dataset(&context, &dataset)?;
                let key = passkey::require_usable(
                    &desk_request,
                    context.consent.passkeys.get(&steward.name),
                )?;
                key.verify(&challenge, &reply.signed_data()?, &reply.signature)
                    .map_err(confirmation_error)?;
                if context.cards.get(&dataset).map_or("", String::as_str) != before {
                    return Err(confirmation_error("The card has changed since you looked at it"));
                }
                let outcome = format!(
                    "{dataset}: a change of the card is confirmed by the passkey {}",
                    key.fingerprint()
                );
                let event = Event::Operator {
                    command: "desk".to_owned(),
                    outcome,
                    by: steward.audit_log_name(),
                };
                record_event(&context.storage, &event).await.map_err(failure_page)?;
                card::apply_confirmed(&desk_request, &dataset, text).await
            }
        }
    })
}
