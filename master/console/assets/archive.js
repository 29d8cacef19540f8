// Downloads folders and objects as one ZIP archive. It is saved only if it has every object as that was listed.

import { $, count, element, report } from './dom.js';
import { isFolderMarker, placeInFolder } from './paths.js';
import { LONG_TIMEOUT_MS, checkPath, listObjects, pathOf, request } from './s3.js';
import { progressRow } from './transfers.js';
import { crc32, zip } from './zip.js';

/// The browser holds the whole archive before it saves it. Pages on plain HTTP have no way to stream to a file.
const MAX_BYTES = 2 * 2 ** 30;
/// Each object takes a request.
const MAX_OBJECTS = 10_000;
/// Of a browser's six connections to the endpoint, this leaves two for browsing.
const PARALLEL_REQUESTS = 4;
/// Long enough for the browser to start saving the blob.
const BLOB_LIFETIME_MS = 10_000;

/// A second archive would double the memory.
let isRunning = false;

/// The reason why no archive is saved. `causes` are [key, message].
class Incomplete extends Error {
  constructor(causes) {
    super('No archive was saved, because it would be incomplete:');
    this.causes = causes;
  }
}

async function* objectsOf(bucket, item, signal) {
  if (!item.isFolder) {
    yield item;
    return;
  }
  let found = 0;
  for (let next = {}; next;) {
    signal.throwIfAborted();
    const page = await listObjects(bucket, { prefix: item.key, ...next }).catch(error => {
      throw new Incomplete([[item.key, error.message]]);
    });
    yield* page.objects;
    found += page.objects.length;
    next = page.next;
  }
  if (!found) throw new Incomplete([[item.key, 'The folder no longer exists.']]);
}

/// Stops at a limit, so that a refusal does not wait for the listing of a huge folder.
async function listAll(bucket, items, signal) {
  const objects = [];
  let size = 0;
  for (const item of items) {
    for await (const object of objectsOf(bucket, item, signal)) {
      objects.push(object);
      size += object.size;
      if (size <= MAX_BYTES && objects.length <= MAX_OBJECTS) continue;
      const limit = size > MAX_BYTES ? `${MAX_BYTES / 2 ** 30} GiB` : count(MAX_OBJECTS, 'object');
      throw new Error(`An archive can hold at most ${limit}. Select less, or use an S3 client.`);
    }
  }
  return { objects, size };
}

function checkPaths(objects) {
  const causes = [];
  for (const object of objects.filter(object => !isFolderMarker(object))) {
    try {
      checkPath(pathOf(object));
    } catch (error) {
      causes.push([object.key, error.message]);
    }
  }
  if (causes.length) throw new Incomplete(causes);
}

async function readContent(object, signal, onBytes) {
  if (isFolderMarker(object)) return { blob: new Blob(), crc: 0 };
  // Otherwise the browser decompresses an object that is stored with a Content-Encoding.
  const query = { 'response-content-encoding': 'identity' };
  const response = await request('GET', pathOf(object), query, { signal, timeoutMs: LONG_TIMEOUT_MS });
  if (response.headers.get('etag') !== object.etag) {
    throw new Error('It has changed since it was listed. Reload the page and try again.');
  }
  let crc = 0;
  const checksummed = response.body.pipeThrough(new TransformStream({
    transform(chunk, output) {
      crc = crc32(crc, chunk);
      onBytes(chunk.length);
      output.enqueue(chunk);
    },
  }));
  const blob = await new Response(checksummed).blob().catch(() => null);
  if (blob?.size !== object.size) throw new Error('The transfer was interrupted, or the browser is out of space.');
  return { blob, crc };
}

/// Adds `blob` and `crc` to each entry. The first failure ends all requests.
async function readAll(entries, controller, onBytes) {
  const queue = entries.values();
  const work = async () => {
    for (const entry of queue) {
      if (controller.signal.aborted) return;
      try {
        Object.assign(entry, await readContent(entry, controller.signal, onBytes));
      } catch (error) {
        controller.abort(new Incomplete([[entry.key, error.message]]));
      }
    }
  };
  await Promise.all(Array.from({ length: PARALLEL_REQUESTS }, work));
  controller.signal.throwIfAborted();
}

function save(blob, name) {
  const href = URL.createObjectURL(blob);
  element('a', { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), BLOB_LIFETIME_MS);
}

async function buildAndSave({ bucket, folder }, items, controller, showProgress) {
  const prefix = items.length === 1 && items[0].isFolder ? items[0].key : folder;
  const { objects, size } = await listAll(bucket, items, controller.signal);
  checkPaths(objects);
  const { entries, renamed } = placeInFolder(objects, prefix, prefix.split('/').at(-2) || bucket);
  let received = 0;
  await readAll(entries, controller, length => {
    received += length;
    showProgress(received, size);
  });
  const name = `${entries[0].path.split('/')[0]}.zip`;
  save(zip(entries), name);
  const summary = `The browser is saving ${name}: ${count(objects.length, 'object')}, ${bytes(size)}.`;
  const notes = renamed.map(([original, path]) => [original, `renamed to ${path}`]);
  if (!notes.length) report(summary);
  else report(`${summary} It changes ${count(notes.length, 'unsafe or conflicting name')}:`, notes, 'at-risk');
}

/// Items are objects, or folders with `isFolder`, in the route's folder. It continues while other views are shown.
export async function downloadArchive(route, items) {
  if (isRunning) throw new Error('Another archive is being downloaded. Wait for it, or cancel it.');
  isRunning = true;
  const controller = new AbortController();
  const { row, showProgress } = progressRow('ZIP archive', 'Listing…', () => controller.abort());
  $('uploads').prepend(row);
  try {
    await buildAndSave(route, items, controller, showProgress);
  } catch (error) {
    if (error instanceof Incomplete) report(error.message, error.causes);
    else if (error.name === 'AbortError') report('The download was cancelled. No archive was saved.', [], 'at-risk');
    else throw error;
  } finally {
    row.remove();
    isRunning = false;
  }
}
