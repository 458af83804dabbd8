//! A single lookup of instances or tasks, across all pages and regions.

use std::collections::BTreeMap;

use cluster_sdk::{ConfigDuration, Context, NameTemplate, Node, Placeholders, Result, View, anyhow::bail};

use crate::api::Api;

/// The maximum number of pages per region.
const PAGES_MAX: usize = 1_000;

/// An instance's or task's attributes. `id` identifies it, and `ip` is its address.
pub(crate) type Attributes = BTreeMap<String, String>;

/// An instance or a task.
pub(crate) struct Item {
    pub(crate) attributes: Attributes,
    pub(crate) condition: Condition,
}

/// An instance's or task's health, according to AWS.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    Ready,
    Unhealthy,
    Stopping,
}

/// One page of a region's instances or tasks.
pub(crate) struct Page {
    pub(crate) items: Vec<Item>,
    pub(crate) next_token: Option<String>,
}

/// A list that a service returns in pages.
pub(crate) trait PagedList {
    /// Requests a page. The first page has no token.
    async fn page(&self, api: &Api<'_>, token: Option<&str>) -> Result<Page>;
}

pub(crate) fn default_polling_interval() -> ConfigDuration {
    ConfigDuration::from_secs(30)
}

/// Returns the nodes in all regions. If a page fails, the result is partial, so that no node is removed.
pub(crate) async fn discover(
    lists: &[impl PagedList],
    apis: &[Api<'_>],
    template: &NameTemplate<impl Placeholders>,
    ctx: &Context,
) -> Result<View> {
    let mut items = Vec::new();
    let mut first_error = None;
    for api in apis {
        for list in lists {
            if let Err(err) = add_pages(list, api, &mut items).await {
                first_error.get_or_insert(err.context(format!("region {}", api.region)));
                break;
            }
        }
    }
    let nodes = items.iter().filter_map(|item| node(item, template, ctx)).collect();
    ctx.view_unless_failed(nodes, first_error)
}

/// Adds each page's items, stopping at the first page that fails.
async fn add_pages(list: &impl PagedList, api: &Api<'_>, items: &mut Vec<Item>) -> Result<()> {
    let mut token = None;
    for _ in 0..PAGES_MAX {
        let page = list.page(api, token.as_deref()).await?;
        items.extend(page.items);
        token = page.next_token.filter(|token| !token.is_empty());
        if token.is_none() {
            return Ok(());
        }
    }
    bail!("the list has more than {PAGES_MAX} pages")
}

/// Converts an instance or task to a node. If no name can be built, the topology shows why.
fn node(item: &Item, template: &NameTemplate<impl Placeholders>, ctx: &Context) -> Option<Node> {
    let Item { attributes, condition } = item;
    let mut node = match template.name(attributes) {
        Ok(name) => match condition {
            Condition::Ready => Node::new(name),
            Condition::Unhealthy => Node::new(name).with_not_ready(),
            Condition::Stopping => Node::new(name).with_leaving(),
        },
        // It has already lost its address.
        Err(_) if *condition == Condition::Stopping => return None,
        Err(err) => {
            ctx.healthy_with_note(format!("{}: {err}", attributes.get("id")?));
            return None;
        }
    };
    if let Some(ip) = attributes.get("ip") {
        node = node.address(ip);
    }
    Some(node.with_attributes(attributes.iter().map(|(key, value)| (key.as_str(), value.as_str()))))
}

/// Returns the time limit for a lookup, which is enough for ten requests in a row to use up all their attempts.
pub(crate) fn time_limit(http: &cluster_sdk::http::HttpClient) -> std::time::Duration {
    let options = http.options();
    options.timeout.get().saturating_mul(options.retries.saturating_add(1).saturating_mul(10))
}
