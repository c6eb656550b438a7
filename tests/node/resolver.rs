//! The resolver against nameservers that misbehave.
//!
//! Each test brings its own nameservers, resolv.conf, hosts file and system resolver. The `dns-`
//! scenarios of tests/faults use the real ones.

#[path = "../faults/dns.rs"]
mod server;

mod cluster_domain;

use crate::support::{eventually, free_port, fresh_ips, same, wait_until};
use gossip_sidecar::internals::core::gossip::Resolution::{
    self, Complete, NoRecords, Truncated, Unconfirmed, Unknown,
};
use gossip_sidecar::internals::peer::{Platform, Resolver};
use server::Answer::{self, Addresses, NoData, NoSuchName, Refused, ServerFailure, Silence};
use server::{Dns, Query};
use std::io::{Cursor, Read};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The part of a pod's resolv.conf that follows the nameservers.
const KUBERNETES: &str = "search ns.svc.test svc.test test\noptions ndots:5";
/// The name `gossip` within the first search domain.
const SERVICE: &str = "gossip.ns.svc.test";
const PEER_PORT: u16 = 7;

/// Longer than all early attempts over UDP and a `timeout:1` over TCP take together.
const SLOW: Duration = Duration::from_millis(2500);

#[derive(Default)]
struct Machine {
    resolv_conf: Mutex<String>,
    dns_port: u16,
    hosts: Mutex<&'static str>,
    /// What the system's resolver finds. It hangs while a test holds the lock.
    system: Mutex<Vec<IpAddr>>,
    system_delay: Mutex<Duration>,
    system_calls: AtomicUsize,
    api_server: Mutex<Option<IpAddr>>,
}

impl Platform for Machine {
    fn resolve(&self, _: &str, _: u16) -> Vec<SocketAddr> {
        self.system_calls.fetch_add(1, Relaxed);
        std::thread::sleep(*self.system_delay.lock().unwrap());
        peers(&self.system.lock().unwrap())
    }

    fn open(&self, path: &str) -> Box<dyn Read> {
        let text = if path == "/etc/hosts" {
            self.hosts.lock().unwrap().to_string()
        } else {
            self.resolv_conf.lock().unwrap().clone()
        };
        Box::new(Cursor::new(text))
    }

    fn api_server(&self) -> Option<IpAddr> {
        *self.api_server.lock().unwrap()
    }

    fn dns_port(&self) -> u16 {
        self.dns_port
    }
}

struct Pod {
    resolver: Resolver,
    machine: Arc<Machine>,
    own_ip: IpAddr,
}

impl Pod {
    /// A pod that looks up `name`, and its `N` nameservers. `options` is the rest of its
    /// resolv.conf. Unless they name a timeout, the pod has the shortest, so that silence is cheap.
    fn new<const N: usize>(name: &str, options: &str) -> (Self, [Dns; N]) {
        let ips: Vec<IpAddr> = fresh_ips(N as u32).into_iter().map(IpAddr::from).collect();
        let dns_port = free_port(&ips);
        let bind = |index: usize| {
            Dns::new((ips[index], dns_port).into()).map_err(|error| error.to_string())
        };
        let servers = std::array::from_fn(|index| eventually("the port is free", || bind(index)));

        let lines: Vec<String> = ips.iter().map(|ip| format!("nameserver {ip}\n")).collect();
        let resolv_conf = Mutex::new(lines.concat() + "options timeout:1\n" + options);
        let machine = Arc::new(Machine { resolv_conf, dns_port, ..Machine::default() });

        let resolver = Resolver::new(name, PEER_PORT, machine.clone());
        (Self { resolver, machine, own_ip: v4(1)[0] }, servers)
    }

    /// Makes one look-up, and returns its provisional result, if any, and its final one.
    fn reports(&mut self) -> Vec<Resolution> {
        let mut reports = Vec::new();
        let _ = self.resolver.look_up(Some(self.own_ip), &mut |mut resolution| {
            if let Complete(found) | Truncated(found) = &mut resolution {
                found.sort();
            }
            reports.push(resolution);
        });
        reports
    }

    fn look_up(&mut self) -> Resolution {
        self.reports().pop().expect("every look-up has a result")
    }

    /// Asserts that a look-up finds these addresses. It is repeated, since the server may miss a
    /// deadline on a busy machine.
    fn assert_finds(&mut self, ips: &[IpAddr]) {
        eventually("the addresses are found", || same(self.look_up(), Complete(peers(ips))));
    }
}

/// The first `count` addresses of a subnet. The very first is the pod's own.
fn v4(count: u16) -> Vec<IpAddr> {
    (1..=count).map(|index| [10, 0, (index >> 8) as u8, index as u8].into()).collect()
}

fn v6(count: u16) -> Vec<IpAddr> {
    (1..=count).map(|index| [0xfd00, 0, 0, 0, 0, 0, 0, index].into()).collect()
}

fn peers(ips: &[IpAddr]) -> Vec<SocketAddr> {
    ips.iter().map(|&ip| (ip, PEER_PORT).into()).collect()
}

fn answer_by_family(dns: &Dns, a: Answer, aaaa: Answer) {
    dns.set(move |query| if query.is_a { a.clone() } else { aaaa.clone() });
}

fn answer_by_name(dns: &Dns, service: Answer, others: Answer) {
    dns.set(move |query| if query.name == SERVICE { service.clone() } else { others.clone() });
}

#[test]
fn a_bad_reply_for_one_family_does_not_spoil_the_other() {
    for bad in [NoData, NoSuchName, ServerFailure, Refused, Silence] {
        for good in [v4(3), v6(3)] {
            let (mut pod, [dns]) = Pod::new("gossip", KUBERNETES);
            pod.own_ip = good[0];
            let is_ipv4 = pod.own_ip.is_ipv4();
            if is_ipv4 {
                answer_by_family(&dns, Addresses(good.clone()), bad.clone());
            } else {
                answer_by_family(&dns, bad.clone(), Addresses(good.clone()));
            }

            pod.assert_finds(&good);
            wait_until("the bad reply was given", || dns.count(|query| query.is_a != is_ipv4) > 0);
        }
    }
}

#[test]
fn a_family_keeps_its_addresses_while_it_fails() {
    let (mut pod, [dns]) = Pod::new("gossip", KUBERNETES);

    answer_by_family(&dns, Addresses(v4(2)), Addresses(v6(2)));
    pod.assert_finds(&[v4(2), v6(2)].concat());

    answer_by_family(&dns, Addresses(v4(3)), ServerFailure);
    pod.assert_finds(&[v4(3), v6(2)].concat());

    answer_by_family(&dns, Addresses(v4(3)), NoData);
    pod.assert_finds(&v4(3));
}

#[test]
fn a_failure_is_not_taken_for_an_absent_name() {
    let (mut pod, [dns, public]) = Pod::new("gossip.test.", KUBERNETES);
    let endless_alias = Answer::Alias("other.test", vec![]);

    for a in
        [ServerFailure, Refused, Silence, Answer::UseTcp, Answer::WrongId(v4(1)), endless_alias]
    {
        answer_by_family(&dns, a.clone(), NoData);

        // On a busy machine, the second server's denial may come too late.
        eventually(&format!("{a:?}"), || {
            let reports = pod.reports();
            assert!(reports.iter().all(|it| matches!(it, Unconfirmed | Unknown)), "{reports:?}");
            same(reports.last(), Some(&Unconfirmed))
        });
    }
    assert!(public.count(|_| true) > 0, "the second server has denied the name");

    for (a, aaaa) in [(NoSuchName, NoSuchName), (NoData, NoData), (NoSuchName, ServerFailure)] {
        answer_by_family(&dns, a, aaaa);
        eventually("the name is absent", || same(pod.look_up(), NoRecords));
    }
}

#[test]
fn a_failing_second_nameserver_does_not_undo_a_denial() {
    for bad in [Silence, ServerFailure, Refused] {
        let (mut pod, [dns, second]) = Pod::new("gossip", KUBERNETES);
        dns.set(|_| NoSuchName);
        second.set(move |_| bad.clone());

        eventually("the name is absent", || same(pod.look_up(), NoRecords));
        assert!(second.count(|_| true) > 0);
    }
}

#[test]
fn the_denial_of_a_server_that_has_had_the_name_counts_although_the_first_is_dead() {
    let (mut pod, [dead, dns]) = Pod::new("gossip", KUBERNETES);
    dead.set(|_| Silence);
    dns.set(|_| Addresses(v4(2)));
    pod.assert_finds(&v4(2));

    dns.set(|_| NoSuchName);
    eventually("the name is absent", || same(pod.look_up(), NoRecords));
}

#[test]
fn a_dead_nameserver_is_waited_for_once_and_not_in_every_domain_or_look_up() {
    let timeout = Duration::from_secs(10);
    let (mut pod, [dns, dead]) = Pod::new("gossip", &format!("{KUBERNETES} timeout:10"));
    dns.set(|_| NoSuchName);
    dead.hang_up_on_tcp();
    dead.set(|_| Silence);

    let began = Instant::now();
    assert_eq!(pod.look_up(), NoRecords);
    assert_eq!(pod.look_up(), NoRecords);

    // Each look-up has four names, so eight timeouts would be possible.
    assert!((timeout..3 * timeout).contains(&began.elapsed()), "{:?}", began.elapsed());
    assert!(dead.count(|query| query.name == "gossip.test") > 0);
}

#[test]
fn an_answer_is_reported_while_a_dead_nameserver_is_still_awaited() {
    let answers = [(NoSuchName, Unconfirmed), (Addresses(v4(2)), Complete(peers(&v4(2))))];

    for (answer, wanted) in answers {
        eventually("a provisional and a final result", || {
            let (mut pod, [dead, dns]) = Pod::new("gossip.test.", "options timeout:2");
            let answer = answer.clone();
            dead.set(|_| Silence);
            // The answer comes after the head starts of both servers.
            dns.delay_by(Duration::from_millis(800));
            dns.set(move |_| answer.clone());

            same(pod.reports(), vec![wanted.clone(); 2])
        });
    }
}

#[test]
fn a_slow_nameserver_is_heard_although_another_replies_sooner() {
    let (mut pod, [public, slow]) = Pod::new("gossip.test.", "options timeout:30");
    public.set(|_| NoSuchName);
    slow.delay_by(SLOW);
    slow.set(|_| Addresses(v4(2)));
    assert_eq!(pod.look_up(), Complete(peers(&v4(2))));

    let (mut pod, [slow, other]) = Pod::new("gossip.test.", "options timeout:30");
    slow.delay_by(SLOW);
    slow.set(|_| Addresses(v4(2)));
    other.set(|_| Addresses(v4(3)));
    assert_eq!(pod.look_up(), Complete(peers(&v4(2))));
}

#[test]
fn a_nameserver_that_has_lost_all_early_queries_is_asked_again_within_the_look_up() {
    let (mut pod, [dns, dead]) = Pod::new("gossip.test.", "options timeout:30");
    dead.set(|_| Silence);

    // The query over TCP is the last of the early ones.
    let has_recovered = AtomicBool::new(false);
    dns.hang_up_on_tcp();
    dns.set(move |query| {
        has_recovered.fetch_or(query.over_tcp, Relaxed);
        if has_recovered.load(Relaxed) && !query.over_tcp { Addresses(v4(2)) } else { Silence }
    });

    assert_eq!(pod.look_up(), Complete(peers(&v4(2))));
    assert!(dead.count(|_| true) > 0);
}

#[test]
fn a_nameserver_that_was_dead_is_believed_again() {
    let (mut pod, [dns, public]) = Pod::new("gossip", KUBERNETES);
    dns.set(|_| Silence);
    public.set(|_| NoSuchName);
    eventually("only the second server replies", || same(pod.look_up(), Unconfirmed));

    dns.set(|_| Addresses(v4(2)));
    pod.assert_finds(&v4(2));
}

#[test]
fn the_first_nameserver_that_has_addresses_is_believed() {
    for bad in [NoSuchName, NoData, ServerFailure, Refused, Silence] {
        let (mut pod, [first, second, third]) = Pod::new("gossip", KUBERNETES);
        first.set(move |_| bad.clone());
        second.set(|_| Addresses(v4(2)));
        third.set(|_| Addresses(v4(3)[1..].to_vec()));

        pod.assert_finds(&v4(2));
        assert!(first.count(|_| true) > 0);

        second.set(|_| ServerFailure);
        pod.assert_finds(&v4(3)[1..]);
    }
}

#[test]
fn names_are_tried_in_the_order_of_resolv_conf() {
    for (name, options, wanted) in [
        ("a", "", &["a"][..]),
        ("a", "search x y.", &["a.x", "a.y", "a"]),
        ("A.b", "search x", &["a.b", "a.b.x"]),
        ("a.b", "search x\noptions edns0 ndots:2", &["a.b.x", "a.b"]),
        ("a", "search x\noptions ndots:0", &["a", "a.x"]),
        ("a.b.", KUBERNETES, &["a.b"]),
        ("a", "search x\r\ndomain\ty # z\r\n; search w\nnameserver junk", &["a.y", "a"]),
    ] {
        eventually(options, || {
            let (mut pod, [dns]) = Pod::new(name, options);
            let (log, asked) = std::sync::mpsc::channel();
            dns.set(move |query| match log.send(query.name.clone()) {
                Ok(()) => NoSuchName,
                Err(_) => Silence,
            });

            pod.look_up();

            let mut asked: Vec<String> = asked.try_iter().collect();
            asked.dedup();
            same(asked.join(" "), wanted.join(" "))
        });
    }
}

#[test]
fn a_repeated_look_up_takes_two_queries_for_the_name_that_worked() {
    for (system, others) in [(v4(3), NoSuchName), (vec![], ServerFailure)] {
        let (mut pod, [dns]) = Pod::new(SERVICE, KUBERNETES);
        *pod.machine.system.lock().unwrap() = system;

        eventually("six look-ups take twelve queries", || {
            answer_by_name(&dns, Addresses(v4(3)), others.clone());
            let system_calls_before = pod.machine.system_calls.load(Relaxed);

            for _ in 0..6 {
                pod.assert_finds(&v4(3));
            }

            same(dns.count(|_| true), 12)?;
            same(pod.machine.system_calls.load(Relaxed), system_calls_before)
        });
    }
}

#[test]
fn a_namesake_in_a_later_domain_does_not_replace_the_service() {
    let (mut pod, [dns]) = Pod::new("gossip", KUBERNETES);
    let namesake = vec![IpAddr::from([192, 0, 2, 1])];

    answer_by_name(&dns, NoSuchName, Addresses(namesake.clone()));
    pod.assert_finds(&namesake);

    answer_by_name(&dns, Addresses(v4(2)), Addresses(namesake.clone()));
    pod.assert_finds(&v4(2));

    answer_by_name(&dns, ServerFailure, Addresses(namesake));
    assert_eq!(pod.look_up(), Unknown);
}

#[test]
fn a_list_that_the_system_cuts_short_is_completed() {
    for (cut, all) in [(28, 40), (48, 100), (48, 4000)] {
        let (mut pod, [dns]) = Pod::new("gossip", KUBERNETES);
        *pod.machine.system.lock().unwrap() = v4(cut);
        dns.set(move |_| Addresses(v4(all)));

        assert_ne!(pod.reports()[0], Complete(peers(&v4(cut))));
        pod.assert_finds(&v4(all));
        if all >= 100 {
            assert!(dns.count(|query| query.over_tcp) > 0, "the list is too long for UDP");
        }
    }
}

#[test]
fn without_tcp_a_long_list_is_known_to_be_truncated() {
    let (mut pod, [dns]) = Pod::new("gossip", KUBERNETES);
    dns.set(|query| if query.over_tcp { Silence } else { Addresses(v4(200)) });

    eventually("all that fits into 1232 bytes", || match pod.look_up() {
        Truncated(found) => same(found.len(), 74),
        Unknown => Err("no answer".into()),
        other => panic!("{other:?}"),
    });
}

#[test]
fn servers_without_edns_or_without_udp_are_understood() {
    for (with_edns, plain, tcp) in [
        (Answer::FormatError, Addresses(v4(2)), Silence),
        (Silence, Addresses(v4(2)), Silence),
        (Answer::UseTcp, Answer::UseTcp, Addresses(v4(2))),
        (Silence, Silence, Addresses(v4(2))),
    ] {
        let (mut pod, [dns]) = Pod::new("gossip", KUBERNETES);
        dns.set(move |query| {
            if query.over_tcp {
                tcp.clone()
            } else if query.has_edns {
                with_edns.clone()
            } else {
                plain.clone()
            }
        });

        pod.assert_finds(&v4(2));
    }
}

/// Whether a query gets an answer.
type Passes = fn(&Query) -> bool;

fn answer_only(dns: &Dns, passes: Passes, answer: Answer) {
    dns.set(move |query| if passes(query) { answer.clone() } else { Silence });
}

#[test]
fn a_slow_answer_counts_on_every_way() {
    let ways: [(&str, Passes); 4] = [
        ("UDP and TCP", |_| true),
        ("UDP", |query| !query.over_tcp),
        ("UDP without EDNS0", |query| !query.over_tcp && !query.has_edns),
        ("TCP", |query| query.over_tcp),
    ];

    for (way, passes) in ways {
        let (mut pod, [dns]) = Pod::new("gossip.test.", "options timeout:4");
        dns.delay_by(SLOW);
        answer_only(&dns, passes, Addresses(v4(2)));

        eventually(way, || same(pod.look_up(), Complete(peers(&v4(2)))));
    }
}

#[test]
fn a_slow_answer_is_awaited_after_tcp_has_failed() {
    let (mut pod, [dns]) = Pod::new("gossip.test.", "options timeout:30");
    dns.delay_by(SLOW);
    dns.hang_up_on_tcp();
    dns.set(|_| Addresses(v4(2)));

    assert_eq!(pod.look_up(), Complete(peers(&v4(2))));
    assert!(dns.count(|query| query.over_tcp) > 0);
}

#[test]
fn a_slow_denial_counts_once_resolv_conf_allows_for_it() {
    let (mut pod, [dns]) = Pod::new("gossip.test.", "");

    dns.delay_by(Duration::from_secs(3600));
    assert_eq!(pod.look_up(), Unknown);

    dns.delay_by(Duration::from_secs(6));
    pod.machine.resolv_conf.lock().unwrap().push_str("options timeout:30");
    assert_eq!(pod.look_up(), NoRecords);
}

#[test]
fn a_slow_server_gives_both_families_and_a_long_list_whole() {
    let (mut pod, [dns]) = Pod::new("gossip.test.", "options timeout:30");
    dns.delay_by(SLOW);
    answer_by_family(&dns, Addresses(v4(200)), Addresses(v6(2)));

    pod.assert_finds(&[v4(200), v6(2)].concat());
}

#[test]
fn a_slow_refusal_of_edns_does_not_end_the_wait() {
    let (mut pod, [dns]) = Pod::new("gossip.test.", "options timeout:30");
    dns.delay_by(SLOW);
    dns.hang_up_on_tcp();
    dns.set(|query| if query.has_edns { Answer::FormatError } else { Addresses(v4(2)) });

    pod.assert_finds(&v4(2));
    assert!(dns.count(|query| query.has_edns) > 0);
}

#[test]
fn dropped_queries_do_not_cost_the_timeout() {
    let timeout = Duration::from_secs(30);
    let networks: [(&str, Passes); 3] = [
        ("AAAA is dropped", |query| query.is_a),
        ("EDNS0 is dropped", |query| !query.has_edns),
        ("UDP is dropped", |query| query.over_tcp),
    ];

    for (network, passes) in networks {
        let (mut pod, [dns]) = Pod::new("gossip.test.", "options timeout:30");
        answer_only(&dns, passes, Addresses(v4(2)));

        let began = Instant::now();
        assert_eq!(pod.look_up(), Complete(peers(&v4(2))), "{network}");
        assert!(began.elapsed() < timeout, "{network}");
        assert!(dns.count(|query| !passes(query)) > 0, "{network}");
    }
}

#[test]
fn a_silent_first_nameserver_is_awaited_only_once() {
    let (mut pod, [first, second]) = Pod::new("gossip.test.", "");
    first.set(|_| Silence);
    second.set(|_| Addresses(v4(2)));

    pod.assert_finds(&v4(2));
    assert!(first.count(|_| true) > 0);

    eventually("only the second is asked", || {
        first.set(|_| Silence);
        pod.assert_finds(&v4(2));
        same(first.count(|_| true), 0)
    });
}

#[test]
fn aliases_are_followed() {
    let (mut pod, [dns]) = Pod::new("gossip", KUBERNETES);
    dns.set(|query| match query.name.as_str() {
        SERVICE => Answer::Alias("Second.test", vec![]),
        "second.test" => Answer::Alias("third.test", v4(2)),
        _ => NoSuchName,
    });

    pod.assert_finds(&v4(2));
}

#[test]
fn a_nameservers_addresses_replace_those_of_the_system() {
    let (mut pod, [dns]) = Pod::new("gossip", KUBERNETES);
    *pod.machine.system.lock().unwrap() = vec![[192, 0, 2, 1].into()];
    dns.set(|_| Addresses(v4(3)));

    pod.assert_finds(&v4(3));
}

#[test]
fn the_hosts_file_overrides_dns() {
    let (mut pod, [dns]) = Pod::new("gossip", KUBERNETES);
    *pod.machine.system.lock().unwrap() = v4(1);
    *pod.machine.hosts.lock().unwrap() = "10.0.0.1\tother Gossip\n";
    dns.set(|_| Addresses(v4(3)));

    pod.assert_finds(&v4(1));
    assert_eq!(dns.count(|_| true), 0);

    *pod.machine.hosts.lock().unwrap() = "# 10.0.0.1 gossip\n";
    pod.assert_finds(&v4(3));
}

#[test]
fn a_hanging_system_resolver_is_called_once_and_its_late_answer_counts() {
    let (mut pod, [_dns]) = Pod::new("printer.local", "");
    let machine = pod.machine.clone();
    let mut hanging = machine.system.lock().unwrap();

    for _ in 0..3 {
        eventually("DNS denies the name", || same(pod.look_up(), NoRecords));
    }
    eventually("one call", || same(machine.system_calls.load(Relaxed), 1));

    *hanging = v4(2);
    drop(hanging);
    pod.assert_finds(&v4(2));
}

#[test]
fn a_name_that_only_a_slow_system_resolver_knows_does_not_come_and_go() {
    let (mut pod, [_dns]) = Pod::new("printer.local", "");
    *pod.machine.system.lock().unwrap() = v4(2);
    *pod.machine.system_delay.lock().unwrap() = Duration::from_secs(1);

    pod.assert_finds(&v4(2));
    assert_eq!(pod.reports(), [Complete(peers(&v4(2)))]);

    pod.machine.resolv_conf.lock().unwrap().push_str(KUBERNETES);
    assert_eq!(pod.reports(), [Complete(peers(&v4(2)))], "after resolv.conf has changed");
}

#[test]
fn the_systems_answer_is_reported_before_a_silent_nameserver_is_given_up() {
    eventually("a provisional and a final result", || {
        let (mut pod, [dns]) = Pod::new("gossip.test.", "");
        *pod.machine.system.lock().unwrap() = v4(2);
        dns.set(|_| Silence);

        same(pod.reports(), vec![Complete(peers(&v4(2))); 2])
    });
}

#[test]
fn a_late_answer_of_the_system_does_not_override_a_newer_one() {
    let (mut pod, [dns]) = Pod::new("gossip", KUBERNETES);
    let machine = pod.machine.clone();
    dns.set(|_| Addresses(v4(2)));
    pod.assert_finds(&v4(2));

    // While DNS fails, a call to the system begins, and hangs.
    let mut hanging = machine.system.lock().unwrap();
    dns.set(|_| ServerFailure);
    assert_eq!(pod.look_up(), Unknown);

    // DNS recovers, with a newer list.
    dns.set(|_| Addresses(v4(3)));
    pod.assert_finds(&v4(3));

    // The old call ends. When DNS fails again, the system has to be asked anew.
    let calls = machine.system_calls.load(Relaxed);
    *hanging = v4(2);
    drop(hanging);
    dns.set(|_| ServerFailure);
    pod.assert_finds(&v4(2));
    assert!(machine.system_calls.load(Relaxed) > calls, "the answer is that of the old call");
}

#[test]
fn a_changed_resolv_conf_is_followed_although_the_old_nameserver_still_answers() {
    let (mut pod, [old, new]) = Pod::new(SERVICE, "");
    old.set(|_| Addresses(v4(2)));
    new.set(|_| Addresses(v4(3)));
    let both = pod.machine.resolv_conf.lock().unwrap().clone();

    for (nameserver, listed) in both.lines().zip([v4(2), v4(3)]) {
        *pod.machine.resolv_conf.lock().unwrap() = nameserver.to_owned();
        pod.assert_finds(&listed);
    }
}
