//! Clients that send or read slowly, or not at all.

use crate::support::{
    Client, FORM, HANG_LIMIT, KIB, MIB, Node, allow_thousands_of_connections, assert_healthy,
    assert_serves, eventually, find, request_bytes, same, wait_until,
};
use std::io::Write;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

#[test]
fn a_slow_upload_blocks_nobody() {
    let node = Node::alone(&[]);
    node.write("a", "1");
    std::thread::scope(|scope| {
        let (stop, stopped) = mpsc::channel::<()>();
        let mut uploader = node.client();
        let uploading = scope.spawn(move || {
            uploader.send("PUT /map?k=slow HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n");
            let mut sent = 0;
            while stopped.recv_timeout(Duration::from_millis(1)) == Err(RecvTimeoutError::Timeout) {
                uploader.send("1\r\nx\r\n");
                sent += 1;
            }
            assert_eq!(uploader.send("0\r\n\r\n").response().status, 201);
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
fn heads_and_bodies_sent_byte_by_byte_block_nobody() {
    let node = Node::alone(&[]);
    // How many clients, what each sends at once, and what it sends byte by byte.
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
            trickles.push((node.send(at_once), slow.as_bytes()));
        }
    }

    // The slow clients advance only after the quick one is served, so it cannot wait for them.
    let mut client = node.client();
    for _ in 0..10 {
        for (client, slow) in &mut trickles {
            client.send(&slow[..1]);
            *slow = &slow[1..];
        }
        assert!(client.put("/map?k=a", b"1").status < 300);
        assert_eq!(client.get("/map?k=a").body, b"a=1\n");
        assert!(client.put("/map?k=b", &[b'2'; 2 * KIB]).status < 300);
        assert_eq!(node.get("slow"), None);
    }

    for (client, slow) in &mut trickles {
        assert!([201, 204].contains(&client.send(slow).response().status));
    }
    assert_healthy(&node);
}

#[test]
fn clients_that_do_not_read_their_responses_block_nobody() {
    // Memory for all four responses, so that none is cut off for another.
    let node = Node::alone(&[("MAX_VALUE_BYTES", "4MiB")]);
    node.write("big", vec![b'x'; MIB]);

    let mut stuck = Vec::new();
    for _ in 0..4 {
        // Far more than fits into the system's buffers.
        stuck.push(node.send("GET /map?k=big HTTP/1.1\r\n\r\n".repeat(64)));
    }

    let mut client = node.client();
    for _ in 0..20 {
        assert_eq!(client.get("/healthz").status, 200);
        assert!(client.put("/map?k=a", b"1").status < 300);
    }

    // A client that finally reads gets everything.
    for _ in 0..64 {
        assert_eq!(stuck[0].response().body.len(), MIB + "big=\n".len());
    }
}

#[test]
fn forty_clients_that_do_not_read_block_nobody() {
    let node = Node::alone(&[]);
    node.write("big", vec![b'x'; MIB]);
    node.write("small", vec![b'x'; 4000]);

    // Each client asks for 8 MB: half of them in long responses, and half in short ones, which the
    // node does not expect to block.
    let request = |key: &str| format!("GET /map?k={key} HTTP/1.1\r\n\r\n");
    let requests = [request("big").repeat(8), request("small").repeat(2000)];
    let mut stuck: Vec<Client> = (0..40).map(|_| node.client()).collect();
    for (index, client) in stuck.iter_mut().enumerate() {
        client.send(&requests[index % 2]);
    }
    wait_until("one is stuck and has been cut off", || node.count("nHttpTruncated") > 0);

    for _ in 0..50 {
        assert_eq!(node.client().get("/healthz").status, 200);
        assert!(node.put("a", vec![b'1'; 5 * KIB]).status < 300);
    }
    eventually("a client that reads gets a large response", || {
        same(node.request("GET", "/map/big", b"").body.len(), MIB)
    });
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

    let cut_off = || node.count("nHttpTruncated") + node.count("nFeedsCutOff");
    // Waits until responses keep holding `least_bytes` of memory, or a client is cut off.
    let wait_until_stuck = |least_bytes: usize, cut_off_before| {
        let mut polls_in_a_row = 0;
        eventually("all clients are stuck", || {
            let bytes = node.count("responseBytes") as usize;
            polls_in_a_row = if bytes < least_bytes { 0 } else { polls_in_a_row + 1 };
            same(polls_in_a_row > 20 || cut_off() > cut_off_before, true)
        });
    };

    // A stuck client is also cut off after 10 s, which a busy machine may need for one attempt.
    eventually("short responses are served without cutting anyone off", || {
        eventually("earlier clients are gone", || {
            same(node.count("responseBytes") + node.count("feeds"), 0)
        });
        let before = cut_off();

        // These four responses leave 128 KiB of the memory for responses.
        let _long = node.send_on_each(4, "GET /map/long HTTP/1.1\r\n\r\n".repeat(32));
        wait_until_stuck(4 * 511 * KIB, before);
        let feed = "GET /map?prefix=state/ HTTP/1.1\r\nAccept: text/event-stream\r\n\r\n";
        let _feeds = node.send_on_each(4, feed);
        eventually("the feeds are open", || same(node.count("feeds"), 4));
        wait_until_stuck(4 * 511 * KIB, before);

        for _ in 0..20 {
            assert_eq!(node.get("short").map(|value| value.len()), Some(5 * KIB));
        }
        same(cut_off(), before)
    });
}

#[test]
fn a_new_upload_evicts_no_more_stalled_ones_than_it_needs_and_they_are_told_so() {
    const BODY_BYTES: usize = 256 * KIB;
    let node = Node::alone(&[]);

    // They stall together, so all become too slow in the same moment.
    let mut stalled = [(); 8].map(|()| node.client());
    for client in &mut stalled {
        client
            .send(format!("PUT /map/slow HTTP/1.1\r\nContent-Length: {BODY_BYTES}\r\n\r\n"))
            .send([b'x'; 2 * KIB]);
    }
    wait_until("all hold memory", || node.count("bodyBytes") >= 2 * MIB as u64);

    assert_eq!(node.put("quick", vec![b'x'; BODY_BYTES]).status, 201);
    let responses = stalled.map(|mut client| {
        // The evicted one may be closed already.
        let _ = client.stream.write_all(&vec![b'x'; BODY_BYTES - 2 * KIB]);
        client.response()
    });

    let refusals = Vec::from_iter(responses.iter().filter(|response| response.status >= 300));
    let [evicted] = refusals[..] else { panic!("not exactly one was refused: {refusals:?}") };
    assert!(evicted.status == 408 && evicted.text().contains("waiting for memory"), "{evicted:?}");
}

#[test]
fn a_freeze_of_the_node_does_not_count_against_its_clients() {
    let node = Node::alone(&[("HTTP_THREADS", "1")]);
    let upload = request_bytes("PUT", "/map/value", &[], &[b'x'; MIB]);
    let (start, rest) = upload.split_at(2 * KIB);

    // A busy machine may delay the test itself for so long that a client is slow after all.
    eventually("all uploads outlast a freeze", || {
        // There is memory for two, and the third waits.
        let mut clients = [(); 3].map(|()| node.client());
        for client in &mut clients {
            client.send(start);
        }
        wait_until("two hold memory", || node.count("bodyBytes") >= 2 * MIB as u64);

        node.freeze();
        std::thread::sleep(Duration::from_secs(3));
        node.signal("CONT");

        // The worker answers this only after it has checked the uploads.
        node.count("bodyBytes");
        let are_stored = std::thread::scope(|scope| {
            let finish = |mut client: Client| {
                // An evicted one may be closed already.
                let _ = client.stream.write_all(rest);
                client.response().status < 300
            };
            clients.map(|client| scope.spawn(move || finish(client))).map(|it| it.join().unwrap())
        });
        same(are_stored, [true; 3])
    });
}

#[test]
fn bodies_that_are_announced_or_short_reserve_nothing() {
    let node = Node::alone(&[]);
    let starts =
        ["Content-Length: 1048576\r\n\r\n", "Transfer-Encoding: chunked\r\n\r\n2\r\non\r\n"];
    let mut clients: Vec<Client> = (0..200).map(|_| node.client()).collect();
    for (client, start) in clients.iter_mut().zip(starts.iter().cycle()) {
        client.send(format!("PUT /map/a HTTP/1.1\r\nExpect: 100-continue\r\n{start}"));
        assert_eq!(client.response().status, 100);
    }

    assert_eq!(node.count("bodyBytes"), 0);
    for chunked in clients.iter_mut().skip(1).step_by(2) {
        assert!(chunked.send("0\r\n\r\n").response().status < 300);
    }
}

#[test]
fn six_hundred_slow_requests_share_one_budget_and_a_quick_one_passes_them() {
    let node = Node::alone_after(Some("ulimit -n 4096"), &[]);
    let _turn = allow_thousands_of_connections();
    let starts = [
        "Content-Length: 1048576\r\n\r\n",
        "Transfer-Encoding: chunked\r\n\r\n40000\r\n",
        "Cookie: ",
    ];

    let mut slow: Vec<Client> = (0..600).map(|_| node.client()).collect();
    for (client, start) in slow.iter_mut().zip(starts.iter().cycle()) {
        client.send(format!("PUT /map?k=slow HTTP/1.1\r\n{start}")).send([b'x'; 30 * KIB]);
    }
    wait_until("slow requests evict one another", || node.count("nBadHttpReqs") > 0);

    for length in [5 * KIB, 500 * KIB] {
        assert!(node.put("a", vec![b'1'; length]).status < 300);
    }
    assert!(node.count("nBadHttpReqs") < 500, "most slow ones are still waiting");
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

    // There is memory for two such responses, so the slowest is cut off for the third.
    let mut stuck: Vec<Client> = (0..3).map(|_| node.client()).collect();
    for client in &mut stuck {
        client.send("GET /map?k=big HTTP/1.1\r\n\r\n".repeat(32));
        client.send("GET /map?k=after HTTP/1.1\r\n\r\n");
    }
    wait_until("a response is cut off", || node.count("nHttpTruncated") > 0);

    let mut truncated = 0;
    for client in stuck {
        // A connection that was cut off is reset, so that the kernel frees what it had queued.
        let _ = client.stream.shutdown(std::net::Shutdown::Write);
        client.stream.set_read_timeout(Some(*HANG_LIMIT)).unwrap();
        let mut rest = Vec::new();
        let is_reset = std::io::Read::read_to_end(&mut &client.stream, &mut rest).is_err();

        let is_whole = find(&rest[rest.len().saturating_sub(KIB)..], b"smuggled").is_some();
        assert_eq!(is_whole, rest.len() > 32 * MIB, "{} bytes", rest.len());
        if is_reset && !is_whole {
            truncated += 1;
        }
    }

    assert!(truncated > 0);
    eventually("the memory is released", || same(node.count("responseBytes"), 0));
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

    let took = began.elapsed();
    for mut client in bodies {
        let response = client.response();
        assert_eq!(response.status, 408);
    }
    assert_eq!(node.get("slow"), None);
    assert_healthy(&node);
    assert!(took.as_secs() >= 29, "{took:?}");
}
