//! Which strategies get the cluster's secret, and what else follows from their properties.

use std::{fs, path::PathBuf};

use tempfile::TempDir;

use crate::harness::{
    c_plugin,
    host::{Host, Launch, Plugins, children, private_directory},
};

const SECRET: &str = "the secret of the tests";
const NEEDS_SECRET: &str = r#"{\"needs_secret\":true}"#;

/// A daemon with a secret, and a version of the C example that has an option `secret` and notes the options that it
/// starts with.
struct Machine {
    host: Host,
    data: TempDir,
    _plugins: Plugins,
}

impl Machine {
    /// `properties` is the plugin's answer as a C string. Loading it runs `fault` until the file `repaired` exists.
    fn start(properties: &str, options: &str, fault: &str) -> Self {
        let data = private_directory();
        let [nodes, starts, repaired] = ["nodes", "starts", "repaired"].map(|name| data.path().join(name));
        fs::write(&nodes, "theirs@h").unwrap();

        let answer = format!(
            "    if (kind == LIBCLUSTER_PROPERTIES) return sink.write(sink.ctx, libcluster_text(\"{properties}\")), LIBCLUSTER_OK;\n\
                 char path[4096];\n    sink.write"
        );
        let note = format!(
            "FILE *starts = fopen({starts:?}, \"a\");\n\
             fprintf(starts, \"%.*s\\n\", (int)args->config.len, (const char *)args->config.ptr), fclose(starts);\n\
             instance *self = calloc"
        );
        let crash = format!(
            "#include <unistd.h>\n__attribute__((constructor)) static void crash(void) {{ if (!fopen({repaired:?}, \"r\")) {{ {fault} }} }}\n\
             LIBCLUSTER_EXPORT"
        );
        let plugins = Plugins::with(&[]);
        c_plugin::build(
            &plugins,
            &[
                (r#"{\"file\":"#, r#"{\"secret\":{},\"file\":"#),
                ("    char path[4096];\n    sink.write", &answer),
                ("instance *self = calloc", &note),
                ("LIBCLUSTER_EXPORT", &crash),
            ],
        );

        let topology = c_plugin::config(nodes.to_str().unwrap()).replace(" }\n", &format!("{options} }}\n"));
        let config = format!(
            "secret = '{SECRET}'\nfailure_detector.bind = '127.0.0.1'\nfailure_detector.port = {}\n\
             {topology}failure_detector = false\n",
            test_support::free_port()
        );
        let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
        Self { host, data, _plugins: plugins }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.data.path().join(name)
    }

    /// Returns the option `secret` of each start.
    fn secrets(&self) -> Vec<Option<String>> {
        self.host.wait_up(&["theirs@h"]);
        let starts = fs::read_to_string(self.file("starts")).unwrap();
        let options = starts.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        options.map(|options| Some(options["secret"].as_str()?.to_owned())).collect()
    }
}

#[test]
fn only_a_strategy_that_needs_the_secret_and_has_none_gets_it() {
    for (properties, options, expected) in [
        (NEEDS_SECRET, "", Some(SECRET)),
        (r#"{\"cookie_env\":\"COOKIE\"}"#, "", Some(SECRET)),
        (NEEDS_SECRET, ", secret = 'a secret of its own'", Some("a secret of its own")),
        ("{}", "", None),
    ] {
        let secrets = Machine::start(properties, options, "").secrets();
        assert_eq!(secrets, [expected.map(str::to_owned)], "{properties}{options}");
    }
}

#[test]
fn a_strategy_that_recovers_from_a_breakdown_gets_its_real_properties() {
    let machine = Machine::start(r#"{\"missing_is_leaving\":true}"#, "", "abort();");
    fs::write(machine.file("nodes"), "theirs@h dropped@h").unwrap();
    machine.host.wait_health("hall", "degraded", &["SIGABRT"]);

    fs::write(machine.file("repaired"), "").unwrap();
    machine.host.wait_up(&["dropped@h", "theirs@h"]);
    test_support::write_file(&machine.file("nodes"), "theirs@h");
    // With the default properties, it would stay `up` until it's removed.
    machine.host.wait("the dropped node to be leaving", |view| view.state("dropped@h") == Some("leaving"));
}

#[test]
#[ignore = "waits for two restarts"]
fn long_a_plugin_that_could_not_be_asked_recovers_and_never_starts_without_the_secret() {
    let machine = Machine::start(NEEDS_SECRET, "", "abort();");
    machine.host.wait_health("hall", "degraded", &["SIGABRT"]);

    fs::write(machine.file("repaired"), "").unwrap();
    assert_eq!(machine.secrets(), [Some(SECRET.to_owned())]);
    machine.host.wait_for("a good status", || machine.host.cli("status").status.success().then_some(()));
}

#[test]
#[ignore = "waits for a hang, and two restarts"]
fn long_a_plugin_that_hung_is_asked_again() {
    let machine = Machine::start(NEEDS_SECRET, "", "pause();");
    machine.host.wait_health("hall", "degraded", &["did not respond"]);
    // The next question hangs too, which must not be the last word.
    machine.host.wait_for("another question", || (!children(&machine.host).is_empty()).then_some(()));
    machine.host.wait_for("its end", || children(&machine.host).is_empty().then_some(()));

    fs::write(machine.file("repaired"), "").unwrap();
    assert_eq!(machine.secrets(), [Some(SECRET.to_owned())]);
}

#[test]
#[ignore = "waits for two restarts"]
fn long_a_plugin_that_could_not_be_asked_is_still_refused_if_it_lets_anybody_in() {
    let machine = Machine::start(r#"{\"is_unauthenticated\":true}"#, ", secret = []", "abort();");
    machine.host.wait_health("hall", "degraded", &["SIGABRT"]);

    fs::write(machine.file("repaired"), "").unwrap();
    machine.host.wait_health("hall", "degraded", &["the cluster secret does not protect this strategy"]);
    assert!(!machine.file("starts").exists());
}
