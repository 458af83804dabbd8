//! Plugins that were built for ABI 2.0 keep working. `docs/internals/abi.md` has the promise.

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};

use crate::{
    harness::{
        c_plugin::{self, compile},
        host::{EPMD, Host, Launch, Plugins, cluster_host, copy, outcome},
    },
    plugins::conformance::assert_conforms,
};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

fn witness() -> Plugins {
    let plugins = Plugins::with(&[]);
    let frozen = Path::new(ROOT).join("tests/frozen");
    compile(&frozen.join("witness.c"), &frozen, &plugins.path().join("libwitness.so"));
    plugins
}

fn start(plugins: &Plugins, topology: &str) -> Host {
    let node = "name = \"me@h\"\naddresses = [\"h:3\"]\nattributes = { role = \"web\" }";
    let config = format!("cluster = \"shop\"\n[node]\n{node}\n[topologies.t]\n{topology}\n");
    Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
}

fn member(host: &Host, name: &str) -> Value {
    let members = host.get("/v1/members");
    members["members"].as_array().unwrap().iter().find(|it| it["name"] == name).cloned().unwrap_or_default()
}

#[test]
fn the_records_of_a_c_plugin_keep_their_meaning() {
    let plugins = witness();
    assert_conforms(&plugins.path().join("libwitness.so"), &[]);
    for isolation in ["process", "in-process"] {
        let topology = format!("strategy = 'witness'\nconnect = 'none'\nopts.isolation = '{isolation}'");
        let host = start(&plugins, &topology);
        host.wait_health("t", "degraded", &["all is sent"]);
        assert_eq!(host.counter("t", "reports"), 2);
        host.wait("the changes", |view| view.state("silent@h") == Some("down"));
        let states =
            ["full@h", "leaving@h", "failing@h", "removed@h"].map(|it| member(&host, it)["state"].take());
        assert_eq!(json!(states), json!(["up", "leaving", "discovered", null]));
        let full = member(&host, "full@h");
        let described = json!([full["addresses"], full["attributes"], full["incarnation"]]);
        assert_eq!(described, json!([["h:1", "h:2"], { "zone": "eu" }, 7]));
        assert!(member(&host, "failing@h").to_string().contains("no disk"));
        assert!(member(&host, "silent@h").to_string().contains(r#""silent""#));
        assert!(host.terminate().success(), "{}", host.log());
    }
}

#[test]
fn the_json_of_a_c_plugin_keeps_its_keys() {
    let plugins = witness();
    let host = start(&plugins, "strategy = 'witness'\nconnect = 'none'");
    host.wait("the first report", |view| view.state("echo@h").is_some());
    let echo = member(&host, "echo@h");
    let context = echo["attributes"]["context"].as_str().unwrap();
    assert!(context.starts_with(r#"{"heartbeat_ms":"#), "{context}");
    let context: Value = serde_json::from_str(context).unwrap();
    assert!(context["topology"] == "t" && context["log_level"] == "info", "{context}");
    let local = json!({
        "cluster": "shop", "name": "me@h", "addresses": ["h:3"], "attributes": { "role": "web" },
        "present": true,
    });
    for (key, value) in local.as_object().unwrap() {
        assert_eq!(&context["local"][key], value, "{key} in {context}");
    }
    assert!(context["local"]["incarnation"].is_u64(), "{context}");

    // `announces_local_node` prevents the warning that nothing is sent.
    let (code, _, errors) = outcome(&host.cli("drain"));
    assert_eq!((code, errors.as_str()), (Some(0), ""));
    host.wait_for("the update", || host.log().contains(r#""leaving":true"#).then_some(()));
    let directory = plugins.path().to_str().unwrap();
    let described = outcome(&cluster_host(&["strategies", "witness", "--plugins", directory])).1;
    assert!(described.contains("Stays as it is."), "{described}");
    let refused =
        outcome(&cluster_host(&["discover", "witness", "--plugins", directory, "--config", "{ x = 1 }"]));
    assert_eq!(refused.2, "cluster-host: config: x: is too much\n");
}

#[test]
fn a_connector_in_c_connects_reports_the_local_node_and_diagnoses() {
    let plugins = Plugins::with(&[EPMD]);
    let frozen = Path::new(ROOT).join("tests/frozen");
    let file = plugins.path().join("libwire.so");
    compile(&frozen.join("connector.c"), &frozen, &file);
    assert_conforms(&file, &[]);

    for isolation in ["process", "in-process"] {
        let strategy = "strategy = 'epmd'\nconfig.hosts = ['a@h', 'refused@h']";
        let host = start(&plugins, &format!("{strategy}\nconnect.wire = {{ isolation = '{isolation}' }}"));
        host.wait("the connections", |view| view.up() == ["a@h", "me@h"].into());
        host.wait_for("the failure", || {
            member(&host, "refused@h").to_string().contains("no wire").then_some(())
        });
        assert_eq!(member(&host, "me@h")["incarnation"], 5);

        let (_, report, _) = outcome(&host.cli("doctor --node refused@h"));
        assert!(report.contains("it is cut") && report.contains("solder it"), "{report}");
        assert!(host.terminate().success(), "{}", host.log());
    }
}

#[test]
fn a_connector_keeps_running_until_its_pinned_version_is_installed() {
    let plugins = Plugins::with(&[EPMD]);
    let frozen = Path::new(ROOT).join("tests/frozen");
    compile(&frozen.join("connector.c"), &frozen, &plugins.path().join("libwire.so"));
    let host = start(&plugins, "strategy = 'epmd'\nconfig.hosts = ['a@h']\nconnect = 'wire'");
    host.wait_up(&["a@h", "me@h"]);

    let config = fs::read_to_string(host.config_file()).unwrap();
    test_support::write_file(
        &host.config_file(),
        &format!("{config}[plugins.wire]\nsha256 = '{}'", "0".repeat(64)),
    );
    let (code, out, errors) = outcome(&host.cli("reload"));
    assert!(code == Some(0) && format!("{out}{errors}").contains("is not installed"), "{out}{errors}");

    host.wait_up(&["a@h", "me@h"]);
    assert_eq!(host.view().count("node_down"), 0);
}

#[test]
#[ignore = "needs c++"]
fn long_the_header_works_in_cpp() {
    let plugins = Plugins::with(&[]);
    let source = plugins.path().join("plugin.cpp");
    let file = plugins.path().join("libcpp.so");
    let code = r#"
        #include "libcluster_plugin.h"
        static uint32_t describe(libcluster_sink sink) {
            sink.write(sink.ctx, libcluster_text(R"([{"kind":"strategy","name":"plus","description":"In C++."}])"));
            return LIBCLUSTER_OK;
        }
        static uint32_t validate(uint32_t, libcluster_bytes, libcluster_bytes, libcluster_bytes, libcluster_sink) { return 1; }
        static uint32_t start(const libcluster_start *, const void **, libcluster_sink) { return 1; }
        static void stop(const void *, uint32_t, uint64_t) {}
        static uint32_t destroy(const void *) { return 0; }
        static const libcluster_table table = {
            LIBCLUSTER_DEFAULTS, .describe = describe, .validate = validate, .start = start, .stop = stop, .destroy = destroy};
        LIBCLUSTER_EXPORT const libcluster_entry libcluster_plugin_v2__plus = {
            LIBCLUSTER_HANDSHAKE("plus", "1.0.0", "s:plus"), &table};"#;
    fs::write(&source, code).unwrap();

    let mut compiler = Command::new("c++");
    compiler.args(["-std=c++20", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", "-I"]);
    let compiled = compiler
        .arg(format!("{ROOT}/crates/cluster-sdk/include"))
        .arg(&source)
        .arg("-o")
        .arg(&file)
        .output()
        .unwrap();
    assert!(compiled.status.success(), "{}", String::from_utf8_lossy(&compiled.stderr));

    let (_, out, errors) =
        outcome(&cluster_host(&["strategies", "plus", "--plugins", plugins.path().to_str().unwrap()]));
    assert!(out.contains("In C++."), "{out}{errors}");
}

/// ABI 1.0 has no single layout, so no such plugin is safe to call.
#[test]
fn a_plugin_from_before_the_freeze_is_refused() {
    let plugins = Plugins::with(&[]);
    let file = c_plugin::build(&plugins, &[("plugin_v2__", "plugin_v1__")]);
    let listed = outcome(&cluster_host(&["plugins", "--plugins", plugins.path().to_str().unwrap()]));
    let tested = outcome(&cluster_host(&["plugins", "test", file.to_str().unwrap()]));
    for (_, out, errors) in [listed, tested] {
        assert!(format!("{out}{errors}").contains("needs ABI 1.x, but cluster-host has 2."), "{out}{errors}");
    }
}

#[test]
#[ignore = "make test-long"]
fn long_a_rust_plugin_with_the_frozen_sdk_works() {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("frozen");
    fs::create_dir_all(&directory).unwrap();
    let script = r#"tar --extract --file tests/frozen/rust-2.0.tar.gz --no-same-owner --directory "$0" &&
        cd "$0" && cargo build --locked --quiet --package plugin-faulty --lib --target-dir target"#;
    let built = Command::new("sh").args(["-c", script]).arg(&directory).current_dir(ROOT).output().unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    let plugins = Plugins::with(&[]);
    let file = plugins.path().join("libfrozen.so");
    copy(&directory.join("target/debug/libplugin_faulty.so"), &file);

    assert_conforms(&file, &["fixed", "--config", "{ nodes = ['a@h'] }"]);
    let local = directory.join("local");
    fs::write(&local, "up me@h 5").unwrap();
    for isolation in ["process", "in-process"] {
        let connector = format!("connect.attaching = {{ file = {local:?}, isolation = '{isolation}' }}");
        let strategy = format!("strategy = 'fixed'\nconfig.nodes = ['a@h']\nopts.isolation = '{isolation}'");
        let host = start(&plugins, &format!("{strategy}\n{connector}"));
        host.wait_up(&["a@h", "me@h"]);
        assert_eq!(member(&host, "me@h")["incarnation"], 5);
        assert!(host.terminate().success(), "{}", host.log());
    }
}
