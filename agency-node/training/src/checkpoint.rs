//! Reads a base model's tensors from safetensors checkpoints one at a time, so that a large file is never fully in
//! memory.
//!
//! Every requested tensor must exist, have the expected shape and be finite. Other tensors (a pooler, position ids) are
//! ignored. This module is independent of the network architectures.

use std::fs::File;
use std::io::Read as _;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use half::{bf16, f16};
use safetensors::Dtype;
use safetensors::tensor::{Metadata, TensorInfo};
use tributary_job::family::EncoderKind;

/// Maximum header size in bytes, as in the official safetensors reader.
const MAX_HEADER_BYTES: u64 = 100_000_000;

/// The bytes of a matrix from which its values' size is estimated.
const SAMPLE_BYTES: usize = 1 << 18;

/// Current tensor name suffixes, each with its equivalent in the original TensorFlow checkpoints.
const LEGACY_SUFFIXES: [(&str, &str); 2] =
    [("LayerNorm.weight", "LayerNorm.gamma"), ("LayerNorm.bias", "LayerNorm.beta")];

/// A checkpoint in one file or in several shards.
#[derive(Debug)]
pub struct Checkpoint(Vec<Shard>);

#[derive(Debug)]
struct Shard {
    path: PathBuf,
    file: File,
    /// Byte offset of the tensor data from the start of the file.
    start: u64,
    header: Metadata,
}

impl Checkpoint {
    /// Opens the files and reads only their headers.
    ///
    /// # Errors
    /// Names the file that cannot be read or is not safetensors.
    pub fn open(paths: &[PathBuf]) -> Result<Self, String> {
        paths.iter().map(|path| Shard::open(path)).collect::<Result<_, _>>().map(Self)
    }

    /// Reads the tensor with the first of `names` that the checkpoint contains, and returns its values in row-major
    /// order.
    ///
    /// # Errors
    /// The tensor is missing, has the wrong shape or data type, or is not finite. The message states what was found.
    pub fn tensor(&self, names: &[String], shape: &[usize]) -> Result<Vec<f32>, String> {
        for name in names {
            for shard in &self.0 {
                if let Some(info) = shard.header.info(name) {
                    return shard
                        .read(name, info, shape)
                        .map_err(|problem| shard.format_error(problem));
                }
            }
        }
        let available_names: Vec<String> =
            self.0.iter().flat_map(|shard| shard.header.offset_keys()).collect();
        let available_names: Vec<&str> = available_names.iter().map(String::as_str).collect();
        let problem =
            missing_tensor_message(names.first().map_or("", String::as_str), &available_names);
        Err(self.0.first().map_or(problem.clone(), |shard| shard.format_error(problem)))
    }

    /// Returns the median, over the matrices in the model's blocks, of their values' root mean square. It reads only a
    /// sample of each matrix. Returns `None` if there are no such matrices.
    ///
    /// # Errors
    /// If a file cannot be read, or has values that are not finite.
    pub fn median_weight_size(&self) -> Result<Option<f64>, String> {
        let mut sizes = Vec::new();
        for shard in &self.0 {
            for (name, info) in shard.header.tensors() {
                sizes.extend(shard.matrix_size(&name, info).transpose()?);
            }
        }
        sizes.sort_by(f64::total_cmp);
        Ok(sizes.get(sizes.len() / 2).copied())
    }
}

impl Shard {
    fn open(path: &Path) -> Result<Self, String> {
        let refuse = |problem: String| format_checkpoint_error(path, problem);
        let mut file = File::open(path).map_err(|e| refuse(e.to_string()))?;
        let mut length = [0; 8];
        let not_safetensors = |why: String| refuse(format!("not a safetensors file: {why}"));
        file.read_exact(&mut length).map_err(|e| not_safetensors(e.to_string()))?;
        let length = u64::from_le_bytes(length);
        if length > MAX_HEADER_BYTES {
            return Err(not_safetensors("the declared header is too large".to_owned()));
        }
        let mut header = vec![0; length as usize];
        file.read_exact(&mut header).map_err(|e| not_safetensors(e.to_string()))?;
        let header: Metadata =
            serde_json::from_slice(&header).map_err(|e| not_safetensors(e.to_string()))?;
        let (file_bytes, data_bytes) =
            (file.metadata().map_err(|e| refuse(e.to_string()))?.len(), header.data_len());
        if file_bytes != 8 + length + data_bytes as u64 {
            return Err(not_safetensors(format!(
                "the file has {file_bytes} bytes, but its header declares {data_bytes} bytes of tensor data"
            )));
        }
        Ok(Self { path: path.to_owned(), file, start: 8 + length, header })
    }

    fn format_error(&self, problem: String) -> String {
        format_checkpoint_error(&self.path, problem)
    }

    fn read(&self, name: &str, info: &TensorInfo, wanted: &[usize]) -> Result<Vec<f32>, String> {
        let TensorInfo { dtype, shape, data_offsets: (start, end) } = info;
        let bytes_per_element = match dtype {
            Dtype::F32 => 4,
            Dtype::F16 | Dtype::BF16 => 2,
            _ => 0,
        };
        let element_count = wanted.iter().product::<usize>();
        if shape != wanted
            || bytes_per_element == 0
            || end.checked_sub(*start) != element_count.checked_mul(bytes_per_element)
        {
            return Err(format!(
                "{name} is {dtype} of shape {shape:?}, but the job needs floats of shape {wanted:?}"
            ));
        }
        self.read_values(name, *dtype, *start..*end)
    }

    /// Returns the root mean square of the values in the middle of a block's matrix; `None` for other tensors.
    fn matrix_size(&self, name: &str, info: &TensorInfo) -> Option<Result<f64, String>> {
        let is_in_block = name.split('.').any(|part| part.parse::<u32>().is_ok());
        let is_float = matches!(info.dtype, Dtype::F32 | Dtype::F16 | Dtype::BF16);
        let (start, end) = info.data_offsets;
        if !(is_in_block && is_float && info.shape.len() == 2 && start < end) {
            return None;
        }
        // A multiple of four bytes is a whole number of values of every type.
        let margin = (end - start).saturating_sub(SAMPLE_BYTES) / 8 * 4;
        let values = self.read_values(name, info.dtype, start + margin..end - margin);
        Some(values.map_err(|problem| self.format_error(problem)).map(|values| {
            let squares: f64 = values.iter().map(|value| f64::from(*value).powi(2)).sum();
            (squares / values.len() as f64).sqrt()
        }))
    }

    fn read_values(
        &self,
        name: &str,
        dtype: Dtype,
        range: Range<usize>,
    ) -> Result<Vec<f32>, String> {
        let mut bytes = vec![0; range.len()];
        let read = self.file.read_exact_at(&mut bytes, self.start + range.start as u64);
        read.map_err(|e| format!("{name}: {e}"))?;
        let values: Vec<f32> = match dtype {
            Dtype::F32 => {
                bytes.as_chunks::<4>().0.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect()
            }
            Dtype::F16 => bytes
                .as_chunks::<2>()
                .0
                .iter()
                .map(|bytes| f16::from_le_bytes(*bytes).to_f32())
                .collect(),
            _ => bytes
                .as_chunks::<2>()
                .0
                .iter()
                .map(|bytes| bf16::from_le_bytes(*bytes).to_f32())
                .collect(),
        };
        if values.iter().all(|v| v.is_finite()) {
            Ok(values)
        } else {
            Err(format!("{name} has values that are not finite"))
        }
    }
}

/// Formats an error about a checkpoint. Control characters are replaced, because tensor names come from the file and
/// the message is printed to a terminal.
fn format_checkpoint_error(path: &Path, problem: String) -> String {
    format!("checkpoint {}: {problem}", path.display()).replace(char::is_control, " ")
}

/// Reads an encoder's tensors in the order of `wanted`, which gives their BERT names and shapes. Any name that
/// checkpoints of this `kind` use for a tensor is accepted. Values are row major.
///
/// # Errors
/// As [`Checkpoint::open`] and [`Checkpoint::tensor`].
pub fn read(
    path: &Path,
    kind: EncoderKind,
    wanted: &[(String, Vec<usize>)],
) -> Result<Vec<Vec<f32>>, String> {
    let file = Checkpoint::open(&[path.to_owned()])?;
    wanted.iter().map(|(name, shape)| file.tensor(&candidate_names(name, kind), shape)).collect()
}

/// Returns the names under which a checkpoint may store the tensor with this BERT name, the usual one first.
fn candidate_names(name: &str, kind: EncoderKind) -> Vec<String> {
    let legacy_name = LEGACY_SUFFIXES.iter().find_map(|(current_suffix, legacy_suffix)| {
        let module = name.strip_suffix(current_suffix)?;
        Some(format!("{module}{legacy_suffix}"))
    });
    let names = std::iter::once(kind.name(name)).chain(legacy_name);
    names.flat_map(|name| [name.clone(), format!("{}{name}", kind.name_prefix())]).collect()
}

/// Formats the error for a missing tensor, and suggests the closest of `names`.
fn missing_tensor_message(wanted: &str, names: &[&str]) -> String {
    let distance = |name: &str| name_distance(wanted, strip_model_prefix(name));
    match names.iter().copied().min_by_key(|&name| (distance(name), name)) {
        Some(nearest) => {
            format!("has no tensor {wanted}; the most similar tensor name is {nearest}")
        }
        None => format!("has no tensor {wanted}; the file contains no tensors"),
    }
}

/// Strips the prefix that a tensor name has when the encoder is part of a larger model.
fn strip_model_prefix(name: &str) -> &str {
    let kinds = [EncoderKind::Bert, EncoderKind::Roberta, EncoderKind::Distilbert].iter();
    kinds.filter_map(|kind| name.strip_prefix(kind.name_prefix())).next().unwrap_or(name)
}

/// Returns the length of the longer name, not counting the common prefix and suffix. This suits tensor names, which are
/// dotted paths that typically differ in one component.
fn name_distance(a: &str, b: &str) -> usize {
    let (a, b) = (a.as_bytes(), b.as_bytes());
    let same = |(a, b): &(&u8, &u8)| a.eq_ignore_ascii_case(b);
    let prefix_length = a.iter().zip(b).take_while(same).count();
    let ends = a.iter().skip(prefix_length).rev().zip(b.iter().skip(prefix_length).rev());
    a.len().max(b.len()) - prefix_length - ends.take_while(same).count()
}

#[cfg(test)]
mod tests {
    use safetensors::tensor::TensorView;

    use super::*;

    #[test]
    fn malformed_checkpoints_give_clear_errors() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("base");
        let wanted = [("a".to_owned(), vec![1])];
        let error_message = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            read(&path, EncoderKind::Bert, &wanted).unwrap_err()
        };
        let header =
            |length: u64, text: &str| [&length.to_le_bytes()[..], text.as_bytes()].concat();
        let missing_data = r#"{"a":{"dtype":"F32","shape":[1],"data_offsets":[0,4]}}"#;
        let huge = r#"{"a":{"dtype":"F32","shape":[4294967296,4294967296],"data_offsets":[0,4]}}"#;
        for bytes in [
            Vec::new(),
            vec![1; 7],
            header(u64::MAX, "{}"),
            header(3, "{}"),
            header(missing_data.len() as u64, missing_data),
            header(huge.len() as u64, huge),
        ] {
            let error = error_message(&bytes);
            assert!(error.contains("not a safetensors file"), "{error}");
        }
        assert!(
            error_message(&header(2, "{}"))
                .contains("has no tensor a; the file contains no tensors")
        );
        let view = TensorView::new(Dtype::F32, vec![1], &[0; 4]).unwrap();
        // The tensor's name starts with the terminal escape sequence that clears the screen.
        let named = safetensors::serialize([("\u{1b}[2Jb", view)], None).unwrap();
        let error = error_message(&named);
        assert!(
            error.contains("the most similar tensor name") && !error.contains(char::is_control),
            "{error}"
        );
    }
}
