//! Plants extreme records in every round of each statistical analysis, and measures how far they move an agency's vector.
//!
//! Each analysis is compiled from its command line and run through the node's own code, from the bytes of a table to
//! the noisy vector. Later rounds start from the actual noisy sums of the earlier rounds.

use clap::Parser;
use tributary_analysis_client::{
    AnalysisQuery, Options, RatesArgs, RegressArgs, Request, SurvivalArgs, SynthesizeArgs,
    Table1Args,
};
use tributary_catalogue::Codebook;
use tributary_data::query::read_analysis_table;
use tributary_data::source::{CsvDialect, CsvTable};
use tributary_dp::SecretRng;
use tributary_drafting::columns::Columns;
use tributary_federation::error::SimulationError;
use tributary_job::analyses::Table;
use tributary_job::{JobSpec, Plan};
use tributary_sql::DELTA;

use super::{
    MIN_PLANTED_SHIFT, OUTGROWN, PooledVariance, account_check, account_shift, capping_check,
    last_shift,
};
use crate::mechanism::Seed;
use crate::moments::Moments;
use crate::records::norm;
use crate::report::{Check, Report, Verdict};

const AGENCIES: u16 = 5;
const ROWS: u32 = 600;

/// The first seed stream of these checks; the other checks have lower numbers.
const FIRST_RNG_STREAM: u32 = 2000;

/// The number of rows of a planted person without a limit on rows. With a limit, the person has one row too many.
const UNLIMITED_ROWS: usize = 300;

/// The options that select each privacy unit, by the suffix of the checks' names.
const PRIVACY_UNITS: [(&str, &[&str]); 3] = [
    ("", &[]),
    (".person", &["--person", "id", "--records-per-person", "3"]),
    (".person.all_rows", &["--person", "id"]),
];

/// The rounds of a Cox model that measure its two histograms of follow-up times.
const COX_TIME_ROUNDS: [usize; 2] = [1, 2];

/// The descriptions of the columns.
const CODEBOOK: &str = r#"
[columns]
x.number = { min = -100, max = 100 }
g.category = { values = ["a", "b", "c"] }
y.number = { min = 0, max = 1, values = [0, 1] }
visits.number = { min = 0, max = 50 }
time.number = { min = 0, max = 100 }
w.number = { min = 0, max = 5 }
"#;

/// The planted rows, with columns `x,g,y,visits,time,w`. They have values at and far beyond the bounds, a rare
/// category, an unlisted category, and missing cells.
const EXTREME_ROWS: [&str; 6] = [
    "100,c,1,50,0.001,5",
    "-100,c,0,0,100,5",
    "1e30,b,1,1e30,1e30,1e30",
    "-1e30,a,0,50,1e-30,5",
    "100,z,1,50,100,5",
    ",,1,,50,5",
];

/// The largest L2 shifts of a vector, each divided by its bound.
#[derive(Default)]
struct Shifts {
    all: f64,
    /// The shift of the row account alone.
    account: f64,
    /// The shift of the amount that was capped.
    capped: f64,
    /// The largest shift in each round.
    by_round: Vec<f64>,
}

#[derive(Parser)]
struct CommandLine<R: clap::Args> {
    #[command(flatten)]
    request: R,
    #[command(flatten)]
    options: Options,
}

/// Adds the checks `planted.analysis.NAME` to a report.
///
/// # Errors
/// If the audit cannot run. A failed check is recorded in the report and is not an error.
pub fn add_planted_analyses(
    report: &mut Report,
    progress: &mut dyn FnMut(&str, u64, u64),
) -> Result<(), SimulationError> {
    let mut jobs = Vec::new();
    for (name_suffix, unit) in PRIVACY_UNITS {
        let regress = |arguments: &[&str]| compile::<RegressArgs>(arguments, unit);
        let analyses = [
            ("linear", regress(&["visits ~ x * g", "--weight", "w"])?),
            ("logistic", regress(&["y ~ x + g", "--family", "logistic", "--agency-effects"])?),
            ("poisson", regress(&["visits ~ x + g", "--family", "poisson", "--exposure", "time"])?),
            ("cox", regress(&["Surv(time, y) ~ x + g"])?),
            (
                "stratified",
                regress(&["Surv(visits, time, y) ~ x + strata(g)", "--ph-test", "--weight", "w"])?,
            ),
            ("splines", regress(&["y ~ ns(x, df=2) + rcs(time, 3)", "--family", "logistic"])?),
            ("subgroups", regress(&["y ~ x", "--family", "logistic", "--by", "g"])?),
            ("survival", compile::<SurvivalArgs>(&["Surv(time, y) ~ g"], unit)?),
            ("table1", compile::<Table1Args>(&["--by", "y", "--columns", "x,g"], unit)?),
            (
                "table1.medians",
                compile::<Table1Args>(&["--by", "y", "--columns", "x", "--median", "x"], unit)?,
            ),
            (
                "table1.derived",
                compile::<Table1Args>(
                    &[
                        "--columns=r,b",
                        "--derive=r = clamp(x / visits, -5, 5)",
                        "--derive=b = addNA(cut(x * w, c(-9, 0, 500)))",
                    ],
                    unit,
                )?,
            ),
            ("rates", compile::<RatesArgs>(&["Surv(time, y) ~ g"], unit)?),
            (
                "rates.weighted",
                compile::<RatesArgs>(&["Surv(visits, time, y) ~ 1", "--weight", "w"], unit)?,
            ),
            (
                "survival.weighted",
                compile::<SurvivalArgs>(&["Surv(time/7, y) ~ I(x > 5)", "--weight", "w"], unit)?,
            ),
            (
                "table1.weighted",
                compile::<Table1Args>(
                    &["--columns", "x,g", "--weight", "w", "--where", "y = 1"],
                    unit,
                )?,
            ),
            (
                "synthesize",
                compile::<SynthesizeArgs>(
                    &["--out", "unused", "--columns", "x,g,y", "--target", "y"],
                    unit,
                )?,
            ),
        ];
        jobs.extend(
            analyses.map(|(name, spec)| (format!("planted.analysis.{name}{name_suffix}"), spec)),
        );
    }
    let outgrown = compile::<Table1Args>(&["--columns", "g"], &[])?;
    jobs.push((format!("planted.analysis.{OUTGROWN}"), outgrown));
    let (mut checks, mut noise) = (Vec::new(), PooledVariance::default());
    let mut largest_in_account = 0.0_f64;
    for (index, (name, spec)) in jobs.iter().enumerate() {
        progress("planted rows in analyses", index as u64, jobs.len() as u64);
        let rows_per_unit = match spec.query.as_ref().and_then(|query| query.person.as_ref()) {
            None => 1,
            Some(person) if person.records == u32::MAX => UNLIMITED_ROWS,
            Some(person) => person.records as usize + 1,
        };
        let seed = Seed {
            audit: report.seed,
            stream: FIRST_RNG_STREAM + index as u32,
            neighbour: 0,
            round: 0,
            node: 0,
        };
        let is_outgrown = name.ends_with(OUTGROWN);
        // The cap is about 16 times the declared size, and the largest sum must lie between it and twice that.
        let declared = if is_outgrown { ROWS / 32 } else { ROWS };
        let Shifts { all: largest, account, capped, by_round } =
            max_relative_shift(spec, declared, rows_per_unit, seed, &mut noise)?;
        checks.extend(is_outgrown.then(|| capping_check(name, capped)));
        largest_in_account = largest_in_account.max(account);
        let description =
            "largest L2 shift caused by one privacy unit in any round, divided by the sensitivity";
        checks.push(Check::within(name, largest, Some(MIN_PLANTED_SHIFT), Some(1.0), description));
        if name.contains(".cox") {
            let shifts = COX_TIME_ROUNDS.map(|round| by_round.get(round).copied().unwrap_or(0.0));
            for (shift, which) in shifts.into_iter().zip(["first", "second"]) {
                let name = format!("{name}.{which}_times");
                let description = "largest L2 shift in this histogram of follow-up times, divided by the sensitivity";
                checks.push(Check::within(
                    &name,
                    shift,
                    Some(MIN_PLANTED_SHIFT),
                    Some(1.0),
                    description,
                ));
            }
        }
    }
    checks.push(account_check("planted.analysis.account", largest_in_account));
    checks.push(Check { name: "planted.analysis.noise".to_owned(), ..noise.check() });
    report.passed &= checks.iter().all(|check| check.verdict != Verdict::Fail);
    report.checks.extend(checks);
    Ok(())
}

/// Compiles a command's arguments into the job that real agencies would get.
fn compile<R: clap::Args + Request>(
    arguments: &[&str],
    unit: &[&str],
) -> Result<JobSpec, SimulationError> {
    let words = ["audit"].iter().chain(arguments).chain(&["table"]).chain(unit).copied();
    let line = CommandLine::<R>::try_parse_from(words).map_err(SimulationError::settings)?;
    let codebook = Codebook::from_toml(CODEBOOK).map_err(SimulationError::settings)?;
    let names: Vec<String> = (0..AGENCIES).map(|agency| format!("agency{agency}")).collect();
    let columns = Columns::merge(names.iter().map(|name| (name.as_str(), &codebook)));
    let question =
        AnalysisQuery::new(&line.request, &line.options).map_err(SimulationError::settings)?;
    let sizes = names.iter().map(|name| (name.clone(), u64::from(ROWS))).collect();
    let (schema, _) = question.schema(&columns, sizes).map_err(SimulationError::settings)?;
    let (query, _) = question.compile(&columns, &schema).map_err(SimulationError::settings)?;
    JobSpec::from_query(query, "table", &names, DELTA).map_err(SimulationError::settings)
}

/// Runs all rounds. Returns the largest L2 shift that `copies` copies of an extreme row cause in any single round,
/// divided by the sensitivity. Adds the observed variance of each round's noise to `noise`.
fn max_relative_shift(
    spec: &JobSpec,
    declared: u32,
    copies: usize,
    seed: Seed,
    noise: &mut PooledVariance,
) -> Result<Shifts, SimulationError> {
    let declared = [u64::from(declared); AGENCIES as usize];
    let plan = Plan::expected(spec, &declared, false).map_err(SimulationError::settings)?;
    let release = plan
        .main()
        .release()
        .ok_or_else(|| SimulationError::settings("the analysis has no noise"))?;
    let sampler = release.sampler().map_err(SimulationError::settings)?;
    let base_table = read_table_with_planted_rows(spec, "", 0)?;
    let lines = EXTREME_ROWS.map(|row| format!("planted,{row}\n"));
    // One more person has different rows, which survival curves and summary tables average.
    let mixed =
        (copies > 1).then(|| lines.iter().cycle().take(copies).cloned().collect::<String>());
    let planted = lines.iter().map(|line| line.repeat(copies)).chain(mixed);
    let planted = planted.zip([0, ROWS / 2, ROWS].into_iter().cycle());
    let planted = planted.map(|(lines, at)| read_table_with_planted_rows(spec, &lines, at));
    let planted = planted.collect::<Result<Vec<_>, _>>()?;
    let (mut state, mut largest) = (plan.initial_state(&spec.training), Shifts::default());
    for round in 0..plan.rounds {
        let vector = |table: &Table, node| {
            let seed = Seed { round: u64::from(round), node, ..seed }.key();
            let lanes = tributary_engine::engine::audit::analysis_vector(
                (spec, &plan),
                &state,
                table,
                Some(&sampler),
                seed,
            );
            lanes.map(|lanes| plan.main().from_lanes(&lanes)).map_err(SimulationError::settings)
        };
        let before = vector(&base_table, 0)?;
        let mut in_round = 0.0_f64;
        for table in &planted {
            // The seed is the same, so the noise cancels.
            let shift: Vec<f64> =
                vector(table, 0)?.iter().zip(&before).map(|(a, b)| (a - b) as f64).collect();
            in_round = in_round.max(norm(&shift) / release.sensitivity);
            largest.capped = largest.capped.max(last_shift(&shift) / release.sensitivity);
            if let Some(query) = &spec.query {
                largest.account = largest.account.max(account_shift(query, &shift, release.scale));
            }
        }
        largest.all = largest.all.max(in_round);
        largest.by_round.push(in_round);
        // The other agencies each have the table without planted rows, and their own noise.
        let (mut sum, mut moments) = (before, Moments::default());
        for node in 1..u32::from(AGENCIES) {
            let other = vector(&base_table, node)?;
            moments.add(&other);
            sum.iter_mut().zip(other).for_each(|(total, value)| *total += value);
        }
        noise.add(&moments, release.sigma_local);
        state.kept_sums.get_or_insert_default().push(sum);
        state.completed += 1;
    }
    Ok(largest)
}

/// Reads a table of ordinary rows with the `planted` lines inserted before row `at`.
fn read_table_with_planted_rows(
    spec: &JobSpec,
    planted: &str,
    at: u32,
) -> Result<Table, SimulationError> {
    let line = |row: u32| {
        let (x, group) =
            (f64::from(row * 37 % 101) / 10.0, if row.is_multiple_of(3) { "b" } else { "a" });
        format!(
            "p{},{x},{group},{},{},{},1\n",
            row / 2,
            u8::from(row * 7 % 11 < 4),
            row % 5,
            1 + row * 13 % 60
        )
    };
    let lines = |rows: std::ops::Range<u32>| rows.map(line).collect::<String>();
    let text = format!("id,x,g,y,visits,time,w\n{}{planted}{}", lines(0..at), lines(at..ROWS));
    let query = spec
        .query
        .as_ref()
        .ok_or_else(|| SimulationError::settings("the job contains no query"))?;
    let mut rng = SecretRng::danger_deterministic([0; 32]);
    let table = CsvTable::with_dialect(text.as_bytes(), CsvDialect::default(), None);
    let read = table.and_then(|mut table| read_analysis_table(&mut table, query, &mut rng));
    read.map(|(table, _)| table).map_err(|error| SimulationError::Data(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_copies_of_an_extreme_row_exceed_the_sensitivity() {
        let spec = compile::<RegressArgs>(&["visits ~ x + g"], &[]).unwrap();
        let seed = Seed { audit: 1, stream: FIRST_RNG_STREAM, neighbour: 0, round: 0, node: 0 };
        let shift = |copies| {
            max_relative_shift(&spec, ROWS, copies, seed, &mut PooledVariance::default())
                .unwrap()
                .all
        };
        assert!((MIN_PLANTED_SHIFT..=1.0).contains(&shift(1)), "{}", shift(1));
        assert!(shift(2) > 1.0, "{}", shift(2));
    }

    #[test]
    fn only_an_outgrown_table_moves_the_capped_amount() {
        let spec = compile::<Table1Args>(&["--columns", "g"], &[]).unwrap();
        let seed = Seed { audit: 1, stream: FIRST_RNG_STREAM, neighbour: 0, round: 0, node: 0 };
        let [outgrown, fitting] = [ROWS / 32, ROWS].map(|declared| {
            let mut noise = PooledVariance::default();
            max_relative_shift(&spec, declared, 1, seed, &mut noise).unwrap().capped
        });
        assert!((MIN_PLANTED_SHIFT..=1.0).contains(&outgrown) && fitting == 0.0, "{outgrown}");
    }
}
