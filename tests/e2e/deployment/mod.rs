//! Files that users install or deploy.

mod install;
mod manifests;
mod system_files;
