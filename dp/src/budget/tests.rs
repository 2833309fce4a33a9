//! Tests the epsilons of an example job against each adversary, the parts of delta that are set aside for rounding, the
//! noise sampler, masking and cryptography, noise calibration and parallel composition.

use super::*;
use crate::error::DpError;
use crate::mechanism::ReleaseParameters;
use crate::noise::total_variation_bound;

/// Returns an example training job for a cohort of `n`, at least `t` survivors and `c` colluders.
pub(crate) fn example(n: u16, t: u16, c: u16) -> JobPrivacy {
    let release = Release::derive(&ReleaseParameters {
        clip_norm: 1.0,
        dimension: 1_000_000,
        noise_multiplier: 2.0,
        sampling_rate: 0.04,
        cohort: n,
        min_survivors: t,
        colluders: c,
        float_error: 1e-6,
        max_units_per_node: 10_000,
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
    JobPrivacy::new("training", release, 300, 1e-6)
}

/// Returns `job` with its auxiliary (non-training) releases replaced by `count` releases of 30 coordinates, each of
/// which reads all privacy units.
fn with_auxiliary(job: &JobPrivacy, kind: &str, noise_multiplier: f64, count: u32) -> JobPrivacy {
    let parameters = ReleaseParameters {
        sampling_rate: 1.0,
        noise_multiplier,
        dimension: 30,
        ..job.main.release.parameters.clone()
    };
    let release = Release::derive(&parameters).unwrap();
    let others = vec![ReleaseSeries { kind: kind.into(), release, count, part: Part::All }];
    JobPrivacy { others, ..job.clone() }
}

#[test]
fn example_job_has_expected_epsilons() {
    let job = example(20, 17, 2);
    let epsilon_against = |adversary| job.guarantee(adversary).unwrap().epsilon.epsilon;
    for (adversary, expected, tolerance) in [
        (Adversary::Public, 1.56, 0.005),
        (Adversary::Aggregator, 1.73, 0.005),
        (Adversary::Colluders, 1.88, 0.005),
        (Adversary::EverybodyElse, 31.7, 0.05),
    ] {
        let value = epsilon_against(adversary);
        assert!((value - expected).abs() <= tolerance, "{adversary:?}: {value}");
    }
    assert_eq!(job.epsilon().unwrap().epsilon, epsilon_against(Adversary::Colluders));
}

#[test]
fn deductions_from_delta_are_small_but_nonzero() {
    let job = example(20, 17, 2);
    let g = job.guarantee(Adversary::Colluders).unwrap();
    let terms = g.delta_terms;
    assert_eq!(g.epsilon.delta, 1e-6);
    assert!(terms.remaining < 1e-6 && terms.remaining > 0.9999 * 1e-6);
    assert!(
        terms.rounding + terms.sampler + terms.masking + terms.cryptography + terms.remaining
            <= 1e-6
    );
    assert!(terms.at_epsilon >= g.epsilon.epsilon);
    // The job has 15 honest noise shares, 300 releases and a million coordinates. `tv` bounds the total variation
    // distance of one sampled noise value from the ideal distribution.
    let tv = total_variation_bound(job.main.release.sigma_local).unwrap();
    let expected = (1.0 + terms.at_epsilon.exp()) * 15.0 * 300.0 * 1e6 * tv;
    assert!((terms.sampler / expected - 1.0).abs() < 1e-9 && terms.sampler > 0.0);
    assert_eq!(job.guarantee(Adversary::Public).unwrap().delta_terms.masking, 0.0);
    let job_with_tiny_delta = JobPrivacy { delta: 1e-12, ..job };
    assert!(matches!(job_with_tiny_delta.epsilon(), Err(DpError::DeltaExhausted { .. })));
}

#[test]
fn statistics_and_retries_are_charged() {
    let job = example(20, 17, 2);
    let base = job.epsilon().unwrap().epsilon;
    let retries = job.with_counts(|_| 310);
    assert!(retries.epsilon().unwrap().epsilon > base);
    let both = with_auxiliary(&job, "statistics", 8.0, 1);
    let once = both.epsilon().unwrap().epsilon;
    assert!(once > base);
    let with_statistics =
        |statistics| both.with_counts(|kind| if kind == "training" { 300 } else { statistics });
    assert!(with_statistics(3).epsilon().unwrap().epsilon > once);
    assert_eq!(both.release("statistics").map(|planned| planned.count), Some(1));
    // A kind of release with a count of zero is omitted.
    assert_eq!((with_statistics(1), with_statistics(0)), (both, job));
}

#[test]
fn calibrated_noise_multiplier_meets_the_target_and_has_three_decimals() {
    let template =
        ReleaseParameters { sampling_rate: 0.1, ..example(20, 17, 2).main.release.parameters };
    let calibrated = |target, others: &[ReleaseSeries], template: &ReleaseParameters| {
        JobPrivacy::calibrate(
            Accountant::Renyi,
            target,
            1e-6,
            others.to_vec(),
            ("training", template, 200, Part::All),
        )
    };
    for (target, expected) in [(1.0, 6.59), (8.0, 1.28)] {
        let job = calibrated(target, &[], &template).unwrap();
        let z = job.main.release.parameters.noise_multiplier;
        assert!(job.epsilon().unwrap().epsilon <= target);
        assert!((z - expected).abs() < 0.006, "{z}");
        assert_eq!((z * 1000.0).round() / 1000.0, z);
        let less_noise = ReleaseParameters { noise_multiplier: z - 0.002, ..template.clone() };
        let less_noise =
            JobPrivacy::new("training", Release::derive(&less_noise).unwrap(), 200, 1e-6);
        assert!(less_noise.epsilon().unwrap().epsilon > target);
    }
    assert!(calibrated(0.0, &[], &template).is_err());
    // The target epsilon covers every attempt of the statistics round.
    let noise = |count| {
        let others = with_auxiliary(&example(20, 17, 2), "statistics", 12.0, count).others;
        let job = calibrated(1.0, &others, &template).unwrap();
        assert!(job.epsilon().unwrap().epsilon <= 1.0);
        assert_eq!(job.others, others);
        job.main.release.parameters.noise_multiplier
    };
    assert!(noise(3) > noise(1));
    // In few dimensions, `sigma_local` is raised to its minimum of 3, which is more noise than the target needs.
    let scalar = ReleaseParameters { dimension: 1, ..template };
    assert!(calibrated(1.0, &[], &scalar).is_ok());
}

fn with_noise(noise: NoiseScope) -> JobPrivacy {
    let parameters = example(20, 17, 2).main.release.parameters;
    let release = Release::derive(&ReleaseParameters { noise, ..parameters }).unwrap();
    JobPrivacy::new("training", release, 300, 1e-6)
}

/// With local noise, the budget ledger's epsilon holds against all other parties.
#[test]
fn local_noise_guarantee_holds_against_all_other_parties() {
    let (local, distributed) = (with_noise(NoiseScope::Local), with_noise(NoiseScope::Distributed));
    let epsilon = |job: &JobPrivacy, a| job.guarantee(a).unwrap().epsilon.epsilon;
    let local_epsilon = epsilon(&local, Adversary::Colluders);
    assert_eq!(local_epsilon, epsilon(&local, Adversary::EverybodyElse));
    // The same noise multiplier gives the same epsilon as with distributed noise (apart from the delta set aside for a
    // failure of masking) ...
    let distributed_epsilon = epsilon(&distributed, Adversary::Colluders);
    assert!(
        (local_epsilon / distributed_epsilon - 1.0).abs() < 1e-3,
        "{local_epsilon} {distributed_epsilon}"
    );
    // ... but each node's noise is larger by the square root of the number of honest survivors.
    let sqrt_honest = f64::from(distributed.main.release.honest_survivors).sqrt();
    let ratio = local.main.release.sigma_local / distributed.main.release.sigma_local;
    assert!((ratio / sqrt_honest - 1.0).abs() < 1e-9);
    assert!(epsilon(&local, Adversary::Public) < local_epsilon / 2.0);
    assert!(!Adversary::Colluders.relies_on_masking(NoiseScope::Local));
}

/// In the central baseline, every node's noise share counts as honest, and the noise in the sum has a standard
/// deviation of exactly `noise_multiplier * sensitivity`.
#[test]
fn central_noise_counts_every_share() {
    let central = with_noise(NoiseScope::Central).main.release;
    let n = central.parameters.cohort;
    assert_eq!(central.honest_survivors, n);
    for adversary in Adversary::ALL {
        assert_eq!(adversary.honest_shares(&central), n);
        assert!(!adversary.relies_on_masking(NoiseScope::Central));
    }
    let z = central.sigma_local * f64::from(n).sqrt() / central.sensitivity;
    assert!((z / central.parameters.noise_multiplier - 1.0).abs() < 1e-9);
}

/// An auxiliary release is counted in the guaranteed epsilon, in its estimate from privacy-loss distributions, and in
/// the noise calibration.
#[test]
fn evaluation_is_charged_to_the_privacy_budget() {
    let job = example(20, 17, 2);
    let with_evaluations = |count| with_auxiliary(&job, "evaluation", 5.0, count);
    let epsilon = |job: &JobPrivacy| job.epsilon().unwrap().epsilon;
    assert!(
        epsilon(&job) < epsilon(&with_evaluations(1))
            && epsilon(&with_evaluations(1)) < epsilon(&with_evaluations(3))
    );
    let estimate = |job: &JobPrivacy| job.pld_estimate(Adversary::Colluders).unwrap();
    assert!(estimate(&job) < estimate(&with_evaluations(3)));
    let calibrated = |others| {
        let main = ("training", &job.main.release.parameters, 300, Part::All);
        JobPrivacy::calibrate(Accountant::Renyi, 2.0, 1e-6, others, main).unwrap()
    };
    let z = |job: &JobPrivacy| job.main.release.parameters.noise_multiplier;
    let (evaluated, alone) = (calibrated(with_evaluations(3).others), calibrated(Vec::new()));
    assert!(z(&evaluated) > z(&alone) && epsilon(&evaluated) <= 2.0);
}

/// With privacy-loss distributions, a job needs less noise than with Renyi accounting, meets its target, and fits into
/// a budget equal to its epsilon.
#[test]
fn pld_accountant_needs_less_noise_than_rdp() {
    use crate::account::{AccountTerms, AccountingMethod, Spent};

    let template = example(20, 17, 2).main.release.parameters;
    let statistics = with_auxiliary(&example(20, 17, 2), "statistics", 20.0, 3).others;
    for (target, delta, rate, rounds, min_ratio, max_ratio) in [
        (4.0, 1e-6, 0.1, 45, 0.94, 0.97),
        (1.9, 1e-6, 0.03, 210, 0.93, 0.96),
        (2.0, 1e-6, 0.01, 45, 0.90, 0.95),
        (0.7, 1e-5, 0.2, 30, 0.89, 0.95),
        (8.0, 1e-7, 1.0, 20, 0.93, 0.97),
    ] {
        let template = ReleaseParameters { sampling_rate: rate, ..template.clone() };
        let calibrated = |accountant| {
            let main = ("training", &template, rounds, Part::All);
            JobPrivacy::calibrate(accountant, target, delta, statistics.clone(), main).unwrap()
        };
        let z = |job: &JobPrivacy| job.main.release.parameters.noise_multiplier;
        let (renyi_job, pld_job) = (calibrated(Accountant::Renyi), calibrated(Accountant::Losses));
        let ratio = z(&pld_job) / z(&renyi_job);
        assert!((min_ratio..max_ratio).contains(&ratio), "{target} {rate}: {ratio}");
        assert_eq!((z(&pld_job) * 1000.0).round() / 1000.0, z(&pld_job));
        let epsilon = pld_job.epsilon().unwrap();
        assert!(epsilon.epsilon <= target && epsilon.epsilon > 0.85 * target, "{epsilon:?}");
        // Order 0 means that epsilon came from privacy-loss distributions.
        assert_eq!((epsilon.order, pld_job.accountant), (0, Accountant::Losses));
        // The numerical accountant gives an upper estimate for the same releases.
        let estimate = pld_job.pld_estimate(Adversary::Colluders).unwrap();
        assert!((epsilon.epsilon / estimate - 1.0).abs() < 0.01, "{epsilon:?} {estimate}");
        let account = AccountTerms::new(target, delta).unwrap();
        let spent = pld_job.releases().fold(Spent::default(), |spent, planned| {
            let (release, count) = (&planned.release, planned.count);
            let noise = release.continuous().unwrap();
            let (_, price) = account.price(&release.rdp().unwrap(), Some(&noise), count).unwrap();
            // `f64::MAX` rules out Renyi accounting, so the job must fit under Gaussian accounting.
            spent.plus(Spent { rdp: f64::MAX, gaussian: price.unwrap().total_for(count) })
        });
        assert_eq!(
            account.method_with_room(&Spent::default(), &spent),
            Some(AccountingMethod::Gaussian),
            "{target}"
        );
    }
}

/// The Renyi curve is used if the target epsilon is too large for a privacy budget, or the privacy losses are too large
/// to discretise.
#[test]
fn very_large_target_epsilon_falls_back_to_rdp() {
    let template = example(20, 17, 2).main.release.parameters;
    for target in [40.0, 300.0] {
        let main = ("training", &template, 300, Part::All);
        let calibrate_with =
            |accountant| JobPrivacy::calibrate(accountant, target, 1e-6, Vec::new(), main);
        let [renyi_job, pld_job] =
            [Accountant::Renyi, Accountant::Losses].map(|by| calibrate_with(by).unwrap());
        let z = |job: &JobPrivacy| job.main.release.parameters.noise_multiplier;
        assert!(z(&pld_job) <= z(&renyi_job), "{target}");
        assert!(pld_job.epsilon().unwrap().epsilon <= target);
    }
    // This release alone costs an epsilon above 4, so no amount of training noise reaches the target of 2.
    let expensive = with_auxiliary(&example(20, 17, 2), "statistics", 1.0, 1).others;
    let main = ("training", &template, 300, Part::All);
    let refused = JobPrivacy::calibrate(Accountant::Losses, 2.0, 1e-6, expensive, main);
    assert!(matches!(refused, Err(DpError::Unreachable { floor, .. }) if floor > 4.0));
}

/// The epsilon of held-out privacy units, like that of training units, counts only the releases that read them.
#[test]
fn job_cost_is_the_maximum_over_disjoint_parts() {
    let job = example(20, 17, 2);
    let with_evaluations = |count, evaluation_part, training_part| {
        let mut job = with_auxiliary(&job, "evaluation", 5.0, count);
        (job.others[0].part, job.main.part) = (evaluation_part, training_part);
        job.others.extend(with_auxiliary(&job, "statistics", 9.0, 2).others);
        job
    };
    for accountant in [Accountant::Renyi, Accountant::Losses] {
        let epsilon = |job: JobPrivacy| {
            let job = JobPrivacy { accountant, ..job };
            let bound = job.epsilon().unwrap().epsilon;
            let estimate = job.pld_estimate(Adversary::Colluders).unwrap();
            assert!(estimate < bound * 1.01 && estimate > bound * 0.8, "{estimate} {bound}");
            bound
        };
        let disjoint = |count| epsilon(with_evaluations(count, Part::HeldOut, Part::Trained));
        let overlapping = epsilon(with_evaluations(3, Part::All, Part::All));
        let training_only = epsilon(with_evaluations(3, Part::HeldOut, Part::Trained).with_counts(
            |kind| match kind {
                "evaluation" => 0,
                "statistics" => 2,
                _ => 300,
            },
        ));
        assert!(
            (disjoint(3) / training_only - 1.0).abs() < 1e-3 && training_only < 0.95 * overlapping
        );
        // With many evaluations, their cost exceeds that of training and determines epsilon.
        assert!(
            disjoint(90) > 1.5 * training_only
                && disjoint(90) < epsilon(with_evaluations(90, Part::All, Part::All))
        );
    }
    let template = &job.main.release.parameters;
    let noise = |count, evaluation_part| {
        let mut others = with_evaluations(count, evaluation_part, Part::All).others;
        others.truncate(2);
        let main = ("training", template, 300, Part::Trained);
        JobPrivacy::calibrate(Accountant::Losses, 2.5, 1e-6, others, main)
            .map(|job| job.main.release.parameters.noise_multiplier)
    };
    let [none, disjoint, overlapping] = [(0, Part::All), (3, Part::HeldOut), (3, Part::All)]
        .map(|(n, part)| noise(n, part).unwrap());
    assert!(disjoint == none && overlapping > 1.05 * none, "{none} {disjoint} {overlapping}");
    // The releases on the held-out units would by themselves exceed the target epsilon.
    assert!(matches!(noise(90, Part::HeldOut), Err(DpError::Unreachable { .. })));
}

#[test]
fn a_large_target_is_used_up_to_the_maximum_epsilon() {
    let template = example(5, 4, 1).main.release.parameters;
    for (sampling_rate, rounds) in [(1.0, 100), (0.1, 10)] {
        let parameters = ReleaseParameters { sampling_rate, dimension: 100, ..template.clone() };
        let main = ("training", &parameters, rounds, Part::All);
        let released = |target| {
            JobPrivacy::calibrate(Accountant::Losses, target, 1e-6, Vec::new(), main).unwrap()
        };
        let least = |target| {
            JobPrivacy::calibrate_with_least_noise(
                Accountant::Losses,
                target,
                1e-6,
                Vec::new(),
                main,
            )
            .unwrap()
        };
        assert_eq!(least(8.0), released(8.0));
        let (mut previous_noise, mut lowest_released) = (f64::INFINITY, f64::INFINITY);
        for target in [26.0, 28.0, 32.0, 64.0, 1000.0] {
            let job = least(target);
            let (epsilon, most) = (job.epsilon().unwrap().epsilon, job.max_epsilon().unwrap());
            let noise = job.main.release.parameters.noise_multiplier;
            assert!((29.8..29.9).contains(&most), "{most}");
            let limit = target.min(most);
            assert!((0.97 * limit..=limit).contains(&epsilon), "{target}: {epsilon}");
            assert!(noise <= previous_noise, "{target}: {noise}");
            previous_noise = noise;
            lowest_released = lowest_released.min(released(target).epsilon().unwrap().epsilon);
        }
        assert!(lowest_released < 25.0, "{lowest_released}");
    }
}
