use super::*;

/// What seeds require. It takes up the first two lines.
const HEAD: &str = "cluster = 'production'\nsecret = 'the secret of the tests'\n";
const NODE: &str = "[node]\nservice = 'web'\naddresses = ['10.0.0.5:8080']\n";

#[test]
fn top_level_seeds_are_short_for_the_default_topology() {
    let long = format!("{HEAD}[topologies.default]\nseeds = ['10.0.0.7']\nconnect = 'none'\n");
    for node in [NODE, ""] {
        let short = parse(&format!("{HEAD}seeds = ['${{POD_IP}}']\n{node}")).unwrap();
        assert_eq!(short.config.topologies, parse(&format!("{long}{node}")).unwrap().config.topologies);
        assert_eq!(lines(&warnings(&short)), "");

        // With or without a node, there is neither a strategy nor a connector to load.
        assert_eq!(short.config.topologies.values().flat_map(TopologyConfig::plugins).count(), 0);
    }
}

#[test]
fn seeds_need_an_explicit_cluster() {
    for seeds in [
        "seeds = ['10.0.0.2']",
        "topologies.a.seeds = ['10.0.0.2']",
        "topologies.a = { strategy = 'dns', seeds = true }",
    ] {
        let text = format!("secret = 'the secret of the tests'\n{seeds}");
        let errors = lines(&parse(&text).unwrap_err());
        assert!(
            errors.lines().count() == 1 && errors.contains(" cluster: is required with seeds"),
            "{errors}"
        );

        // Even the default name will do, as long as somebody has chosen it.
        check(&format!("cluster = '{CLUSTER_DEFAULT}'\n{text}"), &expect![""]);
    }
}

#[test]
fn each_mistake_gets_one_error_at_its_line_and_key() {
    let mut wrong = String::new();
    for (text, expected) in [
        ("seeds = []", "3: seeds: is empty"),
        ("seeds = '10.0.0.2'", "3: seeds: expected a list"),
        ("seeds = true", "3: seeds: expected a list"),
        ("seeds = ['10.0.0.2 10.0.0.3', 'a, b/c']", "3: seeds[1]: \"b/c\" is not the address"),
        ("seeds = ['10.0.0.2', ' , ']", "3: seeds[1]: \" , \" is not the address"),
        ("seeds = ['10.0.0.2', 5]", "3: seeds[1]: expected a string"),
        ("seeds = ['${UNSET}']", "3: seeds[0]: environment variable UNSET is not set"),
        ("seeds = ['10.0.0.2']\n[topologies.default]\nseeds = ['10.0.0.3']", "3: seeds: is also set in"),
        ("[topologies.a]\nseeds = 'x'", "4: topologies.a.seeds: expected `false`, `true`, or a list"),
        ("[topologies.a]\nconnect = 'none'", "3: topologies.a.strategy: missing"),
        ("[topologies.a]\nseeds = []", "3: topologies.a.strategy: missing"),
        ("[topologies.a]\nseeds = true", "3: topologies.a.strategy: missing"),
        ("[topologies.a]\nseeds = ['10.0.0.2']\nconfig.port = 1", "3: topologies.a.strategy: missing"),
        ("[topologies.a]\nstrategy = 'dns'\nallow = ['10.0.0.0/33']", "5: topologies.a.allow: "),
    ] {
        let errors = lines(&parse(&format!("{HEAD}{text}")).err().unwrap_or_default());
        if errors.lines().count() != 1 || !errors.starts_with(&format!("host.toml:{expected}")) {
            wrong.extend([text, "\n", &errors, "\n"]);
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn seeds_need_the_failure_detector() {
    let topologies = r#"
        cluster = "shop"
        [topologies.a]
        strategy = "dns"
        seeds = true
        [topologies.b]
        strategy = "gossip"
        seeds = ["10.0.0.5"]
        "#;
    check(
        topologies,
        &expect![[r#"
            host.toml:5: topologies.a.seeds: seeds need the failure detector; set `secret` at the top of the file, or add [failure_detector]; in Elixir, set `failure_detector: true`
            host.toml:8: topologies.b.seeds: seeds need the failure detector; set `secret` at the top of the file, or add [failure_detector]; in Elixir, set `failure_detector: true`
        "#]],
    );
    for detector in ["secret = '${SECRET}'", "failure_detector.secret = '${SECRET}'"] {
        check(&format!("{detector}\n{topologies}"), &expect![""]);
    }
}

#[test]
fn a_seed_must_be_the_address_of_a_failure_detector() {
    check(
        r#"
        cluster = "shop"
        secret = "${SECRET}"
        [topologies.a]
        strategy = "gossip"
        seeds = ["10.0.0.5", "seed.example:7951", "[fd00::1]:7950", "10.0.0.5:45892", "a b", "a:b"]
        "#,
        &expect![[r#"
            host.toml:6: topologies.a.seeds[3]: "10.0.0.5:45892" is not the address of a failure detector; write 10.0.0.5 or seed.example; add a port only if the seed's [failure_detector] has another one
            host.toml:6: topologies.a.seeds[5]: "a:b" is not the address of a failure detector; write 10.0.0.5 or seed.example; add a port only if the seed's [failure_detector] has another one
        "#]],
    );
}

#[test]
fn warns_that_learned_members_are_always_watched() {
    check_warnings(
        r#"
        cluster = "shop"
        secret = "0123456789abcdef0123456789abcdef"
        [topologies.a]
        strategy = "dns"
        connect = "none"
        seeds = true
        failure_detector = false
        "#,
        &expect![[r#"
            host.toml:8: warning: topologies.a.failure_detector: has no effect, because members that are learned from seeds are always watched; remove it
        "#]],
    );
}

#[test]
fn one_entry_can_hold_several_seeds() {
    let config =
        parse(&format!("{HEAD}seeds = ['10.0.0.2,10.0.0.3, seed.example:7000', \"a b\\n\"]")).unwrap();
    let seeds = config.config.topologies.values().next().unwrap().seeds.list();
    assert_eq!(seeds, ["10.0.0.2", "10.0.0.3", "seed.example:7000", "a", "b"]);
}

#[test]
fn a_nodes_name_needs_a_possible_host() {
    for (host, fix) in [
        ("$POD_IP", "only expands ${NAME}"),
        ("$(POD_IP)", "only expands ${NAME}"),
        ("{{ip}}", "only expands ${NAME}"),
        ("10.9.0.2:4369", "leave the port out"),
        ("10.9.0.2,", "has a comma"),
        ("10.9.0.256", "such as 10.0.0.5"),
        ("null", "missing value"),
    ] {
        let errors = lines(&parse(&format!("[node]\nname = 'web@{host}'")).unwrap_err());
        assert!(errors.starts_with("host.toml:2: node.name: ") && errors.contains(fix), "{errors}");
    }
}
