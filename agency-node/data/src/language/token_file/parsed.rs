//! A cache of parsed tokenizers for reading many tables. Parsing takes longer than tokenizing a small table.
//!
//! A cached tokenizer never sees any text, because every table gets a copy. A node reads one table per job and does not
//! use the cache.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokenizers::Tokenizer;

/// Tokenizers by the SHA-256 of their files.
type ByHash = Mutex<BTreeMap<String, Tokenizer>>;

static KEPT: Mutex<Weak<ByHash>> = Mutex::new(Weak::new());

/// A guard that keeps the process-wide cache alive. While one exists, each tokenizer file is parsed only once.
#[derive(Debug)]
pub struct KeptTokenizers {
    _all: Arc<ByHash>,
}

impl KeptTokenizers {
    /// Enables the cache until the last guard is dropped.
    #[must_use]
    pub fn begin() -> Self {
        let mut kept = KEPT.lock().unwrap_or_else(PoisonError::into_inner);
        let all = kept.upgrade().unwrap_or_default();
        *kept = Arc::downgrade(&all);
        Self { _all: all }
    }
}

/// Returns the cached tokenizer with this hash, or calls `parse`.
pub(super) fn or_parse<E>(
    sha256: &str,
    parse: impl FnOnce() -> Result<Tokenizer, E>,
) -> Result<Tokenizer, E> {
    let kept = KEPT.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
    let Some(kept) = kept else { return parse() };
    let mut all = kept.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(tokenizer) = all.get(sha256) {
        return Ok(tokenizer.clone());
    }
    let tokenizer = parse()?;
    all.insert(sha256.to_owned(), tokenizer.clone());
    Ok(tokenizer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_parsed_once_while_somebody_keeps_it() {
        let parsed = |hashes: &[&str]| {
            let mut count = 0;
            for hash in hashes {
                let parse = || {
                    count += 1;
                    Ok::<_, ()>(Tokenizer::new(tokenizers::models::bpe::BPE::default()))
                };
                or_parse(hash, parse).unwrap();
            }
            count
        };
        assert_eq!(parsed(&["a", "a"]), 2);
        let kept = KeptTokenizers::begin();
        drop(KeptTokenizers::begin());
        assert_eq!(parsed(&["a", "b", "a", "b"]), 2);
        drop(kept);
        assert_eq!(parsed(&["a"]), 1);
    }
}
