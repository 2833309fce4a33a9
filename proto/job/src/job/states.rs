//! A job's initial model state, the limits on the size of an encoded model state, and the decoding of model states from
//! other parties.

use std::collections::BTreeMap;
use std::ops::Range;

use tributary_secagg::ResultQc;

use super::Job;
use crate::model::history::Evaluations;
use crate::model::label_watch::LabelWatch;
use crate::model::recounts::{MAX_STORED_LEN, Recounts};
use crate::model::state::sections::{CENTRING_SUMS, LABEL_WATCHES, RECOUNTS, ROW_COUNTS};
use crate::model::state::{ModelState, StateError, fixed_len, group_sums};
use crate::plan::{Operation, Plan};
use crate::spec::TrainingSpec;

impl Job {
    /// Returns the initial state, which is derived from the job's seed: see [`Plan::initial_state`].
    #[must_use]
    pub fn initial_state(&self) -> ModelState {
        self.keep_start(self.plan.initial_state(&self.spec().training))
    }

    /// Makes a first state keep its parameters, if evaluations compare the model with them.
    pub(super) fn keep_start(&self, mut state: ModelState) -> ModelState {
        if self.spec().scores_start() {
            state.compared = state.parameters.as_slice().into();
        }
        state
    }

    /// Returns the minimum and maximum size in bytes of an encoded state: see [`Plan::state_bytes`].
    #[must_use]
    pub fn state_bytes(&self) -> (usize, usize) {
        self.plan.state_bytes(&self.spec().training)
    }

    /// Decodes a state and verifies the certificate that a quorum of the job's agencies has signed for it.
    ///
    /// # Errors
    /// If the state is impossible for this job, or the certificate is invalid or belongs to another state.
    pub fn read_certified_state(
        &self,
        state: &[u8],
        certificate: &[u8],
    ) -> Result<(ModelState, ResultQc), StateError> {
        let refuse = |text: String| Err(StateError(text));
        let state = self.plan.read_state(state)?;
        if state.clip_factor.is_some() && self.plan.main().count_scale().is_none() {
            return refuse(
                "has an adaptive clip norm, but the job's clip norm is fixed".to_owned(),
            );
        }
        if (state.second_moment.is_some(), state.control.is_some())
            != optional_vectors(&self.spec().training)
        {
            return refuse(
                "was produced by an optimiser or algorithm other than the job's".to_owned(),
            );
        }
        self.plan.check_evaluations(&state)?;
        self.plan.check_fairness(&state)?;
        match ResultQc::decode_verified(certificate, &self.roster) {
            Ok(certificate) if certificate.state_hash == state.hash(&self.hash) => {
                Ok((state, certificate))
            }
            Ok(_) => refuse("its certificate is for a different state".to_owned()),
            Err(fault) => refuse(fault.to_string()),
        }
    }
}

/// Whether a state has a second moment, and whether it has a control variate.
fn optional_vectors(training: &TrainingSpec) -> (bool, bool) {
    (training.has_third_vector(), training.local.is_some_and(|local| local.scaffold))
}

impl Plan {
    /// Returns the minimum and maximum size in bytes of an encoded state.
    #[must_use]
    pub fn state_bytes(&self, training: &TrainingSpec) -> (usize, usize) {
        let parameters = self.layout.total();
        // A state always has parameters and momentum. The third vector is a second moment or a control variate.
        let has_third_vector = optional_vectors(training) != (false, false);
        let min_bytes = fixed_len(parameters, has_third_vector, self.numeric_features)
            + 4 * self.compared.size();
        // A state may also hold an adaptive clip factor, the evaluation history, and the sums of fairness or analysis
        // rounds.
        let clip_factor_bytes = if self.main().count_scale().is_some() { 8 } else { 0 };
        let evaluations = match (&self.rules, self.evaluation()) {
            (Some(_), Some(evaluation)) => {
                let count = self.schedule.evaluations;
                Evaluations::max_bytes(count, evaluation.vector_len, parameters)
            }
            _ => 0,
        };
        let keeps_sums = self.gate.is_some() || self.is_analysis || self.measures_tails();
        let sums = if keeps_sums { group_sums::max_bytes(&self.stored_sum_lengths()) } else { 0 };
        let counts = self.row_count_plan().map(|(_, counts)| counts.count_len());
        let counts = ROW_COUNTS.encoded_len(counts)
            + CENTRING_SUMS.encoded_len(self.centring_len())
            + LABEL_WATCHES.encoded_len(self.label_watches_len())
            + RECOUNTS.encoded_len(self.main().recount.as_ref().map(|_| MAX_STORED_LEN));
        (min_bytes, min_bytes + clip_factor_bytes + counts + sums + evaluations)
    }

    fn label_watches_len(&self) -> Option<usize> {
        let targets = self.main().recount.as_ref()?.targets;
        (targets > 0).then_some(targets * LabelWatch::STORED_LEN)
    }

    /// Decodes a state's canonical bytes. To establish that the state is valid, the caller must also verify its
    /// certificate and call [`Plan::check_evaluations`] and [`Plan::check_fairness`].
    ///
    /// # Errors
    /// If no state of this job has such a shape.
    pub fn read_state(&self, bytes: &[u8]) -> Result<ModelState, StateError> {
        let periodic = self.evaluation().filter(|_| self.rules.is_some());
        let evaluation_sum_len = periodic.map_or(0, |evaluation| evaluation.vector_len as usize);
        let (parameters, sum_lengths) = (self.layout.total(), self.stored_sum_lengths());
        let (bytes, compared) = self.split_compared(bytes)?;
        let state = ModelState::decode(
            bytes,
            parameters,
            self.numeric_features,
            evaluation_sum_len,
            &sum_lengths,
        )?;
        let state = ModelState { compared: compared.into(), ..state };
        let planned = self.row_count_plan().filter(|_| state.completed > 0);
        if state.row_counts.as_ref().map(Vec::len) != planned.map(|(_, counts)| counts.count_len())
        {
            return Err(StateError("the counts of rows do not match the job".to_owned()));
        }
        if state
            .label_watches
            .as_ref()
            .is_some_and(|stored| Some(stored.len()) != self.label_watches_len())
        {
            return Err(StateError("the counts of labels do not match the job".to_owned()));
        }
        if let Some(stored) = &state.recounts
            && (self.main().recount.is_none() || Recounts::decode(stored).is_none())
        {
            return Err(StateError(
                "the counts of training rounds do not match the job".to_owned(),
            ));
        }
        if state.centring_sums.as_ref().map(Vec::len) != self.centring_len() {
            return Err(StateError(
                "the sums of the centring rounds do not match the job".to_owned(),
            ));
        }
        Ok(state)
    }

    /// Splits an encoded state, or a simulation's encoded starting model, into its other bytes and the compared model at its
    /// end.
    ///
    /// # Errors
    /// If it is too short.
    pub fn split_compared<'a>(&self, bytes: &'a [u8]) -> Result<(&'a [u8], Vec<f32>), StateError> {
        let end = bytes.len().checked_sub(4 * self.compared.size());
        let end = end.ok_or_else(|| StateError("lacks the compared model".to_owned()))?;
        let (rest, compared) = bytes.split_at(end);
        Ok((rest, compared.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect()))
    }

    /// Returns the packed sums of these rounds that a later state holds: those of periodic evaluations and fairness rounds.
    #[must_use]
    pub fn sums_in_state(&self, state: &ModelState, rounds: Range<u32>) -> BTreeMap<u32, Vec<u8>> {
        let rounds_of = |is_selected: fn(Operation) -> bool| {
            let all = (0..rounds.end).filter_map(|round| Some((round, self.operation(round)?)));
            all.filter(move |(_, planned)| is_selected(planned.operation))
        };
        let evaluations = state.evaluations.iter().flat_map(|evaluations| &evaluations.sums);
        rounds_of(Operation::is_evaluation)
            .zip(evaluations)
            .chain(rounds_of(Operation::compares_groups).zip(state.kept_sums.iter().flatten()))
            .filter(|((round, _), _)| rounds.contains(round))
            .map(|((round, planned), sum)| (round, planned.pack(&planned.to_lanes(sum))))
            .collect()
    }

    /// Returns the length of a state's centring sums, if the job has any.
    pub(crate) fn centring_len(&self) -> Option<usize> {
        self.main().centring.map(|centring| centring.stored_len())
    }
}

#[cfg(test)]
mod tests {
    use crate::plan::tests::{JOB, job};

    #[test]
    fn state_size_limits_match_the_encoded_state() {
        let adam = JOB.replace("rounds = 10", "rounds = 10\noptimiser = \"adam\"");
        let server = JOB.replace("rounds = 10", "rounds = 10\nserver = { rule = \"yogi\" }");
        for text in [JOB.to_owned(), adam, server] {
            let job = job(&text);
            let length = job.initial_state().encode().len();
            assert_eq!(job.state_bytes(), (length, length));
        }
        let evaluated = job(&format!("{JOB}\n[evaluation]\nevery = 4\nkeep = \"best\"\n"));
        let (min_bytes, max_bytes) = evaluated.state_bytes();
        let initial_bytes = evaluated.initial_state().encode().len();
        assert!(
            min_bytes < initial_bytes && initial_bytes < max_bytes,
            "{min_bytes} {initial_bytes} {max_bytes}"
        );
    }
}
