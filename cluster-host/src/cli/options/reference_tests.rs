//! Generates `docs/reference/configuration.md` from the doc comments of the options, and checks that it is up to date.

use std::io::Write;

use anyhow::Result;
use cluster_loader::{PluginRegistry, connectors, open_plugin};
use cluster_sdk::{ExportKind, host::SchemaNode};
use expect_test::expect_file;
use serde_json::Value;

use super::{NESTING_MAX, OptionRow, OptionTable, only_table, rows};
use crate::{
    config::{Config, IsolationConfig},
    reload::RESTART_KEYS,
};

const HEAD: &str = r#"# Configuration

<!-- Generated. Change the options' doc comments, then run `make reference`. -->

`cluster-host` reads one TOML file. To find mistakes before you start it, run `cluster-host check --config FILE`, which points to their lines.
Some errors only show up once you have fixed the ones before them.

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
connect = { tcp = { port = 9000 } }                # default: "erlang"
opts = { restart = "permanent", max_restarts = 3, max_seconds = 5 }      # when to restart a failed strategy
prune = { after = "10s", hold = "5m" }    # when to remove missing nodes, or "never"
members_max = 100000
```

A topology needs only a `strategy` or a list of `seeds`. `connect` selects the connector:

| `connect =` | A connection is |
|---|---|
| `"erlang"` (default for a `[node]` without `service`) | an Erlang distribution connection of the BEAM node next to the daemon. See [Erlang](../guides/erlang.md) |
| `{ tcp = { port = 9000 } }` | a port of your service that accepts TCP connections |
| `{ exec = { connect = […], disconnect = […], list = […] } }` | made by your commands |
| `"none"` (default with `service`) | not made: a node is up while it answers the failure detector or sends heartbeats. Without the detector, being listed is enough |

## Values

- Unknown keys are errors.
- `${VAR}` and `${VAR:-default}` in a string are replaced by the environment variable. Write `$$` for one `$`.
- A duration is `"500ms"`, `"30s"`, `"1m30s"`, `"2h"`, or a number of milliseconds, as in libcluster.
- A secret is a string, `{ file = "/run/secrets/token" }` or `{ env = "TOKEN" }`. It loses a byte order mark and [surrounding white space](../operations/security.md#how-secrets-are-read), and is never printed.
- `opts.deadline = "5s"` in the tables below means `opts = { deadline = "5s" }`. A separate table works too.
- [Reloading the configuration](../operations/reload.md) describes what each change does while the daemon runs.

For a third-party plugin's options, run `cluster-host strategies NAME`.
"#;

/// If this test fails, run `make reference`.
#[test]
fn the_reference_is_up_to_date() {
    let mut page = Vec::new();
    write_reference(&mut page).unwrap();
    let page = String::from_utf8(page).unwrap();
    expect_file!["../../../../docs/reference/configuration.md"].assert_eq(&page);

    // The comparison would also pass if the generator left out a section.
    for key in ["`[topologies.NAME]`", "`opts.retry.first`", "`prune.after`", "### `gossip`", "### `tcp`"] {
        assert!(page.contains(key), "{key}");
    }
}

fn write_reference(out: &mut dyn Write) -> Result<()> {
    let plugins = [
        connectors::plugin(),
        strategy_basic::plugin(),
        strategy_dns::plugin(),
        strategy_epmd::plugin(),
        strategy_gossip::plugin(),
        strategy_k8s::plugin(),
        strategy_postgres::plugin(),
    ];
    let registry = plugins.into_iter().try_fold(PluginRegistry::new(), PluginRegistry::with_builtin)?;

    write!(out, "{HEAD}")?;
    for section in sections(schemars::schema_for!(Config).as_value()) {
        let applied = |option: &str| applied(&section.key, option);
        match section.heading.as_str() {
            "" => write!(out, "\n## Top-level options\n\n")?,
            heading => write!(out, "\n## `{heading}`\n\n")?,
        }
        if !section.description.is_empty() {
            write!(out, "{}\n\n", section.description)?;
        }
        write!(out, "{}", section.options.markdown(Some(&applied)))?;
    }
    for (kind, heading, note) in [
        (ExportKind::Strategy, "Strategies", "Set `strategy = \"NAME\"`, and the options in `config`."),
        (
            ExportKind::Connector,
            "Connectors",
            "Set `connect = { NAME = { … } }` with the options, or `connect = \"NAME\"` to use the defaults. The table of \
             each connector also accepts `isolation`, as in `opts`.",
        ),
    ] {
        write!(out, "\n## {heading}\n\n{note}\n")?;
        offers(&registry, kind, out)?;
    }
    Ok(())
}

/// Prints the options of each strategy, or of each connector.
fn offers(registry: &PluginRegistry, kind: ExportKind, out: &mut dyn Write) -> Result<()> {
    let mut described = Vec::new();
    for source in registry.sources() {
        let plugin = open_plugin(registry, source, &IsolationConfig::ByPlugin)?;
        let offers = plugin.describe()?;
        let offers = offers
            .into_iter()
            .filter(|offer| offer.kind == kind && registry.provides(source, kind, &offer.name));
        described.extend(offers.map(|offer| (source, offer)));
    }
    described.sort_by(|(_, one), (_, other)| one.name.cmp(&other.name));
    for (index, (source, offer)) in described.iter().enumerate() {
        let plugin = match source.manifest().name.as_str() {
            "cluster-loader" => "Built in.".to_owned(),
            name => format!("Plugin `{name}`."),
        };
        write!(out, "\n### `{}`\n\n{plugin}", offer.name)?;
        if !offer.description.is_empty() {
            write!(out, " {}", offer.description)?;
        }
        match described.iter().take(index).find(|(_, other)| other.schema == offer.schema) {
            Some((_, other)) => writeln!(out, " They are listed under [`{0}`](#{0}).", other.name)?,
            None => write!(out, "\n\n{}", OptionTable::new(&offer.schema).markdown(None))?,
        }
    }
    Ok(())
}

/// Returns when a change of an option takes effect.
fn applied(section: &str, option: &str) -> &'static str {
    let path = if section.is_empty() { option.to_owned() } else { format!("{section}.{option}") };
    let is_in =
        |key: &str| path.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    if RESTART_KEYS.iter().any(|(key, _)| is_in(key)) { "restart" } else { "reload" }
}

/// One table of a configuration, or the options outside of all tables.
struct Section {
    /// Name of the table, or an empty string.
    key: String,
    /// Heading as in the file: `[node]`, `[topologies.NAME]`, `[[on_event]]`.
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
                (Some((table, "")), _) => (table, format!("[{key}.NAME]")),
                (_, Some((table, ""))) => (table, format!("[{key}]")),
                (_, Some((table, _))) => (table, format!("[[{key}]]")),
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
    let top = Section { key: String::new(), heading: String::new(), description: String::new(), options };
    std::iter::once(top).chain(sections).collect()
}

impl OptionTable {
    /// Returns the table as Markdown. `applied` returns when a change of an option takes effect.
    fn markdown(&self, applied: Option<&dyn Fn(&str) -> &'static str>) -> String {
        if self.0.is_empty() {
            return "No options.\n".to_owned();
        }
        let mut lines = match applied {
            Some(_) => "| option | type | default | changes on | |\n|---|---|---|---|---|\n".to_owned(),
            None => "| option | type | default | |\n|---|---|---|---|\n".to_owned(),
        };
        let cell = |text: &str| text.replace('|', "\\|");
        let code = |text: &str| format!("`{}`", cell(text));
        for OptionRow { name, type_name, default, description } in &self.0 {
            let default = match default.as_str() {
                "required" | "-" => default.clone(),
                value => code(value),
            };
            let applied = applied.map_or_else(String::new, |applied| format!(" {} |", applied(name)));
            let (name, type_name) = (code(name), cell(type_name));
            lines
                .extend([format!("| {name} | {type_name} | {default} |{applied} {} |\n", cell(description))]);
        }
        lines
    }
}

#[test]
fn finds_options_that_need_a_restart() {
    assert_eq!(applied("", "cluster"), "restart");
    assert_eq!(applied("api", "listen"), "restart");
    assert_eq!(applied("node", "name"), "restart");
    assert_eq!(applied("node", "attributes"), "reload");
    assert_eq!(applied("topologies", "opts.deadline"), "reload");
}
