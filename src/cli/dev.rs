//! `dev`: one sidecar without peers, for development and tests.
//!
//! It is an ordinary sidecar whose list of pods names only itself. So it has the map from the
//! start, and has nobody to wait for when it writes or stops.

use super::command_line::CommandLine;
use super::dev_container::{DEV_HOST, DEV_PORT, dev_host};
use super::error::{CommandResult, usage};
use super::export_line::{AUTO_PORT, Destination, export_line};
use super::output::print;
use crate::config::Config;
use crate::sys::health_socket::reachable;
use crate::sys::listeners::ANY_PORT;

pub fn read_config(line: &CommandLine) -> CommandResult<Config> {
    let only_dev_host = |name: &str| dev_host().filter(|_| name == "ALLOWED_HOSTS");
    let Ok(Config { allowed_hosts: dev_hosts, .. }) = Config::new(only_dev_host) else {
        return Err(usage(format!(
            "{DEV_HOST} is invalid: expected comma-separated names without a port, such as sidecar"
        )));
    };

    let mut config = Config::new(|name| setting(line, name)).map_err(usage)?;
    config.is_solitary = true;
    config.allowed_hosts.extend(dev_hosts);
    if wants_free_port(line) {
        for address in &mut config.client_addresses {
            address.set_port(ANY_PORT);
        }
    }
    Ok(config)
}

/// A setting as `dev` sees it.
pub fn setting(line: &CommandLine, name: &str) -> Option<String> {
    let given = line.setting(name).filter(|text| !text.is_empty());
    let is_open_to_network = dev_host().is_some();

    match name {
        // The address by which the sidecar knows itself. Nothing listens there, or calls it.
        "PEER_BIND" | "SERVICE_DNS_NAME" => Some("127.0.0.1".into()),
        "PEER_PORT" => Some("1".into()),
        "READY_DNS_NAME" | "READY_TIMEOUT" | "MY_POD_IP" | "GUEST" => None,
        "GOSSIP_KEY_FILE" | "GOSSIP_KEY_MODE" => None,

        "CLIENT_PORT" => given.filter(|port| is_own_port(line, port)).or(Some(DEV_PORT.into())),
        "CLIENT_BIND" if is_open_to_network => given.or(Some("::,0.0.0.0".into())),
        "CLIENT_INSECURE" if is_open_to_network => given.or(Some("true".into())),
        _ => given,
    }
}

fn wants_free_port(line: &CommandLine) -> bool {
    line.setting("CLIENT_PORT").is_some_and(|port| port == "0")
}

/// Whether the user has named this port for `dev`. A line that was pasted into the shell names the
/// port of another sidecar, and a link to a container called `client` sets `tcp://…`.
fn is_own_port(line: &CommandLine, port: &str) -> bool {
    let is_flag = line.setting_flags().iter().any(|(name, _)| *name == "CLIENT_PORT");
    let is_pasted = !is_flag && std::env::var(AUTO_PORT).is_ok_and(|picked| picked == port);

    !is_pasted && !port.contains("://") && !wants_free_port(line)
}

/// Prints where the sidecar listens, now that it is ready. Test suites read the first line.
pub fn announce(line: &CommandLine, config: &Config) {
    let destination = Destination {
        address: config.client_addresses.first().copied(),
        is_port_picked: wants_free_port(line),
        socket: config.client_socket.as_deref(),
        token_file: config.token_file.as_deref(),
    };

    // An IP address, since `localhost` may also mean one on which the sidecar does not listen.
    let url = match (destination.address, destination.socket) {
        (None, Some(socket)) => format!("unix:{}", socket.display()),
        (Some(address), _) => format!("http://{}", reachable(address)),
        (None, None) => return,
    };

    // The sidecar serves even if nobody reads its output.
    let _ = print(format!("{url}\n{}\n", export_line(&destination)).as_bytes());
}
