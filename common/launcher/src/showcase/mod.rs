//! A small interactive demo federation: five agencies with dataset cards, an answered query, a model, and a study that
//! awaits one data steward's decision. The demos can start this federation as their last step, and the web pages are
//! tested against it.
//!
//! `agency.rs` defines the cards and policies, and `interactive.rs` the interactive session. The job and other input files
//! are in `simulations/scenarios/demo/portal`.

mod agency;
mod interactive;

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};

use crate::ports::free_address;
use crate::{Federation, Node, Person, Process, interrupt};

pub use interactive::visit;

/// The five airlines with the largest flight tables, by carrier code. Each acts as an agency, and the job file uses
/// these codes as the agencies' names.
pub const AGENCIES: [&str; 5] = ["ua", "b6", "ev", "dl", "aa"];

/// The agency at which the study awaits a decision, and whose desk (the data steward's web interface) is running.
pub const UNDECIDED_AGENCY: &str = "b6";

const JOB: &str = include_str!("../../../../simulations/scenarios/demo/portal/delays.toml");
const STUDY: &str = include_str!("../../../../simulations/scenarios/demo/portal/study.toml");

/// The query that is answered during setup.
const QUERY: &str = "SELECT origin, AVG(late), COUNT(*) FROM flights GROUP BY origin";

/// Time limit for dataset cards to reach the aggregator, and for approval requests to reach the nodes.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(120);

/// The federation. Dropping it kills every process and leaves the files.
#[derive(Debug)]
pub struct Showcase {
    /// The federation's processes.
    pub federation: Federation,
    /// The researcher `ada`, who submitted the query, the job and the study.
    pub ada: Person,
    /// The identifier of the training job, which may still be running.
    pub job: String,
    /// Hash of the study.
    pub study: String,
    /// The one-time sign-in link for the desk of [`UNDECIDED_AGENCY`].
    pub desk_link: String,
    _desk: Process,
    /// Keeps another demo from emptying the folder.
    _lock: File,
}

impl Showcase {
    /// Empties `root` and starts the federation in it. `programs` contains `aggregator` and `agency-node`, and `data`
    /// contains `AGENCY/train.csv` for each agency.
    ///
    /// # Errors
    /// If another demo is using `root`, or a process cannot be started. The error then includes the end of its log.
    pub fn launch(programs: &Path, data: &Path, root: &Path) -> Result<Self> {
        let (root, lock) = lock_empty_dir(root)?;
        // Insert a `[portal]` section before the `[capacity]` section of the aggregator's configuration.
        let portal_settings = format!("[portal]\nlisten = \"{}\"\n\n[capacity]", free_address()?);
        let (logs, changes) = (root.join("logs"), [("[capacity]", portal_settings.as_str())]);
        let mut federation = Federation::launch(programs, &root, &logs, "reference", &changes)?;
        federation.enrol_all(&AGENCIES, |node| agency::set_up(node, data))?;
        federation.serve_nodes()?;
        let ada = Person::join(&federation.aggregator, "researcher", "ada", &root)?;
        wait_for_cards(&mut federation)?;

        // Run the query before the job, so that it does not wait for training rounds.
        ada.call(&["query", QUERY])?;
        let job = ada.call_for_id(&["job", "submit", &write_file(&root, "job.toml", JOB)?])?;
        // The model's provenance will name the agencies, so the job needs each data steward's explicit approval.
        let hash = wait_for_hash(&federation, &job)?;
        for node in &federation.nodes {
            wait_for_request(node, &hash)?;
            node.approve(&hash)?;
        }
        let study = write_file(&root, "study.toml", &until_next_year(STUDY))?;
        let study = ada.call_for_id(&["access", "request", &study])?;
        for node in federation.nodes.iter().filter(|node| node.agency() != UNDECIDED_AGENCY) {
            wait_for_request(node, &study)?;
            node.approve(&study)?;
        }
        let undecided = federation.nodes.iter().find(|node| node.agency() == UNDECIDED_AGENCY);
        let undecided = undecided.context("the agency whose desk is open has not enrolled")?;
        wait_for_request(undecided, &study)?;
        let (process, desk) = undecided.open_desk()?;
        Ok(Self { federation, ada, job, study, desk_link: desk, _desk: process, _lock: lock })
    }

    /// Creates a one-time portal sign-in link that is valid for an hour. `member` is a role and a name, as in
    /// `auditor/eve`.
    ///
    /// # Errors
    /// If the aggregator's command fails.
    pub fn link(&self, member: &str) -> Result<String> {
        self.federation.aggregator.call_for_id(&["role", "link", member])
    }
}

/// Recreates `root` as an empty directory, unless it is locked. Returns its absolute path, and a lock on it.
fn lock_empty_dir(root: &Path) -> Result<(PathBuf, File)> {
    let error_context = || format!("cannot empty {}", root.display());
    if root.exists() {
        let _lock = lock_dir(root)?;
        fs::remove_dir_all(root).with_context(error_context)?;
    }
    fs::create_dir_all(root).with_context(error_context)?;
    Ok((root.canonicalize().with_context(error_context)?, lock_dir(root)?))
}

fn lock_dir(root: &Path) -> Result<File> {
    let dir = File::open(root).with_context(|| format!("cannot open {}", root.display()))?;
    // A file system without locks does not prevent the demo.
    if let Err(TryLockError::WouldBlock) = dir.try_lock() {
        bail!("another demo is running in {}: stop it, or name another --out", root.display());
    }
    Ok(dir)
}

fn write_file(root: &Path, name: &str, text: &str) -> Result<String> {
    let path = root.join(name);
    fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path.to_string_lossy().into_owned())
}

/// Moves the study's end date to next year, so that the study is valid whenever the demo runs.
fn until_next_year(study: &str) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // Divide by the average length of a year. An error of one day does not matter here.
    let year = 1970 + now.as_secs() / 31_556_952;
    study.replace("until = \"2027-", &format!("until = \"{}-", year + 1))
}

fn wait_for_cards(federation: &mut Federation) -> Result<()> {
    let start = Instant::now();
    loop {
        federation.expect_running()?;
        let catalogue = federation.aggregator.json(&["catalogue", "search"])?;
        let cards =
            catalogue.as_array().into_iter().flatten().filter(|entry| entry["card"].is_object());
        if cards.count() == AGENCIES.len() {
            return Ok(());
        }
        if start.elapsed() > PROPAGATION_TIMEOUT {
            return Err(federation.failure("has not received all dataset cards"));
        }
        interrupt::sleep(Duration::from_millis(100))?;
    }
}

/// Waits until a job is offered to the agencies, and returns its manifest hash.
fn wait_for_hash(federation: &Federation, job: &str) -> Result<String> {
    let start = Instant::now();
    loop {
        if let Some(hash) = federation.aggregator.status(job)?["hash"].as_str() {
            return Ok(hash.to_owned());
        }
        if start.elapsed() > PROPAGATION_TIMEOUT {
            return Err(federation.failure("does not offer the job"));
        }
        interrupt::sleep(Duration::from_millis(100))?;
    }
}

fn wait_for_request(node: &Node, hash: &str) -> Result<()> {
    let start = Instant::now();
    while !node.call(&["requests", "list", "--json"])?.contains(hash) {
        ensure!(
            start.elapsed() < PROPAGATION_TIMEOUT,
            "{} has not received the request {hash}",
            node.agency()
        );
        interrupt::sleep(Duration::from_millis(100))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn demo_study_ends_in_the_future() {
        let study = until_next_year(STUDY);
        let end_date = study.split_once("until = \"").unwrap().1;
        let year: u64 = end_date.split_once('-').unwrap().0.parse().unwrap();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
        // A leap year has 31,622,400 seconds, so the right side of the comparison is at most the current year.
        assert!(year > 1970 + now / 31_622_400, "{end_date}");
    }

    #[test]
    fn recreating_a_folder_keeps_the_files_of_its_parent() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("a/b");
        fs::create_dir_all(&root).unwrap();
        fs::write(root.join("old"), "").unwrap();
        fs::write(dir.path().join("a/kept"), "").unwrap();
        assert!(fs::read_dir(lock_empty_dir(&root).unwrap().0).unwrap().next().is_none());
        assert!(dir.path().join("a/kept").is_file());
    }

    #[test]
    fn folder_of_a_running_demo_is_not_emptied() {
        let dir = tempfile::tempdir().unwrap();
        let (root, _lock) = lock_empty_dir(&dir.path().join("portal")).unwrap();
        fs::write(root.join("state"), "").unwrap();
        assert!(lock_empty_dir(&root).unwrap_err().to_string().contains("another demo"));
        assert!(root.join("state").is_file());
    }
}
