//! The files of a service account in a pod.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use crate::transport::Served;

/// A directory with `token`, `ca.crt` and `namespace`. It is deleted when this value is dropped.
#[derive(Debug)]
pub struct ServiceAccount {
    directory: TempDir,
}

impl ServiceAccount {
    /// Creates the files for access to a server.
    #[must_use]
    pub fn new(served: &Served, namespace: &str, token: &str) -> Self {
        Self::with_ca(&served.ca_pem(), namespace, token)
    }

    /// Creates the files for access to a server with a certificate of this CA.
    #[must_use]
    pub fn with_ca(ca_pem: &str, namespace: &str, token: &str) -> Self {
        let directory = TempDir::new().expect("a temporary directory can be made");
        let account = Self { directory };
        account.write("namespace", namespace);
        account.write_token(token);
        account.write_ca(ca_pem);
        account
    }

    /// Returns the path of the directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Replaces the token.
    pub fn write_token(&self, token: &str) {
        self.write("token", token);
    }

    /// Replaces the CA certificate.
    pub fn write_ca(&self, pem: &str) {
        self.write("ca.crt", pem);
    }

    /// Removes a file.
    pub fn remove(&self, file: &str) {
        fs::remove_file(self.path().join(file)).expect("the file must exist");
    }

    /// Replaces a file in one step, like the kubelet. No process reads a part of the file.
    pub fn write(&self, file: &str, content: &str) {
        let new = self.path().join(format!(".{file}"));
        fs::write(&new, content).expect("the file can be written");
        fs::rename(&new, self.path().join(file)).expect("the file can be replaced");
    }
}
