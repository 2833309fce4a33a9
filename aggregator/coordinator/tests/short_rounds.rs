//! Counts the round trips and durable writes in a round with a short vector.

#![allow(clippy::unwrap_used)]

use crate::common::Federation;

/// Returns the numbers of round trips and durable writes between two round certificates.
fn cost(mut federation: Federation) -> (usize, usize) {
    federation.connect_all();
    federation.run_to_round(1);
    let (mut trips, before) = (0, federation.durable_updates.len());
    while federation.coordinator.state().completed < 2 {
        federation.run_round_trip();
        trips += 1;
    }
    (trips, federation.durable_updates.len() - before)
}

#[test]
fn a_short_round_takes_six_round_trips_and_one_durable_write() {
    assert_eq!(cost(Federation::new()), (6, 1));
    let mut limited_uploads = Federation::new();
    limited_uploads.set_uploads(2);
    assert_eq!(
        cost(limited_uploads),
        (8, 1),
        "five uploads in batches of two need two more round trips"
    );
}

#[test]
fn restart_after_a_certificate_skips_the_next_rounds_already_begun_attempt() {
    let mut federation = Federation::new();
    federation.connect_all();
    federation.run_to_round(1);
    federation.restart();
    federation.connect_all();
    federation.run(100_000);
    federation.advance_clock(1000);
    let rounds = federation.entries(tributary_coordinator::record::KIND_ROUND);
    // Attempt 0 of the second round had begun before the restart, so that round is certified in attempt 1.
    assert_eq!((&rounds[0]["attempt"], &rounds[1]["attempt"]), (&0.into(), &1.into()));
}
