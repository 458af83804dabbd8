//! `cluster-host services`

use std::io::Write;

use clap::Args;
use cluster_core::Member;
use serde::Serialize;
use serde_json::json;

use super::{
    ApiArgs, CommandError, Exit,
    output::{Cell, Colour, Table, few, plain},
    print_error,
};
use crate::{controller::ISOLATED_HELP, status::by_service};

/// List the services, with the number of their instances that are up
#[derive(Debug, Args)]
#[command(after_help = "\
An instance is a member with `service` in its [node], or with the attribute `service`.

Examples:
  cluster-host services
  cluster-host members --attribute service=web    # the instances of one service")]
pub(super) struct ServicesArgs {
    /// Print one JSON object: {complete, isolated, services}
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Serialize)]
struct Service<'a> {
    name: &'a str,
    up: Vec<&'a str>,
    not_up: Vec<&'a str>,
}

pub(super) async fn run(args: ServicesArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let members = args.api.client()?.members().await?;
    let groups = by_service(&members.members);
    let services = Vec::from_iter(groups.iter().map(|(name, instances)| Service::new(name, instances)));
    if members.isolated {
        print_error(&format!("warning: {ISOLATED_HELP}"));
    }
    if args.json {
        let (complete, isolated) = (members.complete, members.isolated);
        writeln!(out, "{}", json!({ "complete": complete, "isolated": isolated, "services": services }))?;
    } else if services.is_empty() {
        writeln!(out, "no member has a service; set `service` in [node]")?;
    } else {
        let mut table = Table::new(["SERVICE", "STATE", "UP", "NOT UP"]);
        for Service { name, up, not_up } in &services {
            let state = match (up.len(), not_up.len()) {
                (0, _) => "down",
                (_, 0) => "up",
                _ => "degraded",
            };
            let count = format!("{} of {}", up.len(), up.len() + not_up.len());
            table.row([plain(name).into(), Cell::word(state), count.into(), plain(&few(not_up)).into()]);
        }
        table.print(out, Colour::of_stdout())?;
    }
    out.flush()?;
    Ok(Exit::Success)
}

impl<'a> Service<'a> {
    fn new(name: &'a str, instances: &[&'a Member]) -> Self {
        let names =
            |is_up| instances.iter().filter(|it| it.is_up() == is_up).map(|it| it.name.as_str()).collect();
        Self { name, up: names(true), not_up: names(false) }
    }
}
