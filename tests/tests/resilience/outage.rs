//! Tests a cluster whose object store rejects all writes: every process reports the same reason, and the jobs resume
//! afterwards.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::time::Duration;

use tributary_launcher::{Federation, Job, Node, Postgres, table};
use tributary_tests::{binaries, eventually};

const AGENCIES: [&str; 3] = ["a", "b", "c"];
const LONG_TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn every_cluster_process_reports_an_object_store_outage() {
    let Some(postgres) = Postgres::start().unwrap() else { return };
    let root = tempfile::tempdir().unwrap();
    let [objects, moved_objects, logs, records, job] =
        ["objects", "away", "logs", "toy.csv", "job.toml"].map(|name| root.path().join(name));
    fs::create_dir(&objects).unwrap();
    let settings = format!("objects = {:?}\n", objects.to_str().unwrap());
    let folders = (root.path(), logs.as_path());
    let mut federation =
        Federation::cluster(&binaries::folder(), folders, postgres, (2, &settings)).unwrap();
    fs::write(&records, table::table(1, 200)).unwrap();
    let set_up = |node: &Node| {
        node.shorten_backoff()?;
        node.write_permissive_policy(&["toy"], 3)?;
        node.add_dataset("toy", &records, &["--epsilon-limit", "20"])
    };
    federation.enrol_all(&AGENCIES, set_up).unwrap();
    federation.serve_nodes().unwrap();
    fs::write(&job, Job::new(AGENCIES, 900).to_toml()).unwrap();
    let jobs = [(); 2].map(|()| federation.aggregator.submit(&job).unwrap());
    let wait_for_progress = |job: &String| {
        let before = federation.status(job).unwrap().round;
        eventually("the job makes progress", LONG_TIMEOUT, || {
            let status = federation.aggregator.status(job).unwrap();
            if status["round"].as_u64() > Some(before.into()) { Ok(()) } else { Err(status) }
        });
    };
    jobs.iter().for_each(wait_for_progress);

    fs::rename(&objects, &moved_objects).unwrap();
    for member in &federation.cluster.as_ref().unwrap().members {
        // Every job reports the outage as its pause reason, including the one that is only waiting to run its next
        // round.
        for job in &jobs {
            eventually("the job is paused", LONG_TIMEOUT, || {
                let status = member.status(job).unwrap();
                if status["pause_reason"]["code"] == "store-unavailable" {
                    Ok(())
                } else {
                    Err(status)
                }
            });
        }
        let message = format!("{:#}", member.call(&["status"]).unwrap_err());
        assert!(message.contains("object store"), "{message}");
    }

    fs::rename(&moved_objects, &objects).unwrap();
    jobs.iter().for_each(wait_for_progress);
    eventually("status succeeds again", LONG_TIMEOUT, || federation.aggregator.call(&["status"]));
}
