//! Implements `follow list`, `follow test` and the target checks of `check-config` for both daemons.

use anyhow::ensure;
use serde_json::{Value, json};
use tributary_arguments::Output;
use tributary_messages::warning;
use tributary_value::terminal::align_columns;

use super::follower::Source;
use super::notice::{Notification, Sender};
use super::target::Target;

const NO_TARGETS: &str = "no notification targets: the settings have no [[follow]]";

/// The command `follow`. `Dir` is the daemon's option that names its data directory.
#[derive(Debug, clap::Subcommand)]
pub enum Command<Dir: clap::Args> {
    /// List the notification targets, the events that each receives, and the number of events not yet delivered to it.
    List {
        /// The data directory.
        #[command(flatten)]
        dir: Dir,
        /// The output format.
        #[command(flatten)]
        output: Output,
    },
    /// Send a test notification to each target and report any failures.
    Test {
        /// The data directory.
        #[command(flatten)]
        dir: Dir,
        /// Test only the target with this name, as shown by `follow list`.
        #[arg(value_name = "TARGET")]
        name: Option<String>,
    },
}

impl<Dir: clap::Args> Command<Dir> {
    /// Returns the data directory option.
    pub fn dir(&self) -> &Dir {
        let (Self::List { dir, .. } | Self::Test { dir, .. }) = self;
        dir
    }

    /// Runs the command. `source` opens the audit log, and is not awaited by `follow test`.
    ///
    /// # Errors
    /// If the audit log cannot be read or a test notification is not delivered.
    pub async fn run<S: Source>(
        &self,
        targets: &[Target],
        sender: &Sender,
        source: impl Future<Output = anyhow::Result<S>>,
    ) -> anyhow::Result<()> {
        match self {
            Self::List { output, .. } => list_targets(&source.await?, targets, *output).await,
            Self::Test { name, .. } => {
                send_test_notifications(targets, name.as_deref(), sender).await
            }
        }
    }
}

/// Returns warnings about the targets without sending anything. The warnings do not prevent a daemon from starting.
pub fn check(targets: &[Target]) -> Vec<String> {
    let warning = |target: &Target| {
        target.check().err().map(|problem| format!("[[follow]] {}: {problem}", target.name))
    };
    targets.iter().filter_map(warning).collect()
}

/// Prints the kinds of event that each target receives, and the number of events not yet delivered to it.
///
/// # Errors
/// If the audit log cannot be read.
async fn list_targets<S: Source>(
    source: &S,
    targets: &[Target],
    output: Output,
) -> anyhow::Result<()> {
    if targets.is_empty() && !output.is_json() {
        println!("{NO_TARGETS}");
        return Ok(());
    }
    let (cursors, length) = (source.cursors().await?, source.length().await?);
    let mut rows = vec![["target", "pending", "events"].map(str::to_owned).to_vec()];
    let mut objects = Vec::new();
    for target in targets {
        let pending = match (cursors.get(&target.cursor_name()), &target.kinds) {
            (None, _) => None,
            (Some(cursor), None) => Some(length.saturating_sub(*cursor)),
            (Some(cursor), Some(_)) => Some(count_pending(source, target, *cursor).await?),
        };
        objects.push(json!({"target": target.name, "pending": pending, "events": target.kinds}));
        let pending =
            pending.map_or("new: restart the daemon".to_owned(), |count| count.to_string());
        let event_kinds =
            target.kinds.as_ref().map_or("the whole audit log".into(), |all| all.join(", "));
        rows.push(vec![target.name.clone(), pending, event_kinds]);
    }
    if output.is_json() {
        println!("{:#}", Value::from(objects));
    } else {
        align_columns(&rows, |_| false).iter().for_each(|line| println!("{line}"));
    }
    Ok(())
}

/// Counts the notifications for `target` from the audit log position `cursor` onwards.
async fn count_pending<S: Source>(
    source: &S,
    target: &Target,
    mut cursor: u64,
) -> anyhow::Result<u64> {
    let mut pending = 0;
    loop {
        let lines = source.lines(cursor, 1024).await?;
        if lines.is_empty() {
            return Ok(pending);
        }
        cursor += lines.len() as u64;
        for line in lines {
            pending += u64::from(target.wants(&S::summarize(&serde_json::from_str(&line)?)));
        }
    }
}

/// Sends a test notification to the named target, or to all, and prints the results. The targets' cursors, which record
/// how much of the audit log has been delivered, do not change.
///
/// # Errors
/// If the target does not exist or a delivery fails.
pub(super) async fn send_test_notifications(
    targets: &[Target],
    name: Option<&str>,
    sender: &Sender,
) -> anyhow::Result<()> {
    ensure!(!targets.is_empty(), NO_TARGETS);
    let chosen: Vec<_> =
        targets.iter().filter(|one| name.is_none_or(|wanted| one.name == wanted)).collect();
    let names: Vec<_> = targets.iter().map(|target| target.name.as_str()).collect();
    ensure!(!chosen.is_empty(), "no target has that name; the targets are {}", names.join(", "));
    let mut failed = Vec::new();
    for target in chosen {
        let (notices, success_text) = if target.is_log_copy() {
            (
                Vec::new(),
                "is writable; no test was sent, because it receives only signed audit log entries",
            )
        } else {
            (vec![Notification::test()], "accepted a test notification")
        };
        let (result, report) = target.deliver(&notices, sender).await;
        let name = &target.name;
        let warnings = report.warnings.iter().map(|warning| format!("{name}: {warning}"));
        if report.dropped > 0 {
            failed.extend(warnings);
        } else {
            warnings.for_each(|warning| warning!("notifications", "{warning}").emit());
        }
        match result {
            Ok(()) if report.dropped > 0 => {}
            Ok(()) => println!("{name} {success_text}"),
            Err(failure) => failed.push(format!("{name} was not notified: {}", failure.problem)),
        }
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}
