//! The daemons on this machine, for the commands that are about all of its services.

use std::{fs, path::Path, sync::Arc};

use cluster_client::{Client, Error as ClientError, ErrorKind, Instance};
use cluster_core::{Member, SERVICE_ATTRIBUTE};
use futures_util::future::join_all;

use super::{ApiArgs, CommandError, print_error};
use crate::{
    config::{file_nodes, system_file},
    text::{joined, prefixed},
};

/// A daemon that runs on this machine, or that should.
pub(super) struct LocalDaemon {
    /// `None` for the unnamed daemon.
    pub(super) instance: Option<Instance>,
    pub(super) client: Client,
    /// Its node, or `None` if it's a watcher.
    pub(super) node: Result<Option<Arc<Member>>, ClientError>,
    /// The shared file that has its table.
    file: Option<String>,
}

impl LocalDaemon {
    async fn ask(instance: Option<Instance>, client: Client) -> Self {
        let members = client.members().await;
        let node = members.map(|list| list.members.into_iter().find(|member| member.is_self));
        Self { instance, client, node, file: None }
    }

    async fn at_default_socket(instance: Option<Instance>) -> Self {
        let client = Client::local(instance.as_ref());
        Self::ask(instance, client).await
    }

    pub(super) fn member(&self) -> Option<&Member> {
        self.node.as_ref().ok()?.as_deref()
    }

    /// Returns what `--instance` needs to select this daemon. The unnamed one answers to the name of its service.
    fn selector(&self) -> Option<String> {
        let service = || Some(self.member()?.attributes.get(SERVICE_ATTRIBUTE)?.to_owned());
        self.instance.as_ref().map(ToString::to_string).or_else(service)
    }

    pub(super) fn label(&self) -> String {
        self.selector().unwrap_or_else(|| "the unnamed daemon".to_owned())
    }

    /// Says what to do about a daemon that doesn't answer.
    pub(super) fn advice(&self, error: &ClientError) -> String {
        if error.kind != ErrorKind::NotRunning {
            return error.help.clone().unwrap_or_else(|| "see its log".to_owned());
        }
        let name = self.instance.as_ref();
        match &self.file {
            Some(file) if system_file(None) != Path::new(file) => {
                format!("run 'cluster-host run --config {file}{}'", prefixed(" --instance ", name))
            }
            _ => format!("run 'systemctl enable --now cluster-host{}'", prefixed("@", name)),
        }
    }
}

impl ApiArgs {
    /// Whether the command line names one daemon.
    pub(super) fn selects_one(&self) -> bool {
        self.address.is_some() || self.instance.is_some()
    }

    /// Returns the daemon that the command line names, or else all of the machine's. Fails unless one of them answers.
    pub(super) async fn daemons(&self) -> Result<Vec<LocalDaemon>, CommandError> {
        let mut daemons = if self.selects_one() {
            vec![LocalDaemon::ask(self.instance.clone(), self.client().await?).await]
        } else {
            all().await
        };
        if daemons.iter().all(|daemon| daemon.node.is_err()) {
            daemons.swap_remove(0).node?;
        }
        Ok(daemons)
    }
}

/// Returns the daemons that have a socket, followed by those that only have a table in one of their files.
async fn all() -> Vec<LocalDaemon> {
    let mut daemons = with_sockets().await;
    let answers = join_all(daemons.iter().filter(|it| it.node.is_ok()).map(|it| it.client.daemon())).await;
    let mut files = Vec::from_iter(answers.into_iter().filter_map(|daemon| daemon.ok()?.config_file));
    files.sort();
    files.dedup();

    for file in files {
        let names = file_nodes(file.as_ref()).unwrap_or_else(|error| {
            print_error(&format_args!("warning: {file} may have services without a daemon: {error}"));
            Vec::new()
        });
        // In a file without `[services]`, the daemon that has named it runs `[node]`.
        if names.iter().all(Option::is_none) {
            continue;
        }
        for instance in names.iter().map(|name| name.as_ref()?.parse().ok()) {
            if !daemons.iter().any(|daemon| daemon.instance == instance) {
                daemons.push(LocalDaemon::at_default_socket(instance.clone()).await);
            }
            for daemon in daemons.iter_mut().filter(|daemon| daemon.instance == instance) {
                daemon.file = Some(file.clone());
            }
        }
    }
    daemons
}

async fn with_sockets() -> Vec<LocalDaemon> {
    let mut instances = Instance::all();
    for instance in enabled_with_own_file().map(Some) {
        if !instances.contains(&instance) {
            instances.push(instance);
        }
    }

    // Without any daemon, the error is about the usual one.
    if instances.is_empty() {
        instances.push(None);
    }
    join_all(instances.into_iter().map(LocalDaemon::at_default_socket)).await
}

/// Returns the instances that systemd starts at boot with a file of their own. A stopped one has no other trace.
fn enabled_with_own_file() -> impl Iterator<Item = Instance> {
    let links = fs::read_dir("/etc/systemd/system/multi-user.target.wants").into_iter().flatten().flatten();
    let instances = links.filter_map(|link| {
        link.file_name().to_str()?.strip_prefix("cluster-host@")?.strip_suffix(".service")?.parse().ok()
    });
    instances.filter(|instance| system_file(Some(instance)) != system_file(None))
}

/// Returns the instance whose socket reaches a service. That's none if the unnamed daemon runs it.
pub(super) async fn resolve(name: Option<&Instance>) -> Option<Instance> {
    let name = name?.clone();
    if Instance::all().contains(&Some(name.clone())) {
        return Some(name);
    }
    let unnamed = LocalDaemon::at_default_socket(None).await;
    (unnamed.selector() != Some(name.to_string())).then_some(name)
}

/// Names the daemons that answer, for an error about one that doesn't, or that has no node.
pub(super) async fn choices() -> Option<String> {
    let daemons = with_sockets().await;
    let names = joined(daemons.iter().filter(|it| it.node.is_ok()).filter_map(LocalDaemon::selector), ", ");
    (!names.is_empty()).then(|| format!("on this machine, --instance can select: {names}"))
}
