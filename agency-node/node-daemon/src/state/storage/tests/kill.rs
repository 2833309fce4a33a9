//! Crash test that repeatedly kills a real process with SIGKILL. The process charges privacy budget for a round and
//! then prints the round's number, which simulates sending a contribution. After each kill, the budget ledger must
//! contain a charge for every printed round, and the stored model state must be whole and no older than that round's.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use tributary_job::Operation;
use tributary_ledger::Entry;
use tributary_secagg::Identity;

use super::state_files::{certified, state_files};
use crate::budget_ledger::{BudgetLedger, BudgetLimit, ChargeEntry};
use crate::engine::StateChange;
use crate::fixtures::{charge, cost, wire};
use crate::state::storage::{self, DurableStore, Storage};

/// Environment variable that passes the directory to the child process.
const DIR: &str = "TRIBUTARY_TEST_KILL_DIR";
/// The timestamp of all ledger entries.
const AT: &str = "2026-01-01T00:00:00Z";

fn identity() -> Identity {
    Identity::from_seed(&[7; 32]).unwrap()
}

async fn open_and_read_ledger(dir: &Path) -> (Storage, Vec<Entry>) {
    let storage = Storage::open(dir).await.unwrap();
    storage.check_ledger_head().await.unwrap();
    let entries = storage.ledger_entries().await.unwrap();
    (storage, entries)
}

/// Loops until the process is killed: charges an attempt, persists the charge, simulates sending, and marks the attempt
/// as sent.
async fn charge_until_killed(dir: &Path) {
    let (storage, entries) = open_and_read_ledger(dir).await;
    let (mut ledger, identity) = (BudgetLedger::replay(&entries).unwrap(), identity());
    let curve = tributary_dp::subsampled_gaussian(1.0, 1000.0).unwrap();
    let mut out = std::io::stdout();
    for round in wire::charges(&entries).len() as u32.. {
        let charge = ChargeEntry { payload: format!("{round:x}"), ..charge("j", round) };
        let entry = ledger.charge("d", charge, Some(&curve), AT, &identity).unwrap();
        let changes = [certified(round), StateChange::Ledger(entry)];
        storage.write(&changes.each_ref().map(storage::Write::Change)).await.unwrap();
        writeln!(out, "sent {round}").unwrap();
        out.flush().unwrap();
        let sent_entry = ledger.mark_sent("j", (round, 0), AT, &identity).unwrap().unwrap();
        storage.persist(&StateChange::Ledger(sent_entry)).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "the child process of the test below, which starts it"]
async fn child() {
    if let Some(dir) = std::env::var_os(DIR) {
        charge_until_killed(Path::new(&dir)).await;
    }
}

#[tokio::test]
async fn a_killed_process_has_charged_whatever_it_sent() {
    let dir = tempfile::tempdir().unwrap();
    {
        let (storage, _) = open_and_read_ledger(dir.path()).await;
        let mut ledger = BudgetLedger::replay(&[]).unwrap();
        let (limit, identity) = (BudgetLimit::new(8.0, 1e-6).unwrap(), identity());
        let registered = ledger.register("d", limit, AT, &identity).unwrap();
        storage.append_ledger_entry(&registered).await.unwrap();
        // Reserve 50,000 releases at the child's noise multiplier of 1000, far more than the child charges before it is
        // killed.
        let cost = cost(&[(Operation::Training, 1000.0, 50_000)]);
        let granted = ledger.reserve("d", "j", &cost, AT, &identity).unwrap().unwrap();
        storage.append_ledger_entry(&granted).await.unwrap();
        let (job, manifest) = ("j".to_owned(), "{}".to_owned());
        storage.persist(&StateChange::Accepted { entry: None, job, manifest }).await.unwrap();
        storage.close().await;
    }
    let mut sent_rounds = Vec::new();
    for kill_after_rounds in 1..=6 {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["state::storage::tests::kill::child", "--exact", "--ignored", "--nocapture"])
            .env(DIR, dir.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut count = 0;
        for line in lines.map_while(Result::ok) {
            // The test harness may print its own text at the start of the first line.
            let Some((_, round)) = line.split_once("sent ") else { continue };
            sent_rounds.push(round.trim().parse::<u32>().unwrap());
            count += 1;
            if count == kill_after_rounds {
                child.kill().unwrap();
            }
        }
        assert!(!child.wait().unwrap().success(), "the child should have been killed");
        assert!(count >= kill_after_rounds);
        let (storage, entries) = open_and_read_ledger(dir.path()).await;
        BudgetLedger::replay(&entries).unwrap();
        let charged: Vec<u32> = wire::charges(&entries).iter().map(|c| c.round).collect();
        assert!(
            sent_rounds.iter().all(|round| charged.contains(round)),
            "{sent_rounds:?} {charged:?}"
        );
        assert!(wire::sent_attempts(&entries).iter().all(|(round, _)| sent_rounds.contains(round)));
        let (state, _) = storage.model("j").await.unwrap().unwrap().state.unwrap();
        assert!(state.ends_with(&charged.last().unwrap().to_le_bytes()));
        storage.sweep_state_files().await;
        assert_eq!(state_files(dir.path()).len(), 1);
        storage.close().await;
    }
    let mut deduplicated = sent_rounds.clone();
    deduplicated.dedup();
    assert_eq!(deduplicated, sent_rounds, "a round was sent twice");
}
