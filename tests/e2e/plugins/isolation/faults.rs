//! Each kind of fault in a plugin process, and its effect on the daemon.

use std::{fmt::Write as _, fs, os::unix::fs::PermissionsExt as _};

use rustix::process::{Pid, Signal, kill_process};
use test_support::wait_until;

use super::{STEADY, check_steady, children, start};
use crate::harness::{
    c_plugin,
    host::{FAULTY, Host, Launch, Plugins, built, cluster_host, outcome},
};

/// Names of faults, and a part of the reason that the topology reports.
const FAULTS: [(&str, &str); 17] = [
    ("panic", "panicked: boom"),
    ("error", "failed: the source is gone"),
    ("segv", "signal: 11 (SIGSEGV)"),
    ("abort", "signal: 6 (SIGABRT)"),
    ("double_free", "signal: 6 (SIGABRT)"),
    ("stack_overflow", "signal: "),
    ("oom", "signal: 6 (SIGABRT); its last output was \"memory allocation of "),
    ("spin", "no keep-alive within 2s"),
    ("deadlock", "no keep-alive within 2s"),
    ("thread_leak", "starting a thread"),
    ("fd_leak", "opening a file"),
    ("exit", "ended with exit status: 0"),
    ("large_frame", "it sent a message of 1073741824 bytes, the limit is 1048576"),
    ("garbage", "it sent an invalid message"),
    ("noise", "its last output was \"enough\""),
    ("fork", "signal: 6 (SIGABRT)"),
    ("cut", "failed: reason"),
];

/// Returns a topology that reports a node, and has this fault 50 ms later. Only hangs have a short deadline,
/// because the machine can be busy.
pub(super) fn broken(name: &str, how: &str, config: &str, opts: &str) -> String {
    let hang_after = if matches!(how, "spin" | "deadlock") { "2s" } else { "1m" };
    let nodes = format!("nodes = [\"{name}@10.1.0.1\"], after_ms = 50");
    format!(
        "[topologies.{name}]\nstrategy = \"breaks\"\nconnect = \"none\"\n\
         config = {{ how = \"{how}\", {nodes}{config} }}\n\
         opts = {{ isolation = {{ process = {{ hang_after = \"{hang_after}\", memory_mib_max = 128 }} }}, restart_delay = \"100ms\", {opts} }}\n"
    )
}

/// A fault ends only the process of its plugin. The topology reports the reason and keeps its nodes, and
/// other topologies are not affected. No process is left over, not even one that the plugin started.
#[test]
fn a_fault_ends_only_its_own_process() {
    // Other tests on this machine may start the same program.
    let sleep_s = 1_000_000 + std::process::id();
    let config = format!(", bytes = 9999, sleep_s = {sleep_s}");
    let topologies = FAULTS.map(|(fault, _)| broken(fault, fault, &config, "restart = \"temporary\""));
    let host = start(&topologies.concat());
    for (fault, expected) in FAULTS {
        let topology =
            host.wait_topology(fault, "the topology to stop", |topology| topology["health"] == "stopped");
        let reason = topology["reason"].as_str().unwrap_or_default();
        assert!(reason.contains(expected), "{fault}: {reason}");
    }
    for (fault, is_about_memory) in [("oom", true), ("thread_leak", true), ("error", false), ("abort", false)]
    {
        let reason = host.topology(fault)["reason"].to_string();
        assert_eq!(reason.contains("memory_mib_max, which is 128"), is_about_memory, "{reason}");
    }
    host.wait("the nodes of all topologies", |view| {
        FAULTS
            .iter()
            .all(|(fault, _)| *fault == "cut" || view.state(&format!("{fault}@10.1.0.1")) == Some("up"))
            && STEADY.iter().all(|node| view.state(node) == Some("up"))
    });
    check_steady(&host);
    host.wait_for("only the process of steady to be left", || (children(&host).len() == 1).then_some(()));
    host.wait_for("the end of the started program", || (!is_running(&sleep_s.to_string())).then_some(()));
    host.wait_line("noise ");
    let log = host.log();
    let noise = log.lines().filter(|line| line.contains("noise ")).collect::<Vec<_>>();
    assert!(!noise.is_empty() && noise.len() < 600, "{} lines", noise.len());
    assert!(
        noise.iter().all(|line| line.contains("topology=\"noise\"") || line.contains("noise")),
        "{noise:?}"
    );
    assert!(log.contains("more lines were dropped"), "{log}");
}

/// A thread's whole stack counts, however little of it is used.
#[test]
fn a_plugin_whose_threads_fill_its_memory_limit_names_the_limit() {
    let pool = "#include <unistd.h>\nstatic void *idle(void *unused) { for (;;) pause(); return unused; }\n\
        __attribute__((constructor)) static void start_pool(void) {\n\
            pthread_t thread;\n\
            pthread_attr_t small;\n\
            pthread_attr_init(&small), pthread_attr_setstacksize(&small, 1 << 20);\n\
            for (int left = 60; left > 0; left--) pthread_create(&thread, &small, idle, NULL);\n\
        }\nLIBCLUSTER_EXPORT";
    let plugins = Plugins::with(&[]);
    c_plugin::build(&plugins, &[("LIBCLUSTER_EXPORT", pool)]);

    let config = c_plugin::config("/dev/null") + "opts.isolation.process.memory_mib_max = 64";
    let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    host.wait_health("hall", "degraded", &["its process has reached memory_mib_max, which is 64"]);
}

/// Whether a process has this argument.
fn is_running(argument: &str) -> bool {
    let processes = fs::read_dir("/proc").unwrap().filter_map(Result::ok);
    let lines = processes.filter_map(|process| fs::read(process.path().join("cmdline")).ok());
    lines.into_iter().any(|line| line.split(|byte| *byte == 0).any(|part| part == argument.as_bytes()))
}

/// The process ends between two messages, or in the middle of one.
#[test]
#[ignore = "make test-long"]
fn long_a_process_can_end_at_any_message() {
    let mut topologies = String::new();
    let cuts: Vec<usize> = (0..=24).map(|part| part * 13).collect();
    for bytes in &cuts {
        let name = format!("cut{bytes}");
        let cut = broken(&name, "cut", &format!(", bytes = {bytes}"), "restart = \"temporary\"");
        write!(topologies, "{cut}").unwrap();
    }
    let host = start(&topologies);
    for bytes in cuts {
        let name = format!("cut{bytes}");
        let topology =
            host.wait_topology(&name, "the topology to stop", |topology| topology["health"] == "stopped");
        let reason = topology["reason"].as_str().unwrap_or_default();
        assert!(
            reason.contains("signal: 6 (SIGABRT)") || reason.contains("failed: reason"),
            "{name}: {reason}"
        );
    }
    check_steady(&host);
}

#[test]
fn a_fault_during_validation_is_a_config_error() {
    let plugins = Plugins::with(&[FAULTY]);
    let file = plugins.path().join("host.toml");
    let directory = plugins.path().to_str().unwrap();
    for (how, expected) in
        [("segv", "signal: 11 (SIGSEGV)"), ("exit", "exit status: 0"), ("garbage", "an invalid message")]
    {
        fs::write(&file, broken("t", how, ", in_validate = true", "")).unwrap();
        let arguments = ["check", "--config", file.to_str().unwrap(), "--plugins", directory];
        let (code, out, errors) = outcome(&cluster_host(&arguments));
        assert_eq!(code, Some(1), "{out}{errors}");
        assert!(out.contains("host.toml:2: ") && out.contains(expected), "{how}: {out}{errors}");
    }
}

#[test]
fn plugins_with_panic_abort_need_a_process() {
    let plugins = Plugins::with(&[]);
    let mut bytes = fs::read(built(FAULTY)).unwrap();
    let mark = b"libcluster-rs\0\x01\n";
    let handshake = bytes.windows(mark.len()).position(|window| window == mark).unwrap();
    bytes[handshake + 32..][..4].fill(0);
    fs::write(plugins.path().join(FAULTY), bytes).unwrap();
    fs::set_permissions(plugins.path().join(FAULTY), fs::Permissions::from_mode(0o644)).unwrap();
    for (isolation, runs) in [("in-process", false), ("process", true)] {
        let config = format!(
            "[topologies.t]\nstrategy = \"fixed\"\nconnect = \"none\"\nconfig = {{ nodes = [\"a@h\"] }}\n\
             opts.isolation = \"{isolation}\"\n"
        );
        if runs {
            let plugins = plugins.path().to_owned();
            Host::start(Launch { config, plugins, ..Launch::default() }).wait_up(&["a@h"]);
        } else {
            let file = plugins.path().join("host.toml");
            fs::write(&file, config).unwrap();
            let (file, plugins) = (file.to_str().unwrap(), plugins.path().to_str().unwrap());
            let (code, out, _) = outcome(&cluster_host(&["check", "--config", file, "--plugins", plugins]));
            assert!(code == Some(1) && out.contains("or run it with isolation = \"process\""), "{out}");
        }
    }
}

/// A strategy that awaits something for longer than `hang_after` does not count as hung.
#[test]
#[ignore = "make test-long"]
fn long_a_waiting_plugin_is_not_restarted() {
    let host = start(&format!(
        "{}[topologies.sleeping]\nstrategy = \"slow\"\nconnect = \"none\"\n\
         opts.isolation.process.hang_after = \"5s\"\n",
        broken("spin", "spin", "", "max_restarts = 1000")
    ));
    // Each restart of `spin` takes at least 2 s, so three restarts take longer than `hang_after`.
    let hung = |topology: &serde_json::Value| topology["restarts"].as_u64() >= Some(3);
    host.wait_topology("spin", "three restarts", hung);
    assert_eq!(host.topology("sleeping")["restarts"], 0);
    check_steady(&host);
}

/// A plugin process that is stopped (SIGSTOP) is killed and replaced.
#[test]
fn a_stopped_process_is_replaced() {
    let sleeping = "[topologies.sleeping]\nstrategy = \"fixed\"\nconnect = \"none\"\n\
                    config = { nodes = [\"s@10.1.0.1\"] }\n\
                    opts.restart_delay = \"100ms\"\n\
                    opts.isolation.process.hang_after = \"5s\"\n";
    let host = start(sleeping);
    // The first keep-alive comes before the report.
    host.wait("the node of the topology", |view| view.state("s@10.1.0.1") == Some("up"));
    let stopped = *children(&host).iter().find(|pid| has_name(**pid, "cluster-host: sleeping")).unwrap();
    kill_process(Pid::from_raw(i32::try_from(stopped).unwrap()).unwrap(), Signal::STOP).unwrap();
    host.wait("the reason", |view| {
        let mut reasons = view.events.iter().filter_map(|event| event["reason"].as_str());
        reasons.any(|reason| reason.contains("no keep-alive within 5s"))
    });
    host.wait_for("another process", || {
        children(&host)
            .iter()
            .any(|pid| *pid != stopped && has_name(*pid, "cluster-host: sleeping"))
            .then_some(())
    });
    check_steady(&host);
}

/// systemd sends it to the whole service, and the daemon needs its plugins until it has stopped.
#[test]
fn sigterm_does_not_end_a_plugin_process() {
    let host = start("");
    let [process] = children(&host)[..] else { panic!("`steady` has one process") };
    kill_process(Pid::from_raw(process.try_into().unwrap()).unwrap(), Signal::TERM).unwrap();

    let has_handled = || {
        let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
        assert!(!status.contains("State:\tZ"), "{status}");
        status.contains("ShdPnd:\t0000000000000000")
    };
    wait_until("the signal to be delivered", has_handled);
    check_steady(&host);
    assert_eq!(children(&host), [process]);
}

/// Whether a process has this name.
fn has_name(pid: u32, name: &str) -> bool {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    line.split(|byte| *byte == 0).next() == Some(name.as_bytes())
}

/// When the daemon ends, all plugin processes end, including hung ones.
#[test]
fn plugin_processes_end_with_the_daemon() {
    let hang = broken("spin", "spin", "", "").replace("2s", "1h");
    let host = start(&hang);
    host.wait("the node of the topology", |view| view.state("spin@10.1.0.1") == Some("up"));
    let processes = children(&host);
    assert_eq!(processes.len(), 2);
    host.kill();
    wait_until("the end of the plugin processes", || !processes.iter().any(|pid| super::is_alive(*pid)));
    let host = start(&hang);
    host.wait("the node of the topology", |view| view.state("spin@10.1.0.1") == Some("up"));
    let processes = children(&host);
    assert!(host.terminate().success(), "{}", host.log());
    wait_until("the end of the plugin processes", || !processes.iter().any(|pid| super::is_alive(*pid)));
}
