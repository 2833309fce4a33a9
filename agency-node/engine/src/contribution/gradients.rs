//! The sum of clipped gradients over a sample of any size.

use std::borrow::Cow;

use rand_core::RngCore as _;
use tributary_data::{Dataset, Persons};
use tributary_dp::SecretRng;
use tributary_dp::sum::BoundedSum;
use tributary_job::{Centre, ModelState, OperationPlan};
use tributary_training::batch::SUM_GROUP_ROWS;
use tributary_training::local::Source;
use tributary_training::positions::Positions;
use tributary_training::trainer::TrainerError;
use tributary_training::trainer::module::{BatchSum, ModuleTraining};
use tributary_training::{Batch, ClippedSum, MICROBATCH, Rows, SelectedUnits, Trainer};

use super::{ContributionError, LocalSum};

/// What a trainer that [uses positions](Trainer::uses_positions) needs besides the rows of a sum.
pub(super) struct Placement {
    pub(super) positions: Positions,
    /// Number of units, from the first on, that belong to the sample. All later ones are padding.
    pub(super) sampled_units: usize,
}

/// Where a round takes its gradients, which is at the state's model unless the job has [centring](tributary_job::Centring).
struct GradientPoint<'a> {
    parameters: Cow<'a, [f32]>,
    centre: Option<Centre>,
    /// The label that replaces those of all records.
    label: Option<f32>,
}

impl<'a> GradientPoint<'a> {
    fn new(operation: &OperationPlan, state: &'a ModelState) -> Self {
        let measuring = operation.centring.filter(|centring| centring.is_measuring(state));
        let centre = operation.centring.and_then(|centring| centring.centre(state));
        let parameters = match &centre {
            Some(centre) => centre.centred_parameters(&state.parameters).into(),
            None if measuring.is_some() => vec![0.0; state.parameters.len()].into(),
            None => state.parameters.as_slice().into(),
        };
        Self { parameters, centre, label: measuring.map(|centring| centring.label()) }
    }
}

/// Sums clipped gradients in chunks of privacy units, so that a large batch is never entirely in memory.
///
/// The summation tree is one level deeper than the trainer's. Gradients are summed within a microbatch, then over a
/// chunk's microbatches, and then over chunks. `table_float_error` bounds the rounding error of this three-level sum.
///
/// # Errors
/// Returns errors of the trainer.
pub(super) fn sum_chunks(
    operation: &OperationPlan,
    data: &Dataset,
    trainer: &mut dyn Trainer,
    state: &ModelState,
    chunks: Vec<UnitChunk>,
    mut placement: Option<Placement>,
) -> Result<LocalSum, ContributionError> {
    let clip_norm = operation.clip_norm_at(state);
    if let Some(module) = trainer.module_training() {
        return sum_batch(operation, data, module, state, &chunks);
    }
    let mut selected = SelectedUnits::default();
    // Some trainers compute the sum directly from the dataset's table of records (`table_sum`). The others receive the
    // rows chunk by chunk below.
    let table_sum_chunks = chunks.iter().filter(|_| trainer.supports_table_sums());
    table_sum_chunks.for_each(|chunk| selected.append(&chunk.rows, chunk.lengths.as_deref()));
    let table_sum =
        trainer.table_sum(&state.parameters, (data, &state.normalisation), &selected, clip_norm);
    if let Some(ClippedSum { sum, non_finite, unclipped, .. }) = table_sum? {
        let sum = BoundedSum::trust_gradients(sum, clip_norm, unclipped, selected.len());
        return Ok(LocalSum { non_finite, ..sum.into() });
    }
    let point = GradientPoint::new(operation, state);
    // The first chunk's sum becomes the total, which saves a vector of twice the model's size.
    let mut total: Option<Vec<f64>> = None;
    let (mut non_finite, mut unclipped, mut units) = (0, 0, 0);
    let mut features = Vec::new();
    for chunk in chunks {
        let mut chunk_sum = None;
        for part in chunk.split(data.rows_per_call()) {
            data.features(&part.rows, &state.normalisation, &mut features);
            let mut labels = data.training_targets(&part.rows, &state.normalisation);
            if let Some(label) = point.label {
                labels.fill(label);
            }
            let rows = Rows::new(&features, data.input_width())?;
            let batch = match &part.lengths {
                None => Batch::new(rows, &labels),
                Some(lengths) => Batch::with_units(rows, &labels, lengths),
            };
            let draws;
            let mut batch = batch?.with_centre(point.centre.as_ref());
            if let Some(Placement { positions, sampled_units }) = &mut placement {
                let sampled = part.unit_count().min(*sampled_units);
                *sampled_units -= sampled;
                draws = positions.draw(&batch);
                batch = batch.with_draws(&draws, part.unit_count() - sampled)?;
            }
            let clipped = trainer.clipped_gradient_sum(&point.parameters, &batch, clip_norm)?;
            if clipped.sum.len() != trainer.sum_len() {
                return Err(ContributionError::GradientLength);
            }
            add_to(&mut chunk_sum, clipped.sum);
            non_finite += clipped.non_finite;
            // Such a unit adds 0 to the centred count, which is within the ±1/2 of any other.
            let ignored = if operation.ignores_zero_gradients { clipped.zero } else { 0 };
            unclipped += clipped.unclipped - ignored;
            units += part.unit_count() - batch.padding() - ignored;
        }
        chunk_sum.into_iter().for_each(|sum| add_to(&mut total, sum));
    }
    if operation.counts_only_clipped {
        (unclipped, units) = (0, usize::saturating_sub(units, unclipped + non_finite));
    }
    let values = total.unwrap_or_else(|| vec![0.0; trainer.sum_len()]);
    let sum = BoundedSum::trust_gradients(values, clip_norm, unclipped, units);
    Ok(LocalSum { non_finite, ..sum.into() })
}

/// Takes the sample as one batch of a researcher's module. Every record counts with the batch's gradient, which is clipped to the
/// range of the encoding. That bounds no record's influence, so a job with noise is refused.
fn sum_batch(
    operation: &OperationPlan,
    dataset: &Dataset,
    module: &mut dyn ModuleTraining,
    state: &ModelState,
    chunks: &[UnitChunk],
) -> Result<LocalSum, ContributionError> {
    if operation.release().is_some() {
        let what = "clip each record's gradient";
        return Err(TrainerError::Unsupported { trainer: "python", what }.into());
    }
    let rows = Vec::from_iter(chunks.iter().flat_map(|chunk| &chunk.rows).copied());
    let (model, clip_norm) = (&state.parameters[..], operation.clip_norm_at(state));
    let batch = module.gradient((model, &state.normalisation), Source { dataset, rows: &rows })?;
    let BatchSum { values, used, clipped } = batch.to_sum(rows.len(), clip_norm);
    let (unclipped, units) =
        if operation.counts_only_clipped { (0, clipped) } else { (used - clipped, used) };
    let sum = BoundedSum::trust_gradients(values, clip_norm, unclipped, units);
    Ok(LocalSum { non_finite: batch.skipped, ..sum.into() })
}

fn add_to(total: &mut Option<Vec<f64>>, terms: Vec<f64>) {
    match total {
        Some(total) => total.iter_mut().zip(&terms).for_each(|(sum, term)| *sum += term),
        None => *total = Some(terms),
    }
}

/// A chunk of complete privacy units that are held in memory together.
pub(super) struct UnitChunk {
    pub(super) rows: Vec<u32>,
    /// Number of rows of each unit. `None` if each row is a unit.
    pub(super) lengths: Option<Vec<u32>>,
}

impl UnitChunk {
    pub(super) fn unit_count(&self) -> usize {
        self.lengths.as_ref().map_or(self.rows.len(), Vec::len)
    }

    /// Splits the chunk into parts of at most `max_rows` rows, or of a microbatch if units have several rows.
    ///
    /// `table_float_error` still holds if the parts are added up first. It allows any order for units of one row, and
    /// for others 64 additions after a microbatch's sum, of which the parts and their microbatches take at most 36.
    fn split(self, max_rows: usize) -> Vec<Self> {
        match self.lengths {
            _ if self.rows.len() <= max_rows => vec![self],
            None => self
                .rows
                .chunks(max_rows)
                .map(|rows| Self { rows: rows.to_vec(), lengths: None })
                .collect(),
            Some(_) => group_units(self.unit_rows(), max_rows.max(MICROBATCH)),
        }
    }

    /// Returns the row indices of each privacy unit.
    pub(super) fn unit_rows(&self) -> impl Iterator<Item = &[u32]> {
        let mut rest = &self.rows[..];
        (0..self.unit_count()).map_while(move |unit| {
            let length = self.lengths.as_ref().map_or(1, |lengths| lengths[unit] as usize);
            rest.split_off(..length)
        })
    }

    /// Removes the records that `keeps` rejects, and any unit that becomes empty.
    pub(super) fn retain(&mut self, mut keeps: impl FnMut(u32) -> bool) {
        let Some(lengths) = &mut self.lengths else { return self.rows.retain(|row| keeps(*row)) };
        let mut rows = std::mem::take(&mut self.rows).into_iter();
        for length in lengths.iter_mut() {
            let before = self.rows.len();
            self.rows.extend(rows.by_ref().take(*length as usize).filter(|row| keeps(*row)));
            *length = (self.rows.len() - before) as u32;
        }
        lengths.retain(|length| *length > 0);
    }
}

/// Splits the sampled units into chunks of at most [`SUM_GROUP_ROWS`] rows.
pub(super) fn chunk_units(persons: Option<&Persons>, sample: &[u32]) -> Vec<UnitChunk> {
    let Some(persons) = persons else {
        let chunk = |rows: &[u32]| UnitChunk { rows: rows.to_vec(), lengths: None };
        return sample.chunks(SUM_GROUP_ROWS).map(chunk).collect();
    };
    chunk_persons(sample.iter().map(|person| persons.rows_of(*person)))
}

/// Like [`chunk_units`], but draws a new random sample from a unit that has more rows than a round uses, so that all
/// of them count in the course of training. A unit's sample is independent of the other units.
pub(super) fn draw_chunks(
    data: &Dataset,
    persons: Option<&Persons>,
    sample: &[u32],
    rng: &mut SecretRng,
) -> Vec<UnitChunk> {
    // A call to a trainer program takes time even without rows, so omitting it would reveal an empty sample.
    if sample.is_empty() {
        return vec![UnitChunk { rows: Vec::new(), lengths: None }];
    }
    let Some(persons) = persons else { return chunk_units(None, sample) };
    if persons.max_drawn_rows() == MICROBATCH {
        return chunk_persons(
            sample.iter().map(|unit| persons.draw_rows(*unit, || rng.next_u64())),
        );
    }
    // Under `data.max_windows_per_text`, most texts may be sampled. With one key for the round, an added text changes no other
    // text's windows even for fixed randomness, which the privacy audit relies on.
    let key = rng.next_u64();
    chunk_persons(sample.iter().map(|text| {
        // A text without windows must not fail the round, which would reveal it. It draws no row.
        let first_window = persons.rows_of(*text).first().copied().unwrap_or_default();
        persons.draw_rows(*text, data.window_draws(first_window, key))
    }))
}

pub(super) fn chunk_persons(units: impl Iterator<Item = impl AsRef<[u32]>>) -> Vec<UnitChunk> {
    group_units(units, SUM_GROUP_ROWS)
}

fn group_units(units: impl Iterator<Item = impl AsRef<[u32]>>, max_rows: usize) -> Vec<UnitChunk> {
    let mut out: Vec<(Vec<u32>, Vec<u32>)> = Vec::new();
    for unit in units {
        let person_rows = unit.as_ref();
        match out.last_mut() {
            Some((rows, lengths)) if rows.len() + person_rows.len() <= max_rows => {
                rows.extend_from_slice(person_rows);
                lengths.push(person_rows.len() as u32);
            }
            _ => out.push((person_rows.to_vec(), vec![person_rows.len() as u32])),
        }
    }
    let chunk = |(rows, lengths)| UnitChunk { rows, lengths: Some(lengths) };
    out.into_iter().map(chunk).collect()
}
