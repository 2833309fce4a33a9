//! Tests of the researcher's choice, of the largest group that trusts each other, and of the message for a shortage.

use tributary_wire::control::CatalogueEntry;

use super::*;

/// Returns an entry for each agency, whose name is one letter. `distrusts(a, b)` says that `a` has not pinned `b`.
fn entries(names: &str, distrusts: impl Fn(char, char) -> bool) -> Vec<Entry> {
    let entry = |agency: char| {
        let untrusted = names.chars().filter(|other| *other != agency && distrusts(agency, *other));
        Entry::from_report(CatalogueEntry {
            manifest_version: tributary_job::manifest::MANIFEST_VERSION,
            agency: agency.to_string().parse().unwrap(),
            dataset: "visits".parse().unwrap(),
            declared_records: 1000,
            signing_key: [7; 32],
            card: None,
            away: false,
            limits: None,
            untrusted: untrusted.map(|other| other.to_string().parse().unwrap()).collect(),
        })
    };
    names.chars().map(entry).collect()
}

fn left_out(entries: &[Entry]) -> Vec<String> {
    let omitted = outside_largest_group(&entries.iter().collect::<Vec<_>>(), |e| !e.report.away);
    omitted.iter().map(ToString::to_string).collect()
}

#[test]
fn a_newcomer_is_left_out_until_all_have_pinned_each_other() {
    let unknown = entries("abcdef", |a, b| a == 'a' || b == 'a');
    let both = "a: its key is not pinned at b, c, d, e, f, and it has not pinned the keys of b, c, d, e, f";
    assert_eq!(left_out(&unknown), [both]);
    let half_pinned = entries("abcdef", |a, b| b == 'f' && "abc".contains(a));
    assert_eq!(left_out(&half_pinned), ["f: its key is not pinned at a, b, c"]);
    assert!(left_out(&entries("abcdef", |_, _| false)).is_empty());
}

#[test]
fn ties_go_to_connected_agencies_and_then_to_more_records() {
    let mut entries = entries("abcdef", |a, b| (a, b) == ('a', 'f'));
    entries[5].report.declared_records += 1;
    assert_eq!(left_out(&entries), ["a: it has not pinned the key of f"]);
    entries[5].report.away = true;
    assert_eq!(left_out(&entries), ["f: it is not connected, and its key is not pinned at a"]);
}

#[test]
fn the_group_is_as_large_as_exhaustive_search_finds() {
    let names = "abcdefghi";
    for seed in 0..200_u8 {
        let distrusts = |a: char, b: char| {
            tributary_secagg::hash("test", &[&[seed, a as u8, b as u8]]).0[0] < seed / 2
        };
        let is_group = |members: &[char]| {
            members.iter().all(|a| members.iter().all(|b| a == b || !distrusts(*a, *b)))
        };
        let subset = |bits: u32| -> Vec<char> {
            (0..).zip(names.chars()).filter(|(i, _)| (bits >> i) & 1 == 1).map(|(_, c)| c).collect()
        };
        let largest = (0..512).map(subset).filter(|s| is_group(s)).map(|s| s.len()).max();
        let omitted = left_out(&entries(names, distrusts));
        let is_kept = |name: &char| !omitted.iter().any(|line| line.starts_with(*name));
        let group: Vec<char> = names.chars().filter(is_kept).collect();
        assert!(is_group(&group) && Some(group.len()) == largest, "seed {seed}: {group:?}");
    }
}

#[test]
fn a_choice_names_only_agencies_that_have_the_dataset() {
    let entries = entries("abcd", |_, _| false);
    let omitted = |only: &str, without: &str| {
        let names = |text: &str| text.chars().map(String::from).collect();
        let choice =
            AgencyChoice { only: names(only), without: names(without), periods: Vec::new() };
        let omitted = choice.omissions(&entries.iter().collect::<Vec<_>>())?;
        Ok::<String, String>(omitted.into_iter().map(|one| one.agency).collect())
    };
    assert_eq!(omitted("", "").unwrap(), "");
    assert_eq!(omitted("abc", "b").unwrap(), "bd");
    assert!(omitted("", "z").unwrap_err().starts_with("no agency \"z\" offers the dataset visits"));
}

#[test]
fn a_shortage_names_only_the_agencies_that_cannot_take_part() {
    let available = |minimums: &[usize]| -> Vec<Available<'static>> {
        let one = |(agency, minimum): (&'static str, &usize)| Available {
            agency,
            min_agencies: *minimum,
        };
        ["a", "b", "c", "d", "e"].into_iter().zip(minimums).map(one).collect()
    };
    let doe = [OmittedAgency::new("doe", "its card has no column smoker")];
    let expected = "4 of the 5 required agencies are available for visits\n  doe: its card has no column smoker";
    for minimums in [[5, 5, 5, 5], [5, 5, 3, 3]] {
        assert_eq!(describe_shortage("visits", &available(&minimums), &doe), expected);
    }
    assert_eq!(
        describe_shortage("visits", &available(&[5, 5, 5, 5, 20]), &[]),
        "4 of the 5 required agencies are available for visits\n  e: its policy requires at least 20 agencies in a sum"
    );
    assert!(!has_shortage(&available(&[3, 3, 3, 20])) && !has_shortage(&available(&[5; 5])));
    assert!(has_shortage(&available(&[3, 3])) && has_shortage(&available(&[4, 4, 4, 20])));
}

#[test]
fn a_shortage_has_the_code_of_the_obstacle_that_decides() {
    use ErrorCode::{AwaitingApproval, BudgetExceeded, TooFewAgencies};
    let code = |codes: &[ErrorCode]| {
        let omitted = codes.iter().map(|code| OmittedAgency::new("b", "why").with_code(*code));
        shortage_error(
            "visits",
            &[Available { agency: "a", min_agencies: 3 }],
            &Vec::from_iter(omitted),
        )
        .code
    };
    assert_eq!(
        code(&[TooFewAgencies, AwaitingApproval, BudgetExceeded, BudgetExceeded]),
        BudgetExceeded
    );
    assert_eq!(
        code(&[AwaitingApproval, BudgetExceeded]),
        TooFewAgencies,
        "neither remedy is enough"
    );
}
