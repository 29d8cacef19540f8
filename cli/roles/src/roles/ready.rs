//! What a server prints on stdout when it is ready: its addresses, data directories and free
//! space, and a command to try. The last line is `ready`, for programs that wait.

use std::{
    fmt::Write,
    net::{IpAddr, SocketAddr},
    path::Path,
};

use dulse_shared::{
    id::ReplicaPlacement, net::wildcard::reachable_ip, shell::ShellCommand, size::ByteSize,
    terminal::escaped, wire::DirReport,
};

use super::s3_listener::GatewayPorts;

const UNOPTIMIZED_NOTICE: &str =
    "unoptimized, and slow. To install a fast one: cargo install --locked --path .";

/// The text that a server prints when it is ready, with its lines in the order in which they were
/// added.
#[derive(Default)]
pub(crate) struct ReadyText {
    text: String,
}

impl ReadyText {
    /// Adds a line with a role's public URL and its cluster port.
    pub(crate) fn listener(&mut self, role: &str, url: &str, cluster: SocketAddr) {
        self.line(role, &format!("{url}   cluster port {cluster}"));
    }

    /// Adds lines for the S3 endpoint, and for the console's and the websites' ports if they exist.
    pub(super) fn s3(&mut self, ports: GatewayPorts, url: impl Fn(SocketAddr) -> String) {
        self.line("S3", &format!("{}   keys: dulse s3 key list", url(ports.s3)));
        if let Some(console) = ports.console {
            self.line("console", &url(console));
        }
        if let Some(website) = ports.website {
            self.line("websites", &url(website));
        }
    }

    /// Adds a line with the status page of the master at `url`.
    pub(crate) fn status_page(&mut self, url: &str) {
        self.line("status page", &format!("{url}/ui"));
    }

    /// Adds a line with the directory in which a master keeps the cluster's state.
    pub fn state(&mut self, dir: &Path) {
        self.line("state", &dir.display().to_string());
    }

    /// Adds a line with the default number of replicas, if that is more than one.
    pub fn replicas(&mut self, replication: ReplicaPlacement) {
        if replication.copies() > 1 {
            let count = replication.copies();
            self.line(
                "replicas",
                &format!("{count} of each file, on separate volume servers ({replication})"),
            );
        }
    }

    /// Adds a line for each data directory, with its free space.
    pub fn data_dirs(&mut self, dirs: &[DirReport]) {
        for dir in dirs {
            self.line("data", &format!("{}   {}", dir.dir, describe_space(dir)));
        }
    }

    /// Adds a line that suggests a command to try.
    pub(crate) fn suggest(&mut self, command: &ShellCommand) {
        self.line("try", command.as_str());
    }

    pub(super) fn line(&mut self, name: &str, text: &str) {
        // Writing into a String cannot fail.
        let _ = writeln!(self.text, "{name:<14} {}", escaped(text));
    }

    /// Prints the text to standard output, followed by the line `ready`.
    pub fn print(mut self) {
        use std::io::Write as _;
        if !dulse_shared::version::is_optimized() {
            self.line("build", UNOPTIMIZED_NOTICE);
        }
        self.text.push_str("ready\n");
        let mut stdout = std::io::stdout().lock();
        // A closed stdout must not stop the server.
        let _ = stdout.write_all(self.text.as_bytes());
        let _ = stdout.flush();
    }
}

/// Describes a directory's free space and volume count, or why it cannot be used.
fn describe_space(dir: &DirReport) -> String {
    if let Some(failure) = &dir.trouble {
        return format!("cannot be used: {failure}");
    }
    let free = ByteSize(dir.free_bytes);
    let reserved = ByteSize(dir.min_free_bytes);
    let low = if dir.is_low { ", below the minimum for new data" } else { "" };
    format!("{free} free, {reserved} reserved{low}, {} volumes", dir.volumes)
}

/// The host by which this machine reaches a bound address, formatted for a URL. A wildcard address
/// becomes loopback.
pub(crate) fn reachable_host(public: SocketAddr) -> String {
    match reachable_ip(public.ip()) {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("[{ip}]"),
    }
}
