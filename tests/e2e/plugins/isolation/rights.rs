//! A plugin process's environment, user and limits.

use super::{check_steady, start_with};
use crate::harness::host::Plugins;

/// Returns the lines of a description that start with `prefix`, without it.
fn lines<'a>(description: &'a str, prefix: &str) -> Vec<&'a str> {
    description.lines().filter_map(|line| line.strip_prefix(prefix)).collect()
}

#[test]
fn a_process_has_the_daemons_environment_and_limits_of_its_own() {
    let topologies = r#"
[topologies.describes]
strategy = "breaks"
connect = "none"
config = { how = "describe" }
[topologies.describes.opts.isolation.process]
env = { REGION = "eu-1" }
memory_mib_max = 100
"#;
    let host = start_with(topologies, &[("DOCKER_HOST", "unix:///a"), ("REGION", "us-1")]);
    let description =
        host.wait_topology("describes", "the description", |topology| topology["health"] == "degraded");
    let description = description["reason"].as_str().unwrap();

    let variables = lines(description, "env ");
    assert!(
        variables.contains(&"DOCKER_HOST=unix:///a") && variables.contains(&"REGION=eu-1"),
        "{variables:?}"
    );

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
    check_steady(&host);
}

#[test]
fn a_process_with_another_user_gets_a_filtered_environment() {
    let topologies = r#"
[topologies.describes]
strategy = "breaks"
connect = "none"
config = { how = "describe" }
opts.isolation.process = { user = "65534:65533", env = { REGION = "eu-1" } }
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
    let host = start_with(topologies, &[("SECRET", "hunter2"), ("LANG", "C")]);
    let description =
        host.wait_topology("describes", "the description", |topology| topology["health"] == "degraded");
    let description = description["reason"].as_str().unwrap();
    assert!(!description.contains("hunter2"), "{description}");
    for line in [
        "env LANG=C",
        "env REGION=eu-1",
        "status Uid: 65534 65534 65534 65534",
        "status Gid: 65533 65533 65533 65533",
        "status Groups:",
    ] {
        assert!(
            description.lines().any(|description| description == line),
            "{line} is missing in {description}"
        );
    }
}
