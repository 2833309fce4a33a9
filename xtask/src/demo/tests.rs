//! Tests the demo's orchestration with mock scripts (stand-ins) that imitate the command lines and files of
//! `aggregator`, `agency-node` and `simulate`. Processes, signals, ports and logs are real.

use std::fs;
use std::process::Command;
use std::sync::LazyLock;

use tempfile::TempDir;
use tributary_launcher::processes_mentioning;

use super::*;

/// The interpreter's real path, because starting Python through a shim such as pyenv's would dominate the tests'
/// running time.
static PYTHON: LazyLock<String> = LazyLock::new(|| {
    let script = "import sys; print(sys.executable)";
    let output = Command::new("python3").args(["-c", script]).output().unwrap();
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
});

const STAND_IN: &str = include_str!("stand_in.py");

/// Path of the policy that `tributary node policy example` prints.
const POLICY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/config/policy.toml");

const JOB: &str = r#"
name = "flights"
agencies = ["ua", "b6", "ev", "dl", "aa"]
dataset = "flights"
[training]
rounds = 20
"#;

/// A demo environment in a temporary folder.
struct DemoFixture {
    dir: TempDir,
    out: Output,
    job: DemoJob,
    args: DemoArgs,
}

impl DemoFixture {
    /// `fault` names the failure that `stand_in.py` simulates, or is empty for none.
    fn new(fault: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let set = format!("FAULT, POLICY = {fault:?}, {POLICY:?}");
        let script = STAND_IN.replace("FAULT, POLICY = \"\", \"\"", &set);
        let source = dir.path().join("stand_in.py");
        fs::write(&source, format!("#!{} -IS\n{script}", *PYTHON)).unwrap();
        for name in ["aggregator", "agency-node", "simulate"] {
            // Copy the script in another process. If this process wrote it, a child forked by a parallel test could
            // briefly inherit the open file, and executing the script would fail with `ETXTBSY`.
            let mut install = Command::new("install");
            install.args(["-m", "755"]).arg(&source).arg(dir.path().join(name));
            assert!(install.status().unwrap().success());
        }
        let job = DemoJob::new(JOB, None, None).unwrap();
        for agency in &job.agencies {
            let silo = dir.path().join("data").join(agency);
            fs::create_dir_all(&silo).unwrap();
            fs::write(silo.join("train.csv"), "late\n1\n").unwrap();
        }
        let out = Output::prepare(&dir.path().join("out")).unwrap();
        let args = DemoArgs {
            trainer: Trainer::Reference,
            demo: Demo::Flights,
            out: Some(dir.path().join("out")),
            rounds: None,
            agencies: None,
            profile: Profile::Dev,
            binaries: None,
            no_kill: false,
            keep: false,
            open: false,
        };
        Self { dir, out, job, args }
    }

    fn run_demo(&self) -> Result<()> {
        let data = self.dir.path().join("data");
        let context = DemoContext {
            out: &self.out,
            data: &data,
            programs: self.dir.path(),
            job: &self.job,
            args: &self.args,
        };
        context.run(&mut Phases::start())
    }

    fn failure(&self) -> String {
        format!("{:#}", self.run_demo().unwrap_err())
    }

    /// Returns the stand-ins' log, in order.
    fn notes(&self) -> String {
        fs::read_to_string(self.dir.path().join("notes")).unwrap_or_default()
    }
}

fn is_node_event(line: &str, what: &str) -> bool {
    line.starts_with("node ") && line.ends_with(what)
}

#[test]
fn a_whole_run_enrols_trains_kills_restarts_and_reports() {
    let fixture = DemoFixture::new("");
    fixture.run_demo().unwrap();
    let notes = fixture.notes();
    let count = |what: &str| notes.lines().filter(|line| line.starts_with(what)).count();
    assert_eq!(count("token"), 5, "{notes}");
    assert_eq!(count("enrolled"), 5, "{notes}");
    assert_eq!(count("dataset flights"), 5, "{notes}");
    assert_eq!(count("pinned"), 5, "{notes}");
    // The five nodes have six starts and five clean shutdowns in total, because the node of `dl` is killed and
    // restarted.
    assert_eq!(notes.lines().filter(|line| is_node_event(line, "up")).count(), 6, "{notes}");
    assert_eq!(count("node dl up"), 2, "{notes}");
    assert_eq!(notes.lines().filter(|line| is_node_event(line, "down")).count(), 5, "{notes}");
    assert_eq!(count("aggregator down"), 1, "{notes}");
    let timings = fs::read_to_string(fixture.out.path("timings.json")).unwrap();
    let timings: BTreeMap<String, f64> = serde_json::from_str(&timings).unwrap();
    assert!(timings.contains_key("enrol") && timings.contains_key("train"));
    // These data directories hold private keys, so the demo must delete them.
    for secret in ["aggregator", "nodes"] {
        assert!(!fixture.out.path(secret).exists(), "{secret} is left behind");
    }
    assert!(fixture.out.path("run/record").is_file());
    assert!(processes_mentioning(fixture.dir.path()).is_empty(), "processes were left running");
}

#[test]
fn keep_option_retains_data_directories_but_not_enrolment_tokens() {
    let mut fixture = DemoFixture::new("");
    fixture.args.keep = true;
    fixture.args.no_kill = true;
    fixture.run_demo().unwrap();
    assert!(fixture.out.path("nodes/ua/key").is_file());
    assert!(!fixture.out.path("nodes/ua.token").exists());
    assert_eq!(fixture.notes().lines().filter(|line| is_node_event(line, "up")).count(), 5);
}

#[test]
fn a_node_that_dies_is_named_with_its_log() {
    let fixture = DemoFixture::new("node dies");
    let error = fixture.failure();
    assert!(error.contains("the node of ev") && error.contains("budget exhausted"), "{error}");
    assert!(processes_mentioning(fixture.dir.path()).is_empty(), "processes were left running");
}

#[test]
fn a_failed_job_gives_its_reason() {
    let error = DemoFixture::new("job fails").failure();
    assert!(error.contains("quorum lost"), "{error}");
}

#[test]
fn a_refused_token_is_reported() {
    let error = DemoFixture::new("token refused").failure();
    assert!(error.contains("could not be set up") && error.contains("token expired"), "{error}");
}

#[test]
fn demo_fails_if_a_daemon_exits_with_an_error_at_shutdown() {
    let error = DemoFixture::new("unclean end").failure();
    assert!(error.contains("did not exit cleanly"), "{error}");
}

#[test]
fn missing_results_are_a_failure() {
    let error = DemoFixture::new("no report").failure();
    assert!(error.contains("report.html"), "{error}");
}
