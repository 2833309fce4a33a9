//! The operating system account that runs this process.

/// Describes the account that runs this process, for audit events. If the login account differs from the effective one,
/// as with `sudo`, both are named, the login account first. Environment variables are not used, because any user can
/// set them.
pub fn describe_account() -> String {
    #[cfg(unix)]
    {
        let name = |uid: u32| {
            let user = nix::unistd::User::from_uid(uid.into()).ok().flatten();
            user.map(|user| user.name)
        };
        format_account(nix::unistd::geteuid().as_raw(), login_uid(), name)
    }
    #[cfg(not(unix))]
    "unknown".to_owned()
}

/// Returns the effective user ID.
#[cfg(unix)]
pub fn effective_uid() -> u32 {
    nix::unistd::geteuid().as_raw()
}

/// Returns the login user ID, if the system records it (Linux with PAM's audit module).
#[cfg(unix)]
fn login_uid() -> Option<u32> {
    let text = std::fs::read_to_string("/proc/self/loginuid").ok()?;
    // The kernel reports `u32::MAX` if there was no login.
    text.trim().parse().ok().filter(|uid| *uid != u32::MAX)
}

#[cfg(unix)]
fn format_account(
    effective: u32,
    login: Option<u32>,
    name: impl Fn(u32) -> Option<String>,
) -> String {
    let account = |uid: u32| {
        let name: String = name(uid).unwrap_or_else(|| "unknown".into()).chars().take(64).collect();
        let clean: String = name.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
        format!("{clean} (uid {uid})")
    };
    match login.filter(|login| *login != effective) {
        Some(login) => format!("{} as {}", account(login), account(effective)),
        None => account(effective),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn description_names_login_and_effective_accounts() {
        let name = |uid| ["root", "ada"].get(uid as usize).map(|name| (*name).to_owned());
        assert_eq!(format_account(1, None, name), "ada (uid 1)");
        assert_eq!(format_account(1, Some(1), name), "ada (uid 1)");
        assert_eq!(format_account(0, Some(1), name), "ada (uid 1) as root (uid 0)");
        assert_eq!(format_account(7, None, name), "unknown (uid 7)");
        let uid = nix::unistd::geteuid();
        assert!(describe_account().ends_with(&format!("(uid {uid})")), "{}", describe_account());
    }
}
