//! Episodes in which tombstones fill a small map again and again.

use super::deployment::Deployment;
use super::{
    BATCH, DEPARTURES, STAYING, cut_power, delete_anywhere, depart_any, end_absences, grow,
};
use crate::cluster::LOOK_UP_LIMIT;
use crate::http::client;
use crate::scenario::{Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::setup::{SMALL_MAP_BYTES, Setup};

pub const ABSENCE: Scenario =
    scenario("small-away", "a pod is away while tombstones fill a small map", absence)
        .with(Setup::SmallMap);

pub const POWER_CUT: Scenario =
    scenario("small-power", "the power fails while tombstones fill a small map", power_cut)
        .with(Setup::SmallMap);

/// How often an episode fills the map.
const FILLS: usize = 3;

const KEYS_A_FORM: usize = 100;

fn absence(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut pods = Deployment::new(run);
    let old = grow(&mut pods, STAYING + 1, BATCH)?;

    depart_any(&mut pods, &DEPARTURES)?;
    delete_anywhere(&mut pods, &old)?;
    for round in 0..FILLS {
        fill_with_tombstones(&mut pods, round)?;
        wait_for_room(&mut pods)?;
    }

    end_absences(pods)
}

fn power_cut(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut pods = Deployment::new(run);
    grow(&mut pods, STAYING, BATCH)?;

    for round in 0..FILLS {
        wait_for_room(&mut pods)?;
        fill_with_tombstones(&mut pods, round)?;
    }
    pods.settle()?;
    cut_power(&mut pods)?;
    wait_for_room(&mut pods)?;

    for pod in pods.present() {
        let node = client(pods.run.cluster.nodes[pod].target.http);
        let problems = node.get("/problems").map_err(|_| "no list of problems".to_owned())?.text();
        ensure(!problems.contains("snapshot_set_aside"), || format!("node {pod}: {problems}"))?;
    }
    Ok(pods.finish()?)
}

/// Writes keys that the clients do not know, with and without a `ttl`, until a form is refused.
/// Then deletes them.
fn fill_with_tombstones(pods: &mut Deployment, round: usize) -> Result<(), String> {
    let pod = pods.any_present();
    let node = client(pods.run.cluster.nodes[pod].target.http);
    let status_of = |method: &str, target: &str, form: &str| {
        let headers = [("Content-Type", "application/x-www-form-urlencoded")];
        let response = node.request(method, target, &headers, form.as_bytes());
        response.map(|response| response.status).map_err(|_| format!("node {pod} does not answer"))
    };

    for form in 0.. {
        let field = |number| format!("filler/{round}/{form}/{number}=");
        let fields: Vec<String> = (0..KEYS_A_FORM).map(field).collect();
        let target = if form % 2 == 0 { "/map" } else { "/map?ttl=1h" };

        match status_of("POST", target, &fields.join("&"))? {
            204 => {}
            507 => break,
            status => return Err(format!("filling node {pod} gets {status}")),
        }
    }

    let status = status_of("DELETE", "/map?prefix=filler/", "")?;
    let bytes = pods.run.cluster.nodes[pod].count("tombstoneBytes");
    ensure(status == 200 && bytes > SMALL_MAP_BYTES / 2, || {
        format!("deleting gets {status}, and leaves tombstones of {bytes} bytes")
    })?;
    pods.happened("a map full of tombstones");
    Ok(())
}

fn wait_for_room(pods: &mut Deployment) -> Result<(), String> {
    let present = pods.present();
    pods.run.cluster.wait("the room returns", LOOK_UP_LIMIT, |cluster| {
        present.iter().try_for_each(|&pod| {
            let bytes = cluster.nodes[pod].count("tombstoneBytes");
            ensure(bytes < SMALL_MAP_BYTES / 16, || {
                format!("node {pod} has {bytes} bytes of tombstones")
            })
        })
    })?;
    Ok(())
}
