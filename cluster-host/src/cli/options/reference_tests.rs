//! Generates `docs/reference/configuration.md` from the doc comments of the options, and checks that it is up to date.

use std::fmt::Write as _;

use anyhow::Result;
use cluster_loader::{PluginRegistry, connectors, open_plugin};
use cluster_sdk::{ExportKind, host::SchemaNode};
use expect_test::expect_file;
use serde_json::Value;

use super::{NESTING_MAX, OptionRow, OptionTable, only_table, rows};
use crate::{
    config::{Config, IsolationConfig},
    reload::RESTART_KEYS,
    text::joined,
};

const HEAD: &str = r#"# Configuration

<!-- Generated. Change the options' doc comments, then run `make reference`. -->

`cluster-host` reads one TOML file, which `cluster-host check --config FILE` validates. One error can hide others, so rerun it after a fix.

## Example

```toml
cluster = "shop"                                   # nodes of other clusters on the same network are ignored

[node]                                             # the node next to this daemon; without this table the daemon only watches
name = "app@${POD_IP:-127.0.0.1}"
addresses = ["${POD_IP:-127.0.0.1}:9000"]          # addresses where connectors reach the node
attributes = { zone = "eu-1", role = "api" }       # sent to the other nodes

[topologies.office]
strategy = "gossip"                                # how nodes are discovered
config = { secret = { file = "/run/secrets/gossip" } }
connect = { tcp = { port = 9000 } }                # default for this node: "erlang"
opts = { restart = "permanent", max_restarts = 3, max_seconds = 5 }      # when to restart a failed strategy
prune = { after = "10s", hold = "5m" }    # when to remove missing nodes, or "never"
members_max = 100000
```

A topology needs only a `strategy` or a list of `seeds`.

## Values

- Unknown keys are errors.
- Strings and topology names expand `${VAR}` and `${VAR:-default}`. Write `$$` for `$`.
- In the script after a shell's `-c`, `${` is an error, because every user could see the value in `ps`. Write `$VAR` and add the name to `pass_env`, or write `$${` for the shell's own variables.
- A duration is `"500ms"`, `"1m30s"`, `"2h"`, or a number of milliseconds. A number from 1 to 99 is refused, because it's easily meant as seconds. In `prune`, `give_up_after` and `disconnect_after`, so is one up to 999.
- A relative path starts at the config file's directory. That includes a secret's `file`, in any plugin, and a command's program if it has a slash. A command runs in the daemon's working directory, so write absolute paths in its arguments.
- A [secret](../operations/security.md#how-secrets-are-read) is a string, `{ file = PATH }`, `{ env = NAME }` or `{ exact = SECRET }`.
- Changes apply on [reload](../operations/restarts.md#reload), unless marked *(restart)*. `node.service` and `node.interface` only need one if they rename the node.

For a third-party plugin's options, run `cluster-host strategies NAME`.
"#;

/// The heading and introduction of each kind of offer.
const KINDS: [(ExportKind, &str, &str); 2] = [
    (ExportKind::Strategy, "Strategies", "Set `strategy = \"NAME\"`, and the options in `config`."),
    (
        ExportKind::Connector,
        "Connectors",
        "Set `connect = \"NAME\"` or `connect = { NAME = { … } }`. Each also accepts `isolation`, as in `opts`.",
    ),
];
const RESTART_MARK: &str = " *(restart)*";
/// The type of a secret, which the page abbreviates.
const SECRET: &str = "string | { exact } | { file } | { env }";

/// If this test fails, run `make reference`.
#[test]
fn the_reference_is_up_to_date() {
    let (sections, offers) = (sections(schemars::schema_for!(Config).as_value()), offers().unwrap());

    let page = page(&sections, &offers).unwrap();
    expect_file!["../../../../docs/reference/configuration.md"].assert_eq(&page);
    expect_file!["options.txt"].assert_eq(&list(&sections, &offers).unwrap());

    // The comparison would also pass if the generator left out a section.
    for key in ["`[topologies.NAME]`", "`opts.retry.first`", "`prune.after`", "### `gossip`", "### `tcp`"] {
        assert!(page.contains(key), "{key}");
    }
}

fn page(sections: &[Section], offers: &[Offer]) -> Result<String> {
    let mut out = HEAD.to_owned();
    for Section { key, heading, description, options } in sections {
        let is_all_restart = needs_restart("", key);
        writeln!(out, "\n## {heading}\n")?;
        if !description.is_empty() {
            writeln!(out, "{description}{}\n", if is_all_restart { RESTART_MARK } else { "" })?;
        }
        out += &markdown(&options.0, |option| !is_all_restart && needs_restart(key, option));
    }

    for (kind, heading, note) in KINDS {
        writeln!(out, "\n## {heading}\n\n{note}")?;
        let offers: Vec<_> = offers.iter().filter(|offer| offer.kind == kind).collect();
        for (index, offer) in offers.iter().enumerate() {
            write_offer(offer, &offers[..index], &mut out)?;
        }
    }
    Ok(out)
}

/// Prints a strategy or connector. Options that an earlier one of the same plugin has too are only named.
fn write_offer(offer: &Offer, earlier: &[&Offer], out: &mut String) -> Result<()> {
    write!(out, "\n### `{}`\n\n{} {}", offer.name, offer.origin, offer.description)?;

    let mut own: Vec<_> = offer.options.0.iter().collect();
    for other in earlier.iter().filter(|other| other.origin == offer.origin) {
        let link = format!("[`{0}`](#{0})", other.name);
        if other.options.0 == offer.options.0 {
            return Ok(writeln!(out, " It has the options of {link}.")?);
        }
        let shared: Vec<_> = own.extract_if(.., |row| other.options.0.contains(row)).collect();
        if !shared.is_empty() {
            let names = joined(shared.iter().map(|row| format!("`{}`", row.name)), ", ");
            write!(out, " It shares {names} with {link}.")?;
        }
    }
    Ok(write!(out, "\n\n{}", markdown(own, |_| false))?)
}

fn markdown<'a>(
    rows: impl IntoIterator<Item = &'a OptionRow>,
    needs_restart: impl Fn(&str) -> bool,
) -> String {
    let mut lines = "| option | type | default | |\n|---|---|---|---|\n".to_owned();
    for row in rows {
        let cells = cells(row, &row.type_name.replace(SECRET, "secret"));
        let mark = if needs_restart(&row.name) { RESTART_MARK } else { "" };
        lines.extend([format!("{cells} {}{mark} |\n", escaped(&row.description))]);
    }
    lines
}

/// Returns every option with its full type and its default, for the tests that compare them with a release or with
/// libcluster.
fn list(sections: &[Section], offers: &[Offer]) -> Result<String> {
    let mut out = String::new();
    let lines = |options: &OptionTable| -> String {
        options.0.iter().map(|row| cells(row, &row.type_name) + "\n").collect()
    };
    for section in sections {
        write!(out, "## {}\n{}", section.heading, lines(&section.options))?;
    }
    for (kind, heading, _) in KINDS {
        writeln!(out, "## {heading}")?;
        for offer in offers.iter().filter(|offer| offer.kind == kind) {
            write!(out, "### `{}`\n{}", offer.name, lines(&offer.options))?;
        }
    }
    Ok(out)
}

/// Returns the table cells with an option's name, type and default.
fn cells(row: &OptionRow, type_name: &str) -> String {
    let default = match row.default.as_str() {
        "required" | "-" => row.default.clone(),
        value => format!("`{}`", escaped(value)),
    };
    format!("| `{}` | {} | {default} |", row.name, escaped(type_name))
}

fn escaped(cell: &str) -> String {
    cell.replace('|', "\\|")
}

/// A strategy or a connector.
struct Offer {
    kind: ExportKind,
    name: String,
    /// A sentence that says which plugin has it.
    origin: String,
    description: String,
    options: OptionTable,
}

/// Returns our strategies and connectors, by name.
fn offers() -> Result<Vec<Offer>> {
    let plugins = [
        connectors::plugin(),
        strategy_basic::plugin(),
        strategy_dns::plugin(),
        strategy_docker::plugin(),
        strategy_epmd::plugin(),
        strategy_gossip::plugin(),
        strategy_k8s::plugin(),
        strategy_postgres::plugin(),
    ];
    let registry = plugins.into_iter().try_fold(PluginRegistry::new(), PluginRegistry::with_builtin)?;

    let mut offers = Vec::new();
    for source in registry.sources() {
        let origin = match source.manifest().name.as_str() {
            "cluster-loader" => "Built in.".to_owned(),
            name => format!("Plugin `{name}`."),
        };
        let described = open_plugin(&registry, source, &IsolationConfig::ByPlugin)?.describe()?;
        for offer in described.into_iter().filter(|offer| registry.provides(source, offer.kind, &offer.name))
        {
            offers.push(Offer {
                kind: offer.kind,
                options: OptionTable::new(&offer.schema),
                name: offer.name,
                origin: origin.clone(),
                description: offer.description,
            });
        }
    }
    offers.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(offers)
}

fn needs_restart(section: &str, option: &str) -> bool {
    let path = if section.is_empty() { option.to_owned() } else { format!("{section}.{option}") };
    let is_in =
        |key: &str| path.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    RESTART_KEYS.iter().any(|(key, _)| is_in(key))
}

/// One table of a configuration, or the options outside of all tables.
struct Section {
    /// Name of the table, or an empty string.
    key: String,
    /// The heading, such as `[node]`, `[topologies.NAME]`, `[[on_event]]`.
    heading: String,
    description: String,
    options: OptionTable,
}

/// Returns the tables of a configuration, starting with the options outside of all tables.
fn sections(schema: &Value) -> Vec<Section> {
    let root = SchemaNode::new(schema);
    let (mut top, mut sections) = (Vec::new(), Vec::new());
    for (key, option) in root.properties() {
        let (table, heading) =
            match (option.child("additionalProperties").and_then(only_table), only_table(option)) {
                (Some((table, "")), _) => (table, format!("`[{key}.NAME]`")),
                (_, Some((table, ""))) => (table, format!("`[{key}]`")),
                (_, Some((table, _))) => (table, format!("`[[{key}]]`")),
                (_, None) => {
                    top.extend(rows(root, key, option, NESTING_MAX));
                    continue;
                }
            };
        let description = [option, table].iter().find_map(|node| node.get("description")?.as_str());
        let description = description.unwrap_or_default().to_owned();
        sections.push(Section {
            key: key.to_owned(),
            heading,
            description,
            options: OptionTable::of_table(table),
        });
    }
    let options = OptionTable(top);
    let top = Section {
        key: String::new(),
        heading: "Top-level options".to_owned(),
        description: String::new(),
        options,
    };
    std::iter::once(top).chain(sections).collect()
}

#[test]
fn finds_options_that_need_a_restart() {
    assert!(needs_restart("", "cluster"));
    assert!(needs_restart("api", "listen"));
    assert!(needs_restart("node", "name"));
    assert!(!needs_restart("node", "attributes"));
    assert!(!needs_restart("topologies", "opts.deadline"));
}
