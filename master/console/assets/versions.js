// The versions and delete markers below a prefix, including those of deleted objects.

import { deleteOne, deleteVersions, describeItems } from './deletion.js';
import { addRow, badge, button, dateOf, element, load, loadPages, openView, report } from './dom.js';
import { acceptSearch, addFolder, nameIn } from './listing.js';
import { dialogLink } from './object-dialog.js';
import { removeDeleteMarkers, restoreVersion } from './restore.js';
import { refresh } from './routes.js';
import { listVersions, unless, versioningOf } from './s3.js';
import { Selection } from './selection.js';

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
  load(view.querySelector('.notice'), async () => NOTICES[await statusOf(route.bucket)]);
  loadPages(view, route, async next => {
    const page = await listVersions(route.bucket, { delimiter: '/', prefix: route.prefix, ...next });
    for (const key of page.folders) addFolder(view.querySelector('tbody'), selection, route, key, []);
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
      const outcome = await (isMarker ? undelete(version) : restore(version, progress));
      if (!outcome) return;
      report(outcome);
      refresh(view);
    }));
  }
  const kind = isMarker ? 'delete marker' : 'version';
  const question = `Permanently delete the version ${versionId} of ${key}? This cannot be undone.`;
  const remove = async () => {
    await deleteOne(version);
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

async function restore(version, progress) {
  const effect = await statusOf(version.bucket) === 'Enabled'
    ? 'The other versions are kept.'
    : 'Unless versioning is enabled, this permanently replaces the version with the ID null.';
  if (!confirm(`Restore the version of ${version.key} from ${dateOf(version.modified)}? ${effect}`)) return '';
  await restoreVersion(version, progress);
  return `Restored ${version.key}.`;
}

async function undelete(marker) {
  if (!confirm(`Restore ${marker.key} by removing its delete marker?`)) return '';
  const isRestored = await removeDeleteMarkers(marker);
  return isRestored ? `Restored ${marker.key}.` : `Removed the delete marker. ${marker.key} has no version to restore.`;
}
