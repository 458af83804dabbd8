//! A plugin is trusted code: it runs wherever it was copied, and with the daemon's rights.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::Command,
};

use serde_json::Value;
use test_support::{Process, tied};

use crate::harness::{
    c_plugin,
    host::{BASIC, EPMD, FAULTY, Host, Launch, Plugins, built, cluster_host, outcome, private_directory},
    recipe,
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_cluster-host-bare");

fn launch(plugins: &Plugins, nodes: &Path) -> Launch {
    let config = c_plugin::config(nodes.to_str().unwrap());
    Launch { config, plugins: plugins.path().into(), ..Launch::default() }
}

/// The clients of Docker, Tailscale and the clouds find their socket or credentials like that.
#[test]
fn a_plugin_can_use_a_variable_and_a_file_that_its_config_does_not_name() {
    let plugins = Plugins::with(&[]);
    c_plugin::build(&plugins, &[("fopen(self->path,", "fopen(getenv(\"ENGINE_NODES\"),")]);
    let engine = private_directory();
    let nodes = engine.path().join("nodes");
    fs::write(&nodes, "a@h").unwrap();

    let env = vec![("ENGINE_NODES".to_owned(), nodes.display().to_string())];
    let host = Host::start(Launch { env, ..launch(&plugins, "/unused".as_ref()) });
    host.wait_up(&["a@h"]);
    assert_eq!(host.topology("hall")["isolation"], "process");
}

/// The compilers of Nix and conda add a search path by default.
#[test]
fn a_library_is_found_through_an_absolute_search_path_but_not_through_origin() {
    let plugins = Plugins::with(&[]);
    let directory = plugins.path().to_str().unwrap();
    let library = plugins.path().join("libextra.so.1");
    recipe::output(
        Command::new("cc")
            .args(["-shared", "-Wl,-soname,libextra.so.1", "-xc", "/dev/null", "-o"])
            .arg(&library),
    );
    let nodes = plugins.path().join("nodes");
    fs::write(&nodes, "a@h").unwrap();

    let link_with = |search_path: &str| {
        let rpath = format!("-Wl,-rpath,{search_path}");
        c_plugin::build_with(&plugins, &[], &["-Wl,--no-as-needed", library.to_str().unwrap(), &rpath])
    };

    link_with(directory);
    Host::start(launch(&plugins, &nodes)).wait_up(&["a@h"]);

    let file = link_with("$ORIGIN");
    Host::start(launch(&plugins, &nodes)).wait_health("hall", "degraded", &["libextra.so.1", "$ORIGIN"]);

    // What the daemon can't load doesn't pass the test either.
    let (code, out, _) = outcome(&cluster_host(&["plugins", "test", file.to_str().unwrap()]));
    assert!(code == Some(1) && out.contains("libextra.so.1: cannot open"), "{out}");
}

#[test]
fn the_recipe_with_an_init_container_adds_a_plugin_to_the_shipped_ones() {
    let shipped = Plugins::with(&[EPMD]);
    let pod = private_directory();
    fs::write(
        pod.path().join("cluster.toml"),
        "[topologies.theirs]\nstrategy = 'fixed'\nconfig.nodes = []\n\
         [topologies.ours]\nstrategy = 'epmd'\nconfig.hosts = ['a@h']",
    )
    .unwrap();

    // That's the mode of an emptyDir.
    let volume = pod.path().join("volume");
    fs::create_dir(&volume).unwrap();
    fs::set_permissions(&volume, Permissions::from_mode(0o777)).unwrap();

    let spec: Value = serde_saphyr::from_str(&recipe::blocks("../plugins/plugins.md", "yaml")[0]).unwrap();
    let words = |list: &Value| {
        Vec::from_iter(list.as_array().unwrap().iter().map(|word| match word.as_str().unwrap() {
            "/plugins" => volume.clone(),
            "/libstrategy_desks.so" => built(FAULTY),
            "/usr/lib/cluster-host/plugins" => shipped.path().to_owned(),
            word => word.into(),
        }))
    };
    recipe::output(Command::new("env").args(words(&spec["initContainers"][0]["command"])));

    let mut daemon = tied(PROGRAM);
    daemon.args(["run", "--listen", "unix:api"]).args(words(&spec["initContainers"][1]["args"]));
    let daemon = Process::start(daemon.env("STATE_DIRECTORY", pod.path()).current_dir(pod.path()));
    daemon.wait_line("topology healthy topology=theirs");
    daemon.wait_line("topology healthy topology=ours");
}

#[test]
fn an_unexpanded_variable_is_refused_as_a_secret_from_any_source() {
    let directory = private_directory();
    fs::write(directory.path().join("secret"), "${CLUSTER_SECRET}\n").unwrap();

    for source in ["{ file = 'secret' }", "{ env = 'FROM_TEMPLATE' }"] {
        fs::write(directory.path().join("cluster.toml"), format!("secret = {source}")).unwrap();
        let mut check = Command::new(PROGRAM);
        check.args(["check", "--config", "cluster.toml"]).current_dir(directory.path());

        let (code, out, _) = outcome(&check.env("FROM_TEMPLATE", "${CLUSTER_SECRET}").output().unwrap());
        assert!(code == Some(1) && out.contains("is an unexpanded variable"), "{out}");
    }
}

#[test]
#[ignore = "needs namespaces, root"]
fn as_root_the_daemon_loads_other_users_files_and_commands_do_not() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/e2e/plugins/other_users.sh");
    let namespaces = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];
    let files = [PROGRAM.into(), built(BASIC), built(FAULTY)];
    recipe::output(Command::new("unshare").args(namespaces).args(["bash", script]).args(files));
}
