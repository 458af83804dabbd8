//! The `ec2` strategy, which finds running Amazon EC2 instances.

use std::{collections::BTreeMap, net::Ipv6Addr, time::Duration};

use cluster_sdk::{
    ConfigDuration, ConfigError, Context, Discover, LocalNode, NameTemplate, Placeholders, Result,
    StrategyProperties, View, http::HttpClient,
};
use roxmltree::{Document, Node as Element};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{
    api::{Api, Service},
    lookup::{self, Attributes, Condition, Item, Page, PagedList},
    session::SessionCache,
};

const CONTENT_TYPE: &str = "application/x-www-form-urlencoded; charset=utf-8";
/// The filter for the tag that Auto Scaling adds to every instance in a group.
const GROUP_FILTER: &str = "tag:aws:autoscaling:groupName";
/// The states in which an instance's operating system is shutting down.
const STOPPING: [&str; 2] = ["shutting-down", "stopping"];

/// The `ec2` strategy.
#[derive(Default)]
pub struct Ec2 {
    sessions: SessionCache,
}

/// Finds running Amazon EC2 instances.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Ec2Config {
    /// `DescribeInstances` filters that must all match, such as `{ "tag:cluster" = ["shop"] }`. `{}` selects
    /// all running instances. Required without `auto_scaling_groups`.
    filters: Option<BTreeMap<String, Vec<String>>>,
    /// Select only instances in these Auto Scaling groups, such as `["shop-blue", "shop-green"]`.
    #[serde(default)]
    auto_scaling_groups: Vec<String>,
    /// Node name template, such as "shop@{ip}". Placeholders: `ip`, `id`, `type`, `zone` and `tag.NAME`.
    /// Instances that lack a value are skipped.
    name: NameTemplate<Ec2>,
    /// Which of an instance's addresses to use. Default: "private".
    #[serde(default)]
    address: InstanceAddress,
    /// Regions to search, such as `["eu-west-1", "eu-central-1"]`. Default: the one in your AWS settings.
    #[serde(default)]
    regions: Vec<String>,
    /// Delay between lookups, ±10 %.
    #[serde(default = "default_polling_interval")]
    polling_interval: ConfigDuration,
    /// Instances per page, 5 to 1000.
    #[serde(default = "default_page_size")]
    page_size: u16,
    /// API URL, which may contain `{region}`. Default: the one in your AWS settings, or the region's public API.
    endpoint: Option<String>,
    /// HTTP client options, such as `{ timeout = "5s", retries = 4 }`.
    #[serde(default)]
    http: HttpClient,
}

#[derive(Clone, Copy, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum InstanceAddress {
    #[default]
    Private,
    Public,
    Ipv6,
}

/// One of an instance's IPv6 addresses. The fields are in order of precedence, and the lowest candidate wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Ipv6Candidate<'a> {
    /// Each network card numbers its devices from 0, and the primary interface is on card 0.
    card: u32,
    device: u32,
    is_secondary: bool,
    address: Ipv6Addr,
    /// The address as AWS spells it, which becomes part of the node's name.
    text: &'a str,
}

fn default_polling_interval() -> ConfigDuration {
    lookup::DEFAULT_INTERVAL.into()
}

fn default_page_size() -> u16 {
    1000
}

impl Placeholders for Ec2 {
    const POSSIBLE: &'static [&'static str] = &["ip", "id", "type", "zone", "tag."];
}

impl Discover for Ec2 {
    const NAME: &'static str = "ec2";
    type Config = Ec2Config;

    fn new(_: &Ec2Config) -> Result<Self> {
        Ok(Self::default())
    }

    fn timeout(config: &Ec2Config) -> Duration {
        crate::lookup::time_limit(&config.http).max(Self::TIMEOUT)
    }

    fn interval(config: &Ec2Config) -> Duration {
        config.polling_interval.get()
    }

    fn validate(config: &Ec2Config, _: &LocalNode) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        if config.filters.is_none() && config.auto_scaling_groups.is_empty() {
            errors.push(ConfigError::new("filters", "is required without auto_scaling_groups"));
        }
        if !(5..=1000).contains(&config.page_size) {
            errors.push(ConfigError::new("page_size", "must be between 5 and 1000"));
        }
        errors
    }

    fn properties(_: &Ec2Config, _: &LocalNode) -> StrategyProperties {
        lookup::properties()
    }

    async fn discover(&mut self, config: &Ec2Config, ctx: &Context) -> Result<View> {
        let session = self.sessions.current(&config.regions).await?;
        let service =
            Service { name: "ec2", endpoint: config.endpoint.as_deref(), http: &config.http, session };
        lookup::discover(std::slice::from_ref(config), service, &config.name, |_| (), ctx).await
    }
}

impl PagedList for Ec2Config {
    async fn page(&self, api: &Api<'_>, token: Option<&str>) -> Result<Page> {
        let response = api.post(&[], CONTENT_TYPE, self.request_body(token)).await?;
        let document =
            Document::parse(response.text()?).map_err(|err| response.unexpected(err.to_string()))?;
        let root = document.root_element();
        if !root.has_tag_name("DescribeInstancesResponse") {
            return Err(response.unexpected("the document is not a list of instances").into());
        }
        let instances =
            items(root, "reservationSet").flat_map(|reservation| items(reservation, "instancesSet"));
        Ok(Page {
            items: instances.map(|instance| item(instance, self.address)).collect(),
            next_token: text(root, &["nextToken"]).map(str::to_owned),
            requests: 1,
        })
    }
}

impl Ec2Config {
    fn request_body(&self, token: Option<&str>) -> String {
        let states = ["running"].into_iter().chain(STOPPING).map(str::to_owned).collect();
        let mut filters = vec![("instance-state-name", &states)];
        filters.extend(self.filters.iter().flatten().map(|(name, values)| (name.as_str(), values)));
        if !self.auto_scaling_groups.is_empty() {
            filters.push((GROUP_FILTER, &self.auto_scaling_groups));
        }

        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("Action", "DescribeInstances");
        form.append_pair("Version", "2016-11-15");
        form.append_pair("MaxResults", &self.page_size.to_string());
        for (filter_number, (name, values)) in (1..).zip(filters) {
            form.append_pair(&format!("Filter.{filter_number}.Name"), name);
            for (value_number, value) in (1..).zip(values) {
                form.append_pair(&format!("Filter.{filter_number}.Value.{value_number}"), value);
            }
        }
        if let Some(token) = token {
            form.append_pair("NextToken", token);
        }
        form.finish()
    }
}

fn item(instance: Element<'_, '_>, address: InstanceAddress) -> Item {
    let ip = match address {
        InstanceAddress::Private => text(instance, &["privateIpAddress"]),
        InstanceAddress::Public => text(instance, &["ipAddress"]),
        InstanceAddress::Ipv6 => text(instance, &["ipv6Address"]).or_else(|| interface_ipv6(instance)),
    };
    let values = [
        ("ip", ip),
        ("id", text(instance, &["instanceId"])),
        ("type", text(instance, &["instanceType"])),
        ("zone", text(instance, &["placement", "availabilityZone"])),
    ];
    let mut attributes = Attributes::new();
    for (key, value) in values {
        if let Some(value) = value {
            attributes.insert(key.to_owned(), value.to_owned());
        }
    }
    for tag in items(instance, "tagSet") {
        if let Some(key) = text(tag, &["key"]) {
            attributes.insert(format!("tag.{key}"), text(tag, &["value"]).unwrap_or_default().to_owned());
        }
    }
    let is_stopping = text(instance, &["instanceState", "name"]).is_some_and(|name| STOPPING.contains(&name));
    Item { attributes, condition: if is_stopping { Condition::Stopping } else { Condition::Ready } }
}

/// Chooses an IPv6 address among those of an instance's network interfaces, which EC2 lists in
/// [any order](https://docs.aws.amazon.com/AWSEC2/latest/APIReference/API_DescribeInstances.html).
fn interface_ipv6<'a>(instance: Element<'a, '_>) -> Option<&'a str> {
    let candidates = items(instance, "networkInterfaceSet").flat_map(|interface| {
        items(interface, "ipv6AddressesSet").filter_map(move |entry| ipv6_candidate(interface, entry))
    });
    Some(candidates.min()?.text)
}

fn ipv6_candidate<'a>(interface: Element<'a, '_>, entry: Element<'a, '_>) -> Option<Ipv6Candidate<'a>> {
    let index = |name| text(interface, &["attachment", name])?.parse().ok();
    let address = text(entry, &["ipv6Address"])?;
    Some(Ipv6Candidate {
        card: index("networkCardIndex").unwrap_or(0),
        device: index("deviceIndex").unwrap_or(u32::MAX),
        is_secondary: text(entry, &["isPrimaryIpv6"]) != Some("true"),
        address: address.parse().ok()?,
        text: address,
    })
}

/// Returns the items of a list such as `<tagSet><item>…</item></tagSet>`.
fn items<'a, 'xml>(parent: Element<'a, 'xml>, name: &str) -> impl Iterator<Item = Element<'a, 'xml>> {
    let lists = parent.children().filter(move |child| child.has_tag_name(name));
    lists.flat_map(|list| list.children()).filter(Element::is_element)
}

/// Returns the text at an exact path, since nested elements reuse names such as `privateIpAddress`.
fn text<'a>(parent: Element<'a, '_>, path: &[&str]) -> Option<&'a str> {
    let mut element = parent;
    for name in path {
        element = element.children().find(|child| child.has_tag_name(*name))?;
    }
    element.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns an `InstanceNetworkInterface` as in the API reference. Each address comes with its `isPrimaryIpv6`.
    fn interface(card: u32, device: u32, addresses: &[(&str, bool)]) -> String {
        let mut entries = String::new();
        for (address, is_primary) in addresses {
            entries += &format!(
                "<item><ipv6Address>{address}</ipv6Address><isPrimaryIpv6>{is_primary}</isPrimaryIpv6></item>"
            );
        }
        format!(
            "<item><privateIpAddress>10.0.{card}.{device}</privateIpAddress>\
             <attachment><deviceIndex>{device}</deviceIndex><networkCardIndex>{card}</networkCardIndex></attachment>\
             <ipv6AddressesSet>{entries}</ipv6AddressesSet></item>"
        )
    }

    fn ip(address: InstanceAddress, interfaces: &str, own_elements: &str) -> Option<String> {
        let xml =
            format!("<item><networkInterfaceSet>{interfaces}</networkInterfaceSet>{own_elements}</item>");
        item(Document::parse(&xml).unwrap().root_element(), address).attributes.remove("ip")
    }

    #[test]
    fn the_ipv6_address_does_not_depend_on_the_order_of_the_reply() {
        let lowest = [("2001:db8::1", true)];
        let cases = [
            // The primary address wins over a lower one, and device 0 over another device.
            (vec![("2001:db8::3", true), ("2001:db8::2", false)], interface(0, 1, &lowest), "2001:db8::3"),
            // Addresses are compared as numbers. Device 0 of another card isn't the primary interface.
            (vec![("2001:db8::9", false), ("2001:db8::10", false)], interface(1, 0, &lowest), "2001:db8::9"),
            (vec![], interface(0, 1, &lowest), "2001:db8::1"),
        ];
        for (mut addresses, other, expected) in cases {
            for _ in 0..2 {
                addresses.reverse();
                let primary = interface(0, 0, &addresses);
                for interfaces in [format!("{primary}{other}"), format!("{other}{primary}")] {
                    assert_eq!(ip(InstanceAddress::Ipv6, &interfaces, "").unwrap(), expected, "{interfaces}");
                }
            }
        }
    }

    #[test]
    fn an_interface_does_not_override_the_instances_own_address() {
        let second = interface(0, 1, &[("2001:db8::1", true)]);
        let own = "<ipv6Address>2001:db8::7</ipv6Address>";
        assert_eq!(ip(InstanceAddress::Ipv6, &second, own).unwrap(), "2001:db8::7");
        // An instance in an IPv6-only subnet has no private IPv4 address.
        assert_eq!(ip(InstanceAddress::Private, &second, own), None);
    }
}
