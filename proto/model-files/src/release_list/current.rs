//! The rules that make one version of a name `NAME@current`.
//!
//! They read only the releases that they are given, so the aggregator applies them to its whole list and again to each
//! agency's part. An agency's current version therefore depends only on what its own signed list can prove after a restore.

use super::Release;

/// Whether a model that finishes now becomes the current version of `name` by itself. Only the first one does, because
/// programs may already rely on any earlier one.
pub fn is_first_version<'a>(earlier: impl IntoIterator<Item = &'a Release>, name: &str) -> bool {
    !earlier.into_iter().any(|release| release.name == name && release.finished)
}

/// Returns the current version of `name`: the one that became current last.
///
/// If that is recalled, the one before it takes its place, unless it was rolled back or its output columns differ by more than
/// added ones. A candidate never does, so a name may have no current version.
pub fn find_current<'a>(
    releases: impl IntoIterator<Item = &'a Release>,
    name: &str,
) -> Option<&'a Release> {
    let decided = rank(releases, name);
    let latest = *decided.last()?;
    let mut lowest_later_version = u32::MAX;
    decided.into_iter().rev().find(|release| {
        let was_rolled_back = release.version > lowest_later_version;
        lowest_later_version = lowest_later_version.min(release.version);
        // A reader of a column that only `latest` has then fails, as it would without a current version.
        let is_compatible =
            || latest.find_changes(release).is_empty() || release.find_changes(latest).is_empty();
        release.recall.is_none() && !was_rolled_back && is_compatible()
    })
}

/// Sets `superseded_by` so that at most one version of each name [is current](Release::is_current).
///
/// Released software knows only that field, so candidates and versions that were rolled back get it too.
pub fn mark_superseded<'a>(releases: impl IntoIterator<Item = &'a mut Release>) {
    let mut releases: Vec<&mut Release> = releases.into_iter().collect();
    let all = || releases.iter().map(|release| &**release);
    let find_successor = |release: &Release| {
        let current = find_current(all(), &release.name).map(|current| current.version);
        if !release.can_be_current() {
            return current.filter(|current| *current > release.version);
        }
        let latest = || rank(all(), &release.name).last().map(|latest| latest.version);
        // An agency may be entitled to nothing but a candidate. No version has the number 0.
        let successor = current.or_else(latest).or(release.superseded_by).unwrap_or(0);
        (current != Some(release.version)).then_some(successor)
    };
    let successors: Vec<Option<u32>> = all().map(find_successor).collect();
    for (release, successor) in releases.iter_mut().zip(successors) {
        release.superseded_by = successor;
    }
}

/// Returns the versions of `name` that have been current, in the order in which they last became so. The promoted ones
/// come last. Stored lists may have several before them, which have become current by themselves.
fn rank<'a>(releases: impl IntoIterator<Item = &'a Release>, name: &str) -> Vec<&'a Release> {
    let is_decided =
        |release: &&Release| release.name == name && release.finished && !release.candidate;
    let mut decided: Vec<&Release> = releases.into_iter().filter(is_decided).collect();
    decided.sort_by_key(|release| (release.promotion_order(), release.version));
    decided
}

#[cfg(test)]
mod tests {
    use super::super::outputs::tests::outputs;
    use super::super::{Promotion, Recall};
    use super::*;

    /// Plays a history: letters list a version with those columns, `u` an unfinished one, `+N` promotes and `-N` recalls.
    fn play(history: &str) -> Vec<Release> {
        let mut releases: Vec<Release> = Vec::new();
        for (order, step) in (1..).zip(history.split(' ')) {
            let (action, number) = step.split_at(1);
            let index = number.parse::<usize>().map_or(0, |version| version - 1);
            let text = String::new;
            match action {
                "+" => releases[index].promote(Promotion { order, date: text() }),
                "-" => {
                    releases[index].recall =
                        Some(Recall { job: text(), date: text(), reason: text() })
                }
                _ => {
                    let mut next = Release {
                        name: "toy".into(),
                        version: releases.len() as u32 + 1,
                        finished: step != "u",
                        outputs: Some(outputs(step)),
                        ..Release::default()
                    };
                    next.candidate = next.finished && !is_first_version(&releases, "toy");
                    releases.push(next);
                }
            }
            mark_superseded(&mut releases);
        }
        releases
    }

    /// Returns the versions that released software resolves `toy@current` to.
    fn current_for_old_readers(releases: &[Release]) -> Vec<u32> {
        let is_current =
            |one: &&Release| one.finished && one.recall.is_none() && one.superseded_by.is_none();
        releases.iter().filter(is_current).map(|one| one.version).collect()
    }

    #[test]
    fn every_reader_finds_the_version_that_was_decided_on() {
        for (history, current) in [
            ("a a u", Some(1)),
            ("u b a", Some(2)),
            ("a a +2", Some(2)),
            ("a a +2 -2", Some(1)),
            ("a +1 a a", Some(1)),
            ("a b +2 b", Some(2)),
            ("a +1 a +2 +1 +2", Some(2)),
            // A recall promotes no candidate, and undoes neither a rollback nor a change of the target.
            ("a a -1", None),
            ("a -1 a", None),
            ("a +1 a a +2 -2", Some(1)),
            ("a a +2 +1 -1", None),
            ("a +1 a +2 +1 a +3 -3", Some(1)),
            ("a +1 a +2 +1 a +3 -1 -3", None),
            ("a b +2 -2", None),
            ("a b +2 -2 +1", Some(1)),
            // Only columns that are added at the end leave the others in place.
            ("ab abc +2 -2", Some(1)),
            ("ab a +2 -2", Some(1)),
            ("ab ba +2 -2", None),
            ("ab ac +2 -2", None),
        ] {
            let releases = play(history);
            assert_eq!(find_current(&releases, "toy").map(|one| one.version), current, "{history}");
            assert_eq!(current_for_old_readers(&releases), Vec::from_iter(current), "{history}");
        }
    }

    #[test]
    fn an_agency_without_the_current_version_keeps_its_last_one_and_never_a_candidate() {
        for (history, entitled, current) in [
            ("a a +2 a +3", &[1, 2][..], Some(2)),
            ("a +1 a a +3", &[1, 2], Some(1)),
            ("a +1 a +2 +1", &[2], Some(2)),
            ("a +1 a", &[2], None),
        ] {
            let mut releases = play(history);
            releases.retain(|one| entitled.contains(&one.version));
            mark_superseded(&mut releases);
            assert_eq!(current_for_old_readers(&releases), Vec::from_iter(current), "{history}");
        }
    }
}
