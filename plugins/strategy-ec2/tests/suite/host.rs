//! Test of the plugin in the plugin directory of a real `cluster-host`.

use std::{
    collections::BTreeSet,
    fs::{self, File, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    process::{Child, Command},
    thread,
    time::{Duration, Instant},
};

use serde_json::Value;
use tempfile::TempDir;

use crate::{
    cloud::Cloud,
    server::{Reply, Server},
    strategy_process::{DEADLINE, KEYS, NO_METADATA, assert_isolated, built},
};

/// Time between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A running `cluster-host` with the plugin. It ends when this value is dropped.
struct Daemon {
    child: Child,
    scratch: TempDir,
}

impl Daemon {
    fn start(config: &str, endpoint: &str) -> Self {
        assert_isolated();
        let scratch = tempfile::tempdir().unwrap();
        let plugins = scratch.path().join("plugins");
        fs::create_dir(&plugins).unwrap();
        let plugin = plugins.join("libstrategy_ec2.so");
        fs::copy(built("deps/libstrategy_ec2.so"), &plugin).unwrap();
        for path in [scratch.path(), &plugins, &plugin] {
            fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
        }
        fs::write(scratch.path().join("host.toml"), config).unwrap();
        let log = File::create(scratch.path().join("host.log")).unwrap();
        let child = Command::new(program())
            .current_dir(scratch.path())
            .args(["run", "--config", "host.toml", "--plugins", "plugins", "--listen", "unix:api.sock"])
            .envs(KEYS)
            .envs([NO_METADATA, ("AWS_ENDPOINT_URL", endpoint)])
            .env("AWS_REGION", "eu-west-1")
            .env("XDG_STATE_HOME", scratch.path())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        Self { child, scratch }
    }

    /// Runs a command of `cluster-host`, and returns its JSON output. Returns `None` if the daemon does not
    /// respond yet.
    fn run_command(&self, arguments: &[&str]) -> Option<Value> {
        let mut command = Command::new(program());
        let output = command.current_dir(self.scratch.path()).args(arguments).args([
            "--json",
            "--api",
            "unix:api.sock",
        ]);
        serde_json::from_slice(&output.output().unwrap().stdout).ok()
    }

    /// Waits until exactly these instances are members that are up.
    #[track_caller]
    fn wait_up<'a>(&self, ids: impl IntoIterator<Item = &'a String>) {
        let expected: BTreeSet<String> = ids.into_iter().cloned().collect();
        let end = Instant::now() + DEADLINE;
        loop {
            let output = self.run_command(&["members"]).unwrap_or_default();
            let members = output["members"].as_array().cloned().unwrap_or_default();
            let up = members.iter().filter(|member| member["state"] == "up");
            let id = |member: &Value| member["attributes"]["id"].as_str().unwrap_or("").to_owned();
            if up.map(id).collect::<BTreeSet<_>>() == expected && members.len() == expected.len() {
                return;
            }
            let log = || fs::read_to_string(self.scratch.path().join("host.log")).unwrap();
            assert!(Instant::now() < end, "expected {expected:?}, found {output:#}\n{}", log());
            thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

fn program() -> PathBuf {
    std::env::var_os("CLUSTER_HOST")
        .expect("CLUSTER_HOST is not set: run the tests with `make lab SUITE=ec2`")
        .into()
}

/// The tests of the guide cannot run these blocks, because they do not have this plugin.
#[test]
fn the_configurations_of_the_guide_start() {
    let blocks = include_str!("../../../../docs/strategies/aws.md")
        .split("```")
        .filter(|block| block.starts_with("toml"));
    let config: String = blocks.map(|block| block.split_once('\n').unwrap().1).collect();
    // This machine has neither the guide's secret file nor its network.
    let config = config
        .replace("secret = { file = \"/etc/cluster-host/secret\" }", "failure_detector.secret = \"test\"")
        .replace("[node]", "[node]\ninterface = \"127.0.0.1\"");
    let aws = Server::start(|_| Reply::new(400, ""));
    let daemon = Daemon::start(&config, &aws.url());
    let end = Instant::now() + DEADLINE;
    let log = || fs::read_to_string(daemon.scratch.path().join("host.log")).unwrap();
    let is_asked =
        |scope| aws.requests().iter().any(|request| request.headers["authorization"].contains(scope));
    while !["/eu-west-1/ec2/", "/eu-west-1/ecs/"].into_iter().all(is_asked) {
        assert!(Instant::now() < end, "{}", log());
        thread::sleep(POLL_INTERVAL);
    }
}

#[test]
fn started_instances_join_and_terminated_instances_leave() {
    let (cloud, region) = (Cloud::shared(), "ap-south-1");
    let mut ids = cloud.run_tagged(region, 3, &[("cluster", "shop"), ("role", "web")]);
    let config = format!(
        r#"
        [topologies.shop]
        strategy = "ec2"
        connect = "none"

        [topologies.shop.config]
        filters = {{ "tag:cluster" = ["shop"] }}
        name = "{{tag.role}}-{{id}}@{{ip}}"
        regions = ["{region}"]
        polling_interval = "100ms"
        "#
    );
    let daemon = Daemon::start(&config, &cloud.url());
    daemon.wait_up(&ids);
    let member = daemon.run_command(&["members"]).unwrap()["members"][0].clone();
    assert!(member["name"].as_str().unwrap().starts_with("web-i-"), "{member:#}");
    assert_eq!(member["attributes"]["tag.role"], "web");

    ids.extend(cloud.run_tagged(region, 1, &[("cluster", "shop"), ("role", "web")]));
    daemon.wait_up(&ids);
    cloud.change(region, "TerminateInstances", &ids[..1]);
    daemon.wait_up(&ids[1..]);
    let topology = daemon.run_command(&["topologies"]).unwrap();
    assert!(topology.to_string().contains("running"), "{topology:#}");
}
