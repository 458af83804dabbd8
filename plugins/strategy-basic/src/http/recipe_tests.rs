//! Runs the recipes of `basic.md` against stand-ins. The requests and responses follow the
//! documentation of each API.

use std::fs;

use cluster_sdk::{
    Completeness, Node,
    serde_json::{Value, json},
    testing::TestHost,
};
use test_support::server::{ReceivedRequest, Reply, Server};

use crate::{Http, testing::view};

/// Checks the nodes of the recipe below a heading. Only servers and files are replaced.
#[track_caller]
fn check(heading: &str, replacements: &[(&str, String)], expected: &[Node]) {
    let page =
        fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/strategies/basic.md")).unwrap();
    let (_, section) = page.split_once(&format!("\n### {heading}\n")).unwrap();
    let mut recipe = section.split("```").nth(1).unwrap().strip_prefix("toml").unwrap().to_owned();
    for (printed, local) in replacements {
        assert!(recipe.contains(printed), "{printed}");
        recipe = recipe.replace(printed, local);
    }
    let file: Value = toml::from_str(&recipe).unwrap();
    let topology = &file["topologies"]["shop"];
    assert_eq!(topology["strategy"], "http");
    let found = view(&TestHost::discover::<Http>(topology["config"].clone()).unwrap());
    assert_eq!(
        (found.completeness, found.nodes),
        (Completeness::Complete, expected.iter().cloned().collect())
    );
}

/// Starts a server that issues a token for one request line with one header.
fn issuer(line: &'static str, (name, value): (&'static str, &'static str), expires_in: Value) -> Server {
    Server::http(move |request| {
        if request.line != line || request.headers.get(name).is_none_or(|sent| sent != value) {
            return Reply::new(400, "");
        }
        Reply::ok(
            json!({ "access_token": "issued", "expires_in": expires_in, "token_type": "Bearer" }).to_string(),
        )
    })
}

/// Starts a server that requires the token of [`issuer`].
fn api(page: impl Fn(&ReceivedRequest) -> Option<Value> + Send + Sync + 'static) -> Server {
    Server::http(move |request| {
        if request.headers.get("authorization").is_none_or(|sent| sent != "Bearer issued") {
            return Reply::new(401, "");
        }
        page(request).map_or_else(|| Reply::new(404, ""), |page| Reply::ok(page.to_string()))
    })
}

fn node(ip: &str) -> Node {
    Node::try_new(&format!("app@{ip}")).unwrap()
}

/// Outside Google Cloud, there's no metadata server, so the recipe's two `token` lines become
/// `token.command = ["gcloud", "auth", "print-access-token"]`.
#[test]
fn finds_the_running_instances_of_all_zones_of_compute_engine() {
    let line = "GET /computeMetadata/v1/instance/service-accounts/default/token";
    let issuer = issuer(line, ("metadata-flavor", "Google"), json!(3599));
    let api = api(|request| {
        let instance = |ip, status| json!({ "status": status, "networkInterfaces": [{ "networkIP": ip }] });
        let list = "GET /compute/v1/projects/my-project/aggregated/instances?filter=labels.app%3Dshop";
        match request.line.strip_prefix(list)? {
            "" => Some(json!({
                "items": {
                    "zones/europe-west1-b": {
                        "instances": [instance("10.0.0.1", "RUNNING"), instance("10.0.0.9", "TERMINATED")],
                    },
                    "zones/europe-west1-c": { "warning": { "code": "NO_RESULTS_ON_PAGE" } },
                    "zones/europe-west1-d": { "instances": [instance("10.0.0.2", "RUNNING")] },
                },
                "nextPageToken": "second",
            })),
            "&pageToken=second" => Some(
                json!({ "items": { "zones/us-east1-b": { "instances": [instance("10.0.0.3", "RUNNING")] } } }),
            ),
            _ => None,
        }
    });
    check(
        "Google Compute Engine",
        &[
            ("http://metadata.google.internal", issuer.url("")),
            ("https://compute.googleapis.com", api.url("")),
        ],
        &["10.0.0.1", "10.0.0.2", "10.0.0.3"].map(node),
    );
}

#[test]
fn finds_the_primary_addresses_of_a_scale_set_of_azure() {
    let line = "GET /metadata/identity/oauth2/token?api-version=2018-02-01&resource=https%3A%2F%2Fmanagement.azure.com%2F";
    let issuer = issuer(line, ("metadata", "true"), json!("3599"));
    let api = api(|request| {
        let address = |ip, primary| json!({ "properties": { "privateIPAddress": ip, "primary": primary } });
        let interface = |ip, primary| {
            let addresses = [address("10.0.9.9", false), address(ip, true)];
            json!({ "properties": { "primary": primary, "ipConfigurations": addresses } })
        };
        let list = "/subscriptions/my-subscription/resourceGroups/my-group/providers/Microsoft.Compute\
                    /virtualMachineScaleSets/shop/networkInterfaces?api-version=2018-10-01";
        match request.line.strip_prefix("GET ")?.strip_prefix(list)? {
            "" => Some(json!({
                "value": [interface("10.0.0.1", true), interface("10.0.1.1", false)],
                "nextLink": format!("http://{}{list}&$skiptoken=2", request.headers["host"]),
            })),
            "&$skiptoken=2" => Some(json!({ "value": [interface("10.0.0.2", true)] })),
            _ => None,
        }
    });
    check(
        "Azure",
        &[("http://169.254.169.254", issuer.url("")), ("https://management.azure.com", api.url(""))],
        &["10.0.0.1", "10.0.0.2"].map(node),
    );
}

#[test]
fn finds_the_devices_of_tailscale_with_one_of_several_tags() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    fs::write(&secret, "a&b\n").unwrap();
    let form = ("content-type", "application/x-www-form-urlencoded");
    let issuer = issuer("POST /api/v2/oauth/token", form, json!(3600));
    let api = api(|request| {
        let devices = json!([
            { "addresses": ["100.64.0.1", "fd7a:115c:a1e0::1"], "authorized": true, "tags": ["tag:shop", "tag:worker"] },
            { "addresses": ["100.64.0.2"], "authorized": false, "tags": ["tag:eu", "tag:worker"] },
            { "addresses": ["100.64.0.3"], "authorized": true, "tags": ["tag:shop-test"] },
            { "addresses": ["100.64.0.4"], "authorized": true },
        ]);
        (request.line == "GET /api/v2/tailnet/-/devices").then(|| json!({ "devices": devices }))
    });
    check(
        "Tailscale",
        &[
            ("https://api.tailscale.com/api/v2/oauth", issuer.url("/api/v2/oauth")),
            ("https://api.tailscale.com", api.url("")),
            ("/run/secrets/tailscale", secret.path().display().to_string()),
        ],
        &[node("100.64.0.1"), node("100.64.0.2").with_not_ready()],
    );
    assert_eq!(
        issuer.requests()[0].body,
        "client_id=my-client&client_secret=a%26b&grant_type=client_credentials"
    );
}

#[test]
fn prometheus() {
    let groups = json!([
        { "targets": ["10.0.0.7:9100"], "labels": { "job": "shop" } },
        { "targets": ["10.0.0.8:9100"], "labels": { "job": "mail" } },
    ]);
    let server = Server::http(move |_| Reply::ok(groups.to_string()));
    let url = [("http://inventory.example/targets", server.url("/targets"))];
    check("Prometheus's service discovery", &url, &[node("10.0.0.7").address("10.0.0.7:9100")]);
}

/// The fields, states and network modes are those of `ContainerSummary` in
/// <https://github.com/moby/moby/blob/master/api/swagger.yaml>.
///
/// The recipe leaves out containers without an IPv4 address of their own, such as those on the `host` network.
#[test]
fn only_running_docker_containers_with_an_address_are_ready() {
    let container = |app, state, mode, networks| {
        json!({
            "Labels": { "app": app },
            "State": state,
            "HostConfig": { "NetworkMode": mode },
            "NetworkSettings": { "Networks": networks },
        })
    };
    let on = |network: &str, ip| json!({ network: { "IPAddress": ip, "GlobalIPv6Address": "" } });
    let two_networks = json!({ "a": { "IPAddress": "" }, "b": { "IPAddress": "172.19.0.2" } });
    let containers = json!([
        container("shop", "running", "mynetwork", on("mynetwork", "172.18.0.2")),
        container("mail", "running", "mynetwork", on("mynetwork", "172.18.0.3")),
        container("shop", "paused", "mynetwork", on("mynetwork", "172.18.0.4")),
        container("shop", "restarting", "mynetwork", on("mynetwork", "")),
        container("shop", "running", "host", on("host", "")),
        container("shop", "running", "none", on("none", "")),
        container("shop", "running", "container:e5d62702a1b4", json!({})),
        container("shop", "running", "a", two_networks),
    ]);

    let expected = [web("172.18.0.2"), web("172.18.0.4").with_not_ready(), web("172.19.0.2")];
    check_docker("Docker", "GET /containers/json", containers, &expected);
}

/// The tasks follow the example of `Task` in the same specification, with each value of `TaskState`.
#[test]
fn only_swarm_tasks_that_run_and_are_meant_to_are_ready() {
    let task = |app, state, desired, attachments| {
        json!({
            "Spec": { "ContainerSpec": { "Image": "redis", "Labels": { "app": app } } },
            "Status": { "State": state },
            "DesiredState": desired,
            "NetworksAttachments": attachments,
        })
    };
    let at = |address| {
        json!([
            { "Network": { "Spec": { "Name": "ingress" } }, "Addresses": ["10.255.0.10/16"] },
            { "Network": { "Spec": { "Name": "shop" } }, "Addresses": [address] },
        ])
    };
    let mut tasks = vec![
        task("shop", "running", "running", at("10.0.1.2/24")),
        task("mail", "running", "running", at("10.0.1.3/24")),
        // One is on a dead machine, and the other's service has been scaled down.
        task("shop", "running", "shutdown", at("10.0.1.4/24")),
        task("shop", "running", "remove", at("10.0.1.5/24")),
        task("shop", "running", "running", json!([{ "Network": { "Spec": { "Name": "host" } } }])),
        task("shop", "running", "running", Value::Null),
    ];
    for state in ["new", "allocated", "pending", "assigned", "accepted", "preparing", "ready", "starting"] {
        tasks.push(task("shop", state, "running", at("10.0.1.6/24")));
    }
    // A task that has ended stays in the list, with an address that another one may have by now.
    for state in ["complete", "shutdown", "failed", "rejected", "remove", "orphaned"] {
        tasks.push(task("shop", state, "shutdown", at("10.0.1.2/24")));
    }

    let expected = [web("10.0.1.2"), web("10.0.1.4").with_not_ready(), web("10.0.1.5").with_not_ready()];
    check_docker("Docker Swarm", "GET /tasks", tasks.into(), &expected);
}

#[track_caller]
fn check_docker(heading: &str, line: &'static str, list: Value, expected: &[Node]) {
    let server =
        Server::http(
            move |request| {
                if request.line == line { Reply::ok(list.to_string()) } else { Reply::new(404, "") }
            },
        );
    let local = [("http://docker", server.url("")), ("unix_socket", "# unix_socket".to_owned())];
    check(heading, &local, expected);
}

fn web(ip: &str) -> Node {
    node(ip).address(&format!("{ip}:8080"))
}
