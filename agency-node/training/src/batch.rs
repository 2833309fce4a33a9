//! Borrowed views of feature rows, labels and privacy units, and their division into microbatches.
//!
//! This module is independent of models and data sources.

use std::ops::Range;

use tributary_job::Centre;

pub use tributary_data::sums::{MICROBATCH, SUM_GROUP_ROWS};

use crate::error::TrainerError;

/// Feature rows, row major.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Rows<'a> {
    values: &'a [f32],
    width: usize,
}

/// Feature rows with one label each. A label is 1.0 or 0.0 for a binary model, and otherwise a class index or the
/// encoding that [`Target`](crate::Target) describes. In a model that predicts counts, each label consists of two
/// numbers. With several targets, it has one for each task.
///
/// A *unit* is a privacy unit, whose gradient is clipped as a whole: one record or, if the batch was created by
/// [`Batch::with_units`], consecutive records of one person.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Batch<'a> {
    rows: Rows<'a>,
    labels: &'a [f32],
    units: Option<&'a [u32]>,
    centre: Option<&'a Centre>,
    draws: Option<&'a [u32]>,
    padding: usize,
}

/// Iterator over the microbatches of a batch. Each holds as many whole consecutive units as fit.
#[derive(Debug, Clone)]
struct Microbatches<'a> {
    rest: Batch<'a>,
}

impl<'a> Rows<'a> {
    /// A view of `values` as rows of `width` inputs.
    ///
    /// # Errors
    /// [`TrainerError::RaggedRows`] if the width is zero or the number of values is not a multiple of the width.
    pub fn new(values: &'a [f32], width: usize) -> Result<Self, TrainerError> {
        if width == 0 || !values.len().is_multiple_of(width) {
            return Err(TrainerError::RaggedRows { values: values.len(), width });
        }
        Ok(Self { values, width })
    }

    /// Number of rows.
    pub fn len(&self) -> usize {
        self.values.len() / self.width
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Inputs per row.
    pub fn width(&self) -> usize {
        self.width
    }

    /// All values, row major.
    pub fn values(&self) -> &'a [f32] {
        self.values
    }

    /// Rows in groups of [`MICROBATCH`]; the last group may be shorter.
    pub fn microbatches(&self) -> impl Iterator<Item = Rows<'a>> + use<'a> {
        let width = self.width;
        self.values.chunks(MICROBATCH * width).map(move |values| Rows { values, width })
    }
}

impl<'a> Batch<'a> {
    /// Rows with their labels.
    ///
    /// # Errors
    /// [`TrainerError::LabelCount`] unless every row has the same number of label values, at least one.
    pub fn new(rows: Rows<'a>, labels: &'a [f32]) -> Result<Self, TrainerError> {
        if labels.len() < rows.len() || !labels.len().is_multiple_of(rows.len()) {
            return Err(TrainerError::LabelCount { rows: rows.len(), labels: labels.len() });
        }
        Ok(Self { rows, labels, units: None, centre: None, draws: None, padding: 0 })
    }

    /// Rows with their labels, where unit i is the next `lengths[i]` rows.
    ///
    /// # Errors
    /// As [`Batch::new`], and [`TrainerError::Units`] if a length is 0 or above [`MICROBATCH`], or
    /// the lengths do not add up to the number of rows.
    pub fn with_units(
        rows: Rows<'a>,
        labels: &'a [f32],
        lengths: &'a [u32],
    ) -> Result<Self, TrainerError> {
        let batch = Self::new(rows, labels)?;
        let covered: u64 = lengths.iter().map(|n| u64::from(*n)).sum();
        if covered != rows.len() as u64
            || lengths.iter().any(|n| *n == 0 || *n as usize > MICROBATCH)
        {
            return Err(TrainerError::Units { rows: rows.len(), units: lengths.len() });
        }
        Ok(Self { units: Some(lengths), ..batch })
    }

    /// Asks for the gradients of a linear classifier whose input, the row or its scaled embedding, is first centred.
    #[must_use]
    pub fn with_centre(self, centre: Option<&'a Centre>) -> Self {
        Self { centre, ..self }
    }

    /// The map to apply to the input of the model's only trained layer, if any.
    pub fn centre(&self) -> Option<&'a Centre> {
        self.centre
    }

    /// Gives each row the draw that decides its [position](crate::positions), and marks the last `padding` units as
    /// padding. Only a trainer that [uses positions](crate::Trainer::uses_positions) may receive such a batch.
    ///
    /// # Errors
    /// [`TrainerError::Positions`] unless there is one draw per row, and at least `padding` units.
    pub fn with_draws(self, draws: &'a [u32], padding: usize) -> Result<Self, TrainerError> {
        if draws.len() != self.len() || padding > self.unit_count() {
            return Err(TrainerError::Positions);
        }
        Ok(Self { draws: Some(draws), padding, ..self })
    }

    /// The draws from [`Batch::with_draws`].
    pub fn draws(&self) -> Option<&'a [u32]> {
        self.draws
    }

    /// Number of units at the end that only hide the sample's size. A clipped sum computes them like any other, and leaves
    /// them out of its result and its counts.
    pub fn padding(&self) -> usize {
        self.padding
    }

    /// Number of units, including the padding.
    pub fn unit_count(&self) -> usize {
        self.units.map_or(self.len(), <[u32]>::len)
    }

    /// Returns the same records with other inputs, one row for each.
    pub(crate) fn with_rows(self, rows: Rows<'a>) -> Self {
        Self { rows, ..self }
    }

    /// Applies the centre to the rows themselves, for a model whose layer reads them. `buffer` holds the new rows.
    pub(crate) fn centre_rows<'b>(self, buffer: &'b mut Vec<f32>) -> Batch<'b>
    where
        'a: 'b,
    {
        let (Some(centre), Rows { values, width }) = (self.centre, self.rows) else { return self };
        values.clone_into(buffer);
        buffer.chunks_exact_mut(width).for_each(|row| centre.apply(row));
        Batch { rows: Rows { values: buffer, width }, centre: None, ..self }
    }

    /// The feature rows.
    pub fn rows(&self) -> Rows<'a> {
        self.rows
    }

    /// The labels, row major.
    pub fn labels(&self) -> &'a [f32] {
        self.labels
    }

    /// Number of values in one record's label.
    pub fn label_width(&self) -> usize {
        self.labels.len().checked_div(self.len()).unwrap_or(1)
    }

    /// Number of rows of each unit; `None` if every record is a unit of its own.
    pub fn units(&self) -> Option<&'a [u32]> {
        self.units
    }

    /// The rows of each unit, in order.
    pub fn unit_ranges(&self) -> impl Iterator<Item = Range<usize>> + use<'a> {
        let (units, count) = (self.units, self.unit_count());
        let mut next = 0;
        (0..count).map(move |i| {
            let start = next;
            next += units.map_or(1, |lengths| lengths[i] as usize);
            start..next
        })
    }

    /// Number of records.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty()
    }

    /// Splits the batch into microbatches of at most [`MICROBATCH`] records, each with as many whole units as fit. If
    /// each record is a unit, all microbatches but the last are full.
    pub fn microbatches(&self) -> impl Iterator<Item = Batch<'a>> + use<'a> {
        Microbatches { rest: Self { draws: None, padding: 0, ..*self } }
    }
}

impl<'a> Iterator for Microbatches<'a> {
    type Item = Batch<'a>;

    fn next(&mut self) -> Option<Batch<'a>> {
        let (label_width, records) = (self.rest.label_width(), self.rest.len());
        let Batch { rows, labels, units, .. } = self.rest;
        if labels.is_empty() {
            return None;
        }
        let (mut row_count, mut unit_count) = (0, 0);
        for length in units.unwrap_or_default() {
            if row_count + *length as usize > MICROBATCH {
                break;
            }
            row_count += *length as usize;
            unit_count += 1;
        }
        if units.is_none() {
            row_count = records.min(MICROBATCH);
        }
        let (labels, other_labels) = labels.split_at(row_count * label_width);
        let (values, other_values) = rows.values.split_at(row_count * rows.width);
        let width = rows.width;
        self.rest = Batch {
            rows: Rows { values: other_values, width },
            labels: other_labels,
            units: units.map(|lengths| &lengths[unit_count..]),
            ..self.rest
        };
        let units = units.map(|lengths| &lengths[..unit_count]);
        Some(Batch { rows: Rows { values, width }, labels, units, ..self.rest })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn rows_must_be_whole_and_labels_must_match() {
        assert!(Rows::new(&[0.0; 6], 3).is_ok());
        assert!(matches!(Rows::new(&[0.0; 7], 3), Err(TrainerError::RaggedRows { .. })));
        assert!(matches!(Rows::new(&[], 0), Err(TrainerError::RaggedRows { .. })));
        let rows = Rows::new(&[0.0; 6], 3).unwrap();
        assert!(matches!(Batch::new(rows, &[1.0]), Err(TrainerError::LabelCount { .. })));
    }

    #[test]
    fn microbatches_cover_every_record_once() {
        let values: Vec<f32> = (0..600 * 2).map(|v| v as f32).collect();
        let labels: Vec<f32> = (0..600).map(|v| v as f32).collect();
        let batch = Batch::new(Rows::new(&values, 2).unwrap(), &labels).unwrap();
        let parts: Vec<_> = batch.microbatches().collect();
        assert_eq!(parts.iter().map(Batch::len).collect::<Vec<_>>(), [256, 256, 88]);
        let seen: Vec<f32> = parts.iter().flat_map(|p| p.rows().values().to_vec()).collect();
        assert_eq!(seen, values);
        let seen: Vec<f32> = parts.iter().flat_map(|p| p.labels().to_vec()).collect();
        assert_eq!(seen, labels);
    }

    #[test]
    fn units_must_cover_the_rows_and_fit_a_microbatch() {
        let (values, labels) = (vec![0.0; 300], vec![0.0; 300]);
        let rows = Rows::new(&values, 1).unwrap();
        let units = |lengths: &[u32]| Batch::with_units(rows, &labels, lengths).map(|_| ());
        assert!(units(&[256, 44]).is_ok());
        for wrong in [&[257, 43][..], &[256, 43], &[256, 45], &[256, 0, 44], &[], &[u32::MAX, 4]] {
            assert!(matches!(units(wrong), Err(TrainerError::Units { .. })), "{wrong:?}");
        }
        let batch = Batch::new(rows, &labels).unwrap();
        assert_eq!(
            batch.unit_ranges().collect::<Vec<_>>(),
            (0..300).map(|i| i..i + 1).collect::<Vec<_>>()
        );
    }

    proptest! {
        #[test]
        fn no_unit_straddles_a_microbatch_and_none_is_lost(lengths in
            proptest::collection::vec(prop_oneof![1u32..=16, 1u32..=256], 0..60)) {
            let count: u32 = lengths.iter().sum();
            let labels: Vec<f32> = (0..count).map(|v| v as f32).collect();
            let batch = Batch::with_units(Rows::new(&labels, 1).unwrap(), &labels, &lengths).unwrap();
            let parts: Vec<_> = batch.microbatches().collect();
            let seen: Vec<u32> = parts.iter().flat_map(|p| p.units().unwrap().to_vec()).collect();
            prop_assert_eq!(&seen, &lengths);
            let seen: Vec<f32> = parts.iter().flat_map(|p| p.labels().to_vec()).collect();
            prop_assert_eq!(&seen, &labels);
            for part in &parts {
                prop_assert!(!part.is_empty() && part.len() <= MICROBATCH);
                prop_assert_eq!(part.unit_ranges().last().unwrap().end, part.len());
                prop_assert_eq!(part.rows().values(), part.labels());
            }
            // Any two neighbouring microbatches together hold more than `MICROBATCH` records. The bound on the sum's
            // floating-point error (`unit_float_error`) relies on this.
            prop_assert!(parts.windows(2).all(|w| w[0].len() + w[1].len() > MICROBATCH));
        }
    }
}
