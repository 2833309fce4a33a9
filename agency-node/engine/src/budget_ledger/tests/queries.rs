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
        exact: true,
        apart: false,
        fallback_survivors: None,
        room: None,
    })
    .unwrap()
}

fn question(release: &Release, attempts: u32) -> JobCost {
    let privacy = JobPrivacy::new("query", release.clone(), attempts, 1e-6);
    JobCost::from_privacy(&privacy, ProtectedUnit::Record, 0).unwrap()
}

/// Runs one query that uses one of its three attempts.
fn ask(
    book: &mut BudgetLedger,
    job: &str,
    release: &Release,
    identity: &Identity,
) -> Result<(), BudgetError> {
    book.reserve("d", job, &question(release, 3), AT, identity)?;
    let charge = ChargeEntry { kind: Operation::Query, ..charge(job, 0) };
    book.charge("d", charge, Some(&release.rdp().unwrap()), AT, identity)?;
    book.close(job, AT, identity).map(drop)
}

#[test]
fn a_question_takes_what_whoever_asks_was_told_and_the_last_one_hears_what_would_fit() {
    let identity = identity();
    let planned = release(5.0);
    for mut book in [book(&identity, 4.0).0, renyi_book(&identity, 4.0).0] {
        let told = book.account("d").unwrap().limit.terms().share_of(&planned).unwrap();
        let reserved = book.share_of_budget("d", &question(&planned, 3)).unwrap();
        assert!((reserved / told / 3.0 - 1.0).abs() < 1e-6, "{reserved} {told}");
        let fits = book.account("d").unwrap().count_affordable_runs(&question(&planned, 1));
        assert_eq!(fits, (1.0 / told) as u32);
        let mut asked = 0;
        let refused = loop {
            if let Err(refused) = ask(&mut book, &format!("q{asked}"), &planned, &identity) {
                break refused;
            }
            asked += 1;
            let status = book.status("d").unwrap();
            assert!((status.share / told / f64::from(asked) - 1.0).abs() < 1e-6, "{asked}");
        };
        // The last queries are refused because their spare attempts do not fit.
        assert!((fits - 2..=fits).contains(&asked), "{asked} of {fits}");
        let BudgetError::Exhausted(exhausted) = refused else { panic!("{refused}") };
        let advice = exhausted.advice.unwrap();
        assert!(advice.rounds.is_none() && advice.planned_noise == Some(5.0));
        let noise = advice.noise_multiplier.unwrap();
        assert!(noise > 5.0, "{noise}");
        ask(&mut book, "last", &release(noise), &identity).unwrap();
        let year = book.yearly_spending("d", "next", Some(&question(&planned, 3)), None).unwrap();
        let spent = book.status("d").unwrap().spent;
        assert!((year.committed - spent).abs() < 1e-6 && year.would_be > year.committed);
    }
}

/// Once Gaussian accounting is exhausted, a query's share is computed by Renyi accounting.
#[test]
fn a_share_is_of_the_count_that_is_left() {
    let identity = identity();
    let (mut book, _) = book(&identity, 4.0);
    let asked = release(20.0);
    let (curve, cost) = (asked.rdp().unwrap(), question(&asked, 1));
    let before = book.share_of_budget("d", &cost).unwrap();
    let (mut old, others) = renyi_book(&identity, 4.0);
    let mut entries = others.clone();
    entries.extend(old.reserve("d", "a", &cost, AT, &identity).unwrap());
    let charge = ChargeEntry { kind: Operation::Query, ..charge("a", 0) };
    entries.push(old.charge("d", charge, Some(&curve), AT, &identity).unwrap());
    book.absorb(&[], &entries, AT, &identity).unwrap();
    let limit = book.account("d").unwrap().limit;
    let renyi = curve.at(limit.order).unwrap() / limit.rdp;
    let after = book.share_of_budget("d", &cost).unwrap();
    assert!(after > before && (after / renyi - 1.0).abs() < 1e-6, "{after} {renyi}");
}
