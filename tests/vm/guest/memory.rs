//! Cases with one kind of load each. Control groups of version 2 charge a container for the buffers
//! of its sockets, so clients can make it use memory that its process never allocates.

use crate::checks::{check, eventually, tally};
use crate::http::{CLIENT_PORT, Careless, Client, Fate, Transport, ask, ask_at, feed, get, put};
use crate::peers::Group;
use crate::sidecar::{
    MIB, Sidecar, command, limit_processor, manifest_limit_bytes, metric, problems, set_limit,
    socket_bytes, time_throttled,
};
use crate::{power, witnesses};
use std::sync::Barrier;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

pub const CASES: &[(&str, fn())] = &[
    ("unread-responses", unread_responses),
    ("small-beside-unread", small_beside_unread),
    ("leaked-connections", leaked_connections),
    ("many-uploads", || uploads(530, "100kB", Group::LARGE)),
    ("large-uploads", || uploads(50, "1MiB", Group::SMALL)),
    ("uploads-beside-logouts", uploads_beside_logouts),
    ("throttled-uploads", throttled_uploads),
    ("unread-pipelines", unread_pipelines),
    ("many-connections", many_connections),
    ("limit-lowered", limit_lowered),
    ("limit-raised", limit_raised),
    ("waiting-clients", waiting_clients),
];

/// Leaves the memory beyond the manifest's limit to connections.
const USUAL_SIZE: [&str; 2] = ["--max-store-bytes", "8MiB"];

/// A socket that is closed in the orderly way lives on in the kernel, with all that it has not
/// sent.
fn unread_responses() {
    let _sidecar = Sidecar::full(Group::SMALL);
    let request = get("/map/200kB");

    let mut clients = open_careless(500, &request, Duration::from_millis(500));
    clients.extend(open_careless(500, &request, Duration::from_millis(100)));

    let enough_to_kill = manifest_limit_bytes() / 200_000;
    check_left_unread(clients, enough_to_kill);
}

fn small_beside_unread() {
    let _sidecar = Sidecar::full(Group::SMALL);
    let request = get("/map/1MiB");
    let clients = open_careless(300, &request, Duration::ZERO);

    let mut slowest = Duration::ZERO;
    for _ in 0..60 {
        let began = Instant::now();
        assert_eq!(ask(&get("/map/20B")).status, 200);
        slowest = slowest.max(began.elapsed());
        sleep(Duration::from_millis(250));
    }

    // No slow reader is given up within 2 s, so this has not waited for that.
    let text = format!("small reads do not wait: the slowest takes {slowest:.1?}");
    check(slowest < Duration::from_secs(1), text);
    check_left_unread(clients, 1);
}

/// Connections that are never used, or used once and never read.
fn leaked_connections() {
    let sidecar = Sidecar::full(Group::SMALL);
    let requests = [String::new(), get("/map/1kB"), put("1kB", &"v".repeat(1000))];

    let leak = |number: usize| {
        sleep(Duration::from_millis(20));
        let transport = [Transport::Socket, Transport::Port, Transport::Port, Transport::Port];
        Careless::open(transport[number % transport.len()], &requests[number % requests.len()])
    };
    let _leaked: Vec<_> = witnesses::watch(|| (0..1000).map(leak).collect());

    let lines = sidecar.log_lines_with("client connections are at their limit");
    let names_the_cause = matches!(&lines[..], [line] if line.contains("leaks them"));
    check(names_the_cause, format!("the limit is logged once, with its cause: {lines:?}"));
    check(metric("connection_limit_reached_total") == 1, "it is counted once");
}

fn uploads(count: usize, key: &str, group: Group) {
    let _sidecar = Sidecar::full(group);
    check_uploads(count, key, group);
}

fn uploads_beside_logouts() {
    let _sidecar = Sidecar::full_of_logouts(Group::SMALL);
    check_uploads(50, "1MiB", Group::SMALL);
}

/// Through a small buffer, a client can send only as fast as the sidecar reads.
fn throttled_uploads() {
    let _sidecar = Sidecar::full(Group::ALONE);
    limit_processor(Duration::from_millis(1));
    check_uploads(30, "100kB", Group::ALONE);

    let throttled = time_throttled();
    check(
        throttled > Duration::from_secs(4),
        format!("the sidecar has stalled for {throttled:.1?}"),
    );
}

/// The bodies that the sidecar has no room for yet wait in its receive buffers.
fn check_uploads(count: usize, key: &str, group: Group) {
    let request = put(key, &ask(&get(&format!("/map/{key}"))).text());

    let mut pool = open_clients(count, &get("/map/20B"));
    for client in &mut pool {
        assert_eq!(client.receive().unwrap().status, 200);
    }
    check(metric("connections") >= count, format!("a pool of {count} connections is kept"));

    let began = Instant::now();
    let start = Barrier::new(count);
    let upload = |client: &mut Client| {
        start.wait();
        client.ask(&request).map(|response| response.status).map_err(|error| error.kind())
    };
    let mut most_buffered = 0;
    let statuses = thread::scope(|scope| {
        let threads: Vec<_> = pool.iter_mut().map(|it| scope.spawn(|| upload(it))).collect();
        while !threads.iter().all(|thread| thread.is_finished()) {
            most_buffered = most_buffered.max(socket_bytes());
            sleep(Duration::from_millis(10));
        }
        tally(threads.into_iter().map(|thread| thread.join().unwrap()))
    });

    let text = format!("all upload {key} at once: {statuses:?} in {:.1?}", began.elapsed());
    check(statuses.keys().eq([&Ok(204)]), text);

    // What LIMITS.md allows: each connection's buffer, ten wide ones of clients and two of peers.
    let allowed_kib = count * 8 + usize::from(group.peers) * (32 + 48) + 10 * 64 + 2 * 512;
    let buffered_kib = most_buffered / 1024;
    let text = format!("sockets hold up to {buffered_kib} of {allowed_kib} KiB");
    check((count * 4..=allowed_kib).contains(&buffered_kib), text);
}

/// Each connection holds more than its share: requests and a response at once.
fn unread_pipelines() {
    let _sidecar = Sidecar::full(Group::SMALL);
    let requests = get("/map/4kB").repeat(500);

    // With more, each connection would be closed after its first response.
    let _clients = open_careless(530, &requests, Duration::ZERO);

    let are_stuck = eventually(|| metric("http_truncated_total") > 0);
    check(are_stuck, "clients that send requests and read no response are given up");
}

/// A larger limit allows more connections than the manifest's, and the last is as quick as any.
fn many_connections() {
    let _sidecar = Sidecar::start(64 * MIB, Group::ALONE, &USUAL_SIZE).filled();
    let request = put("100kB", &"v".repeat(100_000));

    let time_upload = |mut client: Client| {
        let began = Instant::now();
        assert_eq!(client.ask(&request).unwrap().status, 204);
        (client, began.elapsed())
    };
    let uploads: Vec<_> =
        (0..700).map(|_| time_upload(Client::connect(CLIENT_PORT).unwrap())).collect();
    check(metric("connections") >= 700, "700 connections are kept");

    // A sender whose segments do not fit into the window waits 200 ms for each.
    let slowest = uploads.iter().map(|&(_, took)| took).max().unwrap();
    check(
        slowest < Duration::from_millis(200),
        format!("no upload takes longer than {slowest:.1?}"),
    );
}

/// As when a pod is resized in place.
fn limit_lowered() {
    let _sidecar = Sidecar::start(64 * MIB, Group::SMALL, &USUAL_SIZE).filled();

    // A limit that suffices shows nowhere, so there is no condition to wait for.
    set_limit(manifest_limit_bytes());
    sleep(Duration::from_secs(70));

    let request = get("/map/1MiB");
    check_left_unread(open_careless(60, &request, Duration::from_millis(5)), 1);
}

fn limit_raised() {
    let _sidecar = Sidecar::start(16 * MIB, Group::SMALL, &[]).filled();
    let is_named = || problems().contains("memory_limit: the container has 16384 KiB");
    let check_names_it = || {
        let output = command(&["check"]).output().unwrap();
        String::from_utf8_lossy(&output.stdout).contains("memory_limit")
    };
    check(eventually(is_named) && check_names_it(), "/problems and check name a low limit");

    set_limit(manifest_limit_bytes());
    let has_ended = eventually(|| !problems().contains("memory_limit"));
    check(has_ended && !check_names_it(), "that ends once it is raised to the manifest's");
}

/// The threads are counted, so there are no peers.
fn waiting_clients() {
    let sidecar = Sidecar::full(Group::ALONE);
    let threads_before = sidecar.threads();

    let clients = WaitingClients::open(400);
    let threads_meanwhile = sidecar.threads();

    let workers = sidecar.workers_with_clients();
    let wanted = std::env::var("HTTP_THREADS").expect("the test sets it");
    check(workers.to_string() == wanted, format!("they wait in {workers} of {wanted} workers"));

    assert_eq!(ask(&put("awaited", "come")).status, 201);
    let began = Instant::now();
    clients.check_heard("come");

    let took = began.elapsed();
    check(took < Duration::from_secs(1), format!("none waits for a timer: it takes {took:.1?}"));

    let threads = [threads_before, threads_meanwhile, sidecar.threads()];
    check(threads == [threads_before; 3], format!("the number of threads stays: {threads:?}"));
}

/// `MAX_STORE_BYTES` was raised, and the memory limit forgotten. This case needs a disk.
pub fn oversized_map() {
    power::mount_volume();
    let flags = ["--max-store-bytes", "64MiB", "--snapshot-file", power::SNAPSHOT_FILE];
    let _sidecar = Sidecar::start(manifest_limit_bytes(), Group::SMALL, &flags).filled();

    let refusal = ask(&put("one-more", &"v".repeat(MIB)));
    let names_limit = refusal.status == 507 && refusal.text().contains("raise the memory limit");
    check(names_limit, format!("writes stop at {} KiB", metric("store_bytes") / 1024));

    let clients = WaitingClients::open(metric("blocked_requests_max") - 100);
    check_uploads(20, "1MiB", Group::SMALL);
    check(eventually(|| metric("unsaved_seconds") == 0), "the map is saved");

    let peer_port = Group::SMALL.client_ports().next().unwrap();
    assert_eq!(ask_at(peer_port, &put("awaited", "come")).unwrap().status, 201);
    clients.check_heard("come");
}

/// Blocking queries and feeds that wait for the key `awaited`.
pub struct WaitingClients {
    queries: Vec<Client>,
    feeds: Vec<Client>,
}

impl WaitingClients {
    pub fn open(query_count: usize) -> Self {
        let queries = open_clients(query_count, &get("/map/awaited?wait=60s"));
        let feeds = open_clients(100, &feed("awaited"));

        let all_wait = || metric("blocked_requests") == query_count && metric("feeds") == 100;
        assert!(
            eventually(all_wait),
            "{query_count} blocking queries and 100 feeds do not wait at once"
        );
        Self { queries, feeds }
    }

    pub fn check_heard(self, value: &str) {
        let bodies = tally(self.queries.into_iter().map(|mut it| it.receive().unwrap().text()));
        check(bodies.keys().eq([value]), format!("all blocking queries hear a write: {bodies:?}"));

        let quoted = format!("{value:?}");
        let heard = self.feeds.into_iter().filter_map(|mut it| it.skip_to(&quoted).ok()).count();
        check(heard == 100, format!("{heard} of 100 feeds hear it"));
    }
}

fn open_clients(count: usize, request: &str) -> Vec<Client> {
    let open = |_| {
        let mut client = Client::connect(CLIENT_PORT).unwrap();
        client.send(request).unwrap();
        client
    };
    (0..count).map(open).collect()
}

fn open_careless(count: usize, request: &str, pause: Duration) -> Vec<Careless<'_>> {
    let open = |_| {
        sleep(pause);
        Careless::open(Transport::Port, request)
    };
    (0..count).map(open).collect()
}

/// Holds the connections until the sidecar has given all of them up, and checks that it had begun
/// to send the value on at least `least_begun`.
fn check_left_unread(clients: Vec<Careless>, least_begun: usize) {
    check(eventually(|| metric("connections") == 0), "the sidecar gives the clients up");

    let fates = tally(clients.into_iter().map(Careless::close));
    let begun = fates.get(&Fate::Answered(200)).copied().unwrap_or(0);
    check(begun >= least_begun, format!("responses were left unread: {fates:?}"));
    check(ask(&get("/map/1MiB")).body.len() == MIB, "a large value is served afterwards");
}
