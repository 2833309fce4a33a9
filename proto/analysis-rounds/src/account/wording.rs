//! A row account in words: one line for every result, and a warning for each entry that may have changed the result.
//!
//! Stored model cards are verified against these texts, so those of a training job change only with the manifest version.

use tributary_value::number::format_thousands;
use tributary_value::terminal::printable;

use super::{Change, Count, Counted, Entry, Omission, RowAccount};
use crate::distributions::Z_95;

/// Missing values are common, so they cause a warning only if they remove this share of the rows.
const MIN_MISSING_SHARE: f64 = 0.05;

/// The cause of [`Change::Capped`], with its remedy.
pub const CAPPED: &str = "a table has more rows than its agency declared, so its sums were capped. Counts, means and all \
    other figures may be far off. Ask the agencies to run `tributary node doctor` and to declare more rows, then repeat the \
    request with --again.";

/// How warnings treat the missing values of several columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingValues {
    /// One warning, which comes first, covers all columns.
    Total,
    /// Each column is judged alone, as on the model cards of manifest versions before 15.
    ByColumn,
}

/// Where a category's values are listed, which decides the remedy for another value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListedIn {
    /// On the dataset card, as for a query. The model cards of manifest versions before 17 say so too.
    Card,
    /// In a training job, which does not follow when the cards list further values.
    Job,
}

impl ListedIn {
    fn remedy(self) -> &'static str {
        match self {
            Self::Card => "Add the value to the dataset card, or declare it there as missing.",
            Self::Job => {
                "The model knows only the values that its job lists. Train a new model that lists this one, or \
                 declare it as missing in the dataset card."
            }
        }
    }
}

/// How a training job reads a column, as far as that decides a warning's remedy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnRole {
    /// As hashed words.
    Words,
    /// As one of several targets, on the model cards of manifest version 17.
    Target,
    /// In a job with this `data.max_windows_per_text`.
    Windows(u32),
    /// For a finished model, whose settings cannot be changed.
    Predicted,
    /// In any other way.
    Other,
}

/// Returns the warning for a result without an account that samples at most `limit` rows of each person.
pub fn unchecked_sampling(limit: u32) -> Option<String> {
    (limit < u32::MAX).then(|| {
        format!(
            "Each person's rows were sampled at random (at most {limit}), and nothing checked how many were left out. \
             Persons with many rows may count for less than in the table; raise the limit of records per person to \
             use more."
        )
    })
}

impl RowAccount {
    /// Returns the account as one line, such as "Rows: 1,000 read, 990 used; left out: 10 (age missing)."
    pub fn summary(&self) -> String {
        let mut line = self.counts_line();
        if !self.is_exact() && self.detected(&self.left_out).next().is_none() {
            line += " Rows that agencies skip by their own rules are not counted.";
        }
        line
    }

    /// Returns the summary without its caveat. Stored model cards are verified against this text.
    pub fn counts_line(&self) -> String {
        let list = |title: &str, parts: Vec<String>| {
            if parts.is_empty() {
                String::new()
            } else {
                format!("; {title}: {}", parts.join(", "))
            }
        };
        let left_out =
            self.detected(&self.left_out).map(|entry| match (entry.reason, &entry.column) {
                (Omission::Filter, Some(column)) => {
                    format!(
                        "{} (condition on {} not met)",
                        format_count(entry.rows),
                        printable(column)
                    )
                }
                _ => entry.brief(entry.reason.label()),
            });
        let changed = |is_placeholder: bool| {
            let entries = self.detected(&self.changed);
            let entries =
                entries.filter(|entry| (entry.reason == Change::Placeholder) == is_placeholder);
            entries.map(|entry| entry.brief(entry.reason.label())).collect()
        };
        let details = list("left out", left_out.collect())
            + &list("changed", changed(false))
            + &list("noted", changed(true))
            + &list("limited", self.limits.clone());
        let (read, used) = (format_count(self.read), format_count(self.used));
        let totals = match (details.is_empty(), self.is_exact()) {
            (true, true) => format!("{read} read, all used unchanged"),
            (true, false) => format!("{read} read, none found to be left out or changed"),
            (false, _) => format!("{read} read, {used} used{details}"),
        };
        let title = match self.unit {
            Counted::Rows => "Rows",
            Counted::Persons => "Rows, counted in persons",
        };
        let entries = self.left_out.iter().map(|entry| entry.rows);
        let entries = entries.chain(self.changed.iter().map(|entry| entry.rows));
        let margin = Z_95 * entries.map(|rows| rows.sd).reduce(f64::max).unwrap_or(self.read.sd);
        if self.is_exact() {
            format!("{title}: {totals}.")
        } else {
            format!("{title} (noisy, ±{}): {totals}.", format_thousands(margin.ceil() as u64))
        }
    }

    /// Returns a warning, with its remedy, for each entry that may have changed the result.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings_by_role(|_| ColumnRole::Other, ListedIn::Card)
    }

    /// Like [`Self::warnings`], for a training job that gives each column a `role`.
    pub fn warnings_by_role(
        &self,
        role: impl Fn(&str) -> ColumnRole,
        listed: ListedIn,
    ) -> Vec<String> {
        let mut warnings = self.omission_warnings(MissingValues::Total, listed);
        warnings.extend(self.change_warnings(|_| 0.0, role, listed));
        warnings
    }

    /// Returns the warnings about rows that were left out.
    pub fn omission_warnings(&self, missing: MissingValues, listed: ListedIn) -> Vec<String> {
        let total = self.total_missing().filter(|_| missing == MissingValues::Total);
        let others = self.detected(&self.left_out).filter(|entry| match entry.reason {
            Omission::Missing => {
                missing == MissingValues::ByColumn && self.are_many_missing(entry.rows)
            }
            Omission::NoLabel => self.are_many_missing(entry.rows),
            _ => true,
        });
        let left_out = total.iter().chain(others).filter_map(|entry| {
            let cause = entry.reason.cause(&entry.column_name(), listed)?;
            Some(if entry.reason.is_filter() {
                let subject = self.subject(entry.rows, self.read.count);
                format!("{subject} left out by the condition, {cause}")
            } else {
                format!("{} left out, because {cause}", self.subject(entry.rows, self.selected()))
            })
        });
        left_out.collect()
    }

    /// Returns the warnings about changed rows. It omits a change that affects less than `min_share` of the used rows.
    pub fn change_warnings(
        &self,
        min_share: impl Fn(&Entry<Change>) -> f64,
        role: impl Fn(&str) -> ColumnRole,
        listed: ListedIn,
    ) -> Vec<String> {
        let changed = self.detected(&self.changed).filter_map(|entry| {
            let is_minor = entry.rows.count < min_share(entry) * self.used.count;
            let role = role(entry.column.as_deref().unwrap_or_default());
            let cause = entry.reason.cause(&entry.column_name(), role, listed);
            let cause = cause.filter(|_| !is_minor)?;
            let fate = match entry.reason {
                Change::OutOfBounds | Change::Placeholder | Change::UnknownTokens => {
                    "used, although"
                }
                _ => "changed, because",
            };
            Some(format!("{} {fate} {cause}", self.subject(entry.rows, self.used.count)))
        });
        changed.collect()
    }

    /// Returns one entry for the rows that missing values remove in all columns, if they are many.
    fn total_missing(&self) -> Option<Entry<Omission>> {
        let entries = || self.left_out.iter().filter(|entry| entry.reason == Omission::Missing);
        let rows = Count {
            count: entries().map(|entry| entry.rows.count).sum(),
            sd: entries().map(|entry| entry.rows.sd).fold(0.0, libm::hypot),
        };
        let names = entries().filter(|entry| self.is_detected(entry.rows)).map(Entry::column_name);
        let column = names.reduce(|all, name| format!("{all} or {name}"));
        self.are_many_missing(rows).then_some(Entry { reason: Omission::Missing, column, rows })
    }

    fn are_many_missing(&self, rows: Count) -> bool {
        self.is_detected(rows) && rows.count >= MIN_MISSING_SHARE * self.selected()
    }

    fn detected<'a, Reason>(
        &'a self,
        entries: &'a [Entry<Reason>],
    ) -> impl Iterator<Item = &'a Entry<Reason>> {
        entries.iter().filter(|entry| self.is_detected(entry.rows))
    }

    /// Returns the number of rows that meet the user's condition.
    fn selected(&self) -> f64 {
        let filtered = self.detected(&self.left_out).filter(|entry| entry.reason.is_filter());
        self.read.count - filtered.map(|entry| entry.rows.count).sum::<f64>()
    }

    /// Returns the start of a sentence, such as "12 rows (3.4 %) were", with the percentage of `all`.
    fn subject(&self, rows: Count, all: f64) -> String {
        let percent = match 100.0 * rows.count / all.max(rows.count) {
            percent if percent < 0.1 => "under 0.1 %".to_owned(),
            percent if percent < 10.0 => format!("{percent:.1} %"),
            percent => format!("{percent:.0} %"),
        };
        let count = format_count(rows);
        match (self.unit, rows.sd == 0.0) {
            (Counted::Persons, _) => format!("About {percent} of an average person's rows were"),
            (Counted::Rows, false) => format!("About {count} rows ({percent}) were"),
            (Counted::Rows, true) if count == "1" => format!("1 row ({percent}) was"),
            (Counted::Rows, true) => format!("{count} rows ({percent}) were"),
        }
    }
}

impl<Reason> Entry<Reason> {
    fn column_name(&self) -> String {
        self.column.as_deref().map_or_else(|| "a column".to_owned(), printable)
    }

    fn brief(&self, label: &str) -> String {
        let column = self.column.as_deref().map(|name| printable(name) + " ").unwrap_or_default();
        format!("{} ({column}{label})", format_count(self.rows))
    }
}

impl Omission {
    fn label(self) -> &'static str {
        match self {
            Self::Filter => "condition not met",
            Self::FilterUnlisted => "not listed, condition not met",
            Self::FilterUnparsable => "unparsable, condition not met",
            Self::FilterOutOfBounds => "out of bounds, condition not met",
            Self::NotARecord => "skipped as total, note or header",
            Self::Unreadable => "malformed",
            Self::UnusableFile => "unusable file",
            Self::NoPerson | Self::Missing => "missing",
            Self::Unlisted => "not listed",
            Self::NoLabel => "no label",
            Self::UnusableLabel => "unusable, and no other label",
            Self::Invalid => "invalid",
            Self::EntryAfterExit => "not after entry",
            Self::NegativeTime => "negative",
            Self::PersonLimit => "limit per person",
            Self::RowLimit => "limit per table",
            Self::Unexplained => "unexplained",
        }
    }

    /// Returns the cause and the remedy, or `None` if the user asked for the omission, or the job has its own warning.
    fn cause(self, column: &str, listed: ListedIn) -> Option<String> {
        Some(match self {
            Self::Filter | Self::UnusableLabel => return None,
            Self::NoLabel => "they have no label for any target. An empty cell is a missing label: if it means that no \
                code applies, write \"none\" in it."
                .to_owned(),
            Self::FilterUnlisted => format!(
                "which treats an unlisted value of {column} as \"other\". Such rows may belong in the result. Add the \
                 value to the dataset card, or map it to a listed one."
            ),
            Self::FilterOutOfBounds => format!(
                "which tests a value of {column} outside its bounds. Such rows may belong in the result if the value \
                 has another unit. Correct the cells, widen the bounds, or declare the value as missing in the dataset card."
            ),
            Self::FilterUnparsable => format!(
                "which treats a value of {column} that cannot be parsed or computed as missing. Such rows may belong in the \
                 result. Correct the cells, or declare their text as coded or missing in the dataset card."
            ),
            Self::NotARecord => "a skip rule or the workbook marks such rows as totals, notes or headers. Check that \
                none is a record, and that no other totals remain: not every total can be found."
                .to_owned(),
            Self::Unreadable => "the lines are malformed. Repair the file.".to_owned(),
            Self::UnusableFile => "files in the folder cannot be used. At an agency, `tributary node dataset check` \
                names each with its remedy."
                .to_owned(),
            Self::NoPerson => format!("{column}, which identifies persons, is missing."),
            Self::Missing => {
                format!("{column} is missing. The result describes only rows that have a value.")
            }
            Self::Unlisted => format!(
                "{column} has a value that is not listed. {}", listed.remedy()
            ),
            Self::Invalid => format!(
                "{column} has a value that cannot be used here, such as a cell that cannot be parsed, a value outside \
                 the breaks of cut, or 0 under a logarithm. Check the column's coding and the formula."
            ),
            Self::EntryAfterExit => format!(
                "the exit in {column} is not after the entry, which leaves no time at risk. Check the order and the \
                 units of the two times. To keep events on the day of entry, add half a day to the exit."
            ),
            Self::NegativeTime => format!(
                "the follow-up time {column} is negative. If it is a difference, subtract the entry from the exit, and \
                 check the rows whose exit is before their entry."
            ),
            Self::PersonLimit => {
                "each person's rows were sampled at random. Persons with many rows count for \
                less than in the table; raise the limit of records per person to use more."
                    .to_owned()
            }
            Self::RowLimit => "the table has more rows than the privacy plan covers.".to_owned(),
            Self::Unexplained => "of a bug in Tributary. Please report it.".to_owned(),
        })
    }
}

impl Change {
    fn label(self) -> &'static str {
        match self {
            Self::Clamped => "clamped",
            Self::Unlisted => "not listed",
            Self::Unparsable => "unparsable",
            Self::Skipped => "missing and skipped",
            Self::Cut => "cut",
            Self::Clipped => "clipped",
            Self::Sampled => "sampled",
            Self::Averaged => "averaged",
            Self::Placeholder => "too frequent",
            Self::OutOfBounds => "out of bounds, not clamped",
            Self::Capped => "sums capped",
            Self::Filled => "gaps filled",
            Self::Undefined => "undefined",
            Self::UnknownTokens => "mostly unknown tokens",
        }
    }

    /// Returns the cause and the remedy, or `None` for a normal part of SQL or of differential privacy.
    fn cause(self, column: &str, role: ColumnRole, listed: ListedIn) -> Option<String> {
        Some(match self {
            Self::Clamped => format!(
                "{column} is outside its bounds and was clamped. Widen the bounds, or, if the value is a code for \
                 \"unknown\", declare it as missing in the dataset card."
            ),
            Self::Unlisted if role == ColumnRole::Target => format!(
                "{column} has a value that is not listed and was treated as a missing label or, in a list of codes, \
                 ignored. {}",
                listed.remedy()
            ),
            Self::Unlisted => format!(
                "{column} has a value that is not listed and was treated as \"other\". {}",
                listed.remedy()
            ),
            Self::Unparsable => format!(
                "{column} cannot be parsed and was treated as missing. Correct the cells, or declare their text as \
                 missing in the dataset card."
            ),
            Self::Filled => format!(
                "{column} has missing cells, which were read as its lower bound. Fill them in the table, or read \
                 them as an array with your own network, which can tell them apart."
            ),
            Self::UnknownTokens => format!(
                "{column} became mostly unknown tokens, so the model cannot read it. Train on a base model whose \
                 tokenizer knows its script, such as a multilingual one."
            ),
            Self::Cut if role == ColumnRole::Predicted => format!(
                "{column} is too long and was cut. The model ignores the rest: put what matters first, or train a \
                 model that reads more."
            ),
            Self::Cut if role == ColumnRole::Words => format!(
                "{column} is too long and was cut. Raise its max_words in data.features to keep more."
            ),
            Self::Cut => {
                format!("{column} is too long and was cut. Raise data.text.context to keep more.")
            }
            Self::Sampled => match role {
                ColumnRole::Windows(limit @ ..256) => format!(
                    "{column} has more windows than data.max_windows_per_text = {limit}, so each round trains on a new \
                     random part of it. Raise that setting to read more in each round, which takes longer."
                ),
                _ => format!(
                    "one value of {column} has more than 256 windows or rows. Each round trains on a new random 256 of \
                     them."
                ),
            },
            Self::Averaged => format!(
                "rows with the same {column} differ and were averaged. The result describes a random row of each \
                 person, and not, for example, their whole follow-up. Add a condition that selects one row of each \
                 person."
            ),
            Self::Placeholder => format!(
                "a value of {column} has far more rows than the others, and they count as only one person. If the \
                 value stands for \"unknown\", declare it as missing in the dataset card."
            ),
            Self::Capped => CAPPED.to_owned(),
            Self::OutOfBounds => format!(
                "{column} is outside its bounds. A condition or a derived variable used the original value. If that is a code for \
                 \"unknown\", declare it as missing in the dataset card; otherwise widen the bounds."
            ),
            Self::Undefined => format!(
                "{column} is undefined and was treated as missing. Its expression may divide by zero, have a value \
                 outside the breaks of cut, or read a cell that cannot be parsed."
            ),
            Self::Skipped | Self::Clipped => return None,
        })
    }
}

fn format_count(rows: Count) -> String {
    format_thousands(rows.count.round() as u64)
}
