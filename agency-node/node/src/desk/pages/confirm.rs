//! `/confirm`: verifies the WebAuthn response of a steward's authenticator, and performs the action that it confirms.

use std::time::Instant;

use axum::Extension;
use axum::extract::Form;

use super::{PageResult, VisitContext, card, decision, run_blocking};
use crate::commands::support::context::record_event;
use crate::desk::gate::refused;
use crate::desk::service::ceremony::Purpose;
use crate::desk::service::passkey::{self, Reply, unconfirmed};
use crate::desk::service::unlock;
use crate::state::audit::Event;

/// Handles the authenticator's response and renders the outcome.
pub async fn confirm(Extension(visit): VisitContext, Form(reply): Form<Reply>) -> PageResult {
    run_blocking(async {
        let (steward, mut challenge) = (visit.signed_in()?, [0; 32]);
        let purpose = hex::decode_to_slice(&reply.challenge, &mut challenge).ok();
        let purpose = purpose.and_then(|()| steward.ceremonies.take(&challenge, Instant::now()));
        match purpose.ok_or_else(|| unconfirmed("This step has expired or was answered before"))? {
            Purpose::Creation => passkey::store_new_passkey(&visit, &challenge, &reply).await,
            Purpose::Unlock { next } => unlock::finish(&visit, &challenge, &reply, &next).await,
            Purpose::Approval { statement, last_refusal } => {
                let signed = statement.with_assertion(reply.signed_data()?, reply.signature);
                decision::submit(&visit, (&statement.job, &last_refusal), signed.map_err(refused)?)
                    .await
            }
            Purpose::Card { dataset, text, before } => {
                let context = visit.context().await?;
                visit.check_dataset(&context, &dataset)?;
                let key = passkey::usable(&visit, context.consent.passkeys.get(&steward.name))?;
                key.verify(&challenge, &reply.signed_data()?, &reply.signature)
                    .map_err(unconfirmed)?;
                if context.cards.get(&dataset).map_or("", String::as_str) != before {
                    return Err(unconfirmed("The card has changed since you looked at it"));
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
                record_event(&context.storage, &event).await.map_err(refused)?;
                card::apply_confirmed(&visit, &dataset, text).await
            }
        }
    })
}
