//! An output that appears only when it is complete, so that no later step of a batch takes a part for the whole.

use std::fs::{self, File, Metadata};
use std::io::{self, Seek as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use tributary_files::PRIVATE;

use tempfile::NamedTempFile;

/// The file name that stands for standard output.
pub const STANDARD_OUTPUT: &str = "-";

/// Who may read an output.
#[derive(Debug, Clone, Copy)]
pub(super) enum Protection {
    /// Only the owner can read a new file. An existing one keeps its permissions.
    Private,
    /// As `Private`, but an existing file loses the permissions for others that a model file with this mode lacks.
    LikeModel(u32),
}

/// An output that is being written. Dropping it leaves its path as it was.
pub(super) struct Destination {
    path: PathBuf,
    protection: Protection,
    pending: Pending,
}

enum Pending {
    /// A hidden file, which is renamed to the path.
    Beside(NamedTempFile),
    /// A file without a name, which is copied to what cannot be replaced: standard output, a pipe, a link, or a file whose
    /// folder or owner is another user's.
    Spooled(File),
}

impl Protection {
    /// Returns the permissions of a file that has had those of `old`.
    fn restrict(self, old: &Metadata) -> fs::Permissions {
        match self {
            Self::Private => old.permissions(),
            Self::LikeModel(mode) => fs::Permissions::from_mode(old.mode() & (mode | !0o077)),
        }
    }
}

impl Destination {
    /// Begins an output.
    pub fn begin(path: &Path, protection: Protection) -> io::Result<Self> {
        let beside = match fs::symlink_metadata(path) {
            _ if path == Path::new(STANDARD_OUTPUT) => None,
            Err(_) => Some(create_beside(path)?),
            Ok(old) if old.is_dir() => return Err(io::ErrorKind::IsADirectory.into()),
            Ok(old) if old.is_file() && old.nlink() == 1 => {
                // Renaming would replace a file that this user may not write.
                File::options().append(true).open(path)?;
                create_successor(path, &old, protection).ok()
            }
            Ok(_) => None,
        };
        let pending = match beside {
            Some(file) => Pending::Beside(file),
            None => Pending::Spooled(tempfile::tempfile()?),
        };
        Ok(Self { path: path.to_owned(), protection, pending })
    }

    /// Returns the file that takes the content.
    pub fn file(&self) -> &File {
        match &self.pending {
            Pending::Beside(file) => file.as_file(),
            Pending::Spooled(file) => file,
        }
    }

    /// Puts the content in place.
    pub fn finish(self) -> io::Result<()> {
        let mut spooled = match self.pending {
            Pending::Beside(file) => {
                file.as_file().sync_all()?;
                return file.persist(&self.path).map(drop).map_err(|failure| failure.error);
            }
            Pending::Spooled(file) => file,
        };
        spooled.rewind()?;
        if self.path == Path::new(STANDARD_OUTPUT) {
            let mut stdout = io::stdout().lock();
            return io::copy(&mut spooled, &mut stdout).and_then(|_| stdout.flush());
        }
        if let Some(old) = fs::metadata(&self.path).ok().filter(Metadata::is_file) {
            let permissions = self.protection.restrict(&old);
            if permissions.mode() != old.mode() {
                fs::set_permissions(&self.path, permissions).map_err(|error| {
                    let problem = "others can read this file but not the model, and that cannot be changed: name a new file";
                    io::Error::new(error.kind(), problem)
                })?;
            }
        }
        let mut target = File::options()
            .mode(PRIVATE)
            .write(true)
            .create(true)
            .truncate(true)
            .open(&self.path)?;
        // An empty file, unlike the start of a table, is no valid output. A pipe cannot be emptied.
        io::copy(&mut spooled, &mut target).map(drop).inspect_err(|_| _ = target.set_len(0))
    }
}

fn create_beside(path: &Path) -> io::Result<NamedTempFile> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let mut builder = tempfile::Builder::new();
    builder
        .prefix(".predictions-")
        .suffix(".partial")
        .permissions(fs::Permissions::from_mode(PRIVATE));
    builder.tempfile_in(folder.unwrap_or(Path::new("."))).map_err(|error| error.kind().into())
}

/// Creates a file with the owner of the `old` one at `path`, and its permissions as far as `protection` allows.
fn create_successor(
    path: &Path,
    old: &Metadata,
    protection: Protection,
) -> io::Result<NamedTempFile> {
    let file = create_beside(path)?;
    fchown(file.as_file(), Some(old.uid()), Some(old.gid()))?;
    file.as_file().set_permissions(protection.restrict(old))?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_finished_output_replaces_a_file_which_keeps_its_permissions_and_links() {
        let folder = tempfile::tempdir().unwrap();
        let (path, link) = (folder.path().join("out.csv"), folder.path().join("latest.csv"));
        let write = |path: &Path, text: &str| {
            let destination = Destination::begin(path, Protection::Private).unwrap();
            destination.file().write_all(text.as_bytes()).unwrap();
            destination
        };
        let state =
            || (fs::read_to_string(&path).unwrap(), path.metadata().unwrap().mode() & 0o777);
        drop(write(&path, "part"));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
        write(&path, "first").finish().unwrap();
        assert_eq!(state(), ("first".to_owned(), 0o600));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        std::os::unix::fs::symlink(&path, &link).unwrap();
        for (target, text) in [(&path, "second"), (&link, "third")] {
            let before = state();
            drop(write(target, "part"));
            assert_eq!(state(), before);
            write(target, text).finish().unwrap();
            assert_eq!(state(), (text.to_owned(), 0o640));
        }
    }

    #[test]
    fn an_existing_file_becomes_as_private_as_an_adapted_model() {
        let folder = tempfile::tempdir().unwrap();
        let (path, link) = (folder.path().join("out.csv"), folder.path().join("latest.csv"));
        fs::write(&path, "old").unwrap();
        std::os::unix::fs::symlink(&path, &link).unwrap();
        for target in [&path, &link] {
            for (of_model, expected) in [(0o400, 0o600), (0o640, 0o640), (0o666, 0o644)] {
                fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
                let destination = Destination::begin(target, Protection::LikeModel(of_model));
                destination.unwrap().finish().unwrap();
                assert_eq!(path.metadata().unwrap().mode() & 0o777, expected);
            }
        }
    }
}
