//! The names of a pretrained model's files. Downloading, pinning and exporting all use this one list.
//!
//! A model consists of its configuration, its weights, its tokenizer, and *companion files*. Training does not read the
//! companion files, but a copy of the model needs them. This module reads no file's content.

use std::io;
use std::path::Path;

/// The file with a model's architecture settings.
pub const CONFIG: &str = "config.json";

/// The tokenizer file.
pub const TOKENIZER: &str = "tokenizer.json";

/// The weights file of an unsharded model.
pub const WEIGHTS: &str = "model.safetensors";

/// The index that lists a sharded model's weight files.
pub const INDEX: &str = "model.safetensors.index.json";

/// The file with the special tokens, and often the chat template.
pub const TOKENIZER_CONFIG: &str = "tokenizer_config.json";

/// The file in which newer models store their chat template.
pub const CHAT_TEMPLATE: &str = "chat_template.jinja";

/// The file with generation settings, including the end-of-text tokens.
pub const GENERATION_CONFIG: &str = "generation_config.json";

/// The vocabulary file of a model without a [`TOKENIZER`], with one token per line.
pub const VOCABULARY: &str = "vocab.txt";

/// The file with an image model's preprocessing settings.
pub const PREPROCESSOR_CONFIG: &str = "preprocessor_config.json";

/// The steps by which a model of the sentence-transformers library computes an embedding.
pub const MODULES: &str = "modules.json";

/// The longest text that a model of the sentence-transformers library reads.
pub const SENTENCE_CONFIG: &str = "sentence_bert_config.json";

/// The prompts of a model of the sentence-transformers library.
pub const PROMPTS_CONFIG: &str = "config_sentence_transformers.json";

/// The usual names of companion files. [`is_companion`] also accepts their variants.
pub const COMPANIONS: [&str; 24] = [
    TOKENIZER_CONFIG,
    "special_tokens_map.json",
    "added_tokens.json",
    "tokenizer.model",
    "spiece.model",
    "spm.model",
    "sentencepiece.bpe.model",
    "vocab.json",
    VOCABULARY,
    "merges.txt",
    CHAT_TEMPLATE,
    "chat_template.json",
    GENERATION_CONFIG,
    PREPROCESSOR_CONFIG,
    "processor_config.json",
    MODULES,
    SENTENCE_CONFIG,
    PROMPTS_CONFIG,
    "1_Pooling/config.json",
    "LICENSE",
    "LICENSE.txt",
    "LICENSE.md",
    "NOTICE",
    "USE_POLICY.md",
];

/// The words that mark a file with legal terms, in upper case.
const LEGAL_WORDS: [&str; 6] = ["LICENSE", "LICENCE", "NOTICE", "COPYING", "POLICY", "TERMS"];

/// The extensions of files that hold a document and no code, in upper case.
const DOCUMENT_EXTENSIONS: [&str; 4] = ["TXT", "MD", "RST", "PDF"];

/// Returns whether a path within a model's folder, with `/` as its separator, is that of a companion file. No such path
/// leads out of the folder.
pub fn is_companion(path: &str) -> bool {
    let is_plain = |name: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        (1..=90).contains(&name.len()) && !name.starts_with('.') && name.chars().all(is_allowed)
    };
    if !path.split('/').all(is_plain) {
        return false;
    }
    match path.split_once('/') {
        Some(("additional_chat_templates", name)) => {
            !name.contains('/') && name.ends_with(".jinja")
        }
        Some((module, name)) => module.ends_with("_Pooling") && name == CONFIG,
        None => COMPANIONS.contains(&path) || has_legal_terms(path),
    }
}

/// Lists the companion files in a model's folder, sorted by path.
///
/// # Errors
/// If the folder cannot be read.
pub fn list_companions(folder: &Path) -> io::Result<Vec<String>> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        // Reading fails for a file, and for a subfolder that belongs to something else.
        let inner = std::fs::read_dir(folder.join(&name)).into_iter().flatten().flatten();
        paths.extend(inner.map(|entry| format!("{name}/{}", entry.file_name().to_string_lossy())));
        paths.push(name);
    }
    paths.retain(|path| is_companion(path) && folder.join(path).is_file());
    paths.sort();
    Ok(paths)
}

/// Returns whether a file's name is that of a licence, a notice or terms of use, such as `MODEL_LICENSE.txt`.
fn has_legal_terms(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    // The dot in `LICENSE-APACHE-2.0` begins no extension.
    let is_document = name.rsplit_once('.').is_none_or(|(_, extension)| {
        DOCUMENT_EXTENSIONS.contains(&extension) || extension.bytes().all(|b| b.is_ascii_digit())
    });
    is_document
        && name.split(['-', '_', '.']).any(|word| {
            LEGAL_WORDS.contains(&word.trim_end_matches('S')) || LEGAL_WORDS.contains(&word)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn companions_include_legal_terms_but_no_code_or_weights() {
        let variants =
            ["Licence.md", "MODEL_LICENSE", "LICENSE-APACHE-2.0", "THIRD_PARTY_NOTICES.txt"];
        for path in COMPANIONS.into_iter().chain(variants) {
            assert!(is_companion(path), "{path}");
        }
        let others = ["license.py", "pytorch_model.bin", "onnx/config.json", "../LICENSE", ""];
        for path in [CONFIG, TOKENIZER, WEIGHTS, "README.md"].into_iter().chain(others) {
            assert!(!is_companion(path), "{path}");
        }
    }

    #[test]
    fn a_folder_is_listed_with_its_modules() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("1_Pooling")).unwrap();
        for path in ["NOTICE.txt", "1_Pooling/config.json", CONFIG] {
            std::fs::write(folder.path().join(path), "").unwrap();
        }
        assert_eq!(
            list_companions(folder.path()).unwrap(),
            ["1_Pooling/config.json", "NOTICE.txt"]
        );
    }
}
