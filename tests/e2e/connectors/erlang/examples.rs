//! The Erlang and Elixir examples of this repository, started as their READMEs describe.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;
use test_support::{Process, tied};

use super::{COOKIE, Site, need};
use crate::harness::host::{Host, Launch, private_directory};

const NODES: [&str; 3] = ["one@127.0.0.1", "two@127.0.0.1", "three@127.0.0.1"];

/// A copy of an example, in a home directory with the cookie.
struct Example {
    site: Site,
    directory: TempDir,
}

impl Example {
    fn copy(name: &str) -> Self {
        let (site, directory) = (Site::new(), private_directory());
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples").join(name);
        let copied = Command::new("cp").arg("-r").arg(source).arg(directory.path().join("example")).status();
        assert!(copied.unwrap().success());
        let cookie = site.write_cookie(".erlang.cookie", COOKIE);
        fs::copy(cookie, directory.path().join(".erlang.cookie")).unwrap();
        Self { site, directory }
    }

    fn path(&self) -> PathBuf {
        self.directory.path().join("example")
    }

    /// Returns a command in the directory of the example, with the variables of its README.
    fn command(&self, program: &str, node: &str) -> Command {
        let mut command = tied(program);
        command.current_dir(self.path()).envs(self.variables(node)).env("LC_ALL", "C.UTF-8");
        // The test has started epmd. One scheduler saves CPU time, because several nodes share the machine.
        command.env("ERL_FLAGS", "-start_epmd false +S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none");
        command.env_remove("ERL_AFLAGS").env_remove("ERL_ZFLAGS");
        command
    }

    fn variables(&self, node: &str) -> Vec<(String, String)> {
        let variables = [
            ("HOME", self.directory.path().to_str().unwrap()),
            ("NODE", node),
            ("RELEASE_NODE", node),
            ("RELEASE_COOKIE", COOKIE),
            ("MIX_ENV", "prod"),
            ("ERL_EPMD_PORT", &self.site.epmd.port().to_string()),
        ];
        variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }

    fn start(&self, program: &str, arguments: &[&str], node: &str) -> Process {
        Process::start(self.command(program, node).args(arguments))
    }

    /// Starts a daemon with the configuration of the example. Only the port is different.
    fn host(&self, node: &str) -> Host {
        let config = fs::read_to_string(self.path().join("cluster-host.toml")).unwrap();
        assert!(config.contains("port = 45892"), "{config}");
        let config = config.replace("port = 45892", &format!("port = {}", self.site.gossip_port));
        let plugins = self.site.plugins.path().to_owned();
        Host::start(Launch { config, plugins, env: self.variables(node), ..Launch::default() })
    }

    /// Checks that all nodes are up, that each instance greets each other one, and that none loses a node
    /// when the daemons stop.
    #[track_caller]
    fn check(&self, nodes: &[&str], instances: &[Process]) {
        let hosts: Vec<Host> = nodes.iter().map(|node| self.host(node)).collect();
        for host in &hosts {
            host.wait_up(nodes);
            host.check_members_match_events();
        }
        for (instance, node) in instances.iter().zip(nodes) {
            for other in nodes.iter().filter(|other| *other != node) {
                let line = format!("{node}: hello {other}");
                hosts[0].wait_for(&line, || instance.log().contains(&line).then_some(()));
            }
        }
        for host in &hosts {
            assert!(host.terminate().success(), "{}", host.log());
        }
        for instance in instances {
            assert!(!instance.log().contains(": lost "), "{}", instance.log());
        }
    }
}

#[test]
#[ignore = "needs erlang"]
fn long_the_erlang_example_forms_a_cluster() {
    need("erl", "erlang-base");
    let example = Example::copy("sidecar-erlang");
    let compiled = example.command("erlc", NODES[0]).arg("hello.erl").status().unwrap();
    assert!(compiled.success());
    let instances = NODES.map(|node| example.start("./node.sh", &[], node));
    example.check(&NODES, &instances);
}

#[test]
#[ignore = "needs erlang, elixir"]
fn long_the_elixir_example_forms_a_cluster() {
    need("mix", "elixir");
    let example = Example::copy("sidecar-elixir");
    let built = example.command("mix", NODES[0]).args(["release", "--quiet"]).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(built.status.success(), "{}{}", text(&built.stdout), text(&built.stderr));
    let release = "_build/prod/rel/hello/bin/hello";
    let instances = [NODES[0], NODES[1]].map(|node| example.start(release, &["start"], node));
    example.check(&NODES[..2], &instances);
}
