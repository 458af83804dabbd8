//! `cluster-host reload`

use std::io::{self, Write};

use clap::Args;
use cluster_client::{Preview, Reload};
use cluster_core::NodeName;

use super::{
    ApiArgs, CommandError, Exit,
    output::{count, plain},
    show,
};

const EXAMPLES: &str = "\
Without --instance, this reloads all of the machine's daemons, and stops at the first that refuses.
Unchanged topologies keep running. If the configuration has errors, the command prints them and nothing changes.
SIGHUP also reloads, and so does a change of the files, unless the configuration has [reload] watch = false.

Examples:
  cluster-host reload --dry-run
  cluster-host reload";

/// Reload the configuration and the plugins
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ReloadArgs {
    /// Print what would change, and which nodes would join and leave, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Print one JSON object per daemon
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn run(args: ReloadArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let path = format!("/v1/reload?dry_run={}", args.dry_run);
    let daemons = args.api.daemons().await?;

    // A daemon that isn't running reads the files when it starts.
    for daemon in daemons.iter().filter(|daemon| daemon.node.is_ok()) {
        if daemons.len() > 1 && !args.json {
            writeln!(out, "{}:", daemon.label())?;
        }
        let response = daemon.client.post(&path).await?;
        show(out, &response, args.json, |out| Ok(print(out, &response.json()?)?))?;
    }
    Ok(Exit::Success)
}

/// Prints a line for each changed topology, and for each node that joins or leaves.
fn print(out: &mut dyn Write, reload: &Reload) -> io::Result<()> {
    for warning in &reload.warnings {
        writeln!(out, "warning: {}", plain(warning))?;
    }
    for change in &reload.plugin_files {
        writeln!(out, "{}", plain(change))?;
    }
    let verb = |word| if reload.dry_run { would(word) } else { word };
    let mut is_empty = reload.plugin_files.is_empty();
    for word in ["added", "changed", "restarted", "adjusted", "removed"] {
        for name in reload.topologies.get(word).into_iter().flatten() {
            is_empty = false;
            writeln!(out, "{:<11}{name}", verb(word))?;
            if let Some(preview) = reload.previews.get(name) {
                print_preview(out, preview)?;
            }
        }
    }
    for word in ["added", "changed", "removed"] {
        for name in reload.hooks.get(word).into_iter().flatten() {
            is_empty = false;
            writeln!(out, "{:<11}hook {name}", verb(word))?;
        }
    }
    for table in &reload.tables {
        is_empty = false;
        writeln!(out, "{:<11}[{}]", verb("changed"), plain(table))?;
    }
    let unchanged = count(reload.topologies.get("unchanged").map_or(0, Vec::len), "topology");
    match (is_empty, reload.dry_run) {
        (true, _) => writeln!(out, "no changes"),
        (false, true) => writeln!(out, "{unchanged} unchanged; this was a dry run"),
        (false, false) => writeln!(out, "{unchanged} unchanged"),
    }
}

fn print_preview(out: &mut dyn Write, preview: &Preview) -> io::Result<()> {
    let mut list =
        |sign: &str, names: &[NodeName]| names.iter().try_for_each(|name| writeln!(out, "    {sign} {name}"));
    list("+", &preview.joins)?;
    list("-", &preview.leaves)?;
    if let Some(error) = &preview.error {
        writeln!(out, "    ? {}", plain(error))?;
    } else if preview.partial {
        writeln!(out, "    the first result is incomplete: more nodes may join")?;
    } else if preview.joins.is_empty() && preview.leaves.is_empty() {
        writeln!(out, "    no node joins or leaves")?;
    }
    Ok(())
}

fn would(word: &str) -> &str {
    match word {
        "added" => "add",
        "changed" => "change",
        "restarted" => "restart",
        "adjusted" => "adjust",
        "removed" => "remove",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    #[track_caller]
    fn check(json: &str, expected: &Expect) {
        let mut out = Vec::new();
        print(&mut out, &serde_json::from_str(json).unwrap()).unwrap();
        expected.assert_eq(&String::from_utf8(out).unwrap());
    }

    #[test]
    fn prints_changes_and_the_nodes_that_join_and_leave() {
        check(
            r#"{"dry_run":false,"topologies":{"added":["b"],"removed":["a"],"unchanged":["c","d"]},"warnings":["f:1: odd"],"hooks":{},"plugin_files":[],"previews":{}}"#,
            &expect![[r#"
                warning: f:1: odd
                added      b
                removed    a
                2 topologies unchanged
            "#]],
        );
        check(
            r#"{"dry_run":true,"topologies":{"changed":["a","b","c"],"removed":["d"],"unchanged":[]},"warnings":[],"hooks":{},"plugin_files":[],"previews":{
                "a":{"joins":["x@h"],"leaves":["y@h"],"partial":false,"error":null},
                "b":{"joins":[],"leaves":[],"partial":true,"error":null},
                "c":{"joins":[],"leaves":[],"partial":false,"error":"no view within 10 s: 403"},
                "d":{"joins":[],"leaves":[],"partial":false,"error":null}}}"#,
            &expect![[r#"
                change     a
                    + x@h
                    - y@h
                change     b
                    the first result is incomplete: more nodes may join
                change     c
                    ? no view within 10 s: 403
                remove     d
                    no node joins or leaves
                0 topologies unchanged; this was a dry run
            "#]],
        );
        check(
            r#"{"dry_run":true,"topologies":{"unchanged":["a"]},"warnings":[],"hooks":{},"plugin_files":[],"previews":{}}"#,
            &expect![[r#"
                no changes
            "#]],
        );
    }
}
