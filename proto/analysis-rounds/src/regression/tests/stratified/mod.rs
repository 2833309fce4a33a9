//! Cox models with strata, entry times and a test of proportional hazards: the model and the tables that their tests share.

mod cohorts;
mod exact;
mod noisy;

use super::{Random, model};
use crate::regression::{CoxOptions, Family, Fit, Input, Quantity, Regression};
use crate::{
    AnalysisError, Context, Method, Methods, PublishedSum, Sensitivity, Table, Variable,
    VariableKind, sum_units,
};

/// One interval of follow-up.
#[derive(Debug, Clone, Copy, Default)]
struct Spell {
    start: f64,
    stop: f64,
    event: f64,
    x: f64,
    z: f64,
    stratum: f64,
    weight: f64,
}

impl Spell {
    fn cells(&self) -> [f64; 7] {
        [self.start, self.stop, self.event, self.x, self.z, self.stratum, self.weight]
    }
}

/// The model `Surv(start, t, y) ~ x + z + strata(s)` with its context.
#[derive(Clone)]
struct Setup {
    model: Regression,
    context: Context,
}

impl Setup {
    fn new(strata: usize, has_persons: bool, is_exact: bool) -> Self {
        let levels = (0..strata).map(|level| level.to_string()).collect();
        let stratifier = Input { quantity: Quantity::from_column("s"), levels, spline: None };
        let cox = CoxOptions {
            entry: Some(Quantity::from_column("start")),
            strata: if strata > 1 { vec![stratifier] } else { Vec::new() },
            ph_test: true,
            ..CoxOptions::default()
        };
        let bounds = [
            ("start", 0.0, 110.0),
            ("t", 0.0, 110.0),
            ("y", 0.0, 1.0),
            ("x", -6.0, 6.0),
            ("z", 0.0, 1.0),
            ("s", 0.0, 200.0),
            ("w", 0.0, 4.0),
        ];
        let variable = |(name, min, max): (&str, f64, f64)| Variable {
            name: name.into(),
            kind: VariableKind::Number { min, max },
        };
        let context = Context {
            variables: bounds.map(variable).into(),
            agencies: vec!["north".into()],
            records_per_person: has_persons.then_some(u32::MAX),
            is_exact,
            methods: Methods::Version15,
        };
        Self { model: Regression { cox, ..model(Family::Cox, &["x", "z"]) }, context }
    }

    fn sum(&self, earlier: &[PublishedSum], table: &Table, sensitivity: Sensitivity) -> Vec<f64> {
        let length = self.model.shape(&self.context).unwrap().length;
        sum_units(&*self.model.round(&self.context, earlier), table, length, sensitivity)
    }

    /// Runs all rounds, with Gaussian noise of standard deviation `noise`.
    fn publish(&self, table: &Table, noise: f64, random: &mut Random) -> Vec<PublishedSum> {
        let sensitivity =
            if self.context.is_exact { Sensitivity::Unbounded } else { Sensitivity::One };
        let mut sums = Vec::new();
        for _ in 0..self.model.shape(&self.context).unwrap().rounds {
            let mut values = self.sum(&sums, table, sensitivity);
            if noise > 0.0 {
                values.iter_mut().for_each(|value| *value += noise * random.normal());
            }
            sums.push(PublishedSum { values, noise });
        }
        sums
    }

    fn fit(&self, table: &Table, noise: f64, random: &mut Random) -> Result<Fit, AnalysisError> {
        self.model.fit(&self.context, &self.publish(table, noise, random))
    }
}

fn table<'a>(units: impl IntoIterator<Item = &'a [Spell]>) -> Table {
    let mut table = Table::new(0, 7);
    for unit in units {
        table.push_unit(&unit.iter().flat_map(Spell::cells).collect::<Vec<_>>());
    }
    table
}
