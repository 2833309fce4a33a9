//! Tests the cost of the counts in training rounds, and which histories of tables count as a collapse.

use std::io::Cursor;

use tributary_dp::{DiscreteGaussian, SecretRng, poisson_sample};
use tributary_secagg::{PackedSum, Scratch};

use super::*;
use crate::WrittenJob;
use crate::plan::tests::{JOB, job};
use crate::{DeclaredCounts, Job};

/// Returns a job of 30 rounds at five agencies with 1,000 records each.
fn job_text(privacy: &str) -> String {
    JOB.replace("rounds = 10", "rounds = 30\nrecount = true")
        .replace("[data]", "[data]\nrow_account = true")
        .replace("sampling_rate = 0.1", privacy)
}

/// Returns the noiseless sum of the next round if it samples `units` usable records.
fn sum_of(job: &Job, state: &ModelState, units: f64) -> Vec<i64> {
    let operation = job.plan().next(state).unwrap();
    let mut sum = vec![0.0; operation.vector_len as usize];
    if let Some(counts) = &operation.row_counts {
        let is_used = |outcome: &_| matches!(job.spec().data.to_item(*outcome).fate, Fate::Used);
        let used = counts.outcomes.iter().position(is_used).unwrap();
        sum[counts.statistics_len + used] = units * counts.account_weight;
    }
    if let Some(count) = &operation.recount {
        (sum[0], sum[count.index]) = (10.0, units * count.weight * count.clip_norm);
    }
    if let Some(rotation) = operation.rotation(state.completed) {
        rotation.forward(&mut sum);
    }
    let step = operation.step().unwrap_or(1) as f64;
    sum.iter().map(|value| (value * operation.scale() / step).round() as i64).collect()
}

/// Runs a job many times with its planned noise and sampling, and returns the first collapse of each run that has one.
fn collapses(privacy: &str, runs: usize, records_in: fn(u32) -> usize) -> Vec<u32> {
    let (job, mut rng) = (job(&job_text(privacy)), SecretRng::danger_deterministic([7; 32]));
    let noises = [0, 1].map(|round| {
        let operation = job.plan().operation(round).unwrap();
        DiscreteGaussian::new(operation.noise_in_units(5) * operation.scale()).unwrap()
    });
    let run = |_| {
        let mut state = job.initial_state();
        while let Some(operation) =
            job.plan().next(&state).filter(|_| state.latest_collapse().is_none())
        {
            let (records, rate) = (records_in(state.completed), operation.sampling_rate());
            let units = if rate < 1.0 {
                poisson_sample(records, rate, &mut rng).unwrap().len()
            } else {
                records
            };
            let mut sum = sum_of(&job, &state, units as f64);
            noises[usize::from(state.completed > 0)].add_noise(&mut sum, &mut rng);
            state = job.apply(&state, &sum, 5).unwrap();
        }
        Some(state.latest_collapse()?.round)
    };
    (0..runs).filter_map(run).collect()
}

#[test]
fn healthy_jobs_are_held_in_fewer_than_one_of_a_thousand_runs() {
    // The last table loses all that is tolerated at once, which is the worst case.
    let histories: [fn(u32) -> usize; 4] = [
        |_| 1000,
        |round| 1000 + 20 * round as usize,
        |round| 1000 - round as usize,
        |round| if round < 15 { 1000 } else { 950 },
    ];
    for privacy in ["sampling_rate = 1.0", "sampling_rate = 0.05"] {
        let held = histories.map(|history| collapses(privacy, 250, history).len());
        assert_eq!(held, [0; 4], "{privacy}");
    }
}

#[test]
fn a_large_loss_shows_at_once_and_a_small_one_within_a_few_rounds() {
    let all = "sampling_rate = 1.0";
    assert_eq!(collapses(all, 50, |round| if round < 1 { 5000 } else { 0 }), [2; 50]);
    assert_eq!(collapses(all, 50, |round| if round < 9 { 5000 } else { 4000 }), [10; 50]);
    let small = collapses(all, 50, |round| if round < 15 { 5000 } else { 4450 });
    assert!(small.len() == 50 && small.iter().all(|round| *round > 15), "{small:?}");
}

#[test]
fn every_party_discards_the_first_rounds_of_a_collapse_but_not_a_dropout() {
    let scratch = Scratch::new(0, || Ok(Cursor::new(Vec::new())));
    for privacy in ["", "adaptive_clip = {}", "compact = { resolution = 4.0 }"] {
        let job = job(&job_text(&format!("sampling_rate = 1.0\n{privacy}")));
        let (plan, mut state, mut steps) = (job.plan(), job.initial_state(), Vec::new());
        let rounds =
            [(5000, 5), (5000, 5), (3000, 4), (0, 5), (0, 4), (5000, 5), (2000, 5), (2000, 5)];
        for (units, survivors) in rounds {
            let (operation, sum) = (plan.next(&state).unwrap(), sum_of(&job, &state, units.into()));
            let (lanes, summands) = (operation.to_lanes(&sum), crate::Summands::from(survivors));
            let next = job.apply(&state, &sum, summands).unwrap();
            let (spooled, packed) = (
                job.spool(state.clone(), &scratch),
                PackedSum::from_lanes(operation.lanes(), &lanes),
            );
            assert_eq!(
                job.apply_spooled(&spooled, &packed, summands, &scratch).unwrap().load().unwrap(),
                next
            );
            assert_eq!(job.apply_lanes(&state, lanes, summands).unwrap(), next);
            assert_eq!(plan.read_state(&next.encode()).unwrap(), next);
            assert!(next.encode().len() <= job.state_bytes().1);
            assert_eq!(plan.row_account(job.spec(), &next).is_some(), next.completed < 4);
            steps.extend((next.parameters != state.parameters).then_some(next.completed));
            state = next;
        }
        assert_eq!(steps, [2, 3, 6, 8], "{privacy}");
        let warning = plan.row_warnings(job.spec(), &state, DeclaredCounts::Exact).remove(0);
        assert!(
            warning.contains("first in round 4 and last in round 8. This affected about 4"),
            "{warning}"
        );
    }
}

#[test]
fn only_a_further_loss_counts_after_an_accepted_one() {
    let job = job(&job_text("sampling_rate = 1.0"));
    let after = |state: ModelState, units, rounds| {
        (0..rounds)
            .fold(state, |state, _| job.apply(&state, &sum_of(&job, &state, units), 5).unwrap())
    };
    let state = after(after(job.initial_state(), 5000.0, 5), 3000.0, 1);
    let accepted = state.latest_collapse().unwrap().into();
    for (units, has_lost_more) in [(3000.0, false), (2300.0, true)] {
        assert_eq!(
            job.plan().has_lost_more(&after(state.clone(), units, 20), accepted),
            has_lost_more
        );
    }
}

#[test]
fn held_out_records_with_one_key_are_no_collapse() {
    let text = job_text("sampling_rate = 1.0")
        .replace("[data]", "[data]\nkey_column = \"id\"\nsecret_split = true");
    let job = job(&format!("{text}\n[evaluation]\nholdout = 0.2"));
    let after =
        |state: &ModelState, units| job.apply(state, &sum_of(&job, state, units), 5).unwrap();
    let counted = after(&job.initial_state(), 50_000.0);
    assert!(after(&counted, 0.8 * 35_000.0).latest_collapse().is_none());
    assert!(after(&counted, 0.0).latest_collapse().is_some());
}

#[test]
fn counts_add_at_most_two_percent_to_the_noise_and_fit_into_a_lane() {
    let open = JOB
        .replace("rounds = 10\nlearning_rate = 0.5", "rounds = 40")
        .replace("clip_norm = 1.0\nsampling_rate = 0.1", "");
    let with_privacy = |setting| open.replace("[privacy]", &format!("[privacy]\n{setting}"));
    for text in [
        open.replace("[4]", "[]"),
        open.replace("[4]", "[512, 512]"),
        open.replace("\"mlp\"\nhidden = [4]", "\"trees\""),
        with_privacy("compact = { resolution = 1.0 }"),
        with_privacy("adaptive_clip = { count_noise = 1000.0 }"),
    ] {
        for (epsilon, records) in [("0.1", 2000), ("2.0", 30_000), ("8.0", 5_000_000)] {
            let text = text.replace("epsilon = 2.0", &format!("epsilon = {epsilon}"));
            let mut spec = WrittenJob::from_toml(&text).unwrap().resolve(&[records; 5]);
            let with = Plan::expected(&spec, &[records; 5], false).unwrap();
            spec.training.recount = Some(false);
            let without = Plan::expected(&spec, &[records; 5], false).unwrap();
            let (main, count) = (with.main(), with.main().recount.as_ref().unwrap());
            let ratio = main.noise_in_units(5) / without.main().noise_in_units(5);
            assert!(ratio <= 1.02 && with.rounds == without.rounds, "{ratio} at {records}: {text}");
            let total = count.weight * count.clip_norm * main.sampling_rate() * records as f64;
            assert!(main.release().unwrap().has_room_for(total), "{records}: {text}");
        }
    }
}

#[test]
fn an_evaluation_that_lacks_records_is_reported() {
    let text = job_text("sampling_rate = 1.0")
        + "[evaluation]\nholdout = 0.2\nbins = 4\nnoise_multiplier = 10.0\n";
    let job = job(&text);
    let (mut state, last) = (job.initial_state(), job.plan().rounds - 1);
    while state.completed < last {
        state = job.apply(&state, &sum_of(&job, &state, 4000.0), 5).unwrap();
    }
    let warning = |records: f64| {
        let operation = job.plan().evaluation().unwrap();
        let mut counts = vec![0; operation.vector_len as usize];
        counts[0] = (records * operation.scale()) as i64;
        job.evaluation_count_warning(
            &state,
            [(last, &operation.pack(&operation.to_lanes(&counts))[..])],
        )
    };
    assert_eq!(warning(940.0), None);
    assert!(warning(650.0).unwrap().contains("about 650 records instead of about 1000"));
    assert!(job.row_account_note().is_some());
}
