//! Runs descriptive analyses on made-up rows with seeded noise, for tests.

use std::f64::consts::TAU;

use crate::{
    Context, Method, Methods, PublishedSum, Sensitivity, Table, Variable, VariableKind, sum_units,
};

/// The standard deviation of the noise in a single round at epsilon 1, with the row account.
pub(super) const NOISE_AT_EPSILON_ONE: f64 = 4.35;

/// A linear congruential generator, which makes the simulations repeatable.
pub(super) struct Random(pub(super) u64);

impl Random {
    /// Returns a number between 0 and 1, exclusive.
    pub(super) fn uniform(&mut self) -> f64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 12) as f64 + 0.5) / (1_u64 << 52) as f64
    }

    pub(super) fn normal(&mut self) -> f64 {
        (-2.0 * self.uniform().ln()).sqrt() * (TAU * self.uniform()).cos()
    }

    pub(super) fn exponential(&mut self) -> f64 {
        -self.uniform().ln()
    }
}

/// Returns a context of numeric columns, each with its name and bounds.
pub(super) fn context(columns: &[(&str, f64, f64)], is_exact: bool) -> Context {
    let variable = |&(name, min, max): &(&str, f64, f64)| Variable {
        name: name.into(),
        kind: VariableKind::Number { min, max },
    };
    Context {
        variables: columns.iter().map(variable).collect(),
        agencies: vec!["north".into()],
        records_per_person: None,
        is_exact,
        methods: Methods::Version14,
    }
}

/// Returns the sums of all rounds, which together cost as much as one round with this noise. Nothing is clipped, so a
/// method that exceeds its bound is not covered up.
pub(super) fn run(
    method: &dyn Method,
    context: &Context,
    table: &Table,
    noise: f64,
    random: &mut Random,
) -> Vec<PublishedSum> {
    let shape = method.shape(context).unwrap();
    let (noise, mut sums) = (noise * f64::from(shape.rounds).sqrt(), Vec::new());
    for _ in 0..shape.rounds {
        let mut values =
            sum_units(&*method.round(context, &sums), table, shape.length, Sensitivity::Unbounded);
        values.iter_mut().for_each(|value| *value += noise * random.normal());
        sums.push(PublishedSum { values, noise });
    }
    sums
}

/// Returns the squared L2 norm of one unit's contribution to the round after `earlier`, before any clipping.
pub(super) fn squared_norm(
    method: &dyn Method,
    context: &Context,
    earlier: &[PublishedSum],
    unit: &[f64],
) -> f64 {
    let mut table = Table::new(0, context.variables.len());
    table.push_unit(unit);
    let length = method.shape(context).unwrap().length;
    let sum = sum_units(&*method.round(context, earlier), &table, length, Sensitivity::Unbounded);
    sum.iter().map(|value| value * value).sum()
}
