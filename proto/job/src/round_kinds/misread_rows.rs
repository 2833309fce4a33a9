//! Decides when so many rows are misread that a model, or its evaluation, would be wrong. A simulation then stops before it trains,
//! and a real job is held after the round that counts its rows.

use tributary_analysis_rounds::account::{Change, ListedIn, MissingValues, Omission, RowAccount};

use super::RowChecks;
use crate::model::state::ModelState;
use crate::operation::Operation;
use crate::plan::Plan;
use crate::spec::{BoundsFrom, FeatureSpec, JobSpec};

/// A model is in doubt if this share of the rows is left out as unusable, for one reason.
const MAX_UNUSABLE_SHARE: f64 = 0.05;

/// A longer list of a feature's values may be a selection of the commonest ones.
const MAX_COMPLETE_LIST: usize = 20;

/// From this share of unlisted cells on, even a selection of values does not fit its column.
const MAX_UNSELECTED_SHARE: f64 = 0.9;

impl RowChecks<'_> {
    /// Returns the share of a category's cells that may be unlisted on purpose, or `None` if its list should have all values.
    /// A draft leaves out rare values, a long list may be a selection, and a single value is a flag.
    #[must_use]
    pub fn deliberately_unlisted_share(&self, column: &str) -> Option<f64> {
        let count = self.0.features.iter().find_map(|feature| match feature {
            FeatureSpec::Category { column: name, values } if name == column => Some(values.len()),
            _ => None,
        })?;
        if count == 1 {
            Some(f64::INFINITY)
        } else {
            let is_selection = count > MAX_COMPLETE_LIST || self.0.bounds_from == BoundsFrom::Table;
            is_selection.then_some(MAX_UNSELECTED_SHARE)
        }
    }

    /// Returns the reasons, each with its remedy, for which a model of the rows in `account` would be wrong. `labels` is as for
    /// [`Self::target_cell_warnings`].
    #[must_use]
    pub fn doubts(&self, account: &RowAccount, labels: Option<&[f64]>) -> Vec<String> {
        let mut misread = account.clone();
        self.mute_target_changes(&mut misread);
        let min_share = |change, column: &Option<String>| match change {
            // A draft cuts off tails and rare values on purpose.
            Change::Clamped | Change::Unlisted if self.0.bounds_from == BoundsFrom::Table => {
                f64::INFINITY
            }
            Change::Clamped | Change::Unlisted | Change::Unparsable => {
                let column = column.as_deref().unwrap_or_default();
                let deliberate =
                    self.deliberately_unlisted_share(column).filter(|_| change == Change::Unlisted);
                deliberate.unwrap_or_else(|| self.warning_share(change, column))
            }
            _ => f64::INFINITY,
        };
        let mut doubts = self.doubt_omissions(account);
        let role = |name: &str| self.column_role(name);
        doubts.extend(misread.change_warnings(
            |entry| min_share(entry.reason, &entry.column),
            role,
            ListedIn::Job,
        ));
        doubts.extend(labels.iter().flat_map(|labels| self.lost_label_warnings(account, labels)));
        doubts
    }

    /// Returns those of [`Self::doubts`] that are about rows that were left out. Only these make an evaluation wrong, because a
    /// model gets the same changed inputs when it is used.
    #[must_use]
    pub fn doubt_omissions(&self, account: &RowAccount) -> Vec<String> {
        let mut misread = account.clone();
        for entry in &mut misread.left_out {
            let is_unusable = match entry.reason {
                Omission::Unlisted => self.0.bounds_from == BoundsFrom::Public,
                Omission::Unreadable
                | Omission::UnusableFile
                | Omission::Invalid
                | Omission::NoPerson => true,
                _ => false,
            };
            if !is_unusable || entry.rows.count < MAX_UNUSABLE_SHARE * account.read.count {
                entry.rows.count = 0.0;
            }
        }
        misread.omission_warnings(MissingValues::Total, ListedIn::Job)
    }
}

impl Plan {
    /// Describes the doubts about a training job in a clause, if the last round of `state` is the one that has counted its rows.
    #[must_use]
    pub fn describe_misread_rows(&self, spec: &JobSpec, state: &ModelState) -> Option<String> {
        let has_just_counted =
            self.operation(state.completed.checked_sub(1)?)?.operation == Operation::Statistics;
        let account =
            self.row_account(spec, state).filter(|_| has_just_counted && !spec.only_evaluates())?;
        let labels = self.label_counts(state).map(|(labels, _)| labels);
        let mut doubts = RowChecks(&spec.data).doubts(&account, labels.as_deref());
        doubts.extend(self.unlabelled_targets_warning(spec, state));
        let first = doubts.first()?.trim_end_matches('.');
        let others = match doubts.len() - 1 {
            0 => String::new(),
            more => format!(", and {more} more warnings of the job's status say so too"),
        };
        Some(format!(
            "by the noisy count of its rows, which is all that has been charged, the model would be wrong{others}. {first}"
        ))
    }
}
