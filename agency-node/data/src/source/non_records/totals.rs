//! Finds totals and subtotals by comparing each row with the sums of the rows around it.
//!
//! A caption or a pattern of empty cells lowers the evidence that is needed, but does not suffice: "Total" is also a
//! kind of knee replacement. All rows with the same such mark are therefore judged together.

use std::collections::BTreeMap;

use super::findings::Certainty;
use super::leading::LeadingTotals;
use super::shape::Shape;
use super::sums::{Evidence, Numbers, Sums};
use super::view::RowView;
use super::words::Caption;

/// Maximum number of columns that are summed, and of marks that are followed.
const MAX_COLUMNS: usize = 64;
const MAX_MARKS: usize = 64;

/// The number of rows after which a mark is dropped if few of its rows are sums. The caption of a total is followed
/// further, because such rows may be the sums of rows that lie far away.
const TRIAL_ROWS: usize = 200;
const MAX_CAPTIONED_ROWS: usize = 1 << 20;

/// The evidence in bits from which a row without a mark is a total: anywhere, at either end of the table, and perhaps.
const INNER_BITS: f64 = 20.0;
const EDGE_BITS: f64 = 16.0;
const DOUBTFUL_EDGE_BITS: f64 = 13.0;

/// What sets a row apart from records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Mark {
    /// A caption in this column.
    Caption(Caption, usize),
    /// Empty cells, as a set of column positions modulo 64.
    Gaps(u64),
}

/// The rows with one mark.
struct Marked {
    lines: Vec<u64>,
    sums: Sums,
    /// The latest row, and the sums of the records up to it.
    latest: Vec<Option<f64>>,
    records_before: Sums,
    /// The agreement of the rows with the records above them, and with those below them.
    above: Agreement,
    below: Agreement,
    with_gaps: usize,
    is_dropped: bool,
}

/// The number of rows that agree with sums, and their evidence in bits.
#[derive(Clone, Copy, Default)]
struct Agreement {
    rows: usize,
    bits: f64,
}

impl Agreement {
    fn add(&mut self, evidence: Evidence) {
        if evidence.is_match() {
            (self.rows, self.bits) = (self.rows + 1, self.bits + evidence.bits);
        }
    }
}

/// The state of the search.
pub(super) struct Totals<'a> {
    shape: &'a Shape,
    /// The positions of the summed columns, and the latest row's numbers in them.
    columns: Vec<usize>,
    numbers: Vec<Option<f64>>,
    /// The sums of all rows, of the rows that are not totals, and of those of the latter above the latest total.
    all: Sums,
    records: Sums,
    before_total: Sums,
    marked: BTreeMap<Mark, Marked>,
    leading: LeadingTotals,
    found: BTreeMap<u64, Certainty>,
    rows: usize,
    last_line: u64,
    last_evidence: Evidence,
}

impl<'a> Totals<'a> {
    pub(super) fn new(shape: &'a Shape) -> Self {
        let columns: Vec<usize> = shape.numeric_columns().take(MAX_COLUMNS).collect();
        let zeros = Sums::new(columns.len());
        Self {
            shape,
            numbers: vec![None; columns.len()],
            columns,
            all: zeros.clone(),
            records: zeros.clone(),
            before_total: zeros,
            marked: BTreeMap::new(),
            leading: LeadingTotals::default(),
            found: BTreeMap::new(),
            rows: 0,
            last_line: 0,
            last_evidence: Evidence::default(),
        }
    }

    /// Returns whether the row may be a total.
    pub(super) fn claim(&mut self, row: &RowView) -> bool {
        // In a series that doubles, each number is the sum of those before it.
        let doubles = |(at, previous): (&usize, &Option<f64>)| {
            previous
                .is_some_and(|previous| previous != 0.0 && row.number(*at) == Some(2.0 * previous))
        };
        let is_doubled = self.columns.iter().zip(&self.numbers).any(doubles);
        self.numbers.clear();
        self.numbers.extend(self.columns.iter().map(|at| row.number(*at)));
        let gaps = self.shape.gaps(row).fold(0, |gaps, at| gaps | 1_u64 << (at % 64));
        let caption = row.caption.map(|(caption, at)| Mark::Caption(caption, at));
        let mark = caption.or((gaps != 0).then_some(Mark::Gaps(gaps)));
        let Self { numbers, all, records, before_total, marked, .. } = self;
        let mut evidence = records.compare(None, numbers).or(all.compare(None, numbers));
        evidence = evidence.or(records.compare(Some(before_total), numbers));
        if is_doubled && mark.is_none() && evidence.bits_if_fitted < EDGE_BITS {
            evidence = Evidence::default();
        }
        let mut group = mark.and_then(|mark| follow(marked, mark, numbers.len()));
        if let Some(group) = &mut group {
            evidence = evidence.or(records.compare(Some(&group.records_before), numbers));
            let is_mean = matches!(mark, Some(Mark::Caption(Caption::Mean, _)));
            let as_mean = || records.compare(None, &records.scale_by_counts(numbers));
            group.above.add(if is_mean { as_mean() } else { evidence });
            group.below.add(records.compare(Some(&group.records_before), &group.latest));
        }
        // After one clear total, further ones need less evidence.
        let needed = if self.found.is_empty() { INNER_BITS } else { DOUBTFUL_EDGE_BITS };
        let is_clear = evidence.is_exact && evidence.addends >= 3.0 && evidence.bits >= needed;
        let is_total =
            is_clear || row.is_marked_as_total() || (group.is_some() && evidence.is_match());
        if is_clear {
            self.found.insert(row.line(), Certainty::Certain);
        }
        all.add(numbers);
        if is_total {
            before_total.clone_from(records)
        } else {
            records.add(numbers)
        }
        if let Some(group) = group {
            group.add(row.line(), numbers, records, row.is_marked_as_total());
            group.with_gaps += usize::from(gaps != 0);
        }
        self.leading.add(row.line(), numbers, all);
        (self.rows, self.last_line, self.last_evidence) = (self.rows + 1, row.line(), evidence);
        is_total
    }

    pub(super) fn has_outsized_edge(&self) -> bool {
        let mut edges = self.leading.top_rows().chain([self.numbers.as_slice()]);
        edges.any(|numbers| self.all.is_dominated_by(numbers))
    }

    /// Returns the lines of the totals.
    pub(super) fn finish(self) -> BTreeMap<u64, Certainty> {
        let mut edges = self.leading.grand_totals(&self.all);
        edges.push((self.last_line, self.last_evidence));
        let edges =
            edges.into_iter().filter_map(|(line, evidence)| Some((line, judge_edge(evidence)?)));
        let marked = self.marked.iter().filter(|(_, group)| !group.is_dropped);
        let marked =
            marked.filter_map(|(mark, group)| Some((group, self.judge_marked(*mark, group)?)));
        let marked = marked
            .flat_map(|(group, certainty)| group.lines.iter().map(move |line| (*line, certainty)));
        let mut found = self.found.clone();
        for (line, certainty) in edges.chain(marked).chain(self.leading.subtotals()) {
            found.entry(line).and_modify(|own| *own = certainty.max(*own)).or_insert(certainty);
        }
        found
    }

    fn judge_marked(&self, mark: Mark, group: &Marked) -> Option<Certainty> {
        let rows = group.lines.len();
        // Many records lie near the mean, and "average" is also a grade. A row of means is alone and at the end.
        let is_footer = matches!(group.lines[..], [line] if line + 2 >= self.last_line);
        if matches!(mark, Mark::Caption(Caption::Mean, _)) && !is_footer {
            return None;
        }
        let mut below = group.below;
        below.add(self.records.compare(Some(&group.records_before), &group.latest));
        // In a cross table the totals lie anywhere, but together they equal the other rows.
        let together = self.all.compare(Some(&group.sums), &group.sums.values());
        let is_cross_table = matches!(mark, Mark::Caption(..))
            && together.is_exact
            && 2 * (self.rows - rows) >= 3 * rows;
        let agreements =
            [group.above, below].into_iter().filter(|agreement| 2 * agreement.rows >= rows);
        let bits = agreements.map(|agreement| agreement.bits);
        let bits = bits.chain(is_cross_table.then_some(together.bits_if_fitted)).reduce(f64::max);
        let is_last = group.lines == [self.last_line];
        let bits = bits.map_or(-1.0, |bits| if is_last { bits + 4.0 } else { bits });
        let (certain_bits, doubtful_bits) = match mark {
            Mark::Caption(Caption::Total, _) => (4.0, 2.0),
            Mark::Caption(Caption::Collective, _) => (9.0, 7.0),
            Mark::Caption(Caption::Mean, _) | Mark::Gaps(_) => (10.0, 8.0),
        };
        // Totals of rates, or of suppressed cells, are no sums.
        let is_captioned = matches!(mark, Mark::Caption(Caption::Total, _)) && rows < self.rows;
        let (size, has_gaps) =
            (group.sums.mean_ratio(&self.records), 10 * group.with_gaps >= 9 * rows);
        let stands_out = has_gaps && (is_last || size >= 1.8) || is_last && size >= 3.0;
        if bits >= certain_bits || is_captioned && stands_out {
            Some(Certainty::Certain)
        } else {
            let is_odd = is_last || size >= 3.0 && 3 * rows <= self.rows;
            (bits >= doubtful_bits || is_captioned && is_odd).then_some(Certainty::Doubtful)
        }
    }
}

impl Marked {
    fn add(&mut self, line: u64, numbers: &Numbers, records: &Sums, is_captioned_total: bool) {
        self.lines.push(line);
        self.sums.add(numbers);
        numbers.clone_into(&mut self.latest);
        self.records_before.clone_from(records);
        let limit = if is_captioned_total { MAX_CAPTIONED_ROWS } else { TRIAL_ROWS };
        let agreeing = self.above.rows.max(self.below.rows);
        if self.lines.len() >= limit && 4 * agreeing < self.lines.len() {
            (self.lines, self.is_dropped) = (Vec::new(), true);
        }
    }
}

/// Returns the rows with a mark, unless the mark has been dropped or there are too many marks.
fn follow(marked: &mut BTreeMap<Mark, Marked>, mark: Mark, width: usize) -> Option<&mut Marked> {
    if marked.len() >= MAX_MARKS && matches!(mark, Mark::Gaps(_)) && !marked.contains_key(&mark) {
        return None;
    }
    let group = marked.entry(mark).or_insert_with(|| Marked {
        lines: Vec::new(),
        sums: Sums::new(width),
        latest: Vec::new(),
        records_before: Sums::new(width),
        above: Agreement::default(),
        below: Agreement::default(),
        with_gaps: 0,
        is_dropped: false,
    });
    (!group.is_dropped).then_some(group)
}

/// Judges one of the first rows, or the last, by its numbers alone.
fn judge_edge(evidence: Evidence) -> Option<Certainty> {
    if evidence.is_exact && evidence.addends >= 3.0 && evidence.bits >= EDGE_BITS {
        return Some(Certainty::Certain);
    }
    (evidence.addends >= 4.0 && evidence.bits >= DOUBTFUL_EDGE_BITS).then_some(Certainty::Doubtful)
}
