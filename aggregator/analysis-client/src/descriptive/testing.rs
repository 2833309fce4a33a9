//! Runs descriptive analyses on rows in memory, for tests.

use std::f64::consts::TAU;

use clap::{Args, Command, FromArgMatches};
use tributary_analysis_rounds::{
    Context, PublishedSum, Sensitivity, Table, Variable, VariableKind, sum_units,
};
use tributary_catalogue::Codebook;

use crate::{ColumnInfo, ColumnKind, Outcome, Request, Schema};

/// A row: `time`, `event`, `arm` (a, b), `stage` (I, II, III) and `weight`. `arm` and `stage` hold the zero-based index
/// of their value in these lists.
pub(crate) type Row = [f64; 5];

pub(crate) fn schema(is_exact: bool) -> Schema {
    let number = |max: f64| format!("number = {{ min = 0, max = {max} }}");
    let category = |values: &[&str]| format!("category = {{ values = {values:?} }}");
    let columns = [
        ("time", number(40.0)),
        ("event", number(1.0)),
        ("arm", category(&["a", "b"])),
        ("stage", category(&["I", "II", "III"])),
        ("weight", number(4.0)),
    ];
    Schema {
        dataset: "trial".into(),
        columns: columns.map(|(name, card)| column(name, &card)).into(),
        agencies: vec![("north".into(), 2000)],
        person_column: None,
        is_exact,
        is_local: false,
        seed: None,
    }
}

/// Returns the column that a card describes in TOML.
pub(crate) fn column(name: &str, card: &str) -> ColumnInfo {
    let codebook = Codebook::from_toml(&format!("[columns.{name}]\n{card}")).unwrap();
    ColumnInfo::from_card(name, &codebook.columns[name], false, 100).unwrap()
}

/// Parses command-line options, after appending the test table's name.
pub(crate) fn parse<R: Args + FromArgMatches>(options: &[&str]) -> anyhow::Result<R> {
    let arguments = ["test"].iter().chain(options).chain(&["trial"]);
    Ok(R::from_arg_matches(
        &R::augment_args(Command::new("test")).try_get_matches_from(arguments)?,
    )?)
}

/// Runs a request, and adds Gaussian noise with the standard deviation `noise` to each sum. The sums are exact if
/// `noise` is 0.
pub(crate) fn run(
    request: &dyn Request,
    rows: &[Row],
    noise: f64,
    random: &mut Random,
) -> anyhow::Result<Outcome> {
    let schema = schema(noise == 0.0);
    request.columns()?;
    let analysis = request.compile(&schema)?;
    let variable = |ColumnInfo { name, kind, .. }| match kind {
        ColumnKind::Number { min, max, .. } | ColumnKind::Date { min, max } => {
            Variable { name, kind: VariableKind::Number { min, max } }
        }
        ColumnKind::Category { values } => {
            Variable { name, kind: VariableKind::Category { values } }
        }
    };
    let variables = schema.columns.into_iter().map(variable).collect();
    let context = Context {
        variables,
        agencies: vec!["north".into()],
        records_per_person: None,
        is_exact: schema.is_exact,
        methods: tributary_analysis_rounds::Methods::NEWEST,
    };
    // The table belongs to agency 0 and has five columns.
    let mut table = Table::new(0, 5);
    rows.iter().for_each(|row| table.push_unit(row));
    let shape = analysis.method().shape(&context)?;
    let sensitivity = if schema.is_exact { Sensitivity::Unbounded } else { Sensitivity::One };
    let mut sums = Vec::new();
    for _ in 0..shape.rounds {
        let mut values = sum_units(
            &*analysis.method().round(&context, &sums),
            &table,
            shape.length,
            sensitivity,
        );
        values.iter_mut().for_each(|value| *value += noise * random.normal());
        sums.push(PublishedSum { values, noise });
    }
    Ok(Outcome { analysis, context, variables: Default::default(), sums, row_account: None })
}

/// A linear congruential generator, which makes the simulations repeatable.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    /// Returns a number between 0 and 1, exclusive.
    pub(crate) fn uniform(&mut self) -> f64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 12) as f64 + 0.5) / (1_u64 << 52) as f64
    }

    /// Returns a standard normal sample, by the Box-Muller transform.
    pub(crate) fn normal(&mut self) -> f64 {
        (-2.0 * self.uniform().ln()).sqrt() * (TAU * self.uniform()).cos()
    }
}

/// Asserts that a JSON number is close to the expected one.
#[track_caller]
pub(crate) fn assert_close(found: &serde_json::Value, expected: f64) {
    assert!((found.as_f64().unwrap() - expected).abs() < 1e-6, "{found} is not {expected}");
}

/// Whether the interval `low` to `high` of a JSON object contains a value.
pub(crate) fn covers(object: &serde_json::Value, truth: f64) -> bool {
    (object["low"].as_f64().unwrap()..=object["high"].as_f64().unwrap()).contains(&truth)
}
