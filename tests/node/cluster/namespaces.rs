//! Sidecars with the same `CLUSTER` that look for their groups in different namespaces.

use crate::support::{Node, eventually, free_port};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

const IP: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// A pod for which the short name of its Service leads to this port.
fn start_pod(namespace: &str, own_port: u16, listed_port: u16) -> Node {
    let settings = [
        ("MY_POD_NAMESPACE", namespace),
        ("SERVICE_DNS_NAME", &format!("localhost:{listed_port}")),
        ("DNS_CACHE_TIME", "0s"),
        ("READY_TIMEOUT", "0s"),
    ];
    Node::start(SocketAddr::new(IP, free_port(&[IP])), SocketAddr::new(IP, own_port), &settings)
}

#[test]
fn a_pod_of_another_namespace_is_refused_and_that_is_a_problem_with_a_cure() {
    let [prod_port, dev_port] = [(); 2].map(|()| free_port(&[IP]));
    let prod = start_pod("prod", prod_port, prod_port);
    let mut dev = start_pod("dev", dev_port, prod_port);
    prod.write("of prod", "value");
    dev.write("of dev", "value");

    let problem = eventually("the refusal has lasted", || {
        let problems = dev.problems();
        let refused = problems.lines().find(|line| line.starts_with("refused: "));
        refused.map(str::to_owned).ok_or(problems.clone())
    });
    for part in ["in another namespace", "this pod looks in dev", "SERVICE_DNS_NAME"] {
        assert!(problem.contains(part), "{problem}");
    }
    prod.wait_for_log("in another namespace");
    assert_eq!([prod.count("keys"), dev.count("keys")], [1, 1]);
    assert_eq!(prod.count("peers"), 0);

    for namespace in ["prod", ""] {
        dev.kill();
        dev.start_again(&[("MY_POD_NAMESPACE", namespace)]);
        dev.wait_for("of prod", "value");
    }
}
