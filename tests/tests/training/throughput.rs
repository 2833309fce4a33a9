//! Measures the rounds per second that one aggregator certifies, by number of concurrent jobs. No duration is asserted;
//! see "Short rounds and many jobs" in `benchmarks/README.md`.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::time::{Duration, Instant};

use tributary_launcher::{Federation, Job, Node, Participant, edit_config, table};
use tributary_tests::lossy::LossyRelay;
use tributary_tests::{binaries, eventually, memory, processor_time};

const JOBS: usize = 10;
const AGENCIES: usize = 10;

/// Round-trip time between a node and the aggregator. It keeps the nodes mostly idle, as they would be if they ran on
/// separate machines.
const ROUND_TRIP: Duration = Duration::from_millis(200);

/// Duration of the measurement for each number of jobs, during which the aggregator's status is not polled.
const MEASUREMENT_TIME: Duration = Duration::from_secs(15);

#[test]
#[ignore = "a measurement, for an idle machine"]
fn many_jobs() {
    let folder = tempfile::tempdir().unwrap();
    let (root, programs) = (folder.path(), binaries::folder());
    let mut federation = Federation::launch(&programs, root, root, "reference", &[]).unwrap();
    let (url, relay) =
        (federation.aggregator.url(), LossyRelay::to(federation.aggregator.address()));
    relay.delay(ROUND_TRIP / 2);
    let file = root.join("toy.csv");
    fs::write(&file, table::table(1, 300)).unwrap();
    let set_up = |node: &Node| {
        edit_config(&node.dir().join("node.toml"), &[(&url, &relay.url())])?;
        node.write_permissive_policy(&["toy"], 3)?;
        node.add_dataset("toy", &file, &[])
    };
    let names: Vec<String> = (0..JOBS * AGENCIES).map(|i| format!("a{i}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    names.chunks(AGENCIES).for_each(|agencies| federation.enrol_all(agencies, set_up).unwrap());
    (0..names.len()).for_each(|node| federation.start(Participant::Node(node)).unwrap());

    let process = federation.id(Participant::Aggregator).unwrap().to_string();
    // Samples the total of certified rounds, the current time and the aggregator's processor time. Unless
    // `is_final_sample` is set, the closure returns `Err` until every job has certified two rounds.
    let sample_progress = |is_final_sample: bool| {
        let status = federation.aggregator.json(&["status"]).unwrap();
        let rounds =
            status["jobs"].as_array().unwrap().iter().map(|job| job["round"].as_u64().unwrap());
        let rounds: Vec<u64> = rounds.collect();
        let has_begun = is_final_sample || rounds.iter().all(|round| *round > 1);
        let sample =
            (rounds.iter().sum::<u64>() as f64, Instant::now(), processor_time(&process).unwrap());
        has_begun.then_some(sample).ok_or(status["jobs"].to_string())
    };
    let mut rosters = names.chunks(AGENCIES);
    println!("jobs  rounds / second  aggregator: memory, processor time per round");
    for (additional_jobs, jobs) in [(1, 1), (1, 2), (3, 5), (5, JOBS)] {
        for roster in rosters.by_ref().take(additional_jobs) {
            // 42 hidden units give a model of about 300 parameters, and 900 rounds outlast all measurements.
            let job = Job { hidden: "[42]".into(), ..Job::new(roster.iter().copied(), 900) };
            fs::write(root.join("job.toml"), job.to_toml()).unwrap();
            federation.aggregator.submit(&root.join("job.toml")).unwrap();
        }
        let first = eventually("all jobs train", Duration::from_secs(300), || {
            std::thread::sleep(Duration::from_secs(1));
            sample_progress(false)
        });
        std::thread::sleep(MEASUREMENT_TIME);
        let last = sample_progress(true).unwrap();
        let (rounds, megabytes) =
            (last.0 - first.0, memory(&process, "VmRSS:").unwrap() / 1_000_000);
        let (rate, millis) =
            (rounds / (last.1 - first.1).as_secs_f64(), 1000.0 * (last.2 - first.2) / rounds);
        println!("{jobs:4}  {rate:15.2}  {megabytes} MB, {millis:.0} ms");
    }
}
