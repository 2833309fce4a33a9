//! In a round that adds no noise, the node caches its vector until the round is certified, so that a repeated attempt
//! resends the vector without recomputing it.
//!
//! Like all round secrets, the vector is only in memory. After a restart it is recomputed from the round's seed and
//! should be bit-identical. The budget ledger rejects a vector that differs. This module is independent of masking.

use zeroize::Zeroizing;

/// A vector that may already have been sent.
pub(in crate::engine) struct CachedVector {
    /// The seed of the round's randomness, derived from this node's private signing key, the job and the model state
    /// before the round.
    pub(in crate::engine) seed: [u8; 32],
    /// The round.
    pub(in crate::engine) round: u32,
    /// The dataset version from which the vector was computed. After a change of the dataset, the vector is used
    /// only if it has been charged.
    pub(in crate::engine) dataset_version: String,
    /// The vector's bit-packed elements before masking.
    pub(in crate::engine) lanes: Zeroizing<Vec<u8>>,
    /// The agency's next private state (SCAFFOLD control variate or personalised tensors), which takes effect if the
    /// vector is in a certified sum.
    pub(in crate::engine) client_state: Option<Vec<f32>>,
    /// The vector's keyed digest in the budget ledger.
    pub(in crate::engine) digest: String,
}

// The contents are derived from records, so the debug output omits them.
impl std::fmt::Debug for CachedVector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CachedVector").field("round", &self.round).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use tributary_data::Dataset;
    use tributary_secagg::NodeSet;
    use tributary_wire::session::ReportCode;

    use crate::engine::loading::JobInput;
    use crate::fixtures::wire::charges;
    use crate::fixtures::{Federation, job_without_noise};

    #[test]
    fn repeated_round_resends_the_cached_vector() {
        let mut federation = Federation::new(&job_without_noise()).accepted();
        let (epoch_facts, full_cohort) = (federation.agree_keys(1), NodeSet::full(5));
        federation.attempt(0, &epoch_facts, full_cohort.clone());
        // Change the data so that a recomputation would give a different vector.
        let changed_data =
            Dataset::read_tolerant(&b"x,y\n8,1\n7,0\n"[..], &federation.job.spec().data);
        let input = &mut federation.engines[0].jobs.training[0].input;
        let JobInput::Records { data, .. } = input else { panic!("expected a training job") };
        **data = changed_data.unwrap().0;
        federation.attempt(1, &epoch_facts, full_cohort.clone());
        assert_eq!(federation.reports, []);
        let vectors = |federation: &Federation| -> Vec<String> {
            charges(&federation.ledger_entries(0)).into_iter().map(|charge| charge.vector).collect()
        };
        let [first, second] = &vectors(&federation)[..] else { panic!("expected two uploads") };
        assert_eq!(first, second);
        // The node also resends the vector after it has read another version of the dataset.
        *federation.versions[0].lock().unwrap() = Ok("v2".into());
        federation.engines[0].jobs.training[0].dataset_version.content = "v2".into();
        federation.attempt(2, &epoch_facts, full_cohort.clone());
        assert_eq!(federation.reports, []);
        assert_eq!(vectors(&federation)[2], *first);
    }

    #[test]
    fn restarted_node_sends_no_other_vector_in_a_repeated_round() {
        let mut federation = Federation::new(&job_without_noise()).accepted();
        let (epoch_facts, full_cohort) = (federation.agree_keys(1), NodeSet::full(5));
        federation.attempt(0, &epoch_facts, full_cohort.clone());
        federation.change_table(0, "x,y\n8,1\n7,0\n");
        federation.restart(0);
        federation.attempt(1, &epoch_facts, full_cohort);
        assert!(federation.reports.contains(&(0, ReportCode::AttemptSpent)));
        assert!(federation.notes.iter().any(|note| note.contains("submitted again")));
        assert_eq!(charges(&federation.ledger_entries(0)).len(), 1);
    }
}
