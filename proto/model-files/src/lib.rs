//! The files of a trained model: self-describing safetensors weights, the model card, provenance documents and exports
//! for other libraries.
//!
//! The aggregator writes these files, and the simulator and agencies read them, so the formats belong in `proto/`. This
//! crate is independent of training and of the round protocol.

pub mod adapted;
pub mod adapted_classifier;
pub mod bundle;
pub mod card;
pub mod columns;
pub mod description;
pub mod export;
mod hash;
pub mod hugging_face;
pub mod merged;
pub mod peft;
pub mod provenance;
pub mod reading;
pub mod readme;
pub mod release;
pub mod release_list;
mod stored;
pub mod tensor_file;
pub mod xgboost;

pub use card::ModelCard;
pub use description::ModelDescription;
pub use export::{ExportError, ModelFile};
