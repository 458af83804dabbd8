//! Generates `docs/reference/cli.md` from each command's `--help`, and checks that it is up to date.

use std::{fmt::Write as _, process::Command};

use expect_test::expect_file;

use crate::harness::host::outcome;

const HEAD: &str = "# Command line

<!-- Generated. Change the commands' doc comments, then run `make reference`. -->

This is each command's `--help`. The packages also include it as
[manual pages](../operations/deployment.md#completions-and-manual-pages).
";
/// The help shows the plugin directory of the program that prints it, which isn't installed here.
const OWN_DIRECTORY: &str = "[default: plugins]";
const ANY_DIRECTORY: &str = "[default: PREFIX/lib/cluster-host/plugins, or else ./plugins]";

/// If this test fails, run `make reference`.
#[test]
fn the_command_reference_is_up_to_date() {
    let mut page = HEAD.to_owned();
    describe(&cluster_host::cli::command(), &[], &mut page);
    expect_file!["../../../docs/reference/cli.md"].assert_eq(&page);
}

/// Adds a command and its subcommands to the page. `words` are the arguments that select it.
fn describe(command: &clap::Command, words: &[&str], page: &mut String) {
    if !words.is_empty() {
        let level = "#".repeat(words.len() + 1);
        writeln!(page, "\n{level} `cluster-host {}`", words.join(" ")).unwrap();
    }
    page.push_str("\n```text figure\n");
    for line in help(words).trim_end().lines() {
        writeln!(page, "{}", line.trim_end()).unwrap();
    }
    page.push_str("```\n");

    let mut subcommands: Vec<_> = command.get_subcommands().filter(|it| !it.is_hide_set()).collect();
    subcommands.sort_by(|a, b| a.get_name().cmp(b.get_name()));
    for subcommand in subcommands {
        let mut words = words.to_vec();
        words.push(subcommand.get_name());
        describe(subcommand, &words, page);
    }
}

fn help(words: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cluster-host-bare"));
    // The help would show the values of environment variables.
    command.args(words).arg("--help").env_clear();
    let (code, out, errors) = outcome(&command.output().unwrap());
    assert_eq!(code, Some(0), "{words:?}: {errors}");
    out.replace(OWN_DIRECTORY, ANY_DIRECTORY)
}
