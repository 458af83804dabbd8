//! `cluster-host plugins test`: our plugins pass, and each check fails for a faulty plugin.

use std::{fs, path::Path};

use test_support::free_port;

use crate::harness::{
    c_plugin,
    host::{self, Plugins, built, cluster_host, outcome},
};

fn test(file: &Path, arguments: &[&str]) -> (Option<i32>, String) {
    let (code, out, errors) =
        outcome(&cluster_host(&[&["plugins", "test", file.to_str().unwrap()], arguments].concat()));
    (code, out + &errors)
}

#[track_caller]
pub(crate) fn assert_conforms(file: &Path, arguments: &[&str]) {
    let (code, out) = test(file, arguments);
    assert!(code == Some(0) && out.contains("8 passed, 0 failed\n"), "{arguments:?}:\n{out}");
}

/// Tests a changed example in C. Its first failure must begin with `failure`.
#[track_caller]
fn assert_fails(change: (&str, &str), failure: &str) {
    let plugins = Plugins::with(&[]);
    let file = c_plugin::build(&plugins, &[change]);
    let (code, out) = test(&file, &["--config", "{ file = '/dev/null' }"]);
    let first = out.lines().find_map(|line| line.strip_prefix("FAIL  "));
    assert!(code == Some(1) && first.is_some_and(|it| it.starts_with(failure)), "{failure}:\n{out}");
}

/// The sources do not answer, which a strategy must report.
#[test]
#[ignore = "make test-long"]
fn long_our_strategies_conform() {
    let gossip = format!("port = {}, multicast_if = '127.0.0.1'", free_port());
    let service = "service = 'shop', nameservers = ['127.0.0.1:1']";
    for (file, name, config) in [
        (host::BASIC, "file", "path = '/dev/null'"),
        (host::BASIC, "exec", "command = ['true']"),
        (host::BASIC, "http", "url = 'http://127.0.0.1:1'"),
        (host::DNS, "dns", "query = 'shop.test', node_basename = 'a', nameservers = ['127.0.0.1:1']"),
        (host::EPMD, "epmd", "hosts = ['a@127.0.0.1']"),
        (host::DNS, "kubernetes_dns", &format!("{service}, application_name = 'a'")),
        (host::DNS, "kubernetes_dns_srv", &format!("{service}, application_name = 'a', namespace = 'n'")),
        (host::EPMD, "erlang_hosts", ""),
        (host::EPMD, "local_epmd", ""),
        (host::GOSSIP, "gossip", &gossip),
        (host::GOSSIP, "authenticated_gossip", &format!("{gossip}, secret = '{}'", "s".repeat(32))),
        (host::K8S, "kubernetes", "kubernetes_selector = 'app=a', kubernetes_node_basename = 'a'"),
        (host::POSTGRES, "postgres", "url = 'postgres://a@127.0.0.1:1/a'"),
        (host::ETCD, "etcd", "url = 'http://127.0.0.1:1'"),
        (host::REDIS, "redis", "server = '127.0.0.1:1'"),
    ] {
        assert_conforms(&built(file), &[name, "--config", &format!("{{ {config} }}")]);
    }
}

#[test]
fn our_connectors_and_the_example_in_c_conform() {
    assert_conforms(&built(host::EPMD), &["erlang"]);
    assert_conforms(&built(host::TCP_CONNECTOR), &["--config", "{ port = 1 }"]);
    let plugins = Plugins::with(&[]);
    let nodes = plugins.path().join("nodes");
    fs::write(&nodes, "a@h").unwrap();
    assert_conforms(&c_plugin::build(&plugins, &[]), &["--config", &format!("{{ file = {nodes:?} }}")]);
}

#[test]
fn a_strategy_that_is_always_degraded_gets_a_warning() {
    let plugins = Plugins::with(&[]);
    let file = c_plugin::build(&plugins, &[]);

    let (code, out) = test(&file, &["--config", "{ file = '/does/not/exist' }"]);
    assert!(code == Some(0) && out.contains("WARN  machines: health: it never worked"), "{out}");
    assert!(!test(&file, &["--config", "{ file = '/dev/null' }"]).1.contains("WARN"));
}

/// jemalloc reserves its thread-local storage in this way.
#[test]
fn too_much_static_thread_local_storage_is_not_blamed_on_a_library() {
    let plugins = Plugins::with(&[]);
    let storage = "__attribute__((tls_model(\"initial-exec\"))) _Thread_local char cache[65536];";
    let used = format!("{storage}\nchar *of_thread(void) {{ return cache; }}\ntypedef struct {{");
    let file = c_plugin::build(&plugins, &[("typedef struct {", &used)]);

    let (code, out) = test(&file, &[]);
    assert!(code == Some(1) && out.contains("jemalloc") && !out.contains("install the libraries"), "{out}");
}

#[test]
fn a_wrong_description_or_validation_fails() {
    assert_fails(("&TABLE}", "0 ? &TABLE : NULL}"), "file: ");
    assert_fails(("\"s:machines\"", "\"s:machines s:more\""), "description: the strategy");
    assert_fails(
        ("parse(config, path) ? ", "parse(config, path) + 1 ? "),
        "machines: bad options: `validate` accepts",
    );
    assert_fails(("is_valid = parse(", "is_valid = 1 + parse("), "machines: bad options: `start` accepts");
    assert_fails(
        ("parse(config, path) ? ", "parse(config, path) > 1 ? "),
        "machines: options: file: is missing",
    );
}

#[test]
fn a_wrong_start_fails() {
    assert_fails(
        ("    FILE *file", "    exit(3);\n    FILE *file"),
        "machines: start: the plugin has ended its process",
    );
    assert_fails(
        ("LIBCLUSTER_RESET", "LIBCLUSTER_APPLY"),
        "machines: start: it reports changes before its first list",
    );
    let once = "static int starts;\n    if (is_valid && starts++ == 0 && pthread_create";
    assert_fails(("if (is_valid && pthread_create", once), "machines: second start: ");
}

#[test]
fn a_missing_keep_alive_fails() {
    assert_fails(("self->host->heartbeat(self->ctx)", "{}"), "machines: keep-alives: 0 keep-alives");
}

#[test]
fn a_wrong_stop_fails() {
    assert_fails(("is_stopped = 1", "is_stopped = 0"), "machines: stop: the instance has not ended");
    assert_fails(("self->has_ended = 1;", ""), "machines: stop: `destroy` does not return OK");
    let late = "self->host->heartbeat(self->ctx), self->has_ended = 1;";
    assert_fails(("self->has_ended = 1;", late), "machines: stop: it calls the daemon after `exited`");
}
