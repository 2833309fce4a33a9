//! Builds a query's answer from its sums over all agencies and the noise level of those sums.
//!
//! Small groups are merged because their statistics would be mostly noise; the privacy guarantee does not depend on the
//! merging. Intervals cover noise and rounding, not sampling error, so they refer to the queried records and not to a
//! population. The intervals are computed by simulating the known noise distribution, in the same way for every
//! formula.

mod doubts;
mod quantiles;

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};
use tributary_analysis_rounds::account::{NOT_ACCOUNTED, RowAccount};
use tributary_dp::{Grid, Release};

use super::QuerySpec;
use super::draws::{DRAWS, Draws, percentile_interval};
use super::filter::{Comparison, SqlBool};
use super::formula::{CompiledFormula, Count, Formula, Sums};
use super::key::Label;
use super::tally::{Layout, Measure};
use tributary_settings::validation::SpecError;

/// Minimum noisy row count for a group to be shown separately. It does not apply to a query without noise.
const MIN_ROWS: f64 = 10.0;

/// Minimum size of a shown count, in standard deviations of its noise.
const MIN_DEVIATIONS: f64 = 3.0;

/// With 97.5 % confidence, the true value of a suppressed count exceeds the suppression threshold by at most this many
/// standard deviations of its noise.
const SUPPRESSION_MARGIN_DEVIATIONS: f64 = 2.0;

/// The output of a query: columns, `HAVING`, `ORDER BY`, `LIMIT` and `OFFSET`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Selection {
    /// The columns.
    pub columns: Vec<Output>,
    /// The condition on groups; all groups if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub having: Option<Having>,
    /// Sort keys, most significant first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub order: Vec<Order>,
    /// Maximum number of groups shown; all if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// Number of leading groups to skip (SQL's `OFFSET`).
    #[serde(default)]
    pub offset: u64,
}

/// A column of the answer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Output {
    /// The column's name.
    pub name: String,
    /// The column's formula.
    pub formula: Formula,
}

/// A condition on a group of the answer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Having {
    /// Conjunction.
    All(Vec<Having>),
    /// Disjunction.
    Any(Vec<Having>),
    /// Negation.
    Not(Box<Having>),
    /// A comparison of two formulas.
    Compare {
        /// The left operand.
        left: Formula,
        /// The comparison.
        is: Comparison,
        /// The right operand.
        right: Formula,
    },
    /// A formula is NULL.
    Missing(Formula),
}

/// A sort key.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Order {
    /// The value to sort by.
    pub formula: Formula,
    /// Whether the largest comes first.
    #[serde(default)]
    pub descending: bool,
    /// Whether groups without a value come first.
    #[serde(default)]
    pub missing_first: bool,
}

/// The scale and noise level of a query's sums.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Accuracy {
    /// The fixed-point scale: the integer that represents one row.
    pub(crate) steps: f64,
    /// Standard deviation of the noise in a sum, in rows; 0 without noise.
    deviation: f64,
}

/// An answer.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Answer {
    /// Names of the columns.
    pub columns: Vec<String>,
    /// The groups, each with a value for every column. The last may be the merged small groups ([`Label::Others`]).
    pub rows: Vec<Vec<AnswerValue>>,
    /// What became of the rows; `None` before manifest version 14.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub row_account: Option<RowAccount>,
    /// The warnings that are not the row account's, such as of quantiles that their histograms cannot resolve.
    #[serde(skip)]
    pub method_warnings: Vec<String>,
    /// Those of them for which the whole answer is withheld; see [`Self::doubts`].
    #[serde(skip)]
    pub method_doubts: Vec<String>,
    /// The standard deviation of the noise in one sum, in rows.
    #[serde(skip)]
    pub noise: f64,
    /// The columns whose clamping changes no figure of this answer.
    #[serde(skip)]
    pub only_ranked: Vec<String>,
}

impl Answer {
    /// Returns the line that says what became of the rows.
    pub fn row_summary(&self) -> String {
        self.row_account.as_ref().map_or_else(|| NOT_ACCOUNTED.to_owned(), RowAccount::summary)
    }

    /// Returns the warnings about rows that were left out or changed, and about unresolved quantiles.
    pub fn warnings(&self) -> Vec<String> {
        let rows = self.row_account.iter().flat_map(RowAccount::warnings);
        rows.chain(self.method_warnings.iter().cloned()).collect()
    }
}

/// A value of an answer.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AnswerValue {
    /// A group's label.
    Group(Label),
    /// A number.
    Figure(Figure),
}

/// A numeric estimate with its confidence interval.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize)]
pub struct Figure {
    /// The estimate; missing if there are too few rows, or if it depends on a quantile that its histogram cannot resolve.
    pub value: Option<f64>,
    /// The 95 % interval for the noiseless value; absent without noise. For a suppressed count (one too small to show)
    /// it is `(0, upper bound)`.
    pub within: Option<(f64, f64)>,
}

impl Accuracy {
    /// Returns the accuracy of a sum over `survivors` agencies, each of which adds the noise that `release` specifies.
    pub fn from_release(release: &Release, survivors: usize) -> Self {
        let deviation = release.sigma_local * (survivors as f64).sqrt() / release.scale;
        Self { steps: release.scale, deviation }
    }

    /// Returns the accuracy of sums without noise.
    pub fn exact(grid: Grid) -> Self {
        Self { steps: grid.steps() as f64, deviation: 0.0 }
    }

    /// Standard deviation of the noise in one sum, in rows.
    pub fn deviation(&self) -> f64 {
        self.deviation
    }

    /// Returns the noise standard deviation of a row count over `groups` merged groups.
    fn noise(&self, count: &Count, groups: usize) -> f64 {
        self.deviation * count.noise_factor() * (groups as f64).sqrt()
    }
}

/// Returns the smallest row count that is shown at this noise level.
fn suppression_threshold(noise: f64) -> f64 {
    if noise > 0.0 { (MIN_DEVIATIONS * noise).max(MIN_ROWS) } else { 0.0 }
}

/// Bounds the likely maximum noise over n groups, in standard deviations: `sqrt(2 ln n)`, with `ln n` replaced by its
/// upper bound `ln 2 * bit_length(n)`. A suppression threshold below this bound would show empty groups whose counts
/// are pure noise.
fn largest_noise(groups: usize) -> f64 {
    let bits = usize::BITS - groups.leading_zeros();
    (2.0 * std::f64::consts::LN_2 * f64::from(bits)).sqrt()
}

/// One group, or several merged groups.
struct Group {
    labels: Vec<Label>,
    /// The sums divided by the fixed-point scale, so that one row counts as 1.
    sums: Vec<f64>,
    /// Number of groups merged into this one.
    merged: usize,
}

impl Group {
    fn merge(&mut self, other: &Self) {
        self.merged += other.merged;
        self.sums.iter_mut().zip(&other.sums).for_each(|(all, sum)| *all += sum);
    }
}

/// A query with the layout and accuracy of its sums.
struct AnswerRows<'a> {
    spec: &'a QuerySpec,
    layout: Layout,
    accuracy: Accuracy,
    /// One entry per sum of a group. If the sum's terms are stochastically rounded, the entry is the index of the sum
    /// that counts those terms; otherwise it is `None`.
    rounded: Vec<Option<usize>>,
}

impl QuerySpec {
    /// Computes the answer from the integer total over agencies.
    ///
    /// # Errors
    /// If the query is invalid or the total has the wrong length.
    pub fn answer(&self, total: &[i64], accuracy: Accuracy) -> Result<Answer, SpecError> {
        let answer_rows = AnswerRows::new(self, accuracy)?;
        let expected = self.vector_length();
        if total.len() != expected {
            let problem =
                format!("the total has {} sums, but the query has {expected}", total.len());
            return Err(SpecError::new("answer", problem));
        }
        let (sums, account) = total.split_at(answer_rows.layout.len());
        // A row's weight in the account is 0 before version 14, and rounds to 0 on the coarsest grids.
        let steps = self.account_steps(accuracy.steps) as f64;
        let counts: Vec<f64> = account.iter().map(|sum| *sum as f64 / steps).collect();
        let deviation = accuracy.deviation * accuracy.steps / steps;
        let row_account = (steps > 0.0).then(|| self.decode_account(&counts, deviation));
        let mut answer = Answer { row_account, ..answer_rows.answer(sums)? };
        if answer.row_account.is_none() {
            answer.method_warnings.extend(self.unchecked_sampling_warning());
            let capping = self.doubt_capping(total, accuracy);
            answer.method_warnings.extend(capping.clone());
            answer.method_doubts.extend(capping);
        }
        Ok(answer)
    }

    /// Estimates each output column's margin of error for a group of `rows` rows, assuming values uniform within their
    /// bounds.
    ///
    /// # Errors
    /// As [`QuerySpec::answer`].
    pub fn expected_margins(
        &self,
        rows: f64,
        accuracy: Accuracy,
    ) -> Result<Vec<Option<f64>>, SpecError> {
        let answer_rows = AnswerRows::new(self, accuracy)?;
        let mut sums = vec![0.0; answer_rows.layout.width];
        for (tally, table_layout) in self.tables.iter().zip(&answer_rows.layout.tables) {
            let weight = f64::from(tally.weight.max(1));
            let rows_per_band = weight * rows / table_layout.bands.saturating_sub(1).max(1) as f64;
            for band in 0..table_layout.bands {
                for (at, measure) in tally.measures().enumerate() {
                    let value = match measure {
                        // The last band holds missing values.
                        Measure::Rows
                            if table_layout.bands > 1 && band + 1 == table_layout.bands =>
                        {
                            0.0
                        }
                        // The array holds the powers of the product's columns, so `[0, 0]` counts the values.
                        Measure::Rows | Measure::Product(_, [0, 0]) => rows_per_band,
                        // A uniform value in `[-1, 1]` has a mean square of one third.
                        Measure::Product(_, [2, 0] | [0, 2]) => rows_per_band / 3.0,
                        Measure::Product(..) | Measure::Missing(_) => 0.0,
                    };
                    if let Some(sum) =
                        sums.get_mut(table_layout.offset + band * table_layout.measures + at)
                    {
                        *sum = value;
                    }
                }
            }
        }
        let labels = vec![Label::Number(0.0); self.groups.len()];
        let shown = answer_rows.row(&Group { labels, sums, merged: 1 }, &mut Draws::new())?;
        let half_width = |shown: AnswerValue| match shown {
            AnswerValue::Figure(Figure { value: Some(_), within: Some((low, high)) }) => {
                Some((high - low) / 2.0)
            }
            _ => None,
        };
        Ok(shown.into_iter().map(half_width).collect())
    }
}

impl<'a> AnswerRows<'a> {
    fn new(spec: &'a QuerySpec, accuracy: Accuracy) -> Result<Self, SpecError> {
        let layout = spec
            .layout()
            .ok_or_else(|| SpecError::new("tables", "the query has no sums, or too many"))?;
        let mut rounded = vec![None; layout.width];
        for (table, tally) in (0..).zip(&spec.tables) {
            let Some(sums) = Sums::new(spec, &layout, table) else { continue };
            for measure in tally.measures() {
                let Measure::Product(columns, powers) = measure else { continue };
                let row_count_index = sums.index_of(Measure::Rows);
                let count =
                    row_count_index.or_else(|| sums.index_of(Measure::Product(columns, [0, 0])));
                let place = sums.index_of(measure).and_then(|at| rounded.get_mut(at));
                if let Some(place) = place.filter(|_| powers != [0, 0]) {
                    *place = count;
                }
            }
        }
        Ok(Self { spec, layout, accuracy, rounded })
    }

    fn answer(&self, total: &[i64]) -> Result<Answer, SpecError> {
        let (mut groups, mut others) = self.groups(total)?;
        let selection = &self.spec.answer;
        let selection_doubt = self.warn_about_selection(&groups);
        let only_ranked = self.list_only_ranked(&groups);
        let mut unselected = Vec::new();
        if let Some(having) = &selection.having {
            unselected
                .extend(groups.extract_if(.., |group| self.holds(having, group) != SqlBool::Yes));
        }
        let mut sorted: Vec<(Vec<Label>, Group)> = groups
            .into_iter()
            .map(|group| {
                let labels = selection.order.iter().map(|order| self.label(&order.formula, &group));
                (labels.collect(), group)
            })
            .collect();
        sorted.sort_by(|(a, _), (b, _)| self.compare(a, b));
        let offset = usize::try_from(selection.offset).unwrap_or(usize::MAX);
        let limit = selection.limit.and_then(|limit| usize::try_from(limit).ok());
        let mut sorted = sorted.into_iter().map(|(_, group)| group);
        unselected.extend(sorted.by_ref().take(offset));
        let mut shown: Vec<Group> = sorted.by_ref().take(limit.unwrap_or(usize::MAX)).collect();
        // Readers take the row `(other)` for all the rest, so it includes the groups that were not selected.
        if let Some(others) = &mut others {
            unselected.into_iter().chain(sorted).for_each(|group| others.merge(&group));
        }
        shown.extend(others);
        let mut draws = Draws::new();
        let mut method_warnings = self.warn_about_columns(&shown);
        // A withheld quantile is an empty cell, which misleads nobody.
        let mut method_doubts =
            if self.withholds_unresolved() { Vec::new() } else { method_warnings.clone() };
        method_warnings.extend(selection_doubt.clone());
        method_doubts.extend(selection_doubt);
        let rows =
            shown.iter().map(|group| self.row(group, &mut draws)).collect::<Result<_, _>>()?;
        let columns = selection.columns.iter().map(|output| output.name.clone()).collect();
        let noise = self.accuracy.deviation;
        Ok(Answer {
            columns,
            rows,
            row_account: None,
            method_warnings,
            method_doubts,
            noise,
            only_ranked,
        })
    }

    /// Returns the groups that are shown separately, and one group that merges all the others.
    fn groups(&self, total: &[i64]) -> Result<(Vec<Group>, Option<Group>), SpecError> {
        let size = self.group_size_count()?;
        let noise = self.accuracy.noise(&size, 1);
        let threshold = suppression_threshold(noise).max(largest_noise(self.layout.groups) * noise);
        let mut shown = Vec::new();
        let labels = vec![Label::Others; self.spec.groups.len()];
        let mut others = Group { labels, sums: vec![0.0; self.layout.width], merged: 0 };
        for (group_index, sums) in total.chunks_exact(self.layout.width).enumerate() {
            let sums = sums.iter().map(|sum| *sum as f64 / self.accuracy.steps).collect();
            let group = Group { labels: self.labels(group_index), sums, merged: 1 };
            let rows = size.evaluate(&group.sums);
            let is_large_enough = rows > 0.0 && rows >= threshold;
            if self.spec.groups.is_empty()
                || (is_large_enough && !group.labels.contains(&Label::Others))
            {
                shown.push(group);
                continue;
            }
            others.merge(&group);
        }
        let shows_merged_group = others.merged > 0
            && (self.accuracy.deviation > 0.0 || size.evaluate(&others.sums) > 0.0);
        Ok((shown, shows_merged_group.then_some(others)))
    }

    /// Returns the least noisy row count among the tables of sums that have no filter. If there is no such count,
    /// returns the first table's row count.
    fn group_size_count(&self) -> Result<Count, SpecError> {
        let rows_of = |table: u32| Sums::new(self.spec, &self.layout, table)?.rows();
        let all = (0..).zip(&self.spec.tables).filter(|(_, tally)| tally.filter.is_none());
        let known = all.filter_map(|(table, _)| rows_of(table));
        let best = known.min_by(|a, b| a.noise_factor().total_cmp(&b.noise_factor()));
        best.or_else(|| rows_of(0))
            .ok_or_else(|| SpecError::new("tables", "the query has no row count"))
    }

    /// Returns the labels of the group with index `group_index`, one per grouping key.
    fn labels(&self, mut group_index: usize) -> Vec<Label> {
        let keys = self.spec.groups.iter().zip(&self.layout.keys).rev();
        let mut labels: Vec<Label> = keys
            .map(|(key, cells)| {
                let cell = group_index % cells;
                group_index /= cells;
                key.label(cell, &self.spec.columns)
            })
            .collect();
        labels.reverse();
        labels
    }

    fn compile(&self, formula: &Formula) -> Result<CompiledFormula<'a>, SpecError> {
        let compiled = formula.compile(self.spec, &self.layout);
        compiled.ok_or_else(|| SpecError::new("answer", "refers to a sum that is not in `tables`"))
    }

    /// A formula's value without its interval; `None` if it is computed from too few rows.
    fn value(&self, formula: &Formula, group: &Group) -> Option<f64> {
        let compiled = self.compile(formula).ok()?;
        let is_suppressed = self.suppression_bound(&compiled, group).is_some();
        compiled.value(&group.sums, &group.labels).filter(|_| !is_suppressed)
    }

    /// If a count that the formula depends on is suppressed, returns an upper bound for that count. The bound depends
    /// only on the noise level, not on the count's value.
    fn suppression_bound(&self, compiled: &CompiledFormula<'_>, group: &Group) -> Option<f64> {
        let counts = compiled.counts().into_iter();
        let suppressed = counts.filter_map(|count| {
            let noise = self.accuracy.noise(&count, group.merged);
            let upper_bound = suppression_threshold(noise) + SUPPRESSION_MARGIN_DEVIATIONS * noise;
            (count.evaluate(&group.sums) < suppression_threshold(noise)).then_some(upper_bound)
        });
        suppressed.reduce(f64::max)
    }

    fn holds(&self, having: &Having, group: &Group) -> SqlBool {
        match having {
            Having::All(parts) => SqlBool::all(parts.iter().map(|part| self.holds(part, group))),
            Having::Any(parts) => SqlBool::any(parts.iter().map(|part| self.holds(part, group))),
            Having::Not(part) => !self.holds(part, group),
            Having::Compare { left, is, right } => {
                match (self.value(left, group), self.value(right, group)) {
                    (Some(left), Some(right)) => SqlBool::from_bool(is.holds(left, right)),
                    _ => SqlBool::Unknown,
                }
            }
            Having::Missing(formula) => {
                SqlBool::from_bool(self.label(formula, group) == Label::Missing)
            }
        }
    }

    /// Returns a group's sort key for a formula.
    fn label(&self, formula: &Formula, group: &Group) -> Label {
        match formula {
            Formula::Group(key) => {
                group.labels.get(*key as usize).cloned().unwrap_or(Label::Missing)
            }
            _ => self.value(formula, group).map_or(Label::Missing, Label::Number),
        }
    }

    fn compare(&self, a: &[Label], b: &[Label]) -> Ordering {
        let orders = self.spec.answer.order.iter().zip(a.iter().zip(b));
        let orderings = orders.map(|(order, (a, b))| {
            let missing = if order.missing_first { Ordering::Less } else { Ordering::Greater };
            match (a, b) {
                (Label::Missing, Label::Missing) => Ordering::Equal,
                (Label::Missing, _) => missing,
                (_, Label::Missing) => missing.reverse(),
                _ if order.descending => compare(b, a),
                _ => compare(a, b),
            }
        });
        orderings.fold(Ordering::Equal, Ordering::then)
    }

    /// The values of a group, with their intervals.
    fn row(&self, group: &Group, draws: &mut Draws) -> Result<Vec<AnswerValue>, SpecError> {
        let noisy = self.accuracy.deviation > 0.0;
        let replicates = if noisy { self.replicates(group, draws) } else { Vec::new() };
        let columns = self.spec.answer.columns.iter();
        columns.map(|output| self.output_value(&output.formula, group, &replicates)).collect()
    }

    fn output_value(
        &self,
        formula: &Formula,
        group: &Group,
        replicates: &[Vec<f64>],
    ) -> Result<AnswerValue, SpecError> {
        if let Formula::Group(key) = formula {
            let label = group.labels.get(*key as usize).cloned();
            return Ok(AnswerValue::Group(label.unwrap_or(Label::Missing)));
        }
        let compiled = self.compile(formula)?;
        let is_count = matches!(compiled, CompiledFormula::Count(_));
        if let Some(upper_bound) = self.suppression_bound(&compiled, group) {
            let within = is_count.then_some((0.0, upper_bound.ceil()));
            return Ok(AnswerValue::Figure(Figure { value: None, within }));
        }
        if self.withholds_unresolved() && self.unresolved_bin(formula, group).is_some() {
            return Ok(AnswerValue::Figure(Figure::default()));
        }
        let value = compiled.value(&group.sums, &group.labels);
        let replicate_values =
            replicates.iter().filter_map(|sums| compiled.value(sums, &group.labels));
        let within = value.and_then(|_| percentile_interval(replicate_values.collect()));
        // A value that is undefined in more than 5 % of the replicates has no interval and is suppressed.
        let value = value.filter(|_| within.is_some() || replicates.is_empty());
        if !is_count {
            return Ok(AnswerValue::Figure(Figure { value, within }));
        }
        // Counts are integers.
        let within = within.map(|(low, high)| (low.floor(), high.ceil()));
        Ok(AnswerValue::Figure(Figure { value: value.map(f64::round), within }))
    }

    /// Returns simulated replicates of the group's sums. Each replicate ends with a random -1 or 1 per table of sums,
    /// which moves a quantile to the lower or upper end of its histogram band. The true quantile may well lie at an
    /// end, because values are often round numbers or 0.
    fn replicates(&self, group: &Group, draws: &mut Draws) -> Vec<Vec<f64>> {
        let Accuracy { steps, deviation } = self.accuracy;
        let noise_variance = deviation * deviation * group.merged as f64;
        let mut drawn = vec![group.sums.clone(); DRAWS];
        for (at, rounded) in self.rounded.iter().enumerate() {
            // Stochastic rounding adds a variance of at most `1 / (4 steps^2)` per value.
            let value_count =
                rounded.and_then(|count| group.sums.get(count)).map_or(0.0, |n| n.max(0.0));
            let deviation = (noise_variance + value_count / (4.0 * steps * steps)).sqrt();
            for (sums, deviate) in drawn.iter_mut().zip(draws.shuffled()) {
                if let Some(sum) = sums.get_mut(at) {
                    *sum += deviation * deviate;
                }
            }
        }
        for _ in &self.layout.tables {
            for (sums, deviate) in drawn.iter_mut().zip(draws.shuffled()) {
                sums.push(1.0_f64.copysign(*deviate));
            }
        }
        drawn
    }
}

fn compare(a: &Label, b: &Label) -> Ordering {
    match (a, b) {
        (Label::Number(a), Label::Number(b)) => a.total_cmp(b),
        (Label::Text(a), Label::Text(b)) => a.cmp(b),
        (Label::Boolean(a), Label::Boolean(b)) => a.cmp(b),
        _ => Ordering::Equal,
    }
}

impl Having {
    /// Returns all formulas in the condition.
    pub(super) fn formulas(&self) -> Vec<&Formula> {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().flat_map(Self::formulas).collect(),
            Self::Not(part) => part.formulas(),
            Self::Compare { left, right, .. } => vec![left, right],
            Self::Missing(formula) => vec![formula],
        }
    }

    /// Returns the nesting depth of the condition.
    pub(super) fn depth(&self) -> usize {
        match self {
            Self::All(parts) | Self::Any(parts) => {
                1 + parts.iter().map(Self::depth).max().unwrap_or(0)
            }
            Self::Not(part) => 1 + part.depth(),
            Self::Compare { .. } | Self::Missing(_) => 1,
        }
    }
}

#[cfg(test)]
mod tests;
