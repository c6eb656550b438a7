//! Keeps the resident memory of the static binary small, by the order of its functions.
//!
//! Linux maps code in runs of 64 KiB around each function that is called. Code that a sidecar
//! seldom or never runs would become resident with its neighbours, so it is linked at the end.
//! Nothing is left out, and a pattern that matches nothing does no harm.

use std::path::Path;
use std::{env, fs, io};

/// The patterns match mangled names, in which each part of a path follows its length.
const LINKER_SCRIPT: &str = "
SECTIONS {
    .text.seldom : {
        /* The compiler merges equal helpers, so one that is named after seldom code may serve all. */
        *(.text.*raw_vec* .text.*drop_in_place* .text.*4core3fmt*)

        /* Encryption and snapshots, which are optional, the status page and the problems. */
        *(.text.*snow* .text.*curve25519* .text.*chacha20* .text.*poly1305* .text.*blake2*)
        *(.text.*4core4disk* .text.*9snapshots* .text.*11status_page* .text.*8problems*)

        /* Defaults, feeds, lists, and sorting more than 20 items. */
        *(.text.*12defaults_dir* .text.*3api4feed* .text.*4http4feed* .text.*3api7listing* .text.*3api5flags* .text.*5order4walk*)
        *(.text.*9quicksort* .text.*8heapsort* .text.*7ipnsort* .text.*driftsort* .text.*5drift4sort*)
        *(.text.*median3_rec* .text.*sort4_stable* .text.*sort8_stable* .text.*small_sort_general*)

        /* The commands that talk to a sidecar, and the demo. */
        *(.text.*3cli6client* .text.*3cli8commands* .text.*3cli6import* .text.*3cli6ndjson* .text.*3cli6output* .text.*3cli4help*)
        *(.text.*3cli5check* .text.*3cli5input* .text.*3cli8terminal* .text.*3cli4demo* .text.*7process*Command*)

        /* Reading JSON. */
        *(.text.*serde* .text.*10json_input*)
    }
} INSERT AFTER .text;
";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");

    // Next to a shared glibc it would save little, and not every linker there reads scripts.
    if env::var("CARGO_CFG_TARGET_ENV").as_deref() != Ok("musl") {
        return Ok(());
    }

    let folder = env::var_os("OUT_DIR").expect("cargo sets it for build scripts");
    let script = Path::new(&folder).join("seldom.ld");
    fs::write(&script, LINKER_SCRIPT)?;
    println!("cargo::rustc-link-arg-bins=-T{}", script.display());
    Ok(())
}
