//! The documents, held to what they print: every shell block is run, in order, against the built
//! program, and every flag is described.
//!
//! The built program is first on `PATH`, and free ports stand for the default ones.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    harness::{Server, ServerBuilder, dulse, free_port, run},
    process::program,
};

/// Blocks that would run this test again, or build the program a second time.
const LEFT_OUT: [&str; 2] = ["cargo test --workspace", "cargo install"];
/// Blocks that keep running.
const SERVERS: [&str; 2] = ["dulse server", "dulse volume --"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The contents of the fenced blocks marked `sh`.
fn shell_blocks(document: &str) -> Vec<String> {
    let text = std::fs::read_to_string(root().join(document)).unwrap();
    let parts = text.split("\n```sh\n").skip(1);
    parts.map(|part| part.split("\n```\n").next().unwrap().to_owned()).collect()
}

/// A place with a README.md to upload, and what the document has started there.
struct Reader {
    scratch: tempfile::TempDir,
    servers: Vec<Server>,
}

impl Reader {
    fn follow(document: &str) {
        let scratch = tempfile::tempdir().unwrap();
        std::fs::copy(root().join("README.md"), scratch.path().join("README.md")).unwrap();
        std::os::unix::fs::symlink(program(), scratch.path().join("dulse")).unwrap();
        let mut reader = Self { scratch, servers: Vec::new() };
        let blocks = shell_blocks(document);
        assert!(blocks.len() >= 4, "{document} has lost its blocks");
        for block in blocks {
            if LEFT_OUT.iter().any(|left_out| block.starts_with(left_out)) {
                continue;
            }
            if block.contains("\naws ") && !has_aws() {
                eprintln!("left out, because there is no aws: {block}");
                continue;
            }
            if SERVERS.iter().any(|server| block.starts_with(server)) {
                reader.start(block.trim_start_matches("dulse "));
            } else {
                reader.run_script(&block);
            }
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    /// A server command, which has a block of its own.
    fn start(&mut self, arguments: &str) {
        assert_eq!(arguments.lines().count(), 1, "one command a block: {arguments}");
        let mut words = arguments.split_whitespace();
        let server = match words.next() {
            Some("server") => Server::builder(),
            Some("volume") => self.first().volume_server(),
            other => panic!("{other:?} does not go on running"),
        };
        let words: Vec<&str> = words.collect();
        let server = self.with_flags(server.no_dir(), &words);
        let data_home = self.path("data-home");
        let server = server.env("XDG_DATA_HOME", data_home.to_str().unwrap());
        self.servers.push(server.start());
    }

    fn with_flags(&self, mut server: ServerBuilder, words: &[&str]) -> ServerBuilder {
        let mut words = words.iter();
        while let Some(flag) = words.next() {
            let value = *words.next().unwrap();
            server = match *flag {
                // Another one is chosen.
                "--port" => {
                    assert!(value.parse::<u16>().is_ok());
                    server
                }
                "--dir" => server.flag(format!("--dir={}", self.path(value).display())),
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
        let script = block
            .replace("127.0.0.1:9333", &address(server.master_url()))
            .replace("127.0.0.1:8080", &address(server.volume_url()));
        let mut shell = Command::new("sh");
        shell.args(["-euc", &script]).current_dir(&self.scratch);
        let path = std::env::var("PATH").unwrap();
        shell.env("PATH", format!("{}:{path}", self.scratch.path().display()));
        shell.env("AWS_EC2_METADATA_DISABLED", "true");
        shell.env("DULSE_MASTER", server.master_address());
        let output = run(&mut shell);
        assert!(
            output.status.success(),
            "{script}\n{}\n{}",
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

/// Whether Amazon's client is there. Where DULSE_AWS is set, it has to be.
fn has_aws() -> bool {
    let has_it = Command::new("aws").arg("--version").output().is_ok();
    assert!(has_it || std::env::var_os("DULSE_AWS").is_none(), "install awscli");
    has_it
}

#[test]
fn the_readme_works_as_printed() {
    Reader::follow("README.md");
}

#[test]
fn the_quick_start_works_as_printed() {
    Reader::follow("docs/quick-start.md");
}

/// The default ports are what the documents say, though tests use others.
#[test]
fn the_default_ports_are_those_of_the_documents() {
    // Help text may wrap at any space.
    let help = help_of("server").split_whitespace().collect::<Vec<_>>().join(" ");
    let readme = std::fs::read_to_string(root().join("README.md")).unwrap();
    for port in ["9333", "8080"] {
        assert!(help.contains(&format!("[default: {port}]")), "{help}");
        assert!(readme.contains(port));
    }
    assert_ne!(free_port(), 9333);
}

fn help_of(role: &str) -> String {
    let output = run(dulse().args([role, "--help"]));
    String::from_utf8(output.stdout).unwrap()
}

/// Words that look like flags.
fn flags_in(text: &str) -> BTreeSet<&str> {
    let is_part = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let words = text.split(|c: char| !is_part(c));
    words.filter(|word| word.starts_with("--") && word.len() > 2).collect()
}

#[test]
fn the_configuration_page_has_every_flag_under_its_roles_and_no_other() {
    let page = std::fs::read_to_string(root().join("docs/configuration.md")).unwrap();
    for (column, role) in ["server", "master", "volume", "s3"].into_iter().enumerate() {
        let help = help_of(role);
        let options = help.split("Options:").nth(1).unwrap();
        let first = options.lines().filter_map(|line| line.trim_start().split(' ').next());
        // The end of a list of aliases may have a line of its own.
        let lines = first.filter(|word| word.contains('[') || !word.ends_with(']'));
        let mut known: BTreeSet<&str> = lines.flat_map(flags_in).collect();
        known.remove("--help");
        let mut described = BTreeSet::new();
        for row in page.lines().filter(|line| line.starts_with("| `--")) {
            let cells: Vec<&str> = row.split('|').map(str::trim).collect();
            if cells[2 + column] == "✓" {
                described.extend(flags_in(cells[1]));
            }
        }
        assert_eq!(described, known, "{role:?}");
    }
}
