//! The paths and names that code mentions, as they are written.

use std::collections::BTreeSet;

use proc_macro2::{Spacing, TokenStream, TokenTree};
use syn::{
    Ident, Item, ItemUse, UseTree,
    visit::{self, Visit},
};

use crate::source::RustFile;

/// One leaf of a `use` tree.
pub(crate) struct Import {
    /// The imported path, which ends in `*` for a glob.
    pub(crate) path: String,
    /// The name that the import binds, or `*`.
    pub(crate) name: String,
    line: usize,
}

/// Every path that the items name, with its line: in `use` trees, in code, and in the arguments of
/// macros and attributes.
pub(crate) fn named_paths<'a>(items: impl IntoIterator<Item = &'a Item>) -> Vec<(String, usize)> {
    struct Paths(Vec<(String, usize)>);
    impl<'ast> Visit<'ast> for Paths {
        fn visit_path(&mut self, path: &'ast syn::Path) {
            if path.segments.len() > 1 {
                let segments: Vec<String> =
                    path.segments.iter().map(|segment| segment.ident.to_string()).collect();
                self.0.push((segments.join("::"), path.segments[0].ident.span().start().line));
            }
            visit::visit_path(self, path);
        }
        fn visit_item_use(&mut self, item: &'ast ItemUse) {
            self.0.extend(imports(item).into_iter().map(|import| (import.path, import.line)));
        }
        fn visit_macro(&mut self, call: &'ast syn::Macro) {
            self.visit_path(&call.path);
            paths_in_tokens(call.tokens.clone(), "", &mut self.0);
        }
        fn visit_meta_list(&mut self, attribute: &'ast syn::MetaList) {
            paths_in_tokens(attribute.tokens.clone(), "", &mut self.0);
        }
    }
    let mut paths = Paths(Vec::new());
    items.into_iter().for_each(|item| paths.visit_item(item));
    paths.0
}

/// Finds `a::b`, `a::{b, c}` and `a::*` in unparsed tokens, and serde's `"crate::a"`. `prefix` is what
/// precedes the braces around them.
fn paths_in_tokens(tokens: TokenStream, prefix: &str, found: &mut Vec<(String, usize)>) {
    let tokens: Vec<TokenTree> = tokens.into_iter().collect();
    let mut rest = tokens.as_slice();
    let mut path = prefix.to_owned();
    while let [token, after @ ..] = rest {
        rest = after;
        let segment = match token {
            TokenTree::Ident(ident) => Some(ident.to_string()),
            TokenTree::Punct(star) if star.as_char() == '*' => Some("*".to_owned()),
            TokenTree::Literal(text) => {
                let text = text.to_string().trim_matches('"').to_owned();
                Some(text).filter(|text| text.starts_with("crate::") || text.starts_with("super::"))
            }
            TokenTree::Group(group) => {
                paths_in_tokens(group.stream(), &path, found);
                None
            }
            TokenTree::Punct(_) => None,
        };
        if let Some(segment) = segment {
            path += &segment;
            if let [TokenTree::Punct(first), TokenTree::Punct(second), after @ ..] = rest
                && (first.as_char(), first.spacing(), second.as_char())
                    == (':', Spacing::Joint, ':')
            {
                rest = after;
                path += "::";
                continue;
            }
            if path.contains("::") {
                found.push((path.clone(), token.span().start().line));
            }
        } else if path.len() > prefix.len() && !matches!(token, TokenTree::Group(_)) {
            // Generic arguments follow.
            found.push((path.trim_end_matches(':').to_owned(), token.span().start().line));
        }
        path.truncate(prefix.len());
    }
}

pub(crate) fn imports(item: &ItemUse) -> Vec<Import> {
    let mut found = Vec::new();
    spell_out(&item.tree, &[], &mut found);
    found
}

fn spell_out(tree: &UseTree, parents: &[String], found: &mut Vec<Import>) {
    let joined = |name: String| match name.as_str() {
        "self" if !parents.is_empty() => parents.to_vec(),
        _ => [parents, &[name]].concat(),
    };
    let mut leaf = |name: String, alias: Option<&Ident>, span: proc_macro2::Span| {
        let segments = joined(name);
        let name = alias.map_or_else(|| segments[segments.len() - 1].clone(), Ident::to_string);
        found.push(Import { path: segments.join("::"), name, line: span.start().line });
    };
    match tree {
        UseTree::Name(tree) => leaf(tree.ident.to_string(), None, tree.ident.span()),
        UseTree::Rename(tree) => {
            leaf(tree.ident.to_string(), Some(&tree.rename), tree.ident.span())
        }
        UseTree::Glob(tree) => leaf("*".to_owned(), None, tree.star_token.span),
        UseTree::Path(tree) => spell_out(&tree.tree, &joined(tree.ident.to_string()), found),
        UseTree::Group(tree) => tree.items.iter().for_each(|item| spell_out(item, parents, found)),
    }
}

/// The lines on which `name` is an identifier, macro arguments and test code included.
pub(crate) fn lines_naming(file: &RustFile, name: &str) -> BTreeSet<usize> {
    fn search(tokens: TokenStream, name: &str, lines: &mut BTreeSet<usize>) {
        for token in tokens {
            match token {
                TokenTree::Group(group) => search(group.stream(), name, lines),
                TokenTree::Ident(ident) if ident == name => {
                    lines.insert(ident.span().start().line);
                }
                _ => {}
            }
        }
    }
    let mut lines = BTreeSet::new();
    if file.text.contains(name) {
        search(file.text.parse().unwrap(), name, &mut lines);
    }
    lines
}
