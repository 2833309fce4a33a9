//! Tests of accounts that datasets about the same people share, and of the privacy unit that jobs must protect.

use super::*;

#[test]
fn datasets_that_share_a_budget_add_up_in_one_account() {
    let identity = identity();
    let (mut book, mut entries) = book(&identity, 3.0);
    entries.push(book.share("copy", "d", AT, &identity).unwrap());
    // Sharing with a dataset that itself shares an account resolves to that account.
    entries.push(book.share("extract", "copy", AT, &identity).unwrap());
    assert_eq!(book.account_name("extract"), Some("d"));
    entries.extend(book.reserve("d", "a", &cost(4.0, 1), AT, &identity).unwrap());
    let one = book.status("copy").unwrap();
    assert!(one.committed > 0.0 && Some(one) == book.status("d"));
    let both = book.reserve("copy", "b", &cost(1.6, 1), AT, &identity).unwrap_err();
    assert!(matches!(both, BudgetError::Exhausted(_)), "{both}");
    let alone = super::book(&identity, 3.0).0.reserve("d", "b", &cost(1.6, 1), AT, &identity);
    assert!(alone.is_ok(), "apart they would both have fitted");
    entries.extend(book.reserve("extract", "b", &cost(8.0, 1), AT, &identity).unwrap());
    let paid = book.charge("extract", charge("b", 0), Some(&gaussian(8.0)), AT, &identity).unwrap();
    entries.push(paid);
    entries.extend(book.mark_sent("b", (0, 0), AT, &identity).unwrap());
    entries.extend(book.close("b", AT, &identity).unwrap());
    let replayed = BudgetLedger::replay(&entries).unwrap();
    assert_eq!(replayed.status("copy"), book.status("d"));
    assert!(replayed.is_closed("b"));
    // Noise-free sums of one dataset also mark the other as unprotected.
    book.accept_unprotected("copy", "e", AT, &identity).unwrap();
    assert!(book.status("d").unwrap().unprotected);
}

#[test]
fn a_name_has_one_account_for_good() {
    let identity = identity();
    let (mut book, _) = book(&identity, 3.0);
    let limit = BudgetLimit::new(3.0, 1e-6).unwrap();
    let taken = |name: &str| BudgetError::AlreadyRegistered(name.into());
    book.register("e", limit, AT, &identity).unwrap();
    assert_eq!(book.share("e", "d", AT, &identity).unwrap_err(), taken("e"));
    book.share("f", "d", AT, &identity).unwrap();
    assert_eq!(book.register("f", limit, AT, &identity).unwrap_err(), taken("f"));
    assert_eq!(book.share("f", "e", AT, &identity).unwrap_err(), taken("f"));
    let unknown = book.share("g", "none", AT, &identity).unwrap_err();
    assert_eq!(unknown, BudgetError::UnknownDataset("none".into()));
    let none = book.reserve("g", "a", &cost(9.0, 1), AT, &identity).unwrap_err();
    assert_eq!(none, BudgetError::UnknownDataset("g".into()));
}

#[test]
fn a_job_with_another_unit_is_refused_with_a_sentence() {
    use ProtectedUnit::{Person, Record, Silo};
    let identity = identity();
    for (registered, job, fits) in [
        (Record, Record, true),
        (Record, Silo, false),
        (Person, Record, false),
        (Person, Person, true),
        (Silo, Person, false),
    ] {
        let mut book = BudgetLedger::replay(&[]).unwrap();
        let limit = BudgetLimit::new(3.0, 1e-6).unwrap().for_unit(registered);
        let entries = vec![book.register("d", limit, AT, &identity).unwrap()];
        let mut book = BudgetLedger::replay(&entries).unwrap();
        assert_eq!(book.status("d").unwrap().unit, registered);
        let cost = JobCost { unit: job, ..cost(9.0, 1) };
        let answer = book.reserve("d", "a", &cost, AT, &identity);
        assert_eq!(answer.is_ok(), fits, "{job} for {registered}");
        if let Err(error) = answer {
            let text = error.to_string();
            for words in [format!("kept per {registered}"), format!("protects per {job}:")] {
                assert!(text.contains(&words), "{text}");
            }
        }
    }
}

/// A node directory is copied and both copies spend budget. Each counts the other's spending exactly once.
#[test]
fn what_a_copy_has_spent_counts_once() {
    let identity = identity();
    let (mut one, mut entries) = book(&identity, 8.0);
    let spend = |book: &mut BudgetLedger, job: &str, entries: &mut Vec<Entry>| {
        let unit = gaussian(20.0);
        entries.extend(book.reserve("d", job, &cost(20.0, 2), AT, &identity).unwrap());
        entries.push(book.charge("d", charge(job, 0), Some(&unit), AT, &identity).unwrap());
        entries.extend(book.close(job, AT, &identity).unwrap());
    };
    spend(&mut one, "before", &mut entries);
    let (mut two, mut others) = (BudgetLedger::replay(&entries).unwrap(), entries.clone());
    let each = one.account("d").unwrap().charged().rdp;
    spend(&mut one, "here", &mut entries);
    spend(&mut two, "there", &mut others);
    let absorbed = one.absorb(&entries, &others, AT, &identity).unwrap();
    entries.extend(absorbed);
    let charged = |book: &BudgetLedger| book.account("d").unwrap().charged().rdp / each;
    assert!((charged(&one) - 3.0).abs() < 1e-9 && charged(&one) >= 3.0);
    assert!(one.absorb(&entries, &others, AT, &identity).unwrap().is_empty(), "once");
    // The copy's later spending is absorbed too, even after a restart.
    spend(&mut two, "later", &mut others);
    let mut one = BudgetLedger::replay(&entries).unwrap();
    let later = one.absorb(&entries, &others, AT, &identity).unwrap();
    assert_eq!(later.len(), 1);
    entries.extend(later);
    assert!((charged(&one) - 4.0).abs() < 1e-9);
    // The directory is copied during a job. The charges of both copies count.
    entries.extend(one.reserve("d", "open", &cost(20.0, 4), AT, &identity).unwrap());
    let both = |book: &mut BudgetLedger, round: u32, entries: &mut Vec<Entry>| {
        let unit = gaussian(20.0);
        entries.push(book.charge("d", charge("open", round), Some(&unit), AT, &identity).unwrap());
    };
    both(&mut one, 0, &mut entries);
    let (mut two, mut others) = (BudgetLedger::replay(&entries).unwrap(), entries.clone());
    assert!(one.absorb(&entries, &others, AT, &identity).unwrap().is_empty());
    (1..3).for_each(|round| both(&mut two, round, &mut others));
    others.extend(two.close("open", AT, &identity).unwrap());
    let before = charged(&one);
    assert_eq!(one.absorb(&entries, &others, AT, &identity).unwrap().len(), 1);
    assert!((charged(&one) - before - 2.0).abs() < 1e-9);
    let (mut new, first) = book(&identity, 2.0);
    assert!(matches!(
        new.absorb(&first, &others, AT, &identity),
        Err(BudgetError::IncompatibleTerms(_))
    ));
}

/// A directory is copied between a job's training and its evaluations, so both copies evaluate on the held-out records.
#[test]
fn parts_of_a_job_that_went_on_in_a_copy_count_twice() {
    let identity = identity();
    let (mut one, mut entries) = book(&identity, 8.0);
    let kinds = [Operation::Training, Operation::Evaluation];
    let mut cost = plan(&kinds.map(|kind| (kind, 20.0, 1)));
    cost.releases.iter_mut().for_each(|(kind, planned)| planned.part = kind.part());
    entries.extend(one.reserve("d", "job", &cost, AT, &identity).unwrap());
    let release = |book: &mut BudgetLedger, round: usize, payload: &str| {
        let payload = payload.to_owned();
        let charge = ChargeEntry { kind: kinds[round], payload, ..charge("job", round as u32) };
        book.charge("d", charge, Some(&gaussian(20.0)), AT, &identity).unwrap()
    };
    entries.push(release(&mut one, 0, ""));
    let each = one.account("d").unwrap().charged().rdp;
    let (mut two, mut others) = (BudgetLedger::replay(&entries).unwrap(), entries.clone());
    for (book, entries, noise) in [(&mut one, &mut entries, "a"), (&mut two, &mut others, "b")] {
        entries.push(release(book, 1, noise));
        entries.extend(book.close("job", AT, &identity).unwrap());
    }
    one.absorb(&entries, &others, AT, &identity).unwrap();
    let charged = one.account("d").unwrap().charged().rdp;
    assert!(charged >= 2.0 * each, "{charged} for {each}");
}

/// A refund for one job may exceed the charges of the next job, whose delta terms must still count.
#[test]
fn delta_is_absorbed_also_where_less_was_charged_than_before() {
    let identity = identity();
    let (mut one, mut entries) = book(&identity, 8.0);
    let (mut two, mut others) = (BudgetLedger::replay(&entries).unwrap(), entries.clone());
    let open = |book: &mut BudgetLedger, job: &str, count: u32, others: &mut Vec<Entry>| {
        others.extend(book.reserve("d", job, &cost(20.0, count), AT, &identity).unwrap());
        others
            .push(book.charge("d", charge(job, 0), Some(&gaussian(20.0)), AT, &identity).unwrap());
    };
    open(&mut two, "long", 9, &mut others);
    entries.extend(one.absorb(&entries, &others, AT, &identity).unwrap());
    let delta = |book: &BudgetLedger| book.account("d").unwrap().delta_terms().additive;
    let before = delta(&one);
    others.extend(two.close("long", AT, &identity).unwrap());
    open(&mut two, "short", 1, &mut others);
    assert_eq!(one.absorb(&entries, &others, AT, &identity).unwrap().len(), 1);
    assert!(before > 0.0 && delta(&one) >= 2.0 * before);
}

/// A ledger that predates Gaussian accounting has no Gaussian costs, so the account continues under Renyi accounting
/// with the spending of both.
#[test]
fn an_older_book_is_absorbed_as_it_counted() {
    let identity = identity();
    let (mut new, mut entries) = book(&identity, 4.0);
    let (mut old, mut others) = renyi_book(&identity, 4.0);
    let spend = |book: &mut BudgetLedger, job: &str, entries: &mut Vec<Entry>| {
        entries.extend(book.reserve("d", job, &cost(20.0, 1), AT, &identity).unwrap());
        let curve = gaussian(20.0);
        entries.push(book.charge("d", charge(job, 0), Some(&curve), AT, &identity).unwrap());
        entries.extend(book.close(job, AT, &identity).unwrap());
    };
    spend(&mut new, "here", &mut entries);
    spend(&mut old, "there", &mut others);
    let there = old.account("d").unwrap().charged().rdp;
    entries.extend(new.absorb(&entries, &others, AT, &identity).unwrap());
    assert!(new.account("d").unwrap().charged().rdp >= 2.0 * there);
    // Both the reported spending and the limit check use only Renyi accounting.
    assert!(new.status("d").unwrap().spent > old.status("d").unwrap().spent);
    spend(&mut new, "later", &mut entries);
    assert_eq!(BudgetLedger::replay(&entries).unwrap().status("d"), new.status("d"));
}

/// If a copy lost entries, their charges are unknown, and the copy's limit does not bound them in Renyi divergence.
#[test]
fn what_was_lost_elsewhere_leaves_nothing_here() {
    let identity = identity();
    let (mut here, entries) = book(&identity, 8.0);
    let (mut there, mut others) = (BudgetLedger::replay(&entries).unwrap(), entries.clone());
    others.push(there.tighten("d", 1.0, AT, &identity).unwrap());
    others.push(there.write_off(&Head::default(), AT, &identity).unwrap());
    let absorbed = here.absorb(&entries, &others, AT, &identity).unwrap();
    let all = [entries, absorbed].concat();
    for mut book in [BudgetLedger::replay(&all).unwrap(), here] {
        let status = book.status("d").unwrap();
        assert_eq!((status.left, status.share), (0.0, 1.0));
        let refused = book.reserve("d", "a", &cost(1e4, 1), AT, &identity).unwrap_err();
        assert!(matches!(refused, BudgetError::Exhausted(_)), "{refused}");
    }
}
