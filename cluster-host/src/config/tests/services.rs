//! Rules 9 and 10 of `docs/reference/node.md`: which services run. Each case is tried in a reload and in a restart.

use std::{collections::BTreeMap, fs, sync::Arc};

use cluster_core::{Member, NodeName, Snapshot};
use tempfile::TempDir;

use crate::config::{
    Config, LoadedConfig, NodeConfig, Running, RunningDaemon, RunningService, ServiceFate, ServiceSources,
    consul::COUNTERPARTS, load_file, services::NothingRuns, warnings,
};

const SETTINGS: &str = "secret = 'the secret of the tests'\n";

struct Machine(TempDir);

/// What a restart knows, which is only what `services.json` has.
struct Restart(ServiceSources);

impl Running for Restart {
    fn services(&self, _: &Config) -> BTreeMap<String, RunningService> {
        RunningService::all(&self.0)
    }

    fn member(&self, _: &Config, _: &NodeName) -> Option<Arc<Member>> {
        None
    }
}

impl Machine {
    fn new() -> Self {
        let machine = Self(tempfile::tempdir().unwrap());
        fs::create_dir(machine.0.path().join("cluster.services")).unwrap();
        machine.configure("");
        machine
    }

    fn configure(&self, tables: &str) {
        fs::write(self.0.path().join("cluster.toml"), format!("{SETTINGS}{tables}")).unwrap();
    }

    fn save(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(format!("cluster.services/{name}.toml")), text).unwrap();
    }

    fn load(&self, running: &dyn Running) -> LoadedConfig {
        let env = |name: &str| (name == "TOKEN").then(|| "a value from the environment".to_owned());
        load_file(&self.0.path().join("cluster.toml"), running, &env, None).unwrap()
    }

    fn start(&self) -> LoadedConfig {
        self.load(&NothingRuns)
    }

    /// Reads the files again, and checks that a reload and a restart agree.
    fn read_again(&self, running: &LoadedConfig) -> LoadedConfig {
        let reloaded =
            self.load(&RunningDaemon { config: running.config.clone(), members: Snapshot::default() });
        let restarted = self.load(&Restart(running.config.sources.clone()));
        assert_eq!(reloaded.config.services, restarted.config.services);
        assert_eq!(reloaded.config.sources, restarted.config.sources);
        assert_eq!(blamed(&reloaded), blamed(&restarted));
        reloaded
    }
}

fn web(port: u16) -> String {
    format!("service = 'web'\naddresses = ['127.0.0.1']\nport = {port}\n")
}

/// Returns the services that run, as `NAME:PORT`.
fn running(loaded: &LoadedConfig) -> Vec<String> {
    loaded.config.services.iter().map(|(name, node)| format!("{name}:{}", node.port.unwrap())).collect()
}

/// Returns the files that have errors.
fn blamed(loaded: &LoadedConfig) -> Vec<&str> {
    loaded.service_errors.iter().map(|it| it.error.file.file_name().unwrap().to_str().unwrap()).collect()
}

#[test]
fn a_copy_stays_refused_when_the_original_is_edited() {
    let machine = Machine::new();
    machine.save("web", &web(8080));
    let mut loaded = machine.start();

    machine.save("a-copy", &web(8080));
    machine.configure(&format!("[services.a-table]\n{}", web(8080)));
    for edit in ["", "attributes.version = '2'", "prot = 1"] {
        machine.save("web", &(web(8080) + edit));
        loaded = machine.read_again(&loaded);
        assert_eq!(running(&loaded), ["web:8080"]);
        assert_eq!(blamed(&loaded)[..2], ["a-copy.toml", "cluster.toml"]);
    }
    assert_eq!(loaded.config.services["web"].attributes["version"], "2");
}

#[test]
fn two_services_can_swap_their_ports() {
    let machine = Machine::new();
    machine.save("a", &web(8080));
    machine.save("b", &web(8081));
    let loaded = machine.start();

    machine.save("a", &web(8081));
    machine.save("b", &web(8080));
    assert_eq!(running(&machine.read_again(&loaded)), ["a:8081", "b:8080"]);
}

#[test]
fn a_service_that_cannot_move_keeps_its_port_from_one_that_was_to_follow() {
    let machine = Machine::new();
    for (name, port) in [("a", 8080), ("b", 8081), ("c", 8082)] {
        machine.save(name, &web(port));
    }
    let loaded = machine.start();

    machine.save("a", &web(8081));
    machine.save("b", &web(8082));
    let loaded = machine.read_again(&loaded);
    assert_eq!(running(&loaded), ["a:8080", "b:8081", "c:8082"]);
    assert_eq!(blamed(&loaded), ["a.toml", "b.toml"]);
}

#[test]
fn a_running_file_wins_against_a_new_table_with_its_name() {
    let machine = Machine::new();
    machine.save("web", &web(8080));
    let loaded = machine.start();

    machine.configure(&format!("[services.web]\n{}", web(8081)));
    let loaded = machine.read_again(&loaded);
    assert_eq!((running(&loaded), blamed(&loaded)), (vec!["web:8080".to_owned()], vec!["cluster.toml"]));

    fs::remove_file(machine.0.path().join("cluster.services/web.toml")).unwrap();
    assert_eq!(running(&machine.read_again(&loaded)), ["web:8081"]);
}

#[test]
fn a_running_service_is_displaced_if_the_node_table_takes_its_port() {
    let machine = Machine::new();
    machine.save("a", &web(8080));
    let config = machine.start().config;

    machine.configure(&format!("[node]\n{}", web(8080)));
    let loaded = machine.load(&RunningDaemon { config, members: Snapshot::default() });
    assert_eq!(Vec::from_iter(loaded.service_errors.iter().map(|it| it.fate)), [ServiceFate::Displaced]);
}

#[test]
fn different_services_may_share_a_port_with_a_warning() {
    for other in ["addresses = ['127.0.0.1:8080']", "addresses = ['127.0.0.2', '127.0.0.1']\nport = 8080"] {
        let machine = Machine::new();
        machine.save("web", &web(8080));
        machine.save("alias", other);
        let loaded = machine.start();
        assert_eq!(loaded.config.services.len(), 2);
        assert!(warnings(&loaded).iter().any(|it| it.message.contains("has the same port")), "{other}");

        machine.save("alias", &format!("service = 'WEB'\n{other}"));
        assert_eq!(machine.start().config.services.len(), 1, "{other}");
    }
}

#[test]
fn no_number_of_other_files_removes_a_running_service() {
    let machine = Machine::new();
    machine.save("web", &web(8080));
    let loaded = machine.start();

    for index in 0..600 {
        machine.save(&format!("job-{index}"), &web(10_000 + index));
    }
    let loaded = machine.read_again(&loaded);
    assert_eq!(loaded.config.services.len(), 256);
    assert!(loaded.config.services.contains_key("web"));
    assert!(loaded.service_errors.last().unwrap().error.message.contains("89 files aren't read"));
}

#[test]
fn the_last_good_options_have_neither_the_values_of_variables_nor_comments() {
    let options = web(8080) + "check.exec = ['probe', '${TOKEN}'] # an old password\n";
    let machine = Machine::new();
    machine.save("file", &options);
    machine.configure(&format!("[services.table]\n{}", options.replace("8080", "8081")));
    let loaded = machine.start();

    let saved = serde_json::to_string(&loaded.config.sources).unwrap();
    assert!(!saved.contains("a value from") && !saved.contains("password"), "{saved}");

    machine.save("file", "port = [");
    machine.configure("[services.table]\nprot = 1");
    assert_eq!(machine.read_again(&loaded).config.services, loaded.config.services);
}

/// Returns a file's errors, each as `KEY: MESSAGE; HELP`.
fn errors_in(text: &str) -> String {
    let machine = Machine::new();
    machine.save("web", &format!("interface = 'lo'\n{text}"));
    let errors = machine.start().service_errors.into_iter().map(|it| it.error);
    errors.map(|it| format!("{}: {}; {}", it.path, it.message, it.help.unwrap_or_default())).collect()
}

#[test]
fn a_table_with_a_strategy_has_no_option_that_a_source_could_abuse() {
    for valid in
        ["", "check.interval = '5s'", "check.http = '/a?b=c'", "check.grpc = 'shop'", "check.tcp = true"]
    {
        assert_eq!(errors_in(&format!("strategy = 'docker'\n{valid}")), "");
    }
    for (option, expected) in [
        ("check.exec = ['true']", "check.exec: can't be combined with `strategy`"),
        ("check = { http = '/', headers.key = 'value' }", "check.headers: can't be combined"),
        ("roles.primary = '/primary'", "roles: can't be combined"),
        ("port = 80", "port: can't be combined"),
        ("check.http = 'http://127.0.0.2/'", "check.http: is not a path"),
        ("check.http = '@127.0.0.2/'", "check.http: is not a path"),
        ("check.tcp = '127.0.0.2:80'", "check.tcp: "),
        ("check = { http = '/', tcp = true }", "check: set exactly one"),
    ] {
        let errors = errors_in(&format!("strategy = 'docker'\n{option}"));
        assert!(errors.starts_with(expected), "{option}: {errors}");
    }
}

#[test]
fn every_node_inherits_the_machines_attributes_unless_it_has_its_own() {
    let machine = Machine::new();
    machine.configure("attributes = { zone = 'a', rack = '4' }");
    machine.save("web", &format!("{}attributes.zone = 'b'", web(80)));
    let config = machine.start().config;
    let place = |node: &NodeConfig| ["zone", "rack"].map(|key| node.attributes[key].clone());
    assert_eq!(place(&config.services["web"]), ["b", "4"]);
    assert_eq!(place(config.own_node().unwrap()), ["a", "4"]);
}

#[test]
fn a_key_of_consul_gets_advice() {
    for (key, help) in COUNTERPARTS {
        let errors = errors_in(&format!("port = 80\ncheck.tcp = true\n{key} = 'x'"));
        assert!(errors.starts_with(key) && errors.ends_with(help), "{errors}");
    }
}
