//! Reads generated CSV files of 1, 10 and 50 million rows as a node does for a job, and prints time and memory.
//!
//! ```sh
//! cargo run --release -p tributary-data --example big_table [-- MILLIONS...]
//! ```
//!
//! The table has four numeric columns, two categorical columns and a label. The largest file takes 2 GB in the system's
//! folder for temporary files (`TMPDIR`) while it is read. For each size, the output shows how long it took to read the
//! file, to prepare the inputs of a small sample, to sum the statistics of all records and to find which are held out.
//! Peak memory is measured from the start of the process, so give the sizes in ascending order. Nothing is trained.

use std::error::Error;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::Instant;

use tributary_data::{Assets, Dataset};
use tributary_job::Normalisation;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, Transform};

const KINDS: [&str; 5] = ["red", "green", "blue", "white", "black"];
const PLACES: [&str; 8] = ["n", "ne", "e", "se", "s", "sw", "w", "nw"];

/// Number of records in the small sample.
const SAMPLE_SIZE: usize = 4096;

fn main() -> Result<(), Box<dyn Error>> {
    let requested_millions: Vec<u64> =
        std::env::args().skip(1).map(|n| n.parse()).collect::<Result<_, _>>()?;
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("table.csv");
    for millions in if requested_millions.is_empty() { vec![1, 10, 50] } else { requested_millions }
    {
        write_table(&path, millions * 1_000_000)?;
        measure(&path, millions)?;
    }
    Ok(())
}

fn measure(path: &Path, millions: u64) -> Result<(), Box<dyn Error>> {
    let (start, peak_before_mib) = (Instant::now(), memory_mib("VmHWM:"));
    let (data, skipped) = Dataset::load_tolerant(path, &spec(), &Assets::none())?;
    let read_seconds = start.elapsed().as_secs_f64();
    let (peak_after_mib, resident_mib) = (memory_mib("VmHWM:"), memory_mib("VmRSS:"));

    let start = Instant::now();
    let step = (data.len() / SAMPLE_SIZE).max(1);
    let sample: Vec<u32> = (0..data.len() as u32).step_by(step).take(SAMPLE_SIZE).collect();
    let mut inputs = Vec::new();
    data.features(&sample, &Normalisation::identity(data.numeric_count()), &mut inputs);
    let sample_seconds = start.elapsed().as_secs_f64();

    let start = Instant::now();
    let all: Vec<u32> = (0..data.len() as u32).collect();
    let sums = data.statistics_contribution(&all);
    let sum_seconds = start.elapsed().as_secs_f64();

    let start = Instant::now();
    let held_out = all.iter().filter(|row| data.is_held_out(**row, 0.1)).count();
    let split_seconds = start.elapsed().as_secs_f64();

    let (records, size) = (data.len(), std::fs::metadata(path)?.len() as f64 / 1e6);
    println!(
        "{millions} million rows, {size:.0} MB: {records} records read in {read_seconds:.1} s"
    );
    println!(
        "  memory: {resident_mib} MiB resident, {peak_after_mib} MiB peak ({peak_before_mib} MiB before loading)"
    );
    println!("  features of {} sampled records: {:.2} ms", sample.len(), sample_seconds * 1e3);
    println!(
        "  statistics of all records ({} values in the first column): {sum_seconds:.2} s",
        sums.first().copied().unwrap_or_default()
    );
    println!(
        "  selecting {held_out} held-out records: {split_seconds:.1} s; {} MiB peak",
        memory_mib("VmHWM:")
    );
    if skipped.over_record_limit {
        println!("  there are more rows than a job may use: the rest was not read");
    }
    Ok(())
}

fn spec() -> DataSpec {
    let number = |column| FeatureSpec::numeric(column, 0.0, 1000.0, Transform::Identity);
    let category = |column: &str, values: &[&str]| FeatureSpec::Category {
        column: column.into(),
        values: values.iter().map(|value| (*value).to_owned()).collect(),
    };
    let mut features: Vec<FeatureSpec> = ["a", "b", "c", "d"].map(number).into();
    features.extend([category("kind", &KINDS), category("place", &PLACES)]);
    DataSpec::new(LabelSpec::binary("y", "1", "0"), features)
}

fn write_table(path: &Path, rows: u64) -> std::io::Result<()> {
    let mut file = BufWriter::with_capacity(1 << 20, File::create(path)?);
    writeln!(file, "a,b,c,d,kind,place,y")?;
    // The state of a linear congruential generator, which supplies the cell values.
    let mut state = rows;
    for _ in 0..rows {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let random_bits = |shift: u32| (state >> shift) & 0x3ff;
        let (kind, place) =
            (KINDS[random_bits(20) as usize % 5], PLACES[random_bits(30) as usize % 8]);
        let (a, b, c, d) = (random_bits(54), random_bits(44), random_bits(34), random_bits(24));
        writeln!(file, "{a}.{b},{b},{c}.5,{d},{kind},{place},{}", random_bits(50) & 1)?;
    }
    file.flush()
}

/// Returns a memory statistic of this process in MiB, or 0 if the system does not report it.
fn memory_mib(field: &str) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    number.unwrap_or_default() / 1024
}
