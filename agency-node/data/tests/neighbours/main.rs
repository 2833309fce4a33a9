//! Registers and reads pairs of tables that differ by one row, in every file format and with every kind of column.
//!
//! The noise is calibrated to one row. So unless registration refuses at least one table of a pair, a query's sums must
//! differ by at most the sensitivity and the training records by at most one record. This must hold if both tables are
//! registered, if the row is added after registration, and if the file has since been re-exported with column `x`
//! written in another notation. The node must also answer for both tables. All random choices are seeded. Databases are
//! covered by `agency-node/node-daemon/src/datasets/records/postgres/tests/neighbours.rs`.

#![allow(clippy::unwrap_used, clippy::panic)]

mod columns;
mod formats;
mod lower_layers;
mod non_records;
#[path = "../files/writers.rs"]
mod writers;

use std::collections::BTreeMap;
use std::path::Path;

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;
use tributary_data::Assets;
use tributary_data::records::{Records, Source};
use tributary_job::Version;
use tributary_job::query::{
    Column, Formula, Grid, Key, Moments, Output, QuerySpec, Selection, Tally,
};
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, Transform};

use self::columns::{CaseGenerator, KINDS, Kind, OUTLIER_CELLS, Row};
use self::formats::{FORMATS, FileFormat};

/// The initial table sizes. Each size crosses the thresholds of format inference after a different number of added
/// rows.
const SIZES: [usize; 4] = [1, 3, 19, 42];

/// One format of each reader. The others join the test of every kind of column if `TRIBUTARY_ALL` is set.
const MAIN_FORMATS: [&str; 5] =
    ["commas.csv", "lines.jsonl", "file.parquet", "numbers.xlsx", "fixed.txt"];

/// The number of rows that are added to each table, one at a time.
const STEPS: usize = 5;

/// Mapping rules for derived columns that reveal how `x` was parsed: as a number, as a date and as a text (`part`
/// hashes the text to an integer from 1 to 8). The columns' values lie on the fixed-point grid of a query's sums, so
/// that stochastic rounding adds nothing to the difference.
const RULES: &str = "[columns.size]\nexpr = \"round(ln(abs(x) + 1))\"\n[columns.month]\nexpr = \"month(x)\"\n\
                     [columns.text]\nexpr = \"part(x, 8)\"\n";
const DERIVED: [&str; 3] = ["size", "month", "text"];

/// The number of fixed-point grid steps that represent 1.
const STEPS_PER_UNIT: u64 = 4;

fn query() -> QuerySpec {
    let moments = |name: &str| Moments { columns: vec![name.into()], products: vec![[1, 0]] };
    let numbers = DERIVED.map(|name| (name.to_owned(), Column::Number { min: 0.0, max: 8.0 }));
    let port = ("port".to_owned(), Column::Text { values: vec!["a".into(), "b".into()] });
    let rows = Output { name: "n".into(), formula: Formula::Rows { table: 0 } };
    QuerySpec {
        columns: numbers.into_iter().chain([port]).collect(),
        filter: None,
        groups: vec![Key::Values { column: "port".into() }],
        tables: vec![Tally {
            rows: true,
            moments: DERIVED.map(moments).into(),
            ..Tally::default()
        }],
        answer: Selection {
            columns: vec![rows],
            having: None,
            order: Vec::new(),
            limit: None,
            offset: 0,
        },
        person: None,
        noise_multiplier: 20.0,
        analysis: None,
        methods: Default::default(),
        complete_lists: Default::default(),
        derived: Default::default(),
    }
}

fn training_data() -> DataSpec {
    let numeric = |name| FeatureSpec::numeric(name, 0.0, 10_000.0, Transform::Identity);
    let features = DERIVED.into_iter().chain(["x", "dose"]).map(numeric);
    DataSpec::new(LabelSpec::binary("port", "a", "b"), features.collect())
}

/// The mapping that `dataset add` stores; `None` if it refuses the table.
fn register(path: &Path, owner_mapping: &str) -> Option<String> {
    let records = Records::new(path.to_owned(), Source::File, Some(owner_mapping)).unwrap();
    let mapping = format!("{owner_mapping}{}", records.register().ok()?.stored);
    let records = Records::new(path.to_owned(), Source::File, Some(&mapping)).unwrap();
    records.check().is_ok().then_some(mapping)
}

/// Everything that a node computes from a table.
struct Vectors {
    query_sums: Vec<i64>,
    statistics: Vec<f64>,
    /// How often each training record occurs, keyed by the bits of its label and cells.
    records: BTreeMap<Vec<u32>, i64>,
}

impl Vectors {
    /// Reads a registered table. An error means that the node would refuse a job, which would reveal the presence of a
    /// row.
    fn read(path: &Path, mapping: &str) -> Result<Self, String> {
        let records = Records::new(path.to_owned(), Source::File, Some(mapping))?;
        let records = records.last_versions().map_err(|e| e.to_string())?;
        let rng = &mut ChaCha20Rng::from_seed([1; 32]);
        let query_result = records.compute_sums(&query(), &[], Grid::finest(1 << 60), rng);
        let query_sums = query_result.map_err(|e| e.to_string())?.sums;
        let (data, _) =
            records.load(&training_data(), &Assets::none()).map_err(|e| e.to_string())?;
        let rows: Vec<u32> = (0..data.len() as u32).collect();
        let (columns, mut records) = (data.columns(), BTreeMap::new());
        for (row, label) in rows.iter().zip(data.labels(&rows)) {
            let cells = (0..columns.len()).map(|column| columns.cell(*row, column));
            *records.entry(cells.chain([label]).map(f32::to_bits).collect()).or_default() += 1;
        }
        Ok(Self { query_sums, statistics: data.statistics_contribution(&rows), records })
    }

    /// Checks that these vectors, computed with one added row, differ from `before` by at most the sensitivity.
    fn check_against(&self, before: &Self) -> Result<(), String> {
        let sums = self.query_sums.iter().zip(&before.query_sums);
        let squared_distance: u64 = sums.map(|(a, b)| a.abs_diff(*b).pow(2)).sum();
        let limit = query().norm_squared(Version::NEWEST) * STEPS_PER_UNIT.pow(2);
        if squared_distance > limit {
            return Err(format!(
                "a query's sums change by {:.1} times the sensitivity",
                (squared_distance as f64 / limit as f64).sqrt()
            ));
        }
        let sums = self.statistics.iter().zip(&before.statistics);
        let squared_distance: f64 = sums.map(|(a, b)| (a - b).powi(2)).sum();
        // The squared sensitivity of the statistics round equals the number of elements in its vector.
        if squared_distance > self.statistics.len() as f64 + 1e-6 {
            return Err(format!(
                "the feature statistics change by {:.1} in L2 norm",
                squared_distance.sqrt()
            ));
        }
        let count =
            |table_vectors: &Self, record| table_vectors.records.get(record).copied().unwrap_or(0);
        let lost: i64 = before.records.iter().map(|(r, n)| (n - count(self, r)).max(0)).sum();
        let gained: i64 = self.records.iter().map(|(r, n)| (n - count(before, r)).max(0)).sum();
        if lost == 0 && gained <= 1 {
            Ok(())
        } else {
            Err(format!("training loses {lost} records and gains {gained}"))
        }
    }
}

/// The outcome of all pairs of one file format.
#[derive(Default)]
struct Outcome {
    /// The number of pairs in which both tables were registered. `refused` counts the other pairs.
    registered: u64,
    refused: u64,
    /// For each situation and kind of column, the first pair that breaks the bound.
    failures: BTreeMap<(&'static str, &'static str), String>,
}

impl Outcome {
    /// Records a failure if the vectors before and after adding `row` differ by more than the sensitivity, or if either
    /// table is unreadable. `case` names the situation and the kind of column.
    fn compare(
        &mut self,
        case: (&'static str, &'static str),
        row: &Row,
        pair: [&Result<Vectors, String>; 2],
    ) {
        let verdict = match pair {
            [Ok(before), Ok(after)] => after.check_against(before),
            [Err(error), _] | [_, Err(error)] => Err(format!("the node refuses: {error}")),
        };
        if let Err(problem) = verdict {
            self.failures.entry(case).or_insert(format!("with x = {:?} {problem}", row.x));
        }
    }

    /// Grows one table row by row, and compares the table's vectors before and after each added row.
    fn grow(&mut self, format: &FileFormat, kind: &Kind, size: usize, random: &mut CaseGenerator) {
        let folder = tempfile::tempdir().unwrap();
        let (path, owner_mapping) =
            (folder.path().join(format.file), format!("{}{RULES}", format.mapping));
        let write = |rows: &[Row]| (format.write)(&path, rows);
        let registered = || {
            register(&path, &owner_mapping).map(|mapping| (Vectors::read(&path, &mapping), mapping))
        };
        let dose_has_decimal_commas = random.below(3) == 0;
        let mut rows: Vec<Row> =
            (0..size).map(|_| Row::typical(kind, dose_has_decimal_commas, random)).collect();
        write(&rows);
        let mut before = registered();
        let first_mapping = before.as_ref().map(|(_, mapping)| mapping.clone());
        // Repeating one cell that conflicts with the column's format moves the table across the thresholds of format
        // inference.
        let repeated = random.choose(kind.conflicting_cells);
        for step in 0..STEPS {
            let text = if step + 1 < STEPS { repeated } else { random.choose(&OUTLIER_CELLS) };
            let row = Row::outlier(text, random);
            rows.insert(random.below(rows.len() + 1), row.clone());
            write(&rows);
            let after = registered();
            if let Some((vectors, mapping)) = &before {
                self.compare(
                    ("row added later", kind.name),
                    &row,
                    [vectors, &Vectors::read(&path, mapping)],
                );
            }
            match (&before, &after) {
                (Some((before, _)), Some((after, _))) => {
                    self.registered += 1;
                    self.compare(("both registered", kind.name), &row, [before, after]);
                }
                _ => self.refused += 1,
            }
            before = after;
        }
        let Some(mapping) = first_mapping else { return };
        let changed_kind =
            KINDS.iter().find(|changed_kind| changed_kind.name == kind.changes_to).unwrap();
        let mut rows: Vec<Row> = (0..size)
            .map(|_| Row::typical(changed_kind, dose_has_decimal_commas, random))
            .collect();
        write(&rows);
        // Compare the re-exported file, read with the originally stored format, with and without one more row.
        let (before, row) = (
            Vectors::read(&path, &mapping),
            Row::outlier(random.choose(changed_kind.conflicting_cells), random),
        );
        rows.insert(random.below(rows.len() + 1), row.clone());
        write(&rows);
        self.compare(
            ("changed export", kind.name),
            &row,
            [&before, &Vectors::read(&path, &mapping)],
        );
    }
}

#[test]
fn a_table_that_has_lost_its_last_row_is_still_read() {
    let mut refusals = Vec::new();
    for format in FORMATS {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(format.file);
        let mut random = CaseGenerator::new(0);
        let rows: Vec<_> = (0..30).map(|_| Row::typical(&KINDS[0], false, &mut random)).collect();
        (format.write)(&path, &rows);
        let mapping = register(&path, &format!("{}{RULES}", format.mapping)).unwrap();
        (format.write)(&path, &rows[..1]);
        let one_row = Vectors::read(&path, &mapping).unwrap();
        if path.is_dir() {
            // Programs that partition a table write no file for an empty one.
            std::fs::remove_dir_all(&path).unwrap();
            std::fs::create_dir(&path).unwrap();
        } else {
            (format.write)(&path, &[]);
        }
        let verdict = Vectors::read(&path, &mapping).and_then(|none| one_row.check_against(&none));
        refusals.extend(verdict.err().map(|problem| format!("{}: {problem}", format.file)));
    }
    assert_eq!(refusals, [""; 0]);
}

#[test]
fn one_row_moves_every_vector_by_at_most_the_sensitivity() {
    let seed: u64 = std::env::var("TRIBUTARY_TEST_SEED").map_or(0, |seed| seed.parse().unwrap());
    let (mut random, mut report) = (CaseGenerator::new(seed), String::new());
    let is_full_run = std::env::var_os("TRIBUTARY_ALL").is_some();
    for format in FORMATS.iter().filter(|format| is_full_run || MAIN_FORMATS.contains(&format.file))
    {
        let mut outcome = Outcome::default();
        for kind in &KINDS {
            SIZES.into_iter().for_each(|size| outcome.grow(format, kind, size, &mut random));
        }
        let Outcome { registered, refused, failures } = outcome;
        println!("{}: {registered} pairs registered, {refused} refused", format.file);
        // Refusing every table would satisfy the bound trivially, so require that enough pairs are registered.
        assert!(
            3 * registered > refused,
            "{}: {registered} registered, {refused} refused",
            format.file
        );
        for ((situation, kind), problem) in failures {
            report += &format!("{}, {situation}, {kind}: {problem}\n", format.file);
        }
    }
    assert!(report.is_empty(), "seed {seed}:\n{report}");
}
