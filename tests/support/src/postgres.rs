//! PostgreSQL and PgBouncer on loopback, each with its own port and directory.

use std::{
    env,
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, chown},
    path::{Path, PathBuf},
    process::{Command, Output},
};

use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;

use crate::{Process, free_port};

/// The user `nobody`: both servers refuse to run as root.
const USER: u32 = 65_534;

/// PostgreSQL server. It ends when this value is dropped or the thread of the test ends.
#[derive(Debug)]
pub struct Postgres {
    directory: TempDir,
    address: &'static str,
    /// The port on which it listens.
    pub port: u16,
    process: Option<Process>,
}

/// PgBouncer in transaction mode, in front of a server. All of its clients share one server connection.
#[derive(Debug)]
pub struct PgBouncer {
    _directory: TempDir,
    port: u16,
    _process: Process,
}

impl Postgres {
    /// Creates a database whose user `postgres` needs no password, and starts its server.
    pub fn start() -> Self {
        let mut server =
            Self { directory: directory(), address: "127.0.0.1", port: free_port(), process: None };
        let data = server.data();
        let options = ["--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8", "--locale=C"];
        let created = as_user(&program("initdb")).args(options).arg("--pgdata").arg(data).output().unwrap();
        assert!(created.status.success(), "{created:?}");
        server.resume();
        server
    }

    /// Starts a streaming replica of this server.
    #[must_use]
    pub fn standby(&self) -> Self {
        self.standby_at(self.address, free_port())
    }

    /// Starts a streaming replica at an address of loopback.
    #[must_use]
    pub fn standby_at(&self, address: &'static str, port: u16) -> Self {
        let mut server = Self { directory: directory(), address, port, process: None };
        let options =
            ["--no-sync", "--write-recovery-conf", "--checkpoint=fast", "--dbname", &self.url(), "--pgdata"];
        let copied = as_user(&program("pg_basebackup")).args(options).arg(server.data()).output().unwrap();
        assert!(copied.status.success(), "{copied:?}");
        server.resume();
        server
    }

    /// Returns the connection string for the user and the database `postgres`.
    pub fn url(&self) -> String {
        format!("postgres://postgres@{}:{}/postgres?sslmode=disable", self.address, self.port)
    }

    /// Returns the directory of the Unix socket.
    pub fn socket_directory(&self) -> &Path {
        self.directory.path()
    }

    /// Writes a file that the server can read. Returns its path.
    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.data().join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        give(&path);
        path
    }

    /// Runs SQL, and returns the output.
    #[track_caller]
    pub fn run(&self, sql: &str) -> String {
        self.run_in("postgres", sql)
    }

    /// Runs SQL in another database, and returns the output.
    #[track_caller]
    pub fn run_in(&self, database: &str, sql: &str) -> String {
        printed(sql, psql(&format!("{}&dbname={database}", self.url()), sql))
    }

    /// Whether the database `postgres` has this table.
    pub fn has_table(&self, name: &str) -> bool {
        self.run(&format!("SELECT to_regclass('{name}') IS NOT NULL")) == "t"
    }

    /// Ends the server as an administrator does. Clients are disconnected.
    pub fn stop(&mut self) {
        if let Some(process) = self.process.take() {
            process.signal(Signal::INT);
            process.wait();
        }
    }

    /// Kills all processes of the server.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        self.process.take().unwrap().wait();
    }

    /// Stops all processes without closing their sockets.
    pub fn freeze(&self) {
        self.signal(Signal::STOP);
    }

    /// Starts the server again, or continues a frozen one.
    pub fn resume(&mut self) {
        if self.process.is_some() {
            return self.signal(Signal::CONT);
        }
        let listen = format!("listen_addresses={}", self.address);
        // By default, a server that is killed leaves its shared memory in /dev/shm.
        let shared_memory = "dynamic_shared_memory_type=mmap";
        let options = ["fsync=off", &listen, "max_connections=400", "shared_buffers=16MB", shared_memory];
        let mut command = as_user(&program("postgres"));
        command
            .arg("-D")
            .arg(self.data())
            .args(["-p", &self.port.to_string(), "-k"])
            .arg(self.socket_directory());
        let process = Process::start(command.args(options.iter().flat_map(|option| ["-c", option])));
        process
            .wait_for("PostgreSQL to answer", || psql(&self.url(), "SELECT").status.success().then_some(()));
        self.process = Some(process);
    }

    /// Signals the server, and then the processes of its connections.
    fn signal(&self, signal: Signal) {
        let process = self.process.as_ref().unwrap();
        let id = process.id();
        let children = fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap();
        process.signal(signal);
        for child in children.split_whitespace().filter_map(|id| Pid::from_raw(id.parse().ok()?)) {
            // It may have ended.
            kill_process(child, signal).unwrap_or_default();
        }
    }

    fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }
}

/// The processes of a frozen server would not notice the end of their parent.
impl Drop for Postgres {
    fn drop(&mut self) {
        if self.process.is_some() {
            self.kill();
        }
    }
}

impl PgBouncer {
    /// Starts a pooler that asks for no password.
    pub fn start(server: &Postgres) -> Self {
        Self::with_login(server, "trust", "")
    }

    /// Starts a pooler that checks the password of `postgres` with this `auth_type`.
    pub fn with_login(server: &Postgres, auth_type: &str, password: &str) -> Self {
        let (directory, port) = (directory(), free_port());
        let users = directory.path().join("users");
        fs::write(&users, format!("\"postgres\" \"{password}\"\n")).unwrap();
        let config = format!(
            "[databases]\n* = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\n\
             unix_socket_dir =\nauth_type = {auth_type}\nauth_file = {}\npool_mode = transaction\n\
             default_pool_size = 1\n",
            server.port,
            users.display()
        );
        let file = directory.path().join("pgbouncer.ini");
        fs::write(&file, config).unwrap();
        let process = Process::start(as_user(Path::new("/usr/sbin/pgbouncer")).arg(file));
        process.wait_line("process up");
        Self { _directory: directory, port, _process: process }
    }

    /// Returns the connection string for the user and the database `postgres`.
    pub fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres?sslmode=disable", self.port)
    }

    /// Runs SQL as another client of the pool, and returns the output.
    #[track_caller]
    pub fn run(&self, sql: &str) -> String {
        // PgBouncer refuses a login with options. Like Postgrex, this client has no name.
        printed(sql, psql(&format!("{}&options=&application_name=", self.url()), sql))
    }
}

fn psql(url: &str, sql: &str) -> Output {
    Command::new("psql")
        .args([url, "--no-psqlrc", "--tuples-only", "--no-align", "--quiet", "--command", sql])
        .env("PGCONNECT_TIMEOUT", "20")
        .env("PGOPTIONS", "-c default_transaction_read_only=off -c synchronous_commit=off")
        .output()
        .unwrap_or_else(|error| panic!("psql (package postgresql-client): {error}"))
}

#[track_caller]
fn printed(sql: &str, output: Output) -> String {
    assert!(output.status.success(), "{sql}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

fn directory() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    give(directory.path());
    directory
}

/// Gives a file to the user of the servers.
fn give(path: &Path) {
    if geteuid().is_root() && has_other_users() {
        chown(path, Some(USER), Some(USER)).unwrap();
    }
}

/// Returns a command that does not run as root, and ends with the calling thread.
fn as_user(program: &Path) -> Command {
    let mut command = Command::new("setpriv");
    let user = USER.to_string();
    if geteuid().is_root() && has_other_users() {
        command.args(["--reuid", &user, "--regid", &user, "--clear-groups"]);
    } else if geteuid().is_root() {
        command = Command::new("unshare");
        command.args(["--map-user", &user, "--map-group", &user, "setpriv"]);
    }
    command.args(["--pdeathsig", "KILL", "--"]).arg(program).current_dir("/");
    command
}

/// Whether root can become another user. The user namespaces of the tests have only one.
fn has_other_users() -> bool {
    fs::read_to_string("/proc/self/uid_map").unwrap().split_whitespace().nth(2) != Some("1")
}

/// Returns the path of a program of the server on the `PATH`, or else of the newest version of Debian.
pub fn program(name: &str) -> PathBuf {
    let path = env::var_os("PATH").unwrap_or_default();
    if let Some(initdb) = env::split_paths(&path).find_map(|it| it.join("initdb").canonicalize().ok()) {
        return initdb.with_file_name(name);
    }
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let programs = versions.map(|version| version.path().join("bin").join(name));
    programs.filter(|program| program.exists()).max().unwrap_or_else(|| {
        panic!("{name} is missing (package postgresql); install it with `make setup-test-all`")
    })
}
