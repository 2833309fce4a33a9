//! The plan of one operation, such as training or evaluation: all public parameters of its rounds.
//!
//! Real values are encoded as fixed-point integers. A lane is one element of the masked vector, an integer modulo
//! `2^b`.

use std::ops::Range;

use serde::Serialize;
use tributary_dp::{Mechanism, Release, Rotation, Unit};
use tributary_secagg::{LaneBits, Lanes};

use crate::evaluation::{Pairing, ScoredModels};
use crate::family::layout::personal::Personal;
use crate::model::centring::Centring;
use crate::model::state::{ModelState, Noise};
use crate::operation::Operation;
use crate::plan::recount::RecountPlan;
use crate::plan::row_counts::RowCountPlan;
use crate::serde_defaults::is_default;
use crate::spec::LocalSpec;
use crate::spec::training::scaffold;
use crate::version::Version;

/// The public parameters of one operation's rounds.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct OperationPlan {
    /// The operation that is planned.
    pub operation: Operation,
    /// Length of the vector, in lanes.
    pub vector_len: u32,
    /// If each value takes two neighbouring lanes, the number of its bits in the first; see
    /// [`Encoding::in_two_lanes`](tributary_dp::Encoding::in_two_lanes).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub low_bits: Option<u8>,
    /// The parameters of sampling, clipping, fixed-point encoding and noise.
    #[serde(flatten)]
    pub mechanism: Mechanism,
    /// The largest record count that any one agency declares, for which the per-coordinate clamp and the lane width are
    /// sized. Without noise, a node omits any records beyond this count.
    pub max_records: u64,
    /// Fraction of the privacy units that is held out. Training excludes the held-out units, and evaluation uses only
    /// those units.
    #[serde(skip_serializing_if = "is_default")]
    pub holdout: f64,
    /// Whether evaluation counts each person once, as the mean of their records. Otherwise a person's records are
    /// summed and clipped to the clip norm, which gives more weight to a person whose records differ from each other.
    #[serde(skip_serializing_if = "is_default")]
    pub counts_once: bool,
    /// The models that a language model's evaluation scores, if it counts each text or person once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub per_record: Option<ScoredModels>,
    /// What any other evaluation appends to its vector if it scores a second model.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pairing: Option<Pairing>,
    /// The privacy unit that is clipped: a record, a person's records, or the agency's whole contribution.
    pub unit: Unit,
    /// The local training settings, if agencies send model updates.
    pub local: Option<LocalSpec>,
    /// With SCAFFOLD, the number K of local steps that every agency takes in a round; otherwise absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_steps: Option<u32>,
    /// The personalised tensors, in rounds that use the model; absent if the agencies share all of the model's tensors.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub personal: Option<Personal>,
    /// For operations other than training and queries, the upper bound on one agency's total in a coordinate, in real
    /// units. It is derived from values that the job's hash covers.
    #[serde(skip)]
    pub room: Option<f64>,
    /// The counts of rows in a statistics round, if the job has them. They are derived from values that the job's hash
    /// covers.
    #[serde(skip)]
    pub row_counts: Option<RowCountPlan>,
    /// The count of privacy units in a training round, if the job has it. It is derived from values that the job's hash
    /// covers.
    #[serde(skip)]
    pub recount: Option<RecountPlan>,
    /// The centring of the model's inputs in training rounds, if the job has it. It is derived from values that the job's
    /// hash covers.
    #[serde(skip)]
    pub centring: Option<Centring>,
    /// Whether the count of adaptive clipping leaves out units with a zero gradient, so that records without a target
    /// do not pull the clip norm to zero. It is derived from values that the job's hash covers.
    #[serde(skip)]
    pub ignores_zero_gradients: bool,
    /// Whether that count leaves out all units but the clipped ones. This holds without noise.
    #[serde(skip)]
    pub counts_only_clipped: bool,
    /// The job's hash or simulation key, which seeds the rotations in compact encoding. It is not serialised, because
    /// the secure aggregation context (the hash that identifies an attempt) already covers it.
    #[serde(skip)]
    pub rotation_key: Option<[u8; 32]>,
    /// The manifest version, which the job's hash covers.
    #[serde(skip)]
    pub version: Version,
    /// Number of this operation's attempts that may be charged over the whole job, including spare attempts. It is
    /// derived from values that the job's hash covers.
    #[serde(skip)]
    pub attempts: u32,
}

impl OperationPlan {
    /// Returns the parameters of the differentially private release; `None` in mode `none`.
    #[must_use]
    pub fn release(&self) -> Option<&Release> {
        self.mechanism.release()
    }

    /// Returns the plan without noise, for audits and tests that inspect the noiseless contribution. Its values are
    /// not rounded to the steps of compact encoding.
    #[must_use]
    pub fn without_noise(&self) -> Self {
        Self { mechanism: Mechanism::Plain(self.mechanism.unrounded().encoding()), ..self.clone() }
    }

    /// In compact encoding, returns the number of integer units that a 1 in a lane stands for.
    #[must_use]
    pub fn step(&self) -> Option<i64> {
        self.release()?.step
    }

    /// Rounds a node's noisy values to the steps of compact encoding. Other encodings leave them unchanged.
    pub fn round_to_steps(&self, values: &mut [i64]) {
        if let Some(release) = self.release() {
            release.round_to_steps(values);
        }
    }

    /// Whether this is a stored job's plan with the compact encoding that rounded before the noise.
    pub(crate) fn has_stored_compact(&self) -> bool {
        self.release().is_some_and(|release| release.parameters.compact.is_some())
    }

    /// Returns the Poisson sampling rate of privacy units.
    #[must_use]
    pub fn sampling_rate(&self) -> f64 {
        self.mechanism.encoding().sampling_rate
    }

    /// Returns the L2 bound on one privacy unit's contribution, without the counts that follow a training round's values.
    #[must_use]
    pub fn clip_norm(&self) -> f64 {
        self.recount.as_ref().map_or(self.mechanism.encoding().clip_norm, |count| count.clip_norm)
    }

    /// Returns the number of lanes that hold one value.
    #[must_use]
    pub fn lanes_per_value(&self) -> usize {
        1 + usize::from(self.low_bits.is_some())
    }

    /// Returns the number of values in the vector.
    #[must_use]
    pub fn value_count(&self) -> usize {
        self.vector_len as usize / self.lanes_per_value()
    }

    /// Returns the length of the vector before the count of privacy units, or its whole length without that count.
    #[must_use]
    pub fn len_before_recount(&self) -> usize {
        self.recount.as_ref().map_or(self.value_count(), |count| count.index)
    }

    /// Returns how many of a training sum's last values may be counts: of labels, of units, and for adaptive clipping.
    pub(crate) fn counts_at_end(&self) -> usize {
        2 + self.recount.as_ref().map_or(0, |count| count.targets)
    }

    /// Returns the fixed-point scale: the integer that represents 1.
    #[must_use]
    pub fn scale(&self) -> f64 {
        self.mechanism.encoding().scale
    }

    /// With adaptive clipping, returns the fixed-point scale of the last coordinate, which counts the privacy units
    /// whose contributions are within the clip norm. A round's clip norm is then `clip_norm` times the state's clip
    /// factor, and its scale is `scale` divided by that factor.
    #[must_use]
    pub fn count_scale(&self) -> Option<f64> {
        self.mechanism.encoding().count_scale
    }

    /// Returns the bound, in integer units, to which a node clamps each coordinate before it adds noise.
    #[must_use]
    pub fn clamp(&self) -> i64 {
        self.mechanism.encoding().clamp
    }

    /// Returns the lane width in bits.
    #[must_use]
    pub fn lane_bits(&self) -> u8 {
        self.mechanism.encoding().lane_bits
    }

    /// Returns the lane width as the type that secure aggregation uses.
    #[must_use]
    pub fn lanes(&self) -> LaneBits {
        LaneBits::new(self.lane_bits()).unwrap_or(LaneBits::FULL)
    }

    /// Clip norm of a round of training that starts from `state`.
    #[must_use]
    pub fn clip_norm_at(&self, state: &ModelState) -> f64 {
        self.clip_norm() * state.clip_factor()
    }

    /// Returns the integer units per real unit for a round that starts from `state`. In training this scale is
    /// inversely proportional to the adaptive clip norm, so the integer sensitivity is constant.
    #[must_use]
    pub fn scale_at(&self, state: &ModelState) -> f64 {
        if self.operation.is_training() { self.scale() / state.clip_factor() } else { self.scale() }
    }

    /// Returns the noise standard deviation per coordinate of a sum over `survivors` agencies, in real units.
    #[must_use]
    pub fn noise_in_units(&self, survivors: usize) -> f64 {
        let noise = self.release().map_or(0.0, Release::share_deviation);
        noise * (survivors as f64).sqrt() / self.scale()
    }

    /// Returns the noise model of a statistics sum, including at most half an integer unit of rounding error per
    /// agency.
    pub(crate) fn statistics_noise(&self, survivors: usize) -> Noise {
        if !self.version.scales_by_noise() {
            return Noise::AsInVersion1;
        }
        let (noise, rounding) =
            (self.noise_in_units(survivors), 0.5 * (survivors as f64).sqrt() / self.scale());
        Noise::InSums((noise * noise + rounding * rounding).sqrt())
    }

    /// Returns the random rotation of a round (counted from 0). Compact encoding rotates each vector before the
    /// clamp, and inverts the rotation on the sum.
    #[must_use]
    pub fn rotation(&self, round: u32) -> Option<Rotation> {
        let key = self.rotation_key?;
        let has_unrotated_count = self.has_stored_compact() && self.count_scale().is_some();
        let rotated_len = (self.vector_len as usize).saturating_sub(has_unrotated_count.into());
        let seed = tributary_secagg::hash("tributary/rotation/v1", &[&key, &round.to_le_bytes()]);
        Some(Rotation::new(rotated_len, seed.0))
    }

    /// With SCAFFOLD, returns the number of local steps times the local learning rate for a training round counted
    /// from 0. Only multiplications are used, so all parties compute identical bits.
    #[must_use]
    pub fn total_local_step_size(&self, training_round: u32) -> Option<f64> {
        let (steps, local) = (self.local_steps?, self.local?);
        Some(scaffold::total_step_size(steps, &local, training_round))
    }

    /// Encodes signed integers as lanes.
    #[must_use]
    pub fn to_lanes(&self, values: &[i64]) -> Lanes {
        if let Some(bits) = self.low_bits {
            tributary_dp::to_lane_pairs(values, bits).into()
        } else if self.lanes().is_narrow() {
            tributary_dp::to_narrow_lanes(values).into()
        } else {
            tributary_dp::to_lanes(values).into()
        }
    }

    /// A vector of zeros.
    #[must_use]
    pub fn zero_lanes(&self) -> Lanes {
        self.to_lanes(&vec![0; self.value_count()])
    }

    /// Decodes the lanes of a sum into signed integers.
    #[must_use]
    pub fn from_lanes(&self, sum: &Lanes) -> Vec<i64> {
        self.decode_range(sum, 0..sum.len())
    }

    /// Decodes the lanes in `range`, which must lie within the sum and must not split a value.
    pub(crate) fn decode_range(&self, sum: &Lanes, range: Range<usize>) -> Vec<i64> {
        match sum {
            Lanes::Narrow(words) => {
                tributary_dp::from_narrow_lanes(&words[range], self.lane_bits())
            }
            Lanes::Wide(words) => match self.low_bits {
                Some(bits) => tributary_dp::from_lane_pairs(&words[range], bits),
                None => tributary_dp::from_lanes(&words[range], self.lane_bits()),
            },
        }
    }

    /// Packs the lanes of a published sum into the bytes that are stored.
    #[must_use]
    pub fn pack(&self, sum: &Lanes) -> Vec<u8> {
        sum.pack(self.lanes())
    }

    /// Reads what [`Self::pack`] wrote; `None` if the bytes do not encode `vector_len` lanes.
    #[must_use]
    pub fn unpack(&self, bytes: &[u8]) -> Option<Lanes> {
        Lanes::unpack(self.lanes(), self.vector_len as usize, bytes)
    }
}
