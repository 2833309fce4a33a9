//! Renders a job's progress and the status of each of its agencies.

use maud::{Markup, html};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_render::{Column, Step, Tone, badge, nowrap, progress, steps, table};
use tributary_store::JobState;
use tributary_wire::summary::{JobSummary, Wait};

use crate::content::job_metrics::JobMetrics;

/// The table of agencies is collapsed by default if it has more than this many agencies.
const MAX_EXPANDED_AGENCIES: usize = 20;

/// Returns the badge colour for a job's state.
pub fn tone(job: &JobStatus) -> Tone {
    match job.state {
        JobState::Waiting => Tone::Waiting,
        JobState::Training if job.stalled || job.summary().stands_still => Tone::Failure,
        JobState::Training if job.is_held() || !job.deferrals.is_empty() => Tone::Waiting,
        JobState::Training => Tone::Busy,
        // Green is reserved for a current model, and a finished job's model may be recalled.
        JobState::Done => Tone::Plain,
        JobState::Failed if job.is_cancelled() => Tone::Plain,
        JobState::Failed => Tone::Failure,
    }
}

/// Renders a job's status for lists: a progress bar if it is running, and otherwise a badge.
pub fn compact_status(job: &JobStatus) -> Markup {
    match job.state {
        JobState::Training if job.rounds > 0 => {
            progress(&job.describe_state(), f64::from(job.round), f64::from(job.rounds))
        }
        // `rounds: 0` keeps the round count out of the label.
        _ => badge(tone(job), &JobStatus { rounds: 0, ..job.clone() }.describe_state()),
    }
}

/// Renders a job's stages, rounds and estimated remaining time.
pub fn section(job: &JobStatus, is_query: bool) -> Markup {
    // A job that finished successfully before its last planned round is shown as 100 % complete.
    let (done, total_rounds) =
        (job.round, if job.state == JobState::Done { job.round } else { job.rounds });
    // An index into `names` below; 4 means that all stages are done.
    let current_stage = match job.state {
        JobState::Done => 4,
        _ if job.hash.is_none() => 0,
        _ if done == 0 && (!job.asked.is_empty() || !job.deferrals.is_empty()) => 1,
        JobState::Failed if done == 0 => 1,
        _ => 2,
    };
    let names = if is_query {
        ["In the queue", "Agencies accept", "Secure sum", "Answer"]
    } else {
        let model = if job.state == JobState::Failed { "Final model" } else { "Model" };
        ["In the queue", "Agencies accept", "Secure rounds", model]
    };
    let step = |at: usize| match at {
        _ if at < current_stage => Step::Done,
        _ if at > current_stage => Step::Pending,
        _ if job.state == JobState::Failed => Step::Failed,
        _ => Step::Current,
    };
    let stages: Vec<(&str, Step)> = names.into_iter().zip((0..).map(step)).collect();
    let mut label = format!("{done} of {total_rounds} rounds are certified");
    let summary = job.summary();
    label.extend(summary.describe_remaining().map(|time| format!("; remaining: {time}")));
    label.extend(summary.describe_slowest().map(|agency| format!("; slowest agency: {agency}")));
    label.extend(
        summary.describe_missed_rounds().map(|missed| format!("; missed rounds: {missed}")),
    );
    html! {
        section {
            h2 { "Progress" }
            (steps("Steps of the job", &stages))
            @if total_rounds > 1 { (progress(&label, f64::from(done), f64::from(total_rounds))) }
        }
    }
}

/// Renders the section with a job's agencies.
pub fn agencies(names: &[String], job: &JobStatus, metrics: Option<&JobMetrics>) -> Markup {
    let list = agency_table(names, job, metrics);
    html! {
        section {
            h2 { "Agencies" }
            @if names.len() > MAX_EXPANDED_AGENCIES {
                details { summary { "All " (names.len()) " agencies" } (list) }
            } @else {
                (list)
            }
        }
    }
}

/// Renders a job's agencies, starting with those that may need attention.
pub fn agency_table(names: &[String], job: &JobStatus, metrics: Option<&JobMetrics>) -> Markup {
    let summary = job.summary();
    let mut all: Vec<(&String, Option<(Tone, String)>)> =
        names.iter().map(|name| (name, agency_status(name, job, &summary))).collect();
    all.sort_by_key(|(_, status)| !matches!(status, Some((Tone::Waiting | Tone::Failure, _))));
    let rounds = metrics.map_or(0, |metrics| metrics.spent.len()).max(job.round as usize);
    let row = |(name, status): &(&String, Option<(Tone, String)>)| {
        let rounds_contributed =
            metrics.map(|metrics| metrics.rounds_by_agency.get(*name).copied().unwrap_or(0));
        let rounds_contributed = rounds_contributed
            .map(|rounds_contributed| format!("{rounds_contributed} of {rounds}"))
            .unwrap_or_default();
        let mut cells = vec![nowrap(name)];
        cells.extend((rounds > 0).then(|| html! { (rounds_contributed) }));
        cells.push(status.as_ref().map(|(tone, label)| badge(*tone, label)).unwrap_or_default());
        cells
    };
    let mut columns = vec![Column::Name("agency")];
    columns.extend((rounds > 0).then_some(Column::Text("rounds contributed")));
    columns
        .extend(all.iter().any(|(_, status)| status.is_some()).then_some(Column::Text("status")));
    if columns.len() == 1 {
        return html! { p { (names.join(", ")) } };
    }
    table("Agencies of the job", &columns, &all.iter().map(row).collect::<Vec<_>>())
}

fn agency_status(name: &String, job: &JobStatus, summary: &JobSummary) -> Option<(Tone, String)> {
    let wait = summary.waits.iter().find(|wait| wait.agencies.contains(name));
    if let Some(wait) = wait.filter(|_| job.deferrals.iter().any(|one| one.agency == *name)) {
        let own_wait = Wait { cause: wait.cause, agencies: vec![name.clone()] };
        return Some((Tone::Waiting, format!("waiting for {}", own_wait.describe())));
    }
    if let Some(why) = job.sits_out.get(name) {
        return Some((Tone::Failure, format!("not participating: {why}")));
    }
    let lists = [
        (&job.missing, Tone::Failure, "not connected"),
        (&job.asked, Tone::Waiting, "has not accepted yet"),
        (&job.waiting_for, Tone::Busy, "response pending"),
        (&job.survivors_last, Tone::Success, "participating"),
    ];
    let found = lists.into_iter().find(|(list, ..)| list.contains(name));
    found.filter(|_| job.state == JobState::Training).map(|(_, tone, label)| (tone, label.into()))
}

#[cfg(test)]
mod tests {
    use tributary_wire::reasons::{PauseReason, RefusalReason};
    use tributary_wire::session::RefusalCode;

    use super::*;

    fn job(state: JobState, round: u32) -> JobStatus {
        let status = r#"{"id":"a","hash":"00","name":"a","submitter":"local","state":"waiting","reason":"","round":0,
            "rounds":100,"attempt":0,"step":"","waiting_for":[],"missing":[],"sits_out":{},"survivors_last":["nih"]}"#;
        JobStatus { state, round, ..serde_json::from_str(status).unwrap() }
    }

    #[test]
    fn progress_section_shows_the_current_stage_and_remaining_time() {
        let running = JobStatus { round_millis: Some(4000), ..job(JobState::Training, 25) };
        let asked = vec!["va".to_owned()];
        let pause_reason = Some(PauseReason::TooFewAgencies { agencies: asked.clone() });
        // Each case is a status, a fragment of its HTML, and whether the remaining time is estimated.
        for (job, part, has_time) in [
            (JobStatus { hash: None, ..job(JobState::Waiting, 0) }, "queue <small>now", false),
            (
                JobStatus { asked: asked.clone(), round: 0, ..running.clone() },
                "accept <small>now",
                true,
            ),
            (running.clone(), "rounds <small>now", true),
            (running.clone(), "25 of 100 rounds are certified; remaining: about 5 minutes", true),
            (
                JobStatus { missing: asked, pause_reason, ..running.clone() },
                "value=\"0.250\"",
                false,
            ),
            (job(JobState::Failed, 25), "rounds <small>ended here", false),
            (job(JobState::Done, 60), "60 of 60 rounds", false),
        ] {
            let page = section(&job, false).into_string();
            assert!(
                page.contains(part) && page.contains("remaining:") == has_time,
                "{part}: {page}"
            );
        }
    }

    #[test]
    fn blocking_agencies_are_listed_first_with_the_reason() {
        let mut running = job(JobState::Training, 25);
        running.sits_out.insert("va".to_owned(), "<refused>".to_owned());
        running.missing.push("va".to_owned());
        let metrics = JobMetrics {
            rounds_by_agency: [("nih".to_owned(), 24)].into(),
            ..JobMetrics::default()
        };
        let page = agencies(&["nih".into(), "va".into()], &running, Some(&metrics)).into_string();
        let parts = [
            ">va<",
            ">0 of 25<",
            "not participating: &lt;refused&gt;",
            ">24 of 25<",
            "participating<",
        ];
        assert!(parts.map(|part| page.find(part).unwrap()).is_sorted(), "{page}");
        assert!(!page.contains("not connected"), "{page}");
        let text = "any wording".to_owned();
        let reason = RefusalReason { code: Some(RefusalCode::NotApproved), detail: None, text };
        let deferrals =
            vec![tributary_wire::reasons::AgencyRefusal { agency: "nih".into(), reason }];
        let offered = JobStatus { deferrals, ..job(JobState::Training, 0) };
        let page = agencies(&["nih".into()], &offered, None).into_string();
        assert!(
            page.contains("waiting for a data steward") && !page.contains("rounds contributed"),
            "{page}"
        );
    }
}
