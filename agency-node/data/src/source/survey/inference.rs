//! Infers the format of a column from the counts of its cell classes.
//!
//! Privacy needs this invariant: two tables that differ by one row are read alike in all common rows, or one of them is
//! refused. Thresholds alone do not give it, because every threshold has a table on each side. So [`infer`] first applies the
//! thresholds ([`propose`]), and then repeats that for every neighbour: the column with one cell added, removed or replaced.
//! If a neighbour would be accepted with a format that reads a common cell differently, the column is ambiguous.

use super::classes::{Class, Counts, Order};
use crate::source::column_format::ColumnFormat;
use crate::source::restored::DATE_ORDERS;

/// Evidence must outnumber contrary cells by this factor, and cover one in this many ambiguous cells.
const EVIDENCE_RATIO: u64 = 20;

/// Minimum number of cells that may determine how other cells are read.
const MIN_EVIDENCE: u64 = 2;

/// The setting that an ambiguous column needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UnresolvedSetting {
    /// The decimal mark of `1.234` or `1,234`.
    Decimal,
    /// Many cells have a decimal point, and many a decimal comma.
    MixedDecimals,
    /// The order of day and month, with the row of `DATE_ORDERS`.
    DateOrder(usize),
    /// Many dates have the day first, and many the month.
    MixedDates(usize),
    /// Whether `t` and `f` are truth values.
    Truth,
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
    /// Dates, with the row of `DATE_ORDERS` and the order if a pattern has to be stored.
    Dates(Option<(usize, Order)>),
    /// `t` and `f` are 1 and 0.
    Truth,
}

/// Evidence about the decimal mark from all columns of a file.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct FileEvidence {
    /// Whether semicolons separate the cells, as is usual with decimal commas.
    semicolons: bool,
    /// The largest net number of cells with a decimal point in any one column. One row changes it by two at most, which a
    /// sum over the columns would not guarantee.
    points: u64,
    /// The same for decimal commas.
    commas: u64,
}

impl FileEvidence {
    pub(super) fn new<'a>(columns: impl Iterator<Item = &'a Counts>, semicolons: bool) -> Self {
        columns.fold(Self { semicolons, ..Self::default() }, |file, column| {
            let net = |own: u64, contrary: u64| own.saturating_sub(contrary + column[Class::Other]);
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

    /// Whether a decimal comma is the likelier mark for a column that shows none.
    pub(super) fn suggests_comma(self) -> bool {
        self.semicolons && self.commas >= self.points
    }

    /// All values that the evidence can have after one row is added, removed or replaced.
    fn neighbours(self) -> Vec<Self> {
        let nearby_counts = |count: u64| count.saturating_sub(2)..=count + 2;
        let with =
            |points| nearby_counts(self.commas).map(move |commas| Self { points, commas, ..self });
        nearby_counts(self.points).flat_map(with).collect()
    }
}

/// Whether some cells support a format, and few contradict it.
fn agree(supporting: u64, contrary: u64) -> bool {
    supporting > 0 && is_rare(contrary, supporting)
}

fn is_rare(cells: u64, among: u64) -> bool {
    cells.saturating_mul(EVIDENCE_RATIO) <= among
}

/// Returns whether `evidence` unambiguous cells suffice to determine how the ambiguous ones are read.
pub(super) fn is_enough(evidence: u64, ambiguous: u64) -> bool {
    evidence >= MIN_EVIDENCE && evidence.saturating_mul(EVIDENCE_RATIO) >= ambiguous
}

/// Returns whether `cells` cells of one type make up the column, apart from words such as `unknown` and a few outliers
/// such as `>2000`.
pub(super) fn consists_of(cells: u64, counts: &Counts) -> bool {
    let words = counts[Class::Word] + counts[Class::True] + counts[Class::False];
    let total = counts.total();
    let others = total.saturating_sub(words + cells);
    2 * cells > total && (others <= 1 || is_rare(others, total))
}

/// Infers how a column is read.
///
/// # Errors
/// The setting that is needed if the evidence is weak, contradictory, or one row away from another result.
pub(super) fn infer(counts: &Counts, file: FileEvidence) -> Result<Inferred, UnresolvedSetting> {
    let own = propose(counts, file)?;
    // Typed numbers are affected only where the column is taken for dates, which needs a majority of other cells.
    let has_few_typed = counts[Class::Typed] > 0 && 2 * counts[Class::Typed] <= counts.total() + 2;
    if !is_format_sensitive(counts) && !has_few_typed {
        return Ok(own);
    }
    let (same_file, near_files) = (vec![file], file.neighbours());
    let or_none = |classes: Vec<Class>| classes.into_iter().map(Some).chain([None]);
    for removed in or_none(Class::ALL.into_iter().filter(|class| counts[*class] > 0).collect()) {
        let mut common = *counts;
        removed.into_iter().for_each(|class| common[class] -= 1);
        for added in or_none(Class::ALL.to_vec()) {
            let mut neighbour = common;
            added.into_iter().for_each(|class| neighbour[class] += 1);
            let files = if neighbour.ambiguous_numbers() > 0 { &near_files } else { &same_file };
            for other in files.iter().filter_map(|file| propose(&neighbour, *file).ok()) {
                // Refusing one table of a pair is enough. The one that stays is the one with more evidence.
                if other.rank() < own.rank() {
                    continue;
                }
                let (own, other) = (own.stored(counts), other.stored(&neighbour));
                let differs = |class: &Class| own.reading(*class) != other.reading(*class);
                let mut classes = Class::ALL.into_iter().filter(|class| common[*class] > 0);
                if let Some(class) = classes.find(differs) {
                    return Err(UnresolvedSetting::for_class(class));
                }
            }
        }
    }
    Ok(own)
}

/// The setting that a column needs if the unit of privacy is a person, whose rows may be any number.
///
/// No gap between thresholds is wide enough then. So only one reading of each class is accepted without a setting, the one
/// that is usual in the US: any two accepted tables read their common cells alike.
pub(super) fn unresolved_for_persons(
    inferred: Inferred,
    counts: &Counts,
) -> Option<UnresolvedSetting> {
    let usual = |class| match class {
        Class::OrderedDate(row, _) => Inferred::Dates(Some((row, Order::MonthFirst))),
        _ => Inferred::Numbers(Some('.')),
    };
    let stored = inferred.stored(counts);
    let differs = |class: &Class| stored.reading(*class) != usual(*class).reading(*class);
    Class::ALL
        .into_iter()
        .filter(|class| counts[*class] > 0)
        .find(differs)
        .map(UnresolvedSetting::for_class)
}

/// Whether the column has a text whose value depends on the column's format.
pub(super) fn is_format_sensitive(counts: &Counts) -> bool {
    let is_sensitive = |class| {
        matches!(class, Class::PointZero | Class::True | Class::False | Class::OrderedDate(..))
    };
    counts.ambiguous_numbers() + counts.commas() + counts.sum(is_sensitive) > 0
}

/// Applies the thresholds.
fn propose(counts: &Counts, file: FileEvidence) -> Result<Inferred, UnresolvedSetting> {
    let (trues, falses) = (counts[Class::True], counts[Class::False]);
    let rest = counts.total() - trues - falses;
    // `f` without `t` is as often "female".
    if trues >= MIN_EVIDENCE
        && (rest == 0 || (falses >= MIN_EVIDENCE && agree(trues + falses, rest)))
    {
        return Ok(Inferred::Truth);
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

/// The decimal mark that the column's own cells show.
pub(super) fn own_decimal_mark(counts: &Counts) -> Option<char> {
    let (points, commas, ambiguous) =
        (counts.points(), counts.commas(), counts.ambiguous_numbers());
    let decides = |evidence| ambiguous == 0 || is_enough(evidence, ambiguous);
    // Turning 7.412 into 7412 needs a majority: people type commas into columns that a device has filled.
    if agree(commas, points) && decides(commas) && commas >= counts[Class::AmbiguousPoint] {
        return Some(',');
    }
    (agree(points, commas) && decides(points)).then_some('.')
}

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
    let is_supported =
        |own, contrary| is_enough(own, ambiguous_points + ambiguous_commas) && agree(own, contrary);
    let is_comma_file = file.semicolons && is_supported(file.commas, file.points);
    // Thousands have unmarked numbers below 1,000 beside them and none above. Fixed decimals have neither.
    let small = counts[Class::Small];
    let has_thousands = |marked, contrary| {
        is_enough(small, marked) && agree(small, counts[Class::Unmarked] + contrary)
    };
    if agree(ambiguous_points, ambiguous_commas + commas) {
        let has_points = is_enough(file.points, ambiguous_points) && 2 * file.points >= file.commas;
        if has_points || !(file.semicolons || is_enough(file.commas, ambiguous_points)) {
            return Ok(None);
        }
        if is_comma_file && has_thousands(ambiguous_points, points) {
            return Ok(Some(','));
        }
    } else if is_comma_file && agree(ambiguous_commas, ambiguous_points + points) {
        return Ok(Some(','));
    } else if !file.semicolons && agree(ambiguous_commas, ambiguous_points + commas) {
        let is_us_export =
            has_thousands(ambiguous_commas, commas) && !is_enough(file.commas, ambiguous_commas);
        if is_supported(file.points, file.commas) || is_us_export {
            return Ok(Some('.'));
        }
    }
    Err(UnresolvedSetting::Decimal)
}

fn date_order(counts: &Counts, ordered: u64) -> Result<Option<(usize, Order)>, UnresolvedSetting> {
    let with = |row| counts.sum(|class| matches!(class, Class::OrderedDate(own, _) if own == row));
    let row = usize::from(with(1) > with(0));
    let count = |order| counts[Class::OrderedDate(row, order)];
    let (days, months) = (count(Order::DayFirst), count(Order::MonthFirst));
    let ambiguous = count(Order::Ambiguous);
    for (order, own, contrary) in
        [(Order::DayFirst, days, months), (Order::MonthFirst, months, days)]
    {
        if agree(own, contrary) && (ambiguous == 0 || is_enough(own, ambiguous)) {
            return Ok(Some((row, order)));
        }
    }
    match (days + months + ambiguous, days.min(months)) {
        (0, _) => Ok((ordered > 0).then_some((row, Order::Same))),
        _ if is_rare(ordered, counts[Class::StandardDate]) => Ok(None),
        (_, fewer) if is_enough(fewer, days + months) => Err(UnresolvedSetting::MixedDates(row)),
        _ => Err(UnresolvedSetting::DateOrder(row)),
    }
}

impl UnresolvedSetting {
    /// The setting that decides how cells of a class are read.
    fn for_class(class: Class) -> Self {
        match class {
            Class::AmbiguousPoint | Class::AmbiguousComma | Class::Comma | Class::CommaZero => {
                Self::Decimal
            }
            Class::OrderedDate(row, _) => Self::DateOrder(row),
            Class::True | Class::False => Self::Truth,
            _ => Self::Type,
        }
    }
}

impl Inferred {
    /// The format that reads the column without the help of a stored type.
    pub(super) fn format(self) -> Option<ColumnFormat> {
        let mut format = ColumnFormat::default();
        match self {
            Self::Numbers(Some(mark)) => format.decimal = Some(mark),
            Self::Dates(Some((row, order))) => {
                let pattern = DATE_ORDERS.get(row)?.get(usize::from(order != Order::DayFirst))?;
                format.date = Some((*pattern).to_owned());
            }
            Self::Truth => format.truth = true,
            _ => return None,
        }
        Some(format)
    }

    /// Returns the format that registration stores. A mark or an order that only a few cells show is left out if no
    /// cell needs it: the column's type is enough to read those cells, and they should not decide how ambiguous cells
    /// are read that arrive later.
    pub(super) fn stored(self, counts: &Counts) -> Self {
        match self {
            Self::Numbers(Some(','))
                if counts.ambiguous_numbers() == 0
                    && !is_enough(counts.commas(), counts.numbers()) =>
            {
                Self::Numbers(None)
            }
            Self::Dates(Some((row, order)))
                if counts[Class::OrderedDate(row, Order::Ambiguous)] == 0
                    && (order == Order::Same
                        || !is_enough(counts[Class::OrderedDate(row, order)], counts.total())) =>
            {
                Self::Dates(None)
            }
            other => other,
        }
    }

    /// Orders results by how much evidence they need.
    fn rank(self) -> u8 {
        match self {
            Self::Text => 0,
            Self::Numbers(None) | Self::Dates(None) => 1,
            _ => 2,
        }
    }

    /// A label for how cells of a class are read: two results read them alike if their labels are equal. This mirrors
    /// `restored.rs` and `ColumnFormat::apply`.
    fn reading(self, class: Class) -> Option<char> {
        match (self, class) {
            (Self::Numbers(_), Class::PointZero | Class::CommaZero | Class::Comma) => Some('n'),
            (Self::Numbers(Some(',')), Class::AmbiguousPoint) => Some(','),
            (Self::Numbers(mark), Class::AmbiguousComma) => mark,
            // Parquet's whole numbers in a column of dates are read as YYYYMMDD.
            (Self::Dates(_), Class::Typed) => Some('d'),
            (Self::Dates(None), Class::OrderedDate(_, order)) => {
                (order != Order::Ambiguous).then_some('d')
            }
            (Self::Dates(Some((row, pattern))), Class::OrderedDate(own, order)) if own == row => {
                match order {
                    Order::Ambiguous if pattern == Order::DayFirst => Some('D'),
                    Order::Ambiguous => Some('M'),
                    _ => (order == pattern || order == Order::Same).then_some('d'),
                }
            }
            (Self::Truth, Class::True | Class::False) => Some('t'),
            _ => None,
        }
    }
}
