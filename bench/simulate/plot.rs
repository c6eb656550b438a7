//! A chart with one line for each run: the share of nodes that have the write, over time.

use crate::plan::Plan;
use crate::run::Run;

const WIDTH: f64 = 760.0;
const HEIGHT: f64 = 420.0;

/// The edges of the area with the lines.
const LEFT: f64 = 70.0;
const RIGHT: f64 = WIDTH - 30.0;
const TOP: f64 = 50.0;
const BOTTOM: f64 = HEIGHT - 60.0;

/// Each axis is divided into this many steps.
const STEPS: u32 = 4;

/// A step of the time axis is one of these numbers times a power of ten.
const ROUND_NUMBERS: [f64; 11] = [1.0, 1.2, 1.5, 2.0, 2.5, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0];
const SHORTEST_AXIS_S: f64 = 0.001;

/// About so many points of a line are drawn; more would not be visible.
const POINTS_A_LINE: usize = 200;

pub fn svg(plan: &Plan, runs: &[Run]) -> String {
    let axis_s = length_of_time_axis(runs);

    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" \
         font-family=\"sans-serif\" font-size=\"13\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n\
         <text x=\"{LEFT}\" y=\"28\" font-size=\"16\">{}</text>\n",
        title(plan, runs.len())
    );
    for step in 0..=STEPS {
        svg += &grid_step(f64::from(step) / f64::from(STEPS), axis_s);
    }
    for run in runs {
        svg += &line(run, axis_s);
    }
    svg + &axes() + "</svg>\n"
}

/// The shortest length in seconds that has round steps and fits all runs.
fn length_of_time_axis(runs: &[Run]) -> f64 {
    let ends = runs.iter().filter_map(|run| run.learned_s.last().copied());
    let longest = ends.fold(SHORTEST_AXIS_S, f64::max);

    let steps = f64::from(STEPS);
    let power_of_ten = 10f64.powf((longest / steps).log10().floor());
    let lengths = ROUND_NUMBERS.map(|number| number * power_of_ten * steps);
    lengths.into_iter().find(|&length| length >= longest).unwrap_or(longest)
}

fn title(plan: &Plan, runs: usize) -> String {
    let nodes = plan.settings.nodes;
    let mut title =
        format!("Who knows of one write: {nodes} nodes, {runs} runs, eager {}", plan.eager());

    for (fault, share) in [("failing", plan.settings.fail), ("dead", plan.dead_share)] {
        if share > 0.0 {
            title += &format!(", {:.0} % {fault}", share * 100.0);
        }
    }
    title
}

/// A horizontal line and the labels of both axes, at this share of their length.
fn grid_step(share: f64, axis_s: f64) -> String {
    format!(
        "<path d=\"M{LEFT} {y:.1}H{RIGHT:.1}\" stroke=\"#ddd\"/>\n\
         <text x=\"{label_x:.1}\" y=\"{label_y:.1}\" text-anchor=\"end\">{percent:.0} %</text>\n\
         <text x=\"{x:.1}\" y=\"{seconds_y:.1}\" text-anchor=\"middle\">{seconds:.3}</text>\n",
        x = x(share),
        y = y(share),
        percent = share * 100.0,
        label_x = LEFT - 8.0,
        label_y = y(share) + 4.0,
        seconds = share * axis_s,
        seconds_y = BOTTOM + 20.0,
    )
}

fn line(run: &Run, axis_s: f64) -> String {
    let nodes = run.learned_s.len();
    let stride = (nodes / POINTS_A_LINE).max(1);

    let mut points = Vec::new();
    for (index, seconds) in run.learned_s.iter().enumerate() {
        let knowing = index + 1;
        if index % stride == 0 || knowing == nodes {
            points.push(format!(
                "{:.1},{:.1}",
                x(seconds / axis_s),
                y(knowing as f64 / nodes as f64)
            ));
        }
    }

    let points = points.join(" ");
    format!(
        "<polyline points=\"{points}\" fill=\"none\" stroke=\"#1668a8\" stroke-opacity=\"0.5\"/>\n"
    )
}

fn axes() -> String {
    format!(
        "<path d=\"M{LEFT} {TOP}V{BOTTOM:.1}H{RIGHT:.1}\" fill=\"none\" stroke=\"black\"/>\n\
         <text x=\"{center:.1}\" y=\"{below:.1}\" text-anchor=\"middle\">\
         seconds after the write</text>\n\
         <text transform=\"translate(18 {middle:.1}) rotate(-90)\" text-anchor=\"middle\">\
         nodes that know</text>\n",
        center = (LEFT + WIDTH) / 2.0,
        below = HEIGHT - 15.0,
        middle = y(0.5),
    )
}

/// The coordinate at this share of the time axis.
fn x(share: f64) -> f64 {
    LEFT + share * (RIGHT - LEFT)
}

/// The coordinate at this share of the nodes.
fn y(share: f64) -> f64 {
    TOP + (1.0 - share) * (BOTTOM - TOP)
}
