//! Infers the format of a column from the counts of its cell classes.
//!
//! Differential privacy needs this invariant: if two tables differ by one row, their common rows are parsed
//! identically, or one of the tables is refused. Thresholds alone do not guarantee this, because two neighbouring
//! tables can lie on opposite sides of any threshold. So [`infer`] first applies the thresholds ([`propose`]), and then
//! applies them to every neighbour: the column with one cell added, removed or replaced. If a neighbour would be
//! accepted with a format that gives another value to a cell that both columns contain, the column is ambiguous.

use super::classes::{Class, Counts, Order};
use crate::column_format::ColumnFormat;
use crate::reader::restored::DATE_ORDERS;

/// Cells that support a format must outnumber contradicting cells by this factor, and there must be at least one
/// supporting cell per this many ambiguous cells.
const EVIDENCE_RATIO: u64 = 20;

/// Minimum number of unambiguous cells that are needed to determine how other cells are read.
const MIN_EVIDENCE: u64 = 2;

/// The setting that an ambiguous column needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UnresolvedSetting {
    /// The decimal mark of `1.234` or `1,234`.
    Decimal,
    /// Many cells have a decimal point, and many a decimal comma.
    MixedDecimals,
    /// The order of day and month, with the separator's index in `DATE_ORDERS`.
    DateOrder(usize),
    /// Many dates have the day first, and many have the month first.
    MixedDates(usize),
    /// Whether `t` and `f` are booleans.
    BooleanLetters,
    /// Whether the column holds numbers or codes.
    Type,
}

/// The inferred format of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Inferred {
    /// Every cell is read unchanged.
    Text,
    /// Numbers, with the decimal mark if one has to be stored.
    Numbers(Option<char>),
    /// Dates, with the separator's index in `DATE_ORDERS` and the order of day and month if a pattern has to be stored.
    Dates(Option<(usize, Order)>),
    /// `t` and `f` are 1 and 0.
    BooleanLetters,
}

/// Evidence about the decimal mark from all columns of a file.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct FileEvidence {
    /// Whether semicolons separate the cells, as is usual with decimal commas.
    semicolons: bool,
    /// The maximum, over all columns, of the number of cells with a decimal point minus the number of contradicting
    /// cells. One row changes this maximum by at most two, which a sum over the columns would not guarantee.
    points: u64,
    /// The corresponding maximum for cells with a decimal comma.
    commas: u64,
}

impl FileEvidence {
    pub(super) fn new<'a>(columns: impl Iterator<Item = &'a Counts>, semicolons: bool) -> Self {
        columns.fold(Self { semicolons, ..Self::default() }, |file, column| {
            let net = |supporting: u64, contrary: u64| {
                supporting.saturating_sub(contrary + column[Class::Other])
            };
            Self {
                semicolons,
                points: file.points.max(net(column.points(), column.commas())),
                commas: file.commas.max(net(column.commas(), column.points())),
            }
        })
    }

    /// Whether some column clearly has decimal commas.
    pub(super) fn has_commas(self) -> bool {
        self.commas >= MIN_EVIDENCE
    }

    /// Whether some column clearly has decimal points, and none has decimal commas.
    pub(super) fn has_only_points(self) -> bool {
        self.points >= MIN_EVIDENCE && self.commas == 0
    }

    pub(super) fn has_semicolons(self) -> bool {
        self.semicolons
    }

    /// Returns whether a comma is the likelier decimal mark for a column whose own cells are inconclusive.
    pub(super) fn suggests_comma(self) -> bool {
        self.semicolons && self.commas >= self.points
    }

    /// All values that the evidence can have after one row is added, removed or replaced.
    fn neighbours(self) -> Vec<Self> {
        let nearby_counts = |count: u64| count.saturating_sub(2)..=count + 2;
        let with_points =
            |points| nearby_counts(self.commas).map(move |commas| Self { points, commas, ..self });
        nearby_counts(self.points).flat_map(with_points).collect()
    }
}

/// Whether a format has supporting cells, and they outnumber the contradicting cells by at least `EVIDENCE_RATIO` to
/// one.
fn has_consensus(supporting: u64, contrary: u64) -> bool {
    supporting > 0 && is_rare(contrary, supporting)
}

pub(super) fn is_rare(cells: u64, among: u64) -> bool {
    cells.saturating_mul(EVIDENCE_RATIO) <= among
}

/// Returns whether `evidence` unambiguous cells suffice to determine how the ambiguous ones are read.
pub(super) fn is_enough_evidence(evidence: u64, ambiguous: u64) -> bool {
    evidence >= MIN_EVIDENCE && evidence.saturating_mul(EVIDENCE_RATIO) >= ambiguous
}

/// Returns whether `cells` cells of one type are more than half of the column, and the rest are only words such as
/// `unknown` and a few outliers such as `>2000`.
pub(super) fn consists_of(cells: u64, counts: &Counts) -> bool {
    let words = counts[Class::Word] + counts[Class::True] + counts[Class::False];
    let total = counts.total();
    let others = total.saturating_sub(words + cells);
    2 * cells > total && (others <= 1 || is_rare(others, total))
}

/// Infers how a column is read.
///
/// # Errors
/// The setting that must be declared, if the evidence is weak or contradictory, or if changing one row could give
/// another result.
pub(super) fn infer(counts: &Counts, file: FileEvidence) -> Result<Inferred, UnresolvedSetting> {
    let proposed = propose(counts, file)?;
    // Cells that the file format types as numbers are affected only if the column is inferred to hold dates, which
    // requires a majority of cells that are not typed as numbers. The `+ 2` is the margin for a neighbouring table.
    let has_few_typed = counts[Class::Typed] > 0 && 2 * counts[Class::Typed] <= counts.total() + 2;
    if !is_format_sensitive(counts) && !has_few_typed {
        return Ok(proposed);
    }
    let (unchanged_evidence, neighbouring_evidence) = (vec![file], file.neighbours());
    let or_none = |classes: Vec<Class>| classes.into_iter().map(Some).chain([None]);
    for removed in or_none(Class::ALL.into_iter().filter(|class| counts[*class] > 0).collect()) {
        let mut common = *counts;
        removed.into_iter().for_each(|class| common[class] -= 1);
        for added in or_none(Class::ALL.to_vec()) {
            let mut neighbour = common;
            added.into_iter().for_each(|class| neighbour[class] += 1);
            let files = if neighbour.ambiguous_numbers() > 0 {
                &neighbouring_evidence
            } else {
                &unchanged_evidence
            };
            for neighbour_format in files.iter().filter_map(|file| propose(&neighbour, *file).ok())
            {
                // It suffices to refuse one table of a neighbouring pair. The table whose format required more
                // evidence is accepted.
                if neighbour_format.rank() < proposed.rank() {
                    continue;
                }
                let (proposed, neighbour_format) =
                    (proposed.stored(counts), neighbour_format.stored(&neighbour));
                let differs = |class: &Class| {
                    proposed.interpretation_tag(*class)
                        != neighbour_format.interpretation_tag(*class)
                };
                let mut classes = Class::ALL.into_iter().filter(|class| common[*class] > 0);
                if let Some(class) = classes.find(differs) {
                    return Err(UnresolvedSetting::for_class(class));
                }
            }
        }
    }
    Ok(proposed)
}

/// Returns the format setting, if any, that the operator must declare for a column if the privacy unit is a person.
///
/// A person may have any number of rows, so no margin around the thresholds is wide enough. Without a setting, each
/// cell class is therefore accepted only with its usual US interpretation (decimal point, month first), so that any two
/// accepted tables parse their common cells identically.
pub(super) fn unresolved_for_persons(
    inferred: Inferred,
    counts: &Counts,
) -> Option<UnresolvedSetting> {
    let us_format = |class| match class {
        Class::OrderedDate(separator_index, _) => {
            Inferred::Dates(Some((separator_index, Order::MonthFirst)))
        }
        _ => Inferred::Numbers(Some('.')),
    };
    let stored = inferred.stored(counts);
    let differs = |class: &Class| {
        stored.interpretation_tag(*class) != us_format(*class).interpretation_tag(*class)
    };
    Class::ALL
        .into_iter()
        .filter(|class| counts[*class] > 0)
        .find(differs)
        .map(UnresolvedSetting::for_class)
}

/// Whether `inferred` would read thousands separators in one file of a table that seems to use them as its decimal mark.
/// Such a table is refused, so the invariant holds.
pub(super) fn misreads_part(inferred: Inferred, part: &Counts) -> bool {
    let (ambiguous, contrary) = match inferred {
        Inferred::Numbers(Some(',')) => {
            (part[Class::AmbiguousPoint], part.points() > part.commas())
        }
        Inferred::Numbers(Some(_)) => (part[Class::AmbiguousComma], part.commas() > part.points()),
        _ => return false,
    };
    // An export with three decimals has no other form of number.
    let has_fixed_decimals = ambiguous >= MIN_EVIDENCE && ambiguous == part.numbers();
    ambiguous > 0 && (contrary || has_fixed_decimals)
}

/// Whether the column has a text whose value depends on the column's format.
pub(super) fn is_format_sensitive(counts: &Counts) -> bool {
    let is_sensitive = |class| {
        matches!(class, Class::PointZero | Class::True | Class::False | Class::OrderedDate(..))
    };
    counts.ambiguous_numbers() + counts.commas() + counts.sum(is_sensitive) > 0
}

/// Proposes a format from the thresholds alone, without checking neighbouring tables.
fn propose(counts: &Counts, file: FileEvidence) -> Result<Inferred, UnresolvedSetting> {
    let (trues, falses) = (counts[Class::True], counts[Class::False]);
    let rest = counts.total() - trues - falses;
    // In a column without `t`, `f` is as likely to mean "female" as "false".
    if trues >= MIN_EVIDENCE
        && (rest == 0 || (falses >= MIN_EVIDENCE && has_consensus(trues + falses, rest)))
    {
        return Ok(Inferred::BooleanLetters);
    }
    if consists_of(counts.numbers(), counts) {
        return decimal_mark(counts, file).map(Inferred::Numbers);
    }
    let ordered = counts.sum(|class| matches!(class, Class::OrderedDate(..)));
    if consists_of(counts[Class::StandardDate] + ordered, counts) {
        return date_order(counts, ordered).map(Inferred::Dates);
    }
    Ok(Inferred::Text)
}

/// Returns the decimal mark if the column's own cells determine it.
pub(super) fn own_decimal_mark(counts: &Counts) -> Option<char> {
    let (points, commas, ambiguous) =
        (counts.points(), counts.commas(), counts.ambiguous_numbers());
    let decides = |evidence| ambiguous == 0 || is_enough_evidence(evidence, ambiguous);
    // Reading 7.412 as 7412 requires at least as many cells with a decimal comma as ambiguous cells like 7.412, because
    // a few hand-typed commas can occur in a machine-written column.
    if has_consensus(commas, points) && decides(commas) && commas >= counts[Class::AmbiguousPoint] {
        return Some(',');
    }
    (has_consensus(points, commas) && decides(points)).then_some('.')
}

/// Returns whether the mark in `marked` cells such as `1.234` seems to separate thousands. The column then also has
/// numbers below 1,000 without a mark, and every larger number has the mark. A column with three fixed decimals has no
/// numbers without a mark.
pub(super) fn has_thousands(counts: &Counts, marked: u64, contrary: u64) -> bool {
    let short_integers = counts[Class::ShortInteger];
    is_enough_evidence(short_integers, marked)
        && has_consensus(short_integers, counts[Class::NoDecimalMark] + contrary)
}

/// Returns the decimal mark to store for a numeric column, or `None` if the default parsing is right. Evidence from the
/// file's other columns is used only if the column's own cells are inconclusive.
fn decimal_mark(counts: &Counts, file: FileEvidence) -> Result<Option<char>, UnresolvedSetting> {
    let (points, commas) = (counts.points(), counts.commas());
    let (ambiguous_points, ambiguous_commas) =
        (counts[Class::AmbiguousPoint], counts[Class::AmbiguousComma]);
    match own_decimal_mark(counts) {
        Some('.') => return Ok((ambiguous_commas > ambiguous_points).then_some('.')),
        Some(mark) => return Ok(Some(mark)),
        None if ambiguous_points + ambiguous_commas > 0 => {}
        None if points + commas == 0 => return Ok(None),
        None => return Err(UnresolvedSetting::MixedDecimals),
    }
    let is_supported = |supporting, contrary| {
        is_enough_evidence(supporting, ambiguous_points + ambiguous_commas)
            && has_consensus(supporting, contrary)
    };
    let is_comma_file = file.semicolons && is_supported(file.commas, file.points);
    if has_consensus(ambiguous_points, ambiguous_commas + commas) {
        let has_points =
            is_enough_evidence(file.points, ambiguous_points) && 2 * file.points >= file.commas;
        if has_points || !(file.semicolons || is_enough_evidence(file.commas, ambiguous_points)) {
            return Ok(None);
        }
        if is_comma_file && has_thousands(counts, ambiguous_points, points) {
            return Ok(Some(','));
        }
    } else if is_comma_file && has_consensus(ambiguous_commas, ambiguous_points + points) {
        return Ok(Some(','));
    } else if !file.semicolons && has_consensus(ambiguous_commas, ambiguous_points + commas) {
        let is_us_export = has_thousands(counts, ambiguous_commas, commas)
            && !is_enough_evidence(file.commas, ambiguous_commas);
        if is_supported(file.points, file.commas) || is_us_export {
            return Ok(Some('.'));
        }
    }
    Err(UnresolvedSetting::Decimal)
}

/// Returns the separator index and the order of day and month to store for a date column, if it needs any. `ordered` is
/// the number of cells of class `OrderedDate`.
fn date_order(counts: &Counts, ordered: u64) -> Result<Option<(usize, Order)>, UnresolvedSetting> {
    let separator_index = counts.date_separator();
    let count = |order| counts[Class::OrderedDate(separator_index, order)];
    let (day_first, month_first) = (count(Order::DayFirst), count(Order::MonthFirst));
    let ambiguous = count(Order::Ambiguous);
    for (order, own, contrary) in
        [(Order::DayFirst, day_first, month_first), (Order::MonthFirst, month_first, day_first)]
    {
        if has_consensus(own, contrary) && (ambiguous == 0 || is_enough_evidence(own, ambiguous)) {
            return Ok(Some((separator_index, order)));
        }
    }
    match (day_first + month_first + ambiguous, day_first.min(month_first)) {
        (0, _) => Ok((ordered > 0).then_some((separator_index, Order::Symmetric))),
        _ if is_rare(ordered, counts[Class::StandardDate]) => Ok(None),
        (_, minority_order_count)
            if is_enough_evidence(minority_order_count, day_first + month_first) =>
        {
            Err(UnresolvedSetting::MixedDates(separator_index))
        }
        _ => Err(UnresolvedSetting::DateOrder(separator_index)),
    }
}

impl UnresolvedSetting {
    /// The setting that decides how cells of a class are read.
    fn for_class(class: Class) -> Self {
        match class {
            Class::AmbiguousPoint | Class::AmbiguousComma | Class::Comma | Class::CommaZero => {
                Self::Decimal
            }
            Class::OrderedDate(separator_index, _) => Self::DateOrder(separator_index),
            Class::True | Class::False => Self::BooleanLetters,
            _ => Self::Type,
        }
    }
}

impl Inferred {
    /// Returns the column format that parses the cells correctly even without a stored column type.
    pub(super) fn format(self) -> Option<ColumnFormat> {
        let mut format = ColumnFormat::default();
        match self {
            Self::Numbers(Some(mark)) => format.decimal = Some(mark),
            Self::Dates(Some((separator_index, order))) => {
                let pattern =
                    DATE_ORDERS.get(separator_index)?.get(usize::from(order != Order::DayFirst))?;
                format.date = Some((*pattern).to_owned());
            }
            Self::BooleanLetters => format.truth = true,
            _ => return None,
        }
        Some(format)
    }

    /// Returns the format that registration stores. A decimal mark or date order that only a few cells support is
    /// omitted if no ambiguous cell needs it: the column's type suffices to parse those few cells, and so few cells
    /// should not decide how ambiguous cells in later versions of the data file are parsed.
    pub(super) fn stored(self, counts: &Counts) -> Self {
        match self {
            Self::Numbers(Some(','))
                if counts.ambiguous_numbers() == 0
                    && !is_enough_evidence(counts.commas(), counts.numbers()) =>
            {
                Self::Numbers(None)
            }
            Self::Dates(Some((separator_index, order)))
                if counts[Class::OrderedDate(separator_index, Order::Ambiguous)] == 0
                    && (order == Order::Symmetric
                        || !is_enough_evidence(
                            counts[Class::OrderedDate(separator_index, order)],
                            counts.total(),
                        )) =>
            {
                Self::Dates(None)
            }
            other => other,
        }
    }

    /// Returns a rank that is higher for formats that need more evidence.
    fn rank(self) -> u8 {
        match self {
            Self::Text => 0,
            Self::Numbers(None) | Self::Dates(None) => 1,
            _ => 2,
        }
    }

    /// Returns an arbitrary tag for the way in which this format parses cells of `class`. Two formats parse them
    /// identically if their tags are equal. This mirrors `restored.rs` and `ColumnFormat::apply`.
    fn interpretation_tag(self, class: Class) -> Option<char> {
        match (self, class) {
            (Self::Numbers(_), Class::PointZero | Class::CommaZero | Class::Comma) => Some('n'),
            (Self::Numbers(Some(',')), Class::AmbiguousPoint) => Some(','),
            (Self::Numbers(mark), Class::AmbiguousComma) => mark,
            // Parquet's whole numbers in a column of dates are read as YYYYMMDD.
            (Self::Dates(_), Class::Typed) => Some('d'),
            (Self::Dates(None), Class::OrderedDate(_, order)) => {
                (order != Order::Ambiguous).then_some('d')
            }
            (
                Self::Dates(Some((separator_index, pattern))),
                Class::OrderedDate(cell_separator_index, order),
            ) if cell_separator_index == separator_index => match order {
                Order::Ambiguous if pattern == Order::DayFirst => Some('D'),
                Order::Ambiguous => Some('M'),
                _ => (order == pattern || order == Order::Symmetric).then_some('d'),
            },
            (Self::BooleanLetters, Class::True | Class::False) => Some('t'),
            _ => None,
        }
    }
}
