//! Detects two running copies of one agency's data directory, as when a node is migrated and the old one left running.
//!
//! Each node process reports its start time and budget ledger head. While one process is connected, a second one (the
//! copy) is refused if it started before the connected process, or if its ledger is behind the last head known to the
//! aggregator. The refusal gives the reason. A copy with a longer ledger must first check that its ledger contains the
//! known head, because an old copy may have spent budget independently. Nothing is persisted: after the aggregator
//! restarts, duplicates are detected again.

use std::collections::HashMap;

use tributary_wire::session::{Hello, LedgerMark, SessionRefusalCode};

use super::{Hub, ledger_heads};

/// A node's process identifier: the big-endian start time followed by random bytes, so later processes sort higher.
type ProcessId = [u8; 16];

/// The node's process identifier and network address for each agency's newest session.
#[derive(Debug, Default)]
pub(super) struct DuplicateNodes {
    newest: HashMap<String, (ProcessId, String)>,
    /// The process that was last asked to compare its ledger with the connected node's.
    asked_to_compare: HashMap<String, ProcessId>,
}

impl Hub {
    /// Returns whether a node must first verify that its longer ledger extends the known head. Only the agency can
    /// check this, and the agency's already connected node keeps its session meanwhile. If the process that was asked
    /// to check connects again, its ledger has passed the check.
    pub(super) fn must_compare_ledger(
        &mut self,
        agency: &str,
        hello: &Hello,
        known: Option<LedgerMark>,
    ) -> bool {
        let connected_process = self.sessions.get(agency).and_then(|session| session.hello.process);
        let (Some(connected_process), Some(process)) = (connected_process, hello.process) else {
            return false;
        };
        let is_longer = hello
            .ledger
            .zip(known)
            .is_some_and(|(reported, known)| reported.entries > known.entries);
        connected_process != process
            && is_longer
            && self.duplicates.asked_to_compare.insert(agency.to_owned(), process) != Some(process)
    }

    /// Decides whether a session may open, and returns the message for the session that it replaces. Refuses the new
    /// session if the agency's already connected process takes precedence, or if the new node's software is too old to
    /// detect that it is a copy. `known` is the agency's last known ledger head.
    pub(super) fn admit_session(
        &mut self,
        agency: &str,
        address: &str,
        hello: &Hello,
        known: Option<LedgerMark>,
    ) -> Result<String, (SessionRefusalCode, String)> {
        let live = self.sessions.get(agency).map(|session| session.hello.process);
        let is_other_process = live.is_some_and(|process| process != hello.process);
        if let Some(shortfall) =
            ledger_heads::describe_ledger_lag(hello, known).filter(|_| is_other_process)
        {
            let why = format!("(this node's {shortfall})");
            let text = self.duplicates.duplicate_message(agency, address, &why);
            return Err((SessionRefusalCode::Replaced, text));
        }
        if let Some(text) = ledger_heads::old_software_refusal(hello, known) {
            return Err((SessionRefusalCode::Version, text));
        }
        let admission =
            self.duplicates.admit_process(agency, hello.process, address, live.is_some());
        admission.map_err(|text| (SessionRefusalCode::Replaced, text))
    }
}

impl DuplicateNodes {
    /// Records a new session and returns the message for the session that it replaces. Refuses the new session if its
    /// process started before the connected process. `live` is whether the agency already has a session.
    fn admit_process(
        &mut self,
        agency: &str,
        process: Option<ProcessId>,
        address: &str,
        live: bool,
    ) -> Result<String, String> {
        let replacement_message = || "a newer session of this agency has connected".to_owned();
        let Some(process) = process else { return Ok(replacement_message()) };
        let later_start_reason = "that started later and stays connected";
        let before = self.newest.get(agency).filter(|_| live);
        if before.is_some_and(|(newest, _)| process < *newest) {
            return Err(self.duplicate_message(agency, address, later_start_reason));
        }
        let before = before.filter(|(newest, _)| process != *newest).map(|(_, at)| at.clone());
        self.newest.insert(agency.to_owned(), (process, address.to_owned()));
        Ok(before.map_or_else(replacement_message, |before| {
            self.duplicate_message(agency, &before, later_start_reason)
        }))
    }

    /// Formats the message for the duplicate node at `address`. `why` explains why the node with the agency's newest
    /// session takes precedence.
    fn duplicate_message(&self, agency: &str, address: &str, why: &str) -> String {
        let other = self.newest.get(agency).map_or("?", |(_, other)| other);
        // The remedy comes first, because the protocol truncates long messages.
        format!(
            "two copies of the data directory of {agency} are in use. Stop the unwanted copy permanently: this node at \
             {address}, or the node at {other} {why}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_duplicate_is_refused_but_a_restart_is_admitted() {
        let mut duplicates = DuplicateNodes::default();
        let mut admit = |process: u8, live| {
            duplicates.admit_process("nih", Some([process; 16]), &format!("10.0.0.{process}"), live)
        };
        // The node connects, reconnects, and restarts.
        for (process, live) in [(1, false), (1, true), (2, false)] {
            assert_eq!(
                admit(process, live).unwrap(),
                "a newer session of this agency has connected"
            );
        }
        // A copy (process 3) takes over. Process 2 receives the reason when it is replaced, and again on each
        // reconnection.
        for text in
            [admit(3, true).unwrap(), admit(2, true).unwrap_err(), admit(2, true).unwrap_err()]
        {
            assert!(
                text.contains("this node at 10.0.0.2")
                    && text.contains("10.0.0.3 that started later"),
                "{text}"
            );
        }
        // Process 2 is admitted while process 3 is disconnected, but process 3 takes precedence again when it
        // reconnects.
        assert!(admit(2, false).is_ok() && admit(3, true).is_ok());
        assert!(admit(2, true).is_err());
        // Nodes with older software send no process identifier.
        assert!(duplicates.admit_process("nih", None, "?", true).is_ok());
    }
}
