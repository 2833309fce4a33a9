//! Manifest versions, which fix every computation that the parties of a job must agree on.
//!
//! Agencies upgrade at different times. A job keeps its version until it ends, and evidence is verified under the
//! version that it names. Shared behaviour may therefore change only through a version defined here, and other code
//! asks for a behaviour by its name in `predicates.rs`, never by comparing versions.
//!
//! - 2: fixes guarantees that version 1 did not meet; see the methods of [`Version`].
//! - 3: one-versus-rest labels. No computation changes.
//! - 4: jobs that continue another job's model.
//! - 5: queries.
//! - 6: jobs that name a study.
//! - 7: jobs that compare groups.
//! - 8: custom networks, and fairness attribution that accounts for clipping.
//! - 9: headroom for the counts of large tables, for any job that needs it.
//! - 10: queries with dates, random sampling of a person's rows, and tight sensitivity.
//! - 11: any job with a target epsilon, whose noise is calibrated by its privacy loss distribution.
//! - 12: the features in `spec/version/twelve.rs`, and any job with evaluation, whose held-out and training records are
//!   charged separately.
//! - 13: all jobs and queries with noise, which pay for dropouts and retries (in noise or privacy budget) only when
//!   those happen; also the features in `spec/version/thirteen.rs`.
//! - 14: the features in `spec/version/fourteen.rs`. Some are defaults if all agencies support the version.
//! - 15: the features in `spec/version/fifteen.rs`, which are defaults in the same way.
//! - 16: the features in `spec/version/sixteen.rs`. The tables of such a job may change while it runs.
//! - 17: the features in `spec/version/seventeen.rs`. Model cards state the share of the weight that took part.
//!   Row accounts count the texts that become mostly unknown tokens.
//! - 18: the features in `spec/version/eighteen.rs`. Row accounts count the rows without any label, and model cards warn of
//!   targets whose agencies were missing.
//!
//! All other jobs have at most version 3. If an agency's software is older, a job can fall back to an earlier version
//! that supports the job's features: see [`Version::known_for`].

pub(crate) mod legacy;
mod predicates;

/// The newest supported manifest version.
pub const MANIFEST_VERSION: u32 = 18;

/// The version number that [`Version::FRESH`] has in manifests.
pub const FRESH_VERSION: u32 = 3;

/// A supported manifest version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(u32);

impl Version {
    /// The newest version.
    pub const NEWEST: Self = Self(MANIFEST_VERSION);

    /// The first version.
    pub(crate) const FIRST: Self = Self(1);

    /// The first version whose thresholds always tolerate a colluder, and which protects whole texts.
    pub(crate) const WITH_COLLUDER: Self = Self(2);

    /// The version of a job that trains from scratch, unless [`Self::known_for`] selects a later one for the job's
    /// features, noise, evaluation or table sizes.
    pub const FRESH: Self = Self(FRESH_VERSION);

    /// The first version that can continue another job's model.
    pub const WITH_CONTINUATION: Self = Self(4);

    /// The first version with queries.
    pub const WITH_QUERIES: Self = Self(5);

    /// The first version with studies.
    pub const WITH_STUDY: Self = Self(6);

    /// The first version with fairness gates and with `[repair]`, the subsampling that reduces a fairness gap.
    pub const WITH_GROUPS: Self = Self(7);

    /// The version for jobs that compare groups for fairness, unless they need a later one; see
    /// [`Self::attribution_accounts_for_clipping`].
    pub const NEWEST_WITH_GROUPS: Self = Self(8);

    /// The first version with custom networks.
    pub const WITH_NETWORK: Self = Self(8);

    /// The first version in which counts are never clamped; see [`Self::has_headroom`].
    pub const WITH_HEADROOM: Self = Self(9);

    /// The first version whose queries can read dates and have tight sensitivity; see
    /// [`Rules`](crate::query::Rules).
    pub const WITH_DATES: Self = Self(10);

    /// The version for jobs with a target epsilon; see [`Self::accountant`].
    pub const WITH_LOSS_ACCOUNTANT: Self = Self(11);

    /// The first version whose queries have a row account.
    pub const WITH_ROW_ACCOUNTS: Self = Self(14);

    /// The first version that gives the total of a model's stages; see [`Self::states_model_total`].
    pub const WITH_MODEL_TOTAL: Self = Self(15);

    /// The newest version of release 0.3.0, the last whose aggregator does not choose defaults.
    pub const OF_RELEASE_0_3: Self = Self(12);

    /// The newest version of release 0.4.0.
    pub const OF_RELEASE_0_4: Self = Self(13);

    /// The newest version of release 0.5.0.
    pub const OF_RELEASE_0_5: Self = Self(14);

    /// The newest version of release 0.6.0.
    pub const OF_RELEASE_0_6: Self = Self(15);

    /// The newest version of release 0.7.0.
    pub const OF_RELEASE_0_7: Self = Self(16);

    /// The version for jobs that use a feature in `spec/version/twelve.rs`.
    pub const TWELVE: Self = Self(12);

    /// The version of a job with noise, a prompt or a pretrained decoder, and of one that uses a feature listed in `spec/version/thirteen.rs`.
    pub const THIRTEEN: Self = Self(13);

    /// The version for jobs that use a feature in `spec/version/fourteen.rs`.
    pub const FOURTEEN: Self = Self(14);

    /// The version for jobs that use a feature in `spec/version/fifteen.rs`.
    pub const FIFTEEN: Self = Self(15);

    /// The version for jobs that use a feature in `spec/version/sixteen.rs`.
    pub const SIXTEEN: Self = Self(16);

    /// The version for jobs that use a feature in `spec/version/seventeen.rs`.
    pub const SEVENTEEN: Self = Self(17);

    /// The version for jobs that use a feature in `spec/version/eighteen.rs`.
    pub const EIGHTEEN: Self = Self(18);

    /// The message shown while a job waits for an agency whose software predates [`Self::WITH_CONTINUATION`].
    pub const LACKS_CONTINUATION: &'static str =
        "the installed version cannot continue from another job's model";

    /// The message shown while a job waits for an upgrade of software that predates [`Self::WITH_HEADROOM`], if a job
    /// [needs](Self::needs_headroom) that version. Such software would clamp the counts, which corrupts the model or
    /// its fairness verdict.
    pub const LACKS_HEADROOM: &'static str = "the installed version cannot represent the counts of tables this large, \
        and clamping them would corrupt the model or its fairness verdict";

    /// `None` for a version that this software does not know.
    #[must_use]
    pub fn new(version: u32) -> Option<Self> {
        (1..=MANIFEST_VERSION).contains(&version).then_some(Self(version))
    }

    /// Returns the newest version that this software shares with a peer that reports `newest`. Software that reports
    /// none sends 0.
    #[must_use]
    pub fn shared_with(newest: u32) -> Self {
        Self(newest.clamp(1, MANIFEST_VERSION))
    }

    /// Returns the number used in manifests.
    #[must_use]
    pub fn number(self) -> u32 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_version_numbers_are_rejected() {
        assert_eq!(Version::new(MANIFEST_VERSION), Some(Version::NEWEST));
        assert_eq!([0, u32::MAX].map(Version::shared_with), [Version::FIRST, Version::NEWEST]);
        assert!(Version::new(1).is_some_and(|first| !first.protects_texts()));
        assert_eq!((Version::new(0), Version::new(MANIFEST_VERSION + 1)), (None, None));
    }
}
