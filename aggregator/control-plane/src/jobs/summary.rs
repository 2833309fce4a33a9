//! Derives the summary that every party sees from a job's status. This is the only place that decides what a job waits
//! for, how long it will take and whether it stands still.

use std::collections::BTreeMap;

use serde::Serialize;
use tributary_daemon::process::ErrorCode;
use tributary_store::JobState;
use tributary_store::access::revoked_members::is_detached;
use tributary_wire::reasons::{EndReason, PauseReason, RefusalReason, WaitReason};
use tributary_wire::session::{RefusalCode, RefusalDetail};
use tributary_wire::summary::{Cause, JobSummary, Responsible, Wait};

use super::status::JobStatus;

impl JobStatus {
    /// Returns the job's summary.
    pub fn summary(&self) -> JobSummary {
        let mut waits = match self.state {
            JobState::Done | JobState::Failed => Vec::new(),
            _ if self.held => self.waits_on_hold(),
            JobState::Waiting if !self.revoked.is_empty() => {
                vec![wait(Cause::AgencyRevoked, &self.revoked)]
            }
            JobState::Waiting => vec![self.wait_in_queue()],
            JobState::Training => self.waits_after_start(),
        };
        let held_since = self.held_since.clone().filter(|_| !self.held);
        let is_overdue = self.round > 0 || held_since.is_some();
        let needs_action = waits.iter().any(|wait| match wait.cause.responsible() {
            Some(Responsible::Steward | Responsible::NodeOperator) => is_overdue,
            Some(
                Responsible::AggregatorOperator
                | Responsible::HeldJobSubmitter
                | Responsible::Submitter,
            ) => true,
            None => false,
        });
        let stands_still = needs_action && waits.iter().all(|wait| wait.cause != Cause::Held);
        // The missing agencies' own causes decide whether anybody has to act.
        if let Some(missing) =
            self.missing_weight.as_ref().filter(|_| is_overdue && !waits.is_empty())
        {
            waits.push(wait(Cause::Weight, &missing.agencies));
        }
        let is_advancing = self.state == JobState::Training
            && waits.iter().all(|wait| matches!(wait.cause, Cause::Turn | Cause::NextAttempt));
        let rounds_left = u64::from(self.rounds.saturating_sub(self.round));
        let round_millis = self.round_millis.filter(|_| is_advancing);
        JobSummary {
            round: self.round,
            rounds: self.rounds,
            remaining_seconds: round_millis.map(|millis| millis.saturating_mul(rounds_left) / 1000),
            slowest: self.slowest.clone().filter(|_| is_advancing),
            slowest_is_link: self.slowest_is_link && is_advancing,
            missed_rounds: self.missed_rounds.clone(),
            waits,
            stands_still,
            held_since,
        }
    }

    /// Returns the status as `job status --json` prints it: with its summary, and with that summary as one line.
    pub fn with_summary(&self) -> impl Serialize {
        #[derive(Serialize)]
        struct Printed<'a> {
            #[serde(flatten)]
            status: &'a JobStatus,
            summary_text: String,
            summary: JobSummary,
            #[serde(skip_serializing_if = "Option::is_none")]
            error_code: Option<&'static str>,
        }
        let summary = self.summary();
        Printed {
            status: self,
            summary_text: summary.describe(),
            summary,
            error_code: self.error_code().map(ErrorCode::name),
        }
    }

    /// Returns the code of the job's failure, if it has failed.
    pub fn error_code(&self) -> Option<ErrorCode> {
        (self.state == JobState::Failed).then(|| match &self.end_reason {
            Some(EndReason::Cancelled) => ErrorCode::JobCancelled,
            Some(EndReason::Refused(refusal)) => ErrorCode::from_refusal(&refusal.reason),
            Some(EndReason::NotAccepted { agencies })
                if agencies.iter().any(|agency| !self.missing.contains(agency)) =>
            {
                ErrorCode::AwaitingApproval
            }
            Some(EndReason::NotAccepted { .. } | EndReason::AgenciesLost { .. }) => {
                ErrorCode::TooFewAgencies
            }
            Some(EndReason::Completed | EndReason::AggregatorUpgraded | EndReason::Other)
            | None => ErrorCode::JobFailed,
        })
    }

    /// Also lists the agencies that would still defer or miss the job if it were resumed.
    fn waits_on_hold(&self) -> Vec<Wait> {
        let cause = match self.pause_reason {
            _ if is_detached(&self.submitter) => Cause::SubmitterLeft,
            Some(PauseReason::EmptyRounds) => Cause::EmptyRounds,
            Some(PauseReason::Dropouts) => Cause::Dropouts,
            Some(PauseReason::RecordCount) => Cause::RecordCount,
            Some(PauseReason::CutAnswers) => Cause::CutAnswers,
            Some(PauseReason::MisreadRows) => Cause::MisreadRows,
            _ => Cause::Held,
        };
        let mut causes = self.deferral_causes();
        causes.extend(self.missing.iter().map(|name| (name, Cause::Connection)));
        causes.extend(self.revoked.iter().map(|name| (name, Cause::AgencyRevoked)));
        [vec![wait(cause, &[])], group(causes)].concat()
    }

    fn wait_in_queue(&self) -> Wait {
        match &self.wait_reason {
            Some(WaitReason::AgenciesMissing { agencies }) => wait(Cause::Dataset, agencies),
            Some(WaitReason::AgenciesOutdated { agencies }) => wait(Cause::Upgrade, agencies),
            Some(WaitReason::ProjectNotJoined { agencies }) => wait(Cause::Project, agencies),
            Some(WaitReason::Held) => wait(Cause::Held, &[]),
            Some(WaitReason::NoCapacity) => wait(Cause::Capacity, &[]),
            Some(WaitReason::Damaged) => wait(Cause::Damaged, &[]),
            None => wait(Cause::Queue, &[]),
        }
    }

    /// The agencies for which a running round waits are left out, because that would tell other agencies how long each
    /// one computes.
    fn waits_after_start(&self) -> Vec<Wait> {
        let is_late = self.held_since.is_some();
        let (agencies, otherwise) = match &self.pause_reason {
            Some(PauseReason::NotAccepted { agencies }) if !is_late => (agencies, Cause::Reply),
            Some(
                PauseReason::NotAccepted { agencies } | PauseReason::TooFewAgencies { agencies },
            ) => (agencies, Cause::Participation),
            Some(PauseReason::AgenciesBusy { agencies }) => (agencies, Cause::Slot),
            Some(PauseReason::NextAttempt) if is_late => (&self.waiting_for, Cause::Failures),
            Some(PauseReason::NextAttempt) => return vec![wait(Cause::NextAttempt, &[])],
            Some(PauseReason::Turn) => return vec![wait(Cause::Turn, &[])],
            Some(PauseReason::Handover) => return vec![wait(Cause::Handover, &[])],
            Some(PauseReason::Halted) => return vec![wait(Cause::Halted, &[])],
            Some(PauseReason::StoreUnavailable) => return vec![wait(Cause::Storage, &[])],
            Some(PauseReason::Damaged) => return vec![wait(Cause::Damaged, &[])],
            // The hold is out of date, because the job has just been resumed.
            Some(
                PauseReason::Held
                | PauseReason::EmptyRounds
                | PauseReason::Dropouts
                | PauseReason::RecordCount
                | PauseReason::MisreadRows
                | PauseReason::CutAnswers,
            ) => {
                return Vec::new();
            }
            None => return group(self.deferral_causes()),
        };
        if agencies.is_empty() {
            return vec![wait(otherwise, &[])];
        }
        let mut causes: BTreeMap<_, _> = agencies.iter().map(|name| (name, otherwise)).collect();
        causes.extend(self.deferral_causes());
        for name in &self.missing {
            causes.entry(name).and_modify(|cause| *cause = Cause::Connection);
        }
        causes.extend(self.revoked.iter().map(|name| (name, Cause::AgencyRevoked)));
        group(causes)
    }

    fn deferral_causes(&self) -> BTreeMap<&String, Cause> {
        self.deferrals.iter().map(|one| (&one.agency, deferral_cause(&one.reason))).collect()
    }
}

fn deferral_cause(reason: &RefusalReason) -> Cause {
    match (reason.detail, reason.code) {
        (Some(RefusalDetail::DatasetUnreadable), _) => Cause::DatasetUnreadable,
        (Some(RefusalDetail::ModelMissing), _) => Cause::ModelMissing,
        (Some(RefusalDetail::PolicyInvalid), _) => Cause::PolicyInvalid,
        (Some(RefusalDetail::PolicyChanged), _) => Cause::PolicyChanged,
        (Some(RefusalDetail::StudyEnded), _) => Cause::StudyEnded,
        (Some(RefusalDetail::ApprovalRevoked), _) => Cause::ApprovalRevoked,
        (Some(RefusalDetail::Preparing), _) => Cause::Preparing,
        (Some(RefusalDetail::BudgetReserved), _) => Cause::BudgetReserved,
        (Some(RefusalDetail::BudgetHeld), _) => Cause::BudgetHeld,
        (Some(RefusalDetail::NotResumed), _) => Cause::NotResumed,
        (_, Some(RefusalCode::NotApproved)) => Cause::Approval,
        (_, Some(RefusalCode::OutsideHours)) => Cause::Hours,
        (_, Some(RefusalCode::Busy)) => Cause::Slot,
        _ => Cause::Participation,
    }
}

fn wait(cause: Cause, agencies: &[String]) -> Wait {
    Wait { cause, agencies: agencies.to_vec() }
}

fn group(causes: BTreeMap<&String, Cause>) -> Vec<Wait> {
    let mut by_cause = BTreeMap::<Cause, Vec<String>>::new();
    for (agency, cause) in causes {
        by_cause.entry(cause).or_default().push(agency.clone());
    }
    by_cause.into_iter().map(|(cause, agencies)| Wait { cause, agencies }).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn summary(changes: &[&Value]) -> JobSummary {
        let mut status = json!({"id": "a", "name": "a", "submitter": "local", "state": "training", "reason": "",
            "round": 25, "rounds": 100, "attempt": 0, "step": "", "waiting_for": ["va"], "missing": [],
            "sits_out": {}, "survivors_last": [], "round_millis": 4000, "slowest": "nih"});
        for change in changes {
            status.as_object_mut().unwrap().extend(change.as_object().unwrap().clone());
        }
        serde_json::from_value::<JobStatus>(status).unwrap().summary()
    }

    #[test]
    fn running_round_has_an_estimate_and_does_not_name_who_is_still_computing() {
        assert_eq!(
            summary(&[]).describe(),
            "round 25 of 100; remaining: about 5 minutes at the current pace; slowest agency: nih"
        );
        assert_eq!(summary(&[&json!({"state": "failed"})]).describe(), "round 25 of 100");
    }

    #[test]
    fn each_agency_is_named_once_with_its_own_cause_and_without_its_text() {
        let summary = summary(&[&json!({
            "pause_reason": {"code": "not-accepted", "agencies": ["cdc", "doe", "ed", "hhs", "nih", "va"]},
            "missing": ["ed"],
            "deferrals": [
                {"agency": "nih", "refusal": "not-approved", "text": "secret"},
                {"agency": "va", "refusal": "not-approved", "text": "secret"},
                {"agency": "hhs", "refusal": "not-approved", "detail": "policy-invalid", "text": "secret"},
                {"agency": "cdc", "refusal": "from-newer-software", "text": "secret"},
            ],
        })]);
        let waits = summary.waits.iter();
        let waits: Vec<_> = waits.map(|wait| (wait.cause, wait.agencies.join(" "))).collect();
        let expected = [
            (Cause::Approval, "nih va"),
            (Cause::Connection, "ed"),
            (Cause::PolicyInvalid, "hhs"),
            (Cause::Participation, "cdc"),
            (Cause::Reply, "doe"),
        ];
        assert_eq!(waits, expected.map(|(cause, names)| (cause, names.to_owned())));
        assert!(!serde_json::to_string(&summary).unwrap().contains("secret"));
        assert_eq!((summary.remaining_seconds, summary.slowest), (None, None));
    }

    #[test]
    fn held_job_also_lists_what_it_would_wait_for() {
        let summary = summary(&[&json!({
            "held": true,
            "missing": ["doe", "ed"],
            "deferrals": [{"agency": "nih", "refusal": "not-approved", "text": ""}],
        })]);
        let expected = [
            wait(Cause::Held, &[]),
            wait(Cause::Approval, &["nih".into()]),
            wait(Cause::Connection, &["doe".into(), "ed".into()]),
        ];
        assert_eq!((summary.waits, summary.stands_still), (expected.into(), false));
    }

    #[test]
    fn cause_names_the_person_who_can_remove_it() {
        let pause = json!({"pause_reason": {"code": "too-few-agencies", "agencies": ["va"]}});
        let reply = |code: &str, detail: &str| json!({"deferrals": [{"agency": "va", "refusal": code, "detail": detail, "text": ""}]});
        let empty = json!({"held": true, "pause_reason": {"code": "empty-rounds"}});
        let left = json!({"held": true, "submitter": "researcher/ada (revoked 2026-01-01)"});
        for (change, cause, who) in [
            (reply("not-approved", "study-ended"), "study-ended", "a data steward at va"),
            (reply("busy", "not-resumed"), "not-resumed", "the node's operator at va"),
            (reply("busy", "budget-held"), "budget-held", "the held job's submitter"),
            (json!({"missing": ["va"], "revoked": ["va"]}), "agency-revoked", "the aggregator's"),
            (empty, "empty-rounds", "the job's submitter"),
            (left, "submitter-left", "the aggregator's"),
        ] {
            let summary = summary(&[&pause, &change]);
            let [wait] = &summary.waits[..] else { panic!("{summary:?}") };
            assert_eq!((wait.cause.code(), summary.stands_still), (cause, true));
            assert!(wait.describe_responsible().unwrap().starts_with(who), "{cause}");
            assert_eq!(summary.needs("va"), who.ends_with("va"), "{cause}");
        }
    }

    #[test]
    fn job_stands_still_only_if_somebody_must_act_and_the_wait_is_not_the_usual_one() {
        let deferred = |code: &str| {
            json!({"pause_reason": {"code": "too-few-agencies", "agencies": ["va"]},
                "deferrals": [{"agency": "va", "refusal": code, "text": ""}]})
        };
        let pause = |code: &str| json!({"pause_reason": {"code": code}});
        let (steward, hours) = (deferred("not-approved"), deferred("outside-hours"));
        let (new, late) = (json!({"round": 0}), json!({"held_since": "2026-01-01T00:00:00Z"}));
        for (changes, expected) in [
            (&[&steward][..], true),
            (&[&steward, &new], false),
            (&[&steward, &new, &late], true),
            (&[&steward, &late, &json!({"held": true})], false),
            (&[&hours, &late], false),
            (&[&pause("next-attempt")], false),
            (&[&pause("next-attempt"), &late], true),
            (&[&pause("halted"), &new], true),
            (&[&steward, &json!({"state": "failed"})], false),
        ] {
            assert_eq!(summary(changes).stands_still, expected, "{changes:?}");
        }
    }
}
