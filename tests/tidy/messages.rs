//! Keeps names from becoming commands or control sequences: no format string builds a command, and
//! commands print messages through the macro that escapes.

use proc_macro2::{TokenStream, TokenTree};
use syn::visit::Visit;

use crate::{paths::named_paths, source::RustFile};

/// How the commands begin that messages advise.
const PROGRAMS: [&str; 11] = [
    "dulse ", "aws ", "cd ", "chmod ", "chown ", "curl ", "export ", "mc ", "mv ", "rm ", "xargs ",
];
/// What precedes a command in a message.
const INTRODUCTIONS: [&str; 3] = ["`", ": ", "run "];
/// The beginnings of texts that only resemble commands.
const NOT_COMMANDS: [&str; 5] =
    ["dulse {}", "dulse cluster {fingerprint}", "dulse has ", "dulse is ", "dulse used "];
/// The code that prints for commands.
const PRINTERS: [&str; 2] = ["backup/src/", "cli/"];

pub(crate) const RULES: [fn(&RustFile) -> Vec<String>; 2] = [formatted_commands, raw_prints];

/// The macros that production code calls, and the strings in macros and attributes, with their lines.
#[derive(Default)]
struct Macros {
    names: Vec<(String, usize)>,
    strings: Vec<(String, usize)>,
}

impl Macros {
    fn of(file: &RustFile) -> Self {
        let mut macros = Self::default();
        if !file.is_test {
            file.production.iter().for_each(|item| macros.visit_item(item));
        }
        macros
    }

    fn add_strings(&mut self, tokens: TokenStream) {
        for token in tokens {
            match token {
                TokenTree::Group(group) => self.add_strings(group.stream()),
                TokenTree::Literal(literal) => {
                    if let syn::Lit::Str(text) = syn::Lit::new(literal) {
                        self.strings.push((text.value(), text.span().start().line));
                    }
                }
                _ => {}
            }
        }
    }
}

impl<'ast> Visit<'ast> for Macros {
    fn visit_macro(&mut self, call: &'ast syn::Macro) {
        let name = call.path.get_ident();
        self.names.extend(name.map(|name| (name.to_string(), name.span().start().line)));
        self.add_strings(call.tokens.clone());
    }

    fn visit_meta_list(&mut self, attribute: &'ast syn::MetaList) {
        self.add_strings(attribute.tokens.clone());
    }
}

/// Whether a command in a format string has a placeholder.
fn formats_a_command(text: &str) -> bool {
    let starts = INTRODUCTIONS.iter().flat_map(|it| text.match_indices(it));
    starts.map(|(at, it)| at + it.len()).chain([0]).map(|at| &text[at..]).any(|rest| {
        let command = rest.split(['`', ';', '\n']).next().unwrap_or_default();
        PROGRAMS.iter().any(|program| command.starts_with(program))
            && !NOT_COMMANDS.iter().any(|start| command.starts_with(start))
            && command.contains('{')
    })
}

fn formatted_commands(file: &RustFile) -> Vec<String> {
    let violation =
        |(_, line)| format!("{}:{line}: build this command with `ShellCommand`", file.path);
    let strings = Macros::of(file).strings.into_iter();
    strings
        .filter(|(text, _)| text.contains('{') && formats_a_command(text))
        .map(violation)
        .collect()
}

/// Clippy forbids the macros that print to standard output.
fn raw_prints(file: &RustFile) -> Vec<String> {
    if !PRINTERS.iter().any(|it| file.path.starts_with(it)) || !file.text.contains("print") {
        return Vec::new();
    }
    let paths = named_paths(&file.production);
    let is_raw = |(name, _): &(String, usize)| {
        ["eprint", "eprintln"].contains(&&**name)
            && !paths.iter().any(|(path, _)| *path == format!("dulse_shared::{name}"))
    };
    let violation =
        |(_, line)| format!("{}:{line}: import `eprintln` from `dulse_shared`", file.path);
    Macros::of(file).names.into_iter().filter(is_raw).map(violation).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::parse;

    #[test]
    fn a_command_with_a_placeholder_is_found() {
        let count = |text: &str| {
            formatted_commands(&parse("a.rs", &format!("fn a() {{ format!({text:?}); }}"))).len()
        };
        let bad = ["dulse x '{name}'", "see `mv {} b`", "{a}; remove it with: aws s3 rb {b}"];
        assert_eq!(bad.map(count), [1; 3]);
        assert_eq!(["{a}: run `dulse status` on {b}", "run `{command}`"].map(count), [0; 2]);
    }

    #[test]
    fn a_print_that_does_not_escape_is_found() {
        let bad = "fn a() { eprint!(\"a\"); eprintln!(\"b\"); }";
        assert_eq!(raw_prints(&parse("cli/src/a.rs", bad)).len(), 2);
        let better = format!("use dulse_shared::eprintln;\n{bad}");
        assert_eq!(raw_prints(&parse("cli/src/a.rs", &better)).len(), 1);
    }
}
