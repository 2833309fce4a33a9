//! Explains, in a training job's status, why an agency refused the job. Agencies send only a code and possibly a
//! steward's message. [`tributary_control_plane::query`] does the same for queries.

use tributary_catalogue::Study;
use tributary_control_plane::query::OUTSIDE_PROJECT;
use tributary_control_plane::studies::{self, is_over};
use tributary_control_plane::unix_now;
use tributary_control_plane::view::View;
use tributary_coordinator::Event;
use tributary_job::JobSpec;
use tributary_store::Store;
use tributary_value::terminal::printable;
use tributary_wire::session::RefusalCode;

/// Number of hexadecimal digits in a study's short identifier.
const SHORT_HASH_DIGITS: usize = 12;

/// Appends an explanation to a refusal whose code is not self-explanatory.
pub(super) async fn explain_refusal(store: &Store, event: Event, spec: &JobSpec) -> Event {
    let Event::Refused(node, refusal, mut reason) = event else { return event };
    let is_code = |code: RefusalCode| reason.cause() == Some(code);
    let code = RefusalCode::ApprovalRefused;
    let message = reason.text.strip_prefix(code.as_str()).and_then(|rest| rest.strip_prefix(": "));
    if let Some(message) = message.filter(|_| is_code(code)) {
        reason.text =
            format!("{code}: the agency's data steward writes: \"{}\"", printable(message));
        return Event::Refused(node, refusal, reason);
    }
    let explanation = if is_code(RefusalCode::UnknownStudy) {
        study_expiry_message(store, spec).await
    } else if is_code(RefusalCode::ApprovalRefused) && !spec.is_query() {
        Some("the agency's data steward has refused the job".to_owned())
    } else if is_code(RefusalCode::OutsideProject) && !spec.is_query() {
        Some(OUTSIDE_PROJECT.to_owned())
    } else if is_code(RefusalCode::DatasetChanged) {
        Some("the agency's dataset has changed since the analysis began; ask again".to_owned())
    } else {
        None
    };
    if let Some(explanation) = explanation {
        reason.text += &format!(": {explanation}");
    }
    Event::Refused(node, refusal, reason)
}

/// Returns a message if the job's study has expired.
async fn study_expiry_message(store: &Store, spec: &JobSpec) -> Option<String> {
    let stored = studies::resolve(&View::unrestricted(store), spec.study.as_ref()?).await.ok()?;
    let study = Study::from_canonical(&stored.text).ok()?;
    let short_hash: String = hex::encode(stored.hash).chars().take(SHORT_HASH_DIGITS).collect();
    is_over(&study, unix_now())
        .then(|| format!("the job's study {short_hash} expired after {}", study.until))
}

#[cfg(test)]
mod tests {
    use tributary_coordinator::Refusal;
    use tributary_secagg::NodeIndex;
    use tributary_store::StoredStudy;
    use tributary_wire::reasons::stored::parse_refusal;

    use super::*;

    #[tokio::test]
    async fn refusals_are_explained_and_an_expired_study_is_named() {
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
        // Each case has the repeated byte of the study's hash (`01` has expired, `02` has not), the node's refusal, and
        // the expected text with its explanation.
        for (study, code, expected) in [
            (
                "01",
                "unknown-study",
                "unknown-study: the job's study 010101010101 expired after 2026-01-02",
            ),
            ("02", "unknown-study", "unknown-study"),
            (
                "01",
                "approval-refused",
                "approval-refused: the agency's data steward has refused the job",
            ),
            ("01", "budget-spent", "budget-spent"),
            (
                "01",
                "approval-refused: Ask in\u{202e}May.",
                "approval-refused: the agency's data steward writes: \"Ask in May.\"",
            ),
        ] {
            spec.study = Some(study.repeat(32));
            let refused =
                |reason: &str| Event::Refused(NodeIndex(1), Refusal::Final, parse_refusal(reason));
            assert_eq!(explain_refusal(&store, refused(code), &spec).await, refused(expected));
        }
    }
}
