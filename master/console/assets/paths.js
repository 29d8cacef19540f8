// The paths of objects in an archive. None leaves the archive's folder, and no two name the same file.

import { utf8 } from './sha256.js';

/// The limit of common file systems.
const MAX_NAME_BYTES = 255;
/// Leaves space for a number and an extension.
const SHORTENED_BYTES = 200;
/// The place before an extension, or else the end.
const END_OF_STEM = /(?<=.)(?=\.\w{1,10}$)|$/su;

/// Windows takes a backslash for a separator and `C:` for a drive, and drops trailing dots and spaces.
function safeName(segment) {
  if (/^[. ]*$/.test(segment)) return '_';
  const name = segment.replace(/[\0-\x1f\x7f\\]|(?<=^[a-z]):/gi, '_');
  return utf8(name).length > MAX_NAME_BYTES ? shortened(name) : name;
}

function shortened(name) {
  const end = name.search(END_OF_STEM);
  const { read } = new TextEncoder().encodeInto(name.slice(0, end), new Uint8Array(SHORTENED_BYTES));
  return name.slice(0, read) + name.slice(end);
}

/// Equal for names that Windows or macOS takes for the same.
const folded = name => name.normalize().toLowerCase().replace(/[. ]+$/, '');

/// Gives each node of one folder a `name`. Names that need no change are taken first, folders before files.
function assignNames(nodes) {
  const taken = new Set();
  const take = (node, name) => {
    if (taken.has(folded(name))) return;
    taken.add(folded(name));
    node.name = name;
  };
  const unchanged = nodes.filter(node => safeName(node.segment) === node.segment);
  for (const node of unchanged.sort((a, b) => b.isFolder - a.isFolder)) take(node, node.segment);
  const lastNumbers = new Map();
  for (const node of nodes.filter(node => !node.name)) {
    const name = safeName(node.segment);
    take(node, name);
    while (!node.name) {
      const number = (lastNumbers.get(folded(name)) ?? 1) + 1;
      lastNumbers.set(folded(name), number);
      take(node, shortened(name).replace(END_OF_STEM, ` (${number})`));
    }
  }
}

/// An empty object whose key ends with a slash stands for a folder. One with content must become a file in it.
export const isFolderMarker = ({ key, size }) => key.endsWith('/') && size === 0;

function childOf(parent, segment, isFolder) {
  const id = isFolder ? `${segment}/` : segment;
  if (!parent.children.has(id)) parent.children.set(id, { segment, isFolder, children: new Map() });
  return parent.children.get(id);
}

function treeOf(objects, prefix, folderName) {
  const root = { children: new Map() };
  for (const object of objects) {
    const folders = [folderName, ...object.key.slice(prefix.length).split('/')];
    const last = folders.pop();
    const folder = folders.reduce((parent, segment) => childOf(parent, segment, true), root);
    const node = isFolderMarker(object) ? folder : childOf(folder, last, false);
    node.object = object;
  }
  return root;
}

/// Places objects whose keys begin with `prefix` in one folder.
///
/// Returns `entries`, which are the objects with a `path`, and `renamed`: [original path, path] of each changed name.
export function placeInFolder(objects, prefix, folderName) {
  const entries = [];
  const renamed = [];
  const visit = (folder, originalFolder, folderPath) => {
    const nodes = [...folder.children.values()];
    assignNames(nodes);
    for (const node of nodes) {
      const slash = node.isFolder ? '/' : '';
      const original = originalFolder + node.segment + slash;
      const path = folderPath + node.name + slash;
      if (node.name !== node.segment) renamed.push([original, path]);
      if (node.object) entries.push({ ...node.object, path });
      visit(node, original, path);
    }
  };
  visit(treeOf(objects, prefix, folderName), '', '');
  return { entries, renamed };
}
