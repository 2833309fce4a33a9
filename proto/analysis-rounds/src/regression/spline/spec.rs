//! The signed specification of a spline term, and the knots with which a fit ended up.

use serde::{Deserialize, Serialize};

/// Maximum number of knots of a spline, including the two boundary knots.
pub const MAX_KNOTS: usize = 12;

/// Two knots are at least this fraction of their variable's public range apart.
const MIN_KNOT_DISTANCE: f64 = 1e-15;

/// A natural cubic spline of a numeric input: cubic between its knots, and linear beyond the first and the last. It has
/// one column fewer than it has knots. Knots that are not given are quantiles of the data.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Spline {
    /// The basis in which the coefficients are reported, which also selects the quantiles.
    pub basis: Basis,
    /// The number of knots, including the two boundary knots.
    pub knot_count: usize,
    /// The knots between the boundary knots, ascending; either all of them or none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub interior: Vec<f64>,
    /// The first and the last knot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boundary: Option<[f64; 2]>,
}

/// A basis of the natural cubic splines. With the same knots, both give the same fitted curve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Basis {
    /// The B-spline basis of `splines::ns` in R.
    Ns,
    /// Harrell's truncated power basis, as in `rms::rcs`.
    Rcs,
}

/// A spline as it was fitted. All values are on the scale of the spline's input.
#[derive(Debug, Clone, PartialEq)]
pub struct FittedSpline {
    /// The index in [`Regression::inputs`](crate::regression::Regression::inputs).
    pub input: usize,
    /// The specification, with every knot given.
    pub spline: Spline,
    /// Whether the knots are not at their usual quantiles, because too many records share a value.
    pub has_moved_knots: bool,
    /// The estimated 1st, 50th and 99th percentile.
    pub percentiles: [f64; 3],
}

impl Basis {
    /// Returns the function's name in a formula.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ns => "ns",
            Self::Rcs => "rcs",
        }
    }

    /// Returns the smallest number of knots.
    pub fn min_knots(self) -> usize {
        match self {
            Self::Ns => 2,
            Self::Rcs => 3,
        }
    }
}

impl Spline {
    /// Creates a spline from all of its knots, in ascending order.
    pub fn from_knots(basis: Basis, knots: &[f64]) -> Self {
        let (interior, boundary) = match knots {
            [first, interior @ .., last] => (interior.to_vec(), Some([*first, *last])),
            _ => (Vec::new(), None),
        };
        Self { basis, knot_count: knots.len(), interior, boundary }
    }

    /// Returns the number of the spline's columns in the design matrix.
    pub fn column_count(&self) -> usize {
        self.knot_count.saturating_sub(1)
    }

    /// Returns all knots, or `None` if the data determine some of them.
    pub fn knots(&self) -> Option<Vec<f64>> {
        self.boundary?;
        (self.interior.len() + 2 == self.knot_count).then(|| self.given_knots())
    }

    /// Returns the spline of `variable` as a formula writes it, with its options.
    pub fn call(&self, variable: &str) -> String {
        let list = |knots: &[f64]| {
            format!("c({})", knots.iter().map(f64::to_string).collect::<Vec<_>>().join(", "))
        };
        let options = match (self.basis, self.knots()) {
            (Basis::Rcs, Some(knots)) => list(&knots),
            (Basis::Rcs, None) => self.knot_count.to_string(),
            (Basis::Ns, _) => {
                let interior = if self.interior.is_empty() {
                    format!("df={}", self.column_count())
                } else {
                    format!("knots={}", list(&self.interior))
                };
                let boundary =
                    self.boundary.map(|ends| format!(", Boundary.knots={}", list(&ends)));
                interior + &boundary.unwrap_or_default()
            }
        };
        format!("{}({variable}, {options})", self.basis.name())
    }

    /// Returns the knots that the specification gives, in their order.
    pub(super) fn given_knots(&self) -> Vec<f64> {
        let [first, last] = [0, 1].map(|end| self.boundary.map(|boundary| boundary[end]));
        first.into_iter().chain(self.interior.iter().copied()).chain(last).collect()
    }

    /// Returns each knot if it is given.
    pub(super) fn slots(&self) -> Vec<Option<f64>> {
        let slot = |index: usize| match index {
            0 => self.boundary.map(|[first, _]| first),
            _ if index + 1 == self.knot_count => self.boundary.map(|[_, last]| last),
            _ => self.interior.get(index - 1).copied(),
        };
        (0..self.knot_count).map(slot).collect()
    }

    /// Returns the probability whose quantile is the default of each knot. Those of `rcs` are from Harrell, Regression
    /// Modeling Strategies, section 2.4.6.
    pub(super) fn probabilities(&self) -> Vec<f64> {
        let outer = match (self.basis, self.knot_count) {
            (Basis::Ns, _) => 0.0,
            (Basis::Rcs, ..=3) => 0.1,
            (Basis::Rcs, 4..=6) => 0.05,
            (Basis::Rcs, _) => 0.025,
        };
        let share = |index: usize| index as f64 / self.column_count() as f64;
        (0..self.knot_count).map(|index| outer + (1.0 - 2.0 * outer) * share(index)).collect()
    }

    /// Checks the untrusted settings against the public range of the spline's input.
    pub(super) fn check(&self, (low, high): (f64, f64)) -> Result<(), String> {
        let min_knots = self.basis.min_knots();
        if !(min_knots..=MAX_KNOTS).contains(&self.knot_count) {
            return Err(format!(
                "a spline needs {min_knots} to {MAX_KNOTS} knots, including the boundary knots"
            ));
        }
        let is_partly_given = self.knots().is_none() && !self.given_knots().is_empty();
        if !(self.interior.is_empty() || self.interior.len() + 2 == self.knot_count)
            || (self.basis == Basis::Rcs && is_partly_given)
        {
            return Err("the number of knots differs from the knots that are given".to_owned());
        }
        if low >= high {
            return Err("its bounds allow only one value; remove the term".to_owned());
        }
        let given = self.given_knots();
        if let Some(knot) = given.iter().find(|knot| !(low..=high).contains(*knot)) {
            return Err(format!(
                "the knot {knot} is outside the bounds, which are {low} to {high}; choose knots within the bounds"
            ));
        }
        if let Some(knot) = self.interior.iter().find(|knot| [low, high].contains(knot)) {
            return Err(format!(
                "the knot {knot} is at a bound, where only a boundary knot can be; choose knots between {low} and {high}"
            ));
        }
        if !are_distinct(&given, (low, high)) {
            return Err(
                "the knots must differ from each other, and lie between the boundary knots"
                    .to_owned(),
            );
        }
        Ok(())
    }
}

/// Whether knots ascend in steps that are large enough to compute with.
pub(super) fn are_distinct(knots: &[f64], (low, high): (f64, f64)) -> bool {
    knots.windows(2).all(|pair| pair[1] - pair[0] > MIN_KNOT_DISTANCE * (high - low))
}
