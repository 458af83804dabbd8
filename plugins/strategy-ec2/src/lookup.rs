//! A single lookup of instances or tasks, across all pages and regions.

use std::{collections::BTreeMap, time::Duration};

use cluster_sdk::{Context, Error, NameTemplate, Node, Placeholders, Reason, Result, View, anyhow::bail};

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

/// Lists the instances or tasks in each of the session's regions.
pub(crate) async fn list_regions(lists: &[impl PagedList], service: Service<'_>) -> Vec<Listing> {
    let mut listings = Vec::new();
    for region in &service.session.regions {
        listings.push(list_region(lists, service, region).await);
    }
    listings
}

/// Lists one region's instances or tasks, stopping at the first page that fails.
async fn list_region(lists: &[impl PagedList], service: Service<'_>, region: &str) -> Listing {
    let mut listing = Listing::default();
    if let Err(err) = add_lists(lists, service, region, &mut listing).await {
        listing.error = Some(err.context(format!("region {region}")));
    }
    listing
}

async fn add_lists(
    lists: &[impl PagedList],
    service: Service<'_>,
    region: &str,
    listing: &mut Listing,
) -> Result<()> {
    let api = Api::new(service, region).await?;
    for list in lists {
        add_pages(list, &api, listing).await?;
    }
    Ok(())
}

async fn add_pages(list: &impl PagedList, api: &Api<'_>, listing: &mut Listing) -> Result<()> {
    let mut token = None;
    for _ in 0..PAGES_MAX {
        let page = list.page(api, token.as_deref()).await?;
        listing.items.extend(page.items);
        listing.requests += page.requests;
        token = page.next_token.filter(|token| !token.is_empty());
        if token.is_none() {
            return Ok(());
        }
    }
    bail!("the list has more than {PAGES_MAX} pages")
}

/// Returns the nodes in the listings. If one is incomplete, the view is partial, so that no node is removed.
///
/// Unless there is an error, the topology shows `note`, and why the last item without a name was skipped.
pub(crate) fn view(
    listings: Vec<Listing>,
    template: &NameTemplate<impl Placeholders>,
    note: Option<Reason>,
    ctx: &Context,
) -> Result<View> {
    let mut nodes = Vec::new();
    let mut skipped = None;
    for item in listings.iter().flat_map(|listing| &listing.items) {
        match node(item, template) {
            Ok(node) => nodes.push(node),
            // It has already lost its address.
            Err(_) if item.condition == Condition::Stopping => {}
            Err(err) => skipped = item.attributes.get("id").map(|id| Reason::new(format!("{id}: {err}"))),
        }
    }

    let error = listings.into_iter().find_map(|listing| listing.error);
    if error.is_none()
        && let Some(note) = Reason::join(note.into_iter().chain(skipped))
    {
        ctx.healthy_with_note(note);
    }
    ctx.view_unless_failed(nodes, error)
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
