//! Announces studies that ended early because the requester closed them or lost access. Otherwise a data steward might
//! treat such a study as open. Only agencies that have received the study are notified, once per session.
//!
//! The announcement waits until no running or waiting job names the study, except a job that is held because its
//! submitter has left.

use std::collections::{BTreeSet, HashMap, HashSet};

use tributary_catalogue::Study;
use tributary_control_plane::unix_now;
use tributary_store::access::revoked_members::member_of;
use tributary_value::calendar::format_utc_date;
use tributary_wire::Text;
use tributary_wire::session::{StudyOffer, ToNode};

use super::Hub;
use super::studies::has_room;

/// The agencies that were offered a study, and those notified of its end.
#[derive(Debug, Default)]
pub(super) struct StudyDelivery {
    /// Agencies that were offered the study since the service started.
    pub(super) offered_to: HashSet<String>,
    /// The reason why the study ended, if it has.
    pub(super) ended: Option<Text>,
    /// For each agency, the id of the latest session in which it was notified that the study has ended.
    notified_sessions: HashMap<String, u64>,
}

impl StudyDelivery {
    /// Marks the study as ended and records the reason.
    pub(super) fn end(&mut self, study: &Study, submitter: &str) {
        // A charter is the study that an agency approves to join a project.
        if let Some(project) = study.charter_project() {
            self.ended = Some(Text::clipped(format!("the project {project} is closed")));
            return;
        }
        // `member_of` strips the suffix that marks a revoked member, so the two names differ only after a revocation.
        let requester = member_of(submitter);
        let reason = match (requester == submitter, &study.project) {
            (false, _) => "no longer has access",
            (true, None) => "has closed it or has lost their role",
            (true, Some(_)) => "has closed it or has left its project",
        };
        self.ended = Some(Text::clipped(format!("{requester}, who requested the study, {reason}")));
    }
}

impl Hub {
    /// Announces the end of each ended study to the agencies that know the study and have not been notified in their
    /// current session.
    pub(super) fn send_study_ends(&mut self) {
        if !self.studies.all.iter().any(|known| known.delivery.ended.is_some()) {
            return;
        }
        let running = self.jobs.iter().filter(|job| !job.has_lost_submitter).map(|job| &job.spec);
        let waiting = self.waiting.values().map(|waiting| waiting.gathering.spec());
        let in_use = running.chain(waiting).filter_map(|spec| spec.study.clone());
        let in_use: BTreeSet<String> = in_use.collect();
        let today = format_utc_date(unix_now());
        for known in &mut self.studies.all {
            let Some(reason) = known.delivery.ended.clone() else { continue };
            if known.study.until < today || in_use.contains(&hex::encode(known.hash)) {
                continue;
            }
            for (agency, session) in &self.sessions {
                let agency_knows_study = known.is_known_to(agency);
                if !agency_knows_study
                    || known.delivery.notified_sessions.get(agency) == Some(&session.id)
                {
                    continue;
                }
                let end = StudyOffer { ended: Some(reason.clone()), ..known.offer.clone() };
                if has_room(session) && session.frames.try_send(ToNode::StudyOffer(end)).is_ok() {
                    known.delivery.notified_sessions.insert(agency.clone(), session.id);
                }
            }
        }
    }
}
