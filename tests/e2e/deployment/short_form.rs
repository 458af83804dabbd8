//! One file and one secret for all machines, and the ordinary errors in such a file.

use std::{
    fs::{self, Permissions},
    net::SocketAddr,
    os::unix::fs::PermissionsExt as _,
    process::Command,
    time::Duration,
};

use test_support::{
    now,
    server::{Reply, Server},
    wait_until,
};

use crate::harness::{
    host::{EPMD, GOSSIP, Host, Launch, Plugins, outcome, private_directory},
    lab,
    recipe::{self, SECRET},
    tools::make,
};

/// Returns the file of the guide, with a fixed secret.
fn short_file() -> String {
    recipe::blocks("../guides/services.md", "toml").remove(0)
}

/// Returns the same file with gossip in place of its seeds. It ends inside the topology's table.
fn gossip_file() -> String {
    short_file().replace("\nseeds = ", "\n# ") + "[topologies.lan]\nstrategy = \"authenticated_gossip\"\n"
}

/// Returns the exit code and the lines of `check`.
fn check(config: &str, plugins: &Plugins) -> (Option<i32>, String) {
    check_with_cookie(config, plugins, "a cookie that is long enough")
}

/// Runs `check` with an Erlang cookie, which is both in `~/.erlang.cookie` and in `$COOKIE`.
fn check_with_cookie(config: &str, plugins: &Plugins, cookie: &str) -> (Option<i32>, String) {
    let directory = private_directory();
    let file = directory.path().join("cluster.toml");
    fs::write(&file, config).unwrap();
    let cookie_file = directory.path().join(".erlang.cookie");
    fs::write(&cookie_file, cookie).unwrap();
    fs::set_permissions(&cookie_file, Permissions::from_mode(0o400)).unwrap();

    let mut command = Command::new(env!("CARGO_BIN_EXE_cluster-host-bare"));
    command.args(["check", "--config"]).arg(&file).arg("--plugins").arg(plugins.path());
    command.env("HOME", directory.path()).env("XDG_STATE_HOME", directory.path());
    command.env("COOKIE", cookie).env("NO_COLOR", "1");
    let (code, out, warnings) = outcome(&command.output().unwrap());
    (code, if code == Some(0) { warnings } else { out })
}

#[test]
#[ignore = "needs root, make, ip, curl, python3"]
fn as_root_one_file_runs_two_services_on_three_machines_without_privileges() {
    let prefix = private_directory();
    make(&["install", "PLUGINS=gossip", &format!("PREFIX={}", prefix.path().display())]);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/e2e/deployment/three_machines.sh");
    let namespaces = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];
    recipe::output(Command::new("unshare").args(namespaces).args(["bash", script]).arg(prefix.path()));
}

#[test]
fn each_ordinary_error_gets_one_line_with_its_fix() {
    const ADDRESS: &str = "10.0.0.5:8080";
    let plugins = Plugins::with(&[GOSSIP, EPMD]);
    let [valid, gossip] = [short_file(), gossip_file()]
        .map(|file| file.replace("port = 8080", &format!("addresses = [\"{ADDRESS}\"]")));
    for config in [&valid, &gossip] {
        assert_eq!(check(config, &plugins), (Some(0), String::new()));
    }

    let unnamed = gossip.replace("service = ", "name = ");
    let with_strategy = |name| gossip.replace("authenticated_gossip", name);
    let changed = |old, new| valid.replace(old, new);
    for (config, code, fix) in [
        (changed(ADDRESS, "0.0.0.0:8080"), 1, "replace `addresses` with `port`"),
        (changed(ADDRESS, "[::]:8080"), 1, "replace `addresses` with `port`"),
        (changed(ADDRESS, ":8080"), 1, "replace `addresses` with `port`"),
        (changed(ADDRESS, "http://10.0.0.5:8080"), 1, "is a URL"),
        (changed(ADDRESS, "10.0.0.5:80800"), 1, "write ip:port"),
        (changed(ADDRESS, "8080"), 1, "write ip:port"),
        (changed(ADDRESS, "10.0.0.5"), 1, "set `port` in [node]"),
        (changed(ADDRESS, "localhost:8080"), 0, "other machines, which cannot reach it"),
        (changed(SECRET, "$SECRET"), 1, "{ env = "),
        (changed(SECRET, "$(cat secret)"), 1, "{ env = "),
        (changed(SECRET, "{{ secret }}"), 1, "{ env = "),
        (gossip.replace("secret = ", "# "), 0, "cluster-host keygen"),
        (changed("secret = ", "# "), 1, "seeds need the failure detector"),
        (
            changed("seeds = [", "seeds = [\"10.0.0.9:45892\", "),
            1,
            "is not the address of a failure detector",
        ),
        (changed(SECRET, "/etc/passwd"), 1, "{ file = "),
        (changed(SECRET, "x"), 0, "fewer than 16 bytes"),
        (format!("{gossip}config.secret = '$SECRET'"), 1, "{ env = "),
        (format!("{gossip}config.allow = ['10.0.0.0/8']"), 1, "config.allow: unknown key"),
        (with_strategy("gossip"), 1, "use `authenticated_gossip`"),
        (with_strategy("consul"), 1, "docs/strategies/consul.md"),
        (with_strategy("static"), 1, "the strategy `epmd`"),
        (with_strategy("ec2"), 1, "the plugin strategy-ec2"),
        (changed("check.http", "attributes.tags = 'a, Primary'\ncheck.http"), 0, "set a check in `roles`"),
        (changed("check.http", "roles.'a.b' = '/primary'\ncheck.http"), 1, "is not a valid DNS label"),
        (changed("check.http", "roles.primary = 'primary'\ncheck.http"), 1, "is not a path such as"),
        (changed("\"web\"", "\"web.shop\""), 1, "is not a valid DNS label"),
        (format!("{unnamed}connect = \"none\""), 0, "set `service` in [node]"),
        (unnamed, 0, "connect = \"none\""),
    ] {
        let (actual, text) = check(&config, &plugins);
        assert!(actual == Some(code) && text.lines().count() == 1 && text.contains(fix), "{config}\n{text}");
    }
}

#[test]
fn a_short_cookie_gets_a_warning_however_it_becomes_the_secret() {
    let plugins = Plugins::with(&[GOSSIP]);
    for (head, option) in [
        ("secret = { file = '.erlang.cookie' }", ""),
        ("", "config.cookie_file = '${HOME}/.erlang.cookie'"),
        ("", "config.cookie_env = 'COOKIE'"),
        ("", ""),
        ("[failure_detector]", "config.secret = 'the secret of the tests'"),
    ] {
        let config = format!(
            "{head}\n[node]\nname = 'app@127.0.0.1'\n\
             [topologies.lan]\nstrategy = 'authenticated_gossip'\nconnect = 'none'\n{option}"
        );
        let (code, text) = check_with_cookie(&config, &plugins, "shop12");
        assert!(code == Some(0) && text.contains("fewer than 16 bytes"), "{config}\n{text}");
        assert!(text.lines().count() == 1 && !text.contains("shop12"), "{config}\n{text}");

        let with_long_cookie = check_with_cookie(&config, &plugins, "sixteen bytes ok");
        assert_eq!(with_long_cookie, (Some(0), String::new()), "{config}");
    }
}

#[test]
fn the_log_names_a_loopback_address_with_any_strategy() {
    let plugins = Plugins::with(&[EPMD]);
    let config = r#"
        node = { name = "web@10.0.0.5", service = "web", addresses = ["127.0.0.1:8080"] }
        topologies.list = { strategy = "epmd", config.hosts = ["web@10.0.0.6"] }"#;
    let host =
        Host::start(Launch { config: config.into(), plugins: plugins.path().into(), ..Launch::default() });
    host.wait_for("the warning", || {
        host.log().contains("other machines cannot reach the address").then_some(())
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_list_replaces_the_secret_without_a_down() {
    lab::run(2, |lab| {
        let file = short_file().replace("check.http", "# ").replace("10.0.0.", "10.77.0.")
            + "[failure_detector]\ntimeout = \"5s\"";
        let with = |list: &str| file.replace(&format!("{SECRET:?}"), list);
        let start = |machine, list| {
            let (plugins, starter) = (lab.plugins().into(), lab.starter(machine));
            Host::start(Launch { config: with(list), plugins, starter, ..Launch::default() })
        };
        let mut hosts = [1, 2].map(|machine| start(machine, "'old'"));
        let names = ["web@10.77.0.1", "web@10.77.0.2"];
        for host in &hosts {
            host.wait_up(&names);
        }
        for (host, list) in
            ["['old', 'new']", "['new', 'old']", "'new'"].into_iter().flat_map(|it| [(0, it), (1, it)])
        {
            fs::write(hosts[host].config_file(), with(list)).unwrap();
            assert!(hosts[host].cli("reload").status.success());
        }
        assert!(hosts[1].cli("attributes rotated=yes").status.success());
        hosts[0].wait("the attribute", |view| view.members[names[1]]["attributes"]["rotated"] == "yes");
        assert!(hosts[0].view().events.iter().all(|event| event["type"] != "node_down"));
        hosts[1].terminate();
        hosts[1] = start(2, "'new'");
        hosts[1].wait_up(&names);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_an_application_on_loopback_or_without_the_path_is_not_up_and_doctor_names_the_fix() {
    lab::run(2, |lab| {
        for (machine, listen, reason, fix) in [
            (1, [127, 0, 0, 1], "refused", "let it listen at 0.0.0.0:8080"),
            (2, [0, 0, 0, 0], "404", "change the check's path to one that the application serves"),
        ] {
            let status = if machine == 1 { 200 } else { 404 };
            let _server = lab.within(machine, || {
                Server::at(SocketAddr::from((listen, 8080)), move |_| Reply::new(status, ""))
            });
            let (config, starter) = (short_file().replace("10.0.0.", "10.77.0."), lab.starter(machine));
            let host =
                Host::start(Launch { config, plugins: lab.plugins().into(), starter, ..Launch::default() });
            host.wait("a failed check", |view| {
                view.members.values().any(|it| it["reason"].to_string().contains(reason))
            });
            let (code, report, _) = outcome(&lab.within(machine, || host.cli("doctor")));
            assert!(code == Some(1) && report.contains(fix), "{report}");
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_gossip_over_loopback_ignores_other_machines_unless_it_has_a_remote_seed() {
    lab::run(3, |lab| {
        let start = |machine, seeds: &str| {
            let config = format!(
                "cluster = 'test'\nfailure_detector.secret = 's'\nnode.name = '{}'\n[topologies.lan]\n\
                 strategy = 'gossip'\nconfig.multicast_if = '127.0.0.1'\nconnect = 'none'\nseeds = [{seeds}]",
                lab.node(machine)
            );
            let (plugins, starter) = (lab.plugins().into(), lab.starter(machine));
            Host::start(Launch { config, plugins, starter, ..Launch::default() })
        };
        let hosts = [start(1, ""), start(2, "'10.77.0.1'"), start(3, "'10.77.0.1', '10.77.0.2'")];
        hosts[2].wait_up(&lab.nodes([2, 3]));
        hosts[1].wait_health("lan", "degraded", &["has no topology named lan"]);
        assert_eq!(hosts[0].topology("lan")["members"], 0);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_interface_selects_the_network_of_multicast() {
    lab::run(2, |lab| {
        let hosts = [1, 2].map(|machine| {
            lab::tool(
                "ip",
                &["-netns", &format!("n{machine}"), "route", "replace", "224.0.0.0/4", "dev", "lo"],
                "",
            );
            let config = gossip_file().replace("check.http", "interface = 'eth0' #");
            Host::start(Launch {
                config,
                plugins: lab.plugins().into(),
                starter: lab.starter(machine),
                ..Launch::default()
            })
        });
        hosts[0].wait_up(&["web@10.77.0.1", "web@10.77.0.2"]);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_service_starts_when_its_interface_appears_and_other_networks_cause_no_reload() {
    lab::run(1, |lab| {
        let config = r#"
            cluster = "shop"
            secret = "the secret of the tests"
            seeds = ["10.77.0.1"]
            node = { service = "site", port = 8000, interface = "eth0" }
            services.bridged = { port = 8001, interface = "docker0" }
            services.tunneled = { port = 8002, interface = "fd00:8::/64" }"#;
        let (plugins, starter) = (lab.plugins().into(), lab.starter(1));
        let host = Host::start(Launch { config: config.into(), plugins, starter, ..Launch::default() });
        let add_network = |name: &str, address: &str| {
            lab::ip(1, &format!("link add {name} up type bridge\naddress add {address} dev {name}\n"));
        };
        host.wait_up(&["site@10.77.0.1"]);

        add_network("docker0", "172.17.0.1/16");
        host.wait_up(&["bridged@172.17.0.1", "site@10.77.0.1"]);

        // Nothing shows that the daemon has seen this network, so it gets the time to look twice.
        add_network("br-0123456789ab", "172.18.0.1/16");
        let seen_at = now() + Duration::from_secs(7);
        wait_until("two looks at the addresses", || now() > seen_at);
        assert_eq!(host.log().matches("addresses of the machine changed").count(), 1, "{}", host.log());

        add_network("wg0", "fd00:8::1/64 nodad");
        host.wait_up(&["bridged@172.17.0.1", "site@10.77.0.1", "tunneled@fd00:8::1"]);
    });
}
