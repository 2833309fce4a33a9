//! Tests of identity with the real programs: certificate renewal, revocation, roles, CA rotation during a job,
//! agencies' own CAs, and TLS settings.

#![allow(clippy::unwrap_used, clippy::panic)]

mod card_gate;
mod codebook;
pub(crate) mod helpers;
mod pki;
mod record_keys;
pub(crate) mod remedies;
mod renewal;
mod revocation;
mod roles;
mod roster;
mod rotation;
pub(crate) mod setup;
mod setup_for_models;
mod tls;
