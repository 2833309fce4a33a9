//! A [`Dataset`]'s contribution to the statistics round, which estimates each feature's mean and variance before
//! training.

use tributary_job::sum::{Accumulator, Bound, BoundedSum};

use super::Dataset;

impl Dataset {
    /// Sums `(present, u, u^2)` for each of the `F` numeric features over privacy units, which are records or, if the
    /// dataset has them and `by_person` is set, persons. `u` is the cell scaled to `[-1, 1]` by its public bounds.
    ///
    /// The inputs of each text of hashed words follow, scaled to the norm `sqrt(3)`.
    ///
    /// A record's vector has a norm of at most `sqrt(3 F)`, where `F` counts the texts too. That is the plan's `clip_norm`, so only
    /// persons are scaled down, apart from a text's rounding error.
    ///
    /// # Panics
    /// If there is no such unit.
    pub fn sum_moments(&self, units: &[u32], by_person: bool, clip_norm: f64) -> BoundedSum {
        let (persons, length) =
            (self.persons.as_ref().filter(|_| by_person), 3 * self.numeric_count);
        let is_exact = !by_person && self.words.is_none();
        let bound = if is_exact { Bound::inclusive(clip_norm) } else { Bound::new(clip_norm) };
        let mut sum = Accumulator::new(length + self.bucket_count(), bound);
        for unit in units {
            let rows = persons.map_or(std::slice::from_ref(unit), |persons| persons.rows_of(*unit));
            sum.add(|out| {
                let (moments, _) = out.dense(length, 0);
                rows.iter().for_each(|row| add_moments(self.numerics.row(*row as usize), moments));
                if self.words.is_some() {
                    rows.iter().for_each(|row| self.add_words(*row as usize, length, out));
                }
            });
        }
        sum.finish()
    }
}

fn add_moments(cells: &[f32], sum: &mut [f64]) {
    for (u, moments) in cells.iter().zip(sum.chunks_exact_mut(3)) {
        if !u.is_nan() {
            let u = f64::from(*u);
            moments[0] += 1.0;
            moments[1] += u;
            moments[2] += u * u;
        }
    }
}
