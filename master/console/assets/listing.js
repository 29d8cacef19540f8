// What the listings of objects and of versions share: names, folder rows, denials and the search by prefix.

import { Notice, addRow, element, onSubmit } from './dom.js';
import { bucketHref } from './routes.js';
import { isDenied } from './s3.js';

export const nameIn = (folder, key) => key.slice(folder.length) || '(the folder itself)';

export function addFolder(body, selection, route, key, buttons) {
  const name = nameIn(route.folder, key);
  const anchor = element('a', { href: bucketHref(route.bucket, key, route.view) }, name);
  const emptyCells = Array(body.closest('table').tHead.rows[0].cells.length - 2).fill('');
  addRow(body, [selection.cell({ key, isFolder: true }, name, anchor), ...emptyCells], buttons);
}

/// What to throw for a listing that has failed. A key that is limited to prefixes gets links to them.
export function explainDenial(view, route, error) {
  if (!isDenied(error)) return error;
  if (!error.listablePrefixes.length) {
    return new Error(`${error.message} If this key is limited to an object, find it by its name.`);
  }
  const itemOf = prefix => element('li', {}, element('a', { href: bucketHref(route.bucket, prefix, route.view) }, prefix));
  view.querySelector('.scroll').hidden = true;
  view.querySelector('.listing').after(element('ul', { className: 'prefixes' }, ...error.listablePrefixes.map(itemOf)));
  return new Notice('This key may not list everything here. It may list:');
}

/// The search also opens a folder whose parent the key may not list.
export function acceptSearch(form, { bucket, prefix, folder, view }) {
  form.elements.prefix.value = prefix.slice(folder.length);
  onSubmit(form, () => {
    location.hash = bucketHref(bucket, folder + form.elements.prefix.value, view);
  });
}
