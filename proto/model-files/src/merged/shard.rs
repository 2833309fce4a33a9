//! Copies one safetensors file of a base model tensor by tensor, so that only one adapted tensor is in memory at a time.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use half::{bf16, f16};
use safetensors::tensor::{Dtype, Metadata, TensorInfo};
use serde_json::{Map, Value, json};

use super::MergeError;
use super::adapters::Adapters;
use crate::export::{ExportError, MAX_HEADER_BYTES};

/// A weight file of a base model.
#[derive(Debug)]
pub(super) struct Shard {
    name: String,
    path: PathBuf,
    /// The position of the first tensor in the file.
    data_start: u64,
    tensors: BTreeMap<String, TensorInfo>,
    /// The texts in the file's header.
    pub(super) metadata: BTreeMap<String, String>,
}

impl Shard {
    /// Reads the header of the file at `path`, which is called `name` in a model's folder.
    pub(super) fn open(path: PathBuf, name: &str) -> Result<Self, MergeError> {
        let read_header = || -> io::Result<Vec<u8>> {
            let (mut file, mut length, mut header) = (File::open(&path)?, [0; 8], Vec::new());
            file.read_exact(&mut length)?;
            file.take(u64::from_le_bytes(length).min(MAX_HEADER_BYTES)).read_to_end(&mut header)?;
            Ok(header)
        };
        let header = read_header().map_err(ExportError::io(&path))?;
        // Parsing also checks that each tensor's offsets match its type and shape.
        let metadata: Metadata = serde_json::from_slice(&header).map_err(|error| {
            MergeError::content(&path, format!("is not a safetensors file: {error}"))
        })?;
        let tensors =
            metadata.tensors().into_iter().map(|(name, info)| (name, info.clone())).collect();
        let metadata = metadata.metadata().clone().unwrap_or_default().into_iter().collect();
        let data_start = 8 + header.len() as u64;
        Ok(Self { name: name.to_owned(), path, data_start, tensors, metadata })
    }

    /// Returns the file's name.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the name and shape of each tensor.
    pub(super) fn shapes(&self) -> impl Iterator<Item = (&str, &[usize])> {
        self.tensors.iter().map(|(name, info)| (name.as_str(), info.shape.as_slice()))
    }

    /// Writes the file into the folder `out`, with the permissions of the file `model`. Adapted tensors become 32-bit
    /// floats, and the others are copied. Returns the bytes of all tensors.
    pub(super) fn write_merged(
        &self,
        adapters: &Adapters<'_>,
        metadata: &BTreeMap<String, String>,
        out: &Path,
        model: &Path,
    ) -> Result<usize, MergeError> {
        let new_type =
            |name: &str, info: &TensorInfo| adapters.get(name).map_or(info.dtype, |_| Dtype::F32);
        // Wider types come first, so that every tensor is aligned.
        let mut tensors: Vec<_> = self.tensors.iter().collect();
        tensors.sort_by_key(|(name, info)| std::cmp::Reverse(new_type(name, info).bitsize()));
        let (mut header, mut end) =
            (Map::from_iter([("__metadata__".to_owned(), json!(metadata))]), 0);
        for (name, info) in &tensors {
            let (dtype, start) = (new_type(name, info), end);
            end += info.shape.iter().product::<usize>() * dtype.bitsize() / 8;
            let entry =
                json!({ "dtype": dtype, "shape": info.shape, "data_offsets": [start, end] });
            header.insert((*name).clone(), entry);
        }
        let mut header = Value::Object(header).to_string().into_bytes();
        header.resize(header.len().next_multiple_of(8), b' ');
        let target = out.join(&self.name);
        let write = || -> io::Result<()> {
            let file = File::create_new(&target)?;
            file.set_permissions(model.metadata()?.permissions())?;
            let mut writer = BufWriter::new(file);
            writer.write_all(&(header.len() as u64).to_le_bytes())?;
            writer.write_all(&header)?;
            let mut source = File::open(&self.path)?;
            for (name, info) in &tensors {
                let (start, end) = info.data_offsets;
                source.seek(SeekFrom::Start(self.data_start + start as u64))?;
                let (length, mut bytes) = ((end - start) as u64, Vec::new());
                let mut stored = (&mut source).take(length);
                let adapter = adapters.get(name);
                let sink: &mut dyn io::Write =
                    if adapter.is_some() { &mut bytes } else { &mut writer };
                if io::copy(&mut stored, sink)? != length {
                    return Err(io::Error::other(format!(
                        "the base model's tensor {name} is incomplete"
                    )));
                }
                let Some(adapter) = adapter else { continue };
                let mut weights = to_floats(&bytes, info.dtype).ok_or_else(|| {
                    io::Error::other(format!(
                        "the base model's tensor {name} does not hold 16-bit or 32-bit floats"
                    ))
                })?;
                adapter.add_to(&mut weights);
                let bytes: Vec<[u8; 4]> = weights.into_iter().map(f32::to_le_bytes).collect();
                writer.write_all(bytes.as_flattened())?;
            }
            writer.flush()
        };
        write().map_err(ExportError::io(&target))?;
        Ok(end)
    }
}

/// Returns the content of `model.safetensors.index.json`.
pub(super) fn index(shards: &[Shard], total_bytes: usize) -> Value {
    let files =
        shards.iter().flat_map(|shard| shard.tensors.keys().map(|tensor| (tensor, &shard.name)));
    json!({ "metadata": { "total_size": total_bytes }, "weight_map": files.collect::<BTreeMap<_, _>>() })
}

fn to_floats(bytes: &[u8], dtype: Dtype) -> Option<Vec<f32>> {
    let halves = || bytes.as_chunks::<2>().0.iter().copied();
    Some(match dtype {
        Dtype::F32 => bytes.as_chunks::<4>().0.iter().copied().map(f32::from_le_bytes).collect(),
        Dtype::BF16 => halves().map(|value| bf16::from_le_bytes(value).to_f32()).collect(),
        Dtype::F16 => halves().map(|value| f16::from_le_bytes(value).to_f32()).collect(),
        _ => return None,
    })
}
