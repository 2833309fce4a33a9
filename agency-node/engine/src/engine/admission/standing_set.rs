//! Gives a dataset its first [standing set](standing) of agencies. Only a data steward replaces it.

use tributary_job::Job;

use crate::audit::Event;
use crate::consent::{pins, standing};
use crate::engine::job::planned_epsilon;
use crate::engine::{Engine, Output, StateChange};

impl Engine {
    /// Makes the agencies of `job`, which are all that offer its dataset, the standing set if there is none yet.
    ///
    /// Only a job that the policy could approve automatically counts. Otherwise a job that comes while the federation
    /// is still being set up would fix a set that is too small for any query.
    pub(super) fn adopt_first_standing_set(&mut self, job: &Job, out: &mut Vec<Output>) {
        let (policy, agency) = (&self.setup.policy, &self.setup.agency);
        let (spec, plan) = (job.spec(), job.plan());
        if self.consent.standing_sets.contains_key(&spec.dataset) || self.missing_policy().is_some()
        {
            return;
        }
        let planned = (&*plan.kinds_to_permit(), plan.rounds_to_permit());
        let auto = policy.approval.auto.as_ref();
        let is_automatic = auto
            .is_some_and(|auto| auto.covers(spec, planned_epsilon(plan), planned))
            && spec.agencies.contains(agency)
            && policy.check(job, agency).is_ok()
            && pins::check_roster(policy.roster, &self.consent, agency, job.manifest()).is_ok();
        if !is_automatic {
            return;
        }
        let (dataset, agencies) = (spec.dataset.clone(), standing::agencies_of(spec));
        // Datasets that share a budget may have the same records, so two sets would allow the same subtraction.
        let budget = self.ledger.account_name(&dataset);
        let mut sets = self.consent.standing_sets.iter();
        if sets.any(|(other, set)| self.ledger.account_name(other) == budget && *set != agencies) {
            return;
        }
        self.consent.standing_sets.insert(dataset.clone(), agencies.clone());
        let event = Event::StandingSet {
            dataset: dataset.clone(),
            agencies: agencies.clone(),
            by: format!("the first job with all agencies, {}", job.manifest().identifier()),
        };
        out.push(Output::Persist(StateChange::FirstStandingSet { dataset, agencies }));
        out.push(Output::Audit(event));
    }
}
