//! Measures the duration of a secure aggregation round with a short vector between real daemons, with and without
//! network latency. No duration is asserted; see "Short rounds and many jobs" in `benchmarks/README.md`.

#![allow(clippy::unwrap_used)]

use std::time::{Duration, Instant};

use tributary_tests::Federation;
use tributary_tests::lossy::LossyRelay;

const AGENCIES: [&str; 10] = ["a0", "a1", "a2", "a3", "a4", "a5", "a6", "a7", "a8", "a9"];

/// Duration of the measurement, during which the test does not poll the job's status.
const MEASUREMENT_TIME: Duration = Duration::from_secs(5);

/// Returns the round time in milliseconds: the wall-clock mean, and the median from the job log, which times a round
/// from its start to its certificate and so excludes the aggregator's database writes.
fn measure(round_trip: Option<Duration>) -> (f64, u64) {
    let mut federation = Federation::enrolled(&AGENCIES);
    let (url, to) = (federation.aggregator.url(), federation.aggregator.address());
    let _relay = round_trip.map(|round_trip| {
        let relay = LossyRelay::to(to);
        relay.delay(round_trip / 2);
        for node in &federation.nodes {
            node.edit("node.toml", |text| text.replace(&url, &relay.url()));
        }
        relay
    });
    federation.serve_nodes();
    let mut job = federation.job(900);
    // About 300 parameters.
    job.hidden = "[42]".into();
    let job = federation.aggregator.submit(&job);
    federation.aggregator.wait_for_round(&job, 2);
    let sample_progress =
        || (federation.aggregator.status(&job)["round"].as_f64().unwrap(), Instant::now());
    let (first, begun) = sample_progress();
    std::thread::sleep(MEASUREMENT_TIME);
    let (last, ended) = sample_progress();
    federation.aggregator.call(&["job", "cancel", &job]).ok();
    federation.aggregator.wait_until_over(&job);
    let rounds = federation.evidence(&job).rounds;
    assert!(rounds.iter().all(|round| round.attempt == 0 && round.dropped.is_empty()));
    let mut millis: Vec<_> = rounds.iter().skip(2).map(|round| round.millis).collect();
    millis.sort_unstable();
    ((ended - begun).as_secs_f64() * 1000.0 / (last - first), millis[millis.len() / 2])
}

#[test]
#[ignore = "a measurement, for optimised programs on an idle machine"]
fn short_rounds() {
    let (mean, median) = measure(None);
    println!("loopback: mean wall-clock time {mean:.1} ms per round, median {median} ms");
    let [median_at_50_ms, median_at_100_ms] = [50, 100].map(|millis| {
        let (_, median) = measure(Some(Duration::from_millis(millis)));
        println!("round trips of {millis} ms: median {median} ms");
        median as f64
    });
    println!("round trips per round: {:.1}", (median_at_100_ms - median_at_50_ms) / 50.0);
}
