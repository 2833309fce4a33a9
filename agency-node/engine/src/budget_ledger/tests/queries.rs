//! Tests of queries: one release without sampling, for which a few attempts are reserved.

use tributary_dp::{JobPrivacy, NoiseScope, Release, ReleaseParameters};

use super::*;

fn release(noise_multiplier: f64) -> Release {
    Release::derive(&ReleaseParameters {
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
    })
    .unwrap()
}

fn query_cost(release: &Release, attempts: u32) -> JobCost {
    let privacy = JobPrivacy::new("query", release.clone(), attempts, 1e-6);
    JobCost::from_privacy(&privacy, ProtectedUnit::Record, 0).unwrap()
}

/// Runs one query that uses one of its three attempts.
fn run_query(
    ledger: &mut BudgetLedger,
    job: &str,
    release: &Release,
    identity: &Identity,
) -> Result<(), BudgetError> {
    ledger.reserve("d", job, &query_cost(release, 3), AT, identity)?;
    let charge = ChargeEntry { kind: Operation::Query, ..charge(job, 0) };
    ledger.charge("d", charge, Some(&release.rdp().unwrap()), AT, identity)?;
    ledger.close(job, AT, identity).map(drop)
}

#[test]
fn query_costs_its_quoted_share_and_refusal_suggests_more_noise() {
    let identity = identity();
    let planned = release(5.0);
    for mut ledger in [new_ledger(&identity, 4.0).0, renyi_ledger(&identity, 4.0).0] {
        // The quoted share is the fraction of the whole budget that one attempt of the query costs.
        let quoted_share = ledger.account("d").unwrap().limit.terms().share_of(&planned).unwrap();
        let reserved = ledger.share_of_budget("d", &query_cost(&planned, 3)).unwrap();
        assert!((reserved / quoted_share / 3.0 - 1.0).abs() < 1e-6, "{reserved} {quoted_share}");
        let affordable_queries =
            ledger.account("d").unwrap().count_affordable_runs(&query_cost(&planned, 1));
        assert_eq!(affordable_queries, (1.0 / quoted_share) as u32);
        let mut completed_queries = 0;
        let refused = loop {
            if let Err(refused) =
                run_query(&mut ledger, &format!("q{completed_queries}"), &planned, &identity)
            {
                break refused;
            }
            completed_queries += 1;
            let status = ledger.status("d").unwrap();
            assert!(
                (status.share / quoted_share / f64::from(completed_queries) - 1.0).abs() < 1e-6,
                "{completed_queries}"
            );
        };
        // Up to two fewer queries complete than are affordable, because each query must also reserve budget for two
        // retries.
        assert!(
            (affordable_queries - 2..=affordable_queries).contains(&completed_queries),
            "{completed_queries} of {affordable_queries}"
        );
        let BudgetError::Exhausted(exhausted) = refused else { panic!("{refused}") };
        let advice = exhausted.advice.unwrap();
        assert!(advice.rounds.is_none() && advice.planned_noise == Some(5.0));
        let noise = advice.noise_multiplier.unwrap();
        assert!(noise > 5.0, "{noise}");
        run_query(&mut ledger, "last", &release(noise), &identity).unwrap();
        let year =
            ledger.yearly_spending("d", "next", Some(&query_cost(&planned, 3)), None).unwrap();
        let spent = ledger.status("d").unwrap().spent;
        assert!((year.committed - spent).abs() < 1e-6 && year.committed_with_job > year.committed);
    }
}

/// If an account can no longer use Gaussian accounting, a query's share of the budget is computed by Renyi accounting.
#[test]
fn budget_share_falls_back_to_renyi_accounting() {
    let identity = identity();
    let (mut ledger, _) = new_ledger(&identity, 4.0);
    let query_release = release(20.0);
    let (curve, cost) = (query_release.rdp().unwrap(), query_cost(&query_release, 1));
    let before = ledger.share_of_budget("d", &cost).unwrap();
    let (mut renyi_only_ledger, initial_entries) = renyi_ledger(&identity, 4.0);
    let mut entries = initial_entries.clone();
    entries.extend(renyi_only_ledger.reserve("d", "a", &cost, AT, &identity).unwrap());
    let charge = ChargeEntry { kind: Operation::Query, ..charge("a", 0) };
    entries.push(renyi_only_ledger.charge("d", charge, Some(&curve), AT, &identity).unwrap());
    // `absorb` adds the other ledger's spending to this ledger. That spending has no Gaussian cost, so the account can
    // no longer use Gaussian accounting.
    ledger.absorb(&[], &entries, AT, &identity).unwrap();
    let limit = ledger.account("d").unwrap().limit;
    let renyi = curve.at(limit.order).unwrap() / limit.rdp;
    let after = ledger.share_of_budget("d", &cost).unwrap();
    assert!(after > before && (after / renyi - 1.0).abs() < 1e-6, "{after} {renyi}");
}
