//! The overview that `cluster-host --help` prints. clap can't group subcommands, so this module writes their list.

use clap::Command;

/// Every subcommand, grouped by task.
pub(super) const GROUPS: [(&str, &str); 5] = [
    ("Run the daemon", "run check reload keygen"),
    ("Look at the cluster", "status members services events topologies hooks secrets"),
    ("Troubleshoot", "doctor explain discover"),
    ("Deploy and maintain nodes", "wait ready drain hold attributes forget"),
    ("Plugins and setup", "plugins strategies completions"),
];

/// Replaces clap's flat list of subcommands with the groups.
pub(super) fn with_groups(command: Command) -> Command {
    let mut lines = Vec::new();
    for (heading, names) in GROUPS {
        lines.push(format!("\n{heading}:"));

        for subcommand in names.split(' ').filter_map(|name| command.find_subcommand(name)) {
            let about = subcommand.get_about().map(ToString::to_string).unwrap_or_default();
            lines.push(format!("  {:<12} {about}", subcommand.get_name()));
        }
    }

    let list = lines.join("\n");
    command.help_template(format!(
        "{{about}}\n\nUsage: {{usage}}\n{list}\n\nOptions:\n{{options}}{{after-help}}"
    ))
}
