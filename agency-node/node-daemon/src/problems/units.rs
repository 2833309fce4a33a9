//! Finds the problems of a dataset's keys and periods: records that count several times, and rows that no job gets.

use std::collections::BTreeSet;
use std::path::Path;

use time::OffsetDateTime;
use tributary_data::DataError;
use tributary_data::mapping::identities::{Identifier, Meaning, UnitCounts};
use tributary_data::periods::{Month, PeriodFilter};
use tributary_value::number::format_thousands;

use super::problem::{Effect, Problem};
use crate::budget_ledger::{BudgetLedger, ProtectedUnit};
use crate::datasets::records::{Records, SelectedRecords};
use crate::datasets::{codebooks, periods};
use crate::state::storage::{DatasetRow, FirstMonthList};

/// The result of [`examine`].
pub struct Examined {
    /// Reads the rows that jobs on all open periods get.
    pub records: SelectedRecords,
    /// Their number.
    pub rows: u64,
    /// The counts of its privacy units.
    pub counts: UnitCounts,
    /// The labels and numbers of used and unused rows.
    pub lines: Vec<[String; 2]>,
    /// The problems that the counts show.
    pub problems: Vec<Problem>,
}

/// What a dataset's budget and the federation's codebook say about its units.
#[derive(Debug)]
pub struct Terms {
    unit: Option<ProtectedUnit>,
    /// The restriction to all open periods, if the dataset has periods.
    pub(super) filter: Option<PeriodFilter>,
    /// The key that the received codebook proposes.
    pub(super) codebook_key: Option<String>,
}

/// A dataset with another budget, whose records are stated to be other ones.
pub struct Compared<'a> {
    pub(super) row: &'a DatasetRow,
    pub(super) is_withdrawn: bool,
    /// Whether the statement is about the examined dataset, and not about this one.
    pub(super) is_earlier: bool,
}

/// What the problems of one dataset are judged by.
struct Judge<'a> {
    name: &'a str,
    counts: &'a UnitCounts,
    /// Whether only the codebook names the key, so that no job uses it.
    is_unconfirmed: bool,
    problems: Vec<Problem>,
}

impl Terms {
    /// Looks up the terms of the dataset `name`.
    pub fn new(data_dir: &Path, name: &str, ledger: &BudgetLedger) -> Self {
        Self {
            unit: ledger.status(name).map(|status| status.unit),
            filter: ledger.open_filter(name),
            codebook_key: codebooks::received(data_dir, name).and_then(|codebook| codebook.key),
        }
    }
}

impl<'a> Compared<'a> {
    /// Returns those of the `registered` datasets that must share no identifier with the dataset `name`.
    pub fn list(
        name: &str,
        registered: &'a [DatasetRow],
        withdrawn: &BTreeSet<String>,
        ledger: &BudgetLedger,
    ) -> Vec<Self> {
        let compare = |row: &'a DatasetRow| {
            let is_withdrawn = withdrawn.contains(&row.name);
            let is_earlier = ledger.is_stated_separate(name);
            // A withdrawn dataset has no problems of its own, so the remaining one reports what they share.
            let is_stated = is_earlier || (is_withdrawn && ledger.is_stated_separate(&row.name));
            let has_other_budget = ledger.account_name(&row.name) != ledger.account_name(name);
            (is_stated && has_other_budget).then_some(Self { row, is_withdrawn, is_earlier })
        };
        registered.iter().filter_map(compare).collect()
    }

    /// Returns the dataset, unless its table may no longer be read.
    pub(super) fn readable(&self) -> Option<&DatasetRow> {
        Some(self.row).filter(|_| !self.is_withdrawn)
    }
}

/// Reads a dataset as a job on all its open periods would, but stores nothing.
pub fn examine(
    data_dir: &Path,
    row: &DatasetRow,
    records: &Records,
    terms: &Terms,
) -> Result<Examined, DataError> {
    let (name, filter, unit) = (row.name.as_str(), &terms.filter, terms.unit);
    if unit == Some(ProtectedUnit::Person) {
        records.mapping().check_no_versions()?;
    }
    let proposed = find_proposed_key(terms, row, records);
    let records = records.clone().with_confirmed_key(row.source.key.clone().or(proposed.clone()));
    let identifier = records.mapping().identifier(filter.as_ref());
    let (records, counts) = records.count_units(filter.as_ref())?;
    let mut judge =
        Judge { name, counts: &counts, is_unconfirmed: proposed.is_some(), problems: Vec::new() };
    if let Some(identifier) = &identifier {
        judge.judge_identifiers(identifier);
        // Under the other units, a record's copies belong to the same person or agency.
        if matches!(unit, Some(ProtectedUnit::Record | ProtectedUnit::Window)) {
            judge.judge_watched_key(identifier);
        }
        if let Some(filter) = filter
            && FirstMonthList::new(data_dir, name).has_gap(&filter.budget)?
        {
            judge.add_gap();
        }
    }
    filter.iter().for_each(|filter| judge.judge_dates(filter, identifier.as_ref()));
    let problems = judge.problems;
    Ok(Examined {
        records,
        rows: counts.used,
        lines: periods::label_counts(&counts),
        counts,
        problems,
    })
}

/// Returns the codebook's key if the table has that column, and the agency has stated nothing about it. Its repeats matter too.
fn find_proposed_key(terms: &Terms, row: &DatasetRow, records: &Records) -> Option<String> {
    let is_open = row.source.key.is_none()
        && row.source.person.is_none()
        && records.mapping().key_rule().is_none();
    let key = terms.codebook_key.clone().filter(|_| is_open)?;
    records.mapping().check_person(&key).ok()?;
    records.check_columns(std::slice::from_ref(&key)).ok().map(|()| key)
}

impl Examined {
    /// Returns the problem by which records would get the budgets of several periods, if there is one.
    pub fn second_budget(&self) -> Option<&Problem> {
        self.problems.iter().find(|problem| {
            problem.code == "moved_keys"
                || (problem.code == "repeated_keys" && self.counts.spanning > 0)
        })
    }
}

/// Finds the identifiers that a dataset with `--new-records` shares with the datasets of other budgets. The table of a
/// withdrawn dataset may not be read, but its budget is still spent, so its stored list counts.
pub fn find_known(
    data_dir: &Path,
    (row, records): (&DatasetRow, &Records),
    compared: &[Compared<'_>],
) -> Vec<Problem> {
    let name = &row.name;
    let list = FirstMonthList::new(data_dir, name);
    let compare = |compared: &Compared<'_>| {
        let (known, column) = count_known(data_dir, (row, records), compared)?;
        let (known, other) = (format_thousands(known), &compared.row.name);
        let (new, earlier) = if compared.is_earlier { (name, other) } else { (other, name) };
        let message = format!(
            "{new} has its own budget for new records, but {known} of its values of {column} are known from {earlier}, so these \
             would have two budgets"
        );
        let remedy = format!(
            "run `tributary node dataset share-budget {name} --with {other}`, or remove these rows. If the values are equal by \
             coincidence, run `tributary node dataset key {name} --unrelated-to {other}`"
        );
        Some(Problem::new("known_identifiers", name, Effect::FalseEpsilon, message, remedy))
    };
    compared
        .iter()
        .filter(|other| list.is_unrelated_to(&other.row.name).ok() != Some(true))
        .filter_map(compare)
        .collect()
}

/// Returns the number of a dataset's identifiers that the `compared` one has or had, and their column, if there are any.
fn count_known(
    data_dir: &Path,
    (row, records): (&DatasetRow, &Records),
    compared: &Compared<'_>,
) -> Option<(u64, String)> {
    let other = compared.row;
    let list = FirstMonthList::new(data_dir, &other.name);
    let table = compared.readable().and_then(|other| other.records().ok());
    let of_table = table.as_ref().and_then(|theirs| {
        let rule = theirs.mapping().identifier_rule();
        let person = other.source.person.as_ref().or(row.source.person.as_ref());
        person
            .map(|column| Identifier { column: column.clone(), meaning: Meaning::Person, rule })
            .or_else(|| theirs.mapping().identifier(None))
            .or_else(|| Some(Identifier { rule, ..records.mapping().identifier(None)? }))
    });
    // The list names its own columns, because it outlives the card that named them.
    let mut stored = list.identifiers().unwrap_or_default();
    stored.retain(|stored| of_table.as_ref().is_none_or(|other| other.scope() != stored.scope()));
    of_table.into_iter().chain(stored).find_map(|identifier| {
        // A table without that column shares no identifier.
        let known = records.count_known_units(&identifier, &list, table.as_ref()).ok()?;
        (known > 0).then_some((known, identifier.column))
    })
}

/// Returns the remedy for identifiers of the dataset `name` that differ only in spelling.
pub fn describe_spelling_remedy(name: &str) -> String {
    format!(
        "export the table with one spelling for each identifier. If the spelling tells them apart, run `tributary node dataset key \
         {name} --exact-identifiers`"
    )
}

impl Judge<'_> {
    fn judge_identifiers(&mut self, identifier: &Identifier) {
        let (column, counts) = (&identifier.column, self.counts);
        let who = if identifier.names_units() {
            "no job gets them"
        } else {
            "jobs that use the key leave them out"
        };
        self.add_loss(
            "missing_identifiers",
            counts.unidentified + if self.is_unconfirmed { 0 } else { counts.keyless },
            &format!("rows are malformed, or their {column} is missing or was rounded by a spreadsheet, so {who}"),
            format!(
                "supply {column} in the export, or leave these rows out with `rows` in the mapping"
            ),
        );
        self.judge_versions(column);
    }

    fn judge_versions(&mut self, column: &str) {
        let (name, counts) = (self.name, self.counts);
        if counts.unordered + counts.tied > 0 {
            let message = format!(
                "{} records have versions that the stated order cannot tell apart, so an earlier one may count",
                self.describe_share(counts.unordered.max(counts.tied))
            );
            let remedy = format!(
                "give each version its own number or timestamp, written alike in all rows, and name that column: `tributary node \
                 dataset key {name} --repeats versions --order COLUMN`"
            );
            // Tied rows of one file are often mere copies.
            let effect = Effect::of_loss(counts.unordered, self.total());
            self.problems.push(Problem::new("unordered_versions", name, effect, message, remedy));
        }
        if counts.respelled > 0 {
            let message = format!(
                "{} values of {column} occur in several spellings, such as upper and lower case, and count as one record each. If \
                 they are different records, one replaces the other, and their stated epsilon does not hold",
                self.describe_share(counts.respelled)
            );
            let remedy = describe_spelling_remedy(name);
            self.problems.push(Problem::new(
                "respelled_keys",
                name,
                Effect::FalseEpsilon,
                message,
                remedy,
            ));
        }
        self.add_loss(
            "placeholder_keys",
            counts.placeholders,
            &format!("rows are taken for earlier versions, but their {column} looks like a placeholder, such as 0 or 999"),
            format!("give each of these records its own {column}"),
        );
        self.add_loss(
            "undecided_rows",
            counts.undecided,
            "records are left out because their last version lacks a value that the mapping's `rows` reads",
            "say in `rows` what a missing value means, as in `missing(op) or op != 'D'`".to_owned(),
        );
    }

    fn judge_watched_key(&mut self, Identifier { column, meaning, .. }: &Identifier) {
        let (name, counts) = (self.name, self.counts);
        let command = format!("tributary node dataset key {name} --repeats");
        let confirm = if self.is_unconfirmed { " --confirm" } else { "" };
        if *meaning == Meaning::Unstated && counts.repeated > 0 {
            let budgets = match counts.spanning {
                0 => String::new(),
                keys => format!(", and {} keys are in several periods", format_thousands(keys)),
            };
            let message = format!(
                "{} rows repeat the key {column} of another row{budgets}. A record counts up to {} times, so its stated epsilon \
                 does not hold",
                format_thousands(counts.repeated),
                format_thousands(counts.most_repeats)
            );
            let remedy = format!(
                "run `{command} versions{confirm}` if only the last row with a key should count, or `{command} separate` if such rows \
                 are separate records"
            );
            self.problems.push(Problem::new(
                "repeated_keys",
                name,
                Effect::FalseEpsilon,
                message,
                remedy,
            ));
        }
        if counts.moved > 0 {
            let message = format!(
                "{} values of the key {column} have moved to another period since a job read them, which gives their records a \
                 second budget",
                format_thousands(counts.moved)
            );
            let fix = match meaning {
                Meaning::Unstated => {
                    format!("run `{command} versions`, which keeps each record in its first period")
                }
                _ => format!(
                    "restore the dates in the export or, if only older records were deleted, run `tributary node dataset period \
                     {name} --accept-dates`"
                ),
            };
            let remedy = format!(
                "{fix}. If the keys now name other records, run `tributary node dataset key {name} --renumbered`, and add \
                 `--unrelated-to OTHER` if they are those of another dataset by coincidence"
            );
            self.problems.push(Problem::new(
                "moved_keys",
                name,
                Effect::FalseEpsilon,
                message,
                remedy,
            ));
        }
    }

    fn add_gap(&mut self) {
        let message = "the list of first periods is older than the budget ledger. A person or record that was first read after \
                       the backup can move to another period, and get a second budget";
        let remedy = format!(
            "check that no earliest date has changed or been deleted since the backup, and declare that with `tributary node \
             dataset period {} --accept-dates`",
            self.name
        );
        let problem = Problem::new(
            "outdated_periods",
            self.name,
            Effect::FalseEpsilon,
            message.to_owned(),
            remedy,
        );
        self.problems.push(problem);
    }

    fn judge_dates(&mut self, filter: &PeriodFilter, identifier: Option<&Identifier>) {
        let (name, periods) = (self.name, &self.counts.periods);
        self.add_loss(
            "undated_rows",
            periods.undated,
            &format!("rows have no readable date in {}, so they are in no period and no job gets them", filter.rule),
            "export the original dates as before, such as 2027-03-01, or state their format in the mapping".to_owned(),
        );
        let now = OffsetDateTime::now_utc().saturating_add(time::Duration::DAY);
        let is_awaited = |month: &Month| {
            *month <= (now.year(), u8::from(now.month()))
                && filter.periods.iter().all(|period| period.first_month() < Some(*month))
        };
        let count = |awaited: bool| -> u64 {
            periods
                .unopened
                .iter()
                .filter(|(month, _)| is_awaited(month) == awaited)
                .map(|(_, rows)| rows)
                .sum()
        };
        let open = format!("`tributary node dataset period {name} --open PERIOD`");
        let (what, remedy) = match identifier.filter(|identifier| identifier.names_units()) {
            Some(Identifier { column, .. }) => (
                format!("rows have a {column} whose earliest date is"),
                format!(
                    "correct that date, open its period with {open}, or leave out all rows of that {column}"
                ),
            ),
            None => (
                "rows are dated".to_owned(),
                format!(
                    "correct their dates, open their period with {open}, or leave them out with `rows` in the mapping"
                ),
            ),
        };
        let what = format!(
            "{what} before or between the open periods, or in the future, so no job gets them"
        );
        self.add_loss("rows_outside_periods", count(false), &what, remedy);
        if count(true) > 0 {
            let message = format!(
                "{} rows await a period that is not open yet",
                self.describe_share(count(true))
            );
            let remedy = format!("when jobs should get them, run {open}");
            self.problems.push(Problem::new(
                "unopened_period",
                name,
                Effect::Attention,
                message,
                remedy,
            ));
        }
    }

    fn add_loss(&mut self, code: &str, lost: u64, what: &str, remedy: String) {
        if lost > 0 {
            let message = format!("{} {what}", self.describe_share(lost));
            self.problems.push(Problem::new(
                code,
                self.name,
                Effect::of_loss(lost, self.total()),
                message,
                remedy,
            ));
        }
    }

    fn describe_share(&self, count: u64) -> String {
        format!("{} of {}", format_thousands(count), format_thousands(self.total()))
    }

    /// Returns the rows that the agency means jobs to get.
    fn total(&self) -> u64 {
        let UnitCounts { used, periods, unidentified, undecided, placeholders, .. } = self.counts;
        used + periods.undated
            + periods.unopened.values().sum::<u64>()
            + unidentified
            + undecided
            + placeholders
    }
}
