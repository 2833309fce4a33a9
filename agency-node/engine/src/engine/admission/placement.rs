//! Decides whether a job's records are kept on disk or in memory.
//!
//! The decision affects the reply to an offer, so it uses the declared counts and never the store's actual size.

use tributary_job::plan::{TableSize, frozen_feature_bytes};
use tributary_job::{Job, JobHash, Placement};

use crate::engine::loading::JobInput;
use crate::engine::{Engine, EngineSetup};
use crate::policy::resources;

impl Engine {
    /// Returns the placement of an accepted job, or the one that an offered job would get now.
    pub(super) fn place(&self, job: &Job) -> Placement {
        if let Some(accepted) = self.jobs.get(&job.hash().0) {
            return accepted.placement;
        }
        let others = self.list_reservations(job, Placement::Memory).into_iter();
        let reserved = others.map(|(_, bytes)| bytes).fold(0, u64::saturating_add);
        Placement::choose(
            self.setup.prepared_bytes(job),
            self.setup.policy.prepared_limit_mib,
            reserved,
        )
    }

    /// Returns the bytes that each job reserves on disk, if `job` has this placement.
    pub(in crate::engine) fn list_reservations(
        &self,
        job: &Job,
        placement: Placement,
    ) -> Vec<(JobHash, u64)> {
        let others = self.jobs.training.iter().filter(|other| other.job.hash() != job.hash());
        let all = others.map(|other| (&*other.job, other.placement)).chain([(job, placement)]);
        let on_disk = all.filter(|(_, placement)| *placement == Placement::Disk);
        on_disk.filter_map(|(job, _)| Some((job.hash(), self.setup.prepared_bytes(job)?))).collect()
    }

    /// Whether a training job's records fit into its share of the policy's memory, together with all their frozen features.
    /// Admission counts only a cache of them.
    pub(in crate::engine) fn fits_memory_with_features(&self, job: &Job) -> bool {
        let features =
            frozen_feature_bytes(job.spec()).saturating_mul(job.declared_by(&self.setup.agency));
        let needed =
            || self.setup.memory_mib(job, Placement::Memory).saturating_add(features >> 20);
        let share = self.setup.policy.max_memory_mib
            / u64::from(self.setup.policy.max_training_jobs.max(1));
        let others = self
            .jobs
            .training
            .iter()
            .filter(|other| other.is_loaded() && other.job.hash() != job.hash());
        let taken = || others.map(|other| self.setup.memory_mib(&other.job, other.placement)).sum();
        !job.spec().is_query()
            && needed() <= share.min(self.setup.policy.max_memory_mib.saturating_sub(taken()))
    }

    /// Places a job after a restart, which forgets the placements. If the job fits only on disk, it takes the room of the jobs
    /// that were restored before it and also fit into memory.
    pub(crate) fn place_stored_job(&mut self, job: &Job) -> Placement {
        let (setup, policy) = (&self.setup, &self.setup.policy);
        let fits_memory =
            |job: &Job| setup.memory_mib(job, Placement::Memory) <= policy.max_memory_mib;
        let alone = resources::placement(job, job.declared_by(&setup.agency), policy);
        while self.place(job) != alone && !fits_memory(job) {
            let mut others = self.jobs.training.iter_mut();
            let movable =
                others.find(|other| other.placement == Placement::Disk && fits_memory(&other.job));
            let Some(other) = movable else { break };
            (other.placement, other.input) = (Placement::Memory, JobInput::Unloaded);
        }
        self.place(job)
    }
}

impl EngineSetup {
    fn prepared_bytes(&self, job: &Job) -> Option<u64> {
        job.plan().prepared_bytes(job.spec(), job.declared_by(&self.agency))
    }

    /// Estimates a job's memory at this node, from this agency's declared count.
    pub(in crate::engine) fn memory_mib(&self, job: &Job, placement: Placement) -> u64 {
        let table = TableSize::upper_bound(job.declared_by(&self.agency));
        resources::placed_memory_mib(job, &table, placement, &self.policy)
    }
}

#[cfg(test)]
mod tests {
    use tributary_training::BuiltInTrainer;
    use tributary_wire::session::{JobDecision, RefusalCode};

    use super::*;
    use crate::fixtures::{Federation, JOB, policy};
    use crate::policy::Policy;

    /// Returns a federation with a job on a million declared pictures, which take 496 MiB on disk or in memory. The
    /// job needs about 260 MiB of memory besides.
    fn with_pictures(max_memory_mib: u64, prepared_limit_mib: Option<u64>) -> Federation {
        let model = "family = 'cnn'\nimage = { height = 8, width = 8, channels = 1 }\nchannels = [2]\nkernel = 3";
        let job = JOB
            .replace(
                "kind = \"numeric\", column = \"x\"",
                "kind = 'block', prefix = 'x', count = 64",
            )
            .replace("family = \"mlp\"\nhidden = []", model);
        let header: Vec<_> = (0..64).map(|pixel| format!("x{pixel}")).collect();
        let table = format!("{},y\n{}1\n", header.join(","), "0,".repeat(64));
        let mut federation = Federation::with_declared_records(1_000_000, &job, vec![table; 5]);
        let engine = &mut federation.engines[0];
        engine.setup.policy.prepared_limit_mib = prepared_limit_mib;
        // No round runs, so any trainer will do.
        let linear = Federation::new(JOB).job.spec().model.clone();
        engine.setup.trainers =
            std::sync::Arc::new(move |_, _| Ok(Box::new(BuiltInTrainer::new(&linear, 64, 1))));
        let model_families = vec!["cnn".into()];
        engine.set_policy(Policy {
            model_families,
            max_memory_mib,
            max_training_jobs: 2,
            ..policy()
        });
        federation
    }

    fn offer(federation: &mut Federation, nonce: &str) -> Result<Placement, RefusalCode> {
        federation.change(|manifest| manifest.nonce = nonce.into());
        match federation.answer(0) {
            JobDecision::Refused { code, .. } => Err(code),
            _ => Ok(federation.engines[0].place(&federation.job)),
        }
    }

    #[test]
    fn a_node_judges_only_its_own_declared_count() {
        let mut federation = Federation::new(JOB);
        federation.change(|manifest| manifest.roster[1].declared_records = 10_000_000);
        let policy = Policy { max_memory_mib: 300, ..policy() };
        assert!(policy.check(&federation.job, "b").unwrap_err().text.contains("MiB of memory"));
        federation.engines[0].set_policy(policy);
        assert_eq!(federation.answer(0), JobDecision::Accepted);
    }

    #[test]
    fn a_job_beyond_the_store_uses_memory_or_waits_for_the_store() {
        let (disk, memory) = (Ok(Placement::Disk), Ok(Placement::Memory));
        for (memory_mib, store_mib, expected) in [
            (2000, None, [memory, memory]),
            (2000, Some(200), [memory, memory]),
            (2000, Some(500), [disk, memory]),
            (600, Some(1000), [disk, disk]),
            (600, Some(500), [disk, Err(RefusalCode::Busy)]),
            (600, Some(200), [Err(RefusalCode::PolicyOperation); 2]),
        ] {
            let mut federation = with_pictures(memory_mib, store_mib);
            let outcomes = ["01", "02"].map(|nonce| offer(&mut federation, nonce));
            assert_eq!(outcomes, expected, "{memory_mib} {store_mib:?}");
        }
    }

    #[test]
    fn after_a_restart_the_store_goes_to_the_job_that_needs_it() {
        let mut federation = with_pictures(1100, Some(1000));
        assert_eq!(offer(&mut federation, "01"), Ok(Placement::Disk));
        let smaller = federation.job.clone();
        federation.change(|manifest| manifest.roster[0].declared_records = 2_000_000);
        let engine = &mut federation.engines[0];
        assert_eq!(engine.place_stored_job(&federation.job), Placement::Disk);
        assert_eq!(engine.place(&smaller), Placement::Memory);
    }
}
