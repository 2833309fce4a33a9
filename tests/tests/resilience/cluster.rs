//! Several jobs at once, on several processes of one aggregator that are frozen, killed and left without their database.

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

/// Timeout, far longer than a lease and a node's timeouts, because these tests assert no durations.
const LONG_TIMEOUT: Duration = Duration::from_secs(120);

/// A cluster of two aggregator processes. The nodes alternate in which one they try first.
struct TestCluster {
    federation: Federation,
    root: TempDir,
}

impl TestCluster {
    fn begin() -> Option<Self> {
        let (postgres, root) = (Postgres::start().unwrap()?, tempfile::tempdir().unwrap());
        let (programs, at) = (binaries::folder(), (root.path(), &*root.path().join("logs")));
        let mut federation = Federation::cluster(&programs, at, postgres, (2, "")).unwrap();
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

    /// Waits for some rounds more, or the end.
    fn wait_for_progress(&self, job: &str) {
        let before = self.federation.status(job).unwrap().round;
        eventually("the job goes on", LONG_TIMEOUT, || {
            std::thread::sleep(Duration::from_millis(200));
            let now = self.federation.status(job).unwrap();
            assert!(now.state != State::Failed && now.round >= before, "{now:?}{}", self.logs());
            let is_satisfied = now.round > before + 1 || now.state == State::Done;
            if is_satisfied { Ok(()) } else { Err(format!("{now:?}{}", self.logs())) }
        });
    }

    fn owner(&self, job: &str) -> Participant {
        self.federation.owner(job).unwrap().unwrap()
    }

    /// Ends a job, and has its evidence verified: one history, with every sum.
    fn verify(&self, job: &str) {
        let (aggregator, out) = (&self.federation.aggregator, self.root.path().join(job));
        // The job may already have ended.
        let _ = aggregator.call(&["job", "cancel", job]);
        let ended = format!("\"job\":\"{job}\"");
        eventually("its end is written down", LONG_TIMEOUT, || {
            let record = aggregator.call(&["audit", "export"]).unwrap();
            let is_satisfied =
                record.lines().any(|line| line.contains("job-ended") && line.contains(&ended));
            if is_satisfied { Ok(()) } else { Err(record) }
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
fn jobs_are_spread_handed_over_and_taken_from_a_process_that_is_frozen() {
    let Some(mut cluster) = TestCluster::begin() else { return };
    let (left, right) = (cluster.submit(&AGENCIES[..3], 900), cluster.submit(&AGENCIES[3..], 900));
    [&left, &right].into_iter().for_each(|job| cluster.wait_for_progress(job));
    assert_ne!(cluster.owner(&left), cluster.owner(&right), "{}", cluster.logs());
    let status_text = cluster.federation.aggregator.call(&["status"]).unwrap();
    let names = cluster.federation.cluster.as_ref().unwrap().names.clone();
    expect_words(
        "status",
        &status_text,
        &["2 processes", &names[0], &names[1], "6 agencies connected"],
    );

    // A job that shares agencies with both jobs takes turns with them, in one process.
    let both = cluster.submit(&AGENCIES[1..5], 1);
    cluster.wait_for_progress(&both);
    cluster.wait_for_progress(&right);
    let owner = cluster.owner(&left);
    assert_eq!(owner, cluster.owner(&right));
    cluster.verify(&both);
    let job_log = fs::read_to_string(cluster.root.path().join(&both).join("rounds.jsonl")).unwrap();
    assert!(!job_log.contains("\"abort\""), "{job_log}");

    cluster.federation.freeze(owner, true).unwrap();
    cluster.wait_for_progress(&left);
    assert_ne!(cluster.owner(&left), owner);
    // The process resumes in the middle of a round that has long ended, and writes nothing for it.
    cluster.federation.freeze(owner, false).unwrap();
    [&left, &right].into_iter().for_each(|job| cluster.wait_for_progress(job));
    [&left, &right].into_iter().for_each(|job| cluster.verify(job));
    cluster.federation.aggregator.call(&["audit", "verify"]).unwrap();
    cluster.federation.nodes.iter().for_each(|node| drop(node.export_budget_ledger().unwrap()));

    // A process that does not match the others is rejected, and the error names the mismatch.
    let third = &cluster.federation.aggregator;
    fs::remove_file(third.dir().join("release-key.pem")).unwrap();
    call(&mut third.command(&["serve"])).refused(&["release-key.pem is missing", "copy it"]);
    cluster.federation.stop().unwrap();
}

#[test]
fn job_survives_a_database_outage_and_the_loss_of_its_process() {
    if std::env::var_os("TRIBUTARY_ALL").is_none() {
        return println!("skipped: waits for several leases to end; TRIBUTARY_ALL=1 runs it");
    }
    let Some(mut cluster) = TestCluster::begin() else { return };
    let job = cluster.submit(&AGENCIES[..3], 900);
    cluster.wait_for_progress(&job);
    let postgres = &cluster.federation.cluster.as_ref().unwrap().postgres;
    postgres.stop().unwrap();
    eventually("both leases have ended", LONG_TIMEOUT, || {
        let log =
            |n| fs::read_to_string(cluster.root.path().join(format!("logs/aggregator-{n}.log")));
        let have_expired = (1..=2).all(|n| log(n).unwrap().contains("takes no connections"));
        if have_expired { Ok(()) } else { Err(cluster.logs()) }
    });
    postgres.resume().unwrap();
    cluster.wait_for_progress(&job);
    let owner = cluster.owner(&job);
    cluster.federation.kill(owner).unwrap();
    cluster.wait_for_progress(&job);
    assert_ne!(cluster.owner(&job), owner);
    cluster.verify(&job);

    // A process without [cluster] cannot work beside another.
    let third = &cluster.federation.aggregator;
    let settings = third.dir().join("aggregator.toml");
    let text = fs::read_to_string(&settings).unwrap();
    fs::write(&settings, text.split("[cluster]").next().unwrap()).unwrap();
    call(&mut third.command(&["serve"])).refused(&["is served by the process", "[cluster]"]);
}

#[test]
fn the_settings_of_the_guide_are_valid() {
    let guide = include_str!("../../../docs/central/cluster.md");
    let settings = guide.split("```toml\n").nth(1).unwrap().split("```").next().unwrap();
    assert!(Config::parse(settings).unwrap().cluster.is_some());
}
