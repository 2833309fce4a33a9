//! Checks the version of the loaded libtorch. Its C++ ABI is unstable, yet a program built for another version would
//! still start.

/// The libtorch version that `tch` requires.
const REQUIRED_VERSION: (u64, u64) = (2, 13);

#[allow(unsafe_code, reason = "tch has no function that returns libtorch's version")]
fn loaded_version() -> (u64, u64) {
    unsafe extern "C" {
        fn aoti_torch_abi_version() -> u64;
    }
    // SAFETY: this function of libtorch's C interface takes no arguments and returns a constant.
    let version = unsafe { aoti_torch_abi_version() };
    // The top byte is the major version, and the next byte the minor version.
    (version >> 56, version >> 48 & 0xff)
}

/// Checks that the loaded libtorch has the required major and minor version.
///
/// # Errors
/// The version differs. The message gives both versions and the remedy.
pub fn check() -> Result<(), String> {
    check_version(loaded_version())
}

/// Returns the loaded version, such as `2.13`.
pub(crate) fn describe() -> String {
    let (major, minor) = loaded_version();
    format!("{major}.{minor}")
}

fn check_version(found: (u64, u64)) -> Result<(), String> {
    let (major, minor) = REQUIRED_VERSION;
    match found {
        REQUIRED_VERSION => Ok(()),
        (found_major, found_minor) => Err(format!(
            "found libtorch {found_major}.{found_minor}, but this program needs {major}.{minor}: run `tributary \
             get-libtorch`, which leaves any PyTorch as it is, or set LIBTORCH to a folder with that version"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_required_libtorch_version_is_accepted() {
        check().unwrap();
        let error = check_version((2, 12)).unwrap_err();
        assert!(error.contains("found libtorch 2.12") && error.contains("get-libtorch"));
    }
}
