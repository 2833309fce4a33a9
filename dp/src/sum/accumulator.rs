//! Sums the contributions of privacy units, and clips each of them whatever its program writes.

use super::{Bound, BoundedSum, Contribution};

/// Number of privacy units that are summed before their subtotal is added to the total. Short chains of additions keep
/// one unit's effect on the rounding of the other units' contributions within the plan's allowance for floating-point
/// error.
const GROUP_SIZE: usize = 4096;

/// A sum in progress. The caller adds each privacy unit once, with a program that reads only that unit and public values.
pub struct Accumulator {
    bound: Bound,
    unit: Contribution,
    group: Vec<f64>,
    total: Vec<f64>,
    discarded: Vec<f64>,
    units: usize,
    clipped_rows: u64,
}

impl Accumulator {
    /// Starts a sum of `length` values.
    pub fn new(length: usize, bound: Bound) -> Self {
        Self {
            bound,
            unit: Contribution::new(length),
            group: vec![0.0; length],
            total: vec![0.0; length],
            discarded: vec![0.0; length],
            units: 0,
            clipped_rows: 0,
        }
    }

    /// Adds one unit. `program` receives zeros. A contribution that is not finite adds nothing.
    #[inline]
    pub fn add(&mut self, program: impl Fn(&mut Contribution)) {
        self.add_if(true, program);
    }

    /// Adds a unit if `is_included`. The work is done in either case, so that its duration does not show a filter.
    #[inline]
    pub fn add_if(&mut self, is_included: bool, program: impl Fn(&mut Contribution)) {
        program(&mut self.unit);
        self.close_unit(is_included);
    }

    /// Returns the total of [`Contribution::note_clipped`]. It is exact, and must not leave the agency.
    pub fn clipped_rows(&self) -> u64 {
        self.clipped_rows
    }

    /// Returns the sum.
    pub fn finish(mut self) -> BoundedSum {
        self.close_group();
        std::hint::black_box(self.discarded);
        BoundedSum::new(self.total, self.bound.norm)
    }

    fn close_unit(&mut self, is_included: bool) {
        let sum = if is_included { &mut self.group } else { &mut self.discarded };
        self.unit.move_into(sum, self.bound);
        self.clipped_rows += std::mem::take(&mut self.unit.clipped_rows) * u64::from(is_included);
        self.units += 1;
        if self.units.is_multiple_of(GROUP_SIZE) {
            self.close_group();
        }
    }

    fn close_group(&mut self) {
        for (total, value) in self.total.iter_mut().zip(&mut self.group) {
            *total += std::mem::take(value);
        }
    }
}
