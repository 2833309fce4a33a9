//! Runs the agency guide's commands for backups, lost state and moving to another machine. A backup is restored with an
//! outdated export of the privacy budget ledger, the node's newest database is then recovered, and no budget charge is
//! lost.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{Outcome, call};
use tributary_tests::{Federation, Node, SHORT_TIMEOUT, eventually};

const BACKUP_GUIDE: &str = "operations/back-up-node.md";

/// Shell functions that replace the guide's commands for the node's user account and file ownership.
const PRELUDE: &str = "set -eu\ntributary() { \"$TRIBUTARY\" \"$@\"; }\nchown() { :; }\n\
                       install() { mkdir -p \"${@: -1}\"; }\n";

/// Returns the `sh` code blocks of a section of a page below `docs`.
fn fences(page: &str, section: &str) -> Vec<String> {
    let page = tributary_tests::root().join("docs").join(page);
    let text = fs::read_to_string(page).unwrap();
    let (_, text) = text.split_once(&format!("\n## {section}\n")).unwrap();
    let text = text.split("\n## ").next().unwrap();
    let (mut all, mut in_fence) = (Vec::new(), false);
    for line in text.lines().map(str::trim_start) {
        match line {
            "```sh" => all.push(String::new()),
            "```" => {}
            _ if in_fence => *all.last_mut().unwrap() += &format!("{line}\n"),
            _ => {}
        }
        in_fence = line == "```sh" || (in_fence && line != "```");
    }
    assert!(!all.is_empty(), "{section}");
    all
}

/// A simulated agency machine, which maps the guide's folders to test folders.
struct Machine<'a> {
    node: &'a mut Node,
    backup: PathBuf,
}

impl Machine<'_> {
    /// Runs the commands of a code block, translating `systemctl` calls into starting or stopping the test's node.
    fn run_fence(&mut self, fence: &str) {
        let mut lines = String::new();
        for line in fence.lines() {
            match line.strip_prefix("systemctl ") {
                None => lines += &format!("{line}\n"),
                Some(command) => {
                    self.run(&std::mem::take(&mut lines)).ok();
                    if command.starts_with("stop") || command.starts_with("disable") {
                        self.node.terminate();
                    } else {
                        self.serve();
                    }
                }
            }
        }
        self.run(&lines).ok();
    }

    fn serve(&mut self) {
        self.node.serve();
        self.node.wait_for_session();
        eventually("the node is connected", SHORT_TIMEOUT, || {
            let health = self.node.call(&["health"]);
            if health.code == Some(0) { Ok(()) } else { Err(health.stderr) }
        });
    }

    fn run(&self, lines: &str) -> Outcome {
        let text = |path: &Path| path.to_str().unwrap().to_owned();
        let dir = text(self.node.dir());
        let lines = lines
            .replace("/var/lib/tributary-node", &dir)
            .replace("/var/lib", &text(self.node.dir().parent().unwrap()))
            .replace("move.tar tributary-node", &format!("move.tar {}", self.node.agency()))
            .replace("/srv/backup", &text(&self.backup))
            .replace("node-2026-11-26.tar", "node-$(date +%F).tar");
        let mut command = Command::new("bash");
        command.args(["-c", &format!("{PRELUDE}{lines}")]);
        command.env("TRIBUTARY_NODE_DIR", dir).env("TRIBUTARY", binaries::path(Program::Tributary));
        call(&mut command)
    }
}

#[test]
fn documented_recovery_procedures_preserve_all_budget_charges() {
    let mut federation = Federation::start(&["north", "east", "isle"]);
    let backup = federation.root().join("backup");
    let (dir, moved_dir) =
        (federation.node("isle").dir().to_owned(), federation.root().join("old"));
    let run_job_and_list_charges = |federation: &mut Federation| {
        let job = federation.aggregator.submit(&federation.job(1));
        federation.aggregator.wait_until_done(&job);
        federation.node("isle").settled_budget("toy");
        federation.node("isle").charges()
    };
    let charges_at_backup = run_job_and_list_charges(&mut federation);
    let [back_up, restore] =
        ["Back up", "Restore"].map(|section| fences(BACKUP_GUIDE, section).remove(0));
    // The section's first code block puts the newest database back, and its second recovers the missing entries from a
    // ledger export.
    let stale_ledger_fences =
        fences("reference/node/ledger.md", "The ledger is older than its head file");
    let isle = |federation: &mut Federation, action: &dyn Fn(&mut Machine<'_>)| {
        action(&mut Machine { node: federation.node("isle"), backup: backup.clone() });
    };
    isle(&mut federation, &|isle| isle.run_fence(&back_up));

    // The backup's ledger export predates this job, so the restore command fails, and the node's newest database has to
    // be put back.
    let later_charges = run_job_and_list_charges(&mut federation);
    assert!(later_charges.len() > charges_at_backup.len());
    isle(&mut federation, &|isle| {
        isle.node.terminate();
        let lines: Vec<&str> =
            restore.lines().filter(|line| !line.starts_with("systemctl")).collect();
        isle.run(&lines.join("\n")).refused(&["a newer export is needed"]);
        isle.node.try_serve().refused(&["Restore the newest node.db"]);
        isle.run_fence(&stale_ledger_fences[0]);
        isle.serve();
        assert_eq!(isle.node.charges(), later_charges);
        // With a current export of the ledger, the restore procedure succeeds directly.
        isle.run("tributary node budget export > /srv/backup/book.jsonl").ok();
        isle.run_fence(&restore);
        assert_eq!(isle.node.charges(), later_charges);
    });

    // The node's database is lost. The backup is restored first, and the current ledger export is supplied only
    // afterwards.
    let newest_charges = run_job_and_list_charges(&mut federation);
    isle(&mut federation, &|isle| {
        isle.node.terminate();
        isle.run(
            "tributary node budget export > /srv/backup/book.jsonl; rm /var/lib/tributary-node/node.db*",
        )
        .ok();
        let restored =
            isle.run("tributary node backup restore /srv/backup/node-2026-11-26.tar").ok();
        assert!(restored.contains("the node cannot start yet"), "{restored}");
        isle.run_fence(&stale_ledger_fences[1]);
        isle.serve();
        assert_eq!(isle.node.charges(), newest_charges);
        // Move the node to another machine.
        let [old_machine_commands, new_machine_commands] =
            &fences(BACKUP_GUIDE, "Move to another machine")[..]
        else {
            panic!()
        };
        isle.run_fence(old_machine_commands);
        fs::rename(&dir, &moved_dir).unwrap();
        isle.run_fence(new_machine_commands);
        assert_eq!(isle.node.charges(), newest_charges);
    });
    assert!(run_job_and_list_charges(&mut federation).len() > newest_charges.len());
}
