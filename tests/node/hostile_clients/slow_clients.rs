//! Clients that send or read slowly, or not at all.

use crate::support::{
    Client, FORM, HANG_LIMIT, KIB, MIB, Node, allow_thousands_of_connections, assert_healthy,
    assert_serves, eventually, find, same,
};
use std::io::Write;
use std::time::{Duration, Instant};

/// Whether the slowest of some rounds of honest requests is within a limit. It is tried three times, since
/// the machine may be busy.
fn are_rounds_within(limit: Duration, slowest: impl Fn() -> Duration) -> bool {
    (0..3).any(|_| {
        let slowest = slowest();
        println!("the slowest round took {slowest:?}");
        slowest < limit
    })
}

/// How long the slowest of so many rounds took.
fn slowest(rounds: usize, round: impl Fn()) -> Duration {
    let time = |_| {
        let began = Instant::now();
        round();
        began.elapsed()
    };
    (0..rounds).map(time).max().expect("there is a round")
}

#[test]
fn a_slow_upload_blocks_nobody() {
    let node = Node::alone(&[]);
    node.write("a", "1");
    std::thread::scope(|scope| {
        let (stop, stopped) = std::sync::mpsc::channel::<()>();
        let uploading = scope.spawn(|| {
            let mut client = node.client();
            client.send("PUT /map?k=slow HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n");
            let mut sent = 0;
            let stopped = stopped;
            while stopped.recv_timeout(Duration::from_millis(1))
                == Err(std::sync::mpsc::RecvTimeoutError::Timeout)
            {
                client.send("1\r\nx\r\n");
                sent += 1;
            }
            assert_eq!(client.send("0\r\n\r\n").response().status, 201);
            sent
        });
        let mut client = node.client();
        for _ in 0..100 {
            assert_eq!(client.get("/map?k=a").body, b"a=1\n");
            assert_eq!(client.put("/map?k=b", b"2").status / 100, 2);
            assert_eq!(node.get("slow"), None);
        }
        stop.send(()).unwrap();
        let sent = uploading.join().unwrap();
        assert_eq!(node.get("slow").map(|value| value.len()), Some(sent));
    });
}

#[test]
fn many_slow_uploads_block_nobody_and_all_arrive() {
    let node = Node::alone(&[]);
    node.write("a", "1");
    // More than are read at the same time.
    let mut clients: Vec<Client> = (0..24).map(|_| node.client()).collect();
    for (index, client) in clients.iter_mut().enumerate() {
        client.send(format!("PUT /map?k=slow{index} HTTP/1.1\r\nContent-Length: 10000\r\n\r\n"));
        client.send([b'x'; 5000]);
    }
    let mut client = node.client();
    for _ in 0..100 {
        assert_eq!(client.get("/map?k=a").body, b"a=1\n");
        assert!(client.put("/map?k=b", b"2").status < 300);
    }
    assert_eq!(node.count("keys"), 2);
    for client in &mut clients {
        client.send([b'x'; 5000]);
    }
    for client in &mut clients {
        assert_eq!(client.response().status, 201);
    }
    assert_eq!(node.count("keys"), 26);
}

#[test]
fn heads_and_bodies_sent_at_a_byte_a_second_block_nobody() {
    let node = Node::alone(&[]);
    // What is sent at once, and what is sent byte by byte. There are fewer bodies too long to be
    // read ahead than are read at the same time, so that those of others are read too.
    let kinds = [
        (
            20,
            "",
            "PUT /map?k=slow HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n".to_owned(),
        ),
        (20, "PUT /map?k=slow HTTP/1.1\r\nContent-Length: 100\r\n\r\n", "x".repeat(100)),
        (12, "PUT /map?k=slow HTTP/1.1\r\nContent-Length: 2000\r\n\r\n", "x".repeat(2000)),
    ];
    let mut trickles = Vec::new();
    for (count, at_once, slow) in &kinds {
        for _ in 0..*count {
            let mut client = node.client();
            client.send(at_once);
            trickles.push((client, slow.as_bytes()));
        }
    }
    let mut slowest = Duration::ZERO;
    let mut rounds = 0;
    std::thread::scope(|scope| {
        let trickling = scope.spawn(|| {
            for _ in 0..3 {
                for (client, slow) in &mut trickles {
                    client.send(&slow[..1]);
                    *slow = &slow[1..];
                }
                // The pace of the bytes; no condition depends on it.
                std::thread::sleep(Duration::from_secs(1));
            }
        });
        let mut client = node.client();
        while !trickling.is_finished() {
            let began = Instant::now();
            assert!(client.put("/map?k=a", b"1").status < 300);
            assert_eq!(client.get("/map?k=a").body, b"a=1\n");
            assert!(client.put("/map?k=b", &[b'2'; 2 * KIB]).status < 300);
            assert_eq!(node.get("slow"), None);
            slowest = slowest.max(began.elapsed());
            rounds += 1;
        }
    });
    println!("{rounds} rounds of another client, the slowest in {slowest:?}");
    assert!(slowest < Duration::from_secs(2), "{slowest:?}");
    for (client, slow) in &mut trickles {
        assert!([201, 204].contains(&client.send(slow).response().status));
    }
    assert_healthy(&node);
}

#[test]
fn half_sent_requests_block_nobody() {
    let node = Node::alone(&[]);
    let mut idle: Vec<Client> = (0..50).map(|_| node.client()).collect();
    for (index, client) in idle.iter_mut().enumerate() {
        let request = "PUT /map?k=half HTTP/1.1\r\nContent-Length: 10\r\n\r\nhalf";
        client.send(&request[..index * request.len() / 50]);
    }
    for _ in 0..20 {
        assert_serves(&node);
    }
    assert_eq!(node.get("half"), None);
}

#[test]
fn clients_that_do_not_read_their_responses_block_nobody() {
    let node = Node::alone(&[]);
    node.write("big", vec![b'x'; MIB]);
    let mut stuck = Vec::new();
    for _ in 0..4 {
        // Far more than fits into the system's buffers.
        let mut client = node.client();
        client.send("GET /map?k=big HTTP/1.1\r\n\r\n".repeat(64));
        stuck.push(client);
    }
    let mut client = node.client();
    for _ in 0..20 {
        assert_eq!(client.get("/healthz").status, 200);
        assert!(client.put("/map?k=a", b"1").status < 300);
    }
    // A client that reads at last gets everything.
    for _ in 0..64 {
        assert_eq!(stuck[0].response().body.len(), MIB + 5);
    }
}

#[test]
fn forty_clients_that_do_not_read_block_nobody() {
    let node = Node::alone(&[]);
    node.write("big", vec![b'x'; MIB]);
    node.write("small", vec![b'x'; 4000]);
    // Each is owed 8 MB. Half of them leave short responses unread, which are not expected to block.
    let request = |key: &str| format!("GET /map?k={key} HTTP/1.1\r\n\r\n");
    let requests = [request("big").repeat(8), request("small").repeat(2000)];
    let is_soon = are_rounds_within(Duration::from_secs(1), || {
        let mut stuck: Vec<Client> = (0..40).map(|_| node.client()).collect();
        std::thread::scope(|scope| {
            for (index, client) in stuck.iter_mut().enumerate() {
                let requests = &requests[index % 2];
                scope.spawn(move || client.send(requests).stream.set_nodelay(true));
            }
        });
        let slowest = slowest(50, || {
            assert_eq!(node.client().get("/healthz").status, 200);
            assert!(node.put("a", vec![b'1'; 5 * KIB]).status < 300);
        });
        // Somebody who reads gets long responses, too.
        eventually("the stuck ones give way", || {
            same(node.get("big").map(|value| value.len()), Some(MIB))
        });
        slowest
    });
    assert!(is_soon);
}

#[test]
fn stuck_clients_leave_room_for_the_short_responses_of_others() {
    let node = Node::alone(&[]);
    node.write("long", vec![b'x'; 511 * KIB]);
    node.write("short", vec![b'x'; 5 * KIB]);
    for form in 0..16 {
        let keys: String =
            (0..1000).map(|key| format!("state/{form}/{key}={key:0>1000}&")).collect();
        assert!(node.client().request("POST", "/map", &FORM, keys.as_bytes()).status < 300);
    }
    let is_stuck_with = |least_bytes: usize| {
        let mut looks = 0;
        eventually("all of them are stuck", || {
            let bytes = node.count("responseBytes") as usize;
            looks = if bytes < least_bytes { 0 } else { looks + 1 };
            if looks > 20 { Ok(()) } else { Err(format!("{bytes} bytes")) }
        });
    };
    let stuck = |count: usize, request: &str| -> Vec<Client> {
        let mut clients: Vec<Client> = (0..count).map(|_| node.client()).collect();
        clients.iter_mut().for_each(|client| _ = client.send(request));
        clients
    };
    // These have memory for 128 KiB more.
    let _long = stuck(4, &"GET /map/long HTTP/1.1\r\n\r\n".repeat(32));
    is_stuck_with(4 * 511 * KIB);
    let feed = "GET /map?prefix=state/ HTTP/1.1\r\nAccept: text/event-stream\r\n\r\n";
    let _feeds = stuck(4, feed);
    is_stuck_with((4 * 511 + 64) * KIB);
    for _ in 0..20 {
        assert_eq!(node.get("short").map(|value| value.len()), Some(5 * KIB));
    }
    // Nobody had to give way.
    assert_eq!((node.count("nHttpTruncated"), node.count("nFeedsCutOff")), (0, 0));
}

#[test]
fn six_hundred_slow_uploads_do_not_keep_a_quick_one_waiting() {
    let node = Node::alone_after(Some("ulimit -n 4096"), &[]);
    allow_thousands_of_connections();
    let mut slow: Vec<Client> = (0..600).map(|_| node.client()).collect();
    for (index, client) in slow.iter_mut().enumerate() {
        // Some announce their length, and some do not.
        let length = ["Content-Length: 1048576", "Transfer-Encoding: chunked"][index % 2];
        client.send(format!("PUT /map?k=slow HTTP/1.1\r\n{length}\r\n\r\n"));
        client.send(["x", "400\r\nx"][index % 2]);
    }
    let is_soon = are_rounds_within(Duration::from_secs(2), || {
        slowest(10, || {
            // On a busy machine there may be no room for 5 s, which is a 503: a client tries again.
            eventually("there is room", || {
                same(node.put("a", vec![b'1'; 5 * KIB]).status < 300, true)
            });
        })
    });
    assert!(is_soon);
    assert!(node.count("bodyBytes") <= node.count("maxBodyBytes"));
    assert_eq!(node.get("slow"), None);
    assert_serves(&node);
}

#[test]
fn sixteen_uploads_at_once_take_turns_and_all_arrive() {
    let node = Node::alone(&[]);
    let before_kib = node.resident_kib();
    let (_, peak_kib) = node.peaks_while(|| {
        std::thread::scope(|scope| {
            for index in 0..16 {
                let node = &node;
                // All to one key, so that the map does not grow.
                let value = vec![index; MIB];
                scope.spawn(move || assert!(node.put("big", value).status < 300));
            }
        });
    });
    let grown_kib = peak_kib.saturating_sub(before_kib);
    println!("16 uploads of 1 MiB took {grown_kib} KiB");
    // The value, two more being read, and what the allocator keeps.
    assert!(grown_kib < 16 * 1024, "{grown_kib} KiB");
}

#[test]
fn after_a_truncated_response_nothing_more_is_written_to_the_connection() {
    let node = Node::alone(&[]);
    node.write("big", vec![b'x'; MIB]);
    node.write("after", "smuggled");
    // There is memory for two of them, so that the third waits for the slowest to give way.
    let mut stuck: Vec<Client> = (0..3).map(|_| node.client()).collect();
    for client in &mut stuck {
        client.send("GET /map?k=big HTTP/1.1\r\n\r\n".repeat(32));
        client.send("GET /map?k=after HTTP/1.1\r\n\r\n");
    }
    eventually("one gives way", || {
        let truncated = node.count("nHttpTruncated");
        if truncated > 0 { Ok(()) } else { Err(truncated.to_string()) }
    });
    let mut truncated = 0;
    for client in stuck {
        client.stream.shutdown(std::net::Shutdown::Write).unwrap();
        client.stream.set_read_timeout(Some(*HANG_LIMIT)).unwrap();
        let rest = client.rest();
        let is_whole = find(&rest, b"smuggled").is_some();
        assert_eq!(is_whole, rest.len() > 32 * MIB, "{} bytes", rest.len());
        truncated += usize::from(!is_whole);
    }
    assert!(truncated > 0);
    assert_eq!(node.count("responseBytes"), 0);
}

#[test]
#[ignore = "takes the 30 s of an upload; run by ./test.sh long"]
fn an_upload_that_takes_too_long_is_refused() {
    let node = Node::alone(&[]);
    let mut bodies: Vec<Client> = (0..2).map(|_| node.client()).collect();
    bodies[0].send("PUT /map?k=slow HTTP/1.1\r\nContent-Length: 5000\r\n\r\n");
    bodies[1].send("PUT /map?k=slow HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n");
    let began = Instant::now();
    while node.count("nBadHttpReqs") < 2 {
        let _ = bodies[0].stream.write(b"x");
        let _ = bodies[1].stream.write(b"1\r\nx\r\n");
        // The pace of the bytes.
        std::thread::sleep(Duration::from_millis(500));
        assert!(began.elapsed() < Duration::from_secs(100), "the bodies are still read");
    }
    let after = began.elapsed();
    for mut client in bodies {
        let response = client.response();
        assert_eq!(response.status, 408);
    }
    assert_eq!(node.get("slow"), None);
    assert_healthy(&node);
    // The README says 30 s.
    assert!((29..45).contains(&after.as_secs()), "{after:?}");
}
