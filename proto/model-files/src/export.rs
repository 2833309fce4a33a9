//! Reads and writes model files: safetensors with PyTorch tensor names and string metadata.
//!
//! Encoding is deterministic (keys are sorted), so a file's hash identifies the model. The metadata's meaning is
//! defined in `description`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use safetensors::SafeTensors;
use safetensors::tensor::{Dtype, SafeTensorError};
use serde::Deserialize;
use serde_json::{Value, json};
use tributary_job::plan::MAX_PARAMETERS;
use tributary_job::vectors::read_floats;
use tributary_job::vectors::write_floats;
use tributary_job::{ParameterLayout, canonical_json};

use crate::description::{DescriptionError, KEY_REGRESSION, ModelDescription};

/// A model file cannot be written, cannot be read or is invalid.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The file system failed.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// Not a safetensors file.
    #[error("model file: not in safetensors format: {0}")]
    Format(#[from] SafeTensorError),
    /// A tensor is missing, unexpected, or of another type or shape.
    #[error("model file: tensor {name}: {problem}")]
    Tensor {
        /// Name of the tensor.
        name: String,
        /// Description of the mismatch.
        problem: String,
    },
    /// The parameter vector's length differs from the layout's.
    #[error("model file: {found} parameters were given, but the layout has {expected}")]
    Length {
        /// Number of parameters in the layout.
        expected: usize,
        /// Number of parameters given.
        found: usize,
    },
    /// The metadata does not describe a model.
    #[error(transparent)]
    Description(#[from] DescriptionError),
    /// The file has a shared model together with one agency's regression.
    #[error(
        "is an adapted classifier, which only `predict` and `compare` apply: name the shared model instead"
    )]
    AdaptedClassifier,
    /// The header cannot be parsed or put into canonical form.
    #[error("model file: header: {0}")]
    Header(String),
}

impl ExportError {
    /// Returns a closure that adds `path` to an I/O error.
    pub(crate) fn io(path: &Path) -> impl Fn(std::io::Error) -> Self + Copy {
        move |source| Self::Io { path: path.to_owned(), source }
    }
}

/// Names and contents of files.
pub type Files = Vec<(&'static str, Vec<u8>)>;

/// Parameters with the metadata of their file.
#[derive(Debug, Clone, PartialEq)]
pub struct ModelFile {
    /// Flat parameters in the order of the layout.
    pub parameters: Vec<f32>,
    /// String metadata.
    pub metadata: BTreeMap<String, String>,
}

/// Maximum header size that safetensors allows, in bytes.
pub(crate) const MAX_HEADER_BYTES: u64 = 100_000_000;

/// The file-level metadata in a safetensors header.
#[derive(Deserialize)]
struct Header {
    #[serde(rename = "__metadata__", default)]
    metadata: BTreeMap<String, String>,
}

/// Encodes a model file deterministically. Tensors are written directly into the output buffer, because a model may
/// take a gigabyte.
///
/// # Errors
/// [`ExportError::Length`] if the vector does not fit the layout.
pub fn encode_model(
    layout: &ParameterLayout,
    parameters: &[f32],
    metadata: &BTreeMap<String, String>,
) -> Result<Vec<u8>, ExportError> {
    if parameters.len() != layout.total() {
        let found = parameters.len();
        return Err(ExportError::Length { expected: layout.total(), found });
    }
    // Tensors are contiguous and sorted by name, as the safetensors library writes them.
    let mut tensors: Vec<_> = layout.tensors().iter().collect();
    tensors.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    let mut header = serde_json::Map::new();
    header.insert("__metadata__".to_owned(), json!(metadata));
    let mut end = 0;
    for tensor in &tensors {
        let start = end;
        end += tensor.len() * 4;
        let tensor_info =
            json!({ "dtype": "F32", "shape": tensor.shape, "data_offsets": [start, end] });
        header.insert(tensor.name.clone(), tensor_info);
    }
    let mut out = encode_header(&Value::Object(header), end)?;
    for tensor in tensors {
        let values = &parameters[tensor.offset..tensor.offset + tensor.len()];
        out.extend_from_slice(&write_floats(values));
    }
    Ok(out)
}

/// Decodes a model file, which must contain exactly the layout's tensors with matching shapes.
///
/// # Errors
/// [`ExportError::Format`] or [`ExportError::Tensor`].
pub fn decode_model(bytes: &[u8], layout: &ParameterLayout) -> Result<ModelFile, ExportError> {
    let metadata = metadata(bytes)?;
    let file = SafeTensors::deserialize(bytes)?;
    let refuse =
        |name: &str, problem: String| Err(ExportError::Tensor { name: name.to_owned(), problem });
    for name in file.names() {
        if !layout.tensors().iter().any(|t| t.name == *name) {
            return refuse(name, "not a tensor of this model".into());
        }
    }
    let mut parameters = Vec::with_capacity(layout.total());
    for tensor in layout.tensors() {
        let Ok(view) = file.tensor(&tensor.name) else {
            return refuse(&tensor.name, "missing".into());
        };
        if view.dtype() != Dtype::F32 || view.shape() != tensor.shape {
            let (dtype, shape) = (view.dtype(), view.shape());
            let problem = format!("{dtype} of shape {shape:?}, expected F32 of {:?}", tensor.shape);
            return refuse(&tensor.name, problem);
        }
        parameters.append(&mut read_floats(view.data()));
    }
    Ok(ModelFile { parameters, metadata })
}

/// Writes a model file so that a crash leaves either the old file or the new one, never a partial file.
///
/// # Errors
/// [`ExportError::Length`] or [`ExportError::Io`].
pub fn write_model(
    path: &Path,
    layout: &ParameterLayout,
    parameters: &[f32],
    metadata: &BTreeMap<String, String>,
) -> Result<(), ExportError> {
    let bytes = encode_model(layout, parameters, metadata)?;
    tributary_files::replace(path, &bytes, None).map_err(ExportError::io(path))
}

/// Reads a model file of a known layout.
///
/// # Errors
/// As [`decode_model`], or [`ExportError::Io`].
pub fn read_model(path: &Path, layout: &ParameterLayout) -> Result<ModelFile, ExportError> {
    decode_model(&read_file(path)?, layout)
}

/// Reads a model file, deriving the layout from its metadata. Returns the description and parameters.
///
/// # Errors
/// As [`decode_model`], [`ExportError::Io`], or [`ExportError::Description`].
pub fn read_with_description(path: &Path) -> Result<(ModelDescription, Vec<f32>), ExportError> {
    let (description, file) = read_with_metadata(path)?;
    Ok((description, file.parameters))
}

/// Reads a model file and its description, also returning metadata keys outside the description.
///
/// # Errors
/// As [`read_with_description`].
pub fn read_with_metadata(path: &Path) -> Result<(ModelDescription, ModelFile), ExportError> {
    decode_with_metadata(&read_file(path)?)
}

/// As [`read_with_metadata`], for the bytes of a file.
pub(crate) fn decode_with_metadata(
    bytes: &[u8],
) -> Result<(ModelDescription, ModelFile), ExportError> {
    let metadata = metadata(bytes)?;
    if metadata.contains_key(KEY_REGRESSION) {
        return Err(ExportError::AdaptedClassifier);
    }
    let description = ModelDescription::from_metadata(&metadata)?;
    let (inputs, outputs) = (description.data.feature_width(), description.data.output_width());
    // An upper bound on the number of `f32` parameters in the file.
    let capacity = bytes.len() / 4;
    let refuse = |expected| Err(ExportError::Length { expected, found: capacity });
    // Metadata may claim any size. Build a layout only if the file is large enough for the claimed parameters. A file
    // that omits the personalised tensors is smaller than its model, so check that model against the size limits that
    // apply to every job instead.
    let is_shared_only = !description.personal.is_empty() && description.agency.is_none();
    let claimed_parameters = description.model.parameters(inputs, outputs);
    let is_plausible = match claimed_parameters {
        Some(d) if is_shared_only => d <= MAX_PARAMETERS && description.model.validate().is_ok(),
        Some(d) => d <= capacity as u64,
        None => false,
    };
    if !is_plausible {
        return refuse(
            claimed_parameters.and_then(|d| usize::try_from(d).ok()).unwrap_or(usize::MAX),
        );
    }
    description.check_model()?;
    let layout = description.layout();
    if layout.total() > capacity {
        return refuse(layout.total());
    }
    let file = decode_model(bytes, &layout)?;
    Ok((description, file))
}

/// Reads a model file's description from its header, without loading tensors.
///
/// # Errors
/// [`ExportError::Io`], [`ExportError::Format`], [`ExportError::Header`], or [`ExportError::Description`].
pub fn read_description(path: &Path) -> Result<ModelDescription, ExportError> {
    let description = ModelDescription::from_metadata(&read_metadata(path)?)?;
    description.check_model()?;
    Ok(description)
}

/// Reads a model file's metadata, without loading tensors.
///
/// # Errors
/// [`ExportError::Io`], [`ExportError::Format`] or [`ExportError::Header`].
pub fn read_metadata(path: &Path) -> Result<BTreeMap<String, String>, ExportError> {
    let io = ExportError::io(path);
    let mut file = File::open(path).map_err(io)?;
    let mut length = [0; 8];
    file.read_exact(&mut length).map_err(io)?;
    let length = u64::from_le_bytes(length);
    if length > MAX_HEADER_BYTES {
        return Err(SafeTensorError::HeaderTooLarge.into());
    }
    let mut header = Vec::new();
    file.take(length).read_to_end(&mut header).map_err(io)?;
    let header: Header =
        serde_json::from_slice(&header).map_err(|e| ExportError::Header(e.to_string()))?;
    Ok(header.metadata)
}

/// Atomically writes a file derived from `source`, with the same permissions as `source`.
pub(crate) fn write_with_permissions_of(
    source: &Path,
    path: &Path,
    bytes: &[u8],
) -> std::io::Result<()> {
    let permissions = fs::metadata(source)?.permissions();
    #[cfg(unix)]
    let mode = Some(std::os::unix::fs::PermissionsExt::mode(&permissions) & 0o777);
    #[cfg(not(unix))]
    let mode = None;
    tributary_files::replace(path, bytes, mode)
}

pub(crate) fn read_file(path: &Path) -> Result<Vec<u8>, ExportError> {
    fs::read(path).map_err(ExportError::io(path))
}

/// Parses all metadata from the bytes of a safetensors file.
pub(crate) fn metadata(bytes: &[u8]) -> Result<BTreeMap<String, String>, SafeTensorError> {
    let (_, header) = SafeTensors::read_metadata(bytes)?;
    Ok(header.metadata().clone().unwrap_or_default().into_iter().collect())
}

/// Re-encodes a file with canonically ordered header keys; the safetensors library writes them in the iteration order
/// of a hash map.
pub(crate) fn sorted_header(bytes: &[u8]) -> Result<Vec<u8>, ExportError> {
    let (length, _) = SafeTensors::read_metadata(bytes)?;
    let (header, data) = bytes[8..].split_at(length);
    let header: Value =
        serde_json::from_slice(header).map_err(|e| ExportError::Header(e.to_string()))?;
    let mut out = encode_header(&header, data.len())?;
    out.extend_from_slice(data);
    Ok(out)
}

/// Encodes the length prefix and padded header, reserving capacity for the tensor data.
fn encode_header(header: &Value, capacity: usize) -> Result<Vec<u8>, ExportError> {
    let mut header = canonical_json(header).map_err(|e| ExportError::Header(e.to_string()))?;
    while !header.len().is_multiple_of(8) {
        header.push(' ');
    }
    let mut out = Vec::with_capacity(8 + header.len() + capacity);
    out.extend_from_slice(&(header.len() as u64).to_le_bytes());
    out.extend_from_slice(header.as_bytes());
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::description::tests::example;
    use proptest::prelude::*;
    use safetensors::serialize;
    use safetensors::tensor::TensorView;
    use tributary_job::family;
    use tributary_job::spec::{ModelSpec, NormKind};

    fn layout() -> ParameterLayout {
        let ModelDescription { model, data, .. } = example();
        ParameterLayout::from_model(&model, data.input_width(), data.output_width())
    }

    #[test]
    fn model_file_round_trips_and_replaces_an_existing_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("model.safetensors");
        let (layout, metadata) = (layout(), example().to_metadata().unwrap());
        for seed in [1, 2] {
            let parameters = layout.initial_parameters(seed);
            write_model(&path, &layout, &parameters, &metadata).unwrap();
            let file = read_model(&path, &layout).unwrap();
            assert_eq!(
                file,
                ModelFile { parameters: parameters.clone(), metadata: metadata.clone() }
            );
            assert_eq!(read_with_description(&path).unwrap(), (example(), parameters));
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "no temporary file is left");
        let missing = dir.path().join("no-folder").join("model.safetensors");
        let error = write_model(&missing, &layout, &layout.initial_parameters(1), &metadata);
        assert!(matches!(error, Err(ExportError::Io { .. })));
    }

    #[test]
    fn encoding_is_deterministic() {
        let (layout, metadata) = (layout(), example().to_metadata().unwrap());
        let parameters = layout.initial_parameters(1);
        let first = encode_model(&layout, &parameters, &metadata).unwrap();
        for _ in 0..20 {
            assert_eq!(encode_model(&layout, &parameters, &metadata).unwrap(), first);
        }
    }

    /// The bytes match the safetensors library's except for the order of header keys. The hashes of stored models
    /// depend on this.
    #[test]
    fn encoding_matches_the_safetensors_library() {
        // With more than ten layers, name order differs from layout order: `layers.10` sorts before `layers.2`.
        let hidden = vec![3; 11];
        let layout = ParameterLayout::from_model(&ModelSpec::Mlp(family::Mlp { hidden }), 4, 2);
        let parameters = layout.initial_parameters(5);
        for metadata in [example().to_metadata().unwrap(), BTreeMap::new()] {
            let bytes: Vec<u8> = parameters.iter().flat_map(|v| v.to_le_bytes()).collect();
            let views = layout.tensors().iter().map(|t| {
                let data = &bytes[t.offset * 4..(t.offset + t.len()) * 4];
                let view = TensorView::new(Dtype::F32, t.shape.clone(), data).unwrap();
                (t.name.as_str(), view)
            });
            let strings = metadata.clone().into_iter().collect();
            let library_bytes = serialize(views, Some(strings)).unwrap();
            let encoded = encode_model(&layout, &parameters, &metadata).unwrap();
            assert_eq!(encoded, sorted_header(&library_bytes).unwrap());
        }
    }

    #[test]
    fn read_description_needs_only_the_header() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("model.safetensors");
        let (layout, metadata) = (layout(), example().to_metadata().unwrap());
        let bytes = encode_model(&layout, &layout.initial_parameters(1), &metadata).unwrap();
        fs::write(&path, &bytes[..bytes.len() - 8]).unwrap();
        assert_eq!(read_description(&path).unwrap(), example());
        fs::write(&path, u64::MAX.to_le_bytes()).unwrap();
        assert!(matches!(read_description(&path), Err(ExportError::Format(_))));
        fs::write(&path, &bytes[..40]).unwrap();
        assert!(matches!(read_description(&path), Err(ExportError::Header(_))));
        fs::write(&path, b"short").unwrap();
        assert!(matches!(read_description(&path), Err(ExportError::Io { .. })));
    }

    #[test]
    fn wrong_shapes_and_foreign_files_are_refused() {
        let layout = layout();
        let parameters = layout.initial_parameters(1);
        let short = encode_model(&layout, &parameters[1..], &BTreeMap::new());
        assert!(matches!(short, Err(ExportError::Length { .. })));
        let bytes = encode_model(&layout, &parameters, &BTreeMap::new()).unwrap();
        for (hidden, inputs) in [(vec![2], 4), (vec![2, 2], 3), (vec![], 3), (vec![3], 3)] {
            let other =
                ParameterLayout::from_model(&ModelSpec::Mlp(family::Mlp { hidden }), inputs, 1);
            let error = decode_model(&bytes, &other).unwrap_err();
            assert!(matches!(error, ExportError::Tensor { .. }), "{error}");
        }
        assert!(matches!(decode_model(&bytes[..20], &layout), Err(ExportError::Format(_))));
        assert!(matches!(decode_model(b"", &layout), Err(ExportError::Format(_))));
    }

    /// A file whose metadata names an agency contains all tensors; any other file omits the personalised ones.
    #[test]
    fn shared_model_file_omits_personalised_tensors() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("model.safetensors");
        let personal = vec!["layers.1.weight".to_owned()];
        let shared = ModelDescription { personal, ..example() };
        let with_personal = ModelDescription { agency: Some("north".into()), ..shared.clone() };
        assert_eq!(with_personal.layout(), layout());
        // The personalised tensor `layers.1.weight` has two parameters.
        assert_eq!(shared.layout().total(), layout().total() - 2);
        for description in [shared, with_personal] {
            let (layout, metadata) = (description.layout(), description.to_metadata().unwrap());
            let parameters = layout.initial_parameters(1);
            write_model(&path, &layout, &parameters, &metadata).unwrap();
            assert_eq!(read_with_description(&path).unwrap(), (description, parameters));
        }
        let giant = ModelSpec::Mlp(family::Mlp { hidden: vec![u32::MAX; 8] });
        let personal = vec!["layers.0".to_owned()];
        let giant = ModelDescription { model: giant, personal, ..example() }.to_metadata().unwrap();
        write_model(&path, &layout(), &layout().initial_parameters(1), &giant).unwrap();
        assert!(matches!(read_with_description(&path), Err(ExportError::Length { .. })));
    }

    #[test]
    fn oversized_model_description_is_rejected_before_allocation() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("giant.safetensors");
        let mut giant = example();
        giant.model = ModelSpec::Mlp(family::Mlp { hidden: vec![u32::MAX; 8] });
        let layout = layout();
        let metadata = giant.to_metadata().unwrap();
        write_model(&path, &layout, &layout.initial_parameters(1), &metadata).unwrap();
        assert!(matches!(read_with_description(&path), Err(ExportError::Length { .. })));
        // A width of zero gives no parameters, but the layout would still list four billion layers.
        giant.model = ModelSpec::Decoder(family::Decoder {
            layers: u32::MAX,
            width: 0,
            heads: 1,
            hidden: 0,
            norm: NormKind::Rms,
            rotary_base: 1e4,
            microbatch: 1,
        });
        let metadata = giant.to_metadata().unwrap();
        write_model(&path, &layout, &layout.initial_parameters(1), &metadata).unwrap();
        assert!(matches!(read_with_description(&path), Err(ExportError::Description(_))));
    }

    proptest! {
        #[test]
        fn damaged_files_never_panic(at in 0usize..400, to in any::<u8>()) {
            let layout = layout();
            let metadata = example().to_metadata().unwrap();
            let mut bytes =
                encode_model(&layout, &layout.initial_parameters(1), &metadata).unwrap();
            let at = at % bytes.len();
            bytes[at] = to;
            let _ = decode_model(&bytes, &layout);
        }
    }
}
