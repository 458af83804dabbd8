//! Runs the recipes of `clouds.md` and `basic.md` against stand-ins. The requests and responses follow the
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
    let read =
        |name| fs::read_to_string(format!("{}/../../docs/strategies/{name}", env!("CARGO_MANIFEST_DIR")));
    let page = read("clouds.md").unwrap() + &read("basic.md").unwrap().replace("\n### ", "\n## ");
    let (_, section) = page.split_once(&format!("\n## {heading}\n")).unwrap();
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

#[test]
fn docker() {
    let container = |labels, ip| json!({ "Labels": labels, "NetworkSettings": { "Networks": { "shop_default": { "IPAddress": ip } } } });
    let containers =
        json!([container(json!({ "app": "shop" }), "172.18.0.2"), container(json!({}), "172.18.0.3")]);
    let server = Server::http(move |_| Reply::ok(containers.to_string()));
    let local = [("http://docker", server.url("")), ("unix_socket", "# unix_socket".to_owned())];
    check("Docker", &local, &[node("172.18.0.2").address("172.18.0.2:8080")]);
}
