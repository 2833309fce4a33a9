//! The `tributary node model list` command, and the figures that it shares with the desk.

use std::collections::BTreeMap;

use serde_json::json;
use tributary_messages::{say, warning};
use tributary_model_files::card::ModelCard;
use tributary_model_files::release_list::Release;
use tributary_value::terminal::align_columns;

use super::adaptation::{ADAPTED, Adaptation, DatasetChange};
use super::held::{self, HeldJob};
use crate::commands::ListingArgs;
use crate::commands::status::daemon::Daemon;
use crate::commands::support::context::CommandContext;
use crate::commands::support::io::print_json;
use crate::data_dir::DataDir;

pub(super) async fn run(ListingArgs { dir, output }: ListingArgs) -> anyhow::Result<()> {
    let dir = dir.open()?;
    let jobs = held::all(&dir, &dir.storage_unchecked().await?).await?;
    let adaptations = check_adaptations(&dir, &jobs).await?;
    if output.is_json() {
        let object = |held: &HeldJob| {
            let card = held.card(&dir);
            let adaptation = adaptations.get(&held.hash).map(|(Adaptation { basis, .. }, changes)| {
                json!({ "date": basis.date, "dataset": basis.dataset, "predates": changes })
            });
            json!({
                "identifier": held.identifier, "hash": held.hash, "dataset": held.dataset,
                "running": held.is_running, "delivery": held.delivery,
                "release": held.listed.as_ref().map(Release::to_report),
                "folder": dir.releases().release(&held.hash),
                "adaptation": adaptation,
                "quality": card.as_ref().map(|card| &card.quality),
                "privacy": card.as_ref().map(|card| &card.privacy),
            })
        };
        return print_json(&jobs.iter().map(object).collect::<Vec<_>>());
    }
    if jobs.is_empty() {
        println!("this agency holds no model yet");
        return Ok(());
    }
    let header =
        ["job", "hash", "model", "date", "dataset", "quality", "privacy", "state", "holds"]
            .map(str::to_owned);
    let mut rows = vec![header.to_vec()];
    for held in &jobs {
        let card = held.card(&dir);
        let [address, date, state] = held.describe_listing();
        let adaptation =
            adaptations.get(&held.hash).map(|(kept, _)| format!(", and {}", kept.describe()));
        rows.push(vec![
            held.identifier.clone(),
            held.hash.chars().take(12).collect(),
            address,
            date,
            held.dataset.clone(),
            card.as_ref().map(ModelCard::describe_quality).unwrap_or_default(),
            card.as_ref().map(describe_privacy).unwrap_or_default(),
            state,
            describe_holding(held) + &adaptation.unwrap_or_default(),
        ]);
    }
    align_columns(&rows, |_| false).iter().for_each(|line| println!("{line}"));
    if let Daemon::Down(_) = Daemon::probe(&dir)? {
        say!(
            "the daemon is not running, so this list lacks any recall or promotion since it last ran"
        );
    }
    Ok(())
}

/// Returns the kept adaptations by their jobs' hashes, and warns of the changes that they predate.
async fn check_adaptations(
    dir: &DataDir,
    jobs: &[HeldJob],
) -> anyhow::Result<BTreeMap<String, (Adaptation, Vec<DatasetChange>)>> {
    let mut adaptations = BTreeMap::new();
    if dir.releases().adaptations().jobs()?.is_empty() {
        return Ok(adaptations);
    }
    let context = CommandContext::load_quietly(dir).await?;
    for held in jobs {
        let adaptation = match Adaptation::find_kept(dir, &held.hash) {
            Ok(Some(adaptation)) => adaptation,
            Ok(None) => continue,
            // One damaged folder must not hide the other models.
            Err(error) => {
                warning!("model_use", "{error:#}").emit();
                continue;
            }
        };
        let changes = adaptation.find_changes(&context).await?;
        for change in &changes {
            let name = format!("{}{ADAPTED}", held.name());
            warning!("outdated_adaptation", "{}", change.describe(&name)).emit();
        }
        adaptations.insert(held.hash.clone(), (adaptation, changes));
    }
    Ok(adaptations)
}

/// Says what the agency holds of a job.
pub(crate) fn describe_holding(held: &HeldJob) -> String {
    if held.has_release() { held.status() } else { format!("no release: {}", held.status()) }
}

/// Returns a model's privacy cost, over all its stages.
pub(crate) fn describe_privacy(card: &ModelCard) -> String {
    match (&card.stages, card.privacy.epsilon) {
        (Some(stages), _) => format!("all stages: {}", stages.total()),
        (None, Some(epsilon)) => format!("epsilon {epsilon:.2}"),
        (None, None) => "no differential privacy".to_owned(),
    }
}
