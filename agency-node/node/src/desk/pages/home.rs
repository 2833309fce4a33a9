//! `/`: how the node stands, as `agency-node status` says it: what needs attention, waits and runs, and what is spent.

use axum::Extension;
use maud::html;
use tributary_pages::Section;

use super::{Answer, Here, at_once, in_a_page};
use crate::commands::daemon::Daemon;
use crate::commands::status::{Overview, this_node};
use crate::data_dir::DataDir;
use crate::desk::PageContent;
use crate::desk::gate::refused;
use crate::disk;
use crate::status_file::NOTHING_TO_DO;

/// The page.
pub async fn page(Extension(here): Here) -> Answer {
    at_once(async {
        let dir = &here.desk.dir;
        let daemon = Daemon::of(dir).map_err(refused)?;
        let config = dir.config().map_err(refused)?;
        let overview = look(dir).await;
        let main = html! {
            (attention(&daemon, &overview))
            @for section in overview.iter().flat_map(Overview::sections) { (section) }
            (this_node(dir, &config, &daemon))
        };
        Ok(PageContent::new("Overview", main))
    })
}

async fn look(dir: &DataDir) -> anyhow::Result<Overview> {
    let storage = dir.storage().await.map_err(|error| disk::explain(dir.path(), error))?;
    let mut overview = Overview::of(dir, &dir.config()?, &storage).await?;
    for request in &mut overview.requests {
        request.why = in_a_page(&request.why);
    }
    Ok(overview)
}

/// With what the command says as a warning or an error.
fn attention(daemon: &Daemon, overview: &anyhow::Result<Overview>) -> Section {
    let mut all: Vec<String> = daemon.verdict().err().iter().map(|e| format!("{e:#}")).collect();
    if let Daemon::Runs(status) = daemon {
        all.extend(status.waits.clone().filter(|waits| waits != NOTHING_TO_DO));
    }
    match overview {
        Ok(found) => all.extend(found.clock_problem.iter().cloned().chain(found.problems())),
        Err(problem) => all.push(format!("{problem:#}")),
    }
    Section::new("What needs attention").say_all(all.is_empty().then_some("Nothing.")).list(all)
}
