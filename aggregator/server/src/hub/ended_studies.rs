//! Studies that have ended before their last day, by whoever asked for them or with their access: agencies that know one hear
//! of it once in each session, so that no data steward decides about it or believes it open. Others never hear of it.
//!
//! A job that goes on all the same needs its study: it ends first.

use std::collections::{BTreeSet, HashMap, HashSet};

use tributary_control_plane::unix_now;
use tributary_job::catalogue::Study;
use tributary_store::access::former::member_of;
use tributary_value::calendar::utc_day;
use tributary_wire::Text;
use tributary_wire::session::{StudyOffer, ToNode};

use super::Hub;
use super::studies::has_room;

/// Who knows a study, and who has heard of its end.
#[derive(Debug, Default)]
pub(super) struct Heard {
    /// Agencies that were asked about it since this service began.
    pub(super) asked: HashSet<String>,
    /// Why it has ended, once it has.
    pub(super) ended: Option<Text>,
    /// Number of the session in which each agency has heard of that.
    told: HashMap<String, u64>,
}

impl Heard {
    /// The study has ended.
    pub(super) fn end(&mut self, study: &Study, submitter: &str) {
        if let Some(project) = study.charter_of() {
            self.ended = Some(Text::clipped(format!("the project {project} is closed")));
            return;
        }
        let who = member_of(submitter);
        let what = match (who == submitter, &study.project) {
            (false, _) => "has no access any more",
            (true, None) => "has closed it or has lost their role",
            (true, Some(_)) => "has closed it or is in its project no more",
        };
        self.ended = Some(Text::clipped(format!("{who}, who had asked for it, {what}")));
    }
}

impl Hub {
    /// Tells agencies of the ends that they have yet to hear of in their sessions.
    pub(super) fn send_ends(&mut self) {
        if !self.studies.all.iter().any(|known| known.heard.ended.is_some()) {
            return;
        }
        let running = self.jobs.iter().map(|job| &job.spec);
        let waiting = self.waiting.values().map(|waiting| waiting.gathering.spec());
        let in_use = running.chain(waiting).filter_map(|spec| spec.study.clone());
        let in_use: BTreeSet<String> = in_use.collect();
        let today = utc_day(unix_now());
        for known in &mut self.studies.all {
            let Some(why) = known.heard.ended.clone() else { continue };
            if known.study.until < today || in_use.contains(&hex::encode(known.hash)) {
                continue;
            }
            for (agency, session) in &self.sessions {
                let knows = known.is_known_to(agency);
                if !knows || known.heard.told.get(agency) == Some(&session.id) {
                    continue;
                }
                let end = StudyOffer { ended: Some(why.clone()), ..known.offer.clone() };
                if has_room(session) && session.frames.try_send(ToNode::StudyOffer(end)).is_ok() {
                    known.heard.told.insert(agency.clone(), session.id);
                }
            }
        }
    }
}
