//! What each manifest version computes, as one named predicate for each behaviour that has changed.

use tributary_dp::Accountant;

use crate::query::Rules;
use crate::version::Version;

impl From<Version> for Rules {
    fn from(version: Version) -> Self {
        if version.number() >= 10 { Self::FromVersion10 } else { Self::UpToVersion9 }
    }
}

impl Version {
    /// Whether local training without noise always has the exact encoding. Before, it needed `training.exact_mean`.
    #[must_use]
    pub fn encodes_updates_exactly(self) -> bool {
        self.number() >= 19
    }

    /// Whether compact encoding rounds after the noise, and is the default of long vectors. Before, `privacy.compact` selected
    /// an encoding that rounded before the noise.
    #[must_use]
    pub fn rounds_after_noise(self) -> bool {
        self.number() >= 19
    }

    /// Whether a model card lists the rounds that agencies have missed.
    #[must_use]
    pub fn states_missed_rounds(self) -> bool {
        self.number() >= 19
    }

    /// Whether a training job is held for misread rows, so that its row account needs stronger evidence for an entry.
    #[must_use]
    pub fn withholds_results(self) -> bool {
        self.number() >= 19
    }

    /// Whether the training rounds of a job with several targets count each target's labels.
    #[must_use]
    pub fn recounts_labels(self) -> bool {
        self.number() >= 19
    }

    /// Whether a continuation reads the statistics round under the version that ran it; see
    /// [`Start::statistics_version`](crate::Start::statistics_version).
    #[must_use]
    pub fn keeps_statistics_version(self) -> bool {
        self.number() >= 19
    }

    /// Whether the default noise of the count that searches for a clip norm allows for spare attempts that are paid in advance.
    #[must_use]
    pub fn sizes_count_noise_by_attempts(self) -> bool {
        self.number() >= 19
    }

    /// Whether a network that predicts log-probabilities is compared with constants that are log-probabilities too.
    #[must_use]
    pub fn normalises_constant_predictions(self) -> bool {
        self.number() >= 18
    }

    /// Whether a job with several targets may [account for each of them](crate::JobSpec::accounts_for_targets).
    #[must_use]
    pub fn accounts_for_targets(self) -> bool {
        self.number() >= 18
    }

    /// Whether the datasets' terms alone decide which other members receive the model, and not the day of their enrolment.
    #[must_use]
    pub fn delivers_by_terms(self) -> bool {
        self.number() >= 17
    }

    /// Whether the model card states the mean share of the job's weight that took part.
    #[must_use]
    pub fn states_weight_share(self) -> bool {
        self.number() >= 17
    }

    /// Whether the model card's remedy for an unlisted value names the job, and not the dataset card, which may list it.
    #[must_use]
    pub fn says_that_jobs_list_values(self) -> bool {
        self.number() >= 17
    }

    /// Whether the row account has an entry for texts that become mostly unknown tokens.
    #[must_use]
    pub fn counts_unknown_tokens(self) -> bool {
        self.number() >= 17
    }

    /// Whether a custom network without noise gets the finest scale if its clip norm is meant to clip nothing.
    #[must_use]
    pub fn refines_unclipped_gradients(self) -> bool {
        self.number() >= 16
    }

    /// Whether a stage lists its periods and the epsilon of the plan that it shares.
    #[must_use]
    pub fn lists_periods_of_stages(self) -> bool {
        self.number() >= 16
    }

    /// Whether a model file always states its reading rules, even if they are the usual ones.
    #[must_use]
    pub fn states_reading_rules(self) -> bool {
        self.number() >= 16
    }

    /// Whether a pinned base has the traits of its chat template, and the names of its layers in the weight files.
    #[must_use]
    pub fn pins_chat_traits(self) -> bool {
        self.number() >= 16
    }

    /// Whether a pinned base has its companion files, pooling and prompts.
    #[must_use]
    pub fn pins_base_details(self) -> bool {
        self.number() >= 15
    }

    /// Whether the row account has an entry for the unusable files of a folder.
    #[must_use]
    pub fn counts_unusable_files(self) -> bool {
        self.number() >= 16
    }

    /// Whether the row account counts the rows in which missing cells became the lower bound.
    #[must_use]
    pub fn counts_filled_cells(self) -> bool {
        self.number() >= 16
    }

    /// Whether a job with too many empty rounds is held instead of ended.
    #[must_use]
    pub fn resumes_after_empty_rounds(self) -> bool {
        self.number() >= 16
    }

    /// Whether a language model's card gives the largest agency's share of the declared records.
    #[must_use]
    pub fn states_largest_share(self) -> bool {
        self.number() >= 16
    }

    /// Whether `data.max_windows_per_text` also limits evaluations, which otherwise score up to 256 windows of a text.
    #[must_use]
    pub fn limits_evaluated_windows(self) -> bool {
        self.number() >= 16
    }

    /// Whether the memory that a policy limits includes several windows of each declared text.
    #[must_use]
    pub fn counts_memory_of_windows(self) -> bool {
        self.number() >= 16
    }

    /// Whether a source statement may name the study that took a job over, in place of the manifest's.
    #[must_use]
    pub fn allows_successor_studies(self) -> bool {
        self.number() >= 16
    }

    /// Whether a job's privacy cost holds even if its tables change between rounds. In earlier versions, an edited record
    /// could move between the training set and the held-out set, although it was charged for only one of them.
    #[must_use]
    pub fn allows_changing_tables(self) -> bool {
        self.number() >= 16
    }

    /// Whether the job's source statements and cards may have extensions.
    #[must_use]
    pub fn has_extensions(self) -> bool {
        self.number() >= 16
    }

    /// Whether a simulation's randomness is the same wherever its base model is stored.
    #[must_use]
    pub fn simulates_alike_in_any_folder(self) -> bool {
        self.number() >= 15
    }

    /// Whether evaluations compare a custom network without a label with constants. Earlier ones sum only its loss.
    #[must_use]
    pub fn compares_networks_with_constants(self) -> bool {
        self.number() >= 15
    }

    /// Whether a card tests the model's gain over a constant prediction.
    #[must_use]
    pub fn tests_gain_over_constant(self) -> bool {
        self.number() >= 15
    }

    /// Whether a manifest lists the stages of the model that its job continues.
    #[must_use]
    pub fn lists_stages(self) -> bool {
        self.number() >= 14
    }

    /// Whether an evaluation without noise also sums the held-out persons' numbers of rows.
    #[must_use]
    pub fn measures_person_rows(self) -> bool {
        self.number() >= 14
    }

    /// Whether the AUC of a noisy evaluation is smoothed.
    #[must_use]
    pub fn smooths_auc(self) -> bool {
        self.number() >= 14
    }

    /// Whether a private model of a numeric target is checked for predicting means.
    #[must_use]
    pub fn checks_means(self) -> bool {
        self.number() >= 14
    }

    /// Whether a card states the share of records that were held out.
    #[must_use]
    pub fn states_holdout(self) -> bool {
        self.number() >= 14
    }

    /// Whether the metadata of a simulation's model marks it as simulated.
    #[must_use]
    pub fn marks_simulated_models(self) -> bool {
        self.number() >= 13
    }

    /// Whether a card names the model's base.
    #[must_use]
    pub fn names_base(self) -> bool {
        self.number() >= 13
    }

    /// Whether every card includes calibration metrics.
    #[must_use]
    pub fn requires_calibration_metrics(self) -> bool {
        self.number() >= 13
    }

    /// Whether cards, privacy statements and fairness explanations have the standard wording, not that of `wording.rs`.
    #[must_use]
    pub fn has_standard_wording(self) -> bool {
        self.number() >= 13
    }

    /// Whether truncation may drop a whole prompt to keep a long answer.
    #[must_use]
    pub fn prefers_answers(self) -> bool {
        self.number() < 13
    }

    /// Whether the privacy statement and the card's section on privacy give the total of a model's stages.
    #[must_use]
    pub fn states_model_total(self) -> bool {
        self.number() >= 15
    }

    /// Whether the card states the base's size, the context, the privacy unit and the effect of unlisted labels, and the
    /// signed release has a README.
    #[must_use]
    pub fn states_model_details(self) -> bool {
        self.number() >= 16
    }

    /// Whether the card must warn that agencies withheld their records.
    #[must_use]
    pub fn warns_of_withheld_records(self) -> bool {
        self.number() >= 15
    }

    /// Whether a card has one warning for the missing values of all columns.
    #[must_use]
    pub fn totals_missing_values(self) -> bool {
        self.number() >= 15
    }

    /// Whether a card's warnings allow for declared record counts that were rounded up.
    #[must_use]
    pub fn allows_for_rounded_counts(self) -> bool {
        self.number() >= 15
    }

    /// Whether attempts may be of every `AttemptKind`. Up to version 12 all noise was calibrated
    /// for the minimum number of survivors (`u_min`), and all spare attempts were charged in advance.
    #[must_use]
    pub fn adapts_attempts(self) -> bool {
        self.number() >= 13
    }

    /// Whether a round of an analysis is repeated with the noisy vectors of its first attempt; see
    /// `Plan::resends_vectors`. Up to version 13, an analysis ends if an attempt fails
    /// after it was charged.
    #[must_use]
    pub fn resends_analysis_vectors(self) -> bool {
        self.number() >= 14
    }

    /// Whether the accuracy's interval in a model file allows for correlated records of one person. Up to version 12 it
    /// treats all records as independent, and verification must reproduce the stored value.
    #[must_use]
    pub fn has_clustered_accuracy_interval(self) -> bool {
        self.number() >= 13
    }

    /// Whether a query may exceed the limit on records per agency that applies to training. A query's sums are
    /// integers, so the floating-point error that limits training does not apply; they only have to fit into the
    /// vector's elements.
    #[must_use]
    pub fn counts_large_tables(self) -> bool {
        self.number() >= 12
    }

    /// Whether a job may continue another job's model.
    #[must_use]
    pub(super) fn supports_continuation(self) -> bool {
        self.number() >= 4
    }

    /// Whether a job may name a study.
    #[must_use]
    pub fn supports_studies(self) -> bool {
        self.number() >= 6
    }

    /// Whether attribution accounts for gradient clipping, and its intervals for approximation error. Version 7 used
    /// unclipped gradients, which underestimated changes in the fairness gap by a quarter if most gradients were
    /// clipped in training. The intervals of version 7 accounted only for the privacy noise.
    #[must_use]
    pub fn attribution_accounts_for_clipping(self) -> bool {
        self.number() >= 8
    }

    /// Whether the sums of measurements (all operations except training and queries) are scaled so that all counts fit
    /// for any number of agencies. Up to version 8, large counts were clamped (`round_kinds/headroom.rs`).
    #[must_use]
    pub fn has_headroom(self) -> bool {
        self.number() >= 9
    }

    /// Returns the privacy accountant. Versions up to 10 use only the Renyi divergence, which needs about 10 % more
    /// noise for the same guarantee.
    #[must_use]
    pub fn accountant(self) -> Accountant {
        if self.number() >= 11 { Accountant::Losses } else { Accountant::Renyi }
    }

    /// Whether held-out and training units can be charged separately (parallel composition). Up to version 11, each unit
    /// was charged for both parts.
    #[must_use]
    pub fn composes_in_parallel(self) -> bool {
        self.number() >= 12
    }

    /// Whether evaluations count each person once, as the mean of their records, if at least
    /// `MIN_PERSONS_TO_COUNT_ONCE` persons are held out. Up to version 10, a person's records were always summed and
    /// clipped, which gave more weight to a person whose predictions fell into different bins.
    #[must_use]
    pub fn counts_persons_once(self) -> bool {
        self.number() >= 11
    }

    /// Whether the thresholds tolerate at least one colluder, as a job's epsilon assumes. In version 1,
    /// `corrupt_fraction = 0` gave thresholds that tolerated no colluder.
    #[must_use]
    pub fn expects_a_colluder(self) -> bool {
        self.number() >= 2
    }

    /// Whether the sums of a query have room for tables that have outgrown their declared size. Up to version 18, they could be
    /// capped just above it.
    #[must_use]
    pub fn leaves_room_to_grow(self) -> bool {
        self.number() >= 19
    }

    /// Whether a model's file has the valid codes that the cards state for its lists of codes.
    #[must_use]
    pub fn states_valid_codes(self) -> bool {
        self.number() >= 19
    }

    /// Whether a whole text is one privacy unit. In version 1, each of its token windows was a separate unit.
    #[must_use]
    pub fn protects_texts(self) -> bool {
        self.number() >= 2
    }

    /// Whether a job that cuts most answers is held, and its result gives their share, which the row account can understate.
    #[must_use]
    pub fn totals_cut_answers(self) -> bool {
        self.number() >= 16
    }

    /// Whether duplicate records are numbered so that they are held out independently. In version 1, duplicates were
    /// held out together.
    #[must_use]
    pub fn numbers_equal_records(self) -> bool {
        self.number() >= 2
    }

    /// Whether an evaluation bins a binary model's records by log-odds. Version 1 bins by probability, which cannot
    /// resolve rare outcomes.
    #[must_use]
    pub fn counts_by_log_odds(self) -> bool {
        self.number() >= 2
    }

    /// Whether the minimum standard deviation of a standardised column follows from the noise of its sums. In version 1
    /// that minimum was `(max - min) / 200`, for the column's bounds `min` and `max`.
    #[must_use]
    pub fn scales_by_noise(self) -> bool {
        self.number() >= 2
    }

    /// Whether a job without noise waits for all of its agencies and may repeat a round. In version 1 its sums were
    /// unmasked even if agencies had dropped out, so no round could be repeated.
    #[must_use]
    pub fn repeats_exact_rounds(self) -> bool {
        self.number() >= 2
    }
}
