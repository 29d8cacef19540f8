//! Checks that the links and code names in the documents resolve.
//!
//! ARCHITECTURE.md names code as `` `volume/src/writer.rs` `` or, for something in it,
//! `` `volume/src/writer.rs::put` `` (a function, method, type or constant). Both forms are checked
//! in every Markdown file.

use std::collections::BTreeSet;

use syn::visit::{self, Visit};

use crate::source::{RustFile, TextFile};

/// The documents that trace an operation through the code, each with the words of its heading.
const TRACES: [(&str, &str); 4] = [
    ("ARCHITECTURE.md", "one write"),
    ("ARCHITECTURE.md", "one read"),
    ("master/README.md", "assign"),
    ("volume/README.md", "opening a volume"),
];
/// A trace that names fewer functions has gaps.
const MIN_TRACE_NAMES: usize = 5;
/// A trace with more steps is too long to follow.
const MAX_TRACE_STEPS: usize = 12;

/// Reports relative links to files that do not exist.
fn links(file: &TextFile, exists: &dyn Fn(&str) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    for (index, line) in file.text.lines().enumerate() {
        for target in link_targets(line) {
            let path = target.split('#').next().unwrap_or_default();
            if path.is_empty() || path.contains("://") || path.starts_with("mailto:") {
                continue;
            }
            if !exists(&resolve(&file.path, path)) {
                found.push(format!(
                    "{}:{}: the link to {target} leads nowhere",
                    file.path,
                    index + 1
                ));
            }
        }
    }
    found
}

/// Reports links whose fragment matches no heading of the target page.
fn anchors(file: &TextFile, pages: &[TextFile]) -> Vec<String> {
    let is_dead = |target: &&str| {
        let Some((path, fragment)) = target.split_once('#') else { return false };
        let path = if path.is_empty() { file.path.clone() } else { resolve(&file.path, path) };
        let page = pages.iter().find(|page| page.path == path);
        page.is_some_and(|page| page.text.lines().filter_map(anchor).all(|name| name != fragment))
    };
    let dead = file.text.lines().flat_map(link_targets).filter(is_dead);
    dead.map(|target| format!("{}: the link to {target} matches no heading", file.path)).collect()
}

/// The fragment that links to `line`, if it is a heading.
fn anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').trim().to_lowercase();
    Some(title.replace(' ', "-").replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), ""))
}

fn link_targets(line: &str) -> Vec<&str> {
    let after = line.split("](").skip(1);
    after.filter_map(|rest| rest.split([')', ' ']).next()).collect()
}

/// Resolves the link `target` in the file `from` to a path from the repository's root.
fn resolve(from: &str, target: &str) -> String {
    let dir = from.rsplit_once('/').map_or("", |(dir, _)| dir);
    let mut parts: Vec<&str> = Vec::new();
    for part in dir.split('/').chain(target.split('/')) {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// A name in backticks that points into the code.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct CodeName {
    line: usize,
    path: String,
    name: Option<String>,
}

fn code_names(text: &str) -> Vec<CodeName> {
    let mut found = Vec::new();
    let mut in_block = false;
    for (index, line) in text.lines().enumerate() {
        in_block ^= line.trim_start().starts_with("```");
        if in_block {
            continue;
        }
        for quoted in line.split('`').skip(1).step_by(2) {
            let (path, name) =
                quoted.split_once("::").map_or((quoted, None), |(path, name)| (path, Some(name)));
            if path.ends_with(".rs") && path.contains('/') && !path.contains(['{', ' ', '*']) {
                let name = name.map(|name| name.trim_end_matches("()").to_owned());
                found.push(CodeName { line: index + 1, path: path.to_owned(), name });
            }
        }
    }
    found
}

/// Reports code names in a document that do not exist.
fn names_exist(file: &TextFile, code: &[RustFile]) -> Vec<String> {
    let mut found = Vec::new();
    for CodeName { line, path, name } in code_names(&file.text) {
        let Some(source) = code.iter().find(|source| source.path == path) else {
            found.push(format!("{}:{line}: there is no file {path}", file.path));
            continue;
        };
        let defined = defined_names(source);
        let missing =
            name.iter().flat_map(|name| name.split("::")).find(|part| !defined.contains(*part));
        if let Some(part) = missing {
            found.push(format!("{}:{line}: {path} defines no {part}", file.path));
        }
    }
    found
}

fn defined_names(file: &RustFile) -> BTreeSet<String> {
    struct Names(BTreeSet<String>);
    impl<'ast> Visit<'ast> for Names {
        fn visit_signature(&mut self, signature: &'ast syn::Signature) {
            self.0.insert(signature.ident.to_string());
            visit::visit_signature(self, signature);
        }
        fn visit_item(&mut self, item: &'ast syn::Item) {
            match item {
                syn::Item::Struct(item) => self.0.insert(item.ident.to_string()),
                syn::Item::Enum(item) => self.0.insert(item.ident.to_string()),
                syn::Item::Trait(item) => self.0.insert(item.ident.to_string()),
                syn::Item::Type(item) => self.0.insert(item.ident.to_string()),
                syn::Item::Const(item) => self.0.insert(item.ident.to_string()),
                _ => false,
            };
            visit::visit_item(self, item);
        }
    }
    let mut names = Names(BTreeSet::new());
    file.production.iter().for_each(|item| names.visit_item(item));
    names.0
}

/// Checks that the section whose heading contains `word` names enough functions in few enough
/// steps.
fn trace(text: &str, word: &str) -> Vec<String> {
    let is_start = |line: &&str| line.starts_with('#') && line.to_lowercase().contains(word);
    let Some(start) = text.lines().position(|line| is_start(&line)) else {
        return vec![format!(
            "no heading says `{word}`: trace one through file and function names"
        )];
    };
    let section: Vec<&str> =
        text.lines().skip(start + 1).take_while(|line| !line.starts_with('#')).collect();
    let functions =
        code_names(&section.join("\n")).into_iter().filter(|name| name.name.is_some()).count();
    let steps =
        section.iter().filter(|line| line.starts_with(|c: char| c.is_ascii_digit())).count();
    if functions >= MIN_TRACE_NAMES && steps <= MAX_TRACE_STEPS {
        return Vec::new();
    }
    vec![format!(
        "the trace of `{word}` names {functions} functions in {steps} steps; wanted are at \
         least {MIN_TRACE_NAMES} in at most {MAX_TRACE_STEPS}"
    )]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        assert_tidy,
        source::{parse, root, text_files},
    };

    fn markdown() -> Vec<TextFile> {
        text_files(".md")
    }

    fn page(text: &str) -> TextFile {
        TextFile { path: "docs/page.md".to_owned(), text: text.to_owned() }
    }

    #[test]
    fn links_between_files_lead_somewhere() {
        let exists = |path: &str| root().join(path).exists();
        assert_tidy(markdown().iter().flat_map(|file| links(file, &exists)).collect());
    }

    #[test]
    fn a_dead_link_is_found() {
        let exists = |path: &str| path == "README.md" || path == "docs/other.md";
        let fine =
            page("[a](../README.md#top) [b](other.md) [c](https://example.org/x) [d](#here)");
        assert_eq!(links(&fine, &exists), Vec::<String>::new());
        let dead = page("text\n[a](README.md)");
        assert_eq!(links(&dead, &exists), ["docs/page.md:2: the link to README.md leads nowhere"]);
    }

    #[test]
    fn links_to_sections_lead_to_headings() {
        let pages = markdown();
        assert_tidy(pages.iter().flat_map(|file| anchors(file, &pages)).collect());
    }

    #[test]
    fn a_link_to_a_missing_heading_is_found() {
        let pages = [page("## The `s3` port\n[a](#the-s3-port) [b](page.md#gone)")];
        let expected = "docs/page.md: the link to page.md#gone matches no heading";
        assert_eq!(anchors(&pages[0], &pages), [expected]);
    }

    #[test]
    fn names_of_code_in_documents_exist() {
        let pages = markdown();
        let names = pages.iter().flat_map(|page| code_names(&page.text));
        let searched: BTreeSet<_> =
            names.filter(|name| name.name.is_some()).map(|name| name.path).collect();
        // Where only a file is named, its contents do not matter.
        let parse_if_searched = |TextFile { path, text }: &TextFile| {
            parse(path, if searched.contains(path) { text } else { "" })
        };
        let code: Vec<_> = text_files(".rs").iter().map(parse_if_searched).collect();
        assert_tidy(pages.iter().flat_map(|file| names_exist(file, &code)).collect());
    }

    #[test]
    fn a_name_that_does_not_exist_is_found() {
        let code = [parse(
            "volume/src/writer.rs",
            "struct Queue;\nimpl Queue {\n    fn put() {}\n}\n#[cfg(test)]\nmod tests { fn only_here() {} }\n",
        )];
        let fine = page(
            "`volume/src/writer.rs` `volume/src/writer.rs::put` `volume/src/writer.rs::Queue::put`",
        );
        assert_eq!(names_exist(&fine, &code), Vec::<String>::new());
        let wrong = page(
            "`volume/src/gone.rs` `volume/src/writer.rs::take` `volume/src/writer.rs::only_here`",
        );
        assert_eq!(names_exist(&wrong, &code).len(), 3);
    }

    #[test]
    fn what_the_program_does_is_traced_through_the_code() {
        for (path, word) in TRACES {
            assert_tidy(trace(&std::fs::read_to_string(root().join(path)).unwrap(), word));
        }
    }

    #[test]
    fn a_missing_thin_or_long_trace_is_found() {
        let step = "`a/src/b.rs::c` ";
        let fine = format!("## One write\n{}\n## Next\n", step.repeat(MIN_TRACE_NAMES));
        assert_eq!(trace(&fine, "one write"), Vec::<String>::new());
        assert_eq!(trace(&fine, "one read").len(), 1);
        let thin = format!("## One write\n{step}\n## Next\n{}", step.repeat(MIN_TRACE_NAMES));
        assert_eq!(trace(&thin, "one write").len(), 1);
        let long = format!("## One write\n{}", format!("1. {step}\n").repeat(MAX_TRACE_STEPS + 1));
        assert_eq!(trace(&long, "one write").len(), 1);
    }
}
