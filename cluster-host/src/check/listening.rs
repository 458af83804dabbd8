//! The default check of a found service, which connects once to each run of the application.
//!
//! Some servers count a connection that is closed without a login as an attack: after 100 in a row, `MariaDB` blocks the host.
//! So once a connection has worked, we only watch the sockets that listen on the port, and connect again when those change.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    blocking::BlockingCall,
    dial::Dialer,
    failure::AttemptFailure,
    sockets::{ApplicationPort, Listeners},
    time_limit::TimeLimit,
};

pub(super) struct ListeningCheck {
    port: ApplicationPort,
    scans: BlockingCall<Arc<Listeners>>,
    /// The sockets as they were before the last connection, if that has worked.
    verified: Option<BTreeSet<u64>>,
}

impl ListeningCheck {
    pub(super) fn new(port: ApplicationPort, scans: BlockingCall<Arc<Listeners>>) -> Self {
        Self { port, scans, verified: None }
    }

    pub(super) async fn ask(&mut self, dialer: &Dialer, limit: TimeLimit) -> Result<(), AttemptFailure> {
        let sockets = self.port.scan(&mut self.scans).await;
        if self.verified.as_ref() != Some(&sockets) {
            self.verified = None;
            limit.run(async { Ok(dialer.connect().await.map(drop)?) }).await?;
            self.verified = Some(sockets);
        }
        Ok(())
    }
}
