//! Files that users install or deploy.

mod found_services;
mod holds;
mod install;
mod local_nodes;
mod machine;
mod manifests;
mod services;
mod short_form;
mod system_files;
