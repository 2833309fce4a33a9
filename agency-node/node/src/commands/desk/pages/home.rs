//! `/`: the node's status as in `tributary node status`, with problems, pending requests, running jobs and spending.

use std::time::{Duration, SystemTime};

use axum::Extension;
use maud::{Markup, html};
use tributary_job::Manifest;
use tributary_render::{Tile, Tone, badge, folded, message, progress, tiles};
use tributary_transport::pki::certificate;
use tributary_wire::summary::Cause;

use super::{PageResult, RequestContext, problems, run_blocking};
use crate::budget_ledger::format_share;
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::failure_page;
use crate::commands::status::daemon::Daemon;
use crate::commands::status::{DatasetState, Overview, node_section};
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::monitoring::status_file::NOTHING_TO_DO;
use crate::problems::Problem;
use crate::state::disk;

/// How long a certificate's renewal may be overdue before the page shows a warning.
const RENEWAL_GRACE_PERIOD: Duration = Duration::from_secs(3600);

/// Renders the page.
pub async fn page(Extension(desk_request): RequestContext) -> PageResult {
    run_blocking(async {
        let dir = &desk_request.desk.dir;
        let daemon = Daemon::probe(dir).map_err(failure_page)?;
        let config = dir.config().map_err(failure_page)?;
        let overview = load_overview(dir).await;
        let context = match desk_request.steward {
            Some(_) => desk_request.context().await.ok(),
            None => None,
        };
        let describe =
            |problem: &Problem| problems::describe(&desk_request, context.as_ref(), problem);
        let main = html! {
            (standing(&daemon, &config.agency))
            @if let Ok(overview) = &overview { (summary_tiles(overview)) }
            div.review {
                div {
                    (attention_section(&daemon, &overview, renewal_warning(dir, &config), describe))
                    @if let Ok(overview) = &overview { (jobs_section(overview, &config.agency)) }
                }
                @if let Ok(overview) = &overview { (budget_section(overview)) }
            }
            section {
                h2 { "Details" }
                (node_section(dir, &config, &daemon).folded())
                @if let Some(refusal) = overview.as_ref().ok().and_then(|loaded| loaded.last_refusal_text.as_ref()) {
                    (folded("Last refusal", &html! { p { (message(refusal)) } }))
                }
            }
        };
        Ok(PageContent::new("Overview", main))
    })
}

async fn load_overview(dir: &DataDir) -> anyhow::Result<Overview> {
    let storage = dir.storage().await.map_err(|error| disk::explain(dir.path(), error))?;
    Overview::load(dir, &dir.config()?, &storage).await
}

/// Renders the line below the title: whether the node can work.
fn standing(daemon: &Daemon, agency: &str) -> Markup {
    let (tone, state) = match daemon {
        Daemon::Running(status) if status.connected => (Tone::Success, "connected"),
        Daemon::Running(_) => (Tone::Failure, "not connected"),
        Daemon::Down(_) => (Tone::Failure, "not running"),
    };
    html! { p.standing { (badge(tone, state)) " The node of " strong { (agency) } } }
}

/// Renders the jobs in progress, each with its summary.
fn jobs_section(overview: &Overview, agency: &str) -> Markup {
    let item = |job: &Manifest| {
        let summary = overview.summary_of(job);
        let (tone, state) = match summary {
            Some(it) if it.needs(agency) => (Tone::Failure, "needs this agency"),
            Some(it) if it.stands_still => (Tone::Waiting, "stands still"),
            Some(it)
                if it
                    .waits
                    .iter()
                    .any(|wait| wait.cause == Cause::Held || !wait.agencies.is_empty()) =>
            {
                (Tone::Waiting, "waiting")
            }
            _ => (Tone::Busy, "in progress"),
        };
        let address = job.hash().map(|hash| format!("/requests/{hash}")).unwrap_or_default();
        html! {
            (badge(tone, state)) " " a href=(address) { (job.identifier()) }
            p.note { "On " (job.spec.dataset) ": " (job.spec.purpose()) }
            @if let Some(summary) = summary {
                (progress(&summary.describe_round(), summary.round.into(), summary.rounds.into()))
                @let facts = summary.facts();
                @if !facts.is_empty() {
                    dl { @for (label, text) in facts { dt { (label) } dd { (message(&text)) } } }
                }
            }
        }
    };
    let starting = overview.preparations.iter().map(|line| html! { (message(line)) });
    let jobs: Vec<_> =
        overview.jobs.iter().chain(&overview.queries).map(item).chain(starting).collect();
    html! {
        section {
            h2 { "Running here" }
            @if jobs.is_empty() { p { "No job is in progress." } } @else { ul.items { @for job in &jobs { li { (job) } } } }
        }
    }
}

/// Renders how much of each dataset's privacy budget is used.
fn budget_section(overview: &Overview) -> Markup {
    html! {
        section {
            h2 { "Privacy budget" }
            ul.items {
                @for dataset in &overview.datasets {
                    li {
                        strong { (dataset.row.name) } " "
                        @if dataset.withdrawn.is_some() { (badge(Tone::Plain, "withdrawn")) }
                        @else if dataset.retired.is_some() { (badge(Tone::Plain, "retired")) }
                        @match &dataset.budget {
                            Some(budget) if budget.unprotected => p.problem { "Exact sums were released, so the privacy loss is unbounded." },
                            Some(_) if !dataset.periods.is_empty() => {
                                @for (period, budget) in &dataset.periods {
                                    (progress(&format!("{period}: {}", budget.describe_shares()), budget.share, 1.0))
                                }
                            },
                            Some(budget) => (progress(&budget.describe_shares(), budget.share, 1.0)),
                            None => p.note { "No budget is registered." },
                        }
                    }
                }
            }
            p { a href="/budget" { "Spending by day and by job" } }
        }
    }
}

/// Renders all pending requests and problems, starting with the requests that need a decision. It takes the place of
/// the pending section of `tributary node status`.
fn attention_section(
    daemon: &Daemon,
    overview: &anyhow::Result<Overview>,
    extra_problem: Option<String>,
    describe: impl Fn(&Problem) -> String,
) -> Markup {
    let requests = || overview.iter().flat_map(|loaded| &loaded.requests);
    // The overview reports a faulty policy itself, so the daemon's two messages about it are left out.
    let repeats_policy = overview.as_ref().is_ok_and(|loaded| loaded.policy_problem.is_some())
        && matches!(daemon, Daemon::Running(status) if status.connected);
    let unhealthy = daemon.check_health().err().filter(|_| !repeats_policy);
    let mut problems: Vec<String> = unhealthy.iter().map(|e| format!("{e:#}")).collect();
    let mut waits: Vec<String> = Vec::new();
    if let (Daemon::Running(status), false) = (daemon, repeats_policy) {
        let idle_reason = status.waits.iter().filter(|waits| *waits != NOTHING_TO_DO);
        // Skip the daemon's idle reason if it only repeats the reason of a listed request.
        let is_new =
            |idle_reason: &&String| !requests().any(|request| idle_reason.ends_with(&request.why));
        waits.extend(idle_reason.filter(is_new).cloned());
    }
    match overview {
        Ok(loaded) => {
            problems.extend(loaded.clock_problem.iter().cloned().chain(loaded.problems()));
            problems.extend(loaded.open.problems.iter().map(describe));
            problems.extend(loaded.datasets.iter().filter_map(exhausted_warning));
            let no_dataset_text =
                "no dataset is registered: `tributary node dataset add` registers one";
            waits.extend(loaded.datasets.is_empty().then(|| no_dataset_text.to_owned()));
        }
        Err(problem) => problems.push(format!("{problem:#}")),
    }
    problems.extend(extra_problem);
    let summaries = overview.as_ref().ok().map(|loaded| &loaded.summaries);
    let request = |for_steward: bool, badge_text: &'static str| {
        requests().filter(move |request| request.for_steward == for_steward).map(move |request| {
            html! {
                (badge(if for_steward { Tone::Waiting } else { Tone::Plain }, badge_text)) " "
                a href={ "/requests/" (request.job) } {
                    @if request.kind != "job" { (request.kind) ": " }
                    (request.label)
                }
                p.note { @if !request.dataset.is_empty() { "On " (request.dataset) ": " } (message(&request.why)) }
                @if let Some(summary) = summaries.and_then(|all| all.get(&request.job)) {
                    @for wait in &summary.waits { p.note { "The job waits for " (wait.describe()) "." } }
                    @if let Some(hold) = summary.describe_hold() { p.note { "Held " (hold) "." } }
                }
            }
        })
    };
    let line = |tone, badge_text, text: &String| html! { (badge(tone, badge_text)) " " span.text { (message(text)) } };
    let all: Vec<Markup> = request(true, "awaiting decision")
        .chain(problems.iter().map(|text| line(Tone::Failure, "problem", text)))
        .chain(request(false, "waiting"))
        .chain(waits.iter().map(|text| line(Tone::Plain, "waiting", text)))
        .collect();
    html! {
        section.attention[!all.is_empty()] {
            h2 { "What needs attention" }
            @if all.is_empty() { p { "Nothing." } } @else { ul.items { @for one in &all { li { (one) } } } }
            @if let Ok(loaded) = overview {
                p.note { "Open problems: " (message(&loaded.describe_ages().join("; "))) "." }
            }
        }
    }
}

/// Returns a warning if a dataset that is neither retired nor withdrawn has no privacy budget left.
fn exhausted_warning(dataset: &DatasetState) -> Option<String> {
    let budget =
        dataset.budget.as_ref().filter(|budget| dataset.is_offered() && !budget.unprotected)?;
    let periods = dataset.periods.values().map(|period| period.share_left);
    (periods.fold(budget.share_left, f64::max) <= 0.0).then(|| {
        format!(
            "dataset {}: its budget is used up or reserved, and new jobs are refused",
            dataset.row.name
        )
    })
}

/// Returns a warning if the renewal of the node's certificate is overdue.
fn renewal_warning(dir: &DataDir, config: &Config) -> Option<String> {
    let credentials = dir.credentials(config).ok()?;
    let now = SystemTime::now();
    // The agency's own certificate authority renews on its own schedule, so warn only once the expiry is near.
    if config.tls.is_some() && now < credentials.not_after().ok()? {
        crate::monitoring::notifications::upcoming_expiry(dir, config, now)?;
    }
    let overdue_by = now.duration_since(credentials.renewal_due().ok()?).ok()?;
    let expiry = certificate::utc(credentials.not_after().ok()?);
    let remedy = match config.tls {
        Some(_) => "the agency's own certificate authority has to renew it",
        None => "its renewal is overdue, and the daemon's log says why",
    };
    (overdue_by > RENEWAL_GRACE_PERIOD)
        .then(|| format!("the node's certificate is valid until {expiry}; {remedy}"))
}

fn summary_tiles(overview: &Overview) -> Markup {
    let tile = |number: String, words: &str, address: &str| Tile {
        number,
        words: words.to_owned(),
        address: address.to_owned(),
    };
    let to_decide = overview.requests.iter().filter(|request| request.for_steward).count();
    let running = overview.jobs.len() + overview.queries.len();
    let mut all = vec![
        tile(to_decide.to_string(), "awaiting decision", "/requests"),
        tile(running.to_string(), "running here", "/requests"),
    ];
    let budgets = overview.datasets.iter().filter_map(|dataset| {
        let budget = dataset.budget.as_ref().filter(|budget| !budget.unprotected)?;
        Some(match dataset.periods.last_key_value() {
            Some((period, newest)) => (newest.share, format!("{} in {period}", dataset.row.name)),
            None => (budget.share, dataset.row.name.clone()),
        })
    });
    all.extend(budgets.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(share, name)| {
        let words = format!("of the budget of {name} is spent or reserved");
        tile(format_share(share), &words, "/budget")
    }));
    tiles(&all)
}

#[cfg(test)]
mod tests {
    use tributary_wire::summary::Wait;

    use super::*;
    use crate::commands::requests::decide::{approve, record_refusal};
    use crate::commands::support::context::CommandContext;
    use crate::engine::StateChange;
    use crate::fixtures::register;
    use crate::fixtures::steward::{node_with_pending_job, offer};
    use crate::state::daemon_status::DaemonStatus;
    use crate::state::storage::DurableStore as _;

    fn daemon(waits: &str) -> Daemon {
        let waits = Some(waits.to_owned());
        Daemon::Running(DaemonStatus { connected: true, waits, ..DaemonStatus::default() })
    }

    fn attention_section(
        daemon: &Daemon,
        overview: &anyhow::Result<Overview>,
        extra_problem: Option<String>,
    ) -> Markup {
        super::attention_section(daemon, overview, extra_problem, Problem::to_string)
    }

    /// Renders the section for a daemon that reports no problem.
    async fn render_attention(dir: &DataDir) -> String {
        attention_section(&daemon(NOTHING_TO_DO), &load_overview(dir).await, None).into_string()
    }

    #[tokio::test]
    async fn running_job_shows_its_summary_and_whether_it_needs_this_agency() {
        let (_root, dir, job) = node_with_pending_job().await;
        let storage = dir.storage().await.unwrap();
        let manifest = storage.requests().await.unwrap().remove(0).manifest;
        let accepted = StateChange::Accepted { entry: None, job: job.clone(), manifest };
        storage.persist(&accepted).await.unwrap();
        let mut overview = load_overview(&dir).await.unwrap();
        let page = jobs_section(&overview, "nih").into_string();
        assert!(page.contains("in progress") && page.contains("round 0 of 4"), "{page}");
        let summary = overview.summaries.get_mut(&job).unwrap();
        summary.waits.push(Wait { cause: Cause::ModelMissing, agencies: vec!["nih".into()] });
        summary.stands_still = true;
        for (agency, state) in [("nih", "needs this agency"), ("va", "stands still")] {
            let page = jobs_section(&overview, agency).into_string();
            assert!(page.contains(state) && page.contains("nih to fetch the"), "{page}");
        }
    }

    #[tokio::test]
    async fn attention_section_is_empty_only_without_requests_or_problems() {
        let (root, dir, job) = node_with_pending_job().await;
        let context = async || CommandContext::from_dir(dir.clone()).await.unwrap();
        let link = |badge_text: &str, hash: &str| {
            format!("{badge_text}</span> <a href=\"/requests/{hash}\"")
        };
        assert!(render_attention(&dir).await.contains(&link("awaiting decision", &job)));
        let jane = register(&context().await, "jane").await;
        approve(&context().await, &job, &jane, time::Duration::days(30), None).await.unwrap();
        assert!(
            render_attention(&dir).await.contains(&link("waiting", &job)),
            "an approved job waits until the aggregator offers it to this node again"
        );
        record_refusal(&context().await, &job, "another purpose", true).await.unwrap();
        assert!(
            render_attention(&dir).await.contains("<p>Nothing.</p>"),
            "{}",
            render_attention(&dir).await
        );

        let idle_daemon = daemon(NOTHING_TO_DO);
        let render_with_change = async |change: fn(&mut Overview)| {
            let mut overview = load_overview(&dir).await.unwrap();
            change(&mut overview);
            attention_section(&idle_daemon, &Ok(overview), None)
        };
        let mut pages = vec![
            (
                attention_section(&Daemon::Down(None), &load_overview(&dir).await, None),
                "is not running",
            ),
            (
                attention_section(&daemon("<others>"), &load_overview(&dir).await, None),
                "&lt;others&gt;",
            ),
            (
                attention_section(&idle_daemon, &load_overview(&dir).await, Some("overdue".into())),
                "overdue",
            ),
            (
                attention_section(&idle_daemon, &Err(anyhow::anyhow!("disk full")), None),
                "disk full",
            ),
            (
                render_with_change(|overview_to_change| overview_to_change.datasets.clear()).await,
                "no dataset is registered",
            ),
            (
                render_with_change(|overview_to_change| {
                    overview_to_change.datasets[0].budget.as_mut().unwrap().share_left = 0.0
                })
                .await,
                "used up",
            ),
            (
                render_with_change(|overview_to_change| {
                    overview_to_change.clock_problem = Some("the clock".into())
                })
                .await,
                "the clock",
            ),
            (
                render_with_change(|overview_to_change| {
                    overview_to_change.policy_problem = Some("none".into())
                })
                .await,
                "no job can run here",
            ),
        ];
        let study = offer(&dir, |_| {}).await;
        assert!(render_attention(&dir).await.contains(&link("awaiting decision", &study)));
        std::fs::remove_file(root.path().join("t.csv")).unwrap();
        // The deleted file was the table of the dataset `d`, so the page reports a problem with that dataset.
        pages.push((render_with_change(|_| {}).await, "dataset d: "));
        for (page, expected_text) in pages {
            let page = page.into_string();
            assert!(
                page.contains(expected_text) && !page.contains("Nothing."),
                "{expected_text}: {page}"
            );
        }
    }
}
