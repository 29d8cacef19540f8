//! Runs every shell block of the documents, in order, against the built program.
//!
//! Here free ports replace the default ones. [`machines`] runs the README without any change, in
//! network namespaces, and [`guide`] does so with the guide.

mod guide;
mod machines;

use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    growth::newcomers::assert_soon_used,
    harness::{Server, ServerBuilder, free_port, run},
    help::help_of,
    process::program,
};

/// How a reader runs the program without installing it.
const CARGO_RUN: &str = "cargo run -- ";
/// A stub for cargo, which would build the program a second time.
const CARGO_STUB: &str = r#"#!/bin/sh
[ "$1 $2" = "run --" ] || { echo "unexpected: cargo $*" >&2; exit 1; }
shift 2
exec "$(dirname "$0")/../built" "$@"
"#;
/// Hides a `dulse` that the developer has installed.
const NOT_INSTALLED_STUB: &str = "#!/bin/sh\necho 'dulse: not found' >&2\nexit 127\n";
const FIRST_SCREEN_LINES: usize = 45;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub(crate) fn document(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

/// The text under a second-level heading.
fn section(path: &str, heading: &str) -> String {
    let text = document(path);
    let rest = text.split_once(&format!("\n## {heading}\n")).unwrap().1;
    rest.split("\n## ").next().unwrap().to_owned()
}

/// The README up to its second heading.
fn first_screen() -> String {
    document("README.md").split("\n## ").next().unwrap().to_owned()
}

/// The contents of the fenced blocks marked `sh`.
pub(crate) fn all_shell_blocks(text: &str) -> Vec<String> {
    let parts = text.split("\n```sh\n").skip(1);
    let blocks = parts.map(|part| part.split("\n```\n").next().unwrap().to_owned());
    let blocks: Vec<String> = blocks.collect();
    assert!(!blocks.is_empty(), "no shell block in: {text}");
    blocks
}

/// The shell blocks of `text` that can run here.
fn shell_blocks(text: &str) -> Vec<String> {
    let can_run = |block: &String| {
        if block.contains("\naws ") && !has_aws() {
            eprintln!("left out, because there is no aws: {block}");
            return false;
        }
        // `.ci/run` runs this one.
        block != "cargo test --workspace"
    };
    all_shell_blocks(text).into_iter().filter(can_run).collect()
}

/// The program's arguments, if the block starts a server and therefore keeps running.
fn server_arguments(block: &str) -> Option<String> {
    let arguments = block.strip_prefix(CARGO_RUN).or_else(|| block.strip_prefix("dulse "))?;
    let is_server = arguments.starts_with("server") || arguments.starts_with("volume --");
    let arguments = is_server.then(|| arguments.replace("\\\n", ""))?;
    assert!(!arguments.contains('\n'), "a server needs its own block: {block}");
    Some(arguments)
}

/// A reader's fresh clone: a README.md to upload, and `cargo run`.
struct Checkout {
    scratch: tempfile::TempDir,
}

impl Checkout {
    fn new() -> Self {
        let checkout = Self { scratch: tempfile::tempdir().unwrap() };
        fs::copy(root().join("README.md"), checkout.path("README.md")).unwrap();
        symlink(program(), checkout.path("built")).unwrap();
        fs::create_dir(checkout.path("bin")).unwrap();
        for (name, script) in [("bin/cargo", CARGO_STUB), ("bin/dulse", NOT_INSTALLED_STUB)] {
            fs::write(checkout.path(name), script).unwrap();
            fs::set_permissions(checkout.path(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
        checkout
    }

    /// Simulates `cargo install`.
    fn install(&self) {
        fs::remove_file(self.path("bin/dulse")).unwrap();
        symlink(program(), self.path("bin/dulse")).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    /// Runs `script` here with `shell`, and returns what it printed.
    fn run_script(&self, mut shell: Command, script: &str) -> String {
        shell.args(["-euc", script]).current_dir(&self.scratch);
        let path = std::env::var("PATH").unwrap();
        shell.env("PATH", format!("{}:{path}", self.path("bin").display()));
        shell.env("AWS_EC2_METADATA_DISABLED", "true").env("no_proxy", "*");
        let output = run(&mut shell);
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{script}\n{stdout}\n{stderr}");
        stdout
    }
}

/// A checkout, and the servers that a document has started in it.
struct Reader {
    servers: Vec<Server>,
    checkout: Checkout,
}

impl Reader {
    fn follow(text: &str, checkout: Checkout) -> Self {
        let mut reader = Self { servers: Vec::new(), checkout };
        for block in shell_blocks(text) {
            match server_arguments(&block) {
                Some(arguments) => reader.start(&arguments),
                None => reader.run_script(&block),
            }
        }
        reader
    }

    fn start(&mut self, arguments: &str) {
        let mut words = arguments.split_whitespace();
        let server = match words.next() {
            Some("server") => Server::builder(),
            _ => self.first().volume_server(),
        };
        let words: Vec<&str> = words.collect();
        let server = self.with_flags(server.no_dir(), &words);
        let data_home = self.checkout.path("data-home");
        let server = server.env("XDG_DATA_HOME", data_home.to_str().unwrap());
        let server = server.env("HOME", self.checkout.path("home").to_str().unwrap());
        self.servers.push(server.start());
    }

    fn with_flags(&self, mut server: ServerBuilder, words: &[&str]) -> ServerBuilder {
        let mut words = words.iter();
        while let Some(flag) = words.next() {
            let value = *words.next().unwrap();
            server = match *flag {
                // The harness chooses a free port instead.
                "--port" => {
                    assert!(value.parse::<u16>().is_ok());
                    server
                }
                // `git clean` would delete a directory in the clone.
                "--dir" if value.starts_with("~/") => server.flag(format!("--dir={value}")),
                "--dir" => panic!("{value} is not in the reader's home directory"),
                other => server.flag(format!("{other}={value}")),
            };
        }
        server
    }

    fn first(&self) -> &Server {
        self.servers.first().expect("the server is started first")
    }

    fn run_script(&self, block: &str) {
        let address = |url: String| url.trim_start_matches("http://").to_owned();
        let server = self.first();
        let mut script = block
            .replace("127.0.0.1:9333", &address(server.master_url()))
            .replace("127.0.0.1:8080", &address(server.volume_url()));
        if let Some(second) = self.servers.get(1) {
            script = script.replace("127.0.0.1:8081", &address(second.volume_url()));
        }
        let mut shell = Command::new("sh");
        shell.env("DULSE_MASTER", server.master_address());
        // If `dulse s3 env` printed nothing, `aws` would use the developer's own account.
        shell.env("AWS_ENDPOINT_URL", server.s3_url());
        shell.env("AWS_ACCESS_KEY_ID", "unknown").env("AWS_SECRET_ACCESS_KEY", "unknown");
        self.checkout.run_script(shell, &script);
    }
}

/// Whether the AWS CLI runs. It is required if `DULSE_AWS` is set.
fn has_aws() -> bool {
    let has_it = Command::new("aws").arg("--version").output().is_ok_and(|it| it.status.success());
    assert!(has_it || std::env::var_os("DULSE_AWS").is_none(), "install awscli");
    has_it
}

#[test]
fn the_first_screen_shows_the_fid_api_before_s3() {
    let screen = first_screen();
    assert!(screen.lines().count() <= FIRST_SCREEN_LINES);
    let mut rest = screen.as_str();
    for part in [
        "cargo run -- server",
        ":9333/submit",
        "fileUrl",
        "cargo run -- volume",
        ":9333/ui",
        "aws s3 cp",
        "```sh\ncargo test --workspace\n```",
    ] {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("{part} is missing or too early")).1;
    }
}

#[test]
fn the_first_screen_works_without_an_installation() {
    assert_eq!(Reader::follow(&first_screen(), Checkout::new()).servers.len(), 2);
}

#[test]
fn only_an_unoptimized_server_names_the_command_that_installs_a_fast_one() {
    let install = "cargo install --locked --path .";
    assert!(first_screen().contains(install));
    let server = Server::builder().start();
    let volume_server = server.volume_server().start();
    for stdout in [server.stdout(), volume_server.stdout()] {
        let notices = stdout.lines().filter(|line| line.contains("unoptimized"));
        let notices: Vec<&str> = notices.collect();
        assert_eq!(notices.len(), usize::from(cfg!(unoptimized)), "{stdout}");
        assert!(notices.iter().all(|notice| notice.ends_with(install)), "{stdout}");
    }
}

#[test]
fn the_second_volume_server_gets_a_file_within_ten_uploads() {
    let screen = first_screen();
    // An S3 object must not count.
    let (fid_api, _) = screen.split_once("\n**S3**").unwrap();
    let reader = Reader::follow(fid_api, Checkout::new());
    let upload = shell_blocks(fid_api).into_iter().find(|block| block.contains("/submit")).unwrap();
    assert_soon_used(&reader.servers[1], |_| reader.run_script(&upload));
}

#[test]
fn the_quick_start_works_as_printed() {
    let checkout = Checkout::new();
    checkout.install();
    let page = document("docs/guide/quick-start.md");
    // The rest needs the default ports, so `guide` runs it.
    let (one_master, _) = page.split_once("\n## Three servers on one machine\n").unwrap();
    assert_eq!(Reader::follow(one_master, checkout).servers.len(), 2);
}

/// The default ports are what the documents say, though tests use others.
#[test]
fn the_default_ports_are_those_of_the_documents() {
    // Help text may wrap at any space.
    let help = help_of("server").split_whitespace().collect::<Vec<_>>().join(" ");
    let readme = document("README.md");
    for port in ["9333", "8080"] {
        assert!(help.contains(&format!("[default: {port}]")), "{help}");
        assert!(readme.contains(port));
    }
    assert_ne!(free_port(), 9333);
}
