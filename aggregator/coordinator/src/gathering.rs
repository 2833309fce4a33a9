//! The stage before a job has a manifest: waiting until all its agencies are connected and have declared a record count
//! for the job's dataset.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use tributary_job::Version;
use tributary_job::manifest::{MANIFEST_VERSION, Manifest, RosterEntry};
use tributary_job::spec::JobSpec;

/// Collects the agencies' record counts and versions for the manifest.
#[derive(Debug, Clone)]
pub struct Gathering {
    spec: JobSpec,
    declared: BTreeMap<String, AgencyDeclaration>,
    /// Whether the job continues another job's model.
    continues_job: bool,
    /// The oldest manifest version that all agencies accept.
    min_version: u32,
    /// Caches [`Version::needs_headroom`] for the connected agencies. The result is needed several times a second, and
    /// computing it derives a plan.
    needs_headroom: OnceLock<bool>,
}

/// The values that a connected agency declares.
#[derive(Debug, Clone, Copy)]
struct AgencyDeclaration {
    records: u64,
    /// The newest manifest version that the agency supports.
    max_version: u32,
}

impl Gathering {
    /// Starts gathering for a validated specification.
    pub fn new(spec: JobSpec) -> Self {
        let needs_headroom = OnceLock::new();
        Self {
            spec,
            declared: BTreeMap::new(),
            continues_job: false,
            min_version: 0,
            needs_headroom,
        }
    }

    /// Marks the job as continuing another job's model. The caller must set the manifest's `start`.
    #[must_use]
    pub fn with_predecessor(self) -> Self {
        Self { continues_job: true, ..self }
    }

    /// Gives the job at least this manifest version, as far as all agencies support it.
    pub fn set_min_version(&mut self, version: u32) {
        self.min_version = version;
    }

    /// The specification.
    pub fn spec(&self) -> &JobSpec {
        &self.spec
    }

    /// Records that an agency is connected, with its declared record count and newest manifest version.
    /// `manifest_version` is 0 for software that supports only version 1.
    pub fn mark_present(&mut self, agency: &str, declared_records: u64, manifest_version: u32) {
        if declared_records > 0 && self.spec.agencies.iter().any(|a| a == agency) {
            let max_version = manifest_version.clamp(1, MANIFEST_VERSION);
            let declaration = AgencyDeclaration { records: declared_records, max_version };
            let before = self.declared.insert(agency.to_owned(), declaration);
            if before.is_none_or(|before| before.records != declared_records) {
                self.needs_headroom = OnceLock::new();
            }
        }
    }

    /// Returns the agencies whose software lacks the manifest version that this job's guarantees need. The result is
    /// final once no agency is missing.
    pub fn outdated(&self) -> Vec<&str> {
        let min_version = if self.lacks_headroom() {
            Version::WITH_HEADROOM
        } else if self.continues_job {
            Version::minimum_for(&self.spec).max(Version::WITH_CONTINUATION)
        } else {
            Version::minimum_for(&self.spec)
        };
        let is_outdated = |declaration: &AgencyDeclaration| {
            Version::new(declaration.max_version)
                .is_none_or(|max_version| max_version < min_version)
        };
        self.declared
            .iter()
            .filter(|(_, p)| is_outdated(p))
            .map(|(agency, _)| agency.as_str())
            .collect()
    }

    /// Returns whether the job needs lane headroom (extra range in the aggregated integers, so that large counts are
    /// not clamped) and an agency's software lacks it.
    fn lacks_headroom(&self) -> bool {
        let needs_headroom = || {
            let declared = |agency: &String| Some(self.declared.get(agency)?.records);
            let declared: Option<Vec<u64>> = self.spec.agencies.iter().map(declared).collect();
            declared
                .is_some_and(|all| Version::needs_headroom(&self.spec, &all, self.continues_job))
        };
        let is_old = |declaration: &AgencyDeclaration| {
            !Version::shared_with(declaration.max_version).has_headroom()
        };
        self.declared.values().any(is_old) && *self.needs_headroom.get_or_init(needs_headroom)
    }

    /// Describes how the outdated agencies' software falls short for this job, for the message that explains why the
    /// job waits.
    pub fn outdated_consequence(&self) -> &'static str {
        if self.lacks_headroom() {
            return Version::LACKS_HEADROOM;
        }
        // Report missing support for continuing a model only if that needs a newer manifest version than the job's own
        // settings do.
        if self.continues_job && !Version::minimum_for(&self.spec).supports_continuation() {
            Version::LACKS_CONTINUATION
        } else {
            Version::outdated_message(&self.spec)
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

    /// Builds the manifest once no agency is missing, in the newest version that all support and that applies to the
    /// job. `key_of` returns an agency's signing key in hex.
    pub fn manifest(
        &self,
        key_of: impl Fn(&str) -> Option<String>,
        aggregator_key: String,
        nonce: String,
    ) -> Option<Manifest> {
        let roster = self
            .spec
            .agencies
            .iter()
            .map(|agency| {
                Some(RosterEntry {
                    agency: agency.clone(),
                    signing_key: key_of(agency)?,
                    declared_records: self.declared.get(agency)?.records,
                })
            })
            .collect::<Option<Vec<_>>>()?;
        let declared: Vec<u64> = roster.iter().map(|entry| entry.declared_records).collect();
        let common_version =
            self.declared.values().map(|p| p.max_version).fold(MANIFEST_VERSION, u32::min);
        let version = Version::known_for(&self.spec, &declared, self.continues_job, common_version);
        let version =
            Version::new(self.min_version).map_or(version, |minimum| version.max(minimum));
        let version = Version::new(common_version)
            .map_or(version, |common_version| version.min(common_version));
        let secure_aggregation = self.spec.secure_aggregation.for_version(version);
        Some(Manifest {
            version: version.number(),
            spec: JobSpec { secure_aggregation, ..self.spec.clone() },
            roster,
            aggregator_key,
            nonce,
            start: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_job::spec::GroupSpec;

    const JOB: &str = include_str!("../../../simulations/scenarios/demo/flights.toml");

    /// Connects all agencies. The first supports manifest versions up to `max_version`, and the others support all
    /// versions.
    fn gathered(gathering: Gathering, max_version: u32) -> Gathering {
        gathered_with_records(100, gathering, max_version)
    }

    /// Connects all agencies, each declaring `records` records.
    fn gathered_with_records(
        records: u64,
        mut gathering: Gathering,
        max_version: u32,
    ) -> Gathering {
        for (i, agency) in gathering.spec().agencies.clone().iter().enumerate() {
            gathering.mark_present(agency, records, if i == 0 { max_version } else { 99 });
        }
        gathering
    }

    fn version(gathering: &Gathering) -> u32 {
        let key = |_: &str| Some("00".to_owned());
        gathering.manifest(key, "01".into(), "02".into()).unwrap().version
    }

    #[test]
    fn only_a_continuing_job_requires_manifest_version_4() {
        let spec = JobSpec::from_toml(JOB).unwrap();
        let new_job = |max_version| gathered(Gathering::new(spec.clone()), max_version);
        assert_eq!(
            [0, 1, 2, 3, 4, 9].map(|max_version| version(&new_job(max_version))),
            [1, 1, 2, 3, 3, 3]
        );
        // The job specifies a target epsilon, and reaching it needs less noise if all agencies support manifest
        // version 11.
        assert_eq!([10, 11].map(|max_version| version(&new_job(max_version))), [3, 11]);
        assert!(new_job(3).outdated().is_empty());
        let continuing_job =
            |max_version| gathered(Gathering::new(spec.clone()).with_predecessor(), max_version);
        assert_eq!(version(&continuing_job(4)), 4);
        assert_eq!(continuing_job(3).outdated(), [spec.agencies[0].as_str()]);
        assert!(continuing_job(3).outdated_consequence().contains("another job's model"));
        assert!(continuing_job(4).outdated().is_empty());
    }

    /// Version 7 is the minimum for a job that compares groups. Version 8, whose attribution accounts for clipping, is
    /// chosen if all agencies support it.
    #[test]
    fn fairness_job_requires_manifest_version_7() {
        let mut spec = JobSpec::from_toml(JOB).unwrap();
        spec.data.groups = vec![GroupSpec {
            column: "origin".into(),
            values: ["EWR", "JFK"].map(str::to_owned).to_vec(),
            edges: Vec::new(),
        }];
        let fairness_job = |max_version| gathered(Gathering::new(spec.clone()), max_version);
        assert_eq!([7, 8, 9].map(|max_version| version(&fairness_job(max_version))), [7, 8, 8]);
        assert_eq!([6, 7].map(|max_version| fairness_job(max_version).outdated().len()), [1, 0]);
    }

    /// A job of a hundred agencies.
    fn with_hundred_agencies(text: &str) -> JobSpec {
        let mut spec = JobSpec::from_toml(text).unwrap();
        spec.agencies = (0..100).map(|i| format!("a{i}")).collect();
        spec
    }

    /// Lane headroom needs manifest version 9. This job has no statistics round, so it runs even if an agency's
    /// software lacks lane headroom, but its evaluation metrics may be wrong; reports flag the results that may be
    /// affected.
    #[test]
    fn headroom_version_is_chosen_only_for_large_record_counts() {
        let text = JOB.replace("kind = \"numeric\"", "kind = \"numeric\"\nscaling = \"unit\"");
        let spec = with_hundred_agencies(&format!("{text}\n[evaluation]\n"));
        let gathering_with = |records, max_version| {
            gathered_with_records(records, Gathering::new(spec.clone()), max_version)
        };
        assert_eq!([1000, 5_000_000].map(|records| version(&gathering_with(records, 9))), [3, 9]);
        assert_eq!(
            [2, 3, 8].map(|max_version| version(&gathering_with(5_000_000, max_version))),
            [2, 3, 3]
        );
        assert!(gathering_with(5_000_000, 3).outdated().is_empty());
    }

    /// Without lane headroom, the statistics round's counts would be clamped. Standardising with them would make the
    /// feature columns useless, while the privacy cost would still be charged.
    #[test]
    fn job_waits_for_an_agency_that_lacks_required_lane_headroom() {
        let spec = with_hundred_agencies(JOB);
        let gathering_with = |records, max_version| {
            gathered_with_records(records, Gathering::new(spec.clone()), max_version)
        };
        let waiting = gathering_with(5_000_000, 8);
        assert_eq!(waiting.outdated(), ["a0"]);
        assert!(waiting.outdated_consequence().contains("cannot represent the counts"));
        assert!(
            gathering_with(5_000_000, 9).outdated().is_empty()
                && gathering_with(1000, 3).outdated().is_empty()
        );
        // The agencies reconnect and declare smaller tables.
        assert!(gathered_with_records(1000, waiting, 8).outdated().is_empty());
    }

    #[test]
    fn a_policy_raises_the_version_as_far_as_all_agencies_support_it() {
        let spec =
            JobSpec::from_toml(include_str!("../../../simulations/scenarios/demo/flights.toml"))
                .unwrap();
        let version = |required, supported| {
            let mut gathering = Gathering::new(spec.clone());
            spec.agencies.iter().for_each(|agency| gathering.mark_present(agency, 1000, supported));
            gathering.set_min_version(required);
            gathering
                .manifest(|name| Some(name.to_owned()), String::new(), String::new())
                .unwrap()
                .version
        };
        assert!(version(1, 15) < 15);
        assert_eq!([version(15, 15), version(15, 14)], [15, 14]);
    }
}
