//! Checks that the committed Rust code is in sync with the `.proto` file.

#![allow(clippy::unwrap_used, missing_docs)]

use std::fs;
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256};

#[test]
fn generated_code_is_current() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let schema = fs::read(root.join("proto/tributary.proto")).unwrap();
    for crate_dir in ["wire", "transport"] {
        let file = root.join("..").join(crate_dir).join("src/gen/tributary.v1.rs");
        let text = fs::read_to_string(file).unwrap();
        // The first line of a generated file holds one SHA-256, computed over the concatenation of the schema and the
        // file's remaining lines.
        let (first, code) = text.split_once('\n').unwrap();
        let mut hash = Context::new(&SHA256);
        hash.update(&schema);
        hash.update(code.as_bytes());
        assert_eq!(
            first.strip_prefix("// schema and code: "),
            Some(hex::encode(hash.finish()).as_str()),
            "{crate_dir}: the generated code is out of date; run `cargo run --manifest-path proto/wire/generate/Cargo.toml`"
        );
    }
}
