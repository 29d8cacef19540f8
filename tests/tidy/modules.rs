//! The modules of one crate, and what a path in one of them refers to.
//!
//! Paths are followed through re-exports, renames and globs. Test code is left out.

use std::collections::{BTreeMap, BTreeSet};

use syn::Item;

use crate::{
    paths::{Import, imports, named_paths},
    source::RustFile,
};

/// A longer chain of `use` means that a name imports itself, as in `use async_trait::async_trait`.
const MAX_HOPS: usize = 8;

/// A file, or a module inside one.
pub(crate) struct Module<'a> {
    pub(crate) file: &'a RustFile,
    /// The path from the crate root, whose own path is empty.
    path: Vec<String>,
    items: &'a [Item],
    imports: Vec<Import>,
    definitions: BTreeSet<String>,
}

pub(crate) struct Modules<'a>(BTreeMap<Vec<String>, Module<'a>>);

/// What a path refers to.
#[derive(Clone, Copy)]
pub(crate) enum Target<'a> {
    Module(&'a Module<'a>),
    /// An item of this module, or with a glob all of them. A name that cannot be followed further,
    /// such as one that a macro defines, belongs to the last module reached.
    ItemOf(&'a Module<'a>),
}

/// A path that refers to something in its own crate.
pub(crate) struct Reference<'a> {
    pub(crate) path: String,
    pub(crate) line: usize,
    pub(crate) target: Target<'a>,
    /// The modules that the path and its re-exports pass through, in order.
    pub(crate) route: Vec<&'a Module<'a>>,
}

impl Module<'_> {
    /// The top-level module that is or contains this one. `None` for the crate root.
    pub(crate) fn top_level(&self) -> Option<&str> {
        self.path.first().map(String::as_str)
    }
}

impl<'a> Target<'a> {
    pub(crate) fn module(self) -> &'a Module<'a> {
        let (Self::Module(module) | Self::ItemOf(module)) = self;
        module
    }
}

impl<'a> Modules<'a> {
    /// The crate whose sources are under `root`, such as `s3/src/`.
    pub(crate) fn new(root: &str, files: &'a [RustFile]) -> Self {
        let mut modules = Self(BTreeMap::new());
        for file in files {
            let Some(name) = file.path.strip_prefix(root) else { continue };
            let parts = name.trim_end_matches(".rs").split('/');
            let parts = parts.filter(|part| !matches!(*part, "mod" | "lib" | "main"));
            modules.add(parts.map(str::to_owned).collect(), file, &file.production);
        }
        modules
    }

    fn add(&mut self, path: Vec<String>, file: &'a RustFile, items: &'a [Item]) {
        let definitions = items.iter().filter_map(defined_name).collect();
        let mut module = Module { file, path, items, imports: Vec::new(), definitions };
        for item in items {
            if let Item::Use(item) = item {
                module.imports.extend(imports(item));
            } else if let Item::Mod(inner) = item
                && let Some((_, items)) = &inner.content
            {
                self.add(child_path(&module, &inner.ident.to_string()), file, items);
            }
        }
        self.0.insert(module.path.clone(), module);
    }

    pub(crate) fn production(&self) -> impl Iterator<Item = &Module<'a>> {
        self.0.values().filter(|module| !module.file.is_test)
    }

    /// The references from `module` to its own crate, without those of its submodules.
    pub(crate) fn references(&'a self, module: &'a Module<'a>) -> Vec<Reference<'a>> {
        let items = module.items.iter().filter(|item| !matches!(item, Item::Mod(_)));
        let reference = |(path, line): (String, usize)| {
            let mut route = Vec::new();
            let target = self.resolve(module, &path, &mut route, 0)?;
            (!target.module().file.is_test).then_some(Reference { path, line, target, route })
        };
        named_paths(items).into_iter().filter_map(reference).collect()
    }

    /// Resolves a path in `module`. `None` if it leads out of the crate.
    fn resolve(
        &'a self,
        mut module: &'a Module<'a>,
        path: &str,
        route: &mut Vec<&'a Module<'a>>,
        hops: usize,
    ) -> Option<Target<'a>> {
        for (index, segment) in path.split("::").enumerate() {
            module = match segment {
                "crate" => self.0.get(&Vec::new())?,
                "super" => self.0.get(module.path.split_last()?.1)?,
                "self" => module,
                "*" => return Some(Target::ItemOf(module)),
                name => match self.look_up(module, name, route, hops) {
                    Some(Target::Module(next)) => next,
                    Some(item) => return Some(item),
                    None => return (index > 0).then_some(Target::ItemOf(module)),
                },
            };
            route.push(module);
        }
        Some(Target::Module(module))
    }

    /// Resolves a single name in `module`.
    fn look_up(
        &'a self,
        module: &'a Module<'a>,
        name: &str,
        route: &mut Vec<&'a Module<'a>>,
        hops: usize,
    ) -> Option<Target<'a>> {
        if let Some(child) = self.0.get(&child_path(module, name)) {
            return Some(Target::Module(child));
        }
        if hops == MAX_HOPS {
            return None;
        }
        if let Some(import) = module.imports.iter().find(|import| import.name == name) {
            return self.resolve(module, &import.path, route, hops + 1);
        }
        if module.definitions.contains(name) {
            return Some(Target::ItemOf(module));
        }
        // `use other_crate::*` cannot be the source of `other_crate`.
        let globs = module.imports.iter().filter(|import| import.name == "*");
        globs.filter(|glob| glob.path.split("::").next() != Some(name)).find_map(|glob| {
            let mut detour = Vec::new();
            let source = self.resolve(module, &glob.path, &mut detour, hops + 1)?.module();
            let target = self.look_up(source, name, &mut detour, hops + 1)?;
            route.extend(detour);
            Some(target)
        })
    }
}

fn child_path(module: &Module<'_>, name: &str) -> Vec<String> {
    [module.path.as_slice(), &[name.to_owned()]].concat()
}

fn defined_name(item: &Item) -> Option<String> {
    let name = match item {
        Item::Const(item) => &item.ident,
        Item::Enum(item) => &item.ident,
        Item::Fn(item) => &item.sig.ident,
        Item::Macro(item) => item.ident.as_ref()?,
        Item::Static(item) => &item.ident,
        Item::Struct(item) => &item.ident,
        Item::Trait(item) => &item.ident,
        Item::Type(item) => &item.ident,
        _ => return None,
    };
    Some(name.to_string())
}
