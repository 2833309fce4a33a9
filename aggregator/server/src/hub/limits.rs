//! Stores the policy limits that agencies publish for planning jobs. Writes wait for the next tick of the hub's
//! periodic timer, so a node cannot flood the database. A failed write is retried on a later tick.

use std::collections::BTreeMap;

use tributary_control_plane::catalogue::limits::normalise;

use super::Hub;

/// Maximum number of agencies whose limits are written per tick, because the writes delay rounds.
const WRITES_PER_TICK: usize = 32;

/// Each agency's newest limits, until they are written to the database. `None` means that the agency publishes no
/// limits.
pub(super) type UnwrittenLimits = BTreeMap<String, Option<String>>;

impl Hub {
    /// Clears an agency's limits when its node starts a session, because the agency may have stopped publishing them or
    /// downgraded its software.
    pub(super) fn forget_limits(&mut self, agency: &str) {
        self.unwritten_limits.insert(agency.to_owned(), None);
    }

    pub(super) fn handle_limits(&mut self, agency: &str, json: &[u8]) {
        self.unwritten_limits.insert(agency.to_owned(), normalise(json));
    }

    pub(super) async fn store_pending_limits(&mut self) {
        let due: Vec<String> =
            self.unwritten_limits.keys().take(WRITES_PER_TICK).cloned().collect();
        for agency in due {
            self.write_limits(&agency).await;
        }
    }

    pub(super) async fn write_limits(&mut self, agency: &str) {
        let Some(limits) = self.unwritten_limits.get(agency) else { return };
        match self.store.put_limits(agency, limits.as_deref()).await {
            Ok(()) => _ = self.unwritten_limits.remove(agency),
            Err(error) => tracing::debug!(%agency, %error, "cannot store the agency's limits yet"),
        }
    }
}
