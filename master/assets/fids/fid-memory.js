// The uploads that this browser remembers, because no public route lists files.
//
// Each has a key of its own in local storage, so tabs do not overwrite each other's.

import { $ } from './dom.js';

export const MAX_REMEMBERED = 1000;
const PREFIX = 'dulse-file:';
/// Empty on a master that has not joined its cluster yet.
const { cluster } = $('fids').dataset;

/// Pairs of key and upload, newest first. A browser may forbid storage.
function stored() {
  try {
    const keys = Object.keys(localStorage).filter(key => key.startsWith(PREFIX));
    return keys.map(key => [key, JSON.parse(localStorage.getItem(key))]).sort(([, a], [, b]) => b.at - a.at);
  } catch {
    return [];
  }
}

const isOfThisCluster = upload => !cluster || !upload.cluster || upload.cluster === cluster;

/// Newest first. Those beyond the limit are dropped.
export function remembered() {
  const all = stored();
  for (const [key] of all.splice(MAX_REMEMBERED)) localStorage.removeItem(key);
  return all.map(([, upload]) => upload).filter(isOfThisCluster);
}

/// Returns whether the upload will outlast a reload.
export function remember(upload) {
  try {
    localStorage.setItem(`${PREFIX}${cluster}:${upload.fid}`, JSON.stringify({ ...upload, cluster }));
    return true;
  } catch {
    return false;
  }
}

/// A deleted file stays in the list, so that its delete can be undone.
export function markDeleted(fid, isDeleted) {
  const [key, upload] = stored().find(([, upload]) => isOfThisCluster(upload) && upload.fid === fid) ?? [];
  if (!upload || Boolean(upload.isDeleted) === isDeleted) return;
  try {
    localStorage.setItem(key, JSON.stringify({ ...upload, isDeleted }));
  } catch { /* With a full storage, the file's own page still says that it is deleted. */ }
}

export function forgetAll() {
  for (const [key, upload] of stored()) {
    if (isOfThisCluster(upload)) localStorage.removeItem(key);
  }
}
