//! `aggregator audit`: the aggregator's own record of who did what and when.

use std::path::PathBuf;

use anyhow::ensure;
use clap::Subcommand;
use tributary_control_plane::audit;
use tributary_control_plane::data_dir::DataDir;
use tributary_control_plane::data_dir::backup::branches::Branches;
use tributary_daemon::own_record::{OwnRecord, RecordCheck};
use tributary_secagg::VerifyingKey;

use crate::Dir;

/// The aggregator's own record of who did what and when. What rounds did is in each job's evidence.
#[derive(Debug, Subcommand)]
pub enum Audit {
    /// Print the hash-chained record as JSON lines.
    Export {
        #[command(flatten)]
        dir: Dir,
    },
    /// Check chain and signatures of the record, or of an export of it.
    Verify {
        /// The data directory; may be left out for a file with --key.
        #[arg(
            long,
            env = "TRIBUTARY_AGGREGATOR_DIR",
            value_name = "DIR",
            required_unless_present = "key"
        )]
        data_dir: Option<PathBuf>,
        /// Check this export instead of the record itself.
        #[arg(value_name = "AUDIT.jsonl")]
        file: Option<PathBuf>,
        /// The aggregator's signing key, hex, as agencies have pinned it: for an auditor who has no
        /// data directory.
        #[arg(long, value_name = "HEX", requires = "file")]
        key: Option<String>,
        /// Check also that the record contains this head, as it was printed earlier: only this shows
        /// that its end is not missing.
        #[arg(long, value_name = "LENGTH:HASH")]
        head: Option<String>,
        /// Succeed although the file has entries that a restore of a backup has dropped. They are listed either way.
        #[arg(long, requires = "file")]
        accept_restores: bool,
    },
}

impl Audit {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Export { dir } => {
                let store = dir.open()?.store().await?;
                store.own_record().await?.iter().for_each(|line| println!("{line}"));
                Ok(())
            }
            Self::Verify { data_dir, file, key, head, accept_restores } => {
                let own = match &data_dir {
                    Some(dir) => {
                        let dir = DataDir::open(dir)?;
                        let lines = dir.store().await?.own_record().await?;
                        Some(OwnRecord { key: dir.identity()?.verifying_key(), lines })
                    }
                    None => None,
                };
                let mut check = RecordCheck { file, key, head };
                let own = match branches(&check, own.as_ref()) {
                    Some((key, branches)) => {
                        report_lost(&branches, accept_restores)?;
                        check.file = None;
                        Some(OwnRecord { key, lines: branches.current })
                    }
                    None => own,
                };
                check.run(own, ("the record", "aggregator"), |lines, key, kept| {
                    Ok((audit::check(lines, key, kept)?, String::new()))
                })
            }
        }
    }
}

/// The branches of the file, continued by the directory's own record, if restores explain why it is not a plain beginning
/// of that record. In all other cases the ordinary check says what is wrong, if anything is.
fn branches(check: &RecordCheck, own: Option<&OwnRecord>) -> Option<(VerifyingKey, Branches)> {
    let key = match &check.key {
        Some(hex) => VerifyingKey::from_hex(hex).ok()?,
        None => own?.key,
    };
    let text = std::fs::read_to_string(check.file.as_ref()?).ok()?;
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let is_chain = audit::check(&lines, &key, None).is_ok();
    if is_chain && own.is_none_or(|own| own.lines.starts_with(&lines)) {
        return None;
    }
    lines.extend(own.into_iter().flat_map(|own| own.lines.iter().cloned()));
    let branches = Branches::split(&lines, &key)?;
    // A record that has lost its end without a restore is not explained.
    own.is_none_or(|own| own.lines == branches.current).then_some((key, branches))
}

fn report_lost(branches: &Branches, is_accepted: bool) -> anyhow::Result<()> {
    let count = branches.lost.len();
    if count == 0 {
        return Ok(());
    }
    println!("every entry is signed, but a restore has dropped these from the record:");
    print!("{}", branches.describe_lost());
    ensure!(
        is_accepted,
        "the state has forgotten {count} entries: do again what must hold, above all revocations. Then check with \
         --accept-restores"
    );
    Ok(())
}
