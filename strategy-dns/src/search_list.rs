//! Search list of `resolv.conf`: the absolute names that a relative name can stand for.

use hickory_resolver::proto::rr::Name;

/// Search list of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct SearchList {
    /// Domains to append, in this order.
    pub(crate) domains: Vec<Name>,
    /// Option `ndots`. If it is 0, also a name without a dot is first tried as it is written.
    pub(crate) ndots: usize,
}

impl SearchList {
    /// Returns the absolute names to look up, in order. A name with a trailing dot is already absolute.
    ///
    /// A name with a dot is first tried as it is written, whatever `ndots` is. `inet_res` of Erlang does the
    /// same, so libcluster finds the same nodes.
    pub(crate) fn candidates(&self, name: &Name) -> Vec<Name> {
        let mut absolute = name.clone();
        absolute.set_fqdn(true);
        if name.is_fqdn() {
            return vec![absolute];
        }
        // A name that is too long with the domain cannot exist.
        let appended = self.domains.iter().filter_map(|domain| name.clone().append_domain(domain).ok());
        let mut candidates: Vec<Name> = appended
            .map(|mut name| {
                name.set_fqdn(true);
                name
            })
            .collect();
        let dots = name.iter().count().saturating_sub(1);
        let index = if dots > 0 || self.ndots == 0 { 0 } else { candidates.len() };
        candidates.insert(index, absolute);
        let mut tried: Vec<Name> = Vec::new();
        candidates.retain(|name| {
            let is_new = !tried.contains(name);
            tried.push(name.clone());
            is_new
        });
        candidates
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(name: &str, domains: &[&str], ndots: usize, expected: &[&str]) {
        let parse = |text: &&str| Name::from_ascii(text).unwrap();
        let search = SearchList { domains: domains.iter().map(parse).collect(), ndots };
        let found: Vec<_> = search.candidates(&parse(&name)).iter().map(Name::to_ascii).collect();
        assert_eq!(found, expected);
    }

    /// The expected order is that of resolv.conf(5), and for names with a dot that of `inet_res:getbyname/2`
    /// in OTP 25.
    #[test]
    fn tries_the_names_in_order() {
        let kubernetes = ["ns.svc.cluster.local", "svc.cluster.local", "cluster.local"];
        check("app.", &kubernetes, 5, &["app."]);
        check("app", &["a.example", "b.example"], 1, &["app.a.example.", "app.b.example.", "app."]);
        check("app.x", &["a.example"], 1, &["app.x.", "app.x.a.example."]);
        check("app", &["a.example"], 0, &["app.", "app.a.example."]);
        check("app", &[], 1, &["app."]);
        check("app", &["a.", "A.", "."], 1, &["app.a.", "app."]);
        let tried =
            ["app.x.", "app.x.ns.svc.cluster.local.", "app.x.svc.cluster.local.", "app.x.cluster.local."];
        check("app.x", &kubernetes, 5, &tried);
    }
}
