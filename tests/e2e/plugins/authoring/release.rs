//! A new plugin is released, and reaches a running cluster through a web server.

use std::{fs, path::Path};

use test_support::{
    server::{Reply, Server},
    write_file,
};

use super::{command, run};
use crate::harness::{
    clients::metric,
    host::{Host, Launch, Plugins, outcome, private_directory},
    recipe,
};

/// Builds a release for both processors, without optimisation. Returns the hashes of its files.
fn release(project: &Path) -> Vec<String> {
    let target = Path::new(env!("CARGO_BIN_EXE_cluster-host-bare")).ancestors().nth(2).unwrap();
    let mut shell = command(project, "sh");
    shell.args(["-c", "PATH=$0/cross/bin:$PATH sh release.sh"]).arg(target);
    shell.env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0").env("CARGO_PROFILE_RELEASE_LTO", "off");
    recipe::output(shell.env("CARGO_BUILD_BUILD_DIR", target.join("plugin-release")));

    run(&project.join("dist"), "sha256sum", &["--check", "SHA256SUMS"]);
    let sums = fs::read_to_string(project.join("dist/SHA256SUMS")).unwrap();
    sums.lines().map(|line| line.split(' ').next().unwrap().to_owned()).collect()
}

fn edit(file: &Path, old: &str, new: &str) {
    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains(old), "{text}");
    write_file(file, &text.replacen(old, new, 1));
}

#[test]
#[ignore = "make lab SUITE=plugin-release"]
fn a_plugin_is_downloaded_upgraded_and_rolled_back_without_losing_a_member() {
    let directory = private_directory();
    run(directory.path(), "cluster-host", &["plugins", "new", "desks"]);
    let project = directory.path().join("strategy-desks");
    let dist = project.join("dist");
    let server = Server::http(move |request| {
        Reply::ok(fs::read(dist.join(request.line.split(['/', ' ']).nth(2).unwrap())).unwrap())
    });
    let machines = [1, 2].map(|number| {
        let (plugins, config) =
            (Plugins::with(&[]), format!("node.name = 'app@127.0.0.{number}'\n#topology\n#pin"));
        (Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() }), plugins)
    });
    let download = |version: &str| {
        let url = server.url(&format!("/libstrategy_desks-{}.so", cluster_sdk::abi::handshake::TARGET));
        for (_, plugins) in &machines {
            run(
                plugins.path(),
                "curl",
                &["--fail", "--noproxy", "*", &url, "--output", &format!("desks-{version}.so")],
            );
        }
    };
    let pin = |hashes: &[String]| {
        for (host, _) in &machines {
            let text = fs::read_to_string(host.config_file()).unwrap();
            let (start, _) = text.split_once("#pin").unwrap();
            write_file(&host.config_file(), &format!("{start}#pin\nplugins.desks.sha256 = {hashes:?}"));
        }
    };
    let expect = |version: &str, health: &str| {
        for (host, _) in &machines {
            host.wait_for(version, || {
                let (_, table, _) = outcome(&host.cli("topologies"));
                (table.contains(&format!(".so {version}")) && table.contains(health)).then_some(())
            });
            host.wait_up(&["app@127.0.0.1", "app@127.0.0.2"]);
            assert_eq!(host.view().count("node_down") + host.view().count("node_left"), 0);
            host.wait_for("the log", || {
                host.log().contains(&format!("(desks), version {version}")).then_some(())
            });
            assert_eq!(
                metric(
                    host,
                    &format!(r#"cluster_plugin_info{{topology="t",strategy="desks",version="{version}"}}"#)
                ),
                1
            );
        }
    };

    let first = release(&project);
    download("0.1.0");
    pin(&first);
    assert_eq!(fs::read_dir(project.join("dist")).unwrap().count(), 3);
    let installed = cluster_loader::inspect(&machines[0].1.path().join("desks-0.1.0.so")).unwrap();
    assert!(installed.glibc_needed.unwrap().to_string().as_str() <= "2.28");
    for ((host, _), other) in machines.iter().zip([2, 1]) {
        let topology = format!(
            "topologies.t = {{ strategy = 'desks', connect = 'none', config.host = '127.0.0.{other}' }}"
        );
        edit(&host.config_file(), "#topology", &topology);
    }
    expect("0.1.0", "running");

    edit(&project.join("Cargo.toml"), "0.1.0", "0.2.0");
    let second = release(&project);
    download("0.2.0");
    pin(&second);
    expect("0.2.0", "running");

    edit(&project.join("Cargo.toml"), "0.2.0", "0.3.0");
    edit(&project.join("src/lib.rs"), "let host =", "std::process::abort(); let host =");
    let third = release(&project);
    download("0.3.0");
    pin(&third);
    expect("0.3.0", "SIGABRT");

    pin(&second);
    expect("0.2.0", "running");
}
