//! Dataset versions, which identify a file's contents so that approvals can be bound to them.
//!
//! One record changes such a version, so it stays at the agency: other parties get the version of the registration. The
//! contents are hashed with the node's salt, so that a reader of the audit log cannot test guesses about the records.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tributary_data::mapping::Mapping;

use crate::datasets::records::Kind;
use crate::datasets::{duplicates, location};
use crate::engine::SourceVersion;
use crate::state::storage::{DatasetRow, Source};

/// Length of a version in bytes, which is enough to rule out accidental and deliberate collisions.
const VERSION_BYTES: usize = 16;

/// The coarsest timestamp resolution of file systems. Two changes within it may have the same timestamp.
const TIMESTAMP_RESOLUTION: Duration = Duration::from_secs(2);

/// Computes the version of a file or folder, rereading only files whose metadata changed.
#[derive(Debug)]
pub struct VersionTracker {
    path: PathBuf,
    salt: Vec<u8>,
    /// Whether the file holds a database's settings, and so is a part of the registration.
    holds_settings: bool,
    cache: HashCache,
}

/// Cached hashes by path, for files that existed at the last check and had not just been written.
type HashCache = Arc<Mutex<BTreeMap<PathBuf, (FileStamp, String)>>>;

/// The metadata that changes when a file is written or replaced, or its modification time is set.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct FileStamp {
    length: u64,
    modified: Option<SystemTime>,
    /// Device, inode, and the ctime in seconds and nanoseconds. The file's owner cannot set the ctime back.
    inode_and_ctime: (u64, u64, i64, i64),
}

/// A digest of the names and metadata of a source's files. Unlike a version, it needs no sorting and no memory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct SourceStamp {
    pub(crate) files: usize,
    pub(crate) bytes: u64,
    digest: u64,
}

impl SourceStamp {
    /// Adds a file or folder, if it exists. It stops as soon as the stamp has more than `max_files`.
    pub(crate) fn add_tree(&mut self, path: &Path, max_files: usize) {
        // A link that is pointed elsewhere and back has changed too, because a reading in between saw the other table.
        for link in location::links(path) {
            if let Ok(meta) = link.symlink_metadata() {
                self.add(link, &meta, max_files);
            }
        }
        let target = location::resolve(path);
        if let Ok(meta) = target.metadata() {
            self.add(&target, &meta, max_files);
        }
    }

    fn add(&mut self, path: &Path, meta: &Metadata, max_files: usize) {
        let mut hasher = DefaultHasher::new();
        (path.as_os_str(), FileStamp::from_metadata(meta)).hash(&mut hasher);
        self.digest = self.digest.wrapping_add(hasher.finish());
        self.files += usize::from(meta.is_file());
        self.bytes = self.bytes.saturating_add(if meta.is_file() { meta.len() } else { 0 });
        if meta.is_dir() {
            for entry in path.read_dir().into_iter().flatten().flatten() {
                if self.files > max_files {
                    return;
                }
                if entry.file_name() == super::converted::CONVERSION_CACHE {
                    continue;
                }
                // This call follows no link.
                if let Ok(meta) = entry.metadata() {
                    self.add(&entry.path(), &meta, max_files);
                }
            }
        }
    }
}

impl VersionTracker {
    /// Creates the tracker of a registered dataset. A different mapping gives a different version, and so does a card
    /// that reads cells differently.
    pub fn for_dataset(row: &DatasetRow, salt: &[u8]) -> Self {
        let holds_settings = Kind::parse(&row.source.kind) == Ok(Kind::Postgres);
        Self {
            holds_settings,
            ..Self::shared(Path::new(&row.path), &source_salt(&row.source, salt))
        }
    }

    /// Creates a tracker that uses the process-wide hash cache, because the stewards' web interface requests the
    /// version for every page.
    fn shared(path: &Path, salt: &[u8]) -> Self {
        static ALL: Mutex<BTreeMap<PathBuf, HashCache>> = Mutex::new(BTreeMap::new());
        let mut caches = ALL.lock().unwrap_or_else(PoisonError::into_inner);
        Self { cache: caches.entry(path.to_owned()).or_default().clone(), ..Self::new(path, salt) }
    }

    /// Creates a tracker for a file or folder.
    pub fn new(path: &Path, salt: &[u8]) -> Self {
        Self {
            path: path.to_owned(),
            salt: salt.to_owned(),
            holds_settings: false,
            cache: HashCache::default(),
        }
    }

    /// Returns the version of the current contents.
    ///
    /// # Errors
    /// Fails if the file is unreadable. The message contains its path and must stay at the agency.
    pub fn current(&self) -> Result<String, String> {
        self.current_with_clock(SystemTime::now)
    }

    /// Returns the engine's version of a source that has just had this stamp. It fails as [`Self::current`] does.
    pub(super) fn source_version(&self, stamp: SourceStamp) -> Result<SourceVersion, String> {
        let content = self.current()?;
        // No hash of contents is empty.
        let registration =
            if self.holds_settings { content.clone() } else { from_content_hash("", &self.salt) };
        Ok(SourceVersion { content, registration, stamp: stamp.digest })
    }

    /// Inspects every file without opening it.
    pub(super) fn stamp(&self) -> SourceStamp {
        let mut stamp = SourceStamp::default();
        stamp.add_tree(&self.path, usize::MAX);
        stamp
    }

    /// Whether the last version holds for as long as the stamp does. It may not if a file was unreadable or had just been written.
    pub(super) fn covers(&self, stamp: SourceStamp) -> bool {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner).len() == stamp.files
    }

    /// Returns the current version, using the given clock.
    fn current_with_clock(&self, clock: impl Fn() -> SystemTime) -> Result<String, String> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let mut old_cache = std::mem::take(&mut *cache);
        // A folder's metadata does not reflect changes to its files, so check each file. Comparing a file's metadata
        // suffices, because only the operating system sets the ctime. A file that was just written could change again
        // with the same timestamp, so it is not cached. The folder is listed every time, which detects added, removed
        // and renamed files.
        let target = location::resolve(&self.path);
        let content = duplicates::content_hash_by(&target, &mut |file, meta| {
            // Any later write changes the stamp, so the next check rereads the file.
            let stamp = FileStamp::from_metadata(meta);
            let (path, hash) = match old_cache.remove_entry(file) {
                Some((path, (cached_stamp, hash))) if cached_stamp == stamp => (path, hash),
                _ => {
                    let is_settled = stamp.is_settled(clock());
                    let hash = duplicates::file_hash(file)?;
                    if !is_settled {
                        return Ok(hash);
                    }
                    (file.to_owned(), hash)
                }
            };
            cache.insert(path, (stamp, hash.clone()));
            Ok(hash)
        });
        let content = content.map_err(|error| {
            // Keep the other files' hashes when one file is unreadable.
            cache.append(&mut old_cache);
            format!("{}: {error}", self.path.display())
        })?;
        Ok(from_content_hash(&content, &self.salt))
    }
}

/// Derives a dataset's salt from the node's `salt` and the dataset's format, mapping and card rules, so that these affect
/// the dataset's version.
pub fn source_salt(source: &Source, salt: &[u8]) -> Vec<u8> {
    let mut salt = mapping_salt(source, salt);
    if let Some(values) = spared_values(source) {
        salt = tributary_secagg::hash(
            "tributary/dataset-spared-values/v1",
            &[&salt, values.as_bytes()],
        )
        .0
        .to_vec();
    }
    if let Some(units) = span_units_of_card(source) {
        salt =
            tributary_secagg::hash("tributary/dataset-span-units/v1", &[&salt, units.as_bytes()])
                .0
                .to_vec();
    }
    if source.card_rules.is_empty() {
        return salt;
    }
    let rules = source.card_rules.to_canonical();
    tributary_secagg::hash("tributary/dataset-card-rules/v1", &[&salt, rules.as_bytes()]).0.to_vec()
}

/// Whether two sources read every file alike, so that they give it the same version.
pub fn read_alike(a: &Source, b: &Source) -> bool {
    source_salt(a, &[]) == source_salt(b, &[])
}

/// Lists the values of the card that may keep a row from being skipped, if there are any.
fn spared_values(source: &Source) -> Option<String> {
    let mapping = parse_mapping_with(source, "skip_rows")?;
    let values = mapping.spared_values();
    (!values.is_empty()).then(|| serde_json::json!(values).to_string())
}

/// Lists the units in which the card has time spans read, if there are any.
fn span_units_of_card(source: &Source) -> Option<String> {
    let units = parse_mapping_with(source, "timedeltas")?.span_units().by_column;
    (!units.is_empty()).then(|| serde_json::json!(units).to_string())
}

/// Returns the mapping with the card's rules, unless it cannot have this `setting`.
fn parse_mapping_with(source: &Source, setting: &str) -> Option<Mapping> {
    let text = source.mapping.as_deref().filter(|text| text.contains(setting))?;
    Some(Mapping::parse(text).ok()?.with_card_rules(source.card_rules.clone()))
}

fn mapping_salt(source: &Source, salt: &[u8]) -> Vec<u8> {
    if source.kind.is_empty() && source.mapping.is_none() {
        return salt.to_owned();
    }
    let mapping = source.mapping.as_deref().unwrap_or_default();
    let parts = [salt, source.kind.as_bytes(), mapping.as_bytes()];
    tributary_secagg::hash("tributary/dataset-source/v1", &parts).0.to_vec()
}

/// Returns the version of a file or folder whose content hash is `content`.
pub fn from_content_hash(content: &str, salt: &[u8]) -> String {
    let digest =
        tributary_secagg::hash("tributary/dataset-version/v1", &[salt, content.as_bytes()]);
    hex::encode(digest.0.get(..VERSION_BYTES).unwrap_or(&digest.0))
}

impl FileStamp {
    fn from_metadata(meta: &Metadata) -> Self {
        let inode_and_ctime = (meta.dev(), meta.ino(), meta.ctime(), meta.ctime_nsec());
        Self { length: meta.len(), modified: meta.modified().ok(), inode_and_ctime }
    }

    /// Returns whether the last change is far enough from `now` that every further change gets a different timestamp.
    /// The absolute difference between `now` and the last change is used, because a wrong clock may have dated the last
    /// change in the future.
    fn is_settled(&self, now: SystemTime) -> bool {
        let (_, _, seconds, nanoseconds) = self.inode_and_ctime;
        let since_epoch = Duration::new(seconds.unsigned_abs(), nanoseconds.unsigned_abs() as u32);
        let changed = UNIX_EPOCH.checked_add(since_epoch);
        let distance =
            |changed| now.duration_since(changed).unwrap_or_else(|early| early.duration());
        changed.is_some_and(|changed| distance(changed) >= TIMESTAMP_RESOLUTION)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_depends_on_content_and_salt() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.csv");
        std::fs::write(&path, "x\n1\n").unwrap();
        let tracker = VersionTracker::new(&path, b"salt");
        let first = tracker.current().unwrap();
        assert_eq!(tracker.current().unwrap(), first);
        std::fs::write(&path, "x\n2\n").unwrap();
        let second = tracker.current().unwrap();
        assert_ne!(second, first);
        // Restore the first content by renaming a file of the same length over this one.
        let other = dir.path().join("other.csv");
        std::fs::write(&other, "x\n1\n").unwrap();
        std::fs::rename(&other, &path).unwrap();
        assert_eq!(tracker.current().unwrap(), first);
        assert_ne!(VersionTracker::new(&path, b"pepper").current().unwrap(), first);
        let content = duplicates::content_hash(&path).unwrap();
        assert!(!content.contains(&first) && !first.contains(&content[..8]));
        std::fs::remove_file(&path).unwrap();
        assert!(tracker.current().unwrap_err().contains("t.csv"));
    }

    #[test]
    fn stated_version_follows_the_registration_and_no_record() {
        let dir = tempfile::tempdir().unwrap();
        let (path, next) = (dir.path().join("t"), dir.path().join("next"));
        let export = |text: &str, kind: &str, mapping: Option<&str>| {
            std::fs::write(&next, text).unwrap();
            std::fs::rename(&next, &path).unwrap();
            let mapping = mapping.map(str::to_owned);
            let row = DatasetRow {
                name: "d".into(),
                path: path.to_str().unwrap().into(),
                declared_records: 10,
                content: Some(duplicates::content_hash(&path).unwrap()),
                source: Source { kind: kind.into(), mapping, ..Source::default() },
            };
            let tracker = VersionTracker::for_dataset(&row, b"salt");
            tracker.source_version(tracker.stamp()).unwrap()
        };
        let [first, same, larger] = ["x\n1\n", "x\n1\n", "x\n1\n2\n"].map(|t| export(t, "", None));
        assert!(same.content == first.content && larger.content != first.content);
        assert_ne!(same.stamp, first.stamp);
        assert_eq!([&same.registration, &larger.registration], [&first.registration; 2]);
        let mapped = export("x\n1\n", "", Some("[columns.y]\nfrom = 'x'"));
        assert_ne!(mapped.registration, first.registration);
        let [before, after] = ["query = 'a'", "query = 'b'"].map(|t| export(t, "postgres", None));
        assert_ne!(before.registration, after.registration);
    }

    #[test]
    fn only_modified_files_of_a_folder_are_rehashed() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str| dir.path().join("x").join(name);
        std::fs::create_dir(dir.path().join("x")).unwrap();
        std::fs::write(file("1.txt"), "one").unwrap();
        std::fs::write(file("2.txt"), "two").unwrap();
        let tracker = VersionTracker::new(dir.path(), b"salt");
        let cached_version =
            || tracker.current_with_clock(|| SystemTime::now() + TIMESTAMP_RESOLUTION * 2).unwrap();
        let fresh_version = || VersionTracker::new(dir.path(), b"salt").current().unwrap();
        let first = cached_version();
        assert_eq!((&cached_version(), &fresh_version()), (&first, &first));
        // The cached hash of an unmodified file is used.
        let set_cached_hash = |name: &str, hash: &str| {
            tracker.cache.lock().unwrap().get_mut(&file(name)).unwrap().1 = hash.to_owned();
        };
        set_cached_hash("1.txt", "another");
        assert_ne!(cached_version(), first);
        std::fs::write(file("1.txt"), "a longer one").unwrap();
        let second = cached_version();
        assert!(second != first && second == fresh_version());
        std::fs::rename(file("2.txt"), file("3.txt")).unwrap();
        let third = cached_version();
        assert!(third != second && third == fresh_version());
        assert_eq!(
            tracker.cache.lock().unwrap().len(),
            2,
            "the cache must drop files that no longer exist"
        );
    }

    #[test]
    fn an_unreadable_entry_changes_the_version_of_a_folder_without_an_error() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("1.txt"), "one").unwrap();
        let tracker = VersionTracker::new(dir.path(), b"salt");
        let before = tracker.current().unwrap();
        // Not even root can open a socket as a file.
        std::os::unix::net::UnixListener::bind(dir.path().join("2.txt")).unwrap();
        assert_ne!(tracker.current().unwrap(), before);
        let denied = &mut |_: &Path, _: &Metadata| Err(std::io::ErrorKind::PermissionDenied.into());
        assert!(duplicates::content_hash_by(dir.path(), denied).is_ok());
    }

    #[test]
    fn the_cache_of_a_conversion_changes_neither_version_nor_stamp() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("1.txt"), "one").unwrap();
        let tracker = VersionTracker::new(dir.path(), b"salt");
        let version = tracker.current().unwrap();
        let cache = dir.path().join(crate::datasets::converted::CONVERSION_CACHE);
        std::fs::create_dir(&cache).unwrap();
        let stamp = tracker.stamp();
        std::fs::write(cache.join("hashes.json"), "{}").unwrap();
        assert_eq!((tracker.current().unwrap(), tracker.stamp()), (version, stamp));
    }

    /// If the hash of a recently written file were cached, a file that is replaced within one clock tick by another of
    /// the same length would keep its version.
    #[test]
    fn recently_written_file_is_not_cached() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("1.txt");
        std::fs::write(&file, "one").unwrap();
        let written = std::fs::metadata(&file).unwrap().modified().unwrap();
        let tracker = VersionTracker::new(dir.path(), b"salt");
        for (file_age, cached_files) in
            [(Duration::ZERO, 0), (TIMESTAMP_RESOLUTION / 2, 0), (TIMESTAMP_RESOLUTION * 2, 1)]
        {
            tracker.current_with_clock(|| written + file_age).unwrap();
            assert_eq!(tracker.cache.lock().unwrap().len(), cached_files, "{file_age:?}");
        }
    }

    #[test]
    fn hash_cache_is_shared_within_the_process() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.csv");
        std::fs::write(&path, "x\n1\n").unwrap();
        let cached_version = |salt: &[u8]| {
            VersionTracker::shared(&path, salt)
                .current_with_clock(|| SystemTime::now() + TIMESTAMP_RESOLUTION * 2)
        };
        cached_version(b"salt").unwrap();
        VersionTracker::shared(&path, b"").cache.lock().unwrap().get_mut(&path).unwrap().1 =
            "remembered".into();
        assert_eq!(cached_version(b"pepper").unwrap(), from_content_hash("remembered", b"pepper"));
        std::fs::write(&path, "x\n12\n").unwrap();
        assert_eq!(cached_version(b"salt"), VersionTracker::new(&path, b"salt").current());
    }
}
