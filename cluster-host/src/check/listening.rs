//! The default check of a found service, which connects once to each run of the application.
//!
//! Some servers count a connection that is closed without a login as an attack: after 100 in a row, `MariaDB` blocks the host.
//! So once a connection has worked, we only watch the sockets that listen on the port, and connect again when those change.
//!
//! Any program can accept a connection, and only the source knows whose the port is. While it's failing, a new socket
//! therefore doesn't pass.

use std::{collections::BTreeSet, sync::Arc};

use libcluster_engine::Application;

use super::{
    blocking::BlockingCall,
    dial::Dialer,
    failure::{AttemptFailure, FailureKind},
    sockets::{ApplicationPort, Listeners},
    time_limit::TimeLimit,
};

pub(super) struct ListeningCheck {
    port: ApplicationPort,
    scans: BlockingCall<Arc<Listeners>>,
    /// The sockets as they were before the last connection, if that has worked.
    verified: Option<BTreeSet<u64>>,
    owner: Owner,
    is_list_stale: bool,
}

/// What we know about who has the port. It only counts while the source is failing.
enum Owner {
    /// The service was listed or up when the check began, so the first sockets that pass are its own.
    Expected,
    /// The service last passed with these sockets.
    Known(BTreeSet<u64>),
    /// Its source was already failing when the check began, and it wasn't up.
    Unknown,
}

impl ListeningCheck {
    pub(super) fn new(port: ApplicationPort, scans: BlockingCall<Arc<Listeners>>) -> Self {
        Self { port, scans, verified: None, owner: Owner::Expected, is_list_stale: false }
    }

    /// Takes the application as it was when the check began.
    pub(super) fn begin(&mut self, application: &Application) {
        if application.is_list_stale && !application.has_passed {
            self.owner = Owner::Unknown;
        }
    }

    pub(super) fn follow(&mut self, application: &Application) {
        self.is_list_stale = application.is_list_stale;
    }

    pub(super) async fn ask(&mut self, dialer: &Dialer, limit: TimeLimit) -> Result<(), AttemptFailure> {
        let sockets = self.port.scan(&mut self.scans).await;
        if self.verified.as_ref() != Some(&sockets) {
            self.verified = None;
            limit.run(async { Ok(dialer.connect().await.map(drop)?) }).await?;
            self.verified = Some(sockets.clone());
        }

        if self.is_list_stale && !self.owner.has(&sockets) {
            let message = "a new socket listens on its port, and its failing source can't say whose that is";
            let help = "repair the source; 'cluster-host doctor' tests it";
            // As after a refusal, the run that we knew has ended.
            return Err(AttemptFailure::new(FailureKind::Refused, message).with_help(help));
        }
        self.owner = Owner::Known(sockets);
        Ok(())
    }
}

impl Owner {
    fn has(&self, sockets: &BTreeSet<u64>) -> bool {
        match self {
            Self::Expected => true,
            // A port that the kernel forwards has no sockets, and a server's workers may each have their own.
            Self::Known(known) => known == sockets || !known.is_disjoint(sockets),
            Self::Unknown => false,
        }
    }
}
