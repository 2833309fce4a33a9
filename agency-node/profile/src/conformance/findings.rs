//! Words the result of a comparison: a table of shares, and a sentence for each mismatch. Neither contains a cell.
//! The findings of [`super::compare_code_targets`] may name common codes.

use tributary_catalogue::Codebook;
use tributary_data::source::Inventory;
use tributary_value::matching::{exact_number, fold};
use tributary_value::number::format_thousands;

use super::{ColumnCounts, Conformance, PersonCounts, propose_codes, propose_values};

/// From this share of the rows on, unlisted values and unreadable rows are serious.
pub(super) const SERIOUS_SHARE: f64 = 0.05;

/// From this share of the rows on, values beyond the bounds are serious. Bounds often cut off a long tail on purpose,
/// whereas a large share suggests another unit.
const SERIOUS_SHARE_OUT_OF_BOUNDS: f64 = 0.25;

/// From this share of the rows on, very frequent person identifiers are serious. A few real persons may have many rows.
const SERIOUS_SHARE_OF_PLACEHOLDERS: f64 = 0.25;

/// What a finding is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FindingKind {
    /// Entries of a folder that jobs cannot use.
    UnusableFiles,
    /// Malformed rows.
    UnreadableRows,
    /// A table without rows.
    NoRows,
    /// A column that the table lacks.
    AbsentColumn,
    /// Person identifiers that differ only in spelling.
    IdentifierVariants,
    /// A person with more rows than the card allows.
    RowsPerPerson,
    /// The values of cells.
    Values,
    /// Codes that differ only in the place of a dot, which models ignore.
    AmbiguousDots,
    /// Cells of a job's target that are no lists of codes.
    DamagedLists,
    /// Missing cells of a job's target, which may mean that no code applies.
    EmptyLists,
    /// A target that has almost none of a job's codes. Only this finding quotes the table: it names common codes.
    OtherCodes,
}

/// A way in which a table does not fit its codebook.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// What the finding is about.
    pub kind: FindingKind,
    /// The column, unless only another export of the table can resolve the finding.
    pub column: Option<String>,
    /// Whether results are probably wrong until the table, its mapping or its card is corrected.
    pub is_serious: bool,
    /// A sentence that names the column and states the effect on results.
    pub text: String,
}

impl Finding {
    /// Returns the finding about a folder's unusable entries, if it has any. It names no file.
    #[must_use]
    pub fn from_files(files: &Inventory) -> Option<Self> {
        let (_, problem) = files.unusable.values().next()?;
        let (unusable, has_folder) = (files.unusable.len() as u64, files.has_closed_folder());
        let all = files.used + unusable;
        let folder = if has_folder { ", including a whole subfolder" } else { "" };
        Some(Self {
            kind: FindingKind::UnusableFiles,
            column: None,
            is_serious: has_folder || reaches(unusable, all, SERIOUS_SHARE),
            text: format!(
                "jobs cannot use {unusable} of the folder's {all} entries{folder}. The first {problem}"
            ),
        })
    }
}

impl Conformance {
    /// The headings of [`Conformance::shares`].
    pub const HEADINGS: [&'static str; 4] = ["column", "missing", "unlisted", "out of bounds"];

    /// Returns a row of shares for each counted column.
    #[must_use]
    pub fn shares(&self) -> Vec<[String; 4]> {
        let row = |column: &ColumnCounts| {
            let [missing, unlisted, out_of_bounds] =
                [column.missing, column.unlisted, column.out_of_bounds]
                    .map(|cells| format_share(cells, self.rows));
            [column.name.clone(), missing, unlisted, out_of_bounds]
        };
        self.columns.iter().filter(|_| self.rows > 0).map(row).collect()
    }

    /// Returns the mismatches with the codebook that the table was compared with.
    #[must_use]
    pub fn findings(&self, codebook: &Codebook) -> Vec<Finding> {
        let mut findings = Vec::from_iter(Finding::from_files(&self.files));
        if self.unreadable_rows > 0 {
            let all_rows = self.rows + self.unreadable_rows;
            let text = format!(
                "{} of the rows cannot be read, and jobs skip them",
                describe_part(self.unreadable_rows, all_rows)
            );
            let is_serious = reaches(self.unreadable_rows, all_rows, SERIOUS_SHARE);
            findings.push(Finding {
                kind: FindingKind::UnreadableRows,
                column: None,
                is_serious,
                text,
            });
        } else if self.rows == 0 {
            let text = "the table has no rows, so it adds only noise to every result".to_owned();
            findings.push(Finding {
                kind: FindingKind::NoRows,
                column: None,
                is_serious: true,
                text,
            });
        }
        let remark =
            |text| Finding { kind: FindingKind::Values, column: None, is_serious: false, text };
        findings.extend(self.non_records.map(|skipped| {
            let share = format_share(skipped.rows, self.rows + self.unreadable_rows + skipped.rows);
            let text = format!(
                "{skipped} ({share} of the table). Researchers cannot see this: check that none is a record, and that \
                 no other totals remain"
            );
            remark(text)
        }));
        let warnings = self.excluded_values.iter().chain(&self.picture_depth).cloned();
        findings.extend(warnings.map(remark));
        findings.extend(self.absent.iter().map(|name| Finding {
            kind: FindingKind::AbsentColumn,
            column: Some(name.clone()),
            is_serious: true,
            text: format!("{name}: the table has no such column"),
        }));
        if let Some(person) = codebook.person.as_ref().filter(|_| self.persons.placeholder_rows > 0)
        {
            findings.push(Finding {
                kind: FindingKind::Values,
                column: Some(person.clone()),
                is_serious: reaches(self.persons.placeholder_rows, self.rows, SERIOUS_SHARE_OF_PLACEHOLDERS),
                text: format!(
                    "{person}: {} of the rows have an identifier with far more rows than the others. They count as \
                     one person, which researchers cannot see. If it stands for \"unknown\", add it to the column's \
                     `missing` in the card",
                    describe_part(self.persons.placeholder_rows, self.rows)
                ),
            });
        }
        findings.extend(codebook.person.as_ref().and_then(|name| self.persons.find_variants(name)));
        let most_rows = self.persons.most_rows;
        // One such person is serious, because a noisy row account counts persons and would not show the loss.
        findings.extend(codebook.max_records_per_person.filter(|limit| most_rows > *limit).map(|limit| Finding {
            kind: FindingKind::RowsPerPerson,
            column: None,
            is_serious: true,
            text: format!(
                "a person has {most_rows} rows, but max_records_per_person is {limit}. Queries leave out the further rows, \
                 which researchers may not see"
            ),
        }));
        for column in self.columns.iter().filter(|_| self.rows > 0) {
            findings.extend(column.findings(codebook));
            findings.extend(column.find_absent_times(codebook));
            findings.extend(column.find_ambiguous_dots());
        }
        findings
    }
}

impl PersonCounts {
    /// Returns a finding if identifiers in the column `person` differ only in spelling. One is serious, because a unit that
    /// holds two persons, or a person with two units, is protected less than epsilon says.
    #[must_use]
    pub fn find_variants(&self, person: &str) -> Option<Finding> {
        let merged = (self.variants > 0).then(|| {
            format!(
                "{} of the identifiers differ from another only in spelling, such as leading zeros or case, and count as the \
                 same person. If they are different persons, each is protected less than epsilon says",
                describe_part(self.variants, self.identifiers)
            )
        });
        let apart = (self.lookalikes > 0).then(|| {
            format!(
                "{} of the identifiers differ from another only in spelling, such as spaces or decimals, and count as \
                 different persons. If they are one person, that person is protected less than epsilon says",
                describe_part(self.lookalikes, self.identifiers)
            )
        });
        let texts = Vec::from_iter(merged.into_iter().chain(apart));
        (!texts.is_empty()).then(|| Finding {
            kind: FindingKind::IdentifierVariants,
            column: None,
            is_serious: true,
            text: format!("{person}: {}", texts.join(". ")),
        })
    }
}

/// Arrays that span less of their bounds may have other units, as 8 bits have within 12, or 0 to 1 within 0 to 255.
const MIN_USED_SPAN: f64 = 0.07;

impl ColumnCounts {
    /// Returns the column's mismatches with its description in the codebook.
    #[must_use]
    pub fn findings(&self, codebook: &Codebook) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut add = |is_serious: bool, problem: String| {
            let text = format!("{}: {problem}", self.name);
            findings.push(Finding {
                kind: FindingKind::Values,
                column: Some(self.name.clone()),
                is_serious,
                text,
            });
        };
        if self.missing == self.rows && self.rows > 0 {
            add(true, "every value is missing".to_owned());
        } else if self.missing > 0 && codebook.person.as_deref().map(fold) == Some(fold(&self.name))
        {
            add(
                reaches(self.missing, self.rows, SERIOUS_SHARE),
                format!(
                    "{} of the rows identify no person, and jobs that protect persons skip them",
                    describe_part(self.missing, self.rows)
                ),
            );
        }
        let card = codebook.column(&self.name).map(|(_, card)| card);
        let Some(card) = card else { return findings };
        if self.unlisted > 0 {
            let problem = match (&card.category, &card.number) {
                (Some(_), _) => "are not listed on the card, so they count as none of its values",
                (None, Some(number)) if !number.values.is_empty() => {
                    "are not among the numbers that the card lists"
                }
                (None, Some(_)) => {
                    "are not read as a number, so they count as missing. The card's `coded` can give a text a \
                     number, and the mapping's `decimal` sets the decimal mark"
                }
                (None, None) if card.codes.is_some() => {
                    "are damaged lists, or have a code that the card or the mapping does not list, so they count as \
                     missing labels"
                }
                (None, None) if card.array.is_some() => {
                    "are not arrays of the card's shape, so jobs leave out their rows"
                }
                (None, None) => {
                    "are not read as a date, so they count as missing. The mapping's `date`, such as \
                     \"DD.MM.YYYY\", sets the format. If they are Excel's serial day numbers, give \
                     them a date format in Excel"
                }
            };
            let has_other_spellings = card
                .category
                .as_ref()
                .is_some_and(|category| !propose_values(self, category).is_empty())
                || card.codes.as_ref().is_some_and(|codes| !propose_codes(self, codes).is_empty());
            let has_unused_level = card
                .category
                .as_ref()
                .is_some_and(|category| (1..category.values.len()).contains(&self.levels.len()));
            let remark = if has_unused_level
                && self.spellings.keys().any(|text| exact_number(text).is_some())
            {
                ". A listed value has no rows, so the table's codes may be shifted, and the other rows misread too"
            } else {
                ""
            };
            add(
                has_other_spellings || reaches(self.unlisted, self.rows, SERIOUS_SHARE),
                format!(
                    "{} of the values {problem}{remark}",
                    describe_part(self.unlisted, self.rows)
                ),
            );
        }
        if self.ambiguous > 0 {
            add(
                reaches(self.ambiguous, self.rows, SERIOUS_SHARE),
                format!(
                    "{} of the values are stored as a number that the card lists in several spellings, such as 1.1 and \
                     1.10, so jobs cannot tell these codes apart. Export the column as text",
                    describe_part(self.ambiguous, self.rows)
                ),
            );
        }
        let are_many_beyond = reaches(self.out_of_bounds, self.rows, SERIOUS_SHARE_OUT_OF_BOUNDS);
        if card.may_hold_texts() {
            if let Some(problem) = self.describe_long_texts(card) {
                add(are_many_beyond && card.characters.is_some(), problem);
            }
        } else if self.out_of_bounds > 0 {
            add(
                are_many_beyond,
                format!(
                    "{} of the values are beyond the bounds ({}), and sums and models use the nearest bound instead",
                    describe_part(self.out_of_bounds, self.rows),
                    card.describe_range()
                ),
            );
        }
        if let Some((array, (low, high))) = card.array.as_ref().zip(self.range)
            && (are_many_beyond || high - low < MIN_USED_SPAN * (array.max - array.min))
        {
            let problem = format!(
                "the elements range from {} to {}, but the card describes {array}. If their units differ, convert \
                 them with the mapping's `scale` and `offset`",
                low as f32, high as f32
            );
            add(false, problem);
        }
        if self.has_times && card.date.as_ref().is_some_and(|date| !date.time) {
            let problem = "the time of day is ignored, so durations are whole days. To keep it, set `time = true` \
                           in the card's `date`";
            add(false, problem.to_owned());
        }
        findings
    }

    /// Returns a finding if the card promises a time of day that no date has.
    fn find_absent_times(&self, codebook: &Codebook) -> Option<Finding> {
        let (_, card) = codebook.column(&self.name)?;
        let is_absent = card.date.as_ref()?.time && self.range.is_some() && !self.has_times;
        is_absent.then(|| Finding {
            kind: FindingKind::Values,
            column: Some(self.name.clone()),
            is_serious: false,
            text: format!(
                "{}: no value has a time of day, so all count as midnight in durations, which researchers cannot \
                 see. Export the times, or remove `time = true` from the card",
                self.name
            ),
        })
    }
}

/// Formats a share as a percentage, which is 0 only for none and 100 only for all.
#[must_use]
pub fn format_share(part: u64, whole: u64) -> String {
    let percent = 100.0 * part as f64 / whole.max(1) as f64;
    if part == 0 || part == whole {
        format!("{percent:.0} %")
    } else if percent < 0.1 {
        "<0.1 %".to_owned()
    } else {
        format!("{:.1} %", percent.min(99.9))
    }
}

pub(super) fn describe_part(part: u64, whole: u64) -> String {
    format!("{} ({})", format_thousands(part), format_share(part, whole))
}

pub(super) fn reaches(part: u64, whole: u64, share: f64) -> bool {
    part as f64 >= share * whole as f64
}
