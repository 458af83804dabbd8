//! Tests of the discovered nodes, and their addresses and attributes.

use serde_json::json;

use crate::{
    cloud::{Cloud, texts},
    server::{Reply, Server},
    strategy_process::{KEYS, StrategyProcess, config_errors},
};

/// Returns the options of all tests, with these additions.
fn config(region: &str, options: serde_json::Value) -> serde_json::Value {
    let mut config = json!({
        "filters": { "tag:cluster": ["shop"] },
        // moto assigns some addresses twice.
        "name": "{id}@{ip}",
        "regions": [region],
        "endpoint": Cloud::shared().url(),
        "polling_interval": "100ms",
    });
    config.as_object_mut().unwrap().extend(options.as_object().unwrap().clone());
    config
}

/// Stopped and terminated instances are not nodes.
#[test]
fn finds_all_running_instances_that_match_the_filters() {
    let (cloud, region) = (Cloud::shared(), "eu-west-1");
    let tags = [("cluster", "shop"), ("role", "front & back"), ("empty", "")];
    let ids: Vec<_> = (0..60).flat_map(|_| cloud.run_tagged(region, 5, &tags)).collect();
    cloud.run_tagged(region, 7, &[("cluster", "other")]);
    cloud.run(region, 3, &[]);
    let proxy = Server::start(|request| request.forward(Cloud::shared().port()));
    let options = json!({
        "filters": { "tag:cluster": ["shop", "store"], "tag:role": ["front & back"] },
        "page_size": 7,
        "endpoint": proxy.url(),
    });
    let strategy = StrategyProcess::start(&config(region, options), &KEYS);

    let view = strategy.view();
    assert!(view.is_complete);
    assert_eq!(view.nodes.len(), 300);
    assert!(proxy.requests().len() >= 9, "{} pages", proxy.requests().len());

    cloud.change(region, "StopInstances", &ids[..10]);
    cloud.change(region, "TerminateInstances", &ids[10..30]);
    let view = strategy.wait_for_view(|view| view.nodes.len() == 270);
    assert!(view.is_complete);

    let node = view.nodes.values().find(|node| node["attributes"]["id"] == ids[30].as_str()).unwrap();
    let attributes = &node["attributes"];
    assert_eq!(attributes["tag.role"], "front & back");
    assert_eq!(attributes["tag.empty"], "");
    assert_eq!(attributes["zone"], "eu-west-1a");
    assert_eq!(attributes["ip"], node["address"]);
    cloud.change(region, "StartInstances", &ids[..10]);
    strategy.wait_for_view(|view| view.nodes.len() == 280);
}

/// Instances without a value that the name requires are left out, and the topology shows the reason.
#[test]
fn supports_all_kinds_of_addresses_several_regions_and_names_from_tags() {
    let (cloud, region) = (Cloud::shared(), "us-east-2");
    let vpc = [("CidrBlock", "10.9.0.0/16"), ("AmazonProvidedIpv6CidrBlock", "true")];
    let vpc = &texts(&cloud.call("ec2", region, "CreateVpc", &vpc).body, "vpcId")[0];
    let described = cloud.call("ec2", region, "DescribeVpcs", &[("VpcId.1", vpc)]);
    let block = texts(&described.body, "ipv6CidrBlock").remove(0).replace("/56", "/64");
    let subnet = [("VpcId", vpc.as_str()), ("CidrBlock", "10.9.1.0/24"), ("Ipv6CidrBlock", &block)];
    let subnet = &texts(&cloud.call("ec2", region, "CreateSubnet", &subnet).body, "subnetId")[0];
    let public = [("SubnetId", subnet.as_str()), ("MapPublicIpOnLaunch.Value", "true")];
    cloud.call("ec2", region, "ModifySubnetAttribute", &public);
    let interface = [
        ("SubnetId", subnet.as_str()),
        ("Ipv6AddressCount", "1"),
        ("TagSpecification.1.ResourceType", "instance"),
        ("TagSpecification.1.Tag.1.Key", "cluster"),
        ("TagSpecification.1.Tag.1.Value", "shop"),
        ("TagSpecification.1.Tag.2.Key", "Name"),
        ("TagSpecification.1.Tag.2.Value", "blue"),
    ];
    let id = cloud.run(region, 1, &interface).remove(0);
    for (address, is_of_kind) in [
        ("private", (|ip| ip.starts_with("10.9.1.")) as fn(&str) -> bool),
        ("public", |ip| ip.contains('.') && !ip.starts_with("10.")),
        ("ipv6", |ip| ip.contains(':')),
    ] {
        let strategy = StrategyProcess::start(
            &config(region, json!({ "address": address, "name": "shop@{ip}" })),
            &KEYS,
        );
        let view = strategy.view();
        let (name, node) = view.nodes.iter().next().unwrap();
        let ip = node["address"].as_str().unwrap();
        assert!(is_of_kind(ip), "{address}: {ip}");
        assert_eq!(*name, format!("shop@{ip}"));
    }

    let other = "us-west-2";
    let nameless = cloud.run_tagged(other, 1, &[("cluster", "shop")]).remove(0);
    cloud.run_tagged(other, 1, &[("cluster", "shop"), ("Name", "green")]);
    let options = json!({ "regions": [region, other], "name": "{tag.Name}-{zone}@{id}" });
    let strategy = StrategyProcess::start(&config(region, options), &KEYS);
    let view = strategy.wait_for_view(|view| view.names().iter().any(|name| name.starts_with("blue")));
    let name = view.names()[0];
    assert!(name.starts_with("blue-us-east-2") && name.ends_with(&format!("@{id}")), "{name}");
    let message = format!(
        "{nameless}: no value for `tag.Name`, which the name \"{{tag.Name}}-{{zone}}@{{id}}\" requires"
    );
    let note = std::iter::repeat_with(|| strategy.wait_for_health("running")).find(|note| !note.is_empty());
    assert_eq!(note.unwrap(), format!("an entry is skipped: {message}"));
}

/// AWS allows 50 tags, with keys of 128 and values of 256 characters.
#[test]
fn an_instance_with_the_maximum_of_tags_is_found_with_the_others() {
    let (cloud, region) = (Cloud::shared(), "eu-north-1");
    let (keys, value) = (Vec::from_iter((0..49).map(|at| format!("{at:k>128}"))), "v".repeat(256));
    let mut tags = vec![("cluster", "shop")];
    cloud.run_tagged(region, 2, &tags);
    tags.extend(keys.iter().map(|key| (key.as_str(), value.as_str())));
    cloud.run_tagged(region, 1, &tags);
    let view = StrategyProcess::start(&config(region, json!({})), &KEYS).view();
    assert_eq!((view.is_complete, view.nodes.len()), (true, 3));
}

#[test]
fn follows_the_size_of_auto_scaling_groups() {
    let (cloud, region) = (Cloud::shared(), "eu-central-1");
    let launch = ("LaunchConfigurationName", "app");
    let image = [launch, ("ImageId", "ami-12c6146b"), ("InstanceType", "t3.small")];
    cloud.call("autoscaling", region, "CreateLaunchConfiguration", &image);
    for (name, size) in [("blue", "2"), ("green", "1"), ("other", "4")] {
        let group = [
            launch,
            ("AutoScalingGroupName", name),
            ("MinSize", "0"),
            ("MaxSize", "9"),
            ("DesiredCapacity", size),
            ("AvailabilityZones.member.1", "eu-central-1a"),
        ];
        cloud.call("autoscaling", region, "CreateAutoScalingGroup", &group);
    }
    let mut config = config(region, json!({ "auto_scaling_groups": ["blue", "green"] }));
    config.as_object_mut().unwrap().remove("filters");
    let strategy = StrategyProcess::start(&config, &KEYS);
    assert_eq!(strategy.view().nodes.len(), 3);
    for (name, size, nodes) in [("green", "6", 8), ("blue", "0", 6)] {
        let capacity = [("AutoScalingGroupName", name), ("DesiredCapacity", size)];
        cloud.call("autoscaling", region, "SetDesiredCapacity", &capacity);
        strategy.wait_for_view(|view| view.nodes.len() == nodes);
    }
}

/// The strategy does not start.
#[test]
fn invalid_configs_are_rejected_with_suggestions() {
    for (config, part) in [
        (json!({ "filter": {} }), "did you mean `filters`"),
        (json!({ "name": "shop@{tags.Name}" }), "did you mean `{tag.Name}`"),
        (json!({ "address": "elastic" }), "private"),
    ] {
        let message = config_errors(&config);
        assert!(message.contains(part), "{part}: {message}");
    }
    let message = config_errors(&json!({ "name": "shop@{ip}" }));
    assert!(message.contains("is required without auto_scaling_groups"), "{message}");
}

/// In moto, an instance stops immediately. The states are those of the API reference of EC2.
#[test]
fn an_instance_that_shuts_down_is_leaving() {
    let ec2 = Server::start(|request| {
        let states = (1..).map_while(|number| request.value(&format!("Filter.1.Value.{number}")));
        let instances: Vec<_> = states
            .map(|state| {
                format!(
                    "<item><instanceId>{state}</instanceId><instanceState><name>{state}</name></instanceState>\
                     <privateIpAddress>10.0.0.1</privateIpAddress></item>"
                )
            })
            .collect();
        let set = format!(
            "<reservationSet><item><instancesSet>{}</instancesSet></item></reservationSet>",
            instances.concat()
        );
        Reply::new(200, format!("<DescribeInstancesResponse>{set}</DescribeInstancesResponse>"))
    });
    let config =
        json!({ "filters": {}, "name": "{id}@{ip}", "regions": ["eu-west-1"], "endpoint": ec2.url() });
    let view = StrategyProcess::start(&config, &KEYS).view();
    let states: Vec<_> = view.nodes.values().map(|node| node["state"].as_str().unwrap()).collect();
    assert_eq!(view.names(), ["running@10.0.0.1", "shutting-down@10.0.0.1", "stopping@10.0.0.1"]);
    assert_eq!(states, ["Ready", "Leaving", "Leaving"]);
}
