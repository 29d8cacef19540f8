//! Limits the number of methods of a type, because each method sees every field, however many files
//! the methods are spread over.

use std::collections::BTreeMap;

use syn::{ImplItem, Item, Type};

use crate::source::RustFile;

/// A type with more methods has several responsibilities, and must be split.
const MAX_METHODS: usize = 40;
/// The file and name of the only exempt type. It is the public API, whose released methods cannot
/// be moved or removed.
const EXEMPT: (&str, &str) = ("client/src/files/client.rs", "Client");

/// No type has more than [`MAX_METHODS`] methods over all its `impl` blocks; those of traits are not
/// counted.
pub(crate) fn violations(files: &[RustFile]) -> Vec<String> {
    let product = || files.iter().filter(|file| !file.is_test);
    let definitions: Vec<(&str, String)> = product()
        .flat_map(|file| file.production.iter().map(move |item| (&*file.path, item)))
        .filter_map(|(path, item)| Some((path, defined_type(item)?)))
        .collect();
    let mut counts: BTreeMap<(&str, String), usize> = BTreeMap::new();
    for file in product() {
        for (name, count) in file.production.iter().filter_map(inherent_methods) {
            let home = home_of(&file.path, &name, &definitions);
            *counts.entry((home, name)).or_default() += count;
        }
    }
    let too_many = counts
        .into_iter()
        .filter(|((home, name), count)| *count > MAX_METHODS && (*home, name.as_str()) != EXEMPT);
    let violation = |((home, name), count)| {
        format!(
            "{home}: {name} has {count} methods, {MAX_METHODS} allowed: make parts that each own something"
        )
    };
    too_many.map(violation).collect()
}

fn defined_type(item: &Item) -> Option<String> {
    match item {
        Item::Struct(item) => Some(item.ident.to_string()),
        Item::Enum(item) => Some(item.ident.to_string()),
        _ => None,
    }
}

/// The type and the number of methods of an `impl` block that is not a trait's.
fn inherent_methods(item: &Item) -> Option<(String, usize)> {
    let Item::Impl(block) = item else { return None };
    let Type::Path(path) = &*block.self_ty else { return None };
    if block.trait_.is_some() {
        return None;
    }
    let name = path.path.segments.last()?.ident.to_string();
    let is_method = |item: &&ImplItem| matches!(item, ImplItem::Fn(_));
    Some((name, block.items.iter().filter(is_method).count()))
}

/// The file that defines the type of an `impl` block at `path`. If several types have that name,
/// the nearest one wins.
fn home_of<'a>(path: &'a str, name: &str, definitions: &[(&'a str, String)]) -> &'a str {
    let shared = |other: &str| {
        let here = path.trim_end_matches(".rs");
        let there = other.trim_end_matches(".rs");
        here.split('/').zip(there.split('/')).take_while(|(a, b)| a == b).count()
    };
    let named = definitions.iter().filter(|(_, defined)| defined == name);
    named.map(|(home, _)| *home).max_by_key(|home| (*home == path, shared(home))).unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::parse;

    #[test]
    fn methods_in_several_files_are_added_up_and_those_of_traits_are_not() {
        let block = |name: &str, of: &str, count: usize| {
            let body: String = (0..count).map(|n| format!("fn {name}{n}() {{}}\n")).collect();
            format!("impl {of} {{\n{body}}}\n")
        };
        let one = format!("struct Big;\n{}", block("a", "Big", 30));
        let other = |count| block("b", "Big", count) + &block("c", "Clone for Big", 50);
        let found = |count| {
            let files = [
                parse("a/src/big.rs", &one),
                parse("a/src/big/more.rs", &other(count)),
                parse("b/src/big.rs", &one),
            ];
            violations(&files)
        };
        assert_eq!(found(10), Vec::<String>::new());
        assert_eq!(found(11).len(), 1);
        assert!(found(11)[0].starts_with("a/src/big.rs: Big has 41 methods"), "{:?}", found(11));
    }

    #[test]
    fn a_type_is_not_exempt_by_its_name_alone() {
        let methods: String = (0..=MAX_METHODS).map(|n| format!("fn a{n}() {{}}\n")).collect();
        let found = |path, name| {
            violations(&[parse(path, &format!("struct {name}; impl {name} {{ {methods} }}"))]).len()
        };
        assert_eq!(found("client/src/files/client.rs", "Client"), 0);
        assert_eq!(found("master/src/client.rs", "Client"), 1);
        assert_eq!(found("volume/src/replica/state.rs", "State"), 1);
    }
}
