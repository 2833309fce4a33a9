//! The row account of a result: how many rows were read, used, left out and changed, by reason and column.
//!
//! Queries, analyses, models and tuning share it. A [`RowCounter`] gives the exact account of local files. At real
//! agencies the counts travel with a noisy sum, as an [`AccountLayout`] describes. This module reads no data.

mod counter;
mod doubts;
mod finding;
mod layout;
mod placeholders;
#[cfg(test)]
mod tests;
mod wording;

use serde::{Deserialize, Serialize, Serializer};

pub use counter::{OpenRow, RowCounter};
pub use doubts::Uncertainty;
pub use finding::{Finding, RowCheck};
pub use layout::{AccountLayout, Fate, Item, WEIGHT};
pub use placeholders::rows_of_placeholders;
pub use wording::{CAPPED, ColumnRole, ListedIn, MissingValues, unchecked_sampling};

use crate::distributions::normal_p_value;

/// The line that takes the place of an account in a result that has none.
pub const NOT_ACCOUNTED: &str = "Rows were not checked for values that are left out or changed: the tables are too \
    large, or a release before 0.5.0 computed this result.";

/// The probability that noise alone makes an account report something that did not happen. Such an entry withholds a result or
/// holds a job, so a nightly report should meet one only in decades.
pub const FALSE_ALARM_RATE: f64 = 1e-4;

/// That probability in an account that states none. Its entries only cause warnings.
const UNSTATED_FALSE_ALARM_RATE: f64 = 0.002;

/// What became of the rows behind a result. `read` is the sum of `used` and `left_out`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RowAccount {
    /// What the counts count.
    pub unit: Counted,
    /// All rows.
    pub read: Count,
    /// The rows that entered the result, changed or not.
    pub used: Count,
    /// The other rows, each under one reason.
    pub left_out: Vec<Entry<Omission>>,
    /// The changes to used rows. An exact account lists a row under each of its changes; a noisy one divides the row
    /// among them.
    pub changed: Vec<Entry<Change>>,
    /// The limits that an estimator puts on used rows without counting them, each as a clause.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<String>,
    /// The level at which entries are told from noise. Exact accounts and those of earlier training jobs state none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub false_alarm_rate: Option<f64>,
}

/// The unit of an account's counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Counted {
    /// Rows.
    #[default]
    Rows,
    /// Persons, each divided equally among their rows. A noisy count of rows could not hide a person who has many.
    Persons,
}

/// An exact or noisy count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Count {
    /// The count. With noise it is unbiased, and so may be negative.
    pub count: f64,
    /// The standard deviation of the noise; 0 for an exact count.
    pub sd: f64,
}

/// The rows that were left out or changed for one reason.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Entry<Reason> {
    /// An [`Omission`] or a [`Change`].
    pub reason: Reason,
    /// The column that caused it, if one did.
    pub column: Option<String>,
    /// The number of rows.
    #[serde(flatten)]
    pub rows: Count,
}

/// Why a row was left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Omission {
    /// It does not meet the user's condition.
    Filter,
    /// It does not meet the condition, which tests a value that is not listed, and may be another spelling.
    FilterUnlisted,
    /// It does not meet the condition, which tests a number or date that cannot be parsed.
    FilterUnparsable,
    /// It does not meet the condition, which tests a number outside the bounds that may have another unit.
    FilterOutOfBounds,
    /// A rule or a workbook marks it as a total, a note or a header. Only exact accounts have this entry.
    NotARecord,
    /// It is malformed.
    Unreadable,
    /// It is an entry of a folder that cannot be used, such as a damaged picture or a link.
    UnusableFile,
    /// It has no person identifier.
    NoPerson,
    /// A value is missing.
    Missing,
    /// A value is not among those that the card or the job lists.
    Unlisted,
    /// It has no label for any of a model's targets, because all those cells are empty or absent.
    NoLabel,
    /// It has no label for any target, and this target's cell has an unlisted class or an unreadable list of codes.
    UnusableLabel,
    /// A value cannot be used, such as 0 under a logarithm.
    Invalid,
    /// Its follow-up does not begin before it ends.
    EntryAfterExit,
    /// Its follow-up time, which has no time of entry, is negative.
    NegativeTime,
    /// It was not in the random sample of its person's rows.
    PersonLimit,
    /// The table has more rows than the privacy plan covers.
    RowLimit,
    /// The code that read it gave no reason, which is a bug.
    Unexplained,
}

/// How a used row was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// A number outside the column's bounds was replaced by the nearer bound.
    Clamped,
    /// A value that is not listed was treated as "other".
    Unlisted,
    /// A cell that cannot be parsed was treated as missing.
    Unparsable,
    /// A missing value was skipped by the SQL aggregates of its column.
    Skipped,
    /// A text was shortened.
    Cut,
    /// The row's contribution was scaled down to the clip norm.
    Clipped,
    /// Its person or document is so large that each training round uses a new random sample of it.
    Sampled,
    /// It was averaged with different rows of its person.
    Averaged,
    /// Its person identifier is so frequent that it may be a placeholder. Only exact accounts have this entry: see
    /// [`rows_of_placeholders`].
    Placeholder,
    /// A condition or a derived variable used a number outside the bounds, which may be a code for "unknown". The
    /// number was not clamped.
    OutOfBounds,
    /// Its table has outgrown the declared number of rows, so the agency's sums were capped. The count is the largest
    /// amount that was cut from one sum, and its rows are also counted in other entries.
    Capped,
    /// A derived variable has no value, as after a division by zero, and was treated as missing.
    Undefined,
    /// Missing cells of a block, or missing pixels, were replaced by the lower bound.
    Filled,
    /// At least half of a text's letters became the tokenizer's unknown token.
    UnknownTokens,
}

impl Omission {
    /// Returns the reason for a row whose follow-up ends too early, in an analysis with or without a time of entry.
    pub(crate) fn of_early_exit(has_entry: bool) -> Self {
        if has_entry { Self::EntryAfterExit } else { Self::NegativeTime }
    }

    /// Whether the row only lacks labels. It teaches a model nothing, but remains a record of its table, so that it can be
    /// predicted, and is sampled and held out like any other.
    pub fn keeps_record(self) -> bool {
        matches!(self, Self::NoLabel | Self::UnusableLabel)
    }

    /// Whether the row does not meet the user's condition.
    pub fn is_filter(self) -> bool {
        matches!(
            self,
            Self::Filter | Self::FilterUnlisted | Self::FilterUnparsable | Self::FilterOutOfBounds
        )
    }
}

/// An account as results show it in JSON: with its summary, and without the entries that are only noise.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ReportedAccount {
    #[serde(flatten)]
    account: RowAccount,
    summary: String,
}

impl Count {
    /// Returns a count without noise.
    pub fn exact(count: u64) -> Self {
        Self { count: count as f64, sd: 0.0 }
    }

    /// Returns the sum of two counts whose noise is independent.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            count: self.count + other.count,
            sd: (self.sd * self.sd + other.sd * other.sd).sqrt(),
        }
    }
}

impl RowAccount {
    /// Whether the counts have no noise.
    pub fn is_exact(&self) -> bool {
        self.read.sd == 0.0
    }

    /// Returns the number of rows that became records: the used ones, and those that [only lack labels](Omission::keeps_record).
    pub fn records(&self) -> f64 {
        let unlabelled = self.left_out.iter().filter(|entry| entry.reason.keeps_record());
        let detected = unlabelled.filter(|entry| self.is_detected(entry.rows));
        detected.fold(self.used.count, |records, entry| records + entry.rows.count)
    }

    /// Returns the form for a result's JSON.
    pub fn reported(&self) -> ReportedAccount {
        let mut account = self.clone();
        account.left_out.retain(|entry| self.is_detected(entry.rows));
        account.changed.retain(|entry| self.is_detected(entry.rows));
        ReportedAccount { account, summary: self.summary() }
    }

    /// Adds to an exact account the rows that the reader skipped because they are not records.
    #[must_use]
    pub fn with_non_records(mut self, rows: u64) -> Self {
        let entry = Entry { reason: Omission::NotARecord, column: None, rows: Count::exact(rows) };
        self.read = self.read.plus(entry.rows);
        merge_entries(&mut self.left_out, (rows > 0).then_some(entry).as_slice());
        self
    }

    /// Adds the used rows of an exact account whose contributions were clipped.
    pub fn add_clipped(&mut self, rows: u64) {
        let entry = Entry { reason: Change::Clipped, column: None, rows: Count::exact(rows) };
        merge_entries(&mut self.changed, (rows > 0).then_some(entry).as_slice());
    }

    /// Serialises an account with its summary, for `serialize_with`. Unlike [`Self::reported`] it keeps every entry, so
    /// that the account gives the same summary and warnings when it is read again.
    ///
    /// # Errors
    /// Those of the serialiser.
    pub fn serialize_with_summary<S: Serializer>(
        account: &Option<Self>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let with_summary = |account: &Self| ReportedAccount {
            account: account.clone(),
            summary: account.counts_line(),
        };
        account.as_ref().map(with_summary).serialize(serializer)
    }

    /// Adds the account of another table, which has the same unit.
    pub fn merge(&mut self, other: &Self) {
        self.unit = other.unit;
        self.read = self.read.plus(other.read);
        self.used = self.used.plus(other.used);
        merge_entries(&mut self.left_out, &other.left_out);
        merge_entries(&mut self.changed, &other.changed);
    }

    /// Whether one of this account's entries is more than noise. The one-sided test has a Bonferroni correction for the
    /// number of entries.
    pub fn is_detected(&self, rows: Count) -> bool {
        let entries = (self.left_out.len() + self.changed.len()).max(1) as f64;
        rows.count > 0.0
            && (rows.sd == 0.0
                || normal_p_value(rows.count / rows.sd) / 2.0 * entries
                    < self.false_alarm_rate.unwrap_or(UNSTATED_FALSE_ALARM_RATE))
    }
}

fn merge_entries<Reason: Clone + PartialEq>(all: &mut Vec<Entry<Reason>>, more: &[Entry<Reason>]) {
    for entry in more {
        match all
            .iter_mut()
            .find(|known| known.reason == entry.reason && known.column == entry.column)
        {
            Some(known) => known.rows = known.rows.plus(entry.rows),
            None => all.push(entry.clone()),
        }
    }
}
