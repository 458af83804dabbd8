//! `cluster-host keygen`

use std::{
    fs::File,
    io::{ErrorKind, Write},
    os::unix::fs::OpenOptionsExt as _,
    path::PathBuf,
    process::ExitCode,
};

use anyhow::{Context as _, Result, anyhow};

/// Matches the size of the keys derived from the secret.
const SECRET_BYTES: usize = 32;

/// Create a random secret for a cluster
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it once for each cluster, and copy the file to all machines.

Examples:
  cluster-host keygen secret
  sudo install -o cluster-host -m 400 secret /etc/cluster-host/    # for the systemd service")]
pub(super) struct KeygenArgs {
    /// File to create; only its owner will be able to read it [default: standard output]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
}

pub(super) fn keygen(args: &KeygenArgs, out: &mut dyn Write) -> Result<ExitCode> {
    let mut bytes = [0; SECRET_BYTES];
    getrandom::fill(&mut bytes).map_err(|error| anyhow!("cannot get random bytes: {error}"))?;
    let line = bytes.map(|byte| format!("{byte:02x}")).concat() + "\n";
    let Some(path) = &args.file else {
        out.write_all(line.as_bytes())?;
        return Ok(ExitCode::SUCCESS);
    };
    let file = File::options().write(true).create_new(true).mode(0o600).open(path);
    match file.and_then(|mut file| file.write_all(line.as_bytes())) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            Err(anyhow!("{} exists, and a cluster may use it; choose another name", path.display()))
        }
        written => {
            written.map(|()| ExitCode::SUCCESS).with_context(|| format!("cannot write {}", path.display()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn never_replaces_a_secret() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("secret");
        let args = KeygenArgs { file: Some(file.clone()) };
        keygen(&args, &mut Vec::new()).unwrap();
        let first = std::fs::read(&file).unwrap();

        keygen(&args, &mut Vec::new()).unwrap_err();
        assert_eq!(std::fs::read(&file).unwrap(), first);
    }
}
