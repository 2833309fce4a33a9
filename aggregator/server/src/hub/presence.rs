//! Stores which agencies are connected, for `aggregator status` and the other processes.

use std::collections::HashMap;

use tributary_store::Connected;

use super::Hub;

/// The stored session identifier of each agency; `None` while the store still has an earlier process's sessions.
#[derive(Debug, Default)]
pub(super) struct Shown(Option<HashMap<String, u64>>);

impl Hub {
    /// Stores connection changes. A failed write is retried on the next tick.
    pub(super) async fn show_sessions(&mut self) {
        let shown = self.shown.0.as_ref();
        let process = self.sharing.as_ref().map_or("", |sharing| &sharing.cluster.name);
        let is_new = |agency: &String, id| shown.and_then(|shown| shown.get(agency)) != Some(&id);
        let came = self.sessions.iter().filter(|(agency, session)| is_new(agency, session.id));
        let came = came.map(|(agency, session)| Connected {
            agency: agency.clone(),
            since: tributary_control_plane::unix_now(),
            software: session.hello.software_version.to_string(),
        });
        let came: Vec<Connected> = came.collect();
        let left = shown.map(|shown| {
            let left = shown.keys().filter(|agency| !self.sessions.contains_key(*agency));
            left.cloned().collect::<Vec<_>>()
        });
        if came.is_empty() && left.as_ref().is_some_and(Vec::is_empty) {
            return;
        }
        match self.store.change_connected(process, &came, left.as_deref()).await {
            Ok(()) => {
                let all =
                    self.sessions.iter().map(|(agency, session)| (agency.clone(), session.id));
                self.shown.0 = Some(all.collect());
            }
            Err(error) => tracing::debug!(%error, "cannot store the connected agencies yet"),
        }
    }
}
