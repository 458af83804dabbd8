//! Signatures of the program `minisign`, which must be installed.

use std::process::Command;

use super::*;

impl Fixture {
    /// Creates a pair of keys, and returns the public one.
    fn create_key(&self, name: &str) -> String {
        let (public, secret) = (self.path(&format!("{name}.pub")), self.path(name));
        minisign(&["-G", "-W", "-p", public.to_str().unwrap(), "-s", secret.to_str().unwrap()]);
        fs::read_to_string(public).unwrap().lines().nth(1).unwrap().to_owned()
    }

    fn sign(&self, key: &str, file: &Path, options: &[&str]) {
        let secret = self.path(key);
        let arguments = ["-S", "-s", secret.to_str().unwrap(), "-m", file.to_str().unwrap()];
        minisign(&[&arguments, options].concat());
    }
}

fn minisign(arguments: &[&str]) {
    let output = Command::new("minisign").args(arguments).output();
    let output = output.unwrap_or_else(|error| panic!("minisign (package minisign) cannot be run: {error}"));
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}

#[test]
#[ignore = "needs minisign"]
fn loads_plugins_that_a_trusted_key_signed() {
    let fixture = Fixture::new();
    let (old, new, other) =
        (fixture.create_key("old"), fixture.create_key("new"), fixture.create_key("other"));
    let trust = || fixture.trust(None, &[&old, &new]);
    let file = format!("DIR/plugins/{FILE}");
    let rejected = |reason: &str| format!("{file}: {reason}; if you trust it, run minisign -S -m {file}");
    assert_eq!(trust(), rejected(&format!("not signed: there is no {file}.minisig")));

    fixture.sign("old", &fixture.file(), &[]);
    assert_eq!(trust(), format!("signed by {old}"));
    fixture.sign("new", &fixture.file(), &["-c", "a comment", "-t", "a trusted comment"]);
    assert_eq!(trust(), format!("signed by {new}"));
    fixture.sign("other", &fixture.file(), &[]);
    assert_eq!(trust(), rejected("signed by a key that is not in plugins.trusted_keys"));
    assert_eq!(fixture.trust(None, &[&other]), format!("signed by {other}"));
    fixture.sign("old", &fixture.file(), &[]);
    fixture.install("two");
    assert_eq!(trust(), rejected("changed after it was signed"));
}

#[test]
#[ignore = "needs minisign"]
fn rejects_invalid_signatures() {
    let fixture = Fixture::new();
    let key = fixture.create_key("key");
    let signature = fixture.path("plugins").join(format!("{FILE}.minisig"));
    let expect_invalid = |reason: &str| {
        let rejected = fixture.trust(None, &[&key]);
        let expected = format!("has an invalid signature: DIR/plugins/{FILE}.minisig: {reason}; ");
        assert!(rejected.contains(&expected), "{rejected}");
    };
    fixture.sign("key", &fixture.file(), &["-l"]);
    expect_invalid("it has the legacy format: sign without -l, with minisign 0.11 or newer");
    fs::write(&signature, "hello\n").unwrap();
    expect_invalid("Invalid encoding in minisign data");
    fs::write(&signature, "x".repeat(20_000)).unwrap();
    expect_invalid("it has more than 16384 bytes");

    // The signature covers the trusted comment too.
    fixture.sign("key", &fixture.file(), &["-t", "version 1"]);
    assert!(fixture.trust(None, &[&key]).starts_with("signed by "));
    let text = fs::read_to_string(&signature).unwrap();
    fs::write(&signature, text.replace("version 1", "version 2")).unwrap();
    assert!(fixture.trust(None, &[&key]).contains("changed after it was signed"));
}

#[test]
#[ignore = "needs minisign"]
fn a_trusted_key_must_have_signed_the_lock_file() {
    let fixture = Fixture::new();
    let (key, _) = (fixture.create_key("key"), fixture.create_key("other"));
    let (one, two) = (fixture.install("one"), fixture.install("two"));
    let lock = fixture.path("plugins.lock");
    let trust = || fixture.trust(Some("plugins.lock"), &[&key]);
    let unusable = |reason: &str| {
        format!("the lock file DIR/plugins.lock: {reason}; run minisign -S -m DIR/plugins.lock")
    };
    fixture.lock(&[two]);
    assert_eq!(trust(), unusable("not signed: there is no DIR/plugins.lock.minisig"));
    fixture.sign("key", &lock, &[]);
    assert_eq!(trust(), format!("locked, signed by {key}"));
    // Other users may be able to write to a signed lock file.
    fs::set_permissions(&lock, Permissions::from_mode(0o666)).unwrap();
    assert_eq!(trust(), format!("locked, signed by {key}"));

    let text = fs::read_to_string(&lock).unwrap();
    fs::write(&lock, text.replace(&two.to_string(), &one.to_string())).unwrap();
    assert_eq!(trust(), unusable("changed after it was signed"));
    fixture.sign("other", &lock, &[]);
    assert_eq!(trust(), unusable("signed by a key that is not in plugins.trusted_keys"));
}

#[test]
#[ignore = "needs minisign"]
fn a_signature_does_not_replace_an_entry_of_the_lock_file() {
    let fixture = Fixture::new();
    let key = fixture.create_key("key");
    let (one, _two) = (fixture.install("one"), fixture.install("two"));
    let lock = fixture.path("plugins.lock");
    let trust = || fixture.trust(Some("plugins.lock"), &[&key]);
    // The lock file does not list the plugin, so the signature of the plugin file decides.
    write(&lock, b"format = 1\n");
    fixture.sign("key", &lock, &[]);
    assert!(trust().contains(": not signed: there is no "), "{}", trust());
    fixture.sign("key", &fixture.file(), &[]);
    assert_eq!(trust(), format!("signed by {key}"));
    // The lock file lists another version, and the signed one can be an old version.
    fixture.lock(&[one]);
    fixture.sign("key", &lock, &[]);
    assert!(trust().contains(": not approved yet: its content is not in the lock file"), "{}", trust());
    assert!(trust().ends_with("--output DIR/plugins.lock && minisign -S -m DIR/plugins.lock"), "{}", trust());
}
