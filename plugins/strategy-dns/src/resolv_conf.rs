//! Parses `resolv.conf`: name servers, search list and options.

use std::{
    env,
    fs::File,
    io::{self, ErrorKind, Read as _},
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    time::Duration,
};

use cluster_sdk::Reason;
use hickory_resolver::proto::rr::Name;

use crate::{
    nameserver::{Nameserver, PORT},
    search_list::SearchList,
};

/// The maximum size of the file, in bytes.
const FILE_BYTES_MAX: u64 = 64 * 1024;
/// The maximum number of servers; any others are ignored. resolv.conf(5) only allows three.
const SERVERS_MAX: usize = 8;
/// The maximum length of the search list.
const SEARCH_MAX: usize = 32;
/// Limits from resolv.conf(5).
const NDOTS_MAX: usize = 15;
const TIMEOUT_SECS_MAX: u64 = 30;
const ATTEMPTS_MAX: u32 = 5;
/// The timeout and number of attempts if neither the config nor the file sets them. These are the defaults of Erlang's
/// `inet_res`, which libcluster uses.
const TIMEOUT_SECS_DEFAULT: u64 = 2;
const ATTEMPTS_DEFAULT: u32 = 3;
/// The fix for any problem with the file.
const HELP: &str = "correct the file, or set nameservers";

/// A parsed `resolv.conf`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ResolvConf {
    pub(crate) servers: Vec<SocketAddr>,
    pub(crate) search: SearchList,
    pub(crate) timeout: Duration,
    pub(crate) attempts: u32,
    /// The `use-vc` option.
    pub(crate) is_tcp_only: bool,
    /// The `no-aaaa` option.
    pub(crate) avoids_aaaa: bool,
    /// Why `servers` may not be the ones that the user meant.
    pub(crate) flaws: Vec<Reason>,
}

/// What resolv.conf(5) adds to the system's file.
#[derive(Debug, Default)]
pub(crate) struct Environment {
    /// `LOCALDOMAIN`, which replaces the search list.
    search: Option<String>,
    /// `RES_OPTIONS`, which overrides the options.
    options: Option<String>,
    /// What follows the first dot in the host name. It stands in for a missing search list.
    host_domain: Option<String>,
}

impl ResolvConf {
    /// Creates the settings for these servers and search domains.
    pub(crate) fn new(servers: Vec<SocketAddr>, search: &[String]) -> Self {
        let domains = search.iter().filter_map(|name| domain(name)).take(SEARCH_MAX).collect();
        Self {
            servers,
            search: SearchList { domains, ..SearchList::default() },
            timeout: Duration::from_secs(TIMEOUT_SECS_DEFAULT),
            attempts: ATTEMPTS_DEFAULT,
            is_tcp_only: false,
            avoids_aaaa: false,
            flaws: Vec::new(),
        }
    }

    /// Creates the settings for the `nameservers` option.
    pub(crate) fn with_nameservers(servers: &[Nameserver]) -> Result<Self, Reason> {
        Self::with_usable(servers.iter().map(Nameserver::address))
    }

    /// Reads the file that the `resolv_conf` option names.
    pub(crate) fn read(path: &Path) -> Result<Self, Reason> {
        let text = read_text(path).map_err(|error| unreadable(path, &error))?;
        Self::parse_file(path, &text, &Environment::default())
    }

    /// Reads the system's file. As in glibc, a missing one counts as empty.
    pub(crate) fn read_system(path: &Path, environment: &Environment) -> Result<Self, Reason> {
        match read_text(path) {
            Ok(text) => Self::parse_file(path, &text, environment),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Ok(Self { flaws: vec![unreadable(path, &error)], ..Self::parse("", environment)? })
            }
            Err(error) => Err(unreadable(path, &error)),
        }
    }

    fn parse_file(path: &Path, text: &str, environment: &Environment) -> Result<Self, Reason> {
        let in_file = |reason: Reason| reason.context(path.display()).with_help(HELP);
        let conf = Self::parse(text, environment).map_err(in_file)?;
        Ok(Self { flaws: conf.flaws.into_iter().map(in_file).collect(), ..conf })
    }

    /// Parses the file's text. Like every resolver, this ignores invalid lines, unless no `nameserver` line is valid.
    fn parse(text: &str, environment: &Environment) -> Result<Self, Reason> {
        let (conf, _invalid) = resolv_conf::Config::parse_with_errors(environment.around(text).as_bytes());
        let domains = conf.get_last_search_or_domain().filter_map(|name| domain(name)).take(SEARCH_MAX);
        let ndots = usize::try_from(conf.ndots).unwrap_or(NDOTS_MAX).min(NDOTS_MAX);
        Ok(Self {
            search: SearchList { domains: domains.collect(), ndots },
            timeout: Duration::from_secs(u64::from(conf.timeout).clamp(1, TIMEOUT_SECS_MAX)),
            attempts: conf.attempts.clamp(1, ATTEMPTS_MAX),
            is_tcp_only: conf.use_vc,
            avoids_aaaa: conf.no_aaaa,
            ..Self::with_usable(servers(text))?
        })
    }

    /// Creates the settings for the servers that have an address. If none is listed, resolv.conf(5) uses this machine.
    fn with_usable(listed: impl Iterator<Item = Result<SocketAddr, Reason>>) -> Result<Self, Reason> {
        let mut servers = Vec::new();
        let mut flaws = Vec::new();
        for server in listed {
            match server {
                Ok(address) => servers.push(address),
                Err(reason) => flaws.push(reason),
            }
        }
        if servers.is_empty() {
            // The user meant another server, and this machine's may not know the nodes.
            if let Some(flaw) = flaws.first() {
                return Err(flaw.clone());
            }
            servers.push((Ipv4Addr::LOCALHOST, PORT).into());
            flaws.push("no line begins with \"nameserver\"".into());
        }
        servers.truncate(SERVERS_MAX);
        flaws.truncate(SERVERS_MAX);
        Ok(Self { flaws, ..Self::new(servers, &[]) })
    }
}

impl Environment {
    /// Reads this process's variables and host name.
    pub(crate) fn current() -> Self {
        Self {
            search: env::var("LOCALDOMAIN").ok(),
            options: env::var("RES_OPTIONS").ok(),
            host_domain: resolv_conf::Config::new().get_system_domain(),
        }
    }

    /// Puts the defaults before a file's text and the overrides after it, since the last line wins.
    fn around(&self, text: &str) -> String {
        let mut lines = vec![format!("options timeout:{TIMEOUT_SECS_DEFAULT} attempts:{ATTEMPTS_DEFAULT}")];
        lines.extend(self.host_domain.iter().map(|domain| format!("search {domain}")));
        // glibc ignores a `search` line without domains, whereas the crate would empty the list.
        lines.extend(text.lines().filter(|line| line.trim() != "search").map(str::to_owned));
        lines.extend(self.search.iter().map(|domains| format!("search {domains}")));
        lines.extend(self.options.iter().map(|options| format!("options {options}")));
        lines.join("\n")
    }
}

fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(cluster_sdk::decode_lines(&bytes))
}

fn unreadable(path: &Path, error: &io::Error) -> Reason {
    Reason::new(format!("cannot read {}: {error}", path.display())).with_help(HELP)
}

/// Returns each `nameserver` line's address. We parse them ourselves, because the `resolv-conf` crate rejects a port,
/// and an interface such as `br-lan`.
fn servers(text: &str) -> impl Iterator<Item = Result<SocketAddr, Reason>> {
    (1..).zip(text.lines()).filter_map(|(number, line)| {
        let mut words = line.split(['#', ';']).next()?.split_ascii_whitespace();
        if words.next()? != "nameserver" {
            return None;
        }
        let server = words.next().unwrap_or_default().parse::<Nameserver>();
        let address = server.and_then(|server| server.address());
        Some(address.map_err(|reason| reason.context(format_args!("line {number}"))))
    })
}

/// Parses a search list entry, skipping the root domain because it has no effect.
fn domain(text: &str) -> Option<Name> {
    Name::from_ascii(text).ok().filter(|name| !name.is_root())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(text: &str) -> Result<ResolvConf, Reason> {
        ResolvConf::parse(text, &Environment::default())
    }

    #[test]
    fn parses_a_file_of_kubernetes() {
        let text = "search prod.svc.cluster.local svc.cluster.local cluster.local\nnameserver 10.96.0.10\noptions ndots:5\n";
        let conf = parse(text).unwrap();
        assert_eq!(conf.servers, ["10.96.0.10:53".parse().unwrap()]);
        let domains: Vec<_> = conf.search.domains.iter().map(Name::to_ascii).collect();
        assert_eq!(domains, ["prod.svc.cluster.local", "svc.cluster.local", "cluster.local"]);
        assert_eq!((conf.search.ndots, conf.timeout, conf.attempts), (5, Duration::from_secs(2), 3));
    }

    /// Covers comments, several servers, ports in the syntax of OpenBSD, limits and invalid lines.
    #[test]
    fn parses_all_directives_and_ignores_invalid_lines() {
        let text = "# by hand\n; too\nnameserver\t127.0.0.53 # stub\nnameserver [::1]:5353\nnameserver nonsense\n\
                    domain a.example\nsearch b.example . -- c.example # d.example\nfamily inet4\n\
                    options edns0 ndots:99 timeout:0 attempts:9 rotate ndots: timeout:x\n";
        let conf = parse(text).unwrap();
        assert_eq!(conf.servers, ["127.0.0.53:53".parse().unwrap(), "[::1]:5353".parse().unwrap()]);
        let domains: Vec<_> = conf.search.domains.iter().map(Name::to_ascii).collect();
        assert_eq!(domains, ["b.example", "c.example"]);
        assert_eq!((conf.search.ndots, conf.timeout, conf.attempts), (15, Duration::from_secs(1), 5));
    }

    #[test]
    fn names_a_server_that_it_cannot_use() {
        let expected = "line 2: \"dns.example\" is not a valid name server address";
        let alone = parse("\nnameserver dns.example\nnameserver x\n").unwrap_err();
        assert!(alone.message().starts_with(expected), "{alone}");
        let flaws = parse("\nnameserver dns.example\nnameserver 10.0.0.10\n").unwrap().flaws;
        assert!(flaws[0].message().starts_with(expected), "{flaws:?}");
    }

    /// resolv.conf(5): without the file or a `nameserver` line, "the name server on the local machine" is used.
    #[test]
    fn uses_this_machine_if_no_server_is_listed() {
        let local: [SocketAddr; 1] = ["127.0.0.1:53".parse().unwrap()];
        assert_eq!(parse("search a.example\n").unwrap().servers, local);

        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("resolv.conf");
        let conf = ResolvConf::read_system(&path, &Environment::default()).unwrap();
        assert_eq!(conf.servers, local);
        assert!(conf.flaws[0].message().starts_with("cannot read "), "{conf:?}");
        assert!(ResolvConf::read(&path).is_err(), "the path in the option may be misspelled");
    }

    /// The expected values are those of glibc's `res_vinit_1`.
    #[test]
    fn the_variables_override_the_file_and_the_file_overrides_the_host_name() {
        for (text, variable, expected) in [
            ("", None, "host.test"),
            ("domain file.test", None, "file.test"),
            ("search ", None, "host.test"),
            ("search .", None, ""),
            ("search file.test", Some("a.test b.test"), "a.test b.test"),
            ("search file.test", Some(""), ""),
        ] {
            let environment = Environment {
                search: variable.map(str::to_owned),
                options: Some("timeout:7".to_owned()),
                host_domain: Some("host.test".to_owned()),
            };
            let conf =
                ResolvConf::parse(&format!("options timeout:1 attempts:4\n{text}"), &environment).unwrap();
            let domains: Vec<_> = conf.search.domains.iter().map(Name::to_ascii).collect();
            assert_eq!(domains.join(" "), expected);
            assert_eq!((conf.timeout, conf.attempts), (Duration::from_secs(7), 4));
        }
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(text in "(nameserver|search|options|[ :.#a-z0-9\\n\\PC]){0,40}") {
            if let Ok(conf) = parse(&text) {
                prop_assert!((1..=SERVERS_MAX).contains(&conf.servers.len()));
            }
        }
    }
}
