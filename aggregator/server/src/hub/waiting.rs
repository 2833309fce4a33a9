//! A job that has not started: which of its agencies are ready, and why it waits.
//!
//! This module is independent of the store and the coordinator.

use std::collections::HashMap;

use tributary_coordinator::Gathering;
use tributary_job::manifest::MANIFEST_VERSION;
use tributary_job::{JobSpec, Manifest};
use tributary_wire::reasons::WaitReason;

use super::Session;

/// The reason why a job waits, as a code and as text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Wait {
    pub(super) reason: WaitReason,
    pub(super) text: String,
}

/// A job that waits for its agencies.
pub(super) struct WaitingJob {
    /// Collects the declared record counts of the agencies that are present, that is, connected and listing the job's dataset.
    pub(super) gathering: Gathering,
    /// The connected agencies that must upgrade their nodes before the job can start.
    outdated: Vec<String>,
    /// The wait reason that was last written to the database.
    pub(super) stored_reason: Option<Wait>,
    /// The current wait reason.
    pub(super) reason: Option<Wait>,
    /// The manifest, if the job can start. It is `None` while an agency is not ready, and while the job waits for
    /// `tributary job resume`.
    pub(super) ready_manifest: Option<Manifest>,
    /// The job's estimated memory use at the aggregator, in bytes, computed on demand.
    pub(super) memory: Option<u64>,
    /// The job whose model this job continues training.
    pub(super) from_job: Option<String>,
}

impl WaitingJob {
    /// Creates a waiting job with no agency present.
    pub(super) fn new(spec: JobSpec, from_job: Option<String>) -> Self {
        Self {
            gathering: Gathering::new(spec),
            outdated: Vec::new(),
            stored_reason: None,
            reason: None,
            ready_manifest: None,
            memory: None,
            from_job,
        }
    }

    /// Updates which agencies are connected and list the job's dataset in their `Hello` message.
    pub(super) fn update_presence(&mut self, sessions: &HashMap<String, Session>) {
        let spec = self.gathering.spec();
        let (agencies, dataset) = (spec.agencies.clone(), spec.dataset.clone());
        self.outdated.clear();
        for agency in agencies {
            let hello = sessions.get(&agency).map(|session| &session.hello);
            if hello.is_some_and(|hello| hello.manifest_version < MANIFEST_VERSION) {
                self.outdated.push(agency.clone());
            }
            let mut offered = hello.into_iter().flat_map(|hello| &hello.datasets);
            match offered.find(|offer| offer.name.as_str() == dataset) {
                Some(offer) => self.gathering.mark_present(&agency, offer.declared_records),
                None => self.gathering.mark_absent(&agency),
            }
        }
    }

    /// Returns why the job cannot start, or `None` if all agencies are ready. `has_outdated_ledger` reports whether a
    /// node refuses to connect because its budget ledger is outdated.
    pub(super) fn blocker(
        &self,
        connected: impl Fn(&str) -> bool,
        has_outdated_ledger: impl Fn(&str) -> bool,
        enrolled: impl Fn(&str) -> bool,
    ) -> Option<Wait> {
        let (spec, missing) = (self.gathering.spec(), self.gathering.missing());
        if !self.outdated.is_empty() {
            let text = format!(
                "waiting for a newer agency-node at {}: all parties of a job need the aggregator's release, {}. To go on \
                 without an upgrade, cancel the job and submit it for the other agencies",
                self.outdated.join(", "),
                env!("CARGO_PKG_VERSION")
            );
            let agencies = self.outdated.clone();
            return Some(Wait { reason: WaitReason::AgenciesOutdated { agencies }, text });
        }
        if missing.is_empty() {
            return None;
        }
        let (mut not_enrolled, mut disconnected, mut without_dataset) =
            (Vec::new(), Vec::new(), Vec::new());
        let mut outdated_ledger = Vec::new();
        for agency in &missing {
            match (enrolled(agency), connected(agency)) {
                (false, _) => not_enrolled.push(*agency),
                (true, false) if has_outdated_ledger(agency) => outdated_ledger.push(*agency),
                (true, false) => disconnected.push(*agency),
                (true, true) => without_dataset.push(*agency),
            }
        }
        let why = [
            ("not enrolled", not_enrolled),
            ("not connected", disconnected),
            (
                "refuses to connect until the agency acts, because its budget ledger is outdated",
                outdated_ledger,
            ),
            ("connected without that dataset", without_dataset),
        ];
        let why = why.into_iter().filter(|(_, names)| !names.is_empty());
        let why: Vec<String> =
            why.map(|(label, names)| format!("{label}: {}", names.join(", "))).collect();
        let text = format!(
            "waiting for agencies with dataset {}: {} ({})",
            spec.dataset,
            missing.join(", "),
            why.join("; ")
        );
        let agencies = missing.into_iter().map(str::to_owned).collect();
        Some(Wait { reason: WaitReason::AgenciesMissing { agencies }, text })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::{mpsc, oneshot};
    use tributary_wire::session::{Dataset, Hello};
    use tributary_wire::{DatasetName, Text};

    fn session(dataset: &str) -> Session {
        let name = DatasetName::new(dataset).unwrap();
        let hello = Hello {
            protocol_version: tributary_wire::PROTOCOL_VERSION,
            software_version: Text::clipped("test"),
            datasets: vec![Dataset { name, declared_records: 300, card: None }],
            resume: None,
            manifest_version: MANIFEST_VERSION,
            process: None,
            waiting_jobs: Vec::new(),
            training_jobs: 1,
            other_jobs: Vec::new(),
            withdrawals: Vec::new(),
            ledger: None,
            capabilities: Default::default(),
        };
        Session { id: 1, hello, frames: mpsc::channel(1).0, _close_guard: oneshot::channel().0 }
    }

    #[test]
    fn wait_reason_lists_missing_agencies_and_tracks_disconnects() {
        let job = include_str!("../../../../simulations/scenarios/demo/flights.toml");
        let mut spec = JobSpec::from_toml(job).unwrap();
        spec.agencies = ["nih", "nasa", "doe", "usda"].map(str::to_owned).into();
        let mut waiting = WaitingJob::new(spec, None);
        let mut sessions: HashMap<String, Session> = HashMap::new();
        sessions.insert("nih".into(), session("flights"));
        sessions.insert("nasa".into(), session("other"));
        let wait_reason = |waiting: &WaitingJob, sessions: &HashMap<String, Session>| {
            let connected = |name: &str| sessions.contains_key(name);
            waiting.blocker(connected, |name| name == "nih", |name| name != "usda")
        };
        waiting.update_presence(&sessions);
        let expected = "waiting for agencies with dataset flights: nasa, doe, usda (not enrolled: usda; not \
                        connected: doe; connected without that dataset: nasa)";
        let agencies = ["nasa", "doe", "usda"].map(str::to_owned).into();
        let reason = WaitReason::AgenciesMissing { agencies };
        assert_eq!(
            wait_reason(&waiting, &sessions),
            Some(Wait { reason, text: expected.to_owned() })
        );
        for name in ["nasa", "doe", "usda"] {
            sessions.insert(name.into(), session("flights"));
        }
        waiting.update_presence(&sessions);
        assert_eq!(wait_reason(&waiting, &sessions), None);
        sessions.get_mut("doe").unwrap().hello.manifest_version -= 1;
        waiting.update_presence(&sessions);
        let outdated = WaitReason::AgenciesOutdated { agencies: vec!["doe".to_owned()] };
        assert_eq!(wait_reason(&waiting, &sessions).unwrap().reason, outdated);
        sessions.insert("doe".into(), session("flights"));
        sessions.remove("nih");
        waiting.update_presence(&sessions);
        let why = wait_reason(&waiting, &sessions).unwrap().text;
        assert!(why.ends_with(
            "(refuses to connect until the agency acts, because its budget ledger is outdated: nih)"
        ));
    }
}
