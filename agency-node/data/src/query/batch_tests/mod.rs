//! Differential tests that compare query execution in batches with execution row by row. Random files, mappings and
//! queries must give the same sums, counts and errors, and consume the same randomness.

mod files;
mod queries;

use std::path::Path;

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;

use super::*;
use crate::mapping::{MappedTable, Mapping};
use crate::source::{Batch, open};

/// A random generator for test cases.
struct CaseGenerator(ChaCha20Rng);

impl CaseGenerator {
    fn random_below(&mut self, end: usize) -> usize {
        self.0.next_u32() as usize % end
    }

    fn one_in(&mut self, cases: usize) -> bool {
        self.random_below(cases) == 0
    }

    fn choose<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.random_below(choices.len())].clone()
    }

    fn vec_up_to<T>(
        &mut self,
        max_length: usize,
        mut generate: impl FnMut(&mut Self) -> T,
    ) -> Vec<T> {
        (0..self.random_below(max_length + 1)).map(|_| generate(self)).collect()
    }
}

/// A table that yields either only rows or only batches.
struct SingleModeTable<'a> {
    table: MappedTable<'a>,
    by_batches: bool,
}

impl Table for SingleModeTable<'_> {
    fn wrapped(&self) -> Option<&dyn Table> {
        Some(&self.table)
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.table.select(columns)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let found = self.table.next(row)?;
        assert!(!(found && self.by_batches), "batch mode left a row to be read individually");
        Ok(found)
    }

    fn next_batch(&mut self, batch: &mut Batch) -> Result<bool, DataError> {
        Ok(self.by_batches && self.table.next_batch(batch)?)
    }
}

/// Runs a query row by row and in batches, and returns the common result, or `None` if both reject the file.
fn compare(path: &Path, mapping: &str, spec: &QuerySpec, grid: Grid) -> Option<QuerySums> {
    let parsed = Mapping::parse(mapping).unwrap();
    let [rows, batches] = [false, true].map(|by_batches| {
        let table = MappedTable::new(open(path, parsed.read_options(path)).ok()?, &parsed);
        let table =
            table.with_person_column(spec.person.as_ref().map(|person| person.column.as_str()));
        let (mut table, mut rng) =
            (SingleModeTable { table, by_batches }, ChaCha20Rng::seed_from_u64(5));
        let sums = compute_sums(&mut table, spec, grid, &mut rng).ok()?;
        Some((sums, table.notes().filtered, rng.next_u64()))
    });
    assert!(rows == batches, "{}\n{mapping}\n{spec:?}\n{rows:?}\n{batches:?}", path.display());
    rows.map(|(mut found, ..)| {
        let reasons = found.account.left_out.iter().map(|entry| entry.reason);
        assert!(!reasons.collect::<Vec<_>>().contains(&Omission::Unexplained), "{spec:?}");
        found.sums.truncate(spec.layout().unwrap().len());
        found
    })
}

/// Runs random queries on a file with these columns.
fn run_random_queries(
    random: &mut CaseGenerator,
    path: &Path,
    columns: &[String],
    query_count: usize,
) -> Vec<Option<QuerySums>> {
    let generate = |_| {
        // The three fixed-point grids represent the value 1 by one step, by 2^13 steps (as with differential privacy),
        // or by so many steps that sums overflow.
        let grid = Grid::finest(random.choose(&[1 << 62, 1 << 49, 1 << 49, 1]));
        let (mapping, columns) = queries::mapping(random, columns, path);
        compare(path, &mapping, &queries::random_query(random, &columns), grid)
    };
    (0..query_count).map(generate).collect()
}

/// Whether this is `cargo xtask test --all`, in which these tests try all their cases.
fn is_full_test_run() -> bool {
    std::env::var_os("TRIBUTARY_ALL").is_some()
}

/// Calls `case` with a fresh generator and folder for each seed. A short run takes the first fifth of the seeds.
fn cases<T>(seeds: u64, case: impl Fn(&mut CaseGenerator, &Path) -> Vec<T>) -> Vec<T> {
    let seeds = if is_full_test_run() { seeds } else { seeds.div_ceil(5) };
    let run_seed = |seed| {
        let folder = tempfile::Builder::new().prefix(&format!("seed-{seed}-")).tempdir().unwrap();
        case(&mut CaseGenerator(ChaCha20Rng::seed_from_u64(seed)), folder.path())
    };
    (0..seeds).flat_map(run_seed).collect()
}

/// Asserts that the generated cases were not trivial: more than half have a nonzero sum, more than 10 % a negative sum,
/// and more than 5 % each have skipped rows, invalid numbers and clamped columns.
fn assert_varied(answers: &[Option<QuerySums>]) {
    let count_where = |predicate: fn(&QuerySums) -> bool| {
        answers.iter().flatten().filter(|sums| predicate(sums)).count()
    };
    assert!(count_where(|found| found.sums.iter().any(|sum| *sum != 0)) * 2 > answers.len());
    assert!(count_where(|found| found.sums.iter().any(|sum| *sum < 0)) * 10 > answers.len());
    assert!(count_where(|found| found.skipped_rows > 0) * 20 > answers.len());
    assert!(count_where(|found| found.bad_numbers > 0) * 20 > answers.len());
    assert!(count_where(|found| !found.clamped_columns.is_empty()) * 20 > answers.len());
}

#[test]
fn batches_match_rows_for_all_parquet_types_and_encodings() {
    assert_varied(&cases(100, |random, folder| {
        let (path, rows) =
            (folder.join("t.parquet"), random.choose(&[0, 1, 50, 300, 300, 300, 4500]));
        let types = files::types(random, 4);
        files::parquet(random, &path, &types, rows);
        run_random_queries(random, &path, &files::names(4), 8)
    }));
}

#[test]
fn batches_match_rows_for_folders_with_differing_schemas() {
    assert_varied(&cases(40, |random, folder| {
        let mut types = files::types(random, 4);
        for (part, value) in ["7", "a", "__HIVE_DEFAULT_PARTITION__", "07"].iter().enumerate() {
            let partition_folder = folder.join(format!("c4={value}"));
            std::fs::create_dir(&partition_folder).unwrap();
            types[random.random_below(4)] = files::types(random, 1)[0];
            // The last file lacks a column, but has too few rows to change the folder's schema.
            let (width, rows) =
                if part == 3 { (3, 20) } else { (4, random.choose(&[0, 200, 200, 4200])) };
            files::parquet(random, &partition_folder.join("t.parquet"), &types[..width], rows);
        }
        run_random_queries(random, folder, &files::names(5), 6)
    }));
}

#[test]
fn batches_match_rows_for_damaged_parquet_files() {
    let answers = cases(60, |random, folder| {
        let (path, types) = (folder.join("t.parquet"), files::types(random, 2));
        files::parquet(random, &path, &types, 150);
        let intact_bytes = std::fs::read(&path).unwrap();
        // A Parquet file ends with its footer's four-byte length and four magic bytes.
        let footer_length =
            u32::from_le_bytes(*intact_bytes[intact_bytes.len() - 8..].first_chunk().unwrap())
                as usize;
        // Flip one random bit. With probability 4/5, the choice of that bit excludes the last `footer_length` bytes.
        let query_damaged_copy = |_| {
            let mut bytes = intact_bytes.clone();
            let end = if random.one_in(5) {
                intact_bytes.len()
            } else {
                intact_bytes.len() - footer_length
            };
            bytes[random.random_below(end)] ^= 1 << random.random_below(8);
            std::fs::write(&path, bytes).unwrap();
            run_random_queries(random, &path, &files::names(2), 1)
        };
        (0..25).flat_map(query_damaged_copy).collect()
    });
    let refused = answers.iter().filter(|answer| answer.is_none()).count();
    assert!((answers.len() / 10..answers.len() * 9 / 10).contains(&refused), "{refused}");
}

#[test]
fn batches_match_rows_for_irregular_csv_files() {
    assert_varied(&cases(120, |random, folder| {
        let (path, rows) =
            (folder.join("t.csv"), random.choose(&[0, 1, 50, 300, 300, 300, 300, 4500]));
        let width = random.choose(&[1, 2, 4, 4]);
        files::csv(random, &path, width, rows);
        run_random_queries(random, &path, &files::names(width), 8)
    }));
}

/// The table has so many distinct values that the batch's dictionary codes are reset and reassigned in the middle of a
/// Parquet row group, while that row group's own dictionary is still in use.
#[test]
fn batches_match_rows_when_dictionaries_overflow() {
    let answers = cases(1, |_, folder| {
        let paths = ["t.parquet", "t.csv"].map(|name| folder.join(name));
        files::write_long_table(&paths[0], &paths[1], 150_000);
        let mapping = "rows = \"c1 != 3\"\n[columns.m]\nexpr = \"c0 / 3 + c1\"\n";
        let mut answers = Vec::new();
        for person in [Some(("c2", 2))].into_iter().chain(is_full_test_run().then_some(None)) {
            let spec = queries::long_table_query(person);
            let grid = Grid::finest(1 << 49);
            answers.extend(paths.iter().map(|path| compare(path, mapping, &spec, grid).unwrap()));
        }
        answers
    });
    assert!(answers.iter().all(|answer| answer.rows > 100_000));
    assert!(
        answers.chunks(2).all(|pair| pair[0] == pair[1]),
        "Parquet and CSV give different sums"
    );
}

#[test]
fn batches_and_rows_saturate_identically() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t.csv");
    let rows = ["a,8,1\n".repeat(40_000), "a,0,1\n".repeat(100)].concat();
    std::fs::write(&path, format!("port,x,y\n{rows}")).unwrap();
    let sums = compare(&path, "", &tests::query_with_all_measures(), Grid::finest(1)).unwrap().sums;
    // The first 40,000 rows saturate the sums. Each of the last 100 then subtracts 1 (2^48 grid steps) from the sum of
    // x.
    assert!(sums.contains(&i64::MAX) && sums.contains(&(i64::MAX - (100 << 48))));
}
