//! The test cases that run inside the virtual machine; pytest builds and starts this program.
//!
//! It plays both the kubelet and the application, and prints "ok - …" or "not ok - …" for each
//! check. With one processor and no disk, the clock counts instructions, so a check may have a
//! deadline. The machine ends with the case, so nothing is cleaned up.

#[path = "../../harness/http.rs"]
#[allow(dead_code, reason = "the guest writes its requests itself")]
mod harness_http;
mod checks;
mod http;
mod ram_disk;
mod sidecar;
mod peers;
mod witnesses;
mod memory;
mod features;
mod habits;
mod large_group;
mod power;
mod mirror;
mod nfs;

use std::time::Duration;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let number = |text: &str| text.parse().expect("the test passes a number");

    match arguments[..] {
        ["list"] => memory::CASES.iter().for_each(|(name, _)| println!("{name}")),
        ["enter", ref arguments @ ..] => sidecar::enter_container(arguments),
        ["bad-habits", seconds, times_the_limit, ref flags @ ..] => {
            let limit_bytes = number(times_the_limit) as usize * sidecar::manifest_limit_bytes();
            habits::all_at_once(Duration::from_secs(number(seconds)), limit_bytes, flags);
        }
        ["forty-pods"] => large_group::confirmed_writes(),
        ["oversized-map"] => memory::oversized_map(),
        ["mirror", limit_mib] => mirror::many_keys(number(limit_mib)),
        ["nfs", outages] => nfs::outages(number(outages) as usize),
        ["restore", cuts] => drop(power::restore(number(cuts))),
        ["restore-and-write", cuts] => {
            let _sidecar = power::restore(number(cuts));
            power::write_until_cut(number(cuts));
        }
        _ => {
            let case = memory::CASES.iter().find(|(name, _)| arguments == [*name]);
            let (_, run) = case.expect("the test passes a name from the list");
            run();
        }
    }
}
