// Brings back deleted objects, alone or by folder. An object that exists is left as it is.

import { deleteOne } from './deletion.js';
import { count, report } from './dom.js';
import { restoreVersion } from './restore.js';
import { isDenied, listVersions, unless, versioningOf } from './s3.js';

/// For each key of an object or a folder, its versions and delete markers, newest first.
async function* historiesOf(bucket, { key, isFolder }) {
  let history = [];
  for (let next = {}; next;) {
    const page = await listVersions(bucket, { prefix: key, ...next });
    next = page.next;
    for (const version of page.versions) {
      if (!isFolder && version.key !== key) {
        next = null;
        continue;
      }
      if (history.length && history[0].key !== version.key) {
        yield history;
        history = [];
      }
      history.push(version);
    }
  }
  if (history.length) yield history;
}

/// Unless versioning is enabled, a copy permanently replaces the version with the ID null.
async function copyLosesVersion(version, history) {
  const hasOtherNull = history.some(other => other !== version && !other.isMarker && other.versionId === 'null');
  return hasOtherNull && await unless('AccessDenied', versioningOf(version.bucket)) !== 'Enabled';
}

/// Fails with PreconditionFailed if the key has been uploaded since it was listed.
const copyUnlessUploaded = version => restoreVersion(version, () => {}, { 'if-none-match': '*' });

/// Removes the delete markers above `version`. A key that may not delete versions copies it instead.
async function makeCurrent(version, history) {
  const markers = history.slice(0, history.indexOf(version));
  // The ID null passes to the next upload, which a delete by that ID would destroy.
  if (markers.some(marker => marker.versionId === 'null')) return copyUnlessUploaded(version);
  try {
    // The current marker goes last, so that a failure leaves the object deleted.
    for (const marker of markers.reverse()) await deleteOne(marker);
  } catch (error) {
    if (!isDenied(error) || await copyLosesVersion(version, history)) throw error;
    await copyUnlessUploaded(version);
  }
}

class Undeletion {
  restored = 0;
  existing = 0;
  withoutVersion = 0;
  errors = [];

  async restore(history) {
    const version = history.find(entry => !entry.isMarker);
    if (!version) this.withoutVersion++;
    else if (version === history[0]) this.existing++;
    else await this.#bringBack(version, history);
  }

  async #bringBack(version, history) {
    try {
      await makeCurrent(version, history);
      this.restored++;
    } catch (error) {
      if (error.code === 'PreconditionFailed') this.existing++;
      else this.fail(version.key, error);
    }
  }

  fail(name, error) {
    this.errors.push([name, error.generalMessage ?? error.message]);
  }

  report() {
    const { restored, existing, withoutVersion, errors } = this;
    const sentences = [
      restored ? `Restored ${count(restored, 'object')}.` : 'Nothing was restored.',
      existing && `Left unchanged: ${count(existing, 'object')} with a current version.`,
      withoutVersion && `${count(withoutVersion, 'key')} had no version to restore.`,
      errors.length && `${errors.length.toLocaleString('en')} could not be restored:`,
    ];
    const summary = sentences.filter(Boolean).join(' ');
    if (restored || errors.length) report(summary, errors);
    else report(summary, [], 'at-risk');
  }
}

/// Items have a `key`, and folders also `isFolder`. Each deleted object gets its newest version.
export async function undelete(bucket, items, progress) {
  const undeletion = new Undeletion();
  // A selection may have several versions of one key.
  for (const item of new Map(items.map(item => [item.key, item])).values()) {
    try {
      // The whole listing comes first, because a restore could remove the marker at which the next page begins.
      for (const history of await Array.fromAsync(historiesOf(bucket, item))) {
        await undeletion.restore(history);
        progress(`${undeletion.restored} restored`);
      }
    } catch (error) {
      undeletion.fail(item.key, error);
    }
  }
  undeletion.report();
}
