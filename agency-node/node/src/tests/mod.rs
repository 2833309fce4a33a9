//! An agency with one table, and all the views in which its staff would see an open problem.

mod links;
mod list;
mod mishaps;
mod waits;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Parser as _;
use tributary_daemon::monitoring::MonitoringSource as _;
use tributary_render::format_sections;

use crate::budget_ledger::BudgetLedger;
use crate::commands::Cli;
use crate::commands::desk::tests::DeskClient;
use crate::commands::requests::describe_problems;
use crate::commands::setup::doctor::{Scope, examine};
use crate::commands::status::Overview;
use crate::data_dir::DataDir;
use crate::datasets::sources::Sources;
use crate::engine::{DatasetProblem, Preparation};
use crate::fixtures::{Federation, JOB, preparation, steward};
use crate::monitoring::metrics::Metrics;
use crate::monitoring::problems::ProblemWatch;
use crate::problems::{OpenProblems, Problem};
use crate::state::audit::notification_kinds::classify;
use crate::state::storage::Storage;

const CARD: &str = "title = 't'\ndescription = 'd'\ncontact = { name = 'n', email = 'n@a.example' }\n\
    terms = { permission = 'GRU' }\n";

const COLUMNS: &str =
    "columns.x.number = { min = 0, max = 1000 }\ncolumns.y.category.values = ['0', '1']\n";

/// Returns a part with the records of these numbers, all entered on `date`.
fn part(records: std::ops::Range<u32>, date: &str) -> String {
    let row = |record: u32| format!("stay-{record},{date},{},{}\n", record * 3, record % 2);
    "id,entered,x,y\n".to_owned() + &records.map(row).collect::<String>()
}

/// A node with the dataset `d`, its daemon's watch, and a study that awaits the steward.
struct Agency {
    root: tempfile::TempDir,
    dir: DataDir,
    storage: Storage,
    sources: Sources,
    metrics: Arc<Metrics>,
    watch: ProblemWatch,
    desk: DeskClient,
    study: String,
}

impl Agency {
    /// Registers a folder with one part of 100 records from 2025.
    async fn new() -> Self {
        let agency = Self::without_dataset().await;
        agency.write("part.csv", &part(0..100, "2025-03-15"));
        agency.register(&format!("--path {}", agency.table().display()), COLUMNS).await;
        agency
    }

    async fn without_dataset() -> Self {
        let (root, dir) = crate::fixtures::enrolled_data_dir();
        std::fs::write(dir.path().join("policy.toml"), steward::POLICY).unwrap();
        let (storage, sources) = (dir.storage().await.unwrap(), dir.sources());
        let metrics = Arc::new(Metrics::new(dir.path()));
        let watch =
            ProblemWatch::new(&dir.config().unwrap(), &storage, &metrics, sources.reads.clone());
        let (study, desk) =
            (steward::offer(&dir, |_| {}).await, DeskClient::enter(&dir, None).await);
        Self { root, dir, storage, sources, metrics, watch, desk, study }
    }

    async fn register(&self, options: &str, columns: &str) {
        let unit = if options.contains("--unit") { "" } else { "--no-person" };
        self.run(&format!("dataset add d {options} {unit}")).await.unwrap();
        let card = self.root.path().join("card.toml");
        std::fs::write(&card, format!("{CARD}{columns}")).unwrap();
        self.run(&format!("dataset card d --set {}", card.display())).await.unwrap();
    }

    fn table(&self) -> PathBuf {
        self.root.path().join("table")
    }

    fn write(&self, file: &str, text: &str) {
        let path = self.table().join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    async fn run(&self, line: &str) -> anyhow::Result<()> {
        let data_dir = ["--data-dir", self.dir.path().to_str().unwrap()];
        let words = ["agency-node"].into_iter().chain(line.split(' ')).chain(data_dir);
        Box::pin(Cli::try_parse_from(words)?.run()).await
    }

    /// Reads the dataset as a job on all open periods does, and returns the number of its records.
    async fn load_for_job(&self) -> Result<usize, DatasetProblem> {
        let ledger = BudgetLedger::replay(&self.storage.ledger_entries().await.unwrap()).unwrap();
        let (rows, salt) = (self.storage.datasets().await, self.storage.salt().await);
        let job = preparation(Federation::new(JOB).job);
        let job = Preparation { periods: ledger.open_filter("d"), ..job };
        self.sources.budgets.update(rows.as_ref().unwrap(), &ledger);
        let sources = self.sources.open(&rows.unwrap(), &salt.unwrap());
        (sources["d"].load)(&job).map(|data| data.len())
    }

    /// Lets the daemon work until its metrics have, or no longer have, a problem with this code.
    async fn await_daemon(&mut self, code: &str, is_open: bool) {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            self.watch.update().await.unwrap();
            let metrics = self.metrics.metrics();
            if metrics.contains(&format!("code=\"{code}\"")) == is_open {
                return;
            }
            assert!(Instant::now() < deadline, "{code}: {:?}", self.problems().await);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn problems(&self) -> Vec<Problem> {
        OpenProblems::load(&self.storage).await.unwrap().problems
    }

    /// Returns the texts of `status`, the desk's home, and the steward's request at the terminal and at the desk.
    async fn views(&self) -> [String; 4] {
        let config = self.dir.config().unwrap();
        let overview = Overview::load(&self.dir, &config, &self.storage).await.unwrap();
        [
            format_sections(&overview.sections()),
            self.desk.get("/").await,
            describe_problems(&overview.open, "d").concat(),
            self.desk.get(&format!("/requests/{}", self.study)).await,
        ]
    }

    /// Returns the codes of the open problems that `doctor` reports as blocking, and as notes.
    async fn doctor(&self) -> [Vec<String>; 2] {
        let report = Box::pin(examine(self.dir.path(), Scope::BeforeStart)).await;
        [report.problems, report.notes]
            .map(|findings| findings.into_iter().filter_map(|finding| finding.code).collect())
    }

    /// Returns the texts of the notifications of the kind `problem`.
    async fn notifications(&self) -> Vec<String> {
        let lines = self.storage.audit_lines().await.unwrap();
        let events = lines.iter().map(|line| classify(&serde_json::from_str(line).unwrap()));
        events.filter(|event| event.kind == Some("problem")).map(|event| event.text).collect()
    }

    /// Checks that the daemon finds a problem of `d` by itself, and that every view shows it. Returns the problem.
    async fn expect_open(&mut self, code: &str, fails_checks: bool) -> Problem {
        self.await_daemon(code, true).await;
        assert!(self.notifications().await.iter().any(|text| text.contains(code)), "{code}");
        for view in self.views().await {
            assert!(view.contains(&format!("[{code}]. Remedy: ")), "{code}: {view}");
        }
        let problem = self.problems().await.into_iter().find(|it| it.code == code).unwrap();
        assert_eq!(self.run("dataset check d").await.is_err(), fails_checks, "{problem}");
        let reported = &self.doctor().await[usize::from(!fails_checks)];
        assert!(reported.iter().any(|other| other == code), "{problem}: {reported:?}");
        problem
    }

    /// Checks that the daemon closes a problem by itself, and that no view shows any.
    async fn expect_closed(&mut self, code: &str) {
        self.await_daemon(code, false).await;
        for view in self.views().await {
            assert!(!view.contains("Remedy: "), "{code}: {view}");
        }
        self.run("dataset check d").await.unwrap();
        assert_eq!(self.doctor().await.concat(), [""; 0], "{code}");
    }
}
