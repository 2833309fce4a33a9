//! Named parameters of a network, frozen or trainable, and their order in the flat parameter vector.
//!
//! The parameter tensors never have `requires_grad` set: gradients come from the [`Tape`](super::Tape). Initial values
//! are a public function of a seed and do not use libtorch's random number generators.

use tch::{Device, Kind, Tensor};

use super::PerSampleError;

/// Identifies one parameter tensor in a [`Parameters`] store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ParameterId(usize);

/// Initial values of one parameter.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Init {
    /// All zero.
    Zeros,
    /// All one.
    Ones,
    /// Uniform in `[-bound, bound)`, a function of the seed and the parameter's index in the order in which parameters
    /// were added.
    Uniform(f64),
}

#[derive(Debug)]
struct Entry {
    name: String,
    value: Tensor,
    trainable: bool,
    /// The pretrained value, if the flat vector stores this parameter as a difference from it.
    origin: Option<Tensor>,
}

/// The parameters of one network. The flat vector of a network is its trainable parameters in the
/// order they were added, each in row-major order.
#[derive(Debug)]
pub struct Parameters {
    entries: Vec<Entry>,
    kind: Kind,
    /// The data type of matrix products in linear layers.
    matmul_kind: Kind,
    device: Device,
    seed: u64,
    skips_init: bool,
}

impl Parameters {
    /// Creates an empty store. `kind` is the network's data type ([`Kind::Float`], or [`Kind::Double`] for test
    /// oracles), and `seed` seeds [`Init::Uniform`].
    pub fn new(kind: Kind, seed: u64) -> Self {
        Self {
            entries: Vec::new(),
            kind,
            matmul_kind: kind,
            device: Device::Cpu,
            seed,
            skips_init: false,
        }
    }

    /// Sets the device of parameters that are added later, and the data type of matrix products in linear layers.
    pub fn with_device(self, device: Device, matmul_kind: Kind) -> Self {
        Self { device, matmul_kind, ..self }
    }

    /// As [`Parameters::new`], but ignores [`Init`] and starts with zeros, for values that are loaded before use.
    pub fn blank(kind: Kind) -> Self {
        Self { skips_init: true, ..Self::new(kind, 0) }
    }

    /// Adds a trainable parameter.
    ///
    /// # Errors
    /// A duplicate name, an entry of `shape` that is not positive, or a failure of libtorch.
    pub fn add(
        &mut self,
        name: &str,
        shape: &[i64],
        init: Init,
    ) -> Result<ParameterId, PerSampleError> {
        if self.entries.iter().any(|entry| entry.name == name) {
            return Err(PerSampleError::Network(format!("two parameters have the name {name}")));
        }
        if shape.iter().any(|&size| size <= 0) {
            return Err(PerSampleError::Network(format!(
                "{name} has the invalid shape {shape:?}: every size must be positive"
            )));
        }
        let options = (self.kind, self.device);
        let value = match if self.skips_init { Init::Zeros } else { init } {
            Init::Zeros => Tensor::f_zeros(shape, options)?,
            Init::Ones => Tensor::f_ones(shape, options)?,
            Init::Uniform(bound) => {
                let length = shape.iter().product::<i64>() as usize;
                let stream = mix(self.seed ^ mix(self.entries.len() as u64 + 1));
                let values: Vec<f32> =
                    (0..length as u64).map(|i| (bound * uniform_value(stream, i)) as f32).collect();
                let values = Tensor::f_from_slice(&values)?.f_to_kind(self.kind)?;
                values.f_view(shape)?.f_to(self.device)?
            }
        };
        let name = name.to_owned();
        self.entries.push(Entry { name, value, trainable: true, origin: None });
        Ok(ParameterId(self.entries.len() - 1))
    }

    /// Excludes a parameter from training: it has no gradient and no place in the flat vector.
    pub fn freeze(&mut self, id: ParameterId) {
        if let Some(entry) = self.entries.get_mut(id.0) {
            entry.trainable = false;
        }
    }

    /// Freezes all parameters added so far. Call this on a base model before adding adapters.
    pub fn freeze_all(&mut self) {
        self.entries.iter_mut().for_each(|entry| entry.trainable = false);
    }

    /// Replaces a parameter's values with a tensor of the same shape.
    ///
    /// # Errors
    /// A tensor whose shape differs from the parameter's, or a failure of libtorch.
    pub fn set(&mut self, id: ParameterId, value: &Tensor) -> Result<(), PerSampleError> {
        let (kind, device) = (self.kind, self.device);
        let entry = self.entries.get_mut(id.0).ok_or_else(unknown_parameter)?;
        if entry.value.size() != value.size() {
            let (name, shape) = (&entry.name, entry.value.size());
            let message = format!("{name} has the shape {shape:?}, not {:?}", value.size());
            return Err(PerSampleError::Network(message));
        }
        let value = value.f_detach()?.f_to_dtype(kind, false, true)?;
        entry.value = value.f_to(device)?.f_contiguous()?;
        Ok(())
    }

    /// As [`Parameters::set`], but shares the tensor's memory instead of copying it. The values must not be modified
    /// afterwards.
    ///
    /// # Errors
    /// A tensor of the wrong shape or data type, or a failure of libtorch.
    pub(crate) fn share(&mut self, id: ParameterId, value: &Tensor) -> Result<(), PerSampleError> {
        let kinds = [self.kind, self.matmul_kind];
        let entry = self.entries.get_mut(id.0).ok_or_else(unknown_parameter)?;
        if entry.value.size() != value.size() || !kinds.contains(&value.kind()) {
            return Err(PerSampleError::Network(format!(
                "{} has the wrong shape or data type",
                entry.name
            )));
        }
        entry.value = value.f_detach()?;
        Ok(())
    }

    /// Initialises a parameter from `origin`. The flat vector then stores the parameter's value minus `origin`.
    ///
    /// # Errors
    /// A tensor of the wrong shape or data type, or a failure of libtorch.
    pub(crate) fn set_origin(
        &mut self,
        id: ParameterId,
        origin: &Tensor,
    ) -> Result<(), PerSampleError> {
        self.share(id, origin)?;
        let entry = self.entries.get_mut(id.0).ok_or_else(unknown_parameter)?;
        // Copy the tensor, because training steps update it in place and other trainers share the origin.
        let copy = entry.value.f_add_scalar(0.0)?;
        entry.origin = Some(std::mem::replace(&mut entry.value, copy));
        Ok(())
    }

    /// Stores a frozen weight in the data type of matrix products. Results are bit-identical to those of converting the
    /// weight for each product, and bfloat16 halves the weight's memory.
    ///
    /// # Errors
    /// A failure of libtorch.
    pub(crate) fn cast_to_product_kind(&mut self, id: ParameterId) -> Result<(), PerSampleError> {
        let matmul_kind = self.matmul_kind;
        let entry = self.entries.get_mut(id.0).ok_or_else(unknown_parameter)?;
        entry.value = entry.value.f_to_kind(matmul_kind)?;
        Ok(())
    }

    /// Adds `factor` times `changes` to the trainable parameters. `changes` has one tensor per trainable parameter, in
    /// the same order, and is scaled in place.
    ///
    /// # Errors
    /// A change whose shape does not match its parameter, or a failure of libtorch.
    pub(crate) fn add_scaled(
        &mut self,
        changes: &mut [Tensor],
        factor: f64,
    ) -> Result<(), PerSampleError> {
        let trained = self.entries.iter_mut().filter(|entry| entry.trainable);
        for (entry, change) in trained.zip(changes) {
            let change = change.f_mul_scalar_(factor)?;
            let _ = entry.value.f_add_(&change)?;
        }
        Ok(())
    }

    /// Returns a shallow copy that shares the tensors, for another thread.
    pub(crate) fn shared(&self) -> Self {
        let share = |entry: &Entry| Entry {
            name: entry.name.clone(),
            value: entry.value.shallow_clone(),
            trainable: entry.trainable,
            origin: entry.origin.as_ref().map(Tensor::shallow_clone),
        };
        Self { entries: self.entries.iter().map(share).collect(), ..*self }
    }

    /// A parameter's values.
    ///
    /// # Errors
    /// An ID that is out of range, and so belongs to another network.
    pub fn value(&self, id: ParameterId) -> Result<&Tensor, PerSampleError> {
        self.entries.get(id.0).map(|entry| &entry.value).ok_or_else(unknown_parameter)
    }

    /// Whether a parameter is trainable (not frozen); false for an ID that is out of range.
    pub fn is_trainable(&self, id: ParameterId) -> bool {
        self.entries.get(id.0).is_some_and(|entry| entry.trainable)
    }

    /// Trainable parameters in the order of the flat vector, with their names.
    pub fn trainable(&self) -> impl Iterator<Item = (ParameterId, &str, &Tensor)> {
        let entries = self.entries.iter().enumerate().filter(|(_, entry)| entry.trainable);
        entries.map(|(i, entry)| (ParameterId(i), entry.name.as_str(), &entry.value))
    }

    /// All parameters in the order they were added, with their names.
    pub fn all(&self) -> impl Iterator<Item = (ParameterId, &str, &Tensor)> {
        let entries = self.entries.iter().enumerate();
        entries.map(|(i, entry)| (ParameterId(i), entry.name.as_str(), &entry.value))
    }

    /// Length of the flat vector.
    pub fn dimension(&self) -> usize {
        self.trainable().map(|(_, _, value)| value.numel()).sum()
    }

    /// Returns the flat vector of trainable parameters.
    ///
    /// # Errors
    /// A failure of libtorch.
    pub fn flat(&self) -> Result<Vec<f32>, PerSampleError> {
        let mut flat = vec![0.0; self.dimension()];
        let mut rest = flat.as_mut_slice();
        for entry in self.entries.iter().filter(|entry| entry.trainable) {
            let value = match &entry.origin {
                Some(origin) => entry.value.f_sub(origin)?,
                None => entry.value.shallow_clone(),
            };
            let (slice, after) = rest.split_at_mut(value.numel());
            value.f_to_kind(Kind::Float)?.f_contiguous()?.f_copy_data(slice, value.numel())?;
            rest = after;
        }
        Ok(flat)
    }

    /// Sets all trainable parameters from a flat vector.
    ///
    /// # Errors
    /// A vector of the wrong length, or a failure of libtorch.
    pub fn set_flat(&mut self, flat: &[f32]) -> Result<(), PerSampleError> {
        if flat.len() != self.dimension() {
            let (found, expected) = (flat.len(), self.dimension());
            let message = format!("{found} parameters given, but this network has {expected}");
            return Err(PerSampleError::Network(message));
        }
        let (kind, device, mut rest) = (self.kind, self.device, flat);
        for entry in self.entries.iter_mut().filter(|entry| entry.trainable) {
            let (slice, after) = rest.split_at(entry.value.numel());
            let shape = entry.value.size();
            let value = Tensor::f_from_slice(slice)?.f_to(device)?;
            let value = value.f_to_kind(kind)?.f_view(&shape[..])?;
            entry.value = match &entry.origin {
                Some(origin) => value.f_add(origin)?,
                None => value,
            };
            rest = after;
        }
        Ok(())
    }

    /// The network's data type.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// The data type of matrix products in linear layers.
    pub fn matmul_kind(&self) -> Kind {
        self.matmul_kind
    }

    /// The device that holds the parameters.
    pub fn device(&self) -> Device {
        self.device
    }
}

impl ParameterId {
    pub(crate) fn index(self) -> usize {
        self.0
    }
}

fn unknown_parameter() -> PerSampleError {
    PerSampleError::Network("the parameter ID belongs to another network".into())
}

/// The finaliser of SplitMix64 (Steele, Lea, Flood 2014).
fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

/// Returns value number `i` of the pseudorandom sequence with the seed `stream`. The values are uniform in `[-1, 1)`.
fn uniform_value(stream: u64, i: u64) -> f64 {
    // The top 53 bits, divided by 2^52, are uniform in [0, 2).
    let bits = mix(stream.wrapping_add(i.wrapping_mul(0x9e37_79b9_7f4a_7c15))) >> 11;
    bits as f64 / (1u64 << 52) as f64 - 1.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flat_vector_holds_trainable_parameters_in_order() {
        let mut p = Parameters::new(Kind::Float, 3);
        let a = p.add("a", &[2, 3], Init::Uniform(0.5)).unwrap();
        let b = p.add("b", &[2], Init::Ones).unwrap();
        let c = p.add("c", &[4], Init::Zeros).unwrap();
        p.freeze(b);
        assert_eq!(p.dimension(), 10);
        assert!(p.is_trainable(a) && !p.is_trainable(b) && p.is_trainable(c));
        let values: Vec<f32> = (0..10u8).map(f32::from).collect();
        p.set_flat(&values).unwrap();
        assert_eq!(p.flat().unwrap(), values);
        assert_eq!(p.value(a).unwrap().double_value(&[1, 0]), 3.0);
        assert_eq!(p.value(b).unwrap().double_value(&[1]), 1.0);
        assert!(p.set_flat(&values[1..]).is_err());
        assert!(p.add("a", &[1], Init::Zeros).is_err());
        assert!(p.add("d", &[0], Init::Zeros).is_err());
        assert!(p.set(a, &Tensor::from_slice(&[1.0f32])).is_err());
    }

    #[test]
    fn initial_values_are_uniform_and_depend_on_seed_and_parameter_index() {
        let initial_values = |seed| {
            let mut p = Parameters::new(Kind::Float, seed);
            p.add("a", &[1000], Init::Uniform(0.5)).unwrap();
            p.add("b", &[1000], Init::Uniform(0.5)).unwrap();
            p.flat().unwrap()
        };
        let (one, two) = (initial_values(1), initial_values(2));
        assert_eq!(one, initial_values(1));
        assert!(one != two && one[..1000] != one[1000..]);
        assert!(one.iter().all(|v| (-0.5..=0.5).contains(v)));
        let mean = one.iter().sum::<f32>() / 2000.0;
        let mean_square = one.iter().map(|v| v * v).sum::<f32>() / 2000.0;
        assert!(
            mean.abs() < 0.03 && (mean_square - 1.0 / 12.0).abs() < 0.01,
            "{mean} {mean_square}"
        );
    }
}
