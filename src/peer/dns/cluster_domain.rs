//! Finds the cluster's DNS domain, so that manifests written for `cluster.local` work everywhere.
//!
//! The kubelet makes `NAMESPACE.svc.DOMAIN` a pod's first search domain. A name in
//! `NAMESPACE.svc.cluster.local` then stands for the same name there. A relative name would not do:
//! until its Service lists a pod, the queries leave the cluster, and may find a wildcard record.
//!
//! But some clusters' DNS serves only `cluster.local`, whatever their kubelet says. So the domain
//! is tested with a name that every cluster has, that of its API server.

use crate::peer::dns::etc_files::{SearchOrder, is_in_hosts_file};
use crate::peer::dns::nameserver_set::NameserverSet;
use crate::peer::dns::nameservers::Family;
use crate::peer::dns::system::Platform;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

const USUAL_DOMAIN: &str = "cluster.local";

/// A query for a domain that the cluster does not serve may go unanswered, and holds up the start.
const MAX_FIRST_TEST: Duration = Duration::from_secs(2);

pub struct ClusterDomain {
    platform: Arc<dyn Platform>,
    search_list: Vec<String>,
    /// The more likely domain at the last test.
    choice: Option<(String, DomainEvidence)>,
}

/// What DNS says of the API server's name in one domain, the least promising first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum DomainEvidence {
    Denied,
    /// Better than a denial, after which a pod would take its group for empty.
    NoAnswer,
    /// A wildcard record, unless the pod has been told of another way to the API server.
    OtherAddress,
    Confirmed,
}

impl ClusterDomain {
    pub fn new(platform: Arc<dyn Platform>) -> Self {
        let search_list = SearchOrder::read(platform.open("/etc/resolv.conf"), ".").search_list;
        Self { platform, search_list, choice: None }
    }

    /// The name to look up in place of the `written` one. Each call asks DNS anew, until a domain
    /// is confirmed, or the names so far have listed this pod.
    pub fn real_name(&mut self, written: &str, is_pod_listed: bool) -> String {
        let Some((stem, kubelets_domain)) = self.split(written) else { return written.to_owned() };

        let is_certain = |evidence| is_pod_listed || evidence == DomainEvidence::Confirmed;
        let certain = self.choice.take().filter(|&(_, evidence)| is_certain(evidence));
        let choice = certain.unwrap_or_else(|| self.choose(kubelets_domain));

        let (domain, _) = self.choice.insert(choice);
        format!("{stem}{domain}.")
    }

    /// The name without `cluster.local`, and the kubelet's domain, if that may replace it.
    fn split(&self, written: &str) -> Option<(String, String)> {
        let (namespace, kubelets_domain) = self.search_list.first()?.split_once(".svc.")?;
        let usual_search_domain = format!("{namespace}.svc.{USUAL_DOMAIN}");

        let name = written.trim_end_matches('.').to_ascii_lowercase();
        let service = name.strip_suffix(&usual_search_domain)?.strip_suffix('.')?;
        let is_meant_as_written = self.search_list.contains(&usual_search_domain)
            || is_in_hosts_file(self.platform.open("/etc/hosts"), written);

        let stem = format!("{service}.{namespace}.svc.");
        (!is_meant_as_written).then(|| (stem, kubelets_domain.to_owned()))
    }

    /// The kubelet's domain comes first, so that no query leaves a cluster which serves it.
    fn choose(&self, kubelets_domain: String) -> (String, DomainEvidence) {
        let evidence = self.test(&kubelets_domain, MAX_FIRST_TEST);
        if evidence < DomainEvidence::Confirmed {
            let for_usual = self.test(USUAL_DOMAIN, Duration::MAX);
            if for_usual > evidence {
                return (USUAL_DOMAIN.to_owned(), for_usual);
            }
        }
        (kubelets_domain, evidence)
    }

    fn test(&self, domain: &str, max_timeout: Duration) -> DomainEvidence {
        let name = format!("kubernetes.default.svc.{domain}.");
        let mut order = SearchOrder::read(self.platform.open("/etc/resolv.conf"), &name);
        order.timeout = order.timeout.min(max_timeout);
        if order.full_names.is_empty() {
            return DomainEvidence::Denied;
        }

        let expected = self.platform.api_server();
        let family =
            if matches!(expected, Some(IpAddr::V6(_))) { Family::Ipv6 } else { Family::Ipv4 };
        let servers = NameserverSet::new(order, self.platform.dns_port());
        let replies = servers.ask(0, family, &mut |_| {});

        // A later nameserver may be a public one, which denies every cluster's names.
        let first_reply = replies[0].as_ref().and_then(|both| both[family as usize].addresses());
        let answers = replies.iter().flatten().flatten().filter_map(|reply| reply.addresses());
        let ips: Vec<IpAddr> = answers.flatten().copied().collect();
        match ips[..] {
            [] if first_reply.is_some() => DomainEvidence::Denied,
            [] => DomainEvidence::NoAnswer,
            _ if expected.is_none_or(|ip| ips.contains(&ip)) => DomainEvidence::Confirmed,
            _ => DomainEvidence::OtherAddress,
        }
    }
}
