//! The example strategy in C, as a plugin of a running daemon.

use std::fs;

use crate::harness::{
    c_plugin::{build, config},
    host::{Host, Launch, Plugins, children, cluster_host, outcome},
};

/// A missing file removes no node.
#[test]
fn members_come_and_go() {
    let plugins = Plugins::with(&[]);
    build(&plugins, &[]);
    let machines = plugins.path().join("machines");
    fs::write(&machines, "a@h1 b@h2\nc@h3\n").unwrap();
    let config = config(machines.to_str().unwrap());
    let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
    host.wait_up(&["a@h1", "b@h2", "c@h3"]);
    fs::write(&machines, "a@h1 b@h2 d@h4\n").unwrap();
    host.wait_up(&["a@h1", "b@h2", "d@h4"]);

    fs::remove_file(&machines).unwrap();
    host.wait_for("the reason", || {
        let health = host.get("/v1/topologies").to_string();
        (health.contains("degraded") && health.contains("No such file")).then_some(())
    });
    host.wait_up(&["a@h1", "b@h2", "d@h4"]);
    assert!(host.terminate().success(), "{}", host.log());
}

/// The plugin blocks before its first keep-alive.
#[test]
fn a_blocked_instance_is_killed() {
    let plugins = Plugins::with(&[]);
    build(
        &plugins,
        &[("instance *self = arg;", "instance *self = arg;\nnanosleep(&(struct timespec){999, 0}, NULL);")],
    );
    let config = config("/dev/null") + "opts.isolation.process.hang_after = '500ms'";
    let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
    host.wait_health("hall", "degraded", &["no keep-alive within 500ms"]);
}

/// `docs/plugins/plugin-sdk.md` relies on the number of the descriptor.
#[test]
fn a_plugin_process_can_dump_core_only_with_the_option() {
    let plugins = Plugins::with(&[]);
    build(&plugins, &[]);
    let is_possible = rustix::process::getrlimit(rustix::process::Resource::Core).maximum != Some(0);
    for (option, expected) in [("", false), ("opts.isolation.process.core_dumps = true", is_possible)] {
        let config = config("/dev/null") + option;
        let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
        host.wait_topology("hall", "its start", |topology| topology["health"] == "running");
        let process = children(&host)[0];
        let limits = fs::read_to_string(format!("/proc/{process}/limits")).unwrap();
        let (_, limit) = limits.split_once("Max core file size").unwrap();
        assert_eq!(!limit.trim_start().starts_with('0'), expected, "{limits}");
        assert!(fs::read(format!("/proc/{process}/fd/5")).unwrap().starts_with(b"\x7fELF"));
    }
}

#[test]
fn config_is_validated() {
    let plugins = Plugins::with(&[]);
    build(&plugins, &[]);
    let directory = plugins.path().to_str().unwrap();
    let (code, out, errors) = outcome(&cluster_host(&["plugins", "--plugins", directory]));
    assert!(code == Some(0) && out.contains("strategy-c") && out.contains("machines"), "{out}{errors}");
    let (code, out, errors) = outcome(&cluster_host(&["strategies", "--plugins", directory, "machines"]));
    assert!(code == Some(0) && out.contains("file"), "{out}{errors}");

    let file = plugins.path().join("host.toml");
    fs::write(&file, config("x").replace("file =", "fiel =")).unwrap();
    let check = ["check", "--config", file.to_str().unwrap(), "--plugins", directory];
    let (code, out, errors) = outcome(&cluster_host(&check));
    assert!(code == Some(1) && (out.clone() + &errors).contains("file: is missing"), "{out}{errors}");
    fs::write(&file, config(r"a\\b")).unwrap();
    let (code, out, errors) = outcome(&cluster_host(&check));
    assert!(code == Some(1) && (out.clone() + &errors).contains("file: is missing"), "{out}{errors}");
}

#[test]
fn doctor_works_without_a_diagnose_function_in_the_plugin() {
    let plugins = Plugins::with(&[]);
    build(&plugins, &[]);
    let machines = plugins.path().join("machines");
    fs::write(&machines, "a@h1 b@h2\n").unwrap();
    let setup = crate::harness::doctor::Setup::new(&config(machines.to_str().unwrap()), plugins.path());
    setup.diagnose().check_passed();
}

#[test]
fn incomplete_tables_are_rejected() {
    for (change, reason) in [
        ((".describe = describe", ".describe = 0 ? describe : NULL"), "its function `describe` is NULL"),
        (
            ("LIBCLUSTER_DEFAULTS,", "LIBCLUSTER_DEFAULTS, .functions = 7,"),
            "`functions` is 0x7; set it to LIBCLUSTER_FUNCTIONS",
        ),
        (("&TABLE}", "0 ? &TABLE : NULL}"), "the pointer to its table is not valid"),
    ] {
        let plugins = Plugins::with(&[]);
        build(&plugins, &[change]);
        let directory = plugins.path().to_str().unwrap();
        let describe = ["strategies", "--plugins", directory, "machines"];
        let (code, out, errors) = outcome(&cluster_host(&describe));
        assert!(code != Some(0) && (out.clone() + &errors).contains(reason), "{reason}: {out}{errors}");
    }
}

#[test]
fn the_list_of_strategies_warns_about_a_rejected_file() {
    let plugins = Plugins::with(&[]);
    fs::write(plugins.path().join("libempty.so"), "").unwrap();

    let (code, _, errors) =
        outcome(&cluster_host(&["strategies", "--plugins", plugins.path().to_str().unwrap()]));
    assert!(code == Some(0) && errors.contains("libempty.so is not loaded: "), "{errors}");
}

#[test]
fn the_example_has_less_than_100_lines() {
    let lines = include_str!("../../../examples/strategy-c/machines.c").lines().count();
    assert!(lines < 100, "{lines}");
}
