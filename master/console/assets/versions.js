// The versions and delete markers below a prefix, including those of deleted objects.

import { deleteVersion, deleteVersions, describeItems } from './deletion.js';
import { addRow, badge, button, dateOf, element, load, loadPages, openView, report } from './dom.js';
import { acceptSearch, addFolder, explainDenial, nameIn } from './listing.js';
import { dialogLink } from './object-dialog.js';
import { restoreVersion } from './restore.js';
import { refresh } from './routes.js';
import { listVersions, unless, versioningOf } from './s3.js';
import { Selection } from './selection.js';
import { undelete } from './undelete.js';

const NOTICES = {
  '': 'Versioning is disabled, so overwritten and deleted objects are not kept. Enable it under Settings.',
  Suspended: 'Versioning is suspended: an upload or a deletion replaces the version with the ID null.',
};

/// Null if the key may not read it.
const statusOf = bucket => unless('AccessDenied', versioningOf(bucket));

export function showVersions(route) {
  const view = openView('versions-view');
  const selection = new Selection(view.querySelector('.selection'));
  acceptSearch(view.querySelector('#find'), route);
  selection.onAction('delete', async (items, progress) => {
    if (!confirm(`Permanently delete ${describeItems(items, 'version')}? This cannot be undone.`)) return;
    await deleteVersions(route.bucket, items, progress);
    refresh(view);
  });
  selection.onAction('undelete', (items, progress) => restoreDeleted(view, route.bucket, items, progress));
  const status = statusOf(route.bucket);
  load(view.querySelector('.notice'), async () => NOTICES[await status]);
  loadPages(view, route, async next => {
    const query = { delimiter: '/', prefix: route.prefix, ...next };
    const page = await listVersions(route.bucket, query).catch(error => { throw explainDenial(view, route, error); });
    const keepsDeleted = await status !== '';
    view.querySelector('[name=undelete]').hidden = !keepsDeleted;
    for (const key of page.folders) {
      const restoreAll = progress => restoreDeleted(view, route.bucket, [{ key, isFolder: true }], progress);
      addFolder(view.querySelector('tbody'), selection, route, key, keepsDeleted ? [button('Restore', restoreAll)] : []);
    }
    for (const version of page.versions) addVersion(view, selection, route.folder, version);
    return page.next;
  });
}

function addVersion(view, selection, folder, version) {
  const { key, versionId, isLatest, isMarker } = version;
  const name = nameIn(folder, key);
  const buttons = [];
  // A current version needs no restoring, and a noncurrent delete marker hides nothing.
  if (isLatest === isMarker) {
    buttons.push(button('Restore', async progress => {
      if (isMarker) await restoreDeleted(view, version.bucket, [version], progress);
      else await restore(view, version, progress);
    }));
  }
  const kind = isMarker ? 'delete marker' : 'version';
  const question = `Permanently delete the version ${versionId} of ${key}? This cannot be undone.`;
  const remove = async () => {
    await deleteVersion(version);
    refresh(view);
  };
  const title = isMarker ? name : dialogLink(version, name, { question, remove });
  const cells = [
    selection.cell(version, `${kind} ${versionId} of ${name}`, title),
    element('span', {}, element('code', {}, versionId), ' ', stateOf(version)),
    isMarker ? '' : bytes(version.size),
    dateOf(version.modified),
  ];
  addRow(view.querySelector('tbody'), cells, buttons).classList.toggle('noncurrent', !isLatest);
}

function stateOf({ isLatest, isMarker }) {
  if (isMarker) return badge('Delete marker', isLatest ? 'warn' : '');
  return isLatest ? badge('Current', 'good') : '';
}

async function restore(view, version, progress) {
  const effect = await statusOf(version.bucket) === 'Enabled'
    ? 'The other versions are kept.'
    : 'Unless versioning is enabled, this permanently replaces the version with the ID null.';
  if (!confirm(`Restore the version of ${version.key} from ${dateOf(version.modified)}? ${effect}`)) return;
  await restoreVersion(version, progress);
  report(`Restored ${version.key}.`);
  refresh(view);
}

async function restoreDeleted(view, bucket, items, progress) {
  const [{ key, isFolder }] = items;
  let subject = isFolder ? `all deleted objects in ${key}` : key;
  if (items.length > 1) subject = 'all deleted objects of the selection';
  const scope = items.some(item => item.isFolder) ? ' In a folder, that includes those that were deleted long ago.' : '';
  if (!confirm(`Restore the newest version of ${subject}?${scope}`)) return;
  await undelete(bucket, items, progress);
  refresh(view);
}
