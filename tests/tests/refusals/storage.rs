//! Tests of unwritable or damaged node state: the node sends nothing that it cannot record, and leaves the files
//! unchanged.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use tributary_tests::table::table;
use tributary_tests::{Federation, Job, Node, SHORT_TIMEOUT, contents, eventually};

/// The hidden layers of a model whose states and sums are kept in the database, and of one for which they are kept in files.
pub(super) const SMALL_MODEL: &str = "[4]";
pub(super) const MODEL_IN_FILES: &str = "[140, 140]";

#[test]
fn a_damaged_state_database_is_refused_and_left_as_it_is() {
    let mut federation = Federation::start(&["north"]);
    let node = &mut federation.nodes[0];
    // After a clean shutdown, all state is in the database file.
    assert_eq!(node.terminate(), Some(0));
    let file = node.dir().join("node.db");
    let intact = fs::read(&file).unwrap();

    let mut overwritten = intact.clone();
    overwritten[..4096].fill(0x5a);
    fs::write(&file, &overwritten).unwrap();
    // The lock file and the daemon's status file are expected to change.
    let files = |node: &Node| {
        let mut found = contents(node.dir());
        found.remove(&node.dir().join("node.lock"));
        found.remove(&node.dir().join("daemon.json"));
        found
    };
    let before = files(node);
    node.try_serve().refused(&["state", "file is not a database", "backup"]);
    node.call(&["budget", "show"]).refused(&["file is not a database"]);
    assert!(files(node) == before, "the damaged files must stay unchanged");

    // An epsilon limit that is raised by editing the database file breaks the budget ledger's hash chain.
    let (from, to) = (b"\"epsilon\":4.0", b"\"epsilon\":9.0");
    let at = intact.windows(from.len()).position(|w| w == from).expect("the registered limit");
    let mut forged = intact.clone();
    forged[at..at + to.len()].copy_from_slice(to);
    fs::write(&file, &forged).unwrap();
    node.try_serve().refused(&["budget ledger is damaged at entry 0", "backup"]);
    node.call(&["check-config"]).refused(&["budget ledger is damaged"]);
    assert_eq!(fs::read(&file).unwrap(), forged);

    fs::write(&file, &intact).unwrap();
    node.call(&["budget", "verify"]).ok();
    node.serve();
    node.wait_for_session();
}

#[test]
fn node_sends_nothing_on_a_full_disk_and_resumes_automatically() {
    fill_the_disk_of_a_node(SMALL_MODEL);
}

#[test]
fn node_with_states_in_files_sends_nothing_on_a_full_disk_and_resumes_automatically() {
    fill_the_disk_of_a_node(MODEL_IN_FILES);
}

fn fill_the_disk_of_a_node(hidden: &str) {
    let mut federation = Federation::enrolled(&["north", "east", "south", "west"]);
    let Some(disk) = SmallDisk::mount(&federation.root().join("isle")) else {
        println!("skipped: mounting a small file system needs root");
        return;
    };
    let isle = Node::new("isle", federation.root());
    isle.enrol(&federation.aggregator);
    isle.write_policy(&["toy"], 3);
    isle.add_dataset("toy", &table(9, 300), &[]);
    federation.nodes.push(isle);
    federation.serve_nodes();
    let job = federation.aggregator.submit(&Job { hidden: hidden.into(), ..federation.job(300) });
    federation.aggregator.wait_for_round(&job, 2);

    disk.fill();
    let isle = federation.node("isle");
    isle.process().wait_for_log("resumes automatically as soon as it can write", SHORT_TIMEOUT);
    // The deletion of a superseded state may have freed a little space, so the message need not say that none is left.
    isle.call(&["health"]).refused(&["space", "isle", "resumes automatically"]);
    isle.call(&["status"]).refused(&["space", "isle: free some"]);
    isle.call(&["health", "--alive"]).ok();
    // The other agencies continue without this node.
    let round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
    federation.aggregator.wait_for_round(&job, round + 3);

    disk.free_space();
    let has_rejoined = |s: &serde_json::Value| {
        s["survivors_last"].as_array().unwrap().iter().any(|name| name == "isle")
    };
    federation.aggregator.wait_until(&job, "with isle again", SHORT_TIMEOUT, has_rejoined);
    federation.aggregator.call(&["job", "cancel", &job]).ok();
    federation.aggregator.wait_until_over(&job);
    let evidence = federation.evidence(&job);
    assert!(!evidence.rounds_without("isle").is_empty());
    // Every vector in a sum was durably charged before it was sent.
    let charges = federation.node("isle").charges();
    let hash = evidence.job.hash().to_string();
    let survived = evidence.rounds.iter().filter(|r| evidence.survived("isle", r));
    for round in survived {
        let attempt = (hash.clone(), u64::from(round.round), u64::from(round.attempt));
        assert!(
            charges.contains(&attempt),
            "{attempt:?} is in a sum but has no charge in the budget ledger"
        );
    }
}

/// A tmpfs mount of 96 MiB, a little more than the budget ledger's reserve, which is unmounted when dropped.
pub(super) struct SmallDisk(PathBuf);

impl SmallDisk {
    pub(super) fn mount(folder: &Path) -> Option<Self> {
        fs::create_dir_all(folder).unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=96m,mode=700", "tmpfs"]).arg(folder);
        let output = mount.output().ok()?;
        output.status.success().then(|| Self(folder.to_owned()))
    }

    /// Returns the mount point.
    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// Makes the file system read-only or writable.
    pub(super) fn set_read_only(&self, read_only: bool) {
        let mount_options = if read_only { "remount,ro" } else { "remount,rw" };
        // Remounting fails while a process is writing, so retry.
        eventually(mount_options, SHORT_TIMEOUT, || {
            let mut mount = Command::new("mount");
            let output = mount.args(["-o", mount_options]).arg(&self.0).output().unwrap();
            let problem = String::from_utf8_lossy(&output.stderr).into_owned();
            if output.status.success() { Ok(()) } else { Err(problem) }
        });
    }

    fn filler(&self) -> PathBuf {
        self.0.join("filler")
    }

    /// Fills all free space.
    pub(super) fn fill(&self) {
        let mut file = File::create(self.filler()).unwrap();
        for size in [1 << 16, 1 << 12, 1] {
            let block = vec![0; size];
            let error = std::iter::repeat_with(|| file.write_all(&block)).find_map(Result::err);
            assert_eq!(error.map(|e| e.kind()), Some(ErrorKind::StorageFull));
        }
    }

    pub(super) fn free_space(&self) {
        fs::remove_file(self.filler()).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily: the node is still running, and the folder must no longer be a mount point before the
        // federation is dropped.
        let _ = Command::new("umount").arg("-l").arg(&self.0).output();
    }
}
