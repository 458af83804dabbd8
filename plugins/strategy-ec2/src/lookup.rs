//! A single lookup of instances or tasks, across all pages and regions.

use std::{collections::BTreeMap, time::Duration};

use cluster_sdk::{
    Context, Error, ListLimit, NameTemplate, Node, Placeholders, Result, StrategyProperties, View,
    anyhow::{Context as _, bail},
    discover_parts,
};

use crate::api::{Api, Service};

/// The default time between lookups. It is long because the whole account shares one rate limit.
pub(crate) const DEFAULT_INTERVAL: Duration = Duration::from_secs(30);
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
    /// How many requests it took to get this page.
    pub(crate) requests: usize,
}

/// What a lookup found in one region.
#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) items: Vec<Item>,
    /// How many requests it took to get the items.
    pub(crate) requests: usize,
    /// Why the items are incomplete, if they are.
    pub(crate) error: Option<Error>,
}

/// A list that a service returns in pages.
pub(crate) trait PagedList {
    /// Requests a page. The first page has no token.
    async fn page(&self, api: &Api<'_>, token: Option<&str>) -> Result<Page>;
}

/// Looks up the session's regions, each of which is a part of the source. `observe` sees each region's listing.
pub(crate) async fn discover(
    lists: &[impl PagedList],
    service: Service<'_>,
    template: &NameTemplate<impl Placeholders>,
    observe: impl Fn(&Listing),
    ctx: &Context,
) -> Result<View> {
    let look_up = async |region: &String| {
        let mut listing = Listing::default();
        if let Err(err) = add_lists(lists, service, region, ctx.list_limit(), &mut listing).await {
            listing.error = Some(err.context(format!("region {region}")));
        }
        observe(&listing);
        view(listing, template, ctx)
    };
    discover_parts(ctx, &service.session.regions, look_up).await
}

/// Describes both services. A region is often empty, which is no reason to doubt its answer.
pub(crate) fn properties() -> StrategyProperties {
    let mut properties = StrategyProperties::default();
    properties.parts_may_be_empty = true;
    properties
}

/// Lists one region's instances or tasks, stopping at the first page that fails.
async fn add_lists(
    lists: &[impl PagedList],
    service: Service<'_>,
    region: &str,
    limit: ListLimit,
    listing: &mut Listing,
) -> Result<()> {
    let api = Api::new(service, region).await?;
    for list in lists {
        add_pages(list, &api, limit, listing).await?;
    }
    Ok(())
}

async fn add_pages(
    list: &impl PagedList,
    api: &Api<'_>,
    limit: ListLimit,
    listing: &mut Listing,
) -> Result<()> {
    let mut token = None;
    for _ in 0..PAGES_MAX {
        let page = list.page(api, token.as_deref()).await?;
        listing.items.extend(page.items);
        listing.requests += page.requests;

        // One that is stopping may have lost its address, and so be no node.
        let nodes = listing.items.iter().filter(|item| item.condition != Condition::Stopping).count();
        // Such a list is refused whole.
        limit.check(nodes).inspect_err(|_| listing.items.clear())?;

        token = page.next_token.filter(|token| !token.is_empty());
        if token.is_none() {
            return Ok(());
        }
    }
    bail!("the list has more than {PAGES_MAX} pages")
}

/// Returns the nodes in a listing. If it's incomplete, the view is partial, so that no node is removed.
fn view(listing: Listing, template: &NameTemplate<impl Placeholders>, ctx: &Context) -> Result<View> {
    let nodes = listing.items.iter().filter_map(|item| match node(item, template) {
        // It has already lost its address.
        Err(_) if item.condition == Condition::Stopping => None,
        node => Some(node.with_context(|| item.attributes.get("id").cloned().unwrap_or_default())),
    });
    match listing.error {
        None => ctx.complete_view(nodes),
        error => ctx.view_unless_failed(nodes.flatten().collect(), error),
    }
}

/// Converts an instance or task to a node.
fn node(item: &Item, template: &NameTemplate<impl Placeholders>) -> Result<Node> {
    let Item { attributes, condition } = item;
    let name = template.name(attributes)?;
    let mut node = match condition {
        Condition::Ready => Node::new(name),
        Condition::Unhealthy => Node::new(name).with_not_ready(),
        Condition::Stopping => Node::new(name).with_leaving(),
    };
    if let Some(ip) = attributes.get("ip") {
        node = node.address(ip);
    }
    Ok(node.with_attributes(attributes.iter().map(|(key, value)| (key.as_str(), value.as_str()))))
}

/// Returns the time limit for a lookup, which is enough for ten requests in a row to use up all their attempts.
pub(crate) fn time_limit(http: &cluster_sdk::http::HttpClient) -> Duration {
    let options = http.options();
    options.timeout.get().saturating_mul(options.retries.saturating_add(1).saturating_mul(10))
}
