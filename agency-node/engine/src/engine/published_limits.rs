//! The policy and budget limits that this node publishes to the aggregator if `publish_limits` is set, and
//! its pinned keys, which it always publishes.
//!
//! The limits are sent in a heartbeat frame, and do not depend on any data record.

use std::collections::BTreeMap;

use tributary_catalogue::{
    AutomaticLimits, Budget, Limits, Peers, PublishedPolicy, Remaining, is_publishable_name,
};
use tributary_job::Operation;
use tributary_job::period::Period;
use tributary_job::plan::memory::NodeCapacity;
use tributary_wire::limits::MAX_LIMITS_BYTES;
use tributary_wire::session::FromNode;

use super::{Engine, Now};
use crate::policy::RosterTrust;

impl Engine {
    /// Returns a frame with the limits and the pinned keys, or `None` if they have not changed since they were last sent
    /// in this session.
    pub fn limits_update(&mut self, now: &Now) -> Option<FromNode> {
        let published = PublishedPolicy { limits: self.published_limits(now), peers: self.peers() };
        if published == self.published {
            return None;
        }
        let mut json = published.to_json();
        if json.len() > MAX_LIMITS_BYTES {
            json = PublishedPolicy { peers: None, ..published.clone() }.to_json();
        }
        self.published = published;
        Some(FromNode::Limits(json.into_bytes()))
    }

    /// Returns the pinned keys, or `None` if this node accepts every roster or has no valid policy.
    fn peers(&self) -> Option<Peers> {
        let accepts_unpinned = self.setup.policy.roster != RosterTrust::Pinned;
        let accepts_all = accepts_unpinned && self.consent.peers.is_empty();
        (!accepts_all && self.missing_policy().is_none()).then(|| Peers {
            pinned: self.consent.peers.clone(),
            accepts_unpinned,
            unreviewed_colluders: self
                .setup
                .policy
                .approval
                .unreviewed_colluders(self.consent.peers.len()),
        })
    }

    /// Returns the limits of each dataset that is neither retired nor withdrawn. The map is empty unless the node has a
    /// valid policy that sets `publish_limits`.
    fn published_limits(&self, now: &Now) -> BTreeMap<String, Limits> {
        if !self.setup.policy.publish_limits || self.missing_policy().is_some() {
            return BTreeMap::new();
        }
        let is_offered =
            |name: &&String| !self.retired.contains(*name) && self.check_withdrawn(name).is_ok();
        let offered = self.setup.datasets.keys().filter(is_offered);
        offered.map(|name| (name.clone(), self.dataset_limits(name, now))).collect()
    }

    fn dataset_limits(&self, dataset: &str, now: &Now) -> Limits {
        let policy = &self.setup.policy;
        let families = policy.model_families.iter().filter(|family| is_publishable_name(family));
        let budget = self.dataset_budget(dataset, now);
        let remaining = budget.and_then(|budget| budget.remaining);
        Limits {
            allows_dataset: policy.datasets.iter().any(|allowed| allowed == dataset),
            project_required: policy.approval.project_required,
            modes: policy.modes.iter().map(|mode| mode.name().to_owned()).collect(),
            model_families: families.cloned().collect(),
            operations: policy.operations.iter().map(|kind| kind.name().to_owned()).collect(),
            max_epsilon_per_job: policy.max_epsilon_per_job,
            max_epsilon_per_year: policy.max_epsilon_per_year,
            max_delta: policy.max_delta,
            min_survivors: policy.min_survivors,
            min_colluders: policy.min_colluders,
            min_corrupt_fraction: policy.min_corrupt_fraction,
            unreviewed_colluders: policy.approval.unreviewed_colluders(self.consent.peers.len()),
            max_rounds: policy.max_rounds,
            max_parameters: policy.max_parameters,
            max_local_epochs: policy.max_local_epochs,
            max_cells: policy.max_cells,
            exact_analyses: policy.exact_analyses,
            agency_effects: policy.agency_effects,
            capacity: Some(NodeCapacity {
                memory_mib: policy.max_memory_mib,
                prepared_mib: policy.prepared_limit_mib,
            }),
            budget,
            automatic: self.automatic_limits(dataset),
            periods: remaining
                .map(|whole| self.remaining_by_period(dataset, whole.is_shared, now))
                .unwrap_or_default(),
        }
    }

    fn automatic_limits(&self, dataset: &str) -> Option<AutomaticLimits> {
        let approval = &self.setup.policy.approval;
        let auto = approval.auto.as_ref().filter(|_| approval.required)?;
        let operations = Operation::ALL.into_iter().filter(|kind| auto.allows(*kind));
        auto.datasets.iter().any(|listed| listed == dataset).then(|| AutomaticLimits {
            agencies: self.consent.standing_sets.get(dataset).cloned().unwrap_or_default(),
            operations: operations.map(|kind| kind.name().to_owned()).collect(),
            max_epsilon: auto.max_epsilon,
            max_rounds: auto.max_rounds,
        })
    }

    fn remaining_by_period(
        &self,
        dataset: &str,
        is_shared: bool,
        now: &Now,
    ) -> BTreeMap<Period, Remaining> {
        let mut periods = BTreeMap::new();
        // Without a date, a job cannot choose among the periods of a shared budget.
        if self.ledger.date_rule(dataset).is_some() {
            for (period, account) in self.ledger.period_accounts(dataset) {
                let (share, unreserved_share) =
                    account.remaining_shares(self.setup.policy.max_epsilon_per_year, now.time());
                periods.insert(period, Remaining { share, unreserved_share, is_shared });
            }
        }
        periods
    }

    fn dataset_budget(&self, dataset: &str, now: &Now) -> Option<Budget> {
        let (policy, account) = (&self.setup.policy, self.ledger.account(dataset)?);
        let remaining = policy.publish_budget.then(|| {
            // A job can name the period of which most is left, but on a dataset without a date it needs every account.
            let choose = if self.ledger.date_rule(dataset).is_some() { f64::max } else { f64::min };
            let accounts = self.ledger.default_accounts(dataset).into_iter();
            let (share, unreserved_share) = accounts
                .map(|account| account.remaining_shares(policy.max_epsilon_per_year, now.time()))
                .reduce(|first, second| (choose(first.0, second.0), choose(first.1, second.1)))
                .unwrap_or_default();
            let account_name = self.ledger.account_name(dataset);
            let is_shared =
                self.ledger.shared().values().any(|shared| Some(shared.as_str()) == account_name);
            Remaining { share, unreserved_share, is_shared }
        });
        Some(Budget { epsilon: account.limit.epsilon, delta: account.limit.delta, remaining })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{Federation, JOB, now, policy};
    use crate::policy::Policy;

    #[test]
    fn limits_are_sent_only_if_publishing_is_enabled_and_they_changed() {
        let mut federation = Federation::new(JOB);
        let engine = &mut federation.engines[0];
        let published = |engine: &mut Engine, publish_limits, publish_budget| {
            engine.set_policy(Policy { publish_limits, publish_budget, ..policy() });
            let FromNode::Limits(json) = engine.limits_update(&now())? else { panic!() };
            Some(PublishedPolicy::from_json(&json).limits)
        };
        let remaining = |published: Option<BTreeMap<String, Limits>>| {
            published.unwrap()["d"].budget.unwrap().remaining
        };
        assert_eq!(published(engine, false, false), None);
        assert_eq!(remaining(published(engine, true, false)), None);
        assert_eq!(published(engine, true, false), None);
        assert_eq!(remaining(published(engine, true, true)).unwrap().share, 1.0);
        // A new session starts, so the limits are sent again although they are unchanged.
        engine.hello("test");
        assert_eq!(published(engine, true, true).unwrap()["d"].max_rounds, policy().max_rounds);
        assert_eq!(published(engine, false, false), Some(BTreeMap::new()));
    }

    #[test]
    fn pinned_keys_are_published_whenever_they_change() {
        let mut federation = Federation::new(JOB);
        let engine = &mut federation.engines[0];
        let published = |engine: &mut Engine| {
            let FromNode::Limits(json) = engine.limits_update(&now())? else { panic!() };
            PublishedPolicy::from_json(&json).peers
        };
        engine.set_policy(Policy { roster: RosterTrust::Pinned, ..policy() });
        assert!(!published(engine).unwrap().trusts("b", "1234"));
        assert_eq!(published(engine), None);
        engine.consent.peers.insert("b".into(), "1234".into());
        let peers = published(engine).unwrap();
        assert!(peers.trusts("b", "1234") && !peers.trusts("b", "5678"));
        engine.set_policy(Policy { roster: RosterTrust::FirstUse, ..policy() });
        let peers = published(engine).unwrap();
        assert!(peers.trusts("c", "9abc") && !peers.trusts("b", "5678"));
    }
}
