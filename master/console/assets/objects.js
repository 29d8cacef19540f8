// The current objects and the folders below a prefix.

import { downloadArchive } from './archive.js';
import { deleteObjects, deleteOne, describeItems } from './deletion.js';
import { $, addRow, dateOf, element, icon, loadPages, onClick, openView } from './dom.js';
import { download } from './downloads.js';
import { acceptSearch, addFolder, explainDenial, nameIn } from './listing.js';
import { dialogLink } from './object-dialog.js';
import { refresh } from './routes.js';
import { isDenied, listObjects, send } from './s3.js';
import { Selection } from './selection.js';
import { share } from './sharing.js';
import { acceptUploads } from './uploads.js';

export function showObjects(route) {
  const view = openView('objects-view');
  const body = view.querySelector('tbody');
  const selection = new Selection(view.querySelector('.selection'));
  acceptUploads(view.querySelector('#store'));
  acceptSearch(view.querySelector('#find'), route);
  selection.onAction('download', items => downloadArchive(route, items));
  selection.onAction('links', share);
  selection.onAction('delete', async (items, progress) => {
    if (!confirm(`Delete ${describeItems(items, 'object')}?`)) return;
    await deleteObjects(route.bucket, items, progress);
    refresh(view);
  });
  loadPages(view, route, async next => {
    const page = await readPage(view, route, next);
    for (const key of page.folders) {
      const save = downloadButton(`Download ZIP of ${key}`, () => downloadArchive(route, [{ key, isFolder: true }]));
      addFolder(body, selection, route, key, [save]);
    }
    for (const object of page.objects) addObject(body, selection, route.folder, object);
    return page.next;
  });
}

async function readPage(view, route, next) {
  try {
    return await listObjects(route.bucket, { delimiter: '/', prefix: route.prefix, ...next });
  } catch (error) {
    if (!isDenied(error)) throw error;
    const object = await findObject(route);
    if (object) return { folders: [], objects: [object], next: null };
    throw explainDenial(view, route, error);
  }
}

/// The object that the prefix names exactly, which a key may be able to read without listing it.
async function findObject({ bucket, prefix, folder }) {
  if (prefix === folder) return null;
  const response = await send('HEAD', `${bucket}/${prefix}`).catch(() => null);
  if (!response) return null;
  const { headers } = response;
  const size = +headers.get('content-length');
  return { bucket, key: prefix, size, modified: headers.get('last-modified'), etag: headers.get('etag') };
}

function downloadButton(label, action) {
  const properties = { type: 'button', className: 'quiet', ariaLabel: label, title: label };
  return onClick(element('button', properties, icon('download')), action);
}

function addObject(body, selection, folder, object) {
  const name = nameIn(folder, object.key);
  const remove = async () => {
    await deleteOne(object);
    // An upload that ends while the dialog is open replaces the rows.
    if (row.isConnected) selection.removeRow(row);
    else refresh($('view'));
  };
  const anchor = dialogLink(object, name, { share: () => share([object]), question: `Delete ${object.key}?`, remove });
  const cells = [selection.cell(object, name, anchor), bytes(object.size), dateOf(object.modified)];
  const row = addRow(body, cells, [downloadButton(`Download ${name}`, () => download(object))]);
}
