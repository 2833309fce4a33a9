//! Applies the mishaps of ordinary exports. Each leaves the result right, or appears in all views with a remedy that works.

use tributary_launcher::Postgres;
use tributary_model_files::release_list::{Recall, Release, ReleaseList};

use self::Step::{Follow, Read, Remove, Run, Write};
use super::*;
use crate::problems::Stored;
use crate::state::releases::{Files, Receipt};

const KEY: Step = Run("dataset key d --confirm --column id");
const PERIODS: Step = Run("dataset period d --date entered --confirm --open 2025");
const VERSIONS: &str = "dataset key d --repeats versions";

#[derive(Clone)]
enum Step {
    /// Writes a file of the table's folder.
    Write(&'static str, String),
    /// Removes a file or folder of the table.
    Remove(&'static str),
    Run(&'static str),
    /// Runs a command that the problem's remedy names, with a value for its placeholder.
    Follow(&'static str, &'static str),
    /// Lets a job read the table, and checks its number of records.
    Read(usize),
}

impl Agency {
    async fn take(&self, steps: &[Step], remedy: &str) {
        for step in steps {
            match step {
                Write(file, text) => self.write(file, text),
                Remove(name) => {
                    let path = self.table().join(name);
                    std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(path)).unwrap();
                }
                Run(line) => self.run(line).await.unwrap(),
                Follow(command, value) => {
                    assert!(remedy.contains(&format!("`tributary node {command}")), "{remedy}");
                    self.run(format!("{command} {value}").trim_end()).await.unwrap();
                }
                Read(records) => {
                    assert_eq!(self.load_for_job().await.unwrap(), *records, "{remedy}")
                }
            }
        }
    }
}

async fn check(code: &str, fails_checks: bool, mishap: &[Step], remedy: &[Step]) {
    let mut agency = Agency::new().await;
    agency.take(mishap, "").await;
    let problem = agency.expect_open(code, fails_checks).await;
    agency.take(remedy, &problem.remedy).await;
    agency.expect_closed(code).await;
}

fn export(text: String) -> Step {
    Write("part.csv", text)
}

fn sound_export() -> Step {
    export(part(0..100, "2025-03-15"))
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_and_redated_records_count_once_after_the_remedy() {
    let nightly = [("x1.csv", "2025-03-16,500,0"), ("x2.csv", "2025-03-17,600,1")];
    let nightly =
        nightly.map(|(file, cells)| Write(file, format!("id,entered,x,y\nstay-7,{cells}\n")));
    let nightly = [&[KEY][..], &nightly, &[Read(102)]].concat();
    check("repeated_keys", true, &nightly, &[Follow(VERSIONS, ""), Read(100)]).await;
    check("repeated_keys", true, &nightly, &[Run("dataset key d --repeats separate"), Read(102)])
        .await;

    let both_years = Run("dataset period d --date entered --confirm --open 2025,2026");
    let more = Run("dataset declare d --declared-records 300");
    let cumulative = [KEY, both_years.clone(), more, Write("x.csv", part(0..120, "2026-01-01"))];
    check("repeated_keys", true, &cumulative, &[Follow(VERSIONS, ""), Read(120)]).await;

    let redated = [KEY, both_years, Read(100), export(part(0..100, "2026-01-01"))];
    check("moved_keys", true, &redated, &[Follow(VERSIONS, ""), Read(100)]).await;

    let copied = [Write("part (1).csv", part(0..100, "2025-03-15"))];
    check("shared_rows", true, &copied, &[Remove("part (1).csv"), Read(100)]).await;
    let log = [Write("_delta_log/00000000000000000000.json", "{}\n".to_owned())];
    check("transaction_log", true, &log, &[Remove("_delta_log"), Read(100)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_rows_return_after_the_remedy() {
    let restore = [sound_export(), Read(100)];
    for date in ["45731", ""] {
        check("undated_rows", true, &[PERIODS, export(part(0..100, date)), Read(0)], &restore)
            .await;
    }
    let one_undated = [PERIODS, Write("x.csv", part(100..101, ""))];
    check("undated_rows", false, &one_undated, &[Remove("x.csv")]).await;
    let next_year = [PERIODS, Write("x.csv", part(100..141, "2026-01-01")), Read(100)];
    let open = [Follow("dataset period d --open", "2026"), Read(141)];
    check("unopened_period", false, &next_year, &open).await;
    let declare = [Follow("dataset declare d --declared-records", "300")];
    check("excess_rows", true, &[export(part(0..200, "2025-03-15"))], &declare).await;
    check("unreadable_source", true, &[Remove("")], &restore).await;
    check("no_rows", true, &[export(part(0..0, ""))], &restore).await;

    let renamed = [export(part(0..100, "2025-03-15").replacen(",x,", ",size,", 1))];
    check("changed_format", true, &renamed, &restore).await;
    let recoded = [export(part(0..100, "2025-03-15").replace(",1\n", ",7\n"))];
    check("unfit_values", true, &recoded, &restore).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_that_shrinks_without_a_job_is_open_until_it_is_repaired_or_accepted() {
    let rows = |count| export(part(0..count, "2025-03-15"));
    let accept = Follow("dataset check d --accept-export", "");
    let (sound, shrunk) = (Run("dataset check d"), rows(25));
    check("broken_export", true, &[sound.clone(), shrunk.clone(), Read(25)], &[sound_export()])
        .await;
    check("broken_export", true, &[sound.clone(), shrunk], &[accept.clone(), rows(22)]).await;
    let eroded = [sound.clone(), rows(85), sound.clone(), rows(70), sound, rows(55)];
    check("broken_export", false, &eroded, &[accept]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_under_two_budgets_is_open_until_they_are_merged() {
    let mut agency = Agency::without_dataset().await;
    let path = |file: &str| agency.table().join(file).display().to_string();
    agency.write("d.csv", &part(0..100, "2025-03-15"));
    agency.write("e.csv", &part(100..200, "2025-03-15"));
    agency.register(&format!("--path {}", path("d.csv")), COLUMNS).await;
    agency
        .run(&format!("dataset add e --path {} --no-person --new-records", path("e.csv")))
        .await
        .unwrap();
    agency.write("d.csv", &part(100..200, "2025-03-15"));
    let remedy = agency.expect_open("two_budgets", true).await.remedy;
    agency.take(&[Follow("dataset share-budget d --with e", "")], &remedy).await;
    agency.expect_closed("two_budgets").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_grant_is_open_as_soon_as_a_job_fails_to_read() {
    let Some(server) = Postgres::start().unwrap() else { return };
    let sql = |statements| server.sql("postgres", statements).unwrap();
    sql("CREATE TABLE t AS SELECT i AS x, i % 2 AS y FROM generate_series(1, 100) i; \
         CREATE ROLE reader LOGIN; GRANT SELECT ON t TO reader");
    let mut agency = Agency::without_dataset().await;
    let settings = "database = 'postgres'\nuser = 'reader'\nquery = 'SELECT x, y FROM t'";
    agency.write("d.toml", &format!("socket = {:?}\n{settings}", server.path("")));
    let path = agency.table().join("d.toml");
    agency.register(&format!("--path {} --file-format postgres", path.display()), COLUMNS).await;
    while Stored::read(agency.dir.path()).datasets.is_empty() {
        agency.await_daemon("unreadable_source", false).await;
    }
    sql("REVOKE SELECT ON t FROM reader");
    agency.load_for_job().await.unwrap_err();
    let problem = agency.expect_open("unreadable_source", true).await;
    assert!(problem.message.contains("permission denied"), "{problem}");
    sql("GRANT SELECT ON t TO reader");
    agency.take(&[Read(100)], "").await;
    agency.expect_closed("unreadable_source").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recalled_model_is_open_until_the_agency_has_acted_on_the_recall() {
    let mut agency = Agency::new().await;
    let (job, store) = (Federation::new(JOB).job, agency.dir.releases());
    let receipt = Receipt { rounds: 4, planned_rounds: 4, is_complete: true };
    store.stage(&job, &Files::new(), receipt).unwrap().commit().unwrap();
    let publish = |recall: Option<Recall>| {
        let release = |version, hash| Release {
            name: "toy".into(),
            version,
            hash,
            recall: recall.clone(),
            ..Release::default()
        };
        // The agency has never had version 2.
        let releases = vec![release(1, job.hash().to_string()), release(2, "ab".repeat(32))];
        let list = ReleaseList { agency: "a".into(), releases };
        store.save_list(&list.sign(&crate::fixtures::identity(99)).unwrap()).unwrap();
    };
    publish(None);
    // Exported copies outlive a release that is deleted before its recall.
    agency.run("model forget toy@1 --release").await.unwrap();
    assert_eq!(agency.problems().await, []);
    publish(Some(Recall {
        job: String::new(),
        date: "2026-01-01".into(),
        reason: "labels".into(),
    }));
    agency.await_daemon("recalled_model", true).await;
    let notice = "toy@1 has the open problem recalled_model: see `tributary node status`";
    assert_eq!(agency.notifications().await, [notice]);
    for view in &agency.views().await[..2] {
        assert!(view.contains("toy@1 is recalled since 2026-01-01 (labels)"), "{view}");
    }
    assert_eq!(agency.doctor().await, [vec![], vec!["recalled_model"]]);
    let remedy = agency.problems().await.remove(0).remedy;
    agency.take(&[Follow("model forget toy@1 --release", "")], &remedy).await;
    agency.expect_closed("recalled_model").await;
}
