//! Parses `resolv.conf`: name servers, search list and options.

use std::{fs::File, io::Read as _, net::SocketAddr, path::Path, time::Duration};

use cluster_sdk::Reason;
use hickory_resolver::proto::rr::Name;

use crate::{nameserver::Nameserver, search_list::SearchList};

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

/// A parsed `resolv.conf`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ResolvConf {
    pub(crate) servers: Vec<SocketAddr>,
    pub(crate) search: SearchList,
    pub(crate) timeout: Duration,
    pub(crate) attempts: u32,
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
        }
    }

    /// Reads and parses a file.
    pub(crate) fn read(path: &Path) -> Result<Self, Reason> {
        const HELP: &str = "correct the file, or set nameservers";

        let mut bytes = Vec::new();
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)).map_err(
            |error| Reason::new(format!("cannot read {}: {error}", path.display())).with_help(HELP),
        )?;
        Self::parse(&String::from_utf8_lossy(&bytes))
            .map_err(|reason| reason.context(path.display()).with_help(HELP))
    }

    /// Parses the file's text. Like every resolver, this ignores invalid lines, unless that leaves no server.
    pub(crate) fn parse(text: &str) -> Result<Self, Reason> {
        // Prepend a line that replaces glibc's defaults with ours.
        let defaults = format!("options timeout:{TIMEOUT_SECS_DEFAULT} attempts:{ATTEMPTS_DEFAULT}\n");
        let (conf, _invalid) = resolv_conf::Config::parse_with_errors((defaults + text).as_bytes());
        let domains = conf.get_last_search_or_domain().filter_map(|name| domain(name)).take(SEARCH_MAX);
        let ndots = usize::try_from(conf.ndots).unwrap_or(NDOTS_MAX).min(NDOTS_MAX);
        Ok(Self {
            servers: servers(text)?,
            search: SearchList { domains: domains.collect(), ndots },
            timeout: Duration::from_secs(u64::from(conf.timeout).clamp(1, TIMEOUT_SECS_MAX)),
            attempts: conf.attempts.clamp(1, ATTEMPTS_MAX),
        })
    }
}

/// Returns the name servers. We parse them ourselves, because the `resolv-conf` crate rejects those with a port.
fn servers(text: &str) -> Result<Vec<SocketAddr>, Reason> {
    let mut servers = Vec::new();
    let mut errors = Vec::new();
    for (line, text) in (1..).zip(text.lines()) {
        let mut words = text.split(['#', ';']).next().unwrap_or_default().split_ascii_whitespace();
        if words.next() == Some("nameserver") {
            match words.next().unwrap_or_default().parse::<Nameserver>() {
                Ok(Nameserver(address)) => servers.push(address),
                Err(reason) => errors.push(reason.context(format_args!("line {line}"))),
            }
        }
    }
    if servers.is_empty() {
        let first_error = errors.into_iter().next();
        return Err(first_error.unwrap_or_else(|| "no line begins with \"nameserver\"".into()));
    }
    servers.truncate(SERVERS_MAX);
    Ok(servers)
}

/// Parses a search list entry, skipping the root domain because it has no effect.
fn domain(text: &str) -> Option<Name> {
    Name::from_ascii(text).ok().filter(|name| !name.is_root())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parses_a_file_of_kubernetes() {
        let text = "search prod.svc.cluster.local svc.cluster.local cluster.local\nnameserver 10.96.0.10\noptions ndots:5\n";
        let conf = ResolvConf::parse(text).unwrap();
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
        let conf = ResolvConf::parse(text).unwrap();
        assert_eq!(conf.servers, ["127.0.0.53:53".parse().unwrap(), "[::1]:5353".parse().unwrap()]);
        let domains: Vec<_> = conf.search.domains.iter().map(Name::to_ascii).collect();
        assert_eq!(domains, ["b.example", "c.example"]);
        assert_eq!((conf.search.ndots, conf.timeout, conf.attempts), (15, Duration::from_secs(1), 5));
    }

    #[test]
    fn reports_why_there_is_no_server() {
        let error = |text| ResolvConf::parse(text).unwrap_err().to_string();
        assert_eq!(error("search a.example\n"), "no line begins with \"nameserver\"");
        let wrong = error("\nnameserver dns.example\nnameserver x\n");
        assert!(wrong.starts_with("line 2: \"dns.example\" is not a valid name server address"), "{wrong}");
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(text in "(nameserver|search|options|[ :.#a-z0-9\\n\\PC]){0,40}") {
            if let Ok(conf) = ResolvConf::parse(&text) {
                prop_assert!((1..=SERVERS_MAX).contains(&conf.servers.len()));
            }
        }
    }
}
