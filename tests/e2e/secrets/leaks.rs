//! Puts a canary into every option that can hold a secret, in every way that people get it wrong, and looks for it in
//! all that the daemon and the commands print or save.

use std::{fs, os::unix::fs::PermissionsExt as _, path::PathBuf, process::Command, thread};

use cluster_sdk::ExportKind;
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::{free_port, server::Authority, write_file};

use super::options::{self, ANY_KEY, Kind, SecretOption};
use crate::harness::host::{
    BASIC, EPMD, GOSSIP, Host, K8S, Launch, POSTGRES, Plugins, outcome, private_directory,
};

/// It's a number, so that it's valid TOML without quotes too. The variable `CANARY` has it as its value.
const CANARY: u64 = 7_391_739_173_917_391;

/// What the daemons under test share.
struct Site {
    plugins: Plugins,
    /// Valid files, for the options around the one with the canary.
    files: TempDir,
    /// A port on which nothing listens. Every address in a config leads there.
    port: u16,
}

/// An option, and a value with the canary.
struct Case<'a> {
    option: &'a SecretOption,
    /// The name of the case's topology or hook.
    name: String,
    value: Value,
}

#[test]
fn no_output_contains_a_secret_or_what_was_meant_to_lead_to_it() {
    let options = options::all();
    for kind in [Kind::Secret, Kind::Url, Kind::Reference] {
        let owners =
            Vec::from_iter(options.iter().filter(|it| it.kind == kind).map(|it| it.plugin.is_some()));
        assert!(owners.contains(&true) && owners.contains(&false), "{kind:?}: {options:#?}");
    }

    // To save time, a config has one case of each option.
    let site = Site::new();
    let mut batches: Vec<Vec<Case<'_>>> = Vec::new();
    for (number, option) in options.iter().enumerate() {
        let values = site.wrong_values(option.kind);
        batches.resize_with(batches.len().max(values.len()), Vec::new);
        for (batch, value) in batches.iter_mut().zip(values) {
            batch.push(Case { option, name: format!("case{number}"), value });
        }
    }

    thread::scope(|scope| {
        for batch in batches {
            scope.spawn(|| site.try_all(batch));
        }
    });
}

impl Site {
    fn new() -> Self {
        let plugins = Plugins::with(&[BASIC, EPMD, GOSSIP, K8S, POSTGRES]);
        let site = Self { plugins, files: private_directory(), port: free_port() };

        let authority = Authority::generate();
        let client = authority.client();
        for (name, content) in [
            ("ca.crt", authority.pem()),
            ("cert", &client.certificate),
            ("key", &client.key),
            ("flat-key", &format!("-----BEGIN PRIVATE KEY----- {CANARY} -----END PRIVATE KEY-----\n")),
            ("token", "a-token-for-the-tests"),
            ("namespace", "shop"),
        ] {
            fs::write(site.file(name), content).unwrap();
            fs::set_permissions(site.file(name), fs::Permissions::from_mode(0o600)).unwrap();
        }
        site
    }

    fn file(&self, name: &str) -> PathBuf {
        self.files.path().join(name)
    }

    fn wrong_values(&self, kind: Kind) -> Vec<Value> {
        let server = format!("127.0.0.1:{}", self.port);
        let pairs = format!("host=127.0.0.1 port={}", self.port);
        let values = match kind {
            Kind::Secret => json!([
                { "env": "${CANARY}" },
                { "file": "${CANARY}" },
                CANARY,
                format!("host=127.0.0.1;user=app;password={CANARY}"),
                format!("postgres://app:a/b?{CANARY}=c@{server}/app"),
                format!("{pairs} password=a {CANARY}=b"),
                format!("postgres://app:{CANARY}@{server}/app"),
            ]),
            Kind::Url => json!([
                format!("https://{server}/{CANARY}?token={CANARY}"),
                format!("https://app:{CANARY}@{server}/"),
                CANARY,
                format!("https://app:{CANARY}/a@{server}/"),
                format!("Bearer {CANARY}"),
            ]),
            Kind::Reference => json!(["${CANARY}", self.file("flat-key"), CANARY]),
        };
        serde_json::from_value(values).unwrap()
    }

    /// Goes on until the daemon has refused each case, or has run with it.
    fn try_all(&self, mut cases: Vec<Case<'_>>) {
        let documents = tempfile::NamedTempFile::new().unwrap();
        let recorder = json!({ "name": "recorder", "command": ["sh", "-c", "cat >> $0", documents.path()] });
        let bystander = self.start(&self.config(&[], &recorder));
        bystander.members();

        let host = loop {
            let config = self.config(&cases, &recorder);
            write_file(&bystander.config_file(), &config);
            let checked =
                self.run(&bystander, &["check", "--config", bystander.config_file().to_str().unwrap()]);
            let host = self.start(&config);
            let has_started = host.wait_for("the start or its failure", || {
                host.ended().map(|_| false).or_else(|| host.try_get("/v1/members").is_ok().then_some(true))
            });
            if has_started && checked.lines().any(|line| line.starts_with("ok: ")) {
                break host;
            }

            for command in ["reload", "status"] {
                let (_, out, errors) = outcome(&bystander.cli(command));
                assert_hidden(command, &(out + &errors));
            }
            assert_hidden("the log", &host.log());

            let errors = checked + &host.log();
            let count = cases.len();
            cases.retain(|case| !errors.lines().any(|line| case.is_refused_in(line)));
            assert!(cases.len() < count, "no error names a case's option; see `surroundings`:\n{errors}");
        };

        host.wait_for("every topology and hook to try its options", || has_tried_all(&host).then_some(()));
        self.run(&host, &["doctor", "--api", &host.api(), "--timeout", "200ms"]);
        for path in ["daemon", "events?since=0&follow=false", "hooks", "members", "status", "topologies"] {
            assert_hidden(path, host.client().get(&format!("/v1/{path}")).unwrap().body());
        }

        let last_event = format!("\"revision\":{},", host.members()["revision"]);
        let read_documents = || fs::read_to_string(&documents).unwrap();
        host.wait_for("the hook to catch up", || read_documents().contains(&last_event).then_some(()));
        for daemon in [&host, &bystander] {
            daemon.terminate();
            assert_hidden("the log", &daemon.log());
        }
        assert_hidden("a hook's document", &read_documents());
        assert!(host.has_saved(&last_event) && !host.has_saved(&CANARY.to_string()));
    }

    fn config(&self, cases: &[Case<'_>], recorder: &Value) -> String {
        let mut config = json!({
            "secret": "the secret of the tests",
            "node": { "name": "app@127.0.0.1" },
            "failure_detector": { "bind": "127.0.0.1", "port": free_port() },
            "reload": { "watch": false },
            "on_event": [recorder],
        });

        for Case { option, name, value } in cases {
            let mut table = self.surroundings(option);
            *option.keys.iter().fold(&mut table, |table, key| &mut table[key]) = value.clone();
            match &option.plugin {
                Some((ExportKind::Strategy, strategy)) => {
                    config["topologies"][name] =
                        json!({ "strategy": strategy, "config": table, "connect": "none" });
                }
                Some((_, connector)) => {
                    let list = json!({ "hosts": ["peer@127.0.0.1"] });
                    config["topologies"][name] =
                        json!({ "strategy": "epmd", "config": list, "connect": { connector: table } });
                }
                None if option.keys[0] == "on_event" => {
                    table["on_event"]["name"] = json!(name);
                    config["on_event"].as_array_mut().unwrap().push(table["on_event"].take());
                }
                None => add_missing(&mut config, &table),
            }
        }

        // The daemon's cases share their tables, so one's surroundings may be in the place of another's canary.
        for case in cases.iter().filter(|it| it.option.plugin.is_none() && it.option.keys[0] != "on_event") {
            *case.option.keys.iter().fold(&mut config, |table, key| &mut table[key]) = case.value.clone();
        }
        toml::to_string(&config).unwrap()
    }

    /// Returns the other options that it takes to use this one, and that keep all traffic on loopback.
    fn surroundings(&self, option: &SecretOption) -> Value {
        let port = self.port;
        let url = format!("https://127.0.0.1:{port}");
        let [ca, cert, key] = ["ca.crt", "cert", "key"].map(|name| self.file(name));
        let with_tls = |mut table: Value| {
            add_missing(&mut table, &json!({ "ca_file": ca, "client_cert": cert, "client_key": key }));
            table
        };

        let owner = option.plugin.as_ref().map_or("", |(_, name)| name);
        let keys = Vec::from_iter(option.keys.iter().map(String::as_str));
        match (owner, &keys[..]) {
            ("", ["api", ..]) => json!({ "api": {
                "listen": format!("127.0.0.1:{}", free_port()),
                "tls": { "certificate": cert, "key": key },
            } }),
            ("", ["node", "check", ..]) => json!({ "node": { "check": { "http": url } } }),
            ("", ["node", "roles", ..]) => json!({ "node": { "roles": { ANY_KEY: { "http": url } } } }),
            ("", ["on_event", ..]) => json!({ "on_event": with_tls(json!({ "post": url })) }),
            ("", ["services", ..]) => {
                json!({ "services": { ANY_KEY: { "strategy": "epmd", "interface": "lo" } } })
            }
            ("", _) => json!({}),
            ("gossip" | "authenticated_gossip", _) => {
                json!({ "multicast_if": "127.0.0.1", "port": free_port(), "heartbeat_interval": "200ms" })
            }
            ("erlang", ["tls", ..]) => json!({
                "port": port,
                "cookie_file": self.file("token"),
                "tls": { "cacertfile": ca, "certfile": cert, "keyfile": key },
            }),
            ("erlang", _) => json!({ "port": port }),
            ("exec", _) => json!({ "command": ["false"] }),
            ("http", ["token", ..]) => with_tls(json!({ "url": url, "retries": 0, "token": { "url": url } })),
            ("http", _) => with_tls(json!({ "url": url, "retries": 0 })),
            ("kubernetes", ["kubeconfig"]) => {
                json!({ "kubernetes_node_basename": "app", "kubernetes_selector": "app=app" })
            }
            ("kubernetes", _) => json!({
                "kubernetes_node_basename": "app",
                "kubernetes_selector": "app=app",
                "kubernetes_master": url,
                "kubernetes_service_account_path": self.files.path(),
            }),
            ("postgres", _) => with_tls(json!({ "url": format!("postgres://app@127.0.0.1:{port}/app") })),
            _ => panic!("add a config with which {owner} stays on loopback"),
        }
    }

    fn start(&self, config: &str) -> Host {
        let plugins = self.plugins.path().into();
        Host::start(Launch { config: config.to_owned(), plugins, env: self.variables(), ..Launch::default() })
    }

    /// Runs a command, checks its output, and returns it.
    fn run(&self, host: &Host, arguments: &[&str]) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cluster-host-bare"));
        command.args(arguments).arg("--plugins").arg(self.plugins.path());
        command.envs(self.variables()).env("XDG_STATE_HOME", host.config_file().with_file_name("state"));
        let (_, out, errors) = outcome(&command.output().unwrap());

        let printed = out + &errors;
        assert_hidden(arguments[0], &printed);
        printed
    }

    fn variables(&self) -> Vec<(String, String)> {
        let home = self.files.path().display().to_string();
        let variables = [
            ("CANARY", CANARY.to_string()),
            ("CLUSTER_HOST_LOG", "trace".to_owned()),
            ("HOME", home),
            ("NO_PROXY", "*".to_owned()),
        ];
        Vec::from_iter(variables.map(|(name, value)| (name.to_owned(), value)))
    }
}

impl Case<'_> {
    /// Whether a line is an error that names this case's option.
    fn is_refused_in(&self, line: &str) -> bool {
        let Self { option, name, .. } = self;
        let keys = option.keys.join(".");
        let path = match &option.plugin {
            Some((ExportKind::Strategy, _)) => format!(" topologies.{name}.config.{keys}: "),
            Some((_, connector)) => format!(" topologies.{name}.connect.{connector}.{keys}: "),
            None => keys
                .strip_prefix("on_event")
                .map_or_else(|| format!(" {keys}: "), |rest| format!("]{rest}: ")),
        };
        line.contains(&path) && !line.contains("warning")
    }
}

fn has_tried_all(host: &Host) -> bool {
    let list = |name: &str| host.get(&format!("/v1/{name}"))[name].as_array().unwrap().clone();
    list("topologies").iter().all(|topology| topology["health"] != "starting")
        && list("hooks").iter().all(|hook| hook["name"] == "recorder" || hook["failed"] != 0)
}

/// Copies the keys of `other` that `table` lacks, at any depth.
fn add_missing(table: &mut Value, other: &Value) {
    if table.is_null() {
        *table = other.clone();
    } else if let (true, Value::Object(other)) = (table.is_object(), other) {
        for (key, value) in other {
            add_missing(&mut table[key], value);
        }
    }
}

#[track_caller]
fn assert_hidden(place: &str, text: &str) {
    let canary = CANARY.to_string();
    // That's how `Debug` prints bytes.
    let as_bytes = format!("{:?}", canary.as_bytes()).replace(['[', ']'], "");
    let leaks =
        Vec::from_iter(text.lines().filter(|line| line.contains(&canary) || line.contains(&as_bytes)));
    assert!(leaks.is_empty(), "{place} shows the canary:\n{}", leaks.join("\n"));
}
