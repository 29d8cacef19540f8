// The list of buckets, with the access, usage and quota of each.

import { accessBadge, readPublicAccess } from './access.js';
import { deleteVersions } from './deletion.js';
import { addRow, button, dateOf, deleteButton, element, faint, load, onSubmit, openView } from './dom.js';
import { bucketHref, refresh } from './routes.js';
import { MESSAGES, call, isDenied, listBuckets } from './s3.js';
import { quotaSummary, readUsage, usageSummary } from './usage.js';
import { textOf } from './xml.js';

/// Browsers open six connections to a host. This leaves some for the user's next click.
const CONCURRENT_READS = 4;

export function showBuckets() {
  const view = openView('buckets-view');
  const create = view.querySelector('#make');
  onSubmit(create, async () => {
    const name = create.elements.name.value.trim();
    if (!name || name.includes('/')) throw new Error(MESSAGES.InvalidBucketName);
    await call('PUT', name);
    refresh(view);
  });
  const open = view.querySelector('#open');
  onSubmit(open, () => {
    const [bucket, ...prefix] = open.elements.path.value.replace(/^\s*(s3:)?\/*/, '').split('/');
    location.hash = bucketHref(bucket.trim(), prefix.join('/'));
  });
  load(view.querySelector('.listing'), () => fillBuckets(view));
}

async function fillBuckets(view) {
  const entries = await listBuckets();
  if (!entries) {
    view.querySelector('.scroll').hidden = true;
    return 'This key may not list buckets. Open a bucket or prefix by its name.';
  }
  const queue = entries.map(entry => addBucket(view, entry));
  if (!queue.length) return 'No buckets yet. If this key is limited to a prefix, open its bucket by name.';
  const work = async () => {
    while (queue.length && view.isConnected) {
      const cells = queue.shift();
      await fillAccess(cells);
      await fillUsage(cells);
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_READS }, work));
}

function emptyButton(view, bucket) {
  const empty = button('Empty', async progress => {
    const typed = prompt(`To delete all objects and versions in ${bucket} permanently, type its name.`);
    if (typed === null) return;
    if (typed.trim() !== bucket) throw new Error('Nothing was deleted, because the name differs.');
    await deleteVersions(bucket, [{ key: '', isFolder: true }], progress);
    refresh(view);
  });
  return Object.assign(empty, { className: 'danger' });
}

function addBucket(view, entry) {
  const bucket = textOf(entry, 'Name');
  const name = element('a', { href: bucketHref(bucket) }, bucket);
  const settings = element('a', { className: 'button', href: bucketHref(bucket, '', 'settings') }, 'Settings');
  const remove = deleteButton(`Delete the bucket ${bucket}? It must be empty.`, async () => {
    await call('DELETE', bucket);
    row.remove();
  });
  const created = dateOf(textOf(entry, 'CreationDate'));
  const buttons = [settings, emptyButton(view, bucket), remove];
  const row = addRow(view.querySelector('tbody'), [name, '…', '…', '', created], buttons);
  return { bucket, accessCell: row.cells[1], sizeCell: row.cells[2], quotaCell: row.cells[3] };
}

/// A bucket whose status cannot be read must not look private.
async function fillAccess({ bucket, accessCell }) {
  let access = null;
  try {
    access = await readPublicAccess(bucket);
    if (!access) accessCell.title = 'This key lacks the permission s3:GetBucketPolicyStatus.';
  } catch (error) {
    accessCell.title = error.message;
  }
  accessCell.replaceChildren(access ? accessBadge(access) : faint('Unknown'));
}

async function fillUsage({ bucket, sizeCell, quotaCell }) {
  try {
    const usage = await readUsage(bucket);
    const quota = quotaSummary(usage);
    sizeCell.replaceChildren(usageSummary(usage));
    quotaCell.replaceChildren(quota.children.length ? quota : faint('None'));
  } catch (error) {
    sizeCell.replaceChildren(faint(isDenied(error) ? 'Access denied' : 'Unavailable'));
    sizeCell.title = error.message;
  }
}
