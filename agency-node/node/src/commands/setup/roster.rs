//! The step of `tributary node setup` that pins the roster, once the other agencies have confirmed its fingerprint.
//!
//! The confirmations must reach this node on a channel that the aggregator does not control: the operator, or a folder
//! that only the agencies can write to.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tributary_messages::say;
use tributary_transport::roster::RosterFingerprint;

use super::Steps;
use crate::commands::peers::roster::CheckedRoster;
use crate::commands::support::context::CommandContext;
use crate::data_dir::DataDir;
use crate::policy::RosterTrust;

/// How long the set-up waits for the other agencies' confirmations.
const MAX_WAIT: Duration = Duration::from_secs(3600);

/// The time between two looks at the roster and the confirmations.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Steps {
    /// Pins the roster if it has the `given` fingerprint. If `given` is `None`, the policy requires pinned keys and
    /// some keys are not pinned yet, prints the roster and prompts for the fingerprint that the other agencies have
    /// confirmed.
    pub(super) async fn pin_roster(
        &self,
        dir: &DataDir,
        given: Option<RosterFingerprint>,
    ) -> anyhow::Result<()> {
        if let Some(folder) = &self.answers.roster_folder {
            return pin_when_confirmed(dir, folder, &self.answers.roster_agencies).await;
        }
        loop {
            let context = CommandContext::load_quietly(dir).await?;
            let fetched = CheckedRoster::fetch(dir, &context.config).await;
            if let Some(confirmed) = given {
                return fetched?.pin(&context, confirmed).await;
            }
            // Ignore a failure to fetch the roster here, because the final `doctor` report explains it.
            let Ok(roster) = fetched else { return Ok(()) };
            if context.policy.roster != RosterTrust::Pinned
                || roster.is_fully_pinned(&context.consent.peers)
            {
                return Ok(());
            }
            print!("\nThe roster:\n{}", roster.to_text(&context.consent.peers));
            let Some(terminal) = self.terminal else { return Ok(()) };
            let question = "The fingerprint that all agencies have confirmed (Enter reloads the roster, `later` skips \
                this step)";
            let answer = terminal.line(question, "")?;
            if answer == "later" {
                return Ok(());
            }
            if !answer.is_empty() {
                // Fetch the roster again, because agencies may have enrolled while the prompt was waiting.
                let pin = async {
                    let (confirmed, context) =
                        (answer.parse()?, CommandContext::load_quietly(dir).await?);
                    CheckedRoster::fetch(dir, &context.config).await?.pin(&context, confirmed).await
                };
                match pin.await {
                    Ok(()) => return Ok(()),
                    Err(error) => say!("{error:#}"),
                }
            }
        }
    }
}

/// Writes the fingerprint that this node sees into the folder, and pins the roster when it has exactly the `expected`
/// agencies and each has written the same. A colluding agency could write the files of agencies that the aggregator has
/// invented, so the names must come from the operator.
async fn pin_when_confirmed(
    dir: &DataDir,
    folder: &Path,
    expected: &[String],
) -> anyhow::Result<()> {
    let (config, start, mut shown) = (dir.config()?, Instant::now(), String::new());
    let file_of = |agency: &str| folder.join(format!("{agency}.roster"));
    tributary_files::create_folder(folder)?;
    loop {
        let roster = CheckedRoster::fetch(dir, &config).await?;
        let fingerprint = roster.fingerprint();
        let has_confirmed = |agency: &str| {
            let text = tributary_files::read_text(&file_of(agency)).unwrap_or_default();
            text.trim().parse::<RosterFingerprint>().is_ok_and(|theirs| theirs == fingerprint)
        };
        let context = CommandContext::load_quietly(dir).await?;
        let members: Vec<String> =
            roster.lines(&context.consent.peers).into_iter().map(|line| line.agency).collect();
        let mut strangers = members.clone();
        strangers.retain(|agency| *agency != config.agency && !expected.contains(agency));
        ensure!(
            strangers.is_empty(),
            "nothing was pinned, because the roster has agencies that --roster-agencies does not name: {}. Add only those \
             that you know to take part, and report the others",
            strangers.join(", ")
        );
        let mut absent = expected.to_vec();
        absent.retain(|agency| !members.contains(agency));
        let awaited = if absent.is_empty() {
            if !has_confirmed(&config.agency) {
                let file = file_of(&config.agency);
                tributary_files::replace(&file, format!("{fingerprint}\n").as_bytes(), Some(0o644))
                    .with_context(|| format!("writing {}", file.display()))?;
            }
            let (confirmed, missing): (Vec<_>, Vec<_>) =
                members.into_iter().partition(|agency| has_confirmed(agency));
            if missing.is_empty() {
                println!("{} have confirmed the same roster", confirmed.join(", "));
                return roster.pin(&context, fingerprint).await;
            }
            format!("{} to confirm this node's roster in {}", missing.join(", "), folder.display())
        } else {
            format!("{} to enrol", absent.join(", "))
        };
        ensure!(
            start.elapsed() < MAX_WAIT,
            "nothing was pinned after an hour of waiting for {awaited}. If their files hold another fingerprint although \
             their set-up is running, the aggregator gives agencies different keys: report it"
        );
        if awaited != shown {
            println!("waiting for {awaited}");
            shown = awaited;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
