// Deletes objects, versions and folders. One that cannot be deleted does not stop the others, and is reported.

import { count, report } from './dom.js';
import { LONG_TIMEOUT_MS, S3Error, call, listObjects, listVersions, unless, versioningOf } from './s3.js';
import { fitsXml, node, serialize, textOf } from './xml.js';

/// The limit of DeleteObjects.
const BATCH_KEYS = 1000;

const label = ({ key, versionId }) => versionId ? `${key} (version ${versionId})` : key;

/// Returns [name, error] for each object that remains.
async function deleteBatch(bucket, objects) {
  const entries = objects.map(({ key, versionId }) =>
    node('Object', node('Key', key), ...versionId ? [node('VersionId', versionId)] : []));
  const body = serialize(node('Delete', node('Quiet', 'true'), ...entries));
  try {
    const xml = await call('POST', bucket, { delete: '' }, { body, timeoutMs: LONG_TIMEOUT_MS });
    return [...xml.querySelectorAll('Error')].map(error => [
      label({ key: textOf(error, 'Key'), versionId: textOf(error, 'VersionId') }),
      new S3Error(error, 200),
    ]);
  } catch (error) {
    return objects.map(object => [label(object), error]);
  }
}

/// A URL cannot name a key with a `..` segment, and XML cannot name one with a control character.
export async function deleteOne({ bucket, key, versionId }) {
  if (!fitsXml(key)) {
    await call('DELETE', `${bucket}/${key}`, { versionId });
    return;
  }
  const [failure] = await deleteBatch(bucket, [{ key, versionId }]);
  if (failure) throw failure[1];
}

class Deletion {
  deleted = 0;
  errors = [];

  constructor(bucket, progress) {
    this.bucket = bucket;
    this.progress = progress;
  }

  async deleteObjects(objects) {
    const batchable = objects.filter(object => fitsXml(object.key));
    for (let start = 0; start < batchable.length; start += BATCH_KEYS) {
      const batch = batchable.slice(start, start + BATCH_KEYS);
      this.#record(batch.length, await deleteBatch(this.bucket, batch));
    }
    for (const object of objects.filter(object => !fitsXml(object.key))) {
      this.#record(1, await deleteOne(object).then(() => [], error => [[label(object), error]]));
    }
  }

  async deleteFolder(prefix, list) {
    try {
      for (let next = {}; next;) {
        const page = await list(this.bucket, { prefix, ...next });
        await this.deleteObjects(page.objects ?? page.versions);
        next = page.next;
      }
    } catch (error) {
      this.errors.push([prefix, error.message]);
    }
  }

  #record(attempted, errors) {
    this.deleted += attempted - errors.length;
    this.errors.push(...errors.map(([name, error]) => [name, error.generalMessage ?? error.message]));
    this.progress(`${this.deleted} deleted`);
  }
}

async function deleteItems(bucket, items, progress, list, noun) {
  const deletion = new Deletion(bucket, progress);
  await deletion.deleteObjects(items.filter(item => !item.isFolder));
  for (const folder of items.filter(item => item.isFolder)) await deletion.deleteFolder(folder.key, list);
  const { deleted, errors } = deletion;
  const failed = errors.length ? ` ${errors.length.toLocaleString('en')} could not be deleted:` : '';
  report(`Deleted ${count(deleted, noun)}.${failed}`, errors);
}

/// Items are objects, or folders with `isFolder`. In a versioned bucket this adds delete markers.
export function deleteObjects(bucket, items, progress) {
  return deleteItems(bucket, items, progress, listObjects, 'object');
}

/// In such a bucket a plain delete is permanent too, and needs no permission to delete versions.
const wasNeverVersioned = async bucket => await unless('AccessDenied', versioningOf(bucket)) === '';
const asObject = version => ({ ...version, versionId: null });

/// Items are versions, or folders with `isFolder`. This is permanent.
export async function deleteVersions(bucket, items, progress) {
  if (await wasNeverVersioned(bucket)) await deleteObjects(bucket, items.map(asObject), progress);
  else await deleteItems(bucket, items, progress, listVersions, 'version');
}

export async function deleteVersion(version) {
  await deleteOne(await wasNeverVersioned(version.bucket) ? asObject(version) : version);
}

/// The items in words, for a question.
export function describeItems(items, noun) {
  if (items.length === 1) return items[0].isFolder ? `all ${noun}s in ${items[0].key}` : label(items[0]);
  const folders = items.filter(item => item.isFolder).length;
  const parts = [];
  if (items.length > folders) parts.push(count(items.length - folders, noun));
  if (folders) parts.push(`all ${noun}s in ${count(folders, 'folder')}`);
  return parts.join(' and ');
}
