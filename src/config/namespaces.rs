//! Tells from `SERVICE_DNS_NAME` in which Kubernetes namespaces a node looks for its group.
//!
//! The same manifest gives the same `CLUSTER` in every namespace, and a pod's address can pass from
//! one namespace to another. So two nodes refuse each other if they have no namespace in common. A
//! wrong guess would split a group, so a name that could mean several things gives no namespace.

use super::text::Host;
use crate::core::wire::{MAX_NAMESPACES, is_cluster_name};
use std::net::IpAddr;

/// The namespaces of these Services, for a pod in the namespace `own`. Empty if that of any name is
/// unknown, since such a name may lead anywhere.
pub fn namespaces_of(service: &[Host], own: Option<&str>) -> Vec<Box<str>> {
    let own = own.map(str::to_ascii_lowercase);

    let mut namespaces = Vec::new();
    for host in service {
        let name = host.name.to_ascii_lowercase();
        let Some(namespace) = namespace_of(&name, own.as_deref()) else { return Vec::new() };

        let namespace = Box::from(namespace);
        if !namespaces.contains(&namespace) {
            namespaces.push(namespace);
        }
    }

    let fits_into_line = namespaces.len() <= MAX_NAMESPACES
        && namespaces.iter().all(|namespace| is_cluster_name(namespace));
    if fits_into_line { namespaces } else { Vec::new() }
}

fn namespace_of<'a>(name: &'a str, own: Option<&'a str>) -> Option<&'a str> {
    if name.parse::<IpAddr>().is_ok() {
        return None;
    }

    // A name with a final dot has an empty last label, and so matches none of the short forms.
    match Vec::from_iter(name.split('.'))[..] {
        [_pod, _service, namespace, "svc", ..] => Some(namespace),
        [_service, namespace, "svc", ..] => Some(namespace),
        [_service] => own,
        // With any other ending, this could be `POD.SERVICE`, or a name outside the cluster.
        [_, last] | [_, _, last] => own.filter(|&own| own == last),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use crate::config::Config;

    fn namespaces(service: &str, own: &str) -> String {
        let config = Config::new(|name| match name {
            "SERVICE_DNS_NAME" => Some(service.to_owned()),
            "MY_POD_NAMESPACE" => Some(own.to_owned()),
            _ => None,
        });
        config.unwrap().namespaces.join(" ")
    }

    #[test]
    fn a_name_gives_a_namespace_only_if_it_can_mean_no_other() {
        for (service, expected) in [
            ("", "own"),
            ("shop", "own"),
            ("shop:7000", "own"),
            ("svc", "own"),
            ("shop.own", "own"),
            ("shop-0.shop.own", "own"),
            ("shop.prod.svc", "prod"),
            ("shop.prod.svc.cluster.local", "prod"),
            ("shop.prod.svc.cluster.local.:7000", "prod"),
            ("Shop.PROD.Svc.Cluster.Local.", "prod"),
            ("shop.prod.svc.edge.svc.example.", "prod"),
            ("shop-0.shop.prod.svc.cluster.local.", "prod"),
            ("svc.prod.svc.cluster.local.", "prod"),
            ("shop-0.svc.prod.svc", "prod"),
            ("shop.svc.svc.cluster.local.", "svc"),
            ("shop-0.shop.svc.svc.cluster.local.", "svc"),
            ("shop,shop.prod.svc,cart.prod.svc", "own prod"),
            ("shop.prod", ""),
            ("shop-0.shop", ""),
            ("shop.", ""),
            ("shop.own.", ""),
            ("shop..svc", ""),
            ("peers.example.com", ""),
            ("10.0.0.7", ""),
            ("[fd00::7]:7000", ""),
            ("shop.prod.svc,10.0.0.7", ""),
        ] {
            assert_eq!(namespaces(service, "own"), expected, "{service}");
        }
    }

    #[test]
    fn a_short_name_needs_the_namespace_of_the_pod() {
        assert_eq!(namespaces("shop", ""), "");
        assert_eq!(namespaces("shop", "two words"), "");
        assert_eq!(namespaces("shop.prod.svc", ""), "prod");
    }

    #[test]
    fn more_namespaces_than_a_line_takes_count_as_unknown() {
        let names = Vec::from_iter((0..17).map(|index| format!("shop.n{index}.svc")));
        assert_eq!(namespaces(&names[..16].join(","), "").split(' ').count(), 16);
        assert_eq!(namespaces(&names.join(","), ""), "");
    }
}
