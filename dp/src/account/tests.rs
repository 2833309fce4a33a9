//! Tests of privacy budget (account) limits under Renyi and Gaussian accounting, for single and merged accounts.

use super::*;
use crate::mechanism::{NoiseScope, ReleaseParameters};
use crate::{CRYPTO_ADVANTAGE, MASKING_FAILURE};

fn terms(epsilon: f64) -> AccountTerms {
    AccountTerms::new(epsilon, 1e-6).unwrap()
}

/// Returns the terms of an account that predates Gaussian accounting.
fn renyi_only_terms(epsilon: f64) -> AccountTerms {
    let new = terms(epsilon);
    let rdp = epsilon - conversion_cost(new.order, 1e-6 * (1.0 - new.reserved_delta_share));
    AccountTerms { gaussian: None, rdp, ..new }
}

#[test]
fn share_of_delta_is_reserved_for_non_noise_terms() {
    for (delta, share) in [(1e-9, 0.1), (1e-8, 1e-2), (1e-6, 1e-3), (1e-5, 1e-3)] {
        let terms = AccountTerms::new(2.0, delta).unwrap();
        let rdp_limit_with_full_delta = 2.0 - conversion_cost(terms.order, delta);
        assert!(terms.rdp < rdp_limit_with_full_delta, "conversion spends all of delta {delta:e}");
        // The share of delta spent on conversion is `exp((order - 1) * difference between the RDP limits)`.
        let conversion_delta_share =
            ((terms.rdp - rdp_limit_with_full_delta) * f64::from(terms.order - 1)).exp();
        assert!(
            (conversion_delta_share / RENYI_DELTA_SHARE - 1.0 + share).abs() < 1e-6
                && terms.reserved_delta_share == share,
            "{delta:e}"
        );
        assert!(delta * share > 100.0 * MASKING_FAILURE);
        for full_budget in [
            Spent { rdp: terms.rdp, gaussian: UNPRICED },
            Spent { rdp: 1e9, gaussian: terms.gaussian.unwrap().mu_squared },
        ] {
            assert!((terms.epsilon_at(&full_budget) / 2.0 - 1.0).abs() < 1e-9, "{delta:e}");
        }
    }
}

#[test]
fn infeasible_epsilon_or_delta_is_rejected() {
    for (epsilon, delta) in [
        (2.0, 0.999e-9),
        (2.0, f64::NAN),
        (2.0, 1.0),
        (0.0, 1e-6),
        (50.0, 1e-6),
        (f64::INFINITY, 1e-6),
    ] {
        assert!(AccountTerms::new(epsilon, delta).is_none(), "{epsilon} {delta:e}");
    }
    let large = terms(25.0);
    assert!(
        large.reserved_delta_share > MIN_RESERVED_SHARE
            && large.delta_share(0.0, CRYPTO_ADVANTAGE) < 1.0
    );
}

#[test]
fn tightening_epsilon_frees_reserved_delta() {
    // Earlier software versions allowed an account's epsilon limit to be 30, at which nine jobs use up the reserved
    // half of delta.
    let order = best_order(30.0, 5e-6).unwrap();
    let rdp = 30.0 - conversion_cost(order, 5e-6);
    let old = AccountTerms {
        epsilon: 30.0,
        delta: 1e-5,
        order,
        rdp,
        gaussian: None,
        reserved_delta_share: 0.5,
    };
    let nine_jobs_distance = 9.0 * CRYPTO_ADVANTAGE;
    assert!(old.delta_share(0.0, nine_jobs_distance) > 1.0);
    let new = old.tightened(20.0).unwrap();
    assert!(
        new.delta_share(0.0, nine_jobs_distance) < 1e-3
            && new.rdp < old.rdp
            && new.order == old.order
    );
    let full_budget = Spent { rdp: new.rdp, gaussian: 0.0 };
    assert!(new.epsilon_at(&full_budget) <= 20.0 + 1e-12 && new.gaussian.is_none());
    assert!(old.tightened(30.0).is_none() && old.tightened(f64::NAN).is_none());
    assert!(old.tightened(new.min_epsilon() * 0.99).is_none());
    assert!(
        AccountTerms::new(30.0, 1e-5).is_none(),
        "a new account must not allow such a large epsilon"
    );
}

#[test]
fn spending_fits_if_either_accounting_method_allows_it() {
    let terms = terms(4.0);
    let gaussian = terms.gaussian.unwrap().mu_squared;
    // The arguments are fractions of the Renyi limit and of the Gaussian limit.
    let spending =
        |rdp: f64, share: f64| Spent { rdp: rdp * terms.rdp, gaussian: share * gaussian };
    let fitting_method =
        |rdp, share| terms.method_with_room(&Spent::default(), &spending(rdp, share));
    assert_eq!(fitting_method(2.0, 0.9), Some(AccountingMethod::Gaussian));
    assert_eq!(fitting_method(0.9, 1.1), Some(AccountingMethod::Renyi));
    assert_eq!(fitting_method(1.1, 1.1), None);
    let share_of_remaining = |spent: Spent, cost: Spent| terms.share_of_remaining(&spent, &cost);
    assert!((share_of_remaining(Spent::default(), spending(0.9, 0.1)) - 0.1).abs() < 1e-6);
    assert!((share_of_remaining(spending(0.5, 2.0), spending(0.1, 0.1)) - 0.2).abs() < 1e-6);
    assert!(share_of_remaining(spending(1.0, 1.0), spending(0.1, 0.1)) > 1.0);
    // The first release has a fixed overhead at a single Renyi order, but none under Gaussian accounting.
    assert!(terms.min_epsilon() < 1e-9 && renyi_only_terms(4.0).min_epsilon() > 1.0);
    let lower = terms.tightened(1.0).unwrap();
    assert!(lower.gaussian.unwrap().mu_squared < 0.1 * gaussian && lower.rdp == 0.0);
    assert!(terms.tightened(4.0).is_none() && terms.tightened(-1.0).is_none());
}

#[test]
fn joined_terms_are_at_least_as_strict_as_both_accounts() {
    let tight = AccountTerms::new(3.0, 1e-8).unwrap();
    let accounts =
        [terms(4.0), terms(3.0), terms(8.0), renyi_only_terms(4.0), renyi_only_terms(6.0), tight];
    for (first, second) in
        accounts.iter().flat_map(|first| accounts.iter().map(move |second| (first, second)))
    {
        let joint = first.joined(second);
        assert!(joint.can_replace(first) && joint.can_replace(second), "{first:?} {second:?}");
        assert_eq!(joint.epsilon, first.epsilon.min(second.epsilon));
        assert_eq!(joint.gaussian.is_none(), first.gaussian.is_none() && second.gaussian.is_none());
        // An amount spent in either account converts to an epsilon that is at least as large under the joint terms as
        // under that account's own terms.
        for account in [first, second] {
            let mu_squared = account.gaussian.map_or(UNPRICED, |limit| limit.mu_squared);
            let half = Spent { rdp: account.rdp / 2.0, gaussian: mu_squared / 2.0 };
            assert!(joint.epsilon_at(&half) >= account.epsilon_at(&half) * (1.0 - 1e-9));
        }
    }
    // Joining similar limits loses almost no budget.
    let [joint, lower] = [terms(4.0).joined(&terms(3.0)), terms(3.0)].map(|t| t.gaussian.unwrap());
    assert!(joint.mu_squared > 0.99 * lower.mu_squared);
    assert_eq!(terms(4.0).joined(&terms(4.0)), terms(4.0));
    assert_eq!(renyi_only_terms(4.0).joined(&renyi_only_terms(4.0)).order, terms(4.0).order);
    // Replacement terms must not raise epsilon, drop the Gaussian limit, raise the Renyi order (as `terms(3.0)` does)
    // or raise the Renyi limit.
    let (epsilon_four, old) = (terms(4.0), renyi_only_terms(4.0));
    assert!(
        !terms(5.0).can_replace(&epsilon_four)
            && !old.can_replace(&epsilon_four)
            && !terms(3.0).can_replace(&epsilon_four)
    );
    assert!(!AccountTerms { rdp: 2.0 * old.rdp, ..old }.can_replace(&old));
}

/// A query is a single Gaussian release without subsampling, so its privacy cost has a closed form.
#[test]
fn query_cost_is_inversely_proportional_to_noise_variance() {
    let share = |noise_multiplier: f64| {
        let release = Release::derive(&ReleaseParameters {
            clip_norm: 1.0,
            dimension: 10,
            noise_multiplier,
            sampling_rate: 1.0,
            cohort: 10,
            min_survivors: 8,
            colluders: 2,
            float_error: 0.0,
            max_units_per_node: 10_000,
            noise: NoiseScope::Distributed,
            count_noise: None,
            compact: None,
            rounding: None,
            exact: true,
            apart: false,
            fallback_survivors: None,
            room: None,
        });
        terms(4.0).share_of(&release.unwrap()).unwrap()
    };
    let mu_squared = terms(4.0).gaussian.unwrap().mu_squared;
    // A noise multiplier of 20 costs `1 / 20^2`, out of the account's limit `mu_squared`.
    assert!((share(20.0) * 400.0 * mu_squared - 1.0).abs() < 1e-6);
    assert!((share(10.0) / share(20.0) - 4.0).abs() < 1e-6);
    assert!(share(0.5) > 1.0);
}
