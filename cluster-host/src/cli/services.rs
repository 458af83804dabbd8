//! `cluster-host services`

use std::{
    fmt::Display,
    io::{self, Write},
};

use clap::Args;
use cluster_client::{Endpoints, Service, ServiceQuery};
use libcluster_engine::ISOLATED_HELP;
use serde_json::json;

use super::{
    ApiArgs, CommandError, Exit,
    filter::overview,
    output::{Colour, Table, few, pairs},
    print_error,
};

const STALE: &str = "stale: this is the last known list, and the daemon can't confirm that it's right";

/// List the services, or the endpoints that a proxy receives for one of them
#[derive(Debug, Args)]
#[command(after_help = "\
An instance is a member with `service` in its [node], or with the attribute `service`.
Endpoints are the instances that DNS and the API hand out. Normally those are the ones that are up,
but during a network fault the daemon keeps serving the last known ones, and calls them stale.
With NAME, the exit code is 1 if there are no endpoints, or if the daemon doesn't know them.

Examples:
  cluster-host services
  cluster-host services db --tag primary
  cluster-host services web --prefer zone
  cluster-host members --service web    # every instance, with the reason why it isn't up")]
pub(super) struct ServicesArgs {
    /// Service whose endpoints are shown
    name: Option<String>,
    /// Only endpoints with this tag or role
    #[arg(long, requires = "name")]
    tag: Option<String>,
    /// Only endpoints with this named port, which replaces their usual one
    #[arg(long, value_name = "NAME", requires = "name")]
    port: Option<String>,
    /// Only endpoints with this attribute; can be repeated
    #[arg(long, value_name = "KEY=VALUE", requires = "name")]
    attribute: Vec<String>,
    /// Only the endpoints that share this attribute with the local node, unless there are none
    #[arg(long, value_name = "KEY[=VALUE]", requires = "name")]
    prefer: Option<String>,
    /// Print one JSON object: {complete, isolated, services}, or with NAME {stale, isolated, endpoints}
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

impl ServicesArgs {
    /// Returns the options that select endpoints, as the API's parameters.
    fn parameters(&self) -> Vec<(String, String)> {
        let options = [
            ("tag", self.tag.as_slice()),
            ("port", self.port.as_slice()),
            ("attribute", &self.attribute),
            ("prefer", self.prefer.as_slice()),
        ];
        let pairs =
            options.into_iter().flat_map(|(name, values)| values.iter().map(move |value| (name, value)));
        pairs.map(|(name, value)| (name.to_owned(), value.clone())).collect()
    }
}

pub(super) async fn run(args: ServicesArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let client = args.api.client().await?;
    if overview(&client).await?.isolated {
        print_error(&format!("warning: {ISOLATED_HELP}"));
    }

    if let Some(name) = &args.name {
        let query = ServiceQuery::from_parameters(name, &args.parameters()).map_err(anyhow::Error::from)?;
        let selected = match client.endpoints(query).await {
            // The daemon doesn't know the endpoints yet. DNS then answers SERVFAIL, and proxies keep their servers.
            Err(error) if error.status() == Some(503) => {
                print_error(&error);
                return Ok(Exit::Negative);
            }
            result => result?,
        };

        if args.json {
            writeln!(out, "{}", json!(selected))?;
        } else {
            print_endpoints(out, &selected, Colour::detect())?;
        }
        return Ok(Exit::success_if(!selected.endpoints.is_empty()));
    }

    let list = client.services().await?;
    if args.json {
        writeln!(out, "{}", json!(list))?;
    } else if list.services.is_empty() {
        writeln!(out, "no member has a service; set `service` in [node]")?;
    } else {
        print_table(out, &list.services, Colour::detect())?;
    }
    Ok(Exit::Success)
}

fn print_endpoints(out: &mut dyn Write, selected: &Endpoints, colour: Colour) -> io::Result<()> {
    if selected.endpoints.is_empty() {
        writeln!(out, "no endpoints; 'cluster-host services' lists the services and their instances")?;
    } else {
        let mut table = Table::new(&["ENDPOINT", "NODE", "ATTRIBUTES"], colour);
        for endpoint in &selected.endpoints {
            table.row(&[&endpoint.address, &endpoint.node, &pairs(endpoint.attributes.iter())]);
        }
        table.print(out)?;
    }

    if selected.stale {
        writeln!(out, "\n{STALE}")?;
    }
    if selected.incomplete {
        writeln!(out, "\nincomplete: there may be more, because a source or the seeds haven't answered")?;
    }
    Ok(())
}

pub(super) fn print_table(out: &mut dyn Write, services: &[Service], colour: Colour) -> io::Result<()> {
    let has_roles = services.iter().any(|service| !service.roles.is_empty());
    let mut titles = vec!["SERVICE", "STATE", "UP", "ENDPOINTS", "NOT UP"];
    titles.extend(has_roles.then_some("ROLE HOLDERS"));
    let mut table = Table::new(&titles, colour);
    for service in services {
        let up = service.up;
        let state = match (up, service.not_up.len()) {
            (0, _) => "down",
            (_, 0) => "up",
            _ => "degraded",
        };
        let endpoints = match service.endpoints {
            None => "unknown".to_owned(),
            Some(0) if service.stale => "0, stale".to_owned(),
            Some(endpoints) if service.stale => format!("{endpoints} stale"),
            Some(endpoints) => endpoints.to_string(),
        };

        let share = format!("{up} of {}", up + service.not_up.len());
        let not_up = few(&service.not_up);
        let roles = few(service.roles.iter().map(|(role, holders)| format!("{role}={holders}")));
        let cells: [&dyn Display; 6] = [&service.name, &state, &share, &endpoints, &not_up, &roles];
        table.row(&Vec::from_iter(cells.into_iter().take(titles.len())));
    }
    table.print(out)
}
