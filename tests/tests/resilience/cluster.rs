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
const LONG: Duration = Duration::from_secs(120);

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
        eventually("the job goes on", LONG, || {
            std::thread::sleep(Duration::from_millis(200));
            let now = self.federation.status(job).unwrap();
            assert!(now.state != State::Failed && now.round >= before, "{now:?}{}", self.logs());
            let has = now.round > before + 1 || now.state == State::Done;
            if has { Ok(()) } else { Err(format!("{now:?}{}", self.logs())) }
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
        eventually("its end is written down", LONG, || {
            let record = aggregator.call(&["audit", "export"]).unwrap();
            let has =
                record.lines().any(|line| line.contains("job-ended") && line.contains(&ended));
            if has { Ok(()) } else { Err(record) }
        });
        aggregator.export(job, &out).unwrap();
        let mut verify = Command::new(binaries::path(Program::Simulate));
        call(verify.args(["verify", "--run"]).arg(out)).ok();
    }

    fn logs(&self) -> String {
        let of = |name: &str| {
            let log = self.root.path().join(format!("logs/{name}.log"));
            format!("\n{}", tributary_launcher::command::log_tail(&log, 25))
        };
        ["aggregator-1", "aggregator-2", "node-a"].map(of).concat()
    }
}

#[test]
fn jobs_are_spread_handed_over_and_taken_from_a_process_that_is_frozen() {
    let Some(mut scene) = TestCluster::begin() else { return };
    let (left, right) = (scene.submit(&AGENCIES[..3], 900), scene.submit(&AGENCIES[3..], 900));
    [&left, &right].into_iter().for_each(|job| scene.wait_for_progress(job));
    assert_ne!(scene.owner(&left), scene.owner(&right), "{}", scene.logs());
    let said = scene.federation.aggregator.call(&["status"]).unwrap();
    let names = scene.federation.cluster.as_ref().unwrap().names.clone();
    expect_words("status", &said, &["2 processes", &names[0], &names[1], "6 agencies connected"]);

    // A job that shares agencies with both jobs takes turns with them, in one process.
    let both = scene.submit(&AGENCIES[1..5], 1);
    scene.wait_for_progress(&both);
    scene.wait_for_progress(&right);
    let owner = scene.owner(&left);
    assert_eq!(owner, scene.owner(&right));
    scene.verify(&both);
    let failed = fs::read_to_string(scene.root.path().join(&both).join("rounds.jsonl")).unwrap();
    assert!(!failed.contains("\"abort\""), "{failed}");

    scene.federation.freeze(owner, true).unwrap();
    scene.wait_for_progress(&left);
    assert_ne!(scene.owner(&left), owner);
    // The process resumes in the middle of a round that has long ended, and writes nothing for it.
    scene.federation.freeze(owner, false).unwrap();
    [&left, &right].into_iter().for_each(|job| scene.wait_for_progress(job));
    [&left, &right].into_iter().for_each(|job| scene.verify(job));
    scene.federation.aggregator.call(&["audit", "verify"]).unwrap();
    scene.federation.nodes.iter().for_each(|node| drop(node.export_budget_ledger().unwrap()));

    // A process that does not match the others is rejected, and the error names the mismatch.
    let third = &scene.federation.aggregator;
    fs::remove_file(third.dir().join("release-key.pem")).unwrap();
    call(&mut third.command(&["serve"])).refused(&["release-key.pem is missing", "copy it"]);
    scene.federation.stop().unwrap();
}

#[test]
fn a_job_outlives_its_process_and_a_while_without_the_database() {
    if std::env::var_os("TRIBUTARY_ALL").is_none() {
        return println!("skipped: waits for several leases to end; TRIBUTARY_ALL=1 runs it");
    }
    let Some(mut scene) = TestCluster::begin() else { return };
    let job = scene.submit(&AGENCIES[..3], 900);
    scene.wait_for_progress(&job);
    let postgres = &scene.federation.cluster.as_ref().unwrap().postgres;
    postgres.stop().unwrap();
    eventually("both leases have ended", LONG, || {
        let log =
            |n| fs::read_to_string(scene.root.path().join(format!("logs/aggregator-{n}.log")));
        let have = (1..=2).all(|n| log(n).unwrap().contains("takes no connections"));
        if have { Ok(()) } else { Err(scene.logs()) }
    });
    postgres.resume().unwrap();
    scene.wait_for_progress(&job);
    let owner = scene.owner(&job);
    scene.federation.kill(owner).unwrap();
    scene.wait_for_progress(&job);
    assert_ne!(scene.owner(&job), owner);
    scene.verify(&job);

    // A process without [cluster] cannot work beside another.
    let third = &scene.federation.aggregator;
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
