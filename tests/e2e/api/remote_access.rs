//! Access to the HTTP API from other machines: TLS, with a token or a client certificate.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use tempfile::TempDir;
use test_support::{free_port, server::Authority};

use crate::harness::{
    host::{Host, Launch, cluster_host, outcome, private_directory},
    lan::Lan,
};

const ALICE: &str = "alice@127.0.0.1";
const TOKEN: &str = "0123456789abcdef0123456789abcdef";

fn write(directory: &Path, name: &str, mode: u32, text: &str) -> String {
    let path = directory.join(name);
    fs::write(&path, text).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Starts a daemon with these lines in `[api]`. Returns it with its port, which is open on all addresses.
fn start(lan: &Lan, api: &str) -> (Host, u16) {
    let port = free_port();
    let config = format!("{}\n[api]\n{api}\n", lan.config(ALICE, ""));
    let (plugins, listen) = (lan.plugins.path().to_owned(), Some(format!("0.0.0.0:{port}")));
    (Host::start(Launch { config, plugins, listen, ..Launch::default() }), port)
}

/// Waits until the API listens, and returns the outcome of a client command.
fn run(host: &Host, command: &str, options: &[&str]) -> (Option<i32>, String, String) {
    host.wait_for("the API to listen", || {
        let arguments: Vec<&str> = command.split(' ').chain(options.iter().copied()).collect();
        let (code, out, errors) = outcome(&cluster_host(&arguments));
        (!errors.contains("no process listens")).then_some((code, out, errors))
    })
}

/// Certification authorities for the API and for its clients, and a directory for their files.
struct Pki {
    scratch: TempDir,
    authority: Authority,
    clients: Authority,
}

impl Pki {
    fn new() -> Self {
        Self {
            scratch: private_directory(),
            authority: Authority::generate(),
            clients: Authority::generate(),
        }
    }

    fn write(&self, name: &str, mode: u32, text: &str) -> String {
        write(self.scratch.path(), name, mode, text)
    }

    /// Returns the option `tls` of `[api]`, with a certificate for localhost. `more` are additional keys.
    fn tls(&self, more: &str) -> String {
        let pem = self.authority.server_pem("localhost");
        let (certificate, key) =
            (self.write("cert.pem", 0o444, &pem.certificate), self.write("key.pem", 0o400, &pem.key));
        format!("tls = {{ certificate = {certificate:?}, key = {key:?}{more} }}")
    }
}

/// Without a valid token, a trusted certificate or `allow_writes`, the commands print the reason.
#[test]
fn commands_work_over_tls_with_a_token() {
    let (lan, pki) = (Lan::new(), Pki::new());
    let (token, ca) = (pki.write("token", 0o400, TOKEN), pki.write("ca.pem", 0o444, pki.authority.pem()));
    let (alice, port) = start(&lan, &format!("token_file = {token:?}\n{}", pki.tls("")));
    let url = format!("https://localhost:{port}");
    let all = ["--api", &url, "--ca", &ca, "--token-file", &token];
    for command in ["members --json", "topologies --json"] {
        let (code, out, errors) = run(&alice, command, &all);
        assert!(
            code == Some(0) && errors.lines().all(|line| line.contains("warning: members")),
            "{command}: {errors}"
        );
        assert!(out.contains(if command.starts_with('m') { ALICE } else { "gossip" }), "{out}");
    }
    let (code, _, errors) = run(&alice, "members", &all[..4]);
    assert_eq!(code, Some(2), "{errors}");
    assert!(errors.contains("the request has no token"), "{errors}");
    let wrong = pki.write("wrong", 0o400, &TOKEN.replace('0', "1"));
    let (code, _, errors) = run(&alice, "members", &["--api", &url, "--ca", &ca, "--token-file", &wrong]);
    assert_eq!((code, errors.contains("the token is invalid")), (Some(2), true), "{errors}");
    let (code, _, errors) = run(&alice, "members", &["--api", &url, "--token-file", &token]);
    assert_eq!((code, errors.contains("UnknownIssuer")), (Some(3), true), "{errors}");
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_cluster-host-bare"));
    command.args(["members", "--api", &url, "--token-file", &token]).env("SSL_CERT_FILE", &ca);
    let (code, _, errors) = outcome(&command.output().unwrap());
    assert_eq!(code, Some(0), "{errors}");
    let (code, _, errors) = run(&alice, "reload", &all);
    assert_eq!((code, errors.contains("allow_writes")), (Some(2), true), "{errors}");
    assert!(!alice.log().contains(TOKEN));
}

/// With `client_ca`, a client needs a certificate, but no token.
#[test]
fn commands_work_over_tls_with_a_client_certificate() {
    let (lan, pki) = (Lan::new(), Pki::new());
    let (own, clients) = (pki.clients.client(), pki.write("clients.pem", 0o444, pki.clients.pem()));
    let ca = pki.write("ca.pem", 0o444, pki.authority.pem());
    let api = format!("allow_writes = true\n{}", pki.tls(&format!(", client_ca = {clients:?}")));
    let (alice, port) = start(&lan, &api);
    let url = format!("https://localhost:{port}");
    let (cert, key) = (pki.write("own.pem", 0o444, &own.certificate), pki.write("own.key", 0o400, &own.key));
    let all = ["--api", &url, "--ca", &ca, "--cert", &cert, "--key", &key];
    for command in ["members", "reload"] {
        let (code, _, errors) = run(&alice, command, &all);
        assert!(
            code == Some(0) && errors.lines().all(|line| line.contains("warning: members")),
            "{command}: {errors}"
        );
    }
    let (code, out, _) = run(&alice, "members", &all[..4]);
    assert_eq!((code, out.as_str()), (Some(3), ""));
}

/// If other machines can reach the API, `run` and `check` require a token or client certificates.
#[test]
fn refuses_to_listen_on_other_addresses_without_authentication() {
    let lan = Lan::new();
    let (host, _) = start(&lan, "");
    assert_eq!(host.wait_end().code(), Some(2), "{}", host.log());
    for part in ["token_file", "client_ca", "loopback", "Unix socket"] {
        assert!(host.log().contains(part), "{}", host.log());
    }
    let scratch = private_directory();
    let config = format!("{}[api]\nlisten = \"[::]:4444\"\nallow_writes = true\n", lan.config(ALICE, ""));
    let config = write(scratch.path(), "host.toml", 0o600, &config);
    let plugins = lan.plugins.path().to_str().unwrap();
    let (code, out, errors) = outcome(&cluster_host(&["check", "--config", &config, "--plugins", plugins]));
    let output = out + &errors;
    assert_eq!(code, Some(1), "{output}");
    assert!(
        output.contains("api.listen: cannot listen on [::]:4444") && output.contains("api.allow_writes"),
        "{output}"
    );
}
