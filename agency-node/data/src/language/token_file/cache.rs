//! A cache of parsed tokenizers for reading many tables. Parsing a tokenizer file takes longer than tokenizing a small
//! table.
//!
//! Every table is read with its own clone of the cached tokenizer, so the cache retains none of a table's text. A node
//! reads one table per job and does not use the cache.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokenizers::Tokenizer;

/// Tokenizers by the SHA-256 of their files.
type ByHash = Mutex<BTreeMap<String, Tokenizer>>;

static CACHE: Mutex<Weak<ByHash>> = Mutex::new(Weak::new());

/// A guard that keeps the process-wide cache alive. While one exists, each tokenizer file is parsed only once.
#[derive(Debug)]
pub struct TokenizerCache {
    _tokenizers: Arc<ByHash>,
}

impl TokenizerCache {
    /// Enables the cache until the last guard is dropped.
    #[must_use]
    pub fn enable() -> Self {
        let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
        let tokenizers_by_hash = cache.upgrade().unwrap_or_default();
        *cache = Arc::downgrade(&tokenizers_by_hash);
        Self { _tokenizers: tokenizers_by_hash }
    }
}

/// Returns the cached tokenizer with this hash, or calls `parse`.
pub(super) fn cached_or_parse<E>(
    sha256: &str,
    parse: impl FnOnce() -> Result<Tokenizer, E>,
) -> Result<Tokenizer, E> {
    let cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
    let Some(cache) = cache else { return parse() };
    let mut tokenizers_by_hash = cache.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(tokenizer) = tokenizers_by_hash.get(sha256) {
        return Ok(tokenizer.clone());
    }
    let tokenizer = parse()?;
    tokenizers_by_hash.insert(sha256.to_owned(), tokenizer.clone());
    Ok(tokenizer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokenizer_is_parsed_once_while_a_cache_guard_exists() {
        let count_parses = |hashes: &[&str]| {
            let mut count = 0;
            for hash in hashes {
                let parse = || {
                    count += 1;
                    Ok::<_, ()>(Tokenizer::new(tokenizers::models::bpe::BPE::default()))
                };
                cached_or_parse(hash, parse).unwrap();
            }
            count
        };
        assert_eq!(count_parses(&["a", "a"]), 2);
        let cache = TokenizerCache::enable();
        drop(TokenizerCache::enable());
        assert_eq!(count_parses(&["a", "b", "a", "b"]), 2);
        drop(cache);
        assert_eq!(count_parses(&["a"]), 1);
    }
}
