//! Compiles `calling_thread.cpp`, and sets the rpath to libtorch, so that this crate's tests run without `LD_LIBRARY_PATH`.
//! `TRIBUTARY_NO_RPATH` omits the rpath in builds for distribution: on the target machine, the process that starts this
//! crate's program locates libtorch.

use std::env;
use std::path::Path;

const SOURCE: &str = "src/calling_thread.cpp";

fn main() {
    println!("cargo:rerun-if-changed={SOURCE}");
    println!("cargo:rerun-if-env-changed=LIBTORCH");
    println!("cargo:rerun-if-env-changed=TRIBUTARY_NO_RPATH");
    let headers = env::var_os("LIBTORCH").map(|libtorch| Path::new(&libtorch).join("include"));
    // torch-sys compiles these headers with the same standard.
    let mut build = cc::Build::new();
    build
        .cpp(true)
        .std("c++17")
        .warnings(false)
        .includes(headers)
        .file(SOURCE)
        .compile("calling_thread");
    if env::var_os("TRIBUTARY_NO_RPATH").is_some() {
        return;
    }
    let unix = env::var("CARGO_CFG_TARGET_FAMILY").is_ok_and(|family| family == "unix");
    if let (true, Ok(libtorch)) = (unix, env::var("LIBTORCH")) {
        let lib = Path::new(&libtorch).join("lib");
        let lib = std::path::absolute(&lib).unwrap_or(lib);
        println!("cargo:rustc-link-arg=-Wl,-rpath,{}", lib.display());
    }
}
