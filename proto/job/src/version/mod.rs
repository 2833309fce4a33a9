//! Manifest versions, which fix every computation that the parties of a job must agree on.
//!
//! Agencies upgrade at different times. A job keeps its version until it ends, and evidence is verified under the
//! version that it names. Shared behaviour may therefore change only through a version defined here.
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
//!
//! All other jobs have at most version 3. If an agency's software is older, a job can fall back to an earlier version
//! that supports the job's features: see [`Version::known_for`].

pub(crate) mod legacy;

use tributary_dp::Accountant;

/// The newest supported manifest version.
pub const MANIFEST_VERSION: u32 = 15;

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
    /// [`Self::has_tight_query_sensitivity`].
    pub const WITH_DATES: Self = Self(10);

    /// The first version whose software can read a study that lists its columns. Jobs under such a study need no later
    /// version than other jobs.
    pub const WITH_STUDY_COLUMNS: Self = Self(10);

    /// The version for jobs with a target epsilon; see [`Self::accountant`].
    pub const WITH_LOSS_ACCOUNTANT: Self = Self(11);

    /// The version for jobs that use a feature in `spec/version/twelve.rs`.
    pub const TWELVE: Self = Self(12);

    /// The version of a job with noise, a prompt or a pretrained decoder, and of one that uses a feature listed in `spec/version/thirteen.rs`.
    pub const THIRTEEN: Self = Self(13);

    /// The version for jobs that use a feature in `spec/version/fourteen.rs`.
    pub const FOURTEEN: Self = Self(14);

    /// The version for jobs that use a feature in `spec/version/fifteen.rs`.
    pub const FIFTEEN: Self = Self(15);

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

    /// Returns the number used in manifests.
    #[must_use]
    pub fn number(self) -> u32 {
        self.0
    }

    /// Whether the privacy statement and the card's section on privacy give the total of a model's stages.
    #[must_use]
    pub fn states_model_total(self) -> bool {
        self >= Self::FIFTEEN
    }

    /// Whether every aggregator that can run the job warns in its card that agencies withheld their records.
    #[must_use]
    pub fn warns_of_withheld_records(self) -> bool {
        self >= Self::FIFTEEN
    }

    /// Whether a card's warnings allow for declared record counts that were rounded up.
    #[must_use]
    pub fn allows_for_rounded_counts(self) -> bool {
        self >= Self::FIFTEEN
    }

    /// Whether attempts may be of every [`AttemptKind`](crate::AttemptKind). Up to version 12 all noise was calibrated
    /// for the minimum number of survivors (`u_min`), and all spare attempts were charged in advance.
    #[must_use]
    pub fn adapts_attempts(self) -> bool {
        self >= Self::THIRTEEN
    }

    /// Whether a round of an analysis is repeated with the noisy vectors of its first attempt; see
    /// [`Plan::resends_vectors`](crate::Plan::resends_vectors). Up to version 13, an analysis ends if an attempt fails
    /// after it was charged.
    #[must_use]
    pub fn resends_analysis_vectors(self) -> bool {
        self >= Self::FOURTEEN
    }

    /// Whether the accuracy's interval in a model file allows for correlated records of one person. Up to version 12 it
    /// treats all records as independent, and verification must reproduce the stored value.
    #[must_use]
    pub fn has_clustered_accuracy_interval(self) -> bool {
        self >= Self::THIRTEEN
    }

    /// Whether a query may exceed the limit on records per agency that applies to training. A query's sums are
    /// integers, so the floating-point error that limits training does not apply; they only have to fit into the
    /// vector's elements.
    #[must_use]
    pub fn counts_large_tables(self) -> bool {
        self >= Self::TWELVE
    }

    /// Whether a job may continue another job's model.
    #[must_use]
    pub fn supports_continuation(self) -> bool {
        self >= Self::WITH_CONTINUATION
    }

    /// Whether a job may name a study.
    #[must_use]
    pub fn supports_studies(self) -> bool {
        self >= Self::WITH_STUDY
    }

    /// Whether attribution accounts for gradient clipping, and its intervals for approximation error. Version 7 used
    /// unclipped gradients, which underestimated changes in the fairness gap by a quarter if most gradients were
    /// clipped in training. The intervals of version 7 accounted only for the privacy noise.
    #[must_use]
    pub fn attribution_accounts_for_clipping(self) -> bool {
        self >= Self::NEWEST_WITH_GROUPS
    }

    /// Whether the sums of measurements (all operations except training and queries) are scaled so that all counts fit
    /// for any number of agencies. Up to version 8, large counts were clamped (`round_kinds/headroom.rs`).
    #[must_use]
    pub fn has_headroom(self) -> bool {
        self >= Self::WITH_HEADROOM
    }

    /// Whether a query's sensitivity is bounded jointly over all tables of sums (`Tally`) that the query computes. Up
    /// to version 9, the per-table bounds were added.
    #[must_use]
    pub fn has_tight_query_sensitivity(self) -> bool {
        self >= Self::WITH_DATES
    }

    /// Whether every agency randomly samples the rows that it uses for each person. A job of version 9 or earlier may
    /// include nodes that have not been upgraded, and those nodes take each person's first rows.
    #[must_use]
    pub fn draws_rows_of_persons(self) -> bool {
        self >= Self::WITH_DATES
    }

    /// Returns the privacy accountant. Versions up to 10 use only the Renyi divergence, which needs about 10 % more
    /// noise for the same guarantee.
    #[must_use]
    pub fn accountant(self) -> Accountant {
        if self >= Self::WITH_LOSS_ACCOUNTANT { Accountant::Losses } else { Accountant::Renyi }
    }

    /// Whether held-out and training units are charged separately (parallel composition). Each node then uses one
    /// unchanged version of its table for the whole job, so that no unit moves between the two parts. Up to version 11,
    /// a table could change during a job.
    #[must_use]
    pub fn composes_in_parallel(self) -> bool {
        self >= Self::TWELVE
    }

    /// Whether training sums are independent, bit for bit, of the held-out records, and the sums that evaluate a given
    /// model are independent of the training records. Up to version 10, one part could affect the other through the
    /// order of equal records.
    #[must_use]
    pub fn isolates_holdout(self) -> bool {
        self >= Self::WITH_LOSS_ACCOUNTANT
    }

    /// Whether evaluations count each person once, as the mean of their records, if at least
    /// `MIN_PERSONS_TO_COUNT_ONCE` persons are held out. Up to version 10, a person's records were always summed and
    /// clipped, which gave more weight to a person whose predictions fell into different bins.
    #[must_use]
    pub fn counts_persons_once(self) -> bool {
        self >= Self::WITH_LOSS_ACCOUNTANT
    }

    /// Whether the thresholds tolerate at least one colluder, as a job's epsilon assumes. In version 1,
    /// `corrupt_fraction = 0` gave thresholds that tolerated no colluder.
    #[must_use]
    pub fn expects_a_colluder(self) -> bool {
        self.0 >= 2
    }

    /// Whether a whole text is one privacy unit. In version 1, each of its token windows was a separate unit.
    #[must_use]
    pub fn protects_texts(self) -> bool {
        self.0 >= 2
    }

    /// Whether duplicate records are numbered so that they are held out independently. In version 1, duplicates were
    /// held out together.
    #[must_use]
    pub fn numbers_equal_records(self) -> bool {
        self.0 >= 2
    }

    /// Whether an evaluation bins a binary model's records by log-odds. Version 1 bins by probability, which cannot
    /// resolve rare outcomes.
    #[must_use]
    pub fn counts_by_log_odds(self) -> bool {
        self.0 >= 2
    }

    /// Whether the minimum standard deviation of a standardised column follows from the noise of its sums. In version 1
    /// that minimum was `(max - min) / 200`, for the column's bounds `min` and `max`.
    #[must_use]
    pub fn scales_by_noise(self) -> bool {
        self.0 >= 2
    }

    /// Whether a job without noise waits for all of its agencies and may repeat a round. In version 1 its sums were
    /// unmasked even if agencies had dropped out, so no round could be repeated.
    #[must_use]
    pub fn repeats_exact_rounds(self) -> bool {
        self.0 >= 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_version_numbers_are_rejected() {
        assert_eq!(Version::new(MANIFEST_VERSION), Some(Version::NEWEST));
        assert!(Version::new(1).is_some_and(|first| !first.protects_texts()));
        assert_eq!((Version::new(0), Version::new(MANIFEST_VERSION + 1)), (None, None));
    }
}
