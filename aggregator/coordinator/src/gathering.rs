//! The stage before a job has a manifest: waiting until all its agencies are connected and have declared a record count
//! for the job's dataset.

use std::collections::BTreeMap;

use tributary_job::manifest::{MANIFEST_VERSION, Manifest, RosterEntry};
use tributary_job::spec::JobSpec;

/// Collects the agencies' record counts for the manifest.
#[derive(Debug, Clone)]
pub struct Gathering {
    spec: JobSpec,
    /// The declared records of the agencies that are present.
    declared: BTreeMap<String, u64>,
}

impl Gathering {
    /// Starts gathering for a validated specification.
    pub fn new(spec: JobSpec) -> Self {
        Self { spec, declared: BTreeMap::new() }
    }

    /// The specification.
    pub fn spec(&self) -> &JobSpec {
        &self.spec
    }

    /// Records that an agency is connected, with its declared record count.
    pub fn mark_present(&mut self, agency: &str, declared_records: u64) {
        if declared_records > 0 && self.spec.agencies.iter().any(|a| a == agency) {
            self.declared.insert(agency.to_owned(), declared_records);
        }
    }

    /// Records that an agency has disconnected.
    pub fn mark_absent(&mut self, agency: &str) {
        self.declared.remove(agency);
    }

    /// Returns the job's agencies that are not marked as present, in roster order.
    pub fn missing(&self) -> Vec<&str> {
        let is_missing = |a: &&String| !self.declared.contains_key(a.as_str());
        self.spec.agencies.iter().filter(is_missing).map(String::as_str).collect()
    }

    /// Builds the manifest once no agency is missing. `key_of` returns an agency's signing key in hex. If the job continues
    /// another job's model, the caller must set the manifest's `start`.
    pub fn manifest(
        &self,
        key_of: impl Fn(&str) -> Option<String>,
        aggregator_key: String,
        nonce: String,
    ) -> Option<Manifest> {
        let entry = |agency: &String| {
            Some(RosterEntry {
                agency: agency.clone(),
                signing_key: key_of(agency)?,
                declared_records: *self.declared.get(agency)?,
            })
        };
        Some(Manifest {
            version: MANIFEST_VERSION,
            spec: self.spec.clone(),
            roster: self.spec.agencies.iter().map(entry).collect::<Option<_>>()?,
            aggregator_key,
            nonce,
            start: None,
        })
    }
}
