//! The round that measures how far the hazards and the mean terms of the risk sets are from the data.
//!
//! For each bin and each cell, a unit adds its *residual*, which is its events less its expected events, and its
//! *deviation*, which is its expected events times the distance of its whitened terms from the risk set's mean. Its
//! residuals over all bins and cells are clipped together, and so are its deviations. Each kind has half of the squared
//! sensitivity, so the unit's vector has a norm of at most 1.

use std::f64::consts::FRAC_1_SQRT_2;

use super::cells::{Cells, MAX_STRATUM_CELLS};
use super::margins::Margins;
use super::rows::RowReader;
use crate::linear_algebra::dot;
use crate::{Contribution, RoundProgram, Unit};

/// The clip norm of the deviations, divided by the square root of the number of terms. If a share `r` of the units has
/// events, it is `1.5 / sqrt(r)` times a typical deviation.
const DEVIATION_CLIP: f64 = 1.5;

/// The clip norms rise where the bins and cells have more than this many standard deviations of the noise as their mean
/// number of events, but by at most the factor `MAX_CLIP_FACTOR`.
const AMPLE_EVENTS_PER_NOISE: f64 = 12.0;
const MAX_CLIP_FACTOR: f64 = 4.0;

/// The factors by which a round multiplies the residuals and deviations of one kind of sum.
#[derive(Debug, Clone, Copy)]
pub(super) struct Factors {
    pub residual: f64,
    pub deviation: f64,
}

/// The factors of the sums by bin and by cell.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scales {
    pub bins: Factors,
    pub cells: Factors,
}

/// The noisy totals from which the clip norms are chosen.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sizes {
    pub units: f64,
    pub events: f64,
    /// The typical weighted number of events of a unit that has any.
    pub event_norm: f64,
    /// The factors of `event_norm` that come from the events' low weight and from their number.
    pub event_weight: f64,
    pub events_per_unit: f64,
    pub term_count: usize,
    /// The standard deviation of a round's noise.
    pub noise: f64,
}

impl Scales {
    pub fn new(cells: &Cells, sizes: Sizes) -> Self {
        let Sizes { units, events, event_norm, event_weight, events_per_unit, term_count, noise } =
            sizes;
        let parts = cells.bin_count.max(cells.count) as f64;
        let ample =
            (events * event_weight / (parts * AMPLE_EVENTS_PER_NOISE * event_norm * noise)).sqrt();
        let norm = event_norm * ample.clamp(1.0, MAX_CLIP_FACTOR);
        // Where events are common, a unit that survives has a residual well beyond 1.
        let residual = FRAC_1_SQRT_2 / (norm * (1.0 + 1.5 * (events / units).clamp(0.0, 1.0)));
        // The whitening divides the terms by the root of the weighted events, so a deviation grows only with that root.
        let typical = (term_count as f64 / (event_weight * events_per_unit)).sqrt();
        let deviation = FRAC_1_SQRT_2 / (norm * DEVIATION_CLIP * typical);
        // A deviation that is spread over many bins has a smaller norm.
        let crossed = (cells.at_risk.iter().sum::<f64>() / units).min(cells.bin_count as f64);
        let factors = |share: f64, spread: f64| Factors {
            residual: share.sqrt() * residual,
            deviation: (share * spread).sqrt() * deviation,
        };
        Self {
            bins: factors(cells.bin_share, (crossed / 2.0).max(1.0)),
            cells: factors(cells.cell_share, 1.0),
        }
    }

    /// Returns the sums of the residuals, for `column` 0, or of the deviations of the term `column - 1`.
    pub fn decode(&self, cells: &Cells, values: &[f64], width: usize, column: usize) -> Margins {
        let part = |values: &[f64], count: usize, factors: Factors| {
            let factor = if column == 0 { factors.residual } else { factors.deviation };
            let sums = values[column..].iter().step_by(width).take(count);
            sums.map(|sum| if factor > 0.0 { sum / factor } else { 0.0 }).collect()
        };
        Margins {
            bins: part(values, cells.bin_count, self.bins),
            cells: part(&values[cells.bin_count * width..], cells.count, self.cells),
        }
    }
}

/// The round. Its vector has a residual and a deviation for each bin, and then for each cell.
pub(super) struct ResidualRound {
    pub reader: RowReader,
    pub cells: Cells,
    pub scales: Scales,
}

impl RoundProgram for ResidualRound {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let (centring, width) = (&self.reader.centring, self.reader.size());
        let (bin_length, block_length) = (self.cells.bin_count * width, MAX_STRATUM_CELLS * width);
        let (by_bin, scratch) = out.dense(bin_length, self.reader.scratch_length());
        // The unit's strata, each with a block of values for its cells.
        let (mut strata, mut by_cell): (Vec<usize>, Vec<f64>) = Default::default();
        for row in unit.rows() {
            let row = self.reader.read(row, unit.agency, scratch);
            let (span, cells) = (row.span, self.cells.of_stratum(row.span.stratum));
            let block =
                strata.iter().position(|known| *known == span.stratum).unwrap_or_else(|| {
                    strata.push(span.stratum);
                    by_cell.resize(strata.len() * block_length, 0.0);
                    strata.len() - 1
                });
            let whitened = &row.whitened[..width];
            for (bin, (hazard, centre)) in centring.along(span).enumerate() {
                let (in_bin, centre) = (&mut by_bin[bin * width..][..width], &centre[..width]);
                let start = block * block_length + (cells[bin] - cells[0]) * width;
                let in_cell = &mut by_cell[start..][..width];
                let expected = row.risk * hazard;
                let residual = f64::from(bin == span.last) * row.event - expected;
                in_bin[0] += residual;
                in_cell[0] += residual;
                for column in 1..width {
                    let deviation = expected * (whitened[column - 1] - centre[column - 1]);
                    in_bin[column] += deviation;
                    in_cell[column] += deviation;
                }
            }
        }
        let Scales { bins, cells } = self.scales;
        let [of_bins, of_cells] =
            [squared_norms(by_bin, width, bins), squared_norms(&by_cell, width, cells)];
        let clip = |squares: f64| FRAC_1_SQRT_2 / squares.sqrt().max(FRAC_1_SQRT_2);
        let clips = Factors {
            residual: clip(of_bins.residual + of_cells.residual),
            deviation: clip(of_bins.deviation + of_cells.deviation),
        };
        scale(by_bin, width, bins, clips);
        scale(&mut by_cell, width, cells, clips);
        for (stratum, block) in strata.iter().zip(by_cell.chunks(block_length)) {
            let start = bin_length + self.cells.of_stratum(*stratum)[0] * width;
            (start..).zip(block).for_each(|(index, value)| out.add(index, *value));
        }
    }
}

/// Returns the squared norms that the residuals and the deviations have after they are multiplied by `factors`.
fn squared_norms(values: &[f64], width: usize, factors: Factors) -> Factors {
    let (mut residuals, mut deviations) = (0.0, 0.0);
    for entry in values.chunks_exact(width) {
        residuals += entry[0] * entry[0];
        deviations += dot(&entry[1..], &entry[1..]);
    }
    Factors {
        residual: residuals * factors.residual * factors.residual,
        deviation: deviations * factors.deviation * factors.deviation,
    }
}

fn scale(values: &mut [f64], width: usize, factors: Factors, clips: Factors) {
    let deviation = factors.deviation * clips.deviation;
    for entry in values.chunks_exact_mut(width) {
        entry[0] *= factors.residual * clips.residual;
        entry[1..].iter_mut().for_each(|value| *value *= deviation);
    }
}
