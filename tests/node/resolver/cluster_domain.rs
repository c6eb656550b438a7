//! Which name is looked up for one in `cluster.local`, by the search list and what DNS serves.

use super::server::Answer::{self, Addresses, NoSuchName, ServerFailure, Silence};
use super::server::Dns;
use super::{Pod, v4, v6};
use crate::support::{eventually, same};
use gossip_sidecar::internals::peer::ClusterDomain;

const WRITTEN: &str = "gossip.shop.svc.cluster.local.";
const AT_SITE: &str = "gossip.shop.svc.site7.";
const SEARCH_AT_SITE: &str = "search shop.svc.Site7. svc.site7 site7 corp.example";

fn api_server() -> Answer {
    Addresses(v4(1))
}

fn wildcard() -> Answer {
    Answer::listing(&[[192, 0, 2, 1]])
}

fn pod_with(search_list: &str) -> (Pod, Dns) {
    let (pod, [dns]) = Pod::new(WRITTEN, search_list);
    *pod.machine.api_server.lock().unwrap() = Some(v4(1)[0]);
    (pod, dns)
}

fn answer_by_domain(dns: &Dns, at_site: Answer, in_cluster_local: Answer) {
    dns.set(move |query| match query.name.as_str() {
        "kubernetes.default.svc.site7" => at_site.clone(),
        "kubernetes.default.svc.cluster.local" => in_cluster_local.clone(),
        _ => NoSuchName,
    });
}

/// It is repeated, since the server may miss a deadline on a busy machine.
fn assert_chooses(domain: &mut ClusterDomain, name: &str) {
    eventually(name, || same(domain.real_name(WRITTEN, false).as_str(), name));
}

#[test]
fn a_domain_that_dns_serves_is_tested_once_and_no_query_leaves_the_cluster() {
    for (ips, is_known) in [(v4(1), true), (v6(1), true), (v4(1), false)] {
        let (pod, dns) = pod_with(SEARCH_AT_SITE);
        *pod.machine.api_server.lock().unwrap() = is_known.then_some(ips[0]);

        let mut domain = eventually("only the site's domain is tested", || {
            answer_by_domain(&dns, Addresses(ips.clone()), NoSuchName);
            let mut domain = ClusterDomain::new(pod.machine.clone());
            assert_eq!(domain.real_name(WRITTEN, false), AT_SITE);
            same(dns.count(|query| !query.name.ends_with(".site7")), 0).map(|()| domain)
        });

        answer_by_domain(&dns, NoSuchName, Addresses(ips));
        assert_eq!(
            domain.real_name("ready.shop.svc.cluster.local", false),
            "ready.shop.svc.site7."
        );
    }
}

#[test]
fn other_names_and_other_search_lists_change_nothing_and_cost_no_query() {
    for (search_list, name) in [
        ("", WRITTEN),
        ("search shop.svc.cluster.local svc.cluster.local", WRITTEN),
        ("search shop.svc.clusterset.local shop.svc.cluster.local.", WRITTEN),
        ("search svc.corp.example shop.svc.site7", WRITTEN),
        (SEARCH_AT_SITE, "gossip"),
        (SEARCH_AT_SITE, "gossip.workshop.svc.cluster.local."),
        (SEARCH_AT_SITE, "gossip.shop.svc.site8."),
        (SEARCH_AT_SITE, "pinned.shop.svc.cluster.local"),
    ] {
        let (pod, dns) = pod_with(search_list);
        *pod.machine.hosts.lock().unwrap() = "10.0.0.2 pinned.shop.svc.cluster.local";

        assert_eq!(ClusterDomain::new(pod.machine).real_name(name, false), name, "{search_list}");
        assert_eq!(dns.count(|_| true), 0);
    }
}

#[test]
fn a_cluster_that_serves_only_cluster_local_keeps_the_written_name() {
    for outside in [NoSuchName, ServerFailure, Silence, wildcard()] {
        let (pod, dns) = pod_with(SEARCH_AT_SITE);
        answer_by_domain(&dns, outside, api_server());

        assert_chooses(&mut ClusterDomain::new(pod.machine), WRITTEN);
        assert!(dns.count(|query| query.name.ends_with(".site7")) > 0);
    }
}

#[test]
fn while_dns_starts_a_domain_that_fails_goes_before_one_that_is_denied_and_none_is_final() {
    let (pod, dns) = pod_with(SEARCH_AT_SITE);
    let mut domain = ClusterDomain::new(pod.machine);

    for (at_site, in_cluster_local, name) in [
        (Silence, Silence, AT_SITE),
        (NoSuchName, ServerFailure, WRITTEN),
        (ServerFailure, NoSuchName, AT_SITE),
        (NoSuchName, NoSuchName, AT_SITE),
        (wildcard(), api_server(), WRITTEN),
    ] {
        answer_by_domain(&dns, at_site, in_cluster_local);
        assert_chooses(&mut domain, name);
    }
}

#[test]
fn with_another_way_to_the_api_server_the_choice_is_final_once_the_pod_is_listed() {
    let (pod, dns) = pod_with(SEARCH_AT_SITE);
    *pod.machine.api_server.lock().unwrap() = Some([127, 0, 0, 1].into());
    let mut domain = ClusterDomain::new(pod.machine);

    answer_by_domain(&dns, api_server(), ServerFailure);
    assert_chooses(&mut domain, AT_SITE);

    answer_by_domain(&dns, NoSuchName, api_server());
    assert_eq!(domain.real_name(WRITTEN, true), AT_SITE);
    assert_chooses(&mut domain, WRITTEN);
}
