//! Whether this program's cryptography is a module in FIPS mode, and who insists on that: the build, or a setting.
//!
//! It asks the library and believes no flag. What then differs is decided where the library is used.

use std::sync::LazyLock;

use anyhow::{Result, ensure};

/// What `--version` says after the program's name.
pub fn version() -> &'static str {
    static VERSION: LazyLock<String> = LazyLock::new(|| {
        let ours = tributary_process::version::text();
        module().map_or_else(|| ours.to_owned(), |module| format!("{ours} ({module}, FIPS mode)"))
    });
    &VERSION
}

/// Lets a daemon start or not, as its setting `require_fips` says, and names the module in the log.
///
/// # Errors
/// If FIPS mode is required and this program is not in it.
pub fn admit(required: bool) -> Result<()> {
    let module = module();
    ensure!(
        module.is_some() || !required,
        "the settings say `require_fips = true`, and this program has no FIPS module: install the package that \
         `cargo xtask package --fips` makes, or remove that line"
    );
    if let Some(module) = module {
        tracing::info!(module, "cryptography in FIPS mode");
    }
    Ok(())
}

/// Before every command.
///
/// # Errors
/// If the program was built for FIPS mode and is not in it.
pub(crate) fn check_build() -> Result<()> {
    check(cfg!(feature = "fips"))
}

fn check(built_for_fips: bool) -> Result<()> {
    ensure!(
        !built_for_fips || module().is_some(),
        "this program was built for FIPS mode, and its cryptographic module or its TLS is not in that mode: make it \
         again with `cargo xtask package --fips`"
    );
    Ok(())
}

/// The module's name, if it is in FIPS mode and TLS offers only what is approved: ours, and what the clients of
/// databases, mail and HTTP start from.
fn module() -> Option<String> {
    let is_on = aws_lc_rs::try_fips_mode().is_ok()
        && tributary_transport::pki::tls::provider().fips()
        && rustls::crypto::aws_lc_rs::default_provider().fips();
    is_on.then(|| format!("AWS-LC FIPS {}", aws_lc_rs::awslc_version()))
}

#[cfg(all(test, not(feature = "fips")))]
mod tests {
    use super::*;

    #[test]
    fn without_the_module_nothing_claims_it_and_what_needs_it_is_refused() {
        assert_eq!(version(), env!("CARGO_PKG_VERSION"));
        assert!(admit(false).is_ok() && check(false).is_ok());
        assert!(admit(true).unwrap_err().to_string().contains("require_fips"));
        assert!(check(true).unwrap_err().to_string().contains("built for FIPS mode"));
    }
}
