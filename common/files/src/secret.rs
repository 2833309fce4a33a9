//! Reads secret files after checking their permissions.

use std::fs::{File, Metadata};
use std::io;
use std::path::Path;

use zeroize::Zeroizing;

use super::{FileError, io_error};

/// Reads a secret text file. On Unix, rejects a file that other users can read or write.
///
/// Group read access is allowed if the file belongs to root or this process's user, and to root's group or one of this
/// process's groups. This is needed because systemd provides credentials with mode 0440, and Kubernetes assigns secrets
/// to the container's group (`fsGroup`).
///
/// # Errors
/// Any [`FileError`].
pub fn read_secret(path: &Path) -> Result<Zeroizing<String>, FileError> {
    let file = File::open(path).map_err(|e| io_error(path, &e))?;
    let metadata = file.metadata().map_err(|e| io_error(path, &e))?;
    refuse_exposed(path, &metadata)?;
    // Preallocate, because reallocation would leave copies of the secret in memory.
    let length = usize::try_from(metadata.len()).unwrap_or(0);
    let mut bytes = Zeroizing::new(Vec::with_capacity(length + 1));
    io::Read::read_to_end(&mut &file, &mut bytes).map_err(|e| io_error(path, &e))?;
    let text = std::str::from_utf8(&bytes);
    let text = text.map_err(|_| FileError::NotText { path: path.to_owned() })?;
    Ok(Zeroizing::new(text.to_owned()))
}

#[cfg(unix)]
fn refuse_exposed(path: &Path, metadata: &Metadata) -> Result<(), FileError> {
    use std::os::unix::fs::MetadataExt;
    let mode = metadata.mode() & 0o777;
    // 0o037 covers the group's write and execute bits and all bits of other users. 0o077 adds the group's read bit.
    let is_trusted_group_access =
        mode & 0o037 == 0 && has_trusted_owner(metadata.uid(), metadata.gid());
    if mode & 0o077 == 0 || is_trusted_group_access {
        return Ok(());
    }
    Err(FileError::Exposed { path: path.to_owned(), mode })
}

#[cfg(not(unix))]
fn refuse_exposed(_path: &Path, _metadata: &Metadata) -> Result<(), FileError> {
    Ok(())
}

/// Whether a file belongs to root or this process's user, and to root's group or one of this process's groups. Returns
/// `false` if the process's IDs cannot be read.
#[cfg(unix)]
fn has_trusted_owner(user: u32, group: u32) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ids_in_line = |name: &str| -> Vec<u32> {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        line.unwrap_or_default().split_whitespace().filter_map(|n| n.parse().ok()).collect()
    };
    // The `Uid:` and `Gid:` lines list the real, effective, saved and file system IDs.
    let (users, groups) = (ids_in_line("Uid:"), ids_in_line("Gid:"));
    let (Some(effective_uid), Some(effective_gid)) = (users.get(1), groups.get(1)) else {
        return false;
    };
    let is_trusted_group =
        group == 0 || group == *effective_gid || ids_in_line("Groups:").contains(&group);
    (user == 0 || user == *effective_uid) && is_trusted_group
}

#[cfg(all(test, unix))]
mod tests {
    use std::fs;
    use std::os::unix::fs::{PermissionsExt, chown};

    use super::*;

    #[test]
    fn group_read_access_is_allowed_only_for_trusted_owners() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("credential");
        fs::write(&path, "secret").unwrap();
        let read = |mode| {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            read_secret(&path).map(|text| text.as_str().to_owned())
        };
        for mode in [0o400, 0o440, 0o600, 0o640] {
            assert_eq!(read(mode).unwrap(), "secret", "{mode:o}");
        }
        for mode in [0o444, 0o604, 0o620, 0o644, 0o660, 0o450] {
            let exposed = FileError::Exposed { path: path.clone(), mode };
            // The owner can open the file in all these modes, so only the check rejects it.
            assert_eq!(read(mode), Err(exposed), "{mode:o}");
        }
        // Give the file an untrusted group, then an untrusted user. Only root can do that, so the test skips these
        // cases unless it runs as root.
        for (user, group) in [(None, Some(54_321)), (Some(54_321), Some(0))] {
            if chown(&path, user, group).is_ok() {
                assert!(
                    matches!(read(0o440), Err(FileError::Exposed { .. })),
                    "{user:?} {group:?}"
                );
            }
        }
    }
}
