//! A [`Dataset`]'s contribution to the statistics round, which estimates each feature's mean and variance before
//! training.
//!
//! Sums follow the order that [`crate::sums`] defines: in f64, per microbatch, then per group of microbatches, then
//! over groups.

use super::Dataset;
use crate::sums::{ClipNormError, MICROBATCH, SUM_GROUP_ROWS, check_clip_norm, clip_factor};

impl Dataset {
    /// Returns the contribution to the statistics round: `(present, u, u^2)` for each of the `F` numeric features,
    /// summed over the given records (`3 F` values). `u` is the cell scaled to `[-1, 1]` by its public bounds.
    ///
    /// One record adds `(1, u, u^2)`, or zeros for a missing cell, so its vector has an L2 norm of at most `sqrt(3 F)`
    /// by construction. That is the round's clip norm, so no record needs to be scaled down.
    pub fn statistics_contribution(&self, rows: &[u32]) -> Vec<f64> {
        self.sum_in_groups(rows, |microbatch, sum| self.add_moments(microbatch, sum))
    }

    /// As [`Dataset::statistics_contribution`], with persons as privacy units: each person's rows are
    /// summed, the sum is clipped to `clip_norm` in L2 as one vector, and the clipped vectors are
    /// summed. All zeros if the specification names no person column.
    ///
    /// The plan clips at `sqrt(3 F)`, so the L2 norm of a person's vector never exceeds the largest possible norm of a
    /// single record's vector.
    ///
    /// # Errors
    /// [`ClipNormError`].
    ///
    /// # Panics
    /// If there is no such person (which would be a bug, because person indices come from this process's own sampler).
    pub fn statistics_contribution_of_persons(
        &self,
        persons: &[u32],
        clip_norm: f64,
    ) -> Result<Vec<f64>, ClipNormError> {
        check_clip_norm(clip_norm)?;
        let mut person_sum = vec![0.0; 3 * self.numeric_count];
        let Some(grouped) = &self.persons else { return Ok(person_sum) };
        Ok(self.sum_in_groups(persons, |microbatch, sum| {
            for person in microbatch {
                person_sum.fill(0.0);
                self.add_moments(grouped.rows_of(*person), &mut person_sum);
                let squared = person_sum.iter().map(|v| v * v).sum();
                let factor = clip_factor(clip_norm, squared).unwrap_or(0.0);
                sum.iter_mut().zip(&person_sum).for_each(|(s, v)| *s += factor * v);
            }
        }))
    }

    /// Sums over `units` hierarchically. `add` accumulates one microbatch.
    fn sum_in_groups(&self, units: &[u32], mut add: impl FnMut(&[u32], &mut [f64])) -> Vec<f64> {
        let mut total = vec![0.0; 3 * self.numeric_count];
        let (mut group_sum, mut microbatch_sum) = (total.clone(), total.clone());
        for group in units.chunks(SUM_GROUP_ROWS) {
            group_sum.fill(0.0);
            for microbatch in group.chunks(MICROBATCH) {
                microbatch_sum.fill(0.0);
                add(microbatch, &mut microbatch_sum);
                group_sum.iter_mut().zip(&microbatch_sum).for_each(|(sum, v)| *sum += v);
            }
            total.iter_mut().zip(&group_sum).for_each(|(sum, v)| *sum += v);
        }
        total
    }

    /// Adds `(present, u, u^2)` of every given record.
    fn add_moments(&self, rows: &[u32], sum: &mut [f64]) {
        for row in rows {
            let cells = self.numerics.row(*row as usize);
            for (u, moments) in cells.iter().zip(sum.chunks_exact_mut(3)) {
                if !u.is_nan() {
                    let u = f64::from(*u);
                    moments[0] += 1.0;
                    moments[1] += u;
                    moments[2] += u * u;
                }
            }
        }
    }
}
