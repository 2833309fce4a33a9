//! The policy for custom neural networks (the model family `graph`): which may run at this node, and which of those may
//! be approved automatically.
//!
//! With noise, the privacy guarantee holds for any network. Without noise, a crafted network or crafted initial
//! parameters can leak individual records into the sum. This module identifies a network only by its hash.

use tributary_job::{Job, JobSpec};
use tributary_wire::session::RefusalCode;

use super::PolicyError;
use super::{Policy, Refusal};

/// Returns the hash of the job whose released model is the base of a custom network. A node takes such a base from its own
/// copy of that release, so it needs no permission to download.
pub fn job_of_base(spec: &JobSpec) -> Option<&str> {
    let base = spec.model.family().custom_network()?.base.as_ref()?;
    let hash = spec.base_stages.last()?.job_hash.as_str();
    // Without a commit, no download is possible. The hash becomes part of a path.
    (base.revision.is_none() && is_hash(hash) && !spec.model.carries_base()).then_some(hash)
}

fn is_hash(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|c| c.is_ascii_digit() || (b'a'..=b'f').contains(&c))
}

impl Policy {
    /// Returns whether the policy allows custom networks.
    pub fn allows_networks(&self) -> bool {
        self.model_families.iter().any(|family| family == "graph")
    }

    /// Returns whether a job's custom network is listed in the policy's `graphs`. Returns true for a built-in model
    /// family, which needs no entry.
    pub fn lists_network(&self, spec: &JobSpec) -> bool {
        let Some(network) = spec.model.family().custom_network() else { return true };
        let hash = network.hash();
        self.graphs.iter().flatten().any(|listed| *listed == hash)
    }

    /// Checks that a job's custom network may run at this node. Without noise, the network must be listed, and must
    /// start from seeded random parameters instead of another job's model.
    ///
    /// # Errors
    /// Returns a refusal for the rule that the job violates.
    pub(super) fn check_network(&self, job: &Job) -> Result<(), Refusal> {
        let spec = job.spec();
        let Some(network) = spec.model.family().custom_network() else { return Ok(()) };
        let refuse = |why: &str| {
            let text = format!("graph {}{why}", network.hash());
            Err(Refusal::new(RefusalCode::PolicyOperation, text))
        };
        self.check_tensor_file(job)?;
        let (is_private, is_listed) = (spec.privacy.mode.is_private(), self.lists_network(spec));
        if !is_listed && self.graphs.is_some() {
            return refuse(" is not listed in the policy's `graphs`");
        }
        if !is_listed && !is_private {
            return refuse(" must be listed in the policy's `graphs` to train without noise");
        }
        if !is_private && job.manifest().start.is_some() {
            return refuse(" may not start from another job's model when it trains without noise");
        }
        Ok(())
    }

    /// Checks the size and the origin of a job's tensor file, before any of it is fetched.
    fn check_tensor_file(&self, job: &Job) -> Result<(), Refusal> {
        let carried = job.spec().model.tensor_file().filter(|_| !job.manifest().is_simulated());
        let Some(carried) = carried else { return Ok(()) };
        let (mib, limit) = (carried.file.bytes.div_ceil(1 << 20), self.max_assets_mib);
        if mib > limit {
            let text = format!(
                "the tensor file has {mib} MiB, and the policy's max_assets_mib allows {limit}"
            );
            return Err(Refusal::new(RefusalCode::PolicyOperation, text));
        }
        let last_stage = job.spec().base_stages.last().map(|stage| stage.job_hash.as_str());
        if carried.origin.is_none()
            || carried.origin_job().is_some_and(|hash| Some(hash) != last_stage)
        {
            let text = "the tensor file needs an origin, and a job that is its origin must be the last of base_stages";
            return Err(Refusal::new(RefusalCode::BadManifest, text));
        }
        Ok(())
    }

    /// Validates the entries of `graphs`.
    ///
    /// # Errors
    /// Returns the first entry that is not a hash.
    pub(super) fn check_graphs(&self) -> Result<(), PolicyError> {
        match self.graphs.iter().flatten().find(|listed| !is_hash(listed)) {
            Some(invalid) => Err(PolicyError::GraphHash(invalid.clone())),
            None => Ok(()),
        }
    }
}
