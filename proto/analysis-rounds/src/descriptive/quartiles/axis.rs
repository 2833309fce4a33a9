//! The scale on which the bins of a column are divided: linear near 0 and logarithmic elsewhere, so that a few rounds
//! find the values of a skewed column within wide bounds.

/// The scale of a column that may hold fractions is linear within this share of its largest bound.
const LINEAR_SHARE: f64 = 1e-6;

/// The public range of a column.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Axis {
    pub(super) min: f64,
    pub(super) max: f64,
    pub(super) is_whole: bool,
}

/// The values above `above`, up to and including `up_to`. `above` is negative infinity if the span includes the
/// column's lower bound.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Span {
    pub(super) above: f64,
    pub(super) up_to: f64,
}

impl Axis {
    /// Returns the smallest value that a span can hold, or its lower end if there is no smallest one.
    pub(super) fn lowest(self, span: Span) -> f64 {
        let lowest = if self.is_whole { span.above.floor() + 1.0 } else { span.above };
        let lowest = if span.above < self.min { self.min } else { lowest };
        lowest.min(span.up_to)
    }

    /// Returns the point that divides a span at `share` of its length on this scale.
    pub(super) fn divide(self, span: Span, share: f64) -> f64 {
        let largest = self.min.abs().max(self.max.abs());
        let unit = if self.is_whole { 1.0 } else { largest * LINEAR_SHARE };
        let start = span.above.max(self.min);
        let (low, high) = (libm::asinh(start / unit), libm::asinh(span.up_to / unit));
        (unit * libm::sinh(low + share * (high - low))).max(start).min(span.up_to)
    }

    /// Returns the upper ends of bins: the bounds, and between them at most `bins - 2` of the points.
    pub(super) fn edges(self, points: impl Iterator<Item = f64>, bins: usize) -> Vec<f64> {
        let points = points.map(|point| if self.is_whole { point.floor() } else { point });
        let mut inner: Vec<f64> =
            points.filter(|point| self.min < *point && *point < self.max).collect();
        inner.sort_by(f64::total_cmp);
        inner.dedup();
        inner.truncate(bins.saturating_sub(2));
        [self.min].into_iter().chain(inner).chain([self.max]).collect()
    }
}

impl Span {
    /// Returns the part of this span that lies in `other`, or this span if they have nothing in common.
    pub(super) fn within(self, other: Self) -> Self {
        let common =
            Self { above: self.above.max(other.above), up_to: self.up_to.min(other.up_to) };
        if common.above < common.up_to { common } else { self }
    }

    /// Returns the number with the fewest significant digits in a narrow span, which is the value that the span holds
    /// if that value was written with few digits.
    pub(super) fn shortest_decimal(self) -> f64 {
        let middle = f64::midpoint(self.above, self.up_to);
        let rounded = (0..17).filter_map(|digits| format!("{middle:.digits$e}").parse().ok());
        let mut candidates = [0.0].into_iter().chain(rounded).filter(|_| middle.is_finite());
        candidates.find(|value| self.above < *value && *value <= self.up_to).unwrap_or(self.up_to)
    }
}
