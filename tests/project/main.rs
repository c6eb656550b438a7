//! The rules that the source and the documents keep to.

mod source;
mod architecture;
mod modules;
mod docs;
mod links;
mod programs;
mod startup_probes;
