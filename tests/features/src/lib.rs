//! Gives every test build the same dependency features, so that `cargo test -p CRATE` reuses the workspace's build.
//!
//! Cargo enables only the features that the selected packages ask for, and compiles a dependency and all its dependants
//! again whenever they differ. This crate has no code: its manifest asks for every feature that any crate uses. Other
//! crates name it only as a dev-dependency, so it changes no installed program.
