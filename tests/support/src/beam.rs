//! An Erlang node under test. Tests control it by expressions that it evaluates.

use std::{
    cell::RefCell,
    collections::{BTreeSet, VecDeque},
    env,
    fs::{self, File},
    io::{BufRead as _, BufReader, Write as _},
    path::{Path, PathBuf},
    process::{ChildStdin, ChildStdout, Command, Stdio},
    sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError},
    thread,
};

use rustix::process::Signal;
use tempfile::TempDir;

use crate::{DEADLINE, Process, need, now, pause, tied};

/// Arguments that save CPU time, because many nodes run on one machine.
const ONE_SCHEDULER: &[&str] = &["+S", "1:1", "+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none"];

/// An Erlang node. It ends when this value is dropped or the thread of the test ends.
#[derive(Debug)]
pub struct Beam {
    node: String,
    command: Vec<String>,
    epmd_port: u16,
    home: TempDir,
    instance: RefCell<Instance>,
}

/// A running process of the node.
#[derive(Debug)]
struct Instance {
    process: Process,
    commands: ChildStdin,
    output: Arc<Output>,
}

/// Output of the node. A thread reads it.
#[derive(Debug, Default)]
struct Output {
    messages: Mutex<Messages>,
    changed: Condvar,
}

/// The output by the kind of its lines.
#[derive(Debug, Default)]
struct Messages {
    answers: VecDeque<Result<String, String>>,
    nodedowns: Vec<String>,
    log: Vec<String>,
    ended: bool,
}

impl Beam {
    /// Starts a node, and does not wait until it is ready. The methods that evaluate expressions do.
    pub fn start(arguments: &[&str], epmd_port: u16) -> Self {
        need("erl", "erlang-base");
        let code = code().to_str().unwrap();
        let fixed = ["erl", "-noinput", "-start_epmd", "false", "-pa", code, "-s", "steered"];
        Self::run([&fixed, ONE_SCHEDULER, arguments].concat(), epmd_port)
    }

    fn run(command: Vec<&str>, epmd_port: u16) -> Self {
        let name =
            command.iter().skip_while(|argument| !matches!(**argument, "-name" | "-sname" | "--name")).nth(1);
        let node = (*name.expect("the arguments must contain a node name")).to_owned();
        let command: Vec<String> = command.into_iter().map(str::to_owned).collect();
        let home = tempfile::tempdir().unwrap();
        let instance = RefCell::new(Instance::start(&command, epmd_port, home.path()));
        Self { node, command, epmd_port, home, instance }
    }

    /// Starts a node that has ended again.
    pub fn restart(&mut self) {
        assert!(self.ended(), "{} is still running", self.node);
        *self.instance.get_mut() = Instance::start(&self.command, self.epmd_port, self.home.path());
    }

    /// Returns the name with which the node was started.
    pub fn node(&self) -> &str {
        &self.node
    }

    /// Evaluates an expression, and returns its value. The expression must end with a full stop.
    #[track_caller]
    pub fn eval(&self, expression: &str) -> String {
        match self.try_eval(expression) {
            Ok(value) => value,
            Err(error) => panic!("{} cannot evaluate {expression}: {error}\n{}", self.node, self.log()),
        }
    }

    #[track_caller]
    fn try_eval(&self, expression: &str) -> Result<String, String> {
        self.command(expression);
        self.answer()
    }

    /// Sends an expression, and does not wait for its value. [`Beam::answer`] does.
    pub fn command(&self, expression: &str) {
        self.await_ready();
        // If the node has ended, `answer` returns an error.
        let _written = writeln!(self.instance.borrow_mut().commands, "{expression}");
    }

    /// Returns the value of the next expression that was sent.
    #[track_caller]
    pub fn answer(&self) -> Result<String, String> {
        let output = Arc::clone(&self.instance.borrow().output);
        let answer = output.wait(|messages| messages.answers.pop_front());
        answer.unwrap_or_else(|error| panic!("{}: {error}\n{}", self.node, self.log()))
    }

    /// Waits until the node has started, and other nodes can connect to it.
    #[track_caller]
    pub fn await_ready(&self) {
        let output = Arc::clone(&self.instance.borrow().output);
        if let Err(error) = output.wait(|messages| messages.ready().then_some(())) {
            panic!("{} does not start: {error}\n{}", self.node, self.log());
        }
    }

    /// Returns the visible nodes that this node is connected to.
    #[track_caller]
    pub fn nodes(&self) -> BTreeSet<String> {
        names(&self.eval("nodes()."))
    }

    /// Returns the hidden nodes that this node is connected to.
    #[track_caller]
    pub fn hidden(&self) -> BTreeSet<String> {
        names(&self.eval("nodes(hidden)."))
    }

    /// Waits until the node is connected to exactly these visible nodes.
    #[track_caller]
    pub fn wait_nodes<T: AsRef<str>>(&self, nodes: impl IntoIterator<Item = T>) {
        let nodes: BTreeSet<String> = nodes.into_iter().map(|node| node.as_ref().to_owned()).collect();
        self.wait_until(&format!("connections to {nodes:?}"), || self.nodes() == nodes);
    }

    /// Waits until a condition is met.
    #[track_caller]
    pub fn wait_until(&self, what: &str, mut is_met: impl FnMut() -> bool) {
        let deadline = now() + DEADLINE;
        while !is_met() {
            if now() > deadline || self.ended() {
                let nodes = self.try_eval("nodes(connected).");
                panic!("{} waiting for {what}; connected to {nodes:?}\n{}", self.node, self.log());
            }
            pause();
        }
    }

    /// Returns the visible nodes that this node has lost since its last start, with the reasons.
    pub fn nodedowns(&self) -> Vec<String> {
        self.instance.borrow().output.lock().nodedowns.clone()
    }

    /// Returns the log: all output that is not the value of an expression.
    pub fn log(&self) -> String {
        let errors = fs::read_to_string(self.home.path().join("errors")).unwrap_or_default();
        let mut lines = self.instance.borrow().output.lock().log.clone();
        lines.extend(errors.lines().map(str::to_owned));
        lines.join("\n")
    }

    /// Kills the node with SIGKILL, and waits for its end.
    pub fn kill(&self) {
        self.signal(Signal::KILL);
        self.wait_end();
    }

    /// Stops the node with SIGTERM, and waits for its end.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
        self.wait_end();
    }

    /// Freezes the node with SIGSTOP. It keeps its connections, but does not respond.
    pub fn freeze(&self) {
        self.signal(Signal::STOP);
    }

    /// Lets a frozen node continue.
    pub fn thaw(&self) {
        self.signal(Signal::CONT);
    }

    fn signal(&self, signal: Signal) {
        self.instance.borrow().process.signal(signal);
    }

    #[track_caller]
    fn wait_end(&self) {
        self.instance.borrow().process.wait();
    }

    fn ended(&self) -> bool {
        self.instance.borrow().process.ended().is_some()
    }
}

impl Instance {
    fn start(command: &[String], epmd_port: u16, home: &Path) -> Self {
        let (program, arguments) = command.split_first().expect("a program");
        let mut child = tied(program)
            .args(arguments)
            .env("ERL_EPMD_PORT", epmd_port.to_string())
            .env("HOME", home)
            .env("LC_ALL", "C.UTF-8")
            .env_remove("ERL_FLAGS")
            .env_remove("ERL_AFLAGS")
            .env_remove("ERL_ZFLAGS")
            .current_dir(home)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(home.join("errors")).unwrap())
            .spawn()
            .unwrap_or_else(|error| panic!("setpriv (package util-linux) cannot be run: {error}"));
        let commands = child.stdin.take().unwrap();
        let stdout = child.stdout.take().unwrap();
        let output = Arc::new(Output::default());
        let reader = Arc::clone(&output);
        thread::spawn(move || reader.read(stdout));
        Self { process: Process::from(child), commands, output }
    }
}

impl Output {
    fn lock(&self) -> MutexGuard<'_, Messages> {
        self.messages.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read(&self, stdout: ChildStdout) {
        for line in BufReader::new(stdout).lines().map_while(Result::ok) {
            self.lock().add(line);
            self.changed.notify_all();
        }
        self.lock().ended = true;
        self.changed.notify_all();
    }

    /// Calls `find` after each new line, until it returns a value. Fails if the node ends, or after the
    /// deadline.
    fn wait<T>(&self, mut find: impl FnMut(&mut Messages) -> Option<T>) -> Result<T, &'static str> {
        let deadline = now() + DEADLINE;
        let mut messages = self.lock();
        loop {
            if let Some(found) = find(&mut messages) {
                return Ok(found);
            }
            let left = deadline.saturating_duration_since(now());
            if messages.ended {
                return Err("the node has ended");
            } else if left.is_zero() {
                return Err("the node does not respond");
            }
            messages = self.changed.wait_timeout(messages, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl Messages {
    /// Whether the node has started. The first line of the log is then `ready`.
    fn ready(&self) -> bool {
        self.log.first().is_some_and(|line| line == "ready")
    }

    fn add(&mut self, line: String) {
        match line.split_once(' ') {
            Some(("=", "ready")) => self.log.insert(0, "ready".to_owned()),
            Some(("=", value)) => self.answers.push_back(Ok(value.to_owned())),
            Some(("!", error)) => self.answers.push_back(Err(error.to_owned())),
            Some(("-", node)) => {
                if let Some(visible) = node.strip_prefix("visible ") {
                    self.nodedowns.push(visible.to_owned());
                }
                self.log.push(line);
            }
            _ => self.log.push(line),
        }
    }
}

/// Returns the atoms of an Erlang list.
fn names(list: &str) -> BTreeSet<String> {
    let atoms = list.trim_matches(['[', ']']).split(',').map(|atom| atom.trim_matches('\''));
    atoms.filter(|atom| !atom.is_empty()).map(str::to_owned).collect()
}

/// Compiles the module `steered`, and returns its directory.
fn code() -> &'static Path {
    static CODE: OnceLock<PathBuf> = OnceLock::new();
    CODE.get_or_init(|| {
        need("erlc", "erlang-base");
        let directory = env::current_exe().unwrap().with_file_name("steered");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/steered.erl");
        fs::create_dir_all(&directory).unwrap();
        let scratch = tempfile::tempdir_in(&directory).unwrap();
        let compiled = Command::new("erlc").arg("-o").arg(scratch.path()).arg(source).output().unwrap();
        assert!(compiled.status.success(), "{}", String::from_utf8_lossy(&compiled.stdout));
        // Other tests may load the module at the same time, so replace it atomically.
        fs::rename(scratch.path().join("steered.beam"), directory.join("steered.beam")).unwrap();
        directory
    })
}
