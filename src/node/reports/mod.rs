//! How a node reports on itself: `/stats`, `/metrics` and the status page.

mod stats;
mod prometheus;
mod exposition;
mod gauges;
mod status_page;

pub use prometheus::prometheus;
pub use stats::stats;
pub use status_page::{try_search_page, try_status_page};
