//! Environment, files and permissions of a plugin process.

use landlock::{ABI, Access as _, AccessFs, CompatLevel, Compatible as _, Ruleset, RulesetAttr as _};

use super::{check_steady, start_with};
use crate::harness::{
    c_plugin,
    host::{Host, Launch, Plugins},
};

/// Returns the lines of a description that start with `prefix`, without it.
fn lines<'a>(description: &'a str, prefix: &str) -> Vec<&'a str> {
    description.lines().filter_map(|line| line.strip_prefix(prefix)).collect()
}

/// Files are hidden only if the kernel has Landlock.
#[test]
fn a_process_gets_only_what_is_configured() {
    let topologies = r#"
[topologies.describes]
strategy = "breaks"
connect = "none"
config = { how = "describe" }
[topologies.describes.opts.isolation.process]
env = { REGION = "eu-1" }
pass_env = ["CLUSTER_TEST_*"]
memory_mib_max = 100
"#;
    let secrets = [("SECRET", "hunter2"), ("CLUSTER_TEST_KEY", "k"), ("LANG", "C"), ("LD_BIND_NOW", "1")];
    let host = start_with(topologies, &secrets);
    let description =
        host.wait_topology("describes", "the description", |topology| topology["health"] == "degraded");
    let description = description["reason"].as_str().unwrap();

    let mut names: Vec<_> =
        lines(description, "env ").iter().filter_map(|line| line.split_once('=')).collect();
    names.retain(|(name, _)| {
        let is_proxy = name.to_ascii_uppercase().ends_with("_PROXY");
        !is_proxy
            && !["PATH", "HOME", "LC_ALL", "TZ", "TMPDIR", "SSL_CERT_FILE", "SSL_CERT_DIR", "RUST_BACKTRACE"]
                .contains(name)
    });
    assert_eq!(names, [("CLUSTER_TEST_KEY", "k"), ("LANG", "C"), ("REGION", "eu-1")], "{description}");

    let descriptors = lines(description, "fd ");
    let target = |number: &str| {
        let found = descriptors.iter().find_map(|line| line.strip_prefix(number)?.strip_prefix(' '));
        found.unwrap_or_else(|| panic!("no descriptor {number} in {descriptors:?}"))
    };
    assert_eq!(target("0"), "/dev/null");
    assert!(target("1").starts_with("pipe:") && target("1") == target("2"), "{descriptors:?}");
    assert!(target("3").starts_with("socket:"), "{descriptors:?}");
    assert_eq!(descriptors.iter().filter(|line| line.contains("memfd:cluster-host-plugin")).count(), 1);
    let others = descriptors.iter().filter(|line| !line.contains("anon_inode:") && !line.contains("socket:"));
    // Standard streams, the plugin file, and the directory that lists the descriptors.
    assert_eq!(others.count(), 5, "{descriptors:?}");

    let has = |part: &str| assert!(description.contains(part), "{part} is missing in {description}");
    has("limit Max core file size 0 0");
    has("limit Max data size 104857600 104857600");
    has("limit Max open files 1024 1024");
    has("status NoNewPrivs: 1");
    has("path /etc/hosts read");
    has("path /dev/null read");
    if has_landlock() {
        for hidden in ["/root", "/tmp", "/proc/1/environ"] {
            has(&format!("path {hidden} PermissionDenied"));
        }
    }
    check_steady(&host);
}

/// Whether the kernel supports Landlock.
pub(super) fn has_landlock() -> bool {
    let rules = Ruleset::default().set_compatibility(CompatLevel::HardRequirement);
    rules.handle_access(AccessFs::from_all(ABI::V1)).and_then(Ruleset::create).is_ok()
}

#[test]
fn a_process_can_have_another_user() {
    let topologies = r#"
[topologies.describes]
strategy = "breaks"
connect = "none"
config = { how = "describe" }
opts.isolation.process.user = "65534:65533"
"#;
    if !rustix::process::geteuid().is_root() {
        let plugins = Plugins::with(&[crate::harness::host::FAULTY]);
        let file = plugins.path().join("host.toml");
        std::fs::write(&file, topologies).unwrap();
        let (file, directory) = (file.to_str().unwrap(), plugins.path().to_str().unwrap());
        let output = crate::harness::host::cluster_host(&["check", "--config", file, "--plugins", directory]);
        let (code, out, _) = crate::harness::host::outcome(&output);
        assert_eq!(code, Some(1));
        assert!(out.contains("only root can run a plugin as another user"), "{out}");
        return;
    }
    let host = start_with(topologies, &[]);
    let description =
        host.wait_topology("describes", "the description", |topology| topology["health"] == "degraded");
    let description = description["reason"].as_str().unwrap();
    for line in
        ["status Uid: 65534 65534 65534 65534", "status Gid: 65533 65533 65533 65533", "status Groups:"]
    {
        assert!(
            description.lines().any(|description| description == line),
            "{line} is missing in {description}"
        );
    }
}

#[test]
fn a_variable_that_the_config_names_reaches_the_plugin() {
    let plugins = Plugins::with(&[]);
    let report = r#"strcpy(name, getenv("TOKEN") == NULL ? "none@h" : getenv("OTHER") ? "all@h" : "named@h"); size_t next ="#;
    c_plugin::build(&plugins, &[("size_t next =", report)]);
    let nodes = plugins.path().join("nodes");
    std::fs::write(&nodes, "a@h").unwrap();

    let options = format!("{{ file = {nodes:?}, tokens = [{{ env = 'TOKEN' }}], labels = {{ env = '*' }} }}");
    let config = format!("topologies.t = {{ strategy = 'machines', connect = 'none', config = {options} }}");
    let env = ["TOKEN", "OTHER"].map(|name| (name.to_owned(), "set".to_owned())).into();
    Host::start(Launch { config, plugins: plugins.path().into(), env, ..Launch::default() })
        .wait_up(&["named@h"]);
}
