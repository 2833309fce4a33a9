//! The aggregator's whole list of releases, with the rules for versions and states. It reads no job.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tributary_model_files::provenance::sha256;
use tributary_model_files::release_list::{
    Outputs, Promotion, Release, ReleaseList, find_current, is_first_version, mark_superseded,
};
use tributary_store::{Store, StoreError};

const CORRUPT: StoreError = StoreError::Corrupt("release_list.text");

/// All releases, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Registry {
    pub entries: Vec<Entry>,
    /// The stored revision from which the entries were read.
    #[serde(skip)]
    pub revision: String,
}

/// A release with what only the aggregator knows of it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub release: Release,
    /// The job's agencies, those that it left out, and those that have returned the release in a signed list, each with
    /// whether it is entitled.
    pub agencies: BTreeMap<String, bool>,
    /// Present if the terms admit other members: they are entitled if they enrolled after this Unix time, which is the
    /// earliest one if the job [delivers by its terms](tributary_job::Version::delivers_by_terms).
    pub open_after: Option<i64>,
    /// The manifest version that a node must support to have the release in its list, unless its agency is in `agencies`.
    #[serde(default)]
    pub needs_version: u32,
    /// The number of the federation's withdrawals with which the lineage was last compared.
    pub withdrawals_seen: usize,
    /// The recall and withdrawals of which users have been notified, as counted by [`Self::count_warnings`].
    pub warnings_notified: usize,
}

impl Entry {
    /// Whether the release is in the list of an agency that enrolled at this Unix time.
    pub fn is_for(&self, agency: &str, enrolled_at: i64) -> bool {
        let is_later_member = self.open_after.is_some_and(|time| enrolled_at > time);
        self.agencies.get(agency).copied().unwrap_or(is_later_member)
    }

    /// Counts the release's recall and withdrawals. The number never falls.
    pub fn count_warnings(&self) -> usize {
        self.release.withdrawn.len() + usize::from(self.release.recall.is_some())
    }

    /// Returns the project of the release's job.
    pub fn project(&self) -> Option<&str> {
        self.release.name.split_once('/').map(|(project, _)| project)
    }
}

impl Registry {
    pub async fn load(store: &Store) -> Result<Self, StoreError> {
        let Some((revision, text)) = store.release_list().await? else {
            return Ok(Self::default());
        };
        let mut registry = Self { revision, ..serde_json::from_str(&text).map_err(|_| CORRUPT)? };
        registry.resolve_ambiguous_names();
        Ok(registry)
    }

    /// Applies a change to the stored list. The change is repeated if another task or process was faster.
    pub async fn update(
        store: &Store,
        change: &(dyn Fn(&mut Self) + Sync),
    ) -> Result<(), StoreError> {
        loop {
            let mut registry = Self::load(store).await?;
            change(&mut registry);
            registry.settle();
            let text = serde_json::to_string(&registry).map_err(|_| CORRUPT)?;
            let (previous, revision) = (registry.revision, sha256(text.as_bytes()));
            if previous == revision
                || store.replace_release_list(&previous, &revision, &text).await?
            {
                return Ok(());
            }
        }
    }

    /// Like [`Self::update`], for the entry of the job with this hash.
    pub async fn update_entry(
        store: &Store,
        hash: &str,
        change: &(dyn Fn(&mut Entry) + Sync),
    ) -> Result<(), StoreError> {
        Self::update(store, &|registry| registry.entry_mut(hash).into_iter().for_each(change)).await
    }

    pub fn releases(&self) -> impl Iterator<Item = &Release> {
        self.entries.iter().map(|entry| &entry.release)
    }

    /// Returns a recalled release among the jobs with these hashes.
    pub fn find_recalled(&self, hashes: &BTreeSet<String>) -> Option<&Release> {
        self.releases().find(|release| release.recall.is_some() && hashes.contains(&release.hash))
    }

    /// Returns the agencies that the releases with these hashes have left out. A later stage does not admit them by its terms,
    /// because the stewards of the earlier ones have not agreed to that.
    pub fn find_left_out(&self, hashes: &BTreeSet<String>) -> BTreeMap<String, bool> {
        let earlier = self.entries.iter().filter(|entry| hashes.contains(&entry.release.hash));
        earlier
            .flat_map(|entry| entry.agencies.clone())
            .filter(|(_, is_entitled)| !is_entitled)
            .collect()
    }

    /// Adds a release as the next version of its name, and decides whether it is a candidate. One that a node has returned
    /// keeps its version and state.
    pub fn add(&mut self, mut entry: Entry) {
        if let Some(known) = self.entry_mut(&entry.release.hash) {
            (known.open_after, known.needs_version) = (entry.open_after, entry.needs_version);
            known.release.outputs = entry.release.outputs;
            entry.agencies.append(&mut known.agencies);
            known.agencies = entry.agencies;
            return;
        }
        let release = &mut entry.release;
        let latest = self.releases().filter(|other| other.name == release.name).last();
        release.version = latest.map_or(1, |latest| latest.version + 1);
        // A clock that was set back must not reorder the versions.
        release.listed_at = release.listed_at.max(latest.map_or(0, |latest| latest.listed_at));
        release.candidate = release.finished && !is_first_version(self.releases(), &release.name);
        self.entries.push(entry);
    }

    /// Gives a release that earlier software has listed its target, without changing the current version.
    pub fn add_target(&mut self, hash: &str, target: &str) {
        let Some(Entry { release, .. }) = self.entry_mut(hash) else { return };
        let name = release.name.clone();
        let current = find_current(self.releases(), &name).map(|current| current.hash.clone());
        if let Some(entry) = self.entry_mut(hash) {
            entry.release.target = Some(target.to_owned());
        }
        let current = self.releases().find(|release| Some(&release.hash) == current.as_ref());
        let Some(current) = current.filter(|current| current.promotion.is_none()).cloned() else {
            return;
        };
        // A later, recalled version with another target would otherwise leave the name without a current one.
        for release in self.finished_mut(&name).filter(|release| release.promotion.is_none()) {
            if release.version > current.version && release.has_other_target(&current) {
                release.candidate = true;
            }
        }
    }

    /// Gives a release that earlier software has listed its output columns, unless that would change the version to which a
    /// past recall has returned. Call it for the oldest release first.
    pub fn add_outputs(&mut self, hash: &str, outputs: &Outputs) {
        let mut changed = self.clone();
        let Some(Entry { release, .. }) = changed.entry_mut(hash) else { return };
        release.outputs = Some(outputs.clone());
        let name = release.name.clone();
        let current = |all: &Self| find_current(all.releases(), &name).map(|one| one.version);
        if current(&changed) == current(self) {
            *self = changed;
        }
    }

    /// Makes a release current, unless it is recalled or unfinished. `now` is the clock's order of promotions.
    pub fn promote(&mut self, hash: &str, now: u64, date: &str) {
        let latest = self.releases().filter_map(Release::promotion_order).max();
        let order = now.max(latest.map_or(0, |latest| latest.saturating_add(1)));
        if let Some(entry) = self.entry_mut(hash).filter(|entry| entry.release.can_be_current()) {
            entry.release.promote(Promotion { order, date: date.to_owned() });
        }
    }

    /// Takes back what a restore has lost, from a list that this aggregator has signed.
    pub fn merge(&mut self, list: &ReleaseList) {
        for held in &list.releases {
            if self.entry_mut(&held.hash).is_none() {
                let release = Release { withheld: None, ..held.clone() };
                self.entries.push(Entry { release, ..Entry::default() });
            }
            if let Some(Entry { release, agencies, .. }) = self.entry_mut(&held.hash) {
                agencies.insert(list.agency.clone(), true);
                release.version = release.version.max(held.version);
                release.listed_at = release.listed_at.min(held.listed_at);
                release.withdrawn.extend(held.withdrawn.iter().cloned());
                release.recall = release.recall.take().or_else(|| held.recall.clone());
                release.target = release.target.take().or_else(|| held.target.clone());
                release.outputs = release.outputs.take().or_else(|| held.outputs.clone());
                release.candidate |= held.candidate && release.promotion.is_none();
                if let Some(promotion) = &held.promotion {
                    release.promote(promotion.clone());
                }
            }
        }
    }

    /// Makes versions distinct, passes recalls on to the models that build on them, and marks superseded versions.
    fn settle(&mut self) {
        self.entries.sort_by_key(|entry| (entry.release.listed_at, entry.release.version));
        let before = self.clone();
        let mut latest = BTreeMap::new();
        for Entry { release, .. } in &mut self.entries {
            // If a restored aggregator assigned a version that only absent nodes knew, its first holder keeps it.
            let previous: &mut u32 = latest.entry(release.name.clone()).or_default();
            release.version = release.version.max(*previous + 1);
            *previous = release.version;
            if release.recall.is_none() {
                release.recall =
                    before.find_recalled(&release.builds_on).and_then(|base| base.recall.clone());
            }
        }
        mark_superseded(self.entries.iter_mut().map(|entry| &mut entry.release));
    }

    /// Earlier software has stored a current version for each target column of a name. That of the oldest target stays
    /// current, and the versions of the others become candidates.
    fn resolve_ambiguous_names(&mut self) {
        let mut current: BTreeMap<String, Vec<u32>> = BTreeMap::new();
        for release in self.releases().filter(|release| release.is_current()) {
            current.entry(release.name.clone()).or_default().push(release.version);
        }
        current.retain(|_, versions| versions.len() > 1);
        if current.is_empty() {
            return;
        }
        let latest_of_target = |release: &Release| release.superseded_by.unwrap_or(release.version);
        for (name, versions) in current {
            let oldest = self.releases().find(|one| one.name == name && one.can_be_current());
            let earliest = oldest.map_or(0, latest_of_target);
            let kept = versions.into_iter().find(|version| *version >= earliest);
            for release in self.finished_mut(&name) {
                let has_other_target = Some(latest_of_target(release)) != kept;
                release.candidate |= has_other_target;
            }
        }
        mark_superseded(self.entries.iter_mut().map(|entry| &mut entry.release));
    }

    fn finished_mut<'a>(&'a mut self, name: &'a str) -> impl Iterator<Item = &'a mut Release> {
        let releases = self.entries.iter_mut().map(|entry| &mut entry.release);
        releases.filter(move |release| release.name == name && release.finished)
    }

    fn entry_mut(&mut self, hash: &str) -> Option<&mut Entry> {
        self.entries.iter_mut().find(|entry| entry.release.hash == hash)
    }
}
