//! A strategy and two connectors that end or damage their process.

#![allow(unsafe_code, reason = "the tests need this fault")]

use std::{
    ffi::c_void,
    fs::File,
    future::pending,
    io::Write as _,
    os::fd::{FromRawFd as _, RawFd},
    path::PathBuf,
    sync::Mutex,
    time::Duration,
};

use cluster_sdk::{
    Connector, ConnectorContext, Context, LocalNode, Node, NodeName, Outcome, Result, Strategy,
    abi::table::{
        CompletenessCode, ExitCode, Flag, HealthCode, LevelCode, OutcomeCode, ReportCode, SectionCode,
    },
    anyhow::{Context as _, bail},
    host::{Call, ReasonBytes},
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::nodes;

/// Descriptor of the socket between a plugin process and `cluster-host`.
const PROTOCOL: RawFd = 3;

/// Reports its nodes, and then causes a [`Fault`].
#[derive(Debug)]
pub struct Breaks;

/// Config of [`Breaks`].
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BreaksConfig {
    /// Kind of the fault
    pub how: Fault,
    /// Nodes that are reported at the start, completely
    #[serde(default)]
    pub nodes: Vec<String>,
    /// Milliseconds from the start to the fault
    #[serde(default)]
    pub after_ms: u64,
    /// For `cut`: number of bytes to send before the end
    #[serde(default)]
    pub bytes: usize,
    /// For `fork`: seconds that the started program sleeps
    #[serde(default)]
    pub sleep_s: u32,
    /// Causes the fault while the config is validated
    #[serde(default)]
    pub in_validate: bool,
}

/// Fault of a plugin.
#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// Panics
    Panic,
    /// Returns an error
    Error,
    /// Writes to an invalid address
    Segv,
    /// Aborts
    Abort,
    /// Frees the same memory twice
    DoubleFree,
    /// Recurses without end
    StackOverflow,
    /// Allocates memory without end
    Oom,
    /// Runs an endless loop
    Spin,
    /// Locks a mutex twice
    Deadlock,
    /// Starts threads without end
    ThreadLeak,
    /// Opens files without end
    FdLeak,
    /// Ends the process with the status 0
    Exit,
    /// Sends a message header with a length above the limit
    LargeFrame,
    /// Sends an invalid message
    Garbage,
    /// Prints many lines, and aborts
    Noise,
    /// Starts another program, and aborts
    Fork,
    /// Sends the beginning of all possible messages, and aborts
    Cut,
    /// No fault: reports its environment, open files, limits and rights
    Describe,
}

unsafe extern "C" {
    fn malloc(bytes: usize) -> *mut c_void;
    fn free(memory: *mut c_void);
}

impl Strategy for Breaks {
    const NAME: &'static str = "breaks";
    type Config = BreaksConfig;

    fn validate(config: &BreaksConfig, _: &LocalNode) -> Vec<cluster_sdk::ConfigError> {
        if config.in_validate {
            drop(config.how.happen(config));
        }
        Vec::new()
    }

    async fn run(config: BreaksConfig, ctx: Context) -> Result<()> {
        if !config.nodes.is_empty() {
            ctx.report(cluster_sdk::View::complete(nodes(&config.nodes)?))?;
        }
        tokio::time::sleep(Duration::from_millis(config.after_ms)).await;
        if let Fault::Describe = config.how {
            ctx.degraded(describe_process()?);
            return pending().await;
        }
        config.how.happen(&config)?;
        pending().await
    }
}

impl Fault {
    #[expect(
        clippy::panic,
        clippy::print_stdout,
        clippy::print_stderr,
        clippy::disallowed_methods,
        clippy::mem_forget,
        reason = "the tests need this fault"
    )]
    fn happen(self, config: &BreaksConfig) -> Result<()> {
        match self {
            Self::Panic => panic!("boom"),
            Self::Error => bail!("the source is gone"),
            // SAFETY: none, the fault is intended.
            Self::Segv => unsafe { std::ptr::null_mut::<u8>().write_volatile(1) },
            Self::Abort => std::process::abort(),
            Self::DoubleFree => {
                // SAFETY: none, the fault is intended.
                let memory = unsafe { malloc(100) };
                for _twice in 0..2 {
                    // SAFETY: none, the second call is the intended fault.
                    unsafe { free(std::hint::black_box(memory)) };
                }
            }
            Self::StackOverflow => drop(deeper(0)),
            Self::Oom => loop {
                std::mem::forget(std::hint::black_box(vec![1_u8; 1 << 20]));
            },
            Self::Spin => loop {
                std::hint::spin_loop();
            },
            Self::Deadlock => {
                let mutex = Mutex::new(());
                let _held = mutex.lock();
                let _never = mutex.lock();
            }
            Self::ThreadLeak => loop {
                let thread = std::thread::Builder::new().stack_size(16 << 20);
                let sleep = || std::thread::sleep(Duration::from_secs(3_600));
                thread.spawn(sleep).context("starting a thread")?;
            },
            Self::FdLeak => loop {
                std::mem::forget(File::open("/dev/null").context("opening a file")?);
            },
            Self::Exit => std::process::exit(0),
            Self::LargeFrame => send(&(1_u32 << 30).to_le_bytes())?,
            Self::Garbage => send(b"\x05\0\0\0\xeeGarbage")?,
            Self::Noise => {
                for number in 0..10_000 {
                    println!("noise {number}");
                }
                eprintln!("enough");
                std::process::abort()
            }
            Self::Fork => {
                std::process::Command::new("sleep").arg(config.sleep_s.to_string()).spawn()?;
                std::process::abort()
            }
            Self::Cut => {
                let messages = messages()?;
                send(messages.get(..config.bytes).unwrap_or(&messages))?;
                std::process::abort()
            }
            Self::Describe => {}
        }
        Ok(())
    }
}

/// Returns each message that an instance can send to `cluster-host`.
fn messages() -> Result<Vec<u8>> {
    /// The variant `Call` of the messages.
    const CALL: u8 = 0;
    let reason = ReasonBytes { message: b"reason", help: b"" };
    let mut records = Vec::new();
    Node::try_new("cut@10.0.0.1")?.encode(&mut records);
    let mut messages = Vec::new();
    for call in [
        Call::Heartbeat,
        Call::Log { level: LevelCode::ERROR, target: b"module", message: b"log" },
        Call::ReportBegin { kind: ReportCode::RESET, completeness: CompletenessCode::COMPLETE, ttl_ms: 0 },
        Call::ReportChunk { section: SectionCode::UPSERTS, records: &records },
        Call::ReportCommit,
        Call::Status { health: HealthCode::RUNNING, reason: ReasonBytes::default(), counters: b"{}" },
        Call::Completed { op: 0, outcome: OutcomeCode::DONE, reason },
        Call::Connection { generation: 0, node: b"a@h", up: Flag::NO, reason },
        Call::ConnectionsBegin { generation: 0 },
        Call::ConnectionsChunk { records: &records },
        Call::ConnectionsCommit,
        Call::Availability { available: Flag::NO, reason },
        Call::Local { node: b"{}" },
        Call::Exited { kind: ExitCode::FAILED, reason },
    ] {
        let message = postcard::to_stdvec(&(CALL, call))?;
        messages.extend(u32::try_from(message.len())?.to_le_bytes());
        messages.extend(message);
    }
    Ok(messages)
}

fn send(bytes: &[u8]) -> Result<()> {
    // SAFETY: none, the descriptor belongs to the SDK.
    let mut protocol = unsafe { File::from_raw_fd(PROTOCOL) };
    Ok(protocol.write_all(bytes)?)
}

#[expect(unconditional_recursion, reason = "the tests need this fault")]
fn deeper(depth: u64) -> u64 {
    let room = std::hint::black_box([depth; 512]);
    deeper(depth + 1) + std::hint::black_box(room).iter().sum::<u64>()
}

/// Returns the environment, open files, limits and rights of this process.
fn describe_process() -> Result<String> {
    let mut lines: Vec<String> =
        std::env::vars().map(|(name, value)| format!("env {name}={value}")).collect();
    for entry in std::fs::read_dir("/proc/self/fd")? {
        let entry = entry?;
        let target = std::fs::read_link(entry.path()).unwrap_or_default();
        lines.push(format!("fd {} {}", entry.file_name().display(), target.display()));
    }
    for line in std::fs::read_to_string("/proc/self/limits")?.lines() {
        lines.push(format!("limit {}", line.split_whitespace().collect::<Vec<_>>().join(" ")));
    }
    for line in std::fs::read_to_string("/proc/self/status")?.lines() {
        lines.push(format!("status {}", line.split_whitespace().collect::<Vec<_>>().join(" ")));
    }
    lines.sort();
    Ok(lines.join("\n"))
}

/// Config of [`DyingOwn`] and [`DyingPersistent`].
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DyingConfig {
    /// A file with the names of the connected nodes, or with `die` to abort the process
    pub file: PathBuf,
}

macro_rules! dying {
    ($($(#[$doc:meta])* $connector:ident, $name:literal, $persist:literal;)+) => {$(
        $(#[$doc])*
        #[derive(Debug)]
        pub struct $connector(DyingConfig);

        impl Connector for $connector {
            const NAME: &'static str = $name;
            type Config = DyingConfig;
            const CONNECTIONS_PERSIST: bool = $persist;

            async fn start(config: DyingConfig, _ctx: ConnectorContext) -> Result<Self> {
                let file = config.file.clone();
                tokio::task::spawn_local(async move {
                    loop {
                        if std::fs::read_to_string(&file).is_ok_and(|text| text.trim() == "die") {
                            std::process::abort();
                        }
                        tokio::time::sleep(Duration::from_millis(10)).await;
                    }
                });
                Ok(Self(config))
            }

            async fn connect(&self, _: &Node) -> Outcome {
                Outcome::Done
            }

            async fn disconnect(&self, _: &NodeName) -> Outcome {
                Outcome::Done
            }

            async fn list(&self) -> Result<Option<Vec<NodeName>>> {
                let text = std::fs::read_to_string(&self.0.file)?;
                Ok(Some(text.split_whitespace().map(NodeName::try_new).collect::<Result<_, _>>()?))
            }
        }
    )+};
}

dying! {
    /// Aborts when its file contains `die`. Its connections end with it.
    DyingOwn, "dying-own", false;
    /// Aborts when its file contains `die`. Its connections stay open.
    DyingPersistent, "dying-persistent", true;
}
