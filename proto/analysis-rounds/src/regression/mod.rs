//! Linear, logistic, Poisson and Cox regression with robust standard errors, from rounds of sums.
//!
//! [`Regression`] is the model that a job asks for. With noise it is fitted by the module `private`, and without noise
//! by `exact`. Both modules derive each round's computation from the published sums of earlier rounds, so no party
//! needs other state.

mod baseline;
mod cox;
mod design;
mod exact;
mod extremes;
mod fit;
mod leverage;
mod predictor;
mod private;
mod quantity;
mod reader;
mod reliability;
mod row_check;
mod scores;
mod spec;
mod spline;
#[cfg(test)]
pub(crate) mod tests;
mod time_grid;
mod triangle;

pub use cox::MAX_STRATA;
use design::{Design, Standardisation};
pub use design::{INTERCEPT, MAX_EXACT_TERMS, MAX_INTERACTION_ORDER, MAX_NOISY_TERMS};
pub use fit::{Bias, Counts, Estimate, Fit, Precision, ScoreTest, Stratum};
pub use predictor::Predictor;
pub use quantity::{Quantity, Transformation};
pub(crate) use reader::Reader;
pub use reliability::{Reliability, Withheld};
pub use spec::{CoxOptions, Factor, Family, Input, OVERLAP_WEIGHT, Regression, Response};
pub use spline::{Basis, FittedSpline, MAX_KNOTS, Spline, shortest_decimal};

use crate::account::RowCheck;
use crate::{
    AnalysisError, Context, Contribution, Method, PublishedSum, RoundProgram, Shape, Table, Unit,
};

/// A round in which there is nothing to measure.
pub(crate) struct EmptyRound;

impl RoundProgram for EmptyRound {
    fn contribute(&self, _: Unit<'_>, _: &mut Contribution) {}
}

fn shape_of(design: &Design, context: &Context) -> Shape {
    let shape = if context.is_exact { exact::shape(design) } else { private::shape(design) };
    design.with_knot_rounds(shape, context.is_exact)
}

/// Returns copies of the sums, truncated or zero-padded to `length`, with non-finite values replaced by 0 and with
/// `noise` at least 1e-9.
fn sanitise(sums: &[PublishedSum], length: usize) -> Vec<PublishedSum> {
    let finite = |value: &f64| if value.is_finite() { *value } else { 0.0 };
    let sanitise = |sum: &PublishedSum| {
        let mut values = sum.values[..length.min(sum.values.len())].to_vec();
        for value in &mut values {
            *value = finite(value);
        }
        values.resize(length, 0.0);
        PublishedSum { values, noise: finite(&sum.noise).max(1e-9) }
    };
    sums.iter().map(sanitise).collect()
}

impl Regression {
    /// Implements [`Method::round`] with a program that borrows nothing.
    pub(crate) fn program(
        &self,
        context: &Context,
        earlier: &[PublishedSum],
    ) -> Box<dyn RoundProgram> {
        if self.has_ended(context, earlier) {
            return Box::new(EmptyRound);
        }
        let program = Design::new(self, context).ok().and_then(|mut design| {
            let earlier = sanitise(earlier, shape_of(&design, context).length);
            let Some((histograms, earlier)) = earlier.split_at_checked(self.knot_rounds(context))
            else {
                return Some(design.knot_round(&earlier, context.is_exact));
            };
            design.place_knots(histograms, context.is_exact);
            if context.is_exact {
                exact::round(&design, earlier)
            } else {
                private::round(design, earlier)
            }
        });
        program.unwrap_or_else(|| Box::new(EmptyRound))
    }

    /// Whether the last sum shows that a fit without noise has ended, because only a round after the end has no sums at all.
    /// Replaying the long vectors of a Cox model in each of the remaining rounds would be slow.
    pub(crate) fn has_ended(&self, context: &Context, earlier: &[PublishedSum]) -> bool {
        let last = earlier.get(self.knot_rounds(context)..).and_then(<[PublishedSum]>::last);
        context.is_exact
            && context.methods.ends_exact_fits_early()
            && last.is_some_and(|sum| sum.values.iter().all(|value| *value == 0.0))
    }

    /// Computes the estimates from the sums of all rounds.
    ///
    /// # Errors
    /// If rounds are missing, or if exact sums show separation, collinear or constant terms, or no convergence.
    pub fn fit(&self, context: &Context, sums: &[PublishedSum]) -> Result<Fit, AnalysisError> {
        let mut design = Design::new(self, context)?;
        let shape = shape_of(&design, context);
        let incomplete = || {
            AnalysisError(format!(
                "the regression needs the sums of {} rounds, but received {}",
                shape.rounds,
                sums.len()
            ))
        };
        if sums.len() != shape.rounds as usize {
            return Err(incomplete());
        }
        let sums = sanitise(sums, shape.length);
        let (histograms, sums) = sums.split_at(self.knot_rounds(context));
        design.place_knots(histograms, context.is_exact);
        let fit = if context.is_exact {
            exact::fit(&design, sums)?
        } else {
            private::fit(&mut design, sums).ok_or_else(incomplete)?
        };
        Ok(design.report_splines(fit))
    }

    /// Forecasts the standard errors for `rows` records and noise with the standard deviation `noise` in each round. It
    /// assumes independent inputs, standard deviations of a sixth of each range, equally frequent levels, events in a
    /// fifth of the records, and counts with a mean of 1.
    ///
    /// # Errors
    /// If the model does not suit the context.
    pub fn forecast(
        &self,
        context: &Context,
        rows: f64,
        noise: f64,
    ) -> Result<Vec<Precision>, AnalysisError> {
        Ok(private::forecast(&Design::new(self, context)?, rows, noise))
    }

    /// Checks that the terms are linearly independent over synthetic rows that cover the columns' ranges. Terms that
    /// fail this check are collinear on any data.
    ///
    /// # Errors
    /// If the model does not suit the context, or has constant or collinear terms.
    pub fn check_terms(&self, context: &Context, table: &Table) -> Result<(), AnalysisError> {
        let design = Design::new(self, context)?;
        let count = design.terms.len();
        // A model with an intercept or a baseline hazard (`has_baseline`) gets an extra column of ones.
        let size = count + usize::from(design.has_baseline);
        let identity = Standardisation { centres: vec![0.0; count], factors: vec![1.0; count] };
        let (mut inputs, mut rows) = (vec![0.0; design.inputs.len()], Vec::new());
        for (index, row) in table.units().flat_map(|unit| unit.rows()).enumerate() {
            let mut values = design.inputs.iter().zip(&mut inputs);
            let agency = index % context.agencies.len().max(1);
            if values.all(|(reader, input)| {
                reader.read(row, agency).map(|value| *input = value).is_some()
            }) {
                let mut terms = vec![1.0; size];
                design.encode(&inputs, &identity, &mut terms);
                rows.push(terms);
            }
        }
        // Skip the check with fewer than 30 usable rows per parameter, where terms could look collinear by chance.
        let Some(first) = rows.first().filter(|_| rows.len() >= 30 * size).cloned() else {
            return Ok(());
        };
        let mut products = vec![0.0; triangle::length(size)];
        for mut row in rows {
            if design.has_baseline {
                // Subtracting the first row reduces rounding error. The column of ones keeps the rank unchanged.
                crate::linear_algebra::add_scaled(&mut row[..count], -1.0, &first);
            }
            triangle::add_outer(&mut products, 1.0, &row);
        }
        exact::check_rank(&design, &triangle::unpack(&products, size, 1.0), Some(1e-12))
    }
}

impl Method for Regression {
    fn columns(&self) -> Vec<String> {
        let (outcome, duration) = self.response.quantities();
        let quantities = duration
            .into_iter()
            .chain([outcome])
            .chain(self.inputs.iter().map(|input| &input.quantity))
            .chain(self.cox.quantities());
        let mut seen = std::collections::BTreeSet::new();
        let names = quantities.map(|quantity| &quantity.column).chain(&self.weight);
        names.filter(|name| seen.insert(*name)).cloned().collect()
    }

    fn shape(&self, context: &Context) -> Result<Shape, AnalysisError> {
        Ok(shape_of(&Design::new(self, context)?, context))
    }

    fn round<'a>(
        &'a self,
        context: &'a Context,
        earlier: &[PublishedSum],
    ) -> Box<dyn RoundProgram + 'a> {
        self.program(context, earlier)
    }

    fn row_check<'a>(&'a self, context: &'a Context) -> RowCheck<'a> {
        row_check::row_check(self, context)
    }

    fn title(&self) -> String {
        let family = match self.response.family() {
            Family::Linear => "Linear",
            Family::Logistic => "Logistic",
            Family::Poisson => "Poisson",
            Family::Cox => "Cox",
        };
        format!("{family} regression: {}", self.formula())
    }

    fn describe(&self, context: &Context) -> Vec<String> {
        let is_plain_cox = self.response.family() == Family::Cox && !self.cox.is_stratified();
        let mut sentences = vec![
            format!(
                "The researcher fits the model {} and gets one coefficient for each term, with its standard error.",
                self.formula()
            ),
            "The released sums, over all agencies together, are the number of usable records, the mean and variance \
             of each column, the count of each level, and sums of products of the terms with each other and with the \
             model's residuals."
                .to_owned(),
        ];
        let mut add =
            |applies: bool, sentence: &str| sentences.extend(applies.then(|| sentence.to_owned()));
        add(
            !context.is_exact,
            "One round counts the records by how strongly they influence the model, to limit that influence.",
        );
        add(
            !context.is_exact && context.methods.measures_weights() && self.weight.is_some(),
            "One round counts the records in 32 intervals of their weight, so that large weights are not capped.",
        );
        add(
            !context.is_exact
                && context.methods.stabilises_stratified_cox()
                && self.weight.is_some()
                && self.cox.is_stratified(),
            "That round counts the records with and without an event separately.",
        );
        add(
            is_plain_cox && !context.is_exact && !context.methods.has_adaptive_time_bins(),
            "One round counts events and censored records in 60 intervals of time.",
        );
        add(
            !context.is_exact && context.methods.checks_extremes(),
            "Other rounds count the records with an extreme value of each term, and those with an extreme influence.",
        );
        add(
            !context.is_exact
                && context.methods.counts_person_rows()
                && context.records_per_person.is_some(),
            "The first round counts persons by their number of rows, in seven classes.",
        );
        add(
            is_plain_cox && !context.is_exact && context.methods.has_adaptive_time_bins(),
            "Two rounds count events and censored records, and sum their times, in up to 128 intervals of time.",
        );
        add(
            is_plain_cox && context.is_exact,
            "Counts and sums of the terms are also released for up to 1,801 short intervals of time. Where an interval has \
             a single record, they show that record's time and its values in the model's columns.",
        );
        add(
            context.is_exact,
            "The sums have no noise: for a level with a single record, they show that record's values.",
        );
        add(
            self.agency_effects,
            "Each agency has a term of its own, which shows its number of records, its column means and how its outcomes differ from the others'.",
        );
        sentences.extend(self.cox.describe(context));
        sentences.extend(self.describe_splines(context));
        sentences.extend(
            self.weight
                .iter()
                .map(|column| format!("Records are weighted by the column {column}.")),
        );
        sentences.extend(self.inputs.iter().filter(|input| !input.levels.is_empty()).map(
            |input| {
                let (label, levels) = (input.quantity.label(), input.levels.join(", "));
                format!("The model uses only rows with these levels of {label}: {levels}.")
            },
        ));
        sentences
    }

    fn singles_out_agencies(&self) -> bool {
        self.agency_effects || self.cox.agency_strata
    }
}
