//! Tests of all sources of credentials, of the proxy and endpoint settings, and of the signature, which moto verifies.

use std::{
    fs,
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, SystemTime},
};

use aws_sdk_sts::primitives::{DateTime, DateTimeFormat};
use serde_json::{Value, json};

use crate::{
    cloud::{Cloud, texts},
    server::{Reply, Request, Server},
    strategy_process::{KEYS, StrategyProcess},
};

fn config(endpoint: &str) -> Value {
    json!({ "filters": {}, "name": "{id}@{ip}", "endpoint": endpoint, "polling_interval": "100ms" })
}

/// Starts an EC2 without instances, which records all requests.
fn start_empty_ec2() -> Server {
    Server::start(|_| {
        Reply::new(200, "<DescribeInstancesResponse><reservationSet/></DescribeInstancesResponse>")
    })
}

/// Waits for a lookup. Returns the access key, the region and the session token in its signature.
fn wait_for_signature(strategy: &StrategyProcess, ec2: &Server) -> (String, String, Option<String>) {
    assert!(strategy.view().is_complete);
    let request = ec2.requests().remove(0);
    let scope = request.headers["authorization"].split_once("Credential=").unwrap().1.to_owned();
    let mut scope = scope.split('/').map(str::to_owned);
    let (key, region) = (scope.next().unwrap(), scope.nth(1).unwrap());
    (key, region, request.headers.get("x-amz-security-token").cloned())
}

fn role_credentials(key: &str) -> String {
    expiring_credentials(key, Duration::from_secs(6 * 3600))
}

fn expiring_credentials(key: &str, lifetime: Duration) -> String {
    let expiry = DateTime::from(SystemTime::now() + lifetime).fmt(DateTimeFormat::DateTime).unwrap();
    let token = format!("token of {key}");
    let credentials = json!({
        "Code": "Success", "AccessKeyId": key, "SecretAccessKey": "s", "Token": token, "Expiration": expiry,
    });
    credentials.to_string()
}

fn answer_as_metadata_service(request: &Request) -> Reply {
    let token = request.headers.get("x-aws-ec2-metadata-token").map(String::as_str);
    match (request.method.as_str(), request.path.as_str()) {
        ("PUT", "/latest/api/token") => {
            let ttl = request.headers["x-aws-ec2-metadata-token-ttl-seconds"].clone();
            Reply {
                headers: vec![("x-aws-ec2-metadata-token-ttl-seconds", ttl)],
                ..Reply::new(200, "secret-token")
            }
        }
        _ if token != Some("secret-token") => Reply::new(401, ""),
        (_, "/latest/meta-data/placement/region") => Reply::new(200, "ap-east-1"),
        (_, path) if path.trim_end_matches('/').ends_with("/iam/security-credentials") => {
            Reply::new(200, "shop-role")
        }
        (_, path) if path.ends_with("/shop-role") => Reply::new(200, role_credentials("ASIAINSTANCE")),
        _ => Reply::new(404, ""),
    }
}

/// Starts `ec2` with the role that a container's agent hands out.
fn start_in_container(config: &Value, agent: &Server) -> StrategyProcess {
    let address = format!("{}/", agent.url());
    StrategyProcess::start(
        config,
        &[("AWS_REGION", "eu-west-1"), ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &address)],
    )
}

/// The error contains all sources that were tried, and no list is reported.
#[test]
fn missing_credentials_are_an_error() {
    let ec2 = start_empty_ec2();
    let strategy = StrategyProcess::start(&config(&ec2.url()), &[("AWS_REGION", "eu-north-1")]);
    let reason = strategy.wait_for_health("degraded");
    for part in ["no AWS credentials", "AWS_ACCESS_KEY_ID", "~/.aws", "WEB_IDENTITY", "CONTAINER", "metadata"]
    {
        assert!(reason.contains(part), "{part}: {reason}");
    }
    assert!(ec2.requests().is_empty());

    let strategy = StrategyProcess::start(&config(&ec2.url()), &[KEYS[0], KEYS[1]]);
    assert!(strategy.wait_for_health("degraded").starts_with("no region: set `regions`"));
}

#[test]
fn reads_credentials_region_and_endpoint_from_the_environment() {
    let ec2 = start_empty_ec2();
    let url = ec2.url();
    let mut config = config("");
    config.as_object_mut().unwrap().remove("endpoint");
    let environment = [
        KEYS[0],
        KEYS[1],
        ("AWS_SESSION_TOKEN", "t"),
        ("AWS_REGION", "eu-north-1"),
        ("AWS_ENDPOINT_URL", &url),
    ];
    let strategy = StrategyProcess::start(&config, &environment);
    let expected = ("AKIATEST".to_owned(), "eu-north-1".to_owned(), Some("t".to_owned()));
    assert_eq!(wait_for_signature(&strategy, &ec2), expected);
}

/// Outside of EC2, there is no metadata service, and a request to it would cause a delay.
#[test]
fn configured_keys_and_regions_need_no_metadata_service() {
    let (ec2, metadata) = (start_empty_ec2(), Server::start(|_| Reply::new(500, "")));
    let mut config = config(&ec2.url());
    config["regions"] = json!(["eu-north-1"]);
    let strategy = StrategyProcess::start(
        &config,
        &[KEYS[0], KEYS[1], ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &metadata.url())],
    );
    assert_eq!(wait_for_signature(&strategy, &ec2), ("AKIATEST".to_owned(), "eu-north-1".to_owned(), None));
    assert!(metadata.requests().is_empty());
}

#[test]
fn reads_credentials_and_region_from_a_profile() {
    let ec2 = start_empty_ec2();
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join(".aws")).unwrap();
    fs::write(home.path().join(".aws/config"), "[profile shop]\nregion = eu-south-1\n").unwrap();
    let keys = "[default]\naws_access_key_id = A\naws_secret_access_key = s\n\
                [shop]\naws_access_key_id = AKIAPROFILE\naws_secret_access_key = s\n";
    fs::write(home.path().join(".aws/credentials"), keys).unwrap();
    let strategy = StrategyProcess::with_home(home, &config(&ec2.url()), &[("AWS_PROFILE", "shop")]);
    assert_eq!(
        wait_for_signature(&strategy, &ec2),
        ("AKIAPROFILE".to_owned(), "eu-south-1".to_owned(), None)
    );
}

/// Only version 2 of the metadata service is used, which requires a token.
#[test]
fn reads_credentials_and_region_from_the_instance_metadata() {
    let ec2 = start_empty_ec2();
    let metadata = Server::start(answer_as_metadata_service);
    let strategy = StrategyProcess::start(
        &config(&ec2.url()),
        &[("AWS_EC2_METADATA_SERVICE_ENDPOINT", &metadata.url())],
    );
    let token = Some("token of ASIAINSTANCE".to_owned());
    assert_eq!(
        wait_for_signature(&strategy, &ec2),
        ("ASIAINSTANCE".to_owned(), "ap-east-1".to_owned(), token)
    );
    assert_eq!(metadata.requests()[0].method, "PUT");
}

/// These are the credentials of an ECS task or an EKS pod.
#[test]
fn reads_credentials_of_a_container() {
    let ec2 = start_empty_ec2();
    let agent = Server::start(|request| match request.headers.get("authorization").map(String::as_str) {
        Some("pod-token") if request.path == "/v1/credentials" => {
            Reply::new(200, role_credentials("ASIACONTAINER"))
        }
        _ => Reply::new(401, ""),
    });
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("token");
    fs::write(&file, "pod-token").unwrap();
    let environment = [
        ("AWS_REGION", "eu-west-1"),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("{}/v1/credentials", agent.url())),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file.to_str().unwrap()),
    ];
    let strategy = StrategyProcess::with_home(home, &config(&ec2.url()), &environment);
    let token = Some("token of ASIACONTAINER".to_owned());
    assert_eq!(
        wait_for_signature(&strategy, &ec2),
        ("ASIACONTAINER".to_owned(), "eu-west-1".to_owned(), token)
    );
}

/// moto provides STS.
#[test]
fn exchanges_a_kubernetes_token_for_credentials() {
    let ec2 = start_empty_ec2();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("token");
    fs::write(&file, "a.jwt.token").unwrap();
    let sts = Server::start(|request| request.forward(Cloud::shared().port()));
    let environment = [
        ("AWS_REGION", "eu-west-1"),
        ("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/shop"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", file.to_str().unwrap()),
        ("AWS_ENDPOINT_URL_STS", &sts.url()),
    ];
    let strategy = StrategyProcess::with_home(home, &config(&ec2.url()), &environment);
    let (key, region, token) = wait_for_signature(&strategy, &ec2);
    assert!(key.starts_with("ASIA") && region == "eu-west-1" && token.is_some(), "{key} {region}");
    let request = &sts.requests()[0];
    assert_eq!(request.value("Action").unwrap(), "AssumeRoleWithWebIdentity");
    assert_eq!(request.value("WebIdentityToken").unwrap(), "a.jwt.token");
}

#[test]
fn credentials_are_fetched_once_for_all_lookups_and_regions() {
    let ec2 = start_empty_ec2();
    let agent = Server::start(|_| Reply::new(200, role_credentials("ASIA")));
    let mut config = config(&ec2.url());
    config["regions"] = json!(["eu-west-1", "eu-west-2"]);
    let _strategy = start_in_container(&config, &agent);
    ec2.wait_for_requests(10);
    assert_eq!(agent.requests().len(), 1);
}

/// The first credentials have a minute left, and their source fails twice before it hands out the next.
#[test]
fn expiring_credentials_stay_in_use_until_their_source_has_new_ones() {
    let ec2 = start_empty_ec2();
    let count = AtomicUsize::new(0);
    let agent = Server::start(move |_| match count.fetch_add(1, Ordering::SeqCst) {
        0 => Reply::new(200, expiring_credentials("ASIAOLD", Duration::from_secs(60))),
        1 | 2 => Reply::new(404, ""),
        _ => Reply::new(200, role_credentials("ASIANEW")),
    });
    let _strategy = start_in_container(&config(&ec2.url()), &agent);
    let requests = ec2.wait_for_requests(5);
    for (request, key) in requests.iter().zip(["ASIAOLD", "ASIAOLD", "ASIAOLD", "ASIANEW", "ASIANEW"]) {
        assert!(request.headers["authorization"].contains(key), "{key}: {requests:#?}");
    }
    assert_eq!(agent.requests().len(), 4);
}

#[test]
fn a_refusal_rereads_the_credentials_file() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("credentials");
    let keys = |key| format!("[default]\naws_access_key_id = {key}\naws_secret_access_key = s\n");
    fs::write(&file, keys("AKIAOLD")).unwrap();
    let ec2 = Server::start(|request| {
        if request.headers["authorization"].contains("AKIAOLD") {
            return Reply::new(
                401,
                "<Response><Errors><Error><Code>AuthFailure</Code></Error></Errors></Response>",
            );
        }
        Reply::new(200, "<DescribeInstancesResponse><reservationSet/></DescribeInstancesResponse>")
    });
    let environment = [("AWS_REGION", "eu-west-1"), ("AWS_SHARED_CREDENTIALS_FILE", file.to_str().unwrap())];
    let strategy = StrategyProcess::with_home(home, &config(&ec2.url()), &environment);
    assert!(strategy.wait_for_health("denied").contains("AuthFailure"));
    fs::write(&file, keys("AKIANEW")).unwrap();
    assert!(strategy.view().is_complete);
}

/// The profile assumes a role with the instance's or the container's credentials, so one lookup asks that source, STS
/// and EC2. Only the proxy can answer for the last two.
#[test]
fn sts_is_asked_through_the_proxy_but_the_machines_own_role_is_not() {
    const ASSUMED: &str = "<AssumeRoleResponse><AssumeRoleResult><Credentials>\
                           <AccessKeyId>ASIAASSUMED</AccessKeyId><SecretAccessKey>s</SecretAccessKey>\
                           <SessionToken>t</SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration>\
                           </Credentials></AssumeRoleResult></AssumeRoleResponse>";
    let metadata = Server::start(answer_as_metadata_service);
    let agent = Server::start(|_| Reply::new(200, role_credentials("ASIACONTAINER")));
    // Only the proxy can reach this address.
    let aws = "http://aws.invalid";
    for (source, key) in [("Ec2InstanceMetadata", "ASIAINSTANCE"), ("EcsContainer", "ASIACONTAINER")] {
        let proxy = Server::start(|request| match request.value("Action").as_deref() {
            Some("AssumeRole") => Reply::new(200, ASSUMED),
            _ => Reply::new(200, "<DescribeInstancesResponse><reservationSet/></DescribeInstancesResponse>"),
        });
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join(".aws")).unwrap();
        let profile = format!(
            "[default]\nrole_arn = arn:aws:iam::123456789012:role/shop\ncredential_source = {source}\n"
        );
        fs::write(home.path().join(".aws/config"), profile).unwrap();
        let environment = [
            ("HTTP_PROXY", &*proxy.url()),
            ("AWS_ENDPOINT_URL_STS", aws),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &metadata.url()),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("{}/", agent.url())),
        ];
        let strategy = StrategyProcess::with_home(home, &config(aws), &environment);
        assert!(strategy.view().is_complete);

        let requests = proxy.requests();
        assert!(requests.iter().all(|request| request.path.starts_with(aws)), "{requests:#?}");
        assert!(requests[0].headers["authorization"].contains(key), "{requests:#?}");
        assert!(requests[1].headers["authorization"].contains("ASIAASSUMED"), "{requests:#?}");
    }
}

/// The order is that of <https://docs.aws.amazon.com/sdkref/latest/guide/feature-ss-endpoints.html>.
#[test]
fn the_most_specific_endpoint_setting_wins() {
    let places = ["option", "service-variable", "variable", "service-entry", "entry"];
    for first in 0..places.len() {
        let ec2 = start_empty_ec2();
        let url = |place| places[first..].contains(&place).then(|| format!("{}/{place}", ec2.url()));
        let mut config = config("");
        config["endpoint"] = json!(url("option"));

        let mut profile =
            format!("[default]\nregion = eu-west-1\nendpoint_url = {}\n", url("entry").unwrap());
        if let Some(url) = url("service-entry") {
            profile += &format!("services = mocks\n[services mocks]\nec2 =\n  endpoint_url = {url}\n");
        }
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join(".aws")).unwrap();
        fs::write(home.path().join(".aws/config"), profile).unwrap();

        let variables = [
            ("AWS_ENDPOINT_URL_EC2", url("service-variable")),
            ("AWS_ENDPOINT_URL", url("variable")),
            ("AWS_ENDPOINT_URL_ECS", Some(format!("{}/other-service", ec2.url()))),
        ];
        let mut environment = KEYS.to_vec();
        environment.extend(variables.iter().filter_map(|(name, url)| Some((*name, url.as_deref()?))));
        let _strategy = StrategyProcess::with_home(home, &config, &environment);
        assert_eq!(ec2.wait_for_requests(1)[0].path, format!("/{}", places[first]));
    }
}

/// The new credentials are used without a restart.
#[test]
fn expired_credentials_are_an_error_until_they_are_renewed() {
    let count = AtomicUsize::new(0);
    let agent = Server::start(move |_| {
        let key = format!("ASIA{}", count.fetch_add(1, Ordering::SeqCst));
        Reply::new(200, role_credentials(&key))
    });
    let ec2 = Server::start(|request| {
        let is_old = request.headers["authorization"].contains("ASIA0/");
        let old = "<Response><Errors><Error><Code>RequestExpired</Code>\
                   <Message>Expired.</Message></Error></Errors></Response>";
        if is_old {
            Reply::new(400, old)
        } else {
            Reply::new(200, "<DescribeInstancesResponse><reservationSet/></DescribeInstancesResponse>")
        }
    });
    let strategy = start_in_container(&config(&ec2.url()), &agent);
    let reason = strategy.wait_for_health("degraded");
    assert!(reason.contains("RequestExpired Expired."), "{reason}");
    assert!(strategy.view().is_complete);
    assert_eq!(strategy.wait_for_health("running"), "");
}

/// moto verifies the signature and the permissions. The request succeeds with the policy in the guide, and
/// fails with a wrong secret or without the permission.
#[test]
fn the_policy_of_the_guide_is_sufficient() {
    let cloud = Cloud::start();
    let policy = include_str!("../../../../docs/strategies/aws.md")
        .split_once("```json\n")
        .unwrap()
        .1
        .split_once("```")
        .unwrap()
        .0;
    cloud.run("eu-west-1", 3, &[]);
    cloud.call_ecs("eu-west-1", "CreateCluster", &json!({ "clusterName": "production" }));
    cloud.run_tasks("eu-west-1", "shop", 2);
    let user = |name: &str| {
        cloud.call("iam", "us-east-1", "CreateUser", &[("UserName", name)]);
        let keys = cloud.call("iam", "us-east-1", "CreateAccessKey", &[("UserName", name)]).body;
        [texts(&keys, "AccessKeyId").remove(0), texts(&keys, "SecretAccessKey").remove(0)]
    };
    let (shop, guest) = (user("shop"), user("guest"));
    let policy = [("UserName", "shop"), ("PolicyName", "find"), ("PolicyDocument", policy)];
    cloud.call("iam", "us-east-1", "PutUserPolicy", &policy);
    // From now on, moto requires authentication.
    cloud.post("/moto-api/reset-auth", &[], "0".to_owned());
    let strategy = |key: &str, secret: &str| {
        let environment =
            [("AWS_REGION", "eu-west-1"), ("AWS_ACCESS_KEY_ID", key), ("AWS_SECRET_ACCESS_KEY", secret)];
        let filters = json!({ "instance-type": ["m1.small", "a b+c/d&e=f"] });
        let config = json!({ "filters": filters, "name": "{id}@{ip}", "endpoint": cloud.url() });
        StrategyProcess::start(&config, &environment)
    };
    let view = strategy(&shop[0], &shop[1]).view();
    assert_eq!((view.is_complete, view.nodes.len()), (true, 3));
    let reason = strategy(&shop[0], "wrong").wait_for_health("denied");
    assert!(reason.contains("401 Unauthorized: AuthFailure"), "{reason}");
    let reason = strategy(&guest[0], &guest[1]).wait_for_health("denied");
    assert!(reason.contains("ec2:DescribeInstances"), "{reason}");

    let ecs = |[key, secret]: &[String; 2]| {
        let config = json!({ "cluster": "production", "name": "{id}@{ip}", "endpoint": cloud.url() });
        let environment =
            [("AWS_REGION", "eu-west-1"), ("AWS_ACCESS_KEY_ID", key), ("AWS_SECRET_ACCESS_KEY", secret)];
        StrategyProcess::start_ecs(&config, &environment)
    };
    assert_eq!(ecs(&shop).view().nodes.len(), 2);
    let reason = ecs(&guest).wait_for_health("denied");
    assert!(reason.contains("ecs:ListTasks"), "{reason}");
}

/// Windows PowerShell's `>` saves UTF-16.
#[test]
fn reads_profiles_in_utf16() {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join(".aws")).unwrap();
    for (name, text) in [
        ("config", "\u{feff}[default]\r\nregion = eu-west-3\r\n"),
        ("credentials", "\u{feff}[default]\r\naws_access_key_id = AKIAWIDE\r\naws_secret_access_key = s\r\n"),
    ] {
        let bytes = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        fs::write(home.path().join(".aws").join(name), bytes).unwrap();
    }
    let ec2 = start_empty_ec2();

    let strategy = StrategyProcess::with_home(home, &config(&ec2.url()), &[]);

    assert_eq!(wait_for_signature(&strategy, &ec2), ("AKIAWIDE".to_owned(), "eu-west-3".to_owned(), None));
}
