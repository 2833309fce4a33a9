//! Validates a web server's settings: a non-loopback listener needs TLS, and the base URL must use HTTPS or a loopback
//! host.

use std::net::SocketAddr;

/// Maximum length of the site's base URL, in characters.
const MAX_ADDRESS_CHARS: usize = 256;

/// Loopback host names, for which plain HTTP is allowed.
const LOOPBACK_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];

/// Validates a site's listen address and base URL (`address`). `tls_files` is (whether a certificate is configured,
/// whether a key is configured).
///
/// # Errors
/// If a value is invalid. The message starts with the setting's name.
pub fn check_site(
    listen: SocketAddr,
    tls_files: (bool, bool),
    address: Option<&str>,
) -> Result<(), String> {
    match tls_files {
        (true, false) => {
            return Err("key: missing; it is required when `certificate` is set".into());
        }
        (false, true) => {
            return Err("certificate: missing; it is required when `key` is set".into());
        }
        (false, false) if !listen.ip().is_loopback() => {
            return Err(format!(
                "listen: {listen} can be reached from other machines: give `certificate` and `key`, or listen on \
                 127.0.0.1 with a proxy in front that terminates TLS"
            ));
        }
        _ => {}
    }
    match address {
        Some(address) => check_address(address).map_err(|e| format!("address: {e}")),
        None => Ok(()),
    }
}

/// Validates a base URL: a scheme, a host and an optional port.
fn check_address(address: &str) -> Result<(), String> {
    let is_host_byte = |byte: u8| byte.is_ascii_alphanumeric() || b".:-[]".contains(&byte);
    let is_host = |text: &str| !text.is_empty() && text.bytes().all(is_host_byte);
    let is_loopback = |text: &str| {
        let rest = LOOPBACK_HOSTS.iter().find_map(|name| text.strip_prefix(name));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
    };
    let expected_form = "must contain only the scheme and host (with an optional port), as in https://portal.example.gov";
    match (address.strip_prefix("https://"), address.strip_prefix("http://")) {
        _ if address.len() > MAX_ADDRESS_CHARS => Err(expected_form.into()),
        (Some(host), _) if is_host(host) => Ok(()),
        (_, Some(host)) if is_host(host) && is_loopback(host) => Ok(()),
        (_, Some(host)) if is_host(host) => {
            Err("must use https, since an eavesdropper on http could also sign in".into())
        }
        _ => Err(expected_form.into()),
    }
}
