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
use cluster_loader::{IsolationConfig, PluginRegistry, ProcessConfig, open_plugin};
use cluster_sdk::{Configured, ExportKind};
use libcluster::{Cluster, Secret, Topology};
// This dependency makes Cargo build the `.so` file of the plugin next to this program.
use plugin_faulty as _;

/// Number of starts from which the median start time is taken.
const STARTS: usize = 21;

fn main() -> Result<(), Box<dyn Error>> {
    let scratch = tempfile::tempdir()?;
    let setup = Setup::new(scratch.path())?;
    let mut starts = Vec::new();
    for _start in 0..STARTS {
        let begin = wall();
        let running = setup.start()?;
        running.wait("the first result", |running| running.host.members().members.len() == 2)?;
        starts.push(ns_each(wall().saturating_sub(begin), 1));
    }
    table::header(&table::FIGURES);
    table::row(&["Start of a plugin process, until its first result", &table::time(median(starts))]);

    let running = setup.start()?;
    running.wait("the first result", |running| running.host.members().members.len() == 2)?;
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
    host: Cluster,
}

impl Setup {
    fn new(scratch: &Path) -> Result<Self, Box<dyn Error>> {
        let target = std::env::current_exe()?.parent().ok_or("this program is in no directory")?.to_owned();
        fs::set_permissions(scratch, fs::Permissions::from_mode(0o755))?;
        let plugin = scratch.join("libplugin_faulty.so");
        fs::copy(target.join("deps/libplugin_faulty.so"), &plugin)?;
        fs::set_permissions(&plugin, fs::Permissions::from_mode(0o644))?;
        let program = target.join("cluster-host-bare");
        // Pages that are not on disk yet count as written memory of each process that maps them.
        for file in [&plugin, &program] {
            fs::File::open(file)?.sync_all()?;
        }
        Ok(Self { program, plugins: scratch.to_owned() })
    }

    fn start(&self) -> Result<Running, Box<dyn Error>> {
        let registry = PluginRegistry::scan(&self.plugins).with_plugin_process(&self.program);
        let source = registry.find(ExportKind::Strategy, "fixed")?;
        let options = serde_json::json!({ "nodes": ["a@127.0.0.1"] });
        let plugin = open_plugin(&registry, source, &IsolationConfig::Process(ProcessConfig::default()))?;
        let strategy = Configured::loaded(plugin, ExportKind::Strategy, "fixed", options);

        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let host = Cluster::builder("bench", Secret::inline("the benchmark's secret"))
            .bind(([127, 0, 0, 1], 0))
            .topology("bench", Topology::new().strategy(strategy).failure_detector(false))
            .start()?;
        Ok(Running { runtime, host })
    }
}

impl Running {
    /// Runs the host until a condition holds.
    fn wait(&self, what: &str, condition: impl Fn(&Self) -> bool) -> Result<(), Box<dyn Error>> {
        let mut changes = self.host.events();
        let deadline = wall() + WAIT_MAX;
        while !condition(self) {
            if wall() > deadline {
                return Err(format!("waiting for {what}: {:?}", self.host.members().topologies).into());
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
