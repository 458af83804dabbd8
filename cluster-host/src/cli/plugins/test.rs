//! `cluster-host plugins test`: runs the conformance test in a separate process and prints the results.

use std::{
    io::{self, BufReader, Write},
    path::PathBuf,
    process::{Child, Command, ExitCode, Stdio},
    sync::mpsc::{self, Receiver, RecvTimeoutError},
    thread,
};

use anyhow::{Context as _, Result};
use cluster_loader::{CONFORMANCE_STEP_MAX, Progress, test_conformance};
use cluster_sdk::{Check, CheckResult};

use crate::{
    cli::{Exit, output::plain},
    config, platform,
    text::prefixed,
};

pub(super) const EXAMPLES: &str = "\
The plugin runs as it would in the daemon, with your rights and environment. It announces no node, and connects none.
The exit code is 1 if a check fails.

Examples:
  cluster-host plugins test target/debug/libstrategy_roster.so --config '{ path = \"nodes.txt\" }'
  cluster-host plugins test libstrategy_dns.so dns --config @dns.toml";

/// The environment variable that marks the worker process, which runs the plugin.
const WORKER: &str = "CLUSTER_HOST_TEST_WORKER";

#[derive(Debug, Clone, clap::Args)]
pub(super) struct TestArgs {
    /// Plugin file, written in any language
    file: PathBuf,
    /// Name of the strategy or connector to test [default: all of the plugin]
    name: Option<String>,
    /// Valid options: JSON, TOML, or @FILE [default: no options]
    #[arg(long, value_name = "CONFIG", default_value = "{}", hide_default_value = true)]
    config: String,
}

/// Runs whichever file the user names. Unlike the commands that find plugins themselves, it doesn't check who can change
/// the file, even as root.
pub(super) fn test(args: &TestArgs, out: &mut dyn Write) -> Result<ExitCode> {
    let config = config::inline(&args.config, &platform::variable).map_err(anyhow::Error::msg)?;
    if std::env::var_os(WORKER).is_some() {
        test_conformance(
            &platform::this_program()?,
            &args.file,
            args.name.as_deref(),
            &config,
            &mut |progress| {
                let line = format!("{}\n", serde_json::json!(Some(progress)));
                // If nobody is reading, the parent process has exited.
                out.write_all(line.as_bytes()).and_then(|()| out.flush()).unwrap_or_default();
            },
        );
        writeln!(out, "null")?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut command = Command::new(platform::this_program()?);
    command.args(["plugins", "test", "--config", &args.config, "--"]).arg(&args.file).args(&args.name);
    command.env(WORKER, "1").stdin(Stdio::null()).stdout(Stdio::piped());
    let mut worker = command.spawn().context("cannot start the process of the test")?;
    let printed = print_results(&mut worker, out);
    // The plugin may have left threads behind.
    drop(worker.kill().and_then(|()| worker.wait()));
    let (passed, failed) = printed?;
    writeln!(out, "{passed} passed, {failed} failed")?;
    Ok(Exit::success_if(failed == 0).into())
}

/// Prints the worker's results, and returns how many checks passed and how many failed.
fn print_results(worker: &mut Child, out: &mut dyn Write) -> io::Result<(usize, usize)> {
    let progress = follow(worker);
    let mut running = "file".to_owned();
    let mut passed = 0;
    let mut failed = 0;
    loop {
        let (check, is_last) = match progress.recv_timeout(CONFORMANCE_STEP_MAX) {
            Ok(None) => return Ok((passed, failed)),
            Ok(Some(Progress::Begun(name))) => {
                running = name;
                continue;
            }
            Ok(Some(Progress::Ended(check))) => (check, false),
            Err(RecvTimeoutError::Timeout) => {
                let text = format!(
                    "`describe`, `validate`, `start` or `stop` has not returned for {CONFORMANCE_STEP_MAX:?}"
                );
                (Check::fail(&running, text, "move long work to the thread of the instance"), true)
            }
            Err(RecvTimeoutError::Disconnected) => {
                let text = format!("the plugin has ended its process with {}", worker.wait()?);
                (Check::fail(&running, text, "a plugin must not crash, abort or exit"), true)
            }
        };
        let word = match check.result {
            CheckResult::Pass => {
                passed += 1;
                "pass"
            }
            CheckResult::Fail => {
                failed += 1;
                "FAIL"
            }
            CheckResult::Warn | CheckResult::Skipped => "WARN",
        };
        let help = prefixed("; ", check.help);
        writeln!(out, "{word}  {}", plain(&format!("{}: {}{help}", check.name, check.message)))?;
        out.flush()?;
        if is_last {
            return Ok((passed, failed));
        }
    }
}

/// Streams the worker's progress, ending with `None`. The plugin's own output goes to standard error.
fn follow(worker: &mut Child) -> Receiver<Option<Progress>> {
    let (sender, progress) = mpsc::channel();
    if let Some(output) = worker.stdout.take() {
        let items = serde_json::Deserializer::from_reader(BufReader::new(output)).into_iter();
        thread::spawn(move || items.map_while(Result::ok).try_for_each(|item| sender.send(item)));
    }
    progress
}
