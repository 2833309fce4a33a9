//! Tests of grants, the terms of a job's budget reservation. Every kind of release is charged: at a fixed cost in
//! static plans, and at its own cost, measured at the budget's Renyi order, in adaptive plans (whose noise may vary
//! between releases). Failure probabilities and statistical distances are deducted from delta, and exhaustion errors
//! suggest settings that fit.

use tributary_dp::{JobPrivacy, NoiseScope, Release, ReleaseParameters};

use super::*;

fn privacy(noise_multiplier: f64, rounds: u32) -> JobPrivacy {
    let release = Release::derive(&ReleaseParameters {
        clip_norm: 1.0,
        dimension: 100,
        noise_multiplier,
        sampling_rate: 0.1,
        cohort: 10,
        min_survivors: 8,
        colluders: 1,
        float_error: 1e-6,
        max_units_per_node: 1000,
        noise: NoiseScope::Distributed,
        count_noise: None,
        compact: None,
        rounding: None,
        exact: false,
        apart: false,
        fallback_survivors: None,
        room: None,
    })
    .unwrap();
    JobPrivacy::new("training", release, rounds, 1e-6)
}

fn advice(error: BudgetError) -> BudgetAdvice {
    match error {
        BudgetError::Exhausted(exhausted) => exhausted.advice.unwrap(),
        other => panic!("{other}"),
    }
}

#[test]
fn each_operation_is_charged_only_against_its_own_grant_line() {
    let identity = identity();
    for kind in Operation::ALL {
        let (mut ledger, mut entries) = new_ledger(&identity, 8.0);
        let charge_of_kind = |kind, round| ChargeEntry { kind, ..charge("a", round) };
        entries.extend(ledger.reserve("d", "a", &plan(&[(kind, 20.0, 1)]), AT, &identity).unwrap());
        let curve = gaussian(20.0);
        for other in Operation::ALL.into_iter().filter(|other| *other != kind) {
            let refused = ledger.charge("d", charge_of_kind(other, 0), Some(&curve), AT, &identity);
            assert_eq!(refused.unwrap_err(), BudgetError::NotReserved("a".into()), "{other:?}");
        }
        entries.push(
            ledger.charge("d", charge_of_kind(kind, 0), Some(&curve), AT, &identity).unwrap(),
        );
        let second = ledger.charge("d", charge_of_kind(kind, 1), Some(&curve), AT, &identity);
        assert_eq!(second.unwrap_err(), BudgetError::NotReserved("a".into()));
        let spent = ledger.status("d").unwrap().spent;
        assert!(spent > 0.0);
        let body = &entries.last().unwrap().body;
        assert_eq!(body["charge"]["kind"], kind.name());
        assert_eq!(BudgetLedger::replay(&entries).unwrap().status("d").unwrap().spent, spent);
    }
}

#[test]
fn static_plan_has_a_fixed_price_below_its_stated_epsilon() {
    let identity = identity();
    let (mut ledger, _) = new_ledger(&identity, 8.0);
    let privacy = privacy(2.0, 50);
    let cost = JobCost::from_privacy(&privacy, ProtectedUnit::Record, 5).unwrap();
    ledger.reserve("d", "a", &cost, AT, &identity).unwrap();
    let order = ledger.account("d").unwrap().limit.order;
    let grant = ledger.account("d").unwrap().open["a"].grant.clone().unwrap();
    let rdp_per_release = privacy.main.release.rdp().unwrap().at(order).unwrap();
    let line = grant.lines[&Operation::Training];
    // A grant has one line per operation, in which `each` is the Renyi cost of one release.
    assert_eq!((line.releases, line.each), (50, rdp_per_release));
    let stated = grant.stated.unwrap();
    assert_eq!(stated.epsilon, privacy.epsilon().unwrap().epsilon);
    // Privacy loss distribution accounting gives a lower cost than the best Renyi order, which the privacy statement
    // uses.
    let committed = ledger.status("d").unwrap().committed;
    assert!(committed < stated.epsilon && committed > 0.85 * stated.epsilon, "{committed}");
    // A release that costs more than granted is refused. A cheaper one is still charged the granted cost per release.
    let too_expensive = ledger.charge("d", charge("a", 0), Some(&gaussian(1.0)), AT, &identity);
    assert_eq!(too_expensive.unwrap_err(), BudgetError::NotReserved("a".into()));
    ledger.charge("d", charge("a", 0), Some(&gaussian(1e4)), AT, &identity).unwrap();
    let charged = ledger.account("d").unwrap().charged();
    assert!(charged.rdp >= rdp_per_release && charged.gaussian > 0.0);
}

#[test]
fn early_end_refunds_the_unused_releases() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 4.0);
    let privacy = privacy(3.0, 200);
    let cost = JobCost::from_privacy(&privacy, ProtectedUnit::Record, 5).unwrap();
    let curve = privacy.main.release.rdp().unwrap();
    entries.extend(ledger.reserve("d", "a", &cost, AT, &identity).unwrap());
    let reserved = ledger.account("d").unwrap().committed();
    let mut last_spent = 0.0;
    for round in 0..100 {
        entries.push(ledger.charge("d", charge("a", round), Some(&curve), AT, &identity).unwrap());
        let spent = ledger.status("d").unwrap().spent;
        assert!(spent >= last_spent && spent > 0.0);
        last_spent = spent;
    }
    entries.extend(ledger.close("a", AT, &identity).unwrap());
    let share = ledger.account("d").unwrap().charged().gaussian / reserved.gaussian;
    assert!((0.49..0.6).contains(&share), "{share}");
    // The spent epsilon is never less than that of composing the releases that were made.
    let continuous = privacy.main.release.continuous().unwrap();
    let mechanism = tributary_dp::LossMechanism::SampledGaussian {
        sampling_rate: continuous.sampling_rate,
        noise_multiplier: continuous.noise_multiplier,
    };
    let composed_epsilon = tributary_dp::pld_epsilon(&[(mechanism, 100)], 1e-6).unwrap();
    assert!(
        last_spent > 0.998 * composed_epsilon && last_spent < 1.1 * composed_epsilon,
        "{last_spent} {composed_epsilon}"
    );
    assert_eq!(BudgetLedger::replay(&entries).unwrap().status("d"), ledger.status("d"));
}

/// Small jobs exhaust the budget under Gaussian accounting first, and Renyi accounting then admits further jobs. A job
/// that fits under only one method is still charged under both, and so exhausts the budget of the other method.
#[test]
fn jobs_fit_while_either_accounting_method_has_budget() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 4.0);
    let job_cost = JobCost::from_privacy(&privacy(2.0, 1), ProtectedUnit::Record, 0).unwrap();
    let curve = &job_cost.releases[&Operation::Training].curve;
    let gaussian_limit = ledger.account("d").unwrap().limit.gaussian.unwrap().mu_squared;
    let (mut jobs, mut jobs_within_gaussian_limit) = (0, 0);
    loop {
        let job = format!("job {jobs}");
        let Ok(entry) = ledger.reserve("d", &job, &job_cost, AT, &identity) else { break };
        entries.extend(entry);
        entries.push(ledger.charge("d", charge(&job, 0), Some(curve), AT, &identity).unwrap());
        entries.extend(ledger.close(&job, AT, &identity).unwrap());
        jobs += 1;
        jobs_within_gaussian_limit +=
            u32::from(ledger.account("d").unwrap().charged().gaussian <= gaussian_limit);
        assert!(ledger.status("d").unwrap().spent <= 4.0 + 1e-6);
        assert!(jobs < 1000, "the charges never exhaust the budget");
    }
    assert!(
        jobs_within_gaussian_limit > 0 && jobs_within_gaussian_limit < jobs,
        "{jobs_within_gaussian_limit} {jobs}"
    );
    assert_eq!(BudgetLedger::replay(&entries).unwrap().status("d"), ledger.status("d"));
}

#[test]
fn adaptive_plan_is_charged_per_release_at_the_budgets_renyi_order() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 8.0);
    let cost = JobCost {
        adaptive_total: Some(gaussian(5.0).times(2)),
        ..plan(&[(Operation::Training, 5.0, 100)])
    };
    entries.extend(ledger.reserve("d", "a", &cost, AT, &identity).unwrap());
    let order = ledger.account("d").unwrap().limit.order;
    let stated = ledger.account("d").unwrap().open["a"].grant.as_ref().unwrap().stated.unwrap();
    assert_eq!(stated.order, order, "an adaptive plan must use the account's Renyi order");
    // One expensive release and many cheap ones, chosen adaptively until the grant is exhausted.
    let mut release = |noise_multiplier: f64, round| {
        let entry = ledger.charge(
            "d",
            charge("a", round),
            Some(&gaussian(noise_multiplier)),
            AT,
            &identity,
        )?;
        entries.push(entry);
        Ok::<_, BudgetError>(())
    };
    release(5.0, 0).unwrap();
    assert_eq!(release(4.0, 1).unwrap_err(), BudgetError::NotReserved("a".into()));
    let cheap_release_count = (1..100).take_while(|round| release(10.0, *round).is_ok()).count();
    // Half of the grant remains. It covers exactly four releases at twice the first release's noise multiplier, or
    // three if costs are rounded up.
    assert!((3..=4).contains(&cheap_release_count), "{cheap_release_count}");
    let replayed = BudgetLedger::replay(&entries).unwrap();
    let job = &replayed.account("d").unwrap().open["a"];
    assert!(job.charged().rdp <= job.reserved().rdp);
    assert_eq!(replayed.status("d"), ledger.status("d"));
}

#[test]
fn non_noise_delta_terms_accumulate_and_stay_within_the_limit() {
    let identity = identity();
    let (mut ledger, _) = new_ledger(&identity, 4.0);
    let limit = ledger.account("d").unwrap().limit;
    // The failure probability (beta) and the statistical distance are deliberately large: each job uses a tenth of the
    // delta that is reserved for these two terms, which is the fraction `kept` of the budget's delta.
    let reserved_delta = limit.delta * limit.kept;
    let distance_factor = 1.0 + limit.epsilon.exp();
    for (name, delta) in [
        ("beta", DeltaCost { additive: reserved_delta * 0.1, distance: 0.0 }),
        ("distance", DeltaCost { additive: 0.0, distance: reserved_delta * 0.1 / distance_factor }),
    ] {
        let dataset = name;
        ledger.register(dataset, limit, AT, &identity).unwrap();
        let job_cost = JobCost { delta, ..cost(200.0, 1) };
        let mut jobs = 0;
        let refused = loop {
            let job = format!("{name}-{jobs}");
            if let Err(error) = ledger.reserve(dataset, &job, &job_cost, AT, &identity) {
                break error;
            }
            ledger.charge(dataset, charge(&job, 0), Some(&gaussian(200.0)), AT, &identity).unwrap();
            ledger.close(&job, AT, &identity).unwrap();
            jobs += 1;
            assert!(jobs < 20, "the delta terms never exhaust the budget");
        };
        assert!((9..=10).contains(&jobs), "{name}: {jobs}");
        assert!(matches!(refused, BudgetError::DeltaExhausted { .. }), "{refused}");
        let account = ledger.account(dataset).unwrap();
        assert!(account.status().share < 0.5, "delta must be exhausted before epsilon");
        let terms = account.delta_terms();
        assert!(distance_factor * terms.distance + terms.additive <= reserved_delta);
        // Closing a job that has no reservation writes no entry.
        let unused = ledger.close(&format!("{name}-none"), AT, &identity).unwrap();
        assert!(unused.is_none());
    }
}

#[test]
fn an_unused_reservation_gives_its_part_of_delta_back() {
    let identity = identity();
    let (mut ledger, _) = new_ledger(&identity, 4.0);
    let before = ledger.status("d").unwrap();
    ledger.reserve("d", "a", &cost(200.0, 1), AT, &identity).unwrap();
    assert!(ledger.status("d").unwrap().delta_share > before.delta_share);
    ledger.close("a", AT, &identity).unwrap();
    assert_eq!(ledger.status("d").unwrap().delta_share, before.delta_share);
    // A job's delta terms are those of its guarantee, before the statistical distance is multiplied by 1 + e^epsilon.
    let terms = JobCost::from_privacy(&privacy(2.0, 50), ProtectedUnit::Record, 0).unwrap().delta;
    // With a complete masking graph, masking has no failure probability.
    let min_distance = DeltaCost::DEFAULT_PER_JOB.distance;
    assert!(
        terms.additive == 0.0
            && terms.distance >= min_distance
            && terms.distance < 1.01 * min_distance
    );
}

#[test]
fn exhaustion_says_how_many_rounds_or_how_much_noise_would_fit() {
    let identity = identity();
    let (mut ledger, _) = new_ledger(&identity, 2.0);
    let job = |noise_multiplier, rounds| {
        JobCost::from_privacy(&privacy(noise_multiplier, rounds), ProtectedUnit::Record, 10)
            .unwrap()
    };
    let refused = ledger.reserve("d", "a", &job(3.0, 300), AT, &identity).unwrap_err();
    let text = refused.to_string();
    let advice = advice(refused);
    let (rounds, spare_attempts) = advice.rounds.unwrap();
    assert_eq!(spare_attempts, 10);
    let noise = advice.noise_multiplier.unwrap();
    assert!(text.contains(&format!("with {rounds} training rounds")), "{text}");
    assert!(text.contains(&format!("noise_multiplier of {noise}")), "{text}");
    // The cost that is reported to fit does fit, and a slightly larger one does not.
    let fits = |cost: &JobCost| {
        new_ledger(&identity, 2.0).0.reserve("d", "a", cost, AT, &identity).is_ok()
    };
    assert!(
        fits(&job(3.0, rounds + spare_attempts))
            && !fits(&job(3.0, (rounds + spare_attempts) * 11 / 10))
    );
    assert!(fits(&job(noise, 300)) && !fits(&job(0.93 * noise, 300)));
}

#[test]
fn exhaustion_error_states_when_no_settings_would_fit() {
    let identity = identity();
    let (mut ledger, _) = new_ledger(&identity, 2.0);
    let single_release = cost(3.4, 1);
    ledger.reserve("d", "a", &single_release, AT, &identity).unwrap();
    ledger.charge("d", charge("a", 0), Some(&gaussian(3.4)), AT, &identity).unwrap();
    ledger.close("a", AT, &identity).unwrap();
    let statistics = (Operation::Statistics, 1.0, 1);
    let job = plan(&[statistics, (Operation::Training, 9.0, 3)]);
    let refused = ledger.reserve("d", "b", &job, AT, &identity).unwrap_err();
    assert!(refused.to_string().contains("No number of rounds"), "{refused}");
    assert_eq!(advice(refused), BudgetAdvice::default());
}

#[test]
fn open_job_stops_at_a_lowered_limit() {
    let identity = identity();
    let mut ledger = new_ledger(&identity, 8.0).0;
    let cost = plan(&[(Operation::Training, 5.0, 50)]);
    ledger.reserve("d", "a", &cost, AT, &identity).unwrap();
    ledger.tighten("d", 4.0, AT, &identity).unwrap();
    let mut charged_rounds = 0;
    while ledger
        .charge("d", charge("a", charged_rounds), Some(&gaussian(5.0)), AT, &identity)
        .is_ok()
    {
        charged_rounds += 1;
    }
    assert!((1..50).contains(&charged_rounds), "{charged_rounds}");
    assert!(ledger.status("d").unwrap().spent <= 4.0 + 1e-6);
}

#[test]
fn refusal_states_no_share_once_a_lowered_limit_is_exceeded() {
    let identity = identity();
    let mut ledger = new_ledger(&identity, 8.0).0;
    ledger.reserve("d", "a", &cost(1.0, 1), AT, &identity).unwrap();
    ledger.charge("d", charge("a", 0), Some(&gaussian(1.0)), AT, &identity).unwrap();
    ledger.close("a", AT, &identity).unwrap();
    ledger.tighten("d", 1.0, AT, &identity).unwrap();
    let text = ledger.reserve("d", "b", &cost(20.0, 1), AT, &identity).unwrap_err().to_string();
    assert!(text.contains("needs some of the budget") && text.contains(" 0 % is left"), "{text}");
}

/// If several jobs have reserved more than a lowered limit allows, their charges are refused until only one job holds a
/// reservation, because they would compete for the remaining budget.
#[test]
fn open_jobs_over_a_lowered_limit_wait_until_one_remains() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 8.0);
    let cost = plan(&[(Operation::Training, 5.0, 20)]);
    for job in ["a", "b"] {
        entries.extend(ledger.reserve("d", job, &cost, AT, &identity).unwrap());
    }
    entries.push(ledger.tighten("d", 4.0, AT, &identity).unwrap());
    let curve = gaussian(5.0);
    let refused = ledger.charge("d", charge("a", 0), Some(&curve), AT, &identity).unwrap_err();
    assert!(matches!(refused, BudgetError::Exhausted(_)), "{refused}");
    entries.extend(ledger.close("b", AT, &identity).unwrap());
    entries.push(ledger.charge("d", charge("a", 0), Some(&curve), AT, &identity).unwrap());
    assert_eq!(BudgetLedger::replay(&entries).unwrap().status("d"), ledger.status("d"));
}

/// Noise calibrated to a target epsilon fits a budget of that epsilon, even with evaluations on held-out records.
#[test]
fn job_fits_a_new_budget_equal_to_its_target_epsilon() {
    for text in [
        include_str!("../../../../../simulations/scenarios/stopping-job.toml"),
        include_str!("../../../../../simulations/scenarios/states-job.toml"),
        include_str!("../../../../../simulations/scenarios/demo/flights.toml"),
    ] {
        let spec = tributary_job::JobSpec::from_toml(text).unwrap();
        let declared = vec![10_000; spec.agencies.len()];
        let plan = tributary_job::Plan::expected(&spec, &declared, false).unwrap();
        let cost = JobCost::from_privacy(&plan.privacy.unwrap(), ProtectedUnit::Record, 0).unwrap();
        let target = spec.privacy.epsilon.unwrap();
        let fits_limit =
            |epsilon| BudgetLimit::new(epsilon, spec.privacy.delta).unwrap().fits_job(&cost);
        assert!(fits_limit(target) && !fits_limit(0.97 * target), "{}", spec.name);
    }
}
