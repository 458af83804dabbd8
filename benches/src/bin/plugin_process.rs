//! Measures a plugin in its own process: the start time and the memory.
//!
//! `make bench` first builds `cluster-host` in release mode, because that program runs the plugin process.

use std::{
    error::Error,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use benches::{Memory, WAIT_MAX, median, ns_each, pause, table, wall};
use cluster_host::{Config, Host, PluginRegistry};
// This dependency makes Cargo build the `.so` file of the plugin next to this program.
use plugin_faulty as _;

/// Number of starts from which the median start time is taken.
const STARTS: usize = 21;

fn main() -> Result<(), Box<dyn Error>> {
    let scratch = tempfile::tempdir()?;
    let setup = Setup::new(scratch.path())?;
    let fixed = "strategy = \"fixed\"\nconfig = { nodes = [\"a@127.0.0.1\"] }";
    let mut starts = Vec::new();
    for _start in 0..STARTS {
        let begin = wall();
        let running = setup.start(fixed)?;
        running.wait("the first result", |running| !running.host.members().members.is_empty())?;
        starts.push(ns_each(wall().saturating_sub(begin), 1));
    }
    table::header(&table::FIGURES);
    table::row(&["Start of a plugin process, until its first result", &table::time(median(starts))]);

    let running = setup.start(fixed)?;
    running.wait("the first result", |running| !running.host.members().members.is_empty())?;
    pause(Duration::from_secs(1));
    let Memory { dirty, rss, .. } = Memory::of(child()?)?;
    table::row(&["Resident memory of that process", &table::size(rss)]);
    table::row(&["The part that the process has written to", &table::size(dirty)]);
    Ok(())
}

/// Program and plugin directory of the hosts.
struct Setup {
    program: PathBuf,
    plugins: PathBuf,
}

/// A host in this process, with its runtime.
struct Running {
    runtime: tokio::runtime::Runtime,
    host: Host,
}

impl Setup {
    fn new(scratch: &Path) -> Result<Self, Box<dyn Error>> {
        let target = std::env::current_exe()?.parent().ok_or("this program is in no directory")?.to_owned();
        fs::set_permissions(scratch, fs::Permissions::from_mode(0o755))?;
        let plugin = scratch.join("libplugin_faulty.so");
        fs::copy(target.join("deps/libplugin_faulty.so"), &plugin)?;
        fs::set_permissions(&plugin, fs::Permissions::from_mode(0o644))?;
        let program = target.join("cluster-host");
        // Pages that are not on disk yet count as written memory of each process that maps them.
        for file in [&plugin, &program] {
            fs::File::open(file)?.sync_all()?;
        }
        Ok(Self { program, plugins: scratch.to_owned() })
    }

    fn start(&self, topology: &str) -> Result<Running, Box<dyn Error>> {
        let config = format!(
            "[topologies.bench]\nconnect = \"none\"\nopts = {{ isolation = \"process\" }}\n{topology}\n"
        );
        let loaded = Config::parse(Path::new("bench.toml"), &config, &|_| None)?;
        let registry = PluginRegistry::scan(&self.plugins).with_plugin_process(&self.program);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let host = runtime.block_on(async { Host::builder(loaded.config, registry).start() })?;
        Ok(Running { runtime, host })
    }
}

impl Running {
    /// Runs the host until a condition holds.
    fn wait(&self, what: &str, condition: impl Fn(&Self) -> bool) -> Result<(), Box<dyn Error>> {
        let mut changes = self.host.subscribe();
        let deadline = wall() + WAIT_MAX;
        while !condition(self) {
            if wall() > deadline {
                return Err(format!("waiting for {what}: {:?}", self.host.handle().topologies()).into());
            }
            // The time-out lets this loop check its deadline.
            self.runtime.block_on(async {
                let wait = tokio::time::timeout(Duration::from_millis(20), changes.next());
                drop(wait.await);
            });
        }
        Ok(())
    }
}

/// Returns the ID of the plugin process.
fn child() -> Result<u32, Box<dyn Error>> {
    let mut children = String::new();
    for task in fs::read_dir("/proc/self/task")? {
        children += &fs::read_to_string(task?.path().join("children"))?;
    }
    // Processes of earlier hosts may still be in the list. The last one is the newest.
    Ok(children.split_whitespace().last().ok_or("there is no plugin process")?.parse()?)
}
