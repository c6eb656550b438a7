//! How fast a write reaches every node, and what that costs, in simulated clusters of any size.
//!
//! ```text
//! cargo run --release --example simulate -- --nodes 1000 --runs 20 --fail 0.1 --svg spread.svg
//! ```

mod plan;
mod run;
mod plot;

#[path = "../../tests/core/simulator/mod.rs"]
mod simulator;

use plan::{HELP, Plan};
use run::Run;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

fn main() -> ExitCode {
    let plan = match Plan::parse() {
        Ok(Some(plan)) => plan,
        Ok(None) => {
            print!("{HELP}");
            return ExitCode::SUCCESS;
        }
        Err(error) => {
            eprintln!("{error}; --help shows what can be asked for");
            return ExitCode::from(2);
        }
    };

    let runs = simulate_all(&plan);
    print_table(&plan, &runs);

    if let Some(file) = &plan.svg
        && let Err(error) = std::fs::write(file, plot::svg(&plan, &runs))
    {
        eprintln!("cannot write {file}: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// Simulates on all processors, and returns the runs in the order of their seeds.
fn simulate_all(plan: &Plan) -> Vec<Run> {
    let next_number = AtomicU64::new(0);
    let finished = Mutex::new(Vec::new());
    let work = || {
        loop {
            let number = next_number.fetch_add(1, Relaxed);
            if number >= plan.runs() {
                return;
            }
            let run = Run::simulate(plan, plan.settings.seed + number);
            finished.lock().expect("no run panics").push(run);
        }
    };

    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..processors {
            scope.spawn(work);
        }
    });

    let mut runs = finished.into_inner().expect("no run panics");
    runs.sort_by_key(|run| run.seed);
    runs
}

fn print_table(plan: &Plan, runs: &[Run]) {
    let nodes = plan.settings.nodes;
    let seed = plan.settings.seed;
    println!("{nodes} nodes, {} runs from seed {seed}, eager {}", runs.len(), plan.eager());
    println!("{:<34} {:>9} {:>9} {:>9} {:>9}", "", "mean", "p50", "p99", "max");

    let row = |name: &str, digits: usize, figure: &dyn Fn(&Run) -> f64| {
        print_row(name, digits, runs.iter().map(figure).collect());
    };
    let interval_s = plan.settings.interval_ms as f64 / 1000.0;
    row("seconds to half of the nodes", 3, &|run| percentile(&run.learned_s, 0.5));
    row("seconds to 99 % of the nodes", 3, &|run| percentile(&run.learned_s, 0.99));
    row("seconds to all nodes", 3, &Run::to_all_s);
    row("rounds of the timer to all nodes", 2, &|run| run.to_all_s() / interval_s);
    row("exchanges an update and node", 2, &|run| run.cost_of_write.calls);
    row("messages an update and node", 2, &|run| run.cost_of_write.messages);
    row("bytes an update and node", 0, &|run| run.cost_of_write.bytes);
    row("calls a node and second, before", 2, &|run| run.rate_before.calls);
    row("bytes a node and second, before", 0, &|run| run.rate_before.bytes);
    row("bytes a node and second, after", 0, &|run| run.rate_after.bytes);
    row("real seconds a run", 2, &|run| run.wall_s);
}

fn print_row(name: &str, digits: usize, mut values: Vec<f64>) {
    values.sort_by(f64::total_cmp);
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    let [p50, p99, max] = [0.5, 0.99, 1.0].map(|share| percentile(&values, share));

    println!("{name:<34} {mean:>9.digits$} {p50:>9.digits$} {p99:>9.digits$} {max:>9.digits$}");
}

/// The value that this share of the sorted values does not exceed.
fn percentile(sorted: &[f64], share: f64) -> f64 {
    let rank = (share * sorted.len() as f64).ceil() as usize;
    sorted[rank.clamp(1, sorted.len()) - 1]
}
