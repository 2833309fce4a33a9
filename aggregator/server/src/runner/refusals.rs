//! What agencies mean that refuse a job which trains, for readers of its status: they send codes, and perhaps a steward's message. Who asks a
//! question hears the same from [`tributary_control_plane::query`].

use tributary_control_plane::query::OUTSIDE_PROJECT;
use tributary_control_plane::studies::{self, is_over};
use tributary_control_plane::unix_now;
use tributary_control_plane::view::View;
use tributary_coordinator::Event;
use tributary_job::JobSpec;
use tributary_job::catalogue::Study;
use tributary_store::Store;
use tributary_value::terminal::printable;
use tributary_wire::session::RefusalCode;

/// What a dataset that has changed means for the job, and what helps.
const CHANGED: &str = "the dataset there is not what the job began with, or a database that was read again, and a job whose \
                       records are partly held out cannot go on with another one; a new job reads it as it is now";

/// Digits of a study's hash by which it is named.
const SHORT: usize = 12;

/// Puts words behind a code that says too little.
pub(super) async fn explain(store: &Store, event: Event, spec: &JobSpec) -> Event {
    let Event::Refused(node, refusal, mut reason) = event else { return event };
    let is_code = |code: RefusalCode| reason.cause() == Some(code);
    let code = RefusalCode::ApprovalRefused;
    let message = reason.text.strip_prefix(code.as_str()).and_then(|rest| rest.strip_prefix(": "));
    if let Some(message) = message.filter(|_| is_code(code)) {
        reason.text = format!("{code}: a data steward there writes: \"{}\"", printable(message));
        return Event::Refused(node, refusal, reason);
    }
    let words = if is_code(RefusalCode::UnknownStudy) {
        study_is_over(store, spec).await
    } else if is_code(RefusalCode::ApprovalRefused) && !spec.is_question() {
        Some("a data steward there has decided against it".to_owned())
    } else if is_code(RefusalCode::OutsideProject) && !spec.is_question() {
        Some(OUTSIDE_PROJECT.to_owned())
    } else if is_code(RefusalCode::DatasetChanged) {
        Some(CHANGED.to_owned())
    } else {
        None
    };
    if let Some(words) = words {
        reason.text += &format!(": {words}");
    }
    Event::Refused(node, refusal, reason)
}

/// That the last day of a job's study has passed, if it has.
async fn study_is_over(store: &Store, spec: &JobSpec) -> Option<String> {
    let stored = studies::resolve(&View::whole(store), spec.study.as_ref()?).await.ok()?;
    let study = Study::from_canonical(&stored.text).ok()?;
    let short: String = hex::encode(stored.hash).chars().take(SHORT).collect();
    is_over(&study, unix_now())
        .then(|| format!("its study {short} was for jobs until {}", study.until))
}

#[cfg(test)]
mod tests {
    use tributary_coordinator::Refusal;
    use tributary_secagg::NodeIndex;
    use tributary_store::StoredStudy;
    use tributary_wire::reasons::released::parse_refusal;

    use super::*;

    #[tokio::test]
    async fn a_study_whose_last_day_has_passed_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let toy = include_str!("../../../../simulations/scenarios/toy-job.toml");
        let mut spec = JobSpec::from_toml(toy).unwrap();
        for (hash, until) in [([1; 32], "2026-01-02"), ([2; 32], "2999-01-01")] {
            let study = Study { until: until.to_owned(), ..crate::fixtures::studies::study() };
            let (text, submitter) = (study.to_canonical().unwrap(), "researcher/ada".to_owned());
            let stored = StoredStudy { hash, text, submitter, at: 1, ended_at: None };
            store.put_study(&stored).await.unwrap();
        }
        for (study, code, expected) in [
            (
                "01",
                "unknown-study",
                "unknown-study: its study 010101010101 was for jobs until 2026-01-02",
            ),
            ("02", "unknown-study", "unknown-study"),
            (
                "01",
                "approval-refused",
                "approval-refused: a data steward there has decided against it",
            ),
            ("01", "dataset-changed", &format!("dataset-changed: {CHANGED}")),
            ("01", "budget-spent", "budget-spent"),
            (
                "01",
                "approval-refused: Ask in\u{202e}May.",
                "approval-refused: a data steward there writes: \"Ask in May.\"",
            ),
        ] {
            spec.study = Some(study.repeat(32));
            let refused =
                |reason: &str| Event::Refused(NodeIndex(1), Refusal::Final, parse_refusal(reason));
            assert_eq!(explain(&store, refused(code), &spec).await, refused(expected));
        }
    }
}
