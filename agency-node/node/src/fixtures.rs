//! The daemon's test fixtures, and those that need a command.

#[path = "../../node-daemon/src/fixtures/mod.rs"]
mod daemon;

use tributary_secagg::Identity;

pub(crate) use self::daemon::*;
use crate::approval::steward_key::StewardKey;
use crate::commands::support::context::CommandContext;
use crate::consent::StewardRow;
use crate::state::audit::Event;
use crate::state::storage::Change;

/// Registers a new key for the steward with this name.
pub(crate) async fn register(context: &CommandContext, name: &str) -> StewardKey {
    let key = StewardKey { name: name.into(), identity: Identity::generate().unwrap() };
    let public = key.identity.verifying_key();
    let row = StewardRow { name: name.into(), key: public, added: context.now.0.clone() };
    let event = Event::Steward {
        what: "added".into(),
        steward: name.into(),
        steward_key: public.fingerprint(),
        by: "test".into(),
    };
    context.record(&event, Change::AddSteward(&row)).await.unwrap();
    key
}
