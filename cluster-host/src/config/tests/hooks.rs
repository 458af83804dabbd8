use cluster_sdk::ConfigDuration;
use expect_test::expect;

use super::{check, check_warnings, lines, parse};
use crate::config::hooks::HOOKS_MAX;

#[test]
fn reads_hooks_and_hides_their_values_in_debug_output() {
    let text = r#"
        [[on_event]]
        name = "pager"
        post = "https://pager.example/events?key=hunter2"
        headers = { X-Token = "${SECRET}" }
        events = ["node_down", "node_left"]
        nodes = ["app@*"]
        [[on_event]]
        name = "script"
        command = ["on-event", "--token", "hunter2"]
        env = { TOKEN = "${SECRET}" }
        give_up_after = "1h"
        "#;
    let loaded = parse(text).unwrap_or_else(|problems| panic!("{}", lines(&problems)));
    let shown: String = loaded.config.on_event.iter().map(|hook| format!("{hook:?}\n")).collect();
    expect![[r#"
        HookConfig { name: "pager", .. }
        HookConfig { name: "script", .. }
    "#]]
    .assert_eq(&shown);
    let [pager, script] = &loaded.config.on_event[..] else { panic!("expected two hooks") };
    assert_eq!(
        (pager.timeout, script.give_up_after),
        (ConfigDuration::from_secs(10), Some(ConfigDuration::from_secs(3_600)))
    );
    assert_eq!(loaded.config, parse(text).unwrap().config);
    let other = parse(&text.replace("1h", "2h")).unwrap().config;
    assert_eq!((pager == &other.on_event[0], script == &other.on_event[1]), (true, false));
}

#[test]
fn reports_the_errors_of_all_hooks_together() {
    check(
        r#"
        clutser = "shop"
        [[on_event]]
        name = "nothing"
        [[on_event]]
        name = "both"
        command = ["true"]
        post = "http://127.0.0.1:1/"
        [[on_event]]
        name = "both"
        command = []
        timeout = "1ms"
        give_up_after = 0
        events = []
        topologies = ["not good"]
        nodes = ["", "a@*"]
        bearer = "x"
        env = { CLUSTER_NODE = "a@h", LD_PRELOAD = "/x", "A=B" = "c" }
        pass_env = ["LD_*"]
        [[on_event]]
        command = ["true", "a\u0000b"]
        event = ["node_up"]
        [[on_event]]
        name = "../up"
        post = "pager.example"
        events = ["node_gone"]
        retry = { first = 0 }
        "#,
        &expect![[r#"
            host.toml:2: clutser: unknown key; did you mean `cluster`? possible: `api`, `attributes`, `cluster`, `dns`, `failure_detector`, `node`, `on_event`, `plugins`, `ready`, `reload`, `secret`, `seeds`, `services`, `state`, `topologies`
            host.toml:3: on_event[0]: the hook does nothing; set `command` or `post`
            host.toml:8: on_event[1].post: a hook has either `post` or `command`; write two hooks
            host.toml:10: on_event[2].name: another hook has the name "both"
            host.toml:11: on_event[2].command: the program is missing; write ["PROGRAM", "ARGUMENT"]
            host.toml:12: on_event[2].timeout: 1ms is not between 10ms and 600s
            host.toml:13: on_event[2].give_up_after: must be greater than 0
            host.toml:14: on_event[2].events: an empty list matches no event; remove it to match all
            host.toml:15: on_event[2].topologies[0]: topology name "not good" must be 1 to 64 letters, digits, '-', '_' or '.'
            host.toml:16: on_event[2].nodes[0]: an empty pattern matches no node
            host.toml:17: on_event[2].bearer: this option is for `post`, but the hook has a `command`
            host.toml:18: on_event[2].env."A=B": is not a valid environment variable
            host.toml:18: on_event[2].env.LD_PRELOAD: LD_* is never set
            host.toml:18: on_event[2].env.CLUSTER_NODE: variables that start with CLUSTER_ describe the event and cannot be set
            host.toml:19: on_event[2].pass_env[0]: LD_* is never passed on
            host.toml:22: on_event[3].event: unknown key; did you mean `events`? possible: `bearer`, `ca_file`, `client_cert`, `client_key`, `command`, `debounce`, `env`, `events`, `give_up_after`, `headers`, `name`, `nodes`, `pass_env`, `post`, `retry`, `timeout`, `topologies`
            host.toml:26: on_event[4].events[0]: `node_gone` is not possible here; did you mean `node_down`? possible: `node_discovered`, `node_up`, `node_down`, `node_left`, `node_updated`, `connect_failed`, `topology_changed`
        "#]],
    );
}

#[test]
fn reports_options_that_do_not_fit_a_post_request() {
    check(
        r#"
        [[on_event]]
        name = "post"
        post = "http://127.0.0.1:1/"
        env = { A = "b" }
        pass_env = ["A"]
        headers = { Host = "x" }
        client_cert = "c.pem"
        timeout = "1h"
        "#,
        &expect![[r#"
            host.toml:2: on_event[0].client_key: is required with client_cert
            host.toml:5: on_event[0].env: this option is for `command`, but the hook has `post`
            host.toml:6: on_event[0].pass_env: this option is for `command`, but the hook has `post`
            host.toml:7: on_event[0].headers.Host: is set by the client
            host.toml:9: on_event[0].timeout: 1h is not between 10ms and 600s
        "#]],
    );
}

#[test]
fn reports_a_table_instead_of_a_list_and_too_many_hooks() {
    check(
        "[on_event]\nname = 'x'\n",
        &expect![[r#"
            host.toml:1: on_event: expected a list; write [[on_event]]
        "#]],
    );
    let hook = |index| format!("[[on_event]]\nname = 'n{index}'\ncommand = ['true']\n");
    check(
        &(0..=HOOKS_MAX).map(hook).collect::<String>(),
        &expect![[r#"
            host.toml:1: on_event: 65 hooks, but the limit is 64
        "#]],
    );
}

#[test]
fn warns_about_disabled_state_and_unknown_topologies() {
    let topology = "[topologies.a]\nstrategy = 'gossip'\nconnect = 'none'\n";
    let hook = "[[on_event]]\nname = 'x'\ncommand = ['true']\ntopologies = ['a', 'b']\n";
    check_warnings(
        &format!("{topology}{hook}[state]\nenabled = false"),
        &expect![[r#"
            host.toml:4: warning: on_event: undelivered events are lost when the daemon restarts; set `enabled = true` in [state]
            host.toml:7: warning: on_event[0].topologies[1]: there is no topology "b"
        "#]],
    );
    // A watcher has a default state directory like any other daemon.
    let fine = format!("{topology}{}", hook.replace(", 'b'", ""));
    check_warnings(&fine, &expect![[r#""#]]);
}

#[test]
fn the_guide_has_a_valid_example() {
    let guide = include_str!("../../../../docs/operations/hooks.md");
    let example = guide.split("```").find_map(|block| block.strip_prefix("toml\n")).unwrap();
    assert_eq!(parse(example).unwrap().config.on_event.len(), 2);
}
