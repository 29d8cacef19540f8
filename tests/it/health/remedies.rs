//! The troubleshooting guide has each finding as the program defines it, and every remedy can be run.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::wire::{FindingCode, Severity};

use crate::harness::{dulse, run};

#[test]
fn the_guide_has_every_code_with_its_severity() {
    let guide = include_str!("../../../docs/reference/troubleshooting.md");
    let section = guide.split("\n## ").find(|text| text.starts_with("Health findings")).unwrap();
    let mut rows = BTreeMap::new();
    for line in section.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        for code in cells[1].split(", ") {
            rows.insert(code.trim_matches('`'), cells[2]);
        }
    }
    for code in FindingCode::ALL {
        let severity = match code.severity() {
            Severity::Notice => "notice",
            Severity::AtRisk => "at risk",
            _ => "unavailable",
        };
        assert_eq!(rows.remove(code.as_str()), Some(severity), "{code:?}");
    }
    assert_eq!(rows, BTreeMap::new(), "these codes do not exist");
}

#[test]
fn every_command_of_a_remedy_exists_and_confirms_no_loss() {
    let commands: BTreeSet<&str> = FindingCode::ALL.iter().flat_map(|it| it.commands()).collect();
    assert!(commands.len() > 10, "{commands:?}");
    for command in commands {
        assert!(!command.contains("--yes") && !command.contains("--may-lose"), "{command}");
        let words = command.split(' ').skip(1).map(|word| match word {
            "HOST:PORT" | "SERVERS" => "127.0.0.1:8080",
            "ID" => "3",
            "XYZ" => "001",
            "NAME" | "BUCKET" => "photos",
            word => word,
        });
        let output = run(dulse().args(words).arg("--help"));
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    }
}
