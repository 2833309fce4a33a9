//! The privacy unit of an account (one privacy budget). The unit determines the jobs that may be charged to the
//! account.

use serde::{Deserialize, Serialize};
use tributary_dp::Unit;
use tributary_job::{JobSpec, Version};

/// The privacy unit: the data by which neighbouring datasets differ.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub enum ProtectedUnit {
    /// One record. In a text dataset, this is the whole text of a row.
    #[default]
    Record,
    /// One token window (training sequence) of a text. Only language model jobs in the format of release 0.1.0
    /// (manifest version 1) protect this unit. A longer text counts as several windows.
    Window,
    /// All records of one person at this agency.
    Person,
    /// Everything that this agency holds.
    Silo,
}

impl ProtectedUnit {
    /// Returns the privacy unit of a job, or `None` if the job has no differential privacy.
    pub fn from_job(job: &JobSpec, version: Version) -> Option<Self> {
        let protects_windows = job.data.is_language_model() && !version.protects_texts();
        job.privacy.mode.is_private().then(|| match job.unit() {
            Unit::Record if protects_windows => Self::Window,
            Unit::Record => Self::Record,
            Unit::Person => Self::Person,
            Unit::Silo => Self::Silo,
        })
    }

    /// Returns whether a job with this unit may be charged to an account with the unit `registered`. The units must be
    /// equal.
    ///
    /// A guarantee for a smaller unit is too weak for a larger one. A guarantee for a larger unit does not cover a
    /// smaller one either. Adding a person changes the sum by at most the clip norm, but adding one record can reverse
    /// the direction of a person's clipped vector, which changes the sum by twice the clip norm. This amounts to
    /// replacing a person, which costs as much as a group of two persons.
    pub fn covers(self, registered: Self) -> bool {
        self == registered
    }
}

impl std::fmt::Display for ProtectedUnit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Record => "record",
            Self::Window => "window",
            Self::Person => "person",
            Self::Silo => "silo",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_job::spec::PrivacyMode;

    #[test]
    fn privacy_unit_covers_only_itself() {
        use ProtectedUnit::{Person, Record, Silo, Window};
        for (job, registered, covered) in [
            (Record, Record, true),
            (Window, Window, true),
            (Window, Record, false),
            (Record, Window, false),
            (Record, Person, false),
            (Record, Silo, false),
            (Person, Record, false),
            (Person, Person, true),
            (Person, Silo, false),
            (Silo, Record, false),
            (Silo, Person, false),
            (Silo, Silo, true),
        ] {
            assert_eq!(job.covers(registered), covered, "{job} for {registered}");
        }
    }

    #[test]
    fn a_mode_without_noise_protects_no_unit() {
        let text = include_str!("../../../../simulations/scenarios/demo/flights.toml");
        let mut job = JobSpec::from_toml(text).unwrap();
        assert_eq!(ProtectedUnit::from_job(&job, Version::NEWEST), Some(ProtectedUnit::Record));
        for (mode, unit) in [
            (PrivacyMode::None, None),
            (PrivacyMode::Person, Some(ProtectedUnit::Person)),
            (PrivacyMode::RecordLocal, Some(ProtectedUnit::Record)),
            (PrivacyMode::Silo, Some(ProtectedUnit::Silo)),
        ] {
            job.privacy.mode = mode;
            assert_eq!(ProtectedUnit::from_job(&job, Version::NEWEST), unit, "{mode:?}");
        }
        job.privacy.mode = PrivacyMode::RecordLocal;
        job.data.person_column = Some("who".into());
        assert_eq!(ProtectedUnit::from_job(&job, Version::NEWEST), Some(ProtectedUnit::Person));
    }
    #[test]
    fn text_job_of_manifest_version_1_protects_windows() {
        let text = include_str!("../../../../simulations/scenarios/public/shakespeare-job.toml");
        let mut job = JobSpec::from_toml(text).unwrap();
        job.data.person_column = None;
        job.privacy.mode = PrivacyMode::Record;
        let version_1 = Version::new(1).unwrap();
        assert_eq!(ProtectedUnit::from_job(&job, version_1), Some(ProtectedUnit::Window));
        assert_eq!(ProtectedUnit::from_job(&job, Version::NEWEST), Some(ProtectedUnit::Record));
    }
}
