// The current objects and the folders below a prefix.

import { downloadArchive } from './archive.js';
import { deleteObjects, deleteOne, describeItems } from './deletion.js';
import { showDetails } from './details.js';
import { addRow, button, dateOf, deleteButton, loadPages, openView } from './dom.js';
import { download, objectLink } from './downloads.js';
import { acceptSearch, addFolder, nameIn } from './listing.js';
import { refresh } from './routes.js';
import { isDenied, listObjects, send } from './s3.js';
import { Selection } from './selection.js';
import { share } from './sharing.js';
import { acceptUploads } from './uploads.js';

export function showObjects(route) {
  const view = openView('objects-view');
  const body = view.querySelector('tbody');
  const selection = new Selection(view.querySelector('.selection'));
  const remove = async (items, progress) => {
    await deleteObjects(route.bucket, items, progress);
    refresh(view);
  };
  acceptUploads(view.querySelector('#store'));
  acceptSearch(view.querySelector('#find'), route);
  selection.onAction('download', items => downloadArchive(route, items));
  selection.onAction('links', share);
  selection.onAction('delete', async (items, progress) => {
    if (confirm(`Delete ${describeItems(items, 'object')}?`)) await remove(items, progress);
  });
  loadPages(view, async next => {
    const page = await readPage(route, next);
    for (const key of page.folders) {
      const question = `Delete the folder ${key} and all its contents?`;
      const items = [{ key, isFolder: true }];
      addFolder(body, selection, route, key, [
        button('Download ZIP', () => downloadArchive(route, items)),
        deleteButton(question, progress => remove(items, progress)),
      ]);
    }
    for (const object of page.objects) addObject(body, selection, route.folder, object);
    return page.next;
  });
}

async function readPage(route, next) {
  try {
    return await listObjects(route.bucket, { delimiter: '/', prefix: route.prefix, ...next });
  } catch (error) {
    if (!isDenied(error)) throw error;
    const object = await findObject(route);
    if (object) return { folders: [], objects: [object], next: null };
    throw new Error(`${error.message} If this key is limited to a prefix or an object, find it by its name.`);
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

function addObject(body, selection, folder, object) {
  const name = nameIn(folder, object.key);
  const buttons = [
    button('Details', () => showDetails(object)),
    button('Download', () => download(object)),
    button('Share', () => share([object])),
    deleteButton(`Delete ${object.key}?`, async () => {
      await deleteOne(object);
      selection.removeRow(row);
    }),
  ];
  const nameCell = selection.cell(object, name, objectLink(object, name));
  const row = addRow(body, [nameCell, bytes(object.size), dateOf(object.modified)], buttons);
}
