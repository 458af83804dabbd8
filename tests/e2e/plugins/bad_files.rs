//! A bad plugin file costs only the topologies that need it.

use std::{
    fs,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use tempfile::TempDir;
use test_support::{wait_until, write_file};

use crate::harness::{
    c_plugin,
    host::{BASIC, EPMD, FAULTY, Host, Launch, Plugins, children, cluster_host, outcome, private_directory},
};

const OURS: &str = "[topologies.ours]\nstrategy = 'epmd'\nconfig.hosts = ['ours@h']\n";
const FILE: &str = "libstrategy_c.so";

/// A daemon with one of our strategies, and the C example in the topology `hall`.
struct Machine {
    host: Host,
    plugins: Plugins,
    data: TempDir,
}

impl Machine {
    fn start() -> Self {
        let plugins = Plugins::with(&[EPMD]);
        c_plugin::build(&plugins, &[]);
        let data = private_directory();
        let nodes = data.path().join("nodes");
        fs::write(&nodes, "theirs@h").unwrap();

        let config = c_plugin::config(nodes.to_str().unwrap()) + OURS;
        let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
        host.wait_up(&["ours@h", "theirs@h"]);
        host.wait_for("readiness", || host.cli("ready").status.success().then_some(()));
        Self { host, plugins, data }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.plugins.path().join(name)
    }

    /// Puts a file into the plugin directory in one step.
    fn install(&self, name: &str, content: &[u8]) {
        fs::write(self.file("new"), content).unwrap();
        fs::rename(self.file("new"), self.file(name)).unwrap();
    }

    fn edit(&self, old: &str, new: &str) {
        let text = fs::read_to_string(self.host.config_file()).unwrap();
        assert!(text.contains(old), "{text}");
        write_file(&self.host.config_file(), &text.replace(old, new));
    }

    /// Returns the exit code and the errors of `check`.
    fn check(&self) -> (Option<i32>, String) {
        let config = self.host.config_file();
        let arguments = [
            "check",
            "--config",
            config.to_str().unwrap(),
            "--plugins",
            self.plugins.path().to_str().unwrap(),
        ];
        let (code, out, _) = outcome(&cluster_host(&arguments));
        (code, out)
    }

    /// Follows the daemon through a bad file with this `error`, a restart, and the `repair`.
    fn survives(mut self, error: &str, repair: impl FnOnce(&Self)) {
        let (code, out) = self.check();
        assert!(code == Some(1) && out.contains(error), "{out}");

        // The running version carries on, and other topologies can still be changed.
        self.edit("'ours@h'", "'ours@h', 'more@h'");
        let members = ["more@h", "ours@h", "theirs@h"];
        self.host.wait_up(&members);
        self.host.wait_health("hall", "running", &[]);
        self.host.wait_for("the warning", || {
            let (_, status, _) = outcome(&self.host.cli("status"));
            (status.contains(error) && status.contains("would start without it")).then_some(())
        });

        self.host.kill_once_saved();
        self.host.restart_with_state();
        self.host.wait_health("hall", "degraded", &[error]);
        self.host.wait_health("ours", "running", &[]);
        self.host.wait_for("readiness, which it had before", || {
            self.host.cli("ready").status.success().then_some(())
        });
        self.host.wait_up(&members);
        self.host.wait_for("the log", || {
            let log = self.host.log();
            log.lines().any(|line| line.contains("configuration error") && line.contains(error)).then_some(())
        });

        fs::write(self.data.path().join("nodes"), "theirs@h later@h").unwrap();
        repair(&self);
        self.host.wait_up(&["later@h", "more@h", "ours@h", "theirs@h"]);
        assert_eq!(self.host.view().count("node_down") + self.host.view().count("node_left"), 0);
        assert_eq!(self.check().0, Some(0));
    }
}

/// Returns the C example, built with these replacements in its source.
fn version(changes: &[(&str, &str)]) -> Vec<u8> {
    fs::read(c_plugin::build(&Plugins::with(&[]), changes)).unwrap()
}

#[test]
fn a_cut_off_copy_degrades_only_its_topology() {
    let machine = Machine::start();
    let whole = version(&[]);
    machine.install(FILE, &whole[..8000]);
    machine.survives("cut off", |machine| machine.install(FILE, &whole));
}

#[test]
fn a_second_version_degrades_only_its_topology() {
    let machine = Machine::start();
    machine.install("libmachines-next.so", &version(&[("\"0.1.0\"", "\"0.2.0\"")]));
    machine.survives("several plugins have", |machine| fs::remove_file(machine.file(FILE)).unwrap());
}

#[test]
fn a_version_that_rejects_its_options_degrades_only_its_topology() {
    let machine = Machine::start();
    machine.install(FILE, &version(&[(r#"strstr(text, "\"file\"")"#, r#"strstr(text, "\"path\"")"#)]));
    machine.survives("is missing", |machine| machine.edit("file = ", "path = "));
}

#[test]
fn a_cut_off_plugin_with_one_of_our_names_degrades_only_its_topology() {
    let plugins = Plugins::with(&[EPMD]);
    fs::write(plugins.path().join(FILE), &version(&[("s:machines", "s:local_epmd")])[..8000]).unwrap();

    let config = c_plugin::config("/nodes").replace("machines", "local_epmd") + OURS;
    let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    host.wait_up(&["ours@h"]);
    host.wait_health("hall", "degraded", &[]);
    host.wait_line("cut off");
}

#[test]
fn an_edit_that_a_third_party_rejects_is_refused() {
    let machine = Machine::start();
    machine.edit("file = ", "flie = ");

    let (code, _, errors) = outcome(&machine.host.cli("reload"));
    assert!(code == Some(2) && errors.contains("topologies.hall.config"), "{errors}");
}

#[test]
fn mistakes_that_no_file_explains_keep_the_daemon_from_starting() {
    let plugins = Plugins::with(&[EPMD]);

    for (config, error) in [
        (OURS.replace("'epmd'", "'empd'"), "no plugin has the strategy"),
        (OURS.replace("hosts", "hots"), "unknown key"),
    ] {
        let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
        assert_eq!(host.wait_end().code(), Some(2));
        assert!(host.log().contains(error), "{}", host.log());
    }
}

/// Starts a new daemon with the C example, which has these changes, and with this text in its config file.
fn start_new(changes: &[(&str, &str)], edit: impl FnOnce(String) -> String) -> Machine {
    let plugins = Plugins::with(&[EPMD]);
    c_plugin::build(&plugins, changes);
    let data = private_directory();
    let nodes = data.path().join("nodes");
    fs::write(&nodes, "theirs@h").unwrap();

    let config = edit(c_plugin::config(nodes.to_str().unwrap()) + OURS);
    let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    Machine { host, plugins, data }
}

/// Checks that a new daemon stays unready beyond the time that a slow source gets, and is ready after the `repair`.
fn check_unready_until(machine: &Machine, repair: impl FnOnce(&Machine)) {
    machine.host.wait_up(&["ours@h"]);
    // The daemon only logs this once that time is over.
    machine.host.wait_line("topology hall is waiting for its plugin to run and report");
    assert_eq!(machine.host.cli("ready").status.code(), Some(1));

    repair(machine);
    machine.host.wait_up(&["ours@h", "theirs@h"]);
    machine.host.wait_for("readiness", || machine.host.cli("ready").status.success().then_some(()));
}

#[test]
#[ignore = "waits for 10 s"]
fn long_a_new_node_with_a_misspelled_option_is_unready_until_it_is_corrected() {
    let machine = start_new(&[], |config| config.replace("file = ", "flie = "));
    check_unready_until(&machine, |machine| machine.edit("flie = ", "file = "));
}

#[test]
#[ignore = "waits for 10 s"]
fn long_a_new_node_whose_plugin_crashes_is_unready_until_it_is_replaced() {
    let machine = start_new(&[("    FILE *file", "    abort();\n    FILE *file")], |config| config);
    check_unready_until(&machine, |machine| machine.install(FILE, &version(&[])));
}

/// A restarted plugin that stays alive for 10 s counts as running. Waiting that long for its restart must not.
#[test]
#[ignore = "waits for 13 s"]
fn long_a_crashed_plugin_keeps_a_new_node_unready_during_a_long_backoff() {
    let crash = ("    FILE *file", "    abort();\n    FILE *file");
    let machine = start_new(&[crash], |config| config + "[topologies.hall.opts]\nrestart_delay = '1h'\n");
    machine.host.wait_line("SIGABRT");

    #[expect(clippy::disallowed_methods, reason = "nothing must happen in this time")]
    thread::sleep(Duration::from_secs(13));
    check_unready_until(&machine, |machine| machine.install(FILE, &version(&[])));
}

#[test]
#[ignore = "waits for 10 s"]
fn long_a_new_node_whose_pinned_file_is_missing_is_unready_until_it_arrives() {
    let pinned = version(&[("\"0.1.0\"", "\"0.2.0\"")]);
    let pin =
        format!("[plugins.machines]\nsha256 = ['{}']\n", cluster_loader::ContentHash::of_bytes(&pinned));
    let machine = start_new(&[], |config| config + &pin);
    check_unready_until(&machine, |machine| machine.install("libmachines-next.so", &pinned));
}

/// Returns a change to the C example with which it notes each time that it's loaded in a file, and then hangs.
fn hanging(loads: &Path) -> String {
    format!(
        "#include <unistd.h>\n\
         __attribute__((constructor)) static void hang(void) {{\n\
             FILE *loads = fopen({loads:?}, \"a\"); fputc('x', loads); fclose(loads); pause();\n\
         }}\nLIBCLUSTER_EXPORT"
    )
}

#[test]
#[ignore = "waits for 10 s"]
fn long_a_plugin_that_hangs_while_it_loads_is_only_asked_once() {
    let notes = private_directory();
    let loads = notes.path().join("loads");
    let plugins = Plugins::with(&[]);
    c_plugin::build(&plugins, &[("LIBCLUSTER_EXPORT", &hanging(&loads))]);

    let config = c_plugin::config("/nodes") + &c_plugin::config("/nodes").replace("hall", "annex");
    let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    host.wait_line("cluster-host started");

    // One request, and at most one start of each topology.
    let count = fs::read(&loads).unwrap().len();
    assert!((1..=3).contains(&count), "{count}");
}

#[test]
fn a_plugin_is_loaded_once_for_the_check_and_once_for_each_topology() {
    let notes = private_directory();
    let [loads, nodes] = ["loads", "nodes"].map(|name| notes.path().join(name));
    fs::write(&nodes, "theirs@h").unwrap();
    let plugins = Plugins::with(&[]);
    c_plugin::build(&plugins, &[("LIBCLUSTER_EXPORT", &hanging(&loads).replace("pause();", ""))]);

    let hall = c_plugin::config(nodes.to_str().unwrap());
    let config = hall.replace("hall", "annex") + &hall;
    let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    host.wait_health("hall", "running", &[]);
    host.wait_health("annex", "running", &[]);
    assert_eq!(fs::read(&loads).unwrap().len(), 3);

    // A reload that restarts nothing leaves no process behind either.
    assert!(host.cli("reload").status.success());
    assert_eq!((fs::read(&loads).unwrap().len(), children(&host).len()), (4, 2));
}

#[test]
fn a_plugin_that_hangs_in_a_reload_holds_up_neither_the_status_nor_the_stop() {
    let machine = Machine::start();
    let loads = machine.data.path().join("loads");
    machine.install(FILE, &version(&[("LIBCLUSTER_EXPORT", &hanging(&loads))]));
    machine.host.wait_for("the reload to load the file", || loads.exists().then_some(()));

    // The reload still hangs, so the status can't know of the problem yet.
    let (_, status, errors) = outcome(&machine.host.cli("status"));
    assert!(status.contains("no warnings"), "{status}{errors}");

    let processes = children(&machine.host);
    assert!(machine.host.terminate().success());
    assert!(!machine.host.log().contains("did not respond"), "{}", machine.host.log());
    assert_eq!(fs::read(&loads).unwrap().len(), 1);

    let is_alive = |pid: &u32| Path::new(&format!("/proc/{pid}")).exists();
    wait_until("the end of the plugin processes", || !processes.iter().any(is_alive));
}

#[test]
fn doctor_does_not_advise_a_restart_after_a_plugin_was_deleted() {
    let machine = Machine::start();
    fs::remove_file(machine.file(FILE)).unwrap();

    let config = machine.host.config_file();
    let plugins = machine.plugins.path();
    let doctor = format!("doctor --config {} --plugins {}", config.display(), plugins.display());
    let (code, out, _) = outcome(&machine.host.cli(&doctor));
    assert!(code == Some(1) && out.contains("no plugin has the strategy"), "{out}");

    let mut fixes = out.lines().filter(|line| line.trim_start().starts_with("fix:"));
    assert!(fixes.all(|fix| !fix.contains("restart")), "{out}");
}

#[test]
#[ignore = "waits for 10 s"]
fn long_a_new_node_whose_plugin_hangs_is_unready_until_it_is_replaced() {
    let machine = start_new(
        &[
            ("    FILE *file", "    pause();\n    FILE *file"),
            ("#include <stdio.h>", "#include <stdio.h>\n#include <unistd.h>"),
        ],
        |config| config,
    );
    check_unready_until(&machine, |machine| machine.install(FILE, &version(&[])));
}

#[test]
#[ignore = "waits for 10 s"]
fn long_saved_members_do_not_make_a_new_node_with_a_bad_file_ready() {
    let mut machine = start_new(&[], |config| config + "\n[ready]\nmin_members = 5\n");
    machine.host.wait_up(&["ours@h", "theirs@h"]);
    machine.host.kill_once_saved();

    machine.edit("min_members = 5", "");
    machine.install(FILE, b"");
    machine.host.restart_with_state();
    machine.host.wait_line("topology hall is waiting for its plugin to run and report");
    assert_eq!(machine.host.cli("ready").status.code(), Some(1));
}

#[test]
#[ignore = "waits for 10 s"]
fn long_a_new_node_whose_connector_crashes_is_unready_until_it_runs() {
    let plugins = Plugins::with(&[EPMD, FAULTY]);
    let data = private_directory();
    let file = data.path().join("connections");
    fs::write(&file, "die").unwrap();

    let config = format!(
        "[topologies.hall]\nstrategy = 'epmd'\nconfig.hosts = ['a@h']\n\
         connect.dying-own.file = '{}'",
        file.display()
    );
    let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    host.wait_line("topology hall is waiting for its plugin to run and report");
    assert_eq!(host.cli("ready").status.code(), Some(1));

    fs::write(&file, "").unwrap();
    host.wait_for("readiness", || host.cli("ready").status.success().then_some(()));
}

#[test]
fn removing_a_connector_that_crashes_makes_a_new_node_ready() {
    let data = private_directory();
    let file = data.path().join("connections");
    fs::write(&file, "die").unwrap();

    let plugins = Plugins::with(&[EPMD, FAULTY]);
    let config = format!("{OURS}connect.dying-own.file = '{}'", file.display());
    let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    host.wait("the member", |view| view.state("ours@h").is_some());

    write_file(&host.config_file(), &format!("{OURS}connect = 'none'"));
    host.wait_for("readiness", || host.cli("ready").status.success().then_some(()));
}

#[test]
#[ignore = "waits for 10 s"]
fn long_a_strategy_that_hangs_or_exits_without_a_word_keeps_a_new_node_unready() {
    let plugins = Plugins::with(&[FAULTY]);
    let mut hosts = Vec::new();
    for strategy in ["slow", "stuck", "fails"] {
        for isolation in ["process", "in-process"] {
            let config = format!("[topologies.t]\nstrategy = '{strategy}'\nopts.isolation = '{isolation}'");
            hosts.push(Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() }));
        }
    }

    for host in hosts {
        host.wait_line("topology t is waiting for its plugin to run and report");
        assert_eq!(host.cli("ready").status.code(), Some(1));
    }
}

#[test]
#[ignore = "waits for 10 s"]
fn long_a_strategy_that_reports_the_failure_of_its_source_only_delays_readiness() {
    let plugins = Plugins::with(&[BASIC]);
    let config = "[topologies.t]\nstrategy = 'file'\nconfig.path = '/nonexistent/nodes'".to_owned();
    let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    host.wait_for("readiness", || host.cli("ready").status.success().then_some(()));
}
