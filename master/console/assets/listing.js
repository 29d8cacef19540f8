// What the listings of objects and of versions share: names, folder rows and the search by prefix.

import { addRow, element, onSubmit } from './dom.js';
import { bucketHref } from './routes.js';

export const nameIn = (folder, key) => key.slice(folder.length) || '(the folder itself)';

export function addFolder(body, selection, route, key, buttons) {
  const name = nameIn(route.folder, key);
  const anchor = element('a', { href: bucketHref(route.bucket, key, route.view) }, name);
  const emptyCells = Array(body.closest('table').tHead.rows[0].cells.length - 2).fill('');
  addRow(body, [selection.cell({ key, isFolder: true }, name, anchor), ...emptyCells], buttons);
}

/// The search also opens a folder whose parent the key may not list.
export function acceptSearch(form, { bucket, prefix, folder, view }) {
  form.elements.prefix.value = prefix.slice(folder.length);
  onSubmit(form, () => {
    location.hash = bucketHref(bucket, folder + form.elements.prefix.value, view);
  });
}
