//! The `check` command: prints the problems of one sidecar, or of every pod behind a Service.

use super::client::{self, ApiClient, ClientResponse};
use super::command_line::CommandLine;
use super::error::{Cause, CommandError, CommandResult, failed, usage};
use super::output::{note, print};
use crate::api::encoding::Sink;
use crate::api::json;
use crate::api::problems::PENDING_MARK;
use crate::api::room::ROOM_HEADER;
use crate::config::{Config, Host};
use crate::daemon::look_up_once;

/// The port of `METRICS_BIND` in the project's Kubernetes manifests.
const USUAL_METRICS_PORT: u16 = 46748;

pub fn run(line: &CommandLine) -> CommandResult {
    let mut report = Report { is_json: line.has("json"), ..Report::default() };
    let all_clear = match line.option("service") {
        Some(service) => {
            ask_every_pod(line, service, &mut report)?;
            let noun = if report.pods == 1 { "pod" } else { "pods" };
            format!("no problems in {} {noun}\n", report.pods)
        }
        None => {
            let response = ApiClient::new(line)?.get("/problems")?;
            report.add_response("", &response);
            "no problems\n".to_owned()
        }
    };

    if report.problem_lines.is_empty() {
        return if report.is_json { Ok(()) } else { print(all_clear.as_bytes()) };
    }

    // An error in printing is not returned: that of a closed pipe has exit code 0, which would make
    // the check succeed.
    let _ = print(report.problem_lines.as_bytes());
    Err(CommandError::silent(Cause::Failed))
}

fn ask_every_pod(line: &CommandLine, service: &str, report: &mut Report) -> CommandResult {
    for host in parse_hosts(service, metrics_port(line)?)? {
        let addresses = look_up_once(&host)
            .map_err(|why| failed(format!("cannot find the pods of {}: {why}", host.name)))?;

        for address in addresses {
            let label = format!("{} ", address.ip());
            match client::request(address, "GET", "/problems", &[]) {
                Ok(response) => report.add_response(&label, &response),
                Err(error) => {
                    let reason = format!("no response on port {}: {error}", host.port);
                    report.add_unknown(&label, &reason);
                }
            }
            report.pods += 1;
        }
    }
    Ok(())
}

fn metrics_port(line: &CommandLine) -> CommandResult<u16> {
    let config = Config::new(|name| line.setting_among(&["METRICS_BIND"], name)).map_err(usage)?;
    Ok(config.metrics_addresses.first().map_or(USUAL_METRICS_PORT, |address| address.port()))
}

/// `--service` has the syntax of `SERVICE_DNS_NAME`, and is parsed as that setting. A name without
/// a port then gets `PEER_PORT`, so `default_port` is passed in its place.
fn parse_hosts(service: &str, default_port: u16) -> CommandResult<Vec<Host>> {
    let config = Config::new(|name| match name {
        "SERVICE_DNS_NAME" => Some(service.to_owned()),
        "PEER_PORT" => Some(default_port.to_string()),
        _ => None,
    });

    match config {
        Ok(config) if config.is_service_set => Ok(config.service),
        _ => Err(usage(format!(
            "--service {service:?} is invalid: expected NAME or NAME:PORT, such as my-shop-gossip"
        ))),
    }
}

#[derive(Default)]
struct Report {
    is_json: bool,
    /// How many pods behind the Service were asked.
    pods: usize,
    problem_lines: String,
}

impl Report {
    /// Adds the problems that a sidecar has listed, with `label` before each. Those that are only
    /// pending go to stderr, and do not fail the check.
    fn add_response(&mut self, label: &str, response: &ClientResponse) {
        match response.status {
            200 => {}
            404 => {
                return self
                    .add_unknown(label, "a sidecar before version 0.3 keeps no list of problems");
            }
            _ => return self.add_unknown(label, &response.reason()),
        }

        if let Some(account) = response.header(ROOM_HEADER) {
            note(&format!("{label}nearly full: {account}"));
        }
        for line in String::from_utf8_lossy(&response.body).lines() {
            match line.strip_prefix(PENDING_MARK) {
                Some(pending) => note(&format!("for now: {label}{pending}")),
                None => self.add_problem(label, line),
            }
        }
    }

    /// A pod that does not list its problems fails the check, since it may have some.
    fn add_unknown(&mut self, label: &str, reason: &str) {
        self.add_problem(label, &format!("unknown: {reason}"));
    }

    /// `problem` is `NAME: MESSAGE`.
    fn add_problem(&mut self, label: &str, problem: &str) {
        if !self.is_json {
            return writeln!(self.problem_lines, "{label}{problem}");
        }

        let (name, message) = problem.split_once(':').unwrap_or((problem, ""));
        let mut opening = '{';
        for (member, text) in [("address", label), ("name", name), ("message", message)] {
            write!(self.problem_lines, "{opening}\"{member}\":");
            json::string(&mut self.problem_lines, text.trim());
            opening = ',';
        }
        self.problem_lines += "}\n";
    }
}
