//! The options of checks, and variables in commands.

use super::*;

fn errors(text: &str) -> String {
    lines(&parse(text).err().unwrap_or_default())
}

#[test]
fn reports_options_that_do_not_fit_the_node_or_a_role() {
    let node = "secret = 'the secret of the tests'\n[node]\nname = 'db@10.0.0.7'\n";
    let with_port = format!("{node}addresses = ['10.0.0.7:5432']\n");
    for options in ["check.tcp = true", "check.grpc = 'shop.Cart'", "check = { grpc = true, tcp = false }"] {
        assert_eq!(errors(&format!("{with_port}{options}")), "", "{options}");
    }

    let shown = String::from_iter(
        [
            (node, "check.tcp = true"),
            (node, "roles.primary.grpc = 'leader'"),
            (&with_port, "check.tcp = false"),
            (&with_port, "check.tcp = 5432"),
            (&with_port, "check = { tcp = true, grpc = true }"),
            (&with_port, "check.grpc = '127.0.0.1:9090/shop.Cart'"),
            (&with_port, "check = { tcp = true, success_threshold = 0 }"),
            (&with_port, "roles.primary = { tcp = true, success_threshold = 1 }"),
        ]
        .map(|(start, options)| errors(&format!("{start}{options}"))),
    );
    expect![[r#"
        host.toml:4: node.check.tcp: needs the announced address, but the node has no port; set `port`
        host.toml:4: node.roles.primary.grpc: needs the announced address, but the node has no port; set `port`
        host.toml:5: node.check: set exactly one of `http`, `tcp`, `grpc` and `exec`
        host.toml:5: node.check.tcp: expected true or a string
        host.toml:5: node.check: set exactly one of `http`, `tcp`, `grpc` and `exec`
        host.toml:5: node.check.grpc: is an address, but the check always goes to the announced one; write `true`, or only the name of the gRPC service
        host.toml:5: node.check.success_threshold: expected a whole number from 1 to 4294967295, found 0
        host.toml:5: node.roles.primary.success_threshold: would let two nodes have the role during a failover; write 2 or more
    "#]].assert_eq(&shown);
}

#[test]
fn no_variable_is_pasted_into_a_shells_script() {
    let places = [
        "[node]\nname = 'a@h'\ncheck.exec = COMMAND",
        "[[on_event]]\nname = 'pager'\ncommand = COMMAND",
        "[topologies.t]\nstrategy = 'exec'\nconfig.command = COMMAND",
        "[topologies.t]\nstrategy = 'dns'\nconnect.exec.connect = COMMAND",
    ];
    for place in places {
        let errors_with = |command| errors(&place.replace("COMMAND", command));
        for command in [
            "['sh', '-c', 'test ${failed:-0} -eq 0']",
            "['/bin/bash', '-euo', 'pipefail', '-c', 'PASSWORD=${SECRET} client']",
            "['${SHELL:-/bin/sh}', '-c', '${SECRET}']",
        ] {
            let text = errors_with(command);
            assert!(
                text.contains("`$NAME`") && text.contains("`pass_env`") && text.contains("`$${"),
                "{text}"
            );
            assert!(!text.contains("hunter2"), "{text}");
        }
        for command in
            ["['sh', '-c', 'nc -z $1 $${PORT:-80}', 'sh', '${POD_IP}']", "['ping', '-c', '${COUNT:-1}']"]
        {
            assert_eq!(errors_with(command), "", "{command}");
        }
    }
}

#[test]
fn a_hooks_own_variables_are_refused_in_all_of_its_options() {
    let errors_with = |options| errors(&format!("[[on_event]]\nname = 'pager'\n{options}"));
    for options in [
        "command = ['echo', '${CLUSTER_NODE:-default}']",
        "command = ['echo', '${ROOM:-default}']\nenv.ROOM = 'ops'",
        "command = ['page']\nenv.NODE = '${CLUSTER_NODE:-default}'",
        "post = 'http://127.0.0.1/${CLUSTER_NODE:-default}'",
        "post = 'http://127.0.0.1/'\nheaders.x-state = 'is ${CLUSTER_STATE:-default}'",
    ] {
        assert!(errors_with(options).contains("is only set when the hook runs"), "{options}");
    }
    assert_eq!(errors_with("command = ['page']\nenv.ROOM = '${ROOM:-ops}'"), "");
}
