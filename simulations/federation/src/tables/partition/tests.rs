//! Tests each partition rule by the rows that the agencies receive.

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::WrittenJob;
use tributary_job::spec::LabelSpec;

use super::*;

/// Returns a CSV table whose rows have an ID, a label and one of ten writers.
fn table(rows: usize) -> String {
    let row = |at: usize| format!("{at},{},w{}\n", at * at % 7 % 4, at % 10);
    "id,y,writer\n".to_owned() + &(0..rows).map(row).collect::<String>()
}

/// Returns the columns of a job, and those by which the tests recognise rows.
fn used_columns(job: &JobSpec) -> UsedColumns {
    UsedColumns::of(&job.data).with(&["id".to_owned(), "writer".to_owned()])
}

fn job(agencies: usize) -> JobSpec {
    let mut job = JobSpec::from_toml(include_str!("../../../../scenarios/toy-job.toml")).unwrap();
    job.data.label = LabelSpec::classes("y", ["0", "1", "2", "3"]);
    job.agencies = (0..agencies).map(|at| format!("a{at}")).collect();
    job
}

/// Returns an IID partition of a table.
fn iid_partition(table: PathBuf, test: TestRecords) -> Partition {
    let format = TableFormat::default();
    Partition {
        keep_row_numbers: false,
        table,
        format,
        test,
        by: PartitionRule::Iid,
        keep_together: None,
        skip_unlisted_labels: false,
        seed: 1,
    }
}

/// The training rows of each agency, and the held-out rows. A row is a list of cells.
type Partitioned = (Vec<Vec<Vec<String>>>, Vec<Vec<String>>);

fn partitioned(rows: usize, agencies: usize, by: PartitionRule) -> Result<Partitioned, String> {
    partitioned_with(rows, agencies, by, 7)
}

fn partitioned_with(
    rows: usize,
    agencies: usize,
    by: PartitionRule,
    seed: u64,
) -> Result<Partitioned, String> {
    let partition = iid_partition(PathBuf::new(), TestRecords::Share(0.2));
    partitioned_as(rows, agencies, Partition { by, seed, ..partition })
}

fn partitioned_as(
    rows: usize,
    agencies: usize,
    partition: Partition,
) -> Result<Partitioned, String> {
    let (dir, job) = (tempfile::tempdir().unwrap(), job(agencies));
    let path = dir.path().join("table.csv");
    std::fs::write(&path, table(rows)).unwrap();
    let partition = Partition { table: path, ..partition };
    let data = partition.write(
        &job,
        &used_columns(&job),
        DataDir::new(dir.path().join("data")),
        &mut |_| (),
    );
    let data = data.map_err(|e| e.to_string())?;
    data.check(&job.agencies).unwrap();
    let expected_dir = DataDir::new(dir.path().join("data"))
        .with_person_column(partition.keep_together.clone())
        .with_notations(vec![Default::default()])
        .with_held_out_test(matches!(partition.test, TestRecords::Share(_)));
    assert_eq!(data, expected_dir, "the person column is passed on for the baselines");
    let read = |path: PathBuf| {
        let text = std::fs::read_to_string(path).unwrap();
        let mut lines = text.lines().map(|l| l.split(',').map(str::to_owned).collect::<Vec<_>>());
        assert_eq!(lines.next().unwrap(), ["id", "y", "writer"]);
        lines.collect::<Vec<_>>()
    };
    Ok((job.agencies.iter().map(|a| read(data.train(a))).collect(), read(data.test())))
}

fn sizes((agencies, _): &Partitioned) -> Vec<usize> {
    agencies.iter().map(Vec::len).collect()
}

#[test]
fn every_record_is_assigned_once_as_the_seed_determines() {
    for by in [
        PartitionRule::Iid,
        PartitionRule::Dirichlet { alpha: 0.3 },
        PartitionRule::Quantity { alpha: 0.3 },
        PartitionRule::Column { column: "writer".into() },
    ] {
        let all = partitioned(1000, 7, by.clone()).unwrap();
        let (agencies, test) = &all;
        assert_eq!(test.len(), 200, "{by:?}");
        let ids = agencies.iter().flatten().chain(test).map(|row| row[0].clone());
        assert_eq!(ids.clone().count(), 1000);
        assert_eq!(ids.collect::<BTreeSet<_>>().len(), 1000);
        assert!(agencies.iter().all(|rows| !rows.is_empty()));
        assert_eq!(all, partitioned(1000, 7, by.clone()).unwrap());
        assert_ne!(all, partitioned_with(1000, 7, by, 8).unwrap());
    }
}

/// Results must stay comparable with earlier runs. The expected text gives each row's agency, with `.` for held out.
#[test]
fn assignments_for_a_seed_are_stable_across_versions() {
    for (by, expected) in [
        (PartitionRule::Iid, "12211.01201.20220.101100.0.22."),
        (PartitionRule::Dirichlet { alpha: 0.3 }, "01022.10102.21210.201012.2.10."),
        (PartitionRule::Quantity { alpha: 0.3 }, "00010.00200.00000.000000.0.00."),
        (PartitionRule::Column { column: "writer".into() }, "10210.20011.21022.011021.2.00."),
    ] {
        let (agencies, test) = partitioned(30, 3, by.clone()).unwrap();
        let mut agency_by_row = vec!["?"; 30];
        for (name, rows) in ["0", "1", "2", "."].into_iter().zip(agencies.iter().chain([&test])) {
            rows.iter().for_each(|row| agency_by_row[row[0].parse::<usize>().unwrap()] = name);
        }
        assert_eq!(agency_by_row.concat(), expected, "{by:?}");
    }
}

#[test]
fn rows_of_one_person_share_a_split_and_an_agency() {
    let column = |column: &str| PartitionRule::Column { column: column.into() };
    let run_partition = |agencies, by| {
        let partition = iid_partition(PathBuf::new(), TestRecords::Share(0.2));
        let keep_together = Some("writer".into());
        partitioned_as(500, agencies, Partition { by, keep_together, ..partition })
    };
    let writers = |rows: &Vec<Vec<String>>| -> BTreeSet<String> {
        rows.iter().map(|row| row[2].clone()).collect()
    };
    for (by, is_at_one_agency) in [
        (PartitionRule::Iid, true),
        (PartitionRule::Dirichlet { alpha: 0.3 }, true),
        (PartitionRule::Quantity { alpha: 0.3 }, true),
        (column("writer"), true),
        (column("y"), false),
    ] {
        let (agencies, test) = run_partition(3, by.clone()).unwrap();
        let held_out = writers(&test);
        assert_eq!((test.len(), held_out.len()), (100, 2), "{by:?}");
        let writers_by_agency: Vec<_> = agencies.iter().map(writers).collect();
        assert!(
            writers_by_agency.iter().all(|agency_writers| agency_writers.is_disjoint(&held_out)),
            "{by:?}: {writers_by_agency:?}"
        );
        // Eight of the ten writers are in the training set.
        let writer_agency_pairs: usize = writers_by_agency.iter().map(BTreeSet::len).sum();
        assert_eq!(writer_agency_pairs == 8, is_at_one_agency, "{by:?}: {writers_by_agency:?}");
    }
    let error = run_partition(10, column("writer")).unwrap_err();
    assert!(error.contains("none of the 10 persons can be held out"), "{error}");
}

#[test]
fn rows_without_a_person_are_separate_units() {
    let mut rows = Rows::default();
    for person in ["ada", "", "bob", "ada", ""] {
        rows.add(b"");
        rows.set_person((!person.is_empty()).then_some(person.as_bytes()));
    }
    assert_eq!((rows.units(), rows.unit_rows(&0), rows.unit_rows(&3)), (4, &[0, 3][..], &[4][..]));
}

#[test]
fn test_records_are_independent_of_the_partition_rule() {
    let test = |agencies, by| partitioned(600, agencies, by).unwrap().1;
    let first = test(3, PartitionRule::Iid);
    assert_eq!(first, test(50, PartitionRule::Quantity { alpha: 1.0 }));
    assert_eq!(first, test(5, PartitionRule::Dirichlet { alpha: 1.0 }));
}

/// Measures the fraction of an agency's rows that have its most common label, averaged over agencies. In the whole
/// table it is 3/7.
#[test]
fn small_dirichlet_alpha_skews_labels() {
    let majority_label_share = |alpha| {
        let all = partitioned(4000, 20, PartitionRule::Dirichlet { alpha }).unwrap();
        assert!(sizes(&all).iter().all(|size| *size == 160), "equal sizes: {:?}", sizes(&all));
        let share = |rows: &Vec<Vec<String>>| {
            let mut labels = BTreeMap::<&str, usize>::new();
            rows.iter().for_each(|row| *labels.entry(&row[1]).or_default() += 1);
            labels.into_values().max().unwrap_or_default() as f64 / rows.len() as f64
        };
        all.0.iter().map(share).sum::<f64>() / 20.0
    };
    let (skewed, even) = (majority_label_share(0.05), majority_label_share(1000.0));
    assert!(skewed > 0.75 && even < 0.55, "{skewed} {even}");
}

#[test]
fn rows_with_the_same_column_value_go_to_one_agency() {
    let by = || PartitionRule::Column { column: "writer".into() };
    for agencies in [4, 10] {
        let (all, _) = partitioned(500, agencies, by()).unwrap();
        let writers = |rows: &Vec<Vec<String>>| {
            rows.iter().map(|row| row[2].clone()).collect::<BTreeSet<String>>()
        };
        let writers_by_agency: Vec<_> = all.iter().map(writers).collect();
        assert_eq!(
            writers_by_agency.iter().map(BTreeSet::len).sum::<usize>(),
            10,
            "{writers_by_agency:?}"
        );
        assert_eq!(writers_by_agency.iter().flatten().collect::<BTreeSet<_>>().len(), 10);
        assert!(
            writers_by_agency.iter().all(|agency_writers| agency_writers.len() >= 10 / agencies)
        );
    }
    let error = partitioned(500, 11, by()).unwrap_err();
    assert!(error.contains("has 10 values for 11 agencies: use at most 10"), "{error}");
}

#[test]
fn rows_go_to_the_agency_whose_name_matches_their_column_value() {
    let (dir, mut job) = (tempfile::tempdir().unwrap(), job(0));
    let path = dir.path().join("table.csv");
    let rows = "1,essen \n0,K\u{f6}ln\n1,ulm\n0,ESSEN\n1,Bad Ems\n0,kiel\n".repeat(30);
    std::fs::write(&path, format!("y,office\n{rows}")).unwrap();
    let by = PartitionRule::Column { column: "office".into() };
    let mut run_partition = |agencies: &[&str]| {
        job.agencies = agencies.iter().map(|name| (*name).to_owned()).collect();
        let partition =
            Partition { by: by.clone(), ..iid_partition(path.clone(), TestRecords::Share(0.1)) };
        let mut notes = Vec::new();
        let root = DataDir::new(dir.path().join("data"));
        let data = partition.write(&job, &used_columns(&job), root, &mut |line| notes.push(line));
        let data = data.map_err(|e| e.to_string())?;
        let offices = |agency: &String| {
            let text = std::fs::read_to_string(data.train(agency)).unwrap();
            let cells = text.lines().skip(1).map(|line| line[2..].trim().to_owned());
            cells.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(" ")
        };
        Ok::<_, String>((job.agencies.iter().map(offices).collect::<Vec<_>>(), notes))
    };
    let all = ["koeln", "bad-ems", "kiel", "essen", "ulm"];
    let (offices, notes) = run_partition(&all).unwrap();
    assert_eq!(offices, ["K\u{f6}ln", "Bad Ems", "kiel", "ESSEN essen", "ulm"]);
    assert!(notes.is_empty(), "{notes:?}");
    // An agency whose name matches no value gets the remaining values.
    let (offices, notes) = run_partition(&["x", "kiel", "essen", "ulm", "koeln"]).unwrap();
    assert_eq!(offices, ["Bad Ems", "kiel", "ESSEN essen", "ulm", "K\u{f6}ln"]);
    let line = "values of \"office\" that differ from the name of their assigned agency: x has \"Bad Ems\"";
    assert_eq!(notes, [line]);
    let error = run_partition(&["x", "z", "kiel", "essen", "ulm", "koeln"]).unwrap_err();
    assert!(error.contains("has 5 values for 6 agencies: use at most 5"), "{error}");
}

#[test]
fn quantity_skew_leaves_no_agency_empty() {
    let size_range = |alpha| {
        let sizes = sizes(&partitioned(2000, 40, PartitionRule::Quantity { alpha }).unwrap());
        assert_eq!(sizes.iter().sum::<usize>(), 1600);
        (sizes.iter().copied().min().unwrap(), sizes.iter().copied().max().unwrap())
    };
    // An even split would give each agency 40 rows.
    let ((smallest, largest), (_, largest_without_skew)) = (size_range(0.1), size_range(1e5));
    assert!(
        smallest >= 1 && largest > 160 && largest_without_skew < 45,
        "{smallest} {largest} {largest_without_skew}"
    );
}

/// Uses more agencies than the usual limit on open files, with one or two records each.
#[test]
fn partition_supports_thousands_of_agencies() {
    let all = partitioned(2600, 2000, PartitionRule::Dirichlet { alpha: 0.5 }).unwrap();
    assert!(sizes(&all).iter().all(|size| (1..=2).contains(size)));
    let error = partitioned(1000, 2000, PartitionRule::Iid).unwrap_err();
    assert!(
        error.contains("800 records to train on for 2000 agencies: use at most 800"),
        "{error}"
    );
}

#[test]
fn separate_test_table_leaves_all_rows_for_training() {
    let dir = tempfile::tempdir().unwrap();
    let (path, test) = (dir.path().join("table.csv"), dir.path().join("measures.csv"));
    std::fs::write(&path, table(30)).unwrap();
    std::fs::write(&test, "y;id\n1;\"5,5\"\n").unwrap();
    let test = TestRecords::Table(test);
    let partition = iid_partition(path, test);
    let data = partition
        .write(&job(3), &used_columns(&job(3)), DataDir::new(dir.path().join("data")), &mut |_| ())
        .unwrap();
    assert_eq!(std::fs::read_to_string(data.test()).unwrap(), "y,id\n1,\"5,5\"\n");
    let lines = |agency| std::fs::read_to_string(data.train(agency)).unwrap().lines().count();
    // Each file has a header and ten of the 30 rows.
    assert_eq!(["a0", "a1", "a2"].map(lines), [11; 3]);
}

#[test]
fn spreadsheet_csv_is_partitioned_and_errors_cite_source_lines() {
    let (dir, mut job) = (tempfile::tempdir().unwrap(), job(3));
    job.data.features.truncate(1);
    let path = dir.path().join("table.csv");
    let rows: String = (0..30).map(|at| format!("{},5;{}\n", at % 3, at % 4)).collect();
    std::fs::write(&path, format!("x1;y\n{rows}")).unwrap();
    let partition = iid_partition(path.clone(), TestRecords::Share(0.2));
    let data = partition
        .write(&job, &used_columns(&job), DataDir::new(dir.path().join("data")), &mut |_| ())
        .unwrap();
    data.load(&job.agencies, &job.data).unwrap();
    assert!(partition.find_error(&job.data, &Assets::none()).is_none());
    std::fs::write(&path, format!("x1;y\n{rows}0,5;9\n")).unwrap();
    let error = partition.find_error(&job.data, &Assets::none()).unwrap().to_string();
    assert!(error.contains("table.csv: line 32: column \"y\""), "{error}");
}

#[test]
fn spellings_of_one_label_share_a_partition_key() {
    let (dir, mut job) = (tempfile::tempdir().unwrap(), job(3));
    let path = dir.path().join("table.csv");
    let row = |at: usize| format!("{at},{}\n", ["TRUE", "FALSE", "True"][at % 3]);
    std::fs::write(&path, "id,y\n".to_owned() + &(0..30).map(row).collect::<String>()).unwrap();
    job.data.label = LabelSpec::binary("y", "1", "0");
    let by = PartitionRule::Dirichlet { alpha: 1.0 };
    let partition = Partition { by, ..iid_partition(path.clone(), TestRecords::Share(0.2)) };
    let rows = partition.read_row_keys(&job, &LocalRecords::plain(&path)).unwrap();
    assert_eq!(rows.key_count(), 2);
}

#[test]
fn default_secure_aggregation_thresholds_follow_the_new_agency_count() {
    let section: PartitionSection = toml::from_str("table = \"t.csv\"\nagencies = 200").unwrap();
    let mut spec = WrittenJob::from(job(5));
    let explicit_thresholds = spec.secure_aggregation.clone();
    section.name_agencies(&mut spec).unwrap();
    assert_eq!(
        spec.secure_aggregation, explicit_thresholds,
        "thresholds that the job sets explicitly are kept"
    );
    spec = job(5).into();
    spec.secure_aggregation = SecureAggregationSpec::for_agencies(5);
    section.name_agencies(&mut spec).unwrap();
    assert_eq!(spec.secure_aggregation, SecureAggregationSpec::for_agencies(200));
}

#[test]
fn validation_errors_name_the_field_and_its_constraint() {
    let read = |text: &str| {
        let section = toml::from_str::<PartitionSection>(&format!("table = \"t.csv\"\n{text}"));
        let mut job = WrittenJob::from(job(3));
        let section = section.map_err(|e| e.to_string())?;
        section.name_agencies(&mut job)?;
        let job = job.outline();
        section
            .resolve(&job, Path::new("/x"), TableFormat::default(), 1)
            .map(|partition| (partition, job))
    };
    let (partition, job) =
        read("agencies = 1200\nby = \"quantity\"\nalpha = 0.5\nkeep_together = \"who\"").unwrap();
    assert_eq!(partition.keep_together.as_deref(), Some("who"));
    assert_eq!(partition.table, Path::new("/x/t.csv"));
    assert_eq!(partition.test, TestRecords::Share(0.2));
    assert_eq!((job.agencies[0].as_str(), job.agencies.len()), ("a0001", 1200));
    for (text, expected) in [
        ("agencies = 2", "partition.agencies: must be between 3"),
        ("test = \"/\"", "/: a table must be one file (such as CSV, Parquet or Excel)"),
        ("test = \"u.csv\"\ntest_share = 0.1", "either test or test_share"),
        ("test = \"t.csv\"", "partition.test: is the table that agencies train on"),
        ("test_share = 1.0", "partition.test_share: must be between 0 and 1"),
        ("by = \"dirichlet\"", "partition.alpha: must be between 0.001"),
        ("by = \"dirichlet\"\nalpha = 0.0", "partition.alpha: must be between 0.001"),
        ("by = \"column\"", "partition.column: specify the column to split by"),
        ("alpha = 1.0", "partition.alpha: only"),
        ("column = \"x\"", "partition.column: needs by"),
        ("by = \"writers\"", "unknown variant `writers`"),
    ] {
        let error = read(text).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn training_table_is_rejected_as_test_table_under_any_path() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("more")).unwrap();
    ["t.csv", "u.csv"].iter().for_each(|name| std::fs::write(dir.path().join(name), "").unwrap());
    let read = |test: &str| {
        let text = format!("table = \"t.csv\"\ntest = {test:?}");
        let section: PartitionSection = toml::from_str(&text).unwrap();
        section.resolve(&job(3), dir.path(), TableFormat::default(), 1)
    };
    assert!(read("more/../t.csv").unwrap_err().contains("partition.test: is the table"));
    assert!(read("more/../u.csv").is_ok());
}
