//! The noisy fit of a Cox model with strata or entry times.
//!
//! The baseline hazards are not among Newton's parameters, since their number would raise the noise of every coefficient.
//! Rounds of their own estimate the hazards and the mean terms of the risk sets (`surface`). Newton's method then fits a
//! Poisson model with one intercept to terms that are centred on those means. This approximates the partial likelihood, and
//! `errors` adds the error of the approximation to the covariance.

mod cells;
mod errors;
mod events;
mod margins;
mod residuals;
mod rows;
mod solver;
mod surface;
mod trend;

use cells::{AtRiskRound, Cells, CountRound, EventCounts, Weights};
use events::{EventRound, Events};
use residuals::{ResidualRound, Sizes};
use rows::RowReader;
use surface::{Correction, Surface};
use trend::Trend;

use super::moments::{Layout, MomentRound, Moments};
use super::newton::Newton;
use super::{Phase, Progress, final_phases, sandwich};
use crate::regression::baseline::TimeAxis;
use crate::regression::design::Design;
use crate::regression::extremes;
use crate::regression::fit::{Fit, Stratum};
use crate::regression::scores::{self, Scorer};
use crate::{PublishedSum, RoundProgram, Shape};

/// The rounds before Newton's method: the moments, the events, the rows at risk, and the counts of the bins and cells.
const FIRST_ROUNDS: usize = 4;

/// The rounds that estimate the risk sets leave room for sampling weights up to this multiple of their mean.
const MAX_WEIGHT_SCALE: f64 = 2.0;

/// A round after the first ones and before the test of proportional hazards.
#[derive(Debug, Clone, Copy)]
enum Task {
    Residuals(Correction),
    Newton(Phase),
}

/// The risk sets depend on the coefficients, so their rounds alternate with the first Newton steps.
fn schedule() -> Vec<Task> {
    let step = Task::Newton(Phase::Approach);
    let [first, second, third, fourth] = Correction::ALL.map(Task::Residuals);
    let mut tasks = vec![first, step, second, step, step, third, fourth];
    tasks.extend(final_phases().into_iter().map(Task::Newton));
    tasks
}

pub(super) fn shape(design: &Design) -> Shape {
    let (count, test) = (design.terms.len(), if design.cox.ph_test { trend::ROUNDS } else { 0 });
    let lengths = [
        Layout::new(design).length,
        events::length(design),
        cells::length(design),
        (events::MAX_BINS + cells::max_cells(design)) * (count + 1),
        scores::length(count + 1) + extremes::length(count),
    ];
    Shape {
        rounds: (FIRST_ROUNDS + schedule().len() + test) as u32,
        length: lengths.into_iter().fold(scores::NORM_BINS, usize::max),
    }
}

/// What the first two rounds have measured.
struct Start {
    moments: Moments,
    weights: Weights,
    /// The typical weight of an event in relation to the mean weight, if that is below 1.
    event_weight: f64,
    events: Events,
}

impl Start {
    fn new(design: &Design, sums: &[PublishedSum]) -> Option<Self> {
        let [first, second] = sums.first_chunk()?;
        let moments = Moments::decode(design, &first.values, first.noise);
        let factor = 1.0 / moments.weight_mean;
        let bound = design.weight.as_ref().map_or(1.0, |weight| weight.range.1 * factor);
        let weights = Weights { factor, scale: bound.clamp(1.0, MAX_WEIGHT_SCALE) };
        Some(Self {
            events: Events::decode(design, second, moments.units, weights.scale),
            moments,
            weights,
            event_weight: (design.event_weight * factor).min(1.0),
        })
    }

    /// Returns the typical weighted number of events of a unit that has any.
    fn event_norm(&self) -> f64 {
        let per_unit = self.events.per_unit;
        self.weights.scale * per_unit.mean * per_unit.inequality.sqrt() * self.event_weight
    }
}

/// The state derived from the published sums once the first rounds are complete.
struct State {
    start: Start,
    surface: Surface,
    progress: Progress,
    /// The parameters at which the risk sets were last measured.
    measured_at: Vec<f64>,
}

impl State {
    fn replay(design: &Design, sums: &[PublishedSum]) -> Option<Self> {
        let ([_, _, at_risk, counts], later) = sums.split_first_chunk::<FIRST_ROUNDS>()?;
        let (start, noise) = (Start::new(design, sums)?, counts.noise);
        let cells = Cells::new(&start.events, at_risk, start.weights);
        let counts = EventCounts::decode(&cells, counts, start.event_norm());
        let axis = TimeAxis::from_events(start.events.grid.clone(), &counts.bins, counts.bin_noise);
        let sizes = Sizes {
            units: start.moments.units,
            events: start.events.total.max(noise),
            event_norm: start.event_norm(),
            event_weight: start.event_weight,
            events_per_unit: start.events.recurrence,
            term_count: design.terms.len(),
            noise,
        };
        let mut surface = Surface::new(axis, cells, counts, sizes, design.methods);
        // Splitting follow-up does not change a person's score, so a person counts as many rows as they have events.
        let (mut moments, per_unit) = (start.moments.clone(), start.events.per_unit);
        (moments.rows_per_unit, moments.row_inequality) = (per_unit.mean, per_unit.inequality);
        let events = surface.weighted_events().iter().sum::<f64>().max(noise) / per_unit.mean;
        let mut progress = Progress::new(Newton::start(design, &moments, &[events], noise));
        let mut measured_at = Vec::new();
        for (task, sum) in schedule().into_iter().zip(later) {
            match task {
                Task::Residuals(correction) => {
                    surface.correct(&sum.values, &progress.newton.point, correction);
                    measured_at.clone_from(&progress.newton.point.parameters);
                }
                Task::Newton(phase) => progress.advance(design, phase, sum),
            }
        }
        Some(Self { start, surface, progress, measured_at })
    }

    fn trend(&self) -> Trend<'_> {
        let Progress { newton, pooled, .. } = &self.progress;
        Trend { surface: &self.surface, newton, pooled }
    }

    fn strata(&self) -> Vec<Stratum> {
        let Surface { cells, cell_events, cell_weights, .. } = &self.surface;
        let stratum = |stratum: usize| {
            let own = || cells.range(stratum);
            let positive = |cell: usize| cell_events[cell].max(f64::MIN_POSITIVE);
            let used: f64 = own().map(|cell| cell_weights[cell] * positive(cell)).sum();
            Stratum {
                records: None,
                events: own().map(|cell| cell_events[cell]).sum(),
                weight: used / own().map(positive).sum::<f64>(),
            }
        };
        (0..cells.stratum_count()).map(stratum).collect()
    }
}

/// Returns the computation of the round that follows the `earlier` sums, or `None` after the last round.
pub(super) fn round(design: Design, earlier: &[PublishedSum]) -> Option<Box<dyn RoundProgram>> {
    let Some(later) = earlier.get(FIRST_ROUNDS..) else { return first_round(design, earlier) };
    let (state, tasks) = (State::replay(&design, earlier)?, schedule());
    let (surface, newton) = (&state.surface, &state.progress.newton);
    let task = tasks.get(later.len());
    let centring = surface.centring(&newton.point, !matches!(task, Some(Task::Residuals(_))));
    Some(match task {
        Some(Task::Residuals(_)) => Box::new(ResidualRound {
            reader: RowReader::new(design, &newton.point, centring),
            cells: surface.cells.clone(),
            scales: surface.scales,
        }),
        Some(Task::Newton(phase)) => {
            let scorer = Scorer::new(&design, &newton.point, None).with_centring(centring);
            state.progress.round(scorer, *phase)
        }
        None if design.cox.ph_test && later.len() < tasks.len() + trend::ROUNDS => {
            let reader = RowReader::new(design, &newton.point, centring);
            Box::new(state.trend().round(
                reader,
                newton.leverage_limit(true),
                &later[tasks.len()..],
            ))
        }
        None => return None,
    })
}

fn first_round(design: Design, earlier: &[PublishedSum]) -> Option<Box<dyn RoundProgram>> {
    Some(match earlier {
        [] => Box::new(MomentRound { layout: Layout::new(&design), design }),
        [_] => Box::new(EventRound::new(design)),
        [_, _] => {
            let start = Start::new(&design, earlier)?;
            Box::new(AtRiskRound::new(design, start.events.grid, start.weights))
        }
        [.., at_risk] => {
            let start = Start::new(&design, earlier)?;
            let (cells, norm) =
                (Cells::new(&start.events, at_risk, start.weights), start.event_norm());
            Box::new(CountRound {
                design,
                grid: start.events.grid,
                cells,
                weights: start.weights,
                norm,
            })
        }
    })
}

/// Computes the result from the sums of all rounds.
pub(super) fn fit(design: &Design, sums: &[PublishedSum]) -> Option<Fit> {
    let state = State::replay(design, sums)?;
    let Progress { newton, pooled, .. } = &state.progress;
    let counts = state.start.moments.counts(design, Some(state.start.events.total));
    let mut fit = sandwich::estimate(design, newton, pooled, counts);
    errors::include(&mut fit, design, &state.surface, newton, pooled, &state.measured_at);
    fit.strata = state.strata();
    fit.largest_levels = state.start.moments.largest_levels();
    fit.ph_test = state.trend().test(sums.get(FIRST_ROUNDS + schedule().len()..)?);
    Some(fit)
}
