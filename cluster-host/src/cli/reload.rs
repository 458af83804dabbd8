//! `cluster-host reload`

use std::io::{self, Write};

use clap::Args;
use cluster_client::{ErrorKind, Preview, Reload};

use super::{
    ApiArgs, CommandError, Exit,
    machine::fail_with_all,
    output::{count, plain},
    print_response,
};

const EXAMPLES: &str = "\
Without --instance, this reloads all of the machine's daemons, and names each one that needs a restart.
Unchanged topologies keep running. If the configuration has errors, the command prints them and nothing changes.
An error in a service's table or file only leaves that service as it was, and the exit code is then 1.
SIGHUP also reloads, and so does a change of the files, unless the configuration has [reload] watch = false.

Examples:
  cluster-host reload --dry-run
  cluster-host reload";

/// The kinds of changes as the daemon names them, each with the verb for a dry run.
const CHANGES: [(&str, &str); 5] = [
    ("added", "add"),
    ("changed", "change"),
    ("restarted", "restart"),
    ("adjusted", "adjust"),
    ("removed", "remove"),
];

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
    let has_several = daemons.len() > 1;
    let mut refusals = Vec::new();
    let mut has_service_errors = false;

    for daemon in daemons {
        match daemon.node {
            Ok(_) => {}
            // A daemon that isn't running will read the files when it starts.
            Err(error) if error.kind == ErrorKind::NotRunning => continue,
            // The daemon is running but doesn't answer, so it may keep its old settings.
            Err(error) => {
                refusals.push(error);
                continue;
            }
        }

        let response = match daemon.client.post(&path).await {
            Ok(response) => response,
            // Carry on, so that the operator hears of every daemon that needs a restart.
            Err(error) => {
                refusals.push(error);
                continue;
            }
        };

        if has_several && !args.json {
            writeln!(out, "{}:", daemon.label())?;
        }
        let reload: Reload = response.json()?;
        has_service_errors |= !reload.service_errors.is_empty();
        if args.json {
            print_response(out, &response)?;
        } else {
            print(out, &reload)?;
        }
    }
    fail_with_all(refusals)?;
    Ok(Exit::success_if(!has_service_errors))
}

/// Prints a line for each changed topology, and for each node that joins or leaves.
fn print(out: &mut dyn Write, reload: &Reload) -> io::Result<()> {
    for warning in &reload.warnings {
        writeln!(out, "warning: {}", plain(warning))?;
    }
    for error in &reload.service_errors {
        writeln!(out, "error: {}", plain(error))?;
    }

    let mut lines = Vec::from_iter(reload.plugin_files.iter().map(|change| plain(change)));
    let verbs = CHANGES.map(|(kind, would)| (kind, if reload.dry_run { would } else { kind }));
    for (kind, verb) in verbs {
        for name in reload.topologies.get(kind).into_iter().flatten() {
            lines.push(format!("{verb:<11}{name}"));
            lines.extend(reload.previews.get(name).into_iter().flat_map(preview_lines));
        }
    }
    for (kind, verb) in verbs {
        for name in reload.services.get(kind).into_iter().flatten() {
            lines.push(format!("{verb:<11}service {name}"));
        }
        for name in reload.hooks.get(kind).into_iter().flatten() {
            lines.push(format!("{verb:<11}hook {name}"));
        }
    }
    for table in &reload.tables {
        lines.push(format!("{:<11}[{}]", if reload.dry_run { "change" } else { "changed" }, plain(table)));
    }
    if lines.is_empty() {
        return writeln!(out, "no changes");
    }

    let unchanged = count(reload.topologies.get("unchanged").map_or(0, Vec::len), "topology");
    let note = if reload.dry_run { "; this was a dry run" } else { "" };
    writeln!(out, "{}\n{unchanged} unchanged{note}", lines.join("\n"))
}

fn preview_lines(preview: &Preview) -> Vec<String> {
    let mut lines = Vec::from_iter(preview.joins.iter().map(|name| format!("    + {name}")));
    lines.extend(preview.leaves.iter().map(|name| format!("    - {name}")));
    if let Some(error) = &preview.error {
        lines.push(format!("    ? {}", plain(error)));
    } else if preview.partial {
        lines.push("    the first result is incomplete: more nodes may join".to_owned());
    } else if lines.is_empty() {
        lines.push("    no node joins or leaves".to_owned());
    }
    lines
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
