//! The effect of a numeric column along its values, relative to a reference value, with pointwise intervals.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Map, Value, json};
use tributary_analysis_rounds::regression::{Transformation, shortest_decimal};
use tributary_render::Table;
use tributary_render::svg::Scale;
use tributary_value::terminal::printable;

use super::comparison::{Columns, Setting};
use super::{StoredColumn, StoredFit};
use crate::Figure;
use crate::descriptive::display::round_float_error;
use crate::estimates::Estimate;
use crate::plot::{CurvePlot, curve};

/// The number of equal steps along a curve.
const STEPS: usize = 100;

/// The approximate number of rows in a curve's table.
const TABLE_ROWS: usize = 6;

/// The default reference and the ends of a curve are rounded by at most this fraction of the curve's length.
const MAX_ROUNDING: f64 = 0.01;

/// The options of a curve.
#[derive(Debug, Clone, Default, clap::Args)]
pub(super) struct CurveOptions {
    /// The value at which the curve is 0, or 1 for ratios [default: about the median, for a spline].
    #[arg(long, value_name = "X", requires = "curve", allow_negative_numbers = true)]
    reference: Option<f64>,
    /// The value at which the curve begins [default: about the 1st percentile for a spline, otherwise the lower bound].
    #[arg(long, value_name = "X", requires = "curve", allow_negative_numbers = true)]
    from: Option<f64>,
    /// The value at which the curve ends [default: about the 99th percentile for a spline, otherwise the upper bound].
    #[arg(long, value_name = "X", requires = "curve", allow_negative_numbers = true)]
    to: Option<f64>,
}

/// A curve with its band.
pub(super) struct Curve<'a> {
    fit: &'a StoredFit,
    pub column: String,
    reference: f64,
    /// The columns that interact with this one, each with the value at which it is held.
    at: Vec<(String, String)>,
    /// The longest run of points that may be shown, and whether that leaves out any.
    points: Vec<(f64, Estimate)>,
    is_cut: bool,
    /// The curve at round values.
    table_rows: Vec<Estimate>,
    knots: Vec<f64>,
    /// Why there are no points.
    pub withheld: Option<String>,
    pub bias: Option<String>,
}

impl<'a> Curve<'a> {
    /// Computes the curve of a column. `at` has values of interacting columns; the others are held at their reference
    /// levels.
    pub fn new(
        fit: &'a StoredFit,
        name: &str,
        options: &CurveOptions,
        at: &[String],
    ) -> Result<Self> {
        let columns = Columns::new(fit)?;
        let column = columns.find(name)?;
        let inputs = || {
            columns
                .model
                .inputs
                .iter()
                .filter(|input| input.quantity.column == columns.all[column].name())
        };
        let has_levels = inputs().any(|input| !input.levels.is_empty());
        let (StoredColumn::Number { name, min, max }, false) = (&columns.all[column], has_levels)
        else {
            bail!(
                "{name} is categorical, so it has no curve; compare its levels, as in \"{name}=b vs {name}=a\""
            );
        };
        let typical = typical_values(fit, &columns, column);
        let [from, to] = [
            options.from.or(typical.map(|[from, ..]| from)).unwrap_or(*min),
            options.to.or(typical.map(|[.., to]| to)).unwrap_or(*max),
        ];
        let reference = options.reference.or(typical.map(|[_, median, _]| median));
        let reference = reference.with_context(|| {
            format!("the curve of {name} needs a reference value; give one with --reference")
        })?;
        for value in [from, to, reference] {
            columns.encode(column, &value.to_string())?;
        }
        ensure!(
            from < to,
            "the curve of {name} would run from {from} to {to}; set --from below --to"
        );

        let mut at = columns.parse(at).context("--at")?;
        let partners = columns.partners(column, &at);
        for partner in &partners {
            if !at.has(*partner) {
                at = at.with(*partner, default_cell(fit, &columns, *partner).unwrap_or(f64::NAN));
            }
        }
        let only = |value: f64| Setting::empty(columns.all.len()).with(column, value);
        let weights = |value: f64| columns.difference(&only(value), &only(reference), &at);
        let step =
            |index: usize| round_float_error(from + (to - from) * index as f64 / STEPS as f64);
        let mut values: Vec<f64> = (0..=STEPS).map(step).collect();
        values.extend((from..=to).contains(&reference).then_some(reference));
        values.sort_by(f64::total_cmp);
        values.dedup();
        // A curve may begin at a bound where a function such as the logarithm is undefined.
        values.drain(..usize::from(weights(from).is_err()));
        let rows = values.iter().map(|value| weights(*value)).collect::<Result<Vec<_>>>()?;
        let point = |(value, row): (&f64, &Vec<f64>)| (*value, fit.combine(value.to_string(), row));
        let all: Vec<(f64, Estimate)> = values.iter().zip(&rows).map(point).collect();
        let runs = all.split(|(_, point)| point.result.is_err()).filter(|run| run.len() > 1);
        let points = runs.max_by_key(|run| run.len()).unwrap_or_default().to_vec();
        let withheld = fit.withheld(&rows).filter(|_| points.is_empty());

        let ticks =
            Scale::new((from, to), (0.0, 1.0)).ticks(TABLE_ROWS).into_iter().map(round_float_error);
        let ticks = ticks.filter(|tick| *tick != reference && withheld.is_none());
        let knots = inputs().filter_map(|input| Some((input, input.spline.as_ref()?.knots()?)));
        let knots = knots.flat_map(|(input, knots)| {
            knots.into_iter().map(|knot| invert(&input.quantity.operations, knot))
        });
        let held = partners.into_iter().filter(|partner| at.has(*partner));
        Ok(Self {
            fit,
            column: name.clone(),
            reference,
            at: held
                .map(|partner| {
                    (columns.all[partner].name().to_owned(), columns.decode(&at, partner))
                })
                .collect(),
            is_cut: points.len() < all.len(),
            points,
            table_rows: ticks
                .filter_map(|tick| Some(fit.combine(tick.to_string(), &weights(tick).ok()?)))
                .collect(),
            knots: knots.filter(|knot| (from..=to).contains(knot)).collect(),
            bias: fit.bias(&rows),
            withheld,
        })
    }

    /// Says what the curve is relative to, as in "relative to age=50, at sex=female".
    fn describe_reference(&self) -> String {
        let held: Vec<String> =
            self.at.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let at = if held.is_empty() { String::new() } else { format!(", at {}", held.join(", ")) };
        format!("relative to {}={}{at}", self.column, self.reference)
    }

    /// Returns a warning if only a part of the curve is shown.
    pub fn describe_cut(&self) -> Option<String> {
        let ((from, _), (to, _)) = self.points.first().zip(self.points.last())?;
        let column = printable(&self.column);
        self.is_cut.then(|| {
            format!("Withheld: the curve of {column}, except from {from} to {to}. The noise hides its other parts.")
        })
    }

    pub fn table(&self) -> Table {
        let heading = format!("{} {}", self.fit.contrast_name(), self.describe_reference());
        let cells = |row: &Estimate| row.cells(self.fit.is_ratio()).into_iter().take(3);
        let headings = [self.column.as_str(), &heading, "95 % interval"];
        Table::new_numeric(format!("The curve of {}", self.column), headings)
            .rows(self.table_rows.iter().map(cells))
    }

    /// Returns the plot, unless the curve is withheld.
    pub fn figure(&self) -> Option<Figure> {
        let points =
            self.points.iter().filter_map(|(value, point)| Some((*value, point.interval(false)?)));
        self.withheld.is_none().then(|| {
            curve(&CurvePlot {
                title: format!(
                    "The {} by {}, {}",
                    self.fit.contrast_name(),
                    self.column,
                    self.describe_reference()
                ),
                x_label: self.column.clone(),
                y_label: self.fit.contrast_name().to_owned(),
                is_ratio: self.fit.is_ratio(),
                points: points.collect(),
                knots: self.knots.clone(),
            })
        })
    }

    /// Returns each point as an object of JSON.
    pub fn point_objects(&self) -> Vec<Value> {
        let object = |(value, point): &(f64, Estimate)| {
            let mut fields = point.to_json("value", self.fit.is_ratio());
            fields.retain(|key, _| !["p_value", "withheld", "bias"].contains(&key.as_str()));
            fields.insert("value".to_owned(), json!(value));
            Value::Object(fields)
        };
        self.points.iter().map(object).collect()
    }

    pub fn to_json(&self) -> Value {
        json!({
            "column": self.column,
            "reference": self.reference,
            "at": self.at.iter().map(|(name, value)| (name.clone(), json!(value))).collect::<Map<_, _>>(),
            "withheld": self.withheld,
            "bias": self.bias,
            "points": self.point_objects(),
        })
    }
}

/// Returns round numbers near the 1st, 50th and 99th percentile of a column, if a spline has measured them.
fn typical_values(fit: &StoredFit, columns: &Columns<'_>, column: usize) -> Option<[f64; 3]> {
    let StoredColumn::Number { name, min, max } = &columns.all[column] else { return None };
    let mut inputs = columns.model.inputs.iter().filter(|input| input.quantity.column == *name);
    let mut values = inputs.find_map(|input| {
        let spline = fit.splines.iter().find(|spline| spline.term == input.label())?;
        let values = spline.percentiles.map(|value| invert(&input.quantity.operations, value));
        values
            .iter()
            .all(|value| value.is_finite())
            .then(|| values.map(|value| value.max(*min).min(*max)))
    })?;
    values.sort_by(f64::total_cmp);
    let [low, median, high] = values;
    // The ends are rounded inwards, so that they stay where the records are.
    let margin = (MAX_ROUNDING * (high - low)).min((high - median).max(median - low));
    let near_median = margin.min((median - low) / 4.0).min((high - median) / 4.0);
    (low < high).then(|| {
        [
            shortest_decimal(low, low + margin),
            shortest_decimal(median - near_median, median + near_median),
            shortest_decimal(high - margin, high.next_up()),
        ]
    })
}

/// Returns the cell at which a curve holds an interacting column by default: its reference level, the reference of its
/// own curve, or 0 for an indicator.
fn default_cell(fit: &StoredFit, columns: &Columns<'_>, column: usize) -> Option<f64> {
    let mut inputs = columns
        .model
        .inputs
        .iter()
        .filter(|input| input.quantity.column == columns.all[column].name());
    match (inputs.find_map(|input| input.levels.first()), &columns.all[column]) {
        (Some(level), _) => columns.encode(column, level).ok(),
        (None, StoredColumn::Category { values, .. }) => values.first().map(|_| 0.0),
        (None, StoredColumn::Number { min: 0.0, max: 1.0, .. }) => Some(0.0),
        (None, StoredColumn::Number { .. }) => {
            typical_values(fit, columns, column).map(|[_, median, _]| median)
        }
    }
}

/// Returns a value of the column that the operations turn into `value`, or NaN if there is none.
fn invert(operations: &[Transformation], value: f64) -> f64 {
    operations.iter().rev().fold(value, |value, operation| match operation {
        Transformation::Add(constant) => value - constant,
        Transformation::Multiply(constant) => value / constant,
        Transformation::Divide(constant) => value * constant,
        Transformation::Power(constant) => value.powf(1.0 / constant),
        Transformation::Log => value.exp(),
        Transformation::Log2 => value.exp2(),
        Transformation::Log10 => 10_f64.powf(value),
        Transformation::Sqrt => value * value,
        _ => f64::NAN,
    })
}
