//! A real nginx as a reverse proxy.

use std::{
    fs,
    net::TcpStream,
    os::unix::fs::PermissionsExt,
    process::{Child, Command},
    time::Duration,
};

use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;

use crate::{
    harness::{eventually, free_port},
    prerequisites::skip,
};

pub struct Nginx {
    pub url: String,
    master: Child,
    _dir: TempDir,
}

impl Nginx {
    /// Proxies every request to `upstream`, with further `directives`, which may use the cache `files`. Started by root, its workers run
    /// as another user. Skips the test if nginx is not installed.
    pub fn start(upstream: &str, directives: &str) -> Option<Self> {
        Self::start_with("", upstream, directives)
    }

    /// Like [`Self::start`], but the workers run as this process's user.
    pub fn start_as_own_user(upstream: &str, directives: &str) -> Option<Self> {
        Self::start_with(if geteuid().is_root() { "user root;" } else { "" }, upstream, directives)
    }

    fn start_with(main_directives: &str, upstream: &str, directives: &str) -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let address = format!("127.0.0.1:{}", free_port());
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temporary = temporary.map(|name| format!("{name}_temp_path {name};")).concat();
        // The workers must reach their directories.
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let config = format!(
            "{main_directives} daemon off; pid pid; events {{}}
            http {{
                access_log off; {temporary}
                proxy_cache_path cache keys_zone=files:1m;
                server {{ listen {address}; location / {{ proxy_pass {upstream}; {directives} }} }}
            }}"
        );
        fs::write(dir.path().join("conf"), config).unwrap();
        let spawn = |program| {
            Command::new(program).args(["-e", "stderr", "-c", "conf", "-p"]).arg(dir.path()).spawn()
        };
        let Ok(master) = spawn("nginx").or_else(|_| spawn("/usr/sbin/nginx")) else {
            skip("nginx");
            return None;
        };
        let nginx = Self { url: format!("http://{address}"), master, _dir: dir };
        eventually("nginx listens", Duration::from_secs(30), || TcpStream::connect(&address).ok());
        Some(nginx)
    }

    /// A proxy that caches every response that it may. `X-Cache: HIT` marks one from the cache.
    pub fn caching(upstream: &str) -> Option<Self> {
        let directives = "proxy_cache files; proxy_cache_valid any 1h; proxy_cache_revalidate on;
            proxy_set_header Host $http_host;
            proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
            add_header X-Cache $upstream_cache_status always;";
        Self::start(upstream, directives)
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        // SIGKILL would leave the workers running.
        kill_process(Pid::from_child(&self.master), Signal::TERM).unwrap();
        self.master.wait().unwrap();
    }
}
