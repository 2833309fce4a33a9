//! Shows why a queued or running job is waiting and who must act, from the job's summary.

use maud::{Markup, html};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_render::message;
use tributary_store::JobState;
use tributary_wire::summary::Cause;

/// The page section for a queued or running job, followed by `actions`; empty for a job that is over.
pub fn section(job: &JobStatus, actions: &Markup) -> Markup {
    if matches!(job.state, JobState::Done | JobState::Failed) {
        return Markup::default();
    }
    let summary = job.summary();
    html! {
        section.attention[!summary.waits.is_empty()] {
            h2 { "What the job is waiting for" }
            @if summary.waits.is_empty() { p { "Nothing: the agencies are working on it." } }
            @for wait in &summary.waits {
                p { "The job waits for " (wait.describe()) "." }
                @if let Some(who) = wait.describe_responsible() {
                    p.note {
                        (message(&format!("Who must act: {who}.")))
                        @if matches!(wait.cause, Cause::Approval | Cause::StudyEnded | Cause::ApprovalRevoked) { " Stewards see the job as request " (job.short_hash()) "." }
                        @if !wait.agencies.is_empty() { " The dataset's page names each agency's contact." }
                    }
                }
            }
            @if let Some(missing) = &job.missing_weight { p { "Records are missing: " (missing) "." } }
            @if let Some(hold) = summary.describe_hold() { p { "Held " (hold) "." } }
            (actions)
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn page(state: &str, fields: &Value) -> String {
        let mut status = json!({"id": "a", "hash": "603fdff3de6a00", "name": "a", "dataset": "flights",
            "submitter": "local", "state": state, "reason": "", "round": 0, "rounds": 9, "attempt": 0, "step": "",
            "waiting_for": [], "missing": [], "sits_out": {}, "survivors_last": []});
        status.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        section(&serde_json::from_value(status).unwrap(), &html! { "ACTIONS" }).into_string()
    }

    #[test]
    fn a_waiting_job_names_its_cause_and_who_must_act() {
        let reason =
            |code: &str| json!({"wait_reason": {"code": code, "agencies": ["nih", "<va>"]}});
        let deferred =
            json!({"deferrals": [{"agency": "nih", "refusal": "not-approved", "text": ""}]});
        for (state, fields, expected) in [
            ("waiting", json!({}), "take it from the queue"),
            ("waiting", json!({"held": true}), "on hold"),
            ("waiting", reason("agencies-missing"), "nih, &lt;va&gt; to connect and offer"),
            ("waiting", reason("agencies-outdated"), "software update at nih"),
            ("waiting", reason("project-not-joined"), "Who must act: a data steward at nih"),
            ("waiting", reason("no-capacity"), "other jobs to end"),
            ("training", deferred, "as request 603fdff3de6a."),
            ("training", json!({}), "Nothing: the agencies are working"),
        ] {
            let page = page(state, &fields);
            assert!(page.contains(expected) && page.contains("ACTIONS"), "{expected}: {page}");
        }
        assert_eq!(page("done", &json!({})) + &page("failed", &json!({})), "");
    }
}
