//! Detects whether the cryptographic module is in FIPS mode, and refuses to run without that mode if the build or a
//! setting requires it.
//!
//! Detection queries the library instead of trusting a build flag. Behaviour specific to FIPS mode is implemented where
//! the library is used.

use std::sync::LazyLock;

use anyhow::{Result, ensure};

/// Returns the text that `--version` prints after the program name.
pub fn version() -> &'static str {
    static VERSION: LazyLock<String> = LazyLock::new(|| {
        let own_version = tributary_process::version::text();
        module_name().map_or_else(
            || own_version.to_owned(),
            |module| format!("{own_version} ({module}, FIPS mode)"),
        )
    });
    &VERSION
}

/// Enforces the `require_fips` setting at startup, and logs the name of the FIPS module, if there is one.
///
/// # Errors
/// If FIPS mode is required and this program is not in it.
pub fn check_requirement(required: bool) -> Result<()> {
    let module = module_name();
    ensure!(
        module.is_some() || !required,
        "`require_fips = true` is set, but this program has no FIPS module: install the package that `cargo xtask \
         package --fips` makes, or remove that line"
    );
    if let Some(module) = module {
        tracing::info!(module, "cryptography in FIPS mode");
    }
    Ok(())
}

/// Checks that a FIPS build runs in FIPS mode. Called before every command.
///
/// # Errors
/// If the program was built for FIPS mode and is not in it.
pub(crate) fn check_build() -> Result<()> {
    check(cfg!(feature = "fips"))
}

fn check(built_for_fips: bool) -> Result<()> {
    ensure!(
        !built_for_fips || module_name().is_some(),
        "this program was built for FIPS mode, but its cryptographic module or TLS provider is not in that mode: \
         rebuild it with `cargo xtask package --fips`"
    );
    Ok(())
}

/// Returns the module's name if it is in FIPS mode and both rustls cryptography providers offer only approved
/// algorithms: the one for connections within the federation, and the default one used by database, mail and HTTP
/// clients.
fn module_name() -> Option<String> {
    let is_on = aws_lc_rs::try_fips_mode().is_ok()
        && tributary_transport::pki::tls::provider().fips()
        && rustls::crypto::aws_lc_rs::default_provider().fips();
    is_on.then(|| format!("AWS-LC FIPS {}", aws_lc_rs::awslc_version()))
}

#[cfg(all(test, not(feature = "fips")))]
mod tests {
    use super::*;

    #[test]
    fn non_fips_build_claims_no_fips_and_refuses_require_fips() {
        assert_eq!(version(), env!("CARGO_PKG_VERSION"));
        assert!(check_requirement(false).is_ok() && check(false).is_ok());
        assert!(check_requirement(true).unwrap_err().to_string().contains("require_fips"));
        assert!(check(true).unwrap_err().to_string().contains("built for FIPS mode"));
    }
}
