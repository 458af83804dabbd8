//! `cluster-host plugins new`: creates a Rust project for a new plugin, with a test.

mod name;
mod sdk;

use std::{
    env::consts::DLL_SUFFIX,
    fs::{self, DirBuilder, File},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context as _, Result, ensure};

use self::sdk::Sdk;
use crate::cli::print_error;

const EXAMPLES: &str = "\
Examples:
  cluster-host plugins new inventory            # ./strategy-inventory, which looks up the nodes repeatedly
  cluster-host plugins new feed --watch         # ./strategy-feed, which receives changes
  cluster-host plugins new store --registry     # ./strategy-store, whose nodes meet in a store
  cluster-host plugins new tunnel --connector   # ./connector-tunnel, which makes connections

Guide: docs/plugins/writing-a-strategy.md";

/// Create a Rust project for a new strategy or connector, with a test
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct NewArgs {
    /// Name of the strategy or connector: lower case letters, digits, '-' and '_'
    #[arg(value_parser = name::parse)]
    name: String,
    #[command(flatten)]
    kind: KindArgs,
    /// Directory of the new project [default: strategy-NAME or connector-NAME]
    #[arg(long, value_name = "DIR")]
    path: Option<PathBuf>,
    /// Source of cluster-sdk: the git URL of libcluster-rs, or a checkout [default: the checkout that contains the new
    /// project]
    #[arg(long, value_name = "URL|PATH", env = "CLUSTER_HOST_SDK", hide_env_values = true)]
    sdk: Option<Sdk>,
}

#[derive(Debug, Clone, Copy, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "one flag for each kind; at most one is set")]
#[group(multiple = false)]
struct KindArgs {
    /// Create a strategy that looks up the nodes repeatedly (default)
    #[arg(long)]
    poll: bool,
    /// Create a strategy that receives changes from its source
    #[arg(long)]
    watch: bool,
    /// Create a strategy whose nodes meet in a store, such as a database
    #[arg(long)]
    registry: bool,
    /// Create a connector
    #[arg(long)]
    connector: bool,
}

/// The parts of a new project that depend on the kind of plugin.
struct CrateTemplate {
    /// `strategy` or `connector`.
    word: &'static str,
    /// What the project's example does.
    what: &'static str,
    code: &'static str,
    tests: &'static str,
    /// The daemon's config file.
    cluster: &'static str,
    /// Valid options, for `plugins test` and `discover`.
    config: &'static str,
    /// Whether `cluster-host discover` can run the example.
    can_discover: bool,
}

const POLL: CrateTemplate = CrateTemplate {
    word: "strategy",
    what: "Each address of a host name is a node.",
    code: include_str!("../../../templates/poll/lib.rs"),
    tests: include_str!("../../../templates/poll/tests.rs"),
    cluster: include_str!("../../../templates/cluster.toml.strategy"),
    config: "{ host = \"localhost\" }",
    can_discover: true,
};
const WATCH: CrateTemplate = CrateTemplate {
    what: "It follows a registry over TCP.",
    code: include_str!("../../../templates/watch/lib.rs"),
    tests: include_str!("../../../templates/watch/tests.rs"),
    config: "{ registry = \"127.0.0.1:7000\" }",
    ..POLL
};
const REGISTRY: CrateTemplate = CrateTemplate {
    word: "strategy",
    what: "The nodes meet in a directory, which stands for your store.",
    code: include_str!("../../../templates/registry/lib.rs"),
    tests: include_str!("../../../templates/registry/tests.rs"),
    cluster: include_str!("../../../templates/cluster.toml.registry"),
    config: "{ directory = \"/tmp\" }",
    can_discover: true,
};
const CONNECTOR: CrateTemplate = CrateTemplate {
    word: "connector",
    what: "It connects nodes by TCP.",
    code: include_str!("../../../templates/connector/lib.rs"),
    tests: include_str!("../../../templates/connector/tests.rs"),
    cluster: include_str!("../../../templates/cluster.toml.connector"),
    config: "{ port = 9000 }",
    can_discover: false,
};

/// Our own strategies and connectors, whether or not they're installed here. A test compares them with the reference.
const SHIPPED_NAMES: &str = "authenticated_gossip dns docker ec2 ecs epmd erlang erlang_hosts exec file gossip http \
                             kubernetes kubernetes_dns kubernetes_dns_srv local_epmd postgres stdio tcp";

/// The modes before the umask. Root's commands only use the project's `cluster.toml` if nobody else can change it.
const DIRECTORY_MODE: u32 = 0o755;
const FILE_MODE: u32 = 0o644;

/// Runs the command.
///
/// # Errors
/// Fails if there's no SDK to depend on, or if a file already exists or can't be written.
/// Any files written up to that point are left in place.
pub(super) fn new(args: &NewArgs, out: &mut dyn Write) -> Result<ExitCode> {
    let kind = match args.kind {
        KindArgs { watch: true, .. } => &WATCH,
        KindArgs { registry: true, .. } => &REGISTRY,
        KindArgs { connector: true, .. } => &CONNECTOR,
        _ => &POLL,
    };
    let crate_name = format!("{}-{}", kind.word, args.name);
    let directory = args.path.clone().unwrap_or_else(|| PathBuf::from(&crate_name));
    ensure_free(&directory)?;
    let checkout = Sdk::of_checkout_around(&directory);
    let sdk = args.sdk.as_ref().or(checkout.as_ref()).context(
        "cluster-sdk isn't on crates.io yet, and the new project isn't inside a checkout; pass --sdk with the git URL \
         of libcluster-rs, or with the path of a checkout",
    )?;
    create_directory(&directory).with_context(|| directory.display().to_string())?;

    // Unless the project is its own workspace, Cargo would look for it in the checkout's workspace.
    let mut manifest = include_str!("../../../templates/cargo.toml.template").to_owned();
    if checkout.is_some() {
        manifest.push_str("\n[workspace]\n");
    }

    let library = crate_name.replace('-', "_");
    let file = format!("lib{library}{DLL_SUFFIX}");
    let test = format!("cluster-host plugins test target/debug/{file} --config '{}'", kind.config);
    let attempt = if kind.can_discover {
        format!("cluster-host discover {} --config '{}'", args.name, kind.config)
    } else {
        format!("cluster-host strategies {}", args.name)
    };

    // The SDK's path or URL comes last, because it could contain any of the other placeholders.
    let values = [
        ("newcomer", args.name.as_str()),
        ("Newcomer", &name::type_name(&args.name)),
        ("@CRATE@", &crate_name),
        ("@FILE@", &file),
        ("@WORD@", kind.word),
        ("@WHAT@", kind.what),
        ("@TRY@", &attempt),
        ("@CONFIG@", kind.config),
        ("@TEST@", &test),
        ("@RUST@", env!("CARGO_PKG_RUST_VERSION")),
        ("@SDK@", &sdk.dependency()),
    ];
    for (name, template) in [
        ("Cargo.toml", manifest.as_str()),
        ("clippy.toml", include_str!("../../../templates/clippy.toml.template")),
        (".gitignore", include_str!("../../../templates/gitignore.template")),
        ("release.sh", include_str!("../../../templates/release.sh")),
        (".github/workflows/release.yml", include_str!("../../../templates/release.yml")),
        ("README.md", include_str!("../../../templates/README.md.template")),
        ("cluster.toml", kind.cluster),
        ("src/lib.rs", kind.code),
        ("src/tests.rs", kind.tests),
    ] {
        let text = values.iter().fold(template.to_owned(), |text, (name, value)| text.replace(name, value));
        write(&directory.join(name), text.as_bytes())?;
    }
    // Copy the lock file, so that the project uses the same dependency versions as the SDK.
    if let Some(lock) = sdk.lock() {
        write(&directory.join("Cargo.lock"), &lock)?;
    }
    if SHIPPED_NAMES.split(' ').any(|name| name == args.name) {
        print_error(&format_args!(
            "warning: cluster-host already has {}, which this plugin would replace; consider another name",
            args.name
        ));
    }
    let shown = directory.display();
    writeln!(out, "{shown}: a {} {}, ready to build. Next:", kind.word, args.name)?;
    writeln!(out, "  cd {shown} && cargo test && cargo build")?;
    writeln!(out, "  {test}")?;
    writeln!(out, "  mkdir -p plugins && cp target/debug/{file} plugins/")?;
    writeln!(out, "  {attempt}")?;
    Ok(ExitCode::SUCCESS)
}

fn ensure_free(directory: &Path) -> Result<()> {
    let shown = directory.display();
    match fs::read_dir(directory) {
        Ok(mut entries) => {
            ensure!(entries.next().is_none(), "{shown} is not empty; choose another directory with --path");
            Ok(())
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error).with_context(|| format!("{shown}; choose another directory with --path")),
    }
}

fn write(path: &Path, text: &[u8]) -> Result<()> {
    let written = path.parent().map_or(Ok(()), create_directory);
    let written = written.and_then(|()| {
        File::options().write(true).create_new(true).mode(FILE_MODE).open(path)?.write_all(text)
    });
    written.with_context(|| path.display().to_string())
}

fn create_directory(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_in_the_reference_counts_as_shipped() {
        let reference = include_str!("../../../../docs/reference/configuration.md");
        let names: Vec<_> =
            reference.lines().filter_map(|line| line.strip_prefix("### `")?.strip_suffix('`')).collect();

        assert!(names.contains(&"gossip"));
        for name in names {
            assert!(SHIPPED_NAMES.split(' ').any(|shipped| shipped == name), "{name}");
        }
    }
}
