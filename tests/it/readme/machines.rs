//! The README with its own addresses and ports. Each machine is a network namespace, so these tests
//! need root, iproute2 and util-linux, and are skipped without them unless `DULSE_RIG=require`.

use std::{
    fs,
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
};

use super::{Checkout, first_screen, section, server_arguments, shell_blocks};
use crate::{
    harness::{Process, process},
    prerequisites::skip,
};

/// A network namespace, with a checkout and the servers that were started in it.
struct Machine {
    servers: Vec<Process>,
    /// A process that keeps the namespace alive until its stdin is closed.
    holder: Child,
    checkout: Checkout,
}

impl Machine {
    fn create() -> Option<Self> {
        let mut holder = Command::new("unshare")
            .args(["--net", "sh", "-c", "ip link set lo up && echo created && cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .ok()?;
        let line = BufReader::new(holder.stdout.as_mut().unwrap()).lines().next();
        let machine = Self { servers: Vec::new(), holder, checkout: Checkout::new() };
        line.is_some().then_some(machine)
    }

    fn namespace_flag(&self) -> String {
        format!("--net=/proc/{}/ns/net", self.holder.id())
    }

    fn run_script(&self, script: &str) -> String {
        let mut shell = Command::new("nsenter");
        shell.args([&self.namespace_flag(), "sh"]).env_remove("DULSE_MASTER");
        self.checkout.run_script(shell, script)
    }

    /// Starts the server of a block, without waiting for it.
    fn spawn(&mut self, block: &str) {
        let arguments = server_arguments(block).unwrap();
        let arguments = arguments.split_whitespace().map(str::to_owned).collect();
        let text = |name| self.checkout.path(name).display().to_string();
        let envs = vec![
            ("XDG_DATA_HOME".to_owned(), text("data-home")),
            ("HOME".to_owned(), text("home")),
        ];
        let enter =
            vec!["nsenter".to_owned(), self.namespace_flag(), format!("--wd={}", text("."))];
        let mut server = process(tempfile::tempdir().unwrap(), arguments, envs).run_by(enter);
        server.spawn();
        self.servers.push(server);
    }

    fn await_ready(&mut self) {
        self.servers.iter_mut().for_each(Process::await_ready);
    }

    fn follow(&mut self, text: &str) {
        for block in shell_blocks(text) {
            if server_arguments(&block).is_some() {
                self.spawn(&block);
                self.await_ready();
            } else {
                self.run_script(&block);
            }
        }
    }

    /// Fetches the status page that `text` links to.
    fn open_status_page(&self, text: &str) -> String {
        let link = text.split_once("<http://").unwrap().1.split_once('>').unwrap().0;
        self.run_script(&format!("curl -fsS http://{link}"))
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // `wait` closes the holder's stdin first.
        self.holder.wait().unwrap();
    }
}

/// Machines at 10.0.0.1, 10.0.0.2 and so on, or `None` if namespaces cannot be created here.
fn network<const N: usize>() -> Option<[Machine; N]> {
    let Some(machines) = (0..N).map(|_| Machine::create()).collect::<Option<Vec<_>>>() else {
        skip("root, iproute2 and util-linux");
        return None;
    };
    let configure =
        |number: usize| format!("ip addr add 10.0.0.{number}/24 dev eth0; ip link set eth0 up");
    machines[0].run_script(&format!("ip link add name eth0 type bridge; {}", configure(1)));
    for (number, machine) in (2..).zip(&machines[1..]) {
        let pid = machine.holder.id();
        machines[0].run_script(&format!(
            "ip link add name port{number} type veth peer name eth0 netns {pid}
             ip link set port{number} master eth0 up"
        ));
        machine.run_script(&configure(number));
    }
    machines.try_into().ok()
}

/// The blocks of the README's cluster recipe.
struct Recipe {
    text: String,
    create_secret: String,
    start_server: String,
    use_cluster: String,
    restart_volume_server: String,
}

impl Recipe {
    fn read() -> Self {
        let text = section("README.md", "A cluster");
        let [create_secret, start_server, use_cluster, restart_volume_server] =
            shell_blocks(&text).try_into().unwrap();
        Self { text, create_secret, start_server, use_cluster, restart_volume_server }
    }

    /// Gives all machines the program and the secret, and starts a server on the first three.
    fn start(&self, machines: &mut [Machine]) {
        machines.iter().for_each(|machine| machine.checkout.install());
        machines[0].run_script(&self.create_secret);
        let secret = |machine: &Machine| machine.checkout.path("cluster.secret");
        for machine in &machines[1..] {
            fs::copy(secret(&machines[0]), secret(machine)).unwrap();
        }
        machines[..3].iter_mut().for_each(|machine| machine.spawn(&self.start_server));
    }
}

#[test]
fn the_first_screen_works_on_the_default_ports() {
    let Some([mut machine]) = network() else { return };
    machine.follow(&first_screen());
    let page = machine.open_status_page(&first_screen());
    assert!(page.contains("127.0.0.1:8080") && page.contains("127.0.0.1:8081"), "{page}");
}

#[test]
fn the_cluster_recipe_works_as_printed() {
    let Some(mut machines) = network::<4>() else { return };
    let recipe = Recipe::read();
    recipe.start(&mut machines);
    machines[2].run_script(&recipe.use_cluster);
    machines[3].spawn(&recipe.start_server);
    machines[3].await_ready();
    machines[3].run_script(&recipe.use_cluster.replace("--servers 3", "--servers 4"));
    for machine in &machines {
        let page = machine.open_status_page(&recipe.text);
        assert!(page.contains("10.0.0.3:8080") && page.contains("10.0.0.4:8080"), "{page}");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_the_server_of_the_first_screen_grows_into_the_cluster() {
    let Some(mut machines) = network::<3>() else { return };
    machines[0].follow(&first_screen());
    let fid = machines[0].run_script("cargo run -- put README.md | cut -f 1");
    assert!(machines[0].servers.remove(0).terminate().success());

    let recipe = Recipe::read();
    recipe.start(&mut machines);
    // The second volume server still runs as it did.
    machines[1].run_script(
        "until dulse status --master 10.0.0.2 | grep '127.0.0.1:8081.*--peers 10.0.0.1'; do sleep 0.2; done",
    );
    assert!(machines[0].servers.remove(0).terminate().success());
    machines[0].spawn(&recipe.restart_volume_server);
    machines[1].run_script(&recipe.use_cluster);

    machines[0].servers.clear();
    let get = format!("dulse get --master 10.0.0.2,10.0.0.3 {} | cmp - README.md", fid.trim());
    machines[1].run_script(&get);
}
