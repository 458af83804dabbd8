//! Errors in the options of the strategy.

use super::{K8S, Plugins, cluster_host, config, outcome};

fn check(topology: &str, options: &str) -> (Option<i32>, String) {
    let plugins = Plugins::with(&[K8S]);
    let file = plugins.path().join("host.toml");
    std::fs::write(&file, config("app@127.0.0.1", topology, options)).unwrap();
    let (file, directory) = (file.to_str().unwrap(), plugins.path().to_str().unwrap());
    let (code, out, errors) = outcome(&cluster_host(&["check", "--config", file, "--plugins", directory]));
    (code, (out + &errors).replace(file, "FILE"))
}

#[test]
fn check_prints_errors_with_their_line_numbers() {
    // The first option is in line 9.
    for (option, parts) in [
        ("kubernetes_namespace = \"De_mo\"\n", ["kubernetes_namespace", "De_mo"]),
        ("kubernetes_ip_lookup_mode = \"pod\"\n", ["kubernetes_ip_lookup_mode", "pods"]),
        ("polling_intervall = \"1s\"\n", ["polling_intervall", "polling_interval"]),
        ("include = 5\n", ["include", "found a whole number"]),
    ] {
        let (code, text) = check("connect = \"none\"", option);
        assert_eq!(code, Some(1), "{text}");
        check_line(&text, 9, &parts);
    }

    // Once the options can be parsed, their errors are reported together.
    let (code, text) = check(
        "connect = \"none\"",
        "kubernetes_namespace = [\"a\", \"b\"]\n\
         polling_interval = \"10ms\"\n\
         mode = \"hostname\"\n\
         kubernetes_master = \"http://api.example\"\n\
         proxy_url = \"socks5://me:s3cret@proxy\"\n\
         context = \"one\"\n\
         cluster_domain = \"a\"\n\
         kubernetes_cluster_name = \"b\"\n",
    );
    assert_eq!(code, Some(1), "{text}");
    for (line, parts) in [
        (10, ["polling_interval", "500ms"]),
        (12, ["kubernetes_master", "https://"]),
        (13, ["proxy_url", "http://host:port"]),
        (14, ["context", "kubeconfig"]),
        (16, ["kubernetes_cluster_name", "cluster_domain"]),
    ] {
        check_line(&text, line, &parts);
    }
    // An error about a missing option has the line of the table.
    assert!(text.contains("kubernetes_service_name"), "{text}");
    assert!(!text.contains("s3cret"), "{text}");
}

#[track_caller]
fn check_line(text: &str, number: usize, parts: &[&str]) {
    let begin = format!("FILE:{number}: ");
    let matches = |line: &str| line.starts_with(&begin) && parts.iter().all(|part| line.contains(part));
    assert!(text.lines().any(matches), "no error in line {number} contains {parts:?}:\n{text}");
}

#[test]
fn accepts_the_options_of_libcluster() {
    let (code, text) = check(
        "connect = \"none\"",
        "mode = \"hostname\"\n\
         kubernetes_namespace = \"my-namespace\"\n\
         kubernetes_service_name = \"myapp-headless\"\n\
         kubernetes_ip_lookup_mode = \"pods\"\n\
         kubernetes_use_cached_resources = true\n\
         polling_interval = 10000\n",
    );
    assert_eq!(code, Some(0), "{text}");
    assert!(text.starts_with("ok: 1 topology, strategies: kubernetes"), "{text}");
}
