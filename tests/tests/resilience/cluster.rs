//! Tests concurrent jobs on a clustered aggregator whose processes are suspended, killed or cut off from their
//! database. The process that runs a job is its owner, and processes hold time-limited leases in the database.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::fs;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use tributary_control_plane::config::Config;
use tributary_launcher::{Federation, Job, Participant, Postgres, State, table};
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, expect_words};
use tributary_tests::eventually;

const AGENCIES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Timeout for each wait. It can be far longer than a lease or a node's timeouts, because these tests do not check how
/// long recovery takes.
const LONG_TIMEOUT: Duration = Duration::from_secs(120);

/// A cluster of two aggregator processes. Half of the nodes try to connect to one process first, and half to the other.
struct TestCluster {
    federation: Federation,
    root: TempDir,
}

impl TestCluster {
    fn start() -> Option<Self> {
        let (postgres, root) = (Postgres::start().unwrap()?, tempfile::tempdir().unwrap());
        let (programs, folders) = (binaries::folder(), (root.path(), &*root.path().join("logs")));
        // Start two processes without extra settings.
        let mut federation = Federation::cluster(&programs, folders, postgres, (2, "")).unwrap();
        let file = root.path().join("toy.csv");
        fs::write(&file, table::table(1, 200)).unwrap();
        let set_up = |node: &tributary_launcher::Node| {
            node.shorten_backoff()?;
            node.write_permissive_policy(&["toy"], 3)?;
            node.add_dataset("toy", &file, &["--epsilon-limit", "20"])
        };
        federation.enrol_all(&AGENCIES, set_up).unwrap();
        federation.serve_nodes().unwrap();
        Some(Self { federation, root })
    }

    fn submit(&self, agencies: &[&str], rounds: u32) -> String {
        let file = self.root.path().join("job.toml");
        fs::write(&file, Job::new(agencies.iter().copied(), rounds).to_toml()).unwrap();
        self.federation.aggregator.submit(&file).unwrap()
    }

    /// Waits until the job has completed two more rounds or is done.
    fn wait_for_progress(&self, job: &str) {
        let before = self.federation.status(job).unwrap().round;
        eventually("the job makes progress", LONG_TIMEOUT, || {
            std::thread::sleep(Duration::from_millis(200));
            let status = self.federation.status(job).unwrap();
            assert!(
                status.state != State::Failed && status.round >= before,
                "{status:?}{}",
                self.logs()
            );
            let has_progressed = status.round > before + 1 || status.state == State::Done;
            if has_progressed { Ok(()) } else { Err(format!("{status:?}{}", self.logs())) }
        });
    }

    fn owner(&self, job: &str) -> Participant {
        self.federation.owner(job).unwrap().unwrap()
    }

    /// Cancels a job and verifies that its evidence forms one history without forks and contains every round's sum.
    fn verify(&self, job: &str) {
        let (aggregator, out) = (&self.federation.aggregator, self.root.path().join(job));
        // The job may already have ended.
        let _ = aggregator.call(&["job", "cancel", job]);
        let job_field = format!("\"job\":\"{job}\"");
        eventually("the job's end is in the audit log", LONG_TIMEOUT, || {
            let audit_log = aggregator.call(&["audit", "export"]).unwrap();
            let has_ended = audit_log
                .lines()
                .any(|line| line.contains("job-ended") && line.contains(&job_field));
            if has_ended { Ok(()) } else { Err(audit_log) }
        });
        aggregator.export(job, &out).unwrap();
        let mut verify = Command::new(binaries::path(Program::Simulate));
        call(verify.args(["verify", "--run"]).arg(out)).ok();
    }

    fn logs(&self) -> String {
        let tail_of = |name: &str| {
            let log = self.root.path().join(format!("logs/{name}.log"));
            format!("\n{}", tributary_launcher::command::log_tail(&log, 25))
        };
        ["aggregator-1", "aggregator-2", "node-a"].map(tail_of).concat()
    }
}

#[test]
#[ignore = "slow: hands jobs over between several processes"]
fn jobs_are_spread_handed_over_and_taken_from_a_process_that_is_frozen() {
    let Some(mut cluster) = TestCluster::start() else { return };
    let (first_job, second_job) =
        (cluster.submit(&AGENCIES[..3], 900), cluster.submit(&AGENCIES[3..], 900));
    [&first_job, &second_job].into_iter().for_each(|job| cluster.wait_for_progress(job));
    assert_ne!(cluster.owner(&first_job), cluster.owner(&second_job), "{}", cluster.logs());
    let status_text = cluster.federation.aggregator.call(&["status"]).unwrap();
    let names = cluster.federation.cluster.as_ref().unwrap().names.clone();
    expect_words(
        "status",
        &status_text,
        &["2 processes", &names[0], &names[1], "6 agencies connected"],
    );

    // A job that shares agencies with both jobs takes turns with them, and one process then owns all three jobs.
    let overlapping_job = cluster.submit(&AGENCIES[1..5], 1);
    cluster.wait_for_progress(&overlapping_job);
    cluster.wait_for_progress(&second_job);
    let owner = cluster.owner(&first_job);
    assert_eq!(owner, cluster.owner(&second_job));
    cluster.verify(&overlapping_job);
    let job_log =
        fs::read_to_string(cluster.root.path().join(&overlapping_job).join("rounds.jsonl"))
            .unwrap();
    assert!(!job_log.contains("\"abort\""), "{job_log}");

    cluster.federation.freeze(owner, true).unwrap();
    cluster.wait_for_progress(&first_job);
    assert_ne!(cluster.owner(&first_job), owner);
    // The former owner resumes in the middle of a round that has long ended, and must write nothing for it.
    cluster.federation.freeze(owner, false).unwrap();
    [&first_job, &second_job].into_iter().for_each(|job| cluster.wait_for_progress(job));
    [&first_job, &second_job].into_iter().for_each(|job| cluster.verify(job));
    cluster.federation.aggregator.call(&["audit", "verify"]).unwrap();
    // The export also verifies each node's budget ledger.
    cluster.federation.nodes.iter().for_each(|node| drop(node.export_budget_ledger().unwrap()));

    // A process that lacks the cluster's key for signing model releases refuses to start, and the error names the
    // missing file.
    let third_process = &cluster.federation.aggregator;
    fs::remove_file(third_process.dir().join("release-key.pem")).unwrap();
    call(&mut third_process.command(&["serve"]))
        .refused(&["release-key.pem is missing", "copy the key file"]);
    cluster.federation.stop().unwrap();
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn job_survives_a_database_outage_and_the_loss_of_its_process() {
    let Some(mut cluster) = TestCluster::start() else { return };
    let job = cluster.submit(&AGENCIES[..3], 900);
    cluster.wait_for_progress(&job);
    let postgres = &cluster.federation.cluster.as_ref().unwrap().postgres;
    postgres.stop().unwrap();
    eventually("both leases have ended", LONG_TIMEOUT, || {
        let log =
            |n| fs::read_to_string(cluster.root.path().join(format!("logs/aggregator-{n}.log")));
        let have_expired = (1..=2).all(|n| log(n).unwrap().contains("accepts no connections"));
        if have_expired { Ok(()) } else { Err(cluster.logs()) }
    });
    postgres.resume().unwrap();
    cluster.wait_for_progress(&job);
    let owner = cluster.owner(&job);
    cluster.federation.kill(owner).unwrap();
    cluster.wait_for_progress(&job);
    assert_ne!(cluster.owner(&job), owner);
    cluster.verify(&job);

    // A process without a `[cluster]` section must refuse to share the database with another process.
    let third_process = &cluster.federation.aggregator;
    let settings = third_process.dir().join("aggregator.toml");
    let text = fs::read_to_string(&settings).unwrap();
    let (start, store) = (text.find("[cluster]").unwrap(), text.find("[store]").unwrap());
    fs::write(&settings, [&text[..start], &text[store..]].concat()).unwrap();
    call(&mut third_process.command(&["serve"]))
        .refused(&["is served by the process", "[cluster]"]);
}

#[test]
fn example_settings_in_the_cluster_guide_are_valid() {
    let guide = include_str!("../../../docs/central/scale.md");
    let (_, section) = guide.split_once("\n## Set up a cluster\n").unwrap();
    let settings = section.split("```toml\n").nth(1).unwrap().split("```").next().unwrap();
    assert!(Config::parse(settings).unwrap().cluster.is_some());
}
