//! The `tributary node job checkpoints` command, which lists the aggregator's signed checkpoints or checks a job log
//! against them. A checkpoint is a signature on the log's length and last hash.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use tributary_job::JobHash;
use tributary_ledger::verify_lines;
use tributary_secagg::VerifyingKey;

use crate::commands::support::io::{print_json, read_text};
use crate::data_dir::DataDir;
use crate::engine::StoredCheckpoint;

/// The kind of the job log entry that stands for rounds which a restore has lost.
const RECOVERY: &str = "recovery";

/// Lists the stored checkpoints, or checks the job log in the directory `evidence` against them.
pub(crate) async fn checkpoints(dir: &DataDir, evidence: Option<&Path>) -> anyhow::Result<()> {
    let storage = dir.storage_unchecked().await?;
    if let Some(folder) = evidence {
        let manifest = read_text(&folder.join("manifest.json"))?;
        let job = JobHash::from_canonical(manifest.trim_end().as_bytes()).to_string();
        let key = VerifyingKey::from_hex(&dir.config()?.aggregator_key)?;
        let stored = storage.checkpoints(&job).await?;
        let (entries, lost) = check_job_log(&folder.join("rounds.jsonl"), &key, &job, &stored)?;
        println!(
            "the job log of {entries} entries is signed by the aggregator's pinned key and matches all {} checkpoints \
             kept here",
            stored.len() - lost
        );
        if lost > 0 {
            println!(
                "{lost} further checkpoints are of entries that, as the log states, a restore of the aggregator has lost"
            );
        }
        return Ok(());
    }
    let jobs = storage.checkpointed_jobs().await?;
    if jobs.is_empty() {
        println!("no checkpoints are stored yet: one arrives with every certified round");
    }
    for job in jobs {
        println!("job {job}");
        for stored in storage.checkpoints(&job).await? {
            println!("  {:>6} entries, head {}", stored.length, hex::encode(stored.head));
            if let Some(conflict) = &stored.conflict {
                println!("         CONTRADICTS an earlier checkpoint: {conflict}");
            }
        }
    }
    Ok(())
}

/// Prints the stored checkpoints of all jobs as JSON.
pub(super) async fn print_as_json(dir: &DataDir) -> anyhow::Result<()> {
    let storage = dir.storage_unchecked().await?;
    let mut objects = Vec::new();
    for job in storage.checkpointed_jobs().await? {
        for StoredCheckpoint { length, head, conflict, .. } in storage.checkpoints(&job).await? {
            objects.push(serde_json::json!({"job": job, "entries": length, "head": hex::encode(head), "conflict": conflict}));
        }
    }
    print_json(&objects)
}

/// Checks a job log against the stored checkpoints, given in the order of their arrival. Returns its number of entries
/// and the number of checkpoints that a restore has lost. Such a checkpoint reaches past a recovery entry that no
/// earlier checkpoint confirms.
fn check_job_log(
    job_log: &Path,
    key: &VerifyingKey,
    job: &str,
    stored: &[StoredCheckpoint],
) -> anyhow::Result<(u64, usize)> {
    ensure!(
        !stored.is_empty(),
        "no checkpoint of job {job} was kept here: this node was not in that job, or saw no certified round"
    );
    let file = File::open(job_log).with_context(|| format!("reading {}", job_log.display()))?;
    let (mut hashes, mut recoveries) = (Vec::new(), Vec::new());
    verify_lines(BufReader::new(file), &key.0, |entry| {
        hashes.push(entry.hash.clone());
        if entry.kind == RECOVERY {
            recoveries.push(entry.sequence);
        }
    })
    .with_context(|| format!("{}", job_log.display()))?;
    let (mut confirmed, mut lost) = (0, 0);
    for stored in stored {
        let at = usize::try_from(stored.length).ok().and_then(|length| length.checked_sub(1));
        let found = at.and_then(|at| hashes.get(at));
        let signed_head = hex::encode(stored.head);
        match found {
            Some(hash) if *hash == signed_head => confirmed = stored.length.max(confirmed),
            _ if recoveries
                .iter()
                .any(|sequence| (confirmed..stored.length).contains(sequence)) =>
            {
                lost += 1
            }
            Some(hash) => bail!(
                "the job log was rewritten: the aggregator signed the hash of entry {} as {signed_head}, but in {} it is \
                 {hash}. Keep the checkpoint and the log as proof",
                stored.length - 1,
                job_log.display()
            ),
            None => bail!(
                "the job log was truncated: the aggregator signed {} entries ending in {signed_head}, but {} has {}. \
                 Ask the central team for the whole job log; if it cannot supply that, keep the checkpoint and this \
                 log as proof",
                stored.length,
                job_log.display(),
                hashes.len()
            ),
        }
    }
    Ok((hashes.len() as u64, lost))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_ledger::{Chain, Entry};
    use tributary_secagg::Identity;

    /// Writes a signed log of `rounds` entries. Each contains `word`, so that another word gives other hashes.
    fn write_job_log(dir: &Path, identity: &Identity, rounds: u32, word: &str) -> Vec<Entry> {
        let mut chain = Chain::new();
        let body = |i| serde_json::json!({ "round": i, "word": word });
        let entries: Vec<Entry> = (0..rounds)
            .map(|i| chain.append("t", "round", body(i), |b| identity.sign(b)).unwrap())
            .collect();
        let lines: Vec<_> = entries.iter().map(|e| e.to_line().unwrap()).collect();
        std::fs::write(dir.join("rounds.jsonl"), lines.join("\n") + "\n").unwrap();
        entries
    }

    #[test]
    fn recovery_excuses_only_the_checkpoints_that_were_signed_before_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("rounds.jsonl");
        let identity = Identity::from_seed(&[9; 32]).unwrap();
        let mut chain = Chain::new();
        let entries = ["round", "round", RECOVERY, "round", "round"].map(|kind| {
            chain.append("t", kind, serde_json::json!({}), |b| identity.sign(b)).unwrap()
        });
        let lines = entries.each_ref().map(|entry| entry.to_line().unwrap() + "\n");
        let head =
            |length: usize| hex::decode(&entries[length - 1].hash).unwrap().try_into().unwrap();
        let stored =
            [(2, head(2)), (4, [1; 32]), (4, head(4)), (5, head(5))].map(|(length, head)| {
                StoredCheckpoint { length, head, signature: [0; 64], conflict: None }
            });
        let check = || check_job_log(&path, &identity.verifying_key(), "j", &stored);
        std::fs::write(&path, lines.concat()).unwrap();
        assert_eq!(check().unwrap(), (5, 1));
        std::fs::write(&path, lines[..4].concat()).unwrap();
        assert!(check().unwrap_err().to_string().contains("truncated"));
    }

    #[test]
    fn rewritten_or_truncated_job_log_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("rounds.jsonl");
        let identity = Identity::from_seed(&[9; 32]).unwrap();
        let key = identity.verifying_key();
        let entries = write_job_log(dir.path(), &identity, 6, "a");
        let stored: Vec<StoredCheckpoint> = [2, 5]
            .map(|at: usize| StoredCheckpoint {
                length: at as u64 + 1,
                head: hex::decode(&entries[at].hash).unwrap().try_into().unwrap(),
                signature: [0; 64],
                conflict: None,
            })
            .to_vec();
        assert_eq!(check_job_log(&path, &key, "j", &stored).unwrap(), (6, 0));
        write_job_log(dir.path(), &identity, 5, "a");
        let truncation_error = check_job_log(&path, &key, "j", &stored).unwrap_err().to_string();
        assert!(
            truncation_error.contains("truncated") && truncation_error.contains("6 entries"),
            "{truncation_error}"
        );
        write_job_log(dir.path(), &identity, 8, "b");
        let rewrite_error = check_job_log(&path, &key, "j", &stored).unwrap_err().to_string();
        assert!(
            rewrite_error.contains("rewritten") && rewrite_error.contains("entry 2"),
            "{rewrite_error}"
        );
        let foreign_key = Identity::from_seed(&[8; 32]).unwrap().verifying_key();
        assert!(check_job_log(&path, &foreign_key, "j", &stored).is_err());
        assert!(check_job_log(&path, &key, "j", &[]).is_err());
    }
}
