//! Generates the Rust code for `proto/wire/proto/tributary.proto`: the messages in `proto/wire/src/gen`, and the gRPC
//! clients and servers in `proto/transport/src/gen`. It does not need protoc.
//!
//! With `--check`, it writes nothing and fails if a file would change. Each generated file begins with a hash of the
//! schema and the generated code, so that the tests of `tributary-wire` detect a change to only one of the two.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use sha2::{Digest, Sha256};
use tonic_prost_build::Builder;

const FILE: &str = "tributary.v1.rs";

fn main() -> Result<()> {
    let is_check = match std::env::args().nth(1).as_deref() {
        None => false,
        Some("--check") => true,
        Some(other) => bail!("unknown argument {other}; the only option is `--check`"),
    };
    write_or_check(is_check)
}

/// Writes the generated files or, if `is_check` is set, compares them with the committed ones.
fn write_or_check(is_check: bool) -> Result<()> {
    let proto = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let schema = proto.join("wire/proto/tributary.proto");
    let schema_bytes = fs::read(&schema).with_context(|| schema.display().to_string())?;
    for (crate_dir, builder) in [("wire", messages()), ("transport", services())] {
        let code = generate(&schema, builder)?;
        let hash = Sha256::new().chain_update(&schema_bytes).chain_update(&code).finalize();
        let hash: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
        let fresh = format!("// schema and code: {hash}\n{code}");
        let path = proto.join(crate_dir).join("src/gen").join(FILE);
        if !is_check {
            fs::write(&path, fresh).with_context(|| path.display().to_string())?;
        } else if !fs::read_to_string(&path).is_ok_and(|text| text == fresh) {
            bail!(
                "proto/{crate_dir}/src/gen/{FILE} does not match the schema; regenerate it with `cargo run \
                 --manifest-path proto/wire/generate/Cargo.toml`"
            );
        }
    }
    Ok(())
}

/// Returns the builder for the messages only, so that crates which use them need no networking dependencies.
fn messages() -> Builder {
    tonic_prost_build::configure()
        .build_client(false)
        .build_server(false)
        // Frames are passed on to many nodes: their bytes are shared and not copied.
        .bytes(".tributary.v1.Secagg.frame")
        .bytes(".tributary.v1.StateChunk.data")
        // A token must not reach a log by way of a derived Debug.
        .skip_debug([
            ".tributary.v1.EnrolRequest",
            ".tributary.v1.IssueTokenReply",
            ".tributary.v1.OpenPortalReply",
        ])
}

/// Returns the builder for the services only, which refer to the separately generated messages.
fn services() -> Builder {
    tonic_prost_build::configure()
        .extern_path(".tributary.v1", "::tributary_wire::v1")
        // Do not generate `connect()`, because only the transport crate may create channels.
        .build_transport(false)
}

/// Compiles the schema and returns the generated Rust source.
fn generate(schema: &Path, builder: Builder) -> Result<String> {
    let out = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("target/generated");
    fs::create_dir_all(&out).with_context(|| out.display().to_string())?;
    let folder = schema.parent().context("the schema's path has no parent directory")?;
    let mut compiler = protox::Compiler::new([folder])?;
    compiler.include_source_info(true).include_imports(true);
    compiler.open_file(schema)?;
    builder
        .out_dir(&out)
        .emit_rerun_if_changed(false)
        .compile_fds(compiler.file_descriptor_set())?;
    let file = out.join(FILE);
    fs::read_to_string(&file).with_context(|| file.display().to_string())
}

/// `TRIBUTARY_UPDATE_DOCS=1` rewrites the files, as it does the generated pages of the manual.
#[test]
fn committed_code_matches_the_schema() -> Result<()> {
    write_or_check(std::env::var_os("TRIBUTARY_UPDATE_DOCS").is_none())
}
