//! The job and the recipes of `docs/strategies/nomad.md` with Nomad 1.11.3, which has ACLs and runs the tasks
//! itself.

use std::{
    env,
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
    process::Command,
};

use serde_json::{Value, json};
use test_support::{Process, http::Client, tied};

use crate::harness::{
    host::{BASIC, Host, Launch, Plugins, private_directory},
    lab,
    recipe::{self, SHOP},
};

const ADMIN: &str = "00000000-0000-0000-0000-000000000001";
/// Another instance of the service, whose check fails because no process listens at its port.
const FAILING: &str = r#"job "failing" {
  group "shop" {
    network {
      port "cluster" { static = 9 }
    }
    service {
      name     = "shop"
      provider = "nomad"
      port     = "cluster"
      check {
        type     = "tcp"
        interval = "1s"
        timeout  = "1s"
      }
    }
    task "shop" {
      driver = "raw_exec"
      config {
        command = "sleep"
        args    = ["infinity"]
      }
    }
  }
}"#;
/// Some machines do not show the speed of their CPU. The search for clouds and other servers only takes time.
const SETTINGS: &str = r#"disable_update_check = true
data_dir = "/run/nomad"
acl { enabled = true }
client {
  cpu_total_compute = 4000
  options = { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault" }
}"#;

/// Starts a server and a client, whose tasks find `shop` and `cluster-host`. The tasks end with it.
fn start_nomad(directory: &Path, plugins: &Plugins) -> Process {
    fs::write(directory.join("shop"), SHOP).unwrap();
    fs::set_permissions(directory.join("shop"), Permissions::from_mode(0o755)).unwrap();
    symlink(env!("CARGO_BIN_EXE_cluster-host-bare"), directory.join("cluster-host")).unwrap();
    fs::write(directory.join("nomad.hcl"), SETTINGS).unwrap();
    recipe::mount_run();
    let mut command = tied("unshare");
    // As root, Nomad would create cgroups on the machine.
    command
        .args(["--map-user=1000", "--map-group=1000", "--pid", "--fork", "--kill-child", "--mount-proc"])
        .args(["nomad", "agent", "-dev", "-log-level=info", "-config=nomad.hcl"])
        .current_dir(directory)
        .env("PATH", format!("{}:{}", directory.display(), env::var("PATH").unwrap()))
        .env("CLUSTER_HOST_PLUGINS", plugins.path());
    let agent = Process::start(&mut command);
    agent.wait_line("node registration complete");
    agent
}

/// Runs a command of Nomad in the namespace `prod`. `input` is the content of the file that is its last
/// argument.
#[track_caller]
fn nomad(arguments: &str, input: Option<&str>) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, input.unwrap_or_default()).unwrap();
    let mut command = Command::new("nomad");
    command.args(arguments.split(' ')).args(input.map(|_| file.path()));
    recipe::output(command.env("NOMAD_TOKEN", ADMIN).env("NOMAD_NAMESPACE", "prod"))
}

/// Waits until the service has this number of instances. Returns the name and the allocation of each one.
fn wait_instances(agent: &Process, count: usize) -> Vec<(String, String)> {
    agent.wait_for("the instances", || {
        let list: Value =
            serde_json::from_str(&nomad("operator api /v1/service/shop?namespace=prod", None)).unwrap();
        let instance = |item: &Value| {
            (format!("shop-{}@127.0.0.1", item["Port"]), item["AllocID"].as_str().unwrap().to_owned())
        };
        let mut instances: Vec<_> = list.as_array()?.iter().map(instance).collect();
        instances.sort();
        (instances.len() == count).then_some(instances)
    })
}

/// Waits until exactly these instances are up at the daemon of each one, and at the daemon outside the job.
fn wait_cluster(outside: &Host, instances: &[(String, String)]) {
    let names: Vec<_> = instances.iter().map(|(name, _)| name).collect();
    outside.wait_up(&names);
    let expected: Vec<_> = names.iter().map(|name| json!([name, "up"])).collect();
    for (name, allocation) in instances {
        let client = Client::socket(format!("/run/nomad/alloc/{allocation}/alloc/api.sock"));
        outside.wait_for(&format!("the members of {name}"), || {
            let list: Value = serde_json::from_str(client.get("/v1/members").ok()?.body()).ok()?;
            let members = list["members"].as_array()?.iter();
            members.map(|member| json!([member["name"], member["state"]])).eq(expected.clone()).then_some(())
        });
    }
}

/// Lets the applications of the next three allocations finish their start, as they appear.
fn finish_starts(outside: &Host, started: &mut Vec<String>) {
    for _ in 0..3 {
        let (name, allocation) = outside.wait_for("a new allocation", || {
            let members = outside.view().members;
            let allocation = |(name, member): (String, Value)| {
                Some((name, member["attributes"]["allocation"].as_str()?.to_owned()))
            };
            members.into_iter().filter_map(allocation).find(|(_, allocation)| !started.contains(allocation))
        });
        let port = name.trim_start_matches("shop-").split('@').next().unwrap().parse().unwrap();
        recipe::finish_start(outside, &name, port);
        started.push(allocation);
    }
}

/// The recipe sets `prune.leaving`, so an instance that Nomad has deregistered is `leaving` until its daemon stops, or at
/// most for `prune.after`. The daemons only take an unhealthy instance out of rotation. Restarting it takes Nomad's
/// `check_restart`.
#[test]
#[ignore = "make lab SUITE=recipes"]
fn the_instances_of_a_job_form_a_cluster_and_a_rollout_makes_none_down() {
    lab::run(0, |_| {
        let (plugins, directory) = (Plugins::with(&[BASIC]), private_directory());
        let agent = start_nomad(directory.path(), &plugins);
        nomad("acl bootstrap", Some(ADMIN));
        nomad("namespace apply prod", None);
        nomad("acl policy apply shop", Some("namespace \"prod\" { capabilities = [\"read-job\"] }"));
        fs::write("/run/secrets/nomad", nomad("acl token create -policy=shop -t {{.SecretID}}", None))
            .unwrap();

        let [inside, outside] = recipe::blocks("nomad.md", "toml").try_into().unwrap();
        fs::write(directory.path().join("cluster.toml"), inside).unwrap();
        let job = recipe::blocks("nomad.md", "text figure")[0]
            .replace("/etc/shop", directory.path().to_str().unwrap());
        nomad("job run -detach", Some(&job));
        let host =
            Host::start(Launch { config: outside, plugins: plugins.path().to_owned(), ..Launch::default() });
        let mut started = Vec::new();
        finish_starts(&host, &mut started);
        wait_cluster(&host, &wait_instances(&agent, 3));
        assert_eq!(host.topology("shop")["reason"], Value::Null);

        nomad("job run -detach", Some(&job.replace("count = 3", "count = 3\nmeta { version = 2 }")));
        finish_starts(&host, &mut started);
        wait_cluster(&host, &wait_instances(&agent, 3));
        recipe::check_rollout(&host, 3);

        nomad("job run -detach", Some(FAILING));
        let failing = wait_instances(&agent, 4).into_iter().find(|(name, _)| name == "shop-9@127.0.0.1");
        let (name, allocation) = failing.unwrap();
        agent.wait_for("the check", || nomad(&format!("alloc checks {allocation}"), None).find("failure"));
        host.wait("a probe", |view| {
            view.members.get(&name).is_some_and(|it| it["reason_code"] == "unanswered")
        });
        assert_eq!(host.view().state(&name), Some("discovered"));
    });
}
