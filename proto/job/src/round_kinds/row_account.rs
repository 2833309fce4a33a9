//! Reads the row account and the weights of persons' rows from the counts of the statistics round, and decides what a
//! training job says about its rows.

use tributary_analysis_rounds::account::{
    AccountLayout, Change, ColumnRole, Counted, Entry, FALSE_ALARM_RATE, ListedIn, MissingValues,
    RowAccount,
};
use tributary_dp::Unit;

use crate::model::person_sizes::{PersonScale, SIZE_BINS};
use crate::model::state::ModelState;
use crate::operation::Operation;
use crate::plan::attempt::AttemptKind;
use crate::plan::row_counts::RowCountPlan;
use crate::plan::{OperationPlan, Plan};
use crate::spec::{BoundsFrom, DataSpec, JobSpec, printable};

/// Share of the rows in which a column must be out of bounds or unparsable to cause a warning. It is low because even a
/// few such cells may indicate a missing-value code such as -999.
const CLAMPED_SHARE: f64 = 0.01;

/// Replaces `CLAMPED_SHARE` for the label, whose few largest values can hold much of its total.
const CLAMPED_LABEL_SHARE: f64 = 0.001;

/// Replaces both if the bounds were read from the table. It is higher than the share that those bounds clamp
/// on purpose: the distribution's tails and typical missing-value codes.
const DRAFTED_CLAMPED_SHARE: f64 = 0.25;

/// Share of the rows in which a column must have an unlisted value to cause a warning.
const UNLISTED_SHARE: f64 = 0.05;

/// Replaces `UNLISTED_SHARE` if the values were read from the table, which lists the common ones.
const DRAFTED_UNLISTED_SHARE: f64 = 0.9;

/// Replaces both for a list of codes, of which a job may learn only some. A row counts if it has none of those. A job that
/// [accounts for its targets](JobSpec::accounts_for_targets) measures against the target's labels instead.
const UNLISTED_CODES_SHARE: f64 = 0.5;

/// A job warns if the rows that count in calibration and evaluation are less than this share of those expected.
const MIN_WEIGHTED_SHARE: f64 = 0.7;

/// A job warns if clipping may move more than this share of the training weight away from persons with many rows.
const MAX_LOST_SHARE: f64 = 0.25;

/// How the agencies' declared record counts relate to their tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeclaredCounts {
    /// They are the tables' sizes, as in a simulation.
    Exact,
    /// They may be a node's default, which adds a tenth and then rounds up by as much as a half.
    RoundedUp,
}

impl Plan {
    /// Returns the kinds of release that a policy or a study must allow. A round that only counts rows is a part of the
    /// job's training or evaluation, as the row account is a part of a query.
    #[must_use]
    pub fn kinds_to_permit(&self) -> Vec<Operation> {
        let mut kinds = self.kinds();
        kinds.retain(|kind| *kind != Operation::Statistics || !self.only_counts_rows_first());
        kinds
    }

    /// Returns the number of rounds of [`Self::kinds_to_permit`], which a policy limits.
    #[must_use]
    pub fn rounds_to_permit(&self) -> u32 {
        self.rounds - u32::from(self.only_counts_rows_first())
    }

    fn only_counts_rows_first(&self) -> bool {
        self.row_count_plan().is_some_and(|(_, counts)| counts.statistics_len == 0)
    }

    /// Returns the counts in the sum of the statistics round, as [`ModelState::row_counts`] keeps them.
    #[must_use]
    pub fn row_counts_in(&self, statistics_sum: &[i64]) -> Option<Vec<i64>> {
        let (_, counts) = self.row_count_plan()?;
        statistics_sum.get(counts.statistics_len..).map(<[i64]>::to_vec)
    }

    /// Returns the account of all agencies' rows. It is `None` if the job counts no rows or has not counted them yet, and if
    /// later counts contradict it, which [`Self::row_warnings`] then reports.
    #[must_use]
    pub fn row_account(&self, spec: &JobSpec, state: &ModelState) -> Option<RowAccount> {
        self.first_row_account(spec, state).filter(|_| state.latest_collapse().is_none())
    }

    /// Returns the counts of the statistics round in rows, and the standard deviation of their noise.
    pub(super) fn decode_row_counts(&self, state: &ModelState) -> Option<(Vec<f64>, f64)> {
        let (counts, noise) = self.decode_counts(state, self.row_count_plan()?.1.account_weight)?;
        Some((counts.into_iter().map(|rows| round_if_exact(rows, noise)).collect(), noise))
    }

    /// As [`Self::decode_row_counts`], for the counts that were multiplied by `weight`, and without rounding.
    pub(super) fn decode_counts(&self, state: &ModelState, weight: f64) -> Option<(Vec<f64>, f64)> {
        let (operation, _) = self.row_count_plan()?;
        let divisor = weight * operation.sampling_rate();
        // The state does not say who dropped out, so assume the attempt with the most noise.
        let agencies = usize::from(self.thresholds.n);
        let noise = operation.for_attempt(AttemptKind::Tolerant, agencies).noise_in_units(agencies);
        let value = |count: &i64| *count as f64 / operation.scale() / divisor;
        Some((state.row_counts.as_ref()?.iter().map(value).collect(), noise / divisor))
    }

    fn first_row_account(&self, spec: &JobSpec, state: &ModelState) -> Option<RowAccount> {
        let (operation, counts) = self.row_count_plan()?;
        let (values, noise) = self.decode_row_counts(state)?;
        let layout = AccountLayout {
            unit: if operation.unit == Unit::Person { Counted::Persons } else { Counted::Rows },
            items: counts.outcomes.iter().map(|outcome| spec.data.to_item(*outcome)).collect(),
        };
        let level = operation.version.withholds_results().then_some(FALSE_ALARM_RATE);
        Some(layout.decode_at_level(&values, noise, level))
    }

    /// Returns the warnings about rows that the agencies have left out, changed or weighted down.
    #[must_use]
    pub fn row_warnings(
        &self,
        spec: &JobSpec,
        state: &ModelState,
        declared: DeclaredCounts,
    ) -> Vec<String> {
        let min_share = |entry: &Entry<Change>| {
            RowChecks(&spec.data)
                .warning_share(entry.reason, entry.column.as_deref().unwrap_or_default())
        };
        let missing = if self.main().version.totals_missing_values() {
            MissingValues::Total
        } else {
            MissingValues::ByColumn
        };
        let listed = if self.main().version.says_that_jobs_list_values() {
            ListedIn::Job
        } else {
            ListedIn::Card
        };
        let mut warnings = Vec::from_iter(Self::collapse_warning(spec, state));
        warnings.extend(Self::lost_labels_warning(spec, state));
        if let Some(mut account) = self.first_row_account(spec, state) {
            warnings.extend(account.omission_warnings(missing, listed));
            let counted_under = self.row_count_plan().map(|(statistics, _)| statistics.version);
            if counted_under.is_some_and(|version| spec.accounts_for_targets(version)) {
                let labels = self.label_counts(state).map(|(labels, _)| labels);
                warnings.extend(
                    RowChecks(&spec.data).target_cell_warnings(&account, labels.as_deref()),
                );
                RowChecks(&spec.data).mute_target_changes(&mut account);
            }
            let role = |name: &str| RowChecks(&spec.data).column_role(name);
            warnings.extend(account.change_warnings(min_share, role, listed));
        }
        warnings.extend(self.cut_answers_warning(spec, state));
        warnings.extend(spec.data.unoffered_warning());
        warnings.extend(self.unlabelled_targets_warning(spec, state));
        warnings.extend(self.person_weight_warning(spec, state, declared));
        warnings
    }

    /// Returns a warning if the rows of persons who have many count much less than other rows. A forest's state must
    /// have its parameters.
    #[must_use]
    pub fn person_weight_warning(
        &self,
        spec: &JobSpec,
        state: &ModelState,
        declared: DeclaredCounts,
    ) -> Option<String> {
        self.clipped_persons_warning(spec, state)
            .or_else(|| self.hidden_persons_warning(spec, state, declared))
    }

    fn clipped_persons_warning(&self, spec: &JobSpec, state: &ModelState) -> Option<String> {
        let grower = self.forest_grower.as_ref();
        let widening = grower.map_or(1.0, |grower| grower.relative_clip(&state.parameters));
        let large =
            self.person_scale(state)?.large_persons(widening * spec.privacy.clip_norm.max(1.0));
        let remedy = if grower.is_some() {
            "more persons or a larger epsilon"
        } else {
            "the family \"trees\""
        };
        (large.lost_share() > MAX_LOST_SHARE).then(|| {
            format!(
                "The values of {} with about {:.0} or more rows have {:.0} % of the rows, but as little as {:.0} % of the \
                 weight in training, because each person's total is clipped. If their outcomes differ from those of \
                 other persons, the predictions are biased. Use {remedy}, or add a feature that tells such persons \
                 apart, such as their number of earlier rows.",
                printable(spec.data.person_column.as_deref().unwrap_or_default()),
                large.min_rows,
                100.0 * large.row_share,
                100.0 * large.weight_share
            )
        })
    }

    /// Returns a warning if many of the declared rows may belong to persons who are too few for the noisy histogram to
    /// show them.
    fn hidden_persons_warning(
        &self,
        spec: &JobSpec,
        state: &ModelState,
        declared: DeclaredCounts,
    ) -> Option<String> {
        // The declared rows that such a job lacks may belong to other periods.
        if !spec.periods.is_empty() {
            return None;
        }
        let (scale, account) = (self.person_scale(state)?, self.first_row_account(spec, state)?);
        let used_share = (account.records() / account.read.count.max(1.0)).clamp(0.0, 1.0);
        let expected = self.row_count_plan()?.1.declared as f64 * used_share;
        let share = scale.weighted_rows / expected;
        let is_limited =
            spec.data.person_limit().is_some_and(|limit| scale.rows >= f64::from(limit));
        let overstatement = match declared {
            DeclaredCounts::Exact => 1.0,
            DeclaredCounts::RoundedUp => 1.1 * 1.5,
        };
        (share * overstatement < MIN_WEIGHTED_SHARE && !is_limited).then(|| {
            format!(
                "Up to {:.0} % of the declared records may belong to a few values of {} with very many rows, too few to \
                 measure under the noise. No person counts for more than {:.0} rows, so predictions and metrics may not \
                 describe such persons' rows. More persons or a larger epsilon would include them.",
                100.0 * (1.0 - share.max(0.0)),
                printable(spec.data.person_column.as_deref().unwrap_or_default()),
                scale.rows.ceil()
            )
        })
    }

    /// Returns the number of rows for which a count of 1 in an evaluation stands.
    #[must_use]
    pub fn rows_per_count(&self, state: &ModelState) -> f64 {
        self.person_scale(state).map_or(1.0, |scale| scale.rows)
    }

    /// Returns how a person's rows are weighted. It is `None` unless the job has measured the rows per person.
    #[must_use]
    pub fn person_scale(&self, state: &ModelState) -> Option<PersonScale> {
        let (operation, counts) = self.row_count_plan()?;
        let divisor = counts.size_weight? * operation.sampling_rate();
        let histogram =
            state.row_counts.as_ref()?.get(counts.outcomes.len()..)?.iter().take(SIZE_BINS);
        let persons: Vec<f64> =
            histogram.map(|count| *count as f64 / operation.scale() / divisor).collect();
        let noise = operation.noise_in_units(usize::from(self.thresholds.n)) / divisor;
        Some(PersonScale::from_histogram(&persons, noise, counts.declared as f64))
    }

    /// Returns the plan of the statistics round, if the job has one.
    pub(crate) fn statistics(&self) -> Option<&OperationPlan> {
        self.for_operation(Operation::Statistics)
    }

    /// Returns the plans of the statistics round and of its counts.
    pub(crate) fn row_count_plan(&self) -> Option<(&OperationPlan, &RowCountPlan)> {
        let operation = self.statistics()?;
        Some((operation, operation.row_counts.as_ref()?))
    }
}

/// Judges the counts of a row account by what a job's `[data]` section expects.
#[derive(Debug, Clone, Copy)]
pub struct RowChecks<'a>(pub &'a DataSpec);

impl RowChecks<'_> {
    /// Returns how the job reads a column, which decides the remedies in a row account's warnings.
    #[must_use]
    pub fn column_role(&self, column: &str) -> ColumnRole {
        if self.0.features.iter().any(|one| one.words().is_some() && one.name() == column) {
            ColumnRole::Words
        } else if self.0.label.has_targets() && self.0.label.reads(column) {
            ColumnRole::Target
        } else {
            self.0.max_windows_per_text.map_or(ColumnRole::Other, ColumnRole::Windows)
        }
    }

    /// Returns all warnings of the account of a table that was read with this specification.
    #[must_use]
    pub fn account_warnings(&self, account: &RowAccount) -> Vec<String> {
        let mut others = account.clone();
        self.mute_target_changes(&mut others);
        let mut warnings =
            others.warnings_by_role(|column| self.column_role(column), ListedIn::Job);
        warnings.extend(self.target_cell_warnings(account, None));
        warnings
    }

    /// Returns the share of a column's cells from which a change causes a warning.
    ///
    /// A model tolerates what would bias an estimate: it learns from a clamped feature or an unlisted value what it will
    /// also see when it predicts. A draft from a table has already reported the rare values that it does not list.
    #[must_use]
    pub fn warning_share(&self, change: Change, column: &str) -> f64 {
        let targets = self.0.label.targets();
        let target =
            targets.iter().find(|target| self.0.label.has_targets() && target.column == column);
        match (change, self.0.bounds_from) {
            (Change::Clamped, BoundsFrom::Table) => DRAFTED_CLAMPED_SHARE,
            (Change::Clamped, _) if column == self.0.label.column => CLAMPED_LABEL_SHARE,
            (Change::Clamped | Change::Unparsable | Change::Filled, _) => CLAMPED_SHARE,
            (Change::Unlisted, _) if target.is_some_and(|target| target.codes.is_empty()) => {
                UNLISTED_SHARE
            }
            (Change::Unlisted, _) if target.is_some() => UNLISTED_CODES_SHARE,
            (Change::Unlisted, BoundsFrom::Table) => DRAFTED_UNLISTED_SHARE,
            (Change::Unlisted, BoundsFrom::Public) => UNLISTED_SHARE,
            _ => 0.0,
        }
    }
}

/// Removes the error of the fixed-point encoding from a count without noise.
pub(super) fn round_if_exact(count: f64, noise: f64) -> f64 {
    if noise > 0.0 { count } else { count.round() }
}
