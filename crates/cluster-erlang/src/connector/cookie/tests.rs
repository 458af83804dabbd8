use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, symlink},
};

use super::*;

fn read(content: &[u8], mode: u32) -> Result<Cookie, Reason> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cookie");
    fs::write(&path, content).unwrap();
    fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
    CookieSource::File(path).read()
}

/// As `auth:check_cookie/2` of OTP does.
#[test]
fn ignores_only_the_line_breaks_at_the_end() {
    for (content, cookie) in [
        (&b"abc"[..], &b"abc"[..]),
        (b"abc\n", b"abc"),
        (b"abc\r\n", b"abc"),
        (b"abc\n\n", b"abc"),
        (b" abc ", b" abc "),
        (b"a\tb", b"a\tb"),
    ] {
        assert_eq!(read(content, 0o400).unwrap().reveal(), cookie);
    }
}

/// The error names the option, but neither its value nor the cookie.
#[test]
fn refuses_invalid_cookies() {
    let long = vec![b'x'; COOKIE_BYTES_MAX + 1];
    for (content, reason) in [
        (&b""[..], "is empty"),
        (b"\n", "is empty"),
        (b"s3cret\nmore", "several lines"),
        (b"\xef\xbb\xbfs3cret", "byte order mark"),
        (&long, "more than"),
    ] {
        let text = read(content, 0o400).unwrap_err().to_string();
        assert!(text.contains(reason) && text.contains("cookie_file") && !text.contains("s3cret"), "{text}");
    }
    let missing = CookieSource::File("/nonexistent/cookie".into()).read().unwrap_err();
    assert!(
        missing.message().contains("No such file") && !missing.message().contains("nonexistent"),
        "{missing}"
    );
    let directory = CookieSource::File("/".into()).read().unwrap_err();
    assert!(directory.message().ends_with("not a regular file"), "{directory}");
    let unset = CookieSource::Variable("SURELY_NOT_SET".to_owned()).read().unwrap_err();
    assert!(unset.message().contains("cookie_env") && !unset.message().contains("SURELY"), "{unset}");
}

/// A file that its group can read is permitted.
#[test]
fn detects_files_that_all_users_can_read() {
    assert!(read(b"abc", 0o644).unwrap().is_exposed);
    for mode in [0o400, 0o600, 0o440] {
        assert!(!read(b"abc", mode).unwrap().is_exposed);
    }
}

/// The file is a link to a link, which Kubernetes replaces when the secret changes.
#[test]
fn reads_a_mounted_secret_of_kubernetes() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    for version in ["1", "2"] {
        fs::create_dir(at(version)).unwrap();
        fs::write(at(version).join("cookie"), format!("secret{version}\n")).unwrap();
    }
    symlink(at("1"), at("data")).unwrap();
    symlink(at("data").join("cookie"), at("cookie")).unwrap();
    let source = CookieSource::File(at("cookie"));
    assert_eq!(source.read().unwrap().reveal(), b"secret1");
    symlink(at("2"), at("next")).unwrap();
    fs::rename(at("next"), at("data")).unwrap();
    assert_eq!(source.read().unwrap().reveal(), b"secret2");
}

#[test]
fn debug_does_not_print_the_cookie() {
    let found = read(b"s3cret", 0o644).unwrap();
    assert!(!format!("{found:?}").contains("s3cret"));
}
