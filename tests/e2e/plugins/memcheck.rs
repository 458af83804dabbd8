//! A daemon under Valgrind, with the example strategy in C. `make lab SUITE=memcheck` sets Valgrind's options.
//!
//! The plugin runs inside the daemon. A plugin process would start from `/proc/self/exe`, which is Valgrind here.

use std::fs;

use crate::harness::{
    c_plugin::{build, config},
    host::{Host, Launch, Plugins},
};

#[test]
#[ignore = "make lab SUITE=memcheck"]
fn reloading_a_plugin_causes_no_memory_error() {
    let plugins = Plugins::with(&[]);
    build(&plugins, &[]);
    let host = start(&plugins);

    let mut nodes = vec!["a@h0".to_owned()];
    for number in 1..=3 {
        let version = format!("0.{number}.1");
        build(&plugins, &[("0.1.0", &version)]);
        host.wait_topology("hall", "the new version", |topology| topology.to_string().contains(&version));

        nodes.push(format!("a@h{number}"));
        fs::write(plugins.path().join("machines"), nodes.join(" ")).unwrap();
        host.wait_up(&nodes);
    }

    let status = host.terminate();
    assert!(status.success(), "{status}\n{}", host.log());
}

/// The control: the plugin hands the daemon a message that it has already freed.
#[test]
#[ignore = "make lab SUITE=memcheck"]
fn valgrind_notices_when_the_daemon_reads_freed_memory() {
    let status = r#"self->host->status(self->ctx, LIBCLUSTER_RUNNING, libcluster_reason_of("", ""), libcluster_text(""));"#;
    let planted = r#"{
        char *volatile message = strdup("all is well");
        libcluster_reason reason = libcluster_reason_of(message, "");
        free(message);
        self->host->status(self->ctx, LIBCLUSTER_RUNNING, reason, libcluster_text(""));
    }"#;

    let plugins = Plugins::with(&[]);
    build(&plugins, &[(status, planted)]);
    let host = start(&plugins);

    host.wait_line("Invalid read");
    assert!(!host.terminate().success());
}

fn start(plugins: &Plugins) -> Host {
    let machines = plugins.path().join("machines");
    fs::write(&machines, "a@h0").unwrap();

    let config = config(machines.to_str().unwrap()) + "opts.isolation = 'in-process'";
    let starter = vec!["valgrind".to_owned()];
    let host =
        Host::start(Launch { config, plugins: plugins.path().to_owned(), starter, ..Launch::default() });
    host.wait_up(&["a@h0"]);
    host
}
